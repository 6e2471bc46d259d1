//! The order of requests on one connection: which may start, and when each response is sent.
//!
//! - Responses are sent in the order of their requests.
//! - A request starts once no earlier one is waiting. A Produce may also start behind waiting Produces, if their
//!   batches are in the log already. So producers can pipeline: batches are appended in order, but may be committed in
//!   any order.
//! - A request or its response can make the next request wait, so that a client which sends too much slows down.
//! - Once the connection is closing, no more requests start, but those that did still get their responses.
//!
//! Real connections and the simulator both use this module, so it depends on neither.
//!
//! Source: Kafka handles one request of a connection at a time (`SocketServer`, `KafkaChannel.mute`).

use std::{
    collections::VecDeque,
    task::{Poll, Waker},
};

use protocol::{
    api::ApiKey,
    types::{Monotonic, Now},
};
use server_common::{DelayedResponse, ResponseAction, ResponseFrame};

/// Once the responses that are ready have this many bytes, they are sent before another request starts. Otherwise a
/// client that does not read could fill the memory with small requests.
const READY_BYTES_MAX: usize = 1 << 20;

/// Whether the driver has to drop a request, instead of starting it, because its connection `is_closed`. `frame` comes
/// without its size.
///
/// Before version 5, EndTxn and TxnOffsetCommit do not identify their transaction. The client retries on a new
/// connection and continues, so the original could end the *next* transaction (KAFKA-17754), or set its offsets back.
#[must_use]
pub fn has_expired(frame: &[u8], is_closed: impl FnOnce() -> bool) -> bool {
    let &[key, version, ..] = frame.as_chunks().0 else { return false };
    let has_expired = matches!(ApiKey(i16::from_be_bytes(key)), ApiKey::END_TXN | ApiKey::TXN_OFFSET_COMMIT)
        && i16::from_be_bytes(version) < 5
        && is_closed();
    if has_expired {
        protocol::mark!("transaction.drops-late-request");
    }
    has_expired
}

enum Slot {
    Ready(ResponseFrame),
    Waiting(Box<dyn DelayedResponse>),
}

/// The requests of a connection that were started but whose responses are not sent yet.
#[derive(Default)]
pub struct Pipeline {
    slots: VecDeque<Slot>,
    /// The bytes of the responses that are ready.
    ready_bytes: usize,
    closing: Option<&'static str>,
    muted_until: Option<Monotonic>,
}

impl std::fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pipeline").field("requests", &self.slots.len()).field("closing", &self.closing).finish()
    }
}

impl Pipeline {
    /// Whether the next request may start now. `frame` comes without its size.
    #[must_use]
    pub fn may_start(&self, frame: &[u8]) -> bool {
        if self.closing.is_some() || self.is_muted() || self.ready_bytes >= READY_BYTES_MAX {
            return false;
        }
        let mut waiting = self.slots.iter().filter_map(|slot| match slot {
            Slot::Ready(_) => None,
            Slot::Waiting(pending) => Some(pending),
        });
        match waiting.next() {
            None => true,
            Some(first) => {
                frame.starts_with(&ApiKey::PRODUCE.0.to_be_bytes())
                    && first.allows_pipelining()
                    && waiting.all(|pending| pending.allows_pipelining())
            }
        }
    }

    /// Adds the response to the request that was started last.
    pub fn push(&mut self, action: ResponseAction) {
        match action {
            ResponseAction::Send(response) => {
                self.mute(response.muted_until);
                self.ready_bytes += response.bytes.len();
                self.slots.push_back(Slot::Ready(response));
            }
            ResponseAction::Delay(pending) => self.slots.push_back(Slot::Waiting(pending)),
            ResponseAction::NoResponse => {}
            ResponseAction::SendAndClose(pending, reason) => {
                self.slots.push_back(Slot::Waiting(pending));
                self.close(reason);
            }
            ResponseAction::Close(reason) => self.close(reason),
        }
    }

    /// Lets no request start before a time. The default time stands for none.
    pub fn mute(&mut self, until: Monotonic) {
        if until > Monotonic::default() {
            protocol::mark!("quotas.throttles-client");
            self.muted_until = self.muted_until.max(Some(until));
        }
    }

