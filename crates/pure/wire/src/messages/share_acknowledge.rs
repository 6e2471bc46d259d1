//! ShareAcknowledge: acknowledge acquired records.
//!
//! Source: KIP-932, KIP-1222.

use crate::{
    ErrorCode, Message,
    types::{BrokerId, LeaderEpoch, Offset, Str, Uuid},
};

/// ShareAcknowledge (key 79): acknowledge acquired records.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 79, versions = "1..=2", flexible = "0+", listeners = "broker")]
pub struct ShareAcknowledgeRequest<'a> {
    /// The id of the group.
    #[field(nullable)]
    pub group_id: Option<Str<'a>>,
    /// The id of the member.
    #[field(nullable, default = Some(Default::default()))]
    pub member_id: Option<Str<'a>>,
    /// The number of the request in its share session: 0 opens a session, -1 ends it.
    pub share_session_epoch: i32,
    /// Whether the acknowledgements in the request include any of type renew.
    #[field(versions = "2+")]
    pub is_renew_ack: bool,
    /// The topics.
    pub topics: Vec<AcknowledgeTopic>,
}

/// How a range of offsets is acknowledged.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AcknowledgementBatch {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// One for each offset, or one for all of them: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub acknowledge_types: Vec<i8>,
}

/// How records of one partition are acknowledged.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AcknowledgePartition {
    /// The partition.
    pub partition_index: i32,
    /// How records that were acquired earlier are acknowledged.
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AcknowledgeTopic {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<AcknowledgePartition>,
}

/// The answer to [`ShareAcknowledgeRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 79, versions = "1..=2", flexible = "0+")]
pub struct ShareAcknowledgeResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// How long acquired records stay with the member, in milliseconds.
    #[field(versions = "2+", ignorable)]
    pub acquisition_lock_timeout_ms: i32,
    /// The result for each topic.
    pub responses: Vec<ShareAcknowledgeTopicResponse<'a>>,
    /// The addresses of the leaders in the response.
    pub node_endpoints: Vec<NodeEndpoint<'a>>,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct LeaderIdAndEpoch {
    /// The `node.id` of the leader; -1 if there is none or it is unknown.
    pub leader_id: i32,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionData<'a> {
    /// The partition.
    pub partition_index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// The current leader, if the error says that this node is not the leader.
    pub current_leader: LeaderIdAndEpoch,
}

/// The results for the partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ShareAcknowledgeTopicResponse<'a> {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The result for each partition.
    pub partitions: Vec<PartitionData<'a>>,
}

/// The address of a leader in the response.
#[derive(Clone, Debug, PartialEq, Message)]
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
