//! Reads partitions from given positions, without a group.
//!
//! It sends a Fetch for all partitions of a leader, which the broker holds until there are records. As soon as one
//! leader responds, [`Consumer::poll`] returns its records. Positions only advance then, so each record is returned
//! once, in the order of its partition.
//!
//! It does not use fetch sessions, because for a handful of partitions they would save nothing.

use std::{ops::Range, sync::Arc, time::Duration};

use budget::Lease;
use protocol::{
    ErrorCode,
    messages::fetch::{FetchPartition, FetchRequest, FetchTopic},
    records::TimestampType,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Offset, ProducerId, Timestamp, TopicPartition, Uuid},
};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};

use crate::{
    admin::{OffsetSpec, list_offsets},
    cluster::{Cluster, ClusterError, Node, Retry},
    connection::{Answer, CallError, Submitted},
};

mod aside;
mod batches;
mod epochs;
mod error;
mod filter;
mod isolation;
mod polled;
mod range;
mod share;
mod topic_ids;
mod turns;

use aside::Aside;
pub use batches::{Batch, Batches};
use epochs::Epochs;
pub use epochs::{OffsetAndEpoch, Rewound};
pub use error::ConsumeError;
pub use filter::Filter;
pub use isolation::Isolation;
use polled::Polled;
pub use range::{Chunk, RangeReader};
pub use share::ShareConsumer;
use topic_ids::TopicIds;
use turns::Turns;

/// The epoch of a Fetch without a session.
const NO_SESSION: i32 = -1;

/// The settings of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// How long a broker may hold a Fetch when there are no records.
    pub max_wait: Duration,
    /// The minimum number of bytes that a broker waits for.
    pub min_bytes: i32,
    /// The approximate maximum size of a response, in bytes.
    pub max_bytes: i32,
    /// The approximate maximum size per partition, in bytes.
    pub partition_max_bytes: i32,
    /// The approximate maximum memory of the decompressed records that one poll returns, in bytes.
    pub poll_max_bytes: usize,
    /// Which records of transactions to return.
    pub isolation: Isolation,
    /// Where to continue if the position is not in the log; `None` makes that an error.
    pub reset: Option<OffsetSpec>,
    /// How long to retry while a partition has no leader, or its leader cannot be reached.
    pub retry_for: Duration,
    /// Whether to read all that can be read. A partition that is unavailable is then set aside, and is no error: see
    /// [`Consumer::unavailable`]. With `reset`, a position that was deleted continues at the first record. If a log
    /// loses records that were read, the position goes back: see [`Consumer::take_rewound`].
    pub reads_what_it_can: bool,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 50 * 1024 * 1024,
            partition_max_bytes: 1024 * 1024,
            poll_max_bytes: 256 * 1024 * 1024,
            isolation: Isolation::default(),
            reset: None,
            retry_for: Duration::from_secs(60),
            reads_what_it_can: false,
        }
    }
}

/// A consumed record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// The source of the timestamp.
    pub timestamp_type: TimestampType,
    /// The leader epoch in which it was written.
    pub leader_epoch: LeaderEpoch,
    /// The idempotent producer that wrote it, or -1.
    pub producer_id: ProducerId,
    /// Its key.
    pub key: Option<Vec<u8>>,
    /// Its value.
    pub value: Option<Vec<u8>>,
    /// Its headers, in order. The keys should be text, but do not have to be.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// Reads partitions from given positions.
#[derive(Debug)]
pub struct Consumer {
    cluster: Cluster,
    options: ConsumerOptions,
    positions: SortedMap<TopicPartition, Offset>,
    epochs: Epochs,
    topic_ids: TopicIds,
    turns: Turns,
    fetches: JoinSet<Fetched>,
    /// Leaders with a Fetch in progress.
    busy: SortedSet<BrokerId>,
    retry: Retry,
    aside: Aside,
    /// Offsets that were deleted before it read them.
    missed: Vec<(TopicPartition, Range<Offset>)>,
    rewound: Vec<Rewound>,
    /// Covers the records of the last poll until the next one.
    lease: Lease,
}

/// The result of a Fetch.
#[derive(Debug)]
struct Fetched {
    leader: BrokerId,
    asked: Vec<(TopicPartition, Uuid, Offset)>,
    answer: Result<Answer, CallError>,
}

impl Consumer {
    /// A consumer without partitions.
    #[must_use]
    pub fn new(cluster: Cluster, options: ConsumerOptions) -> Self {
        let retry = Retry::within(options.retry_for);
        Self {
            cluster,
            options,
            positions: SortedMap::new(),
            epochs: Epochs::new(),
            topic_ids: TopicIds::default(),
            turns: Turns::default(),
            fetches: JoinSet::new(),
            busy: SortedSet::new(),
            retry,
            aside: Aside::default(),
            missed: Vec::new(),
            rewound: Vec::new(),
            lease: Lease::default(),
        }
    }

