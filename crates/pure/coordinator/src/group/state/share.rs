//! The records of share groups.
//!
//! Source: Kafka `ShareGroup`, `ShareGroupMember`, `GroupMetadataManager.replay`; KIP-932.

use std::sync::Arc;

use protocol::{
    DecodeError, Encode,
    codec::{self, Message},
    persistent::PersistentMap,
    sorted::{SortedMap, SortedSet},
    stored::{
        prefixed,
        share_groups::{
            CurrentTopicPartitions, MirrorOrigin, ShareGroupCurrentMemberAssignmentKey,
            ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue,
            ShareGroupMetadataKey, ShareGroupMetadataValue, ShareGroupStatePartitionMetadataKey,
            ShareGroupStatePartitionMetadataValue, ShareGroupTargetAssignmentMemberKey,
            ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataKey,
            ShareGroupTargetAssignmentMetadataValue, TargetTopicPartition, TopicInfo, TopicPartitionsInfo,
        },
        split_prefix,
    },
    types::{Str, Timestamp, Uuid},
};

use super::{Family, LaterGroup, Replayed, versioned};
use crate::{
    group::{assignor::Partitions, text},
    runtime::Record,
};

/// A share group in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct ShareGroup {
    epoch: Option<i32>,
    /// A hash over the topics that it reads.
    pub metadata_hash: i64,
    pub members: PersistentMap<Arc<str>, Arc<ShareMember>>,
    /// What the last assignment gave each member.
    pub target: PersistentMap<Arc<str>, Arc<Partitions>>,
    assigned: Option<(i32, Timestamp)>,
    /// The partitions whose state the share coordinators keep.
    pub tracked: Option<Tracked>,
}

/// A member of a share group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct ShareMember {
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// The names of the topics that it wants to read.
    pub topics: SortedSet<Arc<str>>,
    pub epoch: i32,
    /// Its epoch before; -1 if there was none.
    pub previous_epoch: i32,
    pub assigned: Arc<Partitions>,
}

/// Partitions by topic id, with the names of the topics.
pub type Topics = SortedMap<Uuid, (Arc<str>, SortedSet<i32>)>;

/// The partitions whose state the share coordinators keep, by how far that is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct Tracked {
    /// The state was requested, and may not exist yet.
    pub initializing: Topics,
    /// The state exists.
    pub initialized: Topics,
    /// The state is being deleted, or is already gone.
    pub deleting: SortedMap<Uuid, Arc<str>>,
    /// By topic ID and partition. Only those of initialized topics are stored.
    pub origins: SortedMap<(Uuid, i32), MirrorOrigin>,
}

/// Adds partitions to those of the same topics.
pub(in crate::group) fn add(topics: &mut Topics, more: &Topics) {
    for (id, (name, partitions)) in more {
        topics.entry(*id).or_insert_with(|| (Arc::clone(name), SortedSet::new())).1.extend(partitions);
    }
}

/// Adds one partition.
pub(in crate::group) fn insert(topics: &mut Topics, id: Uuid, name: &Arc<str>, partition: i32) {
    topics.entry(id).or_insert_with(|| (Arc::clone(name), SortedSet::new())).1.insert(partition);
}

/// Takes partitions out.
pub(in crate::group) fn take(topics: &mut Topics, less: &Topics) {
    topics.retain(|id, (_, partitions)| {
        if let Some((_, taken)) = less.get(id) {
            partitions.retain(|partition| !taken.contains(partition));
        }
        !partitions.is_empty()
    });
}

impl Family for ShareGroup {
    const RECORD_TYPES: &'static [i16] = &[14, 13, 12, 10, 15, 11];

    fn of(group: &mut LaterGroup) -> Option<&mut Self> {
        if let LaterGroup::Share(group) = group { Some(group) } else { None }
    }

    fn later(self) -> LaterGroup {
        LaterGroup::Share(self)
    }

