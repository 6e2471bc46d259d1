//! What a series of records changed between two images.
//!
//! It contains only names and ids. The new image has the current state, and the old one the previous state. Deleted
//! topics are kept completely, because the new image does not have them any more.
//!
//! Source: Kafka `MetadataDelta`, `TopicsDelta`.

use std::sync::Arc;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Uuid},
};

use super::{configs::ConfigResource, topics::TopicImage};

/// The names and ids of everything that changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delta {
    /// New topics.
    pub topics_created: SortedSet<Uuid>,
    /// Deleted topics, in their last state.
    pub topics_deleted: SortedMap<Uuid, Arc<TopicImage>>,
    /// Topics that were both created and deleted. They appear nowhere else.
    pub topics_passed: SortedSet<Uuid>,
    /// Partitions that are new or have changed, by topic id. Deleted topics are not included.
    pub partitions_changed: SortedMap<Uuid, SortedSet<i32>>,
    /// Resources with a config that was set or removed.
    pub configs_changed: SortedSet<ConfigResource>,
    /// Brokers that registered, changed or left.
    pub brokers_changed: SortedSet<BrokerId>,
    /// Whether a finalized feature level changed.
    pub features_changed: bool,
    /// How often a partition got a leader that may lack records.
    pub unclean_elections: u64,
}

impl Delta {
    /// Whether nothing changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn topic_created(&mut self, id: Uuid) {
        self.topics_created.insert(id);
    }

    pub(super) fn topic_deleted(&mut self, topic: Arc<TopicImage>) {
        self.partitions_changed.remove(&topic.id);
        if self.topics_created.remove(&topic.id) {
            self.topics_passed.insert(topic.id);
        } else {
            self.topics_deleted.insert(topic.id, topic);
        }
    }

    pub(super) fn partition_changed(&mut self, topic: Uuid, partition: i32) {
        self.partitions_changed.entry(topic).or_default().insert(partition);
    }
}
