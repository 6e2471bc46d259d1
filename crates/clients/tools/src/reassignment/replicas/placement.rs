//! Chooses and validates the new replicas of a topic's partitions.
//!
//! A new replica goes to the rack with the fewest replicas of its partition, and there to the broker with the fewest
//! replicas of the topic. Unavailable replicas are removed first, then corrupt ones, those on full disks, and those
//! that share a rack. The leader is kept if possible.

use std::cmp::Reverse;

use metadata::{
    balance::{Change, Cluster, Partition, Plan as Moves, Role},
    topic_name::has_state_of_brokers,
};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

use super::{ReplicasGuard, ReplicasWarning, Wanted, integrity::Defects};

/// The election that an explicit assignment needs. Fails if its first broker cannot become the leader.
pub(super) fn election(
    cluster: &Cluster,
    topic: &str,
    wanted: Wanted<'_>,
) -> Result<Option<(TopicPartition, BrokerId)>, ReplicasGuard> {
    let Wanted::Brokers { partition: index, brokers: &[first, ..], .. } = wanted else { return Ok(None) };
    let name = TopicPartition::new(topic, index);
    let Some(partition) = cluster.partitions.get(&name).filter(|one| one.leader != Some(first)) else {
        return Ok(None);
    };
    let gets_copy = !partition.replicas.contains(&first) || partition.arriving.iter().any(|(id, _)| *id == first);
    if !gets_copy && !partition.in_sync.contains(&first) {
        return Err(ReplicasGuard::LeaderOutOfSync { broker: first, partition: index });
    }
    Ok(Some((name, first)))
}

/// Whether an active reassignment can be a step towards `to`. A partition gains one replica at a time.
fn is_on_its_way(partition: &Partition, to: &[BrokerId]) -> bool {
    match &partition.arriving[..] {
        _ if partition.replicas == to => true,
        // A reassignment without copies completes at once, unless it waits for a lagging replica.
        [] => partition.replicas.iter().all(|id| partition.in_sync.contains(id)),
        arriving => arriving.iter().all(|(id, _)| to.contains(id)),
    }
}

/// The replicas without those that are being added, leader first.
pub(super) fn before_move(partition: &Partition) -> Vec<BrokerId> {
    let old = partition.replicas.iter().filter(|id| partition.arriving.iter().all(|(new, _)| new != *id));
    let mut ids = Vec::new();
    for id in partition.leader.iter().chain(&partition.in_sync).chain(old) {
        if !ids.contains(id) {
            ids.push(*id);
        }
    }
    ids
}

/// The brokers' capacity and load, updated as partitions are placed.
struct Placer<'a> {
    cluster: &'a Cluster,
    defects: &'a Defects,
    /// The usable free bytes of each open broker.
    free_bytes: SortedMap<BrokerId, u64>,
    /// Each broker's replica count: for this topic, and for all topics.
    counts: SortedMap<BrokerId, (i64, i64)>,
}

pub(super) fn plan(
    cluster: &Cluster,
    names: &[TopicPartition],
    wanted: Wanted<'_>,
    min_isr: usize,
    defects: &Defects,
) -> Result<Moves, ReplicasGuard> {
    let mut partitions = Vec::new();
    for name in names {
        let partition = cluster.partitions.get(name).ok_or(ReplicasGuard::TopicChanged)?;
        partitions.push((name, partition));
    }
    let counts = cluster.loads().into_iter().map(|(id, load)| (id, (0, load.replicas as i64))).collect();
    let mut placer = Placer { cluster, defects, free_bytes: cluster.room(), counts };
    for id in partitions.iter().flat_map(|(_, partition)| &partition.replicas) {
        placer.counts.entry(*id).or_default().0 += 1;
    }
    // Place the largest first, since small partitions still fit afterwards.
    partitions.sort_by_key(|(_, partition)| Reverse(partition.bytes));
    let mut changes = SortedMap::new();
    for (name, partition) in partitions {
        let (index, from) = (name.partition, &partition.replicas);
        let to = match wanted {
            Wanted::Factor(factor) if factor == from.len() => from.clone(),
            Wanted::Factor(factor) => placer.choose(index, partition, factor)?,
            Wanted::Brokers { brokers, .. } => brokers.to_vec(),
        };
        if partition.stays && !is_on_its_way(partition, &to) {
            return Err(ReplicasGuard::BeingReassigned(index));
        }
        if to == *from && !partition.stays {
            continue;
        }
        if partition.leader.is_none() {
            return Err(ReplicasGuard::Offline(index));
        }
        if to.len() < from.len() && to.len() < min_isr {
            return Err(ReplicasGuard::BelowMinIsr { replicas: to.len(), min_isr });
        }
        let mut change = Change { from: from.clone(), to, bytes: partition.bytes };
        if change.to != *from {
            placer.take(index, partition, &change)?;
        }
        // An interrupted run may have started this reassignment. The plan waits for it and does the rest.
        if partition.stays {
            change.from = before_move(partition);
        }
        changes.insert(name.clone(), change);
    }
    Ok(Moves { changes })
}

