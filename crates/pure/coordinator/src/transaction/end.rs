//! EndTxn, and what follows when all markers are written.
//!
//! | EndTxn with the present epoch | Empty | Ongoing | CompleteCommit | CompleteAbort |
//! |---|---|---|---|---|
//! | commit | INVALID_TXN_STATE | PrepareCommit | INVALID_TXN_STATE; done before v5 | INVALID_TXN_STATE |
//! | abort | PrepareAbort; INVALID_TXN_STATE before v5 | PrepareAbort | the same | PrepareAbort; done before v5 |
//!
//! From v5 on, the answer has the epoch for the next transaction. A repeated request has the epoch before, and gets the
//! same answer. Before v5 the epoch does not change.

use std::sync::Arc;

use protocol::{
    bugs,
    types::{Monotonic, Now, ProducerEpoch, ProducerId},
};

use super::{
    Change, Outcome, Session, TransactionCoordinator,
    markers::Ending,
    request::{End, Producer, Response, TransactionError},
    state::{Partitions, Status, Transaction},
};
use crate::runtime::Token;

/// What EndTxn does.
enum Verdict {
    /// Nothing: the request is a repetition. This is the producer for the next transaction.
    Repeats(Producer),
    Ends,
}

impl TransactionCoordinator {
    pub(super) fn end(&self, now: Now, token: Token, request: &End) -> Outcome {
        let answer = |result: Result<Producer, TransactionError>| Response::Producer(result.map_err(|e| e.code()));
        let Some((id, known)) = self.state.get(&request.transactional_id) else {
            return Outcome::answer(token, answer(Err(TransactionError::UnknownProducer)));
        };
        let bumps = request.client_version >= 2;
        let verdict = if bumps { self.judge(known, request) } else { self.judge_before_2(known, request) };
        match verdict {
            Err(error) => return Outcome::answer(token, answer(Err(error))),
            Ok(Verdict::Repeats(next)) => return Outcome::answer(token, answer(Ok(next))),
            Ok(Verdict::Ends) => {}
        }
        let status = if request.is_committed { Status::PrepareCommit } else { Status::PrepareAbort };
        let (mut producer_epoch, mut next_producer_id) = (known.producer_epoch, ProducerId::NONE);
        let mut session = self.session(id, now);
        if bumps && !bugs::on("epoch-outlives-transaction") {
            if self.is_exhausted(producer_epoch) {
                let Some(fresh) = request.fresh else {
                    return Outcome::answer(token, answer(Err(TransactionError::NoProducerId)));
                };
                next_producer_id = fresh;
            }
            producer_epoch = self.after(producer_epoch);
            session.previous_epoch = known.producer_epoch;
        }
        let client_version = request.client_version;
        let ending = Transaction { status, producer_epoch, next_producer_id, client_version, ..known.clone() };
        let mut outcome = self.prepare(now, id, ending, known, session);
        let next = if next_producer_id == ProducerId::NONE {
            Producer { id: known.producer_id, epoch: producer_epoch }
        } else {
            Producer { id: next_producer_id, epoch: ProducerEpoch(0) }
        };
        outcome.answer_also(token, answer(Ok(next)));
        outcome
    }

    /// Whether the transaction can end this way, if each one has an epoch of its own.
    fn judge(&self, known: &Transaction, request: &End) -> Result<Verdict, TransactionError> {
        if known.status.is_ending() {
            return Err(TransactionError::Concurrent);
        }
        let (asked, current) = (request.producer, known.producer());
        let has_new_id = asked.id == known.previous_producer_id
            && asked.id != current.id
            && self.is_exhausted(asked.epoch)
            && current.epoch == ProducerEpoch(0);
        let is_complete = matches!(known.status, Status::CompleteCommit | Status::CompleteAbort);
        let had_epoch_before = asked.id == current.id && current.epoch.0 == asked.epoch.0.saturating_add(1);
        if is_complete && (has_new_id || had_epoch_before) {
            let was_committed = known.status == Status::CompleteCommit;
            if request.is_committed != was_committed {
                return Err(TransactionError::InvalidState);
            }
            // If the coordinator aborted the transaction on its own, that may have used up the last epoch. Aborting
            // once more, without partitions, gives the producer another id.
            let is_exhausted = current.epoch >= self.config.epoch_max;
            return Ok(if is_exhausted { Verdict::Ends } else { Verdict::Repeats(current) });
        }
        self.check(known, asked)?;
        if known.status != Status::Ongoing && request.is_committed {
            return Err(TransactionError::InvalidState);
        }
        Ok(Verdict::Ends)
    }

