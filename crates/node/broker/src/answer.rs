//! The answers of handlers, and how the node waits for those that take time.
//!
//! A handler is a plain function. It answers at once, or it returns a [`Wait`]: a value that can be polled for the
//! answer, and that names a deadline. A connection's task polls it under tokio, the simulator on its single thread.
//! Both can use the same value, because it holds all that the answer is made from and needs only a [`Waker`].
//!
//! The most common `Wait` is a [`Ticket`]: it gets its answer from the holder of the matching [`Promise`].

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

mod fields;
mod room;

pub use fields::Errors;
pub use room::{Listed, Room};

/// A handler's answer.
pub enum Reply<R> {
    /// This answer.
    Now(R),
    /// An answer that takes time.
    Later(Box<dyn Wait<Answer = R> + Send>),
    /// No answer, because the client does not expect one (acks=0).
    None,
    /// No answer. The connection is closed, because the client could not understand an answer or expects none.
    Close(&'static str),
}

impl<R> Reply<R> {
    /// Replies with the answer of `wait`.
    pub fn later(wait: impl Wait<Answer = R> + Send + 'static) -> Self {
        Self::Later(Box::new(wait))
    }
}

impl<R: 'static> Reply<R> {
    /// Changes the answer with `then`, once there is one.
    pub fn map<S: 'static>(self, then: impl FnOnce(R) -> S + Send + 'static) -> Reply<S> {
        match self {
            Self::Now(answer) => Reply::Now(then(answer)),
            Self::Later(wait) => Reply::later(Mapped { wait, then: Some(then) }),
            Self::None => Reply::None,
            Self::Close(reason) => Reply::Close(reason),
        }
    }
}

impl<R: 'static> Reply<R> {
    /// Passes the answer to `next`, once there is one, and replies as `next` does.
    pub fn then<S: 'static>(self, now: Now, next: impl FnOnce(R, Now) -> Reply<S> + Send + 'static) -> Reply<S> {
        match self {
            Self::Now(answer) => next(answer, now),
            Self::Later(wait) => Reply::later(Chained::First(wait, Some(next))),
            Self::None => Reply::None,
            Self::Close(reason) => Reply::Close(reason),
        }
    }
}

/// Two waits, one after the other. The answer to the first makes the second.
enum Chained<R, S, F> {
    First(Box<dyn Wait<Answer = R> + Send>, Option<F>),
    Second(Box<dyn Wait<Answer = S> + Send>),
}

impl<R, S, F: FnOnce(R, Now) -> Reply<S>> Wait for Chained<R, S, F> {
    type Answer = S;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<S, Broken>> {
        if let Self::First(wait, next) = self {
            let answer = match wait.poll(now, waker) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Err(Broken)) => return Poll::Ready(Err(Broken)),
                Poll::Ready(Ok(answer)) => answer,
            };
            match next.take().map(|next| next(answer, now)) {
                Some(Reply::Now(answer)) => return Poll::Ready(Ok(answer)),
                Some(Reply::Later(second)) => *self = Self::Second(second),
                _ => return Poll::Ready(Err(Broken)),
            }
        }
        if let Self::Second(wait) = self { wait.poll(now, waker) } else { Poll::Pending }
    }

    fn deadline(&self) -> Option<Monotonic> {
        match self {
            Self::First(wait, _) => wait.deadline(),
            Self::Second(wait) => wait.deadline(),
        }
    }
}

struct Mapped<R, F> {
    wait: Box<dyn Wait<Answer = R> + Send>,
    then: Option<F>,
}

impl<R, S, F: FnOnce(R) -> S> Wait for Mapped<R, F> {
    type Answer = S;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<S, Broken>> {
        let Poll::Ready(answer) = self.wait.poll(now, waker) else { return Poll::Pending };
        Poll::Ready(answer.and_then(|answer| self.then.take().map(|then| then(answer)).ok_or(Broken)))
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.wait.deadline()
    }

    fn is_silent(&self) -> bool {
        self.wait.is_silent()
    }
}

impl<R> From<R> for Reply<R> {
    fn from(answer: R) -> Self {
        Self::Now(answer)
    }
}

/// There will be no answer, because its [`Promise`] was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broken;

/// An answer that takes time.
pub trait Wait {
    type Answer;

    /// Returns the answer, if it is ready. Otherwise it calls `waker` when polling again is worthwhile. Poll again at
    /// the [`deadline`](Self::deadline) too, even if `waker` was not called.
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Answer, Broken>>;

    /// When to poll at the latest; `None` if there is no time limit.
    fn deadline(&self) -> Option<Monotonic>;

    /// Whether the request has nothing left to append to a log. Then the client's next Produce may start; see
    /// [`pipeline`](crate::pipeline).
    fn is_appended(&self) -> bool {
        false
    }

    /// Whether the client expects no answer (acks=0). Its next request still has to wait.
    fn is_silent(&self) -> bool {
        false
    }

