//! Finds an offset in a segment that has not been read recently, without the log's lock.
//!
//! The index of such a segment, and the headers that a read looks at, have to be read from disk. [`Log::cold_lookup`]
//! loads both into memory first, so that the read finds them there when it holds the lock. If the index, the headers or
//! the segment are gone again by then, the read works without them.

use std::{path::PathBuf, sync::Arc};

use protocol::types::Offset;

use super::{DiskError, Log};
use crate::{
    cache::ReaderKind,
    disk::DiskFile,
    index::{PageSource, relative},
    scan::{Step, Walk, chain::Expected},
    segment::SegmentView,
    shared::Shared,
};

/// What a read will need from disk.
#[derive(Debug)]
#[must_use = "nothing is in memory until it is brought in"]
pub struct ColdLookup {
    shared: Arc<Shared>,
    dir: PathBuf,
    view: SegmentView,
    file: Arc<dyn DiskFile>,
    /// Relative to the base offset.
    offset: u32,
    bytes: u64,
}

impl ColdLookup {
    /// Loads it into memory. Errors are ignored; the read will find them.
    pub fn prefetch(&self) {
        let _ = self.try_bring_in();
    }

    fn try_bring_in(&self) -> Result<(), DiskError> {
        let index = self.view.index(&self.shared, &self.dir, || Ok(&*self.file))?;
        let (entry, _) = index.around(&PageSource::new(&self.dir, self.view.known.base), self.offset);
        let begin = entry.map_or(0, |entry| u64::from(entry.position));
        let mut walk = Walk::headers(&*self.file, begin, self.view.size);
        while walk.position() < begin.saturating_add(self.bytes) && matches!(walk.step()?, Step::Batch(_)) {}
        Ok(())
    }
}

impl Log {
    /// What a read of `bytes` at `offset` would have to wait for under the log's lock; `None` if the index is in
    /// memory, or if readers keep too many files open.
    pub fn cold_lookup(&self, offset: Offset, bytes: u64) -> Option<ColdLookup> {
        let segment = Some(&self.segments[self.segment_of(offset)?]).filter(|segment| segment.has_cold_index())?;
        // The read would take the open file without asking.
        if !segment.is_open() && !self.shared.files.make_room(ReaderKind::Other) {
            return None;
        }
        Some(ColdLookup {
            shared: Arc::clone(&self.shared),
            dir: self.dir.clone(),
            view: segment.view(Expected::HEADERS_ONLY),
            file: segment.file(&self.shared, &self.dir).ok()?,
            offset: relative(segment.base, offset)?,
            bytes,
        })
    }
}
