//! An idempotent or transactional producer that stays with one cluster, and keeps trying while the topic is read-only.

use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        add_partitions_to_txn::AddPartitionsToTxnRequest,
        end_txn::EndTxnRequest,
        init_producer_id::InitProducerIdRequest,
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression},
    types::{ProducerEpoch, ProducerId},
};

use super::{
    Cleanup, MS, NAMES, PARTITIONS, Regions, Side, TOPIC,
    actor::{Action, Actor, BACKOFF_NS, Input, Target, is_retriable},
};
use crate::{
    clients::transactional::{ADD, INIT, Transactional},
    history::Fate,
    host::true_time,
    world::requests::answer,
};

const TRANSACTIONAL_ID: &str = "checkout";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Init,
    Idle,
    AddPartitions,
    Produce,
    End { is_commit: bool },
}

#[derive(Debug)]
struct Batch {
    partition: usize,
    values: Vec<usize>,
    bytes: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Producer {
    side: Side,
    transactional: Option<Transactional>,
    stage: Stage,
    id: (ProducerId, ProducerEpoch),
    sequences: [i32; PARTITIONS],
    /// Whether a log may have a batch with this ID and epoch.
    has_written: bool,
    transaction: Option<usize>,
    /// The unacknowledged batches. The last one is sent first.
    batches: Vec<Batch>,
    /// Whether it has finished a write since the faults ended.
    is_finished: bool,
}

impl Producer {
    pub(super) fn idempotent(side: Side) -> Self {
        Self {
            side,
            transactional: None,
            stage: Stage::Init,
            id: (ProducerId::NONE, ProducerEpoch::NONE),
            sequences: [0; PARTITIONS],
            has_written: false,
            transaction: None,
            batches: Vec::new(),
            is_finished: false,
        }
    }

    /// `is_second`: use the second version of the transaction protocol.
    pub(super) fn transactional(side: Side, is_second: bool) -> Self {
        let transactional = Some(Transactional::new(TRANSACTIONAL_ID.to_owned(), is_second));
        Self { transactional, ..Self::idempotent(side) }
    }

    fn pace_ns(&self) -> u64 {
        if self.transactional.is_some() { 4000 * MS } else { 1500 * MS }
    }

    fn set_id(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        (self.id, self.sequences, self.has_written) = ((id, epoch), [0; PARTITIONS], false);
        self.transactional.iter_mut().for_each(|transactional| transactional.is_now(id, epoch));
    }

    fn wants_to_write(&self, regions: &mut Regions) -> bool {
        let cluster = &regions.clusters[self.side];
        if regions.is_ending {
            return cluster.is_writable() && !cluster.is_halted && !self.is_finished;
        }
        cluster.has_topic() && !cluster.is_halted && (cluster.is_writable() || regions.rng.u8(..3) == 0)
    }

    fn begin(&mut self, regions: &mut Regions) {
        self.transaction = self.transactional.is_some().then(|| regions.ledger.begin_transaction());
        let first = regions.rng.usize(..PARTITIONS);
        for partition in (first..PARTITIONS).chain(0..first) {
            if partition == first || regions.rng.bool() {
                let batch = self.batch(partition, regions);
                self.batches.push(batch);
            }
        }
        let adds_partitions = self.transactional.as_ref().is_some_and(|transactional| !transactional.is_second);
        self.stage = if adds_partitions { Stage::AddPartitions } else { Stage::Produce };
    }

    fn batch(&self, partition: usize, regions: &mut Regions) -> Batch {
        let mut builder =
            BatchBuilder::new(Compression::NONE).producer(self.id.0, self.id.1, self.sequences[partition]);
        if self.transactional.is_some() {
            builder = builder.transactional();
        }
        let mut values = Vec::new();
        for _ in 0..regions.rng.u8(1..=3) {
            let is_overwritten = regions.scenario.cleanup == Cleanup::Compaction && regions.rng.bool();
            let value = regions.ledger.new_value(self.side, self.transaction, is_overwritten);
            let bytes = (value as u64).to_be_bytes();
            let key = if is_overwritten { &b"shared"[..] } else { &bytes };
            builder.append(true_time(regions.time_ns).wall, Some(key), Some(&bytes), &[]);
            values.push(value);
        }
        Batch { partition, values, bytes: builder.build() }
    }

