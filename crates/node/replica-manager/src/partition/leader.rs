//! What a partition does while this node leads it: it appends batches, serves followers and notes their positions, and
//! proposes changes of the ISR.
//!
//! Source: Kafka `Partition.appendRecordsToLeader`, `Partition.updateFollowerFetchState`, `Partition.maybeShrinkIsr`.

use std::sync::Arc;

use metadata::Image;
use protocol::{
    ErrorCode, bugs,
    records::{BatchHeader, RecordBatch, TimestampType, ValidatedBatch},
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset, OffsetRange, Timestamp},
};
use replication::{
    isr::{
        AlterPartitionResult, BrokerLiveness, FetchRefused, FetchState, FollowerFetch, IsrProposal, ProposalOutcome,
    },
    leader::Leader,
};
use server_common::{LockTimeout, PendingResult, promise};
use storage::{AppendOrigin, VerificationGuard};

use super::{
    AppendError, CommitPromise, OpenPartition, Partition, PartitionEffects, ReadError, ReadInfo, ReadRequest, Role,
    State,
};
use crate::log_manager::{dirty_partitions::Task, log_dirs::DataDir};

/// Whether a batch is committed.
pub enum CommitStatus {
    /// It is, or the producer does not wait for that.
    Done,
    /// The result is ready once it is, or after an error.
    Pending(PendingResult<Result<(), ErrorCode>>),
}

/// A batch that is in the log.
pub struct LeaderAppendInfo {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The broker's time for `LogAppendTime`. For a retry of a batch in the log, the largest timestamp of that one.
    /// Else -1.
    pub log_append_time: Timestamp,
    /// The start of the log.
    pub log_start: Offset,
    /// Whether the batch is committed.
    pub commit_status: CommitStatus,
    pub effects: PartitionEffects,
}

/// The result of [`Partition::delete_records`].
pub struct DeletedRecords {
    /// The new start of the log.
    pub start: Offset,
    /// The directory whose checkpoint must record the new start.
    pub dir: Option<Arc<DataDir>>,
    /// Whether the followers have deleted the records, too.
    pub followers_deleted: CommitStatus,
}

/// What the metadata say of a broker; `None` if it is not registered.
#[must_use]
pub fn broker_liveness(image: &Image, broker: BrokerId) -> Option<BrokerLiveness> {
    let broker = image.cluster.broker(broker)?;
    Some(BrokerLiveness { broker_epoch: broker.epoch, is_active: broker.is_active() })
}

impl Partition {
    /// Checks whether a producer may write `records`. Returns the start of the log.
    ///
    /// # Errors
    /// [`AppendError::NotLeader`], [`AppendError::ReadOnly`]; with acks=-1 also [`AppendError::NotEnoughReplicas`].
    pub fn check_produce(&self, acks: i16, records: &[u8], now: Timestamp) -> Result<Offset, AppendError> {
        let mut inner = self.lock_log();
        inner.check_writable()?;
        let start = inner.log.start();
        let is_restoring_tier_state = inner.is_restoring_tier_state();
        let refusal = match inner.role.leader() {
            None => return Err(AppendError::NotLeader),
            Some(_) if is_restoring_tier_state => AppendError::NotLeader,
            // If replicas leave the ISR after this check, the batch waits until enough are back.
            Some(leader) if acks == -1 && !leader.has_enough_replicas() => AppendError::NotEnoughReplicas,
            Some(_) => return Ok(start),
        };
        // The producer's next batch may be on its way already, and must not overtake this one.
        if let Some(batch) = RecordBatch::new(records).filter(RecordBatch::crc_is_valid) {
            inner.log.record_retriable_rejection(&batch, now);
        }
        Err(refusal)
    }

    /// Notes that a valid batch is refused for now, so that its producer's next one does not overtake it.
    pub fn record_retriable_rejection(&self, batch: &BatchHeader, now: Timestamp) {
        self.lock_log().log.record_retriable_rejection(batch, now);
    }

