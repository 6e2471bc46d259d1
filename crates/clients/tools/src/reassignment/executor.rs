//! Executes reassignments between brokers: starts a batch, polls, replans, and starts the next batch.
//!
//! The brokers do the copying, so active reassignments continue if the executor stops. Other tools may reassign
//! partitions at the same time.

use std::time::Duration;

use client::{Admin, admin::ElectionType};
use health::Faults;
use metadata::balance::{self, Change, Cluster, Plan as Moves, Role, batch};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tokio::time::Instant;
use tools_common::{Error, Progress};

use super::{
    Event, MoveFailure, Moved, RETRY_TIMEOUT, ReassignmentGuard, STALL_TIMEOUT, Warning,
    cancel::cancel_reassignments,
    drain::plan_drain,
    estimate::keeps_coordinators,
    guard::check_all_moved,
    poll::{Ending, poll_until_done, run_planner},
    snapshot::Snapshot,
    stall::{self, Stall, StallCause, StallReporter},
    text::counted,
    throttle::{self, Throttle},
    throttled_replicas::ThrottledReplicas,
    tracker::Tracker,
    warn,
    write_rates::WriteRates,
};

/// Brokers lag behind the controller's metadata. An unexpected assignment is only believed after this long.
const PROPAGATION_DELAY: Duration = Duration::from_secs(5);
/// Once a copy has stalled for this long, its leader is checked for log corruption.
const CHECK_LEADER_AFTER: Duration = Duration::from_secs(2);

pub(super) type Assignments = SortedMap<TopicPartition, Vec<BrokerId>>;
type Leaders = SortedMap<TopicPartition, BrokerId>;

#[derive(Clone, Copy)]
pub(super) enum Goal<'a> {
    Balance,
    Drain(&'a [BrokerId]),
    /// Exactly these moves. No other partition is changed or waited for.
    Fixed(&'a Moves),
}

impl<'a> Goal<'a> {
    fn drained(self) -> &'a [BrokerId] {
        if let Self::Drain(ids) = self { ids } else { &[] }
    }

    fn fixed(self) -> Option<&'a Moves> {
        if let Self::Fixed(moves) = self { Some(moves) } else { None }
    }
}

struct InFlight {
    change: Change,
    /// Since when the partition has been neither reassigning nor at its target.
    diverged_at: Option<Instant>,
}

pub(super) struct Executor<'a> {
    admin: &'a Admin,
    progress: &'a dyn Progress<Event>,
    goal: Goal<'a>,
    rate: u64,
    /// Sampled once, before the first batch.
    write_rates: WriteRates,
    /// Only with Apache Kafka brokers.
    throttled_replicas: Option<ThrottledReplicas>,
    /// Each partition's last submitted assignment, which may be an intermediate step.
    submitted: Assignments,
    in_flight: SortedMap<TopicPartition, InFlight>,
    history: batch::Moved,
    pending_elections: SortedSet<TopicPartition>,
    /// Only for partitions on drained brokers.
    offline_since: SortedMap<TopicPartition, Instant>,
    failures: SortedMap<TopicPartition, MoveFailure>,
    moved: Moved,
    /// How many partitions of a fixed goal have reached their target.
    completed: usize,
    tracker: Tracker,
    stalls: StallReporter,
    reported_down: SortedSet<BrokerId>,
    reported_blocked: bool,
}

impl<'a> Executor<'a> {
    /// The user already knows which brokers are down in `snapshot`. Call [`Self::throttle`] if the goal copies data.
    pub(super) fn new(
        admin: &'a Admin,
        snapshot: &Snapshot,
        goal: Goal<'a>,
        progress: &'a dyn Progress<Event>,
    ) -> Self {
        // Adopt what an interrupted run has started.
        let resumed = snapshot.moving.iter().filter_map(|name| {
            let to = snapshot.cluster.partitions.get(name)?.replicas.clone();
            let change = Change { to, ..goal.fixed()?.changes.get(name)?.clone() };
            Some((name.clone(), InFlight { change, diverged_at: None }))
        });
        let in_flight = resumed.collect::<SortedMap<_, _>>();
        Self {
            admin,
            progress,
            goal,
            rate: u64::MAX,
            write_rates: WriteRates::default(),
            throttled_replicas: None,
            submitted: in_flight.iter().map(|(name, one)| (name.clone(), one.change.to.clone())).collect(),
            in_flight,
            history: batch::Moved::default(),
            pending_elections: SortedSet::new(),
            offline_since: SortedMap::new(),
            failures: SortedMap::new(),
            moved: Moved::default(),
            completed: 0,
            tracker: Tracker::new(Vec::new(), Instant::now()),
            stalls: StallReporter::default(),
            reported_down: snapshot.down(),
            reported_blocked: false,
        }
    }

