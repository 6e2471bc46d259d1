//! What the leader of a mirror partition does with the batches of its source.
//!
//! The mirror fetcher decides without the lock. A decision counts only if the topic's state,
//! the leader epoch and the log's end are still the ones that it was based on.

use std::{sync::Arc, time::Duration};

use metadata::mirror::{TopicMirror, TopicState};
use protocol::{
    ErrorCode,
    status::{MirrorFault, MirrorFaultKind},
    types::{LeaderEpoch, Monotonic, Now, Offset, OffsetRange},
};
use replication::mirror::{Append, Local};
use server_common::LockTimeout;

use super::{
    FetchIsolation, MirrorReadiness, OpenPartition, Partition, PartitionEffects, ReadError, ReadRequest, Role,
};

/// The state and the leader epoch in which this node leads a mirror partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorTerm {
    pub mirror: Arc<TopicMirror>,
    pub epoch: LeaderEpoch,
}

/// What the leader of a mirror partition has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    pub readiness: MirrorReadiness,
    pub high_watermark: Offset,
    /// From the log start offset to the last stable offset.
    pub stable_offsets: OffsetRange,
    pub has_holes: bool,
}

/// A batch for the comparison with the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IntactBatch {
    /// `None` at the end of the log.
    pub bytes: Option<Vec<u8>>,
    /// Whether corrupt records precede it that this cluster may still have a copy of.
    pub follows_repairable: bool,
}

/// Why a partition takes no records from its source at the moment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// Resolves by itself, so it is not reported.
    #[error("the partition is changing its state")]
    Changing,
    #[error("the partition is waiting for its disk")]
    Stalled,
    #[error("the partition's log is offline")]
    Offline,
    #[error("a local transaction has to end or time out first")]
    OpenTransaction,
    #[error("too few replicas are in sync")]
    NotEnoughReplicas,
    #[error("the comparison is waiting for remote storage")]
    Downloading,
    #[error("{0}")]
    Log(String),
}

impl From<NotReady> for MirrorFault {
    fn from(reason: NotReady) -> Self {
        Self { kind: MirrorFaultKind::Destination, detail: reason.to_string() }
    }
}

impl OpenPartition {
    fn check_copies(&self, term: &MirrorTerm) -> Result<(), NotReady> {
        let is_ready = self.mirror_readiness().is_some_and(|readiness| {
            (&readiness.mirror, readiness.leader_epoch) == (&term.mirror, term.epoch)
                && matches!(term.mirror.state, TopicState::LogAlignment | TopicState::Mirroring)
                && !readiness.is_truncation_pending
        });
        match () {
            () if !self.log.is_usable() => Err(NotReady::Offline),
            () if !is_ready || self.is_restoring_tier_state() => Err(NotReady::Changing),
            () => Ok(()),
        }
    }

    fn check_replicas(&self) -> Result<(), NotReady> {
        let has_enough = matches!(&self.role, Role::Leader(leader) if leader.has_enough_replicas());
        has_enough.then_some(()).ok_or(NotReady::NotEnoughReplicas)
    }

    fn local(&self, now: Now) -> Local {
        let millis = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let (log, config) = (&self.log, self.log.config());
        Local {
            start: log.start(),
            end: log.end(),
            high_watermark: self.role.high_watermark(),
            first_open: log.producers().open_transactions().next().map(|(start, _)| start),
            tombstone_retention: config.compact.then(|| millis(config.delete_retention_ms)),
            idle: millis(log.last_append_time().map_or(0, |at| now.wall.0.saturating_sub(at.0))),
        }
    }

    /// Carries out the part of `append` that writes.
    fn write_mirrored(&mut self, append: &Append<'_>, now: Now) -> Result<(), storage::AppendError> {
        if let Some(at) = append.restart_at {
            self.log.truncate_fully(at, now.wall)?;
            self.log.begin_epoch(self.state.epoch);
        }
        self.log.append_mirrored(&append.records, self.state.epoch, now.wall).map(drop)
    }
}

impl Partition {
    /// `None` unless the metadata say that this node leads the partition of a mirror topic. Waits for no disk.
    pub fn mirror_term(&self) -> Option<MirrorTerm> {
        let mirror = self.config.load().topic.mirror.clone()?;
        self.with_assigned_state(|term| term.is_leader.then_some(MirrorTerm { mirror, epoch: term.epoch }))
    }

    /// `None` unless this node leads the partition of a mirror topic, and also while the partition is stalled.
    pub fn mirror_position(&self) -> Option<MirrorPosition> {
        let mut inner = self.is_open().then(|| self.try_lock_log(LockTimeout::Long))??;
        let (readiness, high_watermark) = (inner.mirror_readiness()?, inner.role.high_watermark());
        let stable_offsets = inner.log.start()..inner.log.last_stable_offset(high_watermark);
        Some(MirrorPosition { readiness, high_watermark, stable_offsets, has_holes: !inner.log.damage().is_empty() })
    }

