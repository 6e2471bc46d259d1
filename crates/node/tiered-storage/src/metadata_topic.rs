//! Reads and writes `__remote_log_metadata`, the topic that says which copies exist.
//!
//! Every broker reads the whole topic when it starts, and then follows it, by Fetch requests to the leaders of its
//! partitions, even if that is this node. A record counts once it has been read back: then it is committed, and this
//! node acts on the same state as all others.
//!
//! Source: Kafka `TopicBasedRemoteLogMetadataManager`, `ConsumerTask`.

use std::{sync::Arc, task::Poll, task::Waker};

use metadata::{Image, topic_name::REMOTE_LOG_METADATA};
use protocol::{
    ErrorCode, bugs,
    codec::Records,
    internal_topic::InternalTopic,
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression, RecordBatch, next_batch},
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset, Timestamp, Uuid},
};
use replica_manager::ReplicaManager;
use replication::remote_log::{Copies, PartitionKey, Record, metadata_partition};
use server_common::{
    Destination, NoResponse, Outbox, PendingResponse, PendingResult, Promise, Purpose, RawResponse, Step, promise,
};

use super::{RemoteLogManager, RemoteLogMetadataCache, activity::Cause};

const LOG_TARGET: &str = "milena_broker::replicas::remote::metadata";

/// How long a fetch may wait for new records.
const WAIT_MS: u64 = 5_000;
/// How long a request may take beside that.
const RESPONSE_TIMEOUT_MS: u64 = 15_000;
/// The pause after a failed request.
const RETRY_MS: u64 = 200;
/// The node reports a failure after this time without success.
const FAILURE_TIMEOUT_MS: u64 = 60_000;
/// The most bytes in one response. The allocator keeps the memory of a larger one.
const BYTES_MAX: i32 = 256 << 10;
/// The most that a batch may decompress to.
const DECOMPRESSED_MAX: usize = 64 << 20;

/// How far a partition of the topic has been read.
#[derive(Clone, Copy, Default)]
struct Part {
    next: Offset,
    leader: Option<BrokerId>,
    /// Where it ended when we first asked `leader`. Only a leader that knows what is committed says so: the high
    /// watermark in a response to Fetch may still be lower.
    end: Option<Offset>,
    /// Whether `next` is out of range, for example because the topic was shortened.
    is_cut: bool,
    /// When the last fetch response arrived. The first one must not wait for new records.
    heard_at: Option<Monotonic>,
    /// Whether a fetch is in progress.
    is_asked: bool,
}

/// How far a [`Write`] is.
enum WriteState {
    /// Send it at this time, for the first time or again.
    Due(Monotonic),
    Asked(PendingResponse),
    /// It is at this offset, and has to be read back.
    Written(Offset),
}

/// A record that is being written.
struct Write {
    partition: i32,
    value: Vec<u8>,
    state: WriteState,
    since: Monotonic,
    /// Why it was not written the last time.
    refusal: Option<String>,
    /// Whether the leader has refused its timestamp, because one of the two clocks is wrong.
    is_time_refused: bool,
    promise: Promise<()>,
}

/// The state of the worker.
#[derive(Default)]
pub(crate) struct Progress {
    topic_id: Uuid,
    /// When this node first saw the topic.
    began_at: Monotonic,
    parts: Vec<Part>,
    fetches: Vec<(Vec<i32>, PendingResponse)>,
    /// Requests for the ends of partitions, or for their starts.
    ends: Vec<(Vec<i32>, PendingResponse)>,
    writes: Vec<Write>,
    retry_at: Option<Monotonic>,
}

impl RemoteLogManager {
    /// Writes a record about a partition's copies. The result is ready once it is committed and has been read back.
    pub(crate) fn write(&self, key: PartitionKey, topic: &str, record: &Record, now: Now) -> PendingResult<()> {
        let (promise, pending) = promise();
        let mut progress = self.progress.lock();
        let partition = metadata_partition(key, i32::try_from(progress.parts.len()).unwrap_or(i32::MAX));
        let value = record.encode(topic, key, self.broker);
        progress.writes.push(Write {
            partition,
            value,
            state: WriteState::Due(now.mono),
            since: now.mono,
            refusal: None,
            is_time_refused: false,
            promise,
        });
        drop(progress);
        self.metadata.notify_one();
        pending
    }

