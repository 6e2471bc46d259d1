//! Whether this node leads a partition or follows its leader, and what happens when that changes.
//!
//! A leader decides what is committed, and serves producers and consumers. A follower copies the leader's log, and
//! refuses clients with NOT_LEADER_OR_FOLLOWER. The metadata assign the role, which may change while the node runs.
//!
//! Source: Kafka `Partition.makeLeader`, `Partition.makeFollower`.

use metadata::{
    Image,
    image::{LeaderRecoveryState, PartitionImage},
    racks::ReplicaRacks,
};
use protocol::{
    ErrorCode, bugs,
    types::{BrokerId, LeaderEpoch, Now, Offset},
};
use replication::leader::Leader;

use super::{
    CleanedOffsets, CommitPromise, OpenPartition, Partition, PartitionConfig, PartitionEffects, ReadError, State,
};

/// The state of a partition in the metadata, as this broker sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The leader epoch: it rises with each election.
    pub epoch: LeaderEpoch,
    /// The partition epoch: it rises with each change. Of two terms, the one with the higher epochs is valid.
    pub partition_epoch: i32,
    /// Whether this broker leads.
    pub is_leader: bool,
    /// The broker that leads; `None` while no replica can.
    pub leader: Option<BrokerId>,
    /// The position of the leader's log directory in its registration, or 0 until it has reported the directory.
    pub leader_dir: usize,
    /// The replicas in sync: they have everything below the high watermark.
    pub isr: Vec<BrokerId>,
    /// Whether this broker is one of them.
    pub is_in_sync: bool,
    /// The eligible leader replicas, which have the same although they left the ISR.
    pub elr: Vec<BrokerId>,
    /// Those that have restarted uncleanly since. An unclean recovery may still elect them.
    pub last_known_elr: Vec<BrokerId>,
    pub replicas: Vec<BrokerId>,
    /// The replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// Whether this broker is one of them.
    pub is_added: bool,
    pub is_reassigning: bool,
    /// Whether the leader was elected from outside the ISR, and has yet to report that it has recovered.
    pub is_recovering: bool,
    /// See [`PartitionImage::mirror_stop_epoch`].
    pub mirror_stop_epoch: Option<LeaderEpoch>,
    /// The racks of the replicas. Only the leader needs them, so they are empty on followers.
    pub racks: ReplicaRacks,
}

impl PartitionState {
    /// The term of a partition in the metadata, as `broker` sees it.
    pub(crate) fn of(image: &Image, partition: &PartitionImage, broker: BrokerId) -> Self {
        let is_leader = partition.leader == Some(broker);
        let leader_dir = partition.leader.and_then(|leader| {
            let dir = partition.directory(leader)?;
            image.cluster.broker(leader)?.log_dirs.iter().position(|registered| *registered == dir)
        });
        Self {
            epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            is_leader,
            leader: partition.leader,
            leader_dir: leader_dir.unwrap_or(0),
            isr: partition.isr.clone(),
            is_in_sync: partition.isr.contains(&broker),
            elr: partition.eligible_leader_replicas.clone(),
            last_known_elr: partition.last_known_elr.clone(),
            replicas: partition.replicas.clone(),
            adding: partition.adding_replicas.clone(),
            is_added: partition.adding_replicas.contains(&broker),
            is_reassigning: !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty(),
            is_recovering: partition.leader_recovery_state == LeaderRecoveryState::Recovering,
            mirror_stop_epoch: partition.mirror_stop_epoch,
            racks: if is_leader { ReplicaRacks::of(image, partition) } else { ReplicaRacks::default() },
        }
    }

    /// The replicas without the leader.
    pub(crate) fn followers(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|&replica| Some(replica) != self.leader).collect()
    }

    /// Whether a replica could win a clean election.
    pub(super) fn may_elect(&self, replica: BrokerId) -> bool {
        self.isr.contains(&replica) || self.elr.contains(&replica)
    }

    /// Whether followers have to fetch anew from this node, which leads in this term, because of what has changed since
    /// `before`.
    pub(crate) fn calls_followers(&self, before: &Self) -> bool {
        (self.epoch, self.leader_dir, &self.replicas, &self.adding)
            != (before.epoch, before.leader_dir, &before.replicas, &before.adding)
    }

    /// Whether this term replaces `known`. Equal epochs may still bring something new: this node adopts an ISR that it
    /// proposed before the metadata contain it, and they may then say more.
    fn replaces(&self, known: &Self) -> bool {
        (self.epoch, self.partition_epoch) >= (known.epoch, known.partition_epoch) && self != known
    }
}

