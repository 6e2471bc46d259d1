//! Produces the content of a segment's index files. That reads megabytes of pages, so it works on a snapshot, which
//! needs no lock.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::types::Offset;

use super::{Aborted, Checksums, Flags, Index, Largest, Seal, Segment, note_largest};
use crate::{
    disk::DiskError,
    index::{PageSource, PagedIndex},
    names::Kind,
    scan::anchors::Layout,
    shared::Shared,
    txn_index,
};

/// The indexes of a segment at one point in time.
#[derive(Debug)]
pub(crate) struct IndexSnapshot {
    base: Offset,
    next: Offset,
    size: u64,
    digest: Option<u64>,
    largest: Largest,
    index: PagedIndex,
    aborted: Vec<u8>,
    flags: Arc<Flags>,
}

/// What a segment has to remember about its [`IndexFiles`].
#[derive(Clone, Debug)]
pub(crate) struct IndexSummary {
    pub(crate) seal: Seal,
    /// Whether pages were lost. The files are valid then, but sparser than configured.
    is_sparse: bool,
    /// Identifies the segment.
    flags: Arc<Flags>,
}

/// The content of a segment's index files.
#[derive(Debug)]
pub(crate) struct IndexFiles {
    offsets: Vec<u8>,
    times: Vec<u8>,
    aborted: Vec<u8>,
    pub(crate) summary: IndexSummary,
}

impl IndexFiles {
    /// The path and content of each file. A file without content must not exist.
    pub(crate) fn files(&self, dir: &Path, base: Offset) -> [(PathBuf, Option<&[u8]>); 3] {
        let aborted = (!self.aborted.is_empty()).then_some(&*self.aborted);
        [
            (Kind::Index.path(dir, base), Some(&*self.offsets)),
            (Kind::TimeIndex.path(dir, base), Some(&*self.times)),
            (Kind::TxnIndex.path(dir, base), aborted),
        ]
    }
}

impl IndexSnapshot {
    /// Reads all pages. Fails only in a shortage of file descriptors.
    pub(crate) fn read(&self, dir: &Path) -> Result<IndexFiles, DiskError> {
        let source = PageSource::new(dir, self.base);
        let entries = self.index.entries_from(&source, 0, 0);
        let is_sparse = !source.finish()?;
        let (offsets, times, aborted) = (entries.offset_bytes(), entries.time_bytes(), self.aborted.clone());
        let indexes = [&offsets, &times, &aborted].map(|bytes| crc32c::crc32c(bytes));
        let layout = match self.index.layout {
            Layout::Indexed if is_sparse => Layout::Unknown,
            layout => layout,
        };
        let checksums = Some(Checksums { indexes, digest: self.digest, largest: self.largest, layout });
        let seal = Seal { next: self.next, size: self.size, checksums };
        let summary = IndexSummary { seal, is_sparse, flags: Arc::clone(&self.flags) };
        Ok(IndexFiles { offsets, times, aborted, summary })
    }
}

impl Segment {
    /// The indexes, with the largest timestamp added to the time index; `None` if their files are on disk.
    pub(crate) fn index_snapshot(&mut self) -> Option<IndexSnapshot> {
        let Index::Held { index, largest } = &mut self.index else { return None };
        note_largest(index, *largest, self.base);
        let aborted = match &self.aborted {
            Aborted::Held(aborted) => txn_index::to_bytes(aborted),
            other => other.rebuilt().map(|aborted| txn_index::to_bytes(aborted)).unwrap_or_default(),
        };
        Some(IndexSnapshot {
            base: self.base,
            next: self.next_offset,
            size: self.size,
            digest: self.digest.map(|digest| digest.0),
            largest: *largest,
            index: index.clone(),
            aborted,
            flags: Arc::clone(&self.flags),
        })
    }

    /// Records the checksums of index files, unless they belong to a segment that this one has replaced.
    pub(crate) fn note_index_files(&mut self, shared: &Shared, dir: &Path, summary: &IndexSummary) {
        if Arc::ptr_eq(&self.flags, &summary.flags) && !self.is_stored() {
            self.checksums = summary.seal.checksums;
            if summary.is_sparse {
                self.want_reindex(shared, dir);
            }
        }
    }

    /// Takes a snapshot, reads it and records the checksums, for callers that block no appends.
    pub(crate) fn index_files(&mut self, shared: &Shared, dir: &Path) -> Result<Option<IndexFiles>, DiskError> {
        let files = self.index_snapshot().map(|snapshot| snapshot.read(dir)).transpose()?;
        Ok(files.inspect(|files| self.note_index_files(shared, dir, &files.summary)))
    }
}
