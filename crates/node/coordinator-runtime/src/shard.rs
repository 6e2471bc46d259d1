//! The coordinator of one partition: its state machine, its log, and the callers that wait for responses.
//!
//! If an append fails so that the records may or may not be in the log, the log goes offline and the coordinator stops:
//! all waiting callers get NOT_COORDINATOR.

use std::sync::Arc;

use coordinator::runtime::{Completion, Marker, Released, Shard, Step, Token, Writer};
use protocol::{
    ErrorCode, bugs,
    records::{BatchBuilder, Compression},
    sorted::SortedMap,
    types::{LeaderEpoch, Monotonic, Now, Offset, ProducerEpoch, ProducerId},
};
use replica_manager::{MarkerResult, Partition, ReplicaManager, TransactionEnd};
use server_common::{Promise, logging::AuditContext, metrics::CoordinatorMetrics};
use storage::VerificationGuard;

use super::{event_log::EventLog, runtime::CoordinatorKind};

/// See the [module](self).
pub(crate) struct CoordinatorShard<C: CoordinatorKind> {
    pub(crate) partition: Arc<Partition>,
    /// The leader epoch in which this node coordinates it.
    pub(crate) epoch: LeaderEpoch,
    compression: Compression,
    stage: Stage<C>,
    promises: SortedMap<Token, Promise<C::Response>>,
    effects: Vec<C::Effect>,
    lines: EventLog,
    metrics: Arc<CoordinatorMetrics>,
    next_token: u64,
    /// Whether the last records were appended without a request to sync them.
    owes_sync: bool,
}

/// When to sync the records of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncPolicy {
    /// At once, because a caller waits for them.
    AtOnce,
    /// With the next request that a caller waits for, or within a second.
    WithTheNext,
}

enum Stage<C: CoordinatorKind> {
    /// The log has yet to be read.
    Waiting,
    /// A worker reads the log.
    Loading,
    Loaded(Box<Shard<C>>),
    /// The log failed, or is unreadable.
    Failed,
}

impl<C: CoordinatorKind> std::fmt::Debug for CoordinatorShard<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CoordinatorShard({:?} in epoch {})", self.partition, self.epoch)
    }
}

impl<C: CoordinatorKind> CoordinatorShard<C> {
    pub(crate) fn new(
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        compression: Compression,
        metrics: Arc<CoordinatorMetrics>,
    ) -> Self {
        let (stage, promises, effects) = (Stage::Waiting, SortedMap::new(), Vec::new());
        Self {
            partition,
            epoch,
            compression,
            stage,
            promises,
            effects,
            lines: EventLog::default(),
            metrics,
            next_token: 0,
            owes_sync: false,
        }
    }