    /// Writes a producer's batch; the first of a transaction with the guard of
    /// [`begin_transaction`](Self::begin_transaction).
    ///
    /// # Errors
    /// The log is as it was before, unless it is offline.
    pub fn append_as_leader(
        &self,
        batch: &ValidatedBatch<'_>,
        acks: i16,
        begun: Option<&VerificationGuard>,
        now: Now,
    ) -> Result<LeaderAppendInfo, AppendError> {
        let view = RecordBatch::new(&batch.bytes).expect("it was validated");
        let mut guard = self.lock_log();
        let inner = &mut *guard;
        inner.check_writable()?;
        let Role::Leader(leader) = &mut inner.role else { return Err(AppendError::NotLeader) };
        // Once the missing batches are known to be lost, a retry cannot duplicate them.
        if view.has_producer_id() && inner.log.has_stale_producers() && !inner.repair.is_lost {
            inner.log.record_retriable_rejection(&view, now.wall);
            let reason = "the producer state is incomplete until the log is repaired";
            return Err(AppendError::Log(storage::AppendError::ResourceShortage(reason.into())));
        }
        let origin = AppendOrigin::Client(begun);
        let outcome = inner.log.append_as_leader(&[view], origin, leader.epoch(), now.wall).pop();
        let appended = match outcome.expect("an outcome for the batch") {
            Ok(appended) => appended,
            Err(error) => return Err(self.on_append_error(inner, error)),
        };
        let end = inner.log.end();
        let moved = leader.on_append(end, now.mono);
        let (log_start, high_watermark) = (inner.log.start(), leader.high_watermark());
        let commit_status = if acks == -1 && appended.offsets.end > high_watermark {
            let (promise, pending) = promise();
            // A retry also waits for later records in the log: the leader keeps its waiters in the order of offsets.
            leader.wait_for_commit(end, promise);
            CommitStatus::Pending(pending)
        } else if acks == 1 && leader.must_flush() {
            let (promise, pending) = promise();
            leader.wait_for_flush(promise);
            CommitStatus::Pending(pending)
        } else {
            CommitStatus::Done
        };
        let effects = PartitionEffects {
            needs_sync: leader.wants_sync() || inner.log.sync_due(now.wall),
            high_watermark: moved.then_some(high_watermark),
            fetches_to_wake: inner.waiters.on_append(batch.bytes.len() as i64, moved),
            ..PartitionEffects::default()
        };
        drop(guard);
        let log_append_time = match appended.duplicate_timestamp {
            Some(timestamp) => timestamp,
            None if batch.header.attributes.timestamp_type() == TimestampType::LogAppendTime => now.wall,
            None => Timestamp::NONE,
        };
        Ok(LeaderAppendInfo { base_offset: appended.offsets.start, log_append_time, log_start, commit_status, effects })
    }

    /// Writes a batch that this node built itself, as the leader in `epoch`, and asks for a sync. The first batch of a
    /// transaction needs the guard of [`begin_transaction`](Self::begin_transaction).
    ///
    /// # Errors
    /// The log is as it was before, unless it is offline.
    pub fn append_internal(
        &self,
        batch: &[u8],
        begun: Option<&VerificationGuard>,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<(OffsetRange, PartitionEffects), AppendError> {
        let view = RecordBatch::new(batch).expect("it was built here");
        let mut guard = self.lock_log();
        let inner = &mut *guard;
        let Some(leader) = inner.role.leader().filter(|leader| leader.epoch() == epoch) else {
            return Err(AppendError::NotLeader);
        };
        if !leader.has_enough_replicas() {
            return Err(AppendError::NotEnoughReplicas);
        }
        let outcome = inner.log.append_as_leader(&[view], AppendOrigin::Coordinator(begun), epoch, now.wall).pop();
        match outcome.expect("an outcome for the batch") {
            Ok(appended) => {
                leader.on_append(inner.log.end(), now.mono);
                let woken = inner.waiters.on_append(batch.len() as i64, false);
                Ok((appended.offsets, PartitionEffects { fetches_to_wake: woken, ..PartitionEffects::sync() }))
            }
            Err(error) => Err(self.on_append_error(inner, error)),
        }
    }

    /// Reads for a follower, up to the end of the log. The follower has everything below the offset that it asks for,
    /// and the leader notes that.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read_for_follower(
        &self,
        request: &ReadRequest,
        fetched: &FollowerFetch,
        standing: Option<BrokerLiveness>,
    ) -> Result<(ReadInfo, PartitionEffects), ReadError> {
        let lag_max = self.config.load().lag_max;
        let mut inner = self.lock_with_warm_index(request)?;
        let log = inner.log.start()..inner.log.end();
        if let Some(leader) = inner.role.leader().filter(|_| bugs::on("other-records-count")) {
            _ = leader.update_follower_fetch_state(fetched, log.clone(), standing, lag_max);
        }
        let (read, verification) = inner.read(request)?;
        let leader = inner.role.leader().ok_or(ReadError::NotLeader)?;
        let noted = leader.update_follower_fetch_state(fetched, log, standing, lag_max);
        // The read has already checked that the follower is a replica.
        let (high_watermark_moved, proposes) =
            noted.map_err(|(FetchRefused::NotAReplica | FetchRefused::StaleBroker)| ReadError::NotLeader)?;
        inner.note_cleaned(fetched.replica, request.cleaned_offset);
        let effects = PartitionEffects { proposes_isr: proposes, ..inner.collect_effects(high_watermark_moved) };
        // This fetch may have moved the high watermark. Return the new one, so that the follower learns it at once.
        let read = ReadInfo {
            high_watermark: inner.role.high_watermark(),
            needs_another_fetch: inner.needs_another_fetch(request),
            min_cleaned_offset: inner.min_cleaned_offset(),
            ..read
        };
        drop(inner);
        // The follower's next fetch ends before the new hole.
        Ok((if self.verify(verification) { read } else { ReadInfo { range: None, ..read } }, effects))
    }

