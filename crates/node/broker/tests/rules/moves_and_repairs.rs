//! A move between log directories disturbs no repair, and its future replica brings no records back.

use std::path::Path;

use protocol::{
    ErrorCode,
    messages::{
        alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest},
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
    },
    types::Offset,
};
use storage::disk::{Disk, FaultDisk};

use crate::{
    batches::{batch, values},
    cluster::{Cluster, is_agreed},
    following::{TOPIC, create, produce, replica},
    log_dirs::{TWO, places},
    moves::send,
    node::TestNode,
    requests::{bytes, fetch_partition, fetch_request, only_fetched},
    topics::delete,
};

const VALUES: [&str; 4] = ["zero", "one", "two", "three"];

fn corrupt(disk: &FaultDisk, topic: &str, value: &str) {
    let path = Path::new("/disk-a").join(format!("{topic}-0/{:020}.log", 0));
    let bytes = storage::disk::read_file(disk, &path, u64::MAX).unwrap();
    disk.flip_bit(&path, bytes.windows(value.len()).position(|window| window == value.as_bytes()).unwrap(), 0);
}

#[test]
fn a_repair_that_outlives_a_move_fails_no_directory() {
    let mut cluster = Cluster::new(3, &TWO[..1]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[]);
    VALUES.chunks(1).for_each(|value| assert_eq!(produce(&mut cluster, 0, -1, value), ErrorCode::NONE));
    cluster.pass(3000);
    // The future replica catches up and waits for the controller. The repair waits for a response.
    (1..3).for_each(|at| cluster.pause(at, true));
    let topics = vec![AlterReplicaLogDirTopic { name: TOPIC.into(), partitions: vec![0] }];
    cluster.ask(
        0,
        2,
        &AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: "/disk-b".into(), topics }] },
    );
    cluster.pass(20);
    corrupt(&cluster.members[0].disk, TOPIC, "zero");
    let fetch = fetch_request(&[(TOPIC, &[fetch_partition(0, 0)])]);
    cluster.ask(0, 12, &fetch);
    cluster.pass(50);
    assert_eq!(cluster.node(0).replicas.repairs.states().len(), 1);

    cluster.blocked = Some((cluster.members[0].id, "repair"));
    (1..3).for_each(|at| cluster.pause(at, false));
    cluster.until("the move", |cluster| replica(cluster, 0).dir().unwrap().name == "/disk-b");
    cluster.blocked = None;
    cluster.until("the end of the repair", |cluster| cluster.node(0).replicas.repairs.states().is_empty());
    assert!(cluster.node(0).replicas.dirs.are_all_online());
    assert_eq!(values(&bytes(&only_fetched(cluster.ask(0, 12, &fetch)))), VALUES);
}

fn filled() -> TestNode {
    let node = TestNode::with(TWO);
    node.topic("t", 1, &[]);
    VALUES.chunks(1).for_each(|value| _ = node.produced("t", batch(value)));
    (0..3).for_each(|_| node.pass_ms(1000));
    node
}

/// Copies all records to a future replica, and then holds the move.
fn copy(node: &TestNode) {
    node.moves.set(0);
    assert_eq!(send(node, "t", 0, "/disk-b"), ErrorCode::NONE);
    while node.node.replicas.mover.moves()[0].2.end < Offset(4) {
        node.moves.set(1);
        node.work();
    }
}

fn corrupt_and_discard(node: &TestNode, offset: usize) {
    corrupt(&node.disk, "t", VALUES[offset]);
    node.fetch("t", offset as i64);
    (0..3).for_each(|_| node.pass_ms(1000));
    let partitions = vec![DeleteRecordsPartition::discard(0, Offset(0)..Offset(4), false)];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let response = node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
    node.pass_ms(1000);
}

fn discard_during_a_move(interrupt: fn(TestNode) -> TestNode) {
    for has_gaps in [false, true] {
        let node = filled();
        if has_gaps {
            corrupt_and_discard(&node, 1);
        }
        copy(&node);
        corrupt_and_discard(&node, 2);
        let expected = if has_gaps { &["zero", "three"][..] } else { &["zero", "one", "three"] };
        assert_eq!(node.all_values("t", 0), expected);
        let node = interrupt(node);
        node.moves.set(usize::MAX);
        node.pass_ms(1000);
        assert_eq!(places(&node, "t"), [Some(vec![]), Some(vec![0])]);
        assert_eq!(node.all_values("t", 0), expected, "after the move");
        assert_eq!(node.lose_all_but_synced().all_values("t", 0), expected, "after a power failure");
    }
}

#[test]
fn discarded_records_do_not_return_from_a_future_replica() {
    discard_during_a_move(|node| node);
}

#[test]
fn discarded_records_do_not_return_from_a_leftover_future_replica() {
    discard_during_a_move(TestNode::restart);
}

#[test]
fn a_future_replica_without_a_topic_id_does_not_become_the_log_of_the_next_topic() {
    let node = filled();
    copy(&node);
    delete(&node, "t");
    assert_eq!(send(&node, "t", 0, "/disk-b"), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    node.topic("t", 1, &[]);
    // A power failure can take this file, because nothing in the future replica has been synced.
    let root = Path::new("/disk-b");
    let future = node.disk.list(root).unwrap().into_iter().find(|entry| entry.name.ends_with("-future")).unwrap();
    node.disk.delete(&root.join(future.name).join("partition.metadata"));
    assert_eq!(node.kill().all_values("t", 0), [""; 0]);
}