    /// Whether any topic is tiered, so that the remote log metadata must stay.
    #[must_use]
    pub fn is_needed(&self, image: &Image) -> bool {
        image.configs.tiered_topics().any(|name| image.topics.id(name).is_some())
    }

    /// The topic, if it has to be created because another one is tiered.
    #[must_use]
    pub fn missing_topic(&self, image: &Image) -> Option<InternalTopic> {
        if self.store.is_none() || image.topics.by_name(REMOTE_LOG_METADATA).is_some() || !self.is_needed(image) {
            return None;
        }
        // Not only those that are up: nothing else says which copies exist.
        let replicas = i16::try_from(image.cluster.brokers.len()).unwrap_or(i16::MAX).clamp(1, self.metadata_replicas);
        // The last one makes brokers of Apache Kafka sync each record, as ours do anyway.
        let configs =
            [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1"), ("flush.messages", "1")];
        let min_isr = ("min.insync.replicas", if replicas > 1 { "2" } else { "1" });
        Some(InternalTopic {
            name: REMOTE_LOG_METADATA.into(),
            partitions: self.metadata_partitions.into(),
            replication_factor: replicas,
            configs: configs.into_iter().chain([min_isr]).map(|(name, value)| (name.into(), value.into())).collect(),
        })
    }

    /// Continues to read and write the topic.
    pub fn follow(&self, replicas: &ReplicaManager, outbox: &Outbox, now: Now) -> Step {
        if self.store.is_none() {
            return Step::Idle;
        }
        let image = replicas.metadata_cache.image();
        let topic = image.topics.by_name(REMOTE_LOG_METADATA);
        let (topic_id, count) = topic.map_or((Uuid::ZERO, 0), |topic| (topic.id, topic.partitions.len()));
        let mut progress = self.progress.lock();
        if progress.topic_id != topic_id {
            let parts = vec![Part::default(); count];
            *progress = Progress { topic_id, began_at: now.mono, parts, ..Progress::default() };
            self.activity.clear_failure(Cause::Metadata);
            // Copies that only a deleted metadata topic names must not count: a restart would forget them.
            let mut cache = self.segment_metadata.lock();
            (cache.copies, cache.loaded) = (SortedMap::new(), vec![false; count]);
        }
        let Some(topic) = topic else { return Step::SleepUntil(now.mono.plus_ms(1000)) };
        let waker = Waker::from(Arc::clone(&self.metadata));
        let mut changed = Vec::new();
        let leader = |partition: i32| topic.partitions.get(&partition).and_then(|partition| partition.leader);
        let has_changes = progress.hear(self, &mut changed, now, &waker);
        progress.note_leaders(&leader);
        progress.ask(&leader, outbox, now, &waker);
        progress.write(&leader, outbox, now, &waker);
        // The response to the write may come after the record itself.
        progress.keep_promises();
        match progress.trouble(now.mono) {
            Some(reason) => self.activity.record_failure(Cause::Metadata, reason),
            None => self.activity.clear_failure(Cause::Metadata),
        }
        let due = progress.due(now.mono);
        drop(progress);
        for key in changed {
            if let Some(partition) = replicas.open_partition(key) {
                self.show_copied(&partition);
                self.inspect(key);
                if self.segment_metadata.lock().copies.get(&key).is_some_and(Copies::has_corrupt) {
                    self.copy_soon(key);
                }
                partition.wake_readers();
            }
        }
        // Others may wait for what was read.
        if has_changes { Step::Again } else { Step::SleepUntil(due) }
    }

    /// Whether this node leads the partition of the metadata topic that is about `key`.
    pub(crate) fn leads_metadata_of(
        &self,
        replicas: &ReplicaManager,
        cache: &RemoteLogMetadataCache,
        key: PartitionKey,
    ) -> bool {
        let count = i32::try_from(cache.loaded.len()).unwrap_or(i32::MAX);
        let image = replicas.metadata_cache.image();
        let topic = image.topics.by_name(REMOTE_LOG_METADATA);
        let partition = topic.and_then(|topic| topic.partitions.get(&metadata_partition(key, count)));
        partition.is_some_and(|partition| partition.leader == Some(replicas.metadata_cache.broker_id()))
    }

    /// Deletes the records of the metadata topic that are only about copies that are gone, where this node leads it.
    /// See [`Copies::listed_from`](replication::remote_log::Copies::listed_from) for `settled`.
    pub(crate) fn trim(&self, replicas: &ReplicaManager, settled: Timestamp) {
        let (topic_id, mut needed) = {
            let progress = self.progress.lock();
            (progress.topic_id, progress.parts.iter().map(|part| part.next).collect::<Vec<_>>())
        };
        {
            let cache = self.segment_metadata.lock();
            let count = i32::try_from(needed.len()).unwrap_or(i32::MAX);
            for (key, copies) in &cache.copies {
                if let Some(needed) = needed.get_mut(metadata_partition(*key, count) as usize) {
                    *needed = copies.listed_from(settled).map_or(*needed, |listed| listed.min(*needed));
                }
            }
            for (needed, is_loaded) in needed.iter_mut().zip(&cache.loaded) {
                if !is_loaded {
                    *needed = Offset::ZERO;
                }
            }
        }
        for (index, needed) in (0..).zip(needed) {
            let Some(partition) = replicas.open_partition((topic_id, index)).filter(|partition| partition.is_leader())
            else {
                continue;
            };
            if needed > partition.log_start()
                && let Ok(deleted) = partition.delete_records(needed)
                && let Some(dir) = deleted.dir
            {
                tracing::debug!(target: LOG_TARGET, ?partition, from = %needed, "trimmed the remote log metadata");
                drop(replicas.log_starts.save(&dir));
            }
        }
    }

    /// Tells the partitions of this node how far their copies reach, once one of the topic's partitions is loaded.
    fn loaded(&self, partition: i32, changed: &mut Vec<PartitionKey>) {
        let mut cache = self.segment_metadata.lock();
        let count = i32::try_from(cache.loaded.len()).unwrap_or(i32::MAX);
        if !std::mem::replace(&mut cache.loaded[partition as usize], true) {
            changed.extend(cache.copies.keys().filter(|key| metadata_partition(**key, count) == partition));
        }
    }
}

impl Progress {
    /// Whether all partitions of the topic have been read to their ends, and their leaders still respond.
    pub(crate) fn is_up_to_date(&self, now: Monotonic) -> bool {
        let is_read = |part: &Part| {
            part.end.is_some_and(|end| part.next >= end)
                && part.heard_at.is_some_and(|at| now < at.plus_ms(2 * WAIT_MS))
        };
        !self.parts.is_empty() && self.parts.iter().all(is_read)
    }

