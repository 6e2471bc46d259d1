//! A snapshot of what is known about a segment, to verify its batches without the log's lock.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use protocol::types::{Offset, Timestamp};

use super::{Checksums, Digest, Flags, Index, Seal, Segment, load_index, note_largest};
use crate::{
    LogConfig,
    cache::Slot,
    disk::{DiskError, DiskFile, TolerantFile},
    epochs::EpochCheck,
    index::{PageSource, PagedIndex},
    scan::{
        Flaw, Found, Step, Walk,
        anchors::{Anchors, Layout},
        chain::{Chain, Cursor, Expected, Hole, Link},
    },
    shared::Shared,
};

#[derive(Clone, Debug)]
pub(crate) struct SegmentView {
    pub(crate) known: Expected,
    pub(crate) size: u64,
    pub(crate) holes: Vec<Hole>,
    pub(crate) checksums: Option<Checksums>,
    /// Identifies the segment.
    pub(crate) flags: Arc<Flags>,
    layout: Layout,
    index: Arc<Slot<Arc<PagedIndex>>>,
    is_stored: bool,
    /// Whether compaction may have written it, so that other versions of its file can exist.
    may_be_rewritten: bool,
}

impl Segment {
    /// A view whose chains verify CRCs from the offset `checked_from` on.
    pub(crate) fn view(&self, checked_from: Offset) -> SegmentView {
        let layout = self.layout();
        let gaps = self.may_have_gaps && layout != Layout::Contiguous;
        SegmentView {
            known: Expected { checked_from, ..Expected::sealed(self.base..self.next_offset, gaps) },
            size: self.size,
            holes: self.holes(),
            checksums: self.checksums(),
            flags: Arc::clone(&self.flags),
            layout,
            index: match &self.index {
                Index::Held { index, .. } => Slot::pinned(Arc::new(index.clone())),
                Index::Stored { slot, .. } => Arc::clone(slot),
            },
            is_stored: self.is_stored(),
            may_be_rewritten: self.may_have_gaps,
        }
    }
}

impl SegmentView {
    /// Where the first batch is.
    pub(crate) fn start(&self) -> Cursor {
        Cursor { position: 0, next: self.known.base }
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.is_stored
    }

    pub(crate) fn digest(&self) -> Option<u64> {
        self.checksums?.digest
    }

    /// Whether the segment may have gaps that its index files do not record.
    pub(crate) fn lacks_anchors(&self) -> bool {
        self.known.gaps && self.layout == Layout::Unknown
    }

    /// Whether an offset or leader epoch has changed. An invalid header prevents that check, and is a hole by itself.
    pub(crate) fn contradicts_digest(&self, file: &dyn DiskFile) -> Result<bool, DiskError> {
        let Some(expected) = self.digest().filter(|_| !self.known.is_truncated) else { return Ok(false) };
        Ok(Digest::of(file, self.size)?.is_some_and(|found| found != expected))
    }

    /// The intact batches of a damaged segment whose leader epochs nothing verifies: they differ from the log's inexact
    /// record, and the holes keep the digest from confirming them. A repair must not seal them with a new digest.
    pub(crate) fn unverified_epochs(
        &self,
        shared: &Shared,
        dir: &Path,
        file: &dyn DiskFile,
        epochs: &EpochCheck,
    ) -> Result<Vec<Hole>, DiskError> {
        let mut holes = Vec::<Hole>::new();
        if self.digest().is_none() || epochs.is_exact(self.known.base) || Digest::of(file, self.size)? == self.digest()
        {
            return Ok(holes);
        }
        let mut chain = self.chain(shared, dir, file, self.start())?.with_epochs(epochs);
        loop {
            let found = match chain.step()? {
                Link::Batch(found) => found,
                Link::Hole(_) => continue,
                Link::End | Link::Torn { .. } => return Ok(holes),
            };
            let header = found.header;
            if found.is_legacy
                || epochs.recorded(header.base_offset).is_none_or(|it| it == header.partition_leader_epoch)
            {
                continue;
            }
            match holes.last_mut().filter(|last| last.positions.end == found.position) {
                Some(last) => (last.positions.end, last.offsets.end) = (found.end(), header.next_offset()),
                // A discard keeps such batches, because a restore of the metadata leaves epochs like these.
                None => holes.push(Hole {
                    positions: found.position..found.end(),
                    offsets: header.base_offset..header.next_offset(),
                    flaw: Flaw::Replaced,
                }),
            }
        }
    }

    /// Where the batches begin that may come from a backup, in a compacted segment whose file does not have the size
    /// of its `seal`.
    pub(crate) fn find_other_version(
        &self,
        shared: &Shared,
        dir: &Path,
        file: &Arc<dyn DiskFile>,
        seal: &Seal,
    ) -> Result<Option<Cursor>, DiskError> {
        let (size, file) = (file.size()?, TolerantFile(Arc::clone(file)));
        let Some(checksums) = seal.checksums.filter(|_| self.may_be_rewritten && size > 0) else { return Ok(None) };
        if !checksums.match_files(&*shared.disk, dir, self.known.base)? {
            return Ok(Some(self.start()));
        }
        if size < seal.size {
            return self.anchors(shared, dir, &file)?.unconfirmed_end(&file, size);
        }
        let was_only_appended_to = checksums.digest.is_none() || Digest::of(&file, seal.size)? == checksums.digest;
        Ok((!was_only_appended_to).then(|| self.start()))
    }

