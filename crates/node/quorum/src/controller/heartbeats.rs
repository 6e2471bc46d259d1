//! Receives broker heartbeats without waiting for the controller.
//!
//! A heartbeat is queued, and the worker `metadata` decides on it. If that decision is not committed in time, the
//! broker gets an *interim response* with its last committed state, and its session is extended all the same. The
//! heartbeat stays queued until a newer one replaces it: each heartbeat repeats everything that the broker wants.
//!
//! Source: Kafka `BrokerHeartbeatTracker`, which also tracks sessions outside the controller's event queue.

use std::{
    net::SocketAddr,
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::controller::Sessions;
use parking_lot::Mutex;
use protocol::{
    messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Now},
};
use server_common::{
    BrokenPromise, DelayedOperation, MetadataCache, PendingResult, Promise, Reply, metrics::Metrics, promise,
};

use super::{NotController, QuorumController};
use crate::metadata_log::Quorum;

/// The longest that a heartbeat waits for the controller's decision.
const INTERIM_AFTER_MS: u64 = 500;

/// Beyond this length, the queue accepts only heartbeats of registered brokers.
const QUEUED_MAX: usize = 1024;

struct Queued {
    request: BrokerHeartbeatRequest,
    from: SocketAddr,
    received_at: Now,
    is_disconnected: bool,
    decision: Promise<Reply<BrokerHeartbeatResponse>>,
}

/// See the [module](self). No other lock is taken while one of these is held.
#[derive(Default)]
pub(super) struct Heartbeats {
    /// The latest undecided heartbeat for each broker id and epoch.
    queued: Mutex<SortedMap<(BrokerId, i64), Queued>>,
    /// The epoch and arrival time of each broker's last heartbeat that got an interim response.
    extensions: Mutex<SortedMap<BrokerId, (i64, Monotonic)>>,
    /// Whether each broker was unreachable at its last decided heartbeat. Interim responses repeat that.
    unreachable: Mutex<SortedMap<BrokerId, bool>>,
}

impl Heartbeats {
    /// Applies what interim responses have promised. Call this before anything reads the sessions.
    pub(super) fn extend(&self, sessions: &mut Sessions) {
        self.extensions.lock().iter().for_each(|(id, (epoch, at))| sessions.extend(*id, *epoch, *at));
    }

    /// Keeps a queued heartbeat from hiding that its connection has closed since.
    pub(super) fn connection_ended(&self, from: SocketAddr) {
        self.queued.lock().values_mut().for_each(|queued| queued.is_disconnected |= queued.from == from);
    }
}

/// A heartbeat that waits for its response.
struct PendingHeartbeat {
    request: BrokerHeartbeatRequest,
    received_at: Monotonic,
    deadline: Monotonic,
    decision: PendingResult<Reply<BrokerHeartbeatResponse>>,
    commit: Option<Box<dyn DelayedOperation<Output = BrokerHeartbeatResponse> + Send>>,
    heartbeats: Arc<Heartbeats>,
    metadata_cache: Arc<MetadataCache>,
    quorum: Arc<Quorum>,
}

impl PendingHeartbeat {
    fn interim_response(&self) -> BrokerHeartbeatResponse {
        let (request, image) = (&self.request, self.metadata_cache.image());
        let broker = image.cluster.broker(request.broker_id).filter(|broker| broker.epoch == request.broker_epoch);
        // The published image may be behind, so only a decision can tell a broker that its epoch is stale.
        let Some(broker) = broker.filter(|_| self.quorum.status().is_active) else {
            return NotController::refuse(request);
        };
        self.heartbeats.extensions.lock().insert(broker.id, (broker.epoch, self.received_at));
        BrokerHeartbeatResponse {
            is_caught_up: request.current_metadata_offset.0 >= broker.epoch,
            is_fenced: broker.fenced,
            should_shut_down: broker.fenced && request.want_shut_down,
            is_unreachable: self.heartbeats.unreachable.lock().get(&broker.id) == Some(&true),
            ..BrokerHeartbeatResponse::default()
        }
    }
}

impl DelayedOperation for PendingHeartbeat {
    type Output = BrokerHeartbeatResponse;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        if let Poll::Ready(Ok(reply)) = self.decision.poll(waker) {
            match reply {
                Reply::Now(response) => return Poll::Ready(Ok(response)),
                Reply::Later(commit) => self.commit = Some(commit),
                Reply::NoResponse | Reply::Close(_) => return Poll::Ready(Err(BrokenPromise)),
            }
        }
        match self.commit.as_mut().map_or(Poll::Pending, |commit| commit.poll(now, waker)) {
            Poll::Pending if self.deadline().is_some_and(|at| at <= now.mono) => {
                Poll::Ready(Ok(self.interim_response()))
            }
            polled => polled,
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        // Once its shutdown is decided, a broker needs no session. Interim responses would only keep it waiting for a
        // controller that has lost its majority.
        (self.commit.is_none() || !self.request.want_shut_down).then_some(self.deadline)
    }
}

impl QuorumController {
    /// Queues a heartbeat. Never takes the controller's lock.
    pub fn receive_heartbeat(
        &self,
        request: BrokerHeartbeatRequest,
        from: SocketAddr,
        metadata_cache: &Arc<MetadataCache>,
        now: Now,
    ) -> Reply<BrokerHeartbeatResponse> {
        let (id, epoch) = (request.broker_id, request.broker_epoch);
        let is_registered = metadata_cache.image().cluster.broker(id).is_some_and(|broker| broker.epoch == epoch);
        if !self.quorum.status().is_active || !is_registered && self.heartbeats.queued.lock().len() >= QUEUED_MAX {
            return NotController::refuse(&request).into();
        }
        let (decision, pending) = promise();
        let queued = Queued { request: request.clone(), from, received_at: now, is_disconnected: false, decision };
        let _replaced = self.heartbeats.queued.lock().insert((id, epoch), queued);
        self.quorum.wake();
        Reply::later(PendingHeartbeat {
            request,
            received_at: now.mono,
            deadline: now.mono.plus_ms(INTERIM_AFTER_MS.min(self.session_timeout_ms / 4)),
            decision: pending,
            commit: None,
            heartbeats: Arc::clone(&self.heartbeats),
            metadata_cache: Arc::clone(metadata_cache),
            quorum: Arc::clone(&self.quorum),
        })
    }

    /// Decides on the queued heartbeats. Returns whether there were any.
    pub fn decide_heartbeats(&self, metrics: &Metrics) -> bool {
        let queued = std::mem::take(&mut *self.heartbeats.queued.lock());
        let is_any = !queued.is_empty();
        for ((id, epoch), Queued { request, from, received_at, is_disconnected, decision }) in queued {
            if !is_disconnected && self.heard(id, epoch, from, received_at) {
                metrics.false_deaths.add(1);
            }
            if let Some(active) = self.lock_active().as_mut().filter(|active| active.is_registered(id, epoch)) {
                active.controller.note_impairments(id, &request.impairments, received_at.mono);
                self.heartbeats.unreachable.lock().insert(id, active.controller.is_unreachable(id));
            }
            let reason = if request.want_shut_down { "the broker shut down" } else { "requested by the broker" };
            decision.complete(self.answer_for(&request, reason.into(), received_at));
        }
        is_any
    }
}
