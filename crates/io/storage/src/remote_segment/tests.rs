//! A copy that is larger than the cache of its store.

use std::{io::IoSlice, os::fd::BorrowedFd, path::Path};

use parking_lot::Mutex;
use protocol::{
    records::{BatchBuilder, BatchHeader, Compression},
    types::{LeaderEpoch, ProducerId},
};

use super::*;
use crate::{disk, index::TimeEntry};

const CHUNK: u64 = 1 << 20;
const BATCHES: u32 = 200;
/// The chunks of the whole file.
const CHUNKS: usize = 20;
/// The chunks in the cache.
const CACHED: usize = 5;

/// A file of which only the chunks are here that were fetched last.
#[derive(Debug)]
struct FarFile {
    bytes: Vec<u8>,
    fetched: Mutex<Vec<u64>>,
}

impl FarFile {
    fn has(&self, chunk: u64) -> bool {
        self.fetched.lock().iter().rev().take(CACHED).any(|here| *here == chunk)
    }

    fn downloads(&self) -> usize {
        self.fetched.lock().len()
    }
}

impl DiskFile for FarFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> disk::Result<usize> {
        let len = buffer.len() as u64;
        if self.near_len(position, len) < len {
            return Err(DiskError::far(self.path(), position..position + len));
        }
        buffer.copy_from_slice(&self.bytes[position as usize..][..len as usize]);
        Ok(buffer.len())
    }
    fn near_len(&self, position: u64, len: u64) -> u64 {
        let missing = (position / CHUNK..).find(|chunk| !self.has(*chunk)).unwrap();
        len.min((missing * CHUNK).saturating_sub(position))
    }
    fn near(self: Arc<Self>, position: u64, len: u64) -> Option<Arc<dyn DiskFile>> {
        if self.near_len(position, len) == len { Some(self) } else { None }
    }
    fn bring_in(&self, position: u64, len: u64) -> disk::Result<()> {
        let chunks = position / CHUNK..(position + len).div_ceil(CHUNK);
        let missing: Vec<_> = chunks.filter(|chunk| !self.has(*chunk)).collect();
        self.fetched.lock().extend(missing);
        assert!(self.downloads() < 10 * CHUNKS, "it downloads for ever");
        Ok(())
    }
    fn size(&self) -> disk::Result<u64> {
        Ok(self.bytes.len() as u64)
    }
    fn path(&self) -> &Path {
        Path::new("0.log")
    }
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
    fn write_at(&self, _: u64, _: &mut [IoSlice<'_>]) -> disk::Result<()> {
        unreachable!()
    }
    fn sync(&self) -> disk::Result<()> {
        unreachable!()
    }
    fn truncate(&self, _: u64) -> disk::Result<()> {
        unreachable!()
    }
    fn allocate(&self, _: u64) -> disk::Result<()> {
        unreachable!()
    }
}

/// A copy with one record in each batch. The first has the timestamp 1000, the last 2000, and the others their offsets.
fn open(has_offsets: bool, has_times: bool) -> (RemoteSegment, Arc<FarFile>) {
    let (mut bytes, mut index, value) = (Vec::new(), SegmentIndex::default(), vec![0; 100 << 10]);
    let time = |timestamp, relative_offset| TimeEntry { timestamp: Timestamp(timestamp), relative_offset };
    index.times = vec![time(1000, 0), time(2000, BATCHES - 1)];
    for relative_offset in 0..BATCHES {
        if relative_offset > 0 {
            index.offsets.push(OffsetEntry { relative_offset, position: bytes.len() as u32 });
        }
        let entry = index.times.iter().find(|entry| entry.relative_offset == relative_offset);
        let mut batch = BatchBuilder::new(Compression::NONE).base_offset(Offset(relative_offset.into()));
        batch.append(entry.map_or(Timestamp(relative_offset.into()), |entry| entry.timestamp), None, Some(&value), &[]);
        bytes.extend(batch.build());
    }
    let file = Arc::new(FarFile { bytes, fetched: Mutex::default() });
    let or_damaged = |is_whole, bytes| if is_whole { bytes } else { vec![1] };
    let (offsets, times) = (or_damaged(has_offsets, index.offset_bytes()), or_damaged(has_times, index.time_bytes()));
    let listing = listing(BATCHES.into(), file.bytes.len(), &[]);
    (RemoteSegment::open(listing, Arc::<FarFile>::clone(&file), &offsets, &times, Some(&[])).unwrap(), file)
}

fn listing(end: i64, size: usize, epochs: &[(LeaderEpoch, Offset)]) -> Listing {
    Listing { offsets: Offset(0)..Offset(end), size: size as u64, epochs: epochs.to_vec() }
}

/// Asks again after each download, as the node does.
fn finish<T>(copy: &RemoteSegment, ask: impl Fn() -> Result<T, RemoteSegmentError>) -> T {
    loop {
        match ask() {
            Err(RemoteSegmentError::Far(bytes)) => copy.bring_in(&bytes).unwrap(),
            answer => return answer.unwrap(),
        }
    }
}

