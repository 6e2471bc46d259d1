//! Combines responses of coordinators that arrive later.

use std::task::{Poll, Waker};

use coordinator::group::Response;
use protocol::types::{Monotonic, Now};
use server_common::{BrokenPromise, DelayedOperation, PendingResult, Reply};

/// A reply with the pending response, converted by `convert`.
pub(crate) fn mapped<R: Send + 'static>(
    mut pending: PendingResult<Response>,
    convert: impl FnOnce(Response) -> R + Send + 'static,
) -> Reply<R> {
    match pending.poll(Waker::noop()) {
        Poll::Ready(Ok(response)) => Reply::Now(convert(response)),
        _ => Reply::later(Mapped { pending, convert: Some(convert) }),
    }
}

/// Converts a pending response.
struct Mapped<F> {
    pending: PendingResult<Response>,
    convert: Option<F>,
}

impl<R, F: FnOnce(Response) -> R> DelayedOperation for Mapped<F>
where
    F: Send,
{
    type Output = R;

    fn poll(&mut self, _: Now, waker: &Waker) -> Poll<Result<R, BrokenPromise>> {
        self.pending.poll(waker).map(|result| {
            let convert = self.convert.take().ok_or(BrokenPromise)?;
            result.map(convert)
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        None
    }
}

/// A response that is ready or pending. A request may have thousands of them.
enum Slot<A> {
    Waiting(PendingResult<A>),
    Ready(A),
}

/// Waits for several pending responses, and combines them.
pub struct Gather<A, F> {
    slots: Vec<Slot<A>>,
    finish: Option<F>,
}

impl<A: Send + 'static, R: Send + 'static, F: FnOnce(Vec<A>) -> R + Send + 'static> Gather<A, F> {
    /// The reply that `finish` makes from all responses, in the order of `pending`.
    pub fn reply(pending: impl IntoIterator<Item = PendingResult<A>>, finish: F) -> Reply<R> {
        let slots = pending.into_iter().map(|mut pending| match pending.poll(Waker::noop()) {
            Poll::Ready(Ok(response)) => Slot::Ready(response),
            _ => Slot::Waiting(pending),
        });
        let mut gather = Self { slots: slots.collect(), finish: Some(finish) };
        match gather.collect(Waker::noop()) {
            Poll::Ready(Ok(response)) => Reply::Now(response),
            _ => Reply::later(gather),
        }
    }

    fn collect(&mut self, waker: &Waker) -> Poll<Result<R, BrokenPromise>> {
        let mut missing = false;
        for slot in &mut self.slots {
            if let Slot::Waiting(pending) = slot {
                match pending.poll(waker) {
                    Poll::Ready(Ok(response)) => *slot = Slot::Ready(response),
                    Poll::Ready(Err(BrokenPromise)) => return Poll::Ready(Err(BrokenPromise)),
                    Poll::Pending => missing = true,
                }
            }
        }
        if missing {
            return Poll::Pending;
        }
        let finish = self.finish.take().ok_or(BrokenPromise)?;
        let responses = self.slots.drain(..).filter_map(|slot| match slot {
            Slot::Ready(response) => Some(response),
            Slot::Waiting(_) => None,
        });
        Poll::Ready(Ok(finish(responses.collect())))
    }
}

impl<A: Send + 'static, R: Send + 'static, F: FnOnce(Vec<A>) -> R + Send + 'static> DelayedOperation for Gather<A, F> {
    type Output = R;

    fn poll(&mut self, _: Now, waker: &Waker) -> Poll<Result<R, BrokenPromise>> {
        self.collect(waker)
    }

    fn deadline(&self) -> Option<Monotonic> {
        None
    }
}

/// Combines several replies into one.
pub fn all<R: Send + 'static>(replies: Vec<Reply<R>>) -> Reply<Vec<R>> {
    let parts = replies.into_iter().map(|reply| match reply {
        Reply::Now(response) => (Some(response), None),
        Reply::Later(wait) => (None, Some(wait)),
        Reply::NoResponse | Reply::Close(_) => (None, None),
    });
    Reply::later(All(parts.collect()))
}

type Part<R> = (Option<R>, Option<Box<dyn DelayedOperation<Output = R> + Send>>);

struct All<R>(Vec<Part<R>>);

impl<R> DelayedOperation for All<R> {
    type Output = Vec<R>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Vec<R>, BrokenPromise>> {
        let mut is_done = true;
        for (response, wait) in &mut self.0 {
            let Some(waiting) = wait else { continue };
            match waiting.poll(now, waker) {
                Poll::Pending => is_done = false,
                Poll::Ready(Err(BrokenPromise)) => return Poll::Ready(Err(BrokenPromise)),
                Poll::Ready(Ok(found)) => (*response, *wait) = (Some(found), None),
            }
        }
        if !is_done {
            return Poll::Pending;
        }
        Poll::Ready(Ok(self.0.drain(..).filter_map(|(response, _)| response).collect()))
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.0.iter().filter_map(|(_, wait)| wait.as_ref()?.deadline()).min()
    }
}
