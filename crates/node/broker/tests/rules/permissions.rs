//! What an authorizer lets users do, and what those see who may not.

use protocol::{
    ErrorCode,
    messages::{
        create_acls::{AclCreation, CreateAclsRequest},
        create_topics::{CreatableTopic, CreateTopicsRequest},
        delete_acls::{DeleteAclsFilter, DeleteAclsRequest},
        describe_acls::DescribeAclsRequest,
        fetch::FetchRequest,
        init_producer_id::InitProducerIdRequest,
        list_groups::ListGroupsRequest,
        list_transactions::ListTransactionsRequest,
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    types::{BrokerId, ProducerEpoch, ProducerId},
};

use crate::{
    batches::batch,
    logged::logged,
    node::{Got, TestNode},
    requests::{fetch_partition, fetch_request, only_fetched, produce_request},
};

mod messages;
mod races;
mod starting;
mod status;
pub(crate) mod table;

pub(crate) const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

const ANY: i8 = 1;
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DESCRIBE: i8 = 8;
const ALLOW: i8 = 3;

/// A node whose super user is `root`, with the topics `orders` and `bills`.
fn node() -> TestNode {
    let mut node = TestNode::with(&[AUTHORIZER, ("super.users", "User:root;User:other")]);
    node.log_in("root");
    node.topic("orders", 1, &[]);
    node.topic("bills", 1, &[]);
    node
}

fn allow(node: &mut TestNode, user: &str, operation: i8, topic: &'static str) {
    node.log_in("root");
    let acl = AclCreation {
        resource_type: TOPIC,
        resource_name: topic.into(),
        resource_pattern_type: LITERAL,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation,
        permission_type: ALLOW,
    };
    let response = node.ask(3, &CreateAclsRequest { creations: vec![acl] });
    assert_eq!(response.results[0].error_code, ErrorCode::NONE);
    node.log_in(user);
}

fn remove_all(node: &mut TestNode, user: &str) -> usize {
    node.log_in("root");
    let filter = |pattern_type_filter| DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter,
        principal_filter: Some(format!("User:{user}").into()),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    // Both filters find all of them. A second record for an ACL would end Apache Kafka's controllers.
    let response = node.ask(3, &DeleteAclsRequest { filters: vec![filter(ANY), filter(LITERAL)] });
    node.log_in(user);
    response.filter_results[1].matching_acls.len()
}

fn metadata(names: Option<&[&'static str]>) -> MetadataRequest<'static> {
    let topic = |name: &&'static str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    MetadataRequest { topics: names.map(|names| names.iter().map(topic).collect()), ..MetadataRequest::default() }
}

#[test]
fn a_hidden_topic_looks_like_a_missing_one() {
    let mut node = node();
    allow(&mut node, "ann", DESCRIBE, "orders");
    let named = node.ask(12, &metadata(Some(&["orders", "bills", "ghost"])));
    let seen = named.topics.iter().map(|topic| (topic.error_code, topic.partitions.len(), topic.topic_id.is_zero()));
    let hidden = (ErrorCode::TOPIC_AUTHORIZATION_FAILED, 0, true);
    assert_eq!(seen.collect::<Vec<_>>(), [(ErrorCode::NONE, 1, false), hidden, hidden]);
    let all = node.ask(12, &metadata(None));
    assert_eq!(all.topics.iter().map(|topic| topic.name.clone().unwrap()).collect::<Vec<_>>(), ["orders"]);
    node.log_in("bob");
    assert!(node.ask(12, &metadata(None)).topics.is_empty());
}

#[test]
fn what_is_refused_is_not_written_and_the_rest_is() {
    let mut node = node();
    allow(&mut node, "ann", WRITE, "orders");
    let batches = [("orders", 0, batch(&["a"])), ("bills", 0, batch(&["b"]))];
    let response = node.ask(9, &produce_request(1, &batches));
    let codes = response.responses.iter().map(|topic| topic.partition_responses[0].error_code).collect::<Vec<_>>();
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::TOPIC_AUTHORIZATION_FAILED]);
    let unanswered = node.frame(9, &produce_request(0, &batches));
    assert_eq!(node.exchange_frame(&unanswered), Got::Closed, "the client could not learn of it otherwise");
    node.log_in("root");
    let written =
        |topic| only_fetched(node.ask(11, &fetch_request(&[(topic, &[fetch_partition(0, 0)])]))).high_watermark.0;
    assert_eq!((written("orders"), written("bills")), (2, 0));
}

#[test]
fn a_session_ends_nothing_but_its_permissions_do() {
    let mut node = node();
    node.ask(9, &produce_request(1, &[("orders", 0, batch(&["a"]))]));
    allow(&mut node, "ann", READ, "orders");
    let begin = FetchRequest { session_epoch: 0, ..fetch_request(&[("orders", &[fetch_partition(0, 0)])]) };
    let begun = node.ask(11, &begin);
    assert!(begun.session_id != 0 && begun.responses[0].partitions[0].error_code.is_none());
    assert_eq!(remove_all(&mut node, "ann"), 1);
    let next = FetchRequest { session_id: begun.session_id, session_epoch: 1, ..fetch_request(&[]) };
    let refused = node.ask(11, &next);
    let partition = &refused.responses[0].partitions[0];
    assert_eq!(partition.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert!(partition.records.as_ref().is_none_or(|records| records.as_bytes().is_empty()));
}

#[test]
fn a_client_cannot_pass_for_a_node() {
    let mut node = node();
    allow(&mut node, "ann", READ, "orders");
    let follower = FetchRequest { replica_id: BrokerId(7), ..fetch_request(&[("orders", &[fetch_partition(0, 0)])]) };
    let refused = only_fetched(node.ask(11, &follower));
    assert_eq!(refused.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert!(refused.records.is_some_and(|records| records.as_bytes().is_empty()), "some clients cannot parse null");
}

#[test]
fn a_refused_producer_gets_neither_an_id_nor_an_epoch() {
    let mut node = node();
    node.log_in("ann");
    let refused = node.ask(4, &InitProducerIdRequest { transactional_id: None, ..InitProducerIdRequest::default() });
    assert_eq!(refused.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    assert_eq!((refused.producer_id, refused.producer_epoch), (ProducerId::NONE, ProducerEpoch::NONE));
}

#[test]
fn a_new_topic_has_an_empty_list_of_configs_for_a_user_who_may_not_see_them() {
    let mut node = node();
    allow(&mut node, "ann", CREATE, "new");
    let topic = CreatableTopic { name: "new".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let created = node.ask(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() }).topics.remove(0);
    assert_eq!((created.error_code, created.configs), (ErrorCode::NONE, Some(Vec::new())));
}

#[test]
fn denials_beyond_the_limit_of_the_log_are_counted_for_each_principal() {
    let mut node = node();
    let mut deny = || {
        for (user, denials) in [("ann", 25), ("bob", 11), ("eve", 10)] {
            node.log_in(user);
            (0..denials).for_each(|_| _ = node.ask(12, &metadata(Some(&["bills"]))));
        }
        node.pass_ms(1000);
    };
    // `tracing` switches a line off if it is first reached in another test's thread, while this one listens.
    deny();
    let lines = logged(deny);
    assert_eq!(lines.iter().filter(|line| line.contains("is Denied")).count(), 30);
    let counts = lines.iter().filter_map(|line| line.strip_prefix("INFO message=denials of ")).collect::<Vec<_>>();
    assert_eq!(counts, ["User:ann that were not logged: 15", "User:bob that were not logged: 1"]);
}

#[test]
fn acls_are_created_once_and_only_by_who_may() {
    let mut node = node();
    allow(&mut node, "ann", READ, "orders");
    allow(&mut node, "ann", READ, "orders");
    let filter = || DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    assert_eq!(node.ask(3, &filter()).error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    node.log_in("root");
    let described = node.ask(3, &filter());
    assert_eq!((described.resources.len(), described.resources[0].acls.len()), (1, 1));
    let node = TestNode::new();
    assert_eq!(node.ask(3, &filter()).error_code, ErrorCode::SECURITY_DISABLED);
    assert!(node.ask(4, &ListGroupsRequest::default()).error_code.is_none());
}

#[test]
fn repairs_need_cluster_action_and_discards_need_delete() {
    use protocol::{
        messages::{
            delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
            describe_producers::{DescribeProducersRequest, TopicRequest},
        },
        types::Offset,
    };
    const DELETE: i8 = 6;
    let mut node = node();
    let fetch = crate::requests::fetch_request(&[("orders", &[crate::requests::fetch_partition(0, 0)])]);
    let fetch = protocol::messages::fetch::FetchRequest { is_repair: true, ..fetch };
    let topics = vec![TopicRequest { name: "orders".into(), partition_indexes: vec![0] }];
    let inquiry = DescribeProducersRequest { topics, discard_start: Offset(0), discard_end: Offset(1) };
    let partitions = vec![DeleteRecordsPartition::discard(0, Offset(0)..Offset(1), false)];
    let discard =
        DeleteRecordsRequest { topics: vec![DeleteRecordsTopic { name: "orders".into(), partitions }], timeout_ms: 0 };
    allow(&mut node, "reader", READ, "orders");
    allow(&mut node, "deleter", DELETE, "orders");
    for (user, may_fetch, may_discard) in [("reader", false, false), ("deleter", false, true), ("root", true, true)] {
        node.log_in(user);
        let codes = [
            node.ask(12, &fetch).responses[0].partitions[0].error_code,
            node.ask(0, &inquiry).topics[0].partitions[0].error_code,
            node.ask(2, &discard).topics[0].partitions[0].error_code,
        ];
        let is_allowed = codes.map(|code| code != ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        assert_eq!(is_allowed, [may_fetch, may_fetch, may_discard], "{user}");
    }
}

#[test]
fn only_a_node_that_asks_for_hidden_transactions_gets_them() {
    const CLUSTER: i8 = 4;
    const CLUSTER_ACTION: i8 = 9;
    let mut node = node();
    node.topic("__transaction_state", 1, &[]);
    let request = InitProducerIdRequest {
        transactional_id: Some("tx".into()),
        transaction_timeout_ms: 10_000,
        ..InitProducerIdRequest::default()
    };
    (0..20).find(|_| node.ask(4, &request).error_code == ErrorCode::NONE).expect("the coordinator loads");
    let acl = AclCreation {
        resource_type: CLUSTER,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: LITERAL,
        principal: "User:peer".into(),
        host: "*".into(),
        operation: CLUSTER_ACTION,
        permission_type: ALLOW,
    };
    node.ask(3, &CreateAclsRequest { creations: vec![acl] });
    for (user, include_hidden, is_listed) in [("peer", true, true), ("peer", false, false), ("nobody", true, false)] {
        node.log_in(user);
        let response = node.ask(2, &ListTransactionsRequest { include_hidden, ..ListTransactionsRequest::default() });
        let listed = (response.transaction_states.len(), response.includes_hidden);
        assert_eq!(listed, (usize::from(is_listed), is_listed), "{user} {include_hidden}");
    }
}
