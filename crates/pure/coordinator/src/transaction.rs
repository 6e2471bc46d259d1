//! The transaction coordinator, for one partition of `__transaction_state`.
//!
//! ```text
//!              add partitions          EndTxn, timeout            all markers are written
//! Empty ───────────────────▶ Ongoing ───────────────▶ PrepareCommit ───────────────────▶ CompleteCommit
//!   ▲                           ▲ │                    PrepareAbort                      CompleteAbort
//!   └── InitProducerId ─────────┼─┼─────────────────────────────────────────────────────────┘ │
//!                               └─┼───────────────────────────── add partitions ──────────────┘
//!                                 └── InitProducerId of the next producer aborts it
//! ```
//!
//! `Prepare*` is the decision: once it is committed, the transaction ends that way, even after a crash. Then its
//! markers go to all partitions, which is the [effect](Ending) of the decision, and `Complete*` says that they are
//! written. A coordinator that finds `Prepare*` after loading has all markers written again.
//!
//! Clients use one of two protocols. In the first one, they add partitions themselves, and all transactions of a
//! producer have the same epoch. In the second one (KIP-890), the leaders of partitions add them, and each transaction
//! has an epoch of its own, so that a late request cannot affect the next transaction. When the epochs of a producer id
//! run out, the next transaction gets another id.
//!
//! A client may send a request twice, or before it gets the answer to the last one. So while a transaction ends,
//! requests for the next one wait a moment, and then get CONCURRENT_TRANSACTIONS. Only after the end are their producer
//! id and epoch checked.
//!
//! A coordinator that is cut off from the controller does not know that it has a successor, and producers may still ask
//! it. What it writes is never committed, so they get an error and look for the successor. An answer that needs no
//! record would leave at once: it could end a producer, or call a transaction committed that is still open. So such an
//! answer waits for a record that changes nothing.
//!
//! - [`state`], [`records`]: what is in the log.
//! - [`request`]: requests, responses and errors.
//! - [`init`], [`add`], [`end`]: requests of producers. [`held`]: requests that come too early. [`expiry`]: timeouts.
//! - [`list`]: requests of administrators.
//! - [`markers`]: which markers are missing, and where they go.
//!
//! Source: Kafka `TransactionCoordinator`, `TransactionStateManager`, `TransactionMetadata`; KIP-98, KIP-360, KIP-890.

use std::{fmt, sync::Arc};

use protocol::{
    ErrorCode, bugs,
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Now, ProducerEpoch, Timestamp},
};

use crate::{
    event::Event,
    runtime::{self, Completion, Coordinator, Position, Record, Token},
    schedule::Schedule,
};

mod add;
mod end;
mod expiry;
mod held;
mod init;
mod list;
pub mod markers;
mod records;
mod request;
mod state;

pub use self::{
    list::{Filter, Listed},
    markers::Ending,
    request::{Add, End, Init, Producer, Request, Response, TransactionError},
    state::{Partitions, State, Status, Transaction},
};

/// What the coordinator decides, and how it changes the soft state.
type Outcome = runtime::Outcome<TransactionCoordinator>;

/// The timeout of a producer whose transactions are decided elsewhere (two-phase commit): they have none.
const WITHOUT_TIMEOUT: i32 = i32::MAX;

/// The settings of the coordinator, named after Kafka's broker configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: u64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub abort_interval_ms: u64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiry_interval_ms: u64,
    /// `transaction.two.phase.commit.enable`
    pub two_phase_commit: bool,
    /// The largest epoch. No producer ever gets it: it is for the marker that ends the last transaction of a producer
    /// id.
    pub epoch_max: ProducerEpoch,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            max_timeout_ms: 900_000,
            id_expiration_ms: 7 * 24 * 3_600 * 1_000,
            abort_interval_ms: 10_000,
            expiry_interval_ms: 3_600_000,
            two_phase_commit: false,
            epoch_max: ProducerEpoch(i16::MAX),
        }
    }
}

/// State of a transactional id that is not in the log. It exists if the id was used since the log was loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// The epoch before the present one, if the same producer had both; -1 otherwise. The producer may repeat its
    /// InitProducerId with that epoch.
    previous_epoch: ProducerEpoch,
    /// When the state last changed.
    used: Monotonic,
    /// When the transaction is aborted.
    deadline: Option<Monotonic>,
    /// When the end of the transaction was decided, while markers are missing. It identifies this end among all those
    /// of the transactional id.
    ending: Option<Monotonic>,
}

impl Session {
    const fn new(now: Now) -> Self {
        Self { previous_epoch: ProducerEpoch::NONE, used: now.mono, deadline: None, ending: None }
    }
}

/// The state that is not in the log.
#[derive(Debug, Default)]
struct Soft {
    sessions: SortedMap<Arc<str>, Session>,
    /// The deadlines in `sessions`.
    deadlines: SortedSet<(Monotonic, Arc<str>)>,
    /// When to look for unused transactional ids.
    next_expiry: Monotonic,
    /// When a check has to examine each transactional ID. This may be too early: using an ID does not postpone it.
    expirations: Schedule<Monotonic>,
    /// When the coordinator began.
    began: Now,
    /// Requests that wait until a transaction is complete.
    held: held::Held,
}