    /// Whether the answer may grow while it waits, as that of a fetch does.
    fn may_grow(&self) -> bool {
        false
    }
}

enum Promised<R> {
    Waiting(Option<Waker>),
    Kept(R),
    Broken,
}

/// The sending end of a [`Ticket`]. If it is dropped before [`keep`](Self::keep), the ticket gets [`Broken`].
pub struct Promise<R>(Arc<Mutex<Promised<R>>>);

/// The receiving end of a [`Promise`].
pub struct Ticket<R>(Arc<Mutex<Promised<R>>>);

/// Makes a promise, and the ticket for it.
#[must_use]
pub fn promise<R>() -> (Promise<R>, Ticket<R>) {
    let shared = Arc::new(Mutex::new(Promised::Waiting(None)));
    (Promise(Arc::clone(&shared)), Ticket(shared))
}

impl<R> Promise<R> {
    /// Sends the answer to the ticket.
    pub fn keep(self, answer: R) {
        self.settle(Promised::Kept(answer));
    }

    /// Whether the ticket was dropped.
    pub(crate) fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    fn settle(&self, outcome: Promised<R>) {
        let mut state = self.0.lock();
        if let Promised::Waiting(waker) = &mut *state {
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
        self.settle(Promised::Broken);
    }
}

impl<R> Ticket<R> {
    /// Wakes `waker` when there is an answer, or at once if there is one.
    pub fn notify(&self, waker: &Waker) {
        match &mut *self.0.lock() {
            Promised::Waiting(registered) => *registered = Some(waker.clone()),
            Promised::Kept(_) | Promised::Broken => waker.wake_by_ref(),
        }
    }

    /// Returns the answer, if it is ready, as [`Wait::poll`] does.
    pub fn poll(&mut self, waker: &Waker) -> Poll<Result<R, Broken>> {
        let mut state = self.0.lock();
        match &mut *state {
            Promised::Waiting(registered) => {
                if !registered.as_ref().is_some_and(|known| known.will_wake(waker)) {
                    *registered = Some(waker.clone());
                }
                Poll::Pending
            }
            Promised::Kept(_) => match std::mem::replace(&mut *state, Promised::Broken) {
                Promised::Kept(answer) => Poll::Ready(Ok(answer)),
                _ => unreachable!("it was kept a line ago"),
            },
            Promised::Broken => Poll::Ready(Err(Broken)),
        }
    }
}

impl<R> Wait for Ticket<R> {
    type Answer = R;

    fn poll(&mut self, _: Now, waker: &Waker) -> Poll<Result<R, Broken>> {
        Self::poll(self, waker)
    }

    fn deadline(&self) -> Option<Monotonic> {
        None
    }
}

/// A whole frame for the socket: bytes, with ranges of files between them.
#[derive(Debug, Default)]
pub struct Response {
    /// The frame without the ranges.
    pub bytes: Vec<u8>,
    /// The ranges in ascending order, each with the position in `bytes` where it is inserted.
    pub ranges: Vec<(usize, FileRange)>,
    /// The next request of the connection has to wait until then.
    pub muted_until: Monotonic,
    /// For the metrics: its errors, and when it was ready if it had to wait.
    pub errors: Errors,
    pub ready_at: Option<Monotonic>,
}

impl Response {
    fn of(bytes: Vec<u8>, message: &dyn Reflect, to: Addressed) -> Self {
        let mut errors = Errors::new();
        if to.counts_errors {
            fields::count_errors(message, &mut errors);
        }
        Self { bytes, errors, ..Self::default() }
    }

