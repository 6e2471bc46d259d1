//! The two indexes of a segment: the position of an offset, and the offset of a timestamp.
//!
//! Both are sparse. There is one entry per `index.interval.bytes` of log. It is added when a batch is appended after
//! enough bytes. A search ends by reading batch headers, and a missing or corrupt file is rebuilt from the log. The
//! offset index also has an entry on both sides of each offset gap, to [verify](crate::scan::anchors) base offsets.
//!
//! ```text
//! .index       relative offset u32 │ position u32      of a batch's LAST offset, and where the batch begins
//! .timeindex   timestamp i64 │ relative offset u32     the largest timestamp so far, and the last offset of its batch
//! ```
//!
//! Numbers are big-endian, and offsets are relative to the base offset of the segment. Apache Kafka preallocates the
//! index files of the active segment with zeros, and truncates them when it closes the segment. Milena writes the files
//! only when it closes the segment, and searches them a page at a time (`paged.rs`).
//!
//! Source: Kafka `OffsetIndex`, `TimeIndex`.

use protocol::types::{Offset, Timestamp};

use crate::names::Kind;

mod page_store;
mod paged;

pub(crate) use page_store::PageStore;
pub(crate) use paged::{PageSource, PagedIndex};

/// Size of an entry of `.index` in bytes.
pub const OFFSET_ENTRY_SIZE: usize = 8;
/// Size of an entry of `.timeindex` in bytes.
pub const TIME_ENTRY_SIZE: usize = 12;

/// An entry of `.index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetEntry {
    /// The last offset of a batch, relative to the segment.
    pub relative_offset: u32,
    /// The position of that batch in the file.
    pub position: u32,
}

/// An entry of `.timeindex`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeEntry {
    /// The largest timestamp of the segment so far.
    pub timestamp: Timestamp,
    /// The last offset of the batch with that timestamp, relative to the segment.
    pub relative_offset: u32,
}

/// An entry of either index.
pub(crate) trait Entry: Copy + PartialEq {
    const SIZE: usize;
    const KIND: Kind;

    /// Decodes [`SIZE`](Self::SIZE) bytes.
    fn read(bytes: &[u8]) -> Self;

    fn write(&self, bytes: &mut Vec<u8>);
}

impl Entry for OffsetEntry {
    const SIZE: usize = OFFSET_ENTRY_SIZE;
    const KIND: Kind = Kind::Index;

    fn read(bytes: &[u8]) -> Self {
        let number = u64::from_be_bytes(bytes.try_into().expect("8 bytes"));
        Self { relative_offset: (number >> 32) as u32, position: number as u32 }
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.relative_offset.to_be_bytes());
        bytes.extend_from_slice(&self.position.to_be_bytes());
    }
}

impl Entry for TimeEntry {
    const SIZE: usize = TIME_ENTRY_SIZE;
    const KIND: Kind = Kind::TimeIndex;

    fn read(bytes: &[u8]) -> Self {
        let (timestamp, offset) = bytes.split_at(8);
        Self {
            timestamp: Timestamp(i64::from_be_bytes(timestamp.try_into().expect("8 bytes"))),
            relative_offset: u32::from_be_bytes(offset.try_into().expect("4 bytes")),
        }
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.timestamp.0.to_be_bytes());
        bytes.extend_from_slice(&self.relative_offset.to_be_bytes());
    }
}

fn encode<E: Entry>(entries: &[E]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * E::SIZE);
    entries.iter().for_each(|entry| entry.write(&mut bytes));
    bytes
}

fn decode<E: Entry>(bytes: &[u8]) -> Option<Vec<E>> {
    bytes.len().is_multiple_of(E::SIZE).then(|| bytes.chunks_exact(E::SIZE).map(E::read).collect())
}

/// Both indexes of one segment, entirely in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndex {
    /// The entries of `.index`. Both numbers increase strictly.
    pub offsets: Vec<OffsetEntry>,
    /// The entries of `.timeindex`. Timestamps increase strictly, and offsets never decrease.
    pub times: Vec<TimeEntry>,
}

