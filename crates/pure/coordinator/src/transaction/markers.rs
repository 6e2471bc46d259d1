//! The markers that end transactions: which are missing, where they go, and what the answers of the leaders mean.
//!
//! Each partition of a transaction is in one of these states until its leader has the marker on disk:
//!
//! ```text
//!            its leader is looked up              sent              written
//! due ──────────────────────────────▶ to a broker ────▶ under way ──────────▶ done
//!  ▲               │ it has none                            │
//!  │               ▼                                        ▼ any other answer, or none
//!  ├───────── leaderless                                  later
//!  │  the metadata change                                   │ a moment passes, or the metadata change
//!  └────────────────────────────────────────────────────────┘
//! ```
//!
//! A partition that no longer exists is done, too. One without a leader is not: giving up its marker would leave a
//! transaction open there forever (KAFKA-20734).
//!
//! | the leader says | |
//! |---|---|
//! | NONE, UNSUPPORTED_VERSION, UNSUPPORTED_FOR_MESSAGE_FORMAT | done |
//! | INVALID_PRODUCER_EPOCH | done: a newer transaction of the producer has begun, so this one has ended there |
//! | TRANSACTION_COORDINATOR_FENCED | a newer coordinator looks after the transaction, and this one stops |
//! | anything else | again |
//!
//! A leader that was not in sync when it was elected may lack a marker that the last one had written, and then the
//! transaction is open there again (KAFKA-20716). So this module remembers the last end of each producer, and writes
//! its marker once more to such a leader. In the first protocol of clients, all transactions of a producer have the
//! same epoch, so it cannot tell which one is open: an administrator has to end it.
//!
//! Source: Kafka `TransactionMarkerChannelManager`, `TransactionMarkerRequestCompletionHandler`.

use std::{collections::VecDeque, sync::Arc};

use protocol::{
    ErrorCode, bugs,
    messages::write_txn_markers::{
        WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Monotonic, ProducerEpoch, ProducerId},
};

use super::{
    request::Producer,
    state::{Partitions, Status, Transaction},
};

/// How long to wait before a leader is asked again.
const RETRY_MS: u64 = 50;

/// The most partitions in one request.
const PARTITIONS_MAX: usize = 5_000;

/// The most producers whose last end is remembered.
const REMEMBERED_MAX: usize = 10_000;

/// A transaction whose end is decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// When the coordinator decided it, for [`Request::Marked`](super::Request::Marked).
    pub decided: Monotonic,
    /// The producer, as the markers name it.
    pub producer: Producer,
    /// Whether it is committed rather than aborted.
    pub is_committed: bool,
    /// The protocol of the client.
    pub client_version: i16,
    /// The partitions that need a marker.
    pub partitions: Partitions,
}

impl Ending {
    pub(super) fn of(id: &Arc<str>, transaction: &Transaction, decided: Monotonic) -> Self {
        Self {
            transactional_id: Arc::clone(id),
            decided,
            producer: transaction.producer(),
            is_committed: transaction.status == Status::PrepareCommit,
            client_version: transaction.client_version,
            partitions: transaction.partitions.clone(),
        }
    }
}

/// The partition of `__transaction_state` whose coordinator decided something, and its leader epoch then.
pub type Decider = (i32, LeaderEpoch);

/// The leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    /// The broker with this id.
    Is(BrokerId),
    /// There is none at present.
    None,
    /// The partition does not exist.
    Gone,
}

/// A partition that needs a marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    ending: u64,
    topic: Arc<str>,
    partition: i32,
}

/// A marker that a leader refused for good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// What the leader says.
    pub error: ErrorCode,
}

#[derive(Debug)]
struct Open {
    decider: Decider,
    ending: Ending,
    /// How many partitions need a marker.
    missing: usize,
}

/// The markers that the coordinators on this broker have to write.
#[derive(Debug, Default)]
pub struct Markers {
    last: u64,
    open: SortedMap<u64, Open>,
    due: VecDeque<Missing>,
    leaderless: Vec<Missing>,
    /// In the order of their times.
    later: VecDeque<(Monotonic, Missing)>,
    to: SortedMap<BrokerId, VecDeque<Missing>>,
    finished: Vec<(Decider, Ending)>,
    /// The last transaction of each producer whose markers are all written, without its partitions, if it had an epoch
    /// of its own.
    written: SortedMap<ProducerId, (Decider, Ending)>,
}

