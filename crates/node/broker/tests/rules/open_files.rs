//! A process that may open few files, or for a while none at all: no disk has failed.

use metadata::MetadataVersion;
use protocol::ErrorCode;
use storage::disk::{Disk, FaultDisk};

use crate::{
    batches::{batch, keyed},
    cluster::{Cluster, is_agreed},
    following::{are_equal, create, leader, produce, replicated},
    log_dirs::TWO,
    moves::send,
    node::TestNode,
    requests::{START, Settings, config, fetch_partition, fetch_request, fetched, format_dirs},
    topics::{delete, delete_records_request},
};

fn limited(max: usize, settings: &[(&'static str, &'static str)]) -> TestNode {
    let (disk, settings) = (FaultDisk::new(1), settings.iter().copied().collect::<Settings>());
    format_dirs(&disk, &config(&settings));
    disk.set_open_files_max(max);
    TestNode::open(disk, settings, START).expect("a new node opens")
}

fn shortages(node: &TestNode) -> u64 {
    node.disk.descriptors().expect("it has some").shortages()
}

fn assert_well(node: &TestNode, when: &str) {
    assert_eq!(node.node.trouble(), None, "{when}");
    assert_eq!(node.node.replicas.dirs.failed_ids(), [], "{when}");
    assert!(node.node.replicas.topics.all_partitions().iter().all(|partition| !partition.is_offline()), "{when}");
}

#[test]
fn a_node_serves_more_partitions_than_it_may_open_files() {
    const PARTITIONS: i32 = 150;
    let mut node = limited(64, TWO);
    node.topic("t", PARTITIONS, &[]);
    for again in [TestNode::kill, TestNode::lose_all_but_synced, TestNode::restart] {
        // The second round goes through the journals.
        for partition in (0..PARTITIONS).chain(0..PARTITIONS) {
            assert_eq!(node.produce_at(11, "t", partition, batch(&["one"])).error_code, ErrorCode::NONE);
        }
        node = again(node);
    }
    // A response keeps the file of each partition open until it is sent.
    let mut wanted: Vec<_> = (0..PARTITIONS).map(|partition| fetch_partition(partition, 0)).collect();
    while !wanted.is_empty() {
        let mut served = fetched(node.ask(12, &fetch_request(&[("t", &wanted)])));
        served.retain(|data| data.error_code != ErrorCode::KAFKA_STORAGE_ERROR);
        assert!(!served.is_empty() && served.iter().all(|data| data.high_watermark.0 == 6));
        wanted.retain(|one| served.iter().all(|data| data.partition_index != one.partition));
    }
    assert_well(&node, "at the end");
    assert_eq!(shortages(&node), 0, "it keeps to its limit");
}

#[test]
fn a_cached_file_is_closed_when_another_one_is_needed() {
    let node = TestNode::with(TWO);
    node.topic("t", 40, &[]);
    node.disk.run_short(0, 16);
    for partition in 0..40 {
        assert_eq!(node.produce_at(11, "t", partition, batch(&["one"])).error_code, ErrorCode::NONE);
    }
    assert_well(&node, "at the end");
}

#[test]
fn a_log_with_more_unsynced_segments_than_the_limit_becomes_durable() {
    let node = TestNode::with(&[("milena.durability", "power-loss")]);
    node.topic("t", 1, &[("internal.segment.bytes", "1")]);
    (0..100).for_each(|_| _ = node.produced("t", batch(&["one"])));
    // No checkpoint knows of these segments yet, so the next start syncs them all.
    node.disk.set_open_files_max(64);
    let node = node.kill();
    assert_eq!(node.produced("t", batch(&["two"])), 100);
}

