//! Proves that this broker's metadata has every change that was committed before a given time.
//!
//! Heartbeats cannot prove that: they continue while the metadata lags, and a deposed controller still responds. Only a
//! write can. The barrier therefore allocates a block of producer IDs that nobody uses, and waits until the image has
//! that record. Unlike a request of Milena's own, this works with every release of the controller, and with Kafka's.

use std::task::Waker;

use metadata::Image;
use parking_lot::Mutex;
use protocol::{messages::allocate_producer_ids::AllocateProducerIdsRequest, types::Monotonic};
use server_common::{ControllerChannel, RequestSlot};

/// A record that the controller has committed.
#[derive(Clone, Copy, Debug)]
struct Barrier {
    requested_at: Monotonic,
    first_producer_id: i64,
}

#[derive(Debug, Default)]
struct State {
    latest: Option<Barrier>,
    is_wanted: bool,
    slot: RequestSlot<Monotonic>,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct ReadBarrier {
    state: Mutex<State>,
    /// Wakes the worker that talks to the controller.
    waker: Waker,
}

impl ReadBarrier {
    pub(crate) fn new(waker: Waker) -> Self {
        Self { state: Mutex::default(), waker }
    }

    /// Whether `image` is known to have every change from before `time`. If not, a later call may know.
    pub(crate) fn confirm(&self, image: &Image, time: Monotonic) -> bool {
        let mut state = self.state.lock();
        let Some(barrier) = state.latest.filter(|barrier| barrier.requested_at >= time) else {
            state.is_wanted = true;
            self.waker.wake_by_ref();
            return false;
        };
        image.next_producer_id.is_some_and(|next| next.id > barrier.first_producer_id)
    }

    pub(crate) fn retry_at(&self) -> Option<Monotonic> {
        let state = self.state.lock();
        state.slot.next_deadline(state.is_wanted)
    }

    pub(crate) fn step(&self, channel: ControllerChannel<'_>) -> bool {
        let state = &mut *self.state.lock();
        let response = channel.poll_response(&mut state.slot);
        let has_response = response.is_some();
        if let Some((response, requested_at)) = response {
            if let Ok(response) = response.and_then(|response| response.read::<AllocateProducerIdsRequest>())
                && response.error_code.is_none()
            {
                state.latest = Some(Barrier { requested_at, first_producer_id: response.producer_id_start.0 });
            }
            // Also after a success, so that clients cannot flood the metadata log.
            state.slot.back_off(channel.now);
        }
        if state.slot.is_ready(channel.now) && std::mem::take(&mut state.is_wanted) {
            let request = AllocateProducerIdsRequest { broker_id: channel.id, broker_epoch: channel.epoch };
            if let Some(pending) = channel.send(request) {
                state.slot.send(pending, channel.now);
            }
        }
        has_response
    }
}
