//! What the controller refuses because of the remote store.

use super::Controller;
use crate::{
    config::{AlterError, BrokerLayers, Overrides},
    image::configs::is_tiered,
    topic_name::{REMOTE_LOG_METADATA, has_state_of_brokers},
};

/// A folder has at most 255 characters. The partition and the id of the topic take the rest.
const NAME_MAX: usize = 226;

/// The configs with which a topic keeps all its records.
const KEEPS_ALL: [(&str, &str); 3] = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

impl Controller {
    /// Checks whether a topic with these configs can be tiered, if it shall be.
    pub(super) fn check_tiers(&self, name: &str, configs: &Overrides) -> Result<(), AlterError> {
        let reason = match () {
            () if !is_tiered(configs) => return Ok(()),
            () if has_state_of_brokers(name) => {
                format!("The topic {name} cannot be tiered: brokers use it internally.")
            }
            () if name.len() > NAME_MAX => {
                format!(
                    "The name of a tiered topic is limited to {NAME_MAX} characters, because it is used in remote \
                     storage paths."
                )
            }
            () => return Ok(()),
        };
        Err(AlterError::Conflict { reason })
    }

    /// Checks that a change of the configs of a broker, or of all if `broker` is empty, compacts no tiered topic.
    pub(super) fn check_inherited_policy(
        &self,
        broker: &str,
        before: &Overrides,
        after: &Overrides,
    ) -> Result<(), AlterError> {
        let none = Overrides::new();
        let compacts = |configs| {
            let layers = match broker {
                "" => BrokerLayers { per_broker: &none, cluster_default: configs, ..self.layers() },
                _ => BrokerLayers { per_broker: configs, ..self.layers() },
            };
            layers.list("log.cleanup.policy").is_some_and(|policies| policies.iter().any(|policy| policy == "compact"))
        };
        if compacts(before) || !compacts(after) {
            return Ok(());
        }
        let configs = &self.image().configs;
        let inherits = |name: &&str| configs.topic(name).is_some_and(|own| !own.contains_key("cleanup.policy"));
        let mut heirs = configs.tiered_topics().filter(inherits);
        let Some(first) = heirs.next() else { return Ok(()) };
        let (topics, them) = match heirs.count() {
            0 => (format!("topic {first}"), "it"),
            more => (format!("topics {first} and {more} more"), "them"),
        };
        let reason = format!(
            "The tiered {topics} would inherit log.cleanup.policy=compact, but tiered topics cannot be compacted. Set \
             cleanup.policy=delete for {them} first."
        );
        Err(AlterError::Conflict { reason })
    }

    /// Checks that changes of a topic's configs take no records from `__remote_log_metadata`. Brokers would ignore
    /// them.
    pub(super) fn check_remote_log_metadata<'a>(
        &self,
        name: &str,
        changes: impl IntoIterator<Item = (&'a String, &'a Option<String>)>,
    ) -> Result<(), AlterError> {
        let needed = |config: &str| KEEPS_ALL.iter().find(|(kept, _)| *kept == config).map(|(_, value)| *value);
        let differs = |(config, value): (&'a String, &'a Option<String>)| {
            let needed = needed(config).filter(|needed| value.as_deref().map(str::trim) != Some(*needed))?;
            Some(format!(
                "{config} of {name} must be {needed}: this topic is the only record of the segments in remote storage."
            ))
        };
        let reason = changes.into_iter().find_map(differs).filter(|_| self.holds_remote_log_metadata(name));
        reason.map_or(Ok(()), |reason| Err(AlterError::Conflict { reason }))
    }

    /// Whether this is `__remote_log_metadata`, and some topic has segments in the remote store.
    pub(super) fn holds_remote_log_metadata(&self, name: &str) -> bool {
        let image = self.image();
        name == REMOTE_LOG_METADATA && image.configs.tiered_topics().any(|name| image.topics.id(name).is_some())
    }
}
