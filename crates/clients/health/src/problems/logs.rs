//! Replicas with corrupt or missing records. Brokers repair these themselves, so most remedies only unblock a repair.

use client::cluster::Partition;
use protocol::{
    sorted::SortedMap,
    status::{LogFault, LogFaultKind, RepairState},
    types::BrokerId,
};

use super::{Detail, Problem, Remedy, Severity, distinct};
use crate::{ClusterSnapshot, DiscardObstacle, holes::discard_obstacle};

/// Faulty logs that are in the same condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogProblem {
    pub condition: LogCondition,
    pub faults: Vec<(BrokerId, LogFault)>,
    /// Whether a broker has more faulty logs than it lists.
    pub has_more: bool,
    /// Whether a leader is affected, and no repair is in progress.
    pub blocks_consumers: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogCondition {
    /// No copy is left. Each topic is a problem of its own, because it needs its own command.
    Lost {
        topic: String,
        obstacle: Option<DiscardObstacle>,
    },
    Waiting {
        brokers: Vec<BrokerId>,
        remote_store: bool,
    },
    AwaitsMirror,
    NeedsSpace,
    /// The broker runs a release that does not repair its logs.
    Unsupported,
    /// The log itself may be intact.
    Inaccessible,
    Repairing,
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogRemedy {
    AwaitRepair,
    /// These brokers may have the records, but are down.
    StartSources(Vec<BrokerId>),
    /// These brokers may have the records, but do not provide them although they are running.
    CheckSources(Vec<BrokerId>),
    RestoreRemoteStorage,
    RestoreMirror,
    FreeSpace(Vec<BrokerId>),
    DiscardLost {
        topic: String,
        partitions: Vec<i32>,
    },
    /// The offsets may never have been lost.
    ConsiderOtherCauses,
    /// The brokers have rejected a discard, because it could expose aborted records.
    ResolveAmbiguousTransactions,
    ClearObstacle(DiscardObstacle),
    UpgradeBrokers(Vec<BrokerId>),
    FixFileAccess,
}

/// One problem for each condition, across all brokers.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let statuses = snapshot.statuses();
    let mut groups = SortedMap::<LogCondition, Vec<(BrokerId, &LogFault, &Partition)>>::new();
    // The problem of a lost directory covers its deleted logs.
    for (id, fault) in statuses.all_log_faults().filter(|(id, it)| !it.is_deleted() || !statuses.has_lost_dir(*id)) {
        if let Some((_, partition)) = snapshot.find_partition(&fault.topic, fault.partition) {
            groups.entry(condition(snapshot, fault, partition)).or_default().push((id, fault, partition));
        }
    }
    let problems = groups.into_iter().map(|(condition, logs)| {
        let brokers = distinct(logs.iter().map(|(id, ..)| *id));
        let has_more = brokers.iter().any(|id| statuses.logs(*id).is_some_and(|check| check.faults.omitted > 0));
        let is_stuck =
            !matches!(condition, LogCondition::Repairing | LogCondition::Inaccessible | LogCondition::Unknown);
        // An older release still serves a deleted segment from its open file.
        let blocks_consumers =
            is_stuck && logs.iter().any(|(id, fault, partition)| partition.leader == Some(*id) && !fault.is_deleted());
        let severity = if blocks_consumers { Severity::Stopped } else { Severity::AtRisk };
        let faults = logs.into_iter().map(|(id, fault, _)| (id, fault.clone())).collect();
        let problem = LogProblem { condition, faults, has_more, blocks_consumers };
        let remedies = remedies(snapshot, &problem, brokers);
        Problem::new(severity, Detail::Log(problem), remedies)
    });
    problems.collect()
}

fn condition(snapshot: &ClusterSnapshot, fault: &LogFault, partition: &Partition) -> LogCondition {
    match (fault.kind, fault.repair.as_ref().map(|repair| repair.state.clone())) {
        (LogFaultKind::Inaccessible, _) => LogCondition::Inaccessible,
        (LogFaultKind::Unknown, _) | (_, Some(RepairState::Unknown)) => LogCondition::Unknown,
        (_, None) => LogCondition::Unsupported,
        (_, Some(RepairState::Repairing)) => LogCondition::Repairing,
        (_, Some(RepairState::Waiting { brokers, remote_store })) => LogCondition::Waiting { brokers, remote_store },
        (_, Some(RepairState::AwaitsMirror)) => LogCondition::AwaitsMirror,
        (_, Some(RepairState::NeedsSpace)) => LogCondition::NeedsSpace,
        (_, Some(RepairState::Lost)) => {
            let obstacle = discard_obstacle(snapshot.statuses(), &fault.topic, partition);
            LogCondition::Lost { topic: fault.topic.clone(), obstacle }
        }
    }
}

