//! DescribeQuorum (key 55), versions 0–2: leader, voters and observers of the metadata log (KIP-595, KIP-836, KIP-853).
//!
//! Only `__cluster_metadata-0` can be described. If a request names anything else, each of its partitions gets
//! UNKNOWN_TOPIC_OR_PARTITION. v2 adds the directory ids of replicas and the addresses of nodes.

use metadata::topic_name::CLUSTER_METADATA;
use protocol::{
    ErrorCode,
    messages::describe_quorum::{
        DescribeQuorumRequest, DescribeQuorumResponse, ResponsePartitionData, ResponseTopicData,
    },
    types::{Now, Uuid},
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeQuorumRequest<'_>,
    now: Now,
) -> Reply<Decision<DescribeQuorumResponse<'static>>> {
    let is_it = matches!(&request.topics[..], [topic] if topic.topic_name == CLUSTER_METADATA
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0));
    if !is_it {
        let topics = request.topics.iter().map(|topic| ResponseTopicData {
            topic_name: topic.topic_name.clone().into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| ResponsePartitionData {
                    partition_index: partition.partition_index,
                    error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    ..ResponsePartitionData::default()
                })
                .collect(),
        });
        return Ok(DescribeQuorumResponse { topics: topics.collect(), ..DescribeQuorumResponse::default() }).into();
    }
    let (mut partition, mut nodes) = node.quorum.describe(now.wall);
    if cx.version() < 2 {
        nodes.clear();
        let replicas = partition.current_voters.iter_mut().chain(&mut partition.observers);
        replicas.for_each(|replica| replica.replica_directory_id = Uuid::ZERO);
    }
    let topics = vec![ResponseTopicData { topic_name: CLUSTER_METADATA.into(), partitions: vec![partition] }];
    Ok(DescribeQuorumResponse { topics, nodes, ..DescribeQuorumResponse::default() }).into()
}