/// The role, with the state that it needs.
pub(super) enum Role {
    Leader(Box<Leader<CommitPromise>>),
    Follower {
        /// As far as this follower knows it.
        high_watermark: Offset,
    },
}

impl Role {
    pub(super) fn high_watermark(&self) -> Offset {
        match self {
            Self::Leader(leader) => leader.high_watermark(),
            Self::Follower { high_watermark } => *high_watermark,
        }
    }

    pub(super) fn leader(&mut self) -> Option<&mut Leader<CommitPromise>> {
        match self {
            Self::Leader(leader) => Some(leader),
            Self::Follower { .. } => None,
        }
    }

    pub(super) fn wants_sync(&self) -> bool {
        matches!(self, Self::Leader(leader) if leader.wants_sync())
    }

    /// Fails all requests that wait for a commit with `code`.
    pub(super) fn refuse_all(&mut self, code: ErrorCode) -> Vec<(CommitPromise, Result<(), ErrorCode>)> {
        let waiting = self.leader().into_iter().flat_map(Leader::drain);
        waiting.map(|promise| (promise, Err(code))).collect()
    }
}

impl OpenPartition {
    /// Checks the leader epoch that a client sent. A negative one always passes.
    pub(super) fn check_epoch(&self, epoch: LeaderEpoch) -> Result<(), ReadError> {
        match epoch {
            LeaderEpoch(0..) if epoch < self.state.epoch => Err(ReadError::FencedEpoch),
            LeaderEpoch(0..) if epoch > self.state.epoch => Err(ReadError::UnknownEpoch),
            _ => Ok(()),
        }
    }

    /// Checks that this node leads, and that a client's leader epoch is the current one or negative.
    pub(super) fn check_leader(&self, epoch: LeaderEpoch) -> Result<(), ReadError> {
        self.check_epoch(epoch)?;
        if self.state.is_leader && !self.is_restoring_tier_state() { Ok(()) } else { Err(ReadError::NotLeader) }
    }

    /// Collects the side effects of a change to the role: requests whose records are now committed, and the high
    /// watermark if it `is_moved`.
    pub(super) fn collect_effects(&mut self, is_moved: bool) -> PartitionEffects {
        let produces_to_complete = match &mut self.role {
            Role::Leader(leader) => std::iter::from_fn(|| leader.pop_done()).map(|promise| (promise, Ok(()))).collect(),
            Role::Follower { .. } => Vec::new(),
        };
        PartitionEffects {
            high_watermark: is_moved.then(|| self.role.high_watermark()),
            fetches_to_wake: if is_moved { self.waiters.on_commit() } else { Vec::new() },
            produces_to_complete,
            ..PartitionEffects::default()
        }
    }

    /// The same after the leader has appended batches on its own initiative, or failed halfway.
    pub(super) fn after_own_batches(&mut self, now: Now) -> PartitionEffects {
        let is_moved = self.role.leader().is_some_and(|leader| leader.on_append(self.log.end(), now.mono));
        let mut effects = self.collect_effects(is_moved);
        effects.fetches_to_wake.extend(self.waiters.take_all());
        effects
    }

