//! The faults of a plan. [`faults`](crate::faults) injects them, and skips one that is impossible at its time or that
//! no correct system could survive.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::{Feature, is_default};

/// The mark that a host reaches just before its node starts again.
pub(crate) const RESTART: &str = "restart";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Fault {
    pub(crate) at_ms: u64,
    /// Holds the fault back until one of its hosts reaches a mark with this prefix. It then hits that host.
    pub(crate) after: Option<String>,
    /// The time between that mark and the fault.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) delay_ms: u64,
    #[serde(flatten)]
    pub(crate) kind: FaultKind,
    /// Resolved at [`at_ms`](Self::at_ms). The default is all hosts.
    pub(crate) host: Option<Target>,
    /// How long the fault lasts, or a node stays down.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) for_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "kebab-case", rename_all_fields = "kebab-case", deny_unknown_fields)]
pub(crate) enum FaultKind {
    /// With `after_writes`, the node dies in the middle of a write: during its shutdown if it is stopped, and during
    /// its startup if it is down.
    Crash {
        how: Death,
        after_writes: Option<u64>,
    },
    /// Stops all nodes one after the other. None starts before the last one has stopped.
    StopInTurn,
    Pause,
    /// Breaks one connection to the host.
    Disconnect,
    /// Cuts the hosts off from all others, or from one node.
    Isolate {
        from: Option<i32>,
        #[serde(default, skip_serializing_if = "is_default")]
        one_way: bool,
    },
    /// Drops the traffic of the inter-broker listener. Clients and controllers still reach the node.
    BlockListener,
    SetClock {
        offset_ms: i64,
    },
    FillDisk {
        free_bytes: u64,
    },
    /// The disk is full in the middle of an operation, although it reports free space.
    ExceedQuota {
        after_writes: u64,
    },
    /// Fails a log directory until the host is power cycled.
    FailDir,
    /// Writes and fsyncs hang in the log directory with this index, or in all.
    StallDisk {
        dir: Option<usize>,
    },
    /// Leaves the node only this many file descriptors.
    ExhaustFiles {
        left: usize,
    },

    /// Copies the disk, for [`LoseDisk`](Self::LoseDisk), [`ReplaceDisk`](Self::ReplaceDisk) and
    /// [`LoseLogEnds`](Self::LoseLogEnds).
    BackUp,
    /// At the next restart, the disk is an empty one or its backup.
    LoseDisk,
    /// At the next restart, partition directories are missing, truncated or restored from the backup.
    LoseLogEnds,
    /// Cuts the power of the hosts, and replaces their disks.
    Destroy,
    /// Replaces the disk once the cluster is healthy. Later faults wait until it is healthy again.
    ReplaceDisk,
    /// Restarts one node after the other. Later faults wait for that.
    RollingRestart,
    /// Removes a controller from the quorum, which it then joins again.
    RemoveVoter,

    /// Corrupts a replica, unless that destroys the last copy of a record. The default offset is random.
    Corrupt {
        partition: PartitionName,
        harm: Harm,
        offset: Option<i64>,
    },
    /// Copies the directory of a replica, for [`Harm::RestoreBackup`] and [`Harm::SegmentList`].
    BackUpReplica {
        partition: PartitionName,
    },
    /// Corrupts one batch in every replica.
    DestroyBatch {
        partition: PartitionName,
        offset: Option<i64>,
    },
    /// At the next restart, a file of the metadata log is corrupt.
    CorruptMetadata,
    /// Deletes a segment of a running node's metadata log.
    DeleteMetadataSegment,
    /// Corrupts the metadata logs of all other nodes, and cuts them off from this one.
    CorruptOtherVoters,

    Store {
        trouble: StoreFault,
    },
    /// Loses all disks, and [restores](crate::restores) the cluster from the remote store.
    Restore,
    /// Gives every node but the first an empty disk.
    ReplaceReplicas,

    /// Cuts some or all links to the other cluster.
    CutMirror,
}

/// How a node ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Death {
    /// A clean shutdown.
    Stop,
    /// The page cache survives.
    Kill,
    /// Unsynced writes may be lost.
    PowerCut,
}

/// What happens to the files of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Harm {
    /// This and the next three flip a bit in that part of a batch.
    Payload,
    BaseOffset,
    Length,
    LeaderEpoch,
    Zeros,
    BadSectors,
    TruncateSegment,
    DeleteSegment,
    /// Also deletes its indexes.
    DeleteSegmentFiles,
    Index,
    EpochCheckpoint,
    SegmentList,
    DeleteDirectory,
    /// Waits for the next restart.
    RestoreBackup,
}

/// What happens to the remote store, or between it and a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum StoreFault {
    CorruptUpload,
    Flaky,
    Unavailable,
    UnavailablePartitions,
    Full,
    Unmounted,
    PowerCut,
    /// The node dies in the middle of a change to the store.
    CrashDuringUpload,
}

