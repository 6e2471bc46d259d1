//! Data directories that earlier versions wrote, of Milena and of Apache Kafka: they open whole, whatever the node did
//! last.
//!
//! In `tests/released`, a script beside those of Milena has made them, and says what is in them.

use std::{io::IoSlice, path::Path};

use protocol::{
    ErrorCode,
    messages::metadata::MetadataRequest,
    records::{Compression, CompressionType, compression::decompress, legacy::Crc32},
    types::{Monotonic, Now, Offset, Timestamp},
};
use storage::{
    Disk,
    disk::{FaultDisk, Open, read_file, write_file},
};

use crate::{
    batches::{batch, parse, values},
    configs::{BROKER, TOPIC, value},
    node::TestNode,
    requests::{DIR, Settings, bytes, fetch_partition, fetch_request, only_fetched},
};

#[path = "../../../../pure/protocol/src/records/legacy/build.rs"]
mod build;
mod cluster;

/// A day after the directories of cb6007e were written.
const NOW: Now = Now { mono: Monotonic(0), wall: Timestamp(1_797_600_000_000) };

/// A day after the others were written.
const LATER: Now = Now { mono: Monotonic(0), wall: Timestamp(1_798_334_000_000) };

/// A disk with the files of a `.tar.gz` in the node's directory.
fn unpacked(archive: &[u8]) -> FaultDisk {
    unpacked_in(Path::new(DIR), archive)
}

fn unpacked_in(dir: &Path, archive: &[u8]) -> FaultDisk {
    const BLOCK: usize = 512;
    let disk = FaultDisk::new(1);
    disk.create_dir(dir).expect("a disk");
    let tar = decompress(CompressionType::Gzip, archive, 64 << 20).expect("an archive");
    let mut rest = &tar[..];
    while rest[0] != 0 {
        let (header, behind) = rest.split_at(BLOCK);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_matches('\0').to_owned();
        let (name, is_dir) = (text(&header[..100]), header[156] == b'5');
        let size = usize::from_str_radix(&text(&header[124..135]), 8).expect("a size");
        // The beginning of a long path has a field of its own.
        let path = Path::new(&text(&header[345..500])).join(name);
        let path = dir.join(path.strip_prefix(".").expect("a path in the archive's directory"));
        if !is_dir {
            let file = disk.open(&path, Open::New).expect("a disk");
            file.write_at(0, &mut [IoSlice::new(&behind[..size])]).expect("a disk");
        } else if path != dir {
            disk.create_dir(&path).expect("a disk");
        }
        rest = &behind[size.next_multiple_of(BLOCK)..];
    }
    disk.file_system(Path::new("/")).and_then(|everything| everything.sync()).expect("a disk");
    disk
}

fn topics(node: &TestNode) -> Vec<String> {
    let told = node.ask(12, &MetadataRequest { topics: None, ..MetadataRequest::default() });
    let mut names = told.topics.iter().filter_map(|topic| topic.name.as_ref()).map(ToString::to_string);
    let mut names = names.by_ref().collect::<Vec<_>>();
    names.sort();
    names
}

/// The numbers that the values in a partition begin with, and of which offsets it has none.
fn numbers(node: &TestNode, topic: &'static str, mut offset: i64) -> (Vec<String>, Vec<i64>) {
    let (mut numbers, mut damaged) = (Vec::new(), Vec::new());
    loop {
        let data = node.fetch(topic, offset);
        if data.error_code == ErrorCode::KAFKA_STORAGE_ERROR {
            damaged.push(offset);
            offset += 1;
            continue;
        }
        assert_eq!(data.error_code, ErrorCode::NONE);
        let records = bytes(&data);
        let Some(last) = parse(&records).last().map(|batch| batch.next_offset().0) else { return (numbers, damaged) };
        numbers.extend(values(&records).iter().map(|value| value[..3].to_owned()));
        offset = last;
    }
}

fn counted(range: std::ops::Range<i32>) -> Vec<String> {
    range.map(|i| format!("{i:03}")).collect()
}

/// What is there after either end.
fn check(node: &TestNode) {
    let (latest, damaged) = numbers(node, "latest", 0);
    assert_eq!((&latest[latest.len() - 7..], damaged), (&counted(53..60)[..], vec![]), "the last of each key");
    assert_eq!(crate::offsets::fetched_of(node, "readers", "records").0, 7);
    assert_eq!(value(node, TOPIC, "records", "segment.bytes"), "1048576");
    assert_eq!(value(node, TOPIC, "latest", "cleanup.policy"), "compact");
}

