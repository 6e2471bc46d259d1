//! Hands out producer ids from a block that the controller has reserved for this broker.
//!
//! Source: KIP-730; Kafka `RPCProducerIdManager`.

use std::{collections::VecDeque, ops::Range, task::Waker};

use metadata::{Image, controller::producer_ids::OWN_RANGES_START};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::allocate_producer_ids::AllocateProducerIdsRequest,
    types::{Monotonic, ProducerId},
};
use server_common::{ControllerChannel, FailureTracker, Operation, Promise, Reply, RequestError, RequestSlot, promise};

const LOG_TARGET: &str = "milena_broker::broker::producer_ids";

/// A producer id, or the reason why there is none.
type Allocation = Result<ProducerId, ErrorCode>;

#[derive(Default)]
struct State {
    left: Range<i64>,
    /// Callers that wait for the next block, oldest first.
    waiting: VecDeque<Promise<Allocation>>,
    /// Its backoff is unused: each producer that retries causes the next request.
    slot: RequestSlot,
}

/// The producer ids that this broker hands out.
pub(crate) struct ProducerIdManager {
    state: Mutex<State>,
    /// Wakes the worker that talks to the controller.
    waker: Waker,
}

impl std::fmt::Debug for ProducerIdManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ProducerIdManager").field(&self.state.lock().left).finish()
    }
}

impl ProducerIdManager {
    pub(crate) fn new(waker: Waker) -> Self {
        Self { state: Mutex::default(), waker }
    }

    /// Returns an id that no other producer ever gets.
    pub(crate) fn next(&self, image: &Image) -> Reply<Allocation> {
        let mut state = self.state.lock();
        let has_own_range = image.next_producer_id.is_some_and(|next| next.id >= OWN_RANGES_START);
        if has_own_range && state.left.start < OWN_RANGES_START {
            // The source of a mirror may use the same IDs.
            state.left = Range::default();
        }
        if let Some(id) = state.left.next() {
            return Reply::Now(Ok(ProducerId(id)));
        }
        let (kept, pending) = promise();
        state.waiting.push_back(kept);
        self.waker.wake_by_ref();
        Reply::later(pending)
    }

    pub(crate) fn retry_at(&self) -> Option<Monotonic> {
        self.state.lock().slot.next_deadline(false)
    }

    pub(crate) fn step(&self, channel: ControllerChannel<'_>, failures: &FailureTracker) -> bool {
        let state = &mut *self.state.lock();
        let response = channel.poll_response(&mut state.slot);
        let has_response = response.is_some();
        if let Some((response, ())) = response {
            let response = response.and_then(|response| response.read::<AllocateProducerIdsRequest>());
            let result = response.map_err(Into::into).and_then(|response| {
                RequestError::check(response.error_code)?;
                let start = response.producer_id_start.0;
                state.left = start..start + i64::from(response.producer_id_len);
                Ok(())
            });
            if result.is_err() {
                // Producers retry on this error.
                state
                    .waiting
                    .drain(..)
                    .for_each(|waiting| waiting.complete(Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)));
            } else if state.slot.is_failing() {
                tracing::info!(target: LOG_TARGET, "the controller is allocating producer IDs again");
            }
            // Causes could alternate as fast as producers retry, so only the first of an outage is logged.
            let was_failing = state.slot.is_failing();
            let new_cause = state.slot.record(result, (failures, Operation::AllocateProducerIds), channel.now);
            if let Some(reason) = new_cause.filter(|_| !was_failing) {
                tracing::warn!(
                    target: LOG_TARGET, reason = reason.to_string(),
                    "cannot get producer IDs from the controller, so new producers must wait"
                );
            }
        }
        while !state.waiting.is_empty()
            && let Some(id) = state.left.next()
        {
            state.waiting.pop_front().into_iter().for_each(|waiting| waiting.complete(Ok(ProducerId(id))));
        }
        if !state.waiting.is_empty()
            && !state.slot.is_in_flight()
            && let Some(pending) =
                channel.send(AllocateProducerIdsRequest { broker_id: channel.id, broker_epoch: channel.epoch })
        {
            state.slot.send(pending, ());
        }
        has_response
    }
}
