//! A mirror's settings: `milena.mirror.NAME.KEY` among the cluster's dynamic defaults.

use std::sync::Arc;

use protocol::sorted::SortedMap;
use security::pattern::Pattern;

use crate::{
    config::ResourceType,
    image::{ConfigResource, Configs, Image},
};

const PREFIX: &str = "milena.mirror.";

/// A mirror's own keys. It also takes a client's `security.protocol`, `sasl.*` and `ssl.*`.
pub mod keys {
    pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
    pub const TOPICS_INCLUDE: &str = "topics.include";
    pub const TOPICS_EXCLUDE: &str = "topics.exclude";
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

/// A comma-separated list of Java regular expressions, each for whole names. An empty list matches nothing.
#[derive(Clone, Debug, Default)]
pub struct Patterns {
    text: String,
    patterns: Vec<Pattern>,
}

impl Patterns {
    /// Commas inside brackets, braces or parentheses, or after a backslash, belong to their expression.
    ///
    /// # Errors
    /// An expression is invalid or too large.
    pub fn new(text: &str) -> Result<Self, String> {
        let compile =
            |pattern| Pattern::new(pattern).map_err(|reason| format!("invalid pattern `{pattern}`: {reason}"));
        Ok(Self { text: text.to_owned(), patterns: split(text).map(compile).collect::<Result<_, _>>()? })
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(name))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// The text of a list with the expressions of both.
    #[must_use]
    pub fn union(&self, other: &Self) -> String {
        let added = split(&other.text).filter(|pattern| split(&self.text).all(|own| own != *pattern));
        split(&self.text).chain(added).collect::<Vec<_>>().join(",")
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl PartialEq for Patterns {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut is_escaped) = (0_usize, false);
    let is_separator = move |character| {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            ',' => return depth == 0,
            _ => {}
        }
        false
    };
    list.split(is_separator).map(str::trim).filter(|pattern| !pattern.is_empty())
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

    /// Whether the patterns select a topic. Internal topics, whose names start with `__`, never match.
    #[must_use]
    pub fn includes_topic(&self, topic: &str) -> bool {
        !topic.starts_with("__") && self.topics_include.matches(topic) && !self.topics_exclude.matches(topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names() {
        let patterns = Patterns::new(r"shop\..*, a{1,2},x|y,b\,c").unwrap();
        for (name, expected) in [
            ("shop.x", true),
            ("eshop.x", false),
            ("aa", true),
            ("aaa", false),
            ("y", true),
            ("xy", false),
            ("b,c", true),
        ] {
            assert_eq!(patterns.matches(name), expected, "{name}");
        }
        assert!(!Patterns::new(" ").unwrap().matches(""));
        assert!(Patterns::new("a)|(b").is_err());
    }
}
