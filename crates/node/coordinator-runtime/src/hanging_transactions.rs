//! Finds hanging transactions: they are open in a partition that this node leads, but no coordinator knows them.
//! Nothing will ever end them, so consumers with `read_committed` are stuck.
//!
//! Only a bug or lost data can cause that, so the search runs once after a crash, and then once a day. It asks all
//! brokers for the transactions of the producers in question. A coordinator that is just moving between brokers may be
//! missed by every one of them, so a transaction counts as hanging only if it is unknown twice in a row.
//!
//! A transaction that ACLs hide would look as if it hung, so the request asks for those too. Apache Kafka and earlier
//! releases ignore that, so their responses count only without an authorizer, or if this broker is a super user.
//!
//! Source: Kafka `TransactionsCommand.FindHangingTransactionsCommand`, which operators have to run by hand; KIP-664.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::{Image, topic_name::TRANSACTION_STATE};
use parking_lot::Mutex;
use protocol::{
    messages::list_transactions::ListTransactionsRequest,
    sorted::SortedSet,
    types::{Monotonic, ProducerId},
};
use replica_manager::{OpenTransaction, Partition, ReplicaManager};
use server_common::{Destination, MetadataCache, Notify, Outbox, PendingResponse, Purpose};

const LOG_TARGET: &str = "milena_broker::coordinators::hanging";

const RESPONSE_TIMEOUT_MS: u64 = 30_000;
const DAY_MS: u64 = 24 * 3_600_000;
/// When the first search begins after a crash. Coordinators need time to read their logs.
const START_MS: u64 = 60_000;
/// How long to wait before a second look, or before another try if a broker did not respond.
const AGAIN_MS: u64 = 30_000;
/// The most transactions in one search. The others have their turn once these have ended.
const TRANSACTIONS_MAX: usize = 10_000;

/// An open transaction in a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HangingTransaction {
    pub topic: String,
    pub partition: i32,
    /// The transaction.
    pub open: OpenTransaction,
}

#[derive(Default)]
struct State {
    /// When to search next. `None` before the first step.
    due: Option<Monotonic>,
    /// The open transactions that this search is about.
    open: Vec<HangingTransaction>,
    asked: Vec<PendingResponse>,
    known: SortedSet<ProducerId>,
    /// Transactions that no coordinator knew in the last search.
    suspected: SortedSet<HangingTransaction>,
    hanging: SortedSet<HangingTransaction>,
}

/// What the brokers have responded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Responses {
    Complete,
    Failed,
    /// A broker may have hidden transactions. An early retry would only fill its log with denials.
    Filtered,
}

/// See the [module](self).
#[derive(Default)]
pub struct HangingTransactions {
    state: Mutex<State>,
    /// Wakes the worker that calls [`step`](Self::step).
    pub notify: Arc<Notify>,
}

impl std::fmt::Debug for HangingTransactions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Search").finish_non_exhaustive()
    }
}

impl HangingTransactions {
    /// The hanging transactions that are still open.
    #[must_use]
    pub fn hanging(&self, replicas: &ReplicaManager) -> Vec<HangingTransaction> {
        let hanging = self.state.lock().hanging.clone();
        hanging.into_iter().filter(|found| is_open(replicas, found)).collect()
    }

    /// Searches if it is time, and handles the other brokers' responses. `after_crash`: whether the last run of this
    /// node ended in a crash. `sees_all`: whether ACLs are known to hide no transaction from this broker.
    ///
    /// # Returns
    /// When to call it again if `notify` does not wake the worker first.
    pub fn step(
        &self,
        replicas: &ReplicaManager,
        metadata_cache: &MetadataCache,
        outbox: &Outbox,
        after_crash: bool,
        sees_all: bool,
        now: Monotonic,
    ) -> Monotonic {
        let waker = Waker::from(Arc::clone(&self.notify));
        let due =
            *self.state.lock().due.get_or_insert_with(|| now.plus_ms(if after_crash { START_MS } else { DAY_MS }));
        if due <= now {
            // After a crash, some logs may not be open yet. Opening them can take long, so do it before taking the
            // lock: metrics need that, too.
            replicas.topics.all_partitions().iter().for_each(|partition| _ = partition.open());
        }
        let state = &mut *self.state.lock();
        if state.open.is_empty() {
            if due > now {
                return due;
            }
            state.begin(replicas, &metadata_cache.image(), outbox, now);
        }
        if !state.open.is_empty() {
            let Some(heard) = state.hear(sees_all, now, &waker) else {
                return state.asked.iter().map(PendingResponse::deadline).min().unwrap_or(now);
            };
            state.end(replicas, heard, now);
        }
        state.due.unwrap_or(now)
    }
}

