//! Adds partitions to a transaction; the first one begins it. The leader that accepts a record relies on this: when the
//! transaction ends, its partition gets a marker.

use std::sync::Arc;

use protocol::{
    bugs,
    sorted::SortedSet,
    types::{Now, ProducerId},
};

use super::{
    Change, Outcome, Session, TransactionCoordinator,
    request::{Add, Response, TransactionError},
    state::{Partitions, Status, Transaction},
};
use crate::runtime::Token;

/// The partitions that are in both.
fn common(partitions: &Partitions, others: &Partitions) -> Partitions {
    let common = partitions.iter().filter_map(|(topic, partitions)| {
        let common = partitions.intersection(others.get(topic)?).copied().collect::<SortedSet<_>>();
        (!common.is_empty()).then(|| (Arc::clone(topic), common))
    });
    common.collect()
}

impl TransactionCoordinator {
    pub(super) fn add(&self, now: Now, token: Token, request: &Add) -> Outcome {
        match self.joined(now, request) {
            Err(error) => Outcome::answer(token, Response::Done(Err(error.code()))),
            Ok(None) => Outcome::answer(token, Response::Done(Ok(()))),
            Ok(Some((id, next))) => {
                let mut session = self.session(id, now);
                if session.deadline.is_none() {
                    session = Session { deadline: Self::deadline(next.timeout_ms, now.mono), ..session };
                }
                let mut outcome = Outcome::answer(token, Response::Done(Ok(())));
                if !bugs::on("transaction-begins-in-memory") {
                    outcome.records.push(self.record(id, &next));
                }
                outcome.changes.push(Change::Session(Arc::clone(id), session));
                outcome
            }
        }
    }

    /// The transaction with these partitions; `None` if it has them already.
    fn joined(&self, now: Now, request: &Add) -> Result<Option<(&Arc<str>, Transaction)>, TransactionError> {
        let (id, known) = self.state.get(&request.transactional_id).ok_or(TransactionError::UnknownProducer)?;
        if known.status.is_ending() && !bugs::on("epoch-before-pending") {
            return Err(TransactionError::Concurrent);
        }
        self.check(known, request.producer)?;
        let is_open = known.status == Status::Ongoing;
        if is_open && common(&request.partitions, &known.partitions) == request.partitions {
            return Ok(None);
        }
        let mut next = Transaction {
            previous_producer_id: known.producer_id,
            next_producer_id: ProducerId::NONE,
            status: Status::Ongoing,
            updated: now.wall,
            started: if is_open { known.started } else { now.wall },
            client_version: request.client_version,
            ..known.clone()
        };
        for (topic, partitions) in &request.partitions {
            next.partitions.entry(Arc::clone(topic)).or_default().extend(partitions);
        }
        Ok(Some((id, next)))
    }

    /// The partitions in the request that are in the transaction.
    pub(super) fn verify(&self, request: &Add) -> Result<Partitions, TransactionError> {
        let (_, known) = self.state.get(&request.transactional_id).ok_or(TransactionError::UnknownProducer)?;
        self.check(known, request.producer)?;
        if known.status.is_ending() {
            return Err(TransactionError::Concurrent);
        }
        Ok(common(&request.partitions, &known.partitions))
    }
}
