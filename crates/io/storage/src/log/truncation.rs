//! Removes records from the end of a log, where the leader's log differs.
//!
//! Source: Kafka `UnifiedLog.truncateTo`, `UnifiedLog.truncateFullyAndStartAt`.

use std::{ops::RangeInclusive, sync::Arc};

use protocol::{
    bugs,
    types::{Offset, Timestamp},
};

use super::{AppendError, DiskError, Log};
use crate::{
    active_index,
    checkpoint::Checkpoint,
    disk::{DiskFile, Waiting, pass_missing},
    epochs::{self, EpochTrust},
    log_dir::is_metadata,
    names::{FileName, Kind, parse_file_name},
    producer_state::{OWN_FILE_NAME, ProducerStates},
    shared::Shared,
};

/// Why the start or the end of a log could not be moved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TruncateError {
    /// The offset is above the end of the log. Kafka code 1.
    #[error("the log ends at {end}")]
    OutOfRange {
        /// The end of the log.
        end: Offset,
    },
    /// Space or a descriptor is missing at the moment. The end has not moved, unless the log is
    /// [suspended](Log::is_suspended). Kafka code 56.
    #[error("{0}")]
    NotNow(AppendError),
    /// The disk has failed, or the log was deleted or stopped. Kafka code 56.
    #[error("the log is offline: {0}")]
    Offline(Arc<str>),
}

impl From<AppendError> for TruncateError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Offline(reason) => Self::Offline(reason),
            error => Self::NotNow(error),
        }
    }
}

impl From<TruncateError> for AppendError {
    fn from(error: TruncateError) -> Self {
        match error {
            TruncateError::NotNow(error) => error,
            TruncateError::Offline(reason) => Self::Offline(reason),
            TruncateError::OutOfRange { .. } => Self::Offline(error.to_string().into()),
        }
    }
}

impl Log {
    /// Removes the records from `to` on, because the leader's log has others there. If `to` is not the base offset of a
    /// batch, the whole batch that contains it is removed.
    ///
    /// The recovery point is lowered first, so that recovery does not treat the missing end as a loss. Afterwards the
    /// records are permanently gone. This waits for the disk.
    ///
    /// If `to` is at or above the end, this removes only epochs without records: this node began to lead in such an
    /// epoch, but another leader wrote records of an earlier epoch there.
    ///
    /// If the first segments of a tiered log are only in the remote store, `to` may be among them. Then the log begins
    /// again, empty, where it starts.
    ///
    /// # Errors
    /// [`TruncateError::NotNow`], [`TruncateError::Offline`].
    pub fn truncate_to(&mut self, to: Offset) -> Result<(), TruncateError> {
        self.check_open().map_err(TruncateError::Offline)?;
        if self.start < self.local_start() && to < self.local_start() {
            let (to, _waiting) = (to.min(self.start), self.begin_cut()?);
            return self.restart(to).map_err(|error| TruncateError::from(self.interrupted(&error)));
        }
        if to < self.end {
            let _waiting = self.begin_cut()?;
            self.check_sectors(to..=to).map_err(|error| TruncateError::NotNow(self.shared.to_append_error(&error)))?;
            let cut = self.batch_start(to).and_then(|to| self.cut(to));
            return cut.map_err(|error| TruncateError::from(self.interrupted(&error)));
        }
        self.sync.epochs_changed |= self.epochs.truncate_end(self.end);
        Ok(())
    }

    /// Like [`truncate_to`](Self::truncate_to), for committed records that an operator has given up. It first lowers
    /// the saved high watermark, or a restart would consider their replacements committed.
    ///
    /// # Errors
    /// As for `truncate_to`.
    pub fn truncate_committed(&mut self, to: Offset) -> Result<(), TruncateError> {
        self.check_open().map_err(TruncateError::Offline)?;
        let lowered = self.batch_start(to).and_then(|end| {
            if self.shared.checkpoint(Checkpoint::HighWatermark, &self.partition) > Some(end) {
                self.shared.set_checkpoint(Checkpoint::HighWatermark, &self.partition, Some(end));
            }
            self.shared.save(Checkpoint::HighWatermark)
        });
        lowered.map_err(|error| self.shared.to_append_error(&error))?;
        self.truncate_history(to)
    }

