//! Partitions that are offline or under-replicated, and brokers that are down.

use std::ops::Range;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Timestamp, TopicPartition},
};

use super::{
    Detail, Kind, Partitions, Problem, Remedy, Severity, disk_space,
    disks::{self, OfflineDir},
    distinct,
    impairments::ImpairmentRemedy,
    root_cause::{NodeRemedy, RootCauses, StartReason, Unavailable},
};
use crate::{
    BrokerState, ClusterSnapshot, Downtime, Lag, MissingReason,
    partitions::{State, UnhealthyPartition, Why},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicationProblem {
    /// Partitions that lack replicas on the same brokers, mainly because of `cause`.
    Outage {
        cause: Why,
        effects: Effects,
        replicas: Vec<MissingReplicas>,
        offline_dirs: Vec<OfflineDir>,
        /// Committed offsets that no available replica has.
        lost: Vec<(TopicPartition, Range<i64>)>,
    },
    /// A broker that is down or unreachable, although no partition shows it.
    BrokerUnavailable {
        id: BrokerId,
        state: BrokerState,
        downtime: Option<Downtime>,
        error: Option<MissingReason>,
        /// In how many partitions it is still in the ISR; `None` if it is known to have no replicas.
        in_sync: Option<usize>,
    },
}

/// The replicas that one broker is missing for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingReplicas {
    pub broker: BrokerId,
    pub why: Why,
    pub lag: Lag,
    pub downtime: Option<Downtime>,
}

/// What missing replicas mean for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effects {
    None,
    UnderReplicated {
        partitions: Partitions,
        at_min_isr: usize,
    },
    Unavailable {
        offline: Option<Partitions>,
        /// Whether all offline partitions have a leader that other clients may still reach.
        is_only_from_here: bool,
        /// The groups with lag in the offline partitions.
        blocked_groups: Vec<String>,
        under_min_isr: Option<Partitions>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicationRemedy {
    /// A disk is full or has failed, and the broker does not report which.
    InspectDisks(Vec<BrokerId>),
    /// The brokers retry opening their logs by themselves.
    UnblockLogs {
        brokers: Vec<BrokerId>,
        is_remote_storage_failing: bool,
    },
    RepairLogsAndRestart(Vec<BrokerId>),
    RestoreLogDir(Vec<BrokerId>),
    AwaitWithdrawal(Vec<BrokerId>),
    RestoreLostEnd,
    UnblockLeaderRepair(Vec<BrokerId>),
    FixConnectionToLeader(Vec<BrokerId>),
    RemoveThrottle {
        topic: String,
        has_more_topics: bool,
    },
    AwaitCatchUp {
        brokers: Vec<BrokerId>,
        is_remote_storage_failing: bool,
    },
    /// The leader cannot open its log, and no other replica is elected while it runs.
    StopFailedLeader {
        leader: BrokerId,
        partition: TopicPartition,
        has_more_partitions: bool,
    },
    LowerMinIsr {
        topic: String,
        to: usize,
        from: Option<usize>,
    },
    ElectUnclean {
        topics: Vec<String>,
    },
}

impl ReplicationProblem {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Outage { effects: Effects::Unavailable { offline: Some(_), .. }, .. } => Kind::PartitionsOffline,
            Self::Outage { effects: Effects::Unavailable { .. }, .. } => Kind::ProducersRefused,
            Self::Outage { cause: Why::Down | Why::Unreachable, .. } | Self::BrokerUnavailable { .. } => {
                Kind::BrokerDown
            }
            Self::Outage { .. } => Kind::ReplicasMissing,
        }
    }
}

impl Effects {
    pub(super) fn of(snapshot: &ClusterSnapshot, unhealthy: &[&UnhealthyPartition]) -> Self {
        let in_state = |state: State| unhealthy.iter().filter(move |one| one.health.state == state);
        let [offline, under_min_isr] = [State::Offline, State::UnderMinIsr]
            .map(|state| Partitions::of(in_state(state).map(|one| &one.partition.topic)));
        if offline.is_some() || under_min_isr.is_some() {
            let is_only_from_here =
                in_state(State::Offline).all(|one| one.leader.is_some_and(|id| !snapshot.brokers.is_reachable(id)));
            let names = in_state(State::Offline).map(|one| &one.partition).collect::<SortedSet<_>>();
            let blocked =
                snapshot.groups.slow.iter().filter(|group| group.partitions.iter().any(|p| names.contains(p)));
            let blocked_groups = blocked.map(|group| group.id.clone()).collect();
            return Self::Unavailable { offline, is_only_from_here, blocked_groups, under_min_isr };
        }
        // A partition that depends on a full disk is failing already, not only after another broker fails.
        let at_min_isr = in_state(State::AtMinIsr).filter(|one| !disk_space::needs_full_disk(snapshot, &one.partition));
        match Partitions::of(unhealthy.iter().map(|one| &one.partition.topic)) {
            Some(partitions) => Self::UnderReplicated { partitions, at_min_isr: at_min_isr.count() },
            None => Self::None,
        }
    }

