//! What a partition of a mirror topic does without its source: it rejects writes, truncates its log when an operator
//! has allowed that, and prepares the log for local producers when the mirror stops.
//!
//! A partition learns its topic's mirror state and its leader epoch at the same moment ([`Partition::set_config`]), so
//! every leader knows at least the state that its predecessors acted on. Hence nothing is copied after a stop's
//! producer reset, and a leader that still sees STOPPING has no records of local producers.
//!
//! Each leader that sees STOPPING appends a reset of its own, even if its log already ends with one. Only a committed
//! batch of its own epoch proves that no in-sync replica has further batches from the source.
//!
//! An unclean election can choose a replica that missed the reset. A stop begins a new leader epoch, which the
//! partition's metadata keeps, so a leader whose log is older stops the partition again before it accepts writes.
//!
//! Truncating and stopping wait for the disk, so the workers that sync logs do both.

use std::sync::Arc;

use metadata::mirror::{FindingKind, TopicMirror, TopicState, Truncation};
use protocol::{
    ErrorCode, bugs,
    types::{LeaderEpoch, Now, Offset, ProducerId},
};
use replication::isr::FetchState;

use super::{AppendError, OpenPartition, Partition, PartitionConfig, PartitionEffects, Role};

const LOG_TARGET: &str = "milena_broker::replicas::partition::mirroring";

/// How far the leader of a mirror partition has obeyed its topic's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorReadiness {
    pub mirror: Arc<TopicMirror>,
    pub leader_epoch: LeaderEpoch,
    /// Whether this replica or an in-sync follower has yet to carry out a truncation.
    pub is_truncation_pending: bool,
    /// Whether the producer reset of this stop is committed and on disk.
    pub is_reset_committed: bool,
    /// All open transactions in the log, including the source's.
    pub open_transactions: usize,
}

/// The state of a replica of a mirror topic.
#[derive(Debug)]
pub(super) struct Mirroring {
    mirror: Arc<TopicMirror>,
    /// Of this partition.
    state: TopicState,
    /// The epoch in which this replica leads. The other fields are `None` on a follower.
    epoch: Option<LeaderEpoch>,
    /// Where the leader has yet to truncate its log.
    cut: Option<Offset>,
    /// In STOPPING: the end of the reset that this leader has appended.
    reset_end: Option<Offset>,
}

impl PartitionConfig {
    /// What an operator has allowed the topic's mirror to delete from a partition.
    #[must_use]
    pub fn truncation(&self, partition: i32) -> Option<Truncation> {
        self.topic.mirror.as_ref()?.truncations.get(&partition).copied()
    }
}

impl OpenPartition {
    /// Call this after a change of the config or the term.
    pub(super) fn update_mirroring(&mut self, config: &PartitionConfig) {
        let old = self.mirroring.take();
        self.mirroring = config.topic.mirror.as_ref().map(|mirror| Box::new(self.next_mirroring(mirror, old)));
        self.check_for_missed_reset();
    }

    fn next_mirroring(&self, mirror: &Arc<TopicMirror>, old: Option<Box<Mirroring>>) -> Mirroring {
        let epoch = self.state.is_leader.then_some(self.state.epoch);
        let state = mirror.state_of(self.log.partition().partition);
        let mut new = Mirroring { mirror: Arc::clone(mirror), state, epoch, cut: None, reset_end: None };
        if epoch.is_some() {
            let old = old.filter(|old| old.epoch.is_some());
            let in_same_state = old.as_ref().filter(|old| old.state == state);
            let truncation = self.truncation_in(mirror);
            new.cut = match &old {
                Some(old) if old.epoch == epoch && self.truncation_in(&old.mirror) == truncation => old.cut,
                _ => truncation.and_then(|truncation| self.plan_cut(truncation)),
            };
            new.reset_end = in_same_state.filter(|old| old.epoch == epoch).and_then(|old| old.reset_end);
        }
        new
    }

    /// Call this also after a leader has restored its log from remote storage.
    pub(super) fn check_for_missed_reset(&mut self) {
        let is_writable = self.state.is_leader && self.read_only_mirror().is_none();
        let stop_epoch = self.state.mirror_stop_epoch.filter(|_| is_writable);
        self.has_missed_reset = stop_epoch.is_some_and(|epoch| self.has_missed_reset || self.predates(epoch));
    }

    /// Whether the log, or at least its producer state, is from before `epoch`. Never true if a later transaction is
    /// open in the log, because another reset would abort it.
    fn predates(&self, epoch: LeaderEpoch) -> bool {
        let (log, producers) = (&self.log, self.log.producers().producers());
        // Deleted records have no epoch. Only an unclean election can have chosen a replica that lacks the reset.
        let is_suspect = self.state.is_recovering && !producers.is_empty();
        let is_older = |offset: Offset| match offset < log.start() {
            true => is_suspect,
            false => log.epochs().epoch_of(offset).is_some_and(|written_in| written_in < epoch),
        };
        // An earlier leader may have appended its abort markers, but not the reset after them.
        let last_writes =
            producers.values().filter_map(|it| it.batches().last().map(|it| it.last_offset).max(it.transaction_start));
        is_older(log.end().plus(-1)) || last_writes.max().is_some_and(is_older)
    }

