//! A producer that behaves like the Java client.
//!
//! *Idempotent*: uses acks=all and up to five requests in flight. It repeats each batch with the same sequence numbers
//! until it is acknowledged, across lost connections and restarts, and before any later batch of the same partition.
//! *Careless*: uses acks=1 or acks=all, and forgets a batch whose fate is unknown.
//!
//! Each batch goes to the partition's leader, as far as the producer knows it.
//!
//! OUT_OF_ORDER_SEQUENCE_NUMBER for the oldest unacknowledged batch means that earlier records are lost. That is
//! allowed only after a power cut, in a `process-crash` topic. The producer then starts over in this partition with a
//! new producer id.
//!
//! Source: Kafka `Sender`, `RecordAccumulator.shouldStopDrainBatchesForPartition`, `TransactionManager.canRetry`.

use std::{borrow::Cow, collections::VecDeque};

use fastrand::Rng;
use protocol::{
    ErrorCode, api,
    codec::Records,
    messages::{
        init_producer_id::InitProducerIdRequest,
        produce::{PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression, CompressionType},
    types::{BrokerId, ProducerEpoch, ProducerId, Str, Uuid},
};

use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::{History, value_bytes, value_id},
    random::pick,
};

/// A leader recognizes so many of the last batches of a producer.
const BATCHES_RECOGNIZED: usize = 5;

/// The Java client's default.
const REQUESTS_UNDER_WAY_MAX: usize = 5;

/// Long enough to run out only if something is stuck.
const TIMEOUT_MS: i32 = 60_000;

/// Consecutive records of a lane, sent in one batch.
#[derive(Clone, Copy, Debug)]
struct Batch {
    first: u32,
    count: u32,
    sequence: i32,
    was_sent: bool,
    /// The partition's losses when the batch was last sent.
    losses: u32,
}

/// The producer's state for one partition.
#[derive(Debug)]
struct Target {
    lane: usize,
    topic: usize,
    partition: usize,
    id: Option<(ProducerId, ProducerEpoch)>,
    next_sequence: i32,
    /// The sequence numbers of the last batches that were sent: those that a leader recognizes if they come again.
    recent: VecDeque<i32>,
    /// Batches to send, in this order. Those that were sent before come first.
    queue: VecDeque<Batch>,
    /// The sequence numbers of the batches in flight.
    under_way: Vec<i32>,
    /// The partition's losses when the producer id was last known to be valid.
    losses: u32,
    /// Whether the partition's leader knows the producer id, and so the next sequence number. Until then, a leader in a
    /// cluster could refuse the first batch and accept the second.
    is_known: bool,
    /// Whether the leader has refused a batch. Nothing more is sent until the client has new metadata.
    is_refused: bool,
    compression: Compression,
}

/// What the producer keeps of a request.
#[derive(Debug)]
enum Kept {
    Id { target: usize },
    Batches(Vec<(usize, Batch)>),
}

/// A producer.
#[derive(Debug)]
pub(crate) struct Producer {
    links: Links<Kept>,
    is_idempotent: bool,
    acks: i16,
    version: i16,
    id_version: i16,
    targets: Vec<Target>,
    /// The longest wait between new batches.
    pace_us: u64,
    asking_for_id: bool,
    /// Whether the last request for a producer id was refused. The producer asks again once it has new metadata.
    was_refused_id: bool,
}

impl Producer {
    /// Writes to all partitions of `topics`.
    #[must_use]
    pub(crate) fn new(
        name: String,
        is_idempotent: bool,
        topics: &[usize],
        pace_us: u64,
        history: &mut History,
        rng: &mut Rng,
    ) -> Self {
        let mut targets = Vec::new();
        for &topic in topics {
            for partition in 0..history.topics[topic].partitions.len() {
                let codecs = [
                    CompressionType::None,
                    CompressionType::None,
                    CompressionType::Gzip,
                    CompressionType::Snappy,
                    CompressionType::Lz4,
                    CompressionType::Zstd,
                ];
                // The ledger reads only uncompressed batches.
                let is_in_ledger = history.ledger.logs.iter().any(|log| log.topic == topic);
                targets.push(Target {
                    lane: history.add_lane(topic, partition, is_idempotent),
                    topic,
                    partition,
                    id: None,
                    next_sequence: 0,
                    recent: VecDeque::new(),
                    queue: VecDeque::new(),
                    under_way: Vec::new(),
                    losses: 0,
                    is_known: true,
                    is_refused: false,
                    compression: if is_in_ledger { Compression::NONE } else { Compression::of(pick(rng, &codecs)) },
                });
            }
        }
        Self {
            links: Links::new(name),
            is_idempotent,
            acks: if is_idempotent || rng.bool() { -1 } else { 1 },
            version: pick(rng, &[7, 9, 12, 13]),
            id_version: pick(rng, &[0, 2, 3, 5]),
            targets,
            pace_us,
            asking_for_id: false,
            was_refused_id: false,
        }
    }

