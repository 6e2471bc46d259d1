//! Sends records, in batches per partition.
//!
//! Records are collected until a batch is full or the caller calls [`Producer::flush`]. There is no timer, so if you
//! want records to be sent after a pause, flush after that pause. Each partition has one batch in flight at a time,
//! which keeps the order even with retries. Partitions of different leaders are independent.
//!
//! An idempotent producer gets a producer id and numbers its records. So if a response is lost and a batch is sent
//! again, it is not written twice (KIP-98). With a transactional id, everything that it sends is one transaction, which
//! ends with [`Producer::commit`] or [`Producer::abort`].

use std::{collections::VecDeque, ops::Range, time::Duration};

use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        api_versions::ApiVersionsRequest,
        init_producer_id::InitProducerIdRequest,
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression, Header, batch::increment_sequence},
    sorted::SortedMap,
    types::{BrokerId, Offset, ProducerEpoch, ProducerId, Timestamp, TopicPartition},
};

use crate::{
    admin::Admin,
    cluster::{Attempt, Cluster, ClusterError, Node, Retry, owned},
    connection::{CallError, Submitted},
    instant::now,
    partitioner::{any_partition, partition_of},
};

mod error;
mod fate;
pub(crate) mod transaction;

pub use error::ProduceError;
pub use fate::Unwritten;
use transaction::{PRODUCE_MAX, Transaction, is_fenced};

/// The replicas that must have a record before it counts as written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// None. There is no response and no offset.
    None,
    /// The leader.
    Leader,
    /// All in-sync replicas.
    #[default]
    All,
}

impl Acks {
    fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// The settings of a producer.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// The replicas that must have a record.
    pub acks: Acks,
    /// How batches are compressed.
    pub compression: Compression,
    /// Whether records are numbered; needs [`Acks::All`].
    pub idempotent: bool,
    /// Makes everything one transaction of this id; needs [`Acks::All`].
    pub transactional_id: Option<String>,
    /// How long a transaction may take before the coordinator aborts it.
    pub transaction_timeout: Duration,
    /// The size at which a batch is full, in bytes before compression. A larger record gets its own batch.
    pub batch_size: usize,
    /// How many bytes of full batches to collect before sending them.
    pub buffer_size: usize,
    /// How long a batch may take, including all retries.
    pub delivery_timeout: Duration,
    /// Whether to create missing topics, if the cluster allows it.
    pub create_topics: bool,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            compression: Compression::NONE,
            idempotent: true,
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
            batch_size: 256 * 1024,
            buffer_size: 4 * 1024 * 1024,
            delivery_timeout: Duration::from_secs(60),
            create_topics: true,
        }
    }
}

/// A record to send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// The key. It decides the partition, unless the caller does.
    pub key: Option<Vec<u8>>,
    /// The value; `None` deletes the key from a compacted topic.
    pub value: Option<Vec<u8>>,
    /// Headers, in order.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The timestamp; `None` for the current time.
    pub timestamp: Option<Timestamp>,
}

impl NewRecord {
    fn size(&self) -> usize {
        // The varints of the record's own fields take less than this.
        const OVERHEAD: usize = 32;
        let bytes = |b: &Option<Vec<u8>>| b.as_ref().map_or(0, Vec::len);
        let headers: usize = self.headers.iter().map(|(key, value)| key.len() + bytes(value) + 10).sum();
        OVERHEAD + bytes(&self.key) + bytes(&self.value) + headers
    }

    fn append_to(&self, builder: &mut BatchBuilder) {
        let headers: Vec<Header<'_>> =
            self.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect();
        builder.append(self.timestamp.unwrap_or_else(now), self.key.as_deref(), self.value.as_deref(), &headers);
    }

    /// The size of a batch that has only this record, if that is more than `max` bytes.
    #[must_use]
    pub fn size_above(&self, max: usize, compression: Compression) -> Option<usize> {
        if BATCH_HEADER + self.size() <= max {
            return None;
        }
        let mut builder = BatchBuilder::new(compression);
        self.append_to(&mut builder);
        Some(builder.build().len()).filter(|size| *size > max)
    }
}

