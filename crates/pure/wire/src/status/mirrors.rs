//! What a broker knows about the mirror partitions that it leads, and about the metadata that it copies.

use super::Bounded;
use crate::types::{Offset, OffsetRange};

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
    /// From the log start offset here to the last stable offset.
    pub stable_offsets: Option<OffsetRange>,
    /// Whether the log here has corrupt or missing records.
    pub has_holes: Option<bool>,
    /// Offsets that the source deleted before they were copied. Reported until the topic's state records them.
    pub skipped: Option<OffsetRange>,
    /// Likewise for records that only this cluster has, although compaction may not be the reason.
    pub unverified: Option<OffsetRange>,
}

/// Why something is not copied.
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
    Diverged { offset: Offset },
    /// The source no longer has the topic, so the copy is an orphan.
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
    /// This cluster cannot take the data at the moment, for example because too few replicas are in sync.
    Destination,
    /// This cluster's policies or limits do not allow the change.
    Rejected,
    /// A pattern selects nothing at the source.
    Unmatched,
    /// The source's ACLs may hide some of what a pattern selects.
    Hidden,
    /// The source deleted records before they were copied.
    Skipped,
    /// The copy may differ from the source, but there is no proof.
    Unverified,
    /// This cluster deliberately keeps something other than the source has.
    Differs,
    /// Committed offsets wait for records or for a transaction.
    Pending,
    /// A partial stop has released the topic's name, but has not stopped it.
    Released,
    /// Reported by a newer release.
    Unknown,
}

/// What a [`MirrorFault`] means for an operator, the least serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// It is listed, and a planned stop proceeds.
    Note,
    /// It is part of normal operation, and a planned stop waits for it.
    Delay,
    /// It is a failure that a retry may fix, so a planned stop waits too.
    Retry,
    /// It persists until an operator acts, so a planned stop is rejected.
    Blocker,
}

impl MirrorFaultKind {
    #[must_use]
    pub fn impact(self) -> Impact {
        match self {
            Self::TopicDeleted
            | Self::Unmatched
            | Self::Hidden
            | Self::Skipped
            | Self::Unverified
            | Self::Differs
            | Self::Released => Impact::Note,
            Self::Pending => Impact::Delay,
            Self::Unreachable | Self::SourceIsMirror | Self::Destination => Impact::Retry,
            Self::Authentication
            | Self::Authorization
            | Self::Diverged { .. }
            | Self::TopicRecreated
            | Self::ClusterChanged
            | Self::Unsupported
            | Self::Corrupt
            | Self::MissedCompaction
            | Self::TopicExists
            | Self::Rejected
            | Self::Unknown => Impact::Blocker,
        }
    }

    /// Whether a partition with this fault is shown as `FAILED`.
    #[must_use]
    pub fn needs_operator(self) -> bool {
        self.impact() == Impact::Blocker
    }
}

/// A recurring task that copies metadata from the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncStatus {
    pub task: SyncTask,
    /// The time since the start of the last round that copied everything it could.
    pub last_success_age_ms: Option<u64>,
    /// The last round's failures, the most serious first.
    pub faults: Bounded<Omission>,
    /// Its other omissions. They have their own list, because earlier releases treat every entry of `faults` as one.
    pub notes: Option<Bounded<Omission>>,
    /// The time since the start of the last round that has ended, successfully or not.
    pub last_round_age_ms: Option<u64>,
}

impl SyncStatus {
    /// Everything that the last round did not copy. One entry stands for all that did not fit into a list.
    pub fn omissions(&self) -> impl Iterator<Item = Omission> {
        std::iter::once(&self.faults).chain(&self.notes).flat_map(|list| {
            let rest = list.items.last().filter(|_| list.omitted > 0).map(|last| Omission {
                fault: MirrorFault { kind: last.fault.kind, detail: format!("{} more", list.omitted) },
                resource: None,
                topic: None,
                duration_ms: last.duration_ms,
            });
            list.items.iter().cloned().chain(rest)
        })
    }

    /// The time since the start of the round that [`omissions`](Self::omissions) describes.
    #[must_use]
    pub fn round_age_ms(&self) -> Option<u64> {
        self.last_round_age_ms.or(self.last_success_age_ms)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SyncTask {
    /// Topics, partition counts and configs. One broker runs it.
    Topics,
    /// One broker runs it, if the mirror copies ACLs.
    Acls,
    /// Committed offsets and group configs. Every broker runs it for the groups that it coordinates.
    Offsets,
    /// Reported by a newer release.
    Unknown,
}

/// Something that a mirror was asked to copy, and has not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Omission {
    /// The topic, group, principal or pattern; `None` if it concerns the whole task.
    pub resource: Option<String>,
    pub fault: MirrorFault,
    /// Set if it affects the stop of only this topic.
    pub topic: Option<String>,
    /// For how long it has lasted.
    pub duration_ms: Option<u64>,
}

impl Omission {
    #[must_use]
    pub fn impact(&self) -> Impact {
        self.fault.kind.impact()
    }
}

impl std::fmt::Display for Omission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.resource.iter().try_for_each(|resource| write!(f, "{resource}: "))?;
        f.write_str(&self.fault.detail)
    }
}
