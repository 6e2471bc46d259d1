//! InitializeShareGroupState: initialize the delivery state of share partitions.
//!
//! Source: KIP-932.

use crate::{
    ErrorCode, Message,
    types::{Offset, Str, Uuid},
};

/// InitializeShareGroupState (key 83): initialize the delivery state of share partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 83, versions = "0", flexible = "0+", listeners = "broker")]
pub struct InitializeShareGroupStateRequest<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The topics.
    pub topics: Vec<InitializeStateData>,
}

/// The initial state of one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionData {
    /// The partition.
    pub partition: i32,
    /// How often the state was initialized.
    pub state_epoch: i32,
    /// Where delivery starts; -1 to determine it later.
    pub start_offset: Offset,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct InitializeStateData {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionData>,
}

/// The answer to [`InitializeShareGroupStateRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 83, versions = "0", flexible = "0+")]
pub struct InitializeShareGroupStateResponse<'a> {
    /// The result for each topic.
    pub results: Vec<InitializeStateResult<'a>>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionResult<'a> {
    /// The partition.
    pub partition: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
}

/// The results for the partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct InitializeStateResult<'a> {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The result for each partition.
    pub partitions: Vec<PartitionResult<'a>>,
}
