//! The partitions of each broker, so that a decision about a broker visits no others.
//!
//! Only the active controller needs this, so it is not part of the image that every node keeps.
//!
//! Source: Kafka `BrokersToIsrs`, `BrokersToElrs`.

use std::sync::Arc;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Uuid},
};

use crate::{
    Image, MetadataRecord,
    image::{PartitionImage, TopicImage},
};

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReplicaIndex {
    /// Topic names and partition indexes. No set is empty.
    partitions: SortedMap<BrokerId, SortedSet<(Arc<str>, i32)>>,
    /// How many replicas each log directory has. No count is zero.
    directories: SortedMap<(BrokerId, Uuid), usize>,
}

/// The part of the image that a record may change, as it was before.
pub(super) enum Replaced {
    Nothing,
    Partition {
        topic_id: Uuid,
        index: i32,
        before: Option<Placement>,
    },
    Topic(Arc<TopicImage>),
    /// The records of a transaction take effect together at its end.
    Anything,
}

/// What the index holds for one partition.
#[derive(PartialEq, Eq)]
pub(super) struct Placement {
    brokers: Vec<BrokerId>,
    directories: Vec<(BrokerId, Uuid)>,
}

impl Placement {
    fn of(partition: &PartitionImage) -> Self {
        // A broker can stay in the ELR after losing its replica, and must still be removed when it fails.
        let roles = [&partition.replicas, &partition.isr, &partition.eligible_leader_replicas];
        let mut brokers: Vec<_> = roles.into_iter().flatten().copied().chain(partition.leader).collect();
        brokers.sort_unstable();
        brokers.dedup();
        let directories = partition.replicas.iter().copied().zip(partition.directories.iter().copied()).collect();
        Self { brokers, directories }
    }
}

impl Replaced {
    pub(super) fn by(record: &MetadataRecord, image: &Image) -> Self {
        let partition = |topic_id, index: i32| {
            let before = image.topics.by_id(topic_id).and_then(|topic| topic.partitions.get(&index));
            Self::Partition { topic_id, index, before: before.map(Placement::of) }
        };
        match record {
            MetadataRecord::Partition(record) => partition(record.topic_id, record.partition_id),
            MetadataRecord::PartitionChange(record) => partition(record.topic_id, record.partition_id),
            MetadataRecord::RemoveTopic(record) => {
                image.topics.by_id(record.topic_id).cloned().map_or(Self::Nothing, Self::Topic)
            }
            MetadataRecord::ClearElr(record) if record.topic_name.is_empty() => Self::Anything,
            MetadataRecord::ClearElr(record) => {
                image.topics.by_name(&record.topic_name.to_text()).cloned().map_or(Self::Nothing, Self::Topic)
            }
            MetadataRecord::EndTransaction(_) => Self::Anything,
            _ => Self::Nothing,
        }
    }
}

impl ReplicaIndex {
    pub(super) fn of(image: &Image) -> Self {
        let mut index = Self::default();
        image.topics.iter().for_each(|topic| index.add_topic(topic));
        index
    }

    /// Updates the index after a record has led to `image`.
    pub(super) fn replayed(&mut self, replaced: Replaced, image: &Image) {
        match replaced {
            Replaced::Nothing => {}
            Replaced::Partition { topic_id, index, before } => {
                let Some(topic) = image.topics.by_id(topic_id) else { return };
                let after = topic.partitions.get(&index).map(Placement::of);
                if before != after {
                    before.into_iter().for_each(|before| self.remove(&topic.name, index, before));
                    after.into_iter().for_each(|after| self.add(&topic.name, index, after));
                }
            }
            Replaced::Topic(before) => {
                for (&index, partition) in &before.partitions {
                    self.remove(&before.name, index, Placement::of(partition));
                }
                if let Some(after) = image.topics.by_id(before.id) {
                    self.add_topic(after);
                }
            }
            Replaced::Anything => *self = Self::of(image),
        }
    }

    /// The partitions in which a broker has any role, sorted by topic name and index.
    pub(super) fn partitions_of(&self, broker: BrokerId) -> impl Iterator<Item = (&Arc<str>, i32)> {
        self.partitions.get(&broker).into_iter().flat_map(SortedSet::iter).map(|(topic, index)| (topic, *index))
    }

    /// The log directories to which any replica is assigned.
    pub(super) fn directories(&self) -> impl Iterator<Item = (BrokerId, Uuid)> {
        self.directories.keys().copied()
    }

    fn add_topic(&mut self, topic: &TopicImage) {
        for (&index, partition) in &topic.partitions {
            self.add(&topic.name, index, Placement::of(partition));
        }
    }

    fn add(&mut self, topic: &Arc<str>, index: i32, placement: Placement) {
        for broker in placement.brokers {
            self.partitions.entry(broker).or_default().insert((Arc::clone(topic), index));
        }
        for directory in placement.directories {
            *self.directories.entry(directory).or_default() += 1;
        }
    }

    fn remove(&mut self, topic: &Arc<str>, index: i32, placement: Placement) {
        for broker in placement.brokers {
            let Some(partitions) = self.partitions.get_mut(&broker) else { continue };
            partitions.remove(&(Arc::clone(topic), index));
            if partitions.is_empty() {
                self.partitions.remove(&broker);
            }
        }
        for directory in placement.directories {
            match self.directories.get_mut(&directory) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.directories.remove(&directory),
            }
        }
    }
}
