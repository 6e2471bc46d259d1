//! Test helpers: a coordinator with its log and its clock, and a producer that asks it.

use std::sync::atomic::{AtomicI16, AtomicI64, Ordering};

use protocol::types::{LeaderEpoch, Offset, OffsetRange, ProducerId};

use super::*;
use crate::{
    kept,
    runtime::{Shard, Step},
};

mod held;
mod known_bugs;
mod log;
mod markers;
mod random;
mod requests;
mod time;

const ID: &str = "tx";

#[derive(Debug)]
struct Level(AtomicI16);

impl Features for Level {
    fn transaction_version(&self) -> i16 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Checks after each request that the log gives the same state.
struct Bench {
    config: TransactionConfig,
    level: Arc<Level>,
    shard: Shard<TransactionCoordinator>,
    log: Vec<Record>,
    now: Now,
    asked: u64,
    ids: AtomicI64,
    /// Transactions whose markers have to be written.
    endings: Vec<Ending>,
    /// Whether the log takes no records.
    is_full: bool,
    /// Whether a test put records into the log that Milena does not write.
    has_foreign_records: bool,
}

impl Drop for Bench {
    fn drop(&mut self) {
        if !self.has_foreign_records {
            kept::keep("__transaction_state", &self.log, Some(&|| shown(&self.log)));
        }
    }
}

/// The state that a coordinator reads from the log, in the words of `Load.java`.
fn shown(log: &[Record]) -> Vec<String> {
    let mut state = State::default();
    log.iter().for_each(|record| _ = state.replay(&record.key, record.value.as_deref()));
    let line = |(id, it): (&Arc<str>, &Transaction)| {
        let partitions =
            it.partitions.iter().flat_map(|(topic, all)| all.iter().map(move |one| format!("{topic}-{one}")));
        format!(
            "{id} is {} of {}/{}, before {}, next {}; protocol {}; timeout {}, updated {}, started {}; {:?}",
            it.status.name(),
            it.producer_id,
            it.producer_epoch.0,
            it.previous_producer_id,
            it.next_producer_id,
            it.client_version,
            it.timeout_ms,
            it.updated.0,
            it.started.0,
            partitions.collect::<Vec<_>>(),
        )
    };
    state.iter().map(line).collect()
}

fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn partitions(all: &[(&str, &[i32])]) -> Partitions {
    all.iter().map(|(topic, partitions)| (Arc::from(*topic), partitions.iter().copied().collect())).collect()
}

impl Bench {
    /// The epochs of a producer end at 3, so clients get 0 to 2.
    fn new() -> Self {
        Self::with(TransactionConfig { epoch_max: ProducerEpoch(3), ..TransactionConfig::default() })
    }

    fn with(config: TransactionConfig) -> Self {
        let level = Arc::new(Level(AtomicI16::new(2)));
        let core = TransactionCoordinator::new(config.clone(), Arc::<Level>::clone(&level));
        let now = Now { mono: Monotonic(0).plus_ms(5_000), wall: Timestamp(1_000_000_000_000) };
        let mut bench = Self {
            config,
            level,
            shard: Shard::new(core, Offset(0), Offset(0)),
            log: Vec::new(),
            now,
            asked: 0,
            ids: AtomicI64::new(100),
            endings: Vec::new(),
            is_full: false,
            has_foreign_records: false,
        };
        bench.begin();
        bench
    }

    fn begin(&mut self) {
        let released = self.shard.begin(self.now);
        assert!(released.complete.is_empty());
        self.endings.extend(released.effects);
    }

    /// Loads the log into a new coordinator.
    fn restart(&mut self) {
        let mut core = TransactionCoordinator::new(self.config.clone(), Arc::<Level>::clone(&self.level));
        for (offset, record) in (0..).map(Offset).zip(&self.log) {
            core.replay(Position { offset, transaction: None }, &record.key, record.value.as_deref());
        }
        let end = Offset(self.log.len() as i64);
        let before = std::mem::replace(&mut self.shard, Shard::new(core, end, end));
        assert_eq!(before.unload(ErrorCode::NOT_COORDINATOR), []);
        self.begin();
    }

    fn pass_ms(&mut self, ms: u64) {
        self.now.mono = self.now.mono.plus_ms(ms);
        self.now.wall.0 += ms as i64;
        while self.shard.poll_timeout().is_some_and(|at| at <= self.now.mono) && !self.is_full {
            let step = self.shard.tick(self.now);
            assert_eq!(self.carry(step), []);
        }
    }

