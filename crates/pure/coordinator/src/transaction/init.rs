//! InitProducerId: a producer takes over a transactional id, and the producer that had it before is fenced.
//!
//! Each time the producer gets the next epoch. An open transaction is aborted first, and the client asks again until
//! that is done. A producer that continues after an error sends the id and epoch that it had. These have to be the
//! present ones, or the ones before if the answer to its last request was lost. Kafka checks this after it has aborted
//! the transaction, so a producer that was replaced long ago can abort the transaction of its successor; here the check
//! comes first.

use std::sync::Arc;

use protocol::types::{Now, ProducerEpoch, ProducerId, Timestamp};

use super::{
    Change, Outcome, Session, TransactionCoordinator, WITHOUT_TIMEOUT,
    request::{Init, Producer, Response, TransactionError},
    state::{Partitions, Status, Transaction},
};
use crate::{event::Event, runtime::Token};

impl TransactionCoordinator {
    pub(super) fn init(&self, now: Now, token: Token, request: &Init) -> Outcome {
        self.try_init(now, token, request)
            .unwrap_or_else(|error| Outcome::answer(token, Response::Producer(Err(error.code()))))
    }

    fn try_init(&self, now: Now, token: Token, request: &Init) -> Result<Outcome, TransactionError> {
        if request.two_phase_commit && !self.config.two_phase_commit {
            return Err(TransactionError::TwoPhaseCommit);
        }
        if !request.two_phase_commit && !(1..=self.config.max_timeout_ms).contains(&request.timeout_ms) {
            return Err(TransactionError::Timeout);
        }
        let timeout_ms = if request.two_phase_commit { WITHOUT_TIMEOUT } else { request.timeout_ms };
        let begin = |producer: Producer, previous_producer_id, client_version| Transaction {
            producer_id: producer.id,
            previous_producer_id,
            next_producer_id: ProducerId::NONE,
            producer_epoch: producer.epoch,
            timeout_ms,
            status: Status::Empty,
            partitions: Partitions::new(),
            updated: now.wall,
            started: Timestamp::NONE,
            client_version,
        };
        let fresh = Producer { id: request.fresh, epoch: ProducerEpoch(0) };
        let Some((id, known)) = self.state.get(&request.transactional_id) else {
            let id = Arc::from(request.transactional_id.as_str());
            let session = Session::new(now);
            return Ok(self.taken(token, &id, &begin(fresh, fresh.id, 0), session));
        };
        if known.status.is_ending() {
            return Err(TransactionError::Concurrent);
        }
        let current = known.producer();
        let repeats = request.expected.is_some_and(|expected| self.was_before(id, known, expected));
        if request.expected.is_some_and(|expected| self.check(known, expected).is_err()) && !repeats {
            return Err(TransactionError::Fenced);
        }
        if known.status == Status::Ongoing {
            if repeats {
                return Err(TransactionError::Fenced);
            }
            let mut outcome = self.abort(now, id, known);
            // A producer that continues after an error aborts its own transaction.
            if request.expected.is_none() {
                let event = Event::TransactionTakenOver { id: Arc::clone(id), producer: current };
                outcome.changes.push(Change::Event(event));
            }
            outcome.answer_also(token, Response::Producer(Err(TransactionError::Concurrent.code())));
            return Ok(outcome);
        }
        if repeats && current.epoch < self.config.epoch_max {
            return Ok(Outcome::answer(token, Response::Producer(Ok(current))));
        }
        let next = if self.is_exhausted(current.epoch) {
            fresh
        } else {
            Producer { id: current.id, epoch: self.after(current.epoch) }
        };
        let previous_epoch = request.expected.map_or(ProducerEpoch::NONE, |expected| expected.epoch);
        let session = Session { previous_epoch, ..Session::new(now) };
        Ok(self.taken(token, id, &begin(next, current.id, known.client_version), session))
    }

    /// Whether this is the same producer before it got its present id and epoch.
    fn was_before(&self, id: &str, known: &Transaction, expected: Producer) -> bool {
        let session = self.soft.sessions.get(id);
        let previous_epoch = session.map_or(ProducerEpoch::NONE, |session| session.previous_epoch);
        let is_previous = expected.epoch == previous_epoch && expected.epoch != ProducerEpoch::NONE;
        let has_new_id = expected.id == known.previous_producer_id && expected.id != known.producer_id;
        if has_new_id {
            known.producer_epoch == ProducerEpoch(0) && self.is_exhausted(expected.epoch)
        } else {
            expected.id == known.producer_id && is_previous
        }
    }

    fn taken(&self, token: Token, id: &Arc<str>, next: &Transaction, session: Session) -> Outcome {
        let mut outcome = Outcome::answer(token, Response::Producer(Ok(next.producer())));
        outcome.records.push(self.record(id, next));
        outcome.changes.push(Change::Session(Arc::clone(id), session));
        outcome
    }
}