impl State {
    /// Asks all brokers about the transactions that are open here.
    fn begin(&mut self, replicas: &ReplicaManager, image: &Image, outbox: &Outbox, now: Monotonic) {
        self.due = Some(now.plus_ms(DAY_MS));
        let coordinators = image.topics.by_name(TRANSACTION_STATE);
        let is_led = coordinators.is_none_or(|topic| topic.partitions.values().all(|one| one.leader.is_some()));
        if !is_led {
            // A transaction whose coordinator is offline is not lost.
            self.due = Some(now.plus_ms(AGAIN_MS));
            return;
        }
        let open = replicas.topics.responsive().flat_map(|partition| found(&partition));
        self.open = open.take(TRANSACTIONS_MAX).collect();
        self.known.clear();
        if self.open.is_empty() {
            self.suspected.clear();
            self.hanging.clear();
            return;
        }
        let producers = self.open.iter().map(|found| found.open.producer_id).collect::<SortedSet<_>>();
        let brokers = image.cluster.brokers.values().filter(|broker| !broker.fenced);
        self.asked = brokers
            .map(|broker| {
                let request = ListTransactionsRequest {
                    state_filters: ["Ongoing", "PrepareCommit", "PrepareAbort"].map(Into::into).to_vec(),
                    producer_id_filters: producers.iter().copied().collect(),
                    include_hidden: true,
                    ..ListTransactionsRequest::default()
                };
                outbox.send(
                    Destination::Broker { id: broker.id, purpose: Purpose::HangingTransactions },
                    request,
                    now.plus_ms(RESPONSE_TIMEOUT_MS),
                )
            })
            .collect();
        if self.asked.is_empty() {
            self.open.clear();
            self.due = Some(now.plus_ms(AGAIN_MS));
        }
    }

    /// `None` while responses are outstanding.
    fn hear(&mut self, sees_all: bool, now: Monotonic, waker: &Waker) -> Option<Responses> {
        let Self { asked, known, .. } = self;
        let mut heard = Responses::Complete;
        asked.retain_mut(|asked| {
            let Poll::Ready(raw) = asked.poll(now, waker) else { return true };
            let response = raw.as_ref().map_err(|error| *error);
            match response.and_then(|raw| raw.read::<ListTransactionsRequest<'_>>()) {
                Ok(response) if response.error_code.is_error() => heard = Responses::Failed,
                Ok(response) if sees_all || response.includes_hidden => {
                    known.extend(response.transaction_states.iter().map(|one| one.producer_id));
                }
                Ok(_) => heard = Responses::Filtered,
                Err(_) => heard = Responses::Failed,
            }
            false
        });
        if heard != Responses::Complete {
            // An incomplete result is useless.
            asked.clear();
        }
        asked.is_empty().then_some(heard)
    }

    fn end(&mut self, replicas: &ReplicaManager, heard: Responses, now: Monotonic) {
        let open = std::mem::take(&mut self.open);
        if heard != Responses::Complete {
            self.due = Some(now.plus_ms(if heard == Responses::Failed { AGAIN_MS } else { DAY_MS }));
            return;
        }
        let unknown = open.into_iter().filter(|found| !self.known.contains(&found.open.producer_id));
        let unknown = unknown.filter(|found| is_open(replicas, found)).collect::<SortedSet<_>>();
        for found in unknown.intersection(&self.suspected).filter(|found| !self.hanging.contains(found)) {
            let HangingTransaction { topic, partition, open } = found;
            tracing::warn!(
                target: LOG_TARGET,
                "producer {} has a hanging transaction in {topic}-{partition}: no coordinator tracks it, and \
                 read_committed consumers are blocked at offset {}. To resolve it, run `milena transaction \
                 find-hanging {topic}`",
                open.producer_id,
                open.start,
            );
        }
        self.hanging = unknown.intersection(&self.suspected).cloned().collect();
        if unknown != self.hanging {
            self.due = Some(now.plus_ms(AGAIN_MS));
        }
        self.suspected = unknown;
    }
}

fn found(partition: &Partition) -> Vec<HangingTransaction> {
    let of = |open| HangingTransaction { topic: partition.topic().to_owned(), partition: partition.index(), open };
    partition.open_transactions().into_iter().map(of).collect()
}

fn is_open(replicas: &ReplicaManager, found: &HangingTransaction) -> bool {
    let topic = replicas.topics.by_name(&found.topic);
    let partition = topic.as_ref().and_then(|topic| topic.partition(found.partition));
    // Nothing can end a transaction on a stalled disk, and checking would wait for that disk.
    let has_it =
        |partition: &Partition| partition.is_in_stalled_dir() || partition.open_transactions().contains(&found.open);
    partition.is_some_and(|partition| partition.is_open() && has_it(partition))
}
