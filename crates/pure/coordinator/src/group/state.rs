//! The state in the log: groups as of their last records, and offsets.
//!
//! There is a file for the records of each type of group. Records with an unknown type and malformed records are
//! ignored; the program that wrote them can still read them.
//!
//! Source: Kafka `GroupMetadataManager.replay`, `OffsetMetadataManager.replay`; record types in
//! `GroupCoordinatorRecordSerde`.

use std::sync::Arc;

use protocol::{
    Decode, DecodeError, Reader,
    codec::{self, Format, Message},
    sorted::{SortedMap, SortedSet},
    stored::{
        groups::{
            GroupMetadataKey, GroupMetadataValue, LegacyOffsetCommitKey, LegacyOffsetCommitValue, OffsetCommitKey,
            OffsetCommitValue,
        },
        split_prefix,
    },
    types::{LeaderEpoch, Offset, ProducerId, Str, Timestamp, Uuid},
};

use super::{
    consumer::records::without_group,
    offsets::{CommittedOffset, Offsets},
    streams::records::without_group as without_streams_group,
    text,
};
use crate::runtime::{Marker, Position, Record, exchange};

mod classic;
pub(super) mod consumer;
pub(in crate::group) mod share;
pub(super) mod streams;

pub(super) use self::{
    classic::{StoredClassic, StoredMember},
    consumer::ConsumerGroup,
    share::ShareGroup,
    streams::StreamsGroup,
};

/// The state after replaying a partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    groups: SortedMap<Arc<str>, StoredGroup>,
    pub(super) offsets: Offsets,
    /// The share groups that track each topic, so that deleting a topic visits no other groups.
    share_groups_by_topic: SortedSet<(Uuid, Arc<str>)>,
}

/// A group in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoredGroup {
    /// A classic group. This includes *simple* groups, which have only committed offsets and have no protocol type.
    Classic(StoredClassic),
    /// A group of one of the newer protocols.
    Later(LaterGroup),
}

impl StoredGroup {
    /// The group, if it is of one of the newer protocols.
    pub(super) const fn later(&self) -> Option<&LaterGroup> {
        match self {
            Self::Classic(_) => None,
            Self::Later(group) => Some(group),
        }
    }
}

/// A group of one of the newer protocols.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LaterGroup {
    /// KIP-848.
    Consumer(ConsumerGroup),
    /// KIP-932.
    Share(ShareGroup),
    /// KIP-1071.
    Streams(StreamsGroup),
}

/// How many members are at rest in each epoch. Each step of a member needs the state of the group, and with this count
/// it looks at none of the others, even if there are thousands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct AtRest(SortedMap<i32, usize>);

impl AtRest {
    /// Moves a member that is at rest from one epoch to another. `None` stands for a member that has something to give
    /// up or to wait for, or that is not in the group.
    fn change(&mut self, before: Option<i32>, now: Option<i32>) {
        if let Some(count) = before.and_then(|epoch| self.0.get_mut(&epoch)) {
            *count -= 1;
        }
        if let Some(epoch) = now {
            *self.0.entry(epoch).or_default() += 1;
        }
        self.0.retain(|_, count| *count > 0);
    }

    /// The name of the group's state, as ListGroups has it.
    fn state(&self, members: usize, epoch: i32, target_epoch: i32) -> &'static str {
        if members == 0 {
            "Empty"
        } else if epoch > target_epoch {
            "Assigning"
        } else if self.0.get(&target_epoch) == Some(&members) {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}

/// A record of a group.
pub(super) struct Replayed<'a> {
    /// The type of the record, which is the beginning of the key.
    pub record_type: i16,
    /// The whole key.
    pub key: &'a [u8],
    /// Its value, with its version; `None` for a tombstone.
    pub value: Option<&'a [u8]>,
}

impl<'a> Replayed<'a> {
    /// The key after the record type.
    pub(super) fn key<K: Message + Decode<'a>>(&self) -> Result<K, DecodeError> {
        codec::decode_exact(split_prefix(self.key)?.1, 0)
    }

    /// The value.
    pub(super) fn value<V: Message + Decode<'a>>(&self) -> Result<Option<V>, DecodeError> {
        self.value.map(versioned).transpose()
    }
}

/// The records of one type of group.
pub(super) trait Family: Default {
    /// The types of its records, in the order in which to delete a group. Kafka refuses to load a partition in which
    /// the group is deleted before its target assignment, or a member before its own assignment.
    ///
    /// Source: Kafka `createGroupTombstoneRecords` of `ConsumerGroup`, `ShareGroup`, `StreamsGroup`.
    const RECORD_TYPES: &'static [i16];

    /// The group, if it is of this type.
    fn of(group: &mut LaterGroup) -> Option<&mut Self>;

    /// Wraps it as a group of any type.
    fn later(self) -> LaterGroup;

