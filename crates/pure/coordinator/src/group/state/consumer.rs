//! The records of consumer groups.
//!
//! A member has two kinds of records: what it says about itself (type 5), and how far it has come with its assignment
//! (type 8). The partitions that it should have are in its target (type 7).
//!
//! ```text
//! epoch of the group (3) ─▶ epoch of the targets (6) ─▶ epoch of each member (8)
//! ```
//!
//! Source: Kafka `ConsumerGroup`, `ConsumerGroupMember`, `GroupMetadataManager.replay`; KIP-848, KIP-1251.

use std::sync::Arc;

use protocol::{
    DecodeError,
    codec::Message,
    persistent::PersistentMap,
    sorted::{SortedMap, SortedSet},
    stored::consumer_groups::{
        ClassicMemberMetadata, ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue,
        ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey,
        ConsumerGroupMetadataValue, ConsumerGroupPartitionMetadataKey, ConsumerGroupRegularExpressionKey,
        ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberKey,
        ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataKey,
        ConsumerGroupTargetAssignmentMetadataValue, CurrentTopicPartitions,
    },
    types::{Timestamp, Uuid},
};

use super::{AtRest, Family, LaterGroup, Replayed};
use crate::group::{
    assignor::Partitions,
    classic::{Protocol, Protocols},
    text,
};

/// The partitions of a member, each with the epoch in which the member got it.
pub(in crate::group) type Owned = SortedMap<(Uuid, i32), i32>;

/// The names of topics.
pub(in crate::group) type TopicNames = SortedSet<Arc<str>>;

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct ConsumerGroup {
    epoch: Option<i32>,
    /// The hash of the group's topics in that epoch.
    pub metadata_hash: i64,
    target_epoch: Option<i32>,
    /// When the targets were computed; 0 if unknown.
    pub target_time: Timestamp,
    members: PersistentMap<Arc<str>, Arc<Member>>,
    at_rest: AtRest,
    targets: PersistentMap<Arc<str>, Arc<Partitions>>,
    patterns: SortedMap<Arc<str>, Matched>,
    /// Whether there is a record of type 4, which Kafka no longer writes.
    pub has_partition_metadata: bool,
    /// The member that has a partition, or still has to give it up.
    ///
    /// While a compacted log is replayed, a partition can have several, because the record that released it is gone.
    owners: PersistentMap<(Uuid, i32), Vec<Arc<str>>>,
    /// The member with each instance id.
    instances: PersistentMap<Arc<str>, Arc<str>>,
    /// How many members and patterns want each topic.
    wanted: Arc<SortedMap<Arc<str>, usize>>,
    counts: Box<Counts>,
}

/// Counts over all members, so that requests need not look at each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Counts {
    /// How many members subscribe to each pattern.
    subscribers: SortedMap<Arc<str>, usize>,
    /// How many members speak the classic protocol.
    classic: usize,
    /// How many of those support each of the protocols that they list.
    supporting: SortedMap<Arc<str>, usize>,
}

/// The topics that a pattern matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Matched {
    /// Their names.
    pub topics: Arc<TopicNames>,
    /// The offset in the metadata log up to which topics were looked at.
    pub version: i64,
    /// When they were looked at.
    pub at: Timestamp,
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Member {
    pub id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// The topics to which it subscribes by name. Members with the same subscription share the set.
    pub topics: Arc<TopicNames>,
    /// The pattern to which it subscribes. If there is none, Kafka writes an empty one.
    pub pattern: Option<Arc<str>>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Arc<str>>,
    /// Set for a member that speaks the classic protocol.
    pub classic: Option<Arc<ClassicPart>>,
    /// The epoch up to which it has followed the group; -2 for a static member that has left for a while.
    pub epoch: i32,
    /// Its epoch before that, in case it did not get the answer.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Arc<Owned>,
    /// The partitions that it still has to give up.
    pub revoked: Arc<Owned>,
}

/// What a member of the classic protocol has said in its JoinGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct ClassicPart {
    pub session_timeout_ms: i32,
    pub protocols: Arc<Protocols>,
}

/// How far a member is with its assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::group) enum MemberState {
    /// It has what it should have.
    #[default]
    Stable,
    /// It has to give up partitions before it can go on to the next epoch.
    Unrevoked,
    /// It waits for partitions that others have to give up.
    Unreleased,
    /// Written by a later version.
    Unknown,
}

impl MemberState {
    const CODES: [(Self, i8); 4] =
        [(Self::Stable, 0), (Self::Unrevoked, 1), (Self::Unreleased, 2), (Self::Unknown, 127)];

