//! Batches that begin a transaction in their partition. They are written once the coordinator has confirmed that the
//! transaction is open and includes the partition.
//!
//! Source: Kafka `ReplicaManager.handleProduceAppend`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use protocol::{
    ErrorCode,
    records::Validated,
    types::{Monotonic, Now, ProducerEpoch, ProducerId},
};
use storage::VerificationGuard;

use super::{
    Answering, Asks, Place, Refusal, Written, append,
    schema_ids::{Doubts, RECORD_ERRORS_BYTES},
};
use crate::{
    answer::{Broken, Room, Ticket},
    coordinators::verify::{ANSWER_MS, Parked, Question, Verdicts, Verifier},
    metrics::Metrics,
    node::Node,
    replicas::{Replicas, partition::Partition},
};

/// From this version of Produce on, the coordinator adds the partition when it is asked (KIP-890).
pub(super) const ADDS_SINCE: i16 = 12;
/// From this version on, clients know TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;

/// A batch that waits for the coordinator. It owns its bytes.
pub(super) struct First {
    partition: Arc<Partition>,
    batch: Validated<'static>,
    guard: VerificationGuard,
    /// Its schema ids that wait for a read of `_schemas`.
    pub(super) doubts: Option<Doubts>,
    _memory: Parked,
}

impl First {
    /// Returns the batch, if it begins a transaction and the coordinator has to be asked.
    ///
    /// # Errors
    /// The batch cannot be written, whatever the coordinator answers.
    pub(super) fn of(
        node: &Node,
        asks: &Asks<'_>,
        partition: &Arc<Partition>,
        batch: &Validated<'_>,
        now: Now,
    ) -> Result<Begins, Refusal> {
        if asks.transactional_id.is_none() {
            return Err(Refusal::Early(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED));
        }
        let header = &batch.header;
        let (producer, adds) = ((header.producer_id, header.producer_epoch), asks.version >= ADDS_SINCE);
        let begun = partition.begin_transaction(producer, header.base_sequence, adds, now);
        let guard = begun.map_err(|error| Refusal::Append { error, log_start: partition.log_start() })?;
        let Some(guard) = guard else { return Ok(Begins::No(None)) };
        if !Verifier::is_needed(&node.published, adds) {
            return Ok(Begins::No(Some(guard)));
        }
        if asks.acks == 0 {
            return Err(Refusal::Early(ErrorCode::INVALID_REQUIRED_ACKS));
        }
        // Clients retry this error after a while.
        let memory = node.verifier.park(batch.bytes.len()).ok_or(Refusal::Early(ErrorCode::NOT_ENOUGH_REPLICAS))?;
        let batch = Validated { bytes: batch.bytes.clone().into_owned().into(), ..*batch };
        let first = Self { partition: Arc::clone(partition), batch, guard, doubts: None, _memory: memory };
        Ok(Begins::Transaction(Box::new(first)))
    }

    /// Writes the batch. The coordinator has to have confirmed the transaction.
    pub(super) fn write(
        &self,
        replicas: &Replicas,
        metrics: &Metrics,
        acks: i16,
        now: Now,
    ) -> Result<Written, Refusal> {
        append(replicas, metrics, &self.partition, &self.batch, acks, Some(&self.guard), now)
    }

    fn producer(&self) -> (ProducerId, ProducerEpoch) {
        (self.batch.header.producer_id, self.batch.header.producer_epoch)
    }
}

/// Whether a batch begins a transaction.
pub(super) enum Begins {
    /// No, or the coordinator need not be asked. If there is a guard, write the batch with it.
    No(Option<VerificationGuard>),
    /// Yes: the batch has to wait for the coordinator.
    Transaction(Box<First>),
}

/// The batches of a request that begin a transaction.
pub(super) struct Verifying {
    firsts: Vec<(Place, Box<First>)>,
    ticket: Ticket<Verdicts>,
    pub deadline: Monotonic,
}