    fn request(&mut self, regions: &mut Regions) -> Action {
        if self.stage == Stage::Idle && self.wants_to_write(regions) {
            self.begin(regions);
        }
        let (side, coordinator) = (self.side, Target::TransactionCoordinator);
        match (self.stage, &self.transactional) {
            (Stage::Init, Some(transactional)) => Action::send(side, coordinator, &transactional.init(), INIT),
            (Stage::Init, None) => {
                let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
                Action::send(side, Target::AnyBroker, &request, INIT)
            }
            (Stage::AddPartitions, Some(transactional)) => {
                let partitions = self.batches.iter().map(|batch| batch.partition as i32).collect();
                Action::send(side, coordinator, &transactional.add(TOPIC, partitions), ADD)
            }
            (Stage::Produce, transactional) => {
                let batch = self.batches.last().expect("a batch to send");
                let records = Some(Records::Bytes(batch.bytes.clone().into()));
                let partition_data = vec![PartitionProduceData { index: batch.partition as i32, records }];
                let request = ProduceRequest {
                    transactional_id: transactional.as_ref().map(|_| TRANSACTIONAL_ID.into()),
                    acks: -1,
                    timeout_ms: 5_000,
                    topic_data: vec![TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() }],
                };
                Action::send(side, Target::Leader(TOPIC, batch.partition), &request, self.produce_version())
            }
            (Stage::End { is_commit }, Some(transactional)) => {
                if is_commit {
                    regions.ledger.end_transaction(self.transaction, Fate::Doubtful);
                }
                Action::send(side, coordinator, &transactional.end(is_commit), transactional.versions().2)
            }
            _ => Action::Sleep(self.pace_ns()),
        }
    }

    fn produce_version(&self) -> i16 {
        self.transactional.as_ref().map_or(11, |transactional| transactional.versions().0)
    }

    /// Advances the stage if the request succeeded. Returns the error code.
    fn accept(&mut self, frame: &[u8], regions: &mut Regions) -> Result<ErrorCode, String> {
        match (self.stage, &self.transactional) {
            (Stage::Init, _) => {
                let response = answer::<InitProducerIdRequest<'_>>(frame, INIT)?;
                if response.error_code.is_none() {
                    self.set_id(response.producer_id, response.producer_epoch);
                    self.stage = Stage::Idle;
                }
                Ok(response.error_code)
            }
            (Stage::AddPartitions, _) => {
                let response = answer::<AddPartitionsToTxnRequest<'_>>(frame, ADD)?;
                let results = &response.results_by_topic_v3_and_below[0].results_by_partition;
                let mut codes = results.iter().map(|result| result.partition_error_code);
                let error = codes.find(|code| code.is_error() && *code != ErrorCode::OPERATION_NOT_ATTEMPTED);
                if error.is_none() {
                    self.stage = Stage::Produce;
                }
                Ok(error.unwrap_or(ErrorCode::NONE))
            }
            (Stage::End { is_commit }, Some(transactional)) => {
                let response = answer::<EndTxnRequest<'_>>(frame, transactional.versions().2)?;
                if response.error_code.is_none() {
                    if transactional.is_second {
                        self.set_id(response.producer_id, response.producer_epoch);
                    }
                    let fate = if is_commit { Fate::Committed } else { Fate::Aborted };
                    regions.ledger.end_transaction(self.transaction, fate);
                    (self.stage, self.is_finished) = (Stage::Idle, regions.is_ending);
                }
                Ok(response.error_code)
            }
            _ => {
                let response = answer::<ProduceRequest<'_>>(frame, self.produce_version())?;
                let response = &response.responses[0].partition_responses[0];
                self.has_written |= response.error_code != ErrorCode::POLICY_VIOLATION;
                if response.error_code.is_none() {
                    self.acknowledged(response.base_offset.0, regions)?;
                }
                Ok(response.error_code)
            }
        }
    }

