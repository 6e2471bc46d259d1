//! Raft and heartbeats continue while a decision or the application of a change takes several session timeouts.

use std::sync::Arc;

use broker::work::LIST;
use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
        delete_topics::DeleteTopicsRequest,
    },
    types::LeaderEpoch,
};
use storage::log_dir::Probe;

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    held_application::during_an_application,
    held_decision::during_a_decision,
    requests::{only_produced, produce_request},
};

fn create(cluster: &mut Cluster, at: usize, name: &'static str) {
    let topic = CreatableTopic { name: name.into(), num_partitions: 3, replication_factor: 3, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(cluster.ask(at, 7, &request).topics[0].error_code, ErrorCode::NONE);
}

/// Creates the topic `bills` with one record, on only this node.
fn create_with_a_record(cluster: &mut Cluster, at: usize) {
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![cluster.members[at].id] }];
    let topic = CreatableTopic {
        name: "bills".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        configs: vec![],
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(cluster.ask(at, 7, &request).topics[0].error_code, ErrorCode::NONE);
    cluster.pass(500);
    let response = cluster.ask(at, 11, &produce_request(-1, &[("bills", 0, batch(&["a"]))]));
    assert_eq!(only_produced(response).error_code, ErrorCode::NONE);
}

/// Three nodes that each lead a partition, and the index of the active controller.
fn cluster() -> (Cluster, usize) {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("all are up", is_agreed);
    create(&mut cluster, 0, "orders");
    cluster.pass(3_000);
    let controller = cluster.controller().expect("there is one");
    (cluster, controller)
}

fn hold(cluster: &mut Cluster, controller: usize, test: impl FnOnce(&mut Cluster)) {
    let node = Arc::clone(cluster.node(controller));
    cluster.blocked = Some((node.broker_id, "metadata"));
    during_a_decision(&node, cluster.now, || test(cluster)).expect("it is the active controller");
    cluster.blocked = None;
}

#[test]
fn a_slow_decision_causes_no_election_and_fences_no_broker() {
    let (mut cluster, controller) = cluster();
    // The shorter one is too short to be mistaken for a pause of the process.
    for seconds in [9, 30] {
        let before = cluster.node(controller).quorum.status();
        hold(&mut cluster, controller, |cluster| {
            for _ in 0..seconds {
                cluster.pass(1_000);
                assert!(
                    cluster.running().all(|(_, node)| node.controller_clients.lifecycle.is_in_touch(cluster.now.mono))
                );
            }
        });
        cluster.pass(3_000);
        for (_, node) in cluster.running() {
            let after = node.quorum.status();
            assert_eq!((after.epoch, after.log_end), (before.epoch, before.log_end.plus(1)), "only its own record");
        }
    }
}

#[test]
fn a_broker_that_dies_during_a_slow_decision_is_fenced_afterwards() {
    let (mut cluster, controller) = cluster();
    let dead = (controller + 1) % 3;
    hold(&mut cluster, controller, |cluster| {
        cluster.pass(3_000);
        cluster.kill(dead);
        cluster.pass(1_000);
    });
    let (id, node) = (cluster.members[dead].id, Arc::clone(cluster.node(controller)));
    cluster.pass(200);
    let image = node.image();
    assert!(image.topics.iter().flat_map(|topic| topic.partitions.values()).all(|one| one.leader != Some(id)));
    cluster.until("it is fenced", |_| !node.image().cluster.is_active(id));
}

#[test]
fn a_broker_that_is_slow_to_apply_a_change_stays_unfenced_and_knows_that_it_is_behind() {
    let (mut cluster, controller) = cluster();
    let slow = Arc::clone(cluster.node((controller + 1) % 3));
    cluster.blocked = Some((slow.broker_id, "metadata"));
    create(&mut cluster, controller, "bills");
    cluster.pass(15_000);
    let active = cluster.node(controller);
    assert!(active.image().cluster.is_active(slow.broker_id));
    assert_eq!(slow.quorum.status().log_end, active.quorum.status().log_end);
    assert!(!slow.controller_clients.lifecycle.is_in_touch(cluster.now.mono));
    cluster.blocked = None;
    cluster.until("it has caught up", |cluster| slow.controller_clients.lifecycle.is_in_touch(cluster.now.mono));
    assert!(slow.replicas.topics.by_name("bills").is_some());
}

