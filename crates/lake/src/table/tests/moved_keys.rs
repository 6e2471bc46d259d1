//! Keys whose row and delete are in different partitions of a keyed table's topic.

use std::collections::BTreeMap;

use proptest::{prelude::*, test_runner::RngSeed};

use super::{
    Memory, finish,
    keyed::{Event, Logged, Writer, puts},
};
use crate::table::{Offsets, commit::Change, now, upkeep};

const DAY_MS: i64 = 86_400_000;

fn key_files(writer: &Writer) -> Vec<String> {
    let progress = Offsets::of(&writer.current().metadata).unwrap().keyed.unwrap();
    progress.deleted_keys.paths().map(str::to_owned).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(100), ..ProptestConfig::default() })]

    /// Each record goes to its key's partition, except for one late row. Each commit has a new writer.
    #[test]
    fn a_row_is_reported_exactly_if_an_earlier_commit_has_a_later_delete(
        deletes in prop::collection::vec(prop::collection::vec((0..3_i64, -1..6_i64), 1..5), 1..5),
        (late_partition, late_key, late_timestamp) in (0..3, 0..3_i64, 0..6_i64),
    ) {
        let (store, mut timestamps, mut is_stale) = (Memory::default(), BTreeMap::new(), false);
        let mut commit = |records: Vec<(i32, i64, Event)>| {
            let log = records.into_iter().map(|(partition, timestamp, event)| -> Logged {
                let offset = timestamps.len() as i64;
                timestamps.insert(offset, timestamp);
                (partition, offset, event)
            });
            let (log, timestamps) = (log.collect::<Vec<_>>(), timestamps.clone());
            let mut writer = Writer::of_several_partitions(&store);
            writer.timestamp = Box::new(move |_, offset| timestamps[&offset]);
            writer.write(&log);
            writer.conflicts
        };
        for deletes in deletes {
            let mut elsewhere = deletes.iter().filter(|(key, _)| *key == late_key && *key as i32 != late_partition);
            is_stale |= elsewhere.any(|(_, time)| *time < 0 || *time >= late_timestamp);
            let records = deletes.into_iter().map(|(key, time)| (key as i32, time, Event::Delete(key)));
            prop_assert!(!commit(records.collect()).has_duplicates);
        }
        // Another old row must make no difference.
        let conflicts = commit(vec![(late_partition, late_timestamp, Event::Put(late_key)), (0, 0, Event::Put(9))]);
        prop_assert_eq!((conflicts.has_duplicates, conflicts.has_lost_deletes), (is_stale, false));
    }
}

#[test]
fn a_check_of_all_rows_finds_a_key_that_is_live_in_two_partitions() {
    // More rows than are sorted at a time.
    const ROWS: i64 = 20_000;
    let mut writer = Writer::of_several_partitions(&Memory::default());
    writer.write(&puts(0, 0..ROWS));
    for (index, key) in (0..).zip((0..ROWS).step_by(2000)) {
        let found = [(1, index, Event::Put(key)), (0, ROWS + index, Event::Delete(key))].map(|record| {
            writer.write(&[record]);
            let table = writer.current();
            finish(writer.keyed.has_duplicate_rows(writer.process.base(&table))).unwrap()
        });
        assert_eq!(found, [true, false], "key {key}");
    }
}

#[test]
fn a_lost_key_file_is_reported_for_every_row_that_needs_it() {
    for is_corrupt in [false, true] {
        let store = Memory::default();
        let mut writer = Writer::of_several_partitions(&store);
        writer.timestamp = Box::new(|partition, _| [5, 5, 6][partition as usize]);
        writer.write(&[(0, 0, Event::Delete(1))]);
        let [path] = key_files(&writer).try_into().unwrap();
        let (bytes, listed) = store.state.lock().files.remove(&path).unwrap();
        store.state.lock().files.extend(is_corrupt.then(|| (path, (vec![0; bytes.len()], listed))));
        // The delete tries to merge the file, and the rows of partition 2 are newer than its keys.
        let log = [(2, 0, Event::Put(2)), (0, 1, Event::Delete(3)), (1, 0, Event::Put(4)), (1, 1, Event::Put(5))];
        let is_reported = log.map(|record| {
            writer.write(&[record]);
            writer.conflicts.has_lost_deletes
        });
        assert_eq!(is_reported, [false, false, true, true]);
    }
}

#[test]
fn the_sweep_keeps_the_key_files_of_every_snapshot() {
    let store = Memory::default();
    let (mut writer, mut paths) = (Writer::of_several_partitions(&store), Vec::new());
    for offset in 0..2 {
        writer.write(&[(0, offset, Event::Delete(offset))]);
        paths.extend(key_files(&writer));
    }
    let exist = || paths.iter().map(|path| store.state.lock().files.contains_key(path)).collect::<Vec<_>>();
    let (later, sweep) = (now() + 2 * DAY_MS, |time| {
        finish(upkeep::sweep(writer.process.base(&writer.current()), time)).unwrap();
    });
    store.state.lock().ahead = 2 * DAY_MS;
    sweep(later);
    assert_eq!(exist(), [true, true]);
    assert!(finish(upkeep::expire(writer.process.base(&writer.current()), later)).unwrap());
    sweep(later);
    assert_eq!(exist(), [false, true]);
}

#[test]
fn a_copy_of_a_table_does_not_own_the_key_files_of_the_original() {
    let store = Memory::default();
    let (mut original, mut copy) = (Writer::of_several_partitions(&store), Writer::of_several_partitions(&store));
    copy.name = "copy";
    original.write(&[(0, 0, Event::Delete(1))]);
    let offsets = Offsets::of(&original.current().metadata).unwrap();
    let change = Change { offsets: Some(offsets), ..Change::default() };
    let copy = finish(change.commit(copy.process.base(&copy.current()))).unwrap().unwrap();
    assert_eq!((original.current().own_key_files(), copy.own_key_files()), (key_files(&original), Vec::new()));
}

#[test]
fn a_topic_with_one_partition_has_no_key_files() {
    let mut writer = Writer::new(&Memory::default());
    writer.write(&[(0, 0, Event::Delete(1))]);
    assert!(key_files(&writer).is_empty());
}
