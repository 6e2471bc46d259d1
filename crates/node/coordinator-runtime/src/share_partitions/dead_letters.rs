//! Writes dead letters with `acks=all`, and then archives their records (KIP-1191).
//!
//! Unlike Apache Kafka, a writer never gives up on a usable topic. While it retries, the group's start offset stays
//! where it is. This has its own worker, because copying records reads from the disk.
//!
//! Source: Kafka `ShareGroupDLQStateManager`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::{
    Image,
    config::{Overrides, TopicConfig},
    dead_letters::{DeadLetterQueue, ENABLE},
    image::TopicImage,
};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    backoff::ExponentialBackoff,
    bugs,
    codec::Records,
    internal_topic::InternalTopic,
    messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    sorted::SortedMap,
    status::{DeadLetterFault, DeadLetterFaultKind},
    types::{Monotonic, Now, Timestamp},
};
use replication::share_partition::DeadLetter;
use server_common::{
    Destination, LogLimit, NoResponse, Notify, PendingResponse, Purpose, RawResponse, logging::truncate,
};

use super::{SharePartitionManager, persister::PersisterContext, share_partition::LeaderSharePartition};

mod batch;

const LOG_TARGET: &str = "milena_broker::shares::dead_letters";

const LETTERS_PER_REQUEST: usize = 512;
const TIMEOUT_MS: u64 = 15_000;
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(20, 1_000);

/// Leader changes cause shorter failures, which are not worth a warning.
const WARN_AFTER_MS: u64 = 30_000;

/// What this broker has done for one group since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterCounts {
    pub records: u64,
    pub requests: u64,
    pub failed_requests: u64,
}

/// The writers of all share partitions.
pub struct DeadLetters {
    writers: Mutex<Vec<Writer>>,
    counts: Mutex<SortedMap<Arc<str>, DeadLetterCounts>>,
    /// Why the writers of these groups have made no progress for a while.
    stalls: Mutex<SortedMap<Arc<str>, DeadLetterFaultKind>>,
    log_limit: LogLimit,
    /// Wakes the worker that calls [`SharePartitionManager::write_dead_letters`].
    pub notify: Arc<Notify>,
}

impl Default for DeadLetters {
    fn default() -> Self {
        let log_limit = LogLimit::per_minute(|group, count| {
            tracing::warn!(target: LOG_TARGET, group, count, "suppressed further messages about dead letters");
        });
        Self {
            writers: Mutex::default(),
            counts: Mutex::default(),
            stalls: Mutex::default(),
            log_limit,
            notify: Arc::default(),
        }
    }
}

impl std::fmt::Debug for DeadLetters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DeadLetters").field("writers", &self.writers.lock().len()).finish_non_exhaustive()
    }
}

impl DeadLetters {
    pub(super) fn start(&self, share: Arc<LeaderSharePartition>, now: Monotonic) {
        let (state, size) = (State::Due(now), Size::Letters(LETTERS_PER_REQUEST));
        self.writers.lock().push(Writer {
            share,
            state,
            size,
            has_timestamps: true,
            backoff: BACKOFF,
            progress_at: now,
            stall: None,
        });
        self.notify.notify_one();
    }

    /// The groups that wait for their dead letters on this broker.
    #[must_use]
    pub fn stalls(&self, image: &Image) -> Vec<DeadLetterFault> {
        let fault = |(group, kind): (&Arc<str>, &DeadLetterFaultKind)| {
            let topic = DeadLetterQueue::of(image, group)?.topic.to_owned();
            Some(DeadLetterFault { group: group.to_string(), topic, kind: kind.clone() })
        };
        self.stalls.lock().iter().filter_map(fault).collect()
    }

    /// By group.
    #[must_use]
    pub fn counts(&self) -> SortedMap<Arc<str>, DeadLetterCounts> {
        self.counts.lock().clone()
    }
}

impl SharePartitionManager {
    /// Continues all writers. Returns when to call it again, if nothing wakes the worker first.
    pub fn write_dead_letters(&self, reach: PersisterContext<'_>, now: Now) -> Option<Monotonic> {
        let waker = Waker::from(Arc::clone(&self.dead_letters.notify));
        let mut writers = std::mem::take(&mut *self.dead_letters.writers.lock());
        writers.retain_mut(|writer| writer.poll(self, reach, now, &waker).is_pending());
        let due = writers.iter().map(Writer::due).min();
        let stalls = writers.iter().filter_map(|it| Some((Arc::clone(&it.share.key.group), it.stall.clone()?)));
        *self.dead_letters.stalls.lock() = stalls.collect();
        self.dead_letters.writers.lock().extend(writers);
        self.dead_letters.log_limit.tick(now.mono);
        due
    }
}

