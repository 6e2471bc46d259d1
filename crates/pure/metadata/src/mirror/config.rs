//! A mirror's settings: `milena.mirror.NAME.KEY` among the cluster's dynamic defaults.

use std::sync::Arc;

use protocol::sorted::SortedMap;

use super::{COPIED_CONFIGS, Patterns, Released, TOPIC_CONFIG};
use crate::{
    config::{ResourceType, table, value},
    image::{ConfigResource, Configs, Image},
};

const PREFIX: &str = "milena.mirror.";

/// A mirror's own keys. It also takes a client's `security.protocol`, `sasl.*` and `ssl.*`.
pub mod keys {
    pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
    pub const TOPICS_INCLUDE: &str = "topics.include";
    pub const TOPICS_EXCLUDE: &str = "topics.exclude";
    pub const TOPICS_RELEASED: &str = "topics.released";
    pub const TOPIC_CONFIGS: &str = "topic.configs";
    pub const GROUPS_INCLUDE: &str = "groups.include";
    pub const ACL_PRINCIPALS: &str = "acls.principals";
    pub const MAX_BYTES_PER_SECOND: &str = "max.bytes.per.second";
    pub const SOURCE_CLUSTER_ID: &str = "source.cluster.id";
    pub const PHASE: &str = "phase";
}

/// The name of the cluster config that holds one key of a mirror.
#[must_use]
pub fn config_name(mirror: &str, key: &str) -> String {
    format!("{PREFIX}{mirror}.{key}")
}

/// The inverse of [`config_name`]. Mirror names contain no dots.
#[must_use]
pub fn split_config_name(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(PREFIX)?.split_once('.')
}

/// Whether a mirror as a whole adds new topics and copies ACLs. Existing topics have states of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Active,
    Paused,
    Stopped,
}

impl Phase {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Paused => "paused",
            Self::Stopped => "stopped",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct MirrorConfigError {
    pub key: String,
    pub reason: String,
}

/// The settings of one mirror.
#[derive(Clone, PartialEq)]
pub struct MirrorConfig {
    pub name: Arc<str>,
    /// Host and port.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// `security.protocol`, `sasl.*` and `ssl.*`, with references to config providers unresolved. It contains secrets.
    pub security: Arc<Configs>,
    pub topics_include: Patterns,
    pub topics_exclude: Patterns,
    pub topics_released: Released,
    /// For the topics that the mirror creates.
    pub topic_configs: Configs,
    pub groups_include: Patterns,
    /// Matched against `TYPE:NAME`.
    pub acl_principals: Patterns,
    /// For each broker.
    pub max_bytes_per_second: Option<u64>,
    /// Recorded at the first contact, before anything is copied.
    pub source_cluster_id: Option<String>,
    pub phase: Phase,
}

impl std::fmt::Debug for MirrorConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MirrorConfig").field("name", &self.name).finish_non_exhaustive()
    }
}

impl MirrorConfig {
    /// From a mirror's keys, without their prefix.
    ///
    /// # Errors
    /// A key is missing or invalid.
    pub fn new(name: &str, values: &Configs) -> Result<Self, MirrorConfigError> {
        let invalid = |key: &str, reason: &str| MirrorConfigError { key: key.to_owned(), reason: reason.to_owned() };
        let get = |key: &str| values.get(key).map(|value| value.trim());
        let patterns =
            |key, default| Patterns::new(get(key).unwrap_or(default)).map_err(|reason| invalid(key, &reason));
        let server = |server: &str| {
            let (host, port) = server.trim().rsplit_once(':')?;
            let host = host.rsplit("://").next()?.trim_matches(['[', ']']);
            Some((host.to_owned(), port.parse().ok()?)).filter(|(host, port)| !host.is_empty() && *port != 0)
        };
        let servers = get(keys::BOOTSTRAP_SERVERS).unwrap_or_default().split(',').map(server).collect::<Option<_>>();
        let rate = |text: &str| {
            let rate = text.parse().ok().filter(|&rate: &u64| rate > 0);
            rate.ok_or_else(|| invalid(keys::MAX_BYTES_PER_SECOND, "expected a positive number"))
        };
        let phases = [Phase::Active, Phase::Paused, Phase::Stopped];
        let phase = phases.into_iter().find(|phase| phase.name() == get(keys::PHASE).unwrap_or("active"));
        let security = values.iter().filter(|(key, _)| Self::is_security_key(key));
        Ok(Self {
            name: name.into(),
            bootstrap_servers: servers
                .ok_or_else(|| invalid(keys::BOOTSTRAP_SERVERS, "expected a list of HOST:PORT"))?,
            security: Arc::new(security.map(|(key, value)| (key.clone(), value.clone())).collect()),
            topics_include: patterns(keys::TOPICS_INCLUDE, "")?,
            topics_exclude: patterns(keys::TOPICS_EXCLUDE, "")?,
            topics_released: Released::new(get(keys::TOPICS_RELEASED).unwrap_or_default())
                .map_err(|reason| invalid(keys::TOPICS_RELEASED, &reason))?,
            topic_configs: topic_configs(get(keys::TOPIC_CONFIGS).unwrap_or_default())
                .map_err(|reason| invalid(keys::TOPIC_CONFIGS, &reason))?,
            groups_include: patterns(keys::GROUPS_INCLUDE, ".*")?,
            acl_principals: patterns(keys::ACL_PRINCIPALS, "")?,
            max_bytes_per_second: get(keys::MAX_BYTES_PER_SECOND).map(rate).transpose()?,
            source_cluster_id: get(keys::SOURCE_CLUSTER_ID).map(str::to_owned),
            phase: phase.ok_or_else(|| invalid(keys::PHASE, "expected active, paused or stopped"))?,
        })
    }