impl Placer<'_> {
    fn role(&self, id: BrokerId) -> Option<Role> {
        self.cluster.brokers.get(&id).map(|broker| broker.role)
    }

    /// How many of the replicas share the broker's rack.
    fn in_rack_of(&self, id: BrokerId, replicas: &[BrokerId]) -> usize {
        let rack = |id: &BrokerId| self.cluster.brokers.get(id).and_then(|broker| broker.rack.as_ref());
        replicas.iter().filter(|other| rack(other) == rack(&id)).count()
    }

    fn choose(&self, index: i32, partition: &Partition, factor: usize) -> Result<Vec<BrokerId>, ReplicasGuard> {
        let mut to = partition.replicas.clone();
        // The controller rejects an assignment with a cordoned broker, even one that already has the replica.
        to.retain(|id| self.role(*id) != Some(Role::Cordoned));
        while to.len() > factor {
            let spare = |id: &BrokerId| {
                let is_working = self.role(*id) == Some(Role::Open) && partition.in_sync.contains(id);
                let leads = partition.leader == Some(*id) || partition.replicas[0] == *id;
                (
                    !is_working,
                    self.defects.get(&(index, *id)).copied(),
                    self.in_rack_of(*id, &to),
                    !leads,
                    self.counts.get(id).copied(),
                )
            };
            let spare = to.iter().copied().max_by_key(spare);
            to.retain(|id| Some(*id) != spare);
        }
        while to.len() < factor {
            let free = || self.free_bytes.iter().filter(|(id, _)| !to.contains(id));
            if free().count() < factor - to.len() {
                return Err(ReplicasGuard::TooFewBrokers { factor, available: self.free_bytes.len() });
            }
            let fitting = free().filter(|(_, free_bytes)| **free_bytes >= partition.bytes).map(|(id, _)| *id);
            let Some(best) = fitting.min_by_key(|id| (self.in_rack_of(*id, &to), self.counts.get(id).copied())) else {
                return Err(ReplicasGuard::NoSpace { partition: index, bytes: partition.bytes });
            };
            to.push(best);
        }
        Ok(to)
    }

    /// Validates a change and adds it to the load.
    fn take(
        &mut self,
        index: i32,
        partition: &Partition,
        Change { from, to, bytes }: &Change,
    ) -> Result<(), ReplicasGuard> {
        for (place, &id) in to.iter().enumerate() {
            let is_new = !from.contains(&id);
            let is_behind =
                !is_new && !partition.in_sync.contains(&id) && partition.arriving.iter().all(|(new, _)| *new != id);
            match self.role(id) {
                _ if to[..place].contains(&id) => return Err(ReplicasGuard::DuplicateBroker(id)),
                None => return Err(ReplicasGuard::UnknownBroker(id)),
                Some(Role::Cordoned | Role::Drained) => {
                    return Err(ReplicasGuard::BrokerCordoned(id));
                }
                // Lowering the replication factor completes only once all remaining replicas are in sync.
                Some(Role::Down) if is_new || to.len() < from.len() => {
                    return Err(ReplicasGuard::BrokerDown { broker: id, partition: index });
                }
                Some(Role::Open) if is_behind && to.len() < from.len() => {
                    return Err(ReplicasGuard::BrokerOutOfSync { broker: id, partition: index });
                }
                Some(Role::Down | Role::Open) => {}
            }
            if is_new {
                let free_bytes = self.free_bytes.entry(id).or_default();
                let Some(left) = free_bytes.checked_sub(*bytes) else {
                    return Err(ReplicasGuard::BrokerFull {
                        broker: id,
                        partition: index,
                        bytes: *bytes,
                        free: *free_bytes,
                    });
                };
                *free_bytes = left;
            }
        }
        for (ids, by) in [(from, -1), (to, 1)] {
            for id in ids {
                let counts = self.counts.entry(*id).or_default();
                *counts = (counts.0 + by, counts.1 + by);
            }
        }
        Ok(())
    }
}