    /// Truncates committed records, which another history replaces.
    pub(super) fn truncate_history(&mut self, to: Offset) -> Result<(), TruncateError> {
        if to <= self.start && to < self.end && self.config.tiers.is_none() {
            // Nobody could compare the deleted records, so their open transactions may belong to another history.
            let _waiting = self.begin_cut()?;
            return self.restart(to).map_err(|error| TruncateError::from(self.interrupted(&error)));
        }
        self.truncate_to(to)
    }

    /// Whether there is room for a new file of `bytes`, and for a truncation after that.
    #[must_use]
    pub fn has_room_to_cut(&self, bytes: u64) -> bool {
        let bytes = bytes + self.shared.checkpoint_bytes();
        // The metadata log cannot be suspended, so it has to notice an exhausted quota beforehand.
        let fits = if is_metadata(&self.partition) { Shared::try_files } else { Shared::has_room_for_files };
        self.shared.make_room(bytes) && fits(&self.shared, bytes)
    }

    /// Checks that a truncation has the space and the descriptors that it needs, because it cannot stop halfway.
    pub(super) fn begin_cut(&self) -> Result<Waiting, TruncateError> {
        // The quorum cannot take a refusal, so it asks before it decides.
        if !is_metadata(&self.partition) && !self.has_room_to_cut(0) {
            return Err(TruncateError::NotNow(AppendError::DiskFull));
        }
        let begun = self.shared.begin_steps().and_then(|waiting| self.check_files().map(|()| waiting));
        begun.map_err(|error| TruncateError::NotNow(self.shared.to_append_error(&error)))
    }

