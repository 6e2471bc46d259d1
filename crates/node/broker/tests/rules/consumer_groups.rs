//! Consumer groups of the new protocol, as a node serves them.

use protocol::{
    ErrorCode,
    messages::{
        consumer_group_describe::ConsumerGroupDescribeRequest,
        consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
};

use crate::{configs::SET, groups::coordinating_with, node::TestNode};

fn join(member: &'static str) -> ConsumerGroupHeartbeatRequest<'static> {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

fn count(response: &ConsumerGroupHeartbeatResponse<'_>) -> usize {
    let topics = response.assignment.iter().flat_map(|assignment| &assignment.topic_partitions);
    topics.map(|topic| topic.partitions.len()).sum()
}

fn set(node: &TestNode, name: &'static str, value: &'static str) -> ErrorCode {
    let config = AlterableConfig { name: name.into(), config_operation: SET, value: Some(value.into()) };
    let resource = AlterConfigsResource { resource_type: 32, resource_name: "g".into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    node.ask(1, &request).responses[0].error_code
}

#[test]
fn a_member_hears_of_a_topic_as_soon_as_it_is_there() {
    let node = coordinating_with(&[]);
    let joined = node.ask(1, &join("a"));
    assert_eq!((joined.error_code, joined.member_epoch, count(&joined)), (ErrorCode::NONE, 2, 0));
    node.topic("t", 3, &[]);
    let beat = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        member_epoch: 2,
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let mut response = node.ask(1, &beat);
    if response.assignment.is_none() {
        // A second has to pass between two assignments.
        node.pass_ms(1_000);
        response = node.ask(1, &ConsumerGroupHeartbeatRequest { member_epoch: response.member_epoch, ..beat });
    }
    assert_eq!((response.member_epoch, count(&response)), (3, 3));
    let groups =
        node.ask(1, &ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() }).groups;
    assert_eq!((groups[0].group_state.to_string(), groups[0].members.len()), ("Stable".into(), 1));
}

#[test]
fn a_group_has_settings_of_its_own() {
    let node = coordinating_with(&[]);
    assert_eq!(set(&node, "consumer.heartbeat.interval.ms", "7000"), ErrorCode::NONE);
    assert_eq!(node.ask(1, &join("a")).heartbeat_interval_ms, 7_000);
}

#[test]
fn an_operator_can_turn_them_off() {
    let node = coordinating_with(&[("group.coordinator.rebalance.protocols", "classic")]);
    assert_eq!(node.ask(1, &join("a")).error_code, ErrorCode::UNSUPPORTED_VERSION);
}