pub(super) fn warnings(cluster: &Cluster, name: &str, moves: &Moves, min_isr: usize) -> Vec<ReplicasWarning> {
    let racks = |ids: &mut dyn Iterator<Item = &BrokerId>| {
        let mut racks = ids.filter_map(|id| Some(&cluster.brokers.get(id)?.rack)).collect::<Vec<_>>();
        racks.sort_unstable();
        racks.dedup();
        racks.len()
    };
    let open = cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Open);
    let possible = racks(&mut open.map(|(id, _)| id));
    let mut warnings = Vec::new();
    let crowded = moves.changes.values().filter(|change| racks(&mut change.to.iter()) < possible.min(change.to.len()));
    let crowded = crowded.count();
    if crowded > 0 {
        warnings.push(ReplicasWarning::SharedRack { partitions: crowded });
    }
    let reduced = moves.changes.values().filter(|change| change.to.len() < change.from.len());
    match reduced.map(|change| change.to.len()).min() {
        Some(1) if has_state_of_brokers(name) => {
            warnings.push(ReplicasWarning::SingleInternalReplica);
        }
        Some(1) => warnings.push(ReplicasWarning::SingleReplica),
        _ => {}
    }
    // The effective min ISR is capped at the replica count, so adding replicas can raise it.
    let resized = moves.changes.values().filter(|change| change.to.len() != change.from.len());
    if resized.map(|change| change.to.len()).any(|count| (2..=min_isr).contains(&count)) {
        warnings.push(ReplicasWarning::NoSpareReplica { min_isr });
    }
    warnings
}

#[cfg(test)]
mod tests {
    use metadata::balance::{Broker, Disk};

    use super::{super::integrity::Defect, *};

    /// One partition of 100 bytes on brokers 1 and 2. Brokers 1 to 3 share a rack, and 4 is in another.
    fn cluster() -> (Cluster, [TopicPartition; 1]) {
        let broker = |id: i32| Broker { rack: Some((id / 4).to_string()), ..Broker::default() };
        let (name, replicas) = (TopicPartition::new("t", 0), vec![BrokerId(1), BrokerId(2)]);
        let (in_sync, leader) = (replicas.clone(), Some(BrokerId(1)));
        let partition = Partition { replicas, in_sync, leader, bytes: 100, ..Partition::default() };
        let brokers = (1..=4).map(|id| (BrokerId(id), broker(id))).collect();
        (Cluster { brokers, partitions: [(name.clone(), partition)].into() }, [name])
    }

    #[test]
    fn a_new_replica_goes_to_another_rack_if_that_has_room() {
        let (mut cluster, names) = cluster();
        let third = |cluster: &Cluster| {
            Ok(plan(cluster, &names, Wanted::Factor(3), 1, &Defects::new())?.changes[&names[0]].to[2].0)
        };
        assert_eq!(third(&cluster), Ok(4));
        let full = Some(Disk { total: 1000, free: 150 });
        cluster.brokers.get_mut(&BrokerId(4)).unwrap().disk = full;
        assert_eq!(third(&cluster), Ok(3));
        cluster.brokers.get_mut(&BrokerId(3)).unwrap().disk = full;
        assert_eq!(third(&cluster), Err(ReplicasGuard::NoSpace { partition: 0, bytes: 100 }));
    }

    #[test]
    fn a_damaged_replica_goes_before_one_on_a_full_disk_and_that_before_a_healthy_one() {
        let (cluster, names) = cluster();
        let kept = |defects| plan(&cluster, &names, Wanted::Factor(1), 1, &defects).unwrap().changes[&names[0]].to[0].0;
        let on = |id, defect| ((0, BrokerId(id)), defect);
        assert_eq!(kept(Defects::from([on(1, Defect::FullDisk)])), 2);
        assert_eq!(kept(Defects::from([on(1, Defect::Corrupt), on(2, Defect::FullDisk)])), 2);
        assert_eq!(kept(Defects::from([on(1, Defect::FullDisk), on(2, Defect::Corrupt)])), 1);
    }

    #[test]
    fn the_replica_on_a_broker_that_is_down_goes_first() {
        let (mut cluster, names) = cluster();
        let kept = |cluster: &Cluster| {
            plan(cluster, &names, Wanted::Factor(1), 1, &Defects::new()).unwrap().changes[&names[0]].to[0].0
        };
        assert_eq!(kept(&cluster), 1);
        cluster.brokers.get_mut(&BrokerId(1)).unwrap().role = Role::Down;
        assert_eq!(kept(&cluster), 2);
    }
}