#[test]
fn a_change_that_hangs_on_a_disk_causes_no_election_and_fences_no_broker() {
    // After 30 seconds, the active controller resigns on purpose, so that another one can decide.
    for (distance, seconds) in [(0, 29), (1, 30)] {
        let (mut cluster, controller) = cluster();
        let (active, at) = (Arc::clone(cluster.node(controller)), (controller + distance) % 3);
        let (held, disk) = (Arc::clone(cluster.node(at)), cluster.members[at].disk.clone());
        create_with_a_record(&mut cluster, at);
        let before = (active.quorum.status().epoch, Arc::clone(&active.image().cluster));
        cluster.only_raft = Some(held.broker_id);
        let deletion =
            DeleteTopicsRequest { topic_names: vec!["bills".into()], timeout_ms: 10_000, ..Default::default() };
        _ = active.controller.answer(&deletion, cluster.now);
        cluster.pass(500);
        during_an_application(&held, &disk, "bills-", cluster.now, || cluster.pass(seconds * 1_000));
        cluster.only_raft = None;
        cluster.pass(3_000);
        assert!(held.replicas.topics.by_name("bills").is_none());
        for (_, node) in cluster.running() {
            assert_eq!(node.quorum.status().epoch, before.0);
        }
        let is_unchanged = Arc::ptr_eq(&before.1, &active.image().cluster);
        assert!(is_unchanged, "no broker was fenced in between");
    }
}

/// Makes a node's log directory look stalled, until the probe is ended.
fn stall(cluster: &mut Cluster, at: usize) -> Probe {
    cluster.blocked = Some((cluster.members[at].id, "dir-probe"));
    cluster.node(at).replicas.dirs.metadata().log_dir.probe()
}

#[test]
pub(crate) fn a_replica_in_a_stalled_directory_is_deleted_only_after_the_stall() {
    let (mut cluster, controller) = cluster();
    let at = (controller + 1) % 3;
    let node = Arc::clone(cluster.node(at));
    create_with_a_record(&mut cluster, at);
    let replica = Arc::clone(node.replicas.topics.by_name("bills").unwrap().partition(0).unwrap());
    let probe = stall(&mut cluster, at);
    cluster.pass(3_000);
    // The next check would see that the metadata log, which shares the directory, is still being synced.
    cluster.blocked = Some((node.broker_id, "impairments"));
    let deletion = DeleteTopicsRequest { topic_names: vec!["bills".into()], timeout_ms: 10_000, ..Default::default() };
    _ = cluster.node(controller).controller.answer(&deletion, cluster.now);
    cluster.pass(500);
    let log_dir = &node.replicas.dirs.metadata().log_dir;
    let is_stored = || log_dir.partitions().iter().any(|partition| partition.topic == "bills");
    assert!(node.replicas.topics.by_name("bills").is_none() && is_stored());
    assert!(replica.check_leader(LeaderEpoch::NONE).is_err(), "it must accept no more records");
    log_dir.end_probe(probe);
    cluster.blocked = None;
    cluster.until("its directory is gone", |_| !is_stored());
}

#[test]
pub(crate) fn an_active_controller_that_is_stuck_on_a_stalled_disk_resigns_within_a_session() {
    let (mut cluster, controller) = cluster();
    let node = Arc::clone(cluster.node(controller));
    let _probe = stall(&mut cluster, controller);
    let _step = LIST.iter().find(|work| work.name == "metadata").expect("it exists").begin_step(&node);
    cluster.pass(9_000);
    assert!(cluster.controller().is_some_and(|active| active != controller));
}
