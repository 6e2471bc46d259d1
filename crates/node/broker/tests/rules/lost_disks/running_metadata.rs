//! A running node repairs its metadata files from memory, and never sends corrupt metadata to another node.

use std::path::{Path, PathBuf};

use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData},
        fetch_snapshot::{FetchSnapshotRequest, RequestPartitionSnapshot, RequestSnapshotId, RequestTopicSnapshot},
    },
    types::{BrokerId, LeaderEpoch, Offset},
};
use quorum::Quorum;
use raft::{QUORUM_STATE_FILE, Snapshot, SnapshotId};
use storage::{
    disk::{Disk, FaultDisk, Open, read_file, write_file},
    files,
};

use super::{SNAPSHOTS, create, metadata_dir};
use crate::{
    cluster::{Cluster, is_agreed},
    node::TestNode,
    requests::{DIR, bytes, only_fetched, set_configs},
};

/// Enough for the periodic check.
const CHECK_MS: u64 = 5000;
const TOPICS: [&str; 3] = ["topic-a", "topic-b", "topic-c"];

fn names(disk: &FaultDisk) -> Vec<String> {
    disk.list(&metadata_dir()).unwrap_or_default().into_iter().map(|entry| entry.name).collect()
}

fn last(disk: &FaultDisk, ending: &str) -> PathBuf {
    metadata_dir().join(names(disk).into_iter().filter(|name| name.ends_with(ending)).max().expect(ending))
}

fn read(disk: &FaultDisk, path: &Path) -> Vec<u8> {
    read_file(disk, path, u64::MAX).unwrap()
}

fn flip(disk: &FaultDisk, path: &Path, topic: &str) {
    let at = read(disk, path).windows(topic.len()).position(|name| name == topic.as_bytes());
    disk.flip_bit(path, at.expect("the file has the topic"), 0);
}

fn truncate(disk: &FaultDisk, path: &Path) {
    disk.open(path, Open::Existing).and_then(|file| file.truncate(file.size()? / 2).and(file.sync())).unwrap();
}

fn has_snapshot(disk: &FaultDisk) -> bool {
    names(disk).iter().filter_map(|name| SnapshotId::from_file_name(name)).any(|id| id != SnapshotId::BOOTSTRAP)
}

fn with_topics(node: TestNode) -> TestNode {
    for name in TOPICS {
        node.topic(name, 20, &[]);
        node.pass_ms(100);
    }
    node
}

fn knows_all(node: &broker::node::Node) -> bool {
    TOPICS.iter().all(|name| node.image().topics.by_name(name).is_some())
}

fn fetch(node: &TestNode) -> PartitionData<'static> {
    let partition = FetchPartition {
        current_leader_epoch: node.node.quorum.status().epoch,
        fetch_offset: Offset::ZERO,
        last_fetched_epoch: LeaderEpoch(0),
        ..Default::default()
    };
    let topics = vec![FetchTopic { topic_id: Quorum::TOPIC_ID, partitions: vec![partition], ..Default::default() }];
    only_fetched(node.ask(17, &FetchRequest { topics, max_wait_ms: 0, session_epoch: -1, ..Default::default() }))
}

fn fetch_snapshot(node: &TestNode) -> Result<Vec<u8>, ErrorCode> {
    let id = fetch(node).snapshot_id;
    let partition = RequestPartitionSnapshot {
        current_leader_epoch: node.node.quorum.status().epoch,
        snapshot_id: RequestSnapshotId { end_offset: id.end_offset, epoch: id.epoch },
        ..Default::default()
    };
    let topics = vec![RequestTopicSnapshot { name: "__cluster_metadata".into(), partitions: vec![partition] }];
    let response = node.ask(1, &FetchSnapshotRequest { replica_id: BrokerId(9), topics, ..Default::default() });
    let partition = &response.topics[0].partitions[0];
    match partition.error_code {
        ErrorCode::NONE => Ok(partition.unaligned_records.as_bytes().to_vec()),
        error => Err(error),
    }
}

#[test]
fn the_only_voter_repairs_every_fault_of_every_file() {
    let faults: [fn(&FaultDisk, &Path); 5] = [
        |disk, path| disk.add_bad_sectors(path, 0..8),
        |disk, path| disk.flip_bit(path, disk.size(path).unwrap() as usize / 2, 0),
        |disk, path| _ = write_file(disk, path, &vec![0; disk.size(path).unwrap() as usize]).unwrap(),
        truncate,
        |disk, path| disk.unlink(path).unwrap(),
    ];
    for (ending, settings) in [(".log", &[][..]), (".checkpoint", SNAPSHOTS), (QUORUM_STATE_FILE, &[])] {
        for (number, fault) in faults.iter().enumerate() {
            let node = with_topics(TestNode::with(settings));
            node.pass_ms(CHECK_MS);
            let path = last(&node.disk, ending);
            let intact = read(&node.disk, &path);
            fault(&node.disk, &path);
            while node.node.replicas.scrubber.passes.get() == 0 {
                node.node.scrub(node.now());
                node.pass_ms(1000);
            }
            node.pass_ms(CHECK_MS);
            assert!(ending != QUORUM_STATE_FILE || read(&node.disk, &path) == intact, "fault {number}");
            node.topic("later", 1, &[]);
            let node = node.lose_all_but_synced();
            assert!(knows_all(&node.node) && node.node.image().topics.by_name("later").is_some(), "{ending}: {number}");
        }
    }
}