impl Markers {
    /// Adds a transaction whose markers have to be written.
    pub fn add(&mut self, decider: Decider, mut ending: Ending) {
        self.last += 1;
        let partitions = std::mem::take(&mut ending.partitions).into_iter();
        let all = partitions.flat_map(|(topic, partitions)| {
            partitions.into_iter().map(move |partition| (Arc::clone(&topic), partition))
        });
        let before = self.due.len();
        self.due.extend(all.map(|(topic, partition)| Missing { ending: self.last, topic, partition }));
        let missing = self.due.len() - before;
        if missing == 0 {
            self.finished.push((decider, ending));
        } else {
            self.open.insert(self.last, Open { decider, ending, missing });
        }
    }

    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.finished.is_empty()
    }

    /// Looks up the leaders of partitions again, because the metadata have changed. Drops the decisions of coordinators
    /// that have moved to another broker: their successors write all markers again.
    pub fn metadata_changed(&mut self, mut is_here: impl FnMut(Decider) -> bool) {
        self.open.retain(|_, open| is_here(open.decider));
        self.due.extend(self.leaderless.drain(..));
        self.due.extend(self.later.drain(..).map(|(_, missing)| missing));
        self.due.extend(std::mem::take(&mut self.to).into_values().flatten());
    }

    /// Queues markers again that a broker was asked to write, if it no longer leads all their partitions: it may be
    /// frozen, and transactions would wait for it. A marker that is written twice does no harm.
    pub fn take_back(
        &mut self,
        broker: BrokerId,
        asked: &mut Vec<Missing>,
        mut leader_of: impl FnMut(&str, i32) -> Leader,
    ) -> bool {
        let is_led = |missing: &Missing| leader_of(&missing.topic, missing.partition) == Leader::Is(broker);
        let has_moved = !asked.iter().all(is_led);
        if has_moved {
            self.due.extend(asked.drain(..));
        }
        has_moved
    }

    /// Finds the broker for each marker that is due.
    pub fn route(&mut self, now: Monotonic, mut leader_of: impl FnMut(&str, i32) -> Leader) {
        while let Some((_, missing)) = self.later.pop_front_if(|(at, _)| *at <= now) {
            self.due.push_back(missing);
        }
        while let Some(missing) = self.due.pop_front() {
            if !self.open.contains_key(&missing.ending) {
                continue;
            }
            match leader_of(&missing.topic, missing.partition) {
                Leader::Is(broker) => self.to.entry(broker).or_default().push_back(missing),
                Leader::None => self.leaderless.push(missing),
                Leader::Gone => self.done(&missing),
            }
        }
        self.to.retain(|_, missing| !missing.is_empty());
    }

    /// The brokers for which there are markers.
    #[must_use]
    pub fn brokers(&self) -> Vec<BrokerId> {
        self.to.keys().copied().collect()
    }

    /// The next request to a broker, and what to pass to [`heard`](Self::heard) with the answer.
    pub fn take(&mut self, broker: BrokerId) -> Option<(WriteTxnMarkersRequest<'static>, Vec<Missing>)> {
        let queue = self.to.get_mut(&broker)?;
        let count = queue.len().min(PARTITIONS_MAX);
        let taken = queue.drain(..count).filter(|missing| self.open.contains_key(&missing.ending)).collect::<Vec<_>>();
        let mut endings = SortedMap::<u64, SortedMap<&Arc<str>, Vec<i32>>>::new();
        for Missing { ending, topic, partition } in &taken {
            endings.entry(*ending).or_default().entry(topic).or_default().push(*partition);
        }
        let markers = endings.into_iter().map(|(number, topics)| {
            let Open { decider: (_, epoch), ending, .. } = &self.open[&number];
            let topics = topics.into_iter().map(|(topic, partition_indexes)| WritableTxnMarkerTopic {
                name: topic.to_string().into(),
                partition_indexes,
            });
            WritableTxnMarker {
                producer_id: ending.producer.id,
                producer_epoch: ending.producer.epoch,
                transaction_result: ending.is_committed,
                topics: topics.collect(),
                coordinator_epoch: epoch.0,
                transaction_version: i8::try_from(ending.client_version).unwrap_or(0),
            }
        });
        let markers = markers.collect::<Vec<_>>();
        (!markers.is_empty()).then_some((WriteTxnMarkersRequest { markers }, taken))
    }

    /// Handles the answer to a request, or its absence. Returns the markers that were refused for good, so that the
    /// operator can be informed.
    pub fn heard(
        &mut self,
        asked: Vec<Missing>,
        response: Option<&WriteTxnMarkersResponse<'_>>,
        now: Monotonic,
    ) -> Vec<Refused> {
        let mut codes = SortedMap::<(ProducerId, &[u8], i32), ErrorCode>::new();
        for producer in response.iter().flat_map(|response| &response.markers) {
            for topic in &producer.topics {
                let key = |partition| (producer.producer_id, topic.name.as_bytes(), partition);
                codes.extend(topic.partitions.iter().map(|result| (key(result.partition_index), result.error_code)));
            }
        }
        let mut refused = Vec::new();
        for missing in asked {
            let Some(Open { ending, .. }) = self.open.get(&missing.ending) else { continue };
            let code = codes.get(&(ending.producer.id, missing.topic.as_bytes(), missing.partition)).copied();
            let mut refuse = |error| {
                refused.push(Refused {
                    transactional_id: Arc::clone(&ending.transactional_id),
                    topic: Arc::clone(&missing.topic),
                    partition: missing.partition,
                    error,
                });
            };
            match code {
                Some(ErrorCode::NONE | ErrorCode::UNSUPPORTED_VERSION | ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT) => {
                    self.done(&missing)
                }
                Some(error @ ErrorCode::INVALID_PRODUCER_EPOCH) => {
                    refuse(error);
                    self.done(&missing);
                }
                Some(error @ ErrorCode::TRANSACTION_COORDINATOR_FENCED) => {
                    refuse(error);
                    self.open.remove(&missing.ending);
                }
                _ => self.later.push_back((now.plus_ms(RETRY_MS), missing)),
            }
        }
        refused
    }

    fn done(&mut self, missing: &Missing) {
        let Some(open) = self.open.get_mut(&missing.ending) else { return };
        open.missing -= 1;
        if open.missing == 0
            && let Some(Open { decider, ending, .. }) = self.open.remove(&missing.ending)
        {
            self.remember(decider, &ending);
            self.finished.push((decider, ending));
        }
    }

    fn remember(&mut self, decider: Decider, ending: &Ending) {
        let Producer { id, epoch } = ending.producer;
        let is_older = self.written.get(&id).is_some_and(|(_, last)| last.producer.epoch > epoch);
        if ending.client_version < 2 || is_older {
            return;
        }
        self.written.insert(id, (decider, ending.clone()));
        if self.written.len() > REMEMBERED_MAX {
            // Ids ascend, so this producer is the oldest.
            self.written.pop_first();
        }
    }

    /// Whether [`lost`](Self::lost) may find something.
    #[must_use]
    pub const fn remembers(&self) -> bool {
        !self.written.is_empty()
    }

    /// Handles a leader that may have lost markers. `open` has the transactions that are open there, by producer and
    /// epoch. Writes the markers again for those that have ended, and returns how many there are.
    pub fn lost(
        &mut self,
        topic: &Arc<str>,
        partition: i32,
        open: impl IntoIterator<Item = (ProducerId, ProducerEpoch)>,
    ) -> usize {
        let is_end_of = |ending: &Ending, epoch: ProducerEpoch| ending.producer.epoch.0.checked_sub(1) == Some(epoch.0);
        let known = open.into_iter().filter_map(|(id, epoch)| {
            let (decider, ending) = self.written.get(&id)?;
            let partitions = Partitions::from([(Arc::clone(topic), SortedSet::from([partition]))]);
            is_end_of(ending, epoch).then(|| (*decider, Ending { partitions, ..ending.clone() }))
        });
        let lost = known.filter(|_| !bugs::on("lost-markers-stay-lost")).collect::<Vec<_>>();
        let count = lost.len();
        lost.into_iter().for_each(|(decider, ending)| self.add(decider, ending));
        count
    }

    /// The transactions whose markers are all written, each once: for [`Request::Marked`](super::Request::Marked).
    #[must_use = "nobody else completes them"]
    pub fn take_finished(&mut self) -> Vec<(Decider, Ending)> {
        std::mem::take(&mut self.finished)
    }

    /// When to call [`route`](Self::route) again if nothing else happens.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Monotonic> {
        self.later.front().map(|(at, _)| *at)
    }
}
