//! Checks the logs and disks of a topic's replicas, so that a change does not delete the only intact one.

use client::{Admin, admin::AdminError, cluster::Topic};
use health::{Brokers, DiskTrouble, Unverified, holes, log_faults};
use metadata::balance::{Cluster, Plan as Moves, Role};
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{LogFault, RepairState},
    types::{BrokerId, Timestamp, TopicPartition},
};

use super::{ReplicasGuard, ReplicasWarning, Wanted, placement::before_move};

/// What is wrong with a replica that may still be in the ISR, in ascending severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Defect {
    FullDisk,
    Corrupt,
}

/// By partition and broker.
pub(super) type Defects = SortedMap<(i32, BrokerId), Defect>;

#[derive(Default)]
pub(super) struct Integrity {
    pub(super) defects: Defects,
    faulty_logs: SortedMap<(i32, BrokerId), LogFault>,
    /// The brokers that were queried. All others are down.
    live: Vec<BrokerId>,
    /// Why a broker may have more faulty logs than it reports.
    unverified: SortedMap<BrokerId, Unverified>,
}

impl Integrity {
    pub(super) async fn fetch(admin: &Admin, topic: &Topic, ids: &[BrokerId]) -> Result<Self, AdminError> {
        let mut integrity = Self { live: ids.to_vec(), ..Self::default() };
        if ids.is_empty() {
            return Ok(integrity);
        }
        for &id in ids {
            let (faulty, unverified) = log_faults::of_broker(admin, id).await;
            let of_topic = faulty.into_iter().filter(|fault| fault.topic == topic.name);
            integrity.faulty_logs.extend(of_topic.map(|fault| ((fault.partition, id), fault)));
            integrity.unverified.extend(unverified.map(|reason| (id, reason)));
        }
        let cluster = admin.repeating(async || admin.describe_cluster().await).await?;
        // The time is only used for the downtime of brokers.
        let mut brokers = Brokers::of(&cluster.nodes, Timestamp(0));
        brokers.look_at_disks(admin, ids, std::slice::from_ref(topic)).await;
        for partition in &topic.partitions {
            for id in &partition.replicas {
                if let Some(trouble) = brokers.trouble_of_replica(*id, &topic.name, partition.index) {
                    let defect = if trouble == DiskTrouble::Full { Defect::FullDisk } else { Defect::Corrupt };
                    integrity.defects.insert((partition.index, *id), defect);
                }
            }
        }
        for replica in integrity.faulty_logs.keys() {
            integrity.defects.insert(*replica, Defect::Corrupt);
        }
        Ok(integrity)
    }

    /// Whether a removed replica may have records that all remaining ones lack. A new replica prevents that: the
    /// reassignment completes only once it has copied the whole log.
    fn removes_last_source(&self, index: i32, from: &[BrokerId], to: &[BrokerId]) -> bool {
        let fault_of = |id: &BrokerId| self.faulty_logs.get(&(index, *id));
        let Some(kept) = to.iter().map(fault_of).collect::<Option<Vec<_>>>() else { return false };
        let mut needy = kept
            .iter()
            .filter(|fault| !holes::is_lost(fault) && !kept.iter().any(|other| holes::are_disjoint(other, fault)));
        needy.any(|fault| {
            // A repair would wait forever for a broker that is permanently gone, so its removal can be forced.
            let is_given_up = |id: &BrokerId| match holes::repair_state(fault) {
                Some(RepairState::Waiting { brokers, .. }) => brokers.contains(id) && !self.live.contains(id),
                _ => false,
            };
            let mut removed = from.iter().filter(|id| !to.contains(id) && !is_given_up(id));
            removed.any(|id| fault_of(id).is_none_or(|its| !holes::covers(its, fault)))
        })
    }

    /// Rejects the removal of a broker that is down, and may have records that no available replica could provide.
    pub(super) fn check_awaited_brokers(&self, moves: &Moves) -> Result<(), ReplicasGuard> {
        for (&(partition, _), fault) in &self.faulty_logs {
            if let Some(RepairState::Waiting { brokers, .. }) = holes::repair_state(fault)
                && let Some(change) = moves.changes.get(&log_faults::partition_of(fault))
                && let Some(&broker) = brokers.iter().find(|id| !change.to.contains(id) && !self.live.contains(id))
            {
                return Err(ReplicasGuard::AwaitedByRepair { broker, partition });
            }
        }
        Ok(())
    }

