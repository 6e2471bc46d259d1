//! What must hold for every plan, tried with random clusters, and what a plan does for typical ones.

use proptest::prelude::*;

use super::*;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

fn broker(rack: Option<u8>) -> Broker {
    let disk = Some(Disk { total: 100_000 * GIB, free: 90_000 * GIB });
    Broker { role: Role::Open, rack: rack.map(|rack| rack.to_string()), disk }
}

/// A cluster with brokers from 1 on, in these racks.
fn cluster(racks: &[Option<u8>], partitions: impl IntoIterator<Item = (Vec<i32>, u64)>) -> Cluster {
    let partition = |(replicas, bytes): (Vec<i32>, u64)| {
        let replicas = replicas.into_iter().map(BrokerId).collect::<Vec<_>>();
        let (in_sync, leader) = (replicas.clone(), replicas.first().copied());
        Partition { replicas, in_sync, leader, bytes, ..Partition::default() }
    };
    let partitions = (0..).zip(partitions).map(|(index, one)| (TopicPartition::new("t", index), partition(one)));
    Cluster {
        brokers: (1..).zip(racks).map(|(id, rack)| (BrokerId(id), broker(*rack))).collect(),
        partitions: partitions.collect(),
    }
}

/// `count` partitions with three replicas on the brokers 1 to `of`.
fn three_replicas(count: i32, of: i32, bytes: impl Fn(i32) -> u64) -> impl Iterator<Item = (Vec<i32>, u64)> {
    (0..count).map(move |i| ((0..3).map(|replica| (i + replica) % of + 1).collect(), bytes(i)))
}

/// How many replicas a partition has in each rack, the most first.
fn by_rack(cluster: &Cluster, replicas: &[BrokerId]) -> Vec<usize> {
    let mut racks = SortedMap::new();
    replicas.iter().for_each(|id| *racks.entry(cluster.brokers[id].rack.clone()).or_insert(0) += 1);
    let mut counts = racks.values().copied().collect::<Vec<_>>();
    counts.sort_unstable_by(|a, b| b.cmp(a));
    counts
}

/// The largest difference from the average, as a part of it.
fn off(cluster: &Cluster, figure: impl Fn(&Load) -> u64) -> f64 {
    let loads = cluster.loads().values().map(|load| figure(load) as f64).collect::<Vec<_>>();
    let average = loads.iter().sum::<f64>() / loads.len() as f64;
    loads.iter().map(|load| (load / average - 1.0).abs()).fold(0.0, f64::max)
}

/// Up to eight brokers, of which some may be new, in up to three racks, and partitions of very different sizes.
fn any_cluster() -> impl Strategy<Value = Cluster> {
    let size = prop_oneof![Just(0), 1..MIB, MIB..GIB, GIB..64 * GIB];
    let written = prop_oneof![2 => Just(0), 1 => 1..MIB, 1 => MIB..64 * MIB];
    let racks = prop::collection::vec(prop::option::weighted(0.8, 0u8..3), 1..9);
    let partition = (any::<u64>(), 1usize..4, size, prop::bool::weighted(0.1), written);
    (racks, prop::collection::vec(partition, 0..120), 1usize..9).prop_map(|(racks, partitions, old)| {
        let old = old.min(racks.len());
        let replicas = |seed: u64, count: usize| {
            let mut left = (1..=old as i32).collect::<Vec<_>>();
            let take = |i| left.remove((seed >> (i * 8)) as usize % left.len());
            (0..count.min(old)).map(take).collect::<Vec<_>>()
        };
        let placed = partitions.iter().map(|(seed, count, bytes, ..)| (replicas(*seed, *count), *bytes));
        let mut cluster = cluster(&racks, placed);
        for (partition, (.., stays, written)) in cluster.partitions.values_mut().zip(&partitions) {
            (partition.stays, partition.written) = (*stays, *written);
        }
        cluster
    })
}

