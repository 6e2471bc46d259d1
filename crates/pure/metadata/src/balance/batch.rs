//! Chooses which changes of a plan to start now, so that only a few copies run at a time.
//!
//! A copy costs its source and its target reads, writes and a part of their limit. If too many run at once, all take
//! long, and each keeps one more replica on the disks. Small partitions are done before they could be in the way, so
//! many of them run at once.
//!
//! Partitions that are in sync only on brokers that they leave go first, because their disks may be dying. Coordinators
//! of groups and transactions go last, one by one: each one loads its state again where it moves.

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};

use super::{Change, Cluster, Partition, Plan, Role};
use crate::topic_name;

/// How much a broker does at a time: five large copies, or fifty small ones.
const BROKER_MAX: u32 = 50;
const LARGE: u32 = 10;
const SMALL: u32 = 1;
/// From this size on, a copy is large.
const LARGE_BYTES: u64 = 64 << 20;
/// One request changes at most this many partitions.
const CHANGES_MAX: usize = 500;
/// So many partitions change their leader at a time. Their producers have to find the new one, and wait meanwhile.
pub const LEADERS_MAX: usize = 50;
/// So often does a run move the same partition. Most have at most three replicas, which move one by one.
const MOVES_MAX: u32 = 6;

/// How often a run has moved each partition. After a batch, the new plan may prefer other places than the last one, and
/// without an end, a few large partitions could move back and forth.
#[derive(Clone, Debug, Default)]
pub struct Moved(SortedMap<TopicPartition, u32>);

impl Moved {
    /// Lets partitions stay that have moved often enough.
    pub fn settle(&self, cluster: &mut Cluster) {
        for name in self.0.iter().filter(|(_, times)| **times >= MOVES_MAX).map(|(name, _)| name) {
            if let Some(partition) = cluster.partitions.get_mut(name) {
                partition.stays = true;
            }
        }
    }

    /// Counts partitions that are being moved.
    pub fn add<'a>(&mut self, started: impl Iterator<Item = &'a TopicPartition>) {
        started.for_each(|name| *self.0.entry(name.clone()).or_default() += 1);
    }
}

/// What copies of a partition cost the brokers that take part in them. A copy ends only if it is faster than producers,
/// so it gets twice as much of the limit as they write. Then a busy partition may be copied alone.
fn costs(partition: &Partition, targets: impl Iterator<Item = BrokerId>, limit: u64) -> Vec<(BrokerId, u32)> {
    let needed = u64::from(BROKER_MAX) * 2 * partition.written / limit.max(1);
    let needed = u32::try_from(needed).map_or(BROKER_MAX, |needed| needed.min(BROKER_MAX));
    let each = needed.max(if partition.bytes < LARGE_BYTES { SMALL } else { LARGE });
    let targets = targets.map(|id| (id, each)).collect::<Vec<_>>();
    let source = partition.leader.filter(|_| !targets.is_empty()).map(|id| (id, each * targets.len() as u32));
    targets.into_iter().chain(source).collect()
}

/// The replicas that a partition should have next. It gets one copy at a time, because three would double the number of
/// its replicas for a while. Replicas on drained brokers leave together.
fn step(cluster: &Cluster, change: &Change) -> Vec<BrokerId> {
    let leaving = change.from.iter().filter(|id| !change.to.contains(id)).collect::<Vec<_>>();
    if leaving.len() < 2 || leaving.iter().any(|id| cluster.role(**id) == Some(Role::Drained)) {
        return change.to.clone();
    }
    let replaced = |old: BrokerId, new: BrokerId| {
        change.from.iter().map(|id| if *id == old { new } else { *id }).collect::<Vec<_>>()
    };
    let steps = leaving.iter().flat_map(|old| change.copies().map(|new| replaced(**old, new)));
    let racks = |list: &Vec<BrokerId>| {
        list.iter().filter_map(|id| Some(&cluster.brokers.get(id)?.rack)).collect::<SortedSet<_>>().len()
    };
    steps.max_by_key(racks).unwrap_or_else(|| change.to.clone())
}