    /// The new hole of a compacted segment whose file has been overwritten since the log was opened. Its batches may
    /// have valid CRCs and offsets, and still contain records that compaction has removed.
    pub(crate) fn find_overwritten(
        &self,
        shared: &Shared,
        dir: &Path,
        file: &Arc<dyn DiskFile>,
    ) -> Result<Option<Hole>, DiskError> {
        if !self.may_be_rewritten || self.checksums.is_none() {
            return Ok(None);
        }
        let size = file.size()?;
        if size == self.size || size == self.flags.explained_size.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let seal = Seal { next: self.known.limit, size: self.size, checksums: self.checksums };
        let hole = self.find_other_version(shared, dir, file, &seal)?.map(|from| self.unverifiable_from(from));
        let hole = hole.filter(|hole| !self.holes.iter().any(|known| known.includes(hole)));
        if hole.is_none() {
            self.flags.explained_size.store(size, Ordering::Relaxed);
        } else if self.holes.iter().all(|known| known.flaw != Flaw::Replaced) {
            self.flags.is_overwritten.store(true, Ordering::Relaxed);
        }
        Ok(hole)
    }

    /// The hole of a segment of which no batch can be verified.
    pub(crate) fn unverifiable(&self) -> Hole {
        self.unverifiable_from(self.start())
    }

    fn unverifiable_from(&self, from: Cursor) -> Hole {
        Hole { positions: from.position..self.size, offsets: from.next..self.known.limit, flaw: Flaw::Replaced }
    }

    /// Reads the verified batches from `from` on.
    pub(crate) fn chain<'a>(
        &'a self,
        shared: &'a Shared,
        dir: &'a Path,
        file: &'a dyn DiskFile,
        from: Cursor,
    ) -> Result<Chain<'a>, DiskError> {
        let anchors = self.anchors(shared, dir, file)?;
        let chain = Chain::new(file, from, self.size, self.known, anchors).around(&self.holes);
        Ok(if self.flags.is_unverifiable.load(Ordering::Relaxed) {
            chain.rejecting(self.unverifiable())
        } else {
            chain
        })
    }

    pub(crate) fn anchors<'a>(
        &'a self,
        shared: &'a Shared,
        dir: &'a Path,
        file: &'a dyn DiskFile,
    ) -> Result<Anchors<'a>, DiskError> {
        let source = PageSource::new(dir, self.known.base);
        if self.layout == Layout::Indexed {
            let index = self.index(shared, dir, || Ok(file))?;
            return Ok(Anchors::new(index.layout, source, || Ok(Some(index))));
        }
        let load = || self.index.peek().map_or_else(|| self.read_index(shared, dir), |index| Ok(Some(index)));
        Ok(Anchors::new(self.layout, source, load))
    }

    /// The index, from the cache or its files. If they are corrupt or missing, it is rebuilt from the batches.
    pub(crate) fn index<'a, F: std::ops::Deref<Target = dyn DiskFile + 'a>>(
        &self,
        shared: &Shared,
        dir: &Path,
        open: impl FnOnce() -> Result<F, DiskError>,
    ) -> Result<Arc<PagedIndex>, DiskError> {
        if let Some(index) = self.index.get() {
            return Ok(index);
        }
        let stored = self.read_index(shared, dir)?;
        let index = stored.map_or_else(|| self.rebuild_index(shared, dir, &*open()?), Ok)?;
        shared.indexes.put(&self.index, Arc::clone(&index));
        Ok(index)
    }

    /// Makes the next reader load the index again, because one of its pages was unreadable.
    pub(crate) fn distrust_index(&self) {
        if self.is_stored {
            self.index.clear();
        } else {
            self.flags.has_lost_page.store(true, Ordering::Relaxed);
        }
    }

    fn read_index(&self, shared: &Shared, dir: &Path) -> Result<Option<Arc<PagedIndex>>, DiskError> {
        let index = load_index(shared, dir, self.known.base, self.size, self.checksums)?;
        Ok(index.map(|index| Arc::new(PagedIndex::stored(&shared.index_pages, index, self.layout))))
    }

    /// Builds the index from the batches. Its entries only count as exact if the digest confirms them.
    pub(super) fn rebuild_index(
        &self,
        shared: &Shared,
        dir: &Path,
        file: &dyn DiskFile,
    ) -> Result<Arc<PagedIndex>, DiskError> {
        self.flags.want_reindex(shared, dir);
        let layout = if self.layout == Layout::Contiguous { Layout::Contiguous } else { Layout::Unknown };
        let known = Expected { checked_from: Expected::HEADERS_ONLY, ..self.known };
        let mut rebuilt = Segment::found(known.base, Timestamp::NONE);
        rebuilt.may_have_gaps = known.gaps;
        let mut note = |found: Found| {
            rebuilt.size = found.position;
            rebuilt.track_batch(&found.header, LogConfig::default().index_interval_bytes);
        };
        let digest = self.digest().filter(|_| known.gaps);
        let is_confirmed = digest.is_some() && Digest::of(file, self.size)? == digest;
        if is_confirmed {
            // The digest covers the offsets of batches with corrupt records too, and these anchor their neighbors.
            let mut walk = Walk::headers(file, 0, self.size);
            while let Step::Batch(found) = walk.step()? {
                note(found);
            }
        } else {
            self.flags.is_unverifiable.fetch_or(digest.is_some(), Ordering::Relaxed);
            let mut chain = Chain::new(file, self.start(), self.size, known, Anchors::none(layout)).around(&self.holes);
            loop {
                match chain.step()? {
                    Link::Batch(found) => note(found),
                    Link::Hole(_) => _ = shared.suspect(dir, Some(known.base)),
                    Link::End | Link::Torn { .. } => break,
                }
            }
        }
        rebuilt.end_at(known.limit);
        let Index::Held { mut index, largest } = rebuilt.index else { unreachable!("a rebuilt index is held") };
        note_largest(&mut index, largest, known.base);
        if digest.is_none() {
            index.layout = layout;
        }
        index.spill(shared);
        Ok(Arc::new(index))
    }
}
