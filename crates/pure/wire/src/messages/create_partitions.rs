//! CreatePartitions: add partitions to topics.
//!
//! Source: KIP-195, KIP-599.

use crate::{
    ErrorCode, Message,
    types::{BrokerId, Str},
};

/// CreatePartitions (key 37): add partitions to topics.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 37, versions = "0..=3", flexible = "2+", listeners = "broker, controller")]
pub struct CreatePartitionsRequest<'a> {
    /// The topics.
    pub topics: Vec<CreatePartitionsTopic<'a>>,
    /// How long to wait for it to be done, in milliseconds.
    pub timeout_ms: i32,
    /// Whether only to check, and to change nothing.
    pub validate_only: bool,
}

/// The replicas of one new partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct CreatePartitionsAssignment {
    /// The brokers to hold the replicas; the first is the preferred leader.
    pub broker_ids: Vec<BrokerId>,
}

/// The new number of partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct CreatePartitionsTopic<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The new number of partitions.
    pub count: i32,
    /// The manual assignment of the new partitions; null to let the controller choose.
    #[field(nullable, default = Some(Default::default()))]
    pub assignments: Option<Vec<CreatePartitionsAssignment>>,
}

/// The answer to [`CreatePartitionsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 37, versions = "0..=3", flexible = "2+")]
pub struct CreatePartitionsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The result for each topic.
    pub results: Vec<CreatePartitionsTopicResult<'a>>,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct CreatePartitionsTopicResult<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
}
