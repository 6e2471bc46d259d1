//! The responses of handlers, and how the node waits for those that take time.
//!
//! A handler is a plain function. It responds at once, or it returns a [`DelayedOperation`]: a value that can be polled
//! for the response, and that names a deadline. A connection's task polls it under tokio, the simulator on its single
//! thread. Both can use the same value, because it holds all that the response is built from and needs only a
//! [`Waker`].
//!
//! The most common `DelayedOperation` is a [`PendingResult`]: it gets its value from the holder of the matching
//! [`Promise`].

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use parking_lot::Mutex;
use protocol::{
    Encode, EncodeError, Writer,
    api::{self, Api},
    codec::{Message, Splice},
    schema::Reflect,
    types::{Monotonic, Now},
};
use storage::disk::FileRange;

mod budget;
mod fields;

pub use budget::{EncodedList, ResponseBudget};
pub(crate) use fields::ErrorCounts;

const LOG_TARGET: &str = "milena_broker::answer";

/// A handler's response.
pub enum Reply<R> {
    /// This response.
    Now(R),
    /// A response that takes time.
    Later(Box<dyn DelayedOperation<Output = R> + Send>),
    /// No response, because the client does not expect one (acks=0).
    NoResponse,
    /// No response. The connection is closed, because the client could not understand a response or expects none.
    Close(&'static str),
}

impl<R> Reply<R> {
    /// Replies with the response of `operation`.
    pub fn later(operation: impl DelayedOperation<Output = R> + Send + 'static) -> Self {
        Self::Later(Box::new(operation))
    }
}

impl<R: 'static> Reply<R> {
    /// Changes the response with `then`, once there is one.
    pub fn map<S: 'static>(self, then: impl FnOnce(R) -> S + Send + 'static) -> Reply<S> {
        match self {
            Self::Now(value) => Reply::Now(then(value)),
            Self::Later(operation) => Reply::later(Mapped { operation, then: Some(then) }),
            Self::NoResponse => Reply::NoResponse,
            Self::Close(reason) => Reply::Close(reason),
        }
    }
}

impl<R: 'static> Reply<R> {
    /// Passes the response to `next`, once there is one, and replies as `next` does.
    pub fn and_then<S: 'static>(self, now: Now, next: impl FnOnce(R, Now) -> Reply<S> + Send + 'static) -> Reply<S> {
        match self {
            Self::Now(value) => next(value, now),
            Self::Later(operation) => Reply::later(Chained::First(operation, Some(next))),
            Self::NoResponse => Reply::NoResponse,
            Self::Close(reason) => Reply::Close(reason),
        }
    }
}

/// Two waits, one after the other. The response to the first makes the second.
enum Chained<R, S, F> {
    First(Box<dyn DelayedOperation<Output = R> + Send>, Option<F>),
    Second(Box<dyn DelayedOperation<Output = S> + Send>),
}

impl<R, S, F: FnOnce(R, Now) -> Reply<S>> DelayedOperation for Chained<R, S, F> {
    type Output = S;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<S, BrokenPromise>> {
        if let Self::First(operation, next) = self {
            let value = match operation.poll(now, waker) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Err(BrokenPromise)) => return Poll::Ready(Err(BrokenPromise)),
                Poll::Ready(Ok(value)) => value,
            };
            match next.take().map(|next| next(value, now)) {
                Some(Reply::Now(value)) => return Poll::Ready(Ok(value)),
                Some(Reply::Later(second)) => *self = Self::Second(second),
                _ => return Poll::Ready(Err(BrokenPromise)),
            }
        }
        if let Self::Second(operation) = self { operation.poll(now, waker) } else { Poll::Pending }
    }

    fn deadline(&self) -> Option<Monotonic> {
        match self {
            Self::First(operation, _) => operation.deadline(),
            Self::Second(operation) => operation.deadline(),
        }
    }
}

struct Mapped<R, F> {
    operation: Box<dyn DelayedOperation<Output = R> + Send>,
    then: Option<F>,
}

impl<R, S, F: FnOnce(R) -> S> DelayedOperation for Mapped<R, F> {
    type Output = S;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<S, BrokenPromise>> {
        let Poll::Ready(value) = self.operation.poll(now, waker) else { return Poll::Pending };
        Poll::Ready(value.and_then(|value| self.then.take().map(|then| then(value)).ok_or(BrokenPromise)))
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.operation.deadline()
    }

