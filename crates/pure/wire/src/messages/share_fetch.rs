//! ShareFetch: acquire records as a member of a share group, and acknowledge earlier ones.
//!
//! Source: KIP-932, KIP-1206, KIP-1222.

use crate::{
    ErrorCode, Message,
    codec::Records,
    types::{BrokerId, LeaderEpoch, Offset, Str, Uuid},
};

/// ShareFetch (key 78): acquire records as a member of a share group, and acknowledge earlier ones.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 78, versions = "1..=2", flexible = "0+", listeners = "broker")]
pub struct ShareFetchRequest<'a> {
    /// The id of the group.
    #[field(nullable)]
    pub group_id: Option<Str<'a>>,
    /// The id of the member.
    #[field(nullable, default = Some(Default::default()))]
    pub member_id: Option<Str<'a>>,
    /// The number of the request in its share session: 0 opens a session, -1 ends it.
    pub share_session_epoch: i32,
    /// How long to wait for the minimum number of bytes, in milliseconds.
    pub max_wait_ms: i32,
    /// The minimum number of bytes to return, unless the wait is over.
    pub min_bytes: i32,
    /// The maximum number of bytes to return; the first batch is returned even if it is larger.
    #[field(default = 0x7fffffff)]
    pub max_bytes: i32,
    /// The most records to acquire; a batch may exceed it.
    pub max_records: i32,
    /// The preferred number of records in an acquired batch.
    pub batch_size: i32,
    /// What to acquire: 0 whole batches, 1 no more records than requested.
    #[field(versions = "2+", ignorable)]
    pub share_acquire_mode: i8,
    /// Whether the acknowledgements in the request include any of type renew.
    #[field(versions = "2+")]
    pub is_renew_ack: bool,
    /// The topics.
    pub topics: Vec<FetchTopic>,
    /// The partitions to remove from the session.
    pub forgotten_topics_data: Vec<ForgottenTopic>,
}

/// How a range of offsets is acknowledged.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct AcknowledgementBatch {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// One for each offset, or one for all of them: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub acknowledge_types: Vec<i8>,
}

/// One partition to read, with acknowledgements for records that were acquired earlier.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct FetchPartition {
    /// The partition.
    pub partition_index: i32,
    /// How records that were acquired earlier are acknowledged.
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// The partitions of one topic to read.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct FetchTopic {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<FetchPartition>,
}

/// The partitions of one topic to remove from the session.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ForgottenTopic {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions, by index.
    pub partitions: Vec<i32>,
}

/// The answer to [`ShareFetchRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 78, versions = "1..=2", flexible = "0+")]
pub struct ShareFetchResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// How long acquired records stay with the member, in milliseconds.
    pub acquisition_lock_timeout_ms: i32,
    /// The records that were read, by topic.
    pub responses: Vec<ShareFetchableTopicResponse<'a>>,
    /// The addresses of the leaders in the response.
    pub node_endpoints: Vec<NodeEndpoint<'a>>,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct LeaderIdAndEpoch {
    /// The `node.id` of the leader; -1 if there is none or it is unknown.
    pub leader_id: i32,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
}

/// A range of offsets that the member has acquired.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct AcquiredRecords {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// How often the records have been delivered.
    pub delivery_count: i16,
}

/// The records that were read from one partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct PartitionData<'a> {
    /// The partition.
    pub partition_index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// Why the acknowledgements in the request failed, or none.
    pub acknowledge_error_code: ErrorCode,
    /// The message for that error, or null.
    #[field(nullable)]
    pub acknowledge_error_message: Option<Str<'a>>,
    /// The current leader, if the error says that this node is not the leader.
    pub current_leader: LeaderIdAndEpoch,
    /// The record batches.
    pub records: Records<'a>,
    /// The records that this member has acquired.
    pub acquired_records: Vec<AcquiredRecords>,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ShareFetchableTopicResponse<'a> {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The records that were read, by partition.
    pub partitions: Vec<PartitionData<'a>>,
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
