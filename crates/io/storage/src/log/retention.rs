//! Removes records from the start of a log by age, by size or on request, and all of them with their partition.
//!
//! At the start, whole segments are removed, and only below the high watermark, because uncommitted records may still
//! be truncated. [`RetiredSegments`] removes their files.
//!
//! Source: Kafka `UnifiedLog.deleteOldSegments`, `LocalLog.deleteSegmentFiles`.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::{
    bugs,
    types::{Offset, Timestamp, Uuid},
};

use super::{AppendError, DiskError, Log, RetiredSegments, TruncateError};
use crate::{
    checkpoint::Checkpoint,
    disk::{pass_missing, wait_in_shortage},
    names::{FileName, Kind, deleted_dir_name, parse_file_name},
    segment::Segment,
    segment_list,
    shared::Shared,
};

/// Why a deleted log cannot be used.
const DELETED: &str = "it was deleted";

/// Why retention removes a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetentionReason {
    /// All its records are below the start of the log.
    StartOffset,
    /// The log is too large.
    Size,
    /// Its newest record is too old.
    Time,
}

impl fmt::Display for RetentionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::StartOffset => "start offset",
            Self::Size => "size",
            Self::Time => "time",
        })
    }
}

/// The directory of a former partition, with its files.
#[derive(Debug)]
#[must_use = "the directory stays until it is removed"]
pub struct DeletedDir {
    pub(crate) shared: Arc<Shared>,
    pub(crate) dir: PathBuf,
}

impl DeletedDir {
    /// The log directory that contains it.
    #[must_use]
    pub fn log_dir(&self) -> &Path {
        &self.shared.root
    }

    /// Renames the directory `from` to `dir`. If there is no space for that, deletes it at once and returns `None`.
    pub(crate) fn of(shared: &Arc<Shared>, from: &Path, dir: PathBuf) -> Result<Option<Self>, DiskError> {
        let disk = &*shared.disk;
        match shared.with_reserve(|| disk.rename(from, &dir)) {
            Err(error) if error.is_full() => {}
            Err(error) if error.is_missing() && shared.is_repairable(&error) => return Ok(None),
            renamed => return renamed.map(|()| Some(Self { shared: Arc::clone(shared), dir })),
        }
        let _waiting = wait_in_shortage();
        // The manifest must no longer expect the list.
        shared.sync_manifest()?;
        let mut entries = disk.list(from)?;
        // The list goes first, and then the oldest segment, so that a power cut leaves an intact log.
        entries.sort_by_key(|entry| entry.name != segment_list::FILE_NAME);
        for entry in entries {
            pass_missing(disk.unlink(&from.join(&entry.name)))?;
            if matches!(parse_file_name(&entry.name), FileName::Segment(_, Kind::Log))
                || entry.name == segment_list::FILE_NAME
            {
                disk.sync_dir(from)?;
            }
        }
        disk.remove_dir(from).map(|()| None)
    }

    /// Deletes the directory and everything in it.
    ///
    /// # Errors
    /// The disk failed. The next start deletes the rest.
    pub fn remove(self) -> Result<(), DiskError> {
        self.remove_gently(&|| false)
    }

    /// Like [`remove`](Self::remove), but frees each file bit by bit as long as there is time for that.
    ///
    /// # Errors
    /// The disk failed. The next start deletes the rest.
    pub fn remove_gently(self, has_time: &dyn Fn() -> bool) -> Result<(), DiskError> {
        let disk = &*self.shared.disk;
        let _waiting = wait_in_shortage();
        // Otherwise a power cut could bring the directory back under its old name, with only some of its files.
        match self.shared.sync_vacated() {
            // The checkpoints can wait until another directory gets the name.
            Err(error) if error.is_full() && error.path != self.shared.root => disk.sync_dir(&self.shared.root)?,
            synced => synced?,
        }
        for entry in disk.list(&self.dir)? {
            let path = self.dir.join(entry.name);
            if has_time() { disk.unlink_large(&path) } else { disk.unlink(&path) }?;
        }
        disk.remove_dir(&self.dir)?;
        self.shared.compact_manifest()
    }
}

impl Log {
    /// Moves the start of the log to `to`, unless it is already there or further (DeleteRecords).
    /// [`Log::retire_segments`] then removes the files. The new start survives a restart once
    /// [`LogDir::save_checkpoint`](crate::LogDir::save_checkpoint) was called.
    ///
    /// # Errors
    /// `to` is above the end of the log.
    pub fn advance_start(&mut self, to: Offset) -> Result<(), TruncateError> {
        self.check_open().map_err(TruncateError::Offline)?;
        if to > self.end {
            return Err(TruncateError::OutOfRange { end: self.end });
        }
        if to > self.start {
            self.raise_start(to);
            self.shared.set_checkpoint(Checkpoint::LogStart, &self.partition, Some(to));
        }
        Ok(())
    }