    pub(super) fn truncation(&self) -> Option<Truncation> {
        self.truncation_in(&self.mirroring.as_ref()?.mirror)
    }

    fn truncation_in(&self, mirror: &TopicMirror) -> Option<Truncation> {
        mirror.truncations.get(&self.log.partition().partition).copied()
    }

    /// Whether `truncation` is in force, and all records of the log are older than it.
    fn is_covered_by(&self, truncation: Truncation) -> bool {
        let last_epoch = self.log.epochs().epoch_of(self.log.end().plus(-1));
        self.state.epoch >= truncation.leader_epoch && last_epoch.is_none_or(|last| last < truncation.leader_epoch)
    }

    /// Where a new leader has to truncate its log.
    fn plan_cut(&self, truncation: Truncation) -> Option<Offset> {
        let (to, log) = (truncation.offset, &self.log);
        // An empty log has no epochs that would show whether an earlier leader has already truncated and moved on.
        let may_be_done = log.start() == log.end() && self.state.epoch > truncation.leader_epoch;
        if !(Offset::ZERO..log.end()).contains(&to) || !self.is_covered_by(truncation) || may_be_done {
            return None;
        }
        if log.start() < log.local_start() && to < log.local_start() {
            tracing::warn!(
                target: LOG_TARGET,
                partition = %log.partition(), offset = %to,
                "cannot truncate a mirror topic within its remote segments; delete the topic to copy it again"
            );
            return None;
        }
        Some(to)
    }

    /// Whether an operator has allowed this follower to delete its records from `to` on.
    pub(super) fn may_truncate_committed(&self, to: Offset) -> bool {
        self.truncation().is_some_and(|it| (it.offset..self.log.end()).contains(&to) && self.is_covered_by(it))
    }

    /// Whether this follower's last record is of an epoch that a truncation has removed from the leader's log.
    pub(super) fn has_missed_truncation(&self) -> bool {
        // A former leader may have begun a later epoch without writing anything.
        let last_epoch = self.log.epochs().epoch_of(self.log.end().plus(-1)).or(self.log.epochs().latest());
        self.truncation().is_some_and(|it| {
            self.may_truncate_committed(it.offset) && last_epoch.is_some_and(|last| last < it.leader_epoch)
        })
    }

    /// Whether this replica has yet to follow a truncation, or a comparison may still lead to one.
    pub(super) fn may_need_truncation(&self) -> bool {
        let Some(mirror) = self.read_only_mirror().filter(|mirror| !mirror.is_orphan) else { return false };
        mirror.state == TopicState::LogAlignment
            || mirror.findings.get(FindingKind::Diverged, self.log.partition().partition).is_some()
            || self.truncation().is_some_and(|truncation| self.may_truncate_committed(truncation.offset))
    }

    /// Whether this leader has yet to truncate its log.
    pub(super) fn must_truncate(&self) -> bool {
        self.mirroring.as_ref().is_some_and(|it| it.cut.is_some())
    }

    fn must_stop(&self) -> bool {
        self.has_missed_reset
            || self.mirroring.as_ref().is_some_and(|it| {
                it.state == TopicState::Stopping
                    && (it.reset_end != Some(self.log.end()) || self.log.must_roll_after_reset())
            })
    }

    /// Whether [`Partition::do_mirror_work`] has anything left to do.
    pub(super) fn has_mirror_work(&self) -> bool {
        (self.must_truncate() || self.must_stop()) && self.state.is_leader && self.log.is_usable()
    }

    /// The topic's mirror, unless that has stopped for this partition.
    pub(super) fn read_only_mirror(&self) -> Option<&Arc<TopicMirror>> {
        self.mirroring.as_ref().filter(|it| it.state != TopicState::Stopped).map(|it| &it.mirror)
    }

    /// Checks that no mirror keeps producers from writing. Followers send producers to the leader, which may know more.
    pub(super) fn check_writable(&self) -> Result<(), AppendError> {
        match self.read_only_mirror() {
            Some(mirror) if self.state.is_leader => Err(AppendError::ReadOnly(Arc::clone(mirror))),
            None if !self.must_truncate() && !self.has_missed_reset => Ok(()),
            _ => Err(AppendError::NotLeader),
        }
    }

    /// Whether this cluster's coordinators are responsible for the open transactions.
    pub(super) fn owns_transactions(&self) -> bool {
        // Nothing is copied in LOG_ALIGNMENT. A truncation may reopen transactions, whose markers come from the source.
        self.read_only_mirror()
            .is_none_or(|mirror| mirror.state == TopicState::LogAlignment && self.truncation_in(mirror).is_none())
    }

