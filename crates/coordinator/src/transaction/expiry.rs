//! Aborts transactions that are open for too long, and forgets unused transactional ids.
//!
//! Kafka measures both by the wall clock. When that jumps, it aborts every open transaction. Here the monotonic clock
//! measures the time since loading.

use std::sync::Arc;

use protocol::types::{Monotonic, Now};

use super::{
    Change, Outcome, TransactionCoordinator, records,
    state::{Status, Transaction},
};
use crate::event::Event;

/// The most records in one step. The rest waits for the next one, so that other requests are not delayed.
const RECORDS_MAX: usize = 1_000;

impl TransactionCoordinator {
    /// When to abort late transactions next. As in Kafka, that happens at intervals, for all of them together.
    pub(super) fn next_abort(&self) -> Option<Monotonic> {
        let (deadline, _) = self.soft.deadlines.first()?;
        let interval = self.config.abort_interval_ms.max(1).saturating_mul(1_000_000);
        Some(Monotonic(deadline.0.div_ceil(interval).saturating_mul(interval)))
    }

    /// Aborts transactions that are open for too long.
    pub(super) fn abort_late(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        let late = self.soft.deadlines.iter().take_while(|(deadline, _)| *deadline <= now.mono);
        for (_, id) in late.take(RECORDS_MAX) {
            let Some((id, known)) = self.state.get(id).filter(|(_, known)| known.status == Status::Ongoing) else {
                continue;
            };
            let aborted = self.abort(now, id, known);
            outcome.records.extend(aborted.records);
            outcome.changes.extend(aborted.changes);
            outcome.effects.extend(aborted.effects);
            let (id, producer, timeout_ms) = (Arc::clone(id), known.producer(), known.timeout_ms);
            outcome.changes.push(Change::Event(Event::TransactionTimedOut { id, producer, timeout_ms }));
        }
        outcome
    }

    /// Forgets unused transactional ids.
    pub(super) fn expire(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        let mut next = now.mono.plus_ms(self.config.expiry_interval_ms.max(1));
        let expiration_ms = i64::try_from(self.config.id_expiration_ms).unwrap_or(i64::MAX);
        let began = self.soft.began;
        let passed_ms = i64::try_from(now.mono.since(began.mono).as_millis()).unwrap_or(i64::MAX);
        let steady = began.wall.0.saturating_add(passed_ms);
        let is_unused = |id: &Arc<str>, transaction: &Transaction| {
            matches!(transaction.status, Status::Empty | Status::CompleteCommit | Status::CompleteAbort)
                && match self.soft.sessions.get(id) {
                    Some(session) => session.used.plus_ms(self.config.id_expiration_ms) <= now.mono,
                    // It was not used since the log was loaded.
                    None => steady.saturating_sub(transaction.updated.0) >= expiration_ms,
                }
        };
        for (id, _) in self.state.iter().filter(|(id, transaction)| is_unused(id, transaction)) {
            if outcome.records.len() >= RECORDS_MAX {
                next = now.mono.plus_ms(1);
                break;
            }
            outcome.records.push(records::tombstone(id));
            outcome.changes.push(Change::Gone(Arc::clone(id)));
        }
        outcome.changes.push(Change::NextExpiry(next));
        outcome
    }
}
