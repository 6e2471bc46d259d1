//! Transactions in a partition that this node leads: how they begin and end.
//!
//! Before the partition writes the first batch of a transaction, it has the coordinator
//! verify it. At the end, the coordinator sends a marker. The marker counts only once it
//! is on the disk, whatever `milena.durability` says: the coordinator then forgets the transaction, which would stay
//! open for ever if the marker were lost.
//!
//! Source: Kafka `Partition.maybeStartTransactionVerification`, `MemoryRecords.withEndTransactionMarker`.

use protocol::{
    ErrorCode,
    records::{BatchBuilder, Compression, ControlRecordType, RecordBatch, batch::NO_SEQUENCE},
    stored::{control::EndTxnMarker, prefixed},
    types::{LeaderEpoch, Now, Offset, OffsetRange, ProducerEpoch, ProducerId, Timestamp},
};
use server_common::{PendingResult, promise};
use storage::{AppendOrigin, VerificationGuard};

use super::{AppendError, OpenPartition, Partition, PartitionEffects};

/// Resolves once a marker is committed and on the disk.
pub type MarkerResult = PendingResult<Result<(), ErrorCode>>;

/// The end of a transaction, as decided by its coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionEnd {
    /// The producer of the transaction.
    pub producer_id: ProducerId,
    /// The epoch of the marker: that of the transaction, or the next one in version 2.
    pub producer_epoch: ProducerEpoch,
    /// Whether the transaction is committed; else it is aborted.
    pub is_committed: bool,
    /// The epoch of the coordinator.
    pub coordinator_epoch: i32,
    /// The `transaction.version` of the transaction.
    pub version: i8,
}

impl TransactionEnd {
    /// Builds the batch with the marker.
    fn batch(&self, now: Timestamp) -> Vec<u8> {
        let marker = EndTxnMarker { coordinator_epoch: self.coordinator_epoch };
        let value = prefixed(0, &marker, 0).expect("it has one version");
        let kind = if self.is_committed { ControlRecordType::Commit } else { ControlRecordType::Abort };
        let batch = BatchBuilder::new(Compression::NONE);
        let mut batch = batch.producer(self.producer_id, self.producer_epoch, NO_SEQUENCE).transactional().control();
        batch.append_control(now, kind, &value);
        batch.build()
    }
}

/// An open transaction in a partition. Readers of committed records get nothing from its start on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenTransaction {
    /// The offset of its first record.
    pub start: Offset,
    pub producer_id: ProducerId,
}

impl OpenPartition {
    /// Appends an abort marker that no coordinator has asked for. The caller must tell the leader about the new end.
    pub(super) fn abort(&mut self, producer_id: ProducerId, now: Timestamp) -> Result<(), storage::AppendError> {
        // The epochs stay, so that neither the producer nor its coordinator is fenced.
        let producer = &self.log.producers().producers()[&producer_id];
        let (producer_epoch, coordinator_epoch) = (producer.epoch, producer.coordinator_epoch);
        let end = TransactionEnd { producer_id, producer_epoch, is_committed: false, coordinator_epoch, version: 0 };
        let batch = end.batch(now);
        let view = RecordBatch::new(&batch).expect("it was built here");
        let outcome =
            self.log.append_as_leader(&[view], AppendOrigin::Marker(end.version), self.state.epoch, now).pop();
        outcome.expect("an outcome for the batch").map(drop)
    }
}

impl Partition {
    /// The open transactions, oldest first. None if another node leads, or if they are those of a mirror's source.
    #[must_use]
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        let inner = self.lock_log();
        let open =
            inner.log.producers().open_transactions().filter(|_| inner.state.is_leader && inner.owns_transactions());
        open.map(|(start, producer_id)| OpenTransaction { start, producer_id }).collect()
    }

    /// Begins a producer's transaction, unless one is open:
    /// [`Log::begin_transaction`](storage::Log::begin_transaction).
    ///
    /// # Errors
    /// [`AppendError::NotLeader`], [`AppendError::ReadOnly`], or a newer epoch of the producer is known.
    pub fn begin_transaction(
        &self,
        producer: (ProducerId, ProducerEpoch),
        sequence: i32,
        adds_partition: bool,
        now: Now,
    ) -> Result<Option<VerificationGuard>, AppendError> {
        let mut inner = self.lock_log();
        if !inner.state.is_leader {
            return Err(AppendError::NotLeader);
        }
        inner.check_writable()?;
        let begun = inner.log.begin_transaction(producer.0, producer.1, sequence, adds_partition, now.wall);
        begun.map_err(|error| AppendError::Log(error.into()))
    }

    /// Forgets a transaction that its coordinator does not know, so that invented transactions leave nothing behind.
    pub fn cancel_verification(&self, producer_id: ProducerId, guard: &VerificationGuard) {
        self.lock_log().log.give_up_transaction(producer_id, guard);
    }

    /// Writes the marker of a transaction.
    ///
    /// # Arguments
    /// - `epoch`: the leader epoch that the caller knows; [`LeaderEpoch::NONE`] accepts any.
    ///
    /// # Returns
    /// The marker's offsets, and a result that is ready once the marker is committed and on the disk. The offsets are
    /// empty if a mirror topic has skipped the marker. The result then covers an earlier attempt to write it.
    ///
    /// # Errors
    /// The log is as it was before, unless it is offline.
    pub fn end_transaction(
        &self,
        end: &TransactionEnd,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<(OffsetRange, MarkerResult, PartitionEffects), AppendError> {
        let batch = end.batch(now.wall);
        let view = RecordBatch::new(&batch).expect("it was built here");
        let mut guard = self.lock_log();
        let inner = &mut *guard;
        let is_asked = |current: LeaderEpoch| epoch == LeaderEpoch::NONE || current == epoch;
        // A marker must not end a transaction of the source's producer with the same ID.
        let is_beginning = inner.is_restoring_tier_state() || inner.has_missed_reset;
        let takes_marker = inner.takes_marker(end.producer_id);
        let Some(leader) = inner.role.leader().filter(|leader| is_asked(leader.epoch()) && !is_beginning) else {
            return Err(AppendError::NotLeader);
        };
        if !leader.has_enough_replicas() {
            return Err(AppendError::NotEnoughReplicas);
        }
        if !takes_marker {
            let (promise, pending) = promise();
            leader.wait_for_disk(promise);
            return Ok((
                inner.log.end()..inner.log.end(),
                pending,
                PartitionEffects { needs_sync: true, ..inner.collect_effects(false) },
            ));
        }
        let origin = AppendOrigin::Marker(end.version);
        let outcome = inner.log.append_as_leader(&[view], origin, leader.epoch(), now.wall).pop();
        let appended = match outcome.expect("an outcome for the batch") {
            Ok(appended) => appended,
            Err(error) => return Err(self.on_append_error(inner, error)),
        };
        let is_moved = leader.on_append(inner.log.end(), now.mono);
        let (promise, pending) = promise();
        leader.wait_for_disk(promise);
        // A committed marker may release old records to readers of committed data, so they all look again.
        let effects = inner.collect_effects(is_moved);
        let woken =
            inner.waiters.on_append(batch.len() as i64, false).into_iter().chain(effects.fetches_to_wake).collect();
        Ok((appended.offsets, pending, PartitionEffects { fetches_to_wake: woken, needs_sync: true, ..effects }))
    }
}