    /// Whether a local marker belongs in the log. In a mirror topic, a redundant one would take an offset of the
    /// source's, and might end a transaction of the source's producer with the same ID.
    pub(super) fn takes_marker(&self, producer_id: ProducerId) -> bool {
        let is_open = || self.log.producers().open_transactions().any(|(_, id)| id == producer_id);
        self.read_only_mirror().is_none() || self.owns_transactions() && is_open()
    }

    /// See [`Partition::mirror_readiness`]. The result holds for as long as the caller keeps the lock.
    pub(super) fn mirror_readiness(&self) -> Option<MirrorReadiness> {
        let mirroring = self.mirroring.as_ref().filter(|_| self.state.is_leader)?;
        let Role::Leader(leader) = &self.role else { return None };
        let (end, high_watermark) = (self.log.end(), leader.high_watermark());
        let is_truncation_pending = self.truncation_in(&mirroring.mirror).is_some_and(|truncation| {
            // A follower's fetch only counts once its log no longer diverges.
            let mut followers = leader.isr().fetch_states(high_watermark, end);
            let is_awaited = followers.any(|(_, state)| matches!(state, FetchState::NotStarted { .. }));
            self.state.epoch < truncation.leader_epoch || self.must_truncate() || is_awaited && end <= truncation.offset
        });
        let is_reset_committed = match mirroring.state {
            TopicState::Stopping => !self.must_stop() && high_watermark.min(self.log.durable()) == end,
            state => state == TopicState::Stopped,
        };
        Some(MirrorReadiness {
            mirror: Arc::clone(&mirroring.mirror),
            leader_epoch: self.state.epoch,
            is_truncation_pending,
            is_reset_committed,
            open_transactions: self.log.producers().open_transactions().count(),
        })
    }
}

impl Partition {
    /// `None` unless this node leads the partition, and it belongs to a mirror topic.
    #[must_use]
    pub fn mirror_readiness(&self) -> Option<MirrorReadiness> {
        self.is_open().then(|| self.lock_log().mirror_readiness())?
    }

    /// Truncates the log or stops its mirror, if that is due. A sync must follow. After a failure, the partition asks
    /// for another sync at its next [`tick`](Self::tick).
    pub fn do_mirror_work(&self, now: Now) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        let has_stopped = self.with_assigned_state(|term| term.mirror_stop_epoch.is_some());
        if self.config.load().topic.mirror.is_none() && !has_stopped {
            return effects;
        }
        let mut guard = self.lock_log();
        if !guard.has_mirror_work() {
            return effects;
        }
        let inner = &mut *guard;
        if let Some(to) = inner.mirroring.as_ref().and_then(|it| it.cut) {
            effects = self.truncate_as_leader(inner, to);
        }
        if inner.must_stop() && !inner.is_restoring_tier_state() {
            let stopped = self.reset_producers(inner, now);
            effects = effects.merge(inner.after_own_batches(now));
            if let Err(error) = stopped {
                self.on_append_error(inner, error);
            }
        }
        effects
    }

    fn truncate_as_leader(&self, inner: &mut OpenPartition, to: Offset) -> PartitionEffects {
        let end = inner.log.end();
        if let Err(error) = inner.log.truncate_committed(to) {
            self.on_append_error(inner, error.into());
            return PartitionEffects::default();
        }
        protocol::mark!("mirror.truncates");
        tracing::warn!(
            target: LOG_TARGET, partition = ?self, from = %inner.log.end(), to = %end,
            "truncated a mirror topic on request"
        );
        if let Some(mirroring) = &mut inner.mirroring {
            mirroring.cut = None;
        }
        let effects = inner.refuse_all(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        inner.log.begin_epoch(inner.state.epoch);
        // The old leader state has the followers' positions in the records that are gone.
        let leader = self.config.load().leader(&self.topic, &inner.state, &inner.log, inner.role.high_watermark());
        inner.role = Role::Leader(Box::new(leader));
        effects
    }

    fn reset_producers(&self, inner: &mut OpenPartition, now: Now) -> Result<(), storage::AppendError> {
        if inner.has_missed_reset || inner.mirroring.as_ref().is_some_and(|it| it.reset_end != Some(inner.log.end())) {
            for (start, producer) in inner.log.producers().open_transactions().collect::<Vec<_>>() {
                inner.abort(producer, now.wall)?;
                protocol::mark!("mirror.aborts-transaction");
                tracing::warn!(
                    target: LOG_TARGET, partition = ?self, %producer, %start,
                    "aborted a transaction because its mirror stops"
                );
            }
            if !bugs::on("mirror-without-reset") {
                inner.log.reset_producers(inner.state.epoch, now.wall)?;
            }
            inner.has_missed_reset = false;
            if let Some(mirroring) = &mut inner.mirroring {
                mirroring.reset_end = Some(inner.log.end());
            }
        }
        inner.log.roll_after_reset(now.wall)
    }
}
