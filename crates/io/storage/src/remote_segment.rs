//! Finds records in a segment whose files are not in a log directory, such as a copy in a remote store.
//!
//! A call that lacks bytes is repeated once they are fetched, and by then the store's cache may have dropped others. So
//! no call needs much of the file at once: a search skips what earlier ones have passed, and a read returns what is
//! here.
//!
//! Nothing is returned unverified. Reads expect consecutive offsets, which is cheap to check and covers the base
//! offset, although the CRC does not. Anything else takes a [survey](RemoteSegment::survey) of the whole file, which
//! tells corrupt batches from a corrupt index and from the gaps of a topic that was once compacted.

use std::{ops::Range, sync::Arc};

use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, OffsetRange, Timestamp},
};

use crate::{
    LogRead, TimestampOffset,
    disk::{DiskError, DiskFile, FileRange, read_exact},
    index::{OffsetEntry, SegmentIndex, relative},
    log::{first_record_from_header, first_record_since},
    scan::{Found, Step, Walk},
    txn_index::{self, AbortedTxn},
};

mod survey;
#[cfg(test)]
mod tests;
mod verification;

use survey::Survey;
pub use verification::{Corruption, Reference, Verification, VerifyCursor};

/// The most bytes that a read returns if the first batch is not larger.
const READ_MAX: u64 = 16 << 20;

/// The most bytes that a call asks for at once if its batch is not larger. The smallest cache has room for what a
/// dozen workers fetch.
const FETCHED_MAX: u64 = 3 << 20;

/// Searches remember what they have passed in blocks of this size.
const BLOCK: u64 = 1 << 20;

/// The batches from `bytes.start` on that begin in one block.
#[derive(Clone, Debug)]
struct Passed {
    bytes: Range<u64>,
    first_offset: Offset,
    last_offset: Offset,
    newest: Timestamp,
    is_verified: bool,
}

/// What the remote log metadata says about a segment.
#[derive(Clone, Debug)]
pub struct Listing {
    pub offsets: OffsetRange,
    pub size: u64,
    /// The leader epochs of its records, and where each starts.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// A position in the file, and the offset of the batch there if the one before it is known.
#[derive(Clone, Copy, Debug)]
struct Place {
    position: u64,
    offset: Option<Offset>,
}

/// A sealed segment, with its indexes in memory. Its methods do not wait for a network: if bytes of the file have to be
/// fetched first, they return [`RemoteSegmentError::Far`].
#[derive(Debug)]
pub struct RemoteSegment {
    listing: Listing,
    size: u64,
    file: Arc<dyn DiskFile>,
    index: SegmentIndex,
    aborted: Option<Arc<[AbortedTxn]>>,
    survey: Option<Survey>,
    /// By the numbers of the blocks.
    passed: Mutex<SortedMap<u64, Passed>>,
}

/// Why a remote segment cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RemoteSegmentError {
    #[error(transparent)]
    Disk(DiskError),
    /// [`RemoteSegment::bring_in`] has to fetch these bytes first.
    #[error("part of the remote segment has not been fetched yet")]
    Far(Range<u64>),
    /// Something is wrong with its files. A [survey](RemoteSegment::survey) tells what.
    #[error("the remote segment is corrupt")]
    Damaged,
    /// The survey found no intact batches for these offsets.
    #[error("the remote segment is corrupt at offsets {} to {}", .0.start, .0.end.0 - 1)]
    Corrupt(OffsetRange),
    /// Compaction has removed all records from the offset to the end of the read.
    #[error("the remote segment has no more records")]
    Exhausted,
    /// The batch is as its producer wrote it, but invalid.
    #[error("the records of the batch at offset {0} cannot be decoded")]
    Undecodable(Offset),
}

impl From<DiskError> for RemoteSegmentError {
    fn from(error: DiskError) -> Self {
        error.missing_range().map_or(Self::Disk(error), Self::Far)
    }
}

