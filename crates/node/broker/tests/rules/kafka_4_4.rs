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

use crate::{
    batches::{batch, compressed},
    groups::coordinating_with,
    node::TestNode,
};

#[test]
fn a_client_that_expects_another_broker_has_to_bootstrap_again() {
    let node = TestNode::new();
    let (cluster, id) = (node.node.cluster_id.clone(), node.node.config.node_id);
    for (cluster_id, node_id, expected) in [
        (None, -1, ErrorCode::NONE),
        (Some(&*cluster), id, ErrorCode::NONE),
        (Some(&*cluster), id + 1, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some("other"), id, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some(&*cluster), -1, ErrorCode::INVALID_REQUEST),
        (None, id, ErrorCode::INVALID_REQUEST),
    ] {
        let request = ApiVersionsRequest {
            client_software_name: "test".into(),
            client_software_version: "1".into(),
            cluster_id: cluster_id.map(|id| id.to_owned().into()),
            node_id,
            ..Default::default()
        };
        assert_eq!(node.ask(5, &request).error_code, expected, "{cluster_id:?}, {node_id}");
    }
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
