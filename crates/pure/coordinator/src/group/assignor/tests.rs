//! Assignments are complete and even, and move no more than they have to.

use proptest::prelude::*;
use protocol::sorted::{SortedMap, SortedSet};

use super::*;

mod tasks;

type Assignor = fn(&[Member<'_>], &SortedMap<Uuid, i32>) -> Vec<Partitions>;

fn topic(id: u8) -> Uuid {
    let mut bytes = [0; 16];
    bytes[15] = id;
    Uuid(bytes)
}

/// A group whose members can change between assignments.
#[derive(Clone, Debug, Default)]
struct Group {
    /// The topics and the last assignment of each member; the names are its ids.
    members: SortedMap<String, (SortedSet<Uuid>, Partitions)>,
    partitions: SortedMap<Uuid, i32>,
}

impl Group {
    fn new(partitions: &[i32]) -> Self {
        let partitions = (0..).zip(partitions).map(|(id, count)| (topic(id), *count)).collect();
        Self { members: SortedMap::new(), partitions }
    }

    fn join(&mut self, id: &str, topics: &[u8]) {
        self.members.entry(id.to_owned()).or_default().0 = topics.iter().map(|id| topic(*id)).collect();
    }

    /// Assigns and keeps the result. Returns how many partitions changed hands.
    fn assign(&mut self, assignor: Assignor) -> usize {
        let members: Vec<Member<'_>> = self
            .members
            .iter()
            .map(|(id, (topics, target))| Member { id, instance_id: None, topics, target })
            .collect();
        let assigned = assignor(&members, &self.partitions);
        let mut moved = 0;
        for ((_, target), new) in self.members.values_mut().zip(assigned) {
            moved += target.difference(&new).count();
            *target = new;
        }
        moved
    }

    /// The partition numbers of a topic that a member has.
    fn has(&self, id: &str, of: u8) -> Vec<i32> {
        self.members[id].1.iter().filter(|(id, _)| *id == topic(of)).map(|(_, partition)| *partition).collect()
    }

    fn loads(&self) -> Vec<usize> {
        self.members.values().map(|(_, target)| target.len()).collect()
    }

    /// Each partition of a topic with subscribers has exactly one reader, which subscribes to it.
    fn check(&self) {
        let mut expected = Partitions::new();
        for (topics, target) in self.members.values() {
            assert!(target.iter().all(|(topic, _)| topics.contains(topic)), "{self:?}");
            for topic in topics.iter().filter(|topic| self.partitions.contains_key(topic)) {
                expected.extend((0..self.partitions[topic]).map(|partition| (*topic, partition)));
            }
        }
        let all: Vec<_> = self.members.values().flat_map(|(_, target)| target).copied().collect();
        assert_eq!(all.len(), expected.len(), "{self:?}");
        assert_eq!(Partitions::from_iter(all), expected, "{self:?}");
    }
}

fn spread_of(loads: &[usize]) -> usize {
    loads.iter().max().unwrap_or(&0) - loads.iter().min().unwrap_or(&0)
}

#[test]
fn uniform_moves_only_what_a_new_member_needs() {
    let mut group = Group::new(&[6, 3]);
    group.join("a", &[0, 1]);
    group.join("b", &[0, 1]);
    assert_eq!(group.assign(uniform), 0);
    assert_eq!(group.loads(), [5, 4]);
    group.join("c", &[0, 1]);
    assert_eq!(group.assign(uniform), 3);
    assert_eq!(group.loads(), [3, 3, 3]);
    group.members.remove("b");
    assert_eq!(group.assign(uniform), 0, "the others keep what they have");
    assert_eq!(spread_of(&group.loads()), 1);
}

#[test]
fn uniform_evens_out_members_that_subscribe_differently() {
    let mut group = Group::new(&[2, 4, 6]);
    group.join("a", &[0]);
    group.join("b", &[0, 1]);
    group.join("c", &[1, 2]);
    group.assign(uniform);
    group.check();
    assert_eq!(group.loads(), [2, 4, 6], "only `c` reads the largest topic");
}

#[test]
fn topics_that_do_not_exist_are_left_out() {
    for assignor in [uniform as Assignor, range] {
        let mut group = Group::new(&[2]);
        group.join("a", &[0, 9]);
        group.join("b", &[9]);
        group.assign(assignor);
        assert_eq!(group.loads(), [2, 0]);
        // The topic is gone, and with it what was assigned.
        group.partitions.clear();
        group.assign(assignor);
        assert_eq!(group.loads(), [0, 0]);
    }
}

#[test]
fn range_gives_the_same_numbers_of_equal_topics() {
    let mut group = Group::new(&[3, 3]);
    group.join("a", &[0, 1]);
    group.join("b", &[0, 1]);
    group.assign(range);
    for of in [0, 1] {
        assert_eq!((group.has("a", of), group.has("b", of)), (vec![0, 1], vec![2]));
    }
}

#[test]
fn range_begins_with_static_members() {
    let (topics, target) = (SortedSet::from([topic(0)]), Partitions::new());
    let member = |id, instance_id| Member { id, instance_id, topics: &topics, target: &target };
    let members = [member("a", None), member("c", Some("2")), member("d", Some("1"))];
    let assigned = range(&members, &SortedMap::from([(topic(0), 2)]));
    assert_eq!(assigned, [Partitions::new(), Partitions::from([(topic(0), 1)]), Partitions::from([(topic(0), 0)])]);
}

/// Members of a share group before and after an assignment of all partitions.
fn share(group: &mut Group) {
    group.assign(|members, partitions| {
        let all = partitions.iter().flat_map(|(topic, count)| (0..*count).map(|partition| (*topic, partition)));
        simple(members, &all.collect())
    });
}

#[test]
fn members_share_partitions_if_there_are_too_few() {
    let mut group = Group::new(&[2]);
    for id in ["a", "b", "c"] {
        group.join(id, &[0]);
    }
    share(&mut group);
    let mut loads = group.loads();
    loads.sort_unstable();
    assert_eq!(loads, [1, 1, 2], "two members for each partition");
}

/// A member joins or changes its topics, or leaves.
type Step = (u8, Option<SortedSet<u8>>);

/// The partitions of four topics, and what happens to a group.
fn steps(alike: bool) -> impl Strategy<Value = (Vec<i32>, Vec<Step>)> {
    let topics = if alike {
        Just(SortedSet::from([0, 1, 2])).boxed()
    } else {
        prop::collection::btree_set(0u8..4, 0..4).prop_map(|topics| topics.into_iter().collect()).boxed()
    };
    (prop::collection::vec(0i32..12, 4), prop::collection::vec((0u8..9, prop::option::weighted(0.75, topics)), 1..20))
}

fn step(group: &mut Group, (member, topics): Step) {
    match topics {
        Some(topics) => group.join(&member.to_string(), &Vec::from_iter(topics)),
        None => drop(group.members.remove(&member.to_string())),
    }
}

proptest! {
    #[test]
    fn equal_members_get_equally_many((partitions, steps) in steps(true)) {
        let mut group = Group::new(&partitions);
        for change in steps {
            step(&mut group, change);
            // Members that have more than their share give the rest away; the remainder stays where it is.
            let mut before = group.loads();
            before.sort_unstable_by(|a, b| b.cmp(a));
            let total: i32 = partitions[..3].iter().sum();
            let (total, members) = (usize::try_from(total).unwrap(), before.len().max(1));
            let quota = |place: usize| total / members + usize::from(place < total % members);
            let needed: usize = before.iter().enumerate().map(|(place, load)| load.saturating_sub(quota(place))).sum();
            let moved = group.assign(uniform);
            group.check();
            prop_assert!(spread_of(&group.loads()) <= 1);
            prop_assert_eq!(moved, needed);
        }
    }

    #[test]
    fn every_partition_has_one_reader((partitions, steps) in steps(false)) {
        for assignor in [uniform as Assignor, range] {
            let mut group = Group::new(&partitions);
            for change in steps.clone() {
                step(&mut group, change);
                group.assign(assignor);
                group.check();
                prop_assert_eq!(group.assign(assignor), 0, "a second assignment changes nothing");
            }
        }
    }

    #[test]
    fn shared_partitions_have_equally_many_readers((partitions, steps) in prop_oneof![steps(true), steps(false)]) {
        let mut group = Group::new(&partitions);
        for change in steps {
            step(&mut group, change);
            share(&mut group);
            let first = group.members.values().next().map(|(topics, _)| topics.clone());
            let alike = group.members.values().all(|(topics, _)| Some(topics) == first.as_ref());
            for (topic, count) in group.partitions.clone() {
                let subscribers = group.members.values().filter(|(topics, _)| topics.contains(&topic)).count();
                let readers = |partition| group.members.values().filter(|(_, target)| target.contains(&(topic, partition))).count();
                let readers: Vec<usize> = (0..count).map(readers).collect();
                prop_assert!(spread_of(&readers) == 0, "{group:?}");
                prop_assert!(readers.iter().all(|readers| (*readers > 0) == (subscribers > 0)), "{group:?}");
            }
            if alike {
                prop_assert!(spread_of(&group.loads()) <= 1, "{group:?}");
            }
        }
    }
}
