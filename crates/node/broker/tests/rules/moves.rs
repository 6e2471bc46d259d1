//! Moves between log directories: the requests, their answers, and what happens if a node dies or a topic changes
//! during a move (KIP-113).

use std::{
    path::Path,
    sync::{Arc, mpsc},
    thread,
};

use broker::dispatch::dispatch;
use protocol::{
    ErrorCode,
    api::FRAME_SIZE_LEN,
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest},
        delete_topics::DeleteTopicsRequest,
        describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
    types::{BrokerId, Uuid},
};
use server_common::{Peer, ResponseAction};
use storage::{
    Disk,
    disk::{FaultDisk, FaultRule},
};

use crate::{
    batches::batch,
    log_dirs::{TWO, break_dir, places, two_disks},
    node::TestNode,
    requests::{START, Settings, config, decode_frame, format_dirs},
    watched::Watched,
};

const GOOD: ErrorCode = ErrorCode::NONE;
const BAD: ErrorCode = ErrorCode::KAFKA_STORAGE_ERROR;

pub(crate) fn send(node: &TestNode, topic: &str, partition: i32, dir: &str) -> ErrorCode {
    let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![partition] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: dir.into(), topics }] };
    let frame = node.exchange_frame(&node.frame(2, &request));
    let crate::node::Got::Frame(frame) = frame else { panic!("no answer") };
    let mut response = crate::requests::decode_frame::<AlterReplicaLogDirsRequest<'static>>(2, frame);
    assert_eq!((response.results.len(), response.results[0].partitions.len()), (1, 1));
    response.results.remove(0).partitions.remove(0).error_code
}

/// Of the copies that grow: where, of which partition, and how many records they lack.
fn copies(node: &TestNode) -> Vec<(String, i32, i64)> {
    let described = node.ask(4, &DescribeLogDirsRequest { topics: None }).results;
    let mut copies = Vec::new();
    for dir in described {
        for partition in
            dir.topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.is_future_key)
        {
            copies.push((dir.log_dir.to_string(), partition.partition_index, partition.offset_lag));
        }
    }
    copies
}

/// The names of what there is of a partition in a directory, without what makes them their own.
fn names(node: &TestNode, dir: &str, partition: &str) -> Vec<String> {
    let entries = node.disk.list(Path::new(dir)).expect("a directory").into_iter().map(|entry| entry.name);
    let of_it = entries.filter(|name| name.starts_with(partition));
    of_it.map(|name| name.rsplit_once('-').map_or(name.clone(), |(_, last)| last.to_owned())).collect()
}

/// Where the controller believes a partition to be.
fn assigned(node: &TestNode, topic: &str, partition: i32) -> Uuid {
    node.node.image().topics.by_name(topic).expect("a topic").partitions[&partition].directories[0]
}

fn id(node: &TestNode, dir: &str) -> Uuid {
    node.node.replicas.dirs.all().find(|known| known.name == dir).expect("a directory").id
}

