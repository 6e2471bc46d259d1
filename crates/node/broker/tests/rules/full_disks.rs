//! A disk with little space or none: writers ask for space first, and work that frees space needs none.

use std::path::Path;

use protocol::ErrorCode;
use storage::{
    SpaceLevel,
    disk::{Disk, FaultDisk, Open},
};

use crate::{
    batches::{batch, keyed},
    log_dirs::{TWO, places},
    moves::send,
    node::TestNode,
    requests::{DIR, START, Settings, config, format_dirs},
    topics::{delete, delete_records_request},
    transactional_produce::marker,
    watched::Watched,
};

const RESERVE: u64 = 20_000;
const SETTINGS: &[(&str, &str)] = &[("milena.disk.reserve.bytes", "20000"), ("log.segment.delete.delay.ms", "0")];

fn free(disk: &FaultDisk) -> u64 {
    disk.space(Path::new("/")).expect("a disk").0
}

/// Lets another program take all but `left` bytes of a large disk.
fn fill(node: &TestNode, left: u64) {
    const BYTES: u64 = 10 << 20;
    node.disk.set_capacity(u64::MAX);
    node.disk.open(Path::new("/other"), Open::OrCreate).expect("a file").allocate(BYTES).expect("there is room");
    node.disk.set_capacity(u64::MAX - free(&node.disk) + left);
}

/// The same, and the reserve is gone too.
fn fill_to_the_last_byte(node: &TestNode) {
    for dir in node.node.replicas.dirs.all() {
        node.disk.unlink(&dir.log_dir.path().join("milena.reserve")).expect("there is a reserve");
    }
    fill(node, 0);
}

fn level(node: &TestNode) -> SpaceLevel {
    node.node.replicas.dirs.metadata().log_dir.look_at_space(RESERVE).expect("a disk").level
}

/// A topic with ten records of 10 KB, each in a segment of its own.
fn ten_segments(node: &TestNode, configs: &[(&'static str, &'static str)]) {
    node.topic("t", 1, &[configs, &[("internal.segment.bytes", "1")]].concat());
    (0..10).for_each(|_| _ = node.produced("t", batch(&[&"x".repeat(10_000)])));
}

#[test]
fn compaction_leaves_producers_their_space_and_skips_a_log_that_does_not_fit() {
    let node = TestNode::with(SETTINGS);
    let compacted =
        |bytes| [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("internal.segment.bytes", bytes)];
    node.topic("large", 1, &compacted("200000"));
    node.topic("small", 1, &compacted("1"));
    for key in 0..25 {
        node.produced("large", keyed(&[(Some(&key.max(1).to_string()), &"x".repeat(10_000))]));
    }
    (0..3).for_each(|_| _ = node.produced("small", keyed(&[(Some("key"), "value")])));
    fill(&node, 5 * RESERVE);
    node.pass_ms(1000);
    node.pass_ms(15_000);
    let read = node.disk.bytes_read();
    for _ in 0..4 {
        node.pass_ms(15_000);
        node.produced("small", keyed(&[(Some("key"), "value")]));
    }
    assert!(node.disk.bytes_read() - read < 50_000, "the large log is not tried again and again");
    assert!(node.all_values("small", 0).len() <= 3, "the small log is compacted");
    let failure = node.node.replicas.cleaner.status(&node.node.replicas, node.now()).failure;
    assert_eq!(failure.map(|failure| failure.topic).as_deref(), Some("large"));

    node.disk.set_capacity(u64::MAX);
    (0..2).for_each(|_| node.pass_ms(15_000));
    assert!(node.disk.bytes_read() - read > 200_000, "with more space it is tried again");
}

