//! AlterConfigs and IncrementalAlterConfigs: change configs of topics, brokers, groups and client metrics
//! subscriptions.
//!
//! Either all changes to a resource are made or none. If a request names a resource twice, it does not change.
//! [`crate::config::alter`] decides which values are valid. This module adds what depends on the cluster: whether the
//! resource exists, and that a change of `min.insync.replicas` clears the eligible leader replicas, because it changes
//! what they guarantee. Where records have to survive more than before, a [new leader epoch](super::durability) begins.
//!
//! Log levels (resource type 8) are not metadata. The broker handles them before it asks the controller.
//!
//! Source: Kafka `ConfigurationControlManager`, `ConfigAdminManager`.

use protocol::{
    ErrorCode, bugs,
    messages::{
        alter_configs::{self, AlterConfigsRequest, AlterConfigsResponse},
        incremental_alter_configs::{self, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse},
    },
    sorted::SortedMap,
    stored::metadata::{ClearElrRecord, ConfigRecord},
    types::{BrokerId, Str},
};

use super::{
    Controller, NOTHING, Outcome,
    gate::GateError,
    mirrors::{Memberships, MirrorError},
};
use crate::{
    MetadataRecord,
    config::{AlterError, Altered, Change, Overrides, ResourceType, alter, topic_rules::Violation},
    image::ConfigResource,
    mirror::{MirrorConfig, TOPIC_CONFIG, TopicMirror},
    racks::MIN_INSYNC_RACKS,
    topic_name::{self, InvalidTopicName},
};

/// Why the configs of a resource were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterConfigsError {
    /// The request names the resource twice.
    #[error("Each resource must appear at most once.")]
    Duplicate,
    /// Resources of this type have no configs.
    #[error("Unknown resource type {resource_type}")]
    UnknownType {
        /// The type.
        resource_type: i8,
    },
    /// The name of the topic is not valid.
    #[error("{0}")]
    InvalidName(InvalidTopicName),
    /// There is no such topic.
    #[error("The topic '{name}' does not exist.")]
    UnknownTopic {
        /// The name.
        name: String,
    },
    /// There is no such broker.
    #[error("No broker with id {id} found.")]
    UnknownBroker {
        /// The id.
        id: BrokerId,
    },
    /// A config cannot be changed like this.
    #[error("{0}")]
    Config(AlterError),
    /// It would break a rule for topics.
    #[error("{0}")]
    Rule(Violation),
    /// It would break a rule for mirrors.
    #[error("{0}")]
    Mirror(MirrorError),
    /// Some node does not support a config.
    #[error("{0}")]
    Gate(GateError),
}

impl AlterConfigsError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Duplicate | Self::UnknownType { .. } => ErrorCode::INVALID_REQUEST,
            Self::InvalidName(_) => ErrorCode::INVALID_TOPIC_EXCEPTION,
            Self::UnknownTopic { .. } => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Self::UnknownBroker { .. } => ErrorCode::BROKER_ID_NOT_REGISTERED,
            Self::Rule(_) => ErrorCode::POLICY_VIOLATION,
            Self::Mirror(error) => error.code(),
            Self::Gate(_) => ErrorCode::INVALID_CONFIG,
            Self::Config(error) => ErrorCode(error.code()),
        }
    }
}

/// A resource as a request names it.
type Named<'a> = (i8, &'a Str<'a>);

/// The result for one resource.
type Altering = Result<(), AlterConfigsError>;

