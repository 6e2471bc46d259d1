//! A segment of a log: a file of batches that begins at a base offset, with its indexes.
//!
//! The last segment is *active*: batches are appended to it. The newest entries of its indexes are in memory, as are
//! the positions of its last few batches, because most consumers read there. The other segments are *sealed* and never
//! change. Once their indexes are on disk, they are only kept in a cache.

use std::{
    collections::VecDeque,
    ops::Range,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::{
    records::BatchHeader,
    sorted::SortedMap,
    types::{Offset, OffsetRange, Timestamp},
};

use crate::{
    cache::Slot,
    compaction::Source,
    disk::{DiskError, DiskFile, Open, TolerantFile, pass_missing},
    index::{OFFSET_ENTRY_SIZE, OffsetEntry, PagedIndex, SegmentIndex, TIME_ENTRY_SIZE, relative},
    names::Kind,
    scan::{
        Flaw, Found,
        anchors::Layout,
        chain::{Cursor, Expected, Hole, Link},
    },
    shared::Shared,
    txn_index::AbortedTxn,
};

mod index_files;
mod lookup;
mod seal;
mod stored_index;
mod view;

pub(crate) use index_files::{IndexSnapshot, IndexSummary};
pub(crate) use seal::{Checksums, Digest, Seal};
pub(crate) use stored_index::{last_indexed, load_index};
pub(crate) use view::SegmentView;

/// How many of the last batches in the active segment can be found without reading.
const RECENT_MAX: usize = 64;

/// The largest timestamp of a segment, and the last offset of the first batch with it.
pub(crate) type Largest = Option<(Timestamp, Offset)>;

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base: Offset,
    /// The size of the valid part of the file. Reads end there.
    pub(crate) size: u64,
    /// The largest timestamp of the first batch, from which the age of the segment counts.
    pub(crate) first_timestamp: Option<Timestamp>,
    /// When the segment was created, or the log was opened. Its age counts from here if its first batch has no
    /// timestamp.
    pub(crate) created: Timestamp,
    /// When a batch was last appended, or the log was opened. Used if batches have no timestamps.
    pub(crate) last_append_time: Timestamp,
    /// All offsets of the segment are below this one: where the next segment begins, or the log ends.
    pub(crate) next_offset: Offset,
    /// Whether compaction may have left gaps between its batches.
    pub(crate) may_have_gaps: bool,
    /// How much space is allocated for the file; less than `size` if none was requested.
    pub(crate) allocated: u64,
    file: Arc<Slot<Arc<dyn DiskFile>>>,
    /// The open file, until it has its final name, or as long as it is the active segment of the metadata log.
    pinned: Option<Arc<dyn DiskFile>>,
    index: Index,
    /// The positions of the last few batches in the active segment.
    recent: VecDeque<Recent>,
    bytes_since_entry: u64,
    /// From this position on, each batch has an entry in the index, and begins where the one before it ends.
    dense_from: u64,
    /// How many entries the offset index had after the last offset gap.
    pub(crate) entries_to_last_gap: usize,
    /// The transactions that were aborted by markers in this segment.
    pub(crate) aborted: Aborted,
    /// Whether there are transaction markers.
    pub(crate) has_markers: bool,
    /// Whether the last batch that was appended or recovered [resets the producers](BatchHeader::resets_producers).
    pub(crate) ends_with_reset: bool,
    /// Whether its state was loaded from its files.
    pub(crate) is_resumed: bool,
    /// Whether its file was deleted, so that the pinned handle is the only way to its batches.
    pub(crate) is_unlinked: bool,
    examined: Mutex<Examined>,
    /// Of all batches so far; `None` if some were never read.
    digest: Option<Digest>,
    /// Of its index files as they were last written.
    checksums: Option<Checksums>,
    pub(crate) flags: Arc<Flags>,
}

