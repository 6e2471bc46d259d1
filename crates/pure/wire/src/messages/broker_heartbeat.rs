//! BrokerHeartbeat: a broker reports that it is alive, and its state.
//!
//! Source: KIP-631, KIP-858, KIP-1066.

use crate::{
    ErrorCode, Message,
    types::{BrokerId, Offset, Uuid},
};

/// BrokerHeartbeat (key 63): a broker reports that it is alive, and its state.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 63, versions = "0..=2", flexible = "0+", listeners = "controller")]
pub struct BrokerHeartbeatRequest {
    /// The `node.id` of the broker.
    pub broker_id: BrokerId,
    /// The epoch of the registration.
    #[field(default = -1)]
    pub broker_epoch: i64,
    /// How far the broker has read the metadata log.
    pub current_metadata_offset: Offset,
    /// Whether the broker wants to be fenced.
    pub want_fence: bool,
    /// Whether the broker wants to shut down, after handing over its partitions.
    pub want_shut_down: bool,
    /// The ids of the log directories that failed.
    #[field(versions = "1+", tag = 0)]
    pub offline_log_dirs: Vec<Uuid>,
    /// Log directories that accept no new replicas; null if unchanged.
    #[field(versions = "2+", tag = 1, nullable)]
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    /// Milena only: all impairments that the broker currently observes.
    #[field(tag = 20000, ignorable)]
    pub impairments: Vec<ImpairmentReport>,
}

/// A report that a broker is alive but cannot work. If that broker is the sender, a log directory has stalled.
/// Otherwise the sender cannot reach its inter-broker listener.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ImpairmentReport {
    /// The impaired broker.
    pub broker_id: BrokerId,
    /// The epoch of its registration.
    pub broker_epoch: i64,
    /// The affected log directory; zero if all replicas of the broker are affected.
    pub directory_id: Uuid,
    /// Whether the fault has ended, but too recently to trust the broker again.
    pub is_recovering: bool,
}

/// The answer to [`BrokerHeartbeatRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 63, versions = "0..=2", flexible = "0+")]
pub struct BrokerHeartbeatResponse {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// Whether the broker has read the metadata log about to its end.
    pub is_caught_up: bool,
    /// Whether the broker is fenced: registered, but not allowed to lead.
    #[field(default = true)]
    pub is_fenced: bool,
    /// Whether the broker may stop now.
    pub should_shut_down: bool,
    /// Milena only: whether the broker's followers currently cannot reach it.
    #[field(tag = 20000, ignorable)]
    pub is_unreachable: bool,
}