    /// Applies the throttle, which together with the write rates also determines the batch sizes.
    pub(super) async fn throttle(
        &mut self,
        throttle: &Throttle,
        write_rates: WriteRates,
        up: &SortedSet<BrokerId>,
    ) -> Result<(), Error> {
        let throttle = throttle.apply(self.admin).await?;
        (self.rate, self.write_rates) = (throttle.rate, write_rates);
        warn(self.progress, throttle.override_warnings(self.admin, up).await?);
        if throttle::needs_replica_lists(self.admin, up).await? {
            let active = ThrottledReplicas::adopt_active(self.admin).await?;
            self.throttled_replicas = Some(match self.goal.fixed() {
                Some(moves) => active.restricted_to(moves),
                None => active,
            });
        }
        Ok(())
    }

    /// Runs until the goal is reached. An interruption is an error, so that a script does not continue.
    pub(super) async fn run(mut self) -> Result<Moved, Error> {
        let ending = poll_until_done(self.progress, async || self.step().await).await;
        let result = ending.and_then(|ending| match ending {
            Ending::Completed => check_all_moved(self.failures),
            Ending::Interrupted { remaining: 0 } => Err(ReassignmentGuard::Interrupted.into()),
            Ending::Interrupted { .. } => Err(ReassignmentGuard::InterruptedWhileCopying.into()),
        });
        let cleared = self.throttled_replicas.unwrap_or_default().clear(self.admin).await;
        match (result.and(cleared.map_err(Error::from)), self.goal) {
            (Ok(()), _) => Ok(self.moved),
            (Err(error), Goal::Fixed(moves)) if self.completed > 0 => {
                let all = counted(moves.changes.len(), "partition");
                Err(error.prefixed(format!("after reassigning {} of {all}", self.completed)))
            }
            (Err(error), _) => Err(self.moved.annotate(error)),
        }
    }

    fn is_in_scope(&self, name: &TopicPartition) -> bool {
        self.goal.fixed().is_none_or(|moves| moves.changes.contains_key(name) && !self.failures.contains_key(name))
    }

    /// Polls the cluster and starts the next batch. Returns how many partitions remain.
    async fn step(&mut self) -> Result<usize, Error> {
        let mut snapshot = self.fetch_snapshot().await?;
        let corrupt = self.corrupt_leaders(&snapshot).await;
        self.report_stalls(&snapshot, &corrupt);
        let may_be_cancelled = self.reconcile(&mut snapshot)?;
        let elections = self.elect_preferred_leaders(&snapshot.cluster).await?;
        self.abandon_stuck(&snapshot.cluster, &corrupt).await?;
        self.pin_unmovable(&mut snapshot.cluster);
        let (snapshot, pending) = self.replan(snapshot).await?;
        let cluster = &snapshot.cluster;
        self.progress.report(Event::Status(self.tracker.status(cluster, &pending, self.rate, Instant::now())));
        let batch = match self.goal {
            _ if may_be_cancelled => Assignments::new(),
            Goal::Fixed(_) if keeps_coordinators(&pending, cluster) => targets(&pending),
            _ => batch::next(cluster, &pending, self.rate),
        };
        self.history.add(batch.keys());
        if let Some(throttled) = &mut self.throttled_replicas {
            throttled.add(self.admin, cluster, &batch).await?;
        }
        self.submit(cluster, batch).await?;
        let unfinished = pending.changes.keys().chain(snapshot.moving.iter().filter(|name| self.is_in_scope(name)));
        let others = unfinished.filter(|name| !self.in_flight.contains_key(*name)).count();
        Ok(self.in_flight.len() + others + self.offline_since.len() + elections)
    }

    async fn fetch_snapshot(&mut self) -> Result<Snapshot, Error> {
        let mut snapshot = Snapshot::fetch(self.admin, self.goal.drained()).await?;
        warn(self.progress, snapshot.down_warnings(&self.reported_down, self.goal.fixed()));
        self.reported_down.append(&mut snapshot.down());
        if let Goal::Fixed(_) = self.goal {
            snapshot.unpin_unhealthy();
            // No intermediate assignment may include a cordoned broker, so their replicas must leave together.
            let cordoned = snapshot.cluster.brokers.values_mut().filter(|broker| broker.role == Role::Cordoned);
            cordoned.for_each(|broker| broker.role = Role::Drained);
        }
        self.write_rates.add_to(&mut snapshot.cluster);
        Ok(snapshot)
    }