/// What readers have found out about a segment, also without the log's lock.
#[derive(Debug, Default)]
pub(crate) struct Flags {
    pub(crate) has_holes: AtomicBool,
    /// Whether the segment may have gaps, and has neither an intact index nor the listed digest.
    is_unverifiable: AtomicBool,
    /// Whether a read has checked the digest of a segment that [lacks anchors](SegmentView::lacks_anchors).
    pub(crate) has_checked_digest: AtomicBool,
    /// An unexpected size of the file for which [`SegmentView::find_overwritten`] has nothing more to report.
    explained_size: AtomicU64,
    /// Whether it has found the segment's first unverifiable batches.
    is_overwritten: AtomicBool,
    /// Whether an index file is corrupt or missing, or has no checksum yet.
    pub(crate) needs_reindex: AtomicBool,
    /// Whether a page of the index was unreadable while the segment was active. Only the index of a sealed segment can
    /// be rebuilt, so the next append rolls it.
    pub(crate) has_lost_page: AtomicBool,
}

impl Flags {
    /// Asks for new index files.
    pub(crate) fn want_reindex(&self, shared: &Shared, dir: &Path) {
        if shared.suspect(dir, None) {
            self.needs_reindex.store(true, Ordering::Relaxed);
        }
    }
}

#[derive(Debug)]
pub(crate) enum Aborted {
    /// Not known yet.
    Unknown,
    /// Only in memory, or not written yet.
    Held(Vec<AbortedTxn>),
    /// In the file, if there are any.
    Stored {
        slot: Arc<Slot<Arc<[AbortedTxn]>>>,
        /// What the lost or invalid file should have. No cache drops it: to find it again may take the whole log.
        rebuilt: OnceLock<Arc<[AbortedTxn]>>,
    },
}

impl Aborted {
    fn stored() -> Self {
        Self::Stored { slot: Slot::empty(), rebuilt: OnceLock::new() }
    }

    /// The list that replaces the file, if there is one.
    pub(crate) fn rebuilt(&self) -> Option<&Arc<[AbortedTxn]>> {
        match self {
            Self::Stored { rebuilt, .. } => rebuilt.get(),
            Self::Unknown | Self::Held(_) => None,
        }
    }
}

/// Which parts of the file have been checked. This grows while the segment is read.
#[derive(Debug)]
struct Examined {
    /// The batches in this range form a valid chain.
    whole: Range<u64>,
    /// The lowest valid base offset of a batch after `whole`.
    next: Offset,
    /// Damaged parts, by position.
    holes: Vec<Hole>,
    /// Whether nothing can be missing at the end that is not in `holes`.
    has_checked_end: bool,
    /// Whether any checked batch belongs to a transaction.
    has_transactions: bool,
    /// By the first offset of a damaged part: the start of the oldest transaction that is open there.
    oldest_open: SortedMap<Offset, Option<Offset>>,
}

impl Examined {
    fn new(next: Offset, has_checked_end: bool) -> Self {
        let (holes, oldest_open) = Default::default();
        Self { whole: 0..0, next, holes, has_checked_end, has_transactions: false, oldest_open }
    }

    /// Adds a damaged part, and returns whether any of it was new. It is merged with parts that it overlaps, because a
    /// search for the next intact batch may have gone beyond them.
    fn add(&mut self, mut hole: Hole) -> bool {
        if self.holes.iter().any(|known| known.includes(&hole)) {
            return false;
        }
        let begin = self.holes.partition_point(|known| known.offsets.end <= hole.offsets.start);
        let end = self.holes.partition_point(|known| known.offsets.start < hole.offsets.end).max(begin);
        for known in &self.holes[begin..end] {
            if known.flaw == Flaw::Replaced {
                hole.flaw = Flaw::Replaced;
            }
            hole.positions.start = hole.positions.start.min(known.positions.start);
            hole.positions.end = hole.positions.end.max(known.positions.end);
            hole.offsets.start = hole.offsets.start.min(known.offsets.start);
            hole.offsets.end = hole.offsets.end.max(known.offsets.end);
        }
        self.holes.splice(begin..end, [hole]);
        true
    }
}

#[derive(Debug)]
enum Index {
    /// Not written to its files yet.
    Held { index: PagedIndex, largest: Largest },
    /// In its files.
    Stored { slot: Arc<Slot<Arc<PagedIndex>>>, largest: OnceLock<Largest> },
}

#[derive(Clone, Copy, Debug)]
struct Recent {
    base: Offset,
    last: Offset,
    position: u64,
    size: u64,
}

