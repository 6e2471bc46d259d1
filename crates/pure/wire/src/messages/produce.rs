//! Produce: append record batches to partitions.
//!
//! Source: KIP-13, KIP-32, KIP-98, KIP-110, KIP-467, KIP-516, KIP-890, KIP-951.

use crate::{
    ErrorCode, Message,
    codec::Records,
    types::{BrokerId, LeaderEpoch, Offset, Str, Timestamp, Uuid},
};

/// Produce (key 0): append record batches to partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 0, versions = "3..=13", flexible = "9+", listeners = "broker")]
pub struct ProduceRequest<'a> {
    /// The transactional id; null if there is no transaction.
    #[field(nullable)]
    pub transactional_id: Option<Str<'a>>,
    /// Which replicas must have the records before the response: 0 none, and there is no response; 1 the leader; -1 all
    /// in sync.
    pub acks: i16,
    /// How long to wait for the replicas in sync, in milliseconds.
    pub timeout_ms: i32,
    /// The data for each topic.
    pub topic_data: Vec<TopicProduceData<'a>>,
}

/// The data for one partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct PartitionProduceData<'a> {
    /// The partition.
    pub index: i32,
    /// The record batches: one, in every version there is.
    #[field(nullable)]
    pub records: Option<Records<'a>>,
}

/// The data for one topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct TopicProduceData<'a> {
    /// The name of the topic.
    #[field(versions = "3..=12", ignorable)]
    pub name: Str<'a>,
    /// The id of the topic; zero if unknown.
    #[field(versions = "13+", ignorable)]
    pub topic_id: Uuid,
    /// The data for each partition.
    pub partition_data: Vec<PartitionProduceData<'a>>,
}

/// The answer to [`ProduceRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 0, versions = "3..=13", flexible = "9+")]
pub struct ProduceResponse<'a> {
    /// The result for each topic.
    pub responses: Vec<TopicProduceResponse<'a>>,
    /// How long the client must pause because of a quota, in milliseconds.
    #[field(ignorable)]
    pub throttle_time_ms: i32,
    /// The addresses of the leaders in the response.
    #[field(versions = "10+", tag = 0)]
    pub node_endpoints: Vec<NodeEndpoint<'a>>,
}

/// An invalid record.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct BatchIndexAndErrorMessage<'a> {
    /// Which record of the batch, from 0.
    pub batch_index: i32,
    /// The error message for the record, or null.
    #[field(nullable)]
    pub batch_index_error_message: Option<Str<'a>>,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct LeaderIdAndEpoch {
    /// The `node.id` of the leader; -1 if there is none or it is unknown.
    #[field(default = BrokerId(-1))]
    pub leader_id: BrokerId,
    /// The leader epoch; -1 if unknown.
    #[field(default = LeaderEpoch(-1))]
    pub leader_epoch: LeaderEpoch,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct PartitionProduceResponse<'a> {
    /// The partition.
    pub index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The offset the first record got; -1 if it failed.
    pub base_offset: Offset,
    /// The timestamp from the broker, in milliseconds since 1970; -1 if the producer's timestamps apply.
    #[field(default = Timestamp(-1), ignorable)]
    pub log_append_time_ms: Timestamp,
    /// The first offset of the log; -1 if unknown.
    #[field(versions = "5+", default = Offset(-1), ignorable)]
    pub log_start_offset: Offset,
    /// The invalid records.
    #[field(versions = "8+", ignorable)]
    pub record_errors: Vec<BatchIndexAndErrorMessage<'a>>,
    /// The error message, or null.
    #[field(versions = "8+", nullable, ignorable)]
    pub error_message: Option<Str<'a>>,
    /// The current leader, if the error says that this node is not the leader.
    #[field(versions = "10+", tag = 0)]
    pub current_leader: LeaderIdAndEpoch,
}

/// The results for the partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct TopicProduceResponse<'a> {
    /// The name of the topic.
    #[field(versions = "3..=12", ignorable)]
    pub name: Str<'a>,
    /// The id of the topic; zero if unknown.
    #[field(versions = "13+", ignorable)]
    pub topic_id: Uuid,
    /// The result for each partition.
    pub partition_responses: Vec<PartitionProduceResponse<'a>>,
}

/// The address of a leader in the response.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct NodeEndpoint<'a> {
    /// The `node.id` of the node.
    pub node_id: BrokerId,
    /// The host to connect to.
    pub host: Str<'a>,
    /// The port to connect to.
    pub port: i32,
    /// The rack; null if it has none.
    #[field(nullable)]
    pub rack: Option<Str<'a>>,
}
