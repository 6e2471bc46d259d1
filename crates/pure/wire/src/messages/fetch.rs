//! Fetch: read record batches, as a consumer, a follower or a quorum replica.
//!
//! Source: KIP-74, KIP-98, KIP-107, KIP-227, KIP-320, KIP-392, KIP-516, KIP-853, KIP-903, KIP-1166.

use crate::{
    ErrorCode, Message,
    codec::Records,
    types::{BrokerId, LeaderEpoch, Offset, ProducerId, Str, Uuid},
};

/// Fetch (key 1): read record batches, as a consumer, a follower or a quorum replica.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 1, versions = "4..=18", flexible = "12+", listeners = "broker, controller")]
pub struct FetchRequest<'a> {
    /// The id of the cluster, for the metadata log; null to skip the check.
    #[field(versions = "12+", tag = 0, nullable, ignorable)]
    pub cluster_id: Option<Str<'a>>,
    /// The `node.id` of the follower; -1 for a consumer.
    #[field(versions = "4..=14", default = BrokerId(-1))]
    pub replica_id: BrokerId,
    /// The replica that sends the request; none for a consumer.
    #[field(versions = "15+", tag = 1)]
    pub replica_state: ReplicaState,
    /// Milena's own: whether a broker reads as a consumer to repair its replica, for which `ClusterAction` suffices.
    #[field(versions = "12+", tag = 20000, ignorable)]
    pub is_repair: bool,
    /// Milena's own, for mirrors: whether records that await a repair cause an error instead of an empty response.
    #[field(versions = "12+", tag = 20001, ignorable)]
    pub fails_at_hole: bool,
    /// How long to wait for the minimum number of bytes, in milliseconds.
    pub max_wait_ms: i32,
    /// The minimum number of bytes to return, unless the wait is over.
    pub min_bytes: i32,
    /// The maximum number of bytes to return; the first batch is returned even if it is larger.
    #[field(default = 0x7fffffff, ignorable)]
    pub max_bytes: i32,
    /// 0 to read all records, 1 to read only those of committed transactions.
    #[field(ignorable)]
    pub isolation_level: i8,
    /// The id of the fetch session; 0 if there is none.
    #[field(versions = "7+", ignorable)]
    pub session_id: i32,
    /// The number of the request in its session: 0 opens a session; -1 ends one, or goes without.
    #[field(versions = "7+", default = -1, ignorable)]
    pub session_epoch: i32,
    /// The topics.
    pub topics: Vec<FetchTopic<'a>>,
    /// The partitions to remove from the session.
    #[field(versions = "7+")]
    pub forgotten_topics_data: Vec<ForgottenTopic<'a>>,
    /// The rack of the consumer, to find a replica near it; empty if there is none.
    #[field(versions = "11+", ignorable)]
    pub rack_id: Str<'a>,
}

/// The replica that sends the request.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ReplicaState {
    /// The `node.id` of the follower; -1 for a consumer.
    #[field(default = BrokerId(-1))]
    pub replica_id: BrokerId,
    /// The broker epoch of the follower; -1 if unknown, and for consumers.
    #[field(default = -1)]
    pub replica_epoch: i64,
}

/// Where to read one partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct FetchPartition {
    /// The partition.
    pub partition: i32,
    /// The leader epoch that the client knows, so that an outdated one is refused; -1 to skip the check.
    #[field(versions = "9+", default = LeaderEpoch(-1), ignorable)]
    pub current_leader_epoch: LeaderEpoch,
    /// Where to start.
    pub fetch_offset: Offset,
    /// The leader epoch of the last record the follower has; -1 if it has none.
    #[field(versions = "12+", default = LeaderEpoch(-1))]
    pub last_fetched_epoch: LeaderEpoch,
    /// Where the follower's log begins; -1 for consumers.
    #[field(versions = "5+", default = Offset(-1), ignorable)]
    pub log_start_offset: Offset,
    /// The maximum number of bytes to return for this partition; the first batch is returned even if it is larger.
    pub partition_max_bytes: i32,
    /// The directory id of the replica; zero if unknown.
    #[field(versions = "17+", tag = 0, ignorable)]
    pub replica_directory_id: Uuid,
    /// The high watermark the follower knows, so that the leader can report a new one at once.
    #[field(versions = "18+", tag = 1, default = Offset(9223372036854775807), ignorable)]
    pub high_watermark: Offset,
    /// Milena's own: the offset below which the follower has compacted its log; -1 if it does not say.
    #[field(versions = "12+", tag = 20000, default = Offset(-1), ignorable)]
    pub cleaned_offset: Offset,
    /// Milena's own: the end of the records for which the follower's log is compacted, while it lacks some of them.
    #[field(versions = "12+", tag = 20001, ignorable)]
    pub compaction_basis: EpochEndOffset,
}

/// The partitions of one topic to read.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct FetchTopic<'a> {
    /// The name of the topic.
    #[field(versions = "4..=12", ignorable)]
    pub topic: Str<'a>,
    /// The id of the topic; zero if unknown.
    #[field(versions = "13+", ignorable)]
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<FetchPartition>,
}

/// The partitions of one topic to remove from the session.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct ForgottenTopic<'a> {
    /// The name of the topic.
    #[field(versions = "7..=12", ignorable)]
    pub topic: Str<'a>,
    /// The id of the topic; zero if unknown.
    #[field(versions = "13+", ignorable)]
    pub topic_id: Uuid,
    /// The partitions, by index.
    pub partitions: Vec<i32>,
}