/// The changes to start now, with the new replicas of each partition. Those that copy nothing wait until nothing else
/// is left: the leaders are even only once all replicas are in place.
///
/// # Arguments
/// - `limit`: how many bytes each broker may send and receive in a second for copies.
#[must_use]
pub fn next(cluster: &Cluster, plan: &Plan, limit: u64) -> SortedMap<TopicPartition, Vec<BrokerId>> {
    let mut busy = SortedMap::new();
    let mut is_coordinator_moving = false;
    for (name, partition) in cluster.partitions.iter().filter(|(_, partition)| !partition.arriving.is_empty()) {
        for (id, cost) in costs(partition, partition.arriving.iter().map(|(id, _)| *id), limit) {
            *busy.entry(id).or_insert(0) += cost;
        }
        is_coordinator_moving |= topic_name::is_internal(&name.topic);
    }

    let order = |(name, change): &(&TopicPartition, &Change)| {
        let in_sync = &cluster.partitions[*name].in_sync;
        let is_safe = in_sync.iter().any(|id| change.to.contains(id));
        let size = if is_safe { u64::MAX - change.bytes } else { change.bytes };
        (topic_name::is_internal(&name.topic), is_safe, size)
    };
    let mut waiting = plan.changes.iter().filter(|(_, change)| change.copies().next().is_some()).collect::<Vec<_>>();
    if waiting.is_empty() {
        return plan.changes.iter().take(LEADERS_MAX).map(|(name, change)| (name.clone(), change.to.clone())).collect();
    }
    waiting.sort_by_key(order);
    let (mut started, mut is_any_left) = (SortedMap::new(), false);
    for (name, change) in waiting {
        let is_coordinator = topic_name::is_internal(&name.topic);
        if started.len() == CHANGES_MAX || is_coordinator && (is_any_left || is_coordinator_moving) {
            break;
        }
        let to = step(cluster, change);
        let new = to.iter().copied().filter(|id| !change.from.contains(id));
        let costs = costs(&cluster.partitions[name], new, limit);
        // A broker without work takes any partition, however many copies it needs.
        if costs.iter().any(|(id, cost)| busy.get(id).is_some_and(|busy| busy + cost > BROKER_MAX)) {
            is_any_left = true;
            continue;
        }
        costs.into_iter().for_each(|(id, cost)| *busy.entry(id).or_insert(0) += cost);
        started.insert(name.clone(), to);
        is_coordinator_moving |= is_coordinator;
    }
    started
}

