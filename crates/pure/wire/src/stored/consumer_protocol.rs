//! What the members of a classic consumer group send each other through the broker, in JoinGroup and SyncGroup.
//!
//! An `i16` with the version comes first. The broker reads subscriptions only to know who still uses a topic.
//!
//! Source: KIP-429, KIP-792, KIP-881.

use crate::{Message, codec::Bytes, types::Str};

/// The topics that a member wants to read, and the partitions that it has.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = "0..=3")]
pub struct ConsumerProtocolSubscription<'a> {
    /// The topics the member wants to read.
    pub topics: Vec<Str<'a>>,
    /// Data of the assignor, in its own format.
    #[field(nullable)]
    pub user_data: Option<Bytes<'a>>,
    /// The partitions the member holds at the moment.
    #[field(versions = "1+", ignorable)]
    pub owned_partitions: Vec<SubscriptionTopicPartition<'a>>,
    /// The generation the owned partitions are of; -1 if unknown.
    #[field(versions = "2+", default = -1, ignorable)]
    pub generation_id: i32,
    /// The rack of the consumer; null if it has none.
    #[field(versions = "3+", nullable, ignorable)]
    pub rack_id: Option<Str<'a>>,
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct SubscriptionTopicPartition<'a> {
    /// The name of the topic.
    pub topic: Str<'a>,
    /// The partitions, by index.
    pub partitions: Vec<i32>,
}

/// The assignment that the leader gives to a member.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = "0..=3")]
pub struct ConsumerProtocolAssignment<'a> {
    /// The partitions that the member owns.
    pub assigned_partitions: Vec<AssignmentTopicPartition<'a>>,
    /// Data of the assignor, in its own format.
    #[field(nullable)]
    pub user_data: Option<Bytes<'a>>,
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AssignmentTopicPartition<'a> {
    /// The name of the topic.
    pub topic: Str<'a>,
    /// The partitions, by index.
    pub partitions: Vec<i32>,
}
