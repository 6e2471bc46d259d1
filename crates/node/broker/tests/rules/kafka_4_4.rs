//! The request versions and configs that Apache Kafka 4.4 added.

use protocol::{
    ErrorCode,
    messages::{
        api_versions::ApiVersionsRequest,
        txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    records::{Compression, CompressionType},
    types::Uuid,
};
use server_common::Principal;

use crate::{
    batches::{batch, compressed},
    groups::coordinating_with,
    logins::{SASL, USERS},
    node::TestNode,
    requests::CLUSTER,
};

fn expecting(cluster_id: Option<&'static str>, node_id: i32) -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        cluster_id: cluster_id.map(Into::into),
        node_id,
        ..Default::default()
    }
}

#[test]
fn a_client_that_expects_another_broker_has_to_bootstrap_again() {
    let node = TestNode::new();
    let id = node.node.config.node_id;
    for (cluster_id, node_id, expected) in [
        (None, -1, ErrorCode::NONE),
        (Some(CLUSTER), id, ErrorCode::NONE),
        (Some(CLUSTER), id + 1, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some("other"), id, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some(CLUSTER), -1, ErrorCode::INVALID_REQUEST),
        (None, id, ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(node.ask(5, &expecting(cluster_id, node_id)).error_code, expected, "{cluster_id:?}, {node_id}");
    }
}

#[test]
fn the_expected_broker_is_compared_only_after_sasl() {
    let mut node = TestNode::with(&[SASL, USERS, ("sasl.enabled.mechanisms", "PLAIN")]);
    assert_eq!(node.ask(5, &expecting(Some("other"), 1)).error_code, ErrorCode::NONE);
    node.peer.set_principal(Principal::user("alice"));
    assert_eq!(node.ask(5, &expecting(Some("other"), 1)).error_code, ErrorCode::REBOOTSTRAP_REQUIRED);
}

#[test]
fn a_transactional_commit_names_its_topics_by_id() {
    let node = coordinating_with(&[]);
    node.topic("t", 1, &[]);
    let (topic_id, partitions) = (Uuid([9; 16]), vec![TxnOffsetCommitRequestPartition::default()]);
    let topics = vec![TxnOffsetCommitRequestTopic { name: "t".into(), topic_id, partitions }];
    let request = TxnOffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    let topic = node.ask(6, &request).topics.remove(0);
    assert_eq!((topic.topic_id, topic.partitions[0].error_code), (topic_id, ErrorCode::UNKNOWN_TOPIC_ID));
}

#[test]
fn only_compressed_records_are_limited_in_size() {
    let (node, lz4) = (TestNode::new(), Compression::of(CompressionType::Lz4));
    node.topic("t", 1, &[("max.decompressed.message.bytes", "1000")]);
    let (large, small) = ("x".repeat(2000), "x".repeat(900));
    let batches = [compressed(lz4, &[&large]), compressed(lz4, &[&small, &small]), batch(&[&large])];
    let codes = batches.map(|batch| node.produce("t", batch).error_code);
    assert_eq!(codes, [ErrorCode::INVALID_RECORD, ErrorCode::NONE, ErrorCode::NONE]);
}