/// Does a bit of everything while no file can be opened from the n-th on. Returns whether it came to that.
fn work_in_shortage(after: u64) -> bool {
    const SMALL: (&str, &str) = ("internal.segment.bytes", "150");
    let when = format!("after {after} files");
    let node = TestNode::with(&[TWO, &[("metadata.log.max.record.bytes.between.snapshots", "300")]].concat());
    node.topic("t", 1, &[SMALL, ("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "0")]);
    node.topic("gone", 1, &[]);
    node.produced("gone", batch(&["one"]));
    node.disk.run_short(after, 0);
    let mut acknowledged = Vec::new();
    let mut write = |number: usize| {
        let value = format!("value {number}");
        let records = keyed(&[(Some("same"), "old"), (Some(&value), &value)]);
        let code = node.produce("t", records).error_code;
        let allowed = [ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR, ErrorCode::REQUEST_TIMED_OUT];
        assert!(allowed.contains(&code), "{when}: {code}");
        acknowledged.extend((code == ErrorCode::NONE).then_some(value));
    };
    (0..4).for_each(&mut write);
    node.ask(2, &delete_records_request("t", 0..1, 1));
    delete(&node, "gone");
    node.pass_ms(300_000);
    assert_eq!(send(&node, "t", 0, "/disk-b"), ErrorCode::NONE, "{when}");
    node.pass_ms(60_000);
    node.fetch("t", 1);
    write(4);
    assert_well(&node, &when);

    node.disk.end_shortage();
    (0..3).for_each(|_| node.pass_ms(60_000));
    node.produced("t", keyed(&[(Some("last"), "last")]));
    assert_well(&node, &when);
    let is_met = shortages(&node) > 0;
    let node = node.lose_all_but_synced();
    let values = node.all_values("t", node.list_offset(11, "t", -2).offset.0);
    assert!(acknowledged.iter().all(|value| values.contains(value)), "{when}: {values:?}");
    let names = ["/disk-a", "/disk-b"].map(|dir| node.disk.list(dir.as_ref()).expect("a directory")).concat();
    let logs = names.iter().filter(|entry| entry.name.starts_with("t-0") || entry.name.starts_with("gone"));
    assert_eq!(logs.map(|entry| &entry.name).collect::<Vec<_>>(), ["t-0"], "{when}");
    assert!(node.disk.list("/disk-b/t-0".as_ref()).is_ok(), "{when}: the move has ended");
    is_met
}

#[test]
fn whenever_a_shortage_begins_nothing_fails_for_good_and_nothing_is_lost() {
    let met = (0..).take_while(|after| work_in_shortage(*after)).count();
    assert!(met > 50, "{met}");
}

#[test]
fn a_log_that_cannot_be_opened_for_a_while_is_opened_later() {
    let node = TestNode::new();
    node.topic("t", 1, &[]);
    node.produced("t", batch(&["one"]));
    let node = node.kill();
    node.disk.run_short(0, 0);
    assert_eq!(node.fetch("t", 0).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    (0..3).for_each(|_| node.pass_ms(1000));
    node.disk.end_shortage();
    (0..3).for_each(|_| node.pass_ms(1000));
    assert_eq!(node.all_values("t", 0), ["one"]);
}

#[test]
fn a_cluster_elects_leaders_and_cuts_logs_although_files_run_short() {
    let all_run = |cluster: &Cluster| cluster.running().all(|(_, node)| node.trouble().is_none());
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["before"]), ErrorCode::NONE);
    (1..3).for_each(|at| cluster.pause(at, true));
    assert_eq!(produce(&mut cluster, 0, 1, &["never committed"]), ErrorCode::NONE);
    (0..3).for_each(|at| cluster.kill(at));
    (1..3).for_each(|at| cluster.pause(at, false));
    (1..3).for_each(|at| cluster.start(at));
    cluster.members[1].disk.run_short(0, 0);
    (0..5000).for_each(|_| cluster.step());
    assert!(all_run(&cluster));
    cluster.members[1].disk.end_shortage();
    cluster.start(0);
    cluster.members[0].disk.run_short(0, 0);
    (0..5000).for_each(|_| cluster.step());
    assert!(all_run(&cluster));
    cluster.members[0].disk.end_shortage();
    cluster.until("a leader", |cluster| leader(cluster).is_some());
    cluster.until("equal logs", |cluster| all_run(cluster) && are_equal(cluster, &["before"]));
}

#[test]
fn a_follower_whose_sync_fails_backs_off() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("milena.durability", "power-loss"), ("internal.segment.bytes", "100")]);
    assert_eq!(produce(&mut cluster, 0, -1, &["first"]), ErrorCode::NONE);
    // The record goes into a new segment, whose directory then cannot be opened for the sync.
    let (disk, short) = (cluster.members[1].disk.clone(), cluster.members[1].disk.clone());
    disk.before_write("00000000000000000001.log", move || short.run_short(0, 0));
    assert_eq!(produce(&mut cluster, 0, 1, &["second"]), ErrorCode::NONE);
    // Long enough for the sync to become overdue, and be requested again.
    cluster.pass(1600);
    let attempts = disk.descriptors().expect("it has some").shortages();
    assert!((1..50).contains(&attempts), "{attempts} attempts to open a file");
    disk.end_shortage();
    assert_eq!(produce(&mut cluster, 0, -1, &["third"]), ErrorCode::NONE);
}

/// Two replicas lose an acknowledged record in a power cut, and the third cannot open its log for a while.
fn the_longest_log_opens_late(level: MetadataVersion) {
    for longest in 0..3 {
        let mut cluster = Cluster::of_level(level, 3, &[]);
        cluster.until("a cluster of three", is_agreed);
        create(&mut cluster, 1, &[]);
        assert_eq!(produce(&mut cluster, 0, -1, &["acknowledged"]), ErrorCode::NONE);
        (0..3).for_each(|at| cluster.kill(at));
        (0..3).filter(|at| *at != longest).for_each(|at| cluster.members[at].disk.crash_by(&mut |_| 0));
        (0..3).for_each(|at| cluster.start(at));
        // Opening a log begins with this file. An earlier shortage would keep the node from joining.
        let disk = cluster.members[longest].disk.clone();
        cluster.members[longest].disk.before_open("meta.properties", move || disk.run_short(0, 0));
        cluster.until("a cluster of three", is_agreed);
        cluster.pass(3000);
        assert_eq!(leader(&cluster), None, "node {longest} has not said where its log ends");
        cluster.members[longest].disk.end_shortage();
        cluster.until("equal logs", |cluster| are_equal(cluster, &["acknowledged"]));
    }
}

#[test]
fn an_unclean_recovery_waits_for_a_log_that_cannot_be_opened_yet() {
    the_longest_log_opens_late(MetadataVersion::LATEST);
}

#[test]
fn an_unclean_recovery_waits_for_it_without_eligible_leader_replicas_too() {
    the_longest_log_opens_late(MetadataVersion(21));
}