    /// Whether the topic has never had a record.
    pub(crate) fn is_untouched(&self, now: Monotonic) -> bool {
        self.is_up_to_date(now) && self.parts.iter().all(|part| part.next == Offset::ZERO)
    }

    /// Takes the responses to fetches, and applies the records in them. Returns whether there were any.
    fn hear(&mut self, remote: &RemoteLogManager, changed: &mut Vec<PartitionKey>, now: Now, waker: &Waker) -> bool {
        let mut completed = Vec::new();
        self.fetches.retain_mut(|(partitions, asked)| match asked.poll(now.mono, waker) {
            Poll::Pending => true,
            Poll::Ready(response) => {
                completed.push((std::mem::take(partitions), response));
                false
            }
        });
        let mut ends = Vec::new();
        self.ends.retain_mut(|(partitions, asked)| match asked.poll(now.mono, waker) {
            Poll::Pending => true,
            Poll::Ready(response) => {
                ends.push((std::mem::take(partitions), response));
                false
            }
        });
        let has_changes = !completed.is_empty() || !ends.is_empty();
        for (partitions, response) in ends {
            partitions.iter().for_each(|partition| self.parts[*partition as usize].is_asked = false);
            if self.take_ends(&response).is_err() {
                self.retry_at = Some(now.mono.plus_ms(RETRY_MS));
            }
        }
        for (partitions, response) in completed {
            partitions.iter().for_each(|partition| self.parts[*partition as usize].is_asked = false);
            if self.take(remote, &response, changed, now.mono).is_err() {
                self.retry_at = Some(now.mono.plus_ms(RETRY_MS));
            }
        }
        has_changes
    }