    fn acknowledged(&mut self, base_offset: i64, regions: &mut Regions) -> Result<(), String> {
        let Batch { partition, values, .. } = self.batches.pop().expect("a batch was sent");
        regions.note(self.side, format_args!("{values:?} are acknowledged at {TOPIC}-{partition}:{base_offset}"));
        self.sequences[partition] += values.len() as i32;
        for (offset, value) in (base_offset..).zip(values) {
            // The operator may accept the loss of a record while its producer still waits for the response.
            if !regions.clusters[self.side].world.has_discarded(partition, offset) {
                regions.ledger.acknowledge(self.side, partition, offset, value)?;
            }
        }
        if self.batches.is_empty() && self.transactional.is_some() {
            self.stage = Stage::End { is_commit: regions.rng.u8(..3) > 0 };
        } else if self.batches.is_empty() {
            (self.stage, self.is_finished) = (Stage::Idle, regions.is_ending);
        }
        Ok(())
    }

    /// Drops the unacknowledged batches. A new epoch aborts the transaction, and restarts the sequence numbers.
    fn give_up(&mut self, regions: &mut Regions) {
        self.batches.clear();
        regions.ledger.end_transaction(self.transaction, Fate::Aborted);
        self.stage = if self.has_written || self.transactional.is_some() { Stage::Init } else { Stage::Idle };
    }
}

impl Actor for Producer {
    fn step(&mut self, input: Input, regions: &mut Regions) -> Result<Action, String> {
        let stage = self.stage;
        let code = match input {
            Input::Timer => return Ok(self.request(regions)),
            Input::NoResponse => {
                self.has_written |= stage == Stage::Produce;
                return Ok(Action::Sleep(BACKOFF_NS));
            }
            Input::Response(frame) => self.accept(&frame, regions)?,
        };
        if code.is_none() {
            // Transactions stay open for a while, so that commands and faults meet them.
            return Ok(Action::Sleep(if self.stage == Stage::Idle { self.pace_ns() } else { 700 * MS }));
        }
        regions.note(self.side, format_args!("producer {:?}: {stage:?} fails with {code:?}", self.id));
        // A replica that has skipped deleted batches and copied their marker expects sequence 0, as in Apache Kafka.
        let is_trimmed = |batch: &Batch| regions.ledger.log(self.side, batch.partition).start > 0;
        let may_be_forgotten = self.transactional.is_some() && self.batches.last().is_some_and(is_trimmed);
        let has_lost_records = code == ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            && (may_be_forgotten || regions.scenario.may_lose(self.side));
        let is_read_only =
            code == ErrorCode::POLICY_VIOLATION && matches!(stage, Stage::AddPartitions | Stage::Produce);
        if is_read_only || has_lost_records {
            self.give_up(regions);
            Ok(Action::Sleep(self.pace_ns()))
        } else if is_retriable(code) {
            Ok(Action::Sleep(BACKOFF_NS))
        } else {
            Err(format!("{}: producer {:?}: {stage:?} fails with {code:?}", NAMES[self.side], self.id))
        }
    }

    fn is_producing(&self, side: Side) -> bool {
        side == self.side && self.stage != Stage::Idle
    }

    fn pending(&self, regions: &Regions) -> Option<String> {
        let has_to_write = regions.clusters[self.side].is_writable() && !self.is_finished;
        (has_to_write || self.stage != Stage::Idle).then(|| format!("a producer is not done: {self:?}"))
    }
}
