//! DeleteRecords: move the start of a log forward.
//!
//! Source: KIP-107.

use std::ops::Range;

use crate::{
    ErrorCode, Message,
    types::{Offset, Str},
};

/// DeleteRecords (key 21): move the start of a log forward.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 21, versions = "0..=2", flexible = "2+", listeners = "broker")]
pub struct DeleteRecordsRequest<'a> {
    /// The topics.
    pub topics: Vec<DeleteRecordsTopic<'a>>,
    /// How long to wait for it to be done, in milliseconds.
    pub timeout_ms: i32,
}

/// The new start of the log of one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteRecordsPartition {
    /// The partition.
    pub partition_index: i32,
    /// The new start of the log; -1 for the high watermark.
    pub offset: Offset,
    /// Milena's own, with [`Self::DISCARD`] as the offset: the first lost offset to give up; -1 if not given.
    #[field(versions = "2+", tag = 20000, default = Offset(-1))]
    pub discard_start: Offset,
    /// Milena's own: the offset after the last one to give up; -1 if not given.
    #[field(versions = "2+", tag = 20001, default = Offset(-1))]
    pub discard_end: Offset,
    /// Milena's own: whether to give them up even if that may commit an aborted transaction.
    #[field(versions = "2+", tag = 20002)]
    pub discard_is_forced: bool,
}

impl DeleteRecordsPartition {
    /// The `offset` of a request that gives up lost offsets. It is out of range, so a broker that skips the tagged
    /// fields rejects the request instead of deleting records.
    pub const DISCARD: Offset = Offset(-2);

    /// Deletes the records before `offset`.
    #[must_use]
    pub fn before(partition_index: i32, offset: Offset) -> Self {
        Self { partition_index, offset, ..Self::default() }
    }

    /// Gives up those of `offsets` that have no intact copy, on the replica that receives the request.
    #[must_use]
    pub fn discard(partition_index: i32, offsets: Range<Offset>, is_forced: bool) -> Self {
        let Range { start: discard_start, end: discard_end } = offsets;
        Self { partition_index, offset: Self::DISCARD, discard_start, discard_end, discard_is_forced: is_forced }
    }
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteRecordsTopic<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions.
    pub partitions: Vec<DeleteRecordsPartition>,
}

/// The answer to [`DeleteRecordsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 21, versions = "0..=2", flexible = "2+")]
pub struct DeleteRecordsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The result for each topic.
    pub topics: Vec<DeleteRecordsTopicResult<'a>>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteRecordsPartitionResult {
    /// The partition.
    pub partition_index: i32,
    /// The lowest start of the log among the replicas; -1 if it failed.
    pub low_watermark: i64,
    /// The error, or none.
    pub error_code: ErrorCode,
}

/// The results for the partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteRecordsTopicResult<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The result for each partition.
    pub partitions: Vec<DeleteRecordsPartitionResult>,
}
