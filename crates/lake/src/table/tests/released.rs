//! Tables that releases wrote. `make.sh` beside each archive lists what it contains.

use std::{fs, process::Command, sync::Arc};

use serde_json::{Value, json};
use tools_common::table_problem::{Cause, Kind};

use super::{
    Memory, Process, finish,
    history::topic,
    keyed::{Event, Writer, puts, replay},
};
use crate::{
    drift::{Drift, NoSnapshot, Position},
    output::values::{Cells, write_object},
    rows::{
        change::{Change, Mode},
        declared::Typing,
        event::{self, Marker, SnapshotEvent},
    },
    table::{
        Catalog as _, Columns, Manifests, Offsets, Reader, Table,
        keyed::MODE,
        now,
        offsets::{OFFSETS, SEQUENCE},
        repartition::repartition,
        resume,
        store::Store as _,
        upkeep,
        warehouse::Warehouse,
    },
};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/broker/tests/released");

/// Iceberg's paths are absolute, so the in-memory store serves the files under their original URLs.
fn unpack(store: &Memory, release: &str, table: &str) -> Warehouse {
    let (archive, dir) = (format!("{FIXTURES}/{release}/warehouse.tar.gz"), tempfile::tempdir().unwrap());
    let namespace = format!("file:///tmp/milena-{release}/warehouse/kafka");
    assert!(Command::new("tar").args(["-xzmof", &archive]).current_dir(&dir).status().unwrap().success());
    for folder in ["data", "metadata"] {
        for file in fs::read_dir(dir.path().join("kafka").join(table).join(folder)).unwrap().map(Result::unwrap) {
            let url = format!("{namespace}/{table}/{folder}/{}", file.file_name().display());
            finish(store.create(&url, fs::read(file.path()).unwrap())).unwrap();
        }
    }
    Warehouse::new(Arc::new(store.clone()), namespace)
}

/// The current rows, in offset order.
async fn rows(table: &Table) -> Vec<Value> {
    let (schema, mut rows) = (Columns::of(&table.metadata).unwrap().arrow().unwrap(), Vec::<Value>::new());
    for file in Manifests::default().files(table).await.unwrap() {
        let mut reader = Reader::whole(table, &file, &schema).await.unwrap();
        while let Some(batch) = reader.next().await.unwrap() {
            let cells = Cells::of_batch(&batch).unwrap();
            for row in 0..batch.num_rows() {
                let mut text = String::new();
                write_object(schema.fields(), &cells, row, &mut text);
                rows.push(serde_json::from_str(&text).unwrap());
            }
        }
    }
    rows.sort_by_key(|row| row["kafka_offset"].as_i64());
    rows
}

