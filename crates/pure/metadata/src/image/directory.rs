//! Special values that stand in place of the id of a log directory.
//!
//! Source: Kafka `DirectoryId`; KIP-858.

use protocol::types::Uuid;

/// From the time before brokers reported the directories of their replicas.
pub const MIGRATING: Uuid = Uuid::ZERO;
/// The broker has not reported the directory of the replica yet.
pub const UNASSIGNED: Uuid = Uuid::ONE;
/// The replica was in a directory that failed, and the broker does not know which.
pub const LOST: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);
