//! The replicas that a rolling restart has to wait for. The set follows the metadata changes, so that a readiness probe
//! does not scan all partitions.
//!
//! Only replicas that can fetch from a leader count. After a power failure, all nodes would otherwise wait for each
//! other, and Kubernetes starts the next one only when this one is ready. Replicas that a reassignment adds do not
//! count either, because they may take hours.

use std::sync::Arc;

use metadata::{Delta, Image, image::PartitionImage};
use parking_lot::Mutex;
use protocol::{
    sorted::SortedSet,
    types::{BrokerId, TopicPartition},
};

/// See the [module](self).
#[derive(Debug)]
pub struct CatchingUp {
    broker: BrokerId,
    /// By topic name and partition index.
    replicas: Mutex<SortedSet<(Arc<str>, i32)>>,
}

impl CatchingUp {
    pub(super) fn new(broker: BrokerId) -> Self {
        Self { broker, replicas: Mutex::default() }
    }

    /// The first such replica by name, and the number of all; `None` if there are none.
    #[must_use]
    pub fn summary(&self) -> Option<(TopicPartition, usize)> {
        let replicas = self.replicas.lock();
        let (topic, index) = replicas.iter().next()?;
        Some((TopicPartition::new(&**topic, *index), replicas.len()))
    }

    /// Starts over from a snapshot.
    pub(super) fn load(&self, image: &Image) {
        let replicas = image.topics.iter().flat_map(|topic| {
            let behind = topic.partitions.iter().filter(|(_, partition)| self.includes(partition));
            behind.map(|(index, _)| (Arc::clone(&topic.name), *index))
        });
        let replicas = replicas.collect();
        *self.replicas.lock() = replicas;
    }

    /// Applies the changes that led to `image`.
    pub(super) fn apply(&self, image: &Image, delta: &Delta) {
        let mut replicas = self.replicas.lock();
        // First, because a new topic may have the name of a deleted one.
        for topic in delta.topics_deleted.values() {
            for index in topic.partitions.keys() {
                replicas.remove(&(Arc::clone(&topic.name), *index));
            }
        }
        for (id, changed) in &delta.partitions_changed {
            let Some(topic) = image.topics.by_id(*id) else { continue };
            for index in changed {
                let key = (Arc::clone(&topic.name), *index);
                if topic.partitions.get(index).is_some_and(|partition| self.includes(partition)) {
                    replicas.insert(key);
                } else {
                    replicas.remove(&key);
                }
            }
        }
    }

    fn includes(&self, partition: &PartitionImage) -> bool {
        let is_in = |ids: &[BrokerId]| ids.contains(&self.broker);
        let is_exempt = is_in(&partition.isr) || is_in(&partition.adding_replicas);
        is_in(&partition.replicas) && !is_exempt && partition.leader.is_some()
    }
}

#[cfg(test)]
mod tests {
    use metadata::MetadataRecord;
    use protocol::{
        stored::metadata::{PartitionRecord, RemoveTopicRecord, TopicRecord},
        types::Uuid,
        visits,
    };

    use super::*;

    const BROKER: BrokerId = BrokerId(2);

    fn topic(id: u8, name: &str) -> MetadataRecord {
        MetadataRecord::Topic(TopicRecord { name: name.to_owned().into(), topic_id: Uuid([id; 16]) })
    }

    fn partition(id: u8, partition_id: i32, isr: &[i32]) -> MetadataRecord {
        let (topic_id, replicas, isr) = (Uuid([id; 16]), vec![BrokerId(1), BROKER], isr.to_vec());
        let leader = BrokerId(1);
        MetadataRecord::Partition(PartitionRecord { topic_id, partition_id, replicas, isr, leader, ..<_>::default() })
    }

    /// Applies a batch, compares the result with a full scan, and returns the visits of the update and a probe.
    fn apply(set: &CatchingUp, image: &mut Image, records: impl IntoIterator<Item = MetadataRecord>) -> usize {
        let (mut delta, scanned) = (Delta::default(), CatchingUp::new(BROKER));
        records.into_iter().for_each(|record| image.replay(record, &mut delta).unwrap());
        let visited = visits::count(|| {
            set.apply(image, &delta);
            _ = set.summary();
        });
        scanned.load(image);
        assert_eq!(*set.replicas.lock(), *scanned.replicas.lock());
        visited
    }

    #[test]
    fn the_set_follows_changes_without_visiting_other_partitions() {
        let (set, image) = (&CatchingUp::new(BROKER), &mut Image::default());
        apply(set, image, [topic(1, "large")].into_iter().chain((0..500).map(|index| partition(1, index, &[1]))));
        assert!(apply(set, image, [topic(2, "a"), partition(2, 0, &[1]), partition(2, 1, &[1])]) < 20);
        assert_eq!(set.summary(), Some((TopicPartition::new("a", 0), 502)));
        assert!(apply(set, image, [partition(2, 0, &[1, 2])]) < 20);
        assert_eq!(set.summary(), Some((TopicPartition::new("a", 1), 501)));
        let remove = |id| MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: Uuid([id; 16]) });
        apply(set, image, [remove(1), remove(2), topic(3, "a"), partition(3, 0, &[1])]);
        assert_eq!(set.summary(), Some((TopicPartition::new("a", 0), 1)));
    }

    #[test]
    fn only_a_replica_that_can_fetch_from_a_leader_keeps_a_broker_from_being_ready() {
        let (set, leader) = (CatchingUp::new(BROKER), BrokerId(1));
        let (replicas, isr) = (vec![leader, BROKER], vec![leader]);
        let behind = PartitionImage { replicas, isr, leader: Some(leader), ..PartitionImage::default() };
        assert!(set.includes(&behind));
        assert!(!set.includes(&PartitionImage { leader: None, ..behind.clone() }));
        assert!(!set.includes(&PartitionImage { adding_replicas: vec![BROKER], ..behind }));
    }
}