/// Carries out a plan as commands do: batch by batch, with a new plan after each. Returns the number of bytes copied.
fn carry_out(cluster: &mut Cluster, next_plan: impl Fn(&Cluster) -> Plan) -> u64 {
    let (mut copied, mut moved) = (0, batch::Moved::default());
    for round in 0.. {
        assert!(round < 10_000, "this does not end: {cluster:?}");
        moved.settle(cluster);
        let plan = next_plan(cluster);
        let started = batch::next(cluster, &plan, u64::MAX);
        assert_eq!(started.is_empty(), plan.changes.is_empty(), "idle brokers start something");
        if started.is_empty() {
            break;
        }
        moved.add(started.keys());
        for (name, to) in started {
            let partition = cluster.partitions.get_mut(&name).unwrap();
            let new = to.iter().filter(|id| !partition.replicas.contains(id)).collect::<Vec<_>>();
            copied += partition.bytes * new.len() as u64;
            for broker in new {
                let disk = cluster.brokers.get_mut(broker).unwrap().disk.as_mut().unwrap();
                disk.free = disk.free.checked_sub(partition.bytes).expect("it has room");
            }
            for broker in partition.replicas.iter().filter(|id| !to.contains(id)) {
                cluster.brokers.get_mut(broker).unwrap().disk.as_mut().unwrap().free += partition.bytes;
            }
            (partition.leader, partition.in_sync) = (to.first().copied(), to.clone());
            partition.replicas = to;
        }
    }
    copied
}

proptest! {
    #[test]
    fn batches_end_in_a_balanced_cluster_and_copy_little_more_than_the_first_plan(before in any_cluster()) {
        let first = plan(&before);
        let (mut after, whole) = (before.clone(), before.after(&first));
        if first.changes.is_empty() {
            return Ok(());
        }
        let copied = carry_out(&mut after, rest);
        let largest = before.partitions.values().map(|partition| partition.bytes).max().unwrap_or(0);
        // A new plan may end differently, but by no more than two partitions for each broker.
        let more = first.bytes() / 10 + 2 * largest * before.brokers.len() as u64;
        prop_assert!(copied <= first.bytes() + more, "{copied} instead of {}", first.bytes());
        prop_assert!(plan(&after).changes.is_empty());
        for (name, partition) in &after.partitions {
            let racks = by_rack(&after, &partition.replicas);
            prop_assert!(racks.len() >= by_rack(&after, &whole.partitions[name].replicas).len());
        }
    }

    #[test]
    fn drained_brokers_end_up_empty_and_nothing_else_moves(before in any_cluster(), drained in prop::collection::vec(0i32..8, 1..3)) {
        let mut cluster = before.clone();
        for id in drained {
            cluster.brokers.entry(BrokerId(id % before.brokers.len() as i32 + 1)).or_default().role = Role::Drained;
        }
        cluster.partitions.values_mut().for_each(|partition| partition.stays = false);
        let is_drained = |id: &BrokerId| cluster.brokers[id].role == Role::Drained;
        let led = cluster.without_drained_leaders();
        let mut after = cluster.after(&led);
        for (name, change) in &led.changes {
            prop_assert!(change.copies().next().is_none() && is_drained(&change.from[0]) && !is_drained(&change.to[0]));
            prop_assert_eq!(change.to.len(), before.partitions[name].replicas.len());
        }
        let open = cluster.brokers.values().filter(|broker| broker.role == Role::Open).count();
        let leaves = |partition: &&Partition| partition.replicas.iter().any(is_drained);
        let most = cluster.partitions.values().filter(leaves).map(|partition| partition.replicas.len()).max();
        if most.is_some_and(|most| most > open) {
            let refused = matches!(drain::drain(&after), Err(drain::Refusal::TooFewBrokers { .. }));
            prop_assert!(refused);
            return Ok(());
        }
        let racks = |cluster: &Cluster, open: bool| {
            let brokers = cluster.brokers.iter().filter(|(id, _)| !open || !is_drained(id));
            brokers.map(|(_, broker)| broker.rack.clone()).collect::<protocol::sorted::SortedSet<_>>().len()
        };
        carry_out(&mut after, |cluster| drain::drain(cluster).unwrap());
        for (name, partition) in &after.partitions {
            let before = &cluster.partitions[name].replicas;
            prop_assert!(!partition.replicas.iter().any(is_drained) && partition.replicas.len() == before.len());
            prop_assert!(before.iter().filter(|id| !is_drained(id)).all(|id| partition.replicas.contains(id)));
            let needed = by_rack(&cluster, before).len().min(racks(&cluster, true));
            prop_assert!(by_rack(&cluster, &partition.replicas).len() >= needed, "{name} has lost a rack");
        }
    }

    #[test]
    fn no_partition_loses_a_replica_or_a_rack_and_the_plan_for_the_result_is_empty(cluster in any_cluster()) {
        let made = plan(&cluster);
        for (name, change) in &made.changes {
            let before = &cluster.partitions[name];
            prop_assert!(!before.stays && before.replicas == change.from);
            let mut distinct = change.to.clone();
            distinct.sort_unstable();
            distinct.dedup();
            prop_assert_eq!(distinct.len(), before.replicas.len());
            prop_assert!(by_rack(&cluster, &change.to) <= by_rack(&cluster, &change.from));
        }
        let after = cluster.after(&made);
        for partition in after.partitions.values().filter(|partition| !partition.stays) {
            let racks = by_rack(&after, &partition.replicas);
            let all = after.brokers.values().map(|broker| &broker.rack).collect::<protocol::sorted::SortedSet<_>>().len();
            prop_assert!(racks.len() == all.min(partition.replicas.len()), "{partition:?} is on too few racks");
        }
        let again = plan(&after);
        prop_assert!(again.changes.is_empty(), "{:?}", again);
    }

    #[test]
    fn no_disk_passes_its_limit_while_both_copies_exist(cluster in any_cluster(), free in prop::collection::vec(0..200 * GIB, 8)) {
        let mut cluster = cluster;
        for (broker, free) in cluster.brokers.values_mut().zip(free) {
            broker.disk = Some(Disk { total: 1000 * GIB, free });
        }
        let mut arriving = SortedMap::new();
        for change in plan(&cluster).changes.values() {
            change.copies().for_each(|id| *arriving.entry(id).or_insert(0) += change.bytes);
        }
        for (id, bytes) in &arriving {
            let free = cluster.brokers[id].disk.unwrap().free;
            let fits = bytes + 100 * GIB <= free || *bytes <= free / 100;
            prop_assert!(fits, "{bytes} bytes for broker {id}, which has {free}");
        }
    }

    #[test]
    fn what_producers_write_meanwhile_moves_nothing(seed: u64) {
        let size = |i: i32| 1000 * MIB + seed.wrapping_mul(2 * i as u64 + 1) % (80 * MIB);
        let balanced = cluster(&[None; 6], three_replicas(60, 6, size));
        prop_assert_eq!(plan(&balanced), Plan::default());
    }
}

