//! Lets an open log continue after its segment files, or its whole directory, were deleted.
//!
//! Each missing segment gets an empty file. If the old file is still open, it is kept open until a
//! [repair](super::repair) has copied it. Otherwise the segment becomes a hole.

use std::{io::ErrorKind, sync::Arc};

use protocol::{sorted::SortedSet, types::Timestamp};

use super::{AppendError, DiskError, Log};
use crate::{
    MetaProperties,
    disk::{DiskFile, Open, write_file},
    log_dir::is_metadata,
    names::{FileName, Kind, parse_file_name},
    scan::{Flaw, chain::Hole},
    segment::Segment,
};

impl Log {
    /// The indexes of the segments whose files were deleted, or replaced while they are open.
    fn missing_files(&self) -> Result<Vec<usize>, DiskError> {
        // A swap changes the names.
        if self.segments.is_empty() || self.cleaning.swap.is_some() || is_metadata(&self.partition) {
            return Ok(Vec::new());
        }
        let entries = match self.shared.disk.list(&self.dir) {
            Err(error) if error.is_missing() => Vec::new(),
            listed => listed?,
        };
        let base = |name: &str| match parse_file_name(name) {
            FileName::Segment(base, Kind::Log) => Some(base),
            _ => None,
        };
        let found: SortedSet<_> = entries.iter().filter_map(|entry| base(&entry.name)).collect();
        let is_missing = |segment: &Segment| {
            let named = || self.shared.disk.size(&Kind::Log.path(&self.dir, segment.base)).ok();
            let is_replaced =
                |file: Arc<dyn DiskFile>| named().zip(file.size().ok()).is_some_and(|(named, open)| named != open);
            !found.contains(&segment.base) || !segment.is_unlinked && segment.open_file().is_some_and(is_replaced)
        };
        Ok((0..self.segments.len()).filter(|at| is_missing(&self.segments[*at])).collect())
    }

    /// Whether the log's directory is missing, although the log directory around it is still there.
    pub(super) fn is_dir_deleted(&self) -> bool {
        let disk = &self.shared.disk;
        // A stat is cheaper than a listing.
        let is_missing = || {
            disk.size(&self.dir.join(crate::PARTITION_METADATA)).is_err()
                && disk.list(&self.dir).is_err_and(|error| error.is_missing())
        };
        !is_metadata(&self.partition) && is_missing() && self.shared.is_mounted()
    }

    /// Creates the directory again if it was deleted since the node started, and returns whether it was.
    pub(super) fn restore_dir(&self) -> Result<bool, DiskError> {
        let is_deleted = self.is_dir_deleted();
        if is_deleted {
            self.shared.disk.create_dir(&self.dir)?;
            self.shared.disk.sync_dir(&self.shared.root)?;
        }
        Ok(is_deleted)
    }

    /// Fails if a segment has no file, because a truncation could not stop halfway.
    pub(super) fn check_files(&self) -> Result<(), DiskError> {
        let unlinked = self.segments.iter().position(|segment| segment.is_unlinked);
        match self.missing_files()?.first().copied().or(unlinked) {
            Some(at) => {
                Err(DiskError::new("open", &Kind::Log.path(&self.dir, self.segments[at].base), ErrorKind::NotFound))
            }
            None => Ok(()),
        }
    }

    /// Looks for deleted files, and returns how many segments have lost theirs. This waits for the disk.
    ///
    /// # Errors
    /// [`AppendError::Offline`]. Or space or a descriptor is missing: call this again later.
    pub fn restore_files(&mut self, now: Timestamp) -> Result<usize, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let missing = self.missing_files().map_err(|error| self.shared.to_append_error(&error))?;
        if !missing.is_empty() {
            // Otherwise the whole log directory may be in the middle of being deleted.
            if let Err(error) = self.shared.disk.size(&self.shared.root.join(MetaProperties::FILE_NAME)) {
                return Err(AppendError::ResourceShortage(error.to_string().into()));
            }
            self.create_files(&missing).map_err(|error| self.shared.to_append_error(&error))?;
        }
        if self.segments.last().is_some_and(|active| active.is_unlinked) {
            self.roll(self.end, now)?;
        }
        Ok(missing.len())
    }

    fn create_files(&mut self, missing: &[usize]) -> Result<(), DiskError> {
        let (shared, dir) = (&self.shared.clone(), &self.dir.clone());
        match shared.disk.create_dir(dir) {
            Err(error) if error.source.kind() != ErrorKind::AlreadyExists => return Err(error),
            // The repaired segments must not be lost with the directory's name.
            _ => shared.disk.sync_dir(&shared.root)?,
        }
        let topic_id = dir.join(crate::PARTITION_METADATA);
        if !self.topic_id.is_zero() && shared.disk.size(&topic_id).is_err() {
            write_file(&*shared.disk, &topic_id, &crate::partition_metadata(self.topic_id))?.sync()?;
        }
        (self.sync.dir_made, self.sync.names_changed, self.sync.epochs_changed) = (true, true, true);
        self.sync.clean = false;
        self.sync.indexed = None;
        // First, or a restart would take the empty files for the log.
        self.list.distrust_file();
        let with_records = missing.iter().map(|at| &self.segments[*at]).filter(|segment| segment.size > 0);
        self.list.update(shared, dir, |listed| with_records.for_each(|it| listed.add(it.base, it.listed())))?;
        for &at in missing {
            let segment = &mut self.segments[at];
            shared.disk.open(&Kind::Log.path(dir, segment.base), Open::OrCreate)?;
            match segment.open_file().filter(|_| segment.size > 0) {
                Some(file) => {
                    segment.pin(file);
                    segment.is_unlinked = true;
                }
                None => self.lose_file(at),
            }
        }
        Ok(())
    }

    /// Gives up the old file of a segment.
    pub(super) fn lose_file(&mut self, at: usize) {
        let segment = &mut self.segments[at];
        segment.is_unlinked = false;
        segment.seal();
        segment.reopen();
        if segment.size > 0 {
            let hole =
                Hole { positions: 0..segment.size, offsets: segment.base..segment.next_offset, flaw: Flaw::Missing };
            segment.add_hole(&self.shared, &self.dir, hole);
        }
    }
}