/// Anyone who learns from DescribeLogDirs that a partition has moved may look for its files.
#[test]
fn a_partition_is_named_in_its_new_directory_once_its_folder_is_there() {
    let disk = FaultDisk::new(1);
    let settings = TWO.iter().copied().collect::<Settings>();
    format_dirs(&disk, &config(&settings));
    let watched = Watched::new(&disk);
    let used = Arc::clone(&watched);
    let node = TestNode::open_on(used, disk.clone(), settings, START).expect("a new node opens");
    node.topic("t", 1, &[]);
    node.produced("t", batch(&["first"]));
    assert_eq!(places(&node, "t"), [Some(vec![0]), Some(vec![])]);
    let frame = node.frame(4, &DescribeLogDirsRequest { topics: None });
    let inner = &node.node;

    // What the answers say while the mover waits for the disk.
    let look = || {
        let peer = Peer::new(([127, 0, 0, 1], 50_001).into(), "PLAINTEXT".into(), false);
        let ResponseAction::Send(response) = dispatch(inner, &peer, &frame[FRAME_SIZE_LEN..], START) else {
            panic!("no answer")
        };
        let frame = response.into_bytes().expect("no records");
        let described = decode_frame::<DescribeLogDirsRequest<'static>>(4, frame).results;
        let is_there = |dir: &&DescribeLogDirsResult<'_>| {
            let mut partitions =
                dir.topics.iter().filter(|topic| topic.name == *"t").flat_map(|topic| &topic.partitions);
            partitions.any(|partition| !partition.is_future_key)
        };
        let named = described.iter().filter(is_there).map(|dir| dir.log_dir.to_string()).collect::<Vec<_>>();
        let has_folder = |dir| disk.list(Path::new(dir)).expect("a directory").iter().any(|entry| entry.name == "t-0");
        (named, [has_folder("/disk-a"), has_folder("/disk-b")])
    };
    let (looker, looks) = mpsc::channel::<mpsc::Sender<()>>();
    let seen = thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let look = |done: mpsc::Sender<()>| {
                let seen = look();
                done.send(()).expect("the node waits");
                seen
            };
            looks.into_iter().map(look).collect::<Vec<_>>()
        });
        *watched.looker.lock() = Some(("/disk-a".into(), looker));
        assert_eq!(send(&node, "t", 0, "/disk-b"), GOOD);
        node.work();
        *watched.looker.lock() = None;
        watcher.join().expect("a watcher")
    });
    assert!(seen.iter().any(|(_, folders)| *folders == [false, false]), "neither folder has its name for a moment");
    for (named, [_, has_moved]) in seen {
        assert_eq!(named, [if has_moved { "/disk-b" } else { "/disk-a" }]);
    }
    assert_eq!(places(&node, "t"), [Some(vec![]), Some(vec![0])]);
}

#[test]
fn a_partition_moves_with_all_its_records_and_goes_on_there() {
    let node = two_disks();
    assert_eq!(send(&node, "t", 0, "/disk-b"), GOOD);
    node.work();
    assert_eq!(places(&node, "t"), [Some(vec![2]), Some(vec![0, 1, 3])]);
    assert_eq!((copies(&node), assigned(&node, "t", 0)), (vec![], id(&node, "/disk-b")));
    assert_eq!(node.produced("t", batch(&["second of 0"])), 1);
    assert_eq!(
        (names(&node, "/disk-a", "t-0"), names(&node, "/disk-b", "t-0")),
        (vec!["delete".into()], vec!["0".into()])
    );
    // Readers had a minute to finish.
    node.pass_ms(61_000);
    assert_eq!(names(&node, "/disk-a", "t-0"), [""; 0]);
    for node in [node.restart(), two_disks_moved().kill(), two_disks_moved().lose_power()] {
        assert_eq!(node.all_values("t", 0), ["first of 0", "second of 0"]);
        assert_eq!(places(&node, "t"), [Some(vec![2]), Some(vec![0, 1, 3])]);
    }
}

fn two_disks_moved() -> TestNode {
    let node = two_disks();
    assert_eq!(send(&node, "t", 0, "/disk-b"), GOOD);
    node.produced("t", batch(&["second of 0"]));
    node
}

/// A node on which partition 0 is on its way to the other directory, and stays so.
fn half_moved() -> TestNode {
    let node = two_disks();
    node.moves.set(3);
    assert_eq!(send(&node, "t", 0, "/disk-b"), GOOD);
    node.work();
    assert_eq!(copies(&node), [("/disk-b".to_owned(), 0, 0)]);
    node.produced("t", batch(&["second of 0"]));
    node
}

#[test]
fn a_move_is_told_of_until_it_is_over_and_goes_on_after_a_restart() {
    let node = half_moved();
    assert_eq!(copies(&node), [("/disk-b".to_owned(), 0, 1)]);
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3, 0])], "it is in both");
    for node in [node.restart(), half_moved().kill(), half_moved().lose_power()] {
        node.work();
        assert_eq!((copies(&node), places(&node, "t")), (vec![], vec![Some(vec![2]), Some(vec![0, 1, 3])]));
        assert_eq!(node.all_values("t", 0), ["first of 0", "second of 0"]);
        assert_eq!(assigned(&node, "t", 0), id(&node, "/disk-b"));
    }
}

