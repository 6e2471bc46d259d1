//! Batches that begin a transaction in their partition. They are written once the coordinator has confirmed that the
//! transaction is open and includes the partition.
//!
//! Source: Kafka `ReplicaManager.handleProduceAppend`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use coordinator_runtime::{
    MemoryReservation, TransactionVerifier, VERIFICATION_TIMEOUT_MS, VerificationRequest, VerificationResults,
};
use protocol::{
    ErrorCode,
    records::ValidatedBatch,
    types::{Monotonic, Now, ProducerEpoch, ProducerId},
};
use replica_manager::{Partition, ReplicaManager};
use server_common::{BrokenPromise, PendingResult, ResponseBudget, metrics::Metrics};
use storage::VerificationGuard;

use super::{
    AppendInfo, ProduceError, ProduceParams, ResponseBuilder, ResponseIndex, append,
    schema_ids::{RECORD_ERRORS_BYTES, UnknownSchemaIds},
};
use crate::node::Node;

/// From this version of Produce on, the coordinator adds the partition when it is asked (KIP-890).
pub(super) const ADDS_PARTITIONS_SINCE: i16 = 12;
/// From this version on, clients know TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;

/// A batch that waits for the coordinator. It owns its bytes.
pub(super) struct UnverifiedBatch {
    partition: Arc<Partition>,
    batch: ValidatedBatch<'static>,
    guard: VerificationGuard,
    /// Its schema ids that wait for a read of `_schemas`.
    pub(super) unknown_schemas: Option<UnknownSchemaIds>,
    _memory: MemoryReservation,
}

impl UnverifiedBatch {
    /// Returns the batch, if it begins a transaction and the coordinator has to be asked.
    ///
    /// # Errors
    /// The batch cannot be written, whatever the coordinator returns.
    pub(super) fn verification_need(
        node: &Node,
        params: &ProduceParams<'_>,
        partition: &Arc<Partition>,
        batch: &ValidatedBatch<'_>,
        now: Now,
    ) -> Result<VerificationNeed, ProduceError> {
        if params.transactional_id.is_none() {
            return Err(ProduceError::Code(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED));
        }
        let header = &batch.header;
        let (producer, adds_partitions) =
            ((header.producer_id, header.producer_epoch), params.version >= ADDS_PARTITIONS_SINCE);
        let begun = partition.begin_transaction(producer, header.base_sequence, adds_partitions, now);
        let guard = begun.map_err(|error| ProduceError::Append { error, log_start: partition.log_start() })?;
        let Some(guard) = guard else { return Ok(VerificationNeed::NotRequired(None)) };
        if !TransactionVerifier::is_needed(&node.metadata_cache, adds_partitions) {
            return Ok(VerificationNeed::NotRequired(Some(guard)));
        }
        if params.acks == 0 {
            return Err(ProduceError::Code(ErrorCode::INVALID_REQUIRED_ACKS));
        }
        // Clients retry this error after a while.
        let memory = node.coordinators.verifier.reserve_memory(batch.bytes.len());
        let memory = memory.ok_or(ProduceError::Code(ErrorCode::NOT_ENOUGH_REPLICAS))?;
        let batch = ValidatedBatch { bytes: batch.bytes.clone().into_owned().into(), ..*batch };
        let pending = Self { partition: Arc::clone(partition), batch, guard, unknown_schemas: None, _memory: memory };
        Ok(VerificationNeed::Required(Box::new(pending)))
    }

    /// Writes the batch. The coordinator has to have confirmed the transaction.
    pub(super) fn append(
        &self,
        replicas: &ReplicaManager,
        metrics: &Metrics,
        acks: i16,
        now: Now,
    ) -> Result<AppendInfo, ProduceError> {
        append(replicas, metrics, &self.partition, &self.batch, acks, Some(&self.guard), now)
    }

    fn producer(&self) -> (ProducerId, ProducerEpoch) {
        (self.batch.header.producer_id, self.batch.header.producer_epoch)
    }
}

/// Whether a batch begins a transaction.
pub(super) enum VerificationNeed {
    /// No, or the coordinator need not be asked. If there is a guard, write the batch with it.
    NotRequired(Option<VerificationGuard>),
    /// Yes: the batch has to wait for the coordinator.
    Required(Box<UnverifiedBatch>),
}

/// The batches of a request that begin a transaction.
pub(super) struct TransactionVerification {
    unverified: Vec<(ResponseIndex, Box<UnverifiedBatch>)>,
    verdicts: PendingResult<VerificationResults>,
    pub deadline: Monotonic,
}