    /// This node remains the leader in a later epoch. A loaded coordinator continues; a failed one is loaded again.
    pub(crate) fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.epoch = epoch;
        if matches!(self.stage, Stage::Failed) {
            self.stage = Stage::Waiting;
        }
    }

    /// Claims the right to load the coordinator. `false` if it is loaded or loading, or if its log cannot be opened
    /// yet.
    pub(crate) fn begin_loading(&mut self) -> bool {
        let is_waiting =
            matches!(self.stage, Stage::Waiting) && !self.partition.opens_later() && !self.partition.awaits_repair();
        if is_waiting {
            self.stage = Stage::Loading;
        }
        is_waiting
    }

    /// Starts the loaded coordinator, unless it was given up meanwhile. `None` if the log was unreadable.
    pub(crate) fn loaded(&mut self, shard: Option<Shard<C>>, is_repairable: bool, now: Now) {
        if !matches!(self.stage, Stage::Loading) {
            return;
        }
        self.stage = match shard {
            None if is_repairable || self.partition.opens_later() => Stage::Waiting,
            None => Stage::Failed,
            Some(mut shard) => {
                let released = shard.begin(now);
                self.release(released);
                Stage::Loaded(Box::new(shard))
            }
        };
        self.look_at_commits();
        self.log_events(None, now);
    }

    /// Logs what has happened in the coordinator since the last call, once it is committed. `audit` has sent the
    /// request that it has just decided on.
    pub(crate) fn log_events(&mut self, audit: Option<&AuditContext>, now: Now) {
        let Stage::Loaded(shard) = &mut self.stage else { return };
        for event in shard.take_events() {
            self.metrics.timeouts.add(matches!(event, coordinator::event::Event::TransactionTimedOut { .. }).into());
            self.lines.add(event, audit, shard.appended_to(), now.mono);
        }
        self.lines.committed(shard.committed_to());
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.shard().is_some()
    }

    /// The coordinator and its position in the log, once it is loaded.
    pub(crate) fn shard(&self) -> Option<&Shard<C>> {
        if let Stage::Loaded(shard) = &self.stage { Some(shard) } else { None }
    }

    /// The coordinator, once it is loaded.
    pub(crate) fn core(&self) -> Option<&C> {
        if let Stage::Loaded(shard) = &self.stage { Some(shard.core()) } else { None }
    }

    /// Passes a request to the coordinator. The promise, if any, is kept now or later.
    pub(crate) fn ask(
        &mut self,
        replicas: &ReplicaManager,
        request: C::Request<'_>,
        kept: Option<Promise<C::Response>>,
        guard: Option<&VerificationGuard>,
        haste: SyncPolicy,
        now: Now,
    ) {
        let refusal = match &mut self.stage {
            Stage::Waiting | Stage::Loading => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Stage::Failed => ErrorCode::NOT_COORDINATOR,
            Stage::Loaded(shard) => {
                self.next_token += 1;
                let token = Token(self.next_token);
                let step = shard.handle(now, token, request);
                self.promises.extend(kept.map(|kept| (token, kept)));
                return self.take(replicas, step, guard, haste, now);
            }
        };
        if let Some(kept) = kept {
            kept.complete(C::refuse(&request, refusal));
        }
    }

    /// Writes the marker that ends a transaction, and applies it to the coordinator.
    pub(crate) fn mark(
        &mut self,
        replicas: &ReplicaManager,
        end: &TransactionEnd,
        now: Now,
    ) -> Result<MarkerResult, ErrorCode> {
        let shard = match &mut self.stage {
            Stage::Waiting | Stage::Loading => return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Stage::Failed => return Err(ErrorCode::NOT_COORDINATOR),
            Stage::Loaded(shard) => shard,
        };
        match self.partition.end_transaction(end, self.epoch, now) {
            Ok((offsets, pending, effects)) => {
                replicas.apply_effects(&self.partition, effects);
                let marker = if end.is_committed { Marker::Commit } else { Marker::Abort };
                if !bugs::on("marker-before-offsets") {
                    shard.end_transaction(offsets.start, end.producer_id, marker);
                }
                self.look_at_commits();
                Ok(pending)
            }
            Err(error) => {
                if self.partition.is_offline() {
                    self.give_up();
                }
                Err(error.code())
            }
        }
    }

    /// Releases the responses that waited for records below `high_watermark`.
    pub(crate) fn committed(&mut self, high_watermark: Offset) {
        if let Stage::Loaded(shard) = &mut self.stage {
            let released = shard.committed(high_watermark);
            self.lines.committed(high_watermark);
            self.release(released);
        }
    }

    /// Fetches the high watermark from the partition.
    pub(crate) fn look_at_commits(&mut self) {
        if let Some(high_watermark) =
            self.is_loaded().then(|| self.partition.high_watermark_in_epoch(self.epoch)).flatten()
        {
            self.committed(high_watermark);
        }
    }

    /// Runs the timers that are due.
    pub(crate) fn tick(&mut self, replicas: &ReplicaManager, now: Now) {
        while let Stage::Loaded(shard) = &mut self.stage
            && shard.poll_timeout().is_some_and(|at| at <= now.mono)
        {
            let step = shard.tick(now);
            self.take(replicas, step, None, SyncPolicy::AtOnce, now);
            self.log_events(None, now);
        }
        self.lines.tick(now.mono);
    }

    /// When to call [`tick`](Self::tick).
    pub(crate) fn poll_timeout(&self) -> Option<Monotonic> {
        if let Stage::Loaded(shard) = &self.stage { shard.poll_timeout() } else { None }
    }

    /// Takes the coordinator's effects.
    pub(crate) fn take_effects(&mut self) -> Vec<C::Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Stops the coordinator until this node leads the partition in a later epoch.
    pub(crate) fn give_up(&mut self) {
        if let Stage::Loaded(shard) = std::mem::replace(&mut self.stage, Stage::Failed) {
            let completions = shard.unload(ErrorCode::NOT_COORDINATOR);
            self.keep(completions);
        }
        self.effects.clear();
        self.lines.give_up();
    }

    fn release(&mut self, released: Released<C>) {
        self.keep(released.complete);
        self.effects.extend(released.effects);
    }

    fn keep(&mut self, completions: Vec<Completion<C::Response>>) {
        for Completion { token, response } in completions {
            if let Some(promise) = self.promises.remove(&token) {
                promise.complete(response);
            }
        }
    }

    /// Carries out what the coordinator decided: appends its records, or responds.
    fn take(
        &mut self,
        replicas: &ReplicaManager,
        step: Step<C>,
        guard: Option<&VerificationGuard>,
        haste: SyncPolicy,
        now: Now,
    ) {
        let Stage::Loaded(shard) = &mut self.stage else { return };
        let append = match step {
            Step::Done(released) => {
                // The response waits until all earlier records are committed, so sync them now.
                if std::mem::take(&mut self.owes_sync) {
                    replicas.request_sync(&self.partition);
                }
                return self.release(released);
            }
            Step::Append(append) => append,
        };
        let sizes = append.records().iter().map(|record| record.key.len() + record.value.as_ref().map_or(0, Vec::len));
        if sizes.sum::<usize>() > super::loading::DECOMPRESSED_MAX / 2 {
            // The next coordinator could not load it.
            let completions = shard.append_failed(append, ErrorCode::MESSAGE_TOO_LARGE);
            return self.keep(completions);
        }
        // Kafka's coordinators always write sequence 0, with or without a producer id.
        let batch = BatchBuilder::new(self.compression);
        let mut batch = match append.writer() {
            Writer::Coordinator => batch.producer(ProducerId::NONE, ProducerEpoch::NONE, 0),
            Writer::Transaction { producer_id, producer_epoch } => {
                batch.producer(producer_id, producer_epoch, 0).transactional()
            }
        };
        for record in append.records() {
            batch.append(now.wall, Some(&record.key), record.value.as_deref(), &[]);
        }
        match self.partition.append_internal(&batch.build(), guard, self.epoch, now) {
            Ok((offsets, mut effects)) => {
                self.owes_sync = haste == SyncPolicy::WithTheNext;
                effects.needs_sync = !self.owes_sync;
                replicas.apply_effects(&self.partition, effects);
                shard.appended(append, offsets);
                // A quick sync may have moved the high watermark past these records already.
                self.look_at_commits();
            }
            Err(error) => {
                self.metrics.failed_writes.add(1);
                let is_overtaken = guard.is_some() && error.is_guard_stale();
                let code = if is_overtaken { ErrorCode::COORDINATOR_NOT_AVAILABLE } else { error.code() };
                let completions = shard.append_failed(append, code);
                let is_offline = self.partition.is_offline();
                self.keep(completions);
                if is_offline {
                    self.give_up();
                }
            }
        }
    }
}
