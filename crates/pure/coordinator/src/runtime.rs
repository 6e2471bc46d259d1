//! What all coordinators have in common.
//!
//! A coordinator is a state machine for one partition of an internal topic. Kafka runs each one on a thread, and keeps
//! snapshots to roll back to. Here nothing has to be rolled back, because a decision cannot change anything:
//!
//! ```text
//!            handle / on_timeout                 replay, apply                    committed(hw)
//! request ───────────────────────► Outcome ───────────────────────► waiting ───────────────────────► answer
//!            reads state              │      once the log has the      │     once the records
//!                                     ▼      records                   ▼     are committed
//!                              append failed: nothing has changed   leadership lost: all thrown away
//! ```
//!
//! 1. [`Shard::handle`] asks the coordinator, which looks at its state and returns an [`Outcome`].
//! 2. An outcome without records takes effect at once. Otherwise the result is [`Step::Append`]: the driver, which
//!    still holds the shard's lock, appends the records to the partition's log.
//! 3. [`Shard::appended`] replays the records and applies the soft changes, so that the next request sees the new
//!    state. [`Shard::append_failed`] returns an error to the requester, and the state does not change.
//! 4. Every response may depend on records that are not committed yet. It waits in the shard until [`Shard::committed`]
//!    gets a high watermark that covers everything that was appended when it was decided. Like Kafka's runtime, this is
//!    not precise: a response may have to wait for the records of another group, for the duration of one sync.
//!
//! Requests that only read the committed state, such as ListGroups, do not wait: [`past`] has that state.
//!
//! Work elsewhere that follows from a decision, such as writing the markers of a transaction, is an
//! [effect](Coordinator::Effect). It is released like a response, once the records are committed, and its result comes
//! back as a request. After a crash, [`Coordinator::loaded`] finds the decisions whose effects may be missing, so every
//! effect has to be safe to repeat.
//!
//! When the partition gets another leader, or when it is unknown whether an append reached the log, [`Shard::unload`]
//! consumes the shard and answers all waiting requests. The partition is then loaded again, into a new state.
//!
//! *Soft* state is not in the log: timers, and members that wait in a join. Only [`Coordinator::Change`]s modify it.
//!
//! Source: Kafka `CoordinatorRuntime`, `CoordinatorShard`, `CoordinatorResult`.

use std::collections::VecDeque;

use protocol::{
    ErrorCode, bugs,
    types::{Monotonic, Now, Offset, OffsetRange, ProducerEpoch, ProducerId},
};

mod past;

use self::past::Past;
pub(crate) use self::past::exchange;
use crate::event::Event;

/// How long a timer's decision waits if its records could not be appended.
///
/// Kafka's runtime waits just as long. Trying again at once would keep the CPU busy while the disk is full.
const RETRY_AFTER_FAILED_TIMER_MS: u64 = 500;

/// Identifies a request: a number from the driver, unique among the requests that have not been answered. Each request
/// gets exactly one response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(pub u64);

/// A record to append. Without a value, it deletes the key (a tombstone).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The key as stored, including its type.
    pub key: Vec<u8>,
    /// The value as stored, including its version.
    pub value: Option<Vec<u8>>,
}

/// The position of a replayed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Its offset in the partition.
    pub offset: Offset,
    /// The producer, if the record belongs to a transaction; it takes effect with that producer's marker. `None`
    /// outside transactions, even for idempotent producers.
    pub transaction: Option<ProducerId>,
}

/// How a transaction ended, according to its control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// The records of the transaction take effect.
    Commit,
    /// The records of the transaction are ignored.
    Abort,
}

/// A response, and the request that it belongs to.
#[derive(Clone, Debug, PartialEq)]
pub struct Completion<R> {
    /// From [`Shard::handle`].
    pub token: Token,
    /// The response.
    pub response: R,
}

/// The writer of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Writer {
    /// The coordinator itself.
    #[default]
    Coordinator,
    /// A producer, within its transaction.
    Transaction {
        /// The producer.
        producer_id: ProducerId,
        /// Its epoch.
        producer_epoch: ProducerEpoch,
    },
}