    fn expects_no_response(&self) -> bool {
        self.operation.expects_no_response()
    }
}

impl<R> From<R> for Reply<R> {
    fn from(value: R) -> Self {
        Self::Now(value)
    }
}

/// There will be no response, because its [`Promise`] was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokenPromise;

/// A response that takes time.
pub trait DelayedOperation {
    type Output;

    /// Returns the response, if it is ready. Otherwise it calls `waker` when polling again is worthwhile. Poll again at
    /// the [`deadline`](Self::deadline) too, even if `waker` was not called.
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>>;

    /// When to poll at the latest; `None` if there is no time limit.
    fn deadline(&self) -> Option<Monotonic>;

    /// Whether the request has nothing left to append to a log. Then the client's next Produce may start; see
    /// `pipeline`.
    fn allows_pipelining(&self) -> bool {
        false
    }

    /// Whether the client expects no response (acks=0). Its next request still has to wait.
    fn expects_no_response(&self) -> bool {
        false
    }

    /// Whether the response may grow while it waits, as that of a fetch does.
    fn may_grow(&self) -> bool {
        false
    }
}

enum PromiseState<R> {
    Waiting(Option<Waker>),
    Complete(R),
    Broken,
}

/// The sending end of a [`PendingResult`]. If it is dropped before [`complete`](Self::complete), the receiver gets
/// [`BrokenPromise`].
pub struct Promise<R>(Arc<Mutex<PromiseState<R>>>);

/// The receiving end of a [`Promise`].
pub struct PendingResult<R>(Arc<Mutex<PromiseState<R>>>);

/// Makes a promise, and its pending result.
#[must_use]
pub fn promise<R>() -> (Promise<R>, PendingResult<R>) {
    let shared = Arc::new(Mutex::new(PromiseState::Waiting(None)));
    (Promise(Arc::clone(&shared)), PendingResult(shared))
}

impl<R> Promise<R> {
    /// Sends the value to the [`PendingResult`].
    pub fn complete(self, value: R) {
        self.settle(PromiseState::Complete(value));
    }

    /// Whether the [`PendingResult`] was dropped.
    pub fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    fn settle(&self, outcome: PromiseState<R>) {
        let mut state = self.0.lock();
        if let PromiseState::Waiting(waker) = &mut *state {
            let waker = waker.take();
            *state = outcome;
            drop(state);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }
}

impl<R> Drop for Promise<R> {
    fn drop(&mut self) {
        self.settle(PromiseState::Broken);
    }
}

impl<R> PendingResult<R> {
    /// Wakes `waker` when there is a response, or at once if there is one.
    pub(crate) fn register_waker(&self, waker: &Waker) {
        match &mut *self.0.lock() {
            PromiseState::Waiting(registered) => *registered = Some(waker.clone()),
            PromiseState::Complete(_) | PromiseState::Broken => waker.wake_by_ref(),
        }
    }

    /// Returns the response, if it is ready, as [`DelayedOperation::poll`] does.
    pub fn poll(&mut self, waker: &Waker) -> Poll<Result<R, BrokenPromise>> {
        let mut state = self.0.lock();
        match &mut *state {
            PromiseState::Waiting(registered) => {
                if !registered.as_ref().is_some_and(|known| known.will_wake(waker)) {
                    *registered = Some(waker.clone());
                }
                Poll::Pending
            }
            PromiseState::Complete(_) => match std::mem::replace(&mut *state, PromiseState::Broken) {
                PromiseState::Complete(value) => Poll::Ready(Ok(value)),
                _ => unreachable!("it was matched above"),
            },
            PromiseState::Broken => Poll::Ready(Err(BrokenPromise)),
        }
    }
}

impl<R> DelayedOperation for PendingResult<R> {
    type Output = R;

    fn poll(&mut self, _: Now, waker: &Waker) -> Poll<Result<R, BrokenPromise>> {
        Self::poll(self, waker)
    }

