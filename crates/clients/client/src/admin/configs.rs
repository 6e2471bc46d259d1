//! Configs of topics, brokers and groups.

use protocol::{
    ErrorCode,
    messages::{
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        list_config_resources::ListConfigResourcesRequest,
    },
    sorted::SortedMap,
    types::BrokerId,
};

use super::{Admin, AdminError, Refusal, topics::unmentioned};
use crate::{
    cluster::{Attempt, ClusterError, Node, owned},
    connection::Connection,
};

/// How many topics one request describes.
const TOPICS_MAX: usize = 1000;

/// A kind of resource that has configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceType {
    /// A topic, by name.
    Topic = 2,
    /// A broker, by id. An empty name means the default for all brokers.
    Broker = 4,
    /// A broker's log levels, by id.
    BrokerLogger = 8,
    /// A client metrics subscription.
    ClientMetrics = 16,
    /// A group, by id.
    Group = 32,
}

impl ResourceType {
    /// The name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::BrokerLogger => "broker-logger",
            Self::ClientMetrics => "client-metrics",
            Self::Group => "group",
        }
    }
}

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource {
    /// Its kind.
    pub kind: ResourceType,
    /// Its name.
    pub name: String,
}

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigSource {
    /// Set on the topic.
    Topic,
    /// Set on the broker while it ran.
    DynamicBroker,
    /// Set for all brokers while they ran.
    DynamicDefaultBroker,
    /// In the broker's file.
    StaticBroker,
    /// The default.
    Default,
    /// A log level.
    DynamicBrokerLogger,
    /// Set for client metrics.
    ClientMetrics,
    /// Set on the group.
    Group,
    /// An unknown source.
    Unknown(i8),
}

impl ConfigSource {
    fn of(code: i8) -> Self {
        match code {
            1 => Self::Topic,
            2 => Self::DynamicBroker,
            3 => Self::DynamicDefaultBroker,
            4 => Self::StaticBroker,
            5 => Self::Default,
            6 => Self::DynamicBrokerLogger,
            7 => Self::ClientMetrics,
            8 => Self::Group,
            other => Self::Unknown(other),
        }
    }

    /// A short description.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::DynamicBroker => "broker (dynamic)",
            Self::DynamicDefaultBroker => "all brokers (dynamic)",
            Self::StaticBroker => "broker (file)",
            Self::Default => "default",
            Self::DynamicBrokerLogger => "broker logger",
            Self::ClientMetrics => "client metrics",
            Self::Group => "group",
            Self::Unknown(_) => "unknown",
        }
    }
}

/// A config and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// Its name.
    pub name: String,
    /// Its value; `None` if it has none or is secret.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether it cannot be changed dynamically.
    pub read_only: bool,
    /// Whether its value is secret.
    pub sensitive: bool,
    /// Its documentation; empty if it was not requested, or if the broker is too old.
    pub documentation: String,
}

/// How to change a config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigOp {
    /// Set the value.
    Set = 0,
    /// Reset it to the default.
    Delete = 1,
    /// Add to a list.
    Append = 2,
    /// Remove from a list.
    Subtract = 3,
}

/// A change to one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    /// Its name.
    pub name: String,
    /// How to change it.
    pub op: ConfigOp,
    /// The value; `None` for [`ConfigOp::Delete`].
    pub value: Option<String>,
}

