//! The rules for the names and limits of topics hold for every way to make or change one.

use protocol::{
    ErrorCode,
    messages::{
        alter_configs::{AlterConfigsRequest, AlterConfigsResource},
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        find_coordinator::FindCoordinatorRequest,
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    types::{BrokerId, Str},
};

use crate::{
    cluster::{Cluster, is_agreed},
    node::TestNode,
    requests::{led_by_each, set_configs},
};

const PATTERN: &str = "milena.topic.name.pattern";
const LIMITS: &str = "milena.topic.limits";

/// The message of a violation, or nothing if there is none.
fn violation(code: ErrorCode, message: Option<Str<'_>>) -> String {
    assert!([ErrorCode::NONE, ErrorCode::POLICY_VIOLATION].contains(&code), "{code}: {message:?}");
    message.filter(|_| !code.is_none()).map(|text| text.to_string()).unwrap_or_default()
}

fn create(node: &TestNode, name: &'static str, num_partitions: i32, retention: Option<&'static str>) -> String {
    let configs = retention.map(|ms| CreatableTopicConfig { name: "retention.ms".into(), value: Some(ms.into()) });
    let configs = configs.into_iter().collect();
    let topic = CreatableTopic { name: name.into(), num_partitions, replication_factor: 1, configs, ..<_>::default() };
    let result = node.ask(7, &CreateTopicsRequest { topics: vec![topic], ..<_>::default() }).topics.remove(0);
    assert_eq!(node.node.image().topics.by_name(name).is_some(), result.error_code.is_none());
    violation(result.error_code, result.error_message)
}

fn alter(node: &TestNode, topic: &'static str, name: &'static str, value: &'static str) -> String {
    let result = node.ask(1, &set_configs(2, topic, &[(name, value)])).responses.remove(0);
    violation(result.error_code, result.error_message)
}

fn rule(node: &TestNode, name: &'static str, value: &'static str) -> ErrorCode {
    node.ask(1, &set_configs(4, "", &[(name, value)])).responses[0].error_code
}

#[test]
fn a_new_topic_is_judged_with_its_defaults() {
    let node = TestNode::with(&[(PATTERN, "[a-z]+[.].+"), ("offsets.topic.replication.factor", "1")]);
    assert_eq!(rule(&node, LIMITS, "partitions=2..4,retention.ms=..1000"), ErrorCode::NONE);
    assert!(create(&node, "x-sales.orders", 2, Some("1")).contains(PATTERN));
    for (partitions, retention, words) in [
        (5, Some("1"), "partitions would be 5, but milena.topic.limits requires 'partitions=2..4'."),
        (-1, Some("1"), "partitions would be 1,"),
        (2, Some("1001"), "retention.ms would be 1001,"),
        (2, Some("-1"), "retention.ms would be unlimited,"),
        (2, None, "retention.ms would be 604800000 by the controller's default,"),
    ] {
        let said = create(&node, "sales.orders", partitions, retention);
        assert!(said.starts_with(words), "{said}");
    }
    assert_eq!(create(&node, "sales.orders", 4, Some("1000")), "");

    let topics = Some(vec![MetadataRequestTopic { name: Some("used".into()), ..<_>::default() }]);
    node.ask(12, &MetadataRequest { topics, allow_auto_topic_creation: true, ..<_>::default() });
    node.ask(4, &FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..<_>::default() });
    let exists = |name| node.node.image().topics.by_name(name).is_some();
    assert!(!exists("used") && exists("__consumer_offsets"));
}

#[test]
fn a_change_is_judged_by_what_it_changes() {
    let node = TestNode::new();
    node.topic("old", 8, &[("retention.ms", "-1")]);
    rule(&node, PATTERN, "new");
    rule(&node, LIMITS, "partitions=..4,retention.ms=..1000");
    assert_eq!(alter(&node, "old", "segment.ms", "60000"), "", "a topic from before the rules goes on working");
    assert_ne!(alter(&node, "old", "retention.ms", "2000"), "");
    assert_eq!(alter(&node, "old", "retention.ms", "1000"), "");
    assert_ne!(alter(&node, "old", "retention.ms", ""), "", "the default is too long");
    let mut forever = set_configs(2, "old", &[("cleanup.policy", "")]);
    forever.resources[0].configs[0].config_operation = 0;
    assert_eq!(node.ask(1, &forever).responses[0].error_code, ErrorCode::POLICY_VIOLATION);
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "old".into(), configs: Vec::new() }];
    let reset = node.ask(2, &AlterConfigsRequest { resources, validate_only: false });
    assert_eq!(reset.responses[0].error_code, ErrorCode::POLICY_VIOLATION);
    let topics = vec![CreatePartitionsTopic { name: "old".into(), count: 9, assignments: None }];
    let grown = node.ask(3, &CreatePartitionsRequest { topics, timeout_ms: 1000, ..<_>::default() });
    assert_eq!(grown.results[0].error_code, ErrorCode::POLICY_VIOLATION);
}

#[test]
fn a_reassignment_cannot_leave_the_limit_of_replicas() {
    let mut cluster = Cluster::new(3, &[(LIMITS, "replication.factor=3..")]);
    cluster.until("a cluster of three", is_agreed);
    let created = cluster.ask(0, 7, &CreateTopicsRequest { topics: vec![led_by_each()], ..<_>::default() });
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE);
    for (replicas, error) in [(&[1, 2][..], ErrorCode::POLICY_VIOLATION), (&[3, 2, 1], ErrorCode::NONE)] {
        let replicas = Some(replicas.iter().copied().map(BrokerId).collect());
        let partitions = vec![ReassignablePartition { partition_index: 0, replicas }];
        let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
        let moved = cluster.ask(0, 1, &AlterPartitionReassignmentsRequest { topics, ..<_>::default() });
        assert_eq!(moved.responses[0].partitions[0].error_code, error);
    }
}

#[test]
fn a_rule_that_cannot_be_read_is_refused() {
    let node = TestNode::new();
    for limits in [
        "partitions",
        "partitions=4",
        "partitions=..",
        "partitions=5..4",
        "cleanup.policy=..1",
        "size=..1",
        "partitions=..a",
    ] {
        assert_ne!(rule(&node, LIMITS, limits), ErrorCode::NONE, "{limits}");
    }
    assert_ne!(rule(&node, PATTERN, "[a-z"), ErrorCode::NONE);
    let of_one = node.ask(1, &set_configs(4, "1", &[(PATTERN, "a")]));
    assert_ne!(of_one.responses[0].error_code, ErrorCode::NONE, "it would hold only while that node is the controller");
}
