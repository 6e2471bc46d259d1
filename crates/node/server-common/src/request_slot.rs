//! The request that a component has in flight to another node, and when it may send the next one.

use std::task::{Poll, Waker};

use protocol::{ErrorCode, backoff::ExponentialBackoff, types::Monotonic};

use crate::{
    failures::{FailureTracker, Operation},
    outbox::{Destination, NoResponse, PendingResponse, RawResponse},
};

/// The delay before a retry, unless a slot has its own.
pub const RETRY_MS: u64 = 100;

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("{0}")]
    Rejected(ErrorCode),
    #[error(transparent)]
    NoResponse(#[from] NoResponse),
}

impl RequestError {
    /// Turns the top-level error code of a response into a result.
    pub fn check(code: ErrorCode) -> Result<(), Self> {
        if code.is_none() { Ok(()) } else { Err(Self::Rejected(code)) }
    }
}

/// At most one request in flight, with the `T` that its owner needs to handle the response.
#[derive(Debug)]
pub struct RequestSlot<T = ()> {
    in_flight: Option<(PendingResponse, T)>,
    retry_at: Option<Monotonic>,
    backoff: ExponentialBackoff,
    last_error: Option<RequestError>,
}

impl<T> Default for RequestSlot<T> {
    fn default() -> Self {
        Self::new(ExponentialBackoff::fixed(RETRY_MS))
    }
}

impl<T> RequestSlot<T> {
    #[must_use]
    pub fn new(backoff: ExponentialBackoff) -> Self {
        Self { in_flight: None, retry_at: None, backoff, last_error: None }
    }

    #[must_use]
    pub fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether no request is in flight, and no backoff lasts.
    #[must_use]
    pub fn is_ready(&self, now: Monotonic) -> bool {
        !self.is_in_flight() && self.retry_at.is_none_or(|at| at <= now)
    }

    /// Whether the last request failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.last_error.is_some()
    }

    /// Keeps a request that was just sent.
    pub fn send(&mut self, pending: PendingResponse, context: T) {
        assert!(!self.is_in_flight(), "a slot has one request in flight");
        (self.in_flight, self.retry_at) = (Some((pending, context)), None);
    }

    /// Takes the response, or the reason why there is none. Until then, its arrival wakes `waker`.
    pub fn poll(&mut self, now: Monotonic, waker: &Waker) -> Option<(Result<RawResponse, NoResponse>, T)> {
        let Poll::Ready(response) = self.in_flight.as_mut()?.0.poll(now, waker) else { return None };
        Some((response, self.in_flight.take()?.1))
    }

    /// Stops waiting for the response if `is_obsolete` accepts the request's destination.
    pub(crate) fn cancel_if(&mut self, is_obsolete: impl FnOnce(Destination) -> bool) -> Option<T> {
        self.in_flight.take_if(|(pending, _)| is_obsolete(pending.destination())).map(|(_, context)| context)
    }

    /// Delays the next request.
    pub fn back_off(&mut self, now: Monotonic) {
        self.retry_at = Some(now.plus_ms(self.backoff.next_ms()));
    }

    /// Like [`back_off`](Self::back_off), for a delay that depends on a dynamic config or on the kind of failure.
    pub fn back_off_until(&mut self, at: Monotonic) {
        self.retry_at = Some(at);
    }

    /// Allows the next request at once.
    pub fn end_backoff(&mut self) {
        self.retry_at = None;
    }

    /// Records the result of a request, backs off after a failure, and reports rejections to `failures`. Returns the
    /// error if it differs from the last one, so that the caller logs each cause once.
    pub fn record(
        &mut self,
        result: Result<(), RequestError>,
        (failures, operation): (&FailureTracker, Operation),
        now: Monotonic,
    ) -> Option<RequestError> {
        match result {
            Ok(()) => failures.clear(&operation),
            // A missing controller has its own diagnosis.
            Err(RequestError::NoResponse(_) | RequestError::Rejected(ErrorCode::NOT_CONTROLLER)) => {}
            Err(RequestError::Rejected(code)) => failures.record_failure(operation, code.into(), now),
        }
        match result {
            Ok(()) => self.backoff.reset(),
            Err(_) => self.back_off(now),
        }
        let previous = std::mem::replace(&mut self.last_error, result.err());
        self.last_error.filter(|error| previous != Some(*error))
    }

    /// When the request in flight times out or else, if the owner has more to send, when the backoff ends.
    #[must_use]
    pub fn next_deadline(&self, has_work: bool) -> Option<Monotonic> {
        self.in_flight.as_ref().map(|(pending, _)| pending.deadline()).or(self.retry_at.filter(|_| has_work))
    }
}

#[cfg(test)]
mod tests {
    use protocol::{messages::allocate_producer_ids::AllocateProducerIdsRequest, types::BrokerId};

    use super::*;
    use crate::outbox::Outbox;

    fn at(ms: u64) -> Monotonic {
        Monotonic::default().plus_ms(ms)
    }

    #[test]
    fn a_request_occupies_the_slot_until_its_deadline() {
        let (outbox, mut slot) = (Outbox::default(), RequestSlot::default());
        let pending = outbox.send(Destination::Controller(BrokerId(2)), AllocateProducerIdsRequest::default(), at(50));
        slot.send(pending, "context");
        assert!(slot.poll(at(49), Waker::noop()).is_none() && !slot.is_ready(at(49)));
        assert_eq!(slot.next_deadline(false), Some(at(50)));
        assert!(matches!(slot.poll(at(50), Waker::noop()), Some((Err(NoResponse::TimedOut), "context"))));
        assert!(slot.is_ready(at(50)));
    }

    #[test]
    fn failures_back_off_and_each_cause_is_returned_once() {
        let (failures, mut slot) = (FailureTracker::default(), RequestSlot::<()>::new(ExponentialBackoff::new(10, 99)));
        let (timeout, stale) = (NoResponse::TimedOut.into(), RequestError::Rejected(ErrorCode::STALE_BROKER_EPOCH));
        for (result, logged, retry_ms) in [
            (Err(timeout), Some(timeout), 10),
            (Err(timeout), None, 20),
            (Err(stale), Some(stale), 40),
            (Ok(()), None, 40),
            (Err(stale), Some(stale), 10),
        ] {
            assert_eq!(slot.record(result, (&failures, Operation::AlterPartition), at(0)), logged);
            assert_eq!((slot.next_deadline(true), slot.next_deadline(false)), (Some(at(retry_ms)), None));
        }
    }
}
