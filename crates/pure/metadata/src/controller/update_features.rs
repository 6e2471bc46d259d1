//! UpdateFeatures: sets the levels of features for the whole cluster.
//!
//! Either all levels of a request are set or none. A level must be supported by every broker and voter, and a feature
//! may need a level of `metadata.version`. `metadata.version` can be lowered only as far as the metadata stay readable.
//! Below 3.7-IV0 controllers do not register, so it is unknown what they support.
//!
//! When eligible leader replicas are switched on, `min.insync.replicas` becomes a config of the whole cluster, because
//! the guarantees of these replicas depend on it: the brokers' own values are removed.
//!
//! `kraft.version` belongs to the metadata quorum, not to the metadata. The caller takes it out of the request, and
//! answers for it with [`UpdateFeaturesError::answer`].
//!
//! Source: KIP-584, KIP-778; Kafka `FeatureControlManager`, `ConfigurationControlManager.updateFeatures`.

use std::{fmt, ops::RangeInclusive};

use protocol::{
    ErrorCode,
    messages::update_features::{UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse},
    sorted::SortedMap,
    stored::metadata::{ConfigRecord, FeatureLevelRecord, PartitionChangeRecord},
};

pub use crate::image::features::KRAFT_VERSION;

use super::{Controller, Outcome, Refuse, features};
use crate::{
    MetadataRecord, MetadataVersion,
    config::ResourceType,
    image::{SupportedFeatures, features::ELR_VERSION},
    topic_name,
};

/// The level of `metadata.version` that [`ELR_VERSION`] needs.
const ELR_NEEDS: MetadataVersion = MetadataVersion(23);
/// The upgrade type that allows losing metadata.
const UNSAFE_DOWNGRADE: i8 = 3;
const MIN_ISR: &str = "min.insync.replicas";

/// Why a level was not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The upgrade type does not exist.
    UpgradeType,
    /// The level is negative.
    Negative,
    /// A node does not support the level.
    Unsupported {
        /// Which one.
        node: String,
        /// The levels that it supports; `None` if it does not know the feature.
        levels: Option<RangeInclusive<i16>>,
    },
    /// A controller of the quorum has not registered.
    Unregistered {
        /// Its id.
        controller: i32,
    },
    /// The level is lower, but the request only allows upgrades.
    Downgrade,
    /// The level is higher, but the request only allows downgrades.
    Upgrade,
    /// Metadata would be lost.
    LosesMetadata {
        /// The level of `metadata.version`.
        current: i16,
        /// Whether the request permits that.
        is_permitted: bool,
    },
    /// The feature needs a higher `metadata.version`.
    Needs(MetadataVersion),
    /// The metadata quorum refuses, for this reason.
    Quorum(String),
}

/// A level that was not set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct UpdateFeaturesError {
    /// The feature.
    pub feature: String,
    /// The level.
    pub level: i16,
    /// Why.
    pub reason: Reason,
}

impl UpdateFeaturesError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        ErrorCode::INVALID_UPDATE_VERSION
    }

    /// The answer to a request that failed as a whole because of this.
    #[must_use]
    pub fn answer(&self) -> UpdateFeaturesResponse<'static> {
        let all = "The update failed for all features since the following feature had an error";
        UpdateFeaturesRequest::default().refuse(self.code(), &format!("{all}: {self}"))
    }
}

impl fmt::Display for UpdateFeaturesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { feature, level, reason } = self;
        if let Reason::LosesMetadata { current, is_permitted } = reason {
            write!(f, "Unsupported {feature} downgrade from {current} to {level}. ")?;
            return f.write_str(match is_permitted {
                true => "Unsafe metadata downgrade is not supported in this version.",
                false => "Refusing to perform the requested downgrade because it might delete metadata information.",
            });
        }
        write!(f, "Invalid update version {level} for feature {}. ", topic_name::shown(feature))?;
        match reason {
            Reason::UpgradeType => f.write_str("The controller does not support the given upgrade type."),
            Reason::Negative => f.write_str("A feature version cannot be less than 0."),
            Reason::Unsupported { node, levels: None } => write!(f, "{node} does not support this feature."),
            Reason::Unsupported { node, levels: Some(levels) } => {
                write!(f, "{node} only supports versions {}-{}", levels.start(), levels.end())
            }
            Reason::Unregistered { controller } => {
                write!(f, "controller {controller} has not registered, and may not support this feature")
            }
            Reason::Downgrade => f.write_str(
                "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe \
                 downgrade.",
            ),
            Reason::Upgrade => f.write_str("Can't downgrade to a newer version."),
            Reason::Needs(version) => write!(
                f,
                "{feature} could not be set to {level} because it depends on {} level {}",
                MetadataVersion::FEATURE,
                version.0
            ),
            Reason::LosesMetadata { .. } => Ok(()),
            Reason::Quorum(reason) => f.write_str(reason),
        }
    }
}

/// A level that a request sets.
struct Update {
    feature: String,
    level: i16,
    upgrade_type: i8,
}

/// Checks that a feature can have a level at this `metadata.version`.
pub(super) fn check_needs(feature: &str, level: i16, version: MetadataVersion) -> Result<(), Reason> {
    match feature == ELR_VERSION && level > 0 && version < ELR_NEEDS {
        true => Err(Reason::Needs(ELR_NEEDS)),
        false => Ok(()),
    }
}

