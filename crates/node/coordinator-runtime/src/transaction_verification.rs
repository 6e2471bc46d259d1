//! Lets partition leaders ask the transaction coordinator before they append the first batch of a transaction.
//!
//! ```text
//! producer ─▶ first batch ─▶ guard ─▶ verify() ─▶ AddPartitionsToTxn ─▶ coordinator
//!         ◀─ result ◀─ append with the guard ◀─ pending ◀─── verdicts ◀──┘
//! ```
//!
//! - In the second version of transactions, the coordinator adds the partition when the leader asks. In the first, the
//!   client has added it already, and the coordinator only checks (`verify_only`).
//! - Verifications gather while a request to the same coordinator is in flight, and share the next request. That one
//!   waits for the first response, but only for `MOMENT_MS`.
//! - While the producer's previous transaction is being completed, the coordinator delays its response. If that takes
//!   too long, it returns CONCURRENT_TRANSACTIONS, as Kafka's coordinators do at once. The leader then retries for
//!   `add.partitions.to.txn.retry.backoff.max.ms`.
//!
//! If a marker arrives during verification, Kafka returns INVALID_TXN_STATE. Milena returns a retriable error, because
//! the marker may be a late one from the previous transaction.
//!
//! Source: Kafka `AddPartitionsToTxnManager`, `ReplicaManager.handleProduceAppend`; KIP-890.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Poll, Waker},
};

use coordinator::partition_for;
use metadata::topic_name::TRANSACTION_STATE;
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::add_partitions_to_txn::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Monotonic, ProducerEpoch, ProducerId, Str},
};
use server_common::{
    Destination, MetadataCache, NoResponse, Notify, Outbox, PendingResponse, PendingResult, Promise, Purpose,
    RawResponse, promise,
};

const LOG_TARGET: &str = "milena_broker::coordinators::verify";

/// How many connections to a transaction coordinator there are. There are several because
/// responses on one connection keep their order, and the coordinator delays some of them.
const CONNECTIONS: usize = 4;

/// How long later questions wait for a response to an earlier request before they are sent as well.
const MOMENT_MS: u64 = 5;

/// How long a coordinator may take to respond. The default of Kafka's `request.timeout.ms`.
pub const VERIFICATION_TIMEOUT_MS: u64 = 30_000;

/// The most transactions in one request.
const TRANSACTIONS_MAX: usize = 1000;

/// The most memory for batches that wait for a coordinator.
const PARKED_BYTES_MAX: usize = 64 << 20;

/// Asks whether partitions belong to a transaction.
#[derive(Clone, Debug)]
pub struct VerificationRequest {
    pub transactional_id: Str<'static>,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// Topics and partition indexes.
    pub partitions: Vec<(Arc<str>, i32)>,
    /// Whether the coordinator adds the partitions. If so, the question is repeated while the previous transaction is
    /// being completed.
    pub adds_partitions: bool,
}

/// The coordinator's result for each partition of a [`VerificationRequest`], in the same order. NONE: the batch may be
/// appended.
pub type VerificationResults = Vec<ErrorCode>;

struct Waiting {
    question: VerificationRequest,
    /// Until when the question may be repeated.
    again_until: Monotonic,
    promise: Promise<VerificationResults>,
}

impl Waiting {
    fn refuse(self, error: ErrorCode) {
        let verdicts = vec![error; self.question.partitions.len()];
        self.promise.complete(verdicts);
    }
}

/// The questions for one coordinator.
#[derive(Default)]
struct CoordinatorQueue {
    next: VecDeque<Waiting>,
    /// Requests in flight, at most one on each of the [`CONNECTIONS`].
    under_way: Vec<InFlight>,
}

struct InFlight {
    connection: usize,
    since: Monotonic,
    asked: PendingResponse,
    about: Vec<Waiting>,
}

#[derive(Default)]
struct State {
    talks: SortedMap<BrokerId, CoordinatorQueue>,
    /// Verifications to repeat, ordered by time.
    again: VecDeque<(Monotonic, Waiting)>,
}

/// See the [module](self).
#[derive(Default)]
pub struct TransactionVerifier {
    state: Mutex<State>,
    parked: Arc<AtomicUsize>,
    /// Wakes the worker that calls [`step`](Self::step).
    pub notify: Arc<Notify>,
}

impl std::fmt::Debug for TransactionVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").field("parked", &self.parked).finish_non_exhaustive()
    }
}

