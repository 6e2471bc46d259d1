//! Sends the markers that end transactions to the leaders of their partitions, this node included, and completes a
//! transaction once all its markers are written.
//!
//! [`coordinator::transaction::markers`] decides which markers are missing and what a response means. This module sends
//! the requests.
//!
//! If a leader may have lost markers, this module asks it for its open transactions.
//!
//! Source: Kafka `TransactionMarkerChannelManager`.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Poll, Waker},
};

use coordinator::transaction::{
    Ending, Request, Response, TransactionCoordinator,
    markers::{Decider, Leader, Markers, Missing},
};
use metadata::{Delta, Image, image::LeaderRecoveryState};
use parking_lot::Mutex;
use protocol::{
    bugs,
    messages::{
        describe_producers::{DescribeProducersRequest, TopicRequest},
        write_txn_markers::WriteTxnMarkersRequest,
    },
    sorted::SortedSet,
    types::{BrokerId, Monotonic, Now, Offset, ProducerEpoch, ProducerId},
};
use server_common::{Destination, MetadataCache, NoResponse, Notify, Outbox, PendingResponse, Purpose, RawResponse};

use super::runtime::CoordinatorRuntime;

const LOG_TARGET: &str = "milena_broker::coordinators::markers";

/// How long to wait for a response. Leaders report a marker that was not committed in time, after the same time.
const RESPONSE_TIMEOUT_MS: u64 = 60_000;

/// The most requests in flight to one broker. Markers wait for the disk, and later ones need not queue behind them.
const UNDER_WAY_MAX: usize = 4;

/// How long to wait before another try: after a log refused a record, or while a leader cannot be asked.
const RETRY_MS: u64 = 500;

/// A topic and the index of a partition.
type Place = (Arc<str>, i32);

#[derive(Default)]
struct State {
    markers: Markers,
    /// Partitions whose leaders may have lost markers, and when to ask them.
    doubtful: Vec<(Monotonic, Place)>,
    /// Requests to these leaders for their open transactions.
    doubted: Vec<(PendingResponse, Place)>,
    asked: Vec<(BrokerId, PendingResponse, Vec<Missing>)>,
    /// Transactions whose markers are all written, although the coordinator's log refused to record that.
    again: VecDeque<(Monotonic, Decider, Ending)>,
}

/// See the [module](self).
#[derive(Default)]
pub struct MarkerSender {
    state: Mutex<State>,
    has_changes: AtomicBool,
    /// Partitions that have elected a leader from outside the ISR.
    recovering: Mutex<Vec<Place>>,
    /// Wakes the worker that calls [`step`](Self::step).
    pub notify: Arc<Notify>,
}

impl std::fmt::Debug for MarkerSender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MarkerSender").finish_non_exhaustive()
    }
}

impl MarkerSender {
    /// Notes that leaders may have changed, so that the next step looks them up again.
    pub(crate) fn metadata_changed(&self, delta: &Delta, image: &Image) {
        for (id, changed) in &delta.partitions_changed {
            let Some(topic) = image.topics.by_id(*id) else { continue };
            for index in changed {
                let state = topic.partitions.get(index).map(|partition| partition.leader_recovery_state);
                if state == Some(LeaderRecoveryState::Recovering) {
                    self.recovering.lock().push((Arc::clone(&topic.name), *index));
                }
            }
        }
        self.has_changes.store(true, Ordering::Release);
        self.notify.notify_one();
    }

    /// Sends markers, and handles the responses. Returns when to call it again if `notify` does not wake the worker
    /// first.
    pub(crate) fn step(
        &self,
        host: &CoordinatorRuntime<TransactionCoordinator>,
        metadata_cache: &MetadataCache,
        outbox: &Outbox,
        now: Now,
    ) -> Option<Monotonic> {
        let waker = Waker::from(Arc::clone(&self.notify));
        let state = &mut *self.state.lock();
        let has_changes = self.has_changes.swap(false, Ordering::AcqRel);
        let image = metadata_cache.image();
        if has_changes {
            let here = host.partitions().into_iter().collect::<SortedSet<_>>();
            state.markers.metadata_changed(|(partition, _)| here.contains(&partition));
            let State { markers, asked, .. } = state;
            asked.retain_mut(|(broker, _, missing)| {
                !markers.take_back(*broker, missing, |topic, partition| leader_of(&image, topic, partition))
            });
        }
        for deed in host.take_effects() {
            state.markers.add((deed.partition, deed.epoch), deed.effect);
        }
        while let Some((_, decider, ending)) = state.again.pop_front_if(|(at, ..)| *at <= now.mono) {
            state.complete(host, decider, ending, now);
        }
        state.doubtful.extend(self.recovering.lock().drain(..).map(|place| (now.mono, place)));
        loop {
            state.look(&image, outbox, now.mono, &waker);
            state.hear(now.mono, &waker);
            state.markers.route(now.mono, |topic, partition| leader_of(&image, topic, partition));
            let is_sent = state.send(outbox, now.mono);
            for (decider, ending) in state.markers.take_finished() {
                if ending.is_committed {
                    host.metrics.commit_times.record(now.mono.since(ending.decided));
                }
                state.complete(host, decider, ending, now);
            }
            // New requests need one more round: polling them registers the waker.
            if !is_sent {
                break;
            }
        }
        let deadlines =
            state.asked.iter().map(|(_, asked, _)| asked).chain(state.doubted.iter().map(|(asked, _)| asked));
        let again = state.again.front().map(|(at, ..)| *at);
        let again = again.into_iter().chain(state.doubtful.iter().map(|(at, _)| *at));
        deadlines.map(PendingResponse::deadline).chain(again).chain(state.markers.poll_timeout()).min()
    }
}

