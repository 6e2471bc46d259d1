//! What has happened in a coordinator that an operator wants to find in the log of the node.

use std::sync::Arc;

use protocol::types::Offset;

use crate::{group::Cause, transaction::Producer};

/// The committed offset of a partition before and after a change. `None`: the group has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetChange {
    pub topic: Arc<str>,
    pub partition: i32,
    pub old: Option<Offset>,
    pub new: Option<Offset>,
}

/// Something that has happened. It counts once the records that were appended up to then are committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A rebalance has begun, and will give the group this epoch or generation.
    RebalanceBegan { group: Arc<str>, epoch: i32, cause: Cause },
    /// All members of a group have their assignments.
    RebalanceEnded { group: Arc<str>, epoch: i32, took_ms: u64 },
    /// A client that is no member has changed offsets: an administrator, or a consumer that chooses its partitions.
    OffsetsSet { group: Arc<str>, offsets: Vec<OffsetChange> },
    /// A client has deleted offsets.
    OffsetsDeleted { group: Arc<str>, offsets: Vec<OffsetChange> },
    /// Offsets were older than `offsets.retention.minutes`.
    OffsetsExpired { group: Arc<str>, offsets: Vec<OffsetChange> },
    /// A client has deleted a group, which had these offsets.
    GroupDeleted { group: Arc<str>, offsets: Vec<OffsetChange> },
    /// A client has removed other members than itself. They are named by their instance ids or member ids.
    MembersRemoved { group: Arc<str>, members: Vec<String> },
    /// A transaction was open for too long, and is aborted.
    TransactionTimedOut { id: Arc<str>, producer: Producer, timeout_ms: i32 },
    /// A client has taken over a transactional id, which aborts the open transaction of `producer`.
    TransactionTakenOver { id: Arc<str>, producer: Producer },
}
