//! Begins a new leader epoch when the records of a partition have to survive more than before.
//!
//! Before the change, followers could ask for more records before they had synced the last ones, so the leader may
//! count unsynced records as synced. A leader accepts only requests of its own epoch. So if the epoch rises together
//! with the config, every offset that a follower asks for means that everything below it is on the follower's disk.

use protocol::stored::metadata::PartitionChangeRecord;

use super::{Controller, NOTHING};
use crate::{
    MetadataRecord,
    config::{BrokerLayers, Overrides, ResourceType, TopicConfig},
    image::{ConfigResource, TopicImage},
};

/// The configs that decide what followers sync.
const CONFIGS: [&str; 3] = ["milena.durability", "flush.messages", "log.flush.interval.messages"];

impl Controller {
    /// The records for the new epochs that these config changes of a resource need. Leaders stay.
    pub(super) fn epochs_for_durability(
        &self,
        resource: &ConfigResource,
        changes: &[(String, Option<String>)],
    ) -> Vec<MetadataRecord> {
        if !changes.iter().any(|(name, _)| CONFIGS.contains(&name.as_str())) {
            return Vec::new();
        }
        let configs = &self.image().configs;
        let mut after = configs.get(resource).map_or_else(Overrides::new, |configs| Overrides::clone(configs));
        for (name, value) in changes {
            match value {
                Some(value) => after.insert(name.clone(), value.clone()),
                None => after.remove(name),
            };
        }
        let rises = |topic: &TopicImage| {
            let own = configs.topic(&topic.name).map_or(&NOTHING, |configs| &**configs);
            let broker = resource.name.parse().unwrap_or(self.node_id);
            let layers = match resource.kind {
                ResourceType::Broker => configs.broker_layers(broker, &self.file),
                _ => self.layers(),
            };
            let (new_layers, new_own) = match resource.kind {
                ResourceType::Broker if resource.name.is_empty() => {
                    (BrokerLayers { cluster_default: &after, ..layers }, own)
                }
                ResourceType::Broker => (BrokerLayers { per_broker: &after, ..layers }, own),
                _ => (layers, &after),
            };
            TopicConfig::new(new_layers, new_own).unsynced_max() < TopicConfig::new(layers, own).unsynced_max()
        };
        let topics: Vec<_> = match resource.kind {
            ResourceType::Topic => self.image().topics.by_name(&resource.name).into_iter().collect(),
            ResourceType::Broker => self.image().topics.iter().collect(),
            _ => Vec::new(),
        };
        let mut records = Vec::new();
        for topic in topics.into_iter().filter(|topic| rises(topic)) {
            let replicated = topic.partitions.iter().filter(|(_, partition)| partition.replicas.len() > 1);
            records.extend(replicated.filter_map(|(&partition_id, partition)| {
                let leader = partition.leader?;
                let change = PartitionChangeRecord { partition_id, topic_id: topic.id, leader, ..Default::default() };
                Some(MetadataRecord::from(change))
            }));
        }
        records
    }
}
