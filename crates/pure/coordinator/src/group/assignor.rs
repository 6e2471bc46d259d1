//! The assignors of consumer groups, share groups and streams groups. They decide which member reads what.
//!
//! - [`uniform()`]: spreads partitions evenly, and moves as few as possible.
//! - [`range()`]: every member gets a contiguous range of each topic.
//! - [`simple()`]: for share groups, where several members may read the same partition.
//! - [`sticky_tasks()`]: for streams groups, whose members have tasks.
//!
//! They are plain functions of the members and the topics. Topics that do not exist are left out.
//!
//! Source: Kafka `UniformAssignor`, `RangeAssignor`, `SimpleAssignor`.

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Uuid,
};

mod range;
mod simple;
mod sticky_tasks;
mod uniform;

pub use self::{
    range::range,
    simple::simple,
    sticky_tasks::{Role, Subtopology, Task, TaskMember, Tasks, sticky_tasks},
    uniform::uniform,
};

/// Partitions by topic id and number.
pub type Partitions = SortedSet<(Uuid, i32)>;

/// What an assignor knows about a member.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// Its id.
    pub id: &'a str,
    /// Set for a static member.
    pub instance_id: Option<&'a str>,
    /// The topics that it subscribes to. Members that subscribe alike should share the set, which makes them faster to
    /// compare.
    pub topics: &'a SortedSet<Uuid>,
    /// Its partitions in the last assignment.
    pub target: &'a Partitions,
}

/// Members that subscribe to the same topics.
struct Alike<'a> {
    topics: &'a SortedSet<Uuid>,
    /// Their places in the list of all members, ascending.
    members: Vec<u32>,
}

/// Groups the members by their subscription. `members` has their places in `all`.
fn alike<'a>(all: &[Member<'a>], members: impl Iterator<Item = u32>) -> Vec<Alike<'a>> {
    let mut found: Vec<Alike<'a>> = Vec::new();
    let mut known: SortedMap<&SortedSet<Uuid>, usize> = SortedMap::new();
    let mut last: Option<usize> = None;
    for member in members {
        let topics = all[member as usize].topics;
        let same = last.filter(|last| std::ptr::eq(found[*last].topics, topics));
        let index = same.unwrap_or_else(|| {
            *known.entry(topics).or_insert_with(|| {
                found.push(Alike { topics, members: Vec::new() });
                found.len() - 1
            })
        });
        found[index].members.push(member);
        last = Some(index);
    }
    found
}

/// The topics that exist and have subscribers, each with the places of its subscribers in `alike`.
fn subscribed(alike: &[Alike<'_>], partitions: &SortedMap<Uuid, i32>) -> SortedMap<Uuid, Vec<usize>> {
    let mut subscribed: SortedMap<Uuid, Vec<usize>> = SortedMap::new();
    for (index, group) in alike.iter().enumerate() {
        for topic in group.topics.iter().filter(|topic| partitions.contains_key(topic)) {
            subscribed.entry(*topic).or_default().push(index);
        }
    }
    subscribed
}

/// How many partitions a topic has.
fn count(partitions: &SortedMap<Uuid, i32>, topic: Uuid) -> usize {
    partitions.get(&topic).map_or(0, |count| usize::try_from(*count).unwrap_or(0))
}

/// An index as the number of a partition.
fn number(index: usize) -> i32 {
    i32::try_from(index).expect("a topic has at most i32::MAX partitions")
}

/// All places in a list of members.
fn places(members: &[Member<'_>]) -> std::ops::Range<u32> {
    0..u32::try_from(members.len()).expect("fewer than 2^32 members")
}

#[cfg(test)]
mod tests;