impl Admin {
    /// The configs of a resource: all of them, or those in `names`.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn describe_configs(
        &self,
        resource: &ConfigResource,
        names: Option<&[&str]>,
        documentation: bool,
    ) -> Result<Vec<ConfigEntry>, AdminError> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: resource.kind as i8,
                resource_name: (&resource.name).into(),
                configuration_keys: names.map(|names| names.iter().map(|&name| name.into()).collect()),
            }],
            ..DescribeConfigsRequest::default()
        };
        let connection = self.cluster.connection(who_knows(resource)).await?;
        let version = connection.version::<DescribeConfigsRequest<'_>>().map_err(ClusterError::from)?;
        // The documentation is available from version 3 on. Everything else is useful without it.
        let request = DescribeConfigsRequest { include_documentation: documentation && version >= 3, ..request };
        let answer = connection.call(&request).await.map_err(ClusterError::from)?;
        let response = answer.read::<DescribeConfigsRequest<'_>>().map_err(ClusterError::from)?;
        let result = response.results.first().ok_or_else(unmentioned)?;
        Refusal::check(result.error_code, result.error_message.as_ref())?;
        let mut entries: Vec<ConfigEntry> = result.configs.iter().map(entry).collect();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// The values of some configs of many topics; empty if a config has no value. Topics that do not exist any more are
    /// omitted.
    ///
    /// # Errors
    /// There was no response, or a topic was refused.
    pub async fn describe_topic_configs<const N: usize>(
        &self,
        topics: &[&str],
        names: [&str; N],
    ) -> Result<SortedMap<String, [String; N]>, AdminError> {
        let mut all = SortedMap::new();
        for topics in topics.chunks(TOPICS_MAX) {
            let resources = topics.iter().map(|&name| DescribeConfigsResource {
                resource_type: ResourceType::Topic as i8,
                resource_name: name.into(),
                configuration_keys: Some(names.iter().map(|&name| name.into()).collect()),
            });
            let request =
                DescribeConfigsRequest { resources: resources.collect(), ..DescribeConfigsRequest::default() };
            let answer = self.cluster.call(Node::Any, &request).await?;
            let response = answer.read::<DescribeConfigsRequest<'_>>().map_err(ClusterError::from)?;
            for found in response.results {
                match Refusal::check(found.error_code, found.error_message.as_ref()) {
                    Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
                    Err(refusal) => return Err(refusal.into()),
                    Ok(()) => {
                        let value = |name: &str| {
                            let entry = found.configs.iter().find(|entry| entry.name == name);
                            entry.and_then(|entry| entry.value.as_ref()).map(owned).unwrap_or_default()
                        };
                        all.insert(owned(&found.resource_name), names.map(value));
                    }
                }
            }
        }
        Ok(all)
    }

    /// Some configs of one broker or of many topics, by resource name. Each entry is followed by its synonyms: the
    /// values in all layers, including the overridden ones.
    ///
    /// # Errors
    /// There was no response.
    pub async fn describe_config_layers(
        &self,
        resources: &[ConfigResource],
        names: &[&str],
    ) -> Result<SortedMap<String, Result<Vec<ConfigEntry>, Refusal>>, AdminError> {
        let mut all = SortedMap::new();
        for chunk in resources.chunks(TOPICS_MAX) {
            let resources = chunk.iter().map(|resource| DescribeConfigsResource {
                resource_type: resource.kind as i8,
                resource_name: (&resource.name).into(),
                configuration_keys: Some(names.iter().map(|&name| name.into()).collect()),
            });
            let request = DescribeConfigsRequest {
                resources: resources.collect(),
                include_synonyms: true,
                ..DescribeConfigsRequest::default()
            };
            let answer = self.cluster.call(who_knows(&chunk[0]), &request).await?;
            for found in answer.read::<DescribeConfigsRequest<'_>>().map_err(ClusterError::from)?.results {
                let mut entries = Vec::new();
                for config in &found.configs {
                    entries.push(entry(config));
                    entries.extend(config.synonyms.iter().map(|synonym| ConfigEntry {
                        name: owned(&synonym.name),
                        value: synonym.value.as_ref().map(owned),
                        source: ConfigSource::of(synonym.source),
                        ..entry(config)
                    }));
                }
                let checked = Refusal::check(found.error_code, found.error_message.as_ref());
                all.insert(owned(&found.resource_name), checked.map(|()| entries));
            }
        }
        Ok(all)
    }

    /// Changes some configs of a resource, and leaves the others unchanged.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), AdminError> {
        let request = IncrementalAlterConfigsRequest { resources: vec![to_alter(resource, changes)], validate_only };
        let node = match who_knows(resource) {
            Node::Any => Node::Controller,
            // Apache Kafka refuses this. Brokers of Milena also change the configs of another one that is down.
            own if is_down(self.cluster.connection(own).await) => Node::Controller,
            own => own,
        };
        let result = self
            .cluster
            .retrying(node, async |connection| {
                let answer = connection.change(&request, validate_only).await?;
                let response = answer.read::<IncrementalAlterConfigsRequest<'_>>()?;
                let result = response.responses.first();
                let checked =
                    result.map_or(Err(unmentioned()), |r| Refusal::check(r.error_code, r.error_message.as_ref()));
                Ok(Attempt::of(checked, result.map(|r| r.error_code)))
            })
            .await?;
        Ok(result?)
    }

    /// Changes one config of each of many topics. Returns the topics that were rejected.
    ///
    /// # Errors
    /// There was no response.
    pub async fn alter_each_config(
        &self,
        changes: &[(ConfigResource, ConfigChange)],
    ) -> Result<Vec<(String, Refusal)>, AdminError> {
        let mut rejected = Vec::new();
        for chunk in changes.chunks(TOPICS_MAX) {
            let resources = chunk.iter().map(|(resource, change)| to_alter(resource, std::slice::from_ref(change)));
            let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: false };
            let attempt = async |connection: Connection| {
                let answer = connection.change(&request, false).await?;
                let results = answer.read::<IncrementalAlterConfigsRequest<'_>>()?.responses;
                let refusals = results.iter().filter_map(|result| {
                    let refusal = Refusal::check(result.error_code, result.error_message.as_ref()).err()?;
                    Some((owned(&result.resource_name), refusal))
                });
                let refusals =
                    if results.len() == chunk.len() { Ok(refusals.collect::<Vec<_>>()) } else { Err(unmentioned()) };
                Ok(Attempt::of(refusals, results.iter().map(|result| result.error_code)))
            };
            rejected.extend(self.cluster.retrying(Node::Controller, attempt).await??);
        }
        Ok(rejected)
    }

    /// The resources of this kind that have their own configs.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn config_resources(&self, kind: ResourceType) -> Result<Vec<String>, AdminError> {
        let request = ListConfigResourcesRequest { resource_types: vec![kind as i8] };
        let answer = self.cluster.call(Node::Any, &request).await?;
        let response = answer.read::<ListConfigResourcesRequest>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, None)?;
        let names: SortedMap<String, ()> =
            response.config_resources.iter().map(|resource| (owned(&resource.resource_name), ())).collect();
        Ok(names.into_keys().collect())
    }
}