    /// Checks that the log can be truncated to any of these offsets, because a truncation cannot stop halfway.
    ///
    /// # Errors
    /// It would meet bad sectors that are not known holes.
    pub fn check_sectors(&self, to: RangeInclusive<Offset>) -> Result<(), DiskError> {
        let first = self.segment_of(to.start().plus(-1)).unwrap_or(0);
        for segment in self.segments[first..].iter().take_while(|segment| segment.base <= *to.end()) {
            if let Err(error) = segment.read_headers(&self.shared, &self.dir)
                && error.is_bad_sector()
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// The base offset of the batch that contains `offset`, or `offset` if none does.
    fn batch_start(&self, offset: Offset) -> Result<Offset, DiskError> {
        let Some(at) = self.segment_of(offset) else { return Ok(offset) };
        let place = self.segments[at].locate(&self.shared, &self.dir, offset)?;
        Ok(place.map_or(offset, |place| place.base.min(offset)))
    }

    /// Removes all records and continues the log at `at`: a snapshot has everything before.
    ///
    /// # Errors
    /// [`TruncateError::NotNow`], [`TruncateError::Offline`]. If `at` is not below the end, the start may have moved.
    pub fn truncate_fully(&mut self, at: Offset, now: Timestamp) -> Result<(), TruncateError> {
        self.check_open().map_err(TruncateError::Offline)?;
        let _waiting = match self.begin_cut() {
            Err(TruncateError::NotNow(AppendError::DiskFull)) if at >= self.end => {
                self.remove_sealed(now)?;
                self.begin_cut()?
            }
            begun => begun?,
        };
        self.restart(at).map_err(|error| TruncateError::from(self.interrupted(&error)))?;
        match self.roll(at, now) {
            Err(AppendError::Offline(reason)) => Err(TruncateError::Offline(reason)),
            // If the disk is full, the next append creates the segment.
            _ => Ok(()),
        }
    }

    /// Deletes the segments before the active one as retention does, which needs no space.
    fn remove_sealed(&mut self, now: Timestamp) -> Result<(), TruncateError> {
        let Some(start) = self.segments.last().map(|active| active.base) else { return Ok(()) };
        self.advance_start(start)?;
        let retired = self.retire_segments(now, start)?;
        let removed = retired.map_or(Ok(()), |retired| retired.rename().and_then(|()| retired.remove()));
        removed.map_err(|error| TruncateError::from(self.interrupted(&error)))
    }

    pub(super) fn restart(&mut self, at: Offset) -> Result<(), DiskError> {
        self.retiring.finish()?;
        self.forget_tail(Offset::ZERO)?;
        self.list.reset(&self.shared, &self.dir)?;
        // Do this before deleting the segments. Afterwards nothing else shows that lower offsets were assigned.
        self.shared.set_checkpoint(Checkpoint::LogStart, &self.partition, Some(at));
        self.shared.save(Checkpoint::LogStart)?;
        // New records may have an older epoch than the removed ones.
        pass_missing(self.shared.disk.unlink(&self.dir.join(epochs::FILE_NAME)))?;
        let had_segments = !self.segments.is_empty();
        while !self.segments.is_empty() {
            self.remove_active()?;
        }
        if had_segments {
            // The manifest records the new first offset next. Old segments that returned would leave a hole after it.
            self.shared.disk.sync_dir(&self.dir)?;
        }
        (self.start, self.end) = (at, if bugs::on("emptied-log-keeps-end") { self.end } else { at });
        (self.sync.durable, self.sync.journaled, self.gapless_from) = (at, at, at);
        (self.producers, self.skipped_hole) = (ProducerStates::default(), Offset::ZERO);
        self.epochs.truncate_end(Offset::ZERO);
        self.shared.forget_epochs(&self.partition);
        (self.epoch_trust, self.stale) = (EpochTrust::default(), Default::default());
        self.sync.epochs_changed = true;
        Ok(())
    }

    /// Makes sure that no file on disk refers to records from `to` on.
    fn forget_tail(&mut self, to: Offset) -> Result<(), DiskError> {
        self.retiring.finish()?;
        self.rewritten += 1;
        if self.needs_repair() {
            // Offsets that are reported as lost may go with the tail.
            self.shared.suspect(&self.dir, None);
        }
        self.moving.cut(to);
        // The copies have the records that are removed here, not those that will follow.
        self.set_copied(self.copied.min(to));
        if let Some(retired) = self.end_cleaning()? {
            retired.remove()?;
        }
        self.cancel_sync();
        self.purged = self.purged.min(to);
        self.fresh_from = self.fresh_from.map(|from| from.min(to));
        self.shared.journal.settle(&self.shared, &self.dir, Offset::ZERO..=Offset(i64::MAX))?;
        self.sync.journaled = self.sync.journaled.min(to);
        self.sync.clean = false;
        if self.cut_cleaned(to) {
            self.shared.save(Checkpoint::Cleaner)?;
        }
        let last_base = self.last_base_after_cut(to);
        self.sync.sealed.retain(|sealed| sealed.next <= last_base);
        let mark = self.mark_for_cut(to)?;
        if self.sync.durable > mark {
            self.sync.durable = self.sync.durable.min(to);
            self.shared.set_checkpoint(Checkpoint::RecoveryPoint, &self.partition, Some(mark));
            self.shared.save(Checkpoint::RecoveryPoint)?;
        }
        // After the recovery point, or the list would look older than the segments.
        if !self.segments.is_empty() {
            self.list.revoke(&self.shared, &self.dir, |listed| listed.truncate(to))?;
        }
        for own in [OWN_FILE_NAME, active_index::FILE_NAME] {
            pass_missing(self.shared.disk.unlink(&self.dir.join(own)))?;
        }
        for entry in self
            .shared
            .disk
            .list(&self.dir)
            .or_else(|error| if error.is_missing() { Ok(vec![]) } else { Err(error) })?
        {
            if let FileName::Segment(offset, Kind::Snapshot) = parse_file_name(&entry.name)
                && offset > to
            {
                self.shared.disk.unlink(&self.dir.join(entry.name))?;
            }
        }
        if !self.segments.is_empty() {
            self.shared.disk.sync_dir(&self.dir)?;
        }
        Ok(())
    }

    /// The highest base offset that survives a truncation to `to`. A segment that begins there is emptied instead of
    /// deleted, so that the one before it stays sealed and keeps its checksums. The metadata log has none to keep.
    fn last_base_after_cut(&self, to: Offset) -> Offset {
        if is_metadata(&self.partition) { to.plus(-1) } else { to }
    }

    /// The recovery point during a truncation to `to`. If there may be a gap before `to`, it is the start of the last
    /// segment that keeps records, because recovery would treat the gap as a loss.
    fn mark_for_cut(&self, to: Offset) -> Result<Offset, DiskError> {
        let before = self.segments.partition_point(|segment| segment.base < to);
        let Some(last) = before.checked_sub(1).filter(|_| self.may_have_gaps()) else { return Ok(to) };
        if self.segments.get(before).is_some_and(|emptied| emptied.base == to) {
            return Ok(to);
        }
        let segment = &self.segments[last];
        let first_cut = segment.locate_cut(&self.shared, &self.dir, to)?;
        let is_emptied = first_cut.map_or(segment.size, |place| place.position) == 0;
        Ok(self.segments[last.saturating_sub(usize::from(is_emptied))].base)
    }

    fn cut(&mut self, to: Offset) -> Result<(), DiskError> {
        self.forget_tail(to)?;
        if to < self.start {
            // After an unclean election. With the old start, a restart would take the new records for deleted.
            self.shared.set_checkpoint(Checkpoint::LogStart, &self.partition, Some(to));
            self.shared.save(Checkpoint::LogStart)?;
        }
        let last_base = self.last_base_after_cut(to);
        while self.segments.len() > 1 && self.segments.last().is_some_and(|active| active.base > last_base) {
            self.discard_active()?;
        }
        if self.segments.first().is_some_and(|first| first.base > to) {
            return self.restart(to);
        }
        if self.sync.names_changed {
            self.shared.disk.sync_dir(&self.dir)?;
        }
        let mut is_behind_gap = false;
        if let Some(active) = self.segments.last_mut() {
            active.pin_index(&self.shared, &self.dir)?;
            let cut = active.locate_cut(&self.shared, &self.dir, to)?;
            let size = cut.map_or(active.size, |place| place.position);
            truncate_segment(&*active.file(&self.shared, &self.dir)?, size)?;
            let end = cut.map_or(to, |place| place.base.min(to));
            self.reload_tail(size, end)?;
            if self.end < end {
                // The records before this point are compacted away or corrupt. Their offsets must not be assigned
                // again, even after a restart; a segment that begins here ensures that.
                (self.end, is_behind_gap) = (end, true);
                let touched = self.segments.last().map_or(Timestamp::NONE, |active| active.last_append_time);
                self.roll(end, touched)
                    .map_err(|error| DiskError::new("create a segment in", &self.dir, error.into_io()))?;
            }
        }
        self.sync.epochs_changed |= self.epochs.truncate_end(self.end);
        self.start = self.start.min(self.end);
        // The anchors of the remaining gaps must be on disk before the recovery point passes them again.
        if is_behind_gap || self.segments.last().is_some_and(|active| active.entries_to_last_gap > 0) {
            return self.sync_at_once();
        }
        self.set_recovery_point(self.sync.durable);
        Ok(())
    }

    /// Removes the last segment so that its batches cannot return, even if a kill prevents the sync of the directory.
    pub(super) fn discard_active(&mut self) -> Result<(), DiskError> {
        if let Some(active) = self.segments.last().filter(|_| self.preserved.prefix.is_none()) {
            match active.file(&self.shared, &self.dir) {
                Ok(file) => truncate_segment(&*file, 0)?,
                Err(error) => pass_missing(Err(error))?,
            }
        }
        self.remove_active()
    }

    /// Deletes the files of the last segment.
    pub(super) fn remove_active(&mut self) -> Result<(), DiskError> {
        let Some(active) = self.segments.pop() else { return Ok(()) };
        if let Some(prefix) = self.preserved.prefix.filter(|_| active.size > 0) {
            let (from, to) = (Kind::Log.path(&self.dir, active.base), self.preserved_path(prefix, active.base));
            pass_missing(self.shared.disk.rename(&from, &to))?;
        }
        for kind in [Kind::Log, Kind::Index, Kind::TimeIndex, Kind::TxnIndex] {
            pass_missing(self.shared.disk.unlink(&kind.path(&self.dir, active.base)))?;
        }
        self.sync.names_changed = true;
        Ok(())
    }
}

/// How much of the removed batches an interrupted truncation can leave. Such a tail must not replace a saved one.
pub const TRUNCATION_REMNANT_BYTES: u64 = 1;

/// Durably truncates a segment file to `size`, which is the end of a batch.
///
/// After a kill, a truncation may have reached only the page cache. The next start would append to the file, and a
/// power cut could bring old batches back behind the new ones. So one byte of the removed batches stays until the rest
/// is gone from the disk. Recovery sees that byte as a torn tail, and repeats the truncation.
pub(crate) fn truncate_segment(file: &dyn DiskFile, size: u64) -> Result<(), DiskError> {
    if file.size()? > size {
        file.truncate(size + TRUNCATION_REMNANT_BYTES)?;
        file.sync()?;
    }
    file.truncate(size)?;
    file.sync()
}