#[test]
fn a_move_waits_for_a_log_that_cannot_be_opened_yet() {
    let (disk, settings, now) = half_moved().die();
    // Once the node has read its directories, the next to open `meta.properties` is a log.
    let (first, second) = (disk.clone(), disk.clone());
    disk.before_open("milena.spare", move || first.before_open("meta.properties", move || second.run_short(0, 0)));
    let node = TestNode::open(disk, settings, now).expect("it starts");
    assert!(node.node.replicas.topics.all_partitions().iter().any(|partition| partition.needs_space()));
    (0..3).for_each(|_| node.pass_ms(1000));
    node.disk.end_shortage();
    (0..3).for_each(|_| node.pass_ms(60_000));
    assert_eq!((copies(&node), places(&node, "t")), (vec![], vec![Some(vec![2]), Some(vec![0, 1, 3])]));
}

#[test]
fn a_partition_that_is_to_be_where_it_is_stays_there_and_its_copy_goes() {
    let node = half_moved();
    node.moves.set(usize::MAX);
    assert_eq!(send(&node, "t", 0, "/disk-a"), GOOD);
    node.work();
    assert_eq!((copies(&node), places(&node, "t")), (vec![], vec![Some(vec![0, 2]), Some(vec![1, 3])]));
    node.pass_ms(61_000);
    assert_eq!((names(&node, "/disk-a", "t-0"), names(&node, "/disk-b", "t-0")), (vec!["0".into()], vec![]));
    assert_eq!(assigned(&node, "t", 0), id(&node, "/disk-a"));
    assert_eq!(node.produced("t", batch(&["third"])), 2);
}

