//! AlterReplicaLogDirs: move a broker's replicas to other log directories.
//!
//! Source: KIP-113, KIP-858.

use crate::{ErrorCode, Message, types::Str};

/// AlterReplicaLogDirs (key 34): move a broker's replicas to other log directories.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 34, versions = "1..=2", flexible = "2+", listeners = "broker")]
pub struct AlterReplicaLogDirsRequest<'a> {
    /// The moves; each directory occurs once.
    pub dirs: Vec<AlterReplicaLogDir<'a>>,
}

/// The partitions of one topic to move.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterReplicaLogDirTopic<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions, by index.
    pub partitions: Vec<i32>,
}

/// The replicas to move to one log directory.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterReplicaLogDir<'a> {
    /// The absolute path of the log directory, as the broker's `log.dirs` has it.
    pub path: Str<'a>,
    /// The topics with partitions to move there.
    pub topics: Vec<AlterReplicaLogDirTopic<'a>>,
}

/// The answer to [`AlterReplicaLogDirsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 34, versions = "1..=2", flexible = "2+")]
pub struct AlterReplicaLogDirsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The result for each topic.
    pub results: Vec<AlterReplicaLogDirTopicResult<'a>>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterReplicaLogDirPartitionResult {
    /// The partition.
    pub partition_index: i32,
    /// Why the move could not start, or none. DescribeLogDirs shows when it has ended.
    pub error_code: ErrorCode,
}

/// The results for the partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterReplicaLogDirTopicResult<'a> {
    /// The name of the topic.
    pub topic_name: Str<'a>,
    /// The result for each partition.
    pub partitions: Vec<AlterReplicaLogDirPartitionResult>,
}
