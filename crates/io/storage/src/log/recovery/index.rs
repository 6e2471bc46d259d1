//! Loads what is saved of an unsealed segment's index. It has the [anchors](crate::scan::anchors) of the synced
//! batches, and lets a start after a kill skip the part below the recovery point.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::types::Offset;

use super::{DiskError, Log, OpenInput, SMALL_FILE_MAX};
use crate::{
    active_index::{self, Saved},
    disk::read_file,
    index::{PageSource, PagedIndex, SegmentIndex},
    names::Kind,
    scan::{
        Step, Walk,
        anchors::{Anchors, Layout},
        chain::Cursor,
    },
    segment::{Segment, load_index},
    segment_list::Listed,
    shared::Shared,
};

/// The saved index of a segment that recovery is about to read.
#[derive(Debug)]
pub(super) struct SavedIndex {
    base: Offset,
    /// Without the entries above the recovery point.
    saved: Saved,
    /// The files that describe the segment, each with the size that the segment had at least.
    files: Vec<(PathBuf, u64)>,
}

/// The smallest size of a segment with this index.
fn covered(index: &SegmentIndex) -> u64 {
    index.offsets.last().map_or(0, |last| u64::from(last.position) + 1)
}

impl SavedIndex {
    pub(super) fn anchors<'a>(&'a self, shared: &'a Shared, dir: &'a Path, size: u64) -> Anchors<'a> {
        let Saved { index, layout, .. } = &self.saved;
        let source = PageSource::new(dir, self.base);
        let held = |index| Arc::new(PagedIndex::new(index, *layout));
        if index.offsets.is_empty() {
            let load = move || Ok(load_index(shared, dir, self.base, size, None)?.map(held));
            return Anchors::new(Layout::Unknown, source, load);
        }
        Anchors::new(*layout, source, move || Ok(Some(held(index.clone())))).covering(covered(index))
    }

    /// The files that describe batches beyond `size`. They would contradict the batches that are appended next.
    pub(super) fn stale_files(&self, size: u64) -> Vec<PathBuf> {
        self.files.iter().filter(|(_, covered)| *covered > size).map(|(path, _)| path.clone()).collect()
    }
}

impl Log {
    /// The longer one of the indexes that the last sync and the last clean shutdown or roll have saved.
    pub(super) fn saved_index(
        &self,
        base: Offset,
        input: &OpenInput,
        listed: &Listed,
    ) -> Result<SavedIndex, DiskError> {
        let (mut saved, mut files) = (Saved::default(), Vec::new());
        if let Some(lineage) = input.lineage {
            let path = self.dir.join(active_index::FILE_NAME);
            match read_file(&*self.shared.disk, &path, SMALL_FILE_MAX) {
                Ok(bytes) => saved = active_index::parse(&bytes, lineage, base),
                Err(error) if error.is_unreadable() => {}
                Err(error) => return Err(error),
            }
            files.push((path, covered(&saved.index)));
        }
        let active = listed.active.filter(|(active, _)| *active == base).map(|(_, seal)| seal);
        if let Some(seal) = listed.segments.get(&base).copied().or(active)
            && seal.checksums.is_some_and(|checksums| checksums.layout == Layout::Indexed)
            && let Some(index) = load_index(&self.shared, &self.dir, base, seal.size, seal.checksums)?
        {
            files.push((Kind::Index.path(&self.dir, base), seal.size));
            if covered(&index) > covered(&saved.index) {
                saved = Saved { index, layout: Layout::Indexed, is_resumable: false };
            }
        }
        saved.index.truncate(base, input.recovery_point);
        Ok(SavedIndex { base, saved, files })
    }

    /// Gives `segment` its saved index if that is all it needs, and returns where to continue reading.
    pub(super) fn skip_indexed(
        &self,
        segment: &mut Segment,
        size: u64,
        saved: &SavedIndex,
    ) -> Result<Option<Cursor>, DiskError> {
        let Saved { index, layout, is_resumable } = &saved.saved;
        let Some(last) = index.offsets.last().filter(|last| *is_resumable && u64::from(last.position) < size) else {
            return Ok(None);
        };
        let file = segment.file(&self.shared, &self.dir)?;
        let (position, last_offset) = (u64::from(last.position), segment.base.plus(i64::from(last.relative_offset)));
        let (Step::Batch(first), Step::Batch(found)) =
            (Walk::headers(&*file, 0, size).step()?, Walk::headers(&*file, position, size).step()?)
        else {
            return Ok(None);
        };
        if found.header.last_offset() != last_offset || !Walk::contents(&*file, position, size).crc_is_valid(&found)? {
            return Ok(None);
        }
        segment.first_timestamp = Some(first.header.max_timestamp);
        segment.resume(PagedIndex::new(index.clone(), *layout), found.into());
        // The saved part contains no marker of an aborted transaction.
        segment.is_resumed = false;
        Ok(Some(found.into()))
    }
}
