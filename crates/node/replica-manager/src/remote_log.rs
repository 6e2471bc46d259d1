//! What partitions need from tiered storage, which depends on this crate and implements [`RemoteLog`].

use std::{any::Any, fmt, sync::Arc};

use metadata::{Image, mirror::Truncation};
use protocol::types::{LeaderEpoch, Monotonic, Now, Offset, Timestamp};
use replication::{
    follower::Position,
    remote_log::{Epochs, PartitionKey},
};
use storage::TimestampOffset;

use super::partition::{LogView, Partition, ReadError, ReadInfo, ReadRequest};

/// The remote segments of a node's partitions. Partitions of topics without tiered storage never call it.
///
/// No method waits for the network. Those that take a [`Partition`] may lock it. The others may be called under a
/// partition's lock, and so must not lock any partition.
pub trait RemoteLog: fmt::Debug + Send + Sync {
    /// Whether this node has a remote store.
    fn is_enabled(&self) -> bool;

    /// Completes a read that starts below the local log. If a segment has to be opened or downloaded first, the result
    /// has no records, and the caller passes its [`ReadInfo::download`] to [`download`](Self::download).
    ///
    /// # Errors
    /// [`ReadError::RemoteUnavailable`].
    fn read(&self, partition: &Partition, request: &ReadRequest, read: ReadInfo) -> Result<ReadInfo, ReadError>;

    /// Starts the downloads that fit into a response of `response_bytes`. Each comes with the size limit of its read.
    /// A partition's readers are woken when its download ends.
    fn download(&self, missing: Vec<(Download, i64)>, response_bytes: i64, now: Monotonic);

    /// Reads about `max_bytes` from `offset` on, even above the local log start offset.
    fn read_for_repair(&self, partition: &Partition, offset: Offset, max_bytes: u32, now: Now) -> RepairRead;

    /// Finds the first record below the local log with `timestamp` or a later one.
    ///
    /// # Errors
    /// [`ReadError::RemoteUnavailable`].
    fn offset_for_timestamp(
        &self,
        key: PartitionKey,
        view: &LogView,
        timestamp: Timestamp,
    ) -> Result<TimestampLookup, ReadError>;

    /// Finds the first record below the local log with the largest timestamp, if that is at least `min`.
    ///
    /// # Errors
    /// [`ReadError::RemoteUnavailable`].
    fn offset_of_max_timestamp(
        &self,
        key: PartitionKey,
        view: &LogView,
        min: Timestamp,
    ) -> Result<TimestampLookup, ReadError>;

    /// The lowest offset from which the remote segments reach `offset` without a gap.
    fn contiguous_start(&self, key: PartitionKey, epochs: Epochs<'_>, offset: Offset) -> Offset;

    /// The last offset that was copied to the remote store.
    fn last_copied_offset(&self, key: PartitionKey, epochs: Epochs<'_>) -> Option<Offset>;

    /// The last leader epoch and the end offset of the remote segments; `None` until the remote log metadata is loaded.
    /// They do not count if they end with records that `truncation` has removed.
    fn remote_end(&self, key: PartitionKey, truncation: Option<Truncation>) -> Option<(LeaderEpoch, Offset)>;

    /// Whether remote segments may have records from `end` on. A leader with an empty log must not serve until it has
    /// moved past them.
    fn may_extend_beyond(&self, key: PartitionKey, truncation: Option<Truncation>, end: Offset) -> bool;

    /// Requests that a follower restart its log after a remote segment. Its fetcher is woken afterward.
    fn request_tier_state(&self, key: PartitionKey, state: TierState);

    /// Requests that a leader abort the transactions that are open at the end of its remote segments.
    fn request_abort(&self, key: PartitionKey);

    /// Requests the producer snapshot at the local log start offset, which a replica has lost.
    fn request_producer_snapshot(&self, key: PartitionKey);

    /// Requests that a partition's segments be copied and checked now, instead of at the next interval.
    fn request_tasks(&self, key: PartitionKey, has_retention_changed: bool);

    /// Reports a topic with `remote.storage.enable=true`, which is a fault if this node has no remote store.
    fn on_tiered_topic(&self, name: &str);

    /// Reports that topics may have been deleted.
    fn on_topics_changed(&self, image: &Image);
}

/// What a read needs from the remote store. Only the [`RemoteLog`] that created it knows its contents.
#[derive(Clone, Debug)]
pub struct Download(pub Arc<dyn Any + Send + Sync>);

/// The result of a search by timestamp in remote segments.
#[derive(Debug)]
pub enum TimestampLookup {
    Found(TimestampOffset),
    NotFound,
    /// A segment has to be opened or downloaded first.
    Pending,
}

/// What the remote store has at an offset.
#[derive(Debug)]
pub enum RepairRead {
    /// Whole batches, at least one, from the one that contains the offset.
    Records(Vec<u8>),
    /// A worker is opening or downloading a remote segment. Call again shortly.
    Pending,
    /// The store has no intact copy of the records before `until`.
    Lacks { until: Offset },
    /// The remote log metadata is still loading, or the store fails.
    Unavailable,
}

/// Where a replica restarts its log when the records before it are only in the remote store.
#[derive(Clone, Copy, Debug)]
pub struct TierState {
    /// The follower's position when it made the request; `None` for a leader.
    pub asked: Option<Position>,
    /// The leader's log start offset.
    pub log_start: Offset,
    /// The first offset that the replica will fetch, or one shortly before.
    pub from: Offset,
    /// The leader epoch of the record before `from`.
    pub epoch: LeaderEpoch,
}