/// The answer to [`FetchRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 1, versions = "4..=18", flexible = "12+")]
pub struct FetchResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    #[field(ignorable)]
    pub throttle_time_ms: i32,
    /// The error, or none.
    #[field(versions = "7+", ignorable)]
    pub error_code: ErrorCode,
    /// The id of the fetch session; 0 if there is none.
    #[field(versions = "7+")]
    pub session_id: i32,
    /// The records that were read, by topic.
    pub responses: Vec<FetchableTopicResponse<'a>>,
    /// The addresses of the leaders in the response.
    #[field(versions = "16+", tag = 0)]
    pub node_endpoints: Vec<NodeEndpoint<'a>>,
}

/// Where a leader epoch ends.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct EpochEndOffset {
    /// The last leader epoch the leader has at or before the follower's; -1 if there is none.
    #[field(default = -1)]
    pub epoch: i32,
    /// The offset behind the last record of that epoch; -1 if there is none.
    #[field(default = Offset(-1))]
    pub end_offset: Offset,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct LeaderIdAndEpoch {
    /// The `node.id` of the leader; -1 if there is none or it is unknown.
    #[field(default = BrokerId(-1))]
    pub leader_id: BrokerId,
    /// The leader epoch; -1 if unknown.
    #[field(default = LeaderEpoch(-1))]
    pub leader_epoch: LeaderEpoch,
}

/// A snapshot, by where it ends.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct SnapshotId {
    /// The offset behind the last record the snapshot covers; -1 if there is no snapshot.
    #[field(default = Offset(-1))]
    pub end_offset: Offset,
    /// The leader epoch of the last record the snapshot covers; -1 if there is no snapshot.
    #[field(default = -1)]
    pub epoch: i32,
}

/// An aborted transaction with records in the answer.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct AbortedTransaction {
    /// The id of the producer; -1 if there is none.
    pub producer_id: ProducerId,
    /// Where the transaction began.
    pub first_offset: Offset,
}

/// The records that were read from one partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct PartitionData<'a> {
    /// The partition.
    pub partition_index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The end of the committed records; -1 if unknown.
    pub high_watermark: Offset,
    /// The last stable offset, where `read_committed` consumers stop; -1 if unknown.
    #[field(default = Offset(-1), ignorable)]
    pub last_stable_offset: Offset,
    /// The first offset of the log; -1 if unknown.
    #[field(versions = "5+", default = Offset(-1), ignorable)]
    pub log_start_offset: Offset,
    /// Where the follower's log diverges from the leader's, if it does.
    #[field(versions = "12+", tag = 0)]
    pub diverging_epoch: EpochEndOffset,
    /// The current leader, if the error says that this node is not the leader.
    #[field(versions = "12+", tag = 1)]
    pub current_leader: LeaderIdAndEpoch,
    /// Which snapshot.
    #[field(versions = "12+", tag = 2)]
    pub snapshot_id: SnapshotId,
    /// Milena's own, for followers: the offset below which all replicas have compacted their logs; -1 if not given.
    #[field(versions = "12+", tag = 20000, default = Offset(-1), ignorable)]
    pub cleaned_offset: Offset,
    /// Milena's own: the offset below which tombstones and transaction markers may be gone; -1 if not given.
    #[field(versions = "12+", tag = 20001, default = Offset(-1), ignorable)]
    pub purged_offset: Offset,
    /// Milena's own, for repairs: the end of the responder's own hole at the fetch offset; -1 if not given.
    #[field(versions = "12+", tag = 20002, default = Offset(-1), ignorable)]
    pub hole_end: Offset,
    /// Milena's own, for repairs: whether `hole_end` is the responder's verified log start offset.
    #[field(versions = "12+", tag = 20003, ignorable)]
    pub is_trimmed: bool,
    /// Milena's own, for followers: how far the leader's own log is compacted, if beyond the fetch offset; else -1.
    #[field(versions = "12+", tag = 20004, default = Offset(-1), ignorable)]
    pub leader_cleaned_offset: Offset,
    /// Milena's own, for followers below `purged_offset`: how many repairs the leader has made to its log.
    #[field(versions = "12+", tag = 20005, ignorable)]
    pub repair_count: i32,
    /// Milena's own, for repairs: whether the records are from an outdated log that the responder has set aside.
    #[field(versions = "12+", tag = 20006, ignorable)]
    pub is_outdated: bool,
    /// Milena's own, for followers and repairs: the end of the records for which these may have been compacted.
    #[field(versions = "12+", tag = 20007, ignorable)]
    pub compaction_basis: EpochEndOffset,
    /// The aborted transactions that have records here, for `read_committed` consumers; null for others.
    #[field(nullable, default = Some(Default::default()), ignorable)]
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// The replica this consumer should read from; -1 for the leader.
    #[field(versions = "11+", default = BrokerId(-1))]
    pub preferred_read_replica: BrokerId,
    /// The record batches; the last one may be incomplete.
    #[field(nullable)]
    pub records: Option<Records<'a>>,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct FetchableTopicResponse<'a> {
    /// The name of the topic.
    #[field(versions = "4..=12", ignorable)]
    pub topic: Str<'a>,
    /// The id of the topic; zero if unknown.
    #[field(versions = "13+", ignorable)]
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionData<'a>>,
}

/// The address of a leader in the response.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
pub struct NodeEndpoint<'a> {
    /// The `node.id` of the node.
    pub node_id: BrokerId,
    /// The host to connect to.
    pub host: Str<'a>,
    /// The port to connect to.
    pub port: i32,
    /// The rack; null if it has none.
    #[field(nullable)]
    pub rack: Option<Str<'a>>,
}
