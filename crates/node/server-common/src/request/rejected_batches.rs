//! The first batches that a connection's producer will send again.
//!
//! A log remembers a producer's first batch if it rejects it, so that the next batch in flight cannot overtake it
//! ([`storage::Log::record_retriable_rejection`]). But a batch can also arrive before the broker has that log, or leads
//! its partition. The connection then remembers the batch, until the log can take over (KAFKA-15591).
//!
//! Meanwhile, another broker may have accepted the retry. A log that then waited for it would block the producer, so
//! only a batch with sequence number 0 counts, and only for the batches that were in flight with it.

use std::hash::BuildHasher as _;

use protocol::{
    messages::produce::{PartitionProduceData, TopicProduceData},
    records::{BatchHeader, RecordBatch},
    sorted::SortedMap,
    types::{Monotonic, ProducerEpoch, ProducerId},
};

/// Beyond this many, a producer may start with any sequence number, as in Kafka.
const BATCHES_MAX: usize = 1000;

/// The default `request.timeout.ms`. A client closes a connection on which a batch is in flight for longer.
const EXPIRATION_MS: u64 = 30_000;

/// The longest name of a topic.
const HASHED_BYTES_MAX: usize = 249;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The hash of its ID or name.
    topic: u64,
    partition: i32,
    producer: (ProducerId, ProducerEpoch),
}

#[derive(Clone, Copy, Debug)]
struct Rejected {
    first: BatchHeader,
    /// The end of the consecutive batches that were rejected.
    last_sequence: i32,
    expires_at: Monotonic,
}

impl Rejected {
    /// After a gap, the producer must have written elsewhere.
    fn is_continued_by(&self, batch: &BatchHeader) -> bool {
        batch.base_sequence <= self.last_sequence.saturating_add(1)
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct RejectedBatches(SortedMap<Key, Rejected>);

impl RejectedBatches {
    /// Records a batch that has been rejected with a retriable error.
    pub fn insert(&mut self, topic: &TopicProduceData<'_>, data: &PartitionProduceData<'_>, now: Monotonic) {
        let Some((key, batch)) = parse(topic, data) else { return };
        let (last_sequence, expires_at) = (batch.last_sequence(), now.plus_ms(EXPIRATION_MS));
        let is_full = self.0.len() >= BATCHES_MAX;
        match self.0.get_mut(&key) {
            Some(known) if known.is_continued_by(&batch) => {
                (known.last_sequence, known.expires_at) = (last_sequence.max(known.last_sequence), expires_at);
            }
            None if batch.base_sequence == 0 && !is_full && batch.crc_is_valid() => {
                self.0.insert(key, Rejected { first: *batch, last_sequence, expires_at });
            }
            _ => {}
        }
    }

    /// Removes and returns the rejected batch that this one must not overtake.
    pub fn take(&mut self, topic: &TopicProduceData<'_>, data: &PartitionProduceData<'_>) -> Option<BatchHeader> {
        if self.0.is_empty() {
            return None;
        }
        let (key, batch) = parse(topic, data)?;
        self.0.remove(&key).filter(|rejected| rejected.is_continued_by(&batch)).map(|rejected| rejected.first)
    }

    /// Forgets the batches that nothing in flight can overtake.
    pub fn remove_expired(&mut self, now: Monotonic) {
        if !self.0.is_empty() {
            self.0.retain(|_, rejected| now < rejected.expires_at);
        }
    }
}

/// `None` unless it is the batch of an idempotent producer.
fn parse<'a>(topic: &TopicProduceData<'_>, data: &'a PartitionProduceData<'_>) -> Option<(Key, RecordBatch<'a>)> {
    let batch = RecordBatch::new(data.records.as_ref()?.as_bytes()).filter(|batch| batch.has_producer_id())?;
    let name = topic.name.as_bytes();
    let name = &name[..name.len().min(HASHED_BYTES_MAX)];
    let topic = foldhash::quality::FixedState::default().hash_one((topic.topic_id, name));
    Some((Key { topic, partition: data.index, producer: (batch.producer_id, batch.producer_epoch) }, batch))
}