fn leader_of(image: &Image, topic: &str, partition: i32) -> Leader {
    match image.topics.by_name(topic).and_then(|topic| topic.partitions.get(&partition)) {
        None => Leader::Gone,
        Some(partition) => partition.leader.map_or(Leader::None, Leader::Is),
    }
}

/// A request for the producers that write to a partition.
fn producers_of((topic, partition): &Place) -> DescribeProducersRequest<'static> {
    let topic = TopicRequest { name: topic.to_string().into(), partition_indexes: vec![*partition] };
    DescribeProducersRequest { topics: vec![topic], ..DescribeProducersRequest::default() }
}

/// The open transactions in the response to [`producers_of`].
fn open_transactions(raw: &Result<RawResponse, NoResponse>) -> Option<Vec<(ProducerId, ProducerEpoch)>> {
    let response = raw.as_ref().ok()?.read::<DescribeProducersRequest<'_>>().ok()?;
    let partition = response.topics.first()?.partitions.first().filter(|partition| partition.error_code.is_none())?;
    let open = partition.active_producers.iter().filter(|producer| producer.current_txn_start_offset >= Offset::ZERO);
    let epoch = |epoch| i16::try_from(epoch).map_or(ProducerEpoch::NONE, ProducerEpoch);
    Some(open.map(|producer| (producer.producer_id, epoch(producer.producer_epoch))).collect())
}

impl State {
    /// Asks leaders that may have lost markers for their open transactions, and queues the missing markers again.
    fn look(&mut self, image: &Image, outbox: &Outbox, now: Monotonic, waker: &Waker) {
        let Self { markers, doubtful, doubted, .. } = self;
        let again = now.plus_ms(RETRY_MS);
        if !markers.remembers() {
            doubtful.clear();
        }
        for (_, place) in doubtful.extract_if(.., |(at, _)| *at <= now).collect::<Vec<_>>() {
            match leader_of(image, &place.0, place.1) {
                Leader::Gone => {}
                Leader::None => doubtful.push((again, place)),
                Leader::Is(id) => {
                    let destination = Destination::Broker { id, purpose: Purpose::Markers };
                    doubted.push((
                        outbox.send(destination, producers_of(&place), now.plus_ms(RESPONSE_TIMEOUT_MS)),
                        place,
                    ));
                }
            }
        }
        doubted.retain_mut(|(asked, place)| {
            let Poll::Ready(response) = asked.poll(now, waker) else { return true };
            let (topic, partition) = &*place;
            match open_transactions(&response) {
                None => doubtful.push((again, place.clone())),
                Some(open) => {
                    let count = markers.lost(topic, *partition, open);
                    if count > 0 {
                        protocol::mark!("transaction.restores-lost-markers");
                        tracing::warn!(
                            target: LOG_TARGET, %topic, partition, count,
                            "the new leader was missing transaction markers"
                        );
                    }
                }
            }
            false
        });
    }

    fn hear(&mut self, now: Monotonic, waker: &Waker) {
        let Self { markers, asked, .. } = self;
        asked.retain_mut(|(broker, asked, missing)| {
            let Poll::Ready(raw) = asked.poll(now, waker) else { return true };
            let response = raw.as_ref().map_err(|error| *error);
            let response = response.and_then(|raw| raw.read::<WriteTxnMarkersRequest<'_>>());
            if let Err(error) = &response {
                protocol::mark!("transaction.resends-markers");
                tracing::info!(target: LOG_TARGET, %broker, %error, "resending transaction markers");
            }
            for refused in markers.heard(std::mem::take(missing), response.as_ref().ok(), now) {
                let (id, topic, partition) = (&refused.transactional_id, &refused.topic, refused.partition);
                tracing::warn!(
                    target: LOG_TARGET, %id, %topic, partition, error = %refused.error,
                    "a transaction marker was rejected"
                );
            }
            false
        });
    }

    /// Sends the markers that may be sent now. Returns whether there were any.
    fn send(&mut self, outbox: &Outbox, now: Monotonic) -> bool {
        let mut is_sent = false;
        for broker in self.markers.brokers() {
            let mut under_way = self.asked.iter().filter(|(to, ..)| *to == broker).count();
            while under_way < UNDER_WAY_MAX
                && let Some((request, missing)) = self.markers.take(broker)
            {
                let asked = outbox.send(
                    Destination::Broker { id: broker, purpose: Purpose::Markers },
                    request,
                    now.plus_ms(RESPONSE_TIMEOUT_MS),
                );
                self.asked.push((broker, asked, missing));
                (under_way, is_sent) = (under_way + 1, true);
            }
        }
        is_sent
    }

    /// Informs the coordinator that all markers of a transaction are written.
    fn complete(
        &mut self,
        host: &CoordinatorRuntime<TransactionCoordinator>,
        decider: Decider,
        ending: Ending,
        now: Now,
    ) {
        let transactional_id = Arc::clone(&ending.transactional_id);
        let request = Request::Marked { transactional_id, decided: ending.decided };
        let mut response = host.note_in(decider.0, request, now);
        // If the record is appended and then lost, the next coordinator starts over. The error does not say whether
        // there will be one: a full disk gives NOT_COORDINATOR, too.
        if let Poll::Ready(Ok(Response::Done(Err(error)))) = response.poll(Waker::noop())
            && host.is_loaded(decider.0)
            && !bugs::on("full-disk-ends-no-transaction")
        {
            protocol::mark!("transaction.defers-completion");
            tracing::info!(
                target: LOG_TARGET,
                id = %ending.transactional_id, %error,
                "cannot write a completed transaction to the transaction log yet"
            );
            self.again.push_back((now.mono.plus_ms(RETRY_MS), decider, ending));
        }
    }
}
