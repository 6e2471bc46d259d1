//! The state of tiered storage and of log compaction.

use super::Bounded;
use crate::types::{Offset, TopicPartition};

/// What keeps a broker from tiering or compacting its logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageStatus {
    /// `None` if remote storage works, or is not used.
    pub remote_failure: Option<RemoteStorageFailure>,
    /// For a bounded number of the partitions that the broker leads.
    pub untracked_segments: Vec<UntrackedSegments>,
    /// The logs that there is too little disk space to compact.
    pub uncompacted: Bounded<TopicPartition>,
}

/// What is wrong with remote storage, as one broker sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteStorageFailure {
    /// The error of the object store. For display only.
    pub reason: String,
    pub duration_ms: u64,
    /// The estimated time until a disk of the broker is full; `None` if nothing is being written.
    pub disk_full_in_ms: Option<u64>,
    /// What consumers have failed to read, for a bounded number of partitions.
    pub unreadable: Vec<UnreadableRecords>,
}

/// The first records of a partition that cannot be read from remote storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableRecords {
    pub partition: TopicPartition,
    /// The offset after them.
    pub end: Offset,
    /// Whether their segment is missing or corrupt.
    pub is_lost: bool,
    pub reason: String,
    /// Their first offset, if a DeleteRecords request to this broker can discard exactly these records.
    pub discardable_from: Option<Offset>,
}

/// Segments in remote storage that the remote log metadata does not list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntrackedSegments {
    pub partition: TopicPartition,
    pub count: usize,
}