    /// Sends everything that may be sent now.
    fn go_on(&mut self, cx: &mut Cx<'_>) {
        if self.is_idempotent {
            self.ask_for_id(cx);
        }
        let mut leaders = Vec::new();
        for target in self.targets.iter().filter(|target| target.may_send(self.is_idempotent)) {
            let leader = self.links.leader(cx, target.topic, target.partition);
            leaders.extend(leader.filter(|leader| !leaders.contains(leader)));
        }
        for leader in leaders.into_iter().filter(|leader| self.links.reach(cx, *leader)).collect::<Vec<_>>() {
            while self.links.under_way_to(leader) < REQUESTS_UNDER_WAY_MAX && self.send_one(leader, cx) {}
        }
    }

    fn make_batches(&mut self, cx: &mut Cx<'_>) {
        if cx.is_ending {
            return;
        }
        for target in &mut self.targets {
            // Bursts put several requests in flight.
            for _ in 0..pick(cx.rng, &[0, 0, 0, 1, 1, 1, 1, 5]).min(8usize.saturating_sub(target.queue.len())) {
                let count = cx.rng.u32(1..=4);
                let first = cx.history.sending(target.lane, count);
                target.queue.push_back(Batch { first, count, sequence: -1, was_sent: false, losses: 0 });
            }
        }
    }