    pub(super) fn severity(&self) -> Severity {
        if matches!(self, Self::Unavailable { .. }) { Severity::Stopped } else { Severity::AtRisk }
    }
}

/// The partitions that lack replicas on the same brokers for the same reason.
pub(super) struct Outage<'a> {
    pub(super) why: Why,
    pub(super) brokers: SortedSet<BrokerId>,
    pub(super) unhealthy: Vec<&'a UnhealthyPartition>,
}

impl Outage<'_> {
    fn offline(&self) -> impl Iterator<Item = &UnhealthyPartition> {
        self.unhealthy.iter().copied().filter(|one| one.health.state == State::Offline)
    }
}

/// Groups partitions by their most severe reason: while a broker is down, it hardly matters that another one lags.
pub(super) fn outages(unhealthy: &[UnhealthyPartition]) -> Vec<Outage<'_>> {
    let mut roots = SortedMap::<(Why, SortedSet<BrokerId>), Vec<&UnhealthyPartition>>::new();
    for one in unhealthy.iter().filter(|one| one.health.state != State::Moving) {
        let Some(&worst) = one.health.missing.values().min().filter(|why| **why != Why::CaughtUp) else { continue };
        let brokers = one.health.missing.iter().filter(|(_, why)| **why == worst).map(|(id, _)| *id);
        // If the leader is missing, replicas that left the ISR before it cannot help.
        let leader = one.leader.filter(|_| one.health.state == State::Offline);
        let leader = leader.and_then(|id| Some((*one.health.missing.get(&id)?, [id].into())));
        roots.entry(leader.unwrap_or_else(|| (worst, brokers.collect()))).or_default().push(one);
    }
    let mut outages = Vec::<Outage<'_>>::new();
    for ((why, brokers), unhealthy) in roots {
        let mut outage = Outage { why, brokers: brokers.clone(), unhealthy };
        // A broker belongs to only one outage for each reason.
        for other in outages.extract_if(.., |other| other.why == why && !other.brokers.is_disjoint(&brokers)) {
            outage.brokers.extend(other.brokers);
            outage.unhealthy.extend(other.unhealthy);
        }
        outages.push(outage);
    }
    outages
}

pub(super) fn problem(snapshot: &ClusterSnapshot, causes: &RootCauses<'_>, outage: &Outage<'_>) -> Problem {
    let mut lags = SortedMap::<(Why, BrokerId), Lag>::new();
    for health in outage.unhealthy.iter().map(|one| &one.health) {
        for (id, why) in health.missing.iter().filter(|(_, why)| **why != Why::CaughtUp) {
            let lag = lags.entry((*why, *id)).or_default();
            health.lags.get(id).into_iter().for_each(|one| lag.add(one));
        }
    }
    let replicas = lags.into_iter().map(|((why, broker), lag)| {
        let downtime = snapshot.brokers.downtime(broker).filter(|_| why == Why::Down);
        MissingReplicas { broker, why, lag, downtime }
    });
    let replicas = replicas.collect::<Vec<_>>();
    let since = replicas.iter().filter_map(|one| down_since(snapshot, one.downtime)).min();
    let dirs = outage.brokers.iter().flat_map(|id| snapshot.brokers.dirs(*id));
    let offline_dirs = dirs.filter_map(OfflineDir::of).collect();

    let (unavailable, mut remedies) = restore_replicas(snapshot, causes, outage);
    let last_resorts = [stop_failed_leader, lower_min_isr, elect_unclean].map(|rule| rule(snapshot, outage));
    remedies.extend(last_resorts.into_iter().flatten().map(Remedy::Replication));
    let effects = Effects::of(snapshot, &outage.unhealthy);
    let severity = effects.severity();
    let lost =
        outage.offline().filter_map(|one| Some((one.partition.clone(), one.health.lost_offsets.clone()?))).collect();
    let detail = ReplicationProblem::Outage { cause: outage.why, effects, replicas, offline_dirs, lost };
    causes.problem(severity, Detail::Replication(detail), &unavailable, remedies).since(since)
}

