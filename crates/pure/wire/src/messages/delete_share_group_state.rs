//! DeleteShareGroupState: delete the delivery state of share partitions.
//!
//! Source: KIP-932.

use crate::{
    ErrorCode, Message,
    types::{Str, Uuid},
};

/// DeleteShareGroupState (key 86): delete the delivery state of share partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 86, versions = "0", flexible = "0+", listeners = "broker")]
pub struct DeleteShareGroupStateRequest<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The topics.
    pub topics: Vec<DeleteStateData>,
}

/// One partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionData {
    /// The partition.
    pub partition: i32,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteStateData {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionData>,
}

/// The answer to [`DeleteShareGroupStateRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 86, versions = "0", flexible = "0+")]
pub struct DeleteShareGroupStateResponse<'a> {
    /// The result for each topic.
    pub results: Vec<DeleteStateResult<'a>>,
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
pub struct DeleteStateResult<'a> {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The result for each partition.
    pub partitions: Vec<PartitionResult<'a>>,
}
