//! Keyed tables, compared with a map that is built from the log.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use datafusion::arrow::{
    array::AsArray as _,
    datatypes::{Int32Type, Int64Type},
};
use iceberg::spec::{Operation, Snapshot, TableMetadata};
use protocol::types::{LeaderEpoch, Offset};

use super::{Memory, NAME, Process, SIZES, finish, with_fields};
use crate::{
    drift::{Position, Tracker},
    rows::{
        Rows,
        change::{self, Classifier, Mode},
        decode::{Decoder, Record},
        layout::{Layout, Meta},
    },
    sql::Log,
    table::{
        Catalog as _, Columns, Deleted, Entry, Offsets, Reader, Route, Table, TableError, by_name,
        catalog::NewTable,
        commit::Change,
        deletes::DeleteFiles,
        files::Files,
        keyed::{Conflicts, Keyed, MODE, Progress, Resources, Retained, Verification},
        manifests, now,
        offsets::OFFSETS,
        partitioning::Partitioning,
        read,
        upkeep::Sizes,
    },
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Put(i64),
    /// A put that results from changing the key of a row.
    Move(i64),
    Delete(i64),
    Truncate,
}

/// A partition, an offset and its record.
pub(super) type Logged = (i32, i64, Event);

/// The partition, key and offset of each live row, sorted.
type Live = Vec<(i32, i64, i64)>;

pub(super) fn puts(first_offset: i64, keys: impl IntoIterator<Item = i64>) -> Vec<Logged> {
    (first_offset..).zip(keys).map(|(offset, key)| (0, offset, Event::Put(key))).collect()
}

pub(super) fn replay(log: impl IntoIterator<Item = Logged>) -> Live {
    let mut rows = BTreeMap::new();
    for (partition, offset, event) in log {
        match event {
            Event::Put(key) | Event::Move(key) => _ = rows.insert((partition, key), offset),
            Event::Delete(key) => _ = rows.remove(&(partition, key)),
            Event::Truncate => rows.clear(),
        }
    }
    rows.into_iter().map(|((partition, key), offset)| (partition, key, offset)).collect()
}