fn down_since(snapshot: &ClusterSnapshot, downtime: Option<Downtime>) -> Option<Timestamp> {
    Some(snapshot.ago(downtime?.ms))
}

/// The remedies that lose no records, and the brokers that they bring back.
fn restore_replicas(
    snapshot: &ClusterSnapshot,
    causes: &RootCauses<'_>,
    outage: &Outage<'_>,
) -> (Unavailable, Vec<Remedy>) {
    let awaited = distinct(outage.offline().flat_map(|one| &one.health.awaited).copied());
    let (stalled, awaited): (Vec<_>, Vec<_>) = awaited.into_iter().partition(|id| snapshot.has_stalled_dir(*id));
    let fix_disks = |ids: Vec<BrokerId>| ids.into_iter().map(ImpairmentRemedy::FixDisk).map(Remedy::Impairment);
    if awaited.is_empty() && !stalled.is_empty() {
        return (Unavailable::Nobody, fix_disks(stalled).collect());
    }
    if !awaited.is_empty() {
        let is_only_replica = outage.offline().all(|one| one.health.replicas == 1);
        let reason = if is_only_replica { StartReason::OnlyReplica } else { StartReason::EligibleLeader };
        return (Unavailable::Brokers(awaited.clone()), causes.start(&awaited, reason));
    }
    let brokers = outage.brokers.iter().copied().collect::<Vec<_>>();
    let is_remote_storage_failing = brokers.iter().any(|id| snapshot.statuses().remote_failure(*id).is_some());
    let is_blocked =
        |one: &&UnhealthyPartition| one.leader.is_some_and(|id| snapshot.is_repair_stuck(id, &one.partition));
    let remedy = match outage.why {
        Why::Down => return (Unavailable::Brokers(brokers.clone()), causes.start(&brokers, StartReason::Down)),
        Why::Unreachable => return (Unavailable::Brokers(brokers.clone()), causes.reconnect(&brokers)),
        Why::DiskStalled => return (Unavailable::Nobody, fix_disks(brokers).collect()),
        Why::DiskFailed => return (Unavailable::Nobody, disks::recover(snapshot, brokers)),
        Why::DiskFull | Why::DiskUnusable => ReplicationRemedy::InspectDisks(brokers),
        Why::LogOffline if outage.unhealthy.iter().all(|one| reopens_by_itself(snapshot, one)) => {
            ReplicationRemedy::UnblockLogs { brokers, is_remote_storage_failing }
        }
        Why::LogOffline => ReplicationRemedy::RepairLogsAndRestart(brokers),
        Why::LogMissing => ReplicationRemedy::RestoreLogDir(brokers),
        Why::Withdrawing => ReplicationRemedy::AwaitWithdrawal(brokers),
        Why::LostEnd => ReplicationRemedy::RestoreLostEnd,
        Why::CutOff => ReplicationRemedy::FixConnectionToLeader(brokers),
        Why::Throttled | Why::Behind if outage.unhealthy.iter().any(is_blocked) => {
            ReplicationRemedy::UnblockLeaderRepair(brokers)
        }
        Why::Throttled => {
            let topic = outage.unhealthy[0].partition.topic.clone();
            let has_more_topics = outage.unhealthy.iter().any(|one| one.partition.topic != topic);
            ReplicationRemedy::RemoveThrottle { topic, has_more_topics }
        }
        Why::Behind | Why::Stuck | Why::CaughtUp => {
            ReplicationRemedy::AwaitCatchUp { brokers, is_remote_storage_failing }
        }
    };
    (Unavailable::Nobody, vec![Remedy::Replication(remedy)])
}

/// Whether all offline logs of a partition only wait for a resource, and have not failed.
fn reopens_by_itself(snapshot: &ClusterSnapshot, one: &UnhealthyPartition) -> bool {
    let mut closed = one.health.missing.iter().filter(|(_, why)| **why == Why::LogOffline);
    closed.all(|(id, _)| snapshot.brokers.waiting_logs.contains_key(&(*id, one.partition.clone())))
}