#[test]
fn what_cannot_be_moved_says_why() {
    let node = two_disks();
    assert_eq!(send(&node, "t", 0, "/elsewhere"), ErrorCode::LOG_DIR_NOT_FOUND);
    assert_eq!(send(&node, "t", 9, "/disk-a"), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(send(&node, "__cluster_metadata", 0, "/disk-b"), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(send(&node, &"x".repeat(214), 0, "/disk-a"), ErrorCode::INVALID_TOPIC_EXCEPTION);
    break_dir(&node.disk, "/disk-b");
    assert_eq!(node.produce_at(11, "t", 1, batch(&["lost"])).error_code, BAD);
    node.work();
    assert_eq!(send(&node, "t", 0, "/disk-b"), BAD, "the directory is offline");
    assert_eq!(send(&node, "t", 1, "/disk-a"), BAD, "the partition is offline");
    assert_eq!(send(&node, "t", 0, "/disk-a"), GOOD, "it is there");
}

#[test]
fn a_partition_that_comes_later_goes_where_somebody_wanted_it() {
    let node = two_disks();
    for partition in 0..3 {
        assert_eq!(send(&node, "later", partition, "/disk-b"), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
    node.topic("later", 3, &[]);
    assert_eq!(places(&node, "later"), [Some(vec![]), Some(vec![0, 1, 2])]);
    assert_eq!(assigned(&node, "later", 2), id(&node, "/disk-b"));
}

#[test]
fn a_copy_goes_with_its_topic_and_the_next_topic_of_the_name_has_nothing_of_it() {
    for dies in [false, true] {
        let node = half_moved();
        let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000, ..Default::default() };
        assert_eq!(node.ask(5, &request).responses[0].error_code, GOOD);
        let node = if dies { node.kill() } else { node };
        node.moves.set(usize::MAX);
        node.topic("t", 1, &[]);
        assert_eq!(node.produced("t", batch(&["anew"])), 0);
        node.pass_ms(61_000);
        let there: Vec<_> = ["/disk-a", "/disk-b"].iter().flat_map(|dir| names(&node, dir, "t-")).collect();
        assert_eq!(there, ["0"], "{dies}");
        assert_eq!(send(&node, "t", 0, "/disk-b"), GOOD);
        assert_eq!(send(&node, "t", 0, "/disk-a"), GOOD);
        assert_eq!(node.all_values("t", 0), ["anew"]);
    }
}

#[test]
fn a_partition_stays_where_it_is_if_the_directory_fails_that_it_goes_to() {
    // KAFKA-16297: also if the controller has already learnt that it is there.
    for steps in 1..=4 {
        let node = two_disks();
        node.moves.set(steps);
        assert_eq!(send(&node, "t", 0, "/disk-b"), GOOD);
        node.work();
        break_dir(&node.disk, "/disk-b");
        node.moves.set(usize::MAX);
        assert_eq!(node.produced("t", batch(&["second of 0"])), 1);
        node.pass_ms(1000);
        assert_eq!(places(&node, "t"), [Some(vec![0, 2]), None]);
        assert_eq!(assigned(&node, "t", 0), id(&node, "/disk-a"), "after {steps}");
        assert_eq!(node.all_values("t", 0), ["first of 0", "second of 0"]);
    }
}

#[test]
pub(crate) fn a_move_that_is_canceled_after_its_source_has_failed_loses_nothing() {
    for skip in 0..20 {
        let node = TestNode::with(TWO);
        ["other", "t"].into_iter().for_each(|topic| _ = node.topic(topic, 1, &[]));
        assert_eq!(places(&node, "t")[1], Some(vec![0]));
        node.produced("t", batch(&["first"]));
        node.moves.set(0);
        assert_eq!(send(&node, "t", 0, "/disk-a"), GOOD);
        let path_contains = Some("/disk-b".to_owned());
        node.disk.fail(FaultRule { operation: None, path_contains, skip, times: u64::MAX });
        node.moves.set(usize::MAX);
        node.work();
        // A request does this if it arrives before the partition is marked as offline.
        for (partition, ..) in node.node.replicas.mover.moves() {
            node.node.replicas.mover.send(&partition, &partition.dir().expect("it exists"));
        }
        node.pass_ms(1000);
        let node = node.kill();
        node.pass_ms(1000);
        assert_eq!(node.all_values("t", 0), ["first"], "after {skip} operations");
    }
}

#[test]
fn a_move_that_was_granted_is_made_even_if_the_node_dies_before_it_begins() {
    for end in [TestNode::restart, TestNode::kill] {
        let node = two_disks();
        node.topic("empty", 1, &[]);
        node.moves.set(0);
        let from =
            if places(&node, "empty")[0] == Some(vec![0]) { ["/disk-a", "/disk-b"] } else { ["/disk-b", "/disk-a"] };
        assert_eq!((send(&node, "t", 0, "/disk-b"), send(&node, "empty", 0, from[1])), (GOOD, GOOD));
        let node = end(node);
        node.work();
        assert_eq!(
            (names(&node, "/disk-a", "t-0"), names(&node, "/disk-b", "t-0")),
            (vec!["delete".into()], vec!["0".into()])
        );
        assert_eq!((assigned(&node, "empty", 0), copies(&node)), (id(&node, from[1]), vec![]));
        assert_eq!(node.all_values("t", 0), ["first of 0"]);
        assert_eq!(node.produced("empty", batch(&["new"])), 0);
    }
}

#[test]
fn a_log_whose_directory_is_gone_is_never_made_anew_where_its_copy_was() {
    for (turns, steps) in [false, true].into_iter().flat_map(|turns| (1..20).map(move |steps| (turns, steps))) {
        let node = two_disks();
        node.moves.set(if turns { 5 } else { steps });
        assert_eq!(send(&node, "t", 1, "/disk-a"), GOOD);
        node.work();
        if turns {
            node.moves.set(steps);
            assert_eq!(send(&node, "t", 1, "/disk-b"), GOOD);
            node.work();
        }
        let is_moved = names(&node, "/disk-a", "t-1") == ["1"];
        let (disk, settings, now) = node.die();
        break_dir(&disk, "/disk-b");
        let node = TestNode::open(disk, settings, now).expect("one directory is enough");
        node.work();
        let what = format!("after {steps} steps{}", if turns { " back" } else { "" });
        let expected = if is_moved { GOOD } else { BAD };
        assert_eq!(node.produce_at(11, "t", 1, batch(&["second"])).error_code, expected, "{what}");
        let node = node.kill();
        node.work();
        assert_eq!(node.produce_at(11, "t", 1, batch(&["third"])).base_offset.0, 1 + i64::from(is_moved), "{what}");
    }
}

#[test]
fn a_move_ends_if_the_log_cannot_be_opened_and_the_next_start_goes_on_with_it() {
    for skip in 0..10 {
        let node = two_disks();
        node.moves.set(3);
        assert_eq!(send(&node, "t", 1, "/disk-a"), GOOD);
        node.work();
        let (disk, settings, now) = node.die();
        let path_contains = Some("/disk-b/t-1".to_owned());
        disk.fail(FaultRule { operation: None, path_contains, skip, times: u64::MAX });
        let node = TestNode::open(disk, settings, now).expect("one directory is enough");
        node.work();
        assert_eq!(node.produced("t", batch(&["second of 0"])), 1, "{skip}");
        let node = node.kill();
        node.work();
        assert_eq!((copies(&node), assigned(&node, "t", 1)), (vec![], id(&node, "/disk-a")), "{skip}");
        assert_eq!(node.produce_at(11, "t", 1, batch(&["second of 1"])).base_offset.0, 1, "{skip}");
    }
}

#[test]
fn offsets_of_groups_move_like_everything_else() {
    let node = crate::groups::coordinating_with(TWO);
    assert_eq!(places(&node, "__consumer_offsets"), [Some(vec![0, 2]), Some(vec![1])]);
    for partition in 0..3 {
        assert_eq!(send(&node, "__consumer_offsets", partition, "/disk-b"), GOOD);
    }
    node.work();
    assert_eq!(places(&node, "__consumer_offsets"), [Some(vec![]), Some(vec![0, 1, 2])]);
}

#[test]
fn reassignments_to_the_broker_that_has_them_change_nothing_and_others_are_refused() {
    let node = two_disks();
    let reassign = |partition_index: i32, replicas: Option<&[i32]>| {
        let replicas = replicas.map(|ids| ids.iter().map(|id| BrokerId(*id)).collect());
        let partitions = vec![ReassignablePartition { partition_index, replicas }];
        let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
        let request = AlterPartitionReassignmentsRequest { topics, ..AlterPartitionReassignmentsRequest::default() };
        node.ask(1, &request).responses.remove(0).partitions.remove(0).error_code
    };
    assert_eq!(reassign(0, Some(&[1])), GOOD);
    assert_eq!(reassign(0, Some(&[2])), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    assert_eq!(reassign(0, Some(&[])), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    assert_eq!(reassign(0, None), ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
    assert_eq!(reassign(9, Some(&[1])), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

fn limit(node: &TestNode, bytes_per_second: &'static str) {
    let config = AlterableConfig {
        name: "replica.alter.log.dirs.io.max.bytes.per.second".into(),
        config_operation: 0,
        value: Some(bytes_per_second.into()),
    };
    let resource = AlterConfigsResource { resource_type: 4, resource_name: "1".into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    assert_eq!(node.ask(1, &request).responses[0].error_code, GOOD);
}

/// A node that moves `t-0` at one byte per second, and has copied its first batch.
fn throttled_move() -> TestNode {
    let node = two_disks();
    (0..3).for_each(|_| _ = node.produced("t", batch(&["more of it"])));
    limit(&node, "1");
    assert_eq!(send(&node, "t", 0, "/disk-b"), GOOD);
    node.pass_ms(1000);
    assert_eq!(copies(&node), [("/disk-b".to_owned(), 0, 3)], "one batch takes a minute");
    node
}

#[test]
fn a_move_that_is_slow_goes_on_at_once_when_it_may_be_faster() {
    let node = throttled_move();
    limit(&node, "1000000");
    node.work();
    assert_eq!((copies(&node), assigned(&node, "t", 0)), (vec![], id(&node, "/disk-b")));
}

#[test]
fn the_throttle_does_not_delay_removing_the_copy_of_a_deleted_topic() {
    let node = throttled_move();
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000, ..Default::default() };
    assert_eq!(node.ask(5, &request).responses[0].error_code, GOOD);
    node.work();
    assert!(!names(&node, "/disk-b", "t-0").contains(&"future".to_owned()));
}

#[test]
fn canceling_a_move_removes_its_copy_and_keeps_the_others_throttled() {
    let node = throttled_move();
    assert_eq!(send(&node, "t", 2, "/disk-b"), GOOD);
    assert_eq!(send(&node, "t", 0, "/disk-a"), GOOD);
    node.pass_ms(1000);
    assert!(!names(&node, "/disk-b", "t-0").contains(&"future".to_owned()));
    assert_eq!(copies(&node), [("/disk-b".to_owned(), 2, 1)]);
}
