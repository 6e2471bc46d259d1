//! Chooses the brokers of new partitions.
//!
//! The replicas of a partition go to one rack after the other, so that they are on as many racks as possible. The next
//! partition begins with the next rack, and each rack takes its brokers in turn. Brokers without a rack share one.
//!
//! ```text
//! racks a: 1 2 3   b: 4 5 6   c: 7 8 9, three replicas:   1 4 7   5 8 2   9 3 6 …
//! ```
//!
//! Once every broker has led a partition, racks and brokers are shuffled. So if a broker dies, its load is spread over
//! the others. Fenced brokers only get followers, and only if their rack has no other broker left.
//!
//! The topic's random id decides where to begin and how to shuffle: the same request has the same result.
//!
//! Source: Kafka `StripedReplicaPlacer`.

use protocol::{
    sorted::SortedMap,
    types::{BrokerId, Uuid},
};

use super::Doubted;
use crate::image::{BrokerRegistration, ClusterImage};

/// Why a partition cannot be placed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// There are fewer brokers than replicas.
    #[error(
        "The target replication factor of {replication_factor} cannot be reached because only {brokers} broker(s) \
         are registered or some brokers have all their log directories cordoned."
    )]
    TooFewBrokers {
        /// The requested number of replicas.
        replication_factor: i16,
        /// The number of available brokers.
        brokers: usize,
    },
    /// No broker can lead.
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    AllFenced,
}

/// Numbers that look random, from a seed (SplitMix64).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        (1..items.len()).rev().for_each(|last| items.swap(last, self.below(last + 1)));
    }
}

/// Brokers that take turns.
#[derive(Default)]
struct Turns {
    brokers: Vec<BrokerId>,
    /// The index of the broker that is first for this partition.
    first: usize,
    /// How many have been chosen for this partition.
    taken: usize,
    /// The partition for which a broker was last chosen.
    partition: usize,
}

impl Turns {
    /// The next broker that does not have the partition yet.
    fn next(&mut self, partition: usize) -> Option<BrokerId> {
        let count = self.brokers.len();
        if self.partition != partition {
            (self.partition, self.taken, self.first) = (partition, 0, self.first + 1);
        }
        self.taken += 1;
        (self.taken <= count).then(|| self.brokers[(self.first + self.taken - 1) % count])
    }
}

#[derive(Default)]
struct Rack {
    unfenced: Turns,
    fenced: Turns,
}

/// The brokers that can get new partitions.
pub(super) struct Placement {
    random: Random,
    racks: Vec<Rack>,
    /// How many brokers can lead.
    leaders: usize,
    /// How many partitions have been placed.
    placed: usize,
    /// The rack with which the next partition begins.
    first_rack: usize,
}

impl Placement {
    /// The placement for the partitions of a topic from `first_partition` on. `replication_factor` must be positive.
    /// Brokers in `doubted` count as fenced.
    pub(super) fn new(
        cluster: &ClusterImage,
        doubted: &Doubted,
        topic: Uuid,
        first_partition: usize,
        replication_factor: i16,
    ) -> Result<Self, PlacementError> {
        let (mut racks, mut leaders, mut brokers) = (SortedMap::<_, Rack>::new(), 0, 0);
        let usable = |broker: &&BrokerRegistration| {
            (broker.fenced || !broker.in_controlled_shutdown) && broker.has_uncordoned_dirs()
        };
        for broker in cluster.brokers.values().map(|broker| &**broker).filter(usable) {
            let rack = racks.entry(&broker.rack).or_default();
            let is_fenced = broker.fenced || doubted.contains_key(&broker.id);
            let turns = if is_fenced { &mut rack.fenced } else { &mut rack.unfenced };
            turns.brokers.push(broker.id);
            leaders += usize::from(!is_fenced);
            brokers += 1;
        }
        if leaders == 0 {
            return Err(PlacementError::AllFenced);
        }
        if usize::try_from(replication_factor).is_ok_and(|factor| factor > brokers) {
            return Err(PlacementError::TooFewBrokers { replication_factor, brokers });
        }
        let seed = u128::from_be_bytes(topic.0);
        let mut random = Random((seed ^ (seed >> 64)) as u64 ^ first_partition as u64);
        let mut racks: Vec<Rack> = racks.into_values().collect();
        for turns in racks.iter_mut().flat_map(|rack| [&mut rack.unfenced, &mut rack.fenced]) {
            turns.first = random.below(turns.brokers.len().max(1));
        }
        let first_rack = random.below(racks.len());
        Ok(Self { random, racks, leaders, placed: 0, first_rack })
    }

    /// The replicas of the next partition, its preferred leader first. There must be that many brokers.
    pub(super) fn next(&mut self, replication_factor: usize) -> Vec<BrokerId> {
        if self.placed > 0 && self.placed.is_multiple_of(self.leaders) {
            self.shuffle();
        }
        self.placed += 1;
        let (partition, count) = (self.placed, self.racks.len());
        let mut from_first = (0..count).map(|i| (self.first_rack + i) % count);
        let leader = from_first.find_map(|rack| Some((rack, self.racks[rack].unfenced.next(partition)?)));
        let (leaders_rack, leader) = leader.expect("a broker can lead");
        let mut replicas = vec![leader];
        // The first time round, the leader is its rack's replica.
        for turn in self.first_rack.. {
            if replicas.len() >= replication_factor {
                break;
            }
            let rack = turn % count;
            if rack != leaders_rack || turn >= self.first_rack + count {
                let rack = &mut self.racks[rack];
                replicas.extend(rack.unfenced.next(partition).or_else(|| rack.fenced.next(partition)));
            }
        }
        self.first_rack = (self.first_rack + 1) % count;
        replicas
    }