    /// Removes segments from the log that are too old, exceed the size limit, or are below its start; `None` if there
    /// are none.
    ///
    /// A segment stays until the sync after its end is complete, because only then is the state of its producers stored
    /// elsewhere. If all records of the active segment can go, this starts a new segment, and the next call removes the
    /// old one.
    ///
    /// # Errors
    /// [`AppendError::Offline`]. Or space or a descriptor is missing, and no segment can go without it.
    pub fn retire_segments(
        &mut self,
        now: Timestamp,
        high_watermark: Offset,
    ) -> Result<Option<RetiredSegments>, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let reasons = self.reasons_to_retire(now, high_watermark, self.found);
        let mut reasons = reasons.map_err(|error| self.shared.to_append_error(&error))?;
        let mut count = reasons.len();
        if count > 0 && count == self.segments.len() {
            let base = self.end.plus(-i64::from(bugs::on("empty-log-goes-back")));
            match self.roll_with_reserve(base, now) {
                // The older segments make room for the next try.
                Err(error) if error.is_transient() && count > 1 => count -= 1,
                rolled => rolled?,
            }
        }
        while count > 0 && !self.segments[..count].iter().all(Segment::is_stored) {
            count -= 1;
        }
        if count == 0 {
            return Ok(None);
        }
        let (first, is_tiered) = (self.segments[count].base, self.config.tiers.is_some());
        let checked = self.retiring.finish().and_then(|()| self.check_snapshot(first));
        let scan = checked.and_then(|()| if is_tiered { self.snapshot_scan(count) } else { Ok(None) });
        let snapshot_scan = scan.map_err(|error| self.shared.to_append_error(&error))?;
        let bases = self.segments.drain(..count).map(|segment| segment.base).collect();
        if first > self.start && !is_tiered {
            self.raise_start(first);
        }
        // Until the renamed segments are durable, this says which records must not come back.
        self.shared.set_checkpoint(Checkpoint::LogStart, &self.partition, Some(self.start));
        reasons.truncate(count);
        reasons.sort_unstable();
        reasons.dedup();
        Ok(Some(self.retire_files(bases, is_tiered.then_some(first), snapshot_scan, reasons)))
    }

    /// Whether [`retire_segments`](Self::retire_segments) has left segments that are due: they wait for a sync, or for
    /// the space to begin a new one.
    #[must_use]
    pub fn has_due_segments(&self, now: Timestamp, high_watermark: Offset) -> bool {
        self.check_open().is_ok() && self.count_retired(now, high_watermark, self.found).is_ok_and(|count| count > 0)
    }

    /// Begins a new segment if all records of the active one are below the start, so that it can be removed, too.
    ///
    /// # Errors
    /// As for [`retire_segments`](Self::retire_segments).
    pub fn roll_if_deleted(&mut self, now: Timestamp, high_watermark: Offset) -> Result<(), AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let is_deleted = self.end <= self.start.min(high_watermark);
        match self.segments.last() {
            Some(active) if is_deleted && active.size > 0 => self.roll_with_reserve(self.end, now),
            _ => Ok(()),
        }
    }

    /// How many segments can be removed, starting with the oldest.
    ///
    /// # Arguments
    /// - `copied`: the segments of a tiered log have to stay from here on.
    pub(super) fn count_retired(
        &self,
        now: Timestamp,
        high_watermark: Offset,
        copied: Offset,
    ) -> Result<usize, DiskError> {
        Ok(self.reasons_to_retire(now, high_watermark, copied)?.len())
    }

    /// The reason for each segment that [`count_retired`](Self::count_retired) counts.
    fn reasons_to_retire(
        &self,
        now: Timestamp,
        high_watermark: Offset,
        copied: Offset,
    ) -> Result<Vec<RetentionReason>, DiskError> {
        let mut reasons = Vec::new();
        let next = |at: usize| self.segments.get(at + 1).map_or(self.end, |next| next.base);
        let config = &self.config;
        let retention = config.local_retention();
        let mut excess = self.size().saturating_sub(u64::try_from(retention.bytes).unwrap_or(u64::MAX));
        for (at, segment) in self.segments.iter().enumerate() {
            let last = at + 1 == self.segments.len();
            if next(at) > high_watermark && !bugs::on("retention-passes-watermark") || last && segment.size == 0 {
                break;
            }
            let limits = config.delete_old_segments && (config.tiers.is_none() || next(at) <= copied.max(self.start));
            let oversized = limits && segment.size <= excess && (segment.size > 0 || excess > 0);
            let below_start = !last && next(at) <= self.start.plus(i64::from(bugs::on("retires-one-too-many")));
            reasons.push(match () {
                () if below_start => RetentionReason::StartOffset,
                () if oversized => RetentionReason::Size,
                () if limits && self.is_too_old(segment, retention.ms, now)? => RetentionReason::Time,
                () => break,
            });
            excess = excess.saturating_sub(segment.size);
        }
        Ok(reasons)
    }

    pub(super) fn is_too_old(&self, segment: &Segment, retention_ms: i64, now: Timestamp) -> Result<bool, DiskError> {
        if retention_ms < 0 {
            return Ok(false);
        }
        let newest = self.newest_in(segment)?;
        // A record from the future must not keep all later segments on the disk (KAFKA-20609). The copy keeps it until
        // its time has come.
        let newest = if newest > now && self.config.tiers.is_some() { segment.last_append_time } else { newest };
        Ok(now.0.saturating_sub(newest.0) > retention_ms)
    }

    /// The largest timestamp of a segment, or without timestamps the time of its last change.
    pub(super) fn newest_in(&self, segment: &Segment) -> Result<Timestamp, DiskError> {
        let newest = |segment: &Segment| {
            Ok(segment
                .largest_timestamp(&self.shared, &self.dir)?
                .map_or(segment.last_append_time, |(timestamp, _)| timestamp))
        };
        // Such a hole may stand for many deleted segments, whose records are newer than this one's.
        let lacks_end = segment.hole_in(&(segment.next_offset.plus(-1)..segment.next_offset)).is_some();
        match self.segment_of(segment.next_offset).filter(|_| lacks_end) {
            Some(next) => Ok(newest(segment)?.max(newest(&self.segments[next])?)),
            None => newest(segment),
        }
    }

    /// Closes the log and renames its directory, so that it is no longer a partition; `None` if it never had one.
    ///
    /// # Arguments
    /// - `unique`: makes the new name unique.
    ///
    /// # Errors
    /// [`AppendError::Offline`]: after a restart it may or may not be there.
    ///
    /// Source: Kafka `LogManager.asyncDelete`.
    pub fn delete(&mut self, unique: Uuid) -> Result<Option<DeletedDir>, AppendError> {
        if !self.is_suspended() {
            self.check_open().map_err(AppendError::Offline)?;
        }
        self.close_for_deletion();
        // Held until the directory is renamed.
        let _claim = self.name_claim.take();
        if !self.has_dir() {
            return Ok(None);
        }
        let deleted = self.shared.root.join(deleted_dir_name(&self.partition, unique));
        let renamed = self.note_dir_removed().and_then(|()| DeletedDir::of(&self.shared, &self.dir, deleted));
        renamed.map_err(|error| AppendError::Offline(self.shared.fail(&error)))
    }

    /// Like [`delete`](Self::delete), for a log that its copy replaces. Only the new name shows a restart that the copy
    /// counts, so the log stays as it is if there is no space for that.
    pub(super) fn yield_to_copy(&mut self, unique: Uuid) -> Result<Option<DeletedDir>, AppendError> {
        if !self.has_dir() {
            return self.delete(unique);
        }
        self.check_open().map_err(AppendError::Offline)?;
        self.cancel_sync();
        let dir = self.shared.root.join(deleted_dir_name(&self.partition, unique));
        let renamed = self.shared.with_reserve(|| self.shared.disk.rename(&self.dir, &dir));
        renamed.map_err(|error| self.shared.to_append_error(&error))?;
        self.close_for_deletion();
        let _claim = self.name_claim.take();
        self.note_dir_removed().map_err(|error| AppendError::Offline(self.shared.fail(&error)))?;
        Ok(Some(DeletedDir { shared: self.shared.clone(), dir }))
    }

    /// Whether it was [deleted](Self::delete).
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.closed.as_deref() == Some(DELETED)
    }

    /// Rejects all further use, and cancels the jobs that would change its files.
    pub(super) fn close(&mut self, reason: &str) {
        self.cancel_cleaning();
        self.retiring.cancel();
        self.closed = Some(reason.into());
        self.cancel_sync();
        self.list.close();
    }

    fn close_for_deletion(&mut self) {
        self.close(DELETED);
        self.shared.books.lock().suspended.remove(&self.partition);
        for kind in Checkpoint::ALL {
            self.shared.set_checkpoint(kind, &self.partition, None);
        }
    }
}