/// The position of a batch in its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchPosition {
    pub(crate) base: Offset,
    pub(crate) position: u64,
    pub(crate) size: u64,
}

impl From<Found> for BatchPosition {
    fn from(found: Found) -> Self {
        Self { base: found.header.base_offset, position: found.position, size: found.header.size() as u64 }
    }
}

impl From<BatchPosition> for Cursor {
    fn from(place: BatchPosition) -> Self {
        Self { position: place.position, next: place.base }
    }
}

impl Segment {
    /// Creates an empty segment and its file.
    pub(crate) fn create(
        shared: &Shared,
        dir: &Path,
        base: Offset,
        now: Timestamp,
        reserve: Option<u64>,
    ) -> Result<Self, DiskError> {
        let file = shared.disk.open(&Kind::Log.path(dir, base), Open::New)?;
        if let Some(size) = reserve
            && let Err(error) = file.allocate(size)
        {
            // The next attempt creates the file again.
            shared.disk.unlink(file.path())?;
            return Err(error);
        }
        let segment = Self { aborted: Aborted::Held(Vec::new()), ..Self::found(base, now) };
        shared.files.put(&segment.file, file);
        Ok(segment)
    }

    /// A segment whose file exists. Call [`track_batch`](Self::track_batch) for its batches.
    pub(crate) fn found(base: Offset, now: Timestamp) -> Self {
        Self {
            base,
            size: 0,
            first_timestamp: None,
            created: now,
            last_append_time: now,
            next_offset: base,
            may_have_gaps: false,
            allocated: 0,
            file: Slot::empty(),
            pinned: None,
            index: Index::Held { index: PagedIndex::new(SegmentIndex::default(), Layout::Contiguous), largest: None },
            recent: VecDeque::new(),
            bytes_since_entry: 0,
            dense_from: 0,
            entries_to_last_gap: 0,
            aborted: Aborted::Unknown,
            has_markers: false,
            ends_with_reset: false,
            is_resumed: false,
            is_unlinked: false,
            examined: Mutex::new(Examined::new(base, true)),
            digest: Some(Digest::default()),
            checksums: None,
            flags: Arc::default(),
        }
    }

    /// A sealed segment with existing file and indexes, and with offsets below `next`.
    pub(crate) fn stored(base: Offset, next: Offset, size: u64, now: Timestamp) -> Self {
        let index = Index::Stored { slot: Slot::empty(), largest: OnceLock::new() };
        let examined = Mutex::new(Examined::new(base, false));
        Self {
            size,
            next_offset: next,
            index,
            aborted: Aborted::stored(),
            examined,
            digest: None,
            ..Self::found(base, now)
        }
    }

    /// Takes the checksums of a stored segment's index files.
    pub(crate) fn set_checksums(&mut self, checksums: Checksums) {
        if let Index::Stored { largest, .. } = &mut self.index {
            *largest = OnceLock::from(checksums.largest);
            self.checksums = Some(checksums);
            self.examined.get_mut().has_checked_end = true;
        }
    }

    /// The checksums of a stored segment, if it has any.
    pub(crate) fn checksums(&self) -> Option<Checksums> {
        self.checksums.filter(|_| self.is_stored())
    }

    pub(crate) fn layout(&self) -> Layout {
        match &self.index {
            Index::Held { index, .. } => index.layout,
            Index::Stored { .. } => self.checksums.map_or(Layout::Unknown, |checksums| checksums.layout),
        }
    }

    pub(crate) fn listed(&self) -> Seal {
        Seal { next: self.next_offset, size: self.size, checksums: self.checksums }
    }

    /// The digest of its batches, if all were [added](Self::track_batch).
    pub(crate) fn digest(&self) -> Option<u64> {
        self.digest.map(|digest| digest.0)
    }

    /// Called when new index files have replaced the old ones.
    pub(crate) fn reindexed(&mut self, checksums: Checksums) {
        self.index = Index::Stored { slot: Slot::empty(), largest: OnceLock::new() };
        self.aborted = Aborted::stored();
        self.set_checksums(checksums);
        self.flags.needs_reindex.store(false, Ordering::Relaxed);
    }

