//! The log's part in compaction: what there is to clean, and replacing segments.
//!
//! Source: Kafka `LogCleanerManager`, `UnifiedLog.replaceSegments`.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering},
};

use protocol::{
    bugs,
    types::{Offset, OffsetRange, Timestamp},
};

use super::{AppendError, DiskError, Log, RetiredSegments};
use crate::{
    checkpoint::Checkpoint,
    compaction::{CleanJob, CleanLimits, Cleanable, Cleaned, CleanedGroup, JobInput, LastWrite, Swap},
    scan::{Step, Walk},
    segment::Segment,
};

/// The state of the log's compaction.
#[derive(Debug, Default)]
pub(super) struct CleaningState {
    /// Cancels the current cleaning when set.
    pub(super) cancelled: Weak<AtomicBool>,
    /// New segments whose files do not have their final names yet.
    pub(super) swap: Option<Swap>,
    /// The first dirty offset when it was last looked up. Fetches need it, and must not wait for the directory's lock.
    pub(super) first_dirty: Offset,
    /// How far the logs were compacted that this one was copied from.
    pub(super) source_cleaned: Offset,
    /// The end of the log when its producer state was last loaded. That state does not tell which earlier markers are
    /// unreplicated, and a mirror can replace such a marker with the opposite one.
    pub(super) loaded_end: Offset,
    /// Repairs hold weak references, so they are canceled when another log takes the place of this one.
    pub(super) alive: Arc<()>,
}

/// The result of installing a group of segments.
#[derive(Debug)]
#[must_use = "either the files get their names, or they have to go"]
pub enum Installed {
    /// The new segments are in use. Their files still have to get their final names.
    Swap(Swap),
    /// The log has changed since the cleaning began.
    Stale(CleanedGroup),
}

