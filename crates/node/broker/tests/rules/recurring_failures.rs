//! A node reports what it keeps failing to do, until the cause is fixed.

use broker::node::Node;
use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        find_coordinator::FindCoordinatorRequest,
    },
    status::{FailedOperation, RecurringFailure},
    types::Now,
};
use server_common::REGISTRY_CLIENT_ID;
use storage::disk::FaultRule;

use crate::{
    cluster::{Cluster, is_agreed},
    node::TestNode,
    requests::{DIR, set_configs},
    tiers,
};

fn report(node: &Node, now: Now) -> Vec<RecurringFailure> {
    node.replicas.failures.report(&node.image(), node.broker_id, now.mono)
}

fn resources(node: &TestNode) -> Vec<String> {
    report(&node.node, node.now()).into_iter().map(|failure| failure.resource).collect()
}

fn find_coordinator(key_type: i8) -> FindCoordinatorRequest<'static> {
    let coordinator_keys = vec!["g:4L6g3nShT-eMCtK--X86sw:0".into()];
    FindCoordinatorRequest { key_type, coordinator_keys, ..FindCoordinatorRequest::default() }
}

#[test]
fn a_coordinator_topic_that_cannot_be_created_names_the_config_to_change() {
    let cases = [
        (0, "__consumer_offsets", "offsets.topic.replication.factor"),
        (1, "__transaction_state", "transaction.state.log.replication.factor"),
        (2, "__share_group_state", "share.coordinator.state.topic.replication.factor"),
    ];
    for (key_type, topic, config) in cases {
        let node = TestNode::with(&[(config, "3")]);
        for _ in 0..10 {
            assert_eq!(report(&node.node, node.now()), [], "the other brokers may still be starting");
            node.ask(6, &find_coordinator(key_type));
            node.work();
            node.pass_ms(1000);
        }
        assert_eq!(resources(&node), [topic]);
        let failure = report(&node.node, node.now()).remove(0);
        assert_eq!((failure.error, failure.config.as_deref()), (ErrorCode::INVALID_REPLICATION_FACTOR, Some(config)));
        assert_eq!((failure.replication_factor, failure.available_brokers), (Some(3), Some(1)));
        node.topic(topic, 1, &[]);
        assert_eq!(report(&node.node, node.now()), []);
    }
}

#[test]
fn the_failure_clears_without_another_attempt_once_enough_brokers_have_joined() {
    let mut cluster = Cluster::of_one();
    cluster.until("the node is up", is_agreed);
    for _ in 0..11 {
        cluster.ask(0, 6, &find_coordinator(1));
        cluster.pass(1000);
    }
    for id in [2, 3] {
        assert_eq!(report(cluster.node(0), cluster.now).len(), 1);
        cluster.join(id);
        cluster.until("the broker has joined", is_agreed);
    }
    assert_eq!(report(cluster.node(0), cluster.now), []);
}

#[test]
fn failures_to_create_the_remote_log_metadata_topic_are_reported() {
    let node = TestNode::with(&tiers::SETTINGS);
    let cordon = |dirs| {
        let response = node.ask(1, &set_configs(4, "1", &[("cordoned.log.dirs", dirs)]));
        assert_eq!(response.responses[0].error_code, ErrorCode::NONE);
        (0..10).for_each(|_| node.pass_ms(1000));
    };
    node.left_out.set("remote-metadata");
    node.topic("t", 1, &tiers::TIERED);
    cordon(DIR);
    node.left_out.set("");
    (0..30).for_each(|_| node.pass_ms(1000));
    assert_eq!(resources(&node), ["__remote_log_metadata"]);
    cordon("");
    assert_eq!(report(&node.node, node.now()), []);
}

#[test]
fn only_the_registrys_own_failures_to_create_its_topic_are_reported() {
    let mut node = TestNode::new();
    node.connect_as_node();
    let topic =
        CreatableTopic { name: "_schemas".into(), num_partitions: 1, replication_factor: 3, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: false };
    for (client, expected) in [("an-application", &[][..]), (REGISTRY_CLIENT_ID, &["_schemas"][..])] {
        for _ in 0..11 {
            node.ask_as(client, 7, &request);
            node.pass_ms(1000);
        }
        assert_eq!(resources(&node), expected, "{client}");
    }
}

#[test]
fn a_failed_metadata_snapshot_is_reported_and_retried() {
    let node = TestNode::with(&[("metadata.log.max.record.bytes.between.snapshots", "1")]);
    node.disk.fail(FaultRule { operation: Some("open"), path_contains: Some(".part".to_owned()), skip: 0, times: 3 });
    node.topic("t", 1, &[]);
    (0..25).for_each(|_| node.pass_ms(1000));
    let operations: Vec<_> = report(&node.node, node.now()).iter().map(|failure| failure.operation).collect();
    assert_eq!(operations, [FailedOperation::WriteMetadataSnapshot]);
    node.pass_ms(10_000);
    assert_eq!(report(&node.node, node.now()), []);
}