impl Controller {
    /// Decides on IncrementalAlterConfigs.
    pub fn incremental_alter_configs(
        &self,
        request: &IncrementalAlterConfigsRequest<'_>,
    ) -> Outcome<IncrementalAlterConfigsResponse<'static>> {
        let named = request.resources.iter().map(|resource| (resource.resource_type, &resource.resource_name));
        let outcome = self.alter(named, request.validate_only, |index, resource, existing| {
            let configs = &request.resources[index].configs;
            let texts: Vec<_> = configs
                .iter()
                .map(|config| (config.config_operation, text(&config.name), config.value.as_ref().map(text)))
                .collect();
            let changes: Vec<_> = texts
                .iter()
                .map(|(operation, name, value)| Change { name, operation: *operation, value: value.as_deref() })
                .collect();
            alter::alter_incrementally(resource.kind, &resource.name, existing, &changes, self.standing())
        });
        outcome.map(|results| {
            let answer = |(resource, result): (&incremental_alter_configs::AlterConfigsResource<'_>, Altering)| {
                incremental_alter_configs::AlterConfigsResourceResponse {
                    error_code: code(&result),
                    error_message: message(&result),
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.clone().into_owned(),
                }
            };
            let responses = request.resources.iter().zip(results).map(answer).collect();
            IncrementalAlterConfigsResponse { responses, ..Default::default() }
        })
    }

    /// Decides on AlterConfigs.
    pub fn alter_configs(&self, request: &AlterConfigsRequest<'_>) -> Outcome<AlterConfigsResponse<'static>> {
        let named = request.resources.iter().map(|resource| (resource.resource_type, &resource.resource_name));
        let outcome = self.alter(named, request.validate_only, |index, resource, existing| {
            let configs = &request.resources[index].configs;
            let texts: Vec<_> = configs.iter().map(|c| (text(&c.name), c.value.as_ref().map(text))).collect();
            let all: Vec<_> = texts.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
            alter::replace_all(resource.kind, &resource.name, existing, &all, self.standing())
        });
        outcome.map(|results| {
            let answer = |(resource, result): (&alter_configs::AlterConfigsResource<'_>, Altering)| {
                alter_configs::AlterConfigsResourceResponse {
                    error_code: code(&result),
                    error_message: message(&result),
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.clone().into_owned(),
                }
            };
            let responses = request.resources.iter().zip(results).map(answer).collect();
            AlterConfigsResponse { responses, ..Default::default() }
        })
    }

    /// Calls `decide` for each resource, and collects the records and one result per resource, in order.
    fn alter<'a>(
        &self,
        named: impl Iterator<Item = Named<'a>> + Clone,
        validate_only: bool,
        decide: impl Fn(usize, &ConfigResource, &Overrides) -> Result<Altered, AlterError>,
    ) -> Outcome<Vec<Altering>> {
        let mut times: SortedMap<Named<'_>, usize> = SortedMap::new();
        for resource in named.clone() {
            *times.entry(resource).or_default() += 1;
        }
        let mut outcome = Outcome::atomic(Vec::new(), Vec::new());
        let (mut follows, rules) = (Vec::new(), self.topic_rules());
        let (mut memberships, mut changes_mirror) = (Memberships::new(), false);
        let mut one = |index: usize, resource: Named<'a>| {
            if times[&resource] > 1 {
                return Err(AlterConfigsError::Duplicate);
            }
            let (resource_type, name) = resource;
            let kind =
                ResourceType::from_code(resource_type).ok_or(AlterConfigsError::UnknownType { resource_type })?;
            let resource = ConfigResource::new(kind, name.to_text());
            if kind == ResourceType::Topic && !resource.name.is_empty() {
                topic_name::check(&resource.name).map_err(AlterConfigsError::InvalidName)?;
            }
            let existing = self.image().configs.get(&resource).map_or(&NOTHING, |configs| &**configs);
            let altered = decide(index, &resource, existing).map_err(AlterConfigsError::Config)?;
            self.check_existence(&resource)?;
            let mut after = existing.clone();
            for (name, value) in &altered.changes {
                match value {
                    Some(value) => after.insert(name.clone(), value.clone()),
                    None => after.remove(name),
                };
            }
            self.check_gate(&resource, existing, &after).map_err(AlterConfigsError::Gate)?;
            if kind == ResourceType::Broker {
                self.check_inherited_policy(&resource.name, existing, &after).map_err(AlterConfigsError::Config)?;
            }
            if kind == ResourceType::Broker && resource.name.is_empty() {
                self.check_mirrors(existing, &after, &memberships).map_err(AlterConfigsError::Mirror)?;
            }
            if kind == ResourceType::Topic {
                let epochs =
                    self.check_mirror_topic(&resource.name, existing, &after).map_err(AlterConfigsError::Mirror)?;
                self.check_tiers(&resource.name, &after).map_err(AlterConfigsError::Config)?;
                let changes = altered.changes.iter().map(|(name, value)| (name, value));
                self.check_remote_log_metadata(&resource.name, changes).map_err(AlterConfigsError::Config)?;
                rules
                    .check_configs(&resource.name, self.layers(), Some(existing), &after)
                    .map_err(AlterConfigsError::Rule)?;
                if existing.get(TOPIC_CONFIG) != after.get(TOPIC_CONFIG) {
                    memberships.insert(resource.name.clone(), TopicMirror::from_configs(&after).map(|it| it.name));
                }
                follows.extend(epochs.into_iter().filter(|_| !validate_only));
            }
            if !validate_only {
                changes_mirror |= altered.changes.iter().any(|(name, _)| alter::is_managed(kind, name));
                if self.image().features.has_elr() && !bugs::on("eligible-despite-min-isr") {
                    follows.extend(clear_elr(kind, &resource.name, altered.changes.iter().map(|(name, _)| name)));
                }
                follows.extend(self.epochs_for_durability(&resource, &altered.changes));
                outcome.records.extend(altered.changes.into_iter().chain(altered.restated).map(|(name, value)| {
                    MetadataRecord::from(ConfigRecord {
                        resource_type,
                        resource_name: resource.name.clone().into(),
                        name: name.into(),
                        value: value.map(Str::from),
                    })
                }));
            }
            Ok(())
        };
        let mut order = named.enumerate().collect::<Vec<_>>();
        // Whether a mirror can be deleted depends on which topics join or leave it in this request.
        if MirrorConfig::exists_in(self.image()) {
            order.sort_by_key(|(_, (resource_type, _))| *resource_type == ResourceType::Broker.code());
        }
        let results = order.into_iter().map(|(index, resource)| (index, one(index, resource)));
        outcome.response = results.collect::<SortedMap<_, _>>().into_values().collect();
        outcome.records.extend(follows);
        outcome.records.extend(self.enter_own_range().filter(|_| changes_mirror));
        outcome
    }

    /// Whether it is a broker or a controller: both have configs.
    fn knows_node(&self, id: BrokerId) -> bool {
        let cluster = &self.image().cluster;
        cluster.broker(id).is_some() || cluster.controllers.contains_key(&id.0) || id.0 == self.node_id
    }

    fn check_existence(&self, resource: &ConfigResource) -> Result<(), AlterConfigsError> {
        let ConfigResource { kind, name } = resource;
        match kind {
            ResourceType::Topic if self.image().topics.id(name).is_none() => {
                Err(AlterConfigsError::UnknownTopic { name: name.clone() })
            }
            ResourceType::Broker if !name.is_empty() => match name.parse().map(BrokerId) {
                Ok(id) if !self.knows_node(id) => Err(AlterConfigsError::UnknownBroker { id }),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

/// The record that clears the eligible leader replicas of a topic, or of all topics, if `min.insync.replicas` or
/// `milena.min.insync.racks` changes. Only for clusters with that feature.
pub(super) fn clear_elr<'a>(
    kind: ResourceType,
    name: &str,
    mut changed: impl Iterator<Item = &'a String>,
) -> Option<MetadataRecord> {
    let topic_name = match kind {
        ResourceType::Topic => name.to_owned(),
        _ => String::new(),
    };
    let concerns = matches!(kind, ResourceType::Topic | ResourceType::Broker);
    (concerns && changed.any(|config| is_minimum(config)))
        .then(|| ClearElrRecord { topic_name: topic_name.into() }.into())
}

/// Whether a config says how many replicas or racks must be in sync.
pub(super) fn is_minimum(config: &str) -> bool {
    config == "min.insync.replicas" || config == MIN_INSYNC_RACKS
}

fn text(text: &Str<'_>) -> String {
    text.to_text().into_owned()
}

fn code(result: &Altering) -> ErrorCode {
    result.as_ref().err().map_or(ErrorCode::NONE, AlterConfigsError::code)
}

fn message(result: &Altering) -> Option<Str<'static>> {
    result.as_ref().err().map(|error| error.to_string().into())
}
