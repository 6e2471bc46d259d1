//! DeleteShareGroupOffsets: delete the offsets of a share group.
//!
//! Source: KIP-932.

use crate::{
    ErrorCode, Message,
    types::{Str, Uuid},
};

/// DeleteShareGroupOffsets (key 92): delete the offsets of a share group.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 92, versions = "0", flexible = "0+", listeners = "broker")]
pub struct DeleteShareGroupOffsetsRequest<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The topics.
    pub topics: Vec<DeleteShareGroupOffsetsRequestTopic<'a>>,
}

/// One topic whose offsets to delete.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteShareGroupOffsetsRequestTopic<'a> {
    /// The name of the topic.
    pub topic_name: Str<'a>,
}

/// The answer to [`DeleteShareGroupOffsetsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 92, versions = "0", flexible = "0+")]
pub struct DeleteShareGroupOffsetsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// The result for each topic.
    pub responses: Vec<DeleteShareGroupOffsetsResponseTopic<'a>>,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteShareGroupOffsetsResponseTopic<'a> {
    /// The name of the topic.
    pub topic_name: Str<'a>,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
}
