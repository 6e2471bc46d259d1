//! FetchSnapshot: read a snapshot of the metadata log, piece by piece.
//!
//! Source: KIP-630, KIP-853.

use crate::{
    ErrorCode, Message,
    codec::Records,
    types::{BrokerId, LeaderEpoch, Offset, Str, Uuid},
};

/// FetchSnapshot (key 59): read a snapshot of the metadata log, piece by piece.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 59, versions = "0..=1", flexible = "0+", listeners = "controller")]
pub struct FetchSnapshotRequest<'a> {
    /// The id of the cluster; null to skip the check.
    #[field(tag = 0, nullable)]
    pub cluster_id: Option<Str<'a>>,
    /// The `node.id` of the replica that sends the request.
    #[field(default = BrokerId(-1))]
    pub replica_id: BrokerId,
    /// The maximum number of bytes to return; the first batch is returned even if it is larger.
    #[field(default = 0x7fffffff)]
    pub max_bytes: i32,
    /// The topics.
    pub topics: Vec<RequestTopicSnapshot<'a>>,
}

/// A snapshot, by where it ends.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RequestSnapshotId {
    /// The offset behind the last record the snapshot covers; -1 if there is no snapshot.
    pub end_offset: Offset,
    /// The leader epoch of the last record the snapshot covers; -1 if there is no snapshot.
    pub epoch: i32,
}

/// Which piece of one partition's snapshot to read.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RequestPartitionSnapshot {
    /// The partition.
    pub partition: i32,
    /// The leader epoch that the client knows, so that an outdated one is refused; -1 to skip the check.
    pub current_leader_epoch: LeaderEpoch,
    /// Which snapshot.
    pub snapshot_id: RequestSnapshotId,
    /// Where in the snapshot the bytes begin.
    pub position: i64,
    /// The directory id of the replica; zero if unknown.
    #[field(versions = "1+", tag = 0, ignorable)]
    pub replica_directory_id: Uuid,
}

/// The snapshots of one topic's partitions.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RequestTopicSnapshot<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions.
    pub partitions: Vec<RequestPartitionSnapshot>,
}

/// The answer to [`FetchSnapshotRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 59, versions = "0..=1", flexible = "0+")]
pub struct FetchSnapshotResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    #[field(ignorable)]
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The topics.
    pub topics: Vec<ResponseTopicSnapshot<'a>>,
    /// The addresses of the leaders in the response.
    #[field(versions = "1+", tag = 0)]
    pub node_endpoints: Vec<NodeEndpoint<'a>>,
}

/// A snapshot, by where it ends.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ResponseSnapshotId {
    /// The offset behind the last record the snapshot covers; -1 if there is no snapshot.
    pub end_offset: Offset,
    /// The leader epoch of the last record the snapshot covers; -1 if there is no snapshot.
    pub epoch: i32,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct LeaderIdAndEpoch {
    /// The `node.id` of the leader; -1 if there is none or it is unknown.
    pub leader_id: BrokerId,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
}

/// A piece of one partition's snapshot.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ResponsePartitionSnapshot<'a> {
    /// The partition.
    pub index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// Which snapshot.
    pub snapshot_id: ResponseSnapshotId,
    /// The current leader, if the error says that this node is not the leader.
    #[field(tag = 0)]
    pub current_leader: LeaderIdAndEpoch,
    /// The size of the whole snapshot, in bytes.
    pub size: i64,
    /// Where in the snapshot the bytes begin.
    pub position: i64,
    /// Bytes of the snapshot's batches, which may start or end within a batch.
    pub unaligned_records: Records<'a>,
}

/// The snapshots of one topic's partitions.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ResponseTopicSnapshot<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions.
    pub partitions: Vec<ResponsePartitionSnapshot<'a>>,
}

/// The address of a leader in the response.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct NodeEndpoint<'a> {
    /// The `node.id` of the node.
    pub node_id: BrokerId,
    /// The host to connect to.
    pub host: Str<'a>,
    /// The port to connect to.
    pub port: u16,
}