/// Reserves memory for a waiting batch until it is dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    all: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl TransactionVerifier {
    /// Reserves memory for a batch that has to wait. `None` if waiting batches use too much already.
    #[must_use]
    pub fn reserve_memory(&self, bytes: usize) -> Option<MemoryReservation> {
        let parked = MemoryReservation { all: Arc::clone(&self.parked), bytes };
        let before = self.parked.fetch_add(bytes, Ordering::Relaxed);
        (before + bytes <= PARKED_BYTES_MAX).then_some(parked)
    }

    /// Queues a question for the transaction's coordinator.
    pub fn verify(
        &self,
        metadata_cache: &MetadataCache,
        question: VerificationRequest,
        now: Monotonic,
    ) -> PendingResult<VerificationResults> {
        let (promise, pending) = promise();
        let again_ms = if question.adds_partitions {
            let again_ms = metadata_cache.int_config("add.partitions.to.txn.retry.backoff.max.ms");
            u64::try_from(again_ms).unwrap_or(0)
        } else {
            0
        };
        let waiting = Waiting { question, again_until: now.plus_ms(again_ms), promise };
        self.state.lock().add(metadata_cache, waiting);
        self.notify.notify_one();
        pending
    }

    /// Whether a leader has to ask the coordinator at all (`transaction.partition.verification.enable`).
    #[must_use]
    pub fn is_needed(metadata_cache: &MetadataCache, adds_partitions: bool) -> bool {
        let image = metadata_cache.image();
        adds_partitions || metadata_cache.config_layers(&image).boolean("transaction.partition.verification.enable")
    }

    /// Sends queued questions, and handles the responses.
    ///
    /// # Returns
    /// When to call it again if `notify` does not wake the worker first.
    pub fn step(&self, metadata_cache: &MetadataCache, outbox: &Outbox, now: Monotonic) -> Option<Monotonic> {
        let waker = Waker::from(Arc::clone(&self.notify));
        let state = &mut *self.state.lock();
        while let Some((_, waiting)) = state.again.pop_front_if(|(at, _)| *at <= now) {
            state.add(metadata_cache, waiting);
        }
        for (&broker, talk) in &mut state.talks {
            // Poll again after sending: only a poll registers the waker.
            let mut again = talk.hear(now, &waker);
            talk.ask(broker, outbox, now);
            again.extend(talk.hear(now, &waker));
            if !again.is_empty() {
                let backoff_ms = metadata_cache.int_config("add.partitions.to.txn.retry.backoff.ms");
                let again_at = now.plus_ms(u64::try_from(backoff_ms).unwrap_or(0));
                state.again.extend(again.into_iter().map(|waiting| (again_at, waiting)));
            }
        }
        let due = state.talks.values().filter_map(|talk| talk.due(now));
        due.chain(state.again.front().map(|(at, _)| *at)).min()
    }
}

