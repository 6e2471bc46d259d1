//! Hands out producer ids from a block that the controller has reserved for this broker.
//!
//! Source: KIP-730; Kafka `RPCProducerIdManager`.

use std::{collections::VecDeque, ops::Range, task::Waker};

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse},
    types::{Monotonic, ProducerId},
};

use crate::{
    answer::{Promise, Reply, promise},
    controller_channel::ControllerChannel,
    failures::{FailureTracker, Operation},
    outbox::PendingResponse,
};

/// A producer id, or the reason why there is none.
type Given = Result<ProducerId, ErrorCode>;

#[derive(Default)]
struct State {
    left: Range<i64>,
    /// Callers that wait for the next block, oldest first.
    waiting: VecDeque<Promise<Given>>,
    asked: Option<PendingResponse>,
    /// Whether the last request got no ids.
    is_failing: bool,
}

/// The producer ids that this broker hands out.
pub struct ProducerIds {
    state: Mutex<State>,
    /// Wakes the worker that talks to the controller.
    waker: Waker,
}

impl std::fmt::Debug for ProducerIds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ProducerIds").field(&self.state.lock().left).finish()
    }
}

impl ProducerIds {
    pub(super) fn new(waker: Waker) -> Self {
        Self { state: Mutex::default(), waker }
    }

    /// Returns an id that no other producer ever gets.
    pub fn next(&self) -> Reply<Given> {
        let mut state = self.state.lock();
        if let Some(id) = state.left.next() {
            return Reply::Now(Ok(ProducerId(id)));
        }
        let (kept, ticket) = promise();
        state.waiting.push_back(kept);
        self.waker.wake_by_ref();
        Reply::later(ticket)
    }

    pub(super) fn retry_at(&self) -> Option<Monotonic> {
        self.state.lock().asked.as_ref().map(PendingResponse::deadline)
    }

    pub(super) fn step(&self, speaker: ControllerChannel<'_>, failures: &FailureTracker) -> bool {
        let state = &mut *self.state.lock();
        let answer = speaker.answer(&mut state.asked);
        let has_answer = answer.is_some();
        if let Some(answer) = answer {
            let response = answer.and_then(|answer| answer.read::<AllocateProducerIdsRequest>());
            if let Ok(response) = &response {
                failures.record_response(Operation::AllocateProducerIds, response.error_code, speaker.now);
            }
            match response {
                Ok(AllocateProducerIdsResponse {
                    error_code: ErrorCode::NONE,
                    producer_id_start,
                    producer_id_len,
                    ..
                }) => {
                    state.left = producer_id_start.0..producer_id_start.0 + i64::from(producer_id_len);
                    if std::mem::take(&mut state.is_failing) {
                        tracing::info!("the controller is allocating producer IDs again");
                    }
                }
                response => {
                    // Each producer that retries causes another request.
                    if !std::mem::replace(&mut state.is_failing, true) {
                        let reason = response.map_or_else(|why| why.to_string(), |said| said.error_code.to_string());
                        tracing::warn!(
                            reason,
                            "cannot get producer IDs from the controller, so new producers must wait"
                        );
                    }
                    // Producers retry on this error.
                    let refused = Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
                    state.waiting.drain(..).for_each(|waiting| waiting.keep(refused));
                }
            }
        }
        while !state.waiting.is_empty()
            && let Some(id) = state.left.next()
        {
            state.waiting.pop_front().into_iter().for_each(|waiting| waiting.keep(Ok(ProducerId(id))));
        }
        if !state.waiting.is_empty() && state.asked.is_none() {
            state.asked =
                speaker.ask(AllocateProducerIdsRequest { broker_id: speaker.id, broker_epoch: speaker.epoch });
        }
        has_answer
    }
}
