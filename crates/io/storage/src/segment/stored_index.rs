//! Reads the indexes of a sealed segment from their files, and rebuilds those that are invalid.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use protocol::{records::legacy, types::Offset};

use super::{Checksums, Index, Largest, Segment, seal::INDEX_BYTES_MAX};
use crate::{
    cache::Slot,
    disk::{Disk, DiskError, DiskFile, Open, read_exact, read_file},
    index::{
        OFFSET_ENTRY_SIZE, PageSource, PagedIndex, SegmentIndex, TIME_ENTRY_SIZE, TimeEntry, read_offset_index,
        read_time_index, relative,
    },
    names::Kind,
    scan::{Found, Step, Walk, chain::Expected},
    shared::Shared,
};

impl Segment {
    /// Gives access to the index. It is read from its files, or rebuilt from the log if they are invalid.
    pub(super) fn with_index<T>(
        &self,
        shared: &Shared,
        dir: &Path,
        search: impl FnOnce(&PagedIndex, &PageSource<'_>) -> T,
    ) -> Result<T, DiskError> {
        let source = PageSource::new(dir, self.base);
        match &self.index {
            Index::Held { index, .. } => {
                let found = search(index, &source);
                if source.is_corrupt() {
                    self.flags.has_lost_page.store(true, Ordering::Relaxed);
                }
                Ok(found)
            }
            Index::Stored { slot, .. } => {
                let found = search(&*slot.get().map_or_else(|| self.load_index(shared, dir), Ok)?, &source);
                if source.is_corrupt() {
                    self.want_reindex(shared, dir);
                }
                Ok(found)
            }
        }
    }

    fn load_index(&self, shared: &Shared, dir: &Path) -> Result<Arc<PagedIndex>, DiskError> {
        self.view(Expected::HEADERS_ONLY).index(shared, dir, || self.file(shared, dir))
    }

    /// Keeps the index in memory before the file is truncated. The digest could not verify a rebuilt one afterward.
    pub(crate) fn pin_index(&mut self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        let index = self.load_index(shared, dir)?;
        if let Index::Stored { slot, .. } = &mut self.index {
            *slot = Slot::pinned(index);
        }
        Ok(())
    }

    /// The largest timestamp, if there are any.
    pub(crate) fn largest_timestamp(&self, shared: &Shared, dir: &Path) -> Result<Largest, DiskError> {
        match &self.index {
            Index::Held { largest, .. } => Ok(*largest),
            Index::Stored { slot, largest } => {
                if let Some(largest) = largest.get() {
                    return Ok(*largest);
                }
                // A search by time asks all segments, and their indexes can be large.
                let last = if slot.is_empty() { self.last_time(shared, dir)? } else { None };
                let last = match last {
                    Some(last) => Some(last),
                    None => self.with_index(shared, dir, |index, _| index.times.last())?,
                };
                let found = last.map(|last| (last.timestamp, self.base.plus(i64::from(last.relative_offset))));
                Ok(*largest.get_or_init(|| found))
            }
        }
    }

    /// The last entry of `.timeindex`; `None` if the whole index has to be checked.
    fn last_time(&self, shared: &Shared, dir: &Path) -> Result<Option<TimeEntry>, DiskError> {
        let file = match shared.disk.open(&Kind::TimeIndex.path(dir, self.base), Open::Existing) {
            Err(error) if error.is_missing() => return Ok(None),
            opened => opened?,
        };
        let size = file.size()?;
        let mut entries = [0; 2 * TIME_ENTRY_SIZE];
        let Some(at) = size.checked_sub(entries.len() as u64).filter(|at| at % TIME_ENTRY_SIZE as u64 == 0) else {
            return Ok(None);
        };
        read_exact(&*file, at, &mut entries)?;
        Ok(match read_time_index(&entries).as_deref() {
            Some(&[before, last])
                if before.timestamp < last.timestamp
                    && before.relative_offset <= last.relative_offset
                    && self.base.plus(i64::from(last.relative_offset)) < self.next_offset =>
            {
                Some(last)
            }
            _ => None,
        })
    }
}

/// The batch that the last entry of a segment's `.index` leads to, without reading all of that file.
pub(crate) fn last_indexed(
    disk: &dyn Disk,
    dir: &Path,
    base: Offset,
    file: &dyn DiskFile,
    size: u64,
) -> Result<Option<Found>, DiskError> {
    let index = match disk.open(&Kind::Index.path(dir, base), Open::Existing) {
        Err(error) if error.is_missing() => return Ok(None),
        opened => opened?,
    };
    let mut entry = [0; OFFSET_ENTRY_SIZE];
    let Some(at) = index.size()?.checked_sub(entry.len() as u64) else { return Ok(None) };
    read_exact(&*index, at, &mut entry)?;
    let Some(&[entry]) = read_offset_index(&entry).as_deref() else { return Ok(None) };
    let position = u64::from(entry.position).min(size);
    let Step::Batch(found) = Walk::headers(file, position, size).step()? else { return Ok(None) };
    // Followers of Apache Kafka 3.9.0 and earlier name the last offset of a later batch of the same append.
    let last = relative(base, found.header.last_offset());
    Ok(last.is_some_and(|last| last <= entry.relative_offset).then_some(found))
}

/// Loads the indexes from the files of a segment; `None` if one is missing or invalid.
pub(crate) fn load_index(
    shared: &Shared,
    dir: &Path,
    base: Offset,
    size: u64,
    checksums: Option<Checksums>,
) -> Result<Option<SegmentIndex>, DiskError> {
    // An index has at most one entry per batch, so a larger file cannot be ours.
    let size_max = if checksums.is_some() { INDEX_BYTES_MAX } else { size / legacy::SIZE_MIN as u64 * 12 + 12 };
    let read = |kind: Kind| match read_file(&*shared.disk, &kind.path(dir, base), size_max) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.is_unreadable() => Ok(None),
        Err(error) => Err(error),
    };
    let (Some(offsets), Some(times)) = (read(Kind::Index)?, read(Kind::TimeIndex)?) else { return Ok(None) };
    if let Some(Checksums { indexes: [of_offsets, of_times, _], .. }) = checksums {
        let is_intact = crc32c::crc32c(&offsets) == of_offsets && crc32c::crc32c(&times) == of_times;
        // The index also verifies what is left of a truncated file.
        return Ok(SegmentIndex::from_bytes(&offsets, &times, u64::MAX).filter(|_| is_intact));
    }
    // The largest timestamp is always written, so a restore was interrupted, or no batch has one.
    Ok(SegmentIndex::from_bytes(&offsets, &times, size).filter(|index| size == 0 || !index.times.is_empty()))
}
