//! Keeps Milena-only configs and nodes that would ignore them out of the same cluster.
//!
//! Nodes register the feature `milena.version`. It is never finalized, because Apache Kafka crashes on a finalized
//! feature that it does not know. Instead, the cluster's level follows from its configs, so unsetting them reopens the
//! way back. The controller rejects a config that some node lacks the level for, and a node that lacks the level of
//! some config.

use std::fmt;

use protocol::types::BrokerId;

use crate::{
    Image,
    config::{ResourceType, def::Origin, table},
    image::{ConfigResource, Configs, SupportedFeatures},
    mirror::{MirrorConfig, Phase, TOPIC_CONFIG, TopicMirror, config_name, keys},
    racks::MIN_INSYNC_RACKS,
};

/// What a node supports beyond Apache Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MilenaVersion(pub i16);

impl MilenaVersion {
    const FEATURE: &'static str = "milena.version";
    /// How Milena 0.2.0 announces level 1. Its controllers look for nothing else.
    const MIRROR_FEATURE: &'static str = "milena.mirror.version";

    /// Apache Kafka, and Milena 0.1.0.
    pub const NONE: Self = Self(0);
    pub const MIRRORS_AND_RACKS: Self = Self(1);
    /// Keeps the configs that it does not know, and lets the partitions of a mirror topic stop independently.
    pub const LATEST: Self = Self(2);

    /// The level of a node that has registered with these features.
    #[must_use]
    pub fn of(features: &SupportedFeatures) -> Self {
        let level = features.get(Self::FEATURE).or_else(|| features.get(Self::MIRROR_FEATURE));
        level.map_or(Self::NONE, |levels| Self(*levels.end()))
    }

    /// The brokers and voters whose registrations lack this level. A fenced broker counts, because it can be unfenced
    /// without registering again.
    #[must_use]
    pub fn lacked_by(self, image: &Image, voters: impl IntoIterator<Item = i32>) -> Vec<BrokerId> {
        let brokers = image.cluster.brokers.values().map(|broker| (broker.id, &broker.features));
        let voters = voters.into_iter().filter_map(|id| image.cluster.controllers.get(&id));
        let nodes = brokers.chain(voters.map(|voter| (BrokerId(voter.id), &voter.features)));
        let mut ids: Vec<_> = nodes.filter(|(_, features)| Self::of(features) < self).map(|(id, _)| id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// What this version adds to its registration. Apache Kafka accepts an unknown feature whose range includes 0.
    pub(crate) fn registered() -> SupportedFeatures {
        let levels = [(Self::FEATURE, Self::LATEST), (Self::MIRROR_FEATURE, Self::MIRRORS_AND_RACKS)];
        levels.map(|(name, level)| (name.to_owned(), 0..=level.0)).into()
    }
}

/// A config whose value only works if all nodes have a level.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Requirement {
    pub level: MilenaVersion,
    pub resource: ConfigResource,
    pub config: String,
}

impl Requirement {
    /// Whether a change of this config can change the requirements of its resource.
    pub(crate) fn may_depend_on(config: &str) -> bool {
        config == MIN_INSYNC_RACKS || config.starts_with(TOPIC_CONFIG)
    }

    /// The requirements of a resource with these configs.
    pub(crate) fn all_of(resource: &ConfigResource, configs: &Configs) -> Vec<Self> {
        let racks = configs.get(MIN_INSYNC_RACKS).and_then(|racks| racks.trim().parse::<i32>().ok());
        let mut gated = Vec::from_iter((racks > Some(1)).then(|| MIN_INSYNC_RACKS.to_owned()));
        match resource.kind {
            ResourceType::Topic if TopicMirror::from_configs(configs).is_some_and(|it| it.is_read_only()) => {
                gated.push(TOPIC_CONFIG.to_owned());
            }
            ResourceType::Broker => {
                let is_stopped =
                    |own: &Configs| own.get(keys::PHASE).is_some_and(|it| it.trim() == Phase::Stopped.name());
                let active = MirrorConfig::grouped(configs).into_iter().filter(|(_, own)| !is_stopped(own));
                gated.extend(active.map(|(mirror, _)| config_name(&mirror, keys::BOOTSTRAP_SERVERS)));
            }
            _ => {}
        }
        let level = MilenaVersion::MIRRORS_AND_RACKS;
        gated.into_iter().map(|config| Self { level, resource: resource.clone(), config }).collect()
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.config, self.resource)
    }
}

/// A node cannot join, because it would ignore a config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the node does not support {0}; run a current release of Milena on it, or stop the mirror or require only one rack"
)]
pub struct OutdatedNode(pub Requirement);

/// Checks that a node with these features may become a broker or a voter.
///
/// # Errors
/// One of the configs that it would ignore.
pub fn admit(image: &Image, features: &SupportedFeatures) -> Result<(), OutdatedNode> {
    let unmet = image.configs.requirement().filter(|required| MilenaVersion::of(features) < required.level);
    unmet.cloned().map_or(Ok(()), |required| Err(OutdatedNode(required)))
}

/// Whether a node below [`MilenaVersion::LATEST`] may have dropped a config from its snapshots, because it did not know
/// the name. Every version keeps broker configs.
pub(crate) fn may_be_dropped(kind: ResourceType, config: &str) -> bool {
    const SINCE_KAFKA_4_4: [&str; 3] = ["errors.deadletterqueue.", "max.decompressed.", "remote.copy.lag."];
    match kind {
        ResourceType::Topic => {
            table::find(kind, config).is_none_or(|def| def.origin != Origin::Kafka)
                || SINCE_KAFKA_4_4.iter().any(|prefix| config.starts_with(prefix))
        }
        ResourceType::Group => true,
        ResourceType::Broker | ResourceType::ClientMetrics => false,
    }
}
