//! The common parts of the compaction tests: how to clean, and a model of the expected log.
//!
//! The model requires that the last committed record of each key exists, and that every record is as it was written.

mod basis;
mod interrupted;
mod random;
mod rules;

use protocol::{
    records::ControlRecordType,
    sorted::{SortedMap, SortedSet},
    stored::control::EndTxnMarker,
};

use super::*;
use crate::{CleanJob, CleanLimits, Cleaned, compaction::offset_map::ENTRY_SIZE, producer_state::BATCHES_MAX};

/// How long tombstones are kept.
const TOMBSTONE_MS: i64 = 1000;

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 900,
        index_interval_bytes: 150,
        compact: true,
        delete_old_segments: false,
        delete_retention_ms: TOMBSTONE_MS,
        min_cleanable_ratio: 0.0,
        ..LogConfig::default()
    }
}

/// Limits with room for this many keys.
fn limits(keys: usize) -> CleanLimits {
    CleanLimits { map_bytes_max: (keys + 1) * ENTRY_SIZE, load_factor: 0.99, io_bytes: 1, secret: [1, 2] }
}

/// Cleans as the broker does. Calls `between` while a group waits to be installed, and again before its files have
/// their final names.
pub(super) fn clean_with(
    log: &mut Log,
    at: Timestamp,
    limits: CleanLimits,
    between: impl FnMut(&mut Log),
) -> Result<Option<Cleaned>, String> {
    let job = log.clean_job(at, log.end(), limits).map_err(|error| error.to_string())?;
    job.map_or(Ok(None), |job| run(log, job, between))
}

fn run(log: &mut Log, mut job: CleanJob, mut between: impl FnMut(&mut Log)) -> Result<Option<Cleaned>, String> {
    job.prepare(&mut |_| true).map_err(|error| error.to_string())?;
    while let Some(group) = job.next_group(&mut |_| true).map_err(|error| error.to_string())? {
        between(log);
        match log.install(group) {
            Installed::Swap(swap) => {
                between(log);
                let mut retired = None;
                let result = swap.run().map(|found| retired = found);
                log.swapped(&swap, result).map_err(|error| error.to_string())?;
                if let Some(retired) = retired {
                    retired.remove().map_err(|error| error.to_string())?;
                }
            }
            Installed::Stale(group) => {
                group.discard();
                return Ok(None);
            }
        }
    }
    Ok(Some(log.clean_done(job)))
}

fn clean(log: &mut Log, at: Timestamp) -> Cleaned {
    sync(log, SyncScope::Records);
    clean_with(log, at, limits(1000), |_| ()).unwrap().expect("there is something to clean")
}

#[derive(Clone, Debug, PartialEq)]
struct Rec {
    offset: i64,
    key: u8,
    /// `None` for a tombstone.
    value: Option<u32>,
}

/// An appended batch.
#[derive(Clone, Debug, PartialEq)]
struct Entry {
    base: i64,
    next: i64,
    producer: Option<i64>,
    sequence: i32,
    is_transactional: bool,
    /// For a marker, whether it commits.
    marker: Option<bool>,
    records: Vec<Rec>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Committed,
    Aborted,
    Open,
}

#[derive(Default)]
struct Model {
    entries: Vec<Entry>,
    /// Batches whose write failed, so they may or may not be there.
    attempted: Vec<Entry>,
    durable: i64,
    counter: u32,
    was_cut: bool,
    /// The end of the last complete cleaning.
    clean_to: i64,
}

impl Model {
    fn end(&self) -> i64 {
        self.entries.last().map_or(0, |last| last.next)
    }

    fn all(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter().chain(&self.attempted)
    }

    /// Each record with the outcome of its transaction.
    fn fates(&self) -> Vec<(Rec, Fate)> {
        let fate = |at: usize, entry: &Entry| {
            let mut markers = self.entries[at..].iter().filter(|other| other.producer == entry.producer);
            match markers.find_map(|other| other.marker) {
                _ if !entry.is_transactional => Fate::Committed,
                Some(true) => Fate::Committed,
                Some(false) => Fate::Aborted,
                None => Fate::Open,
            }
        };
        let entries = self.entries.iter().enumerate().filter(|(_, entry)| entry.marker.is_none());
        entries
            .flat_map(|(at, entry)| {
                let fate = fate(at, entry);
                entry.records.iter().map(move |record| (record.clone(), fate))
            })
            .collect()
    }

