//! Compacts the log of a partition, and decides which tombstones and transaction markers may go.
//!
//! Each replica compacts its own log, and a follower may copy the start of a log from one leader and the rest from the
//! next. If the first still has a deleted value or an aborted record, and the second no longer has its tombstone or
//! marker, that follower serves the record. So these go only once every replica has compacted its log that far.
//! Followers report how far they are in their fetches, and the leader responds with the least offset of all.
//!
//! Brokers of Apache Kafka report nothing. They count as far enough while they are in sync.
//!
//! No tombstone or marker is removed while an assigned replica is out of sync.

use protocol::{
    sorted::SortedMap,
    types::{BrokerId, Now, Offset, Timestamp},
};
use replication::{follower::EpochEnd, repair::is_compacted};
use storage::{
    CleanJob, CleanLimits, Cleanable, Cleaned, DiskError, Installed, Log, RetiredSegments, compaction::CleanedGroup,
};

use super::{AppendError, OpenPartition, Partition, PartitionState};

/// How far the replicas have compacted their logs, as far as this one has heard in the current leader epoch.
#[derive(Debug, Default)]
pub(super) struct CleanedOffsets {
    /// On the leader, what each follower has reported. On a follower, what the leader has reported for all.
    reported: SortedMap<BrokerId, Offset>,
    /// Where the last cleaning of this replica began.
    last_from: Option<Offset>,
}

/// Saves the compaction basis of another replica, if its `records` for the offset `asked` have gaps.
pub(crate) fn save_source_basis(
    log: &mut Log,
    basis: Option<EpochEnd>,
    records: &[u8],
    asked: Offset,
) -> Result<(), storage::AppendError> {
    basis.filter(|_| is_compacted(records, asked)).map_or(Ok(()), |basis| log.save_basis((basis.epoch, basis.end)))
}

impl OpenPartition {
    /// The saved compaction basis, while the log ends before it.
    pub(super) fn unreached_basis(&self) -> Option<EpochEnd> {
        self.log.saved_basis().map(EpochEnd::from).filter(|basis| basis.end > self.log.end())
    }

    /// How far this replica has compacted its log; -1 if the topic is not compacted.
    pub(super) fn cleaned_offset(&self) -> Offset {
        self.log.cleaned_offset().unwrap_or(Offset::NONE)
    }

    /// The same for the replica that is furthest behind.
    pub(super) fn min_cleaned_offset(&self) -> Offset {
        self.log.cleaned_offset().map_or(Offset::NONE, |own| own.min(self.cleaned_by_others()))
    }

    fn cleaned_by_others(&self) -> Offset {
        let PartitionState { is_leader, leader, replicas, .. } = &self.state;
        let reported = |id: &BrokerId| match self.cleaned.reported.get(id) {
            None => Offset::ZERO,
            Some(offset) if *offset < Offset::ZERO => Offset(i64::MAX),
            Some(offset) => *offset,
        };
        if !is_leader {
            return leader.as_ref().map_or(Offset::ZERO, reported);
        }
        replicas.iter().filter(|id| Some(**id) != *leader).map(reported).min().unwrap_or(Offset(i64::MAX))
    }

    /// Notes what a follower or the leader has reported; -1 if it has reported nothing.
    pub(super) fn note_cleaned(&mut self, by: BrokerId, offset: Offset) {
        if self.log.config().compact {
            self.cleaned.reported.insert(by, offset);
        }
    }

    /// Holds back the tombstones and markers that another replica may still need.
    fn restrain(&self, job: &mut CleanJob, is_in_doubt: bool) {
        // Only the replicas in sync are known to have everything below the high watermark.
        let PartitionState { replicas, isr, .. } = &self.state;
        let all_have_them = !is_in_doubt && replicas.iter().all(|id| isr.contains(id));
        // A commit marker goes two cleanings after later records have replaced those of its transaction. The others
        // must have come to these later records, too.
        let own = job.what().first_dirty;
        let (all, replaced) = (self.cleaned_by_others().min(own), self.cleaned.last_from.unwrap_or(own));
        if all_have_them && all >= replaced { job.keep_tombstones_from(all) } else { job.keep_tombstones() }
    }
}

impl Partition {
    /// How much of the log could be compacted, and when time alone may change that. `None` if the topic is not
    /// compacted, or the log cannot be compacted now.
    pub(crate) fn cleanable(&self, now: Now) -> Option<(Cleanable, Option<Timestamp>)> {
        let mut guard = self.lock_log();
        let inner = guard.without_scheduling();
        if !self.apply_retention_policy(inner, now.mono).compacts() {
            return None;
        }
        let high_watermark = inner.role.high_watermark();
        match inner.log.cleanable(now.wall, high_watermark) {
            Ok(cleanable) => cleanable.map(|what| (what, inner.log.compaction_deadline(&what))),
            Err(error) => {
                self.on_append_error(inner, error);
                None
            }
        }
    }

    /// Whether the log has any segment, even an empty one.
    pub(crate) fn has_segments(&self) -> bool {
        self.lock_log().log.active_segment().is_some()
    }

    /// Begins to compact the log. `None` if there is nothing to do.
    ///
    /// # Arguments
    /// - `is_in_doubt`: replicas may have left the ISR without this node's knowledge.
    pub(crate) fn clean_job(&self, now: Now, limits: CleanLimits, is_in_doubt: bool) -> Option<CleanJob> {
        let mut inner = self.lock_log();
        if !self.apply_retention_policy(&mut inner, now.mono).compacts() {
            return None;
        }
        let high_watermark = inner.role.high_watermark();
        match inner.log.clean_job(now.wall, high_watermark, limits) {
            Ok(mut job) => {
                job.iter_mut().for_each(|job| inner.restrain(job, is_in_doubt));
                job
            }
            Err(error) => {
                self.on_append_error(&mut inner, error);
                None
            }
        }
    }

    /// Replaces segments by compacted ones.
    ///
    /// # Returns
    /// The segments to remove, and whether the compaction can go on. It cannot if the log has changed meanwhile, or
    /// failed.
    pub(crate) fn install(&self, group: CleanedGroup) -> (Option<RetiredSegments>, bool) {
        let installed = self.lock_log().log.install(group);
        self.swap(installed)
    }

    /// Gives the new segments their final names.
    pub(super) fn swap(&self, installed: Installed) -> (Option<RetiredSegments>, bool) {
        let swap = match installed {
            Installed::Swap(swap) => swap,
            Installed::Stale(group) => {
                group.discard();
                return (None, false);
            }
        };
        let mut retired = None;
        let result = swap.run().map(|found| retired = found);
        let mut inner = self.lock_log();
        let swapped = inner.log.swapped(&swap, result).map_err(|error| self.on_append_error(&mut inner, error));
        drop(inner);
        (retired, swapped.is_ok())
    }

    /// Ends a compaction that is complete.
    pub(crate) fn clean_done(&self, job: CleanJob) -> Cleaned {
        let mut inner = self.lock_log();
        let cleaned = inner.log.clean_done(job);
        inner.cleaned.last_from = Some(cleaned.from);
        cleaned
    }

    /// Ends a compaction that a disk error interrupted.
    pub(crate) fn clean_failed(&self, error: DiskError) -> AppendError {
        let mut inner = self.lock_log();
        let error = inner.log.clean_failed(&error);
        self.on_append_error(&mut inner, error)
    }
}