impl Soft {
    /// Replaces the deadline of this id's transaction. `None` stands for no deadline.
    fn reschedule(&mut self, id: Arc<str>, before: Option<Monotonic>, now: Option<Monotonic>) {
        if before == now {
            return;
        }
        if let Some(at) = before {
            self.deadlines.remove(&(at, Arc::clone(&id)));
        }
        self.deadlines.extend(now.map(|at| (at, id)));
    }
}

/// A change to the state that is not in the log.
#[derive(Debug)]
pub enum Change {
    /// A transactional id was used.
    Session(Arc<str>, Session),
    /// A transactional id is forgotten.
    Gone(Arc<str>),
    /// When to look for unused transactional ids next.
    NextExpiry(Monotonic),
    /// A check has examined a transactional ID, which cannot expire before this time.
    Examined(Arc<str>, Monotonic),
    /// When the coordinator began.
    Began(Now),
    /// A request waits until a transaction is complete.
    Held(Token, held::Waiting),
    /// A request that waited is answered.
    Answered(Token),
    /// Something has happened that the log of the node should say.
    Event(Event),
}

/// What the coordinator has to know about the cluster.
pub trait Features: fmt::Debug + Send + Sync {
    /// The level of the feature `transaction.version`. From 1 on, every broker can read records of version 1; from 2
    /// on, clients use the second protocol.
    fn transaction_version(&self) -> i16;
}

/// The transaction coordinator of a partition. [`Shard`](runtime::Shard) shows how to drive it.
#[derive(Debug)]
pub struct TransactionCoordinator {
    config: TransactionConfig,
    features: Arc<dyn Features>,
    state: State,
    soft: Soft,
    events: Vec<Event>,
}

impl TransactionCoordinator {
    /// A coordinator without transactions, which has yet to replay its log.
    #[must_use]
    pub fn new(config: TransactionConfig, features: Arc<dyn Features>) -> Self {
        Self { config, features, state: State::default(), soft: Soft::default(), events: Vec::new() }
    }

    /// The state from the log.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Whether the next transaction needs another producer id.
    fn is_exhausted(&self, epoch: ProducerEpoch) -> bool {
        epoch.0 >= self.config.epoch_max.0 - i16::from(!bugs::on("last-epoch-is-used"))
    }

    /// The next epoch. The largest one follows itself: then a new producer id is due.
    fn after(&self, epoch: ProducerEpoch) -> ProducerEpoch {
        ProducerEpoch(epoch.0.saturating_add(1).min(self.config.epoch_max.0))
    }

    /// Checks that a request comes from the present producer. No producer has the largest epoch.
    fn check(&self, known: &Transaction, asked: Producer) -> Result<(), TransactionError> {
        if asked.id != known.producer_id {
            Err(TransactionError::UnknownProducer)
        } else if asked.epoch != known.producer_epoch
            && !(asked.epoch > known.producer_epoch && bugs::on("newer-epoch-may-end"))
            || asked.epoch >= self.config.epoch_max
        {
            Err(TransactionError::Fenced)
        } else {
            Ok(())
        }
    }

    fn decide(&self, now: Now, token: Token, request: &Request<'_>) -> Outcome {
        if let Some(error) = request.fault() {
            return Outcome::answer(token, request.refuse(error.code()));
        }
        let mut outcome = match request {
            Request::Init(init) => self.init(now, token, init),
            Request::Add(add) => self.add(now, token, add),
            Request::Verify(add) => Outcome::answer(token, Response::Verified(self.verify(add).map_err(|e| e.code()))),
            Request::End(end) => self.end(now, token, end),
            Request::Marked { transactional_id, decided } => self.marked(now, token, transactional_id, *decided),
            Request::List(filter) => Outcome::answer(token, Response::Listed(self.list(filter, now))),
            Request::Describe { transactional_id, room } => {
                Outcome::answer(token, Response::Described(self.describe(transactional_id, *room)))
            }
        };
        if outcome.records.is_empty() && outcome.complete.iter().any(|one| needs_leadership(request, &one.response)) {
            outcome.records.push(records::barrier());
        }
        outcome
    }

    fn session(&self, id: &str, now: Now) -> Session {
        let known = self.soft.sessions.get(id).copied().unwrap_or(Session::new(now));
        Session { used: now.mono, ..known }
    }

    /// The new state of a transactional id.
    fn record(&self, id: &str, transaction: &Transaction) -> Record {
        records::transaction(id, transaction, self.features.transaction_version())
    }

    /// When an open transaction is aborted.
    fn deadline(timeout_ms: i32, since: Monotonic) -> Option<Monotonic> {
        (timeout_ms != WITHOUT_TIMEOUT).then(|| since.plus_ms(u64::try_from(timeout_ms).unwrap_or(0)))
    }

