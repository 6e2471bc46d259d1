//! The scrubber finishes its passes in time, whatever restarts and config changes come in between.

use protocol::ErrorCode;
use storage::{disk::Disk, files};

use crate::{batches::batch, node::TestNode, requests::set_configs};

const RATE: &str = "milena.scrub.bytes.per.second";
const INTERVAL: &str = "milena.scrub.interval.ms";
const MIB: u64 = 1 << 20;

/// Three topics with four segments of about 1 MB each.
fn node(settings: &[(&'static str, &'static str)]) -> TestNode {
    let node = TestNode::with(settings);
    let records = batch(&[&"x".repeat(500_000)]);
    for name in ["a", "b", "c"] {
        node.topic(name, 1, &[("segment.bytes", "1048576")]);
        (0..8).for_each(|_| _ = node.produced(name, records.clone()));
    }
    node
}

/// Runs the scrubber for some time, and returns how many bytes it has read.
fn scrub(node: &TestNode, ms: u64) -> u64 {
    let (replicas, end) = (&node.node.replicas, node.now().mono.plus_ms(ms));
    let before = replicas.scrubber.bytes.get();
    while node.now().mono < end {
        let due = node.node.scrub(node.now()).min(end);
        if due > node.now().mono {
            node.pass_ms(due.since(node.now().mono).as_millis().max(1) as u64);
        }
    }
    replicas.scrubber.bytes.get() - before
}

fn completed(node: &TestNode) -> Option<i64> {
    node.node.replicas.scrub_status().last_completed_ms
}

fn configure(node: &TestNode, name: &'static str, value: &'static str) {
    assert_eq!(node.ask(1, &set_configs(4, "", &[(name, value)])).responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn a_pass_continues_after_restarts_and_is_not_repeated() {
    // A pass takes 12 or 120 seconds.
    for (rate, ms, restart) in
        [("1000000", 4000, TestNode::restart as fn(TestNode) -> TestNode), ("100000", 40_000, TestNode::kill)]
    {
        let mut node = node(&[(RATE, rate)]);
        let mut restarts = 0;
        while completed(&node).is_none() {
            assert!(restarts < 7, "the pass starts over");
            scrub(&node, ms);
            (node, restarts) = (restart(node), restarts + 1);
        }
        assert!(restarts >= 3);
        assert_eq!(scrub(&node, 5000), 0);
    }
}

#[test]
fn the_progress_includes_logs_that_are_opened_after_the_pass_has_resumed() {
    let node = node(&[(RATE, "500000")]);
    scrub(&node, 3000);
    let node = node.restart();
    scrub(&node, 100);
    for name in ["a", "b", "c"] {
        node.records(name, 0);
    }
    scrub(&node, 3000);
    let percent = node.node.replicas.scrub_status().percent;
    assert!((10..50).contains(&percent), "{percent}");
}

#[test]
fn a_corrupt_position_starts_a_new_pass_and_a_full_disk_stops_none() {
    let node = node(&[]);
    scrub(&node, 5000);
    let path = node.path(files::SCRUB);
    node.disk.flip_bit(&path, 5, 0);
    let node = node.restart();
    assert_eq!(completed(&node), None);
    node.disk.unlink(&path).unwrap();
    node.disk.set_capacity(0);
    assert!(scrub(&node, 5000) > 11 * MIB && completed(&node).is_some());
}

#[test]
fn the_rate_rises_to_meet_the_interval_unless_it_is_set() {
    for (settings, finishes) in [(&[(INTERVAL, "2000")][..], true), (&[(INTERVAL, "2000"), (RATE, "4194304")], false)] {
        let node = node(settings);
        scrub(&node, 1000);
        let status = node.node.replicas.scrub_status();
        assert!(status.is_running && (25..75).contains(&status.percent), "{status:?}");
        scrub(&node, 1000);
        assert_eq!(completed(&node).is_some(), finishes);
    }
}

#[test]
fn changed_configs_apply_at_once() {
    let node = node(&[]);
    scrub(&node, 10_000);
    assert_eq!(scrub(&node, 10_000), 0);
    configure(&node, RATE, "0");
    configure(&node, INTERVAL, "15000");
    assert!(scrub(&node, 2000) == 0 && !node.node.replicas.scrub_status().is_enabled);
    configure(&node, RATE, "1");
    assert!(scrub(&node, 2000) < MIB);
    configure(&node, RATE, "");
    assert!(scrub(&node, 5000) > 11 * MIB);
}

#[test]
fn a_partition_that_grows_faster_than_it_is_scrubbed_does_not_hold_up_the_pass() {
    let node = TestNode::with(&[(RATE, "500000")]);
    node.topic("t", 1, &[("segment.bytes", "1048576")]);
    let records = batch(&[&"x".repeat(500_000)]);
    for _ in 0..10 {
        (0..2).for_each(|_| _ = node.produced("t", records.clone()));
        scrub(&node, 1000);
    }
    assert!(completed(&node).is_some());
}