    /// Checks what is left of each partition that loses a replica.
    pub(super) fn check_remaining_replicas(&self, moves: &Moves) -> Result<Vec<ReplicasWarning>, ReplicasGuard> {
        let (mut faulty, mut full) = (SortedMap::<_, Vec<_>>::new(), SortedMap::<_, Vec<_>>::new());
        let mut unverified = SortedMap::<_, Vec<_>>::new();
        for (name, change) in moves.changes.iter().filter(|(_, one)| one.from.iter().any(|id| !one.to.contains(id))) {
            let index = name.partition;
            for id in change.to.iter().filter(|id| self.defects.get(&(index, **id)) == Some(&Defect::FullDisk)) {
                full.entry(*id).or_default().push(index);
            }
            let is_faulty = |id: &BrokerId| self.faulty_logs.contains_key(&(index, *id));
            let are_all_faulty = change.to.iter().all(is_faulty);
            if self.removes_last_source(index, &change.from, &change.to) {
                return Err(ReplicasGuard::OnlyCorruptReplicasRemain(name.clone()));
            }
            if let Some(id) = change.to.iter().find(|id| is_faulty(id)).filter(|_| !are_all_faulty) {
                faulty.entry(*id).or_default().push(index);
            }
            let doubt = |id: &BrokerId| match is_faulty(id) {
                true => Some(Unverified::FaultsReported),
                false => self.unverified.get(id).copied(),
            };
            if let Some(reason) = change.to.iter().map(doubt).collect::<Option<Vec<_>>>().and_then(|mut all| all.pop())
            {
                unverified.entry(reason).or_default().push(index);
            }
        }
        let faulty =
            faulty.into_iter().map(|(broker, partitions)| ReplicasWarning::KeepsCorrupt { broker, partitions });
        let full = full.into_iter().map(|(broker, partitions)| ReplicasWarning::KeepsFullDisk { broker, partitions });
        let unverified =
            unverified.into_iter().map(|(reason, partitions)| ReplicasWarning::Unverified { partitions, reason });
        Ok(faulty.chain(full).chain(unverified).collect())
    }
}

fn is_up(cluster: &Cluster, id: BrokerId) -> bool {
    cluster.brokers.get(&id).is_some_and(|broker| broker.role != Role::Down)
}

/// The live brokers of the partitions that may lose a replica.
pub(super) fn brokers_to_check(cluster: &Cluster, names: &[TopicPartition], wanted: Wanted<'_>) -> Vec<BrokerId> {
    let partitions = names.iter().filter_map(|name| cluster.partitions.get(name));
    let shrinking = partitions.filter(|one| match wanted {
        Wanted::Factor(factor) => one.stays || one.replicas.len() > factor,
        Wanted::Brokers { brokers, .. } => one.stays || one.replicas.iter().any(|id| !brokers.contains(id)),
    });
    let ids = shrinking.flat_map(|one| one.replicas.iter().copied().chain(before_move(one)));
    ids.filter(|id| is_up(cluster, *id)).collect::<SortedSet<_>>().into_iter().collect()
}

/// A log that its leader cannot open appears empty, and copying it would never complete.
pub(super) async fn check_logs_open(admin: &Admin, cluster: &Cluster, moves: &Moves) -> Result<(), ReplicasGuard> {
    for (name, _) in moves.changes.iter().filter(|(_, change)| change.bytes == 0) {
        let Some(leader) = cluster.partitions[name].leader.filter(|id| is_up(cluster, *id)) else { continue };
        if admin.closed_logs(leader, &[name.clone()].into_iter().collect()).await.is_ok_and(|all| !all.is_empty()) {
            return Err(ReplicasGuard::UnopenedLog { leader, partition: name.clone() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::status::{LogFaultKind, RepairStatus};

    use super::*;

    /// Whether removing broker 3 is rejected, if each of these brokers has a hole of four offsets.
    fn is_rejected(holes: &[(i32, i64)], state: &RepairState, is_live: bool) -> bool {
        let all = [1, 2, 3].map(BrokerId);
        let fault = |&(id, first): &(i32, i64)| {
            let (hole, kind) = (first..first + 4, LogFaultKind::Corrupt { first, end: first + 4, is_copied: false });
            let repair = Some(RepairStatus {
                state: state.clone(),
                holes: vec![hole].into(),
                ambiguous_transactions: None,
                is_unexplained: None,
            });
            ((0, BrokerId(id)), LogFault { topic: "t".to_owned(), partition: 0, kind, repair })
        };
        let live = all[..if is_live { 3 } else { 2 }].to_vec();
        let integrity = Integrity { faulty_logs: holes.iter().map(fault).collect(), live, ..Integrity::default() };
        integrity.removes_last_source(0, &all, &all[..2])
    }

    #[test]
    fn the_last_source_of_a_repair_is_removed_only_if_it_is_down_and_awaited() {
        let repairing = &RepairState::Repairing;
        assert!(!is_rejected(&[(1, 0)], repairing, true), "2 is intact");
        assert!(!is_rejected(&[(1, 0), (2, 4)], repairing, true), "1 and 2 repair each other");
        assert!(is_rejected(&[(1, 0), (2, 3)], repairing, true));
        assert!(is_rejected(&[(1, 0), (2, 0), (3, 8)], repairing, true), "3 lacks other offsets");
        assert!(!is_rejected(&[(1, 0), (2, 0), (3, 0)], repairing, true), "3 lacks them too");
        assert!(!is_rejected(&[(1, 0), (2, 0)], &RepairState::Lost, true));
        let waiting = &RepairState::Waiting { brokers: vec![BrokerId(3)], remote_store: false };
        assert_eq!([true, false].map(|is_live| is_rejected(&[(1, 0), (2, 0)], waiting, is_live)), [true, false]);
    }
}