    /// Stalled partitions whose leader reports a log fault. A fault alone is not enough: some such logs can be copied.
    async fn corrupt_leaders(&self, snapshot: &Snapshot) -> Leaders {
        let stalled = self.tracker.stalled(CHECK_LEADER_AFTER, Instant::now());
        let mut leaders = stalled
            .filter_map(|(name, _)| Some((name.clone(), snapshot.cluster.partitions.get(name)?.leader?)))
            .filter(|(name, leader)| self.is_in_scope(name) && snapshot.up.contains(leader))
            .collect::<Leaders>();
        let faults = Faults::of(self.admin, &leaders.values().copied().collect()).await;
        leaders.retain(|name, leader| faults.is_flawed(*leader, name));
        leaders
    }

    fn report_stalls(&mut self, snapshot: &Snapshot, corrupt: &Leaders) {
        let stalls = snapshot.moving.iter().filter(|name| self.is_in_scope(name)).filter_map(|name| {
            let corruption = corrupt.get(name).map(|id| Stall { cause: StallCause::CorruptLeader(*id), is_copy: true });
            Some((name, stall::diagnose(snapshot, name, self.rate).or(corruption)?))
        });
        let stalls = stalls.collect();
        warn(self.progress, self.stalls.update(stalls, Instant::now()));
    }

    /// Computes the moves that have yet to start.
    async fn replan(&mut self, mut snapshot: Snapshot) -> Result<(Snapshot, Moves), Error> {
        match self.goal {
            Goal::Balance => {
                self.history.settle(&mut snapshot.cluster);
                Ok(run_planner(snapshot, |snapshot| balance::rest(&snapshot.cluster)).await)
            }
            Goal::Drain(_) => {
                let (snapshot, pending) = run_planner(snapshot, plan_drain).await;
                // The error is retried for a while, which must not look like a hang.
                if let (Err(error), false) = (&pending, self.reported_blocked) {
                    self.progress.report(Warning::DrainBlocked(error.clone()).into());
                }
                self.reported_blocked = pending.is_err();
                Ok((snapshot, pending?))
            }
            Goal::Fixed(moves) => {
                let pending = self.pending_of(moves, &snapshot.cluster);
                Ok((snapshot, pending))
            }
        }
    }

    /// A partition whose assignment is no longer the one that the plan showed fails instead of being overwritten.
    fn pending_of(&mut self, moves: &Moves, cluster: &Cluster) -> Moves {
        let mut changes = SortedMap::new();
        self.completed = 0;
        for (name, change) in &moves.changes {
            if self.in_flight.contains_key(name) || self.failures.contains_key(name) {
                continue;
            }
            let from = self.submitted.get(name).unwrap_or(&change.from);
            match cluster.partitions.get(name) {
                Some(partition) if partition.replicas == change.to => self.completed += usize::from(!partition.stays),
                Some(partition) if partition.replicas == *from && !partition.stays => {
                    changes.insert(name.clone(), Change { from: from.clone(), ..change.clone() });
                }
                Some(_) => _ = self.failures.insert(name.clone(), MoveFailure::ChangedElsewhere),
                None => _ = self.failures.insert(name.clone(), MoveFailure::TopicDeleted),
            }
        }
        Moves { changes }
    }

    /// Hides failed partitions from the planner, and offline ones on drained brokers while they await an election.
    fn pin_unmovable(&mut self, cluster: &mut Cluster) {
        let previous = std::mem::take(&mut self.offline_since);
        for (name, partition) in &mut cluster.partitions {
            let is_drained = self.goal.drained().iter().any(|id| partition.replicas.contains(id));
            if self.failures.contains_key(name) {
                partition.stays = true;
            } else if is_drained && partition.leader.is_none() {
                partition.stays = true;
                let since = previous.get(name).copied().unwrap_or_else(Instant::now);
                if since.elapsed() < RETRY_TIMEOUT {
                    self.offline_since.insert(name.clone(), since);
                } else {
                    self.failures.insert(name.clone(), MoveFailure::Offline);
                }
            }
        }
    }