    fn ask_for_id(&mut self, cx: &mut Cx<'_>) {
        let wants_id = |target: &Target| target.id.is_none() && target.under_way.is_empty();
        if self.asking_for_id || self.was_refused_id {
            return;
        }
        let Some(target) = self.targets.iter().position(wants_id) else { return };
        let Some(node) = self.links.anybody(cx) else { return };
        let request =
            InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 60_000, ..Default::default() };
        self.links.send(cx, node, &request, self.id_version, Kept::Id { target });
        self.asking_for_id = true;
    }

    /// Sends one request to a node. Returns `false` if there is nothing to send.
    fn send_one(&mut self, to: BrokerId, cx: &mut Cx<'_>) -> bool {
        let mut batches = Vec::new();
        let mut data = Vec::<TopicProduceData<'static>>::new();
        for (i, target) in self.targets.iter_mut().enumerate() {
            let is_led_there = self.links.leader(cx, target.topic, target.partition) == Some(to);
            if !is_led_there || !batches.is_empty() && cx.rng.bool() {
                continue;
            }
            let losses = cx.history.topics[target.topic].partitions[target.partition].losses;
            let Some(batch) = target.next(self.is_idempotent, losses) else { continue };
            let records = PartitionProduceData {
                index: target.partition as i32,
                records: Some(Records::Bytes(Cow::Owned(target.encode(&batch, cx)))),
            };
            batches.push((i, batch));
            let topic = &cx.history.topics[target.topic];
            let (name, topic_id) =
                if self.version >= 13 { (Str::EMPTY, topic.id) } else { (Str::from(topic.name.clone()), Uuid::ZERO) };
            match data.last_mut() {
                Some(last) if (&last.name, last.topic_id) == (&name, topic_id) => last.partition_data.push(records),
                _ => data.push(TopicProduceData { name, topic_id, partition_data: vec![records] }),
            }
        }
        if batches.is_empty() {
            return false;
        }
        let request =
            ProduceRequest { transactional_id: None, acks: self.acks, timeout_ms: TIMEOUT_MS, topic_data: data };
        self.links.send(cx, to, &request, self.version, Kept::Batches(batches));
        true
    }

    fn answered(&mut self, kept: Kept, body: &[u8], cx: &mut Cx<'_>) {
        match kept {
            Kept::Id { target } => {
                self.asking_for_id = false;
                match api::decode_response::<InitProducerIdRequest<'_>>(body, self.id_version) {
                    Ok((_, answer)) if answer.error_code == ErrorCode::NONE => {
                        cx.history.producer_id_given(answer.producer_id);
                        self.targets[target].begin((answer.producer_id, answer.producer_epoch), cx.history);
                    }
                    Ok((_, answer)) if cx.history.may_refuse(answer.error_code) => {
                        self.was_refused_id = true;
                        self.links.doubt(cx);
                    }
                    other => cx.history.violated(format!("{}: no producer id: {other:?}", self.links.name())),
                }
            }
            Kept::Batches(batches) => {
                let response = match api::decode_response::<ProduceRequest<'_>>(body, self.version) {
                    Ok((_, response)) => response,
                    Err(error) => return cx.history.violated(format!("{}: {error:?}", self.links.name())),
                };
                let answers = response.responses.iter().flat_map(|topic| {
                    topic.partition_responses.iter().map(|answer| (&topic.name, topic.topic_id, answer))
                });
                let answers = answers.collect::<Vec<_>>();
                for (i, batch) in batches {
                    let target = &self.targets[i];
                    let topic = &cx.history.topics[target.topic];
                    let found = answers.iter().find(|(name, id, answer)| {
                        (if self.version >= 13 { *id == topic.id } else { **name == *topic.name.as_str() })
                            && answer.index == target.partition as i32
                    });
                    match found {
                        Some((_, _, answer)) => self.batch_answered(i, batch, answer, cx),
                        None => cx.history.violated(format!("{}: a partition is not answered", self.links.name())),
                    }
                }
            }
        }
    }

    /// Handles a lost request, whose result is unknown.
    fn lost(&mut self, kept: Kept) {
        match kept {
            Kept::Id { .. } => self.asking_for_id = false,
            Kept::Batches(batches) => {
                for (i, batch) in batches {
                    let target = &mut self.targets[i];
                    target.under_way.retain(|sequence| *sequence != batch.sequence);
                    if self.is_idempotent {
                        target.requeue(batch);
                    }
                }
            }
        }
    }

    fn batch_answered(&mut self, i: usize, batch: Batch, answer: &PartitionProduceResponse<'_>, cx: &mut Cx<'_>) {
        let target = &mut self.targets[i];
        target.under_way.retain(|sequence| *sequence != batch.sequence);
        let name = self.links.name();
        match answer.error_code {
            ErrorCode::NONE => {
                let offset = answer.base_offset.0;
                cx.note(format_args!(
                    "{name} has {}:{}+{} acknowledged at {offset}",
                    target.lane, batch.first, batch.count
                ));
                let losses = cx.history.topics[target.topic].partitions[target.partition].losses;
                if batch.losses == losses {
                    cx.history.acked(target.lane, batch.first, batch.count, offset, self.acks == -1);
                }
                // Otherwise the batch may be among the lost ones: the response had to wait for other partitions of the
                // request.
                if target.is_oldest(&batch) {
                    target.losses = batch.losses;
                } else if losses > target.losses {
                    // A log that has forgotten the producer accepts whichever batch comes first. If an earlier batch
                    // was refused, it is out of order now, and will be written after this one with a new producer id.
                    // The loss may have come to light only while this batch was in flight.
                    cx.history.lanes[target.lane].is_ordered = false;
                }
                target.is_known = true;
            }
            code if cx.history.may_refuse(code) => {
                cx.note(format_args!("{name} is refused {}:{}+{}: {code:?}", target.lane, batch.first, batch.count));
                target.is_refused = true;
                if self.is_idempotent {
                    target.requeue(batch);
                }
                self.links.doubt(cx);
            }
            // The batch was written so long ago that the leader has forgotten its offset.
            ErrorCode::DUPLICATE_SEQUENCE_NUMBER if self.is_idempotent => {}
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER if self.is_idempotent => {
                let log = &mut cx.history.topics[target.topic].partitions[target.partition];
                let is_lost = log.losses > target.losses || target.id.is_none();
                if !target.is_oldest(&batch) {
                    target.requeue(batch);
                } else if is_lost || log.may_forget_batches {
                    log.may_have_duplicates |= !is_lost;
                    cx.note(format_args!("{name} begins lane {} again", target.lane));
                    target.id = None;
                    target.requeue(batch);
                } else {
                    let (lane, reason) = (target.lane, &answer.error_message);
                    let what = format!("{name}: lane {lane}, batch {batch:?}: earlier ones are forgotten: {reason:?}");
                    cx.history.violated(what);
                }
            }
            other => {
                let (lane, reason) = (target.lane, &answer.error_message);
                cx.history.violated(format!("{name}: lane {lane}, batch {batch:?}: {other:?} {reason:?}"));
            }
        }
    }
}

