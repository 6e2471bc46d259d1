//! Requests that come while the last transaction of their producer is being completed.
//!
//! Producers go on at once, so the first request for the next transaction often arrives a moment before the last marker
//! is written. CONCURRENT_TRANSACTIONS would make the producer wait for 20 to 100 ms and ask again. So a request that
//! would get this is held, and decided as if it came when the transaction is complete:
//!
//! ```text
//! PrepareCommit ── request ─▶ held ── CompleteCommit ─▶ decided, answered
//!                               └── 100 ms after PrepareCommit ─▶ CONCURRENT_TRANSACTIONS
//! ```
//!
//! The time counts from the decision. If a marker takes longer, for example because a partition has no leader, later
//! requests are answered at once: answers on a connection keep their order, so a transaction that is stuck must not
//! hold them up.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Now},
};

use super::{
    Change, Outcome, TransactionCoordinator,
    request::{Add, End, Init, Request, Response},
};
use crate::runtime::{Completion, Token};

/// How long requests wait for the markers of a transaction, counted from the decision to end it.
const HOLD_MS: u64 = 100;

/// How many requests may wait. Others are answered at once.
const REQUESTS_MAX: usize = 1_000;

/// The most partitions in a request that waits, because they take memory.
const PARTITIONS_MAX: usize = 100;

/// The requests that wait, by their tokens.
#[derive(Debug, Default)]
pub(super) struct Held {
    requests: SortedMap<Token, Waiting>,
    by_id: SortedSet<(Arc<str>, Token)>,
    by_time: SortedSet<(Monotonic, Token)>,
}

/// A request that waits.
#[derive(Debug)]
pub struct Waiting {
    id: Arc<str>,
    /// When it is decided. 0 once the transaction is complete.
    at: Monotonic,
    asked: Asked,
}

/// The requests that may wait.
#[derive(Clone, Debug)]
enum Asked {
    Init(Init),
    Add(Add),
    Verify(Add),
    End(End),
}

impl Asked {
    /// `None` if the request must not wait.
    fn of(request: Request<'_>) -> Option<Self> {
        match request {
            Request::Init(init) => Some(Self::Init(init)),
            Request::End(end) => Some(Self::End(end)),
            Request::Add(add) if add.count() <= PARTITIONS_MAX => Some(Self::Add(add)),
            Request::Verify(add) if add.count() <= PARTITIONS_MAX => Some(Self::Verify(add)),
            _ => None,
        }
    }

    fn request(self) -> Request<'static> {
        match self {
            Self::Init(init) => Request::Init(init),
            Self::Add(add) => Request::Add(add),
            Self::Verify(add) => Request::Verify(add),
            Self::End(end) => Request::End(end),
        }
    }
}

impl Waiting {
    pub(super) fn id(&self) -> &str {
        &self.id
    }
}

impl Held {
    /// Adds a request. `is_complete` says that there is nothing to wait for.
    pub(super) fn add(&mut self, token: Token, waiting: Waiting, is_complete: bool) {
        let at = if is_complete { Monotonic(0) } else { waiting.at };
        self.by_id.insert((Arc::clone(&waiting.id), token));
        self.by_time.insert((at, token));
        self.requests.insert(token, Waiting { at, ..waiting });
    }

    /// Makes the requests that wait for this id due, because its transaction is complete.
    pub(super) fn complete(&mut self, id: &Arc<str>) {
        if self.requests.is_empty() {
            return;
        }
        let all = (Arc::clone(id), Token(0))..=(Arc::clone(id), Token(u64::MAX));
        for (_, token) in self.by_id.range(all) {
            if let Some(waiting) = self.requests.get_mut(token) {
                self.by_time.remove(&(waiting.at, *token));
                waiting.at = Monotonic(0);
                self.by_time.insert((waiting.at, *token));
            }
        }
    }

    pub(super) fn remove(&mut self, token: Token) {
        if let Some(waiting) = self.requests.remove(&token) {
            self.by_time.remove(&(waiting.at, token));
            self.by_id.remove(&(waiting.id, token));
        }
    }

    /// When the next request is due.
    pub(super) fn next(&self) -> Option<Monotonic> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Refuses them all.
    pub(super) fn refuse(self, error: ErrorCode) -> Vec<Completion<Response>> {
        let refuse = |(token, waiting): (_, Waiting)| {
            let response = waiting.asked.request().refuse(error);
            Completion { token, response }
        };
        self.requests.into_iter().map(refuse).collect()
    }
}

impl TransactionCoordinator {
    /// Holds a request that would get CONCURRENT_TRANSACTIONS, if it may still wait.
    pub(super) fn hold(&self, now: Now, token: Token, request: Request<'_>, mut outcome: Outcome) -> Outcome {
        let is_concurrent = |response: &Response| {
            matches!(
                response,
                Response::Producer(Err(ErrorCode::CONCURRENT_TRANSACTIONS))
                    | Response::Done(Err(ErrorCode::CONCURRENT_TRANSACTIONS))
                    | Response::Verified(Err(ErrorCode::CONCURRENT_TRANSACTIONS))
            )
        };
        let Some(own) = outcome.complete.iter().position(|one| one.token == token && is_concurrent(&one.response))
        else {
            return outcome;
        };
        let Some((id, _)) = request.transactional_id().and_then(|id| self.state.get(id)) else { return outcome };
        // A request that aborts a transaction decides its end now.
        let is_decided_now = !outcome.records.is_empty();
        let ending = self.soft.sessions.get(id).and_then(|session| session.ending);
        let decided = if is_decided_now { Some(now.mono) } else { ending };
        let Some(at) = decided.map(|at| at.plus_ms(HOLD_MS)).filter(|at| *at > now.mono) else { return outcome };
        if self.soft.held.requests.len() >= REQUESTS_MAX {
            return outcome;
        }
        let id = Arc::clone(id);
        if let Some(asked) = Asked::of(request) {
            // The requester gets this if the log does not take the records.
            outcome.otherwise = Some(outcome.complete.remove(own).response);
            outcome.changes.push(Change::Held(token, Waiting { id, at, asked }));
        }
        outcome
    }

    /// Decides the next request that is due.
    pub(super) fn answer_held(&self, now: Now) -> Outcome {
        let first = self.soft.held.by_time.first().and_then(|(_, token)| self.soft.held.requests.get_key_value(token));
        let Some((token, waiting)) = first else { return Outcome::nothing() };
        let mut outcome = self.decide(now, *token, &waiting.asked.clone().request());
        outcome.changes.push(Change::Answered(*token));
        outcome
    }
}