    fn deadline(&self) -> Option<Monotonic> {
        None
    }
}

/// A whole frame for the socket: bytes, with ranges of files between them.
#[derive(Debug, Default)]
pub struct ResponseFrame {
    /// The frame without the ranges.
    pub bytes: Vec<u8>,
    /// The ranges in ascending order, each with the position in `bytes` where it is inserted.
    pub ranges: Vec<(usize, FileRange)>,
    /// The next request of the connection has to wait until then.
    pub muted_until: Monotonic,
    /// For the metrics: its errors, and when it was ready if it had to wait.
    pub errors: ErrorCounts,
    pub ready_at: Option<Monotonic>,
}

impl ResponseFrame {
    fn new(bytes: Vec<u8>, message: &dyn Reflect, request: RequestInfo) -> Self {
        let mut errors = ErrorCounts::new();
        if request.counts_errors {
            fields::count_errors(message, &mut errors);
        }
        Self { bytes, errors, ..Self::default() }
    }

    /// The bytes of the frame, with those of the ranges.
    pub fn size(&self) -> u64 {
        self.bytes.len() as u64 + self.ranges.iter().map(|(_, range)| range.len).sum::<u64>()
    }

    /// The frame as the client gets it, with the ranges read from disk.
    ///
    /// # Errors
    /// A range cannot be read.
    pub fn into_bytes(self) -> storage::disk::Result<Vec<u8>> {
        let mut whole = Vec::new();
        let mut written = 0;
        for (position, range) in &self.ranges {
            whole.extend_from_slice(&self.bytes[written..*position]);
            whole.extend(range.read()?);
            written = *position;
        }
        whole.extend_from_slice(&self.bytes[written..]);
        Ok(whole)
    }
}

/// The initial capacity of a frame. Most responses fit without growing it.
const FRAME_CAPACITY: usize = 256;

/// Identifies the request that a response belongs to.
#[derive(Clone, Copy, Debug)]
pub struct RequestInfo {
    pub api: &'static Api,
    pub version: i16,
    /// The client's number for the request.
    pub correlation_id: i32,
    /// Whether the node serves metrics, and so needs the errors of the response.
    pub counts_errors: bool,
}

/// The body of a response, which can be encoded as a frame.
pub trait ResponseBody {
    /// Encodes the response frame for `request`.
    ///
    /// # Errors
    /// The version cannot express a value: a bug in the handler.
    fn into_frame(self, request: RequestInfo) -> Result<ResponseFrame, EncodeError>;
}

impl<M: Message + Encode + Reflect> ResponseBody for M {
    fn into_frame(self, request: RequestInfo) -> Result<ResponseFrame, EncodeError> {
        let mut writer = Writer::over(Vec::with_capacity(FRAME_CAPACITY));
        api::write_response(&mut writer, request.api, request.version, request.correlation_id, &self)?;
        Ok(ResponseFrame::new(writer.into_bytes(), &self, request))
    }
}

/// A message that tells the client to slow down. Not every client obeys, so the next request of its connection waits.
#[derive(Debug)]
pub struct Throttled<M> {
    pub message: M,
    /// How long it waits.
    pub muted_until: Monotonic,
}

impl<M: Message + Encode + Reflect> ResponseBody for Throttled<M> {
    fn into_frame(self, request: RequestInfo) -> Result<ResponseFrame, EncodeError> {
        Ok(ResponseFrame { muted_until: self.muted_until, ..self.message.into_frame(request)? })
    }
}

/// A message whose records are in files: each [`Records::Elsewhere`](protocol::codec::Records::Elsewhere) in it stands
/// for the next of `ranges`.
#[derive(Debug)]
pub struct WithFileRanges<M> {
    pub message: M,
    /// In the order in which the message mentions them.
    pub ranges: Vec<FileRange>,
}

impl<M: Message + Encode + Reflect> ResponseBody for WithFileRanges<M> {
    fn into_frame(self, request: RequestInfo) -> Result<ResponseFrame, EncodeError> {
        let mut writer = Writer::over(Vec::with_capacity(FRAME_CAPACITY));
        api::write_response(&mut writer, request.api, request.version, request.correlation_id, &self.message)?;
        let (bytes, splices) = writer.into_parts();
        assert_eq!(splices.len(), self.ranges.len(), "a range for each place in the message");
        let place = |(splice, range): (Splice, FileRange)| {
            assert_eq!(splice.length as u64, range.len, "the length that the message told");
            (splice.position, range)
        };
        let ranges = splices.into_iter().zip(self.ranges).map(place).collect();
        Ok(ResponseFrame { ranges, ..ResponseFrame::new(bytes, &self.message, request) })
    }
}

/// What a connection does about one request.
pub enum ResponseAction {
    /// Send this.
    Send(ResponseFrame),
    /// Poll this until it has a response to send.
    Delay(Box<dyn DelayedResponse>),
    /// Send nothing.
    NoResponse,
    /// Send the response that this has, once it has one, and close the connection for this reason.
    SendAndClose(Box<dyn DelayedResponse>, &'static str),
    /// Close the connection once all earlier responses are sent. The reason is for the log.
    Close(&'static str),
}

/// A [`DelayedOperation`] whose response is a frame.
pub trait DelayedResponse: Send {
    /// As [`DelayedOperation::poll`], but an error is the reason for closing the connection.
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<ResponseFrame, &'static str>>;

    /// As [`DelayedOperation::deadline`].
    fn deadline(&self) -> Option<Monotonic>;

    /// As [`DelayedOperation::allows_pipelining`].
    fn allows_pipelining(&self) -> bool;

    /// As [`DelayedOperation::may_grow`].
    fn may_grow(&self) -> bool {
        false
    }
}

struct EncodingResponse<R> {
    operation: Box<dyn DelayedOperation<Output = R> + Send>,
    request: RequestInfo,
}

impl<R: ResponseBody> DelayedResponse for EncodingResponse<R> {
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<ResponseFrame, &'static str>> {
        self.operation.poll(now, waker).map(|value| match value {
            Ok(_) if self.operation.expects_no_response() => Ok(ResponseFrame::default()),
            Ok(body) => encode_frame(body, self.request),
            Err(BrokenPromise) => Err("the response was dropped"),
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.operation.deadline()
    }

    fn allows_pipelining(&self) -> bool {
        self.operation.allows_pipelining()
    }

    fn may_grow(&self) -> bool {
        self.operation.may_grow()
    }
}

fn encode_frame<R: ResponseBody>(body: R, request: RequestInfo) -> Result<ResponseFrame, &'static str> {
    body.into_frame(request).map_err(|error| {
        tracing::error!(
            target: LOG_TARGET, api = request.api.name, version = request.version, %error,
            "cannot encode a response"
        );
        "cannot encode a response"
    })
}

/// A response that is changed once it is there.
struct ModifiedResponse<F> {
    pending: Box<dyn DelayedResponse>,
    change: Option<F>,
}

impl<F: FnOnce(&mut ResponseFrame, Monotonic) + Send> DelayedResponse for ModifiedResponse<F> {
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<ResponseFrame, &'static str>> {
        self.pending.poll(now, waker).map_ok(|mut response| {
            self.change.take().into_iter().for_each(|change| change(&mut response, now.mono));
            response
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.pending.deadline()
    }

    fn allows_pipelining(&self) -> bool {
        self.pending.allows_pipelining()
    }

    fn may_grow(&self) -> bool {
        self.pending.may_grow()
    }
}

impl ResponseAction {
    /// Calls `change` with the response once it is there, and with the time.
    pub fn modify_frame(
        self,
        now: Monotonic,
        change: impl FnOnce(&mut ResponseFrame, Monotonic) + Send + 'static,
    ) -> Self {
        match self {
            Self::Send(mut response) => {
                change(&mut response, now);
                Self::Send(response)
            }
            Self::Delay(pending) => Self::Delay(Box::new(ModifiedResponse { pending, change: Some(change) })),
            other => other,
        }
    }

    /// Encodes a handler's reply as the response to `request`.
    pub fn from_reply<R: ResponseBody + Send + 'static>(reply: Reply<R>, request: RequestInfo) -> Self {
        match reply {
            Reply::Now(body) => match encode_frame(body, request) {
                Ok(response) => Self::Send(response),
                Err(reason) => Self::Close(reason),
            },
            Reply::Later(operation) => Self::Delay(Box::new(EncodingResponse { operation, request })),
            Reply::NoResponse => Self::NoResponse,
            Reply::Close(reason) => Self::Close(reason),
        }
    }
}