#[test]
fn the_directory_of_cb6007e_opens_whole_after_a_clean_stop() {
    let disk = unpacked(include_bytes!("../released/cb6007e/stopped.tar.gz"));
    let node = TestNode::open(disk, Settings::new(), NOW).expect("it opens");
    assert_eq!(topics(&node), ["__consumer_offsets", "gone", "latest", "records"]);
    check(&node);
    assert_eq!(numbers(&node, "records", 0), (counted(0..60), vec![]));
    let small = values(&bytes(&node.fetch_from("records", 1, 0)));
    assert_eq!(small, (1..=20).map(|i| i.to_string()).collect::<Vec<_>>());
    let (looked_at, _) = node.node.replicas.recovered_bytes();
    assert!(looked_at < 4096, "{looked_at} bytes are looked at again, and not only the metadata log");
    assert_eq!(node.produced("records", batch(&["new"])), 60);
}

#[test]
fn the_directory_of_cb6007e_opens_whole_after_a_kill() {
    let disk = unpacked(include_bytes!("../released/cb6007e/killed.tar.gz"));
    let node = TestNode::open(disk, Settings::new(), NOW).expect("it opens");
    assert_eq!(topics(&node), ["__consumer_offsets", "latest", "records"]);
    check(&node);
    assert_eq!(node.list_offset(11, "records", -2).offset, Offset(5), "what was deleted stays deleted");
    let whole = [counted(5..30), counted(35..60)].concat();
    assert_eq!(
        numbers(&node, "records", 5),
        (whole, (30..35).collect()),
        "what was fenced off still is, and only that"
    );
    let small = values(&bytes(&node.fetch_from("records", 1, 0)));
    assert_eq!(small[19..], ["20", "before the checkpoint", "behind the checkpoint"]);
    assert_eq!(value(&node, TOPIC, "records", "max.message.bytes"), "2000000");
    assert_eq!(value(&node, BROKER, "1", "log.cleaner.threads"), "2");
    assert_eq!(node.produced("records", batch(&["new"])), 60);
}

#[test]
fn the_directory_of_5e93a1d_opens_with_the_records_that_only_its_journal_has() {
    let disk = unpacked(include_bytes!("../released/5e93a1d/power-cut.tar.gz"));
    for partition in 0..2 {
        let path = Path::new(DIR).join(format!("records-{partition}/00000000000000000000.log"));
        let segment = read_file(&disk, &path, 1 << 20).expect("a segment");
        let has = |number: &str| String::from_utf8_lossy(&segment).contains(&format!("{number} of {partition}"));
        assert!(has("014") && !has("015"), "the segment lacks the last records");
    }
    let written = |partition| (0..20).map(|i| format!("{i:03} of {partition}")).collect::<Vec<_>>();
    let read = |node: &TestNode, partition| values(&bytes(&node.fetch_from("records", partition, 0)));
    let node = TestNode::open(disk, Settings::new(), LATER).expect("it opens");
    assert_eq!(topics(&node), ["records"]);
    assert_eq!([read(&node, 0), read(&node, 1)], [written(0), written(1)]);
    assert_eq!(value(&node, TOPIC, "records", "milena.durability"), "power-loss");
    assert_eq!(node.produced("records", batch(&["new"])), 20);

    let (disk, settings, now) = node.die();
    disk.crash();
    let node = TestNode::open(disk, settings, now).expect("it opens again");
    assert_eq!([read(&node, 0), read(&node, 1)], [[written(0), vec!["new".to_owned()]].concat(), written(1)]);
}

#[test]
fn records_of_before_kafka_0_11_are_sent_as_they_are() {
    let node = TestNode::new();
    node.topic("t", 1, &[]);
    node.produced("t", batch(&["x"]));
    let (disk, settings, now) = node.die();
    let old = build::log().concat();
    write_file(&disk, &Path::new(DIR).join("t-0/00000000000000000000.log"), &old).expect("a disk");
    for ours in ["milena.manifest", "milena.recovery-points", "t-0/milena.producers"] {
        let _ = disk.unlink(&Path::new(DIR).join(ours));
    }
    let node = TestNode::open(disk, settings, now).expect("it starts");
    for version in 4..=12 {
        let data = only_fetched(node.ask(version, &fetch_request(&[("t", &[fetch_partition(0, 0)])])));
        assert_eq!((data.high_watermark, bytes(&data)), (Offset(20), old.clone()), "version {version}");
    }
    let found = [0, build::timestamp(12), build::APPENDED].map(|time| node.list_offset(11, "t", time));
    assert_eq!(found.map(|found| (found.offset.0, found.leader_epoch.0)), [(8, -1), (12, -1), (17, -1)]);
    assert_eq!(build::value(12).zip(build::value(17)), Some(("value 12".into(), "value 17".into())));
    assert_eq!((build::key(0), node.produced("t", batch(&["new"]))), ("a".to_owned(), 20));
}
