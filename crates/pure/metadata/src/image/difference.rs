//! The difference between two images without the records in between: a node that was away for long gets the new image
//! as a snapshot.
//!
//! Source: Kafka `SnapshotLoader`, `MetadataDelta.finishSnapshot`.

use std::sync::Arc;

use super::{Delta, Image};
use protocol::sorted::SortedSet;

impl Delta {
    /// Everything that is different in `new`.
    #[must_use]
    pub fn between(old: &Image, new: &Image) -> Self {
        let mut delta = Self { features_changed: old.features != new.features, ..Self::default() };
        for topic in old.topics.iter().filter(|topic| new.topics.by_id(topic.id).is_none()) {
            delta.topic_deleted(Arc::clone(topic));
        }
        for topic in new.topics.iter() {
            let known = old.topics.by_id(topic.id);
            if known.is_none() {
                delta.topic_created(topic.id);
            }
            let is_same = |index| known.is_some_and(|known| known.partitions.get(index) == topic.partitions.get(index));
            topic.partitions.keys().filter(|index| !is_same(index)).for_each(|&i| delta.partition_changed(topic.id, i));
        }
        let resources = old.configs.resources().chain(new.configs.resources()).cloned().collect::<SortedSet<_>>();
        let differs = |resource: &_| old.configs.get(resource) != new.configs.get(resource);
        delta.configs_changed = resources.into_iter().filter(differs).collect();
        let brokers = old.cluster.brokers.keys().chain(new.cluster.brokers.keys()).copied().collect::<SortedSet<_>>();
        let differs = |id: &_| old.cluster.broker(*id) != new.cluster.broker(*id);
        delta.brokers_changed = brokers.into_iter().filter(differs).collect();
        delta
    }
}