impl Log {
    /// How much of the log can be cleaned; `None` if it is not compacted or is empty, or if a cleaning or a move is in
    /// progress, or if it has holes: they may hide newer values and transaction markers.
    ///
    /// Source: Kafka `LogCleanerManager.cleanableOffsets`.
    pub fn cleanable(&mut self, now: Timestamp, high_watermark: Offset) -> Result<Option<Cleanable>, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let is_held = self.moving.is_under_way || self.is_cleaning() || self.needs_transaction_scan();
        if !self.config.compact || self.segments.is_empty() || is_held || self.needs_repair() {
            return Ok(None);
        }
        let first_dirty = self.first_dirty();
        self.cleaning.first_dirty = first_dirty;
        let bound = self.clean_bound(first_dirty, now, high_watermark);
        let bound = bound.map_err(|error| self.shared.to_append_error(&error))?;
        let (mut clean_bytes, mut dirty_bytes) = (0, 0);
        for segment in self.segments.iter().filter(|segment| segment.base < bound) {
            if self.next_of(segment) <= first_dirty {
                clean_bytes += segment.size;
            } else {
                dirty_bytes += segment.size;
            }
        }
        let overdue_ms = self.overdue_ms(first_dirty, bound, now);
        let overdue_ms = overdue_ms.map_err(|error| self.shared.to_append_error(&error))?;
        let (ratio_min, purged) = (self.config.min_cleanable_ratio, self.purged);
        let cleanable = Cleanable { first_dirty, bound, clean_bytes, dirty_bytes, overdue_ms, ratio_min, purged };
        if cleanable.is_due() {
            // These must be on disk before this log is compacted. Setting them now lets one write cover all due logs.
            self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, Some(first_dirty));
            if self.shared.checkpoint(Checkpoint::HighWatermark, &self.partition) < Some(bound) {
                self.shared.set_checkpoint(Checkpoint::HighWatermark, &self.partition, Some(bound));
            }
        }
        Ok(Some(cleanable))
    }

    /// Whether a compaction or a repair is writing new segments.
    #[must_use]
    pub fn is_cleaning(&self) -> bool {
        self.cleaning.cancelled.strong_count() > 0
    }

    /// An offset below which the log is known to be compacted; `None` if its topic is not compacted.
    #[must_use]
    pub fn cleaned_offset(&self) -> Option<Offset> {
        self.config.compact.then(|| self.cleaning.first_dirty.max(self.start))
    }

    /// Below this offset, compaction may have removed tombstones and transaction markers, from this log or from one
    /// that it was copied from. A replica that lacks them too must not keep the records that they cancel. For a
    /// commit marker, the offset also covers the later records that have superseded its transaction.
    #[must_use]
    pub fn purged_offset(&self) -> Offset {
        self.purged
    }

    /// Raises [`Log::purged_offset`], before records from another replica are appended.
    pub fn note_purged(&mut self, to: Offset) {
        if to > self.purged {
            (self.purged, self.sync.list_changed) = (to, true);
        }
    }

    /// Notes that `offsets` were copied from a log in which they are compacted. A replica with a hole cannot compact,
    /// and would otherwise never be clean enough to exchange records with the others.
    pub fn note_copied_clean(&mut self, offsets: OffsetRange) {
        if offsets.contains(&self.first_dirty()) && !self.is_cleaning() {
            self.cleaning.first_dirty = offsets.end;
            self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, Some(offsets.end));
        }
    }

    /// Notes how far the log is compacted from which the next records are copied; -1 if that is unknown.
    ///
    /// # Errors
    /// The records must not be appended.
    pub fn note_source_cleaned(&mut self, to: Offset) -> Result<(), AppendError> {
        let before = self.cleaning.source_cleaned;
        let cleaned = if self.start == self.end { to.max(Offset::ZERO) } else { before.min(to.max(self.end)) };
        if cleaned < before && before > self.end {
            // The records would survive a kill before the next sync.
            let saved = self.list.revoke(&self.shared, &self.dir, |listed| listed.source_cleaned = cleaned);
            saved.map_err(|error| self.shared.to_append_error(&error))?;
        }
        self.cleaning.source_cleaned = cleaned;
        self.sync.list_changed |= cleaned != before;
        Ok(())
    }

    /// No record is left that a record or marker below this offset cancels. In an incomplete copy of a compacted log,
    /// this is beyond the end, which lets that copy serve repairs.
    #[must_use]
    pub fn clean_to(&self) -> Offset {
        self.first_dirty().max(self.cleaning.source_cleaned)
    }

    /// The start of the part that has not been cleaned yet.
    #[must_use]
    pub fn first_dirty(&self) -> Offset {
        match self.shared.checkpoint(Checkpoint::Cleaner, &self.partition) {
            Some(checkpoint) if (self.start..=self.end).contains(&checkpoint) => checkpoint,
            _ => self.start,
        }
    }

    /// Whether compaction may have removed records, also under an earlier `cleanup.policy`.
    pub(super) fn was_compacted(&self) -> bool {
        self.config.compact || self.first_dirty() > self.start
    }

    fn next_of(&self, segment: &Segment) -> Offset {
        let after = self.segments.partition_point(|other| other.base <= segment.base);
        self.segments.get(after).map_or(self.end, |next| next.base)
    }

    /// The start of the first segment that must not be cleaned yet: the active one, one that is not synced, the
    /// one with the last stable offset, or one with a record that is too young.
    fn clean_bound(
        &mut self,
        first_dirty: Offset,
        now: Timestamp,
        high_watermark: Offset,
    ) -> Result<Offset, DiskError> {
        let is_replicated = high_watermark >= self.cleaning.loaded_end.min(self.end);
        let stable = if is_replicated { self.last_stable_offset(high_watermark) } else { self.start };
        let lag = self.config.min_compaction_lag_ms;
        for at in 0..self.segments.len() {
            let segment = &self.segments[at];
            let Some(next) = self.segments.get(at + 1) else { break };
            let mut is_held = !segment.is_stored() || next.base > stable && !bugs::on("cleaner-passes-stable-offset");
            if !is_held && lag > 0 && next.base > first_dirty {
                let largest = segment.largest_timestamp(&self.shared, &self.dir)?;
                is_held =
                    largest.map_or(segment.last_append_time, |(timestamp, _)| timestamp).0 > now.0.saturating_sub(lag);
            }
            if is_held {
                return Ok(segment.base);
            }
        }
        Ok(self.segments.last().map_or(self.start, |active| active.base))
    }

    /// How long records that are not clean have been older than `max.compaction.lag.ms`.
    fn overdue_ms(&mut self, first_dirty: Offset, bound: Offset, now: Timestamp) -> Result<i64, DiskError> {
        let until = now.0.saturating_sub(self.config.max_compaction_lag_ms.max(0));
        if until <= 0 {
            return Ok(0);
        }
        let mut oldest = i64::MAX;
        for at in 0..self.segments.len() {
            let segment = &self.segments[at];
            if segment.base >= bound || self.next_of(segment) <= first_dirty || segment.size == 0 {
                continue;
            }
            if segment.first_timestamp.is_none() {
                let file = segment.file(&self.shared, &self.dir)?;
                if let Step::Batch(first) = Walk::headers(&*file, 0, segment.size).step()? {
                    self.segments[at].first_timestamp = Some(first.header.max_timestamp);
                }
            }
            let first = self.segments[at].first_timestamp.filter(|first| first.0 > 0);
            oldest = first.map_or(oldest, |first| oldest.min(first.0));
        }
        Ok(if oldest < until { until - oldest } else { 0 })
    }

    /// A cleaning of what [`Log::cleanable`] returns, to run without the log's lock; `None` if there is nothing to
    /// clean.
    pub fn clean_job(
        &mut self,
        now: Timestamp,
        high_watermark: Offset,
        limits: CleanLimits,
    ) -> Result<Option<CleanJob>, AppendError> {
        let Some(what) = self.cleanable(now, high_watermark)?.filter(|what| what.dirty_bytes > 0) else {
            return Ok(None);
        };
        let cancelled = Arc::new(AtomicBool::new(false));
        self.cleaning.cancelled = Arc::downgrade(&cancelled);
        // Recovery must know that there may be gaps, even before there are any.
        self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, Some(what.first_dirty));
        // All segments below the bound are on disk, and above the recovery point a gap would count as a loss.
        self.sync.durable = self.sync.durable.max(what.bound);
        self.set_recovery_point(self.sync.durable);
        let input = JobInput {
            shared: Arc::clone(&self.shared),
            partition: self.partition.clone(),
            dir: self.dir.clone(),
            generation: self.sync.generation,
            cancelled,
            list: Arc::clone(&self.list),
            config: self.config,
            now,
            what,
            sources: self.segments.iter().map(|segment| segment.source(self.next_of(segment))).collect(),
            floor: self.shared.space.floor_of_compaction(),
            epochs: self.epoch_check(&(Offset::ZERO..self.end)),
            last_writes: LastWrite::all(&self.producers),
        };
        Ok(Some(CleanJob::new(input, limits)))
    }

    /// Replaces segments by a group that a cleaning has produced, as seen by readers. [`Swap::run`] then renames the
    /// files without the log's lock; pass its result to [`Log::swapped`].
    pub fn install(&mut self, group: CleanedGroup) -> Installed {
        if self.moving.is_under_way || self.needs_repair() { Installed::Stale(group) } else { self.replace(group) }
    }

    /// The part of [`Log::install`] that a repair shares.
    pub(super) fn replace(&mut self, group: CleanedGroup) -> Installed {
        let first = group.sources.first().map_or(Offset::ZERO, |first| first.base);
        let at = self.segments.partition_point(|segment| segment.base < first);
        let end = at + group.sources.len();
        // This excludes the active segment, which comes after them.
        let is_same = self.check_open().is_ok()
            && Arc::ptr_eq(&group.shared, &self.shared)
            && self.cleaning.swap.is_none()
            && end < self.segments.len()
            && (group.generation == self.sync.generation || bugs::on("installs-into-cut-log"))
            && self.segments[at..end]
                .iter()
                .zip(&group.sources)
                .all(|(segment, source)| (segment.base, segment.size) == (source.base, source.size));
        if !is_same {
            return Installed::Stale(group);
        }
        let old = group.sources.iter().map(|source| source.base).collect();
        let new = group.made.iter().map(|made| (made.segment.base, made.kinds.clone())).collect();
        self.note_purged(group.purged);
        let list = self.list_swap(group.made.iter().map(|made| &made.segment), group.lost_batches);
        let swap = Swap::new(group.shared, group.dir, old, new, self.config.file_delete_delay_ms, list);
        let made = group.made.into_iter().map(|mut made| {
            made.segment.pin(made.file);
            made.segment
        });
        self.rewritten += 1;
        self.segments.splice(at..end, made);
        self.cleaning.swap = Some(swap.clone());
        Installed::Swap(swap)
    }

    /// Takes the result of a swap. From now on, the new segments are like all others.
    ///
    /// # Errors
    /// If the swap failed, the log is [suspended](Log::is_suspended) or its directory is offline.
    pub fn swapped(&mut self, swap: &Swap, result: Result<(), DiskError>) -> Result<(), AppendError> {
        self.cleaning.swap = None;
        result.map_err(|error| self.interrupted(&error))?;
        for base in swap.new_bases() {
            if let Ok(at) = self.segments.binary_search_by_key(&base, |segment| segment.base) {
                self.segments[at].unpin(&self.shared);
            }
        }
        Ok(())
    }

    /// Ends a cleaning. The next one starts where it ended; after a restart, only if
    /// [`LogDir::save_checkpoint`](crate::LogDir::save_checkpoint) was called.
    pub fn clean_done(&mut self, job: CleanJob) -> Cleaned {
        if job.input.generation == self.sync.generation && self.check_open().is_ok() {
            self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, Some(job.cleaned.to));
            self.cleaning.first_dirty = job.cleaned.to;
        }
        job.cleaned
    }

    /// Ends a cleaning or a repair after a disk error. The log directory goes offline, unless the error is temporary or
    /// concerns a path that the log has moved away from.
    pub fn clean_failed(&mut self, error: &DiskError) -> AppendError {
        let is_current =
            error.path.starts_with(&self.dir) || error.path.ancestors().take(2).any(|path| path == self.shared.root);
        if is_current {
            self.shared.to_append_error(error)
        } else {
            AppendError::ResourceShortage(error.to_string().into())
        }
    }

    /// Ends the current cleaning because the log will be truncated. Segments that it has installed get their final
    /// names first.
    pub(super) fn end_cleaning(&mut self) -> Result<Option<RetiredSegments>, DiskError> {
        if let Some(cancelled) = self.cleaning.cancelled.upgrade() {
            cancelled.store(true, Ordering::Release);
        }
        let Some(swap) = self.cleaning.swap.take() else { return Ok(None) };
        let retired = swap.run()?;
        for base in swap.new_bases() {
            if let Ok(at) = self.segments.binary_search_by_key(&base, |segment| segment.base) {
                self.segments[at].unpin(&self.shared);
            }
        }
        Ok(retired)
    }

    /// Cancels the current cleaning, because the directory is about to be deleted.
    pub(super) fn cancel_cleaning(&mut self) {
        if let Some(cancelled) = self.cleaning.cancelled.upgrade() {
            cancelled.store(true, Ordering::Release);
        }
        if let Some(swap) = self.cleaning.swap.take() {
            swap.cancel();
        }
    }

    /// Makes the next cleaning start at `to` or earlier, because the log now ends there. Returns `true` if the
    /// checkpoint has to be saved.
    pub(super) fn cut_cleaned(&mut self, to: Offset) -> bool {
        let cleaned = self.shared.checkpoint(Checkpoint::Cleaner, &self.partition);
        self.cleaning.first_dirty = self.cleaning.first_dirty.min(to);
        self.cleaning.source_cleaned = self.cleaning.source_cleaned.min(to);
        let is_beyond = cleaned.is_some_and(|cleaned| cleaned > to);
        if is_beyond {
            self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, Some(to));
        }
        is_beyond
    }
}