    /// The follower that a consumer at `offset` should read from, if this node leads in `epoch`, and the other fields
    /// of the response.
    pub fn preferred_replica(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
        is_near: impl Fn(BrokerId) -> bool,
    ) -> Option<(BrokerId, ReadInfo)> {
        let mut inner = self.lock_log();
        inner.check_leader(epoch).ok()?;
        let preferred = inner.role.leader()?.isr().select_read_replica(offset, is_near)?;
        let high_watermark = inner.role.high_watermark();
        let last_stable = inner.log.last_stable_offset(high_watermark);
        let log_start = inner.log.start();
        Some((
            preferred,
            ReadInfo {
                high_watermark,
                last_stable,
                log_start,
                readable_end: offset,
                min_cleaned_offset: Offset::NONE,
                purged_offset: Offset::NONE,
                leader_cleaned_offset: Offset::NONE,
                compaction_basis: None,
                repair_count: 0,
                is_outdated: false,
                is_repairing: false,
                is_unverified: false,
                range: None,
                aborted: Vec::new(),
                needs_another_fetch: false,
                is_remote: false,
                download: None,
            },
        ))
    }

    /// Moves the start of the log to `before`, or to the high watermark for -1. A restart may undo that until the log
    /// starts are [saved](crate::log_manager::log_start_offsets::LogStartCheckpoints::save).
    ///
    /// # Errors
    /// [`ReadError::Log`] with `OutOfRange` for an offset that is not committed, or below -1; [`ReadError::NotLeader`];
    /// [`ReadError::ReadOnly`].
    pub fn delete_records(&self, before: Offset) -> Result<DeletedRecords, ReadError> {
        let mut inner = self.lock_log();
        inner.check_leader(LeaderEpoch::NONE)?;
        if inner.read_only_mirror().is_some() {
            return Err(ReadError::ReadOnly);
        }
        let high_watermark = inner.role.high_watermark();
        let to = if before == Offset::NONE { high_watermark } else { before };
        if to < Offset::ZERO || to > high_watermark {
            let start = inner.log.start();
            return Err(storage::ReadError::OutOfRange { start, end: high_watermark }.into());
        }
        inner.log.advance_start(to).map_err(|error| match error {
            storage::TruncateError::OutOfRange { end } => {
                storage::ReadError::OutOfRange { start: inner.log.start(), end }
            }
            storage::TruncateError::NotNow(error) => storage::ReadError::ResourceShortage(error.to_string().into()),
            storage::TruncateError::Offline(reason) => storage::ReadError::Offline(reason),
        })?;
        inner.waiters.mark_changed();
        let start = inner.log.start();
        let leader = inner.role.leader().ok_or(ReadError::NotLeader)?;
        let by_followers = if leader.followers_deleted_before(to) {
            CommitStatus::Done
        } else {
            let (promise, pending) = promise();
            leader.remove_deletion_waiters(CommitPromise::is_abandoned);
            leader.wait_for_deletion(to, promise);
            CommitStatus::Pending(pending)
        };
        // Load the directory under the lock: a log that moves to another directory has its start written there first.
        Ok(DeletedRecords { start, dir: self.dir(), followers_deleted: by_followers })
    }

    /// The high watermark, if this node still leads in `epoch`. That of a follower may cover other records than those
    /// that this node has written at these offsets.
    #[must_use]
    pub fn high_watermark_in_epoch(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let mut inner = self.lock_log();
        inner.role.leader().filter(|leader| leader.epoch() == epoch).map(|leader| leader.high_watermark())
    }

    /// Checks for followers that have lagged for too long, and reports a recovery that a reassignment waits for. Call
    /// this regularly while the partition is scheduled for [`Task::Isr`].
    pub fn maybe_shrink_isr(&self, now: Monotonic) -> PartitionEffects {
        let lag_max = self.config.load().lag_max;
        let Some(mut state) = self.try_lock(LockTimeout::Long) else {
            self.schedule(Task::Isr);
            return PartitionEffects::default();
        };
        let State::Open(inner) = state.without_scheduling() else { return PartitionEffects::default() };
        let end = inner.log.end();
        // The next ISR change would report it too, but the other replicas may never return.
        let owes_report = inner.state.is_recovering && inner.state.is_reassigning;
        let reports = owes_report && !self.is_offline() && inner.is_intact();
        let Some(leader) = inner.role.leader() else { return PartitionEffects::default() };
        let (high_watermark_moved, shrinks) = leader.maybe_shrink_isr(now, lag_max);
        let proposes = shrinks || reports && leader.confirm_isr();
        if high_watermark_moved || proposes {
            self.schedule_all();
        } else if owes_report || leader.isr().has_lagging_follower(end) {
            self.schedule(Task::Isr);
        }
        PartitionEffects { proposes_isr: proposes, ..inner.collect_effects(high_watermark_moved) }
    }

