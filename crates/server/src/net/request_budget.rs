//! Divides `queued.max.request.bytes` among connections, and makes them wait when it is exhausted.
//!
//! A connection may [read ahead](super::buffers::Buffers::read_ahead) a little. To read more of a request, it reserves
//! the request's entire size, so partially received requests cannot deadlock. It reserves only for a request that may
//! start, and releases the reservation when the handler returns: nothing is held while a response waits for replicas.
//!
//! Each [`Lane`] has its own share of the budget and serves its waiters in order. A request that is larger than the
//! share takes all of it, and exceeds the budget by the difference.
//!
//! Source: KIP-72; Kafka `SimpleMemoryPool`.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
};

use protocol::{api::ApiKey, types::Monotonic};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The largest request in [`Lane::Small`].
const SMALL_MAX: usize = 64 * 1024;

/// While others wait, a connection must receive a tenth of its request in this time, or lose its reservation.
const STEP_MS: u64 = 10_000;

/// How often a connection that missed that deadline checks whether others have started to wait.
const RECHECK_MS: u64 = 1000;

/// Requests that wait only for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Small requests of any API.
    Small,
    /// Large Produce requests.
    Produce,
    /// Other large requests, such as a follower's full fetch.
    Other,
    /// All requests to a controller listener.
    Controller,
}

impl Lane {
    /// The lane of a request of `size` bytes that starts with `header`.
    pub(super) fn of(is_controller: bool, header: &[u8], size: usize) -> Self {
        match () {
            () if is_controller => Self::Controller,
            () if size <= SMALL_MAX => Self::Small,
            () if header.starts_with(&ApiKey::PRODUCE.0.to_be_bytes()) => Self::Produce,
            () => Self::Other,
        }
    }
}

/// The share of each [`Lane`], in sixteenths of the budget.
const LANE_SHARES: [usize; 4] = [2, 10, 1, 1];

/// The remainder, for buffers without a reservation.
const READ_AHEAD_SHARE: usize = 2;

#[derive(Debug)]
struct Share {
    bytes: usize,
    free: Arc<Semaphore>,
    waiters: AtomicUsize,
}

/// See the [module](self).
#[derive(Debug)]
pub struct RequestBudget {
    lanes: [Arc<Share>; LANE_SHARES.len()],
    read_ahead_bytes: usize,
}

impl RequestBudget {
    /// A budget of `bytes` for all connections together.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        let share = |sixteenths: usize| {
            let bytes = (bytes / 16 * sixteenths).clamp(1, Semaphore::MAX_PERMITS);
            Arc::new(Share { bytes, free: Arc::new(Semaphore::new(bytes)), waiters: AtomicUsize::new(0) })
        };
        Self { lanes: LANE_SHARES.map(share), read_ahead_bytes: bytes / 16 * READ_AHEAD_SHARE }
    }

    /// The share for buffers without a reservation.
    #[must_use]
    pub fn read_ahead_bytes(&self) -> usize {
        self.read_ahead_bytes
    }

    /// The number of connections that are waiting for memory.
    #[must_use]
    pub fn waiters(&self) -> usize {
        self.lanes.iter().map(|share| share.waiters.load(Ordering::Relaxed)).sum()
    }
}

/// A connection's place in the queue of a lane.
struct Waiter {
    share: Arc<Share>,
    permit: Pin<Box<dyn Future<Output = OwnedSemaphorePermit> + Send>>,
}

impl Waiter {
    fn new(share: &Arc<Share>, permits: u32) -> Self {
        share.waiters.fetch_add(1, Ordering::Relaxed);
        let acquire = Arc::clone(&share.free).acquire_many_owned(permits);
        Self { share: Arc::clone(share), permit: Box::pin(async { acquire.await.expect("lanes are never closed") }) }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.share.waiters.fetch_sub(1, Ordering::Relaxed);
    }
}

struct Held {
    share: Arc<Share>,
    _permit: OwnedSemaphorePermit,
    size: usize,
    /// The number of received bytes that counts as the next step of progress, and the deadline for it.
    target: usize,
    deadline: Monotonic,
}

#[derive(Default)]
enum State {
    #[default]
    None,
    Waiting(Waiter),
    Held(Held),
}

/// The memory for a connection's next request. Dropping it releases the memory, or leaves the queue.
#[derive(Default)]
pub(super) struct Reservation(State);