#[test]
fn a_deleted_directory_and_a_truncation_that_an_append_hides_are_found_without_the_scrubber() {
    let faults: [fn(&TestNode); 2] = [
        |node| {
            names(&node.disk).iter().for_each(|name| node.disk.unlink(&metadata_dir().join(name)).unwrap());
            node.disk.remove_dir(&metadata_dir()).unwrap();
        },
        |node| {
            truncate(&node.disk, &last(&node.disk, ".log"));
            node.topic("later", 1, &[]);
        },
    ];
    for fault in faults {
        let node = with_topics(TestNode::new());
        node.pass_ms(CHECK_MS);
        fault(&node);
        node.pass_ms(CHECK_MS);
        let names = names(&node.disk);
        assert!(
            [files::SYNCED, files::COMMITTED, QUORUM_STATE_FILE].iter().all(|name| names.contains(&(*name).into()))
        );
        assert!(knows_all(&node.lose_all_but_synced().node));
    }
}

#[test]
fn a_clean_stop_repairs_first() {
    let node = with_topics(TestNode::new());
    node.disk.unlink(&last(&node.disk, ".log")).unwrap();
    assert!(knows_all(&node.restart().node));
}

#[test]
fn a_repair_waits_for_disk_space_and_for_its_own_directory() {
    let node = with_topics(TestNode::with(&[("milena.disk.reserve.bytes", "0")]));
    let meta = Path::new(DIR).join("meta.properties");
    let own = read(&node.disk, &meta);
    truncate(&node.disk, &last(&node.disk, ".log"));
    node.disk.set_capacity(0);
    node.pass_ms(CHECK_MS);
    node.disk.set_capacity(u64::MAX);
    write_file(&node.disk, &meta, b"version=1\nnode.id=1\ncluster.id=other\n").unwrap();
    node.pass_ms(CHECK_MS);
    assert!(!has_snapshot(&node.disk) && node.node.trouble().is_none());
    write_file(&node.disk, &meta, &own).unwrap();
    node.pass_ms(CHECK_MS);
    assert!(knows_all(&node.kill().node));
}

#[test]
fn no_flipped_byte_of_the_log_is_sent() {
    let node = TestNode::new().on_controller();
    // Otherwise the first repair would end the test.
    node.left_out.set("snapshots");
    let path = last(&node.disk, ".log");
    let intact = read(&node.disk, &path);
    assert_eq!(bytes(&fetch(&node)), intact);
    for byte in 0..intact.len() {
        node.disk.flip_bit(&path, byte, 0);
        let sent = bytes(&fetch(&node));
        assert!(sent.len() <= byte && intact.starts_with(&sent), "byte {byte}");
        node.disk.flip_bit(&path, byte, 0);
    }
}

#[test]
fn no_flipped_byte_of_a_snapshot_is_sent() {
    let node = TestNode::with(SNAPSHOTS);
    node.topic(TOPICS[0], 20, &[]);
    node.pass_ms(100);
    let node = node.on_controller();
    node.left_out.set("snapshots");
    let path = last(&node.disk, ".checkpoint");
    let intact = read(&node.disk, &path);
    assert_eq!(fetch_snapshot(&node), Ok(intact.clone()));
    for byte in 0..intact.len() {
        node.disk.flip_bit(&path, byte, 0);
        assert_eq!(fetch_snapshot(&node), Err(ErrorCode::SNAPSHOT_NOT_FOUND), "byte {byte}");
        node.disk.flip_bit(&path, byte, 0);
    }
    flip(&node.disk, &path, TOPICS[0]);
    node.left_out.set("");
    node.pass_ms(1);
    assert!(Snapshot::read(&fetch_snapshot(&node).unwrap()).is_ok());
}

fn cluster_with_topics(mut cluster: Cluster, broker: i32) -> Cluster {
    cluster.until("a cluster", is_agreed);
    TOPICS.into_iter().for_each(|name| create(&mut cluster, name, &[&[broker]]));
    cluster.until("all have the topics", is_whole);
    cluster
}

fn is_whole(cluster: &Cluster) -> bool {
    is_agreed(cluster) && cluster.running().all(|(_, node)| knows_all(node) && node.why_not_counted().is_none())
}

