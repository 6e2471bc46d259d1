//! Compares the current rows with a plain map, wherever a table ends and the log begins.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use datafusion::arrow::{
    array::{AsArray as _, RecordBatch},
    datatypes::Int64Type,
};
use proptest::{prelude::*, test_runner::RngSeed};
use protocol::records::Header;

use super::{
    map::{Hashes, Map},
    superseded::{ChangedKeys, KeyHash, LastRows, Overlap, Place, StoredKeys, Superseded, key_text},
};
use crate::rows::{
    Rows,
    change::{Classifier, Mode},
    decode::{Decoder, Record},
    layout::Meta,
};

/// A value, and what it means in each mode: `u`psert, `d`elete, `t`runcate or `s`kip.
const VALUES: [(Option<&str>, char, char); 9] = [
    (Some(r#"{"op":"c","after":{"n":1}}"#), 'u', 'u'),
    (Some(r#"{"op":"u","after":{"n":2}}"#), 'u', 'u'),
    (Some(r#"{"op":"d","after":null}"#), 'u', 'd'),
    (Some(r#"{"op":"m"}"#), 'u', 's'),
    (Some("{}"), 'u', 's'),
    (Some("{damaged"), 'u', 'u'),
    (Some("null"), 'd', 'd'),
    (None, 'd', 'd'),
    (Some(r#"{"op":"t"}"#), 'u', 't'),
];

const KEYS: [Option<&[u8]>; 8] =
    [None, Some(b""), Some(b"a"), Some(b"b"), Some(b"c"), Some(br#"{"id":1}"#), Some(b"\xff"), Some(b"\0\0\0\0\x07")];

#[derive(Clone, Copy, Debug)]
struct Event {
    key: usize,
    value: usize,
}

fn record(events: &[Event], offset: usize) -> Record<'static, std::iter::Empty<Header<'static>>> {
    let (key, value) = (KEYS[events[offset].key], VALUES[events[offset].value].0.map(str::as_bytes));
    Record { partition: 0, offset: offset as i64, timestamp: -1, key, value, headers: std::iter::empty() }
}

/// The offsets of the current rows.
fn model(mode: Mode, events: &[Event]) -> Vec<i64> {
    let mut rows = BTreeMap::new();
    for (offset, event) in (0..).zip(events) {
        let (_, upsert, debezium) = VALUES[event.value];
        match (if mode == Mode::Upsert { upsert } else { debezium }, KEYS[event.key]) {
            ('u', Some(key)) => _ = rows.insert(key, offset),
            ('d', Some(key)) => _ = rows.remove(key),
            ('t', _) => rows.clear(),
            _ => {}
        }
    }
    let mut offsets = rows.into_values().collect::<Vec<_>>();
    offsets.sort_unstable();
    offsets
}

/// The files of an append table, newest first: merges do not keep the order.
fn append_table(mode: Mode, events: &[Event], file_rows: usize) -> Vec<RecordBatch> {
    let layout = Arc::new(LastRows::columns(mode, 0).0);
    let projection = (0..layout.schema().fields().len()).collect::<Vec<_>>();
    let (mut rows, offsets) = (Rows::new(layout, &projection).unwrap(), (0..events.len()).collect::<Vec<_>>());
    let file = |offsets: &[usize]| {
        for offset in offsets {
            rows.push(&record(events, *offset), &mut Decoder::default());
        }
        rows.finish().unwrap()
    };
    offsets.chunks(file_rows).rev().map(file).collect()
}

/// Behaves as if memory ran out after each of the first few files.
fn derive(mode: Mode, files: &[RecordBatch], mut halvings: usize) -> Superseded {
    let (mut superseded, mut passes) = (Superseded::default(), vec![Hashes::ALL]);
    while let Some(hashes) = passes.pop() {
        let mut last = LastRows::new(mode, hashes);
        for (file, batch) in files.iter().enumerate() {
            last.add(batch, Place { file, row: 0 }, &mut Decoder::default(), &mut superseded);
            if halvings > 0 {
                halvings -= 1;
                passes.push(last.halve().unwrap());
            }
        }
        last.finish(&mut superseded);
    }
    superseded
}

fn current(mode: Mode, events: &[Event], log: Range<usize>, files: &[RecordBatch], halvings: usize) -> Vec<i64> {
    let (mut map, mut decoder) = (Map::of(Hashes::ALL, !files.is_empty()), Decoder::default());
    let mut classifier = Classifier::new(mode);
    for record in log.map(|offset| record(events, offset)) {
        map.put(&record, classifier.classify(&record, &mut decoder).0, None, None);
    }
    let (mut changed, mut offsets) = (ChangedKeys::default(), Vec::new());
    for entry in map.entries(None) {
        let record = entry.record(0);
        changed.insert(KeyHash::new(0, key_text(mode, &record, &mut decoder, &mut String::new())));
        offsets.extend(record.value.map(|_| record.offset));
    }
    let superseded = derive(mode, files, halvings);
    for (file, batch) in files.iter().enumerate().filter(|_| !map.is_truncated) {
        let mut keys = StoredKeys::new(batch, Meta::Key, mode);
        for row in (0..batch.num_rows()).filter(|row| !superseded.contains(Place { file, row: *row })) {
            if !changed.contains(0, keys.key(row, &mut decoder).unwrap()) {
                offsets.push(batch[Meta::Offset.name()].as_primitive::<Int64Type>().value(row));
            }
        }
    }
    offsets.sort_unstable();
    offsets
}

fn event() -> impl Strategy<Value = Event> {
    // Frequent truncates would hide everything else.
    let value = prop_oneof![40 => 0..VALUES.len() - 1, 1 => Just(VALUES.len() - 1)];
    (0..KEYS.len(), value).prop_map(|(key, value)| Event { key, value })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(78), ..ProptestConfig::default() })]

    #[test]
    fn a_table_and_the_rest_of_the_log_have_the_rows_of_a_map(
        events in prop::collection::vec(event(), 0..50),
        synced: prop::sample::Index,
        trimmed: prop::sample::Index,
        file_rows in 1..20_usize,
        halvings in 0..5_usize,
    ) {
        let synced = synced.index(events.len() + 1);
        let trimmed = trimmed.index(synced + 1);
        for mode in [Mode::Upsert, Mode::Debezium] {
            let (expected, files) = (model(mode, &events), append_table(mode, &events[..synced], file_rows));
            prop_assert_eq!(&current(mode, &events, 0..events.len(), &[], 0), &expected);
            prop_assert_eq!(&current(mode, &events, trimmed..events.len(), &files, halvings), &expected);
        }
    }
}

#[test]
fn a_later_generation_is_newer_than_any_offset() {
    let events = [Event { key: 2, value: 0 }; 10];
    let file = |generation: i32, offset| {
        let layout = Arc::new(LastRows::columns(Mode::Upsert, generation).0);
        let projection = (0..layout.schema().fields().len()).collect::<Vec<_>>();
        let mut rows = Rows::new(layout, &projection).unwrap();
        rows.push(&record(&events, offset), &mut Decoder::default());
        rows.finish().unwrap()
    };
    let superseded = derive(Mode::Upsert, &[file(1, 5), file(2, 0), file(0, 9)], 0);
    assert_eq!([0, 1, 2].map(|file| superseded.count(file)), [1, 0, 1]);
}

#[test]
fn the_log_covers_only_rows_of_its_generation_from_its_start() {
    let events = [Event { key: 2, value: 0 }; 4];
    let mut overlap = Overlap::new(2);
    overlap.add(0, 2);
    overlap.add(0, 1);
    for (generation, expected) in [(1, [false; 4]), (2, [false, false, true, true])] {
        let layout = Arc::new(LastRows::columns(Mode::Upsert, generation).0);
        let projection = (0..layout.schema().fields().len()).collect::<Vec<_>>();
        let mut rows = Rows::new(layout, &projection).unwrap();
        for offset in 0..events.len() {
            rows.push(&record(&events, offset), &mut Decoder::default());
        }
        let batch = rows.finish().unwrap();
        assert_eq!([0, 1, 2, 3].map(overlap.rows(&batch)), expected);
    }
}