fn read(copy: &RemoteSegment, offset: i64, until: i64, max_bytes: u64) -> LogRead {
    let read = finish(copy, || copy.read(Offset(offset), Offset(until), max_bytes));
    assert_eq!(read.base, Offset(offset));
    read
}

#[test]
fn a_search_by_time_passes_more_records_than_the_cache_holds() {
    for (has_offsets, has_times) in [(true, true), (true, false), (false, true)] {
        let (copy, file) = open(has_offsets, has_times);
        let search = |timestamp, start| {
            let found = finish(&copy, || copy.offset_for_timestamp(Timestamp(timestamp), Offset(start)));
            found.map(|found| found.offset.0)
        };
        assert_eq!(search(1500, 0), Some(199));
        assert!(file.downloads() <= CHUNKS + 1, "{}", file.downloads());
        // What the first search has passed may be what others look for.
        let found = [search(500, 0), search(77, 1), search(77, 150), search(2001, 0)];
        assert_eq!(found, [Some(0), Some(77), Some(150), None]);
    }
}

#[test]
fn a_copy_without_an_offset_index_is_downloaded_once_to_find_its_records() {
    let (copy, file) = open(false, true);
    (150..200).for_each(|offset| drop(read(&copy, offset, 200, 1)));
    assert!(file.downloads() <= CHUNKS + CACHED, "{}", file.downloads());
    (0..150).rev().step_by(7).for_each(|offset| drop(read(&copy, offset, 200, 1)));
}

#[test]
fn a_damaged_time_index_does_not_slow_down_reads() {
    let (copy, file) = open(true, false);
    read(&copy, 199, 200, 1);
    assert_eq!(file.downloads(), 1);
}

#[test]
fn a_consumer_that_asks_for_more_than_the_cache_holds_gets_what_is_here() {
    for has_offsets in [true, false] {
        let ((copy, file), mut offset) = (open(has_offsets, true), 0);
        while offset < 190 {
            let LogRead { range, first_batch_size: first_len, .. } = read(&copy, offset, 190, 16 << 20);
            assert!(range.len >= first_len && range.read().is_ok());
            offset += (range.len / first_len) as i64;
        }
        assert_eq!(offset, 190);
        assert!(file.downloads() <= CHUNKS, "{}", file.downloads());
    }
}

fn reference<'a>(end: i64, epochs: &'a [(LeaderEpoch, Offset)], aborted: &'a [AbortedTxn]) -> Reference<'a> {
    Reference { log_start: Offset(0), shared: Offset(0)..Offset(end), epochs, aborted, header_from: &|_| None }
}

#[test]
fn a_verification_continues_where_it_stopped_and_downloads_each_chunk_once() {
    let ((copy, file), mut cursor) = (open(true, true), VerifyCursor::default());
    let steps = [(); 3].map(|()| copy.verify(&reference(BATCHES.into(), &[], &[]), &mut cursor, 8 << 20).unwrap());
    assert_eq!(steps, [Verification::Unfinished, Verification::Unfinished, Verification::Intact]);
    assert_eq!(file.downloads(), CHUNKS);
}

#[test]
fn a_flipped_bit_in_any_file_is_detected_or_changes_nothing_for_readers() {
    let (mut log, mut index) = (Vec::new(), SegmentIndex::default());
    for offset in 0..4 {
        index
            .offsets
            .extend((offset > 0).then_some(OffsetEntry { relative_offset: offset, position: log.len() as u32 }));
        index
            .times
            .push(crate::index::TimeEntry { timestamp: Timestamp(i64::from(offset) * 10), relative_offset: offset });
        let batch = BatchBuilder::new(Compression::NONE).base_offset(Offset(offset.into()));
        let mut batch = batch.leader_epoch(LeaderEpoch(3));
        batch.append(Timestamp(i64::from(offset) * 10), None, Some(b"value"), &[]);
        log.extend(batch.build());
    }
    let epochs = [(LeaderEpoch(3), Offset(0))];
    let aborted = [(7, 0, 2, 1), (8, 1, 3, 4)].map(|(producer, first, last, stable)| AbortedTxn {
        producer_id: ProducerId(producer),
        first_offset: Offset(first),
        last_offset: Offset(last),
        last_stable_offset: Offset(stable),
    });
    let served_if_verified = |[log, offsets, times, transactions]: [Vec<u8>; 4]| {
        let listing = listing(4, log.len(), &[]);
        let file = Arc::new(FarFile { bytes: log, fetched: Mutex::default() });
        let copy = RemoteSegment::open(listing, file, &offsets, &times, Some(&transactions)).unwrap();
        let aborted_here = copy.aborted()?;
        let verified = copy.verify(&reference(4, &epochs, &aborted), &mut VerifyCursor::default(), u64::MAX).unwrap();
        (verified == Verification::Intact).then(|| {
            let records = [0, 1, 2, 3].map(|offset| read(&copy, offset, 4, 1).range.read().unwrap());
            let found = [0, 10, 20, 30].map(|at| copy.offset_for_timestamp(Timestamp(at), Offset(0)).unwrap());
            let listed = aborted_here.iter().map(|entry| (entry.producer_id, entry.first_offset, entry.last_offset));
            (records, found, listed.collect::<Vec<_>>(), aborted_here[0].last_stable_offset <= Offset(1))
        })
    };
    let files = [log, index.offset_bytes(), index.time_bytes(), txn_index::to_bytes(&aborted)];
    let expected = served_if_verified(files.clone()).expect("it is intact");
    for (file, bit) in (0..4).flat_map(|file| (0..files[file].len() * 8).map(move |bit| (file, bit))) {
        let mut flipped = files.clone();
        flipped[file][bit / 8] ^= 1 << (bit % 8);
        assert!(served_if_verified(flipped).is_none_or(|served| served == expected), "bit {bit} of file {file}");
    }
}

