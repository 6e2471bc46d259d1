//! ListOffsets: find offsets by timestamp, or the ends of a log.
//!
//! Source: KIP-79, KIP-207, KIP-320, KIP-405, KIP-734, KIP-1005, KIP-1023, KIP-1075.

use crate::{
    ErrorCode, Message,
    types::{BrokerId, LeaderEpoch, Offset, Str, Timestamp},
};

/// ListOffsets (key 2): find offsets by timestamp, or the ends of a log.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 2, versions = "1..=11", flexible = "6+", listeners = "broker")]
pub struct ListOffsetsRequest<'a> {
    /// The `node.id` of the replica; -1 for a client.
    pub replica_id: BrokerId,
    /// 0 to read all records, 1 to read only those of committed transactions.
    #[field(versions = "2+")]
    pub isolation_level: i8,
    /// The topics.
    pub topics: Vec<ListOffsetsTopic<'a>>,
    /// How long to wait for it to be done, in milliseconds.
    #[field(versions = "10+", ignorable)]
    pub timeout_ms: i32,
}

/// What to look for in one partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ListOffsetsPartition {
    /// The partition.
    pub partition_index: i32,
    /// The leader epoch that the client knows, so that an outdated one is refused; -1 to skip the check.
    #[field(versions = "4+", default = LeaderEpoch(-1), ignorable)]
    pub current_leader_epoch: LeaderEpoch,
    /// The time to look for, in milliseconds since 1970; or -1 the end, -2 the start, -3 the largest timestamp, -4 the
    /// local start, -5 the end of what is in remote storage, -6 the first record not there.
    pub timestamp: Timestamp,
    /// Milena extension: whether to return `data_end_offset`.
    #[field(versions = "6+", tag = 20000, ignorable)]
    pub include_data_end: bool,
    /// Milena extension: whether to return `purged_offset`.
    #[field(versions = "6+", tag = 20001, ignorable)]
    pub include_purged: bool,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ListOffsetsTopic<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions.
    pub partitions: Vec<ListOffsetsPartition>,
}

/// The answer to [`ListOffsetsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 2, versions = "1..=11", flexible = "6+")]
pub struct ListOffsetsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    #[field(versions = "2+", ignorable)]
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<ListOffsetsTopicResponse<'a>>,
}

/// What was found in one partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ListOffsetsPartitionResponse {
    /// The partition.
    pub partition_index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The timestamp of the record found, in milliseconds since 1970; -1 if there is none, or if an end was requested.
    #[field(default = Timestamp(-1))]
    pub timestamp: Timestamp,
    /// The offset found; -1 if there is none.
    #[field(default = Offset(-1))]
    pub offset: Offset,
    /// The leader epoch; -1 if unknown.
    #[field(versions = "4+", default = LeaderEpoch(-1))]
    pub leader_epoch: LeaderEpoch,
    /// Milena extension: only transaction markers lie between here and the high watermark; -1 unless requested.
    #[field(versions = "6+", default = Offset(-1), tag = 20000, ignorable)]
    pub data_end_offset: Offset,
    /// Milena extension: the `purged_offset` that followers get with each fetch; -1 unless requested.
    #[field(versions = "6+", default = Offset(-1), tag = 20001, ignorable)]
    pub purged_offset: Offset,
    /// Milena extension: where the committed records ended, if the replica has lost some of them; otherwise -1.
    #[field(versions = "6+", default = Offset(-1), tag = 20002, ignorable)]
    pub committed_offset: Offset,
    /// Milena extension: the leader epoch of the record before `committed_offset`; -1 if unknown.
    #[field(versions = "6+", default = LeaderEpoch(-1), tag = 20003, ignorable)]
    pub committed_epoch: LeaderEpoch,
    /// Milena extension, with the end of a replica's log: the leader epochs of its records above its high watermark.
    #[field(versions = "6+", tag = 20004, ignorable)]
    pub uncommitted_epochs: Vec<UncommittedEpoch>,
}

/// A leader epoch with records that a replica does not know to be committed.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct UncommittedEpoch {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The offset of the first such record.
    pub start_offset: Offset,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ListOffsetsTopicResponse<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions.
    pub partitions: Vec<ListOffsetsPartitionResponse>,
}