    /// From now on, reads only these partitions.
    pub fn assign(&mut self, positions: SortedMap<TopicPartition, Offset>) {
        self.turns.retain(|partition| positions.contains_key(partition));
        self.aside.retain(|partition| positions.get(partition) == self.positions.get(partition));
        self.epochs.retain(|partition, known| positions.get(partition) == Some(&known.offset));
        self.topic_ids.retain(&positions);
        self.positions = positions;
    }

    /// From now on, reads only these partitions, starting at the current offsets for `starts`. A time after the last
    /// record means the end.
    ///
    /// # Errors
    /// An offset cannot be found.
    pub async fn assign_at(&mut self, starts: &SortedMap<TopicPartition, OffsetSpec>) -> Result<(), ConsumeError> {
        if self.options.reads_what_it_can {
            return self.assign_aside(starts).await;
        }
        let positions = self.locate(starts).await?;
        self.assign(positions);
        Ok(())
    }

    /// The current offsets for these places. A time after the last record means the end.
    ///
    /// # Errors
    /// An offset cannot be found.
    pub async fn locate(
        &self,
        places: &SortedMap<TopicPartition, OffsetSpec>,
    ) -> Result<SortedMap<TopicPartition, Offset>, ConsumeError> {
        if self.options.reads_what_it_can {
            for partition in places.keys() {
                // This only fills the cache. If it fails, the next step says so.
                _ = self.cluster.leader_at_once(partition).await;
            }
        }
        let mut positions = resolve(&self.cluster, places, self.options.isolation).await?;
        let late: SortedMap<_, _> =
            places.keys().filter(|p| !positions.contains_key(p)).map(|p| (p.clone(), OffsetSpec::Latest)).collect();
        if !late.is_empty() {
            positions.extend(resolve(&self.cluster, &late, self.options.isolation).await?);
        }
        Ok(positions)
    }

    /// Reads a partition from this offset on.
    pub fn seek(&mut self, partition: TopicPartition, offset: Offset) {
        self.positions.insert(partition, offset);
    }

    /// The offsets that were deleted before it read them, since the last call.
    pub fn take_missed(&mut self) -> Vec<(TopicPartition, Range<Offset>)> {
        std::mem::take(&mut self.missed)
    }

    /// The positions that it has moved back since the last call.
    pub fn take_rewound(&mut self) -> Vec<Rewound> {
        std::mem::take(&mut self.rewound)
    }