#[test]
fn new_brokers_get_their_share_and_nothing_else_moves() {
    for size in [|_| 100 * MIB, |i| (i % 40 + 1) as u64 * 10 * MIB, |i| GIB * 50 / (i as u64 + 1)] {
        let before = cluster(&[None; 6], three_replicas(1000, 3, size));
        let made = plan(&before);
        let after = before.after(&made);
        let off = [off(&after, |load| load.bytes), off(&after, |load| load.replicas), off(&after, |load| load.leaders)];
        assert!(off.iter().all(|off| *off < 0.09), "{off:?}: {:?}", after.loads());
        let total = before.loads().values().map(|load| load.bytes).sum::<u64>();
        let least = total as f64 / 2.0;
        assert!((made.bytes() as f64) < least * 1.05, "{} instead of {least} bytes", made.bytes());
        let whole = made.changes.values().filter(|change| change.copies().count() == 3).count();
        assert!(whole < 50, "{whole} partitions moved as a whole");
    }
}

#[test]
fn what_producers_write_is_spread_and_led_evenly() {
    // Every tenth partition gets nearly all records, and these are on the same brokers.
    let busy = |i: i32| i % 10 == 0;
    let placed =
        (0..300).map(|i| (if busy(i) { vec![1, 2, 3] } else { vec![4 + i % 3, 1 + i % 3, 4 + (i + 1) % 3] }, GIB));
    let mut before = cluster(&[None; 6], placed);
    let partitions = before.partitions.iter_mut();
    partitions.for_each(|(name, partition)| partition.written = if busy(name.partition) { 10 * MIB } else { MIB / 10 });
    let made = plan(&before);
    let after = before.after(&made);
    let off = [off(&after, |load| load.written), off(&after, |load| load.bytes), off(&after, |load| load.replicas)];
    assert!(off.iter().all(|off| *off < 0.1), "{off:?}: {:?}", after.loads());
    let mut led = SortedMap::new();
    let leader_of = |partition: &Partition| partition.replicas[0];
    after.partitions.values().for_each(|one| *led.entry(leader_of(one)).or_insert(0) += one.written);
    let (least, most) = (led.values().min().unwrap(), led.values().max().unwrap());
    assert!(led.len() == 6 && *most < least * 3 / 2, "{led:?}");
    // 45 busy ones, and 135 others in exchange.
    assert!(made.copies() < 190, "{} replicas move", made.copies());
}

