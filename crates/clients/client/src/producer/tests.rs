//! Tests a producer against a leader that answers as the test wants.

use protocol::{
    api::ApiKey,
    messages::{
        metadata::{MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
        produce::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse},
    },
};
use tokio::net::TcpListener;

use super::*;
use crate::{
    ClusterOptions,
    connection::tests::{frame_of, serve, versions_answer},
};

#[tokio::test]
async fn a_leader_that_falls_silent_is_not_waited_for_until_there_is_no_time_left() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = i32::from(listener.local_addr().unwrap().port());
    let mut produced = 0;
    serve(listener, move |header, _| {
        let (key, version, id) = (header.api_key, header.api_version, header.correlation_id);
        Some(match key {
            ApiKey::API_VERSIONS => {
                versions_answer(version, id, ErrorCode::NONE, &[(ApiKey::METADATA, 0, 9), (ApiKey::PRODUCE, 3, 9)])
            }
            ApiKey::METADATA => {
                let (node_id, host) = (BrokerId(1), "127.0.0.1".into());
                let partition = MetadataResponsePartition { leader_id: node_id, ..Default::default() };
                let topic =
                    MetadataResponseTopic { name: Some("t".into()), partitions: vec![partition], ..Default::default() };
                let broker = MetadataResponseBroker { node_id, host, port, ..Default::default() };
                let response = MetadataResponse { brokers: vec![broker], topics: vec![topic], ..Default::default() };
                frame_of(key, version, id, &response)
            }
            ApiKey::PRODUCE => {
                produced += 1;
                let partition = PartitionProduceResponse { base_offset: Offset(produced), ..Default::default() };
                let partition_responses = vec![partition];
                let topic = TopicProduceResponse { name: "t".into(), partition_responses, ..Default::default() };
                let response = ProduceResponse { responses: vec![topic], ..Default::default() };
                if produced == 1 { Vec::new() } else { frame_of(key, version, id, &response) }
            }
            other => panic!("nobody asks for {other:?}"),
        })
    });
    let mut options = ClusterOptions::bootstrap(&format!("127.0.0.1:{port}")).unwrap();
    options.connect.request_timeout = Duration::from_secs(1);
    let cluster = Cluster::connect(options).await.unwrap();
    let delivery_timeout = Duration::from_secs(3600);
    let options = ProducerOptions { idempotent: false, delivery_timeout, ..ProducerOptions::default() };
    let mut producer = Producer::new(cluster, options).await.unwrap();
    producer.send("t", Some(0), &NewRecord::default()).await.unwrap();
    let delivered = producer.flush().await.unwrap();
    assert!(delivered[0].offsets.as_ref().is_some_and(|offsets| offsets.start >= Offset(2)), "{delivered:?}");
}