fn to_alter<'a>(resource: &'a ConfigResource, changes: &'a [ConfigChange]) -> AlterConfigsResource<'a> {
    let configs = changes.iter().map(|change| AlterableConfig {
        name: (&change.name).into(),
        config_operation: change.op as i8,
        value: change.value.as_ref().map(Into::into),
    });
    AlterConfigsResource {
        resource_type: resource.kind as i8,
        resource_name: (&resource.name).into(),
        configs: configs.collect(),
    }
}

fn is_down(connection: Result<Connection, ClusterError>) -> bool {
    matches!(connection, Err(ClusterError::UnknownBroker { .. } | ClusterError::Broker { .. }))
}

/// Only the broker itself knows its own configs.
fn who_knows(resource: &ConfigResource) -> Node<'static> {
    match (resource.kind, resource.name.parse()) {
        (ResourceType::Broker | ResourceType::BrokerLogger, Ok(id)) => Node::Broker(BrokerId(id)),
        _ => Node::Any,
    }
}

fn entry(config: &DescribeConfigsResourceResult<'_>) -> ConfigEntry {
    ConfigEntry {
        name: owned(&config.name),
        value: config.value.as_ref().map(owned),
        source: ConfigSource::of(config.config_source),
        read_only: config.read_only,
        sensitive: config.is_sensitive,
        documentation: config.documentation.as_ref().map(owned).unwrap_or_default(),
    }
}