impl Target {
    /// Whether the first batch in the queue may be sent now.
    fn may_send(&self, is_idempotent: bool) -> bool {
        let Some(front) = self.queue.front().filter(|_| !self.is_refused) else { return false };
        let is_first = || self.under_way.iter().all(|sequence| *sequence > front.sequence);
        let is_in_turn = || if self.is_known { !front.was_sent || is_first() } else { self.under_way.is_empty() };
        // The limit of a connection is not enough: batches may still be in flight to an earlier leader.
        let forgotten = self.recent.get(BATCHES_RECOGNIZED - 1).filter(|_| !front.was_sent);
        let has_room = forgotten.is_none_or(|forgotten| self.under_way.iter().all(|sequence| sequence > forgotten));
        !is_idempotent || self.id.is_some() && is_in_turn() && has_room
    }

    /// Whether everything sent before this batch is acknowledged.
    fn is_oldest(&self, batch: &Batch) -> bool {
        self.under_way.iter().all(|sequence| *sequence > batch.sequence)
            && self.queue.front().is_none_or(|queued| !queued.was_sent || queued.sequence > batch.sequence)
    }

    /// Takes the next batch, and marks it as in flight.
    fn next(&mut self, is_idempotent: bool, losses: u32) -> Option<Batch> {
        if !self.may_send(is_idempotent) {
            return None;
        }
        if !is_idempotent {
            return self.queue.pop_front().map(|batch| Batch { losses, ..batch });
        }
        let front = self.queue.front_mut()?;
        if !front.was_sent {
            front.sequence = self.next_sequence;
            front.was_sent = true;
            self.next_sequence += front.count as i32;
            self.recent.truncate(BATCHES_RECOGNIZED - 1);
            self.recent.push_front(front.sequence);
        }
        front.losses = losses;
        self.under_way.push(front.sequence);
        self.queue.pop_front()
    }

    fn requeue(&mut self, batch: Batch) {
        let at = self.queue.partition_point(|queued| queued.was_sent && queued.sequence < batch.sequence);
        self.queue.insert(at, batch);
    }

    /// Starts over with a new producer id.
    fn begin(&mut self, id: (ProducerId, ProducerEpoch), history: &History) {
        self.id = Some(id);
        self.next_sequence = 0;
        self.recent.clear();
        self.is_known = !history.is_cluster;
        self.losses = history.topics[self.topic].partitions[self.partition].losses;
        if history.ledger.logs.iter().any(|log| log.topic == self.topic && !log.abandoned.is_empty()) {
            // The batches after a discarded one may be in the log, and a new producer id would duplicate them.
            self.queue.retain(|batch| !batch.was_sent);
        }
        self.queue.iter_mut().for_each(|batch| batch.was_sent = false);
    }

    fn encode(&self, batch: &Batch, cx: &Cx<'_>) -> Vec<u8> {
        let mut builder = BatchBuilder::new(self.compression);
        if let Some((id, epoch)) = self.id {
            builder = builder.producer(id, epoch, batch.sequence);
        }
        let lane = &cx.history.lanes[self.lane];
        let may_duplicate = cx.history.topics[lane.topic].partitions[lane.partition].may_have_duplicates;
        for i in 0..batch.count {
            let id = value_id(self.lane, batch.first + i);
            // Every key is unique, even that of a duplicate, so compaction removes nothing.
            let mut key = id.to_be_bytes().to_vec();
            key.extend(may_duplicate.then(|| cx.now.mono.0.to_be_bytes()).into_iter().flatten());
            builder.append(cx.now.wall, Some(&key), Some(&value_bytes(id)), &[]);
        }
        builder.build()
    }
}

impl Client for Producer {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        if matches!(input, Input::Timer) {
            self.make_batches(cx);
            // Without a connection, or without new batches to create, wake up rarely.
            let is_busy = self.links.is_any_up() && !cx.is_ending;
            let after = cx.rng.u64(1..=if is_busy { self.pace_us } else { 500_000 });
            cx.wake(after);
        }
        match self.links.on(input, cx) {
            Heard::Nothing => {}
            Heard::Leaders => {
                self.was_refused_id = false;
                self.targets.iter_mut().for_each(|target| target.is_refused = false);
            }
            Heard::Answer(_, kept, body) => self.answered(kept, &body, cx),
            Heard::Lost(_, all) => all.into_iter().for_each(|kept| self.lost(kept)),
        }
        self.go_on(cx);
    }

    fn may_rest(&self) -> bool {
        true
    }

    fn is_done(&self, _: &History) -> bool {
        self.targets.iter().all(|target| target.queue.is_empty() && target.under_way.is_empty())
            && self.links.under_way() == 0
    }
}
