//! What a broker knows about the mirror partitions that it leads, and about the metadata that it copies.

use super::Bounded;
use crate::types::Offset;

/// One mirror, as one broker sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorStatus {
    pub name: String,
    /// The topics of which this broker leads partitions, stopped ones included.
    pub topics: Vec<MirrorTopicStatus>,
    /// The recurring tasks that this broker runs for the mirror.
    pub syncs: Vec<SyncStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorTopicStatus {
    pub topic: String,
    pub partitions: Vec<MirrorPartitionStatus>,
}

/// A mirror partition at its leader. Facts about the source are `None` after 15 seconds without a response from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorPartitionStatus {
    pub partition: i32,
    /// The revision of the topic's `milena.mirror` config that the leader follows.
    pub revision: u64,
    /// Whether the leader has done what that revision requires: passed the comparison with the source (`LOG_ALIGNMENT`,
    /// `MIRRORING`) or committed the producer reset (`STOPPING`), and completed any truncation together with its ISR.
    pub is_settled: bool,
    /// The high watermark here.
    pub destination_offset: Offset,
    /// The high watermark at the source.
    pub source_offset: Option<Offset>,
    /// The last `source_offset`, however old. It does not survive a leader change.
    pub last_source_offset: Option<Offset>,
    /// The time since the source last responded for this partition.
    pub source_age_ms: Option<u64>,
    /// For how long the source is known to have taken no records, committed or not.
    pub source_unchanged_ms: Option<u64>,
    /// The time since the partition was last caught up: 0 if it is now. After a stop, it is instead the time
    /// since the source was first seen to take new records, and 0 if it has taken none.
    pub lag_ms: Option<u64>,
    /// How many transactions are open in the log here.
    pub open_transactions: usize,
    /// Why the partition is not being copied.
    pub fault: Option<MirrorFault>,
}

/// Why a partition or a recurring task makes no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorFault {
    pub kind: MirrorFaultKind,
    /// For people. It may quote the source, and never contains a secret.
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorFaultKind {
    /// No response, or a retriable error such as a partition without a leader.
    Unreachable,
    /// The TLS handshake or SASL failed.
    Authentication,
    /// The source's ACLs deny the request.
    Authorization,
    /// The logs differ from `offset` on, or the source's log ends there.
    Diverged {
        offset: Offset,
    },
    TopicDeleted,
    /// The source's topic has another ID.
    TopicRecreated,
    /// The source's servers belong to another cluster.
    ClusterChanged,
    /// Batches older than format 2, or a source that lacks a required API.
    Unsupported,
    /// The source sent a batch with a wrong checksum.
    Corrupt,
    /// The source may have compacted away tombstones or transaction markers before they were copied.
    MissedCompaction,
    /// The source still mirrors this topic from this cluster.
    SourceIsMirror,
    /// A topic with that name exists here, and does not belong to the mirror.
    TopicExists,
    /// This cluster cannot take the data: too few in-sync replicas, a full disk, or a rejected request.
    Destination,
    /// Reported by a newer release.
    Unknown,
}

impl MirrorFaultKind {
    /// Whether the fault persists until an operator acts, so that the partition is shown as `FAILED`.
    #[must_use]
    pub fn needs_operator(self) -> bool {
        !matches!(self, Self::Unreachable | Self::SourceIsMirror | Self::Destination)
    }
}

/// A recurring task that copies metadata from the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncStatus {
    pub task: SyncTask,
    /// The time since the start of the last round that copied everything it could.
    pub last_success_age_ms: Option<u64>,
    /// What the last round could not copy.
    pub faults: Bounded<SyncFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SyncTask {
    /// Topics, partition counts and configs. One broker runs it.
    Topics,
    /// One broker runs it, if the mirror copies ACLs.
    Acls,
    /// Committed offsets. Every broker runs it for the groups that it coordinates.
    Offsets,
    /// Reported by a newer release.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncFault {
    /// The topic or group; `None` if the whole round failed.
    pub resource: Option<String>,
    pub fault: MirrorFault,
}