    /// Whether the next request has to wait, even if no other is in progress.
    #[must_use]
    pub fn is_muted(&self) -> bool {
        self.muted_until.is_some()
    }

    /// When the next request may start, if it has to wait.
    #[must_use]
    pub fn muted_until(&self) -> Option<Monotonic> {
        self.muted_until
    }

    /// Lets no more requests start. Only the first reason counts.
    pub fn close(&mut self, reason: &'static str) {
        self.closing.get_or_insert(reason);
    }

    /// Why the connection is closing, if it is. Close it once the pipeline [`is_empty`](Self::is_empty).
    #[must_use]
    pub fn close_reason(&self) -> Option<&'static str> {
        self.closing
    }

    /// Polls all waiting requests. `waker` is called when polling again is worthwhile.
    ///
    /// # Errors
    /// A request will never get its response: close the connection.
    pub fn poll(&mut self, now: Now, waker: &Waker) -> Result<(), &'static str> {
        let mut muted_until = Monotonic::default();
        for slot in &mut self.slots {
            if let Slot::Waiting(pending) = slot
                && let Poll::Ready(result) = pending.poll(now, waker)
            {
                let response = ResponseFrame { ready_at: Some(now.mono), ..result? };
                muted_until = muted_until.max(response.muted_until);
                self.ready_bytes += response.bytes.len();
                *slot = Slot::Ready(response);
            }
        }
        self.mute(muted_until);
        self.muted_until.take_if(|until| *until <= now.mono);
        Ok(())
    }

    /// Whether the next response can be sent now.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        matches!(self.slots.front(), Some(Slot::Ready(_)))
    }

    /// The next response, if it can be sent now.
    pub fn pop(&mut self) -> Option<ResponseFrame> {
        match self.slots.pop_front()? {
            Slot::Ready(response) => {
                self.ready_bytes -= response.bytes.len();
                Some(response)
            }
            waiting @ Slot::Waiting(_) => {
                self.slots.push_front(waiting);
                None
            }
        }
    }

    /// Whether a response may grow while it waits; see [`DelayedResponse::may_grow`].
    #[must_use]
    pub fn may_grow(&self) -> bool {
        self.slots.iter().any(|slot| matches!(slot, Slot::Waiting(pending) if pending.may_grow()))
    }

    /// Whether all responses were sent.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// When to [`poll`](Self::poll) at the latest.
    #[must_use]
    pub fn deadline(&self) -> Option<Monotonic> {
        let deadline = |slot: &Slot| if let Slot::Waiting(pending) = slot { pending.deadline() } else { None };
        self.slots.iter().filter_map(deadline).chain(self.muted_until).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Responds with the byte `ready_at` once the clock has reached that number.
    struct Wait {
        ready_at: u8,
        allows_pipelining: bool,
    }

    impl DelayedResponse for Wait {
        fn poll(&mut self, now: Now, _: &Waker) -> Poll<Result<ResponseFrame, &'static str>> {
            if now.mono < Monotonic(self.ready_at.into()) {
                Poll::Pending
            } else {
                Poll::Ready(Ok(response(self.ready_at)))
            }
        }

        fn deadline(&self) -> Option<Monotonic> {
            Some(Monotonic(self.ready_at.into()))
        }

        fn allows_pipelining(&self) -> bool {
            self.allows_pipelining
        }
    }

    struct Broken;

    impl DelayedResponse for Broken {
        fn poll(&mut self, _: Now, _: &Waker) -> Poll<Result<ResponseFrame, &'static str>> {
            Poll::Ready(Err("it broke"))
        }

        fn deadline(&self) -> Option<Monotonic> {
            None
        }

        fn allows_pipelining(&self) -> bool {
            true
        }
    }

    const FETCH: &[u8] = &[0, 1, 0, 12];
    const PRODUCE: &[u8] = &[0, 0, 0, 9];

    fn response(byte: u8) -> ResponseFrame {
        ResponseFrame { bytes: vec![byte], ..ResponseFrame::default() }
    }

    fn wait(ready_at: u8, allows_pipelining: bool) -> ResponseAction {
        ResponseAction::Delay(Box::new(Wait { ready_at, allows_pipelining }))
    }

    fn ask_at(pipeline: &mut Pipeline, time: u64) {
        pipeline.poll(Now { mono: Monotonic(time), ..Now::default() }, Waker::noop()).unwrap();
    }

    fn sent(pipeline: &mut Pipeline) -> Vec<u8> {
        std::iter::from_fn(|| pipeline.pop()).flat_map(|response| response.bytes).collect()
    }

    #[test]
    fn answers_leave_in_the_order_of_their_requests() {
        let mut pipeline = Pipeline::default();
        pipeline.push(wait(7, true));
        pipeline.push(ResponseAction::NoResponse);
        pipeline.push(wait(5, true));
        pipeline.push(ResponseAction::Send(response(9)));
        assert_eq!((pipeline.deadline(), pipeline.is_ready()), (Some(Monotonic(5)), false));
        ask_at(&mut pipeline, 6);
        assert!(sent(&mut pipeline).is_empty());
        ask_at(&mut pipeline, 7);
        assert!(pipeline.is_ready());
        assert_eq!(sent(&mut pipeline), [7, 5, 9]);
        assert!(pipeline.is_empty());
    }

    #[test]
    fn only_a_produce_starts_behind_another_and_only_once_that_is_in_the_log() {
        let mut pipeline = Pipeline::default();
        let may_start = |pipeline: &Pipeline| (pipeline.may_start(PRODUCE), pipeline.may_start(FETCH));
        assert_eq!(may_start(&pipeline), (true, true));
        pipeline.push(ResponseAction::Send(response(1)));
        assert_eq!(may_start(&pipeline), (true, true), "an answer that is there holds up nobody");
        pipeline.push(wait(9, true));
        assert_eq!(may_start(&pipeline), (true, false));
        pipeline.push(wait(5, false));
        assert_eq!(may_start(&pipeline), (false, false), "its batches would come behind those of the next");
        ask_at(&mut pipeline, 5);
        assert_eq!(may_start(&pipeline), (true, false));
        ask_at(&mut pipeline, 9);
        assert_eq!(may_start(&pipeline), (true, true));
    }

    #[test]
    fn after_a_response_that_mutes_nothing_starts_for_a_while() {
        let mut pipeline = Pipeline::default();
        pipeline.push(ResponseAction::Send(ResponseFrame { muted_until: Monotonic(9), ..response(1) }));
        assert_eq!((sent(&mut pipeline), pipeline.is_empty()), (vec![1], true), "it is sent at once");
        assert_eq!((pipeline.may_start(PRODUCE), pipeline.deadline()), (false, Some(Monotonic(9))));
        ask_at(&mut pipeline, 8);
        assert!(!pipeline.may_start(FETCH));
        ask_at(&mut pipeline, 9);
        assert_eq!((pipeline.may_start(PRODUCE), pipeline.deadline()), (true, None));
    }

    #[test]
    fn what_was_started_is_answered_before_the_connection_closes() {
        let mut pipeline = Pipeline::default();
        pipeline.push(wait(1, true));
        pipeline.push(ResponseAction::Close("enough"));
        pipeline.close("something else");
        assert_eq!((pipeline.close_reason(), pipeline.may_start(PRODUCE)), (Some("enough"), false));
        ask_at(&mut pipeline, 1);
        assert_eq!(sent(&mut pipeline), [1]);
    }

    #[test]
    fn nothing_starts_while_a_client_has_much_to_read() {
        let mut pipeline = Pipeline::default();
        let large =
            || ResponseAction::Send(ResponseFrame { bytes: vec![0; READY_BYTES_MAX / 2], ..ResponseFrame::default() });
        pipeline.push(large());
        assert!(pipeline.may_start(FETCH));
        pipeline.push(large());
        assert!(!pipeline.may_start(FETCH));
        pipeline.pop();
        assert!(pipeline.may_start(FETCH));
    }

    #[test]
    fn an_answer_that_never_comes_ends_the_connection() {
        let mut pipeline = Pipeline::default();
        pipeline.push(ResponseAction::Delay(Box::new(Broken)));
        assert_eq!(pipeline.poll(Now::default(), Waker::noop()), Err("it broke"));
    }
}
