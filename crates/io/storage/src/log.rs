//! The log of a partition: batches in a series of segments.
//!
//! ```text
//!        start                                durable                end
//!          │                                     │                    │
//!  ┌───────┼───────────┬─────────────────────┬───┼────────────────────┤
//!  │ 0.log │           │ 4711.log            │ 9│042.log             │   ← batches are added here
//!  └───────┼───────────┴─────────────────────┴───┼────────────────────┘
//!   sealed               sealed                active
//!
//!  ░░░░░░░░ removed for readers by DeleteRecords or retention; whole segments below go from the disk
//!           ═════════════════════════════════════ survives a power cut
//!                                                ───────────────────── is in the page cache: survives a kill
//! ```
//!
//! - *start*: the first offset that can be read.
//! - *durable*: everything below survives a power cut. Only syncs move it ([`Log::sync_job`]).
//! - *end*: the next offset to assign. It only increases, except in [`Log::truncate_to`].
//!
//! The log is synchronous, and called under its partition's lock. So slow work is returned as a value, to be run
//! without the lock: [`SyncJob`], [`RetiredSegments`], [`DeletedDir`]. An append is a single `pwritev`; only the first
//! one of a segment also creates a file.
//!
//! A failed write or sync takes the whole log directory offline ([`AppendError::Offline`]) and is never retried,
//! because the content of the disk is unknown then. A full disk is not a failure: the file is truncated after its last
//! complete batch, and appends are refused until there is space. Neither is a file that cannot be opened at the moment
//! ([`AppendError::Shortage`]).
//!
//! The first append creates the directory. The other state in it ([`epochs`](crate::epochs),
//! [`producer_state`](crate::producer_state)) is kept in memory, and written by the sync that makes the batches
//! durable. After a crash it is rebuilt from the batches (`log::recovery`).
//!
//! Corrupt and missing records are [`holes`], which [`repair`] fills.
//!
//! The first segments of a tiered log are only in a remote store ([`tiers`]).
//!
//! Source: Kafka `UnifiedLog`, `LocalLog`.

use std::{path::PathBuf, sync::Arc};

use protocol::types::{LeaderEpoch, Offset, OffsetRange, Timestamp, TopicPartition, Uuid};

use crate::{
    LogConfig,
    disk::{DiskError, FileRange},
    epochs::{EpochCheck, EpochTrust, LeaderEpochs},
    log_dir::dir_names::NameClaim,
    producer_state::{ProducerStates, RejectedFirstBatches, Verifications},
    segment::Segment,
    segment_list::SegmentList,
    shared::Shared,
};

mod append;
pub(crate) mod basis;
mod cleaning;
mod cold;
mod deadlines;
mod first_snapshot;
mod future;
mod holes;
mod listed;
mod lost_end;
mod missing_files;
mod moving;
mod outdated;
mod preserve;
mod producer_reset;
mod read;
mod recovery;
mod reindex;
mod repair;
mod retention;
mod retired;
mod scrub;
mod set_aside;
mod snapshots;
mod suspension;
mod sync;
#[cfg(test)]
mod tests;
mod tiers;
mod transaction_scan;
mod transactions;
mod truncation;
mod undecided;
mod walk;

pub use append::{AppendError, Appended};
pub use cleaning::Installed;
pub use cold::ColdLookup;
pub use future::{CopyError, FutureLog};
pub use holes::Damage;
pub use listed::ListUpdate;
pub use lost_end::LostEnd;
pub use moving::{CopyStep, Switch, SwitchError};
pub use outdated::OutdatedLog;
pub use read::{LogRead, ReadError, TimestampOffset};
pub use recovery::{OpenError, OpenWarning};
pub use reindex::Reindex;
pub use repair::{NextRepair, OpenTransaction, Repair, TransactionReport, UncommittedTransaction};
pub use retention::{DeletedDir, RetentionReason};
pub use retired::RetiredSegments;
pub use scrub::{Scrub, ScrubCursor};
pub use sync::{SmallSync, StoppedLog, SyncJob, SyncScope};
pub use tiers::{CopyEnd, Obstacle, SealedSegment, SegmentInfo};
pub use transaction_scan::TransactionScan;
pub use truncation::{TRUNCATION_REMNANT_BYTES, TruncateError};
pub use walk::{WalkError, walk};

pub(crate) use listed::ListSwap;
pub(crate) use read::{first_record_from_header, first_record_since};
pub(crate) use recovery::OpenInput;
pub(crate) use truncation::truncate_segment;