    /// The bytes of the frame, with those of the ranges.
    pub(crate) fn len(&self) -> u64 {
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
const FRAME_ROOM: usize = 256;

/// Identifies the request that a response answers.
#[derive(Clone, Copy, Debug)]
pub struct Addressed {
    pub api: &'static Api,
    pub version: i16,
    /// The client's number for the request.
    pub correlation_id: i32,
    /// Whether the node serves metrics, and so needs the errors of the response.
    pub counts_errors: bool,
}

/// The body of a response, which can be encoded as a frame.
pub trait Body {
    /// Encodes the frame that answers `to`.
    ///
    /// # Errors
    /// The version cannot express a value: a bug in the handler.
    fn respond(self, to: Addressed) -> Result<Response, EncodeError>;
}

impl<M: Message + Encode + Reflect> Body for M {
    fn respond(self, to: Addressed) -> Result<Response, EncodeError> {
        let mut writer = Writer::over(Vec::with_capacity(FRAME_ROOM));
        api::write_response(&mut writer, to.api, to.version, to.correlation_id, &self)?;
        Ok(Response::of(writer.into_bytes(), &self, to))
    }
}

/// A message that tells the client to slow down. Not every client obeys, so the next request of its connection waits.
#[derive(Debug)]
pub struct Throttled<M> {
    pub message: M,
    /// How long it waits.
    pub until: Monotonic,
}

impl<M: Message + Encode + Reflect> Body for Throttled<M> {
    fn respond(self, to: Addressed) -> Result<Response, EncodeError> {
        Ok(Response { muted_until: self.until, ..self.message.respond(to)? })
    }
}

/// A message whose records are in files: each [`Records::Elsewhere`](protocol::codec::Records::Elsewhere) in it stands
/// for the next of `ranges`.
#[derive(Debug)]
pub struct WithRanges<M> {
    pub message: M,
    /// In the order in which the message mentions them.
    pub ranges: Vec<FileRange>,
}

impl<M: Message + Encode + Reflect> Body for WithRanges<M> {
    fn respond(self, to: Addressed) -> Result<Response, EncodeError> {
        let mut writer = Writer::over(Vec::with_capacity(FRAME_ROOM));
        api::write_response(&mut writer, to.api, to.version, to.correlation_id, &self.message)?;
        let (bytes, splices) = writer.into_parts();
        assert_eq!(splices.len(), self.ranges.len(), "a range for each place in the message");
        let place = |(splice, range): (Splice, FileRange)| {
            assert_eq!(splice.length as u64, range.len, "the length that the message told");
            (splice.position, range)
        };
        let ranges = splices.into_iter().zip(self.ranges).map(place).collect();
        Ok(Response { ranges, ..Response::of(bytes, &self.message, to) })
    }
}

/// What a connection does about one request.
pub enum Answer {
    /// Send this.
    Now(Response),
    /// Poll this until it has a response to send.
    Later(Box<dyn Pending>),
    /// Send nothing.
    None,
    /// Send the response that this has, once it has one, and close the connection for this reason.
    Last(Box<dyn Pending>, &'static str),
    /// Close the connection once all earlier responses are sent. The reason is for the log.
    Close(&'static str),
}

/// A [`Wait`] whose answer is a frame.
pub trait Pending: Send {
    /// As [`Wait::poll`], but an error is the reason for closing the connection.
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Response, &'static str>>;

    /// As [`Wait::deadline`].
    fn deadline(&self) -> Option<Monotonic>;

    /// As [`Wait::is_appended`].
    fn is_appended(&self) -> bool;

    /// As [`Wait::may_grow`].
    fn may_grow(&self) -> bool {
        false
    }
}

struct Framed<R> {
    wait: Box<dyn Wait<Answer = R> + Send>,
    to: Addressed,
}

impl<R: Body> Pending for Framed<R> {
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Response, &'static str>> {
        self.wait.poll(now, waker).map(|answer| match answer {
            Ok(_) if self.wait.is_silent() => Ok(Response::default()),
            Ok(body) => framed(body, self.to),
            Err(Broken) => Err("the response was dropped"),
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.wait.deadline()
    }

    fn is_appended(&self) -> bool {
        self.wait.is_appended()
    }

    fn may_grow(&self) -> bool {
        self.wait.may_grow()
    }
}

fn framed<R: Body>(body: R, to: Addressed) -> Result<Response, &'static str> {
    body.respond(to).map_err(|error| {
        tracing::error!(api = to.api.name, version = to.version, %error, "cannot encode a response");
        "cannot encode a response"
    })
}

/// A response that is changed once it is there.
struct Changed<F> {
    pending: Box<dyn Pending>,
    change: Option<F>,
}

impl<F: FnOnce(&mut Response, Monotonic) + Send> Pending for Changed<F> {
    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Response, &'static str>> {
        self.pending.poll(now, waker).map_ok(|mut response| {
            self.change.take().into_iter().for_each(|change| change(&mut response, now.mono));
            response
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.pending.deadline()
    }

    fn is_appended(&self) -> bool {
        self.pending.is_appended()
    }

    fn may_grow(&self) -> bool {
        self.pending.may_grow()
    }
}

impl Answer {
    /// Calls `change` with the response once it is there, and with the time.
    pub(crate) fn then(self, now: Monotonic, change: impl FnOnce(&mut Response, Monotonic) + Send + 'static) -> Self {
        match self {
            Self::Now(mut response) => {
                change(&mut response, now);
                Self::Now(response)
            }
            Self::Later(pending) => Self::Later(Box::new(Changed { pending, change: Some(change) })),
            other => other,
        }
    }

    /// Encodes a handler's reply as the answer to `to`.
    pub fn of<R: Body + Send + 'static>(reply: Reply<R>, to: Addressed) -> Self {
        match reply {
            Reply::Now(body) => match framed(body, to) {
                Ok(response) => Self::Now(response),
                Err(reason) => Self::Close(reason),
            },
            Reply::Later(wait) => Self::Later(Box::new(Framed { wait, to })),
            Reply::None => Self::None,
            Reply::Close(reason) => Self::Close(reason),
        }
    }
}
