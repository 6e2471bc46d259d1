//! DescribeProducers: the producers that a partition remembers.
//!
//! Source: KIP-664.

use crate::{
    ErrorCode, Message,
    types::{Offset, ProducerEpoch, ProducerId, Str, Timestamp},
};

/// DescribeProducers (key 61): the producers that a partition remembers.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 61, versions = "0", flexible = "0+", listeners = "broker")]
pub struct DescribeProducersRequest<'a> {
    /// The topics.
    pub topics: Vec<TopicRequest<'a>>,
    /// Milena's own: the first offset that the sending broker is about to discard; -1 if not given. The response then
    /// has the transactions at those offsets instead of the producers.
    #[field(tag = 20000, default = Offset(-1))]
    pub discard_start: Offset,
    /// Milena's own: the offset after the last one; -1 if not given. An empty range asks how the transactions end that
    /// are open there.
    #[field(tag = 20001, default = Offset(-1))]
    pub discard_end: Offset,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicRequest<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions.
    pub partition_indexes: Vec<i32>,
}

/// The answer to [`DescribeProducersRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 61, versions = "0", flexible = "0+")]
pub struct DescribeProducersResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<TopicResponse<'a>>,
}

/// One producer.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ProducerState {
    /// The id of the producer; -1 if there is none.
    pub producer_id: ProducerId,
    /// The epoch of the producer.
    pub producer_epoch: i32,
    /// The sequence number of the last record; -1 if there is none.
    #[field(default = -1)]
    pub last_sequence: i32,
    /// When the producer last wrote, in milliseconds since 1970; -1 if unknown.
    #[field(default = Timestamp(-1))]
    pub last_timestamp: Timestamp,
    /// The epoch of the transaction coordinator that wrote the last marker; -1 if none did.
    pub coordinator_epoch: i32,
    /// Where the producer's open transaction began; -1 if it has none.
    #[field(default = Offset(-1))]
    pub current_txn_start_offset: Offset,
}

/// The producers that one partition remembers.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionResponse<'a> {
    /// The partition.
    pub partition_index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable)]
    pub error_message: Option<Str<'a>>,
    /// The producers the partition remembers.
    pub active_producers: Vec<ProducerState>,
    /// Milena's own: the transactions with a batch before `discard_start`, and no marker between.
    #[field(tag = 20000)]
    pub open_transactions: Vec<OpenTransaction>,
    /// Milena's own: the aborted and the ongoing transactions that overlap with the discarded offsets.
    #[field(tag = 20001)]
    pub uncommitted_transactions: Vec<UncommittedTransaction>,
    /// Milena's own: whether `uncommitted_transactions` is complete.
    #[field(tag = 20002)]
    pub knows_outcomes: bool,
    /// Milena's own: whether compaction may have removed transactions from both lists.
    #[field(tag = 20003)]
    pub is_compacted: bool,
}

/// A transaction that is open where a discard begins.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct OpenTransaction {
    /// The id of the producer.
    pub producer_id: ProducerId,
    /// The epoch of the producer.
    pub producer_epoch: ProducerEpoch,
    /// The base offset of its last batch before the discard.
    pub last_batch_offset: Offset,
    /// Whether it is committed unless `uncommitted_transactions` has it.
    pub is_indexed: bool,
}

/// A transaction that is aborted or ongoing.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct UncommittedTransaction {
    /// The id of the producer.
    pub producer_id: ProducerId,
    /// Where it began.
    pub first_offset: Offset,
    /// The offset of its abort marker; -1 if it is ongoing.
    #[field(default = Offset(-1))]
    pub abort_offset: Offset,
}

/// The partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicResponse<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The partitions.
    pub partitions: Vec<PartitionResponse<'a>>,
}