    /// Completes the writes whose records have been written and read back.
    fn keep_promises(&mut self) {
        let parts = &self.parts;
        let is_read = |write: &mut Write| match write.state {
            WriteState::Written(offset) => offset < parts[write.partition as usize].next,
            _ => false,
        };
        self.writes.extract_if(.., is_read).for_each(|write| write.promise.complete(()));
    }

    fn take_ends(&mut self, raw: &Result<RawResponse, NoResponse>) -> Result<(), NoResponse> {
        let response = raw.as_ref().map_err(|error| *error)?.read::<ListOffsetsRequest<'_>>()?;
        let mut outcome = Ok(());
        for data in response.topics.iter().flat_map(|topic| &topic.partitions) {
            match self.parts.get_mut(usize::try_from(data.partition_index).unwrap_or(usize::MAX)) {
                Some(part) if data.error_code.is_none() && part.is_cut => {
                    // Reading a record again changes nothing.
                    (part.next, part.is_cut) = (data.offset, false);
                }
                Some(part) if data.error_code.is_none() => part.end = Some(data.offset),
                _ => outcome = Err(NoResponse::Unreadable),
            }
        }
        outcome
    }

    fn take(
        &mut self,
        remote: &RemoteLogManager,
        raw: &Result<RawResponse, NoResponse>,
        changed: &mut Vec<PartitionKey>,
        now: Monotonic,
    ) -> Result<(), NoResponse> {
        let response = raw.as_ref().map_err(|error| *error)?.read::<FetchRequest<'_>>()?;
        let mut outcome = if response.error_code.is_none() { Ok(()) } else { Err(NoResponse::Unreadable) };
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let Some(part) = self.parts.get_mut(usize::try_from(data.partition_index).unwrap_or(usize::MAX)) else {
                continue;
            };
            if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
                part.is_cut = true;
                continue;
            }
            if !data.error_code.is_none() {
                outcome = Err(NoResponse::Unreadable);
                continue;
            }
            let mut is_intact = true;
            let mut rest = data.records.as_ref().map_or(&[][..], Records::as_bytes);
            while let Ok(Some((batch, behind))) = next_batch(rest) {
                if !batch.crc_is_valid() {
                    // Only a leader that does not verify what it sends gets here. Skipping would lose segments.
                    (outcome, is_intact) = (Err(NoResponse::Unreadable), false);
                    break;
                }
                rest = behind;
                if batch.next_offset() > part.next {
                    apply(remote, &batch, part.next, changed);
                    part.next = batch.next_offset();
                }
            }
            if is_intact {
                part.heard_at = Some(now);
            }
            if part.end.is_some_and(|end| part.next >= end) {
                remote.loaded(data.partition_index, changed);
            }
        }
        outcome
    }

    /// Forgets the ends that earlier leaders have reported, because they may have been replaced long before.
    fn note_leaders(&mut self, leader: &dyn Fn(i32) -> Option<BrokerId>) {
        for index in 0..self.parts.len() as i32 {
            let part = &mut self.parts[index as usize];
            if std::mem::replace(&mut part.leader, leader(index)) != part.leader {
                part.end = None;
                for (partitions, _) in self.ends.extract_if(.., |(partitions, _)| partitions.contains(&index)) {
                    partitions.iter().for_each(|index| self.parts[*index as usize].is_asked = false);
                }
            }
        }
    }

    /// Asks the leaders of the topic's partitions for more.
    fn ask(&mut self, leader: &dyn Fn(i32) -> Option<BrokerId>, outbox: &Outbox, now: Now, waker: &Waker) {
        if self.retry_at.is_some_and(|at| now.mono < at) {
            return;
        }
        self.retry_at = None;
        // For each leader, the partitions whose starts or ends are needed first, and the others.
        let mut asked = SortedMap::<BrokerId, [Vec<i32>; 3]>::new();
        for (index, part) in (0..).zip(&self.parts).filter(|(_, part)| !part.is_asked) {
            let needs = if part.is_cut { 0 } else { 1 + usize::from(part.end.is_some()) };
            match leader(index) {
                Some(leader) => asked.entry(leader).or_default()[needs].push(index),
                None => self.retry_at = Some(now.mono.plus_ms(RETRY_MS)),
            }
        }
        for (leader, [startless, endless, partitions]) in asked {
            for (partitions, timestamp) in [(startless, Timestamp(-2)), (endless, Timestamp(-1))] {
                if !partitions.is_empty() {
                    let asked = ask_for_offsets(leader, &partitions, timestamp, outbox, now);
                    asked.register_waker(waker);
                    partitions.iter().for_each(|index| self.parts[*index as usize].is_asked = true);
                    self.ends.push((partitions, asked));
                }
            }
            if partitions.is_empty() {
                continue;
            }
            let wanted = |index: &i32| FetchPartition {
                partition: *index,
                fetch_offset: self.parts[*index as usize].next,
                partition_max_bytes: BYTES_MAX,
                ..FetchPartition::default()
            };
            let topics = vec![FetchTopic {
                topic: REMOTE_LOG_METADATA.into(),
                topic_id: self.topic_id,
                partitions: partitions.iter().map(wanted).collect(),
            }];
            let is_known = partitions.iter().all(|index| self.parts[*index as usize].heard_at.is_some());
            let request = FetchRequest {
                max_wait_ms: if is_known { WAIT_MS as i32 } else { 0 },
                min_bytes: 1,
                max_bytes: BYTES_MAX,
                session_epoch: -1,
                topics,
                ..FetchRequest::default()
            };
            let destination = Destination::Broker { id: leader, purpose: Purpose::RemoteLogMetadata { writes: false } };
            let asked = outbox.send(destination, request, now.mono.plus_ms(WAIT_MS + RESPONSE_TIMEOUT_MS));
            asked.register_waker(waker);
            partitions.iter().for_each(|index| self.parts[*index as usize].is_asked = true);
            self.fetches.push((partitions, asked));
        }
    }

    /// Writes records, again if necessary. A record that is there twice does no harm.
    fn write(&mut self, leader: &dyn Fn(i32) -> Option<BrokerId>, outbox: &Outbox, now: Now, waker: &Waker) {
        for write in &mut self.writes {
            if let WriteState::Asked(asked) = &mut write.state {
                let Poll::Ready(response) = asked.poll(now.mono, waker) else { continue };
                let result = response.map_err(|error| error.to_string()).and_then(|response| written_at(&response));
                write.is_time_refused |= result == Ok(Err(ErrorCode::INVALID_TIMESTAMP));
                write.state = match result.and_then(|written| written.map_err(|code| code.message().to_owned())) {
                    Ok(offset) => WriteState::Written(offset),
                    Err(error) => {
                        tracing::debug!(target: LOG_TARGET, %error, "cannot write remote segment metadata yet");
                        write.refusal = Some(error);
                        WriteState::Due(now.mono.plus_ms(RETRY_MS))
                    }
                };
            }
            let WriteState::Due(at) = write.state else { continue };
            if at > now.mono {
                continue;
            }
            let Some(leader) = leader(write.partition) else {
                write.refusal = Some("the partition has no leader".to_owned());
                write.state = WriteState::Due(now.mono.plus_ms(RETRY_MS));
                continue;
            };
            // Without a producer id: see `Record::written_by`.
            let mut batch = BatchBuilder::new(Compression::NONE);
            // The value has a time of its own. This one is for Apache Kafka, which deletes segments by it.
            let has_no_time = write.is_time_refused && !bugs::on("clocks-stop-copies");
            let timestamp = if has_no_time { Timestamp::NONE } else { now.wall };
            batch.append(timestamp, None, Some(&write.value), &[]);
            let partition_data = vec![PartitionProduceData {
                index: write.partition,
                records: Some(Records::Bytes(batch.build().into())),
            }];
            let topic_data =
                vec![TopicProduceData { name: REMOTE_LOG_METADATA.into(), topic_id: self.topic_id, partition_data }];
            let request =
                ProduceRequest { transactional_id: None, acks: -1, timeout_ms: RESPONSE_TIMEOUT_MS as i32, topic_data };
            let destination = Destination::Broker { id: leader, purpose: Purpose::RemoteLogMetadata { writes: true } };
            let asked = outbox.send(destination, request, now.mono.plus_ms(2 * RESPONSE_TIMEOUT_MS));
            asked.register_waker(waker);
            write.state = WriteState::Asked(asked);
        }
    }

    /// Why the topic has been of no use for a while.
    fn trouble(&self, now: Monotonic) -> Option<String> {
        let is_long = |since: Monotonic| since.plus_ms(FAILURE_TIMEOUT_MS) <= now;
        if let Some(write) = self.writes.iter().find(|write| is_long(write.since))
            && let (Some(refusal), WriteState::Due(_) | WriteState::Asked(_)) = (&write.refusal, &write.state)
        {
            return Some(format!("{REMOTE_LOG_METADATA}-{} cannot be written: {refusal}", write.partition));
        }
        let silent = self.parts.iter().position(|part| is_long(part.heard_at.unwrap_or(self.began_at)))?;
        Some(format!("{REMOTE_LOG_METADATA}-{silent} cannot be read"))
    }

    fn due(&self, now: Monotonic) -> Monotonic {
        let fetches = self.fetches.iter().chain(&self.ends).map(|(_, asked)| asked.deadline());
        let writes = self.writes.iter().filter_map(|write| match &write.state {
            WriteState::Due(at) => Some(*at),
            WriteState::Asked(asked) => Some(asked.deadline()),
            WriteState::Written(_) => None,
        });
        // The metadata may name other leaders by then.
        fetches.chain(writes).chain(self.retry_at).min().unwrap_or(now.plus_ms(1000))
    }
}