/// The hosts that a fault hits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum Target {
    Node(i32),
    Rack(u8),
    /// The active controller.
    Controller,
    Leader(PartitionName),
    /// The first replica that is not the leader.
    Follower(PartitionName),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct PartitionName {
    pub(crate) topic: String,
    pub(crate) index: usize,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum NameError {
    #[error("expected `node ID`, `rack N`, `controller`, `leader of PARTITION` or `follower of PARTITION`")]
    Target,
    #[error("expected a partition such as `orders-0`")]
    Partition,
}

impl Fault {
    /// The prefix of the mark that it waits for.
    pub(crate) fn trigger(&self) -> Option<&str> {
        if self.kind.needs_stopped_node() { Some(RESTART) } else { self.after.as_deref() }
    }
}

impl FaultKind {
    pub(super) fn cuts_power(&self) -> bool {
        matches!(self, Self::Crash { how: Death::PowerCut, .. } | Self::FailDir | Self::ReplaceDisk)
    }

    /// Whether it destroys data, and is counted only if it was allowed to.
    pub(crate) fn may_be_skipped(&self) -> bool {
        use FaultKind::*;
        self.corrupts_replicas() || matches!(self, LoseDisk | LoseLogEnds | CorruptMetadata | Restore | ReplaceReplicas)
    }

    /// The feature that it exercises; `None` if it only prepares or accompanies other faults.
    pub(crate) fn feature(&self) -> Option<Feature> {
        use FaultKind::*;
        Some(match self {
            Disconnect => Feature::Disconnects,
            BlockListener => Feature::BlockedListeners,
            StallDisk { .. } => Feature::StalledDisks,
            SetClock { .. } => Feature::Clocks,
            FillDisk { .. } | ExceedQuota { .. } => Feature::FullDisks,
            FailDir => Feature::FailedDirs,
            ExhaustFiles { .. } => Feature::OpenFiles,
            LoseDisk | ReplaceDisk => Feature::LostDisks,
            LoseLogEnds => Feature::LostEnds,
            RollingRestart => Feature::RollingRestarts,
            RemoveVoter => Feature::VoterChanges,
            Store { .. } => Feature::StoreFaults,
            Corrupt { .. } => Feature::Corruption,
            DestroyBatch { .. } => Feature::LostBatches,
            CorruptMetadata | DeleteMetadataSegment | CorruptOtherVoters => Feature::CorruptMetadata,
            Restore | ReplaceReplicas => Feature::Restores,
            Pause => Feature::Pauses,
            Isolate { .. } => Feature::NetworkPartitions,
            Crash { how: Death::PowerCut, .. } => Feature::PowerCuts,
            Crash { .. } => Feature::Crashes,
            StopInTurn | BackUp | BackUpReplica { .. } | Destroy | CutMirror => return None,
        })
    }

    pub(super) fn corrupts_replicas(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::DestroyBatch { .. })
    }

    fn needs_stopped_node(&self) -> bool {
        matches!(
            self,
            Self::LoseDisk
                | Self::LoseLogEnds
                | Self::CorruptMetadata
                | Self::Corrupt { harm: Harm::RestoreBackup, .. }
        )
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

impl FromStr for PartitionName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let (topic, index) = text.rsplit_once('-').ok_or(NameError::Partition)?;
        Ok(Self { topic: topic.to_owned(), index: index.parse().map_err(|_| NameError::Partition)? })
    }
}

impl TryFrom<String> for PartitionName {
    type Error = NameError;

    fn try_from(text: String) -> Result<Self, NameError> {
        text.parse()
    }
}

impl From<PartitionName> for String {
    fn from(name: PartitionName) -> Self {
        name.to_string()
    }
}

impl TryFrom<String> for Target {
    type Error = NameError;

    fn try_from(text: String) -> Result<Self, NameError> {
        Ok(match text.split(' ').collect::<Vec<_>>()[..] {
            ["node", id] => Self::Node(id.parse().map_err(|_| NameError::Target)?),
            ["rack", rack] => Self::Rack(rack.parse().map_err(|_| NameError::Target)?),
            ["controller"] => Self::Controller,
            ["leader", "of", partition] => Self::Leader(partition.parse()?),
            ["follower", "of", partition] => Self::Follower(partition.parse()?),
            _ => return Err(NameError::Target),
        })
    }
}

impl From<Target> for String {
    fn from(target: Target) -> Self {
        match target {
            Target::Node(id) => format!("node {id}"),
            Target::Rack(rack) => format!("rack {rack}"),
            Target::Controller => "controller".to_owned(),
            Target::Leader(partition) => format!("leader of {partition}"),
            Target::Follower(partition) => format!("follower of {partition}"),
        }
    }
}