    /// Asks for new index files.
    pub(crate) fn want_reindex(&self, shared: &Shared, dir: &Path) {
        self.flags.want_reindex(shared, dir);
    }

    pub(crate) fn needs_reindex(&self) -> bool {
        self.flags.needs_reindex.load(Ordering::Relaxed)
    }

    pub(crate) fn has_lost_page(&self) -> bool {
        self.flags.has_lost_page.load(Ordering::Relaxed)
    }

    /// Loads a saved index into the segment, to continue with [`track_batch`](Self::track_batch) at the batch of its
    /// last entry.
    pub(crate) fn resume(&mut self, index: PagedIndex, Cursor { position, next }: Cursor) {
        self.next_offset = next;
        self.entries_to_last_gap = if index.layout == Layout::Indexed { index.offsets.len() } else { 0 };
        let largest = index.times.last().map(|last| (last.timestamp, self.base.plus(i64::from(last.relative_offset))));
        self.index = Index::Held { index, largest };
        (self.size, self.dense_from) = (position, position);
        self.is_resumed = true;
        self.digest = None;
        // The batches that the index covers have not been checked.
        self.examined.get_mut().whole = position..position;
    }

    /// Continues the digest of a [resumed](Self::resume) segment, once all batches that it covers are added.
    pub(crate) fn resume_digest(&mut self, digest: Option<u64>) {
        self.digest = digest.map(Digest);
    }

    /// Whether the index is on disk and not in memory.
    pub(crate) fn has_cold_index(&self) -> bool {
        matches!(&self.index, Index::Stored { slot, .. } if slot.is_empty())
    }

    /// The index so far; `None` if it is on disk, or has lost a page.
    pub(crate) fn index_so_far(&self) -> Option<&PagedIndex> {
        match &self.index {
            Index::Held { index, .. } if !self.has_lost_page() => Some(index),
            _ => None,
        }
    }

    /// Whether recovery can skip the batches that the index covers. It has to read them to find aborted transactions,
    /// and the timestamps between the entries at gaps.
    pub(crate) fn is_resumable(&self) -> bool {
        self.entries_to_last_gap == 0 && matches!(&self.aborted, Aborted::Held(aborted) if aborted.is_empty())
    }

    /// Keeps the file open, whatever the cache does.
    pub(crate) fn pin(&mut self, file: Arc<dyn DiskFile>) {
        self.pinned = Some(file);
    }

    /// Leaves the file of a segment that is no longer active to the cache.
    pub(crate) fn seal(&mut self) {
        if !self.is_unlinked {
            self.pinned = None;
        }
    }

    /// The cache slot of the file.
    pub(crate) fn slot(&self) -> Arc<Slot<Arc<dyn DiskFile>>> {
        Arc::clone(&self.file)
    }

    /// Whether the file can be used without opening it.
    pub(crate) fn is_open(&self) -> bool {
        self.pinned.is_some() || !self.file.is_empty()
    }

    /// Called when the file and its indexes have their final names.
    pub(crate) fn unpin(&mut self, shared: &Shared) {
        if let Some(file) = self.pinned.take() {
            shared.files.put(&self.file, file);
            self.index_stored();
        }
    }

    /// Makes sure that the file is opened again with its new path, because errors contain the path.
    pub(crate) fn reopen(&mut self) {
        self.file = Slot::empty();
    }

    /// What compaction needs to read the segment, which ends before `next`.
    pub(crate) fn source(&self, next: Offset) -> Source {
        let view = self.view(Expected::HEADERS_ONLY);
        Source { base: self.base, next, size: self.size, touched: self.last_append_time, file: self.slot(), view }
    }

    /// The file, if it is open.
    pub(crate) fn open_file(&self) -> Option<Arc<dyn DiskFile>> {
        self.pinned.clone().or_else(|| self.file.peek())
    }

    pub(crate) fn file(&self, shared: &Shared, dir: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        let file = match &self.pinned {
            Some(file) => Arc::clone(file),
            None => shared.files.get(&self.file, || shared.open_segment(&Kind::Log.path(dir, self.base)))?,
        };
        // Reads of intact batches are buffered, and may reach into a hole.
        Ok(if self.is_damaged() { Arc::new(TolerantFile(file)) } else { file })
    }

