//! DescribeShareGroupOffsets: the progress of a share group's partitions.
//!
//! Source: KIP-932, KIP-1226.

use crate::{
    ErrorCode, Message,
    group_status::SharePartitionStatus,
    types::{LeaderEpoch, Offset, Str, Uuid},
};

/// DescribeShareGroupOffsets (key 90): the progress of a share group's partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 90, versions = "0..=1", flexible = "0+", listeners = "broker")]
pub struct DescribeShareGroupOffsetsRequest<'a> {
    /// The groups.
    pub groups: Vec<DescribeShareGroupOffsetsRequestGroup<'a>>,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsRequestTopic<'a> {
    /// The name of the topic.
    pub topic_name: Str<'a>,
    /// The partitions, by index.
    pub partitions: Vec<i32>,
}

/// The partitions of one group to return.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsRequestGroup<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The partitions, by topic; null for all.
    #[field(nullable, default = Some(Default::default()))]
    pub topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic<'a>>>,
    /// Milena extension: whether to return each partition's `status`.
    #[field(tag = 20000, ignorable)]
    pub include_status: bool,
}

/// The answer to [`DescribeShareGroupOffsetsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 90, versions = "0..=1", flexible = "0+")]
pub struct DescribeShareGroupOffsetsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The groups.
    pub groups: Vec<DescribeShareGroupOffsetsResponseGroup<'a>>,
}

/// The progress of one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsResponsePartition<'a> {
    /// The partition.
    pub partition_index: i32,
    /// Where delivery starts; -1 if not known yet.
    pub start_offset: Offset,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// How many records are between the start offset and the end of the log; -1 if unknown.
    #[field(versions = "1+", default = -1, ignorable)]
    pub lag: i64,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// Milena extension: the exact progress, if requested.
    #[field(tag = 20000, ignorable)]
    pub status: SharePartitionStatus,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsResponseTopic<'a> {
    /// The name of the topic.
    pub topic_name: Str<'a>,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<DescribeShareGroupOffsetsResponsePartition<'a>>,
}

/// The partitions of one group.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsResponseGroup<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The topics.
    pub topics: Vec<DescribeShareGroupOffsetsResponseTopic<'a>>,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
}