fn remedies(snapshot: &ClusterSnapshot, problem: &LogProblem, affected: Vec<BrokerId>) -> Vec<Remedy> {
    let remedy = match &problem.condition {
        LogCondition::Unknown => return vec![Remedy::UpgradeTools],
        LogCondition::Waiting { brokers, remote_store } => {
            let (up, down) = brokers.iter().partition::<Vec<BrokerId>, _>(|id| snapshot.brokers.is_up(**id));
            let steps = [
                (!down.is_empty()).then_some(LogRemedy::StartSources(down)),
                (!up.is_empty()).then_some(LogRemedy::CheckSources(up)),
                remote_store.then_some(LogRemedy::RestoreRemoteStorage),
                (brokers.is_empty() && !remote_store).then_some(LogRemedy::AwaitRepair),
            ];
            return steps.into_iter().flatten().map(Remedy::Log).collect();
        }
        LogCondition::AwaitsMirror => LogRemedy::RestoreMirror,
        LogCondition::Lost { obstacle: Some(obstacle), .. } => LogRemedy::ClearObstacle(obstacle.clone()),
        LogCondition::Lost { topic, obstacle: None } => {
            let partitions = distinct(problem.faults.iter().map(|(_, fault)| fault.partition));
            let mut repairs = problem.faults.iter().filter_map(|(_, fault)| fault.repair.as_ref());
            let is_unexplained = problem.faults.iter().any(|(_, fault)| crate::holes::is_unexplained(fault));
            let was_rejected = repairs.any(|repair| repair.ambiguous_transactions.is_some());
            let steps = [
                Some(LogRemedy::DiscardLost { topic: topic.clone(), partitions }),
                is_unexplained.then_some(LogRemedy::ConsiderOtherCauses),
                was_rejected.then_some(LogRemedy::ResolveAmbiguousTransactions),
            ];
            return steps.into_iter().flatten().map(Remedy::Log).collect();
        }
        LogCondition::NeedsSpace => LogRemedy::FreeSpace(affected),
        LogCondition::Unsupported => LogRemedy::UpgradeBrokers(affected),
        LogCondition::Inaccessible => LogRemedy::FixFileAccess,
        LogCondition::Repairing => LogRemedy::AwaitRepair,
    };
    vec![Remedy::Log(remedy)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{CORRUPT, ids, snapshot};

    /// Broker 1 leads `t-0` and has a hole in this state.
    fn with_hole(down: &[i32], state: RepairState) -> ClusterSnapshot {
        let mut cluster = snapshot(down, &[("t", &[(1, &[1, 2, 3])])]);
        (1..=3).filter(|id| !down.contains(id)).for_each(|id| _ = cluster.status(id));
        cluster.add_hole(1, "t", 5..9, state);
        cluster
    }

    fn diagnosis(cluster: &ClusterSnapshot) -> (Severity, Vec<Remedy>) {
        let first = problems(cluster).remove(0);
        (first.severity, first.remedies)
    }

    #[test]
    fn only_a_stuck_repair_stops_consumers() {
        let repairing = with_hole(&[], RepairState::Repairing);
        assert_eq!(diagnosis(&repairing), (Severity::AtRisk, vec![Remedy::Log(LogRemedy::AwaitRepair)]));
        let waiting = with_hole(&[3], RepairState::Waiting { brokers: ids(&[2, 3]), remote_store: true });
        let steps =
            [LogRemedy::StartSources(ids(&[3])), LogRemedy::CheckSources(ids(&[2])), LogRemedy::RestoreRemoteStorage];
        assert_eq!(diagnosis(&waiting), (Severity::Stopped, steps.map(Remedy::Log).to_vec()));
    }

    #[test]
    fn offsets_that_all_replicas_have_lost_are_one_problem_with_one_command() {
        let mut cluster = with_hole(&[], RepairState::Lost);
        (2..=3).for_each(|id| cluster.add_hole(id, "t", 5..9, RepairState::Lost));
        let [problem] = &problems(&cluster)[..] else { panic!("{:?}", problems(&cluster)) };
        let text = problem.text();
        assert_eq!(text.why.to_string(), "t-0 lacks offsets 5-8 on brokers 1, 2 and 3");
        assert!(text.helps.to_string().contains("`milena topic discard-lost -p 0 t`"), "{}", text.helps);
    }

    #[test]
    fn an_unknown_cause_is_reported_as_unknown() {
        for is_unexplained in [None, Some(false), Some(true)] {
            let mut cluster = with_hole(&[], RepairState::Lost);
            let fault = &mut cluster.status(1).logs.as_mut().unwrap().faults.items[0];
            fault.repair.as_mut().unwrap().is_unexplained = is_unexplained;
            let text = problems(&cluster)[0].text();
            assert_eq!(text.helps.to_string().contains("aborts the transactions"), is_unexplained == Some(true));
            let mentions = [text.why, text.helps].map(|sentence| sentence.to_string().contains("unknown"));
            assert_eq!(mentions, [is_unexplained == Some(true); 2]);
        }
    }

    #[test]
    fn a_rejected_discard_is_mentioned() {
        let mut cluster = with_hole(&[], RepairState::Lost);
        let mentions_it =
            |cluster: &ClusterSnapshot| problems(cluster)[0].text().helps.to_string().contains("rejected");
        assert!(!mentions_it(&cluster));
        let fault = &mut cluster.status(1).logs.as_mut().unwrap().faults.items[0];
        fault.repair.as_mut().unwrap().ambiguous_transactions = Some(vec![3].into());
        assert!(mentions_it(&cluster));
    }

    #[test]
    fn discarding_is_not_offered_while_a_replica_may_have_the_records() {
        let obstacle = |change: fn(&mut ClusterSnapshot)| {
            let mut cluster = with_hole(&[], RepairState::Lost);
            change(&mut cluster);
            assert!(problems(&cluster).iter().all(|problem| !problem.text().helps.to_string().contains("discard-")));
            match &diagnosis(&cluster).1[..] {
                [Remedy::Log(LogRemedy::ClearObstacle(obstacle))] => obstacle.clone(),
                other => panic!("{other:?}"),
            }
        };
        use DiscardObstacle::{NoResponse, StillChecking, Unfinished, Unreadable, Unsupported};
        const ID: BrokerId = BrokerId(2);
        assert_eq!(obstacle(|it| _ = it.brokers.statuses.0.remove(&ID)), NoResponse(ID));
        assert_eq!(obstacle(|it| it.status(2).logs = None), Unsupported(ID));
        assert_eq!(obstacle(|it| it.status(2).logs.as_mut().unwrap().repairs = None), Unsupported(ID));
        assert_eq!(obstacle(|it| it.status(2).logs.as_mut().unwrap().is_complete = false), StillChecking(ID));
        assert_eq!(obstacle(|it| it.fail_log(2, "t", LogFaultKind::Inaccessible)), Unreadable(ID));
        let unfinished = obstacle(|it| it.add_hole(2, "t", 5..9, RepairState::Repairing));
        assert_eq!(unfinished, Unfinished(ID, RepairState::Repairing));
    }

    #[test]
    fn the_advice_covers_coordinators_and_followers_behind_lost_offsets() {
        let mut cluster = snapshot(&[], &[("__consumer_offsets", &[(1, &[1, 2])])]);
        cluster.status(3);
        (1..=2).for_each(|id| cluster.add_hole(id, "__consumer_offsets", 5..9, RepairState::Lost));
        let texts = super::super::problems(&cluster).iter().map(Problem::text).collect::<Vec<_>>();
        let [lost, behind] = &texts[..] else { panic!("{} problems", texts.len()) };
        assert!(lost.what.to_string().ends_with("unable to join or commit offsets"), "{}", lost.what);
        assert!(lost.helps.to_string().starts_with("Accept the loss"), "{}", lost.helps);
        assert!(behind.helps.to_string().ends_with("broker 3 cannot fetch past them"), "{}", behind.helps);
    }

    #[test]
    fn the_only_remedy_for_an_older_broker_is_an_upgrade() {
        let mut cluster = snapshot(&[], &[("t", &[(1, &[1, 2, 3])])]);
        cluster.fail_log(1, "t", CORRUPT);
        assert_eq!(diagnosis(&cluster), (Severity::Stopped, vec![Remedy::Log(LogRemedy::UpgradeBrokers(ids(&[1])))]));
    }
}