/// A decision. Nothing has happened yet.
pub struct Outcome<C: Coordinator + ?Sized> {
    /// The records to append, in this order and as one batch.
    pub records: Vec<Record>,
    /// Who writes them.
    pub writer: Writer,
    /// Responses to send once the records are committed, not only to the requester.
    pub complete: Vec<Completion<C::Response>>,
    /// How the soft state changes once the records are in the log.
    pub changes: Vec<C::Change>,
    /// What to do elsewhere once the records are committed.
    pub effects: Vec<C::Effect>,
    /// The error response for the requester, if the records cannot be appended. Only needed if the requester is not in
    /// [`complete`](Self::complete), because it would have been parked.
    pub otherwise: Option<C::Response>,
}

impl<C: Coordinator + ?Sized> std::fmt::Debug for Outcome<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outcome").field("records", &self.records).field("writer", &self.writer).finish_non_exhaustive()
    }
}

impl<C: Coordinator + ?Sized> Outcome<C> {
    /// An outcome that does nothing.
    #[must_use]
    pub const fn nothing() -> Self {
        Self {
            records: Vec::new(),
            writer: Writer::Coordinator,
            complete: Vec::new(),
            changes: Vec::new(),
            effects: Vec::new(),
            otherwise: None,
        }
    }

    /// An outcome that is only a response.
    pub fn answer(token: Token, response: C::Response) -> Self {
        Self { complete: vec![Completion { token, response }], ..Self::nothing() }
    }

    /// Adds a response.
    pub fn answer_also(&mut self, token: Token, response: C::Response) {
        self.complete.push(Completion { token, response });
    }
}

/// Responses and effects that no longer wait for the log.
#[must_use = "those who wait are answered by sending this"]
pub struct Released<C: Coordinator> {
    /// Responses to send.
    pub complete: Vec<Completion<C::Response>>,
    /// What to do elsewhere.
    pub effects: Vec<C::Effect>,
}

impl<C: Coordinator> std::fmt::Debug for Released<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let tokens = self.complete.iter().map(|completion| completion.token).collect::<Vec<_>>();
        f.debug_struct("Released").field("complete", &tokens).field("effects", &self.effects.len()).finish()
    }
}

impl<C: Coordinator> Default for Released<C> {
    fn default() -> Self {
        Self { complete: Vec::new(), effects: Vec::new() }
    }
}

/// A state machine for one partition. Methods with `&self` decide, and the others change it.
pub trait Coordinator {
    /// A request.
    type Request<'a>;
    /// A response.
    type Response;
    /// A change to the soft state.
    type Change;
    /// Something to do elsewhere once a decision is committed. It may be done more than once.
    type Effect;
    /// The state that a record has replaced.
    type Before;

    /// How long a response waits for its records to be committed. After that it becomes an error, and the client asks
    /// again. Kafka's `offsets.commit.timeout.ms`.
    fn commit_timeout_ms(&self) -> u64 {
        5_000
    }

    /// Decides what to do after the log was read: starts timers, and repeats the effects of earlier decisions, which
    /// may never have happened. Anything that needs records has to wait for [`on_timeout`](Self::on_timeout).
    fn loaded(&self, _now: Now) -> Outcome<Self> {
        Outcome::nothing()
    }