    /// The state of each in-sync follower. Empty unless this node is the leader; `None` while the partition is stalled.
    pub(crate) fn follower_fetch_states(&self) -> Option<Vec<(BrokerId, FetchState)>> {
        if self.is_offline() || !self.with_assigned_state(|term| term.is_leader && term.isr.len() > 1) {
            return Some(Vec::new());
        }
        let state = self.try_lock(LockTimeout::Long)?;
        let State::Open(inner) = &*state else { return Some(Vec::new()) };
        let Role::Leader(leader) = &inner.role else { return Some(Vec::new()) };
        Some(leader.isr().fetch_states(leader.high_watermark(), inner.log.end()).collect())
    }

    /// Updates the leader after the metadata of some brokers changed.
    pub fn brokers_changed(&self, image: &Arc<Image>) -> PartitionEffects {
        let image = Arc::clone(image);
        self.change_or_defer(move |_, state| {
            state.update_leader(|leader| (leader.brokers_changed(&|id| broker_liveness(&image, id)), false))
        })
    }

    /// The ISR to propose to the controller, if any.
    #[must_use]
    pub fn isr_proposal(&self) -> Option<IsrProposal> {
        self.lock().isr_proposal().map(|(proposal, _)| proposal)
    }

    /// The same with the size of the current ISR; `None` while the partition is stalled.
    pub fn try_isr_proposal(&self) -> Option<Option<(IsrProposal, usize)>> {
        self.try_lock(LockTimeout::Short).map(|mut state| state.isr_proposal())
    }

    /// Takes the controller's response to a proposal.
    ///
    /// # Returns
    /// The side effects, and whether to send the same proposal again. A stalled partition treats the response as lost.
    pub fn handle_alter_partition_result(
        &self,
        asked: &IsrProposal,
        verdict: &AlterPartitionResult,
    ) -> (PartitionEffects, bool) {
        let Some(mut state) = self.try_lock(LockTimeout::Short) else { return (PartitionEffects::default(), true) };
        let State::Open(inner) = &mut *state else { return Default::default() };
        let Some(leader) = inner.role.leader() else { return Default::default() };
        let (high_watermark_moved, settled) = leader.on_alter_partition_result(asked, verdict);
        if let (ProposalOutcome::Changed, AlterPartitionResult::Agreed { partition_epoch, isr, .. }) =
            (settled, verdict)
        {
            if *isr != inner.state.isr {
                // As in `apply_state`: a follower that has just left the ISR may be caught up, and rejoins by fetching
                // this partition.
                inner.waiters.mark_changed();
            }
            // The response lacks the ELR, so assume the largest one until the metadata arrives.
            if !leader.has_enough_replicas() {
                inner.state.elr.extend(inner.state.isr.iter().filter(|id| !isr.contains(id)));
                leader.set_elr(&inner.state.elr, &inner.state.last_known_elr);
            }
            (inner.state.partition_epoch, inner.state.isr) = (*partition_epoch, isr.clone());
        }
        let effects = inner.collect_effects(high_watermark_moved);
        // A leader that is now alone in the ISR may have to sync records that other replicas vouched for before.
        (PartitionEffects { needs_sync: inner.role.wants_sync(), ..effects }, settled == ProposalOutcome::Retry)
    }
}

impl OpenPartition {
    /// Whether the log needs nothing from another replica or the remote store.
    fn is_intact(&self) -> bool {
        self.log.is_usable() && self.log.damage().is_empty() && !self.is_restoring_tier_state()
    }
}

impl State {
    /// Calls `tell` with the leader, if this node leads.
    ///
    /// # Arguments
    /// - `tell`: returns whether the high watermark has moved, and whether there is an ISR to propose.
    fn update_leader(&mut self, tell: impl FnOnce(&mut Leader<CommitPromise>) -> (bool, bool)) -> PartitionEffects {
        let Self::Open(inner) = self else { return PartitionEffects::default() };
        let Some(leader) = inner.role.leader() else { return PartitionEffects::default() };
        let (high_watermark_moved, proposes) = tell(leader);
        PartitionEffects { proposes_isr: proposes, ..inner.collect_effects(high_watermark_moved) }
    }

    fn isr_proposal(&mut self) -> Option<(IsrProposal, usize)> {
        let Self::Open(inner) = self else { return None };
        Some((inner.role.leader()?.proposal()?.clone(), inner.state.isr.len()))
    }
}
