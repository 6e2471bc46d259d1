//! Computes the targets of all members.
//!
//! The assignor starts from the last targets and not from what members have, so a rebalance that begins during another
//! one moves nothing twice.
//!
//! Source: Kafka `TargetAssignmentBuilder`, `ConsumerGroup.computePreferredServerAssignor`.

use std::sync::Arc;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Timestamp, Uuid},
};

use super::{draft::Draft, records};
use crate::group::{
    ClusterMetadata,
    assignor::{self, Partitions},
    state::consumer::{Member, TopicNames},
};

/// An assignor of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// Spreads partitions evenly, and moves as few as possible.
    Uniform,
    /// Gives every member a range of each topic.
    Range,
}

impl Assignor {
    /// The assignor with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    /// Its name in requests and configs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

impl Draft<'_> {
    /// Whether the last targets are old enough to compute new ones. Always true if the log does not say when they were
    /// computed, or if the clock was set back.
    pub(super) fn may_assign(&self) -> bool {
        let interval_ms = i64::from(self.topics.group_setting(&self.id, "consumer.assignment.interval.ms"));
        let Timestamp(last) = self.group.target_time;
        last == 0 || !(0..interval_ms).contains(&self.now.wall.0.saturating_sub(last))
    }

    /// Computes the targets for an epoch of the group, in which `member` has joined or changed. It takes the place of
    /// `replaced`. Returns its own target.
    pub(super) fn assign(&mut self, epoch: i32, member: &Member, replaced: Option<&Arc<str>>) -> Arc<Partitions> {
        let target_of = |id: &Arc<str>| self.group.targets().get(id);
        let others = self.group.members().values().filter(|other| other.id != member.id && replaced != Some(&other.id));
        let mut members: Vec<&Member> = others.map(|other| &**other).collect();
        let own_place = members.partition_point(|other| other.id < member.id);
        members.insert(own_place, member);
        let mut subscriptions = Subscriptions::new(self.topics);
        let places: Vec<usize> = members
            .iter()
            .map(|member| subscriptions.of(&member.topics, member.pattern().and_then(|pattern| self.matched(pattern))))
            .collect();
        let nothing = Partitions::new();
        let mut specs: Vec<assignor::Member<'_>> = members
            .iter()
            .zip(&places)
            .map(|(member, place)| assignor::Member {
                id: &member.id,
                instance_id: member.instance_id.as_deref(),
                topics: &subscriptions.ids[*place],
                target: target_of(&member.id).map_or(&nothing, |target| target),
            })
            .collect();
        if let Some(target) = replaced.and_then(target_of) {
            specs[own_place].target = target;
        }
        let topics = subscriptions.ids.iter().flatten();
        let partitions: SortedMap<Uuid, i32> = topics.map(|id| (*id, self.topics.partition_count(*id))).collect();
        let targets = match self.assignor(member, replaced) {
            Assignor::Uniform => assignor::uniform(&specs, &partitions),
            Assignor::Range => assignor::range(&specs, &partitions),
        };
        let mut own = Arc::default();
        for (of, target) in members.iter().zip(targets) {
            // Targets that were taken over are in a record already.
            let before = match replaced {
                Some(replaced) if of.id == member.id => target_of(replaced),
                _ => target_of(&of.id),
            };
            if before.is_none_or(|before| **before != target) {
                self.outcome.records.push(records::target(&self.id, &of.id, &target));
            }
            if of.id == member.id {
                own = Arc::new(target);
            }
        }
        self.outcome.records.push(records::target_epoch(&self.id, epoch, self.now.wall));
        own
    }

    /// Whether the group switches to another assignor when `member` becomes `updated`.
    pub(super) fn switches_assignor(&self, member: &Member, updated: &Member, replaced: Option<&Arc<str>>) -> bool {
        // Counting the votes visits every member, which an ordinary heartbeat must not do.
        updated.assignor != member.assignor && self.assignor(updated, replaced) != self.assignor(member, replaced)
    }

    /// The assignor that most members want, or else the first one of the broker.
    fn assignor(&self, member: &Member, replaced: Option<&Arc<str>>) -> Assignor {
        let others = self.group.members().values().filter(|other| other.id != member.id && replaced != Some(&other.id));
        preferred(others.map(|other| &**other).chain([member])).unwrap_or(self.config.consumer.assignors[0])
    }
}

/// The assignor that most members want.
pub(super) fn preferred<'a>(members: impl Iterator<Item = &'a Member>) -> Option<Assignor> {
    let mut votes: SortedMap<Assignor, usize> = SortedMap::new();
    for assignor in members.filter_map(|member| Assignor::named(member.assignor.as_ref()?)) {
        *votes.entry(assignor).or_default() += 1;
    }
    votes
        .into_iter()
        .max_by_key(|(assignor, votes)| (*votes, std::cmp::Reverse(*assignor)))
        .map(|(assignor, _)| assignor)
}

/// The ids of the topics to which members subscribe; each set once, because most members subscribe alike.
struct Subscriptions<'a> {
    metadata: &'a dyn ClusterMetadata,
    known: SortedMap<(*const TopicNames, *const TopicNames), usize>,
    ids: Vec<SortedSet<Uuid>>,
}

impl<'a> Subscriptions<'a> {
    fn new(metadata: &'a dyn ClusterMetadata) -> Self {
        Self { metadata, known: SortedMap::new(), ids: Vec::new() }
    }

    fn of(&mut self, names: &Arc<TopicNames>, matched: Option<&Arc<TopicNames>>) -> usize {
        let key = (Arc::as_ptr(names), matched.map_or(std::ptr::null(), Arc::as_ptr));
        *self.known.entry(key).or_insert_with(|| {
            let names = names.iter().chain(matched.into_iter().flat_map(|matched| matched.iter()));
            self.ids.push(names.filter_map(|name| self.metadata.topic_id(name)).collect());
            self.ids.len() - 1
        })
    }
}