/// A written batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The partition.
    pub partition: TopicPartition,
    /// The number of records.
    pub count: i32,
    /// Their offsets; `None` if the broker did not return them, as with [`Acks::None`].
    pub offsets: Option<Range<Offset>>,
    /// The timestamp from the broker, if the topic uses LogAppendTime.
    pub log_append_time: Option<Timestamp>,
}

/// The size of a batch without its records, in bytes.
const BATCH_HEADER: usize = 61;

/// Batches that are not full yet are sent once they have so many times [`ProducerOptions::buffer_size`].
const FILLING_MAX: usize = 8;

#[derive(Debug)]
struct Batch {
    bytes: Vec<u8>,
    count: i32,
    /// The numbers that the caller gave its records.
    numbers: Vec<Range<u64>>,
    /// How often it was sent without an answer that it is not written.
    open_attempts: u32,
}

/// Sends records. After an error, [`Producer::unwritten`] says what is left; create a new one to go on.
#[derive(Debug)]
pub struct Producer {
    cluster: Cluster,
    options: ProducerOptions,
    identity: Option<(ProducerId, ProducerEpoch)>,
    transaction: Option<Transaction>,
    /// The sequence number of the next record in each partition.
    sequences: SortedMap<TopicPartition, i32>,
    filling: SortedMap<TopicPartition, (BatchBuilder, Vec<Range<u64>>)>,
    filling_bytes: usize,
    full: SortedMap<TopicPartition, VecDeque<Batch>>,
    full_bytes: usize,
    partition_counts: SortedMap<String, i32>,
    /// The current partition for records without a key.
    sticky: SortedMap<String, i32>,
    delivered: Vec<Delivery>,
    /// The ids of the topics that have taken records.
    written_to: SortedMap<String, protocol::types::Uuid>,
}

impl Producer {
    /// Creates a producer. An idempotent one requests its producer id now. A transactional one ends any open
    /// transaction of an earlier producer with its transactional id.
    ///
    /// # Errors
    /// There is no producer id, or the producer is idempotent without [`Acks::All`].
    pub async fn new(cluster: Cluster, options: ProducerOptions) -> Result<Self, ProduceError> {
        let (identity, transaction) = match (&options.transactional_id, options.idempotent, options.acks) {
            (None, false, _) => (None, None),
            (None, true, Acks::All) => (Some(init_producer_id(&cluster).await?), None),
            (Some(id), _, Acks::All) => {
                let (identity, transaction) = transaction::init(&cluster, id, &options).await?;
                (Some(identity), Some(transaction))
            }
            _ => return Err(ProduceError::IdempotenceNeedsAcksAll),
        };
        Ok(Self {
            cluster,
            options,
            identity,
            transaction,
            sequences: SortedMap::new(),
            written_to: SortedMap::new(),
            filling: SortedMap::new(),
            filling_bytes: 0,
            full: SortedMap::new(),
            full_bytes: 0,
            partition_counts: SortedMap::new(),
            sticky: SortedMap::new(),
            delivered: Vec::new(),
        })
    }

    /// The id and epoch of an idempotent producer.
    #[must_use]
    pub fn identity(&self) -> Option<(ProducerId, ProducerEpoch)> {
        self.identity
    }

    /// Adds a record, and sends the collected batches if there are enough. Without `partition`, the key decides;
    /// without a key, the producer does.
    ///
    /// # Errors
    /// The topic or partition does not exist, or a batch that was sent failed.
    pub async fn send(&mut self, topic: &str, partition: Option<i32>, record: &NewRecord) -> Result<(), ProduceError> {
        let count = self.partition_count(topic).await?;
        if self.collect(topic, count, partition, record, 0)? { self.send_full().await } else { Ok(()) }
    }

