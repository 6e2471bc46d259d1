//! The table that 601674fe wrote. `make.sh` beside the archive lists what it contains.

use std::{fs, process::Command, sync::Arc};

use serde_json::{Value, json};

use super::{Memory, Process, finish, history::topic};
use crate::{
    output::values::{Cells, write_object},
    rows::declared::Typing,
    table::{
        Catalog as _, Columns, Manifests, Offsets, Reader, Table, now, repartition::repartition, resume,
        store::Store as _, upkeep, warehouse::Warehouse,
    },
};

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../broker/tests/released/601674fe/warehouse.tar.gz");

/// Iceberg's paths are absolute, so the in-memory store serves the files under their original URLs.
const NAMESPACE: &str = "file:///tmp/milena-601674fe/warehouse/kafka";

fn unpack() -> Memory {
    let (store, dir) = (Memory::default(), tempfile::tempdir().unwrap());
    assert!(Command::new("tar").args(["-xzmof", ARCHIVE]).current_dir(&dir).status().unwrap().success());
    for folder in ["events/data", "events/metadata"] {
        for file in fs::read_dir(dir.path().join("kafka").join(folder)).unwrap().map(Result::unwrap) {
            let url = format!("{NAMESPACE}/{folder}/{}", file.file_name().display());
            finish(store.create(&url, fs::read(file.path()).unwrap())).unwrap();
        }
    }
    store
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
    let store = unpack();
    let catalog = Warehouse::new(Arc::new(store.clone()), NAMESPACE.to_owned());
    let process = Process { catalog, manifests: Manifests::default() };
    let load = || finish(process.catalog.load("events")).unwrap().unwrap();
    let check = |end: i64| {
        let rows = finish(rows(&load()));
        assert_eq!(Offsets::of(&load().metadata).unwrap().get(0).offset.0, end);
        assert_eq!(rows.iter().map(|row| row["f0"].as_i64().unwrap()).collect::<Vec<_>>(), Vec::from_iter(0..end));
        let values = |at: usize| json!(["price", "log_level", "to", "extra"].map(|column| &rows[at][column]));
        assert_eq!(values(0), json!([2.0, "info", null, null]));
        assert_eq!(values(4), json!([2.5, null, { "city": "Lyon" }, "{}"]));
        assert_eq!(rows[7]["kafka_value"], tools::base64::encode(br#"{"f0":7,"price":"free"}"#));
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
    let catalog = Warehouse::new(Arc::new(unpack()), NAMESPACE.to_owned());
    let process = Process { catalog, manifests: Manifests::default() };
    let load = || finish(process.catalog.load("events")).unwrap().unwrap();
    let mut expected = finish(rows(&load()));
    for row in &mut expected {
        // The append below adds `f1`.
        (row["f1"], row["kafka_generation"]) = (Value::Null, Value::Null);
    }

    assert!(load().check_cluster("main").unwrap_err().to_string().contains("table resume events"));
    finish(resume::commit(&process.catalog, &load(), &topic("events", 1), "main")).unwrap();
    load().check_cluster("main").unwrap();
    let table = finish(repartition(&process.catalog, &load(), &"bucket(2, f0)".parse().unwrap())).unwrap();
    finish(finish(process.read(&table, 2)).unwrap().commit(process.base(&table))).unwrap().unwrap();

    let (new, old): (Vec<_>, Vec<_>) = finish(rows(&load())).into_iter().partition(|row| row["kafka_generation"] == 1);
    assert_eq!((old.len(), old), (8, expected));
    assert_eq!(new.iter().map(|row| &row["kafka_offset"]).collect::<Vec<_>>(), [0, 1]);
}