    /// The log to compare with the source's.
    ///
    /// # Arguments
    /// - `needs_replicas`: whether a comparison is pointless unless records can be appended afterwards.
    pub fn begin_mirroring(&self, term: &MirrorTerm, needs_replicas: bool, now: Now) -> Result<Local, NotReady> {
        if !self.open() {
            return Err(NotReady::Offline);
        }
        let inner = self.try_lock_log(LockTimeout::Long).ok_or(NotReady::Stalled)?;
        inner.check_copies(term)?;
        if needs_replicas {
            inner.check_replicas()?;
        }
        let local = inner.local(now);
        if local.first_open.is_some() && inner.owns_transactions() {
            return Err(NotReady::OpenTransaction);
        }
        Ok(local)
    }

    /// The batch that contains `offset`, or the next intact one, committed or not.
    pub fn batch_from(&self, offset: Offset, now: Monotonic) -> Result<IntactBatch, NotReady> {
        let failed = |error: &dyn std::fmt::Display| NotReady::Log(format!("cannot read offset {offset}: {error}"));
        let mut request = ReadRequest {
            offset,
            max_bytes: 1,
            min_one_batch: true,
            isolation: FetchIsolation::LogEnd,
            lock_timeout: Some(LockTimeout::Long),
            ..ReadRequest::default()
        };
        let read = loop {
            match self.read(&request) {
                // The repair may need the source, which is only trusted once the comparison has passed.
                Err(ReadError::Log(storage::ReadError::Damaged(hole))) if hole.offsets.end > request.offset => {
                    request.offset = hole.offsets.end;
                }
                read => break read.map_err(|error| failed(&error))?,
            }
        };
        let follows_repairable = request.offset > offset && {
            let repair = &self.try_lock_log(LockTimeout::Long).ok_or(NotReady::Stalled)?.repair;
            !repair.is_lost && !repair.needs_mirror
        };
        if let Some(range) = read.range {
            return Ok(IntactBatch { bytes: Some(range.read().map_err(|error| failed(&error))?), follows_repairable });
        }
        if let (Some(remote), Some(wanted)) = (&self.config.load().remote, read.download) {
            remote.download(vec![(wanted, 1)], 1, now);
        }
        if read.is_remote { Err(NotReady::Downloading) } else { Ok(IntactBatch { bytes: None, follows_repairable }) }
    }

    /// Appends the source's batches, and follows its log start.
    pub fn append_mirrored(
        &self,
        term: &MirrorTerm,
        append: &Append<'_>,
        now: Now,
    ) -> (Result<Local, NotReady>, PartitionEffects) {
        let Some(mut guard) = self.try_lock_log(LockTimeout::Long) else {
            return (Err(NotReady::Stalled), PartitionEffects::default());
        };
        assert_eq!(term.mirror.state, TopicState::Mirroring, "only a mirroring partition copies");
        let writes = append.restart_at.is_some() || !append.records.is_empty();
        let checked = guard.check_copies(term).and_then(|()| match () {
            () if guard.log.end() != append.expected_end => Err(NotReady::Changing),
            () if writes => guard.check_replicas(),
            () => Ok(()),
        });
        if let Err(reason) = checked {
            return (Err(reason), PartitionEffects::default());
        }
        let (mut effects, mut written) = (PartitionEffects::default(), Ok(()));
        if writes {
            written = guard.write_mirrored(append, now);
            // Also after an error, because some batches may have been written.
            effects = self.after_mirrored(&mut guard, append, now);
        }
        // After a restart, followers have to skip to the new start before the high watermark can.
        let limit = if append.restart_at.is_some() { guard.log.end() } else { guard.role.high_watermark() };
        let start = append.source_start.min(limit);
        if written.is_ok() && start > guard.log.start() && guard.log.advance_start(start).is_ok() {
            guard.waiters.mark_changed();
            effects.log_start_moved = true;
        }
        let result = written.map_err(|error| NotReady::Log(self.on_append_error(&mut guard, error).to_string()));
        (result.map(|()| guard.local(now)), effects)
    }

    fn after_mirrored(&self, inner: &mut OpenPartition, append: &Append<'_>, now: Now) -> PartitionEffects {
        let end = inner.log.end();
        if end < append.expected_end {
            // The log went back to the base of a batch that straddles its start, and the batch was not written.
            let effects = inner.refuse_all(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            let leader = self.config.load().leader(&self.topic, &inner.state, &inner.log, inner.role.high_watermark());
            inner.role = Role::Leader(Box::new(leader));
            return effects;
        }
        let Some(leader) = inner.role.leader() else { return PartitionEffects::default() };
        let is_moved =
            leader.on_append(end, now.mono) | (append.restart_at.is_some() && leader.synced(inner.log.durable()));
        let sync = leader.wants_sync() || inner.log.sync_due(now.wall);
        let woken = match append.restart_at {
            Some(_) => inner.waiters.take_all(),
            None => inner.waiters.on_append(append.records.len() as i64, false),
        };
        PartitionEffects { needs_sync: sync, fetches_to_wake: woken, ..PartitionEffects::default() }
            .merge(inner.collect_effects(is_moved))
    }
}
