//! Saves the index of the active segment: `milena.active-index`.
//!
//! That index does not survive the process. Without this file, a start after a kill would have to read all headers of
//! the segment, although everything below the recovery point is known to be intact. So new entries are regularly
//! appended here:
//!
//! ```text
//! a part:  CRC-32C u32 of what follows │ lineage 16 bytes │ base of the segment i64 │ entries so far u32, u32
//!                                      │ new entries u32, u32 │ layout u8 │ resumable u8
//!                                      │ those of `.index` │ those of `.timeindex`
//! ```
//!
//! - A part is written after its batches are synced, and is only synced itself if it has the
//!   [anchors](crate::scan::anchors) of a gap. An incomplete part and everything after it are ignored.
//! - Truncating the log or sealing the segment removes the file first. So its content is always correct.
//! - Earlier releases have shorter headers. Their parts fail the checksum here, as ours do there, which only slows
//!   down one recovery.
//!
//! [`crate::index`] describes the entries.

use std::path::Path;

use protocol::types::{Offset, Uuid};

use crate::{
    index::{
        OFFSET_ENTRY_SIZE, PageSource, PagedIndex, SegmentIndex, TIME_ENTRY_SIZE, read_offset_index, read_time_index,
    },
    scan::anchors::Layout,
};

/// The file's name in a partition's directory.
pub(crate) const FILE_NAME: &str = "milena.active-index";

/// The size of the header before a part's entries.
const HEADER_SIZE: usize = 4 + 16 + 8 + 4 * 4 + 2;

/// In the order of their numbers in the file.
const LAYOUTS: [Layout; 3] = [Layout::Unknown, Layout::Contiguous, Layout::Indexed];

/// The content of the file.
#[derive(Debug, Default)]
pub(crate) struct Saved {
    pub(crate) index: SegmentIndex,
    pub(crate) layout: Layout,
    /// See [`Segment::is_resumable`](crate::segment::Segment::is_resumable).
    pub(crate) is_resumable: bool,
}

/// How much of an index is in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Written {
    base: Offset,
    offsets: usize,
    times: usize,
    /// The file's size.
    bytes: u64,
}

impl Written {
    /// How many entries of the offset index of the segment at `base` are in the file.
    pub(crate) fn entries_of(self, base: Offset) -> usize {
        if self.base == base { self.offsets } else { 0 }
    }
}

/// Bytes to append to the file.
#[derive(Debug)]
pub(crate) struct Part {
    /// The position in the file; 0 replaces its content.
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
    /// What the file contains afterwards.
    pub(crate) written: Written,
}

/// A page of the index is corrupt or missing.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("a page of the index is unreadable")]
pub(crate) struct LostPage;

/// The part with the new entries since `written` for the segment at `base`; `None` if there are none, or if there is
/// no file descriptor to read them with.
pub(crate) fn next_part(
    lineage: Uuid,
    dir: &Path,
    base: Offset,
    index: &PagedIndex,
    is_resumable: bool,
    written: Option<Written>,
) -> Result<Option<Part>, LostPage> {
    let before = written.filter(|written| written.base == base);
    let (offsets, times, position) =
        before.map_or((0, 0, 0), |written| (written.offsets, written.times, written.bytes));
    if index.offsets.len() == offsets {
        return Ok(None);
    }
    let source = PageSource::new(dir, base);
    let new = index.entries_from(&source, offsets, times);
    match source.finish() {
        Ok(true) => {}
        Ok(false) => return Err(LostPage),
        Err(_) => return Ok(None),
    }
    let mut bytes = vec![0; 4];
    bytes.extend_from_slice(&lineage.0);
    bytes.extend_from_slice(&base.0.to_be_bytes());
    for count in [offsets, times, new.offsets.len(), new.times.len()] {
        bytes.extend_from_slice(&(count as u32).to_be_bytes());
    }
    let layout = LAYOUTS.iter().position(|layout| *layout == index.layout).expect("all are listed");
    bytes.extend([layout as u8, is_resumable.into()]);
    bytes.extend(new.offset_bytes());
    bytes.extend(new.time_bytes());
    let crc = crc32c::crc32c(&bytes[4..]);
    bytes[..4].copy_from_slice(&crc.to_be_bytes());
    let size = position + bytes.len() as u64;
    let written = Written { base, offsets: index.offsets.len(), times: index.times.len(), bytes: size };
    Ok(Some(Part { position, bytes, written }))
}

/// The saved index of the segment at `base`.
pub(crate) fn parse(mut bytes: &[u8], lineage: Uuid, base: Offset) -> Saved {
    let mut saved = Saved::default();
    while let Some(rest) = parse_part(bytes, lineage, base, &mut saved) {
        bytes = rest;
    }
    saved
}

