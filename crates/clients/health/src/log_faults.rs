//! What brokers report about corrupt or missing log files, for commands that do not need a whole snapshot.

pub use super::render::logs::SEE_DESCRIBE;

use client::{Admin, cluster::Partition};
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{LogCheck, LogFault, RemoteStorageFailure, RepairState, Sections, UnreadableRecords},
    types::{BrokerId, TopicPartition},
};
use tools_common::Error;

use super::{Brokers, ClusterSnapshot, DiscardObstacle, holes, join_all, node_status::NodeStatuses, response_timeout};

/// The reports of some brokers. Nothing is known about one that does not respond, denies access, or runs Apache Kafka.
#[derive(Debug, Default)]
pub struct Faults {
    statuses: NodeStatuses,
    /// The brokers whose remote storage fails.
    pub stores: SortedMap<BrokerId, RemoteStorageFailure>,
}

impl Faults {
    /// Queries these brokers concurrently.
    pub async fn of(admin: &Admin, ids: &SortedSet<BrokerId>) -> Self {
        let statuses = NodeStatuses::of(admin, ids.iter().copied().collect()).await;
        let stores = statuses.remote_failures().map(|(id, failure)| (id, failure.clone())).collect();
        Self { statuses, stores }
    }

    /// The log faults of these brokers. Unlike [`Self::of`], this fails if the user may not see them.
    pub async fn authorized(admin: &Admin, ids: &SortedSet<BrokerId>) -> Result<Self, Error> {
        let request = async |id: &BrokerId| {
            tokio::time::timeout(response_timeout(admin), admin.node_status(*id, Sections::CHECKS | Sections::STORAGE))
                .await
                .ok()
        };
        let mut reports = Vec::new();
        for result in join_all(ids.iter().map(request)).await.into_iter().flatten() {
            match result.map_err(Error::from) {
                Ok(report) => reports.push(report),
                Err(error) if error.is_denied() => return Err(error),
                Err(_) => {}
            }
        }
        // What another broker relays may be outdated.
        reports.iter_mut().for_each(|report| report.relayed.clear());
        Ok(Self { statuses: NodeStatuses::merge(reports), stores: SortedMap::new() })
    }

    pub fn logs(&self, id: BrokerId) -> Option<&LogCheck> {
        self.statuses.logs(id)
    }

    pub fn all(&self) -> impl Iterator<Item = (BrokerId, &LogFault)> {
        self.statuses.all_log_faults()
    }

    pub fn get(&self, id: BrokerId, topic: &str, partition: i32) -> Option<&LogFault> {
        self.statuses.log_fault(id, topic, partition)
    }

    /// The first records of a partition that a broker cannot read from remote storage.
    pub fn unreadable(&self, id: BrokerId, name: &TopicPartition) -> Option<&UnreadableRecords> {
        self.statuses.remote_failure(id)?.unreadable.iter().find(|records| records.partition == *name)
    }

    pub fn discard_obstacle(&self, topic: &str, partition: &Partition) -> Option<DiscardObstacle> {
        holes::discard_obstacle(&self.statuses, topic, partition)
    }

    /// What the brokers of a snapshot have reported about their logs.
    pub fn of_logs(brokers: &Brokers) -> Self {
        Self { statuses: brokers.statuses.clone(), stores: SortedMap::new() }
    }

    /// Whether a broker reports corrupt, missing or inaccessible files of a partition.
    #[must_use]
    pub fn is_flawed(&self, id: BrokerId, name: &TopicPartition) -> bool {
        self.statuses.has_log_fault(id, &name.topic, name.partition)
    }

    /// The replicas with such files; `None` if none is known, but an in-sync replica may have some.
    pub fn flawed_replicas(&self, name: &TopicPartition, partition: &Partition) -> Option<Vec<BrokerId>> {
        let faulty = partition.replicas.iter().copied().filter(|id| self.is_flawed(*id, name)).collect::<Vec<_>>();
        let isr = &partition.isr;
        let is_known = !isr.is_empty() && isr.iter().all(|id| self.statuses.lists_all_log_faults(*id));
        (is_known || !faulty.is_empty()).then_some(faulty)
    }
}