    /// Stops reading a partition.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.positions.remove(partition);
        self.epochs.remove(partition);
        self.aside.forget(partition);
        self.topic_ids.retain(&self.positions);
    }

    /// The partitions, with the offset of the next record for each.
    #[must_use]
    pub fn positions(&self) -> &SortedMap<TopicPartition, Offset> {
        &self.positions
    }

    /// Returns the next records of some partition, or none after `wait`. Dropping the future loses nothing.
    ///
    /// # Errors
    /// A position is not in the log, a batch cannot be read, a partition does not exist any more, a topic was created
    /// again, or the cluster was unavailable for longer than the settings allow.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<ConsumedRecord>, ConsumeError> {
        self.lease.shrink_to(0);
        let deadline = Instant::now() + wait;
        loop {
            // The caller may want to choose the position of a partition that is back.
            if self.take_up().await? {
                return Ok(Vec::new());
            }
            if let Err(error) = self.submit_fetches().await {
                self.again(error).await?;
                continue;
            }
            let deadline = self.aside.next_try().map_or(deadline, |next| next.min(deadline));
            let fetched = match timeout_at(deadline, self.fetches.join_next()).await {
                Err(_) => return Ok(Vec::new()),
                Ok(None) => {
                    // It reads no partition, so no records can arrive.
                    tokio::time::sleep_until(deadline).await;
                    return Ok(Vec::new());
                }
                Ok(Some(fetched)) => fetched.expect("a fetch neither panics nor is aborted"),
            };
            self.busy.remove(&fetched.leader);
            match self.take(fetched).await {
                Ok(records) if records.is_empty() => {}
                Ok(records) => return Ok(records),
                Err(error) => self.again(error).await?,
            }
        }
    }

    /// Fails if a leader denies a Fetch of the first partition. Listing offsets requires only DESCRIBE, so a reader
    /// that finds nothing to fetch would otherwise not notice that it lacks READ.
    ///
    /// # Errors
    /// The Fetch is denied, or the leader is unavailable.
    pub async fn check_authorized(&self) -> Result<(), ConsumeError> {
        let Some((partition, offset)) = self.positions.first_key_value() else { return Ok(()) };
        let asked = [(partition.clone(), self.cluster.topic_id(&partition.topic).await?, *offset)];
        let connection = self.cluster.connection(Node::Broker(self.cluster.leader(partition).await?)).await?;
        let version = connection.version::<FetchRequest<'_>>().map_err(ClusterError::from)?;
        let request = FetchRequest { max_wait_ms: 0, min_bytes: 0, max_bytes: 0, ..self.request(&asked, version) };
        let answer = connection.call(&request).await.map_err(ClusterError::from)?;
        let response = answer.read::<FetchRequest<'_>>().map_err(ClusterError::from)?;
        let code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        match response.responses.iter().flat_map(|topic| &topic.partitions).any(|data| data.error_code == code) {
            true => Err(ConsumeError::Partition { partition: partition.clone(), code }),
            false => Ok(()),
        }
    }

    /// Waits before the next attempt, or returns the error if there is no time left.
    async fn again(&mut self, error: ConsumeError) -> Result<(), ConsumeError> {
        if error.is_retriable() && self.retry.again().await { Ok(()) } else { Err(error) }
    }

    /// Sends a Fetch to every leader that does not have one.
    async fn submit_fetches(&mut self) -> Result<(), ConsumeError> {
        let mut by_leader: SortedMap<BrokerId, Vec<(TopicPartition, Uuid, Offset)>> = SortedMap::new();
        for (partition, &offset) in &self.positions {
            let leader = match self.options.reads_what_it_can {
                false => self.cluster.leader(partition).await,
                true if self.aside.has(partition) => continue,
                true => self.cluster.leader_at_once(partition).await,
            };
            self.topic_ids.check(&self.cluster, &partition.topic)?;
            let leader = match leader {
                Ok(leader) => leader,
                Err(error) => {
                    self.aside.put(partition, error.into(), &self.options)?;
                    continue;
                }
            };
            if !self.busy.contains(&leader) {
                let id = self.cluster.topic_id(&partition.topic).await?;
                by_leader.entry(leader).or_default().push((partition.clone(), id, offset));
            }
        }
        for (leader, mut asked) in by_leader {
            self.turns.sort(&mut asked, |(partition, ..)| partition);
            let submitted = match self.submit(leader, &asked).await {
                Ok(submitted) => submitted,
                Err(error) => {
                    self.set_aside(&asked, &error.into())?;
                    continue;
                }
            };
            let within = self.options.max_wait + self.cluster.options().connect.request_timeout;
            self.busy.insert(leader);
            self.fetches.spawn(async move { Fetched { leader, asked, answer: submitted.answer(within).await } });
        }
        Ok(())
    }

    async fn submit(
        &self,
        leader: BrokerId,
        asked: &[(TopicPartition, Uuid, Offset)],
    ) -> Result<Submitted, ClusterError> {
        let connection = self.cluster.connection(Node::Broker(leader)).await?;
        let version = connection.version::<FetchRequest<'_>>()?;
        Ok(connection.submit(&self.request(asked, version), version).await?)
    }

    fn request<'a>(&self, asked: &'a [(TopicPartition, Uuid, Offset)], version: i16) -> FetchRequest<'a> {
        let mut topics: Vec<FetchTopic<'a>> = Vec::new();
        for (partition, topic_id, fetch_offset) in asked {
            let fetch_partition = FetchPartition {
                partition: partition.partition,
                fetch_offset: *fetch_offset,
                last_fetched_epoch: match version {
                    epochs::FETCH_VERSION_MIN.. => self.with_epoch(partition, *fetch_offset).epoch,
                    _ => LeaderEpoch::NONE,
                },
                partition_max_bytes: self.options.partition_max_bytes,
                ..FetchPartition::default()
            };
            match topics.last_mut() {
                Some(topic) if topic.topic == partition.topic.as_str() => topic.partitions.push(fetch_partition),
                _ => topics.push(FetchTopic {
                    topic: (&partition.topic).into(),
                    topic_id: *topic_id,
                    partitions: vec![fetch_partition],
                }),
            }
        }
        FetchRequest {
            max_wait_ms: i32::try_from(self.options.max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.options.min_bytes,
            max_bytes: self.options.max_bytes,
            isolation_level: self.options.isolation.code(),
            session_epoch: NO_SESSION,
            topics,
            ..FetchRequest::default()
        }
    }

    /// Returns the records of a response, and advances the positions.
    async fn take(&mut self, fetched: Fetched) -> Result<Vec<ConsumedRecord>, ConsumeError> {
        let answer = match fetched.answer {
            Ok(answer) => answer,
            Err(CallError::Memory(error)) => {
                let (partition, _, offset) = fetched.asked[0].clone();
                return Err(ConsumeError::Memory { partition, offset, error });
            }
            Err(error) => {
                for (partition, ..) in &fetched.asked {
                    self.cluster.forget_topic(&partition.topic);
                }
                return self.set_aside(&fetched.asked, &ClusterError::from(error).into()).map(|()| Vec::new());
            }
        };
        let response = answer.read::<FetchRequest<'_>>().map_err(ClusterError::from)?;
        if response.error_code.is_error() {
            return Err(ConsumeError::Fetch { code: response.error_code });
        }
        let mut polled = Polled::new(self.options.poll_max_bytes);
        let mut trouble = None;
        for (partition, id, offset) in &fetched.asked {
            // The partition may have been assigned with another position in the meantime.
            if self.positions.get(partition) != Some(offset) || self.topic_ids.is_other(&partition.topic, *id) {
                continue;
            }
            // A response contains a topic as often as the request does: more than once, if partitions of other topics
            // come between its own.
            let of_topic = response.responses.iter().filter(|topic| {
                topic.topic == partition.topic.as_str() || (topic.topic.is_empty() && topic.topic_id == *id)
            });
            let found = of_topic.flat_map(|t| &t.partitions).find(|p| p.partition_index == partition.partition);
            let Some(data) = found else { continue };
            if data.error_code.is_error() {
                self.turns.end(partition);
            }
            match data.error_code {
                ErrorCode::NONE => {
                    self.aside.forget(partition);
                    if self.follow_divergence(partition, *offset, data) {
                        continue;
                    }
                    match polled.read(partition, fetched.leader, *offset, data) {
                        Ok(next) if next.offset != *offset => {
                            self.turns.end(partition);
                            self.positions.insert(partition.clone(), next.offset);
                            self.note_epoch(partition, next);
                        }
                        Ok(_) => {}
                        // The other partitions have passed their records.
                        Err(error) => trouble = Some(error),
                    }
                }
                // A leader also says this of an epoch that it does not know. The next fetch is without it.
                ErrorCode::OFFSET_OUT_OF_RANGE if self.epochs.remove(partition).is_some() => {}
                ErrorCode::OFFSET_OUT_OF_RANGE => match self.options.reset {
                    Some(reset) => self.reset(partition, *offset, reset).await?,
                    None => trouble = Some(self.out_of_range(partition, *offset).await?),
                },
                code => {
                    self.cluster.forget_topic(&partition.topic);
                    let error = ConsumeError::Partition { partition: partition.clone(), code };
                    trouble = self.aside.put(partition, error, &self.options).err().or(trouble);
                }
            }
        }
        let Polled { records, lease, .. } = polled;
        self.lease = lease;
        match trouble {
            // Return the records first. The error will occur again at the next poll.
            Some(error) if records.is_empty() => Err(error),
            Some(_) => Ok(records),
            None => {
                self.retry = Retry::within(self.options.retry_for);
                Ok(records)
            }
        }
    }

    /// Continues a partition whose position is not in the log.
    async fn reset(&mut self, partition: &TopicPartition, offset: Offset, to: OffsetSpec) -> Result<(), ConsumeError> {
        let at = |spec| SortedMap::from([(partition.clone(), spec)]);
        if self.options.reads_what_it_can
            && let Some(&first) = self.locate(&at(OffsetSpec::Earliest)).await?.get(partition)
            && offset < first
        {
            self.missed.push((partition.clone(), offset..first));
            self.positions.insert(partition.clone(), first);
            return Ok(());
        }
        self.positions.extend(resolve(&self.cluster, &at(to), self.options.isolation).await?);
        if self.options.reads_what_it_can
            && let Some(&new) = self.positions.get(partition).filter(|new| **new < offset)
        {
            self.rewound.push(Rewound { partition: partition.clone(), from: offset, to: new, is_exact: false });
        }
        Ok(())
    }

    async fn out_of_range(&self, partition: &TopicPartition, offset: Offset) -> Result<ConsumeError, ConsumeError> {
        let at = async |spec| {
            let starts = SortedMap::from([(partition.clone(), spec)]);
            let found = resolve(&self.cluster, &starts, self.options.isolation).await?;
            Ok::<_, ConsumeError>(found.get(partition).copied().unwrap_or(Offset::NONE))
        };
        let holds = at(OffsetSpec::Earliest).await?..at(OffsetSpec::Latest).await?;
        Ok(ConsumeError::OutOfRange { partition: partition.clone(), offset, holds })
    }
}

/// The offsets for these positions. A time after the last record has none.
async fn resolve(
    cluster: &Cluster,
    starts: &SortedMap<TopicPartition, OffsetSpec>,
    isolation: Isolation,
) -> Result<SortedMap<TopicPartition, Offset>, ConsumeError> {
    let mut positions = SortedMap::new();
    for (partition, listed) in list_offsets(cluster, starts, isolation).await? {
        match listed {
            Ok(listed) if listed.offset == Offset::NONE => {}
            Ok(listed) => {
                positions.insert(partition, listed.offset);
            }
            Err(code) => return Err(ConsumeError::Partition { partition, code }),
        }
    }
    Ok(positions)
}
