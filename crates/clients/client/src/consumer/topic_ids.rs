//! Which topic a position belongs to. A topic that is deleted and created again has the same name, but another id, and
//! its offsets begin again.

use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition, Uuid},
};

use super::{ConsumeError, Consumer};
use crate::{admin::OffsetSpec, cluster::Cluster};

#[derive(Debug, Default)]
pub(super) struct TopicIds(SortedMap<String, Uuid>);

impl TopicIds {
    /// Compares the id in the cached metadata with the first one that it has seen.
    pub(super) fn check(&mut self, cluster: &Cluster, topic: &str) -> Result<(), ConsumeError> {
        let Some(id) = cluster.cached_topic_id(topic).filter(|id| *id != Uuid::ZERO) else { return Ok(()) };
        match self.0.get(topic) {
            Some(known) if *known != id => return Err(ConsumeError::Recreated { topic: topic.to_owned() }),
            Some(_) => {}
            None => _ = self.0.insert(topic.to_owned(), id),
        }
        Ok(())
    }

    pub(super) fn is_other(&self, topic: &str, id: Uuid) -> bool {
        id != Uuid::ZERO && self.0.get(topic).is_some_and(|known| *known != id)
    }

    /// Forgets the topics that have no position.
    pub(super) fn retain(&mut self, positions: &SortedMap<TopicPartition, Offset>) {
        self.0.retain(|topic, _| {
            let next = positions.range(TopicPartition::new(topic.as_str(), 0)..).next();
            next.is_some_and(|(partition, _)| partition.topic == *topic)
        });
    }
}

impl Consumer {
    /// Whether its positions belong to another topic of this name than the one with this id.
    pub(crate) fn has_read_another(&self, topic: &str, id: Uuid) -> bool {
        self.topic_ids.is_other(topic, id)
    }

    /// Goes on after [`ConsumeError::Recreated`]: of this topic, it reads these partitions from their first record on.
    pub fn start_again(&mut self, topic: &str, partitions: impl IntoIterator<Item = TopicPartition>) {
        let mut others = self.positions.clone();
        others.retain(|partition, _| partition.topic != topic);
        self.assign(others);
        for partition in partitions {
            self.positions.insert(partition.clone(), Offset::NONE);
            self.aside.begin_at(partition, OffsetSpec::Earliest);
        }
    }
}