    fn has_open(&self, producer: i64) -> bool {
        let mine = self.all().rev().find(|entry| entry.producer == Some(producer));
        mine.is_some_and(|last| last.is_transactional && last.marker.is_none())
    }

    /// The next batch: without a producer, of an idempotent producer (1) or of a transactional one (2, 3).
    fn next_batch(
        &mut self,
        start: i64,
        producer: u8,
        keys: &[(u8, bool)],
        codec: CompressionType,
    ) -> (Vec<u8>, Entry) {
        let base = self.all().next_back().map_or(0, |last| last.next).max(start);
        let id = (producer > 0).then_some(i64::from(producer));
        let last = self.all().rev().find(|entry| entry.producer == id && entry.marker.is_none());
        let sequence = last.map_or(0, |last| last.sequence + (last.next - last.base) as i32);
        let mut builder = BatchBuilder::new(Compression::of(codec)).leader_epoch(EPOCH);
        if let Some(id) = id {
            builder = builder.producer(ProducerId(id), ProducerEpoch(0), sequence);
        }
        let is_transactional = producer > 1;
        if is_transactional {
            builder = builder.transactional();
        }
        let mut records = Vec::new();
        for (i, &(key, is_tombstone)) in keys.iter().enumerate() {
            self.counter += 1;
            let value = (!is_tombstone).then_some(self.counter);
            let text = value.map(|value| format!("{value:060}"));
            builder.append(NOW, Some(&[key]), text.as_deref().map(str::as_bytes), &[]);
            records.push(Rec { offset: base + i as i64, key, value });
        }
        let next = base + keys.len() as i64;
        (builder.build(), Entry { base, next, producer: id, sequence, is_transactional, marker: None, records })
    }

    fn marker(&self, producer: i64, commit: bool) -> (Vec<u8>, Entry) {
        let base = self.end();
        let kind = if commit { ControlRecordType::Commit } else { ControlRecordType::Abort };
        let mut value = protocol::codec::Writer::over(vec![0, 0]);
        protocol::codec::encode(&EndTxnMarker::default(), &mut value, 0).unwrap();
        let builder = BatchBuilder::new(Compression::NONE).producer(ProducerId(producer), ProducerEpoch(0), -1);
        let mut builder = builder.transactional().control();
        builder.append_control(NOW, kind, &value.into_bytes());
        let (next, marker) = (base + 1, Some(commit));
        let records = Vec::new();
        let producer = Some(producer);
        (builder.build(), Entry { base, next, producer, sequence: -1, is_transactional: true, marker, records })
    }

    fn check_reopened(&mut self, log: &Log, kept: i64) {
        let end = log.end().0;
        assert!(end >= kept, "the log ends at {end}, {kept} was safe");
        let mut attempted = std::mem::take(&mut self.attempted);
        self.entries.append(&mut attempted);
        self.entries.retain(|entry| entry.next <= end);
        self.durable = self.durable.min(end);
        self.check(log);
    }

    fn check(&self, log: &Log) {
        assert_eq!(log.end().0, self.end());
        let found = records_of(log);
        let fates: SortedMap<i64, (Rec, Fate)> =
            self.fates().into_iter().map(|(record, fate)| (record.offset, (record, fate))).collect();
        assert!(found.is_sorted_by(|a, b| a.offset < b.offset), "the order is kept: {found:?}");
        for record in &found {
            assert_eq!(Some(record), fates.get(&record.offset).map(|(known, _)| known), "as it was written");
        }
        let there: SortedSet<i64> = found.iter().map(|record| record.offset).collect();
        for (record, fate) in fates.values() {
            let is_there = there.contains(&record.offset);
            match fate {
                Fate::Open => assert!(is_there, "a record of an open transaction is gone: {record:?}"),
                Fate::Aborted => {
                    assert!(!is_there || self.is_listed(log, record.offset), "nobody says it was aborted: {record:?}");
                }
                Fate::Committed => {}
            }
        }
        let committed = |records: &mut dyn Iterator<Item = &Rec>| -> SortedMap<u8, Option<u32>> {
            let is_committed = |record: &&Rec| fates[&record.offset].1 == Fate::Committed;
            let mut last: SortedMap<_, _> =
                records.filter(is_committed).map(|record| (record.key, record.value)).collect();
            last.retain(|_, value| value.is_some());
            last
        };
        let expected = committed(&mut fates.values().map(|(record, _)| record));
        assert_eq!(committed(&mut found.iter()), expected, "of each key the last value is there");
        let mut keys = SortedSet::new();
        for record in found.iter().filter(|record| record.offset < self.clean_to) {
            assert!(keys.insert(record.key), "below {} there are two of a key: {record:?}", self.clean_to);
        }
        self.check_producers(log);
    }