impl Controller {
    /// Decides on UpdateFeatures.
    ///
    /// # Errors
    /// The first level that cannot be set.
    pub fn update_features(
        &self,
        request: &UpdateFeaturesRequest<'_>,
    ) -> Result<Outcome<UpdateFeaturesResponse<'static>>, UpdateFeaturesError> {
        let updates = request.feature_updates.iter().map(|update| Update {
            feature: update.feature.to_text().into_owned(),
            level: update.max_version_level,
            upgrade_type: update.upgrade_type,
        });
        // If a feature is named twice, the last level counts.
        let updates: SortedMap<String, Update> = updates.map(|update| (update.feature.clone(), update)).collect();
        let metadata_version = updates
            .get(MetadataVersion::FEATURE)
            .map_or(self.image().metadata_version(), |update| MetadataVersion(update.level));
        for update in updates.values() {
            self.check_update(update, metadata_version).map_err(|reason| UpdateFeaturesError {
                feature: update.feature.clone(),
                level: update.level,
                reason,
            })?;
        }
        let mut records = Vec::new();
        if !request.validate_only {
            if updates.get(ELR_VERSION).is_some_and(|update| update.level > 0) {
                self.make_min_isr_clusterwide(&mut records);
                self.clear_stale_elr(&mut records);
            }
            records.extend(updates.values().map(|update| {
                let name = update.feature.clone().into();
                MetadataRecord::from(FeatureLevelRecord { name, feature_level: update.level })
            }));
        }
        let results = updates.into_keys().map(|feature| UpdatableFeatureResult {
            feature: feature.into(),
            error_message: None,
            ..UpdatableFeatureResult::default()
        });
        let response = UpdateFeaturesResponse { results: results.collect(), error_message: None, ..Default::default() };
        Ok(Outcome::atomic(records, response))
    }

    fn check_update(&self, update: &Update, metadata_version: MetadataVersion) -> Result<(), Reason> {
        let Update { feature, level, upgrade_type } = update;
        let may_upgrade = match upgrade_type {
            1 => true,
            2 | 3 => false,
            _ => return Err(Reason::UpgradeType),
        };
        if *level < 0 {
            return Err(Reason::Negative);
        }
        if feature == KRAFT_VERSION {
            return Err(Reason::Quorum("The update was not submitted to the metadata quorum.".to_owned()));
        }
        self.check_support(feature, *level)?;
        let current = self.image().features.level(feature);
        if *level < current && may_upgrade {
            return Err(Reason::Downgrade);
        }
        if *level > current && !may_upgrade {
            return Err(Reason::Upgrade);
        }
        if feature == MetadataVersion::FEATURE {
            let loses = MetadataVersion(*level).loses_metadata_of(MetadataVersion(current));
            let is_permitted = *upgrade_type == UNSAFE_DOWNGRADE;
            return if loses { Err(Reason::LosesMetadata { current, is_permitted }) } else { Ok(()) };
        }
        check_needs(feature, *level, metadata_version)
    }

    /// Checks that every node knows the level.
    fn check_support(&self, feature: &str, level: i16) -> Result<(), Reason> {
        let check = |node: &dyn Fn() -> String, supported: &SupportedFeatures| {
            let levels = supported.get(feature).filter(|levels| *levels.end() > 0);
            match levels {
                Some(levels) if levels.contains(&level) => Ok(()),
                None if level == 0 => Ok(()),
                _ => Err(Reason::Unsupported { node: node(), levels: levels.cloned() }),
            }
        };
        let own = features::supported(self.layers().boolean("unstable.feature.versions.enable"));
        let own_name = || format!("Local controller {}", self.node_id);
        if !own.contains_key(feature) {
            return Err(Reason::Unsupported { node: own_name(), levels: None });
        }
        check(&own_name, &own)?;
        let cluster = &self.image().cluster;
        for broker in cluster.brokers.values() {
            check(&|| format!("Broker {}", broker.id), &broker.features)?;
        }
        if !self.image().metadata_version().has_controllers() {
            return Ok(());
        }
        // The registration of a removed controller must not block the upgrade that allows unregistering it.
        for &id in self.voters.iter().filter(|id| **id != self.node_id) {
            let voter = cluster.controllers.get(&id).ok_or(Reason::Unregistered { controller: id })?;
            check(&|| format!("Controller {id}"), &voter.features)?;
        }
        Ok(())
    }

    /// Clears eligible replicas that remain from before the feature was switched off. Their leaders may have committed
    /// records without them since.
    fn clear_stale_elr(&self, records: &mut Vec<MetadataRecord>) {
        if self.image().features.has_elr() {
            return;
        }
        for topic in self.image().topics.iter() {
            for (&partition_id, partition) in &topic.partitions {
                if partition.leader.is_some() && !partition.eligible_leader_replicas.is_empty() {
                    let (topic_id, eligible_leader_replicas) = (topic.id, Some(Vec::new()));
                    let change = PartitionChangeRecord {
                        topic_id,
                        partition_id,
                        eligible_leader_replicas,
                        ..Default::default()
                    };
                    records.push(change.into());
                }
            }
        }
    }

    fn make_min_isr_clusterwide(&self, records: &mut Vec<MetadataRecord>) {
        let mut set = |broker: &str, value: Option<String>| {
            records.push(
                ConfigRecord {
                    resource_type: ResourceType::Broker.code(),
                    resource_name: broker.to_owned().into(),
                    name: MIN_ISR.into(),
                    value: value.map(Into::into),
                }
                .into(),
            );
        };
        let of_brokers = self
            .image()
            .configs
            .iter()
            .filter(|(resource, configs)| resource.kind == ResourceType::Broker && configs.contains_key(MIN_ISR));
        let (cluster, brokers): (Vec<_>, Vec<_>) = of_brokers.partition(|(resource, _)| resource.name.is_empty());
        if cluster.is_empty() {
            let of_file = crate::config::BrokerLayers::of_file(&self.file).int(MIN_ISR);
            set("", Some(of_file.to_string()));
        }
        brokers.iter().for_each(|(resource, _)| set(&resource.name, None));
    }
}