/// Adds the entries of the first part, if they follow the previous ones, and returns the remaining bytes.
fn parse_part<'a>(bytes: &'a [u8], lineage: Uuid, base: Offset, saved: &mut Saved) -> Option<&'a [u8]> {
    let index = &mut saved.index;
    let header = bytes.get(..HEADER_SIZE)?;
    let count = |at: usize| u32::from_be_bytes(header[at..at + 4].try_into().expect("4 bytes")) as usize;
    let [offsets_before, times_before, offsets, times] = [28, 32, 36, 40].map(count);
    let times_at = HEADER_SIZE.checked_add(offsets.checked_mul(OFFSET_ENTRY_SIZE)?)?;
    let end = times_at.checked_add(times.checked_mul(TIME_ENTRY_SIZE)?)?;
    let part = bytes.get(..end)?;
    let is_next = part[..4] == crc32c::crc32c(&part[4..]).to_be_bytes()
        && part[4..20] == lineage.0
        && part[20..28] == base.0.to_be_bytes()
        && (offsets_before, times_before) == (index.offsets.len(), index.times.len());
    if !is_next {
        return None;
    }
    (saved.layout, saved.is_resumable) = (*LAYOUTS.get(usize::from(header[44]))?, header[45] == 1);
    index.offsets.extend(read_offset_index(&part[HEADER_SIZE..times_at])?);
    index.times.extend(read_time_index(&part[times_at..])?);
    Some(&bytes[end..])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use protocol::types::Timestamp;

    use super::*;
    use crate::index::{OffsetEntry, TimeEntry};

    const LINEAGE: Uuid = Uuid([3; 16]);
    const BASE: Offset = Offset(100);

    fn index(len: u32) -> SegmentIndex {
        let offsets = (1..=len).map(|i| OffsetEntry { relative_offset: i * 10, position: i * 1000 });
        let times = (1..=len / 2).map(|i| TimeEntry { timestamp: Timestamp(i.into()), relative_offset: i * 20 });
        SegmentIndex { offsets: offsets.collect(), times: times.collect() }
    }

    fn part_of(base: Offset, len: u32, written: Option<Written>) -> Option<Part> {
        next_part(LINEAGE, Path::new("/"), base, &PagedIndex::new(index(len), Layout::Contiguous), true, written)
            .unwrap()
    }

    fn parse(bytes: &[u8], lineage: Uuid, base: Offset, until: Offset) -> SegmentIndex {
        let mut index = super::parse(bytes, lineage, base).index;
        index.truncate(base, until);
        index
    }

    /// A file that was written in parts, which end at these numbers of entries.
    fn file(lens: &[u32]) -> Vec<u8> {
        let (mut bytes, mut written) = (Vec::new(), None);
        for &len in lens {
            let Some(part) = part_of(BASE, len, written) else { continue };
            assert_eq!(part.position, bytes.len() as u64);
            bytes.extend(part.bytes);
            written = Some(part.written);
        }
        bytes
    }

    #[test]
    fn the_index_is_there_as_far_as_it_was_written_and_wanted() {
        let bytes = file(&[3, 3, 8]);
        let parse = |until| parse(&bytes, LINEAGE, BASE, Offset(until));
        assert_eq!(parse(i64::MAX), index(8));
        assert_eq!(parse(151), index(5));
        assert_eq!(parse(150), index(4));
        assert_eq!(parse(100), index(0));
    }

    #[test]
    fn another_segment_begins_the_file_anew_and_its_parts_count_for_nobody_else() {
        let written = part_of(BASE, 3, None).unwrap().written;
        let part = part_of(Offset(500), 2, Some(written)).unwrap();
        assert_eq!(part.position, 0);
        assert_eq!(parse(&part.bytes, LINEAGE, BASE, Offset(i64::MAX)), index(0));
        assert_eq!(parse(&part.bytes, Uuid([4; 16]), Offset(500), Offset(i64::MAX)), index(0));
    }

    proptest! {
        #[test]
        fn a_damaged_part_is_dropped_with_all_behind_it(at: prop::sample::Index, bit in 0..8u8) {
            let mut bytes = file(&[2, 5, 6]);
            let ends = [file(&[2]).len(), file(&[2, 5]).len(), bytes.len()];
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            let whole = [0, 2, 5][ends.iter().position(|end| at < *end).unwrap()];
            prop_assert_eq!(parse(&bytes, LINEAGE, BASE, Offset(i64::MAX)), index(whole));
        }

        #[test]
        fn no_bytes_make_it_panic(bytes: Vec<u8>) {
            prop_assert_eq!(parse(&bytes, LINEAGE, BASE, Offset(i64::MAX)), index(0));
        }
    }
}