    /// Whether the transaction can end this way, if all have the same epoch.
    fn judge_before_2(&self, known: &Transaction, request: &End) -> Result<Verdict, TransactionError> {
        self.check(known, request.producer)?;
        match (known.status, request.is_committed) {
            (Status::Ongoing, _) => Ok(Verdict::Ends),
            (Status::PrepareCommit | Status::PrepareAbort, _) => Err(TransactionError::Concurrent),
            (Status::CompleteCommit, true) | (Status::CompleteAbort, false) => Ok(Verdict::Repeats(known.producer())),
            _ => Err(TransactionError::InvalidState),
        }
    }

    /// Aborts a transaction without a request from its producer, and fences the producer.
    pub(super) fn abort(&self, now: Now, id: &Arc<str>, known: &Transaction) -> Outcome {
        let aborted = Transaction {
            status: Status::PrepareAbort,
            producer_epoch: if bugs::on("abort-keeps-epoch") {
                known.producer_epoch
            } else {
                self.after(known.producer_epoch)
            },
            next_producer_id: ProducerId::NONE,
            client_version: if self.features.transaction_version() >= 2 { 2 } else { 0 },
            ..known.clone()
        };
        let session = Session { previous_epoch: known.producer_epoch, ..self.session(id, now) };
        self.prepare(now, id, aborted, known, session)
    }

    /// Decides the end of a transaction. Without partitions there are no markers to wait for.
    fn prepare(&self, now: Now, id: &Arc<str>, ending: Transaction, known: &Transaction, session: Session) -> Outcome {
        let ending = Transaction {
            previous_producer_id: known.producer_id,
            updated: now.wall,
            // Kafka cannot complete a transaction without a start.
            started: if known.status == Status::Ongoing { known.started } else { now.wall },
            ..ending
        };
        let mut session = Session { deadline: None, ..session };
        let mut outcome = Outcome::nothing();
        outcome.records.push(self.record(id, &ending));
        if ending.partitions.is_empty() {
            outcome.records.push(self.record(id, &completed(now, &ending)));
        } else {
            session.ending = Some(now.mono);
            outcome.effects.push(Ending::of(id, &ending, now.mono));
        }
        outcome.changes.push(Change::Session(Arc::clone(id), session));
        outcome
    }

    /// Completes a transaction whose markers are written, unless it is complete already.
    pub(super) fn marked(&self, now: Now, token: Token, id: &str, decided: Monotonic) -> Outcome {
        let mut outcome = Outcome::answer(token, Response::Done(Ok(())));
        let session = self.session(id, now);
        if let Some((id, known)) = self.state.get(id).filter(|(_, known)| known.status.is_ending())
            && (session.ending == Some(decided) || bugs::on("any-end-completes"))
        {
            outcome.records.push(self.record(id, &completed(now, known)));
            outcome.changes.push(Change::Session(Arc::clone(id), Session { ending: None, ..session }));
        }
        outcome
    }
}

/// The transactional id after the end of its transaction.
fn completed(now: Now, ending: &Transaction) -> Transaction {
    let has_new_id = ending.next_producer_id != ProducerId::NONE && ending.client_version >= 2;
    let (producer_id, producer_epoch) = if has_new_id {
        (ending.next_producer_id, ProducerEpoch(0))
    } else {
        (ending.producer_id, ending.producer_epoch)
    };
    Transaction {
        producer_id,
        previous_producer_id: ending.producer_id,
        next_producer_id: ProducerId::NONE,
        producer_epoch,
        status: if ending.status == Status::PrepareCommit { Status::CompleteCommit } else { Status::CompleteAbort },
        partitions: Partitions::new(),
        updated: now.wall,
        ..*ending
    }
}