    /// The number in the log.
    pub(in crate::group) fn code(self) -> i8 {
        Self::CODES.iter().find(|(state, _)| *state == self).map_or(127, |(_, code)| *code)
    }

    fn from_code(code: i8) -> Self {
        Self::CODES.iter().find(|(_, known)| *known == code).map_or(Self::Unknown, |(state, _)| *state)
    }
}

impl Member {
    /// A member that has said nothing yet.
    pub(in crate::group) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            instance_id: None,
            rack_id: None,
            client_id: Arc::default(),
            client_host: Arc::default(),
            topics: Arc::default(),
            pattern: Some(Arc::default()),
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: None,
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: Arc::default(),
            revoked: Arc::default(),
        }
    }

    /// The epoch in which it has what it should have.
    fn at_rest(&self) -> Option<i32> {
        (self.state == MemberState::Stable).then_some(self.epoch)
    }

    /// Whether it has followed the group up to this epoch.
    pub(in crate::group) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// The pattern to which it subscribes, if there is one.
    pub(in crate::group) fn pattern(&self) -> Option<&Arc<str>> {
        self.pattern.as_ref().filter(|pattern| !pattern.is_empty())
    }

    fn describe(&mut self, value: ConsumerGroupMemberMetadataValue<'_>) {
        self.instance_id = value.instance_id.as_ref().map(text);
        self.rack_id = value.rack_id.as_ref().map(text);
        self.client_id = text(&value.client_id);
        self.client_host = text(&value.client_host);
        self.topics = Arc::new(value.subscribed_topic_names.iter().map(text).collect());
        self.pattern = value.subscribed_topic_regex.as_ref().map(text);
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.assignor = value.server_assignor.as_ref().map(text);
        self.classic = value.classic_member_metadata.map(|classic| Arc::new(ClassicPart::from(classic)));
    }

    fn progress(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_code(value.state);
        self.assigned = owned(&value.assigned_partitions, value.member_epoch);
        self.revoked = owned(&value.partitions_pending_revocation, value.member_epoch);
    }
}

impl From<ClassicMemberMetadata<'_>> for ClassicPart {
    fn from(value: ClassicMemberMetadata<'_>) -> Self {
        let protocols = value.supported_protocols.into_iter();
        let protocols = protocols.map(|p| Protocol { name: text(&p.name), metadata: p.metadata.into() });
        Self { session_timeout_ms: value.session_timeout_ms, protocols: Arc::new(protocols.collect()) }
    }
}

/// Partitions from the log. Before Kafka 4.3 they had no epochs, and the member's is the best guess.
fn owned(topics: &[CurrentTopicPartitions], member_epoch: i32) -> Arc<Owned> {
    let partitions = topics.iter().flat_map(|topic| {
        let epochs = topic.assignment_epochs.as_ref().filter(|epochs| epochs.len() == topic.partitions.len());
        let epoch = move |i: usize| epochs.map_or(member_epoch.max(0), |epochs| epochs[i]);
        topic.partitions.iter().enumerate().map(move |(i, partition)| ((topic.topic_id, *partition), epoch(i)))
    });
    Arc::new(partitions.collect())
}

impl Family for ConsumerGroup {
    const RECORD_TYPES: &'static [i16] = &[8, 7, 6, 5, 16, 4, 3];

    fn of(group: &mut LaterGroup) -> Option<&mut Self> {
        if let LaterGroup::Consumer(group) = group { Some(group) } else { None }
    }

    fn later(self) -> LaterGroup {
        LaterGroup::Consumer(self)
    }