    pub(super) async fn submit(&mut self, cluster: &Cluster, batch: Assignments) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        let request = batch.iter().map(|(name, to)| (name.clone(), Some(to.clone()))).collect();
        let (admin, may_resize) = (self.admin, self.goal.fixed().is_some());
        let rejected = admin.repeating(async || admin.reassign(&request, may_resize).await).await?;
        for (name, to) in batch {
            self.submitted.insert(name.clone(), to.clone());
            let partition = &cluster.partitions[&name];
            let change = Change { from: partition.replicas.clone(), to, bytes: partition.bytes };
            self.in_flight.insert(name, InFlight { change, diverged_at: None });
        }
        for (name, error) in rejected {
            self.in_flight.remove(&name);
            if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                self.failures.insert(name, MoveFailure::Rejected(error));
            }
        }
        Ok(())
    }

    /// Retires completed reassignments. Returns whether someone may have cancelled one, in which case no batch starts.
    fn reconcile(&mut self, snapshot: &mut Snapshot) -> Result<bool, Error> {
        let (mut cancelled, mut may_be_cancelled) = (0, false);
        self.in_flight.retain(|name, InFlight { change, diverged_at }| {
            let Some(partition) = snapshot.cluster.partitions.get_mut(name) else { return false };
            if snapshot.moving.contains(name) {
                return true;
            }
            if partition.replicas == change.to {
                self.moved.record(change.copies().count() as u64, change.bytes);
                return false;
            }
            let is_reverted = partition.is_back(&change.from, &change.to);
            if diverged_at.get_or_insert_with(Instant::now).elapsed() < PROPAGATION_DELAY {
                may_be_cancelled |= is_reverted;
                partition.stays = true;
                partition.replicas.clone_from(&change.to);
                return true;
            }
            cancelled += usize::from(is_reverted);
            false
        });
        if cancelled > 0 { Err(ReassignmentGuard::CancelledElsewhere(cancelled).into()) } else { Ok(may_be_cancelled) }
    }

    /// Starts one batch of the elections that the goal calls for. Returns how many are left.
    async fn elect_preferred_leaders(&mut self, cluster: &Cluster) -> Result<usize, Error> {
        let goal = self.goal;
        let needed = cluster.partitions.iter().filter(|(name, partition)| {
            let is_in_scope = |leader| match goal {
                Goal::Balance => true,
                Goal::Drain(ids) => ids.contains(&leader),
                Goal::Fixed(moves) => {
                    moves.changes.get(*name).is_some_and(|one| one.to == partition.replicas && one.to[0] != one.from[0])
                }
            };
            let (preferred, leader) = (partition.replicas.first(), partition.leader);
            preferred != leader.as_ref()
                && leader.is_some_and(is_in_scope)
                && preferred.is_some_and(|id| partition.in_sync.contains(id))
        });
        let needed = needed.map(|(name, _)| name).collect::<SortedSet<_>>();
        self.pending_elections.retain(|name| needed.contains(name));
        let waiting = needed.into_iter().filter(|name| !self.pending_elections.contains(*name)).collect::<Vec<_>>();
        let (now, later) = waiting.split_at(waiting.len().min(batch::LEADERS_MAX));
        if !now.is_empty() {
            self.admin.elect_leaders(ElectionType::Preferred, now).await?;
            self.pending_elections.extend(now.iter().map(|name| (*name).clone()));
        }
        Ok(later.len())
    }

    /// Cancels reassignments that cannot complete.
    async fn abandon_stuck(&mut self, cluster: &Cluster, corrupt: &Leaders) -> Result<(), Error> {
        let full = batch::without_room(cluster).into_iter().map(|name| (name.clone(), MoveFailure::DiskFull));
        let (mut stuck, now) = (full.collect::<SortedMap<_, _>>(), Instant::now());
        self.tracker.observe(cluster, now);
        for (name, destination) in self.tracker.stalled(STALL_TIMEOUT, now).cloned() {
            let is_down = cluster.brokers.get(&destination).is_none_or(|broker| broker.role == Role::Down);
            let failure = match corrupt.get(&name) {
                _ if is_down => MoveFailure::DestinationDown(destination),
                Some(&leader) => MoveFailure::CorruptLeader { destination, leader },
                None => MoveFailure::Stalled(destination),
            };
            stuck.insert(name, failure);
        }
        stuck.retain(|name, _| self.is_in_scope(name));
        let (_, rejected) = cancel_reassignments(self.admin, stuck.keys()).await?;
        if let Some((name, error)) = rejected.into_iter().next() {
            return Err(Error::from(error).prefixed(format!("{name} is still being reassigned")));
        }
        for (name, failure) in stuck {
            self.in_flight.remove(&name);
            self.failures.insert(name, failure);
        }
        Ok(())
    }
}

/// All moves as one batch.
pub(super) fn targets(moves: &Moves) -> Assignments {
    moves.changes.iter().map(|(name, change)| (name.clone(), change.to.clone())).collect()
}