/// The log of a partition. See the [module](self).
#[derive(Debug)]
pub struct Log {
    shared: Arc<Shared>,
    partition: TopicPartition,
    topic_id: Uuid,
    /// The directory of the partition, which may not exist yet.
    dir: PathBuf,
    /// Keeps other partitions out of `dir` on a case-insensitive file system.
    name_claim: Option<NameClaim>,
    config: LogConfig,
    /// By base offset; the last one is active. Empty until the first append.
    segments: Vec<Segment>,
    /// Not above `end`, and not below the base offset of the first segment, unless the log is tiered.
    start: Offset,
    /// The start, if it was taken from the oldest file with no evidence that earlier ones were deleted on purpose.
    unverified_start: Option<Offset>,
    list: Arc<SegmentList>,
    /// All segments on the disk that end at or below this offset have copies in the remote store.
    copied: Offset,
    /// Up to here, this node has seen those copies in the store. Not above `copied`.
    found: Offset,
    /// Everything written is below this offset.
    end: Offset,
    epochs: LeaderEpochs,
    epoch_trust: EpochTrust,
    /// From here on, batches were appended without offset gaps.
    gapless_from: Offset,
    /// Where the records begin that were appended since the second last call of [`Log::age_tail`], and since the last.
    fresh_from: [Offset; 2],
    /// See [`Log::purged`].
    purged: Offset,
    stale: transactions::StaleState,
    /// The start of the last hole that a replay of the producers has skipped, or zero.
    skipped_hole: Offset,
    producers: ProducerStates,
    verifications: Verifications,
    rejected_first_batches: RejectedFirstBatches,
    sync: sync::SyncState,
    cleaning: cleaning::CleaningState,
    moving: moving::MoveState,
    retiring: retired::Retiring,
    /// How often records were removed from the end or replaced. File positions from before such a change are invalid.
    rewritten: u64,
    preserved: preserve::Preserved,
    /// Set if this is a copy of a log in another log directory; the id makes the name of its directory unique.
    future: Option<Uuid>,
    /// Why the log cannot be used, if the log directory is not the reason: it was deleted, stopped or suspended.
    closed: Option<Arc<str>>,
}

impl Log {
    /// The partition.
    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The topic's id; zero if it has none.
    #[must_use]
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// The first offset that can be read.
    #[must_use]
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The start, if the records below it are known to have been deleted on purpose.
    #[must_use]
    pub fn verified_start(&self) -> Option<Offset> {
        (self.unverified_start != Some(self.start)).then_some(self.start)
    }

    /// The next offset to assign (Kafka's LEO).
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Everything below survives a power cut.
    #[must_use]
    pub fn durable(&self) -> Offset {
        self.sync.durable.max(self.sync.journaled)
    }

    /// The size of all segments.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum()
    }

    /// The base offsets of the segments, oldest first.
    pub fn segment_bases(&self) -> impl ExactSizeIterator<Item = Offset> {
        self.segments.iter().map(|segment| segment.base)
    }

    /// The offsets of the active segment and of the others from the start on, oldest first. `None` while a swap renames
    /// their files.
    #[must_use]
    pub fn segment_offsets(&self) -> Option<Vec<OffsetRange>> {
        let ends = self.segment_bases().skip(1).chain([self.end]);
        let all = self.segment_bases().zip(ends).map(|(base, end)| base..end);
        let from = self.segment_of(self.start).unwrap_or(0);
        self.cleaning.swap.is_none().then(|| all.skip(from).collect())
    }

    /// The base offset and size of the active segment.
    #[must_use]
    pub fn active_segment(&self) -> Option<(Offset, u64)> {
        self.segments.last().map(|active| (active.base, active.size))
    }

    /// The leader epochs, and where each began.
    #[must_use]
    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// What verifies the leader epochs of the batches with these offsets.
    fn epoch_check(&self, offsets: &OffsetRange) -> EpochCheck {
        EpochCheck::new(&self.epochs, self.epoch_trust, offsets)
    }

    /// The idempotent and transactional producers.
    #[must_use]
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Forgets producers that have been idle for too long. Call this regularly.
    pub fn expire_producers(&mut self, now: Timestamp) {
        self.producers.remove_expired(now, self.config.producer_id_expiration_ms);
        self.verifications.remove_expired(now, self.config.producer_id_expiration_ms);
        self.rejected_first_batches.remove_expired(now, self.config.producer_id_expiration_ms);
    }

    /// The current settings.
    #[must_use]
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Changes the settings, starting with the next append.
    pub fn set_config(&mut self, config: LogConfig) {
        let was_tiered = self.config.tiers.is_some();
        self.config = config;
        if was_tiered && config.tiers.is_none() {
            self.forget_copies();
        }
    }

    /// Records that a leader starts `epoch` at the end of the log.
    ///
    /// It becomes durable with the first batch of that epoch; an epoch without records has no consequences.
    ///
    /// If the log knows a higher epoch, that is forgotten: the controller that assigned `epoch` has never seen it, so
    /// it came from a batch with a damaged epoch, which no checksum covers.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.purged = self.purged.min(self.end);
        self.cleaning.source_cleaned = self.cleaning.source_cleaned.min(self.end);
        self.preserved.outdated_end = None;
        if self.epochs.latest().is_some_and(|latest| latest > epoch) {
            self.epoch_trust = EpochTrust::starting_at(self.end);
        }
        if self.epochs.latest() != Some(epoch) && self.epochs.assign(epoch, self.end) {
            self.sync.epoch_begun = true;
        }
    }

    fn assign_epoch(&mut self, epoch: LeaderEpoch, start: Offset) {
        if self.epochs.latest() != Some(epoch) && self.epochs.assign(epoch, start) {
            self.sync.epochs_changed = true;
        }
    }

    /// Moves the start of the log to `to`, which is above it.
    fn raise_start(&mut self, to: Offset) {
        // A crash can undo this, and the log then needs the earlier epochs again.
        self.record_epochs(to.max(self.sync.durable));
        self.start = to;
        self.sync.epochs_changed |= self.epochs.truncate_start(to);
    }

    /// Whether it can be read and written: it was neither deleted nor stopped, and its directory works.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        self.check_open().is_ok()
    }

    /// The same as [`is_usable`](Self::is_usable), with the reason.
    ///
    /// # Errors
    /// Why the log is offline.
    pub fn check_open(&self) -> Result<(), Arc<str>> {
        match self.closed.clone().or_else(|| self.shared.offline()) {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// The index of the segment that has or would have `offset`: the last one that begins at or before it.
    fn segment_of(&self, offset: Offset) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)
    }
}