    fn is_listed(&self, log: &Log, offset: i64) -> bool {
        let (_, listed) = log.read_committed(Offset(offset), 1, log.end(), true).unwrap().unwrap();
        listed.iter().any(|entry| (entry.first_offset..entry.last_offset).contains(&Offset(offset)))
    }

    fn check_producers(&self, log: &Log) {
        for producer in 1..=3 {
            let mine = self.entries.iter().rev().filter(|entry| entry.producer == Some(producer));
            let batches = mine.filter(|entry| entry.marker.is_none()).take(BATCHES_MAX);
            let expected: Vec<_> = batches.map(|entry| (entry.sequence, entry.base)).collect();
            let known = log.producers().producers().get(&ProducerId(producer));
            let found: Vec<_> = known.map_or(Vec::new(), |known| {
                known.batches().iter().rev().map(|batch| (batch.first_sequence(), batch.first_offset().0)).collect()
            });
            // A log that was truncated, or opened without our own file, knows only the last batch.
            let count = if self.was_cut { 1 } else { BATCHES_MAX };
            let first = |list: &[(i32, i64)]| list[..list.len().min(count)].to_vec();
            assert_eq!(first(&found), first(&expected), "of producer {producer}");
        }
    }
}

/// The records that a reader of the whole log gets.
fn records_of(log: &Log) -> Vec<Rec> {
    let (mut records, mut offset) = (Vec::new(), log.start());
    while let Some(read) = log.read(offset, 300, log.end(), true).unwrap() {
        let bytes = read.range.read().unwrap();
        let mut rest = &bytes[..];
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            assert!(batch.crc_is_valid() && batch.base_offset >= log.segment_bases().next().unwrap());
            if !batch.attributes.is_control() {
                let body = batch.decompress(1 << 20).unwrap();
                for record in batch.records(&body).map(Result::unwrap).filter(|record| record.offset >= log.start()) {
                    assert_eq!(record.timestamp, NOW);
                    let value = record.value.map(|value| str::from_utf8(value).unwrap().parse().unwrap());
                    let key = record.key.unwrap()[0];
                    records.push(Rec { offset: record.offset.0, key, value });
                }
            }
            assert!(batch.next_offset() > offset, "a reader gets on");
            (offset, rest) = (batch.next_offset(), behind);
        }
    }
    records
}

fn append_all(log: &mut Log, model: &mut Model, bytes: &[u8], entry: Entry) -> bool {
    model.attempted.push(entry);
    let outcome = append(log, bytes);
    if let Ok(appended) = &outcome {
        let entry = model.attempted.pop().unwrap();
        assert_eq!(appended.offsets, Offset(entry.base)..Offset(entry.next));
        model.entries.push(entry);
    }
    outcome.is_ok()
}

fn append_model(log: &mut Log, model: &mut Model, producer: u8, keys: &[(u8, bool)]) {
    let (bytes, entry) = model.next_batch(0, producer, keys, CompressionType::None);
    assert!(append_all(log, model, &bytes, entry));
}

/// A batch of records with these keys and values.
fn keyed(records: &[(&str, Option<&str>)]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::NONE);
    for (key, value) in records {
        builder.append(NOW, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    }
    builder.build()
}

/// Offset, key and value of all records.
fn contents(log: &Log) -> Vec<(i64, u8, Option<u32>)> {
    records_of(log).into_iter().map(|record| (record.offset, record.key, record.value)).collect()
}

/// Starts a new segment.
fn roll(log: &mut Log) {
    let end = log.end();
    super::super::Log::roll(log, end, NOW).unwrap();
}