/// Checks that the cleaner tries only once if `fault` happens after it has chosen a log.
fn assert_compaction_pauses_after(fault: impl FnOnce(&TestNode)) {
    let node = TestNode::with(SETTINGS);
    node.topic("t", 1, &[("cleanup.policy", "compact"), ("internal.segment.bytes", "50000")]);
    for key in 0..6 {
        node.produced("t", keyed(&[(Some(&key.max(1).to_string()), &"x".repeat(10_000))]));
    }
    node.left_out.set("cleaner");
    node.pass_ms(15_000);
    fault(&node);
    let bytes_read = || {
        let before = node.disk.bytes_read();
        (0..10).for_each(|_| node.work_once());
        node.disk.bytes_read() - before
    };
    assert!(bytes_read() > 0);
    assert_eq!(bytes_read(), 0);
}

#[test]
fn compaction_is_not_retried_on_a_disk_that_filled_up_since_the_last_check() {
    assert_compaction_pauses_after(|node| fill(node, 1000));
}

#[test]
fn compaction_pauses_after_its_directory_was_deleted_to_free_space() {
    assert_compaction_pauses_after(|node| node.disk.delete(&Path::new(DIR).join("t-0")));
}

#[test]
fn compaction_does_not_write_into_the_last_bytes() {
    let node = TestNode::with(SETTINGS);
    node.topic("t", 1, &[("cleanup.policy", "compact"), ("internal.segment.bytes", "200000")]);
    for key in 0..25 {
        node.produced("t", keyed(&[(Some(&key.max(1).to_string()), &"x".repeat(10_000))]));
    }
    fill(&node, 5 * RESERVE);
    node.pass_ms(1000);
    node.disk.keep_history();
    node.pass_ms(15_000);
    let least = node.disk.take_history().iter().map(free).min();
    assert!(least >= Some(2 * RESERVE - 1000), "{least:?} bytes were left");
}

#[test]
fn a_move_leaves_producers_their_space() {
    let node = TestNode::with(&[SETTINGS, TWO].concat());
    ten_segments(&node, &[]);
    node.pass_ms(60_000);
    node.topic("u", 1, &[]);
    fill(&node, 5 * RESERVE);
    node.pass_ms(1000);
    assert_eq!(send(&node, "t", 0, "/disk-b"), ErrorCode::NONE);
    (0..3).for_each(|_| node.pass_ms(5000));
    node.produced("u", batch(&[&"x".repeat(10_000)]));
    node.disk.set_capacity(u64::MAX);
    (0..3).for_each(|_| node.pass_ms(5000));
    assert_eq!(places(&node, "t"), [Some(vec![]), Some(vec![0])]);
}

#[test]
fn a_segment_is_not_preallocated_from_the_reserve() {
    let node = TestNode::with(SETTINGS);
    node.topic("t", 1, &[("preallocate", "true"), ("internal.segment.bytes", "95000")]);
    fill(&node, 5 * RESERVE);
    node.pass_ms(1000);
    node.produced("t", batch(&["one"]));
    assert!(level(&node) < SpaceLevel::Backpressure);
}

#[test]
fn retention_needs_no_space() {
    let node = TestNode::with(SETTINGS);
    ten_segments(&node, &[("retention.ms", "1000")]);
    fill_to_the_last_byte(&node);
    // Not even a directory can grow.
    node.disk.fill_after(0, u64::MAX);
    node.pass_ms(300_000);
    assert!(free(&node.disk) > 80_000, "{:?}", node.files("t"));
    assert_eq!(node.node.trouble(), None);
}

#[test]
fn files_are_freed_bit_by_bit_only_while_there_is_time() {
    for (is_full, passed_ms, is_gentle) in [(false, 10_000, true), (false, 12_000, false), (true, 1000, false)] {
        let disk = FaultDisk::new(1);
        let settings = SETTINGS[..1].iter().copied().collect::<Settings>();
        format_dirs(&disk, &config(&settings));
        let watched = Watched::new(&disk);
        let node = TestNode::open_on(watched.clone(), disk, settings, START).expect("a new node opens");
        ten_segments(&node, &[("retention.bytes", "1"), ("file.delete.delay.ms", "10000")]);
        node.pass_ms(300_000);
        let has_trash = || node.files("t").iter().any(|name| name.ends_with(".deleted"));
        assert!(has_trash());
        if is_full {
            fill(&node, 0);
        }
        node.pass_ms(passed_ms);
        node.work();
        assert!(!has_trash(), "{passed_ms}");
        assert_eq!(!watched.freed_gently.lock().is_empty(), is_gentle, "{passed_ms}");
    }
}

