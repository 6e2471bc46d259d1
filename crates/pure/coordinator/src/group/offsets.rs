//! Committed offsets, including those of open transactions.
//!
//! An offset that is committed in a transaction is in the log at once, but takes effect with the transaction's marker.
//! Until then, it is stored under its producer. When it takes effect, a newer offset may have been committed outside
//! the transaction. So each offset remembers the position of its record, and the later record wins. Compaction keeps
//! the same one.
//!
//! Source: Kafka `OffsetMetadataManager`, `OffsetAndMetadata`.

use std::sync::Arc;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Offset, ProducerId, Timestamp, Uuid},
};

use crate::{event::OffsetChange, runtime::Marker};

/// A committed offset of a group for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommittedOffset {
    /// The position of its record, to compare records from inside and outside transactions.
    pub record: Offset,
    /// The next offset to read. Like Kafka, we accept any number.
    pub offset: Offset,
    /// The epoch of the last record read, if the client knew it.
    pub leader_epoch: LeaderEpoch,
    /// Any text that the client has stored with it.
    pub metadata: Box<str>,
    /// When it was committed.
    pub committed: Timestamp,
    /// Its own expiration time, from clients before Kafka 2.1.
    pub expires: Option<Timestamp>,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// Whether a mirror copied it, as opposed to a client that committed it here.
    pub is_mirrored: bool,
    /// See [`MirroredOffset::may_be_ahead`](super::MirroredOffset::may_be_ahead).
    pub may_be_ahead: bool,
}

/// Offsets by topic and partition.
pub(super) type TopicOffsets = SortedMap<Arc<str>, SortedMap<i32, CommittedOffset>>;

/// Offsets by group.
type GroupOffsets = SortedMap<Arc<str>, TopicOffsets>;

/// All offsets in one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Offsets {
    committed: GroupOffsets,
    /// The topic and group of each entry in `committed`, so that deleting a topic visits no other offsets.
    by_topic: SortedSet<(Arc<str>, Arc<str>)>,
    /// By the producer of the transaction. No inner map is empty.
    pending: SortedMap<ProducerId, GroupOffsets>,
    /// How many open transactions have an offset for each partition of a group, so that no lookup goes through all
    /// transactions. No inner map is empty.
    open: OfPartitions<usize>,
}

