//! Finds records in a segment whose files are not in a log directory, such as a copy in a remote store.

use std::{ops::Range, sync::Arc};

use protocol::types::{Offset, Timestamp};

use crate::{
    LogRead, ReadError, TimestampOffset,
    disk::{DiskError, DiskFile, FileRange, read_exact},
    index::{OffsetEntry, SegmentIndex, relative},
    log::{first_by_header, first_record},
    scan::{Found, Step, Walk},
    txn_index::{self, AbortedTxn},
};

/// The most bytes that a read returns if the first batch is not larger. All of them have to be fetched first.
const READ_MAX: u64 = 16 << 20;

/// A sealed segment, with its indexes in memory. Its methods do not wait for a network: if bytes of the file have to be
/// fetched first, they return [`RemoteSegmentError::Far`].
#[derive(Debug)]
pub struct RemoteSegment {
    base: Offset,
    size: u64,
    file: Arc<dyn DiskFile>,
    index: SegmentIndex,
    aborted: Arc<[AbortedTxn]>,
}

/// Why a remote segment cannot be read.
#[derive(Debug)]
pub enum RemoteSegmentError {
    Disk(DiskError),
    /// [`RemoteSegment::bring_in`] has to fetch these bytes first.
    Far(Range<u64>),
    /// Its files do not fit together, or do not have the offset.
    Damaged,
}

impl From<DiskError> for RemoteSegmentError {
    fn from(error: DiskError) -> Self {
        error.far_bytes().map_or(Self::Disk(error), Self::Far)
    }
}

impl std::fmt::Display for RemoteSegmentError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Disk(error) => error.fmt(f),
            Self::Far(_) => f.write_str("a part of the copy of the segment is not fetched yet"),
            Self::Damaged => f.write_str("the copy of the segment is damaged"),
        }
    }
}

impl std::error::Error for RemoteSegmentError {}

impl RemoteSegment {
    /// Opens the segment that begins at `base`.
    ///
    /// # Arguments
    /// - `index`, `times`, `aborted`: the content of its index files. Without valid indexes, searches take longer.
    ///
    /// # Errors
    /// The file or the list of aborted transactions cannot be read.
    pub fn open(
        base: Offset,
        file: Arc<dyn DiskFile>,
        index: &[u8],
        times: &[u8],
        aborted: &[u8],
    ) -> Result<Self, RemoteSegmentError> {
        let size = file.size()?;
        let index = SegmentIndex::from_bytes(index, times, size).unwrap_or_default();
        // Without this list, readers would take aborted records for committed ones.
        let aborted = txn_index::from_bytes(aborted).ok_or(RemoteSegmentError::Damaged)?.into();
        Ok(Self { base, size, file, index, aborted })
    }

    /// The transactions whose abort marker is in this segment.
    #[must_use]
    pub fn aborted(&self) -> &Arc<[AbortedTxn]> {
        &self.aborted
    }

    /// The bytes of memory that its indexes take.
    #[must_use]
    pub fn memory(&self) -> usize {
        size_of_val(&self.index.offsets[..]) + size_of_val(&self.index.times[..]) + size_of_val(&*self.aborted)
    }

    /// Fetches bytes of the file, and waits for them.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn bring_in(&self, bytes: &Range<u64>) -> Result<(), DiskError> {
        self.file.bring_in(bytes.start, bytes.end - bytes.start)
    }

    /// Finds the bytes from `offset` on: at most `max_bytes`, but at least one batch.
    ///
    /// # Arguments
    /// - `until`: batches that begin at or after this offset are not returned.
    ///
    /// # Errors
    /// There is no record from `offset` on, although the caller expects it here.
    pub fn read(&self, offset: Offset, until: Offset, max_bytes: u64) -> Result<LogRead, RemoteSegmentError> {
        let found = self.locate(offset)?.filter(|found| found.header.base_offset < until);
        let found = found.ok_or(RemoteSegmentError::Damaged)?;
        let (position, first_len) = (found.position, found.end() - found.position);
        let mut end = self.size.min(position + max_bytes.min(READ_MAX).max(first_len));
        // Look no further than the range: everything behind it may still have to be fetched.
        let entry = self.index.entry_below(relative(self.base, until).unwrap_or(0));
        let from = position_of(entry).max(position);
        if from < end {
            let is_behind = |found: &Found| found.position >= end || found.header.last_offset() >= until;
            end = end.min(self.first_batch(from, is_behind)?.map_or(self.size, |next| next.position));
        }
        let file = Arc::clone(&self.file).near(position, end - position);
        let file = file.ok_or(RemoteSegmentError::Far(position..end))?;
        Ok(LogRead {
            base: found.header.base_offset,
            range: FileRange { file, position, len: end - position },
            first_len,
        })
    }

    /// The offset after the last batch that begins before `position`, as precisely as the index knows it. `None` if
    /// that is the end of the segment.
    #[must_use]
    pub fn offset_behind(&self, position: u64) -> Option<Offset> {
        let at = self.index.offsets.partition_point(|entry| u64::from(entry.position) < position);
        self.index.offsets.get(at).map(|entry| self.base.plus(i64::from(entry.relative_offset)))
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
            let below = self.index.offset_before(timestamp).max(relative(self.base, from).unwrap_or(0));
            let is_wanted =
                |Found { header, .. }: &Found| header.max_timestamp >= timestamp && header.last_offset() >= from;
            let Some(found) = self.first_batch(position_of(self.index.entry_below(below)), is_wanted)? else {
                return Ok(None);
            };
            if let Some(record) = first_by_header(&found.header, timestamp, start) {
                return Ok(Some(record));
            }
            let mut bytes = vec![0; found.header.size()];
            read_exact(&*self.file, found.position, &mut bytes)?;
            match first_record(&bytes, found.header.base_offset, timestamp, start) {
                Ok(None) => from = found.header.next_offset(),
                Ok(record) => return Ok(record),
                Err(ReadError::Corrupt { .. } | _) => return Err(RemoteSegmentError::Damaged),
            }
        }
    }

    /// The first batch that has `offset` or a later one.
    fn locate(&self, offset: Offset) -> Result<Option<Found>, RemoteSegmentError> {
        let entry = self.index.entry_below(relative(self.base, offset).unwrap_or(0));
        self.first_batch(position_of(entry), |found| found.header.last_offset() >= offset)
    }

    /// The first batch from `position` on that is wanted.
    fn first_batch(
        &self,
        position: u64,
        is_wanted: impl Fn(&Found) -> bool,
    ) -> Result<Option<Found>, RemoteSegmentError> {
        let mut walk = Walk::headers(&*self.file, position, self.size);
        loop {
            match walk.step()? {
                Step::Batch(found) if is_wanted(&found) => return Ok(Some(found)),
                Step::Batch(_) => {}
                Step::End => return Ok(None),
                Step::Flaw(_) => return Err(RemoteSegmentError::Damaged),
            }
        }
    }
}

/// Where to begin a search: at the start of the segment if it has no such entry.
fn position_of(entry: Option<OffsetEntry>) -> u64 {
    entry.map_or(0, |entry| entry.position.into())
}