#[test]
fn deleted_segments_wait_for_their_delay_only_while_there_is_room() {
    let node = TestNode::with(&SETTINGS[..1]);
    ten_segments(&node, &[("retention.ms", "1000")]);
    let waiting = || node.files("t").iter().filter(|name| name.ends_with(".log.deleted")).count();
    node.pass_ms(300_000);
    node.pass_ms(2000);
    assert!(waiting() >= 9, "{:?}", node.files("t"));
    fill(&node, RESERVE / 2);
    node.pass_ms(2000);
    assert_eq!(waiting(), 0);
}

#[test]
fn deleted_records_leave_a_full_disk() {
    let node = TestNode::with(SETTINGS);
    ten_segments(&node, &[]);
    fill_to_the_last_byte(&node);
    let code = || node.ask(2, &delete_records_request("t", 0..1, 9)).topics[0].partitions[0].error_code;
    assert_eq!(code(), ErrorCode::KAFKA_STORAGE_ERROR, "a restart would not know the new start");
    node.pass_ms(300_000);
    assert_eq!(node.segments("t"), [9]);
    assert_eq!(code(), ErrorCode::NONE);
}

#[test]
fn a_deleted_topic_leaves_a_full_disk() {
    for can_rename in [true, false] {
        let node = TestNode::with(SETTINGS);
        ten_segments(&node, &[]);
        node.pass_ms(60_000);
        fill_to_the_last_byte(&node);
        if !can_rename {
            // The metadata log has its space already.
            node.disk.fill_after(2, u64::MAX);
        }
        delete(&node, "t");
        node.pass_ms(1000);
        assert_eq!(node.node.trouble(), None);
        let names = node.disk.list(Path::new(DIR)).expect("a directory");
        assert!(names.iter().all(|entry| !entry.name.starts_with("t-0")), "{names:?}");
    }
}

#[test]
fn a_node_stops_cleanly_and_starts_when_only_its_reserve_is_left() {
    let node = TestNode::with(SETTINGS);
    ten_segments(&node, &[]);
    fill(&node, 0);
    assert_eq!(node.restart().all_values("t", 0).len(), 10);
}

#[test]
fn the_end_of_a_transaction_gets_the_reserve() {
    for has_records in [false, true] {
        let node = TestNode::with(SETTINGS);
        node.topic("t", 1, &[]);
        if has_records {
            node.produced("t", batch(&["one"]));
        }
        fill(&node, 0);
        let written = node.ask(1, &marker("t", 0, 0, true));
        assert_eq!(written.markers[0].topics[0].partitions[0].error_code, ErrorCode::NONE, "records: {has_records}");
    }
}

#[test]
fn committed_records_stay_readable_if_a_killed_node_starts_with_no_byte_free() {
    let mut opened = 0;
    for changes in 0..40 {
        let node = TestNode::with(&[SETTINGS, &[("milena.durability", "power-loss")]].concat());
        ten_segments(&node, &[]);
        let (disk, settings, now) = node.die();
        let node = TestNode::open(disk, settings, now).expect("it starts");
        node.disk.fill_after(changes, u64::MAX);
        let topic = node.node.replicas.topics.by_name("t").expect("a topic");
        if let Some(partition) = topic.partition(0).filter(|partition| partition.open()) {
            assert_eq!(partition.high_watermark().0, 10, "full after {changes} changes");
            opened += 1;
        }
    }
    assert!(opened > 0);
}

#[test]
fn a_node_that_cannot_start_for_lack_of_space_says_so() {
    let mut node = TestNode::with(SETTINGS);
    for _ in 0..10 {
        fill(&node, 0);
        let (disk, settings, now) = node.die();
        match TestNode::open(disk, settings, now) {
            Ok(next) => node = next,
            Err(error) => return assert!(error.to_string().contains("is full, including the reserve"), "{error}"),
        }
    }
    panic!("it starts without space");
}
