//! Combines responses of coordinators that arrive later.

use std::task::{Poll, Waker};

use coordinator::group::Response;
use protocol::types::{Monotonic, Now};
use server_common::{BrokenPromise, DelayedOperation, PendingResult, Reply};

/// A reply with the ticket's response, converted by `answer`.
pub(crate) fn mapped<R: Send + 'static>(
    mut ticket: PendingResult<Response>,
    answer: impl FnOnce(Response) -> R + Send + 'static,
) -> Reply<R> {
    match ticket.poll(Waker::noop()) {
        Poll::Ready(Ok(response)) => Reply::Now(answer(response)),
        _ => Reply::later(Mapped { ticket, answer: Some(answer) }),
    }
}

/// Converts the response of a ticket.
struct Mapped<F> {
    ticket: PendingResult<Response>,
    answer: Option<F>,
}

impl<R, F: FnOnce(Response) -> R> DelayedOperation for Mapped<F>
where
    F: Send,
{
    type Output = R;

    fn poll(&mut self, _: Now, waker: &Waker) -> Poll<Result<R, BrokenPromise>> {
        self.ticket.poll(waker).map(|answered| {
            let answer = self.answer.take().ok_or(BrokenPromise)?;
            answered.map(answer)
        })
    }

    fn deadline(&self) -> Option<Monotonic> {
        None
    }
}

/// A response, or the ticket for it. A request may have thousands of them.
enum Slot<A> {
    Waiting(PendingResult<A>),
    Answered(A),
}

/// Waits for several tickets, and combines their responses.
pub struct Gather<A, F> {
    slots: Vec<Slot<A>>,
    finish: Option<F>,
}

impl<A: Send + 'static, R: Send + 'static, F: FnOnce(Vec<A>) -> R + Send + 'static> Gather<A, F> {
    /// The reply that `finish` makes from all responses, in the order of `tickets`.
    pub fn reply(tickets: impl IntoIterator<Item = PendingResult<A>>, finish: F) -> Reply<R> {
        let slots = tickets.into_iter().map(|mut ticket| match ticket.poll(Waker::noop()) {
            Poll::Ready(Ok(response)) => Slot::Answered(response),
            _ => Slot::Waiting(ticket),
        });
        let mut gather = Self { slots: slots.collect(), finish: Some(finish) };
        match gather.collect(Waker::noop()) {
            Poll::Ready(Ok(answer)) => Reply::Now(answer),
            _ => Reply::later(gather),
        }
    }

    fn collect(&mut self, waker: &Waker) -> Poll<Result<R, BrokenPromise>> {
        let mut missing = false;
        for slot in &mut self.slots {
            if let Slot::Waiting(ticket) = slot {
                match ticket.poll(waker) {
                    Poll::Ready(Ok(response)) => *slot = Slot::Answered(response),
                    Poll::Ready(Err(BrokenPromise)) => return Poll::Ready(Err(BrokenPromise)),
                    Poll::Pending => missing = true,
                }
            }
        }
        if missing {
            return Poll::Pending;
        }
        let finish = self.finish.take().ok_or(BrokenPromise)?;
        let answers = self.slots.drain(..).filter_map(|slot| match slot {
            Slot::Answered(response) => Some(response),
            Slot::Waiting(_) => None,
        });
        Poll::Ready(Ok(finish(answers.collect())))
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
        Reply::Now(answer) => (Some(answer), None),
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
        for (answer, wait) in &mut self.0 {
            let Some(waiting) = wait else { continue };
            match waiting.poll(now, waker) {
                Poll::Pending => is_done = false,
                Poll::Ready(Err(BrokenPromise)) => return Poll::Ready(Err(BrokenPromise)),
                Poll::Ready(Ok(found)) => (*answer, *wait) = (Some(found), None),
            }
        }
        if !is_done {
            return Poll::Pending;
        }
        Poll::Ready(Ok(self.0.drain(..).filter_map(|(answer, _)| answer).collect()))
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.0.iter().filter_map(|(_, wait)| wait.as_ref()?.deadline()).min()
    }
}