impl SegmentIndex {
    /// Where to start a search for `relative_offset`: the batch of this entry ends at or before it. `None` means the
    /// start of the segment.
    pub(crate) fn entry_below(&self, relative_offset: u32) -> Option<OffsetEntry> {
        let after = self.offsets.partition_point(|entry| entry.relative_offset <= relative_offset);
        after.checked_sub(1).map(|last| self.offsets[last])
    }

    /// The relative offset at which to start a search for the first record with `timestamp` or later. All batches that
    /// end before it are older.
    pub(crate) fn offset_before(&self, timestamp: Timestamp) -> u32 {
        let after = self.times.partition_point(|entry| entry.timestamp < timestamp);
        after.checked_sub(1).map_or(0, |last| self.times[last].relative_offset)
    }

    /// Keeps the entries up to the last indexed batch that ends below `end`.
    pub(crate) fn truncate(&mut self, base: Offset, end: Offset) {
        self.offsets.retain(|entry| base.plus(i64::from(entry.relative_offset)) < end);
        let last = self.offsets.last().map(|last| last.relative_offset);
        self.times.retain(|entry| last.is_some_and(|last| entry.relative_offset <= last));
    }

    /// The bytes of the `.index` file.
    #[must_use]
    pub fn offset_bytes(&self) -> Vec<u8> {
        encode(&self.offsets)
    }

    /// The bytes of the `.timeindex` file.
    #[must_use]
    pub fn time_bytes(&self) -> Vec<u8> {
        encode(&self.times)
    }

    /// The index in the two files, if it fits a segment of `size` bytes.
    #[must_use]
    pub fn from_bytes(offset_bytes: &[u8], time_bytes: &[u8], size: u64) -> Option<Self> {
        let index = Self { offsets: read_offset_index(offset_bytes)?, times: read_time_index(time_bytes)? };
        let rises = |entries: &[OffsetEntry]| {
            entries
                .windows(2)
                .all(|pair| pair[0].relative_offset < pair[1].relative_offset && pair[0].position < pair[1].position)
        };
        let times_rise = |entries: &[TimeEntry]| {
            entries
                .windows(2)
                .all(|pair| pair[0].timestamp < pair[1].timestamp && pair[0].relative_offset <= pair[1].relative_offset)
        };
        let in_range = |relative_offset: u32| relative_offset <= i32::MAX as u32;
        let offsets_in_range = index.offsets.last().is_none_or(|last| in_range(last.relative_offset))
            && index.times.last().is_none_or(|last| in_range(last.relative_offset));
        let fits = index.offsets.last().is_none_or(|last| u64::from(last.position) < size);
        (fits && offsets_in_range && rises(&index.offsets) && times_rise(&index.times)).then_some(index)
    }
}

/// The entries of an `.index` file, including zeros from preallocation; `None` if its size is not a whole number of
/// entries.
#[must_use]
pub fn read_offset_index(bytes: &[u8]) -> Option<Vec<OffsetEntry>> {
    decode(bytes)
}

/// The entries of a `.timeindex` file, including zeros from preallocation; `None` if its size is not a whole number of
/// entries.
#[must_use]
pub fn read_time_index(bytes: &[u8]) -> Option<Vec<TimeEntry>> {
    decode(bytes)
}

/// The difference between `offset` and `base`, if it fits in an index.
pub(crate) fn relative(base: Offset, offset: Offset) -> Option<u32> {
    let distance = offset.0.checked_sub(base.0)?;
    (0..=i64::from(i32::MAX)).contains(&distance).then_some(distance as u32)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_search_starts_at_the_last_entry_that_is_not_too_far() {
        let entry = |relative_offset, position| OffsetEntry { relative_offset, position };
        let index = SegmentIndex { offsets: vec![entry(5, 100), entry(9, 200)], times: vec![] };
        let found = [0, 4, 5, 8, 9, 100].map(|offset| index.entry_below(offset).map_or(0, |entry| entry.position));
        assert_eq!(found, [0, 0, 100, 100, 200, 200]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_an_index_or_are_refused(offsets: Vec<u8>, times: Vec<u8>, size: u32) {
            if let Some(index) = SegmentIndex::from_bytes(&offsets, &times, u64::from(size)) {
                prop_assert_eq!(index.offset_bytes(), offsets);
                prop_assert_eq!(index.time_bytes(), times);
            }
        }
    }
}