impl State {
    /// Queues a question for its coordinator.
    fn add(&mut self, metadata_cache: &MetadataCache, waiting: Waiting) {
        let image = metadata_cache.image();
        let leader = image.topics.by_name(TRANSACTION_STATE).and_then(|topic| {
            let count = i32::try_from(topic.partitions.len()).ok()?;
            topic.partitions.get(&partition_for(&waiting.question.transactional_id, count))?.leader
        });
        match leader {
            Some(leader) => self.talks.entry(leader).or_default().next.push_back(waiting),
            None => waiting.refuse(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }
}

impl CoordinatorQueue {
    /// The connection for the next request. `None` while the request has to wait.
    fn free_connection(&self, now: Monotonic) -> Option<usize> {
        let is_long = |one: &InFlight| one.since.plus_ms(MOMENT_MS) <= now;
        let is_free = |connection: &usize| self.under_way.iter().all(|one| one.connection != *connection);
        if self.under_way.iter().all(is_long) { (0..CONNECTIONS).find(is_free) } else { None }
    }

    /// When to call [`TransactionVerifier::step`] again if no response arrives first.
    fn due(&self, now: Monotonic) -> Option<Monotonic> {
        let deadlines = self.under_way.iter().map(|one| one.asked.deadline());
        let moments = self.under_way.iter().map(|one| one.since.plus_ms(MOMENT_MS)).filter(|at| *at > now);
        deadlines.chain(moments.filter(|_| !self.next.is_empty())).min()
    }

    /// Sends the gathered questions, unless they have to wait.
    fn ask(&mut self, broker: BrokerId, outbox: &Outbox, now: Monotonic) {
        let Some(connection) = self.free_connection(now).filter(|_| !self.next.is_empty()) else { return };
        // A request may contain each transaction only once.
        let (mut named, mut about, mut later) = (SortedSet::new(), Vec::new(), VecDeque::new());
        for waiting in self.next.drain(..) {
            if about.len() < TRANSACTIONS_MAX && named.insert(waiting.question.transactional_id.clone()) {
                about.push(waiting);
            } else {
                later.push_back(waiting);
            }
        }
        self.next = later;
        let transactions = about.iter().map(|waiting| transaction(&waiting.question)).collect();
        let request = AddPartitionsToTxnRequest { transactions, ..AddPartitionsToTxnRequest::default() };
        let asked = outbox.send(
            Destination::Broker { id: broker, purpose: Purpose::Verification(connection) },
            request,
            now.plus_ms(VERIFICATION_TIMEOUT_MS),
        );
        self.under_way.push(InFlight { connection, since: now, asked, about });
    }

    /// Handles the responses that have arrived. Returns the questions to repeat.
    fn hear(&mut self, now: Monotonic, waker: &Waker) -> Vec<Waiting> {
        let mut again = Vec::new();
        self.under_way.retain_mut(|one| {
            let Poll::Ready(response) = one.asked.poll(now, waker) else { return true };
            again.extend(handle_response(std::mem::take(&mut one.about), response, now));
            false
        });
        again
    }
}

/// Handles a response. Returns the questions to repeat.
fn handle_response(about: Vec<Waiting>, raw: Result<RawResponse, NoResponse>, now: Monotonic) -> Vec<Waiting> {
    let response = raw.as_ref().map_err(|error| *error);
    let error = match response.and_then(|raw| raw.read::<AddPartitionsToTxnRequest<'_>>()) {
        Ok(response) if response.error_code == ErrorCode::NONE => return settle(about, &response, now),
        // Clients should not learn that brokers lack the permission to ask each other.
        Ok(response) if response.error_code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED => ErrorCode::INVALID_TXN_STATE,
        Ok(response) => response.error_code,
        // An older coordinator does not support the question. Append the batch unchecked.
        Err(NoResponse::Unsupported) => ErrorCode::NONE,
        Err(error) => {
            tracing::warn!(
                target: LOG_TARGET, %error,
                "cannot verify open transactions with a transaction coordinator"
            );
            ErrorCode::NETWORK_EXCEPTION
        }
    };
    about.into_iter().for_each(|waiting| waiting.refuse(error));
    Vec::new()
}

fn transaction(question: &VerificationRequest) -> AddPartitionsToTxnTransaction<'static> {
    let mut topics = Vec::<AddPartitionsToTxnTopic<'static>>::new();
    for (topic, partition) in &question.partitions {
        match topics.last_mut().filter(|last| last.name == **topic) {
            Some(last) => last.partitions.push(*partition),
            None => {
                topics.push(AddPartitionsToTxnTopic { name: topic.to_string().into(), partitions: vec![*partition] })
            }
        }
    }
    AddPartitionsToTxnTransaction {
        transactional_id: question.transactional_id.clone(),
        producer_id: question.producer_id,
        producer_epoch: question.producer_epoch,
        verify_only: !question.adds_partitions,
        topics,
    }
}

/// Completes each verification with the coordinator's results. Returns those to repeat.
fn settle(about: Vec<Waiting>, response: &AddPartitionsToTxnResponse<'_>, now: Monotonic) -> Vec<Waiting> {
    let mut codes = SortedMap::new();
    for transaction in &response.results_by_transaction {
        for topic in &transaction.topic_results {
            for partition in &topic.results_by_partition {
                let key = (transaction.transactional_id.as_bytes(), topic.name.as_bytes(), partition.partition_index);
                codes.insert(key, partition.partition_error_code);
            }
        }
    }
    let mut again = Vec::new();
    for waiting in about {
        let id = waiting.question.transactional_id.as_bytes();
        let verdict = |(topic, partition): &(Arc<str>, i32)| match codes.get(&(id, topic.as_bytes(), *partition)) {
            None => ErrorCode::NETWORK_EXCEPTION,
            // Producers can handle this error.
            Some(&ErrorCode::PRODUCER_FENCED) => ErrorCode::INVALID_PRODUCER_EPOCH,
            Some(code) => *code,
        };
        let verdicts = waiting.question.partitions.iter().map(verdict).collect::<VerificationResults>();
        if now < waiting.again_until && verdicts.contains(&ErrorCode::CONCURRENT_TRANSACTIONS) {
            again.push(waiting);
        } else {
            waiting.promise.complete(verdicts);
        }
    }
    again
}
