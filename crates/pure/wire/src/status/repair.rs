//! How a broker verifies its logs, and repairs them from other replicas and remote storage.

use std::ops::Range;

use super::Bounded;
use crate::types::{BrokerId, TopicPartition};

/// The repair of one log. A *hole* is a range of offsets that the replica should have, but cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairStatus {
    pub state: RepairState,
    /// In ascending order. In the state [`RepairState::Lost`], these are exactly the offsets without any copy.
    pub holes: Bounded<Range<i64>>,
    /// Set if the last discard was rejected, because it could have committed these transactions although they may have
    /// been aborted. Lists their first offsets.
    pub ambiguous_transactions: Option<Bounded<i64>>,
    /// In the state [`RepairState::Lost`]: whether the broker cannot tell some of the holes from offsets that
    /// compaction or retention has removed.
    pub is_unexplained: Option<bool>,
}

impl RepairStatus {
    /// How many holes a node lists for each log, and how many ambiguous transactions.
    pub const HOLES_MAX: usize = 16;
}

/// Whether a repair is making progress, and why not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RepairState {
    Repairing,
    /// These sources may have the records, but have not provided them.
    Waiting {
        brokers: Vec<BrokerId>,
        remote_store: bool,
    },
    /// Only the source of the topic's mirror may have the records, and it has not provided them.
    AwaitsMirror,
    /// The repaired segment does not fit on the disk.
    NeedsSpace,
    /// Every source has responded, and none has the records.
    Lost,
    /// Reported by a newer release.
    Unknown,
}

/// Segments that a replica kept when it started over. Repairs do not read them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    pub partition: TopicPartition,
    /// A directory, or a pattern that matches the files.
    pub path: String,
}

/// What a broker has repaired since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairTotals {
    pub segments: u64,
    /// The size of the batches that were restored from other copies.
    pub bytes: u64,
    /// How many indexes were rebuilt.
    pub indexes: u64,
    /// How many offsets were given up because no copy was left.
    pub discarded_offsets: u64,
}

/// The progress of the scrubber, which reads all logs in the background to find corruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubStatus {
    /// How much of the current pass is done.
    pub percent: u8,
    /// Whether a pass is in progress.
    pub is_running: bool,
    pub is_enabled: bool,
    /// When the last complete pass ended, by the wall clock.
    pub last_completed_ms: Option<i64>,
}
