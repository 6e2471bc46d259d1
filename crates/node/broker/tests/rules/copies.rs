//! Two processes with the same `node.id`: one after the other, as after a `kill -9`, or at the same time, because
//! somebody has started a copy of the log directory.

use protocol::{
    ErrorCode,
    messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
    types::BrokerId,
};

use crate::{
    cluster::{Cluster, is_agreed},
    following::{TOPIC, produce},
};

/// More than the session of a broker.
const LONG_MS: u64 = 12_000;

/// Where broker 4 is.
const ORIGINAL: usize = 3;

fn pass(cluster: &mut Cluster, ms: u64) {
    (0..ms).for_each(|_| cluster.step());
}

/// Three controllers and two brokers. Only broker 4 has the topic.
fn cluster() -> Cluster {
    let mut cluster = Cluster::of_single_roles();
    cluster.until("controllers and brokers", is_agreed);
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![BrokerId(4)] }];
    let topic = CreatableTopic {
        name: TOPIC.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    assert_eq!(cluster.ask(ORIGINAL, 7, &request).topics[0].error_code, ErrorCode::NONE);
    assert_eq!(produce(&mut cluster, ORIGINAL, 1, &["before"]), ErrorCode::NONE);
    cluster
}

#[test]
fn a_killed_broker_is_back_at_once() {
    let mut cluster = cluster();
    for all_die in [false, true] {
        let dead = if all_die { (0..5).collect() } else { vec![ORIGINAL] };
        dead.iter().for_each(|&at| cluster.kill(at));
        dead.iter().for_each(|&at| cluster.start(at));
        let since = cluster.now.mono;
        cluster.until("all are there again", is_agreed);
        let ms = cluster.now.mono.since(since).as_millis();
        // An election comes first if all have died.
        assert!(ms < if all_die { 4000 } else { 500 }, "it took {ms} ms, all: {all_die}");
        assert_eq!(produce(&mut cluster, ORIGINAL, 1, &["after"]), ErrorCode::NONE);
    }
}

#[test]
fn a_copy_of_a_broker_waits_until_the_original_is_gone() {
    let mut cluster = cluster();
    let copy = cluster.copy(ORIGINAL);
    cluster.start(copy);
    pass(&mut cluster, LONG_MS);
    assert!(!cluster.node(copy).is_up());
    assert_eq!(produce(&mut cluster, ORIGINAL, 1, &["original"]), ErrorCode::NONE);
    // Nor is it quicker where the controller has not heard the original yet.
    let controller = cluster.controller().expect("there is one");
    cluster.kill(controller);
    pass(&mut cluster, LONG_MS);
    assert!(!cluster.node(copy).is_up());
    assert_eq!(produce(&mut cluster, ORIGINAL, 1, &["original"]), ErrorCode::NONE);
    cluster.kill(ORIGINAL);
    cluster.until("the copy takes its place", |cluster| cluster.node(copy).is_up());
}

#[test]
fn a_broker_whose_place_another_process_has_taken_leads_no_more() {
    let mut cluster = cluster();
    let copy = cluster.copy(ORIGINAL);
    cluster.pause(ORIGINAL, true);
    cluster.start(copy);
    cluster.until("the copy takes its place", |cluster| cluster.node(copy).is_up());
    cluster.pause(ORIGINAL, false);
    pass(&mut cluster, LONG_MS);
    assert_eq!(produce(&mut cluster, ORIGINAL, 1, &["original"]), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(produce(&mut cluster, copy, 1, &["copy"]), ErrorCode::NONE);
}