/// Asks where some partitions of the topic begin or end.
fn ask_for_offsets(
    leader: BrokerId,
    partitions: &[i32],
    timestamp: Timestamp,
    outbox: &Outbox,
    now: Now,
) -> PendingResponse {
    let partition = |index: &i32| ListOffsetsPartition {
        partition_index: *index,
        current_leader_epoch: LeaderEpoch::NONE,
        timestamp,
        ..Default::default()
    };
    let partitions = partitions.iter().map(partition).collect();
    let topics = vec![ListOffsetsTopic { name: REMOTE_LOG_METADATA.into(), partitions }];
    let request = ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..ListOffsetsRequest::default() };
    let destination = Destination::Broker { id: leader, purpose: Purpose::RemoteLogMetadata { writes: false } };
    outbox.send(destination, request, now.mono.plus_ms(RESPONSE_TIMEOUT_MS))
}

/// The offset of a record that was written.
fn written_at(raw: &RawResponse) -> Result<Result<Offset, ErrorCode>, String> {
    let response = raw.read::<ProduceRequest<'_>>().map_err(|error| error.to_string())?;
    match response.responses.first().and_then(|topic| topic.partition_responses.first()) {
        Some(result) if result.error_code == ErrorCode::NONE => Ok(Ok(result.base_offset)),
        Some(result) => Ok(Err(result.error_code)),
        None => Err(NoResponse::Unreadable.to_string()),
    }
}

/// Applies the records of a batch from `from` on.
fn apply(remote: &RemoteLogManager, batch: &RecordBatch<'_>, from: Offset, changed: &mut Vec<PartitionKey>) {
    let Ok(body) = batch.decompress(DECOMPRESSED_MAX) else {
        tracing::warn!(
            target: LOG_TARGET, offset = %batch.base_offset,
            "skipped remote log metadata records that cannot be decompressed"
        );
        return;
    };
    for record in batch.records(&body).map_while(Result::ok).filter(|record| record.offset >= from) {
        let Some((key, topic, change)) = record.value.and_then(Record::decode) else {
            tracing::warn!(
                target: LOG_TARGET, offset = %record.offset,
                "skipped an unknown remote log metadata record"
            );
            continue;
        };
        if remote.replay(key, &topic, change.written_by(batch.producer_id), record.offset) && !changed.contains(&key) {
            changed.push(key);
        }
    }
}
