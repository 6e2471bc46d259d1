//! Spreads partitions evenly, with as few moves as possible.
//!
//! Members keep what they have of the topics that they subscribe to. Free partitions go to the subscriber with the
//! fewest, topics with the most partitions per subscriber first. Then partitions move from the topic's most loaded
//! readers to its least loaded subscribers, until they differ by one.
//!
//! If all members have the same subscription, they first give up what exceeds their share, and nothing has to move
//! afterwards. If subscriptions overlap, a move in one topic can upset another, so there are several rounds, at most
//! [`ROUNDS`].

use std::{cmp::Reverse, collections::BinaryHeap};

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Uuid,
};

use super::{Alike, Member, Partitions, alike, count, number, places, subscribed};

/// The most rounds of moves. Each roughly halves what is left of an imbalance.
const ROUNDS: usize = 16;

/// Returns the new assignment of each member.
#[must_use]
pub fn uniform(members: &[Member<'_>], partitions: &SortedMap<Uuid, i32>) -> Vec<Partitions> {
    let alike = alike(members, places(members));
    let mut topics: Vec<Topic> = subscribed(&alike, partitions)
        .into_iter()
        .map(|(id, subscribers)| Topic {
            id,
            subscriber_count: subscribers.iter().map(|group| alike[*group].members.len()).sum(),
            subscribers,
            readers: vec![None; count(partitions, id)],
        })
        .collect();
    let mut loads = keep(members, &mut topics);
    if alike.len() == 1 {
        release(&mut topics, &mut loads);
    }
    let mut loads = Loads::new(&alike, loads);
    topics.sort_by(Topic::by_demand);
    for topic in &mut topics {
        topic.fill(&mut loads);
    }
    for _ in 0..ROUNDS {
        let moves: usize = topics.iter_mut().map(|topic| topic.balance(&mut loads)).sum();
        if moves == 0 {
            break;
        }
    }
    let mut assigned = vec![Vec::new(); members.len()];
    for topic in &topics {
        for (partition, reader) in topic.readers.iter().enumerate() {
            let reader = reader.expect("every partition of a topic with subscribers has a reader");
            assigned[reader as usize].push((topic.id, number(partition)));
        }
    }
    assigned.into_iter().map(Partitions::from_iter).collect()
}

/// Lets each member keep its partitions of topics to which it still subscribes. Returns how many each member has then.
fn keep(members: &[Member<'_>], topics: &mut [Topic]) -> Vec<u32> {
    let mut loads = vec![0; members.len()];
    for (place, member) in places(members).zip(members) {
        let mut last: Option<(Uuid, Option<usize>)> = None;
        for &(id, partition) in member.target {
            // The partitions of a topic follow each other.
            let topic = match last {
                Some((last, topic)) if last == id => topic,
                _ => topics.binary_search_by_key(&id, |topic| topic.id).ok().filter(|_| member.topics.contains(&id)),
            };
            last = Some((id, topic));
            let Some(topic) = topic else { continue };
            let reader = usize::try_from(partition).ok().and_then(|partition| topics[topic].readers.get_mut(partition));
            if let Some(reader @ None) = reader {
                *reader = Some(place);
                loads[place as usize] += 1;
            }
        }
    }
    loads
}

/// Takes from each member what exceeds its share. If the partitions do not divide evenly, the members with the most
/// keep one more.
fn release(topics: &mut [Topic], loads: &mut [u32]) {
    let total: usize = topics.iter().map(|topic| topic.readers.len()).sum();
    let (quota, extra) = (total / loads.len(), total % loads.len());
    let mut order: Vec<usize> = (0..loads.len()).collect();
    order.sort_by_key(|member| Reverse(loads[*member]));
    let mut excess = vec![0; loads.len()];
    for (place, member) in order.into_iter().enumerate() {
        excess[member] = (loads[member] as usize).saturating_sub(quota + usize::from(place < extra));
    }
    for reader in topics.iter_mut().flat_map(|topic| topic.readers.iter_mut().rev()) {
        if let Some(member) = reader.map(|member| member as usize)
            && excess[member] > 0
        {
            excess[member] -= 1;
            loads[member] -= 1;
            *reader = None;
        }
    }
}

/// A topic with subscribers.
struct Topic {
    id: Uuid,
    /// The groups of members in [`Loads`] that subscribe to it.
    subscribers: Vec<usize>,
    /// The number of members in those.
    subscriber_count: usize,
    /// By partition.
    readers: Vec<Option<u32>>,
}

impl Topic {
    /// The most partitions per subscriber first, then the fewest subscribers.
    fn by_demand(a: &Self, b: &Self) -> std::cmp::Ordering {
        // a/b < c/d exactly if a*d < c*b.
        let demand = (b.readers.len() * a.subscriber_count).cmp(&(a.readers.len() * b.subscriber_count));
        demand.then(a.subscriber_count.cmp(&b.subscriber_count)).then(a.id.cmp(&b.id))
    }

    /// Gives free partitions to the subscribers with the fewest.
    fn fill(&mut self, loads: &mut Loads) {
        if !self.readers.contains(&None) {
            return;
        }
        let mut least = Least::new(loads, &self.subscribers);
        for reader in self.readers.iter_mut().filter(|reader| reader.is_none()) {
            let to = least.next(loads);
            loads.change(to, loads.of(to) + 1);
            least.update(loads, to);
            *reader = Some(to);
        }
    }

    /// Moves partitions from the readers with the most to the subscribers with the fewest. Returns how many moved.
    fn balance(&mut self, loads: &mut Loads) -> usize {
        let mut least = Least::new(loads, &self.subscribers);
        let enough = loads.of(least.next(loads)) + 1;
        let mut owned: SortedMap<u32, Vec<usize>> = SortedMap::new();
        for (partition, reader) in self.readers.iter().enumerate() {
            if let Some(reader) = reader.filter(|reader| loads.of(*reader) > enough) {
                owned.entry(reader).or_default().push(partition);
            }
        }
        let mut most: BinaryHeap<(u32, u32)> = owned.keys().map(|reader| (loads.of(*reader), *reader)).collect();
        let mut moves = 0;
        while let Some((load, from)) = most.pop() {
            let to = least.next(loads);
            if load <= loads.of(to) + 1 {
                break;
            }
            let Some(partition) = owned.get_mut(&from).and_then(Vec::pop) else { continue };
            self.readers[partition] = Some(to);
            loads.change(from, load - 1);
            loads.change(to, loads.of(to) + 1);
            least.update(loads, from);
            least.update(loads, to);
            most.push((load - 1, from));
            moves += 1;
        }
        moves
    }
}

/// How many partitions each member has.
struct Loads {
    /// By member: its number of partitions, and its group in `groups`.
    members: Vec<(u32, usize)>,
    /// For members that subscribe alike, the number of partitions and the member.
    groups: Vec<SortedSet<(u32, u32)>>,
}

impl Loads {
    fn new(alike: &[Alike<'_>], loads: Vec<u32>) -> Self {
        let mut members: Vec<(u32, usize)> = loads.into_iter().map(|load| (load, 0)).collect();
        let mut groups = Vec::with_capacity(alike.len());
        for (index, group) in alike.iter().enumerate() {
            for member in &group.members {
                members[*member as usize].1 = index;
            }
            groups.push(group.members.iter().map(|member| (members[*member as usize].0, *member)).collect());
        }
        Self { members, groups }
    }

    fn of(&self, member: u32) -> u32 {
        self.members[member as usize].0
    }

    fn change(&mut self, member: u32, to: u32) {
        let (load, group) = &mut self.members[member as usize];
        let group = &mut self.groups[*group];
        group.remove(&(*load, member));
        group.insert((to, member));
        *load = to;
    }
}

/// Finds the subscriber of a topic that has the fewest partitions.
struct Least {
    /// The first of each group that subscribes, and some that no longer are the first.
    firsts: BinaryHeap<Reverse<(u32, u32)>>,
}

impl Least {
    fn new(loads: &Loads, subscribers: &[usize]) -> Self {
        Self {
            firsts: subscribers.iter().filter_map(|group| loads.groups[*group].first().copied().map(Reverse)).collect(),
        }
    }

    fn next(&mut self, loads: &Loads) -> u32 {
        loop {
            let Reverse((load, member)) = *self.firsts.peek().expect("a topic has subscribers");
            if loads.of(member) == load {
                return member;
            }
            self.firsts.pop();
        }
    }

    /// Takes note that the load of this member has changed.
    fn update(&mut self, loads: &Loads, member: u32) {
        let (_, group) = loads.members[member as usize];
        self.firsts.extend(loads.groups[group].first().copied().map(Reverse));
    }
}