#[test]
fn a_node_with_an_empty_log_joins_a_controller_with_a_corrupt_log_or_snapshot() {
    let always = [("metadata.log.max.record.bytes.between.snapshots", "1"), SNAPSHOTS[1]];
    for (ending, settings) in [(".log", &[][..]), (".checkpoint", &always)] {
        let mut cluster = cluster_with_topics(Cluster::new(3, settings), 1);
        let leader = cluster.controller().unwrap();
        let (other, epoch) = ((leader + 1) % 3, cluster.node(leader).quorum.status().epoch);
        cluster.stop(other);
        cluster.remove_metadata_log(other);
        let disk = cluster.members[leader].disk.clone();
        flip(&disk, &last(&disk, ending), TOPICS[0]);
        cluster.start(other);
        cluster.until("it has joined", is_whole);
        assert_eq!(cluster.node(leader).quorum.status().epoch, epoch, "the controller stays active");
    }
}

#[test]
fn the_scrubber_repairs_the_same_batch_on_all_controllers_and_brokers() {
    let mut cluster = cluster_with_topics(Cluster::of_single_roles(), 4);
    cluster.members.iter().for_each(|member| flip(&member.disk, &last(&member.disk, ".log"), TOPICS[1]));
    let response = cluster.ask(3, 1, &set_configs(4, "", &[("milena.scrub.interval.ms", "1000")]));
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE);
    let began = cluster.now.mono;
    cluster
        .until("all are repaired", |cluster| cluster.running().all(|(_, node)| node.quorum.status().log_start.0 > 0));
    assert!(cluster.now.mono < began.plus_ms(3000), "the periodic check has not run yet");
    (0..5).for_each(|at| cluster.lose_power(at));
    (0..5).for_each(|at| cluster.start(at));
    cluster.until("the topics are back", is_whole);
}

#[test]
fn a_repair_that_is_interrupted_anywhere_keeps_the_records_after_the_snapshot() {
    interrupt_repair(TOPICS[0]);
    interrupt_repair("late");
}

/// A follower repairs the batch of the topic `corrupt`, while it has not applied the batch of `late`.
fn interrupt_repair(corrupt: &str) {
    let mut cluster = cluster_with_topics(Cluster::new(3, &[]), 1);
    let at = cluster.controller().unwrap();
    // The records are committed and synced, but not in the image.
    cluster.blocked = Some((cluster.members[(at + 1) % 3].id, "metadata"));
    let topic = CreatableTopic { name: "late".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let response = cluster.ask(at, 7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    assert_eq!(response.topics[0].error_code, ErrorCode::NONE);
    cluster.pass(10);
    let (at, end) = ((at + 1) % 3, cluster.node(at).quorum.status().log_end);
    assert!(cluster.node(at).metadata_offset() < end);
    let disk = cluster.members[at].disk.clone();
    flip(&disk, &last(&disk, ".log"), corrupt);
    disk.keep_history();
    cluster.until("it is repaired", |cluster| cluster.node(at).quorum.status().log_start.0 > 0);
    cluster.blocked = None;
    let mut was_complete = false;
    for disk in disk.take_history() {
        cluster.kill(at);
        disk.crash();
        cluster.members[at].disk = disk;
        cluster.start(at);
        let quorum = &cluster.node(at).quorum;
        let is_complete = quorum.status().log_end >= end;
        assert!(is_complete || quorum.lost_offsets().is_some_and(|lost| lost.end >= end));
        let has_old_log = quorum.status().log_start == Offset::ZERO;
        assert!(is_complete || has_old_log || corrupt == "late", "an intact batch is lost");
        was_complete = is_complete;
    }
    assert!(was_complete);
    cluster
        .until("all agree", |cluster| is_whole(cluster) && cluster.node(at).image().topics.by_name("late").is_some());
}

#[test]
fn a_voter_rewrites_a_log_with_bad_sectors_before_it_truncates_it() {
    let mut cluster = cluster_with_topics(Cluster::new(3, &[]), 1);
    let at = cluster.controller().unwrap();
    let others = [(at + 1) % 3, (at + 2) % 3];
    // The periodic check must not find the bad sectors first.
    cluster.blocked = Some((cluster.members[at].id, "snapshots"));
    others.into_iter().for_each(|other| cluster.cut(at, other, true));
    let topic = CreatableTopic { name: "lost".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    cluster.begin(at, 7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    cluster.until("another leader", |cluster| others.iter().any(|at| cluster.node(*at).quorum.status().is_active));
    let disk = &cluster.members[at].disk;
    disk.add_bad_sectors(&last(disk, ".log"), 0..8);
    others.into_iter().for_each(|other| cluster.cut(at, other, false));
    cluster.until("it finds them", |cluster| cluster.node(at).quorum.is_corrupt());
    cluster.pass(3000);
    cluster.blocked = None;
    cluster.until("it follows", |cluster| is_whole(cluster) && !cluster.node(at).quorum.is_corrupt());
}