    /// Adds a batch at the end of the file.
    pub(crate) fn track_batch(&mut self, header: &BatchHeader, index_interval: u32) {
        let (last, position, size) = (header.last_offset(), self.size, header.size() as u64);
        let batch = Recent { base: header.base_offset, last, position, size };
        // A hole may hide a gap.
        let follows_hole = self.may_have_gaps
            && self.is_damaged()
            && self.recent.back().is_none_or(|it| it.last.plus(1) < self.next_offset);
        // A digest proves that the offsets between its batches are gaps.
        self.digest = self.digest.filter(|_| !follows_hole);
        if header.base_offset != self.next_offset || follows_hole {
            self.note_gap(Some(batch));
        }
        let Index::Held { index, largest } = &mut self.index else { unreachable!("only the active segment grows") };
        if largest.is_none_or(|(timestamp, _)| header.max_timestamp > timestamp) && header.max_timestamp.0 >= 0 {
            *largest = Some((header.max_timestamp, last));
        }
        let has_entry = self.bytes_since_entry > u64::from(index_interval);
        if !has_entry || header.base_offset != self.next_offset {
            self.dense_from = position + size;
        }
        if has_entry {
            note_entry(index, batch, self.base);
            note_largest(index, *largest, self.base);
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += size;
        self.digest.iter_mut().for_each(|digest| digest.add(header));
        self.has_markers |= header.attributes.is_control() && header.has_producer_id();
        self.ends_with_reset = header.resets_producers();
        if position == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(batch);
        self.size += size;
        self.next_offset = header.next_offset();
        let examined = self.examined.get_mut();
        examined.has_transactions |= header.attributes.is_transactional();
        if examined.whole.end == position {
            (examined.whole.end, examined.next) = (self.size, self.next_offset);
        }
    }

    /// [Anchors](crate::scan::anchors) the last batch, and the one that follows it after an offset gap.
    fn note_gap(&mut self, following: Option<Recent>) {
        let Index::Held { index, .. } = &mut self.index else { return };
        self.recent.back().copied().into_iter().chain(following).for_each(|batch| note_entry(index, batch, self.base));
        if index.layout == Layout::Contiguous {
            index.layout = Layout::Indexed;
        }
        self.entries_to_last_gap = index.offsets.len();
    }

    /// Limits the memory of the index after batches were [added](Self::track_batch).
    pub(crate) fn spill_index(&mut self, shared: &Shared) {
        if let Index::Held { index, .. } = &mut self.index {
            index.spill(shared);
        }
    }

    /// Adds a damaged part at the end of the file.
    pub(crate) fn note_hole(&mut self, hole: Hole) {
        assert_eq!(hole.positions.start, self.size, "a hole is where the next batch should be");
        (self.size, self.dense_from) = (hole.positions.end, hole.positions.end);
        self.next_offset = self.next_offset.max(hole.offsets.end);
        self.bytes_since_entry += hole.positions.end - hole.positions.start;
        let examined = self.examined.get_mut();
        if examined.whole.end == hole.positions.start {
            (examined.whole.end, examined.next) = (self.size, self.next_offset);
        }
        self.digest = self.digest.filter(|_| hole.positions.is_empty());
        examined.add(hole);
        self.flags.has_holes.store(true, Ordering::Relaxed);
    }

    /// Notes that a hole may have records as recent as `timestamp`, so that retention does not remove it early.
    pub(crate) fn note_largest_in_hole(&mut self, timestamp: Timestamp) {
        let Some(hole) = self.holes().into_iter().rfind(|hole| relative(self.base, hole.offsets.start).is_some())
        else {
            return;
        };
        if let Index::Held { largest, index } = &mut self.index
            && largest.is_none_or(|(known, _)| known < timestamp)
        {
            // The entries of the time index must not decrease.
            let indexed = index.times.last().map_or(0, |last| last.relative_offset);
            *largest = Some((timestamp, hole.offsets.start.max(self.base.plus(indexed.into()))));
        }
    }

    /// The known damage.
    pub(crate) fn holes(&self) -> Vec<Hole> {
        self.examined.lock().holes.clone()
    }

    /// The holes whose timestamps may exceed the segment's largest one, because it has never seen their batches.
    pub(crate) fn undated_holes(&self) -> Vec<Hole> {
        let (digest, largest) = match &self.index {
            Index::Held { largest, .. } => (self.digest(), *largest),
            Index::Stored { .. } => self.checksums.map_or((None, None), |it| (it.digest, it.largest)),
        };
        // An empty file stands for a deleted one, and can only have its largest timestamp from there.
        let was_seen = |hole: &Hole| !hole.positions.is_empty() || self.size == 0 && largest.is_some();
        self.holes().into_iter().filter(|hole| digest.is_none() || !was_seen(hole)).collect()
    }

    /// The first known damage in these offsets.
    pub(crate) fn hole_in(&self, offsets: &OffsetRange) -> Option<Hole> {
        let overlaps = |hole: &&Hole| hole.offsets.start.max(offsets.start) < hole.offsets.end.min(offsets.end);
        self.examined.lock().holes.iter().find(overlaps).cloned()
    }

    /// Whether it has known holes.
    pub(crate) fn is_damaged(&self) -> bool {
        self.flags.has_holes.load(Ordering::Relaxed)
    }

    /// The holes for the segment list. The size of an overwritten file shows the next start that its batches are
    /// unverifiable, unless the right file is back by then.
    pub(crate) fn listed_holes(&self) -> Vec<Hole> {
        let mut holes = self.holes();
        if self.flags.is_overwritten.load(Ordering::Relaxed) {
            holes.iter_mut().for_each(|hole| hole.flaw = Flaw::Missing);
        }
        holes
    }

    /// Adds a damaged part anywhere in the file. Returns whether any of it was new.
    pub(crate) fn add_hole(&self, shared: &Shared, dir: &Path, hole: Hole) -> bool {
        let mut examined = self.examined.lock();
        let is_new = hole.positions.end <= self.size && examined.add(hole.clone());
        if is_new {
            self.flags.has_holes.store(true, Ordering::Relaxed);
            examined.whole = 0..0;
            examined.next = self.base;
            drop(examined);
            shared.report(dir, self.base, &hole);
        }
        is_new
    }

    /// Checks that the batches from `from` on form a valid chain as far as `to`, using their headers.
    ///
    /// # Returns
    /// Where the valid chain ends, at most `to`.
    pub(crate) fn validate_chain(
        &self,
        shared: &Shared,
        dir: &Path,
        from: BatchPosition,
        to: u64,
    ) -> Result<u64, DiskError> {
        let whole = self.examined.lock().whole.clone();
        let is_examined = whole.contains(&from.position) && to <= whole.end;
        let view = (!is_examined).then(|| self.view(Expected::HEADERS_ONLY));
        let (mut examined, mut found) = (self.examined.lock(), Vec::new());
        if let Some(view) = view {
            if !examined.whole.contains(&from.position) {
                (examined.whole, examined.next) = (from.position..from.position, from.base);
            }
            let file = self.file(shared, dir)?;
            let mut chain =
                view.chain(shared, dir, &*file, Cursor { position: examined.whole.end, next: examined.next })?;
            loop {
                match chain.step()? {
                    Link::Batch(batch) => {
                        examined.has_transactions |= batch.header.attributes.is_transactional();
                        (examined.whole.end, examined.next) = (batch.end(), batch.header.next_offset());
                        if batch.end() >= to {
                            break;
                        }
                    }
                    Link::Hole(hole) => {
                        (examined.whole.end, examined.next) = (hole.positions.end, hole.offsets.end);
                        if examined.add(hole.clone()) {
                            self.flags.has_holes.store(true, Ordering::Relaxed);
                            found.push(hole);
                        }
                    }
                    Link::End | Link::Torn { .. } => break,
                }
            }
        }
        let end = examined.holes.iter().map(|hole| hole.positions.start).find(|start| *start >= from.position);
        drop(examined);
        found.iter().for_each(|hole| shared.report(dir, self.base, hole));
        Ok(end.map_or(to, |end| end.min(to)))
    }

    /// Notes where the next segment begins, after all batches were [added](Self::track_batch).
    pub(crate) fn end_at(&mut self, next: Offset) {
        if self.may_have_gaps && next > self.next_offset {
            self.note_gap(None);
        }
        self.examined.get_mut().has_checked_end = next <= self.next_offset;
        self.next_offset = next;
    }

    /// Whether any batch that was appended or [examined](Self::validate_chain) belongs to a transaction.
    pub(crate) fn has_transactions(&self) -> bool {
        self.examined.lock().has_transactions
    }

    /// Looks once whether the batches reach as far as the next segment. If not, the rest is added as damage: the file
    /// was cut, or somebody has deleted the segments in between.
    pub(crate) fn check_end(&self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        // Compaction leaves gaps on purpose.
        if self.may_have_gaps || self.examined.lock().has_checked_end {
            return Ok(());
        }
        let check = |file: Arc<dyn DiskFile>| {
            let entry = last_indexed(&*shared.disk, dir, self.base, &*file, self.size)?.and_then(|last| {
                let relative_offset = relative(self.base, last.header.last_offset())?;
                Some(OffsetEntry { relative_offset, position: u32::try_from(last.position).ok()? })
            });
            self.first_batch(shared, dir, entry, |_| false).map(drop)
        };
        // A file that was deleted while the log is open is found by those who read it.
        pass_missing(self.file(shared, dir).and_then(check))?;
        self.examined.lock().has_checked_end = true;
        Ok(())
    }

    /// What [`note_oldest_open`](Self::note_oldest_open) was told about the damage that begins at `offset`.
    pub(crate) fn oldest_open(&self, offset: Offset) -> Option<Option<Offset>> {
        self.examined.lock().oldest_open.get(&offset).copied()
    }

    /// Remembers the start of the oldest transaction that is open where damage begins.
    pub(crate) fn note_oldest_open(&self, offset: Offset, start: Option<Offset>) {
        self.examined.lock().oldest_open.insert(offset, start);
    }

    /// Adds a transaction that was aborted by a marker at the end of the file.
    pub(crate) fn note_aborted(&mut self, transaction: AbortedTxn) {
        if let Aborted::Held(aborted) = &mut self.aborted {
            aborted.push(transaction);
        }
    }

    /// Whether the indexes might exceed `bytes_max` with another batch, after `pending` ones that are not added yet.
    pub(crate) fn is_index_full(&self, pending: usize, bytes_max: u32) -> bool {
        let Index::Held { index, .. } = &self.index else { return false };
        let entries_max = |size: usize| (bytes_max as usize / size).max(1);
        // A gap also adds an entry for the batch before it, and sealing adds one for the largest timestamp.
        index.offsets.len() + pending + usize::from(self.may_have_gaps) >= entries_max(OFFSET_ENTRY_SIZE)
            || index.times.len() + pending + 1 >= entries_max(TIME_ENTRY_SIZE)
    }

    /// Whether the segment is sealed and completely on disk.
    pub(crate) fn is_stored(&self) -> bool {
        matches!(self.index, Index::Stored { .. })
    }

    /// Called when the indexes of a sealed segment are on disk.
    pub(crate) fn index_stored(&mut self) {
        if let Index::Held { largest, .. } = &self.index {
            self.index = Index::Stored { slot: Slot::empty(), largest: OnceLock::from(*largest) };
            if self.aborted.rebuilt().is_none() {
                self.aborted = Aborted::stored();
            }
            self.recent = VecDeque::new();
        }
    }
}

fn note_entry(index: &mut PagedIndex, batch: Recent, base: Offset) {
    let relative_offset = relative(base, batch.last).expect("a segment is closed before its offsets are too far");
    let position = u32::try_from(batch.position).expect("a segment is closed before it has 4 GiB");
    if index.offsets.last().is_none_or(|last| last.position < position) {
        index.offsets.push(OffsetEntry { relative_offset, position });
    }
}

fn note_largest(index: &mut PagedIndex, largest: Largest, base: Offset) {
    if let Some((timestamp, offset)) = largest {
        index.note_time(timestamp, relative(base, offset).expect("it is the offset of a batch of the segment"));
    }
}