#[test]
fn the_table_of_601674fe_is_read_appended_to_and_maintained() {
    let store = Memory::default();
    let catalog = unpack(&store, "601674fe", "events");
    let process = Process { catalog, manifests: Manifests::default() };
    let load = || finish(process.catalog.load("events")).unwrap().unwrap();
    let check = |end: i64| {
        let rows = finish(rows(&load()));
        assert_eq!(Offsets::of(&load().metadata).unwrap().get(0).offset.0, end);
        assert_eq!(rows.iter().map(|row| row["f0"].as_i64().unwrap()).collect::<Vec<_>>(), Vec::from_iter(0..end));
        let values = |at: usize| json!(["price", "log_level", "to", "extra"].map(|column| &rows[at][column]));
        assert_eq!(values(0), json!([2.0, "info", null, null]));
        assert_eq!(values(4), json!([2.5, null, { "city": "Lyon" }, "{}"]));
        assert_eq!(rows[7]["kafka_value"], tools_common::base64::encode(br#"{"f0":7,"price":"free"}"#));
    };
    check(8);

    let table = load();
    assert_eq!(table.topic(), Some("events"));
    assert_eq!(Columns::of(&table.metadata).unwrap().typing, Typing::Legacy);
    finish(finish(process.read(&table, 2)).unwrap().commit(process.base(&table))).unwrap().unwrap();
    check(10);
    assert_eq!(Columns::of(&load().metadata).unwrap().typing, Typing::Legacy);

    let later = load().metadata.last_updated_ms() + 2 * upkeep::SWEPT_AFTER_MS;
    store.state.lock().ahead = later - now();
    assert!(finish(upkeep::expire(process.base(&load()), later)).unwrap());
    assert!(finish(upkeep::sweep(process.base(&load()), later)).unwrap() > 0);
    check(10);
}

#[test]
fn the_table_of_601674fe_keeps_its_rows_through_a_resume_and_a_new_partition_spec() {
    let catalog = unpack(&Memory::default(), "601674fe", "events");
    let process = Process { catalog, manifests: Manifests::default() };
    let load = || finish(process.catalog.load("events")).unwrap().unwrap();
    let mut expected = finish(rows(&load()));
    for row in &mut expected {
        // The append below adds `f1`.
        (row["f1"], row["kafka_generation"]) = (Value::Null, Value::Null);
    }

    assert!(load().check_cluster("main").unwrap_err().to_string().contains("table resume events"));
    finish(resume::commit(&process.catalog, &load(), (&topic("events", 1), "main"), &resume::Start::Beginning))
        .unwrap();
    load().check_cluster("main").unwrap();
    let table = finish(repartition(&process.catalog, &load(), &"bucket(2, f0)".parse().unwrap())).unwrap();
    finish(finish(process.read(&table, 2)).unwrap().commit(process.base(&table))).unwrap().unwrap();

    let (new, old): (Vec<_>, Vec<_>) = finish(rows(&load())).into_iter().partition(|row| row["kafka_generation"] == 1);
    assert_eq!((old.len(), old), (8, expected));
    assert_eq!(new.iter().map(|row| &row["kafka_offset"]).collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn the_keyed_table_of_a348d4ba_is_read_updated_and_merged() {
    let store = Memory::default();
    let mut writer = Writer::new(&store);
    writer.name = "t_latest";
    writer.process.catalog = unpack(&store, "a348d4ba", writer.name);
    let mut log = puts(0, (0..20).chain([3]));
    log.push((0, 21, Event::Delete(5)));
    assert_eq!(writer.live(), replay(log.clone()));
    assert!(writer.files().iter().any(|file| !file.is_data()), "the fixture has position deletes");
    assert_eq!(Offsets::of(&finish(writer.table()).unwrap().metadata).unwrap().get(0).offset.0, 22);

    log.extend(puts(22, 0..10));
    log.push((0, 32, Event::Delete(19)));
    writer.write(&log[22..]);
    assert_eq!(writer.live(), replay(log.clone()));
    assert!(finish(writer.merge(false)).unwrap());
    assert_eq!(writer.live(), replay(log));
}

/// A Debezium table whose last commit is by a348d4ba, and whose snapshots another engine has replaced. `drift` is what
/// a later release has committed before.
fn after_a348d4ba(drift: Option<&Drift>, topics: &[&str], offsets: &[i64]) -> Table {
    let table = finish(Writer::new(&Memory::default()).table()).unwrap();
    let keyed = json!({ "skipped": 0, "current_at": 0, "unverified": [] });
    let stored = json!({ "topics": topics, "offsets": offsets, "keyed": keyed });
    let properties = [(OFFSETS, stored.to_string()), (MODE, "debezium".to_owned()), (SEQUENCE, "2".to_owned())];
    let properties = properties.into_iter().chain(drift.map(|drift| ("milena.drift", json!(drift).to_string())));
    let builder = (*table.metadata).clone().into_builder(None).remove_properties(&["milena.drift".to_owned()]).unwrap();
    let builder = builder.set_properties(properties.map(|(key, text)| (key.to_owned(), text)).collect()).unwrap();
    Table { metadata: Arc::new(builder.build().unwrap().metadata), ..table }
}

#[test]
fn a_commit_by_a348d4ba_keeps_the_problems_and_guards_pruning() {
    let mut flagged = Drift::default();
    flagged.mark_rows(Cause::ColumnAdded, Position { partition: 0, offset: 2, timestamp: 0 });
    let cases = [
        (after_a348d4ba(None, &[], &[4]), None),
        (after_a348d4ba(None, &["resumed"], &[]), Some(Cause::TopicReplaced)),
        (after_a348d4ba(Some(&flagged), &[], &[4]), Some(Cause::ColumnAdded)),
    ];
    for (table, cause) in cases {
        let offsets = Offsets::of(&table.metadata).unwrap();
        let stale = offsets.problems(Mode::Debezium).into_iter().find(|problem| problem.kind == Kind::StaleRows);
        assert_eq!((stale.map(|problem| problem.cause), offsets.drift.has_unobserved_rows), (cause, true));
    }
}

#[test]
fn the_end_of_a_snapshot_that_a348d4ba_began_does_not_allow_pruning() {
    let table = after_a348d4ba(None, &[], &[4, 0]);
    for (partition, offset) in [(0, 4), (1, 0)] {
        let mut tracker = table.tracker(&Offsets::of(&table.metadata).unwrap()).unwrap();
        let snapshot = Some(SnapshotEvent { marker: Marker::Last, position: "1", connector_run: None });
        let event = event::Event { snapshot, ..Default::default() };
        tracker.observe(Position { partition, offset, timestamp: 1 }, Change::Upsert(b"5"), &event);
        assert_eq!(tracker.finish().0.prunable(1).err(), Some(NoSnapshot::Unfinished), "partition {partition}");
    }
}