#[test]
fn a_partition_that_cannot_be_split_moves_no_others() {
    // All that producers write is for one partition, and one broker has a little more data.
    let placed = (0..300).map(|i| (vec![i % 3 + 1], if i % 3 == 0 { 1040 * MIB } else { 980 * MIB }));
    let mut before = cluster(&[None; 3], placed);
    before.partitions.values_mut().next().unwrap().written = 50 * MIB;
    assert_eq!(plan(&before).copies(), 0);
}

#[test]
fn one_new_broker_takes_a_little_from_each() {
    let before = cluster(&[None; 21], three_replicas(4000, 20, |_| GIB));
    let after = before.after(&plan(&before));
    assert!(off(&after, |load| load.bytes) < 0.06, "{:?}", after.loads());
    assert!(off(&after, |load| load.leaders) < 0.06, "{:?}", after.loads());
}

#[test]
fn thousands_of_empty_partitions_are_spread_and_led_evenly() {
    let before = cluster(&[None; 6], three_replicas(3000, 3, |_| 0));
    let after = before.after(&plan(&before));
    assert!(off(&after, |load| load.replicas) < 0.06, "{:?}", after.loads());
    assert!(off(&after, |load| load.leaders) < 0.06, "{:?}", after.loads());
}

#[test]
fn a_few_partitions_that_are_larger_than_any_difference_still_move() {
    let before = cluster(&[None; 3], [(vec![1], 300 * GIB), (vec![1], 400 * GIB), (vec![1], 500 * GIB)]);
    let after = before.after(&plan(&before));
    assert!(after.loads().values().all(|load| load.replicas == 1), "{:?}", after.loads());
}

#[test]
fn a_broker_with_twice_the_disk_gets_twice_the_bytes() {
    let mut before = cluster(&[None; 3], (0..900).map(|i| (vec![i % 2 + 1], GIB)));
    before.brokers.get_mut(&BrokerId(3)).unwrap().disk = Some(Disk { total: 200_000 * GIB, free: 200_000 * GIB });
    let loads = before.after(&plan(&before)).loads();
    assert!((430..=470).contains(&loads[&BrokerId(3)].replicas), "{loads:?}");
}

#[test]
fn a_disk_that_is_too_small_for_its_replicas_gives_some_away_whatever_its_size() {
    for unit in [MIB, GIB] {
        let small = (0..8).map(|i| (vec![i % 3 + 2], unit / 10));
        let mut before = cluster(&[None; 4], small.chain([(vec![2, 1], 72 * unit), (vec![3, 1], 72 * unit)]));
        for (broker, (total, free)) in before.brokers.values_mut().zip([(120, 0), (400, 320), (400, 320), (400, 390)]) {
            broker.disk = Some(Disk { total: total * unit, free: free * unit });
        }
        let loads = before.after(&plan(&before)).loads();
        assert!(loads[&BrokerId(1)].bytes < 120 * unit, "{loads:?}");
    }
}

#[test]
fn partitions_of_a_broker_that_is_down_or_cordoned_stay() {
    for role in [Role::Down, Role::Cordoned] {
        let mut before = cluster(&[None; 4], three_replicas(300, 3, |_| GIB));
        before.brokers.get_mut(&BrokerId(1)).unwrap().role = role;
        assert_eq!(plan(&before), Plan::default(), "each partition has a replica there");

        let mut alone = cluster(&[None; 3], (0..100).map(|i| (vec![i % 2 + 1], GIB)));
        alone.brokers.get_mut(&BrokerId(1)).unwrap().role = role;
        let after = alone.after(&plan(&alone)).loads();
        assert!(after[&BrokerId(1)].replicas == 50 && after[&BrokerId(3)].replicas.abs_diff(25) < 3, "{after:?}");
    }
}

