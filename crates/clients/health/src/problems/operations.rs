//! Work that makes no progress although the metadata looks healthy: stalled followers and recurring failures.

use protocol::{
    ErrorCode,
    sorted::SortedMap,
    status::{FailedOperation, RecurringFailure, StalledFollower},
    types::{BrokerId, TopicPartition},
};

use super::{Detail, Kind, Nodes, Problem, Remedy, Severity, distinct};
use crate::ClusterSnapshot;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationProblem {
    FollowerStalled {
        follower: BrokerId,
        leaders: Vec<BrokerId>,
        partitions: usize,
        /// Some or all of the topics of these partitions.
        topics: Vec<String>,
        stalled_ms: u64,
    },
    /// `oldest` is the one that has lasted longest. `other_resources` fail in the same way.
    RecurringFailure { nodes: Nodes, oldest: Box<RecurringFailure>, other_resources: usize },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationRemedy {
    CheckFollower {
        follower: BrokerId,
        leaders: Vec<BrokerId>,
    },
    /// Enough brokers are registered, but some are fenced or cordoned.
    RestoreBrokers {
        needed: usize,
    },
    AddBrokersOrLowerFactor {
        config: String,
        needed: usize,
        registered: usize,
    },
    ReadServerLog {
        nodes: Nodes,
        config: Option<String>,
    },
}

impl OperationProblem {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::FollowerStalled { .. } => Kind::FollowerStalled,
            Self::RecurringFailure { .. } => Kind::OperationFails,
        }
    }
}

/// One problem for each follower, unless it is down or has a disk problem, or it or its leader is impaired.
pub(super) fn stalled_followers(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    let mut by_follower = SortedMap::<BrokerId, Vec<(BrokerId, &StalledFollower)>>::new();
    for (leader, stall) in snapshot.statuses().each(|status| status.stalled_followers.as_ref()) {
        let (brokers, id, listed) = (&snapshot.brokers, stall.follower, &stall.partitions.items);
        let is_on_bad_disk =
            |name: &TopicPartition| brokers.trouble_of_replica(id, &name.topic, name.partition).is_some();
        let is_explained = snapshot.is_impaired(id)
            || snapshot.is_impaired(leader) && listed.iter().all(|name| snapshot.is_replica_impaired(leader, name));
        if !is_explained && brokers.is_available(id) && (listed.is_empty() || !listed.iter().all(is_on_bad_disk)) {
            by_follower.entry(id).or_default().push((leader, stall));
        }
    }
    by_follower.into_iter().map(|(follower, reports)| {
        let (leaders, stalls): (Vec<BrokerId>, Vec<&StalledFollower>) = reports.into_iter().unzip();
        let partitions = stalls.iter().map(|stall| stall.partitions.total()).fold(0, usize::saturating_add);
        let topics = stalls.iter().flat_map(|stall| &stall.partitions.items).map(|name| name.topic.clone());
        let topics = distinct(topics.filter(|topic| snapshot.find_topic(topic).is_some()));
        let stalled_ms = stalls.iter().map(|stall| stall.last_fetch_age_ms).max().unwrap_or(0);
        let remedy = Remedy::Operation(OperationRemedy::CheckFollower { follower, leaders: leaders.clone() });
        let detail = OperationProblem::FollowerStalled { follower, leaders, partitions, topics, stalled_ms };
        Problem::new(Severity::Stopped, Detail::Operation(detail), [remedy]).since(Some(snapshot.ago(stalled_ms)))
    })
}

/// One problem for each operation and error, across all nodes. Each internal topic has its own config, and so its own
/// problem.
pub(super) fn recurring_failures(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let mut groups = SortedMap::<_, Vec<(BrokerId, &RecurringFailure)>>::new();
    for (id, failure) in snapshot.statuses().each(|status| status.recurring_failures.as_ref()) {
        if !is_explained(snapshot, id, failure) {
            let topic = (failure.operation == FailedOperation::CreateInternalTopic).then_some(&failure.resource);
            groups.entry((failure.operation, topic, failure.error.0)).or_default().push((id, failure));
        }
    }
    groups.values().filter_map(|failures| recurring_failure(snapshot, failures)).collect()
}

/// Whether a failure is over, concerns a topic that ACLs hide, or is only a symptom of another reported problem.
fn is_explained(snapshot: &ClusterSnapshot, id: BrokerId, failure: &RecurringFailure) -> bool {
    use FailedOperation as Op;
    let has_log_fault = |name: &TopicPartition| {
        snapshot.statuses().ids().any(|id| snapshot.statuses().has_log_fault(id, &name.topic, name.partition))
    };
    let is_hidden = |name: &TopicPartition| snapshot.find_topic(&name.topic).is_none();
    match failure.operation {
        Op::CreateInternalTopic => snapshot.find_topic(&failure.resource).is_some() || !snapshot.has_controller(),
        Op::AllocateProducerIds | Op::AlterPartition | Op::AssignReplicasToDirs => !snapshot.has_controller(),
        Op::ReplicatePartition if failure.partition.as_ref().is_some_and(|it| is_hidden(it) || has_log_fault(it)) => {
            true
        }
        _ => failure.error == ErrorCode::KAFKA_STORAGE_ERROR && snapshot.brokers.may_lack_room(id),
    }
}

fn recurring_failure(snapshot: &ClusterSnapshot, failures: &[(BrokerId, &RecurringFailure)]) -> Option<Problem> {
    use FailedOperation as Op;
    let &(_, oldest) = failures.iter().max_by_key(|(_, failure)| failure.duration_ms)?;
    let nodes = Nodes::of(snapshot, failures.iter().map(|(id, _)| *id));
    let registered = snapshot.cluster.nodes.len();
    let remedy = match (oldest.config.clone(), oldest.replication_factor.and_then(|it| usize::try_from(it).ok())) {
        // A lower factor would stay for good, so it is no remedy for a temporary outage.
        (_, Some(needed)) if needed <= registered => OperationRemedy::RestoreBrokers { needed },
        (Some(config), Some(needed)) => OperationRemedy::AddBrokersOrLowerFactor { config, needed, registered },
        (config, _) => OperationRemedy::ReadServerLog { nodes: nodes.clone(), config },
    };
    let severity = match oldest.operation {
        Op::CreateInternalTopic | Op::LoadCoordinator | Op::AllocateProducerIds => Severity::Stopped,
        _ => Severity::AtRisk,
    };
    let other_resources = distinct(failures.iter().map(|(_, failure)| &failure.resource)).len() - 1;
    let detail = OperationProblem::RecurringFailure { nodes, oldest: Box::new(oldest.clone()), other_resources };
    let problem = Problem::new(severity, Detail::Operation(detail), [Remedy::Operation(remedy)]);
    Some(problem.since(Some(snapshot.ago(oldest.duration_ms))))
}