/// Writes the dead letters of one share partition, one request at a time.
struct Writer {
    share: Arc<LeaderSharePartition>,
    state: State,
    size: Size,
    /// False once the topic has rejected this broker's time, which would otherwise block the group.
    has_timestamps: bool,
    backoff: ExponentialBackoff,
    progress_at: Monotonic,
    /// The last failure, once there has been no progress for [`WARN_AFTER_MS`].
    stall: Option<DeadLetterFaultKind>,
}

enum State {
    Due(Monotonic),
    Sent(Vec<DeadLetter>, PendingResponse),
}

/// What the next request carries. It shrinks after a rejection, to find the record that the topic does not accept.
#[derive(Clone, Copy)]
enum Size {
    Letters(usize),
    OneWithoutRecord,
}

enum Failure {
    /// Trying again cannot help, so the records are archived without dead letters.
    Permanent(String),
    Transient(DeadLetterFaultKind),
}

impl Failure {
    fn transient(reason: impl Into<String>) -> Self {
        Self::Transient(DeadLetterFaultKind::Stalled { reason: reason.into() })
    }
}

impl Writer {
    fn due(&self) -> Monotonic {
        match &self.state {
            State::Due(at) => *at,
            State::Sent(_, response) => response.deadline(),
        }
    }

    /// Ready once no record waits for a dead letter.
    fn poll(
        &mut self,
        shares: &SharePartitionManager,
        reach: PersisterContext<'_>,
        now: Now,
        waker: &Waker,
    ) -> Poll<()> {
        loop {
            if !self.share.is_led() {
                shares.forget(&self.share, ErrorCode::NOT_LEADER_OR_FOLLOWER);
                return Poll::Ready(());
            }
            let (letters, result) = match &mut self.state {
                State::Due(at) if *at > now.mono => return Poll::Pending,
                State::Due(_) => {
                    let count = if let Size::Letters(count) = self.size { count } else { 1 };
                    let mut letters = self.share.dead_letters(&shares.settings(&self.share.key.group).limits, count);
                    if letters.is_empty() {
                        return Poll::Ready(());
                    }
                    match self.send(shares, reach, &mut letters, now) {
                        Ok(_) if bugs::on("dead-letters-are-not-awaited") => (letters, Ok(())),
                        Ok(response) => {
                            self.state = State::Sent(letters, response);
                            continue;
                        }
                        Err(failure) => (letters, Err(failure)),
                    }
                }
                State::Sent(letters, response) => {
                    let response = std::task::ready!(response.poll(now.mono, waker));
                    let letters = std::mem::take(letters);
                    let result = self.take_response(shares, letters.len(), response);
                    (letters, result)
                }
            };
            self.finish_attempt(shares, &letters, result, now);
        }
    }

    /// Sends as many of the letters as fit in one batch, and removes the others.
    fn send(
        &self,
        shares: &SharePartitionManager,
        reach: PersisterContext<'_>,
        letters: &mut Vec<DeadLetter>,
        now: Now,
    ) -> Result<PendingResponse, Failure> {
        let image = shares.metadata_cache.image();
        let layers = shares.metadata_cache.config_layers(&image);
        let queue = DeadLetterQueue::of(&image, &self.share.key.group);
        let queue = queue.ok_or_else(|| Failure::Permanent("the group no longer has one".to_owned()))?;
        queue.check(&image, layers).map_err(|fault| Failure::Permanent(fault.to_string()))?;
        let topic = find_or_create(&image, queue.topic, reach, now)?;
        let index = self.share.key.partition % topic.partitions.len().max(1) as i32;
        let leader = topic.partitions.get(&index).and_then(|partition| partition.leader);
        let leader = leader.ok_or_else(|| Failure::transient(format!("its partition {index} has no leader")))?;

        let config = TopicConfig::new(layers, image.configs.topic(queue.topic).map_or(&Overrides::new(), |it| it));
        let bytes_max = config.max_message_bytes as usize;
        let copies = queue.copies_records && !matches!(self.size, Size::OneWithoutRecord);
        let timestamp = if self.has_timestamps { now.wall } else { Timestamp::NONE };
        let records =
            batch::build(&self.share, letters, copies, bytes_max, timestamp, now).map_err(Failure::transient)?;
        if records.len() > bytes_max {
            return Err(Failure::transient("its max.message.bytes is too small for any dead letter"));
        }
        let partition_data = vec![PartitionProduceData { index, records: Some(Records::Bytes(records.into())) }];
        let topic_data =
            vec![TopicProduceData { name: queue.topic.to_owned().into(), topic_id: topic.id, partition_data }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS as i32, topic_data };
        let destination = Destination::Broker { id: leader, purpose: Purpose::DeadLetters };
        Ok(reach.outbox.send(destination, request, now.mono.plus_ms(2 * TIMEOUT_MS)))
    }