    /// Decides about a request.
    fn handle(&self, now: Now, token: Token, request: Self::Request<'_>) -> Outcome<Self>;

    /// Decides what to do because time has passed. Called at or after [`poll_timeout`](Self::poll_timeout). Once the
    /// outcome has taken effect, that must be later than before, or at least closer to it.
    fn on_timeout(&self, now: Now) -> Outcome<Self>;

    /// When to call [`on_timeout`](Self::on_timeout). May be too early, but never too late.
    fn poll_timeout(&self) -> Option<Monotonic>;

    /// Applies a record from the log. It must never panic, because the bytes come from a disk, and perhaps from another
    /// program.
    fn replay(&mut self, at: Position, key: &[u8], value: Option<&[u8]>);

    /// Ends a transaction whose records were replayed earlier. Most coordinators have no transactions in their logs.
    fn end_transaction(&mut self, _producer: ProducerId, _marker: Marker) {}

    /// Adds to `before` what a record with this key is about to replace, unless an earlier record of its batch has
    /// replaced it already. May leave out state that does not matter to requests that [ask for the committed
    /// state](Self::asks_for_committed).
    fn keep(&self, _at: Position, _key: &[u8], _before: &mut Vec<Self::Before>) {}

    /// The same for the end of a transaction.
    fn keep_transaction(&self, _producer: ProducerId, _marker: Marker, _before: &mut Vec<Self::Before>) {}

    /// Swaps a value in the state with the one that was there before.
    fn exchange(&mut self, _before: &mut Self::Before) {}

    /// Whether a request only reads the committed state. Its response does not wait for the log.
    fn asks_for_committed(_request: &Self::Request<'_>) -> bool {
        false
    }

    /// Whether the response to such a request depends on this value.
    fn looks_at(_request: &Self::Request<'_>, _before: &Self::Before) -> bool {
        true
    }

    /// Applies a soft change, after the records that belong to it were replayed.
    fn apply(&mut self, change: Self::Change);

    /// Takes what has happened since the last call. The log of the node needs it, and nothing else.
    fn take_events(&mut self) -> Vec<Event> {
        Vec::new()
    }

    /// Ends the coordinator, and returns a response with `error` for each parked request.
    fn unload(self, error: ErrorCode) -> Vec<Completion<Self::Response>>;

    /// Replaces the content of a response with `error`, even if it is a refusal: that may be based on uncommitted
    /// records.
    fn fail(response: &mut Self::Response, error: ErrorCode);
}

/// What the driver has to do after a request or a timer.
#[derive(Debug)]
#[must_use = "a step that is dropped leaves its requester without an answer"]
pub enum Step<C: Coordinator> {
    /// Nothing to append. Other requests may have been parked.
    Done(Released<C>),
    /// Append [`Append::records`], and then call [`Shard::appended`] or [`Shard::append_failed`] before anything else.
    Append(Append<C>),
}

/// A decision whose records have to be appended.
#[must_use = "the driver has to append the records and say what came of it"]
pub struct Append<C: Coordinator> {
    outcome: Outcome<C>,
    /// `None` if a timer caused the decision.
    requester: Option<Token>,
    now: Now,
}

impl<C: Coordinator> std::fmt::Debug for Append<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Append").field("records", &self.outcome.records).finish_non_exhaustive()
    }
}

impl<C: Coordinator> Append<C> {
    /// The records to append, as one batch and in this order. Never empty.
    #[must_use]
    pub fn records(&self) -> &[Record] {
        &self.outcome.records
    }

    /// Who writes them.
    #[must_use]
    pub const fn writer(&self) -> Writer {
        self.outcome.writer
    }
}

struct Waiting<T> {
    /// It waits until everything below this offset is committed.
    end: Offset,
    since: Monotonic,
    what: T,
}

/// A coordinator with the responses that wait for the log. A driver has one per partition, under a lock.
pub struct Shard<C: Coordinator> {
    core: C,
    /// The end of what was appended and replayed. Never decreases.
    appended: Offset,
    /// The highest high watermark so far. It may be higher than `appended` because of a control record.
    committed: Offset,
    /// The end of the log when the coordinator loaded it. The previous leader may have told clients about all these
    /// records, so until they are committed again, no response may show an earlier state.
    found: Offset,
    /// The state that the records between `committed` and `appended` have replaced.
    past: Past<C>,
    /// In the order of the decisions, and ascending by `end`.
    waiting: VecDeque<Waiting<Completion<C::Response>>>,
    /// Likewise.
    effects: VecDeque<Waiting<C::Effect>>,
    /// Timers wait until this time.
    not_before: Monotonic,
}

impl<C: Coordinator> Shard<C> {
    /// A shard for a coordinator that has replayed the log below `end`. Everything below `high_watermark` is committed.
    pub const fn new(core: C, end: Offset, high_watermark: Offset) -> Self {
        Self {
            core,
            appended: end,
            committed: high_watermark,
            found: end,
            past: Past::new(),
            waiting: VecDeque::new(),
            effects: VecDeque::new(),
            not_before: Monotonic(0),
        }
    }

    /// The coordinator, for reading.
    pub const fn core(&self) -> &C {
        &self.core
    }

    /// The end of what was appended and replayed.
    #[must_use]
    pub const fn appended_to(&self) -> Offset {
        self.appended
    }

    /// The highest high watermark so far.
    #[must_use]
    pub const fn committed_to(&self) -> Offset {
        self.committed
    }

    /// Takes what has happened since the last call. It counts once everything that is appended now is committed.
    pub fn take_events(&mut self) -> Vec<Event> {
        self.core.take_events()
    }