impl Verifying {
    /// Asks the coordinator about the batches of a request that begin a transaction, if there are any. All have to come
    /// from the same producer as the first one; the others are refused.
    pub(super) fn begin(
        node: &Node,
        asks: &Asks<'_>,
        mut firsts: Vec<(Place, Box<First>)>,
        answering: &mut Answering,
        now: Now,
    ) -> Option<Self> {
        let (producer_id, producer_epoch) = firsts.first()?.1.producer();
        for (place, _) in firsts.extract_if(.., |(_, first)| first.producer() != (producer_id, producer_epoch)) {
            let refusal = Refusal::Early(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
            answering.take(place, Err(refusal), &Room::new(0));
        }
        let partition = |(_, first): &(Place, Box<First>)| (first.partition.topic().into(), first.partition.index());
        let question = Question {
            transactional_id: asks.transactional_id?.clone().into_owned(),
            producer_id,
            producer_epoch,
            partitions: firsts.iter().map(partition).collect(),
            adds_partitions: asks.version >= ADDS_SINCE,
        };
        let ticket = node.verifier.ask(&node.published, question, now.mono);
        // The verifier gives up earlier. This deadline matters only if no worker drives the verifier.
        Some(Self { firsts, ticket, deadline: now.mono.plus_ms(2 * ANSWER_MS) })
    }

    /// Passes the batches to `write` once the coordinator has confirmed them. `read` is how that of `_schemas` has
    /// ended.
    pub(super) fn poll(
        &mut self,
        answering: &mut Answering,
        version: i16,
        read: &Result<(), String>,
        write: impl Fn(&First, i16) -> Result<Written, Refusal>,
        now: Now,
        waker: &Waker,
    ) -> Poll<()> {
        let verdicts = match self.ticket.poll(waker) {
            Poll::Pending if now.mono < self.deadline => return Poll::Pending,
            Poll::Ready(Ok(verdicts)) => verdicts,
            Poll::Pending | Poll::Ready(Err(Broken)) => vec![ErrorCode::NETWORK_EXCEPTION; self.firsts.len()],
        };
        for ((place, mut first), verdict) in self.firsts.drain(..).zip(verdicts) {
            let settled = first
                .doubts
                .take()
                .map_or(Ok(()), |mut doubts| doubts.settle(&first.partition, &first.batch, read, now));
            let written = match verdict {
                ErrorCode::NONE if let Err(refusal) = settled => Err(refusal),
                ErrorCode::NONE => write(&first, answering.acks).map_err(|refusal| match refusal {
                    Refusal::Append { error, .. } if error.is_overtaken() => Refusal::Unverified {
                        code: ErrorCode::NOT_ENOUGH_REPLICAS,
                        reason: "a transaction marker arrived while the transaction was being verified".into(),
                    },
                    other => other,
                }),
                code => {
                    if !may_be_repeated(code) {
                        first.partition.give_up_transaction(first.producer().0, &first.guard);
                    }
                    Err(Refusal::Unverified { code: told(code, version), reason: reason(code).into() })
                }
            };
            answering.take(place, written, &Room::new(RECORD_ERRORS_BYTES));
        }
        Poll::Ready(())
    }
}

/// Whether the coordinator may answer differently when the client sends the batch again.
fn may_be_repeated(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NETWORK_EXCEPTION
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::CONCURRENT_TRANSACTIONS
    )
}

/// Why a producer may not write, as text for the producer's log.
const fn reason(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::NETWORK_EXCEPTION => "the transaction coordinator did not respond",
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS | ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR => {
            "the transaction has no coordinator yet"
        }
        ErrorCode::CONCURRENT_TRANSACTIONS => "the producer's previous transaction is still being completed",
        _ => "the partition is not known to be part of an open transaction",
    }
}

/// The error for a producer that may not write, because the coordinator answered `code`.
fn told(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::CONCURRENT_TRANSACTIONS if version >= ADDS_SINCE => code,
        // Clients retry this error, even if they do not know the coordinator's.
        code if may_be_repeated(code) => ErrorCode::NOT_ENOUGH_REPLICAS,
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_SINCE => ErrorCode::INVALID_TXN_STATE,
        code => code,
    }
}