    fn replay(&mut self, record: &Replayed<'_>) -> Result<(), DecodeError> {
        match record.record_type {
            ConsumerGroupMetadataKey::KEY => {
                let value = record.value::<ConsumerGroupMetadataValue>()?;
                self.epoch = value.as_ref().map(|value| value.epoch);
                self.metadata_hash = value.map_or(0, |value| value.metadata_hash);
            }
            ConsumerGroupPartitionMetadataKey::KEY => self.has_partition_metadata = record.value.is_some(),
            ConsumerGroupMemberMetadataKey::KEY => {
                let id = text(&record.key::<ConsumerGroupMemberMetadataKey<'_>>()?.member_id);
                match record.value::<ConsumerGroupMemberMetadataValue<'_>>()? {
                    Some(value) => self.update(&id, |member| member.describe(value)),
                    None => self.remove(&id),
                }
            }
            ConsumerGroupTargetAssignmentMetadataKey::KEY => {
                let value = record.value::<ConsumerGroupTargetAssignmentMetadataValue>()?;
                self.target_epoch = value.as_ref().map(|value| value.assignment_epoch);
                self.target_time = value.map_or(Timestamp(0), |value| value.assignment_timestamp);
            }
            ConsumerGroupTargetAssignmentMemberKey::KEY => {
                let id = text(&record.key::<ConsumerGroupTargetAssignmentMemberKey<'_>>()?.member_id);
                match record.value::<ConsumerGroupTargetAssignmentMemberValue>()? {
                    Some(value) => {
                        let partitions = value
                            .topic_partitions
                            .iter()
                            .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
                        self.targets.insert(id, Arc::new(partitions.collect()));
                    }
                    None => _ = self.targets.remove(&id),
                }
            }
            ConsumerGroupCurrentMemberAssignmentKey::KEY => {
                let id = text(&record.key::<ConsumerGroupCurrentMemberAssignmentKey<'_>>()?.member_id);
                match record.value::<ConsumerGroupCurrentMemberAssignmentValue>()? {
                    Some(value) => self.update(&id, |member| member.progress(&value)),
                    None if self.members.contains_key(&id) => {
                        let gone = ConsumerGroupCurrentMemberAssignmentValue {
                            member_epoch: -1,
                            previous_member_epoch: -1,
                            ..ConsumerGroupCurrentMemberAssignmentValue::default()
                        };
                        self.update(&id, |member| member.progress(&gone));
                    }
                    None => {}
                }
            }
            _ => {
                let pattern = text(&record.key::<ConsumerGroupRegularExpressionKey<'_>>()?.regular_expression);
                let value = record.value::<ConsumerGroupRegularExpressionValue<'_>>()?;
                self.match_pattern(
                    pattern,
                    value.map(|value| Matched {
                        topics: Arc::new(value.topics.iter().map(text).collect()),
                        version: value.version,
                        at: value.timestamp,
                    }),
                );
            }
        }
        Ok(())
    }

    fn is_gone(&self) -> bool {
        self.epoch.is_none()
            && self.target_epoch.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.patterns.is_empty()
            && !self.has_partition_metadata
    }
}

impl ConsumerGroup {
    /// Its epoch, which increases whenever it needs another assignment.
    pub(in crate::group) fn epoch(&self) -> i32 {
        self.epoch.unwrap_or(1)
    }

    /// The epoch for which the targets were computed.
    pub(in crate::group) fn target_epoch(&self) -> i32 {
        self.target_epoch.unwrap_or(0)
    }

    /// Its members, by id.
    pub(in crate::group) const fn members(&self) -> &PersistentMap<Arc<str>, Arc<Member>> {
        &self.members
    }

    /// The targets of its members.
    pub(in crate::group) const fn targets(&self) -> &PersistentMap<Arc<str>, Arc<Partitions>> {
        &self.targets
    }

    /// The patterns to which members subscribe.
    pub(in crate::group) const fn patterns(&self) -> &SortedMap<Arc<str>, Matched> {
        &self.patterns
    }

    /// The member with this instance id.
    pub(in crate::group) fn static_member(&self, instance_id: &str) -> Option<&Arc<Member>> {
        self.members.get(self.instances.get(instance_id)?)
    }

    /// The member that has a partition, or still has to give it up.
    pub(in crate::group) fn owner(&self, partition: &(Uuid, i32)) -> Option<&Arc<str>> {
        self.owners.get(partition)?.last()
    }

    /// How many members and patterns want each topic.
    pub(in crate::group) fn wanted(&self) -> &SortedMap<Arc<str>, usize> {
        &self.wanted
    }

    /// How many members subscribe to a pattern.
    pub(in crate::group) fn subscribers(&self, pattern: &str) -> usize {
        self.counts.subscribers.get(pattern).copied().unwrap_or(0)
    }

    /// How many members speak the classic protocol.
    pub(in crate::group) fn classic_count(&self) -> usize {
        self.counts.classic
    }

    /// Whether all members of the classic protocol support a protocol that they list.
    pub(in crate::group) fn share(&self, protocol: &str) -> bool {
        self.counts.supporting.get(protocol).copied().unwrap_or(0) == self.counts.classic
    }

    /// Whether it has no members.
    pub(in crate::group) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The name of its state.
    pub(in crate::group) fn state(&self) -> &'static str {
        self.at_rest.state(self.members.len(), self.epoch(), self.target_epoch())
    }

    /// A consumer group that was of another type before, with this epoch, these members and their targets.
    pub(in crate::group) fn converted(epoch: i32, members: Vec<(Member, Partitions)>) -> Self {
        let mut group = Self { epoch: Some(epoch), target_epoch: Some(epoch), ..Self::default() };
        for (member, target) in members {
            group.targets.insert(Arc::clone(&member.id), Arc::new(target));
            let id = Arc::clone(&member.id);
            group.update(&id, |new| *new = member);
        }
        group
    }

    fn update(&mut self, id: &Arc<str>, change: impl FnOnce(&mut Member)) {
        let before = self.members.get(id).cloned();
        let mut member = before.as_deref().cloned().unwrap_or_else(|| Member::new(Arc::clone(id)));
        change(&mut member);
        // Members usually subscribe alike.
        if let Some((_, other)) = self.members.iter().next()
            && other.topics == member.topics
        {
            member.topics = Arc::clone(&other.topics);
        }
        if let Some(before) = &before {
            if !Arc::ptr_eq(&before.topics, &member.topics) {
                forget(Arc::make_mut(&mut self.wanted), before.topics.iter());
                want(Arc::make_mut(&mut self.wanted), member.topics.iter());
            }
            self.disown(before);
            self.discount(before);
        } else {
            want(Arc::make_mut(&mut self.wanted), member.topics.iter());
        }
        want(&mut self.counts.subscribers, member.pattern().into_iter());
        if let Some(classic) = &member.classic {
            self.counts.classic += 1;
            want(&mut self.counts.supporting, classic.protocols.distinct_names());
        }
        for partition in member.assigned.keys().chain(member.revoked.keys()) {
            self.owners.get_or_insert_with(*partition, || Vec::with_capacity(1)).push(Arc::clone(id));
        }
        if let Some(instance) = &member.instance_id {
            self.instances.insert(Arc::clone(instance), Arc::clone(id));
        }
        self.at_rest.change(before.and_then(|before| before.at_rest()), member.at_rest());
        self.members.insert(Arc::clone(id), Arc::new(member));
    }

    fn remove(&mut self, id: &str) {
        let Some(member) = self.members.take(id) else { return };
        self.at_rest.change(member.at_rest(), None);
        forget(Arc::make_mut(&mut self.wanted), member.topics.iter());
        self.disown(&member);
        self.discount(&member);
    }

    /// Removes a member from the counts of patterns and of the classic protocol.
    fn discount(&mut self, member: &Member) {
        forget(&mut self.counts.subscribers, member.pattern().into_iter());
        if let Some(classic) = &member.classic {
            self.counts.classic -= 1;
            forget(&mut self.counts.supporting, classic.protocols.distinct_names());
        }
    }

    /// Frees a member's instance id and partitions. In a log that is only partly compacted, another member may have
    /// them already.
    fn disown(&mut self, member: &Member) {
        if let Some(instance) = &member.instance_id
            && self.instances.get(instance) == Some(&member.id)
        {
            self.instances.remove(instance);
        }
        for partition in member.assigned.keys().chain(member.revoked.keys()) {
            let Some(owners) = self.owners.get_mut(partition) else { continue };
            owners.retain(|owner| *owner != member.id);
            if owners.is_empty() {
                self.owners.remove(partition);
            }
        }
    }

    fn match_pattern(&mut self, pattern: Arc<str>, matched: Option<Matched>) {
        if let Some(matched) = &matched {
            want(Arc::make_mut(&mut self.wanted), matched.topics.iter());
        }
        let before = match matched {
            Some(matched) => self.patterns.insert(pattern, matched),
            None => self.patterns.remove(&pattern),
        };
        if let Some(before) = before {
            forget(Arc::make_mut(&mut self.wanted), before.topics.iter());
        }
    }
}

fn want<'a>(wanted: &mut SortedMap<Arc<str>, usize>, names: impl Iterator<Item = &'a Arc<str>>) {
    for name in names {
        *wanted.entry(Arc::clone(name)).or_default() += 1;
    }
}

fn forget<'a>(wanted: &mut SortedMap<Arc<str>, usize>, names: impl Iterator<Item = &'a Arc<str>>) {
    for name in names {
        if let Some(count) = wanted.get_mut(name) {
            *count -= 1;
            if *count == 0 {
                wanted.remove(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_member_with_a_partition_owns_it_in_any_order_of_replay() {
        let (partition, ids) = ((Uuid::ONE, 0), ["a", "b"].map(Arc::<str>::from));
        for (stale, current) in [(&ids[0], &ids[1]), (&ids[1], &ids[0])] {
            let mut group = ConsumerGroup::default();
            for id in &ids {
                group.update(id, |member| member.assigned = Arc::new(Owned::from([(partition, 1)])));
            }
            group.update(stale, |member| member.assigned = Arc::default());
            assert_eq!(group.owner(&partition), Some(current));
            group.remove(current);
            assert_eq!(group.owner(&partition), None);
        }
    }
}