/// An endless log, in which half of the records change a few hot keys.
fn endless(offsets: Range<i64>) -> impl Iterator<Item = Logged> {
    offsets.map(|offset| {
        let random = ((offset as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as i64;
        let key = random / 16 % if random % 2 == 0 { 3 } else { 40 };
        match random / 2 % 5 {
            _ if offset % 97 == 60 => (0, offset, Event::Truncate),
            0 => (0, offset, Event::Delete(key)),
            _ => (0, offset, Event::Put(key)),
        }
    })
}

/// According to the summary of the current snapshot.
fn live_rows(table: &Table) -> u64 {
    let Some(snapshot) = table.metadata.current_snapshot() else { return 0 };
    let count = |name: &str| snapshot.summary().additional_properties[name].parse::<u64>().unwrap();
    count("total-records") - count("total-position-deletes")
}

pub(super) struct Writer {
    pub(super) process: Process,
    pub(super) name: &'static str,
    resources: Resources,
    pub(super) keyed: Keyed,
    partition_by: &'static str,
    partitions: usize,
    /// The timestamp of a record, by its partition and offset.
    pub(super) timestamp: Box<dyn Fn(i32, i64) -> i64>,
    /// Those of the last commit.
    pub(super) conflicts: Conflicts,
}

impl Writer {
    pub(super) fn new(store: &Memory) -> Self {
        // An index of more than a few thousand rows has several runs.
        let resources = Resources::new(Sizes { row_group: 32 << 10, ..SIZES });
        Self {
            process: Process::new(store),
            name: NAME,
            keyed: Keyed::new(resources.clone()),
            resources,
            partition_by: "none",
            partitions: 1,
            timestamp: Box::new(|_, _| 0),
            conflicts: Conflicts::default(),
        }
    }

    /// Its topic has several partitions, so it remembers deleted keys.
    pub(super) fn of_several_partitions(store: &Memory) -> Self {
        Self { partitions: 3, ..Self::new(store) }
    }

    /// Its keys move between partitions of the table.
    pub(super) fn partitioned(store: &Memory) -> Self {
        Self { partition_by: "bucket(2, kafka_offset)", ..Self::of_several_partitions(store) }
    }

    pub(super) async fn table(&self) -> Result<Table, TableError> {
        let catalog = &self.process.catalog;
        if let Some(table) = catalog.load(self.name).await? {
            return Ok(table);
        }
        let (columns, mut offsets) = (Columns::for_mode(Mode::Upsert, with_fields(1), Vec::new())?, Offsets::default());
        offsets.keyed = Some(Progress::new(0));
        let spec = self.partition_by.parse::<Partitioning>().unwrap().spec(&columns.schema)?;
        let others = [columns.property(), (MODE.to_owned(), Mode::Upsert.name().to_owned())];
        let properties = offsets.texts().into_iter().chain(others).collect();
        _ = catalog.create(self.name, NewTable { schema: (*columns.schema).clone(), spec, properties }).await;
        catalog.load(self.name).await?.ok_or(TableError::Invalid("it was not created".to_owned()))
    }

    /// The change for some records. The field `f0` repeats the key.
    async fn prepare(&mut self, table: &Table, log: &[Logged]) -> Result<Change, TableError> {
        let (columns, mut offsets) = (Columns::of(&table.metadata)?, Offsets::of(&table.metadata)?);
        let layout = Layout::of_table(Mode::Upsert, columns.values.clone()).with_generation(offsets.generation());
        let layout = Arc::new(layout);
        let mut rows = Rows::new(Arc::clone(&layout), &(0..layout.schema().fields().len()).collect::<Vec<_>>())?;
        let (mut changes, mut classifier) = (self.resources.changes(self.partitions), Classifier::new(Mode::Upsert));
        let mut decoder = Decoder::default();
        for &(partition, offset, event) in log {
            let timestamp = (self.timestamp)(partition, offset);
            let at = Position { partition, offset, timestamp };
            if let Event::Put(number) | Event::Move(number) | Event::Delete(number) = event {
                let (key, json) = (number.to_string(), format!("{{\"f0\":{number}}}"));
                let (key, value) =
                    (Some(key.as_bytes()), (!matches!(event, Event::Delete(_))).then_some(json.as_bytes()));
                let record = Record { partition, offset, timestamp, key, value, headers: std::iter::empty() };
                changes.push(at, classifier.classify(&record, &mut decoder).0, matches!(event, Event::Move(_)));
                value.map(|_| rows.push(&record, &mut decoder));
            } else {
                changes.push(at, change::Change::Truncate, false);
            }
            changes.confirm(partition, offset..offset + 1);
            offsets.set(partition, Offset(offset + 1).into());
        }
        // A batch that was abandoned has no effect.
        let abandoned = Position { partition: 0, offset: i64::MAX, timestamp: i64::MAX };
        changes.push(abandoned, change::Change::Delete(b"1"), false);
        changes.push(abandoned, change::Change::Truncate, false);
        let (mut files, mut added) = (Files::new(table, &columns, SIZES.row_group)?, Vec::new());
        let route = Route::new(&columns.naming(&layout), files.arrow.fields(), by_name);
        files.write(route.batch(&rows.finish()?, &files.arrow)?).await?;
        files.finish(&mut added).await?;
        let mut change = Change { added, offsets: Some(offsets), begun: now(), ..Change::default() };
        self.conflicts =
            self.keyed.apply(self.process.base(table), changes, &mut Tracker::default(), &mut change).await?;
        Ok(change)
    }

    async fn commit(&self, table: &Table, change: &Change) -> Result<bool, TableError> {
        match change.commit(self.process.base(table)).await? {
            Some(table) => self.process.catalog.publish(&table).await.map(|()| true),
            None => Ok(false),
        }
    }

    /// Commits the next records of the endless log.
    pub(super) async fn append(&mut self, count: i64) -> Result<(), TableError> {
        let table = self.table().await?;
        self.process.catalog.publish(&table).await?;
        let from = Offsets::of(&table.metadata)?.get(0).offset.0;
        let change = self.prepare(&table, &endless(from..from + count).collect::<Vec<_>>()).await?;
        self.commit(&table, &change).await.map(drop)
    }

    /// Returns whether a merge was due.
    pub(super) async fn merge(&self, has_backlog: bool) -> Result<bool, TableError> {
        let table = self.table().await?;
        let Some(change) = self.keyed.merge(self.process.base(&table), has_backlog).await? else { return Ok(false) };
        self.commit(&table, &change).await.map(|_| true)
    }

    pub(super) fn current(&self) -> Table {
        finish(self.table()).unwrap()
    }

    pub(super) fn write(&mut self, log: &[Logged]) {
        let table = self.current();
        let change = finish(self.prepare(&table, log)).unwrap();
        assert!(finish(self.commit(&table, &change)).unwrap());
        let data = change.added.iter().map(|(spec, file)| Entry::uncommitted(*spec, file)).filter(Entry::is_data);
        let added = data.map(|file| file.rows).sum::<u64>();
        assert_eq!(live_rows(&table) + added - change.deleted_rows, live_rows(&self.current()));
    }

    /// Returns whether the verification was conclusive.
    fn drop_compacted(&mut self, verification: &Verification) -> bool {
        let table = self.current();
        let change = finish(self.keyed.drop_compacted(self.process.base(&table), verification)).unwrap();
        change.is_some_and(|change| finish(self.commit(&table, &change)).unwrap())
    }

    pub(super) fn files(&self) -> Vec<Entry> {
        finish(self.process.manifests.files(&self.current())).unwrap()
    }

    pub(super) fn live(&self) -> Live {
        let table = self.current();
        finish(self.rows(&table, table.metadata.current_snapshot().unwrap())).unwrap()
    }

    /// Also checks what other readers rely on: the summary, and that each delete file belongs to a live data file.
    async fn rows(&self, table: &Table, snapshot: &Snapshot) -> Result<Live, TableError> {
        let (mut files, mut rows) = (Vec::new(), Vec::new());
        for manifest in manifests::list(table, snapshot).await? {
            files.extend(self.process.manifests.with_files(table, manifest).await?.1.iter().cloned());
        }
        let schema = read::columns(table, &[Meta::Partition.name(), "f0", Meta::Offset.name()])?;
        let deleted = Deleted::of(table, &files).await?;
        for file in &files {
            if !file.is_data() {
                let target = files.iter().find(|data| Some(&data.path) == file.target.as_ref()).expect("not dangling");
                assert!(target.sequence <= file.sequence && target.partition == file.partition);
                continue;
            }
            let positions = deleted.of_file(table, file).await?;
            let mut reader = Reader::open(table, (file, &positions), (0, 1), (&schema, 10_000)).await?;
            while let Some(batch) = reader.next().await? {
                let long = |column: usize, row| batch.column(column).as_primitive::<Int64Type>().value(row);
                let partitions = batch.column(0).as_primitive::<Int32Type>();
                rows.extend((0..batch.num_rows()).map(|row| (partitions.value(row), long(1, row), long(2, row))));
            }
        }
        let summary = snapshot.summary();
        let count = |name: &str| summary.additional_properties.get(name).map_or(0, |it| it.parse::<usize>().unwrap());
        assert_eq!(count("total-records") - count("total-position-deletes"), rows.len());
        assert!(summary.operation != Operation::Append || count("added-delete-files") + count("deleted-records") == 0);
        rows.sort_unstable();
        Ok(rows)
    }
}

/// Each snapshot has exactly the current rows of the endless log up to its offset. Returns the offset of the table.
pub(super) fn check(store: &Memory) -> Result<i64, String> {
    let reader = Writer::new(&store.without_faults());
    let Some(table) = finish(reader.process.catalog.load(NAME)).map_err(|error| error.to_string())? else {
        return Ok(0);
    };
    for snapshot in table.metadata.snapshots() {
        let offsets = serde_json::from_str::<serde_json::Value>(&snapshot.summary().additional_properties[OFFSETS]);
        let end = offsets.unwrap()["offsets"][0].as_i64().unwrap();
        let (rows, expected) =
            (finish(reader.rows(&table, snapshot)).map_err(|it| it.to_string())?, replay(endless(0..end)));
        if rows != expected {
            return Err(format!("a snapshot up to offset {end} has {rows:?}, but the log has {expected:?}"));
        }
    }
    Ok(Offsets::of(&table.metadata).unwrap().get(0).offset.0)
}

#[test]
fn every_snapshot_matches_the_log_wherever_the_commits_fall() {
    for count in [7, 31, 130] {
        let store = Memory::default();
        let mut writer = Writer::partitioned(&store);
        for _ in 0..130 / count {
            finish(writer.append(count)).unwrap();
            while finish(writer.merge(false)).unwrap() {}
            let stored = writer.files().iter().filter(|file| file.is_data()).map(|file| file.rows).sum::<u64>();
            assert!(4 * stored <= 5 * writer.live().len() as u64, "at most 1.25 times the live rows are stored");
        }
        assert_eq!(check(&store), Ok(130 / count * count));
    }
}

#[test]
fn a_merge_and_a_delete_of_the_same_rows_never_both_commit() {
    for merge_is_first in [false, true] {
        let store = Memory::default();
        let (mut one, other) = (Writer::new(&store), Writer::new(&store));
        let (before, next) = (puts(0, (0..10).chain(0..4)), puts(14, [7]));
        one.write(&before);
        let table = one.current();
        let update = finish(one.prepare(&table, &next)).unwrap();
        let merge = finish(other.keyed.merge(other.process.base(&table), false)).unwrap().unwrap();
        let order = if merge_is_first { [&merge, &update] } else { [&update, &merge] };
        assert_eq!(order.map(|change| finish(one.commit(&table, change)).unwrap()), [true, false]);
        if merge_is_first {
            one.write(&next);
        }
        assert_eq!(one.live(), replay(before.into_iter().chain(next)));
    }
}

#[test]
fn the_deletes_of_a_failed_commit_are_forgotten() {
    let mut writer = Writer::new(&Memory::default());
    let log = puts(0, (0..10).chain([3, 4]));
    writer.write(&log[..10]);
    let table = writer.current();
    finish(writer.prepare(&table, &log[10..])).unwrap();
    writer.write(&log[10..]);
    assert_eq!(writer.live(), replay(log));
}

#[test]
fn delete_files_are_joined_without_maintenance() {
    let mut writer = Writer::new(&Memory::default());
    let (log, mut counts) = (puts(0, (0..100).chain(0..9)), Vec::new());
    writer.write(&log[..100]);
    let first = writer.files().remove(0);
    for record in &log[100..] {
        writer.write(&[*record]);
        counts.push(DeleteFiles::new(&writer.files()).targeting(&first).len());
    }
    assert_eq!(counts, [1, 2, 3, 4, 5, 6, 7, 1, 2]);
    assert_eq!(writer.live(), replay(log));
}

#[test]
fn a_running_writer_reads_no_old_file_and_reuses_its_index_space() {
    const ROWS: i64 = 10_000;
    let store = Memory::default();
    let mut writer = Writer::new(&store);
    let log = puts(0, (0..ROWS).chain([5]).chain((0..ROWS).step_by(4)));
    let (fill, rest) = log.split_at(ROWS as usize + 1);
    writer.write(fill);
    let index = |writer: &mut Writer| {
        let (table, files) = (writer.current(), writer.files());
        finish(writer.keyed.index(&table, &files)).unwrap();
        assert!(writer.resources.index_bytes() <= 32 * ROWS as u64);
    };
    index(&mut writer);
    let hidden = writer.files().into_iter().map(|file| store.state.lock().files.remove_entry(&*file.path).unwrap());
    let hidden = hidden.collect::<Vec<_>>();
    writer.write(rest);
    store.state.lock().files.extend(hidden);
    assert!(!finish(writer.merge(true)).unwrap() && finish(writer.merge(false)).unwrap());
    index(&mut writer);
    assert_eq!(writer.live(), replay(log));
}

#[test]
fn a_file_without_live_rows_leaves_the_table_at_once() {
    use Event::{Delete, Put, Truncate};
    let mut writer = Writer::new(&Memory::default());
    writer.write(&puts(0, [1, 2]));
    writer.write(&[(0, 2, Delete(1))]);
    writer.write(&[(0, 3, Put(2)), (0, 4, Delete(2))]);
    assert_eq!(writer.files().len(), 0);
    writer.write(&puts(5, [1, 2, 2]));
    writer.write(&[(0, 8, Put(3)), (0, 9, Truncate)]);
    assert_eq!(writer.files().len(), 0);
}

#[test]
fn the_newest_write_wins_when_offsets_go_backward() {
    let mut writer = Writer::new(&Memory::default());
    writer.write(&puts(100, [1, 2, 3]));
    writer.write(&[(0, 5, Event::Put(1)), (0, 6, Event::Delete(2)), (0, 102, Event::Put(4)), (0, 103, Event::Put(4))]);
    assert_eq!(writer.live(), [(0, 1, 5), (0, 3, 102), (0, 4, 103)]);
}

#[test]
fn a_key_belongs_to_its_partition_and_is_reported_if_two_have_it() {
    use Event::{Delete, Put};
    let cases: [(&[&[Logged]], bool); 7] = [
        (&[&[(0, 0, Put(1)), (1, 0, Put(1))]], true),
        (&[&[(0, 0, Put(1))], &[(1, 0, Put(1))]], true),
        (&[&[(0, 0, Put(1))], &[(1, 0, Put(2))]], false),
        (&[&[(0, 0, Put(1))], &[(1, 0, Delete(1))]], true),
        (&[&[(0, 0, Put(1)), (1, 0, Delete(1))]], true),
        (&[&[(0, 0, Put(1))], &[(0, 1, Delete(1)), (1, 0, Delete(1))]], false),
        (&[&[(0, 0, Put(1)), (0, 1, Put(2)), (0, 2, Delete(1))], &[(1, 0, Put(1))]], false),
    ];
    for (commits, is_reported) in cases {
        let mut writer = Writer::new(&Memory::default());
        commits.iter().for_each(|log| writer.write(log));
        assert_eq!(
            (writer.live(), writer.conflicts.has_duplicates),
            (replay(commits.concat()), is_reported),
            "{commits:?}"
        );
    }
}

#[test]
fn a_row_that_moves_to_a_live_key_is_reported_wherever_the_commits_fall() {
    use Event::{Delete, Move, Put};
    let cases = [
        ([Put(1), Put(2), Delete(1), Move(2), Delete(2)], Some(3)),
        ([Put(1), Put(2), Delete(2), Delete(1), Move(2)], None),
        ([Put(1), Delete(1), Move(2), Put(2), Put(2)], None),
    ];
    for ((events, expected), split) in cases.into_iter().flat_map(|case| (1..5).map(move |split| (case, split))) {
        let log = (0..).zip(events).map(|(offset, event)| (0, offset, event)).collect::<Vec<_>>();
        let (mut writer, mut found) = (Writer::new(&Memory::default()), None);
        for commit in [&log[..split], &log[split..]] {
            writer.write(commit);
            found = found.or(writer.conflicts.reused_keys.0.get(&0).copied());
        }
        assert_eq!(found, expected, "{events:?}, split at {split}");
    }
}

/// Partition 0 has these offsets within the range, and ends at `end` after they were read.
fn verification(range: Range<i64>, offsets: &[u64], end: i64) -> Verification {
    let retained = Retained { range, offsets: offsets.iter().copied().collect(), leader: LeaderEpoch::NONE };
    Verification::new([(0, retained)].into(), vec![Log { partition: 0, offsets: Offset(0)..Offset(end) }])
}

#[test]
fn a_key_that_is_replaced_during_a_verification_is_never_missing() {
    let mut writer = Writer::new(&Memory::default());
    writer.write(&puts(0, 0..3));
    // Key 1 was deleted. Key 2 is written again during the read, and its old record is compacted away.
    let verification = verification(0..3, &[0], 4);
    assert!(!writer.drop_compacted(&verification));
    writer.write(&puts(3, [2]));
    assert!(writer.drop_compacted(&verification));
    assert_eq!(writer.live(), [(0, 0, 0), (0, 2, 3)]);
}

#[test]
fn a_verification_does_not_apply_after_the_log_has_lost_records() {
    let mut writer = Writer::new(&Memory::default());
    writer.write(&puts(0, 0..3));
    let table = writer.current();
    let mut offsets = Offsets::of(&table.metadata).unwrap();
    offsets.seek(0, Offset(1).into(), LeaderEpoch(1));
    assert!(finish(writer.commit(&table, &Change { offsets: Some(offsets), ..Change::default() })).unwrap());
    writer.write(&puts(1, 10..13));
    assert!(!writer.drop_compacted(&verification(0..3, &[0], 4)));
}

#[test]
fn only_rows_that_compaction_removed_from_the_current_topic_are_dropped() {
    let mut writer = Writer::new(&Memory::default());
    writer.write(&puts(0, 100..106));
    let table = writer.current();
    let columns = Columns::of(&table.metadata).unwrap().with_generation().unwrap();
    let offsets = Offsets::of(&table.metadata).unwrap().next_generation("new".to_owned());
    let resume = Change { columns: Some(columns), offsets: Some(offsets), ..Change::default() };
    assert!(finish(writer.commit(&table, &resume)).unwrap());
    writer.write(&[puts(0, 0..6), vec![(1, 2, Event::Put(9))]].concat());

    assert!(writer.drop_compacted(&verification(1..5, &[1, 4], 6)));
    let keys = writer.live().into_iter().map(|(_, key, _)| key).collect::<Vec<_>>();
    assert_eq!(keys, [0, 1, 4, 5, 100, 101, 102, 103, 104, 105, 9]);
}

#[test]
fn earlier_releases_cannot_parse_the_offsets_of_a_keyed_table() {
    let mut writer = Writer::new(&Memory::default());
    let parses = |metadata: &TableMetadata| serde_json::from_str::<Vec<i64>>(&metadata.properties()[OFFSETS]).is_ok();
    assert!(!parses(&writer.current().metadata));
    writer.write(&puts(0, [1]));
    assert!(!parses(&writer.current().metadata));
}