impl Offsets {
    /// All committed offsets of a group.
    pub(super) fn of_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.committed.get(group)
    }

    /// A committed offset.
    pub(super) fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.committed.get(group)?.get(topic)?.get(&partition)
    }

    /// Whether an open transaction has committed an offset for this partition.
    pub(super) fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        let topics = self.open.get(group).and_then(|topics| topics.get(topic));
        topics.is_some_and(|partitions| partitions.contains_key(&partition))
    }

    /// Whether an open transaction has committed an offset for the group.
    pub(super) fn has_pending(&self, group: &str) -> bool {
        self.open.contains_key(group)
    }

    /// The partitions of a group that have a committed or pending offset; those with both occur twice.
    pub(super) fn partitions<'a>(&'a self, group: &'a str) -> impl Iterator<Item = (&'a Arc<str>, i32)> {
        let all = std::iter::once(&self.committed).chain(self.pending.values());
        all.filter_map(move |groups| groups.get(group))
            .flatten()
            .flat_map(|(topic, partitions)| partitions.keys().map(move |partition| (topic, *partition)))
    }

    /// All committed and pending offsets, with group, topic and partition.
    pub(super) fn all(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, &CommittedOffset)> {
        self.committed().chain(self.pending())
    }

    /// The committed offsets for a topic, with group, topic and partition.
    pub(super) fn of_topic(&self, topic: &str) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, &CommittedOffset)> {
        let start: (Arc<str>, Arc<str>) = (topic.into(), Arc::default());
        self.by_topic.range(start..).take_while(move |(name, _)| **name == *topic).flat_map(move |(topic, group)| {
            let partitions = self.committed[group][topic].iter();
            partitions.map(move |(partition, offset)| (group, topic, *partition, offset))
        })
    }

    /// The offsets of all open transactions, with group, topic and partition.
    pub(super) fn pending(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, &CommittedOffset)> {
        self.pending.values().flat_map(each)
    }

    /// All committed offsets, with group, topic and partition.
    pub(super) fn committed(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, &CommittedOffset)> {
        each(&self.committed)
    }

    /// Stores an offset, either directly or as part of an open transaction.
    pub(super) fn put(
        &mut self,
        transaction: Option<ProducerId>,
        group: &Arc<str>,
        topic: &str,
        partition: i32,
        offset: CommittedOffset,
    ) {
        let Some(producer) = transaction else {
            return self.insert_committed(group, topic, partition, offset);
        };
        let topic = Arc::<str>::from(topic);
        if insert(self.pending.entry(producer).or_default(), group, Arc::clone(&topic), partition, offset) {
            let topics = self.open.entry(Arc::clone(group)).or_default();
            *topics.entry(topic).or_default().entry(partition).or_default() += 1;
        }
    }

    /// The name of a topic, and the committed offset for one of its partitions.
    pub(super) fn known(&self, group: &str, topic: &str, partition: i32) -> (Arc<str>, Option<CommittedOffset>) {
        match self.committed.get(group).and_then(|topics| topics.get_key_value(topic)) {
            Some((topic, partitions)) => (Arc::clone(topic), partitions.get(&partition).cloned()),
            None => (topic.into(), None),
        }
    }

    /// What becomes of the committed offset of a partition if it is replaced by `new`; `None` if it stays the same.
    pub(super) fn change(&self, group: &str, topic: &str, partition: i32, new: Option<Offset>) -> Option<OffsetChange> {
        let known = self.committed.get(group).and_then(|topics| topics.get_key_value(topic));
        let old = known.and_then(|(_, partitions)| partitions.get(&partition)).map(|old| old.offset);
        let name = || known.map_or_else(|| topic.into(), |(name, _)| Arc::clone(name));
        (old != new).then(|| OffsetChange { topic: name(), partition, old, new })
    }

    /// Swaps the committed offset of a partition with `offset`. Either may be `None`.
    pub(super) fn exchange(
        &mut self,
        group: &Arc<str>,
        topic: &Arc<str>,
        partition: i32,
        offset: &mut Option<CommittedOffset>,
    ) {
        let before = self.get(group, topic, partition).cloned();
        match std::mem::replace(offset, before) {
            Some(offset) => self.insert_committed(group, topic, partition, offset),
            None => self.remove_committed(group, topic, partition),
        }
    }

    /// The partitions for which an open transaction has committed an offset, with group and topic.
    pub(super) fn of_transaction(&self, producer: ProducerId) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32)> {
        let offsets = self.pending.get(&producer).into_iter().flat_map(each);
        offsets.map(|(group, topic, partition, _)| (group, topic, partition))
    }

    /// Removes an offset, and all pending ones for the same partition.
    pub(super) fn remove(&mut self, group: &str, topic: &str, partition: i32) {
        self.remove_committed(group, topic, partition);
        if !self.is_pending(group, topic, partition) {
            return;
        }
        remove(&mut self.open, group, topic, partition);
        self.pending.retain(|_, groups| {
            remove(groups, group, topic, partition);
            !groups.is_empty()
        });
    }

    fn insert_committed(&mut self, group: &Arc<str>, topic: &str, partition: i32, offset: CommittedOffset) {
        let topics = self.committed.entry(Arc::clone(group)).or_default();
        if let Some(partitions) = topics.get_mut(topic) {
            partitions.insert(partition, offset);
            return;
        }
        let topic = Arc::<str>::from(topic);
        self.by_topic.insert((Arc::clone(&topic), Arc::clone(group)));
        topics.insert(topic, SortedMap::from([(partition, offset)]));
    }

    fn remove_committed(&mut self, group: &str, topic: &str, partition: i32) {
        if let Some((group, topics)) = self.committed.get_key_value(group)
            && let Some((topic, partitions)) = topics.get_key_value(topic)
            && partitions.len() == 1
            && partitions.contains_key(&partition)
        {
            self.by_topic.remove(&(Arc::clone(topic), Arc::clone(group)));
        }
        remove(&mut self.committed, group, topic, partition);
    }

    /// Counts one open transaction less for this partition.
    fn close(&mut self, group: &str, topic: &str, partition: i32) {
        let topics = self.open.get_mut(group).and_then(|topics| topics.get_mut(topic));
        if let Some(count) = topics.and_then(|partitions| partitions.get_mut(&partition)) {
            *count -= 1;
            if *count == 0 {
                remove(&mut self.open, group, topic, partition);
            }
        }
    }

    /// Ends the transaction of `producer`. A later record from outside the transaction stays.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, marker: Marker) {
        for (group, topics) in self.pending.remove(&producer).unwrap_or_default() {
            for (topic, partitions) in topics {
                for (partition, offset) in partitions {
                    self.close(&group, &topic, partition);
                    if marker == Marker::Commit
                        && self.get(&group, &topic, partition).is_none_or(|existing| existing.record < offset.record)
                    {
                        self.insert_committed(&group, &topic, partition, offset);
                    }
                }
            }
        }
    }
}

fn each(groups: &GroupOffsets) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, &CommittedOffset)> {
    groups.iter().flat_map(|(group, topics)| {
        topics.iter().flat_map(move |(topic, partitions)| {
            partitions.iter().map(move |(partition, offset)| (group, topic, *partition, offset))
        })
    })
}

/// Inserts an offset. Returns whether the partition had none.
fn insert(
    groups: &mut GroupOffsets,
    group: &Arc<str>,
    topic: Arc<str>,
    partition: i32,
    offset: CommittedOffset,
) -> bool {
    groups.entry(Arc::clone(group)).or_default().entry(topic).or_default().insert(partition, offset).is_none()
}

type OfPartitions<T> = SortedMap<Arc<str>, SortedMap<Arc<str>, SortedMap<i32, T>>>;

fn remove<T>(groups: &mut OfPartitions<T>, group: &str, topic: &str, partition: i32) {
    let Some(topics) = groups.get_mut(group) else { return };
    let Some(partitions) = topics.get_mut(topic) else { return };
    partitions.remove(&partition);
    if partitions.is_empty() {
        topics.remove(topic);
    }
    if topics.is_empty() {
        groups.remove(group);
    }
}