    /// Adds a record to the batch of its partition. Returns whether there are enough full batches to send them.
    ///
    /// This is not part of [`Self::send`], because the crate that calls an async function compiles its body, and the
    /// command line is not optimised.
    ///
    /// # Arguments
    /// - `count`: from [`Self::partition_count`].
    /// - `number`: what [`Self::unwritten`] calls the record.
    ///
    /// # Errors
    /// The partition does not exist.
    pub fn collect(
        &mut self,
        topic: &str,
        count: i32,
        partition: Option<i32>,
        record: &NewRecord,
        number: u64,
    ) -> Result<bool, ProduceError> {
        let index = match (partition, &record.key) {
            (Some(index), _) => index,
            (None, Some(key)) => partition_of(key, count),
            (None, None) => *self.sticky.entry(topic.to_owned()).or_insert_with(|| any_partition(now().0, count)),
        };
        let partition = TopicPartition::new(topic, index);
        if !(0..count).contains(&index) {
            return Err(ClusterError::UnknownPartition { partition, count: count as usize }.into());
        }
        let size = record.size();
        if self.filling.get(&partition).is_some_and(|(b, _)| b.uncompressed_size() + size > self.options.batch_size) {
            self.close_batch(&partition);
        }
        if !self.filling.contains_key(&partition) {
            let builder = self.new_batch(&partition);
            self.filling_bytes += builder.uncompressed_size();
            self.filling.insert(partition.clone(), (builder, Vec::new()));
        }
        let (builder, numbers) = self.filling.get_mut(&partition).expect("put there above");
        match numbers.last_mut() {
            Some(last) if last.contains(&number) || last.end == number => last.end = number + 1,
            _ => numbers.push(number..number + 1),
        }
        let before = builder.uncompressed_size();
        record.append_to(builder);
        self.filling_bytes += builder.uncompressed_size() - before;
        if builder.uncompressed_size() >= self.options.batch_size {
            self.close_batch(&partition);
        }
        // With many partitions, no batch may ever be full.
        if self.filling_bytes >= self.options.buffer_size * FILLING_MAX {
            self.close_batches();
        }
        Ok(self.full_bytes >= self.options.buffer_size)
    }

    fn close_batches(&mut self) {
        while let Some(partition) = self.filling.keys().next().cloned() {
            self.close_batch(&partition);
        }
    }

    /// Sends everything and waits until it is written. Returns the batches since the last call.
    ///
    /// # Errors
    /// A batch could not be written.
    pub async fn flush(&mut self) -> Result<Vec<Delivery>, ProduceError> {
        self.close_batches();
        self.send_full().await?;
        Ok(self.take_delivered())
    }

    /// The batches that were written since the last call or flush.
    pub fn take_delivered(&mut self) -> Vec<Delivery> {
        std::mem::take(&mut self.delivered)
    }

    /// Keeps batches of several records within `max` bytes, the topic's `max.message.bytes`.
    pub fn limit_batches(&mut self, max: usize) {
        // Compression makes some data a little larger.
        let size = (max - max / 16).saturating_sub(2 * BATCH_HEADER);
        self.options.batch_size = self.options.batch_size.min(size);
    }

    /// How many partitions a topic has. A missing topic is created if the settings and the cluster allow it.
    ///
    /// # Errors
    /// The topic does not exist.
    pub async fn partition_count(&mut self, topic: &str) -> Result<i32, ProduceError> {
        if let Some(&count) = self.partition_counts.get(topic) {
            return Ok(count);
        }
        let found = match self.cluster.topic(topic, self.options.create_topics).await {
            Err(ClusterError::Topic { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, .. })
                if self.options.create_topics
                    && let Some(refusal) = Admin::new(self.cluster.clone()).why_not_created(topic).await =>
            {
                return Err(ProduceError::NotCreated { topic: topic.to_owned(), refusal });
            }
            found => found?,
        };
        let count = i32::try_from(found.partitions.len()).unwrap_or(i32::MAX);
        if count == 0 {
            let code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
            return Err(ClusterError::Topic { topic: topic.to_owned(), code }.into());
        }
        self.partition_counts.insert(topic.to_owned(), count);
        Ok(count)
    }