impl TransactionVerification {
    /// Asks the coordinator about the batches of a request that begin a transaction, if there are any. All have to come
    /// from the same producer as the first one; the others are refused.
    pub(super) fn begin(
        node: &Node,
        params: &ProduceParams<'_>,
        mut unverified: Vec<(ResponseIndex, Box<UnverifiedBatch>)>,
        builder: &mut ResponseBuilder,
        now: Now,
    ) -> Option<Self> {
        let (producer_id, producer_epoch) = unverified.first()?.1.producer();
        for (position, _) in
            unverified.extract_if(.., |(_, pending)| pending.producer() != (producer_id, producer_epoch))
        {
            let rejection = ProduceError::Code(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
            builder.set_result(position, Err(rejection), &ResponseBudget::new(0));
        }
        let partition = |(_, pending): &(ResponseIndex, Box<UnverifiedBatch>)| {
            (pending.partition.topic().into(), pending.partition.index())
        };
        let request = VerificationRequest {
            transactional_id: params.transactional_id?.clone().into_owned(),
            producer_id,
            producer_epoch,
            partitions: unverified.iter().map(partition).collect(),
            adds_partitions: params.version >= ADDS_PARTITIONS_SINCE,
        };
        let verdicts = node.coordinators.verifier.verify(&node.metadata_cache, request, now.mono);
        // The verifier gives up earlier. This deadline matters only if no worker drives the verifier.
        Some(Self { unverified, verdicts, deadline: now.mono.plus_ms(2 * VERIFICATION_TIMEOUT_MS) })
    }

    /// Passes the batches to `write` once the coordinator has confirmed them. `read` is how that of `_schemas` has
    /// ended.
    pub(super) fn poll(
        &mut self,
        builder: &mut ResponseBuilder,
        version: i16,
        read: &Result<(), String>,
        write: impl Fn(&UnverifiedBatch, i16) -> Result<AppendInfo, ProduceError>,
        now: Now,
        waker: &Waker,
    ) -> Poll<()> {
        let results = match self.verdicts.poll(waker) {
            Poll::Pending if now.mono < self.deadline => return Poll::Pending,
            Poll::Ready(Ok(results)) => results,
            Poll::Pending | Poll::Ready(Err(BrokenPromise)) => {
                vec![ErrorCode::NETWORK_EXCEPTION; self.unverified.len()]
            }
        };
        for ((position, mut pending), result) in self.unverified.drain(..).zip(results) {
            let schema_check = pending.unknown_schemas.take().map_or(Ok(()), |mut unknown_schemas| {
                unknown_schemas.check_after_refresh(&pending.partition, &pending.batch, read, now)
            });
            let appended = match result {
                ErrorCode::NONE if let Err(rejection) = schema_check => Err(rejection),
                ErrorCode::NONE => write(&pending, builder.acks).map_err(|rejection| match rejection {
                    ProduceError::Append { error, .. } if error.is_guard_stale() => ProduceError::Unverified {
                        code: ErrorCode::NOT_ENOUGH_REPLICAS,
                        reason: "a transaction marker arrived while the transaction was being verified".into(),
                    },
                    other => other,
                }),
                code => {
                    if !is_retriable(code) {
                        pending.partition.cancel_verification(pending.producer().0, &pending.guard);
                    }
                    Err(ProduceError::Unverified {
                        code: producer_error(code, version),
                        reason: error_message(code).into(),
                    })
                }
            };
            builder.set_result(position, appended, &ResponseBudget::new(RECORD_ERRORS_BYTES));
        }
        Poll::Ready(())
    }
}

/// Whether the coordinator may respond differently when the client sends the batch again.
fn is_retriable(code: ErrorCode) -> bool {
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
const fn error_message(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::NETWORK_EXCEPTION => "the transaction coordinator did not respond",
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS | ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR => {
            "the transaction has no coordinator yet"
        }
        ErrorCode::CONCURRENT_TRANSACTIONS => "the producer's previous transaction is still being completed",
        _ => "the partition is not known to be part of an open transaction",
    }
}

/// The error for a producer that may not write, because the coordinator returned `code`.
fn producer_error(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::CONCURRENT_TRANSACTIONS if version >= ADDS_PARTITIONS_SINCE => code,
        // Clients retry this error, even if they do not know the coordinator's.
        code if is_retriable(code) => ErrorCode::NOT_ENOUGH_REPLICAS,
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_SINCE => ErrorCode::INVALID_TXN_STATE,
        code => code,
    }
}