impl RemoteSegment {
    /// Opens a segment.
    ///
    /// # Arguments
    /// - `index`, `times`: the content of its index files. Without valid ones, searches take longer.
    /// - `aborted`: the content of its transaction index; `None` if that is missing or corrupt.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn open(
        listing: Listing,
        file: Arc<dyn DiskFile>,
        index: &[u8],
        times: &[u8],
        aborted: Option<&[u8]>,
    ) -> Result<Self, DiskError> {
        let size = file.size()?;
        // Each is of use without the other.
        let offsets = SegmentIndex::from_bytes(index, &[], size).unwrap_or_default().offsets;
        let index = SegmentIndex { offsets, ..SegmentIndex::from_bytes(&[], times, size).unwrap_or_default() };
        let is_zeros = |entry: &AbortedTxn| entry.last_offset.max(entry.last_stable_offset) == Offset::ZERO;
        let is_possible = |entry: &AbortedTxn| listing.offsets.contains(&entry.last_offset) && !is_zeros(entry);
        let aborted = aborted.and_then(txn_index::from_bytes).filter(|entries| entries.iter().all(is_possible));
        Ok(Self { listing, size, file, index, aborted: aborted.map(Arc::from), survey: None, passed: Mutex::default() })
    }

    /// The checksum of an index file, as the remote log metadata stores it.
    #[must_use]
    pub fn checksum(bytes: &[u8]) -> u32 {
        crc32c::crc32c(bytes)
    }

    /// The transactions whose abort marker is in this segment; `None` if its transaction index is missing or corrupt.
    #[must_use]
    pub fn aborted(&self) -> Option<&Arc<[AbortedTxn]>> {
        self.aborted.as_ref()
    }

    /// The bytes of memory that it takes.
    #[must_use]
    pub fn memory(&self) -> usize {
        size_of_val(&self.index.offsets[..])
            + size_of_val(&self.index.times[..])
            + self.aborted.as_deref().map_or(0, size_of_val)
            + self.passed.lock().len() * size_of::<Passed>()
    }

    /// Fetches bytes of the file, and waits for them.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn bring_in(&self, bytes: &Range<u64>) -> Result<(), DiskError> {
        self.file.bring_in(bytes.start, bytes.end - bytes.start)
    }

    /// Finds and verifies whole batches from `offset` on: at most `max_bytes`, but at least one. They end before the
    /// first batch that is corrupt or not fetched yet.
    ///
    /// # Arguments
    /// - `until`: batches that begin at or after this offset are not returned.
    ///
    /// # Errors
    /// The first batch cannot be returned.
    pub fn read(&self, offset: Offset, until: Offset, max_bytes: u64) -> Result<LogRead, RemoteSegmentError> {
        let first = self.locate(offset)?;
        if first.header.base_offset >= until {
            return Err(RemoteSegmentError::Exhausted);
        }
        let (position, first_len) = (first.position, first.end() - first.position);
        let len = (self.intact_around(offset)?.end - position).min(max_bytes.min(READ_MAX).max(first_len));
        let near = self.file.near_len(position, len);
        if near < first_len {
            return Err(RemoteSegmentError::Far(position..position + len.min(FETCHED_MAX).max(first_len)));
        }
        let file = Arc::clone(&self.file).near(position, near);
        let file = file.ok_or(RemoteSegmentError::Far(position..position + near))?;
        let mut walk = Walk::contents(&*file, position, position + near);
        let mut end = Place { position, offset: Some(first.header.base_offset) };
        // The read that begins at a corrupt batch reports it.
        while let Step::Batch(found) = walk.step()?
            && found.header.base_offset < until
            && self.follows(&found, end)
            && walk.crc_is_valid(&found)?
        {
            end = Place::after(&found);
        }
        if end.position == position {
            return Err(RemoteSegmentError::Damaged);
        }
        let range = FileRange { file, position, len: end.position - position };
        Ok(LogRead { base: first.header.base_offset, range, first_batch_size: first_len })
    }

    /// The offset after the last batch that begins before `position`, as precisely as the index knows it. `None` if
    /// that is the end of the segment.
    #[must_use]
    pub fn offset_behind(&self, position: u64) -> Option<Offset> {
        let at = self.index.offsets.partition_point(|entry| u64::from(entry.position) < position);
        self.index.offsets.get(at).map(|entry| self.base().plus(i64::from(entry.relative_offset)))
    }

    /// Finds the first record from `start` on with `timestamp` or a later one.
    ///
    /// # Errors
    /// The segment cannot be read.
    pub fn offset_for_timestamp(
        &self,
        timestamp: Timestamp,
        start: Offset,
    ) -> Result<Option<TimestampOffset>, RemoteSegmentError> {
        let mut from = start;
        loop {
            from = self.skip_older(from.max(self.base().plus(self.index.offset_before(timestamp).into())), timestamp);
            let first = match self.locate(from) {
                Err(RemoteSegmentError::Exhausted) => return Ok(None),
                first => first?,
            };
            let mut at = Place { position: first.position, offset: Some(first.header.base_offset) };
            let end = self.intact_around(from)?.end;
            let Some(found) = self.search(&mut at, end, true, |_, newest| newest >= timestamp)? else {
                // The next round ends the search, or reports the corrupt batches that follow.
                from = at.offset.map_or(self.listing.offsets.end, |next| next.max(from.plus(1)));
                continue;
            };
            if let Some(record) = first_record_from_header(&found.header, timestamp, start) {
                return Ok(Some(record));
            }
            let mut bytes = vec![0; found.header.size()];
            read_exact(&*self.file, found.position, &mut bytes)?;
            match first_record_since(&bytes, found.header.base_offset, timestamp, start) {
                Ok(None) => from = found.header.next_offset(),
                Ok(record) => return Ok(record),
                Err(_) => return Err(RemoteSegmentError::Undecodable(found.header.base_offset)),
            }
        }
    }

    /// Advances `from` past the batches that an earlier search has verified to be older than `timestamp`. A search that
    /// is repeated after a download would otherwise need its first batch again.
    fn skip_older(&self, from: Offset, timestamp: Timestamp) -> Offset {
        let passed = self.passed.lock();
        let older = passed.values().filter(|passed| passed.is_verified && passed.newest < timestamp);
        older.fold(from, |from, passed| {
            if (passed.first_offset..=passed.last_offset).contains(&from) { passed.last_offset.plus(1) } else { from }
        })
    }

    fn base(&self) -> Offset {
        self.listing.offsets.start
    }

    /// Whether the offsets and the leader epoch of a batch agree with the remote log metadata, and it does not begin
    /// before `least`.
    fn belongs(&self, Found { header, is_legacy, .. }: &Found, least: Offset) -> bool {
        let Listing { offsets, epochs, .. } = &self.listing;
        let base = header.base_offset;
        let epoch = epochs[..epochs.partition_point(|(_, start)| *start <= base)].last().filter(|_| !is_legacy);
        (least.max(offsets.start)..offsets.end).contains(&base)
            && (0..offsets.end.0 - base.0).contains(&i64::from(header.last_offset_delta))
            && epoch.is_none_or(|(epoch, _)| *epoch == header.partition_leader_epoch)
    }

    /// Whether `found` can be the batch at `place`.
    fn follows(&self, found: &Found, place: Place) -> bool {
        let offset = place.offset.unwrap_or(found.header.base_offset);
        self.belongs(found, offset) && (found.header.base_offset == offset || self.has_gaps())
    }

    fn is_indexed(&self, found: &Found) -> bool {
        let at = self.index.offsets.binary_search_by_key(&found.position, |entry| entry.position.into());
        at.is_ok_and(|at| self.base().plus(self.index.offsets[at].relative_offset.into()) == found.header.last_offset())
    }

    /// The first batch that has `offset` or a later one. Its offsets are verified, but not its CRC.
    fn locate(&self, offset: Offset) -> Result<Found, RemoteSegmentError> {
        if offset >= self.listing.offsets.end {
            return Err(RemoteSegmentError::Exhausted);
        }
        let intact = self.intact_around(offset)?;
        let entry = self.index.entry_below(relative(self.base(), offset).unwrap_or(0));
        let position = position_of(entry).max(intact.start);
        let mut at = Place { position, offset: (position == 0).then(|| self.base()) };
        let found = self.search(&mut at, intact.end, false, |last_offset, _| last_offset >= offset)?;
        if self.has_gaps() {
            return found.ok_or(RemoteSegmentError::Exhausted);
        }
        let found = found.filter(|found| found.header.base_offset <= offset).ok_or(RemoteSegmentError::Damaged)?;
        // A corrupt base offset agrees with neither its neighbors nor the index.
        let is_confirmed = at.offset == Some(found.header.base_offset)
            || self.is_indexed(&found)
            || match Walk::headers(&*self.file, found.end(), self.size).step()? {
                Step::Batch(next) => next.header.base_offset == found.header.next_offset(),
                Step::End => found.header.next_offset() == self.listing.offsets.end,
                Step::Flaw(_) => false,
            };
        if is_confirmed { Ok(found) } else { Err(RemoteSegmentError::Damaged) }
    }

    /// Like [`walk`](Self::walk), but asks for more bytes at once.
    fn search(
        &self,
        at: &mut Place,
        end: u64,
        verifies: bool,
        is_wanted: impl Fn(Offset, Timestamp) -> bool,
    ) -> Result<Option<Found>, RemoteSegmentError> {
        let start = at.position;
        self.walk(at, end, verifies, is_wanted).map_err(|error| match error {
            // A search that has come far will probably go on, and several chunks take as long as one.
            RemoteSegmentError::Far(bytes) if at.position - start >= BLOCK => {
                RemoteSegmentError::Far(bytes.start..self.size.min(at.position + FETCHED_MAX).max(bytes.end))
            }
            error => error,
        })
    }

    /// Moves `at` to the first batch that is wanted or cannot be read, or to `end`.
    ///
    /// # Arguments
    /// - `verifies`: whether to verify each batch. A corrupt timestamp would hide a batch from a search.
    /// - `is_wanted`: gets the last offset and the largest timestamp of one or several batches. If it wants a batch, it
    ///   must also want larger values.
    fn walk(
        &self,
        at: &mut Place,
        end: u64,
        verifies: bool,
        is_wanted: impl Fn(Offset, Timestamp) -> bool,
    ) -> Result<Option<Found>, RemoteSegmentError> {
        let mut walk = Walk::headers(&*self.file, at.position, end);
        while at.position < end {
            let (start, block) = (at.position, at.position / BLOCK);
            let is_usable = |passed: &&Passed| passed.bytes.contains(&start) && (passed.is_verified || !verifies);
            let known = self.passed.lock().get(&block).filter(is_usable).cloned();
            if let Some(passed) = known.as_ref().filter(|passed| !is_wanted(passed.last_offset, passed.newest)) {
                *at = Place { position: passed.bytes.end, offset: Some(Offset(passed.last_offset.0.wrapping_add(1))) };
                walk.jump(at.position);
                continue;
            }
            let (mut first_offset, mut last_offset) = (Offset(i64::MAX), Offset(i64::MIN));
            let mut newest = Timestamp(i64::MIN);
            while at.position / BLOCK == block && at.position < end {
                let Step::Batch(found) = walk.step()? else { return Err(RemoteSegmentError::Damaged) };
                let len = found.end() - found.position;
                if verifies && self.file.near_len(found.position, len) < len {
                    return Err(RemoteSegmentError::Far(start..found.end()));
                }
                if verifies && !(self.follows(&found, *at) && walk.crc_is_valid(&found)?) {
                    return Err(RemoteSegmentError::Damaged);
                }
                if is_wanted(found.header.last_offset(), found.header.max_timestamp) {
                    return Ok(Some(found));
                }
                first_offset = first_offset.min(found.header.base_offset);
                last_offset = last_offset.max(found.header.last_offset());
                newest = newest.max(found.header.max_timestamp);
                *at = Place::after(&found);
            }
            if known.is_none() {
                let bytes = start..at.position;
                let passed = Passed { bytes, first_offset, last_offset, newest, is_verified: verifies };
                self.passed.lock().insert(block, passed);
            }
        }
        Ok(None)
    }
}

impl Place {
    fn after(found: &Found) -> Self {
        Self { position: found.end(), offset: Some(found.header.next_offset()) }
    }
}

/// Where to begin a search: at the start of the segment if it has no such entry.
fn position_of(entry: Option<OffsetEntry>) -> u64 {
    entry.map_or(0, |entry| entry.position.into())
}
