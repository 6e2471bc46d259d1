//! The records of `__consumer_offsets` for offsets and classic groups.
//!
//! A key is the record's type (`i16`) and a `…Key`; a value its version (`i16`) and a `…Value`, or null to take it
//! back.
//!
//! Source: Kafka `CoordinatorRecordSerde`; KIP-211, KIP-320, KIP-345.

use crate::{
    Message,
    codec::Bytes,
    types::{Str, Timestamp, Uuid},
};

/// Type 0: the key of an offset in the format from before Kafka 0.9.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 0, versions = "0")]
pub struct LegacyOffsetCommitKey<'a> {
    /// The id of the group.
    pub group: Str<'a>,
    /// The name of the topic.
    pub topic: Str<'a>,
    /// The partition.
    pub partition: i32,
}

/// The value of [`LegacyOffsetCommitKey`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 0, versions = "0")]
pub struct LegacyOffsetCommitValue<'a> {
    /// The offset of the next record to read.
    pub offset: i64,
    /// A text that the client wants to store with the offset.
    pub metadata: Str<'a>,
    /// When it was committed, in milliseconds since 1970.
    pub commit_timestamp: Timestamp,
}

/// Type 1: a committed offset, by group and partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 1, versions = "0")]
pub struct OffsetCommitKey<'a> {
    /// The id of the group.
    pub group: Str<'a>,
    /// The name of the topic.
    pub topic: Str<'a>,
    /// The partition.
    pub partition: i32,
}

/// The value of [`OffsetCommitKey`].
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 1, versions = "0..=4", flexible = "4+")]
pub struct OffsetCommitValue<'a> {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record read; -1 if unknown.
    #[field(versions = "3+", default = -1, ignorable)]
    pub leader_epoch: i32,
    /// A text that the client wants to store with the offset.
    pub metadata: Str<'a>,
    /// When it was committed, in milliseconds since 1970.
    pub commit_timestamp: Timestamp,
    /// When the offset expires, in milliseconds since 1970; -1 if the config decides.
    #[field(versions = "1", default = Timestamp(-1), ignorable)]
    pub expire_timestamp: Timestamp,
    /// The id of the topic; zero if unknown.
    #[field(versions = "4+", tag = 0, ignorable)]
    pub topic_id: Uuid,
    /// Milena only: a mirror copied this offset from its source, so it is not the progress of a consumer here.
    #[field(versions = "4+", tag = 20000, ignorable)]
    pub is_mirrored: bool,
    /// Milena only: the copy may be ahead of a topic that the mirror has not waited for.
    #[field(versions = "4+", tag = 20001, ignorable)]
    pub may_be_ahead: bool,
}

/// Type 2: a classic group.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 2, versions = "0")]
pub struct GroupMetadataKey<'a> {
    /// The id of the group.
    pub group: Str<'a>,
}

/// The value of [`GroupMetadataKey`]: a generation with its members.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 2, versions = "0..=4", flexible = "4+")]
pub struct GroupMetadataValue<'a> {
    /// The protocol type of the group: `consumer` for consumers; empty where members only commit.
    pub protocol_type: Str<'a>,
    /// The generation of the group.
    pub generation: i32,
    /// The assignor that the group uses; null if there is none.
    #[field(nullable, default = Some(Default::default()))]
    pub protocol: Option<Str<'a>>,
    /// The member that leads the group; null if there is none.
    #[field(nullable, default = Some(Default::default()))]
    pub leader: Option<Str<'a>>,
    /// When the group entered this state, in milliseconds since 1970; -1 if unknown.
    #[field(versions = "2+", default = Timestamp(-1), ignorable)]
    pub current_state_timestamp: Timestamp,
    /// The members.
    pub members: Vec<MemberMetadata<'a>>,
}

/// One member of the generation.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct MemberMetadata<'a> {
    /// The id of the member.
    pub member_id: Str<'a>,
    /// The member's `group.instance.id`; null for a dynamic member.
    #[field(versions = "3+", nullable, ignorable)]
    pub group_instance_id: Option<Str<'a>>,
    /// The member's `client.id`.
    pub client_id: Str<'a>,
    /// The address the member connected from.
    pub client_host: Str<'a>,
    /// How long the member may take to join again, in milliseconds; -1 in old records, which means the session timeout.
    #[field(versions = "1+", default = -1, ignorable)]
    pub rebalance_timeout: i32,
    /// After how long without a heartbeat the member is removed, in milliseconds.
    pub session_timeout: i32,
    /// The member's metadata, in the format of the group's protocol.
    pub subscription: Bytes<'a>,
    /// The member's assignment by the group leader, in the format of the group's protocol.
    pub assignment: Bytes<'a>,
}