impl ClusterSnapshot {
    /// Whether a broker has found no intact copy of some records in a topic.
    #[must_use]
    pub fn has_lost_offsets(&self, topic: &str) -> bool {
        let mut remote = self.statuses().remote_failures().flat_map(|(_, failure)| &failure.unreadable);
        self.statuses().all_log_faults().any(|(_, fault)| fault.topic == topic && holes::is_lost(fault))
            || remote.any(|records| records.partition.topic == topic && records.discardable_from.is_some())
    }

    /// Whether a leader has a hole that it cannot repair now, and that its followers therefore cannot pass.
    pub(crate) fn is_repair_stuck(&self, leader: BrokerId, name: &TopicPartition) -> bool {
        let state = self.statuses().log_fault(leader, &name.topic, name.partition).and_then(holes::repair_state);
        matches!(
            state,
            Some(RepairState::Lost | RepairState::Waiting { .. } | RepairState::AwaitsMirror | RepairState::NeedsSpace)
        )
    }

    /// Whether a replica of a partition reports corrupt, missing or inaccessible files.
    #[must_use]
    pub fn has_log_fault(&self, topic: &str, partition: &Partition) -> bool {
        partition.replicas.iter().any(|id| self.statuses().has_log_fault(*id, topic, partition.index))
    }
}

/// Why a log is not known to be intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unverified {
    /// Its broker reports it as faulty, or has more faults than it lists.
    FaultsReported,
    NoResponse(BrokerId),
    Unsupported(BrokerId),
    StillChecking(BrokerId),
}

/// Why consumers may miss records once a broker becomes the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewLeaderWarning {
    FaultyLogs { broker: BrokerId, first: TopicPartition, others: usize },
    Unverified { broker: BrokerId, reason: Unverified },
}

pub fn partition_of(fault: &LogFault) -> TopicPartition {
    TopicPartition::new(fault.topic.as_str(), fault.partition)
}

/// The logs that a broker reports as faulty, and why there may be more.
pub async fn of_broker(admin: &Admin, id: BrokerId) -> (Vec<LogFault>, Option<Unverified>) {
    let statuses = NodeStatuses::of(admin, vec![id]).await;
    let unverified = match statuses.logs(id) {
        None if statuses.get(id).is_none() => Some(Unverified::NoResponse(id)),
        None => Some(Unverified::Unsupported(id)),
        Some(_) if statuses.omits_log_faults(id) => Some(Unverified::FaultsReported),
        Some(check) => (!check.is_complete).then_some(Unverified::StillChecking(id)),
    };
    (statuses.log_faults(id).to_vec(), unverified)
}

/// The partitions for which these brokers report corrupt or missing files, locally or in remote storage, and the
/// brokers whose lists are known to be complete.
pub async fn reported(
    admin: &Admin,
    ids: impl Iterator<Item = BrokerId>,
) -> (SortedSet<TopicPartition>, SortedSet<BrokerId>) {
    let statuses = NodeStatuses::of(admin, ids.collect()).await;
    let local = statuses.all_log_faults().map(|(_, fault)| partition_of(fault));
    let remote = statuses.remote_failures().flat_map(|(_, failure)| &failure.unreadable);
    let is_complete = |id: &BrokerId| statuses.lists_all_log_faults(*id) && statuses.remote_failure(*id).is_none();
    let names = local.chain(remote.map(|records| records.partition.clone()));
    (names.collect(), statuses.ids().filter(is_complete).collect())
}

/// Whether a broker is known to run Milena. Apache Kafka does not report log checks.
pub async fn is_milena(admin: &Admin, id: BrokerId) -> bool {
    NodeStatuses::of(admin, vec![id]).await.logs(id).is_some()
}

/// Warns about new leaders whose logs are faulty, or not known to be intact.
pub async fn of_new_leaders(admin: &Admin, leaders: &[(&TopicPartition, BrokerId)]) -> Vec<NewLeaderWarning> {
    let mut warnings = Vec::new();
    for id in leaders.iter().map(|(_, id)| *id).collect::<SortedSet<_>>() {
        let (faults, unverified) = of_broker(admin, id).await;
        let mut faulty = faults.iter().map(partition_of).collect::<Vec<_>>();
        faulty.retain(|name| leaders.contains(&(name, id)));
        faulty.dedup();
        warnings.extend(match faulty.split_first() {
            Some((first, others)) => {
                Some(NewLeaderWarning::FaultyLogs { broker: id, first: first.clone(), others: others.len() })
            }
            None => unverified.map(|reason| NewLeaderWarning::Unverified { broker: id, reason }),
        });
    }
    warnings
}
