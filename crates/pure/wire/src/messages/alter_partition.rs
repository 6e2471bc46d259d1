//! AlterPartition: a leader asks the controller to change the ISR.
//!
//! Source: KIP-497, KIP-704, KIP-841, KIP-903.

use crate::{
    ErrorCode, Message,
    types::{BrokerId, LeaderEpoch, Uuid},
};

/// AlterPartition (key 56): a leader asks the controller to change the ISR.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 56, versions = "2..=3", flexible = "0+", listeners = "controller")]
pub struct AlterPartitionRequest {
    /// The `node.id` of the leader that sends the request.
    pub broker_id: BrokerId,
    /// The epoch of the broker's registration; -1 if unknown.
    #[field(default = -1)]
    pub broker_epoch: i64,
    /// The topics.
    pub topics: Vec<RequestTopicData>,
}

/// One replica of the new ISR.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct BrokerState {
    /// The `node.id` of the broker.
    pub broker_id: BrokerId,
    /// The broker's epoch, as the leader knows it from its fetches; -1 if unknown.
    #[field(default = -1)]
    pub broker_epoch: i64,
}

/// The new ISR of one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RequestPartitionData {
    /// The partition.
    pub partition_index: i32,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The new in-sync replicas.
    #[field(versions = "2")]
    pub new_isr: Vec<BrokerId>,
    /// The new in-sync replicas, with their broker epochs as the leader knows them.
    #[field(versions = "3+")]
    pub new_isr_with_epochs: Vec<BrokerState>,
    /// 1 while the partition recovers from an unclean election, else 0.
    pub leader_recovery_state: i8,
    /// The partition epoch the leader knows.
    pub partition_epoch: i32,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RequestTopicData {
    /// The id of the topic; zero if unknown.
    #[field(ignorable)]
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<RequestPartitionData>,
}

/// The answer to [`AlterPartitionRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 56, versions = "2..=3", flexible = "0+")]
pub struct AlterPartitionResponse {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The result for each topic.
    pub topics: Vec<ResponseTopicData>,
}

/// The state of one partition as the controller has it now.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ResponsePartitionData {
    /// The partition.
    pub partition_index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The `node.id` of the leader; -1 if there is none or it is unknown.
    pub leader_id: BrokerId,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// The replicas in sync, leader included.
    pub isr: Vec<BrokerId>,
    /// 1 while the partition recovers from an unclean election, else 0.
    #[field(ignorable)]
    pub leader_recovery_state: i8,
    /// The epoch of the partition's state; each change raises it.
    pub partition_epoch: i32,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ResponseTopicData {
    /// The id of the topic; zero if unknown.
    #[field(ignorable)]
    pub topic_id: Uuid,
    /// The result for each partition.
    pub partitions: Vec<ResponsePartitionData>,
}