    fn replay(&mut self, record: &Replayed<'_>) -> Result<(), DecodeError> {
        let (_, key) = split_prefix(record.key)?;
        match record.record_type {
            ShareGroupMemberMetadataKey::KEY => {
                let id = text(&codec::decode_exact::<ShareGroupMemberMetadataKey<'_>>(key, 0)?.member_id);
                let Some(value) = record.value else {
                    self.members.remove(&id);
                    return Ok(());
                };
                let value: ShareGroupMemberMetadataValue<'_> = versioned(value)?;
                let member = Arc::make_mut(self.members.get_or_insert_with(id, new_member));
                member.rack = value.rack_id.as_ref().map(text);
                member.client_id = text(&value.client_id);
                member.client_host = text(&value.client_host);
                member.topics = value.subscribed_topic_names.iter().map(text).collect();
            }
            ShareGroupCurrentMemberAssignmentKey::KEY => {
                let id = text(&codec::decode_exact::<ShareGroupCurrentMemberAssignmentKey<'_>>(key, 0)?.member_id);
                let value = record.value.map(versioned::<ShareGroupCurrentMemberAssignmentValue>).transpose()?;
                let Some(value) = value else {
                    if let Some(member) = self.members.get_mut(&id) {
                        let member = Arc::make_mut(member);
                        (member.epoch, member.previous_epoch) = (-1, -1);
                        member.assigned = Arc::default();
                    }
                    return Ok(());
                };
                let member = Arc::make_mut(self.members.get_or_insert_with(id, new_member));
                (member.epoch, member.previous_epoch) = (value.member_epoch, value.previous_member_epoch);
                let partitions = value.assigned_partitions.iter();
                member.assigned = Arc::new(partitions.flat_map(|of| listed(of.topic_id, &of.partitions)).collect());
            }
            ShareGroupTargetAssignmentMemberKey::KEY => {
                let id = text(&codec::decode_exact::<ShareGroupTargetAssignmentMemberKey<'_>>(key, 0)?.member_id);
                let value = record.value.map(versioned::<ShareGroupTargetAssignmentMemberValue>).transpose()?;
                match value {
                    Some(value) => {
                        let partitions = value.topic_partitions.iter();
                        let partitions = partitions.flat_map(|of| listed(of.topic_id, &of.partitions)).collect();
                        self.target.insert(id, Arc::new(partitions));
                    }
                    None => _ = self.target.remove(&id),
                }
            }
            ShareGroupTargetAssignmentMetadataKey::KEY => {
                let value = record.value.map(versioned::<ShareGroupTargetAssignmentMetadataValue>).transpose()?;
                self.assigned = value.map(|value| (value.assignment_epoch, value.assignment_timestamp));
            }
            ShareGroupMetadataKey::KEY => {
                let value = record.value.map(versioned::<ShareGroupMetadataValue>).transpose()?;
                self.epoch = value.as_ref().map(|value| value.epoch);
                self.metadata_hash = value.map_or(0, |value| value.metadata_hash);
            }
            ShareGroupStatePartitionMetadataKey::KEY => {
                let value = record.value.map(versioned::<ShareGroupStatePartitionMetadataValue<'_>>).transpose()?;
                self.tracked = value.map(|value| Tracked {
                    initializing: topics(&value.initializing_topics),
                    initialized: topics(&value.initialized_topics),
                    deleting: value.deleting_topics.iter().map(|of| (of.topic_id, text(&of.topic_name))).collect(),
                    origins: value.initialized_topics.iter().flat_map(origins).collect(),
                });
            }
            _ => {}
        }
        Ok(())
    }

    fn is_gone(&self) -> bool {
        *self == Self::default()
    }
}

fn new_member() -> Arc<ShareMember> {
    Arc::new(ShareMember { previous_epoch: -1, ..ShareMember::default() })
}

fn listed(topic: Uuid, partitions: &[i32]) -> impl Iterator<Item = (Uuid, i32)> {
    partitions.iter().map(move |partition| (topic, *partition))
}

fn topics(infos: &[TopicPartitionsInfo<'_>]) -> Topics {
    infos.iter().map(|of| (of.topic_id, (text(&of.topic_name), of.partitions.iter().copied().collect()))).collect()
}

fn origins(of: &TopicPartitionsInfo<'_>) -> impl Iterator<Item = ((Uuid, i32), MirrorOrigin)> {
    of.mirror_origins.iter().map(|origin| ((of.topic_id, origin.partition), *origin))
}

/// Partitions grouped by topic, as in records and responses.
pub(in crate::group) fn by_topic(partitions: &Partitions) -> Vec<(Uuid, Vec<i32>)> {
    let mut topics = Vec::<(Uuid, Vec<i32>)>::new();
    for (topic, partition) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if last == topic => partitions.push(*partition),
            _ => topics.push((*topic, vec![*partition])),
        }
    }
    topics
}

impl ShareGroup {
    /// Its epoch. Like Kafka's, a new group begins at 1, and the first member raises that.
    pub(in crate::group) fn epoch(&self) -> i32 {
        self.epoch.unwrap_or(1)
    }

    /// The epoch for which the last assignment was computed.
    pub(in crate::group) fn assignment_epoch(&self) -> i32 {
        self.assigned.map_or(0, |(epoch, _)| epoch)
    }

    /// When the last assignment was computed.
    pub(in crate::group) fn assigned_at(&self) -> Option<Timestamp> {
        self.assigned.map(|(_, at)| at).filter(|at| at.0 > 0)
    }

    /// Whether it has no members.
    pub(in crate::group) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The name of its state.
    pub(in crate::group) fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    /// The records that delete it.
    pub(in crate::group) fn tombstones(&self, id: &str) -> Vec<Record> {
        let members = || self.members.keys();
        let mut records = members().map(|member| current_tombstone(id, member)).collect::<Vec<_>>();
        records.extend(self.target.keys().map(|member| target_tombstone(id, member)));
        records.push(tombstone(&ShareGroupTargetAssignmentMetadataKey { group_id: id.into() }));
        records.extend(members().map(|member| member_tombstone(id, member)));
        records.push(tombstone(&ShareGroupStatePartitionMetadataKey { group_id: id.into() }));
        records.push(tombstone(&ShareGroupMetadataKey { group_id: id.into() }));
        records
    }
}

fn encoded<M: Message + Encode>(prefix: i16, message: &M) -> Vec<u8> {
    prefixed(prefix, message, 0).expect("strings are checked to be storable where they come in")
}

fn record<K: Message + Encode, V: Message + Encode>(key: &K, value: &V) -> Record {
    Record { key: encoded(K::KEY, key), value: Some(encoded(0, value)) }
}

fn tombstone<K: Message + Encode>(key: &K) -> Record {
    Record { key: encoded(K::KEY, key), value: None }
}

/// What a member says about itself.
pub(in crate::group) fn member(group: &str, id: &str, member: &ShareMember) -> Record {
    let key = ShareGroupMemberMetadataKey { group_id: group.into(), member_id: id.into() };
    let value = ShareGroupMemberMetadataValue {
        rack_id: member.rack.as_deref().map(Str::from),
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        subscribed_topic_names: member.topics.iter().map(|name| Str::from(&**name)).collect(),
    };
    record(&key, &value)
}

/// Deletes a member.
pub(in crate::group) fn member_tombstone(group: &str, id: &str) -> Record {
    tombstone(&ShareGroupMemberMetadataKey { group_id: group.into(), member_id: id.into() })
}

/// The partitions of a member.
pub(in crate::group) fn current(group: &str, id: &str, member: &ShareMember) -> Record {
    let key = ShareGroupCurrentMemberAssignmentKey { group_id: group.into(), member_id: id.into() };
    let assigned = by_topic(&member.assigned).into_iter();
    let value = ShareGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: 0,
        assigned_partitions: assigned
            .map(|(topic_id, partitions)| CurrentTopicPartitions { topic_id, partitions })
            .collect(),
    };
    record(&key, &value)
}

/// Deletes the partitions of a member.
pub(in crate::group) fn current_tombstone(group: &str, id: &str) -> Record {
    tombstone(&ShareGroupCurrentMemberAssignmentKey { group_id: group.into(), member_id: id.into() })
}

/// The target of a member.
pub(in crate::group) fn target(group: &str, id: &str, partitions: &Partitions) -> Record {
    let key = ShareGroupTargetAssignmentMemberKey { group_id: group.into(), member_id: id.into() };
    let topics = by_topic(partitions).into_iter();
    let topic_partitions = topics.map(|(topic_id, partitions)| TargetTopicPartition { topic_id, partitions }).collect();
    record(&key, &ShareGroupTargetAssignmentMemberValue { topic_partitions })
}

/// Deletes the target of a member.
pub(in crate::group) fn target_tombstone(group: &str, id: &str) -> Record {
    tombstone(&ShareGroupTargetAssignmentMemberKey { group_id: group.into(), member_id: id.into() })
}

/// The epoch for which the assignment was computed, and the time.
pub(in crate::group) fn target_epoch(group: &str, assignment_epoch: i32, assignment_timestamp: Timestamp) -> Record {
    let key = ShareGroupTargetAssignmentMetadataKey { group_id: group.into() };
    record(&key, &ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp })
}

/// The epoch of the group.
pub(in crate::group) fn group_epoch(group: &str, epoch: i32, metadata_hash: i64) -> Record {
    record(&ShareGroupMetadataKey { group_id: group.into() }, &ShareGroupMetadataValue { epoch, metadata_hash })
}

/// The partitions whose state is kept.
pub(in crate::group) fn tracked(group: &str, tracked: &Tracked) -> Record {
    let infos = |topics: &Topics, origins: &SortedMap<(Uuid, i32), MirrorOrigin>| {
        let infos = topics.iter().map(|(topic_id, (name, partitions))| TopicPartitionsInfo {
            topic_id: *topic_id,
            topic_name: name.to_string().into(),
            partitions: partitions.iter().copied().collect(),
            mirror_origins: origins.range((*topic_id, 0)..=(*topic_id, i32::MAX)).map(|(_, origin)| *origin).collect(),
        });
        infos.collect::<Vec<_>>()
    };
    let deleting = tracked.deleting.iter();
    let value = ShareGroupStatePartitionMetadataValue {
        initializing_topics: infos(&tracked.initializing, &SortedMap::new()),
        initialized_topics: infos(&tracked.initialized, &tracked.origins),
        deleting_topics: deleting
            .map(|(topic_id, name)| TopicInfo { topic_id: *topic_id, topic_name: Str::from(&**name) })
            .collect(),
    };
    record(&ShareGroupStatePartitionMetadataKey { group_id: group.into() }, &value)
}
