//! The state of a transactional producer, and its requests, in the first or the second version of the transaction
//! protocol.
//!
//! In the first version, the producer adds partitions itself, and its epoch stays the same. In the second, partition
//! leaders add them, and each transaction has an epoch of its own.
//!
//! Source: Kafka `TransactionManager`.

use std::borrow::Cow;

use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        add_offsets_to_txn::AddOffsetsToTxnRequest,
        add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic},
        end_txn::EndTxnRequest,
        find_coordinator::FindCoordinatorRequest,
        init_producer_id::InitProducerIdRequest,
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
        txn_offset_commit::TxnOffsetCommitRequest,
    },
    records::{BatchBuilder, Compression},
    sorted::SortedMap,
    types::{BrokerId, ProducerEpoch, ProducerId, Str, Timestamp},
};

use crate::{history::History, settings::TRANSACTION_MS};

/// API versions that both protocols use.
pub(super) const FIND: i16 = 6;
pub(crate) const INIT: i16 = 5;
pub(crate) const ADD: i16 = 3;

/// The longest wait before a retry: Kafka's `retry.backoff.ms`.
pub(super) const BACKOFF_US: u64 = 100_000;

/// Whether an error is temporary. Forgets the `coordinator` if the error says that it is none.
pub(super) fn passes(code: ErrorCode, coordinator: Option<&mut Option<BrokerId>>, history: &History) -> bool {
    match (code, coordinator) {
        (ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE, Some(coordinator)) => {
            *coordinator = None;
            true
        }
        (
            ErrorCode::CONCURRENT_TRANSACTIONS
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::NOT_ENOUGH_REPLICAS,
            _,
        ) => true,
        _ => history.may_refuse(code),
    }
}

/// Asks for the coordinator of a group (key type 0) or of a transactional id (1).
pub(super) fn find(key: &str, key_type: i8) -> FindCoordinatorRequest<'static> {
    FindCoordinatorRequest { key_type, coordinator_keys: vec![key.to_owned().into()], ..Default::default() }
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Transactional {
    id: String,
    /// Whether it uses the second version of the protocol.
    pub(crate) is_second: bool,
    producer: (ProducerId, ProducerEpoch),
    /// The next sequence number for each topic and partition in this epoch.
    sequences: SortedMap<(usize, usize), i32>,
}

impl Transactional {
    pub(crate) fn new(id: String, is_second: bool) -> Self {
        Self { id, is_second, producer: (ProducerId::NONE, ProducerEpoch::NONE), sequences: SortedMap::new() }
    }

    /// The versions of Produce, TxnOffsetCommit and EndTxn that make up the protocol.
    pub(crate) const fn versions(&self) -> (i16, i16, i16) {
        if self.is_second { (12, 5, 5) } else { (11, 4, 4) }
    }

    fn id(&self) -> Str<'static> {
        self.id.clone().into()
    }

    /// Claims the transactional id, and so fences its previous producer.
    pub(crate) fn init(&self) -> InitProducerIdRequest<'static> {
        InitProducerIdRequest {
            transactional_id: Some(self.id()),
            transaction_timeout_ms: TRANSACTION_MS,
            ..Default::default()
        }
    }

    /// Sets the producer id and epoch.
    pub(crate) fn is_now(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        if self.producer != (id, epoch) {
            self.producer = (id, epoch);
            self.sequences.clear();
        }
    }

    pub(crate) fn add(&self, topic: &str, partitions: Vec<i32>) -> AddPartitionsToTxnRequest<'static> {
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id(),
            v3_and_below_producer_id: self.producer.0,
            v3_and_below_producer_epoch: self.producer.1.0,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.to_owned().into(), partitions }],
            ..Default::default()
        }
    }

    pub(super) fn add_offsets(&self, group: &str) -> AddOffsetsToTxnRequest<'static> {
        let (producer_id, producer_epoch) = self.producer;
        AddOffsetsToTxnRequest {
            transactional_id: self.id(),
            producer_id,
            producer_epoch,
            group_id: group.to_owned().into(),
        }
    }

    /// Writes records to a partition. `topic` is the topic's index and name.
    pub(super) fn produce(
        &self,
        topic: (usize, &str),
        partition: usize,
        values: &[Vec<u8>],
        now: Timestamp,
    ) -> ProduceRequest<'static> {
        let sequence = self.sequences.get(&(topic.0, partition)).copied().unwrap_or_default();
        let batch = BatchBuilder::new(Compression::NONE).producer(self.producer.0, self.producer.1, sequence);
        let mut batch = batch.transactional();
        // The last byte is the record's number in its batch, so a compacted topic has few keys.
        values
            .iter()
            .for_each(|value| batch.append(now, value.last_chunk::<1>().map(|key| &key[..]), Some(value), &[]));
        let records = Some(Records::Bytes(Cow::Owned(batch.build())));
        let data = PartitionProduceData { index: partition as i32, records };
        let name = topic.1.to_owned().into();
        let topic_data = vec![TopicProduceData { name, partition_data: vec![data], ..Default::default() }];
        ProduceRequest { transactional_id: Some(self.id()), acks: -1, timeout_ms: 60_000, topic_data }
    }

    /// Notes that `count` records were acknowledged.
    pub(super) fn has_written(&mut self, topic: usize, partition: usize, count: usize) {
        *self.sequences.entry((topic, partition)).or_default() += count as i32;
    }

    /// Commits offsets as part of the transaction. The caller fills in the rest.
    pub(super) fn commit_offsets(&self) -> TxnOffsetCommitRequest<'static> {
        let (producer_id, producer_epoch) = self.producer;
        TxnOffsetCommitRequest { transactional_id: self.id(), producer_id, producer_epoch, ..Default::default() }
    }

    pub(crate) fn end(&self, is_commit: bool) -> EndTxnRequest<'static> {
        let (producer_id, producer_epoch) = self.producer;
        EndTxnRequest { transactional_id: self.id(), producer_id, producer_epoch, committed: is_commit }
    }
}
