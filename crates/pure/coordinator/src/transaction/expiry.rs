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
        let next_check = now.mono.plus_ms(self.config.expiry_interval_ms.max(1));
        let mut next = next_check;
        for (examined, id) in self.soft.expirations.due(now.mono).enumerate() {
            if examined == RECORDS_MAX {
                next = now.mono.plus_ms(1);
                break;
            }
            let (_, transaction) = self.state.get(id).expect("only existing IDs are scheduled");
            let expires = self.expires(id, transaction, now);
            let is_idle = matches!(transaction.status, Status::Empty | Status::CompleteCommit | Status::CompleteAbort);
            if is_idle && expires <= now.mono {
                outcome.records.push(records::tombstone(id));
                outcome.changes.push(Change::Gone(Arc::clone(id)));
            } else {
                // An ID that is overdue, but has an open transaction, waits for the next check.
                let at = if expires > now.mono { expires } else { next_check };
                outcome.changes.push(Change::Examined(Arc::clone(id), at));
            }
        }
        outcome.changes.push(Change::NextExpiry(next));
        outcome
    }

    /// The earliest time at which a transactional ID can expire.
    fn expires(&self, id: &str, transaction: &Transaction, now: Now) -> Monotonic {
        let expiration_ms = self.config.id_expiration_ms;
        if let Some(session) = self.soft.sessions.get(id) {
            return session.used.plus_ms(expiration_ms);
        }
        // It was not used since the log was loaded.
        let began = self.soft.began;
        let passed_ms = i64::try_from(now.mono.since(began.mono).as_millis()).unwrap_or(i64::MAX);
        let unused_ms = began.wall.0.saturating_add(passed_ms).saturating_sub(transaction.updated.0);
        now.mono.plus_ms(expiration_ms.saturating_sub(u64::try_from(unused_ms).unwrap_or(0)))
    }
}