fn stop_failed_leader(snapshot: &ClusterSnapshot, outage: &Outage<'_>) -> Option<ReplicationRemedy> {
    let without_isr =
        outage.offline().filter(|one| one.health.replicas > 1 && one.health.missing.len() >= one.health.replicas);
    let mut blocked = without_isr.filter_map(|UnhealthyPartition { partition: name, leader, .. }| {
        Some((leader.filter(|id| snapshot.brokers.has_failed_log(*id, &name.topic, name.partition))?, name))
    });
    let (leader, partition) = blocked.next().filter(|_| snapshot.has_controller())?;
    let has_more_partitions = blocked.any(|(other, _)| other == leader);
    Some(ReplicationRemedy::StopFailedLeader { leader, partition: partition.clone(), has_more_partitions })
}

/// Below `min.insync.replicas`, a replica stays eligible to lead, and so must not restart with an empty log. Changing
/// the config clears the eligible replicas of the whole topic, but an offline partition still needs them.
fn lower_min_isr(snapshot: &ClusterSnapshot, outage: &Outage<'_>) -> Option<ReplicationRemedy> {
    if outage.why != Why::LogOffline {
        return None;
    }
    let with_offline = snapshot.offline().into_iter().map(|name| &name.topic).collect::<SortedSet<_>>();
    // The config is no remedy for a partition that lacks only a rack.
    let lacks_replicas = |one: &UnhealthyPartition| {
        let in_sync = one.health.replicas.saturating_sub(one.health.missing.len());
        snapshot.topic_settings.get(&one.partition.topic).is_none_or(|settings| in_sync < settings.min_isr)
    };
    let below = outage.unhealthy.iter().filter(|one| {
        one.health.state == State::UnderMinIsr
            && lacks_replicas(one)
            && !reopens_by_itself(snapshot, one)
            && !with_offline.contains(&one.partition.topic)
    });
    let below = below.map(|one| (&one.partition.topic, one.health.replicas.saturating_sub(one.health.missing.len())));
    let (topic, in_sync) = below.min()?;
    let from = snapshot.topic_settings.get(topic).map(|settings| settings.min_isr);
    Some(ReplicationRemedy::LowerMinIsr { topic: topic.clone(), to: in_sync.max(1), from })
}

/// An election needs a controller and a working replica.
fn elect_unclean(snapshot: &ClusterSnapshot, outage: &Outage<'_>) -> Option<ReplicationRemedy> {
    let electable = outage.offline().filter(|one| one.leader.is_none() && one.health.has_unclean_candidate());
    let Partitions { topics, .. } = Partitions::of(electable.map(|one| &one.partition.topic))?;
    (snapshot.has_controller() && outage.why < Why::Throttled).then_some(ReplicationRemedy::ElectUnclean { topics })
}

/// Brokers that are down or unreachable, except those already `reported` in an outage.
pub(super) fn unavailable_brokers(
    snapshot: &ClusterSnapshot,
    causes: &RootCauses<'_>,
    reported: &SortedSet<BrokerId>,
) -> Vec<Problem> {
    let problem = |id: BrokerId| {
        let (state, downtime) = (snapshot.brokers.state(id), snapshot.brokers.downtime(id));
        let remedies = match state {
            BrokerState::Up => return None,
            BrokerState::Down if snapshot.holds_nothing(id) && snapshot.quorum.is_some() && !snapshot.is_voter(id) => {
                vec![Remedy::Node(NodeRemedy::StartOrRemove(id))]
            }
            BrokerState::Down => causes.start(&[id], StartReason::Down),
            BrokerState::Unreachable => causes.reconnect(&[id]),
        };
        let error = snapshot.missing.iter().find(|one| one.broker == Some(id)).map(|one| one.error.clone());
        let in_sync = snapshot.partitions().filter(|partition| partition.isr.contains(&id));
        let in_sync = (!snapshot.holds_nothing(id)).then(|| in_sync.count());
        let detail = Detail::Replication(ReplicationProblem::BrokerUnavailable { id, state, downtime, error, in_sync });
        let problem = causes.problem(Severity::AtRisk, detail, &Unavailable::Brokers(vec![id]), remedies);
        Some(problem.since(down_since(snapshot, downtime)))
    };
    let is_explained = |id: &BrokerId| reported.contains(id) || snapshot.is_impaired(*id);
    snapshot.broker_ids().filter(|id| !is_explained(id)).filter_map(problem).collect()
}
