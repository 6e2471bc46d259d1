//! The dead-letter topic of a share group, and whether the group may write to it.
//!
//! Consumers need no ACL for that topic. Only its name and `errors.deadletterqueue.group.enable` keep a group from
//! writing to other topics.
//!
//! Source: KIP-1191; Kafka `ShareGroupDLQStateManager.validateDlqTopic`.

use protocol::status::{DeadLetterFault, DeadLetterFaultKind};

use crate::{
    Image,
    config::{BrokerLayers, ResourceType},
    image::ConfigResource,
    topic_name,
};

/// The group config that names the topic.
pub const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";
/// The group config that adds the original key and value.
pub const COPY_RECORDS: &str = "errors.deadletterqueue.copy.record.enable";
/// The topic config that permits dead letters.
pub const ENABLE: &str = "errors.deadletterqueue.group.enable";

/// Where a group's dead letters go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetterQueue<'a> {
    pub topic: &'a str,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_records: bool,
}

impl<'a> DeadLetterQueue<'a> {
    /// `None` if the group's configs name no topic.
    #[must_use]
    pub fn of(image: &'a Image, group: &str) -> Option<Self> {
        let group = ConfigResource::new(ResourceType::Group, group);
        let topic = image.configs.value(&group, TOPIC_NAME).map(str::trim).filter(|name| !name.is_empty())?;
        Some(Self { topic, copies_records: is_true(image, &group, COPY_RECORDS) })
    }

    /// Checks that the topic takes dead letters, or may be created for them.
    ///
    /// # Errors
    /// What an operator has to change.
    pub fn check(&self, image: &Image, layers: BrokerLayers<'_>) -> Result<(), DeadLetterFaultKind> {
        let prefix = layers.string("errors.deadletterqueue.topic.name.prefix").unwrap_or_default();
        if !image.features.has_dead_letters() {
            Err(DeadLetterFaultKind::FeatureDisabled)
        } else if self.topic.starts_with("__") || topic_name::check(self.topic).is_err() {
            Err(DeadLetterFaultKind::InvalidName)
        } else if !self.topic.starts_with(&prefix) {
            Err(DeadLetterFaultKind::WrongPrefix { prefix })
        } else {
            self.check_topic(image, layers)
        }
    }

    fn check_topic(&self, image: &Image, layers: BrokerLayers<'_>) -> Result<(), DeadLetterFaultKind> {
        let (topic, exists) = (ConfigResource::topic(self.topic), image.topics.by_name(self.topic).is_some());
        let policy = image.configs.value(&topic, "cleanup.policy").or_else(|| layers.text("log.cleanup.policy"));
        if !exists && !layers.boolean("errors.deadletterqueue.auto.create.topics.enable") {
            Err(DeadLetterFaultKind::Missing)
        } else if exists && !is_true(image, &topic, ENABLE) {
            Err(DeadLetterFaultKind::NotEnabled)
        } else if policy.is_some_and(|policy| policy.contains("compact")) && !self.copies_records {
            Err(DeadLetterFaultKind::NeedsKeys)
        } else {
            Ok(())
        }
    }
}

/// The groups that have a dead-letter topic.
pub fn queues(image: &Image) -> impl Iterator<Item = (&str, DeadLetterQueue<'_>)> {
    let groups = image.configs.of_kind(ResourceType::Group);
    groups.filter_map(|(group, _)| Some((group.name.as_str(), DeadLetterQueue::of(image, &group.name)?)))
}

/// The groups whose dead-letter topics are misconfigured.
pub fn faults<'a>(image: &'a Image, layers: BrokerLayers<'a>) -> impl Iterator<Item = DeadLetterFault> + 'a {
    queues(image).filter_map(move |(group, queue)| {
        let kind = queue.check(image, layers).err()?;
        Some(DeadLetterFault { group: group.to_owned(), topic: queue.topic.to_owned(), kind })
    })
}

fn is_true(image: &Image, resource: &ConfigResource, name: &str) -> bool {
    image.configs.value(resource, name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