    fn apply_state(&mut self, term: PartitionState, config: &PartitionConfig, topic: &str) -> PartitionEffects {
        let is_new_epoch = term.epoch > self.state.epoch;
        if term.isr != self.state.isr {
            // A follower rejoins the ISR by fetching, but its session may not have looked at this partition since the
            // follower was in sync.
            self.waiters.mark_changed();
        }
        self.was_always_in_sync &= term.is_in_sync && !term.is_recovering;
        if is_new_epoch {
            // The new leader may have other records at the same offsets.
            self.cleaned = CleanedOffsets::default();
        }
        self.state = term;
        if !self.state.is_leader {
            if !is_new_epoch {
                return PartitionEffects::default();
            }
            let high_watermark = self.role.high_watermark();
            let effects = self.refuse_all(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            self.role = Role::Follower { high_watermark };
            return effects;
        }
        if is_new_epoch && !bugs::on("epoch-begins-with-first-record") {
            self.log.begin_epoch(self.state.epoch);
        }
        let is_moved = match &mut self.role {
            // Requests that wait for a commit keep waiting.
            Role::Leader(leader) => {
                if is_new_epoch || bugs::on("same-epoch-begins-again") {
                    leader.begin_epoch(self.state.epoch);
                }
                // First, because the new ISR must not commit records under the old racks.
                leader.set_rule(config.rack_rule(&self.state));
                leader.published(&self.state.followers(), &self.state.isr, self.state.partition_epoch);
                // `milena.durability=auto` depends on the number of replicas, which may have changed.
                config.set(leader, topic, &self.state)
            }
            Role::Follower { high_watermark } => {
                self.role = Role::Leader(Box::new(config.leader(topic, &self.state, &self.log, *high_watermark)));
                true
            }
        };
        let mut effects = PartitionEffects { needs_sync: self.role.wants_sync(), ..self.collect_effects(is_moved) };
        if is_new_epoch {
            // Waiting fetches look again and find the new epoch.
            effects.fetches_to_wake.extend(self.waiters.take_all());
        }
        effects
    }
}

impl State {
    pub(super) fn apply_state(&mut self, term: PartitionState, partition: &Partition) -> PartitionEffects {
        match self {
            Self::Pending(_, known) => {
                if term.replaces(known) {
                    *known = term;
                }
                PartitionEffects::default()
            }
            Self::Open(inner) if term.replaces(&inner.state) => {
                let config = partition.config.load();
                let effects = inner.apply_state(term, &config, &partition.topic);
                inner.update_mirroring(&config);
                PartitionEffects { needs_sync: effects.needs_sync || inner.has_mirror_work(), ..effects }
            }
            Self::Open(_) | Self::Failed => PartitionEffects::default(),
        }
    }
}

impl Partition {
    /// Takes the role that the metadata assign. An older term changes nothing.
    pub fn apply_state(&self, term: PartitionState) -> PartitionEffects {
        let mut inbox = self.inbox.lock();
        if term.replaces(&inbox.term) {
            inbox.term.clone_from(&term);
        }
        drop(inbox);
        self.change_or_defer(|this, state| state.apply_state(term, this))
    }

    /// Looks at the newest term that the metadata have brought, without waiting for a disk.
    pub fn with_assigned_state<R>(&self, look: impl FnOnce(&PartitionState) -> R) -> R {
        look(&self.inbox.lock().term)
    }

    /// The current term. `None` if the log could not be opened.
    #[must_use]
    pub fn current_state(&self) -> Option<PartitionState> {
        match &*self.lock() {
            State::Pending(_, term) => Some(term.clone()),
            State::Open(inner) => Some(inner.state.clone()),
            State::Failed => None,
        }
    }

    /// Whether the metadata say that a replica is in sync.
    #[must_use]
    pub fn is_in_sync(&self, replica: BrokerId) -> bool {
        self.current_state().is_some_and(|term| term.isr.contains(&replica))
    }

    /// Whether producers with acks=all wait for a follower, because it is in sync or about to be.
    pub(crate) fn waits_for(&self, follower: BrokerId) -> bool {
        match &mut *self.lock() {
            State::Open(inner) => inner.role.leader().is_some_and(|leader| leader.isr().waits_for(follower)),
            State::Pending(..) | State::Failed => false,
        }
    }

    /// Whether a reassignment adds a replica.
    pub(crate) fn is_added(&self, replica: BrokerId) -> bool {
        self.with_assigned_state(|term| term.adding.contains(&replica))
    }

    /// Checks that this node leads, and that a client's leader epoch is the current one or negative.
    ///
    /// # Errors
    /// [`ReadError::FencedEpoch`], [`ReadError::UnknownEpoch`], [`ReadError::NotLeader`].
    pub fn check_leader(&self, epoch: LeaderEpoch) -> Result<(), ReadError> {
        self.lock_log().check_leader(epoch)
    }

    /// Checks only the epoch.
    ///
    /// # Errors
    /// [`ReadError::FencedEpoch`], [`ReadError::UnknownEpoch`].
    pub fn check_epoch(&self, epoch: LeaderEpoch) -> Result<(), ReadError> {
        self.lock_log().check_epoch(epoch)
    }
}