    fn carry(&mut self, step: Step<TransactionCoordinator>) -> Vec<Completion<Response>> {
        let append = match step {
            Step::Done(released) => {
                self.endings.extend(released.effects);
                return released.complete;
            }
            Step::Append(append) => append,
        };
        if self.is_full {
            return self.shard.append_failed(append, ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        let start = Offset(self.log.len() as i64);
        self.log.extend(append.records().iter().cloned());
        let end = Offset(self.log.len() as i64);
        self.shard.appended(append, OffsetRange { start, end });
        let released = self.shard.committed(end);
        self.endings.extend(released.effects);
        released.complete
    }

    /// Asks, and does not wait for the answer.
    fn begin_to_ask(&mut self, request: Request<'_>) -> (Token, Vec<Completion<Response>>) {
        self.asked += 1;
        let token = Token(self.asked);
        let step = self.shard.handle(self.now, token, request);
        (token, self.carry(step))
    }

    /// Lets timers do what is due.
    fn tick(&mut self) -> Vec<Completion<Response>> {
        let mut answers = Vec::new();
        while self.shard.poll_timeout().is_some_and(|at| at <= self.now.mono) {
            let step = self.shard.tick(self.now);
            answers.extend(self.carry(step));
        }
        answers
    }

    /// Asks, and waits for the answer. No markers are written meanwhile.
    fn ask(&mut self, request: Request<'_>) -> Response {
        let (token, mut answers) = self.begin_to_ask(request);
        if answers.is_empty() {
            let now = self.now;
            self.now.mono = now.mono.plus_ms(100);
            answers = self.tick();
            self.now = now;
        }
        assert_eq!(answers.len(), 1, "each request gets one answer");
        assert_eq!(answers[0].token, token);
        let mut state = State::default();
        self.log.iter().for_each(|record| _ = state.replay(&record.key, record.value.as_deref()));
        assert_eq!(&state, self.shard.core().state());
        answers.remove(0).response
    }

    fn fresh(&self) -> ProducerId {
        ProducerId(self.ids.fetch_add(1, Ordering::Relaxed))
    }

    fn init_as(&mut self, expected: Option<Producer>) -> Result<Producer, ErrorCode> {
        let fresh = self.fresh();
        let init = Init { transactional_id: ID.into(), timeout_ms: 60_000, two_phase_commit: false, expected, fresh };
        let Response::Producer(result) = self.ask(Request::Init(init)) else { panic!("another answer") };
        result
    }

    fn init(&mut self) -> Producer {
        self.init_as(None).expect("an id and epoch")
    }

    fn add(&mut self, producer: Producer, client_version: i16) -> Result<(), ErrorCode> {
        let partitions = partitions(&[("t", &[0, 1])]);
        let add = Add { transactional_id: ID.into(), producer, partitions, client_version };
        let Response::Done(result) = self.ask(Request::Add(add)) else { panic!("another answer") };
        result
    }

    fn verify(&mut self, producer: Producer, partitions: Partitions) -> Result<Partitions, ErrorCode> {
        let add = Add { transactional_id: ID.into(), producer, partitions, client_version: 0 };
        let Response::Verified(result) = self.ask(Request::Verify(add)) else { panic!("another answer") };
        result
    }

    fn end(&mut self, producer: Producer, is_committed: bool, client_version: i16) -> Result<Producer, ErrorCode> {
        let fresh = Some(self.fresh());
        let end = End { transactional_id: ID.into(), producer, is_committed, client_version, fresh };
        let Response::Producer(result) = self.ask(Request::End(end)) else { panic!("another answer") };
        result
    }

    /// Writes all markers.
    fn mark(&mut self) {
        for ending in std::mem::take(&mut self.endings) {
            self.marked(&ending);
        }
    }

    fn marked(&mut self, ending: &Ending) -> Response {
        let transactional_id = Arc::clone(&ending.transactional_id);
        self.ask(Request::Marked { transactional_id, decided: ending.decided })
    }

    fn status(&self) -> Status {
        self.transaction().status
    }

    fn transaction(&self) -> &Transaction {
        self.shard.core().state().get(ID).expect("it is known").1
    }
}