    /// Starts the coordinator. Call this once, before anything else.
    ///
    /// # Panics
    /// If the coordinator wants to append something.
    pub fn begin(&mut self, now: Now) -> Released<C> {
        if bugs::on("elected-is-committed") {
            self.committed = self.appended;
        }
        let outcome = self.core.loaded(now);
        match self.step(outcome, None, now) {
            Step::Done(released) => released,
            Step::Append(append) => panic!("a coordinator cannot begin with {append:?}"),
        }
    }

    /// Handles a request.
    ///
    /// There is exactly one response for `token`: in the returned step, or from a later call.
    pub fn handle(&mut self, now: Now, token: Token, request: C::Request<'_>) -> Step<C> {
        let is_behind = self.found <= self.committed && self.committed < self.appended;
        if is_behind && C::asks_for_committed(&request) && !bugs::on("reads-need-no-commit") {
            // A batch may have been committed before it was kept.
            self.past.forget(self.committed);
            let Outcome { complete, .. } = self.past.handle(&mut self.core, now, token, request);
            return Step::Done(Released { complete, effects: Vec::new() });
        }
        let outcome = self.core.handle(now, token, request);
        self.step(outcome, Some(token), now)
    }

    /// Lets a test see the coordinator as it was when it had only replayed what is committed.
    #[cfg(test)]
    pub(crate) fn look_at_committed(&mut self, see: impl FnOnce(&C)) {
        self.past.look(&mut self.core, see);
    }

