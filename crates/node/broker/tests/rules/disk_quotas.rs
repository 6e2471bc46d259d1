//! Work that runs out of space without warning, as under a filesystem quota, continues without a restart.

use std::path::Path;

use protocol::{ErrorCode, types::BrokerId};
use storage::disk::{Disk, FaultDisk};

use crate::{
    batches::{batch, keyed},
    cluster::Cluster,
    following::{TOPIC, are_equal, leader, produce, replica, replicated},
    log_dirs::{TWO, two_disks},
    node::TestNode,
    requests::{START, Settings, config, format_dirs, produce_request},
    topics::delete,
};

/// Long enough for the next attempt to open a log.
const RETRY_MS: u64 = 31_000;

fn free_space(node: &TestNode) {
    node.disk.fill_after(0, 0);
    (0..2).for_each(|_| node.pass_ms(RETRY_MS));
    assert!(node.node.replicas.dirs.are_all_online());
}

fn needs_space(node: &TestNode) -> bool {
    node.node.replicas.topics.all_partitions().iter().any(|partition| partition.needs_space())
}

/// A node whose disk became full this many changes after compaction began to rename its files.
fn interrupted_swap(changes: u64) -> TestNode {
    let node = TestNode::new();
    node.topic("t", 1, &[("cleanup.policy", "compact"), ("internal.segment.bytes", "250")]);
    for (key, value) in [("a", "old"), ("a", "new"), ("b", "kept"), ("c", "active")] {
        node.produced("t", keyed(&[(Some(key), value)]));
    }
    // The marker of this clean shutdown must not make the node skip recovery later.
    let node = node.restart();
    let disk = node.disk.clone();
    node.produced("t", keyed(&[(Some("d"), "unsynced")]));
    node.disk.before_rename(".cleaned", move || disk.fill_after(changes, u64::MAX));
    // Otherwise the log would be reopened at once, if its recovery needs no space.
    node.left_out.set("loader");
    // Compaction waits for the grace period that follows every start.
    for ms in [600_000, 15_000] {
        node.pass_ms(ms);
    }
    assert_eq!(node.node.trouble(), None, "after {changes} changes");
    node
}

#[test]
fn a_log_reopens_after_any_rename_of_compaction_found_no_space() {
    for changes in 0..16 {
        let node = interrupted_swap(changes);
        assert!(needs_space(&node) || changes > 2);
        node.left_out.set("");
        node.pass_ms(RETRY_MS);
        free_space(&node);
        assert_eq!(node.produced("t", keyed(&[(Some("e"), "later")])), 5);
        (0..2).for_each(|_| node.pass_ms(600_000));
        let expected = ["new", "kept", "active", "unsynced", "later"];
        assert_eq!(node.all_values("t", 0), expected, "after {changes} changes");
        assert_eq!(node.restart().all_values("t", 0), expected, "after {changes} changes");
    }
}

#[test]
fn a_shutdown_is_clean_only_if_there_is_room_to_recover_the_waiting_logs() {
    for (has_room, is_deleted) in [(false, false), (true, false), (true, true)] {
        let node = interrupted_swap(0);
        assert!(needs_space(&node));
        if has_room {
            node.disk.fill_after(0, 0);
        }
        if is_deleted {
            delete(&node, "t");
            assert!(node.disk.list(&node.path("t-0")).is_err());
        }
        assert_eq!(node.node.close(node.now()).is_ok(), has_room);
    }
}

#[test]
fn a_log_that_a_shutdown_has_recovered_keeps_its_records() {
    let node = interrupted_swap(0);
    node.disk.fill_after(0, 0);
    assert_eq!(node.restart().all_values("t", 0), ["old", "new", "kept", "active", "unsynced"]);
}

#[test]
fn a_follower_reopens_its_log_after_a_truncation_found_no_space() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["committed"]), ErrorCode::NONE);
    (1..3).for_each(|at| cluster.cut(0, at, true));
    assert_eq!(produce(&mut cluster, 0, 1, &["diverged"]), ErrorCode::NONE);
    cluster.stop(0);
    (1..3).for_each(|at| cluster.cut(0, at, false));
    cluster.until("another leader", |cluster| leader(cluster).is_some_and(|at| at != 0));
    let at = leader(&cluster).unwrap();
    assert_eq!(produce(&mut cluster, at, -1, &["later"]), ErrorCode::NONE);
    cluster.blocked = Some((BrokerId(1), "fetcher"));
    cluster.start(0);
    cluster.until("the start", |cluster| cluster.node(0).is_up());
    let follower = replica(&cluster, 0);
    let disk = cluster.members[0].disk.clone();
    disk.set_capacity(1 << 40);
    disk.fill_after(0, u64::MAX);
    cluster.blocked = None;
    cluster.until("the truncation", |_| !follower.is_open());
    disk.fill_after(0, 0);
    disk.set_capacity(u64::MAX);
    let is_in_sync = |cluster: &Cluster| {
        cluster.node(1).image().topics.by_name(TOPIC).unwrap().partitions[&0].isr.contains(&BrokerId(1))
    };
    cluster.until("equal logs", |cluster| is_in_sync(cluster) && are_equal(cluster, &["committed", "later"]));
}

/// Fails the next `times` operations that need space, from the moment that `path` is opened.
fn fill_at(disk: &FaultDisk, path: &str, times: u64) {
    let full = disk.clone();
    disk.before_open(path, move || full.fill_after(0, times));
}

#[test]
fn a_directory_without_space_for_its_lock_file_is_locked_later() {
    let (disk, settings) = (FaultDisk::new(1), TWO.iter().copied().collect::<Settings>());
    format_dirs(&disk, &config(&settings));
    fill_at(&disk, "/disk-b/.lock", 2);
    let node = TestNode::open(disk, settings, START).unwrap();
    assert!(node.node.replicas.dirs.are_all_online());
    assert!(node.disk.lock(Path::new("/disk-b/.lock")).is_err());
}

#[test]
fn a_journal_is_replayed_once_there_is_space() {
    for restarts in [false, true] {
        let node = two_disks();
        node.ask(11, &produce_request(-1, &[1, 3].map(|index| ("t", index, batch(&["journaled"])))));
        let (disk, settings, now) = node.die();
        disk.crash_by(&mut |_| 0);
        assert!(disk.size(Path::new("/disk-b/milena.journal.1")).is_ok());
        // The second attempt uses the reserve.
        fill_at(&disk, "/disk-b/milena.journal.1", 2);
        let node = TestNode::open(disk, settings, now).unwrap();
        node.disk.fill_after(0, u64::MAX);
        assert_eq!(node.fetch_from("t", 1, 0).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
        node.disk.fill_after(0, 0);
        let node = if restarts { node.kill() } else { node };
        free_space(&node);
        assert_eq!(node.produce_at(11, "t", 1, batch(&["next"])).base_offset.0, 2);
    }
}
