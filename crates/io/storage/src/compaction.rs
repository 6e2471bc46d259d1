//! Compaction keeps only the newest record of each key.
//!
//! ```text
//!            clean                 first dirty           dirty                bound         active
//!  ┌────────────────────────────────────┬───────────────────────────────────────┬────────────────────┐
//!  │ one record a key, with gaps        │ all records                           │ left alone         │
//!  └────────────────────────────────────┴───────────────────────────────────────┴────────────────────┘
//!    2. rewrite all of this,                1. put the newest offset of each key
//!       one group of segments at a time       into a map
//! ```
//!
//! - A cleaning ends at the first segment that is active, not synced, not below the last stable offset, or too young.
//!   It never looks at records that are not committed, or that belong to an open transaction.
//! - If the map is full before that, the cleaning ends there, and the next one continues. Each advances by at least one
//!   record.
//! - It reads and writes without the log's lock, and uses only the memory of the map and two buffers. It takes the lock
//!   to find out what there is to do ([`Log::clean_job`]), and for each group of segments to replace the old ones
//!   ([`Log::install`], [`Swap::run`], [`Log::swapped`]). If the log was truncated or deleted in the meantime, or
//!   retention removed segments, the group is discarded.
//! - It asks for space before each write ([`space`](crate::space)).
//! - It can be interrupted at any point, even by a power cut ([`swap`]).
//!
//! [`filter`], [`transactions`] and [`offset_map`] decide which records to keep. They do not use the disk.
//!
//! [`Log::clean_job`]: crate::Log::clean_job
//! [`Log::install`]: crate::Log::install
//! [`Log::swapped`]: crate::Log::swapped
//!
//! Source: Kafka `LogCleaner`, `Cleaner`, `LogCleanerManager`; KIP-58 (minimum lag), KIP-354 (maximum lag), KIP-534.

use protocol::types::Offset;

use crate::disk::DiskError;

pub mod filter;
mod group;
mod job;
pub mod offset_map;
pub(crate) mod swap;
pub mod transactions;

pub use filter::{Filter, Kept, LastWrite, Unreadable};
pub use group::CleanedGroup;
pub use job::{CleanJob, Cleaned};
pub use offset_map::{KeyHash, OffsetMap};
pub use swap::Swap;
pub use transactions::{CleanedTransactions, MarkerFate};

pub(crate) use group::{GroupWriter, Target};
pub(crate) use job::{JobInput, Source};

/// How much of a log can be cleaned.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cleanable {
    /// The start of the part that has not been cleaned yet.
    pub first_dirty: Offset,
    /// The end of the part that can be cleaned now.
    pub bound: Offset,
    /// The bytes of segments before `first_dirty`.
    pub clean_bytes: u64,
    /// The bytes of segments from there up to `bound`.
    pub dirty_bytes: u64,
    /// How long records have been older than `max.compaction.lag.ms`, in milliseconds; 0 if there are none.
    pub overdue_ms: i64,
    /// `min.cleanable.dirty.ratio`.
    pub ratio_min: f64,
    /// How far tombstones and markers may be gone. After a repair or a copy, this can be beyond `first_dirty`, and a
    /// follower could then fetch a record here whose tombstone the next leader no longer has.
    pub purged: Offset,
}

impl Cleanable {
    /// The share of bytes that are not clean, from 0 to 1.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        let all = self.clean_bytes + self.dirty_bytes;
        if all == 0 { 0.0 } else { self.dirty_bytes as f64 / all as f64 }
    }

    /// Whether the log should be cleaned now.
    #[must_use]
    pub fn is_due(&self) -> bool {
        // While a log is being copied, `purged` stays beyond `bound`, and the ratio spaces out the passes.
        let can_reach_purged = self.first_dirty < self.purged && self.purged <= self.bound;
        self.dirty_bytes > 0 && (self.overdue_ms > 0 || can_reach_purged || self.ratio() > self.ratio_min)
    }
}

/// The resources that a cleaning may use.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanLimits {
    /// The most memory for the map of keys.
    pub map_bytes_max: usize,
    /// The share of that memory that may be filled.
    pub load_factor: f64,
    /// How many bytes to read and write at a time.
    pub io_bytes: usize,
    /// The secret for the hash of keys; a new random one each time.
    pub secret: [u64; 2],
}

/// Reports to the driver how many bytes were read or written. It returns whether to continue.
pub type Pace<'a> = &'a mut dyn FnMut(u64) -> bool;

/// Why a cleaning ended early. Some groups of segments may already be clean; the rest of the log is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// It was cancelled, or the log was truncated, deleted or stopped.
    #[error("compaction was aborted")]
    Aborted,
    /// A batch is damaged or inconsistent. Another attempt would fail too.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The new segments would take space that producers need. Another attempt may succeed.
    #[error("no space is left on the disk")]
    DiskFull,
    /// The disk failed, or no file could be opened: see [`Log::clean_failed`](crate::Log::clean_failed).
    #[error("{0}")]
    Disk(DiskError),
}

impl From<DiskError> for CleanError {
    fn from(error: DiskError) -> Self {
        if error.is_full() { Self::DiskFull } else { Self::Disk(error) }
    }
}
