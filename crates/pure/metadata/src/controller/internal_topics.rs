//! How the internal topics of the coordinators are created.
//!
//! They do not exist from the beginning. When the first client looks for a coordinator, or asks Metadata about such a
//! topic, the broker creates it with CreateTopics. If a client does that itself, the topic gets the same settings where
//! the request has none: with those of other topics, retention would delete what coordinators need.
//!
//! Source: Kafka `AutoTopicCreationManager.creatableTopic`, `GroupCoordinatorService.groupMetadataTopicConfigs`,
//! `TransactionStateManager.transactionTopicConfigs`, `ShareCoordinatorService.shareGroupStateTopicConfigs`.

use std::borrow::Cow;

use protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};

use crate::{
    config::BrokerLayers,
    topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal},
};

/// The topic to create. If it is internal, it gets the settings that its coordinator needs, unless the request has its
/// own.
#[must_use]
pub fn completed<'t, 'a>(layers: BrokerLayers<'_>, topic: &'t CreatableTopic<'a>) -> Cow<'t, CreatableTopic<'a>> {
    let name = topic.name.to_text();
    if !is_internal(&name) {
        return Cow::Borrowed(topic);
    }
    let needed = mentioned_topic(layers, &name);
    let mut completed = topic.clone();
    if topic.assignments.is_empty() {
        if topic.num_partitions == -1 {
            completed.num_partitions = needed.num_partitions;
        }
        if topic.replication_factor == -1 {
            completed.replication_factor = needed.replication_factor;
        }
    }
    let is_missing = |needed: &CreatableTopicConfig<'_>| topic.configs.iter().all(|given| given.name != needed.name);
    completed.configs.extend(needed.configs.into_iter().filter(is_missing));
    Cow::Owned(completed)
}

/// The topic that a broker with these configs requests when a client mentions a missing one. An internal topic gets the
/// settings that its coordinator needs, any other those of the broker's file, or else the controller's.
#[must_use]
pub fn mentioned_topic(layers: BrokerLayers<'_>, name: &str) -> CreatableTopic<'static> {
    let number = |name: &str| layers.int(name).to_string();
    let (prefix, configs) = match name {
        CONSUMER_OFFSETS => (
            "offsets.topic",
            vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", number("offsets.topic.segment.bytes")),
            ],
        ),
        TRANSACTION_STATE => (
            "transaction.state.log",
            vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", number("transaction.state.log.min.isr")),
                ("segment.bytes", number("transaction.state.log.segment.bytes")),
                ("unclean.leader.election.enable", "false".to_owned()),
            ],
        ),
        SHARE_GROUP_STATE => (
            "share.coordinator.state.topic",
            vec![
                ("cleanup.policy", "delete".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("min.insync.replicas", number("share.coordinator.state.topic.min.isr")),
                ("retention.ms", "-1".to_owned()),
                ("segment.bytes", number("share.coordinator.state.topic.segment.bytes")),
            ],
        ),
        _ => {
            let of_file = |name: &str| layers.file.get(name).map_or(-1, |_| layers.int(name));
            return CreatableTopic {
                name: name.to_owned().into(),
                num_partitions: of_file("num.partitions"),
                replication_factor: i16::try_from(of_file("default.replication.factor")).unwrap_or(i16::MAX),
                ..CreatableTopic::default()
            };
        }
    };
    let replicas = layers.int(&format!("{prefix}.replication.factor"));
    let configs =
        configs.into_iter().map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    CreatableTopic {
        name: name.to_owned().into(),
        num_partitions: layers.int(&format!("{prefix}.num.partitions")),
        replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}