/// The partitions whose copies no longer fit on the disks of their targets, because producers have filled them
/// meanwhile.
#[must_use]
pub fn without_room(cluster: &Cluster) -> Vec<&TopicPartition> {
    let free = cluster.brokers.iter().filter_map(|(id, broker)| Some((*id, broker.disk?.free)));
    let mut free = free.collect::<SortedMap<_, _>>();
    let mut without = Vec::new();
    for (name, partition) in &cluster.partitions {
        let fits = partition.arriving.iter().all(|(id, left)| free.get(id).is_none_or(|free| left <= free));
        if !fits {
            without.push(name);
            continue;
        }
        for (id, left) in &partition.arriving {
            if let Some(free) = free.get_mut(id) {
                *free -= left;
            }
        }
    }
    without
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::{Broker, Disk};

    const LIMIT: u64 = 64 << 20;

    fn ids<const N: usize>(ids: [i32; N]) -> Vec<BrokerId> {
        ids.map(BrokerId).to_vec()
    }

    /// Idle brokers, and a plan for `count` partitions.
    fn waiting(topic: &str, count: i32, bytes: u64, from: &[BrokerId], to: &[BrokerId]) -> (Cluster, Plan) {
        let names = || (0..count).map(|index| TopicPartition::new(topic, index));
        let (replicas, leader) = (from.to_vec(), from.first().copied());
        let partition = Partition { in_sync: replicas.clone(), replicas, leader, bytes, ..Partition::default() };
        let change = Change { from: from.to_vec(), to: to.to_vec(), bytes };
        let brokers = (1..20).map(|id| (BrokerId(id), Broker::default())).collect();
        let partitions = names().map(|name| (name, partition.clone())).collect();
        (Cluster { brokers, partitions }, Plan { changes: names().map(|name| (name, change.clone())).collect() })
    }

    /// Adds copies of 1 GiB that are under way from broker 1 to 2.
    fn busy(cluster: &mut Cluster, copies: i32) {
        let (leader, arriving) = (Some(BrokerId(1)), vec![(BrokerId(2), 1 << 20)]);
        let moving = Partition { leader, arriving, bytes: 1 << 30, ..Partition::default() };
        cluster.partitions.extend((0..copies).map(|index| (TopicPartition::new("moving", index), moving.clone())));
    }

    #[test]
    fn five_large_copies_or_fifty_small_ones_run_at_a_time() {
        let started = |bytes, [from, to]: [i32; 2], under_way| {
            let (mut cluster, plan) = waiting("t", 100, bytes, &ids([from]), &ids([to]));
            busy(&mut cluster, under_way);
            next(&cluster, &plan, LIMIT).len()
        };
        assert_eq!(started(1 << 30, [1, 2], 0), 5);
        assert_eq!(started(1 << 20, [1, 2], 0), 50);
        assert_eq!(started(1 << 20, [1, 2], 3), 20);
        assert_eq!(started(1 << 20, [1, 2], 5), 0);
        assert_eq!(started(1 << 30, [3, 4], 5), 5, "other brokers are idle");
        assert_eq!(started(1 << 30, [1, 3], 5), 0, "the source is busy");
    }

    #[test]
    fn copies_of_busy_partitions_have_more_of_the_limit_for_themselves() {
        let (mut cluster, plan) = waiting("t", 100, 1 << 30, &ids([1]), &ids([2]));
        for (written, copies) in [(1 << 20, 5), (8 << 20, 4), (16 << 20, 2), (20 << 20, 1), (1 << 40, 1)] {
            cluster.partitions.values_mut().for_each(|partition| partition.written = written);
            assert_eq!(next(&cluster, &plan, LIMIT).len(), copies, "{written} bytes a second");
        }
    }

    #[test]
    fn a_partition_gets_one_copy_at_a_time_unless_it_leaves_drained_brokers() {
        let (mut cluster, plan) = waiting("t", 1, 1 << 30, &ids([1, 2, 3]), &ids([4, 2, 6]));
        let started = |cluster: &Cluster| next(cluster, &plan, LIMIT).into_values().next().unwrap();
        let added = started(&cluster).into_iter().filter(|id| id.0 > 3).count();
        assert_eq!(added, 1);
        for id in [1, 3] {
            cluster.brokers.get_mut(&BrokerId(id)).unwrap().role = Role::Drained;
        }
        assert_eq!(started(&cluster), ids([4, 2, 6]));
    }

    #[test]
    fn coordinators_move_last_and_alone_and_leaders_change_at_the_end() {
        let (mut cluster, mut plan) = waiting(topic_name::CONSUMER_OFFSETS, 50, 1, &ids([1]), &ids([2]));
        assert_eq!(next(&cluster, &plan, LIMIT).len(), 1);
        let (others, first) = waiting("t", 60, 1, &ids([1]), &ids([2]));
        cluster.partitions.extend(others.partitions);
        plan.changes.extend(first.changes);
        let (led, last) = waiting("led", 1, 1, &ids([1, 2]), &ids([2, 1]));
        cluster.partitions.extend(led.partitions);
        plan.changes.extend(last.changes.clone());
        let started = next(&cluster, &plan, LIMIT);
        assert!(started.len() == 50 && started.keys().all(|name| name.topic == "t"), "{started:?}");
        assert_eq!(next(&cluster, &last, LIMIT).into_values().collect::<Vec<_>>(), [ids([2, 1])]);
    }

    #[test]
    fn copies_that_no_longer_fit_are_found() {
        let (mut cluster, _) = waiting("t", 0, 0, &[], &[]);
        busy(&mut cluster, 3);
        assert!(without_room(&cluster).is_empty());
        let disk = Some(Disk { total: 1 << 40, free: (2 << 20) + 1 });
        cluster.brokers.get_mut(&BrokerId(2)).unwrap().disk = disk;
        assert_eq!(without_room(&cluster), [&TopicPartition::new("moving", 2)]);
    }
}