impl Reservation {
    pub(super) fn is_held(&self) -> bool {
        matches!(self.0, State::Held(_))
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.0, State::Waiting(_))
    }

    /// Reserves `size` bytes, or wakes the task when it is its turn.
    pub(super) fn poll_acquire(
        &mut self,
        cx: &mut Context<'_>,
        budget: &RequestBudget,
        (lane, size): (Lane, usize),
        now: Monotonic,
    ) -> Poll<()> {
        let share = &budget.lanes[lane as usize];
        let permits = u32::try_from(size.min(share.bytes)).expect("frame sizes have 31 bits");
        let permit = loop {
            match &mut self.0 {
                State::Held(_) => return Poll::Ready(()),
                State::Waiting(waiter) => break ready!(waiter.permit.as_mut().poll(cx)),
                // This never overtakes a waiter, because the semaphore assigns released permits to the first of them.
                State::None => match Arc::clone(&share.free).try_acquire_many_owned(permits) {
                    Ok(permit) => break permit,
                    Err(_) => self.0 = State::Waiting(Waiter::new(share, permits)),
                },
            }
        };
        let deadline = now.plus_ms(STEP_MS);
        self.0 = State::Held(Held { share: Arc::clone(share), _permit: permit, size, target: 0, deadline });
        Poll::Ready(())
    }

    /// Leaves the queue. A task that stops polling must call this, or it would block the lane when its turn comes.
    pub(super) fn stop_waiting(&mut self) {
        if self.is_waiting() {
            self.0 = State::None;
        }
    }

    /// When to call [`blocks_others`](Self::blocks_others) next.
    pub(super) fn deadline(&self) -> Option<Monotonic> {
        if let State::Held(held) = &self.0 { Some(held.deadline) } else { None }
    }

    /// Whether the request, of which `received` bytes have arrived, has stalled while others wait for its memory.
    pub(super) fn blocks_others(&mut self, received: usize, now: Monotonic) -> bool {
        let State::Held(held) = &mut self.0 else { return false };
        if received >= held.target {
            (held.target, held.deadline) = (received + held.size.div_ceil(10), now.plus_ms(STEP_MS));
        }
        if now < held.deadline {
            return false;
        }
        held.deadline = now.plus_ms(RECHECK_MS);
        held.share.waiters.load(Ordering::Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    const MIB: usize = 1024 * 1024;

    fn acquires(reservation: &mut Reservation, budget: &RequestBudget, lane: Lane, size: usize) -> bool {
        reservation.poll_acquire(&mut Context::from_waker(Waker::noop()), budget, (lane, size), Monotonic(0)).is_ready()
    }

    #[test]
    fn waiters_are_served_in_order_even_if_they_are_larger_than_the_budget() {
        let budget = RequestBudget::new(16 * MIB);
        let [mut first, mut huge, mut cancelled, mut last] = [(); 4].map(|()| Reservation::default());
        assert!(acquires(&mut first, &budget, Lane::Produce, MIB));
        assert!(!acquires(&mut huge, &budget, Lane::Produce, 100 * MIB));
        assert!(!acquires(&mut cancelled, &budget, Lane::Produce, 10 * MIB));
        assert!(!acquires(&mut last, &budget, Lane::Produce, MIB), "it would fit, but must not overtake");
        assert_eq!(budget.waiters(), 3);
        drop(first);
        cancelled.stop_waiting();
        assert!(!acquires(&mut last, &budget, Lane::Produce, MIB));
        assert!(acquires(&mut huge, &budget, Lane::Produce, 100 * MIB));
        drop(huge);
        assert!(acquires(&mut last, &budget, Lane::Produce, MIB));
        assert_eq!(budget.waiters(), 0);
    }

    #[test]
    fn producers_delay_neither_small_requests_nor_followers_nor_controllers() {
        assert_eq!(LANE_SHARES.iter().sum::<usize>() + READ_AHEAD_SHARE, 16);
        let (budget, produce, fetch) = (RequestBudget::new(16 * MIB), [0, 0], [0, 1]);
        let mut producer = Reservation::default();
        assert!(acquires(&mut producer, &budget, Lane::of(false, &produce, 16 * MIB), 16 * MIB));
        for (is_controller, header, size) in [(false, produce, 2000), (false, fetch, MIB), (true, fetch, MIB)] {
            assert!(acquires(&mut Reservation::default(), &budget, Lane::of(is_controller, &header, size), size));
        }
    }

    #[test]
    fn only_a_request_that_stalls_or_trickles_while_others_wait_loses_its_reservation() {
        let (budget, at) = (RequestBudget::new(16 * MIB), |seconds: u64| Monotonic(0).plus_ms(seconds * 1000));
        let (mut holder, mut waiter) = (Reservation::default(), Reservation::default());
        assert!(acquires(&mut holder, &budget, Lane::Produce, 10 * MIB));
        assert!(!holder.blocks_others(0, at(0)) && !holder.blocks_others(0, at(100)), "nobody is waiting");
        assert!(holder.deadline() > Some(at(100)));
        assert!(!acquires(&mut waiter, &budget, Lane::Produce, MIB));
        assert!(!holder.blocks_others(MIB, at(101)) && !holder.blocks_others(2 * MIB, at(110)));
        assert!(!holder.blocks_others(2 * MIB + 1, at(119)) && holder.blocks_others(2 * MIB + 2, at(120)));
    }
}