/// A segment whose batches have one record each, at these offsets.
fn batches(offsets: impl IntoIterator<Item = i64>, value: &[u8]) -> Vec<u8> {
    let batch = |offset| {
        let mut batch = BatchBuilder::new(Compression::NONE).base_offset(Offset(offset));
        batch.append(Timestamp(offset), None, Some(value), &[]);
        batch.build()
    };
    offsets.into_iter().flat_map(batch).collect()
}

#[test]
fn a_batch_that_has_moved_into_a_gap_is_detected() {
    let local = [1, 4, 6].map(|offset| batches([offset], b"value"));
    let headers = local.each_ref().map(|bytes| BatchHeader::read(bytes).unwrap());
    let header_from = &|offset| headers.into_iter().find(|header| header.last_offset() >= offset);
    let verify = |bytes: Vec<u8>| {
        let listing = listing(9, bytes.len(), &[]);
        let file = Arc::new(FarFile { bytes, fetched: Mutex::default() });
        let copy = RemoteSegment::open(listing, file, &[], &[], Some(&[])).unwrap();
        copy.verify(&Reference { header_from, ..reference(9, &[], &[]) }, &mut VerifyCursor::default(), u64::MAX)
    };
    for (at, base) in (0..3).flat_map(|at| (0..9).map(move |base| (at, base))) {
        let mut remote = local.clone();
        remote[at][7] = base;
        let is_intact = verify(remote.concat()).unwrap() == Verification::Intact;
        assert_eq!(is_intact, remote == local, "batch {at} at offset {base}");
    }
    // Another replica may have compacted further.
    assert_eq!(verify(batches([1, 6], b"value")).unwrap(), Verification::Intact);
}

/// What a broker gets at each offset: it surveys the segment when a read asks for that.
fn read_each(bytes: Vec<u8>, listing: &Listing) -> Vec<Result<Vec<u8>, String>> {
    let file = Arc::new(FarFile { bytes, fetched: Mutex::new(vec![0]) });
    let read = |offset| {
        let mut copy = RemoteSegment::open(listing.clone(), Arc::<FarFile>::clone(&file), &[], &[], None).unwrap();
        let read = |copy: &RemoteSegment| copy.read(Offset(offset), listing.offsets.end, u64::MAX);
        if matches!(read(&copy), Err(RemoteSegmentError::Damaged)) {
            copy.survey().unwrap();
        }
        read(&copy).map(|read| read.range.read().unwrap()).map_err(|error| error.to_string())
    };
    (0..listing.offsets.end.0).map(read).collect()
}

#[test]
fn a_flipped_bit_costs_exactly_its_batch() {
    let intact = batches(0..4, b"value");
    let epochs = [(Found::read(0, &intact).unwrap().header.partition_leader_epoch, Offset(0))];
    let (listing, size) = (listing(4, intact.len(), &epochs), intact.len() / 4);
    for bit in 0..intact.len() * 8 {
        let (mut flipped, corrupt) = (intact.clone(), bit / 8 / size);
        flipped[bit / 8] ^= 1 << (bit % 8);
        let expected = (0..4).map(|at| match at == corrupt {
            true => Err(format!("the remote segment is corrupt at offsets {at} to {at}")),
            false => Ok(intact[at * size..if at < corrupt { corrupt * size } else { intact.len() }].to_vec()),
        });
        assert_eq!(read_each(flipped, &listing), expected.collect::<Vec<_>>(), "bit {bit}");
    }
}

#[test]
fn the_gaps_of_a_compacted_log_are_not_corruption() {
    let bytes = batches([1, 3, 4], b"value");
    let read = read_each(bytes.clone(), &listing(6, bytes.len(), &[]));
    let first = read.iter().map(|read| read.as_ref().map(|bytes| Found::read(0, bytes).unwrap().header.base_offset.0));
    let exhausted = RemoteSegmentError::Exhausted.to_string();
    assert_eq!(first.collect::<Vec<_>>(), [Ok(1), Ok(1), Ok(3), Ok(3), Ok(4), Err(&exhausted)]);
}

#[test]
fn batches_in_the_value_of_a_corrupt_batch_are_not_served() {
    let mut bytes = [batches([0], &batches(0..2, b"inner")), batches(1..3, b"outer")].concat();
    bytes[16] = 9;
    let read = read_each(bytes.clone(), &listing(3, bytes.len(), &[]));
    assert!(read[0].is_err());
    assert_eq!(read[1], Ok(batches(1..3, b"outer")));
}
