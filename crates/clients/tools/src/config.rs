//! Describes and changes the configs of topics, brokers and groups, as Kafka's `ConfigCommand` does.

use client::{
    Admin,
    admin::{AdminError, ConfigEntry, ConfigResource, ConfigSource, ResourceType},
    cluster::ClusterError,
};
use metadata::config::{ConfigDef, table};
use security::secret;
use serde_json::{Value, json};
use tools_common::{Error, Guard, Operation, RequiredAcl, ToJson, Usage};

mod alter;
mod baseline;
pub(crate) mod min_racks;

pub use alter::{AlterPlan, Altered};

const KINDS: [ResourceType; 5] = {
    use ResourceType::{Broker, BrokerLogger, ClientMetrics, Group, Topic};
    [Topic, Broker, BrokerLogger, Group, ClientMetrics]
};

#[derive(Debug, thiserror::Error)]
pub enum ConfigGuard {
    #[error("{} has no config '{name}'", label(resource))]
    UnknownConfig { resource: ConfigResource, name: String },
    #[error("'{name}' has no cluster-wide default; {}", OF_ONE_BROKER)]
    NoClusterDefault { name: String },
    #[error("broker {0} is down, so its configs are unavailable; start it first, or restart it if it is hung")]
    BrokerDown(protocol::types::BrokerId),
}

impl Guard for ConfigGuard {}

/// The kind of resource with this name.
pub fn kind(name: &str) -> Result<ResourceType, Usage> {
    KINDS.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
        Usage(format!("unknown resource type '{name}'; use one of {}", KINDS.map(ResourceType::name).join(", ")))
    })
}

/// The resource that a user names. The broker `default` means all brokers.
pub fn resource(kind: ResourceType, name: &str) -> Result<ConfigResource, Usage> {
    let is_broker = matches!(kind, ResourceType::Broker | ResourceType::BrokerLogger);
    let name = if kind == ResourceType::Broker && name == "default" { "" } else { name };
    if is_broker && !name.is_empty() && name.parse::<i32>().is_err() {
        return Err(Usage(format!("'{name}' is not a broker ID; `milena cluster describe` lists the brokers")));
    }
    Ok(ConfigResource { kind, name: name.to_owned() })
}

/// What a sentence calls a resource.
#[must_use]
pub fn label(resource: &ConfigResource) -> String {
    match (resource.kind, resource.name.as_str()) {
        (ResourceType::Broker, "") => "all brokers".to_owned(),
        (kind, name) => format!("{} '{name}'", kind.name()),
    }
}

/// Which configs to describe. By default, those that are set.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection<'a> {
    /// Only these, whether or not they are set.
    pub names: &'a [&'a str],
    /// Also those that have their default.
    pub defaults: bool,
    pub documentation: bool,
}

/// Configs of a resource, by name.
#[derive(Debug)]
pub struct Configs {
    pub resource: ConfigResource,
    pub entries: Vec<ConfigEntry>,
    pub has_documentation: bool,
}

pub async fn describe(admin: &Admin, resource: ConfigResource, selection: Selection<'_>) -> Result<Configs, Error> {
    let Selection { names, defaults, documentation } = selection;
    let entries = admin.describe_configs(&resource, (!names.is_empty()).then_some(names), documentation).await;
    let mut entries = match entries {
        Ok(entries) => entries,
        Err(error) => return Err(explained(admin, &resource, Operation::DescribeConfigs, error).await),
    };
    if let Some(name) = names.iter().find(|name| !entries.iter().any(|entry| entry.name == **name)) {
        let name = (*name).to_owned();
        return Err(match is_of_all_brokers(&resource) {
            true => ConfigGuard::NoClusterDefault { name }.into(),
            false => ConfigGuard::UnknownConfig { resource, name }.into(),
        });
    }
    entries.retain(|entry| defaults || !names.is_empty() || entry.source != ConfigSource::Default);
    Ok(Configs { resource, entries, has_documentation: documentation })
}

/// Whether this is the broker `default`. It has only the configs that were set at run time.
#[must_use]
pub fn is_of_all_brokers(resource: &ConfigResource) -> bool {
    resource.kind == ResourceType::Broker && resource.name.is_empty()
}

/// The source of the values that are set on the resource itself, rather than inherited.
#[must_use]
pub fn own_source(resource: &ConfigResource) -> ConfigSource {
    match resource.kind {
        ResourceType::Topic => ConfigSource::Topic,
        ResourceType::Group => ConfigSource::Group,
        ResourceType::BrokerLogger => ConfigSource::DynamicBrokerLogger,
        ResourceType::ClientMetrics => ConfigSource::ClientMetrics,
        ResourceType::Broker if resource.name.is_empty() => ConfigSource::DynamicDefaultBroker,
        ResourceType::Broker => ConfigSource::DynamicBroker,
    }
}

/// Whether a plan or a form must hide a value. An unknown config may be the password of a plugin.
#[must_use]
pub fn is_secret(name: &str, value: &str) -> bool {
    use metadata::config::ResourceType::{Group, Topic};
    let is_plain = table::find_broker(name).is_some_and(|def| !ConfigDef::is_sensitive(def))
        || [Topic, Group].into_iter().any(|kind| table::find(kind, name).is_some());
    let is_number = value.trim().parse::<f64>().is_ok() && table::find_broker(name).is_none();
    let sounds_secret = ["password", "secret", "key", "token", "pin"].iter().any(|word| name.contains(word));
    secret::may_be_in(value) || !is_plain && (!is_number || sounds_secret)
}

/// Where the configs are that the broker `default` lacks.
pub const OF_ONE_BROKER: &str = "`milena config describe broker ID --all` shows a broker's effective configuration";

/// Tells a broker that is down from one that does not exist. The metadata of clients have neither.
async fn explained(admin: &Admin, resource: &ConfigResource, operation: Operation, error: AdminError) -> Error {
    if let AdminError::Cluster(ClusterError::UnknownBroker { id }) = &error
        && let Ok(cluster) = admin.describe_cluster().await
        && cluster.nodes.iter().any(|node| node.id == *id)
    {
        return ConfigGuard::BrokerDown(*id).into();
    }
    Error::request(label(resource), error).requires(RequiredAcl::configs(operation, resource))
}

impl ToJson for Configs {
    fn to_json(&self) -> Value {
        let configs = self.entries.iter().map(|entry| {
            let mut json = json!({
                "name": entry.name,
                "value": entry.value,
                "source": entry.source.name(),
                "read_only": entry.read_only,
                "sensitive": entry.sensitive,
            });
            if self.has_documentation {
                json["documentation"] = json!(entry.documentation);
            }
            json
        });
        json!({ "type": self.resource.kind.name(), "name": self.resource.name, "configs": configs.collect::<Value>() })
    }
}