#[test]
fn what_cannot_be_emptied_is_refused_with_the_reason() {
    use drain::{Refusal, drain};
    let drained = |brokers: usize, replicas: Vec<i32>, bytes| {
        let mut cluster = cluster(&vec![None; brokers], [(replicas, bytes)]);
        cluster.brokers.get_mut(&BrokerId(1)).unwrap().role = Role::Drained;
        cluster
    };
    let refused = |cluster: &Cluster| drain(cluster).unwrap_err().to_string();
    assert_eq!(refused(&drained(2, vec![1, 2], 1)), "1 topic has 2 replicas, and only 1 broker would remain");

    let mut full = drained(3, vec![1], 4 * GIB);
    full.partitions.insert(
        TopicPartition::new("t", 1),
        Partition { bytes: GIB, ..full.partitions.values().next().unwrap().clone() },
    );
    let disk = |free| Some(Disk { total: 10 * GIB, free });
    full.brokers.get_mut(&BrokerId(2)).unwrap().disk = disk(2 * GIB);
    full.brokers.get_mut(&BrokerId(3)).unwrap().disk = disk(GIB);
    assert_eq!(refused(&full), "brokers 2, 3 have free disk space for only 1.0 of 5.0 GiB");
    let small = Refusal::NoRoom { brokers: vec![BrokerId(2)], bytes: 40 * MIB, without_room: 1 };
    assert_eq!(small.to_string(), "broker 2 has free disk space for only 39.9 of 40.0 MiB");

    let mut offline = drained(3, vec![1, 2], 1);
    let partition = offline.partitions.values_mut().next().unwrap();
    (partition.leader, partition.in_sync) = (None, vec![BrokerId(1)]);
    assert_eq!(refused(&offline), "t-0 has no leader to replicate from");
    offline.partitions.values_mut().next().unwrap().replicas.truncate(1);
    assert_eq!(refused(&offline), "t-0 has no leader to replicate from: its only replica is on broker 1");

    let mut cordoned = drained(3, vec![1, 2], 1);
    cordoned.brokers.get_mut(&BrokerId(2)).unwrap().role = Role::Cordoned;
    assert!(matches!(drain(&cordoned), Err(Refusal::AlsoCordoned { broker: BrokerId(2), .. })));
    cordoned.brokers.get_mut(&BrokerId(2)).unwrap().role = Role::Down;
    let moved = drain(&cordoned).unwrap();
    assert_eq!(moved.changes.values().next().unwrap().to, [BrokerId(3), BrokerId(2)], "one that is down may stay");
}

#[test]
fn partitions_that_get_into_fewer_racks_are_known_before() {
    use drain::drain;
    // Broker 1 is alone in its rack; 2 shares its one with 3.
    let mut before = cluster(&[Some(1), Some(2), Some(2), Some(3)], [(vec![1, 2, 4], GIB), (vec![2, 4], GIB)]);
    for (id, crowded) in [(1, 1), (2, 0), (4, 1)] {
        before.brokers.get_mut(&BrokerId(id)).unwrap().role = Role::Drained;
        assert_eq!(drain(&before).unwrap().with_fewer_racks(&before), crowded, "broker {id}");
        before.brokers.get_mut(&BrokerId(id)).unwrap().role = Role::Open;
    }
    // There is another broker in the rack, but it has no room.
    let mut full = cluster(&[Some(1), Some(1), Some(2), Some(2)], [(vec![1, 3], GIB)]);
    full.brokers.get_mut(&BrokerId(3)).unwrap().role = Role::Drained;
    assert_eq!(drain(&full).unwrap().with_fewer_racks(&full), 0);
    full.brokers.get_mut(&BrokerId(4)).unwrap().disk = Some(Disk { total: 100 * GIB, free: 10 * GIB });
    assert_eq!(drain(&full).unwrap().with_fewer_racks(&full), 1);
}
