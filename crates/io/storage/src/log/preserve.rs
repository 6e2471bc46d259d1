//! Removes committed records from a log without destroying them.
//!
//! A follower has to match its leader, even one that lacks committed records after an unclean election. Its own copy
//! may be the last, so it keeps the batches in files named `milena.truncated-*`, which Apache Kafka ignores.
//! Whole segments are renamed, and only the end of a segment that stays in the log is copied.
//!
//! An outdated compacted log is kept in the same way, as `milena.outdated-*`, until it has been copied again. If
//! another replica looked for lost records meanwhile, those files then become `milena.truncated-*`.

use std::{
    io::IoSlice,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::types::{LeaderEpoch, Offset, Timestamp};

use super::{AppendError, DiskError, Log, TruncateError, basis::Basis, outdated::LastRead};
use crate::{
    disk::{Disk, DiskFile, FileRange, Open},
    names::{CORRUPT_PREFIX, FileName, OUTDATED_PREFIX, TRUNCATED_PREFIX, parse_file_name},
};

const COPY_BYTES: u64 = 1 << 20;

/// An empty file. While it exists, the outdated segments may have the last copy of some records.
const KEEP_OUTDATED: &str = "milena.outdated-keep";

#[derive(Debug, Default)]
pub(super) struct Preserved {
    /// While this is set, removed segments are renamed instead of deleted.
    pub(super) prefix: Option<&'static str>,
    /// Whether the directory has outdated segments.
    pub(super) has_outdated: bool,
    /// Where they end, while the log itself has only what it has copied since.
    pub(super) outdated_end: Option<Offset>,
    /// Whether [`KEEP_OUTDATED`] is known to exist.
    is_outdated_kept: bool,
    pub(super) last_read: LastRead,
    /// The [compaction basis](super::basis) that has a file.
    pub(super) basis: Option<Basis>,
    /// Grows whenever the log may have set files aside, or removed them. A move copies them again then.
    pub(super) version: u64,
}

impl Log {
    /// Like [`truncate_to`](Self::truncate_to), but keeps the removed batches. See the [module](self).
    ///
    /// # Errors
    /// Also [`TruncateError::NotNow`] if there is no space for the copy.
    pub fn truncate_preserving(&mut self, to: Offset) -> Result<(), TruncateError> {
        self.check_open().map_err(TruncateError::Offline)?;
        let _waiting = self.begin_cut()?;
        self.preserved.version += 1;
        self.preserve_partial_segment(to).map_err(|error| match self.shared.to_append_error(&error) {
            AppendError::Offline(reason) => TruncateError::Offline(reason),
            error => TruncateError::NotNow(error),
        })?;
        self.preserved.prefix = Some(TRUNCATED_PREFIX);
        let truncated = self.truncate_history(to);
        self.preserved.prefix = None;
        truncated
    }

    /// Like [`truncate_fully`](Self::truncate_fully), but keeps the segments until [`Log::remove_outdated`].
    ///
    /// # Errors
    /// As for `truncate_fully`.
    pub fn restart_outdated(&mut self, at: Offset, now: Timestamp) -> Result<(), TruncateError> {
        // A crash would leave the first segments, without the records for which they were compacted.
        if let Some(basis) = self.compaction_basis(self.end).filter(|_| at < self.end) {
            self.save_basis(basis)?;
        }
        // Each abandoned copy would take more of the space that the next one needs.
        let end = self.end;
        let is_redundant = self.preserved.outdated_end >= Some(end) && !self.preserved.is_outdated_kept;
        self.preserved.prefix = (!is_redundant).then_some(OUTDATED_PREFIX);
        self.preserved.has_outdated = true;
        self.preserved.version += 1;
        self.preserved.last_read = LastRead::default();
        let truncated = self.truncate_fully(at, now);
        self.preserved.prefix = None;
        truncated?;
        self.preserved.outdated_end = self.preserved.outdated_end.max(Some(end));
        self.replace_basis(None).map_err(|error| self.shared.to_append_error(&error).into())
    }

    /// Like [`restart_outdated`](Self::restart_outdated), but [keeps](Self::keep_outdated) the segments for good. They
    /// can serve repairs until the log has been copied again.
    ///
    /// # Errors
    /// As for `truncate_fully`.
    pub fn restart_preserving(&mut self, at: Offset, now: Timestamp) -> Result<(), TruncateError> {
        self.check_open().map_err(TruncateError::Offline)?;
        self.preserved.has_outdated = true;
        self.keep_outdated().map_err(|error| self.shared.to_append_error(&error))?;
        self.restart_outdated(at, now)
    }

    /// A pattern that matches what [`Log::restart_outdated`] has kept, if anything.
    #[must_use]
    pub fn outdated_files(&self) -> Option<PathBuf> {
        self.preserved.has_outdated.then(|| self.dir.join(format!("{OUTDATED_PREFIX}*")))
    }

    /// Makes [`Log::remove_outdated`] keep the files for good, because they may have records that another replica
    /// lacks.
    ///
    /// # Errors
    /// The decision could not be saved.
    pub fn keep_outdated(&mut self) -> Result<(), DiskError> {
        if self.preserved.has_outdated && !self.preserved.is_outdated_kept {
            self.preserved.version += 1;
            self.shared.disk.open(&self.dir.join(KEEP_OUTDATED), Open::OrCreate)?;
            self.shared.disk.sync_dir(&self.dir)?;
            self.preserved.is_outdated_kept = true;
        }
        Ok(())
    }

    /// Deletes what [`Log::restart_outdated`] has kept. Call this once the log has caught up. After an error, the next
    /// start finds the remaining files.
    pub fn remove_outdated(&mut self) {
        if self.preserved.has_outdated {
            let Preserved { basis, version, .. } = self.preserved;
            self.preserved = Preserved { basis, version: version + 1, ..Preserved::default() };
            _ = self.remove_or_rename_outdated();
        }
    }

    fn remove_or_rename_outdated(&self) -> Result<(), DiskError> {
        let disk = &self.shared.disk;
        let names = disk.list(&self.dir)?.into_iter().map(|entry| entry.name);
        let names = names.filter(|name| parse_file_name(name) == FileName::Outdated);
        let (markers, segments): (Vec<_>, Vec<_>) = names.partition(|name| name == KEEP_OUTDATED);
        if markers.is_empty() {
            return segments.iter().try_for_each(|name| disk.unlink(&self.dir.join(name)));
        }
        for name in segments {
            disk.rename(&self.dir.join(&name), &self.dir.join(name.replacen(OUTDATED_PREFIX, TRUNCATED_PREFIX, 1)))?;
        }
        disk.sync_dir(&self.dir)?;
        disk.unlink(&self.dir.join(KEEP_OUTDATED))
    }

    /// Where the batches from `base` on are kept. The log end and its epoch tell two truncations at the same offset
    /// apart.
    pub(super) fn preserved_path(&self, prefix: &str, base: Offset) -> PathBuf {
        let epoch = self.epochs.latest().unwrap_or(LeaderEpoch(0));
        self.dir.join(format!("{prefix}{:020}-{}-{epoch}", base.0, self.end))
    }

    fn preserve_partial_segment(&self, to: Offset) -> Result<(), DiskError> {
        let Some(at) = self.segment_of(to) else { return Ok(()) };
        let segment = &self.segments[at];
        let Some(place) = segment.locate_cut(&self.shared, &self.dir, to)? else { return Ok(()) };
        let path = self.preserved_path(TRUNCATED_PREFIX, place.base);
        if !self.shared.space.has_spare(segment.size - place.position) {
            return Err(DiskError::new("write", &path, std::io::ErrorKind::StorageFull));
        }
        copy_out(&*self.shared.disk, &segment.file(&self.shared, &self.dir)?, place.position..segment.size, &path)
    }
}

/// Where the corrupt or replaced bytes from `offset` on are kept for an operator.
pub(super) fn corrupt_path(dir: &Path, offset: Offset) -> PathBuf {
    dir.join(format!("{CORRUPT_PREFIX}{:020}", offset.0))
}

/// Copies a part of `file` to a new file at `path`, and syncs that. After an error, there is no such file.
pub(super) fn copy_out(
    disk: &dyn Disk,
    file: &Arc<dyn DiskFile>,
    bytes: Range<u64>,
    path: &Path,
) -> Result<(), DiskError> {
    let write = || {
        let copy = disk.open(path, Open::Empty)?;
        for position in bytes.clone().step_by(COPY_BYTES as usize) {
            let chunk = FileRange { file: file.clone(), position, len: COPY_BYTES.min(bytes.end - position) }.read()?;
            copy.write_at(position - bytes.start, &mut [IoSlice::new(&chunk)])?;
        }
        copy.sync()?;
        disk.sync_dir(path.parent().expect("a file has a directory"))
    };
    write().inspect_err(|_| _ = disk.unlink(path))
}
