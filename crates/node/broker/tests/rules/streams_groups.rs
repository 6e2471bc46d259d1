//! Streams groups: what an application hears about the topics that it needs.

use protocol::{
    ErrorCode,
    messages::{
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        streams_group_heartbeat::{StreamsGroupHeartbeatRequest, Subtopology, TopicInfo, Topology},
    },
    types::Uuid,
};

use crate::{groups::coordinating, node::TestNode};

/// Sends a heartbeat, and returns what the answer says of missing topics, if any are missing. The next heartbeat has
/// the epoch of the answer.
fn beat(node: &TestNode, request: &mut StreamsGroupHeartbeatRequest<'static>) -> Option<String> {
    let response = node.ask(0, request);
    assert_eq!(response.error_code, ErrorCode::NONE, "{:?}", response.error_message);
    request.member_epoch = response.member_epoch;
    let mut statuses = response.status.iter().flatten().filter(|status| status.status_code == 3);
    statuses.next().map(|status| status.status_detail.to_string())
}

#[test]
fn an_application_hears_why_its_topics_are_not_made() {
    let node = coordinating();
    node.topic("in", 2, &[]);
    node.topic("all.counts", 1, &[]);
    let changelog = TopicInfo { name: "all_counts".into(), ..TopicInfo::default() };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    let mut short = StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let mut join = StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        process_id: Some("p".into()),
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..short.clone()
    };
    let missing = "Internal topics are missing: all_counts";
    assert_eq!(beat(&node, &mut join).as_deref(), Some(missing));
    short.member_epoch = join.member_epoch;
    node.pass_ms(5_000);
    let told = beat(&node, &mut short).expect("a topic is missing");
    let why = told.strip_prefix(missing).expect("the same topic");
    assert!(why.starts_with("; Creation failed: all_counts (") && why.contains("all.counts"), "{why}");
    // The obstacle goes, but the controller is not asked with each heartbeat.
    let topics = vec![DeleteTopicState { name: Some("all.counts".into()), topic_id: Uuid::ZERO }];
    let deleted = node.ask(6, &DeleteTopicsRequest { topics, timeout_ms: 60_000, ..DeleteTopicsRequest::default() });
    assert_eq!(deleted.responses[0].error_code, ErrorCode::NONE);
    assert_eq!(beat(&node, &mut short), Some(told));
    assert!(node.node.image().topics.by_name("all_counts").is_none());
    node.pass_ms(10_000);
    beat(&node, &mut short);
    node.pass_ms(5_000);
    assert_eq!(beat(&node, &mut short), None);
    assert!(node.node.image().topics.by_name("all_counts").is_some());
}