    fn new_batch(&self, partition: &TopicPartition) -> BatchBuilder {
        let builder = BatchBuilder::new(self.options.compression);
        match self.identity {
            None => builder,
            Some((id, epoch)) => {
                let builder = builder.producer(id, epoch, self.sequences.get(partition).copied().unwrap_or(0));
                if self.transaction.is_some() { builder.transactional() } else { builder }
            }
        }
    }

    fn close_batch(&mut self, partition: &TopicPartition) {
        let Some((builder, numbers)) = self.filling.remove(partition) else { return };
        self.filling_bytes -= builder.uncompressed_size();
        let count = builder.record_count();
        let sequence = self.sequences.entry(partition.clone()).or_insert(0);
        *sequence = increment_sequence(*sequence, count);
        let bytes = builder.build();
        self.full_bytes += bytes.len();
        self.full.entry(partition.clone()).or_default().push_back(Batch { bytes, count, numbers, open_attempts: 0 });
        // Records without a key now go to the next partition.
        if let (Some(sticky), Some(count)) =
            (self.sticky.get_mut(&partition.topic), self.partition_counts.get(&partition.topic))
            && *sticky == partition.partition
        {
            *sticky = (*sticky + 1) % count;
        }
    }

    /// Sends all full batches, one at a time per partition.
    ///
    /// # Errors
    /// A batch could not be written.
    pub async fn send_full(&mut self) -> Result<(), ProduceError> {
        self.join_transaction().await?;
        let (mut retry, mut silent_since) = (Retry::within(self.options.delivery_timeout), None);
        while !self.full.is_empty() {
            let (mut troubled, began) = (None, tokio::time::Instant::now());
            // All answers are read, also after an error: they say what is written.
            for (partitions, submitted) in self.submit_round(&mut troubled).await {
                let outcome = match submitted {
                    None => partitions.iter().map(|p| (p.clone(), Ok(None))).collect(),
                    Some(submitted) => self.answers(&partitions, submitted).await,
                };
                for (partition, result) in outcome {
                    match result {
                        Ok(written) => self.delivered(&partition, written),
                        Err(error) => {
                            self.note_failure(&partition, &error);
                            self.cluster.forget_topic(&partition.topic);
                            keep_worse(&mut troubled, error);
                        }
                    }
                }
            }
            // The error is about all attempts without an answer, and not only the last one.
            match &mut troubled {
                Some(ProduceError::Cluster(ClusterError::Call(CallError::TimedOut { address, after, .. }))) => {
                    silent_since.take_if(|(silent, _): &mut (String, _)| silent != address);
                    *after += began - silent_since.get_or_insert_with(|| (address.clone(), began)).1;
                }
                _ => silent_since = None,
            }
            match troubled {
                None => retry = Retry::within(self.options.delivery_timeout),
                Some(error) if !error.is_retriable() || !retry.again().await => return Err(error),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Submits the first batch of each partition, with one request per leader. Brokers refuse very large requests, so
    /// some partitions may have to wait for the next round.
    async fn submit_round(
        &mut self,
        troubled: &mut Option<ProduceError>,
    ) -> Vec<(Vec<TopicPartition>, Option<Submitted>)> {
        let mut by_leader: SortedMap<BrokerId, (usize, Vec<TopicPartition>)> = SortedMap::new();
        let partitions: Vec<TopicPartition> = self.full.keys().cloned().collect();
        for partition in partitions {
            match self.cluster.leader(&partition).await {
                Ok(leader) => {
                    let (bytes, asked) = by_leader.entry(leader).or_default();
                    if *bytes < self.options.buffer_size {
                        *bytes += self.full[&partition].front().map_or(0, |batch| batch.bytes.len());
                        asked.push(partition);
                    }
                }
                Err(error) if error.is_retriable() => *troubled = Some(error.into()),
                Err(error) => {
                    *troubled = Some(error.into());
                    return Vec::new();
                }
            }
        }
        let mut round = Vec::new();
        for (leader, (_, partitions)) in by_leader {
            let submitted = match self.submit(leader, &partitions).await {
                Ok(submitted) => submitted,
                Err(error) => {
                    if matches!(error, ProduceError::Unconfirmed { .. }) {
                        partitions.iter().for_each(|partition| self.note_attempt(partition));
                    }
                    keep_worse(troubled, error);
                    continue;
                }
            };
            // Before any wait, because the caller may give up during it.
            partitions.iter().for_each(|partition| self.note_attempt(partition));
            if self.options.acks != Acks::None {
                round.push((partitions, Some(submitted)));
                continue;
            }
            // Nothing is sent twice, so there is no reason to keep time for another leader.
            match submitted.answer(self.options.delivery_timeout).await {
                Ok(_) => round.push((partitions, None)),
                Err(CallError::TimedOut { after, .. }) => keep_worse(troubled, ProduceError::Held { leader, after }),
                Err(_) => keep_worse(troubled, ProduceError::Unconfirmed { leader }),
            }
        }
        round
    }

    async fn submit(&self, leader: BrokerId, partitions: &[TopicPartition]) -> Result<Submitted, ProduceError> {
        let mut topics: SortedMap<&str, TopicProduceData<'_>> = SortedMap::new();
        for partition in partitions {
            let topic_id = self.cluster.topic_id(&partition.topic).await?;
            if self.written_to.get(&partition.topic).is_some_and(|old| *old != topic_id && !topic_id.is_zero()) {
                return Err(ProduceError::Recreated { topic: partition.topic.clone() });
            }
            let topic = topics.entry(&partition.topic).or_insert_with(|| TopicProduceData {
                name: (&partition.topic).into(),
                topic_id,
                partition_data: Vec::new(),
            });
            let batch = self.full[partition].front().expect("no queue is kept empty");
            topic.partition_data.push(PartitionProduceData {
                index: partition.partition,
                records: Some(Records::Bytes(batch.bytes.as_slice().into())),
            });
        }
        let request = ProduceRequest {
            transactional_id: self.transaction.as_ref().map(|transaction| (&transaction.id).into()),
            acks: self.options.acks.code(),
            // A leader with slow followers then reports a timeout before we consider the leader silent.
            timeout_ms: i32::try_from((self.answer_timeout() * 3 / 4).as_millis()).unwrap_or(i32::MAX),
            topic_data: topics.into_values().collect(),
        };
        let connection = self.cluster.connection(Node::Broker(leader)).await?;
        let max = match &self.transaction {
            Some(transaction) if !transaction.leaders_add => PRODUCE_MAX,
            _ => i16::MAX,
        };
        let version = connection.version_up_to::<ProduceRequest<'_>>(max).map_err(ClusterError::from)?;
        if self.options.acks == Acks::None {
            connection.submit_unanswered(&request, version).await.map_err(ClusterError::from)?;
            // The frame is only queued, and would end with this process. A broker takes requests in order.
            connection.submit(&ApiVersionsRequest::default(), 0).await.map_err(|_| ProduceError::Unconfirmed { leader })
        } else {
            Ok(connection.submit(&request, version).await.map_err(ClusterError::from)?)
        }
    }

    /// How long one response may take: if a leader is silent, there must be time left for the next one.
    fn answer_timeout(&self) -> Duration {
        self.cluster.options().connect.request_timeout.min(self.options.delivery_timeout)
    }

    /// The results for the first batch of each of these partitions.
    async fn answers(
        &self,
        partitions: &[TopicPartition],
        submitted: Submitted,
    ) -> Vec<(TopicPartition, Result<Option<Written>, ProduceError>)> {
        let each = |error: ClusterError| partitions.iter().map(|p| (p.clone(), Err(error.clone().into()))).collect();
        let answer = match submitted.answer(self.answer_timeout()).await {
            Ok(answer) => answer,
            Err(error) => return each(error.into()),
        };
        let response = match answer.read::<ProduceRequest<'_>>() {
            Ok(response) => response,
            Err(error) => return each(error.into()),
        };
        let mut outcome = Vec::new();
        for partition in partitions {
            // From version 13 on, topics are identified by id.
            let id = self.cluster.topic_id(&partition.topic).await.unwrap_or_default();
            let of_topic = response.responses.iter().find(|topic| {
                topic.name == partition.topic.as_str() || (topic.name.is_empty() && topic.topic_id == id)
            });
            let found = of_topic.and_then(|t| t.partition_responses.iter().find(|p| p.index == partition.partition));
            let result = match found {
                None => Err(ProduceError::Unanswered { partition: partition.clone() }),
                Some(p) => match p.error_code {
                    ErrorCode::NONE => Ok(Some(Written {
                        base_offset: p.base_offset,
                        log_append_time: Some(p.log_append_time_ms).filter(|&t| t != Timestamp::NONE),
                    })),
                    // An earlier attempt has written it, so long ago that the broker no longer knows the offset.
                    ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Ok(None),
                    code if is_fenced(code)
                        && let Some(transaction) = &self.transaction =>
                    {
                        Err(ProduceError::Fenced { transactional_id: transaction.id.clone() })
                    }
                    code => Err(ProduceError::Refused {
                        partition: partition.clone(),
                        code,
                        message: p.error_message.as_ref().map(owned),
                    }),
                },
            };
            outcome.push((partition.clone(), result));
        }
        outcome
    }

    fn delivered(&mut self, partition: &TopicPartition, written: Option<Written>) {
        let Some(queue) = self.full.get_mut(partition) else { return };
        let batch = queue.pop_front().expect("no queue is kept empty");
        if queue.is_empty() {
            self.full.remove(partition);
        }
        self.full_bytes -= batch.bytes.len();
        if !self.written_to.contains_key(&partition.topic) {
            let id = self.cluster.cached_topic_id(&partition.topic).filter(|id| !id.is_zero());
            self.written_to.extend(id.map(|id| (partition.topic.clone(), id)));
        }
        self.delivered.push(Delivery {
            partition: partition.clone(),
            count: batch.count,
            offsets: written.as_ref().map(|w| w.base_offset..w.base_offset.plus(i64::from(batch.count))),
            log_append_time: written.and_then(|w| w.log_append_time),
        });
    }
}

/// Keeps an error that no retry solves, or else the newer one.
fn keep_worse(kept: &mut Option<ProduceError>, error: ProduceError) {
    if kept.as_ref().is_none_or(ProduceError::is_retriable) {
        *kept = Some(error);
    }
}

#[derive(Debug)]
struct Written {
    base_offset: Offset,
    log_append_time: Option<Timestamp>,
}

async fn init_producer_id(cluster: &Cluster) -> Result<(ProducerId, ProducerEpoch), ProduceError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..InitProducerIdRequest::default()
    };
    let (code, id, epoch) = cluster
        .retrying(Node::Any, async |connection| {
            let answer = match connection.call(&request).await {
                // A broker may be waiting for a controller. An id that nobody uses does no harm.
                Err(error) if error.is_retriable() => return Ok(Attempt::Again(Err(ClusterError::from(error)))),
                answer => answer?,
            };
            let response = answer.read::<InitProducerIdRequest<'_>>()?;
            let code = response.error_code;
            Ok(Attempt::of(Ok((code, response.producer_id, response.producer_epoch)), [code]))
        })
        .await??;
    if code.is_error() { Err(ProduceError::NoProducerId { code }) } else { Ok((id, epoch)) }
}

#[cfg(test)]
mod tests;