    #[must_use]
    pub fn is_security_key(key: &str) -> bool {
        key == "security.protocol"
            || key.starts_with("sasl.")
            || key.starts_with("ssl.")
            || key.starts_with("milena.ssl.")
    }

    /// Whether a key decides where the mirror connects to, or how.
    #[must_use]
    pub fn is_connection_key(key: &str) -> bool {
        key == keys::BOOTSTRAP_SERVERS || Self::is_security_key(key)
    }

    /// Whether the cluster has a mirror.
    #[must_use]
    pub fn exists_in(image: &Image) -> bool {
        Self::defaults(image).is_some_and(|defaults| defaults.keys().any(|name| split_config_name(name).is_some()))
    }

    /// Groups the mirror configs among the cluster's `defaults` by mirror, and removes their prefixes.
    #[must_use]
    pub fn grouped(defaults: &Configs) -> SortedMap<String, Configs> {
        let mut mirrors: SortedMap<String, Configs> = SortedMap::new();
        for (name, value) in defaults.iter() {
            if let Some((mirror, key)) = split_config_name(name) {
                mirrors.entry(mirror.to_owned()).or_default().insert(key.to_owned(), value.clone());
            }
        }
        mirrors
    }

    /// The cluster's defaults. [`Arc::ptr_eq`] tells cheaply that no mirror has changed.
    #[must_use]
    pub fn defaults(image: &Image) -> Option<&Arc<Configs>> {
        image.configs.get(&ConfigResource::new(ResourceType::Broker, ""))
    }

    /// All mirrors, ordered by name. This compiles their patterns. The controller stores only valid mirrors.
    #[must_use]
    pub fn all(image: &Image) -> Vec<Self> {
        let grouped = Self::defaults(image).map(|defaults| Self::grouped(defaults)).unwrap_or_default();
        grouped.iter().filter_map(|(name, values)| Self::new(name, values).ok()).collect()
    }

    /// Whether the patterns select a topic. A name that starts with `__` needs a pattern that does too.
    #[must_use]
    pub fn includes_topic(&self, topic: &str) -> bool {
        self.topics_include.selects_topic(topic) && !self.topics_exclude.may_match(topic)
    }

    /// Whether the mirror is responsible for a topic name: it creates that topic, keeps clients from doing so, and
    /// copies its ACLs.
    #[must_use]
    pub fn owns(&self, topic: &str) -> bool {
        self.includes_topic(topic) && !self.topics_released.contains(topic)
    }
}

/// Reads `KEY=VALUE,KEY=VALUE`.
fn topic_configs(text: &str) -> Result<Configs, String> {
    let config = |pair: &str| {
        let (key, text) = pair.split_once('=').ok_or("expected a comma-separated list of KEY=VALUE")?;
        let (key, text) = (key.trim(), text.trim());
        let def = table::find(ResourceType::Topic, key).filter(|_| key != TOPIC_CONFIG);
        let def = def.ok_or_else(|| format!("unknown topic config {}", key.escape_debug()))?;
        if COPIED_CONFIGS.contains(&key) {
            return Err(format!("{key} is copied from the source"));
        }
        value::parse(def, text).map_err(|error| error.to_string())?;
        Ok((key.to_owned(), text.to_owned()))
    };
    text.split(',').filter(|pair| !pair.trim().is_empty()).map(config).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mirror(values: &[(&str, &str)]) -> Result<MirrorConfig, MirrorConfigError> {
        let values = values.iter().chain(&[(keys::BOOTSTRAP_SERVERS, "a:1")]);
        MirrorConfig::new("dr", &values.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn a_mirror_owns_the_names_that_it_selects_and_has_not_released() {
        let values = [(keys::TOPICS_INCLUDE, ".*,__.*"), (keys::TOPICS_EXCLUDE, "x"), (keys::TOPICS_RELEASED, "a.*")];
        let mirror = mirror(&values).unwrap();
        let names = ["b", "x", "a1", "__heartbeat", "__consumer_offsets", "__remote_log_metadata"];
        assert_eq!(names.map(|name| mirror.owns(name)), [true, false, false, true, false, false]);
    }

    #[test]
    fn topic_configs_are_validated() {
        let configs = |text| mirror(&[(keys::TOPIC_CONFIGS, text)]).map(|mirror| mirror.topic_configs.len());
        assert_eq!(configs("remote.storage.enable=true, local.retention.ms=5"), Ok(2));
        for invalid in ["retention.ms=1", "milena.mirror=", "unknown=1", "local.retention.ms=soon", "segment"] {
            assert!(configs(invalid).is_err(), "{invalid}");
        }
    }
}