    /// How long a transaction that was found in the log may stay open.
    ///
    /// The wall clock says how much of its time is over. It may have jumped, so every transaction gets at least as long
    /// as its producer can expect between two looks at the timeouts, and never more than it asked for.
    fn time_left(&self, transaction: &Transaction, now: Timestamp) -> i32 {
        let timeout_ms = transaction.timeout_ms;
        let least = i64::try_from(self.config.abort_interval_ms).unwrap_or(i64::MAX).min(timeout_ms.into());
        let left = transaction.started.0.saturating_add(timeout_ms.into()).saturating_sub(now.0);
        i32::try_from(left.max(least)).unwrap_or(i32::MAX).min(timeout_ms)
    }
}

/// Whether this response could mislead a producer if it came from a replaced coordinator. Only a write rules that out.
fn needs_leadership(request: &Request<'_>, response: &Response) -> bool {
    match (request, response) {
        (Request::End(_), Response::Producer(Ok(_))) => true,
        // Without an epoch for each transaction, the open one may be an earlier one that the successor has ended.
        (Request::Add(add), Response::Done(Ok(()))) => add.client_version < 2,
        (Request::Verify(add), Response::Verified(Ok(verified))) => *verified != add.partitions,
        (_, Response::Producer(Err(code)) | Response::Done(Err(code)) | Response::Verified(Err(code))) => {
            use TransactionError::{Fenced, InvalidState, UnknownProducer};
            [Fenced, InvalidState, UnknownProducer].iter().any(|error| error.code() == *code)
        }
        _ => false,
    }
}

impl Coordinator for TransactionCoordinator {
    type Request<'a> = Request<'a>;
    type Response = Response;
    type Change = Change;
    type Effect = Ending;
    type Before = (Arc<str>, Option<Transaction>);

    /// Sets the deadlines of open transactions, and has all markers written again for those whose end is decided.
    fn loaded(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        for (id, transaction) in self.state.iter() {
            let mut session = Session::new(now);
            match transaction.status {
                Status::Ongoing if transaction.timeout_ms != WITHOUT_TIMEOUT => {
                    session.deadline = Self::deadline(self.time_left(transaction, now.wall), now.mono);
                }
                Status::PrepareCommit | Status::PrepareAbort => {
                    session.ending = Some(now.mono);
                    outcome.effects.push(Ending::of(id, transaction, now.mono));
                }
                _ => continue,
            }
            outcome.changes.push(Change::Session(Arc::clone(id), session));
        }
        outcome.changes.push(Change::Began(now));
        outcome.changes.push(Change::NextExpiry(now.mono.plus_ms(self.config.expiry_interval_ms)));
        outcome
    }

    fn handle(&self, now: Now, token: Token, request: Request<'_>) -> Outcome {
        let outcome = self.decide(now, token, &request);
        self.hold(now, token, request, outcome)
    }

    fn on_timeout(&self, now: Now) -> Outcome {
        if self.soft.held.next().is_some_and(|at| at <= now.mono) {
            return self.answer_held(now);
        }
        match self.next_abort() {
            Some(at) if at <= now.mono => self.abort_late(now),
            _ if self.soft.next_expiry <= now.mono => self.expire(now),
            _ => Outcome::nothing(),
        }
    }

    fn poll_timeout(&self) -> Option<Monotonic> {
        [self.next_abort(), self.soft.held.next(), Some(self.soft.next_expiry)].into_iter().flatten().min()
    }

    fn replay(&mut self, _: Position, key: &[u8], value: Option<&[u8]>) {
        match self.state.replay(key, value) {
            Some(id) if self.state.get(&id).is_some() => self.soft.expirations.set(&id, Monotonic(0)),
            Some(id) => self.soft.expirations.remove(&id),
            None => {}
        }
    }

    fn keep(&self, _: Position, key: &[u8], before: &mut Vec<Self::Before>) {
        before.extend(self.state.before(key));
    }

    fn exchange(&mut self, (id, transaction): &mut Self::Before) {
        self.state.exchange(id, transaction);
    }

    fn asks_for_committed(request: &Request<'_>) -> bool {
        matches!(request, Request::List(_) | Request::Describe { .. })
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Session(id, session) => {
                let before = self.soft.sessions.insert(Arc::clone(&id), session).and_then(|before| before.deadline);
                if session.ending.is_none() {
                    self.soft.held.complete(&id);
                }
                self.soft.reschedule(id, before, session.deadline);
            }
            Change::Gone(id) => {
                let before = self.soft.sessions.remove(&id).and_then(|before| before.deadline);
                self.soft.reschedule(id, before, None);
            }
            Change::NextExpiry(at) => self.soft.next_expiry = at,
            Change::Examined(id, at) => self.soft.expirations.set(&id, at),
            Change::Began(at) => self.soft.began = at,
            Change::Held(token, waiting) => {
                let session = self.soft.sessions.get(waiting.id());
                let is_complete = session.is_none_or(|session| session.ending.is_none());
                self.soft.held.add(token, waiting, is_complete);
            }
            Change::Answered(token) => self.soft.held.remove(token),
            Change::Event(event) => self.events.push(event),
        }
    }

    fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    fn unload(self, error: ErrorCode) -> Vec<Completion<Response>> {
        self.soft.held.refuse(error)
    }

    fn fail(response: &mut Response, error: ErrorCode) {
        response.fail(error);
    }
}

#[cfg(test)]
mod tests;