    /// When to call [`tick`](Self::tick) if nothing else happens.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Monotonic> {
        let timer = self.core.poll_timeout().map(|at| at.max(self.not_before));
        timer.into_iter().chain(self.give_up_at()).min()
    }

    /// When the response that has waited longest becomes an error.
    fn give_up_at(&self) -> Option<Monotonic> {
        self.waiting.front().map(|waiting| waiting.since.plus_ms(self.core.commit_timeout_ms()))
    }

    /// Handles one timer that is due at `now`. Call it again until [`poll_timeout`](Self::poll_timeout) is after `now`.
    pub fn tick(&mut self, now: Now) -> Step<C> {
        let mut late = Vec::new();
        while self.give_up_at().is_some_and(|at| at <= now.mono)
            && let Some(Waiting { what: mut completion, .. }) = self.waiting.pop_front()
        {
            C::fail(&mut completion.response, append_error(ErrorCode::REQUEST_TIMED_OUT));
            late.push(completion);
        }
        if !late.is_empty() || self.poll_timeout().is_none_or(|at| at > now.mono) {
            return Step::Done(Released { complete: late, effects: Vec::new() });
        }
        let outcome = self.core.on_timeout(now);
        self.step(outcome, None, now)
    }

    fn step(&mut self, outcome: Outcome<C>, requester: Option<Token>, now: Now) -> Step<C> {
        if !outcome.records.is_empty() {
            return Step::Append(Append { outcome, requester, now });
        }
        let Outcome { complete, changes, effects, .. } = outcome;
        changes.into_iter().for_each(|change| self.core.apply(change));
        if self.appended <= self.committed || bugs::on("reads-need-no-commit") {
            return Step::Done(Released { complete, effects });
        }
        self.wait(complete, effects, now);
        Step::Done(Released::default())
    }

    fn wait(&mut self, complete: Vec<Completion<C::Response>>, effects: Vec<C::Effect>, now: Now) {
        let (end, since) = (self.appended, now.mono);
        self.waiting.extend(complete.into_iter().map(|what| Waiting { end, since, what }));
        self.effects.extend(effects.into_iter().map(|what| Waiting { end, since, what }));
    }

    /// Call this when the records of `append` are in the log at `offsets`. They do not have to be committed yet.
    ///
    /// The responses wait until [`committed`](Self::committed) gets a high watermark of at least `offsets.end`, even if
    /// it was already there.
    ///
    /// # Panics
    /// If the number of `offsets` differs from the number of records, or they come before earlier ones.
    pub fn appended(&mut self, append: Append<C>, offsets: OffsetRange) {
        let Append { outcome, now, .. } = append;
        assert_eq!(offsets.end.0 - offsets.start.0, outcome.records.len() as i64, "one offset for each record");
        assert!(offsets.start >= self.appended, "appended at {offsets:?}, before {:?}", self.appended);
        let transaction = match outcome.writer {
            Writer::Coordinator => None,
            Writer::Transaction { producer_id, .. } => Some(producer_id),
        };
        let mut before = Vec::new();
        for (offset, record) in (offsets.start.0..).map(Offset).zip(&outcome.records) {
            let at = Position { offset, transaction };
            self.core.keep(at, &record.key, &mut before);
            self.core.replay(at, &record.key, record.value.as_deref());
        }
        self.past.keep(offsets.start, before);
        self.appended = offsets.end;
        outcome.changes.into_iter().for_each(|change| self.core.apply(change));
        self.wait(outcome.complete, outcome.effects, now);
    }

    /// Call this when the records of `append` are not in the log and never will be.
    ///
    /// The requester gets the error that Kafka's coordinator returns for `error`. Parked requests stay parked, and the
    /// state does not change. If it is unknown whether the records are in the log, call [`unload`](Self::unload)
    /// instead.
    #[must_use = "the requester waits for its answer"]
    pub fn append_failed(&mut self, append: Append<C>, error: ErrorCode) -> Vec<Completion<C::Response>> {
        if bugs::on("state-without-log") {
            let at = Position { offset: self.appended, transaction: None };
            append.records().iter().for_each(|record| self.core.replay(at, &record.key, record.value.as_deref()));
        }
        let Some(token) = append.requester else {
            self.not_before = append.now.mono.plus_ms(RETRY_AFTER_FAILED_TIMER_MS);
            return Vec::new();
        };
        let own = append.outcome.complete.into_iter().find(|completion| completion.token == token);
        let mut response = own
            .map(|completion| completion.response)
            .or(append.outcome.otherwise)
            .expect("an outcome with records answers its requester or says what it gets otherwise");
        C::fail(&mut response, append_error(error));
        vec![Completion { token, response }]
    }

    /// Call this when everything below `high_watermark` is committed. Returns what no longer has to wait.
    pub fn committed(&mut self, high_watermark: Offset) -> Released<C> {
        self.committed = self.committed.max(high_watermark);
        self.past.forget(self.committed);
        Released { complete: due(&mut self.waiting, self.committed), effects: due(&mut self.effects, self.committed) }
    }

    /// Applies a record that another writer appended, such as an offset committed in a transaction.
    pub fn replay(&mut self, at: Position, key: &[u8], value: Option<&[u8]>) {
        let mut before = Vec::new();
        self.core.keep(at, key, &mut before);
        self.past.keep(at.offset, before);
        self.core.replay(at, key, value);
        self.appended = self.appended.max(at.offset.plus(1));
    }

    /// Ends a transaction, because there is a control record at `at`.
    pub fn end_transaction(&mut self, at: Offset, producer: ProducerId, marker: Marker) {
        let mut before = Vec::new();
        self.core.keep_transaction(producer, marker, &mut before);
        self.past.keep(at, before);
        self.core.end_transaction(producer, marker);
        self.appended = self.appended.max(at.plus(1));
    }

    /// Ends the shard, and returns a response with `error` for every waiting request. The error is usually
    /// `NOT_COORDINATOR`.
    #[must_use = "those who wait are answered by sending this"]
    pub fn unload(self, error: ErrorCode) -> Vec<Completion<C::Response>> {
        let mut completions: Vec<_> = self.waiting.into_iter().map(|waiting| waiting.what).collect();
        for completion in &mut completions {
            C::fail(&mut completion.response, error);
        }
        completions.extend(self.core.unload(error));
        completions
    }
}

/// Takes the entries that wait for offsets up to `committed`.
fn due<T>(waiting: &mut VecDeque<Waiting<T>>, committed: Offset) -> Vec<T> {
    if waiting.front().is_none_or(|first| first.end > committed) {
        return Vec::new();
    }
    let due = waiting.partition_point(|waiting| waiting.end <= committed);
    waiting.drain(..due).map(|waiting| waiting.what).collect()
}

/// The error for a client when the log refuses a record. Clients of a coordinator do not know about its log.
///
/// Source: Kafka `GroupMetadataManager.appendGroupMetadataErrorToResponseError`, `handleOperationException`.
#[must_use]
pub const fn append_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::NOT_ENOUGH_REPLICAS | ErrorCode::REQUEST_TIMED_OUT => {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::NOT_COORDINATOR,
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE | ErrorCode::INVALID_FETCH_SIZE => {
            ErrorCode::UNKNOWN_SERVER_ERROR
        }
        error => error,
    }
}

#[cfg(test)]
mod tests;
