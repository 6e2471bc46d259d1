//! Requests for the records of topics.

use metadata::{
    authorizer::Operation::{ClusterAction, Delete, Describe, Read, Write},
    topic_name::{self, REMOTE_LOG_METADATA},
};
use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        delete_records::{
            DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopicResult,
        },
        describe_producers::{DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, TopicResponse},
        fetch::{FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData},
        list_offsets::{
            ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
        },
        offset_for_leader_epoch::{
            EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
        },
        produce::{PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse},
    },
    types::{BrokerId, Offset},
};
use server_common::{Throttled, WithFileRanges};

use super::{Authorization, AuthorizationContext, Authorize, part, take_failed, take_refused};

const REFUSED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// Whether a batch belongs to a transaction: a flag of format 2.
fn is_transactional(batch: &[u8]) -> bool {
    const MAGIC: usize = 16;
    const ATTRIBUTES_LOW: usize = 22;
    batch.get(MAGIC) == Some(&2) && batch.get(ATTRIBUTES_LOW).is_some_and(|attributes| attributes & 0x10 != 0)
}

impl Authorize<Throttled<ProduceResponse<'static>>> for ProduceRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, Throttled<ProduceResponse<'static>>> {
        let mut batches = self.topic_data.iter().flat_map(|topic| &topic.partition_data);
        let in_transaction = batches.any(|data| data.records.as_ref().is_some_and(|r| is_transactional(r.as_bytes())));
        let may_transact =
            !in_transaction || self.transactional_id.as_ref().is_some_and(|id| by.may_transact(Write, id));
        let check = |topic: &TopicProduceData<'_>| {
            if !may_transact {
                return Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
            }
            let name = if by.version >= 13 { by.topic_name(topic.topic_id)?.into() } else { topic.name.to_text() };
            // Nodes keep the remote log metadata there.
            if name == REMOTE_LOG_METADATA && by.is_node() { Ok(()) } else { by.check_topic(Write, &name) }
        };
        let refused = take_failed(&mut self.topic_data, check);
        // The topic may be known by the time that the producer's next batch arrives.
        let mut rejected = by.peer.rejected_batches.borrow_mut();
        rejected.remove_expired(by.now);
        for (topic, _) in refused.iter().filter(|(_, code)| code.is_retriable()) {
            topic.partition_data.iter().for_each(|data| rejected.insert(topic, data, by.now));
        }
        if self.acks == 0 && self.topic_data.is_empty() && !refused.is_empty() {
            return Authorization::Close("a Produce request with acks=0 was denied");
        }
        let refused = refused.into_iter().map(|(topic, code)| TopicProduceResponse {
            name: topic.name.into_owned(),
            topic_id: topic.topic_id,
            partition_responses: topic
                .partition_data
                .iter()
                .map(|data| PartitionProduceResponse {
                    index: data.index,
                    error_code: code,
                    base_offset: Offset::NONE,
                    ..PartitionProduceResponse::default()
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.message.responses)
    }
}

/// The topics of consumers are checked where they are read: a session remembers them, and permissions can end.
impl Authorize<WithFileRanges<FetchResponse<'static>>> for FetchRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, WithFileRanges<FetchResponse<'static>>> {
        let replica = if by.version >= 15 { self.replica_state.replica_id } else { self.replica_id };
        let is_for_nodes = by.is_controller || replica >= BrokerId(0) || self.is_repair;
        if !is_for_nodes || by.may_cluster(ClusterAction) {
            return Authorization::Allowed(self);
        }
        let code = if by.is_controller { ErrorCode::CLUSTER_AUTHORIZATION_FAILED } else { REFUSED };
        let topics = self.topics.iter().map(|topic| FetchableTopicResponse {
            topic: topic.topic.clone().into_owned(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|partition| PartitionData {
                    partition_index: partition.partition,
                    error_code: code,
                    high_watermark: Offset::NONE,
                    records: Some(Records::default()),
                    ..PartitionData::default()
                })
                .collect(),
        });
        // From version 13 on, the error of a controller stands alone.
        let has_topics = !by.is_controller || by.version < 13;
        let message = FetchResponse {
            error_code: if by.is_controller && by.version >= 7 { code } else { ErrorCode::NONE },
            responses: if has_topics { topics.collect() } else { Vec::new() },
            ..FetchResponse::default()
        };
        Authorization::Denied(WithFileRanges { message, ranges: Vec::new() })
    }
}

impl Authorize<ListOffsetsResponse<'static>> for ListOffsetsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, ListOffsetsResponse<'static>> {
        let is_node = by.is_node();
        let refused = take_refused(&mut self.topics, |topic| is_node || by.may_topic(Describe, &topic.name));
        let refused = refused.into_iter().map(|topic| ListOffsetsTopicResponse {
            name: topic.name.into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: REFUSED,
                    ..ListOffsetsPartitionResponse::default()
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.topics)
    }
}

impl Authorize<OffsetForLeaderEpochResponse<'static>> for OffsetForLeaderEpochRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, OffsetForLeaderEpochResponse<'static>> {
        let is_node = by.is_node();
        let refused = take_refused(&mut self.topics, |topic| is_node || by.may_topic(Describe, &topic.topic));
        let refused = refused.into_iter().map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic.into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|asked| EpochEndOffset {
                    partition: asked.partition,
                    error_code: REFUSED,
                    ..EpochEndOffset::default()
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.topics)
    }
}

impl Authorize<DeleteRecordsResponse<'static>> for DeleteRecordsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, DeleteRecordsResponse<'static>> {
        let refused = take_refused(&mut self.topics, |topic| by.may_topic(Delete, &topic.name));
        let refused = refused.into_iter().map(|topic| DeleteRecordsTopicResult {
            name: topic.name.into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|asked| DeleteRecordsPartitionResult {
                    partition_index: asked.partition_index,
                    low_watermark: -1,
                    error_code: REFUSED,
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.topics)
    }
}

impl Authorize<DescribeProducersResponse<'static>> for DescribeProducersRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, DescribeProducersResponse<'static>> {
        // A request about a discard reads the log under its lock.
        let (is_node, is_for_nodes) = (by.is_node(), self.discard_start >= Offset::ZERO);
        let refused = take_refused(&mut self.topics, |topic| {
            let is_illegal = topic_name::check(&topic.name.to_text()).is_err();
            is_node || is_illegal || !is_for_nodes && by.may_topic(Read, &topic.name)
        });
        let refused = refused.into_iter().map(|topic| TopicResponse {
            name: topic.name.into_owned(),
            partitions: topic
                .partition_indexes
                .iter()
                .map(|&partition_index| PartitionResponse {
                    partition_index,
                    error_code: REFUSED,
                    error_message: Some(REFUSED.message().into()),
                    ..PartitionResponse::default()
                })
                .collect(),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.topics)
    }
}