    fn shuffle(&mut self) {
        self.random.shuffle(&mut self.racks);
        for rack in &mut self.racks {
            self.random.shuffle(&mut rack.unfenced.brokers);
            self.random.shuffle(&mut rack.fenced.brokers);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::sorted::SortedSet;

    use super::*;

    /// Brokers with the ids from 0: on which rack each is, and whether it is fenced.
    fn cluster(brokers: &[(Option<u8>, bool)]) -> ClusterImage {
        let broker = |(id, &(rack, fenced)): (i32, &(Option<u8>, bool))| {
            let registration = BrokerRegistration {
                id: BrokerId(id),
                epoch: 0,
                incarnation_id: Uuid::ZERO,
                listeners: Vec::new(),
                features: SortedMap::new(),
                rack: rack.map(|rack| rack.to_string()),
                fenced,
                in_controlled_shutdown: false,
                is_migrating_zk_broker: false,
                log_dirs: vec![Uuid::ONE],
                cordoned_log_dirs: None,
            };
            (BrokerId(id), Arc::new(registration))
        };
        ClusterImage { brokers: (0..).zip(brokers).map(broker).collect(), controllers: SortedMap::new() }
    }

    fn place(cluster: &ClusterImage, id: u8, partitions: usize, factor: usize) -> Vec<Vec<usize>> {
        let mut placement = Placement::new(cluster, &Doubted::new(), Uuid([id; 16]), 0, factor as i16).unwrap();
        let ids = |brokers: Vec<BrokerId>| brokers.iter().map(|broker| broker.0 as usize).collect();
        (0..partitions).map(|_| ids(placement.next(factor))).collect()
    }

    proptest::proptest! {
        #[test]
        fn every_broker_leads_and_holds_its_share(count in 1usize..8, factor in 1usize..8, id: u8) {
            let factor = factor.min(count);
            let (mut leads, mut holds) = (vec![0; count], vec![0; count]);
            for replicas in place(&cluster(&vec![(None, false); count]), id, count * 10, factor) {
                proptest::prop_assert_eq!(replicas.iter().collect::<SortedSet<_>>().len(), factor);
                leads[replicas[0]] += 1;
                replicas.iter().for_each(|replica| holds[*replica] += 1);
            }
            proptest::prop_assert!(leads.iter().all(|&leads| leads == 10));
            proptest::prop_assert!(holds.iter().all(|&holds| holds == 10 * factor));
        }

        #[test]
        fn replicas_are_on_as_many_racks_as_there_can_be(
            brokers in proptest::collection::vec((proptest::option::of(0u8..4), proptest::bool::weighted(0.3)), 1..10),
            factor in 1usize..10,
            id: u8,
        ) {
            proptest::prop_assume!(brokers.iter().any(|(_, fenced)| !fenced));
            let factor = factor.min(brokers.len());
            let racks = brokers.iter().map(|(rack, _)| rack).collect::<SortedSet<_>>().len();
            for replicas in place(&cluster(&brokers), id, 40, factor) {
                proptest::prop_assert_eq!(replicas.iter().collect::<SortedSet<_>>().len(), factor);
                proptest::prop_assert!(!brokers[replicas[0]].1, "a fenced broker does not lead");
                let used = replicas.iter().map(|replica| brokers[*replica].0).collect::<SortedSet<_>>().len();
                proptest::prop_assert_eq!(used, racks.min(factor));
            }
        }
    }

    #[test]
    fn racks_of_the_same_size_share_the_leaders() {
        let racks: Vec<_> = (0..9).map(|id| (Some(id / 3), false)).collect();
        let mut leads = [0; 3];
        place(&cluster(&racks), 5, 90, 3).iter().for_each(|replicas| leads[replicas[0] / 3] += 1);
        assert_eq!(leads, [30, 30, 30]);
    }

    #[test]
    fn a_fenced_broker_follows_where_it_must_and_never_leads() {
        let cluster = cluster(&[(None, true), (None, false), (None, false)]);
        assert!(place(&cluster, 0, 9, 2).iter().all(|replicas| !replicas.contains(&0)));
        assert!(place(&cluster, 0, 9, 3).iter().all(|replicas| replicas[2] == 0));
    }

    #[test]
    fn too_few_brokers_or_none_that_may_lead_are_refused() {
        let error = |fenced: &[bool], factor| {
            let brokers: Vec<_> = fenced.iter().map(|fenced| (None, *fenced)).collect();
            Placement::new(&cluster(&brokers), &Doubted::new(), Uuid::ZERO, 0, factor).err()
        };
        assert_eq!(error(&[false], 2), Some(PlacementError::TooFewBrokers { replication_factor: 2, brokers: 1 }));
        assert_eq!(error(&[true], 1), Some(PlacementError::AllFenced));
        assert_eq!(error(&[], 1), Some(PlacementError::AllFenced));
    }
}