    fn take_response(
        &mut self,
        shares: &SharePartitionManager,
        letters: usize,
        response: Result<RawResponse, NoResponse>,
    ) -> Result<(), Failure> {
        let code = response.and_then(|response| {
            let topics = response.read::<ProduceRequest<'_>>()?.responses;
            topics
                .iter()
                .flat_map(|it| &it.partition_responses)
                .map(|it| it.error_code)
                .next()
                .ok_or(NoResponse::Unreadable)
        });
        let mut counts = shares.dead_letters.counts.lock();
        let counts = counts.entry(Arc::clone(&self.share.key.group)).or_default();
        counts.requests += 1;
        if code == Ok(ErrorCode::NONE) {
            counts.records += letters as u64;
            return Ok(());
        }
        counts.failed_requests += 1;
        let code = code.map_err(|error| Failure::transient(error.to_string()))?;
        if code == ErrorCode::TOPIC_AUTHORIZATION_FAILED {
            return Err(Failure::Transient(DeadLetterFaultKind::Denied));
        }
        self.has_timestamps &= code != ErrorCode::INVALID_TIMESTAMP;
        let reason = format!("its leader returned {code}");
        if [ErrorCode::INVALID_RECORD, ErrorCode::MESSAGE_TOO_LARGE, ErrorCode::RECORD_LIST_TOO_LARGE].contains(&code) {
            self.size = match self.size {
                Size::OneWithoutRecord => return Err(Failure::Permanent(reason)),
                Size::Letters(_) if letters > 1 => Size::Letters(1),
                Size::Letters(_) => Size::OneWithoutRecord,
            };
        }
        Err(Failure::transient(reason))
    }

    fn finish_attempt(
        &mut self,
        shares: &SharePartitionManager,
        letters: &[DeadLetter],
        result: Result<(), Failure>,
        now: Now,
    ) {
        let (group, source) = (truncate(&self.share.key.group), &self.share.partition);
        let may_log = || shares.dead_letters.log_limit.allows(&group, now.mono);
        match &result {
            Ok(()) if matches!(self.size, Size::OneWithoutRecord) && may_log() => tracing::warn!(
                target: LOG_TARGET, group, ?source, offset = %letters[0].offset,
                "wrote a dead letter without its record, which the dead-letter topic rejected"
            ),
            Ok(()) => protocol::mark!("share.writes-dead-letters"),
            Err(Failure::Permanent(reason)) if may_log() => tracing::error!(
                target: LOG_TARGET, group, ?source, first_offset = %letters[0].offset, records = letters.len(), reason,
                "dropping records, because the dead-letter topic cannot take them"
            ),
            Err(Failure::Permanent(_)) => {}
            Err(Failure::Transient(fault)) => {
                self.stall = (now.mono >= self.progress_at.plus_ms(WARN_AFTER_MS)).then(|| fault.clone());
                if self.stall.is_some() && may_log() {
                    let reason = fault.to_string();
                    tracing::warn!(target: LOG_TARGET, group, ?source, reason, "cannot write to the dead-letter topic; retrying");
                }
                self.state = State::Due(now.mono.plus_ms(self.backoff.next_ms()));
                return;
            }
        }
        self.share.archive_dead_letters(letters, result.is_ok());
        shares.go_on(&self.share, now);
        let count = if let Size::Letters(count) = self.size { LETTERS_PER_REQUEST.min(2 * count) } else { 1 };
        (self.state, self.size) = (State::Due(now.mono), Size::Letters(count));
        (self.backoff, self.progress_at, self.stall) = (BACKOFF, now.mono, None);
    }
}

fn find_or_create<'a>(
    image: &'a Image,
    name: &str,
    reach: PersisterContext<'_>,
    now: Now,
) -> Result<&'a TopicImage, Failure> {
    if let Some(topic) = image.topics.by_name(name) {
        return Ok(topic);
    }
    let configs = [(ENABLE, "true"), ("message.timestamp.type", "CreateTime")].map(|(key, it)| (key.into(), it.into()));
    let topic = InternalTopic { name: name.into(), partitions: -1, replication_factor: -1, configs: configs.into() };
    reach.new_topics.request_internal_topic(&topic, TIMEOUT_MS, now.mono);
    let failure = reach.new_topics.failures().text(&[topic.name]).unwrap_or_default();
    Err(Failure::transient(format!("it has not been created yet{failure}")))
}