    /// Applies a record.
    fn replay(&mut self, record: &Replayed<'_>) -> Result<(), DecodeError>;

    /// Whether nothing is left of it after a tombstone.
    fn is_gone(&self) -> bool;
}

impl LaterGroup {
    /// Whether it has no members.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Consumer(group) => group.is_empty(),
            Self::Share(group) => group.is_empty(),
            Self::Streams(group) => group.is_empty(),
        }
    }

    /// The type of the group and of its protocol in ListGroups.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Consumer(_) => "consumer",
            Self::Share(_) => "share",
            Self::Streams(_) => "streams",
        }
    }

    /// The name of its state in ListGroups.
    pub(super) fn state(&self) -> &'static str {
        match self {
            Self::Consumer(group) => group.state(),
            Self::Share(group) => group.state(),
            Self::Streams(group) => group.state(),
        }
    }

    /// The records that delete it, without its offsets.
    pub(super) fn tombstones(&self, id: &str) -> Vec<Record> {
        match self {
            Self::Consumer(group) => without_group(id, group),
            Self::Share(group) => group.tombstones(id),
            Self::Streams(group) => without_streams_group(id, group),
        }
    }
}

impl State {
    /// Whether there are neither groups nor offsets.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.offsets.all().next().is_none()
    }

    /// The group with this id.
    pub(super) fn group(&self, id: &str) -> Option<(&Arc<str>, &StoredGroup)> {
        self.groups.get_key_value(id)
    }

    /// All groups, by id.
    pub(super) fn groups(&self) -> impl Iterator<Item = (&Arc<str>, &StoredGroup)> {
        self.groups.iter()
    }

    /// The classic groups, by id.
    pub(super) fn classic_groups(&self) -> impl Iterator<Item = (&Arc<str>, &StoredClassic)> {
        self.groups.iter().filter_map(|(id, group)| match group {
            StoredGroup::Classic(classic) => Some((id, classic)),
            StoredGroup::Later(_) => None,
        })
    }

    /// The groups of the newer protocols, by id.
    pub(super) fn later_groups(&self) -> impl Iterator<Item = (&Arc<str>, &LaterGroup)> {
        self.groups.iter().filter_map(|(id, group)| match group {
            StoredGroup::Later(group) => Some((id, group)),
            StoredGroup::Classic(_) => None,
        })
    }

    /// The IDs of the share groups that track a topic.
    pub(super) fn share_groups_of(&self, topic: Uuid) -> impl Iterator<Item = &Arc<str>> {
        let from = self.share_groups_by_topic.range((topic, Arc::<str>::default())..);
        from.take_while(move |(id, _)| *id == topic).map(|(_, group)| group)
    }

    /// The topics that a share group tracks; none for a group of another type.
    fn tracked_topics(&self, id: &str) -> Vec<Uuid> {
        let Some(StoredGroup::Later(LaterGroup::Share(group))) = self.groups.get(id) else { return Vec::new() };
        let Some(tracked) = &group.tracked else { return Vec::new() };
        tracked.initializing.keys().chain(tracked.initialized.keys()).chain(tracked.deleting.keys()).copied().collect()
    }

    /// Changes one group, and updates the index of share groups.
    fn change_group<R>(&mut self, id: &str, change: impl FnOnce(&mut Self) -> R) -> R {
        let before = self.tracked_topics(id);
        let result = change(self);
        let after = self.tracked_topics(id);
        if before != after {
            let id = Arc::<str>::from(id);
            before.into_iter().for_each(|topic| _ = self.share_groups_by_topic.remove(&(topic, Arc::clone(&id))));
            self.share_groups_by_topic.extend(after.into_iter().map(|topic| (topic, Arc::clone(&id))));
        }
        result
    }

    /// Swaps the stored group with `group`. Either may be `None`.
    pub(super) fn exchange_group(&mut self, id: &Arc<str>, group: &mut Option<StoredGroup>) {
        self.change_group(id, |state| exchange(&mut state.groups, id, group));
    }

    /// Applies a record. Unknown and malformed records have no effect.
    pub fn replay(&mut self, at: Position, key: &[u8], value: Option<&[u8]>) {
        // Kafka stops loading at a record that it cannot read, and the whole partition is unavailable. Here, such a
        // record affects only one offset or group.
        let _ = self.try_replay(at, key, value);
    }

    /// Ends a transaction whose offsets were replayed earlier.
    pub fn end_transaction(&mut self, producer: ProducerId, marker: Marker) {
        self.offsets.end_transaction(producer, marker);
    }

    fn try_replay(&mut self, at: Position, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let (record_type, rest) = split_prefix(key)?;
        match record_type {
            LegacyOffsetCommitKey::KEY => {
                let key: LegacyOffsetCommitKey<'_> = codec::decode_exact(rest, 0)?;
                let value = value.map(versioned::<LegacyOffsetCommitValue<'_>>).transpose()?;
                let offset = value.map(|value| CommittedOffset {
                    record: at.offset,
                    offset: Offset(value.offset),
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: value.metadata.to_text().into(),
                    committed: value.commit_timestamp,
                    expires: None,
                    topic_id: Uuid::ZERO,
                    is_mirrored: false,
                    may_be_ahead: false,
                });
                self.replay_offset(at, &key.group, &key.topic, key.partition, offset);
            }
            OffsetCommitKey::KEY => {
                let key: OffsetCommitKey<'_> = codec::decode_exact(rest, 0)?;
                let value = value.map(versioned::<OffsetCommitValue<'_>>).transpose()?;
                let offset = value.map(|value| CommittedOffset {
                    record: at.offset,
                    offset: Offset(value.offset),
                    leader_epoch: LeaderEpoch(value.leader_epoch),
                    metadata: value.metadata.to_text().into(),
                    committed: value.commit_timestamp,
                    expires: (value.expire_timestamp != Timestamp::NONE).then_some(value.expire_timestamp),
                    topic_id: value.topic_id,
                    is_mirrored: value.is_mirrored,
                    may_be_ahead: value.may_be_ahead,
                });
                self.replay_offset(at, &key.group, &key.topic, key.partition, offset);
            }
            GroupMetadataKey::KEY => {
                let key: GroupMetadataKey<'_> = codec::decode_exact(rest, 0)?;
                let value = value.map(versioned::<GroupMetadataValue<'_>>).transpose()?;
                self.change_group(&key.group.to_text(), |state| state.replay_group(&key.group, value));
            }
            other => {
                let record = Replayed { record_type: other, key, value };
                if ConsumerGroup::RECORD_TYPES.contains(&other) {
                    self.replay_later::<ConsumerGroup>(&record)?;
                } else if ShareGroup::RECORD_TYPES.contains(&other) {
                    self.replay_later::<ShareGroup>(&record)?;
                } else if StreamsGroup::RECORD_TYPES.contains(&other) {
                    self.replay_later::<StreamsGroup>(&record)?;
                }
            }
        }
        Ok(())
    }

    fn replay_offset(
        &mut self,
        at: Position,
        group: &Str<'_>,
        topic: &Str<'_>,
        partition: i32,
        offset: Option<CommittedOffset>,
    ) {
        let (group, topic) = (group.to_text(), topic.to_text());
        let Some(offset) = offset else {
            self.offsets.remove(&group, &topic, partition);
            return;
        };
        let group = match self.groups.get_key_value(&*group) {
            Some((id, _)) => Arc::clone(id),
            None => {
                let id = Arc::<str>::from(group);
                self.groups.insert(Arc::clone(&id), StoredGroup::Classic(StoredClassic::default()));
                id
            }
        };
        self.offsets.put(at.transaction, &group, &topic, partition, offset);
    }

    fn replay_group(&mut self, id: &Str<'_>, value: Option<GroupMetadataValue<'_>>) {
        let id = text(id);
        match value {
            Some(value) => {
                self.groups.insert(id, StoredGroup::Classic(StoredClassic::from(value)));
            }
            // This tombstone is also written when a group changes to another protocol. Its records may come in either
            // order.
            None if matches!(self.groups.get(&id), Some(StoredGroup::Classic(_))) => {
                self.groups.remove(&id);
            }
            None => {}
        }
    }

    fn replay_later<G: Family>(&mut self, record: &Replayed<'_>) -> Result<(), DecodeError> {
        let id = group_of(record.key)?;
        let id = id.to_text();
        self.change_group(&id, |state| state.replay_into::<G>(&id, record))
    }

    fn replay_into<G: Family>(&mut self, id: &str, record: &Replayed<'_>) -> Result<(), DecodeError> {
        let known = self.groups.get_mut(id).and_then(|group| match group {
            StoredGroup::Later(group) => G::of(group),
            StoredGroup::Classic(_) => None,
        });
        if let Some(group) = known {
            group.replay(record)?;
            if record.value.is_none() && group.is_gone() {
                self.groups.remove(id);
            }
        } else if record.value.is_some() {
            let mut group = G::default();
            group.replay(record)?;
            self.groups.insert(id.into(), StoredGroup::Later(group.later()));
        }
        Ok(())
    }
}

/// The group that a record belongs to. After the record type, every key begins with the group ID in the plain encoding.
pub(super) fn group_of(key: &[u8]) -> Result<Str<'_>, DecodeError> {
    Str::decode(&mut Reader::new(split_prefix(key)?.1), Format { version: 0, flexible: false })
}

/// Decodes a value after its version.
fn versioned<'a, M: Message + Decode<'a>>(bytes: &'a [u8]) -> Result<M, DecodeError> {
    let (version, rest) = split_prefix(bytes)?;
    codec::decode(rest, version)
}
