//! ReadShareGroupStateSummary: the progress of share partitions.
//!
//! Source: KIP-932, KIP-1226.

use crate::{
    ErrorCode, Message,
    group_status::SharePartitionStatus,
    types::{LeaderEpoch, Offset, Str, Uuid},
};

/// ReadShareGroupStateSummary (key 87): the progress of share partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 87, versions = "0..=1", flexible = "0+", listeners = "broker")]
pub struct ReadShareGroupStateSummaryRequest<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The topics.
    pub topics: Vec<ReadStateSummaryData>,
    /// Milena extension: whether to return each partition's `status`.
    #[field(tag = 20000, ignorable)]
    pub include_status: bool,
}

/// One partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionData {
    /// The partition.
    pub partition: i32,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ReadStateSummaryData {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionData>,
}

/// The answer to [`ReadShareGroupStateSummaryRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 87, versions = "0..=1", flexible = "0+")]
pub struct ReadShareGroupStateSummaryResponse<'a> {
    /// The progress, by topic.
    pub results: Vec<ReadStateSummaryResult<'a>>,
}

/// The progress of one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionResult<'a> {
    /// The partition.
    pub partition: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// How often the state was initialized.
    pub state_epoch: i32,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// Where delivery starts; -1 if not known yet.
    pub start_offset: Offset,
    /// How many records from the start offset on are finished; -1 if unknown.
    #[field(versions = "1+", default = -1, ignorable)]
    pub delivery_complete_count: i32,
    /// Milena extension: the exact progress, if requested.
    #[field(tag = 20000, ignorable)]
    pub status: SharePartitionStatus,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ReadStateSummaryResult<'a> {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionResult<'a>>,
}
