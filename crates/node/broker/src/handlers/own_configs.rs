//! Checks of broker configs before the controller decides on them, because only the broker sees its files and
//! directories.
//!
//! A client can also send a change to a controller at once. Then `cordoned.log.dirs` can only lose entries.
//!
//! No single command may break the quorum. Dynamic limits do not apply to the voters' listener, and its authentication
//! settings cannot change while the quorum depends on that voter.
//!
//! Source: Kafka `ConfigAdminManager.preprocess`, `ConfigurationControlManager.isCordonedLogDirsInvalid`.

use metadata::{
    authorizer::{Operation, Resource},
    config::{
        BrokerLayers, ResourceType, cordoned_log_dirs, normalized_dir, providers::is_of_security, resolved::is_for,
        table,
    },
    controller::Refuse,
    image::ConfigResource,
};
use protocol::{
    ErrorCode,
    messages::{alter_configs::AlterConfigsRequest, incremental_alter_configs::IncrementalAlterConfigsRequest},
    sorted::SortedSet,
    types::{BrokerId, Now, Str},
};
use replica_manager::working_dir;
use server_common::RequestContext;

use crate::node::Node;

const CORDONED: &str = "cordoned.log.dirs";

const VIA_CONTROLLER: &str = "When updating cordoned.log.dirs via controllers, the new value must be a subset of the \
                              current configuration value.";

/// The operations of IncrementalAlterConfigs: set, delete, append, subtract.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// A change of one config of a broker.
pub(crate) struct Change {
    /// The id of the broker; empty for all of them.
    broker: String,
    name: String,
    /// `None` to remove the config.
    value: Option<String>,
    operation: i8,
}

/// A request that changes configs.
pub(crate) trait ChangesConfigs: Refuse {
    /// The changes of brokers.
    fn of_brokers(&self) -> Vec<Change>;

    /// The brokers that lose all configs which the request does not name.
    fn replaced_brokers(&self) -> Vec<String> {
        Vec::new()
    }
}

impl ChangesConfigs for IncrementalAlterConfigsRequest<'_> {
    fn of_brokers(&self) -> Vec<Change> {
        let brokers = self.resources.iter().filter(|resource| is_broker(resource.resource_type));
        let changes = brokers.flat_map(|broker| {
            broker.configs.iter().map(|config| Change {
                broker: text(&broker.resource_name),
                name: text(&config.name),
                value: config.value.as_ref().filter(|_| config.config_operation != DELETE).map(text),
                operation: config.config_operation,
            })
        });
        changes.collect()
    }
}

impl ChangesConfigs for AlterConfigsRequest<'_> {
    fn of_brokers(&self) -> Vec<Change> {
        let brokers = self.resources.iter().filter(|resource| is_broker(resource.resource_type));
        let changes = brokers.flat_map(|broker| {
            broker.configs.iter().map(|config| Change {
                broker: text(&broker.resource_name),
                name: text(&config.name),
                value: config.value.as_ref().map(text),
                operation: SET,
            })
        });
        changes.collect()
    }

    fn replaced_brokers(&self) -> Vec<String> {
        let brokers = self.resources.iter().filter(|resource| is_broker(resource.resource_type));
        brokers.map(|broker| text(&broker.resource_name)).collect()
    }
}

fn is_broker(resource_type: i8) -> bool {
    ResourceType::from_code(resource_type) == Some(ResourceType::Broker)
}

fn text(text: &Str<'_>) -> String {
    text.to_text().into_owned()
}

/// Refuses the whole request if a config that only a broker can check is not valid.
pub(crate) fn refuse<Q: ChangesConfigs>(node: &Node, cx: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
    // A client that may not change configs must not learn which files there are.
    if cx.envelope.is_some() || !cx.is_authorized(Operation::AlterConfigs, Resource::CLUSTER) {
        return None;
    }
    let mut changes = request.of_brokers();
    changes.retain(|change| change.operation != SUBTRACT);
    if cx.peer.is_controller_listener {
        if changes.iter().any(|change| change.name == CORDONED && adds_cordons(node, change)) {
            return Some(request.refuse(ErrorCode::INVALID_CONFIG, VIA_CONTROLLER));
        }
        changes.retain(|change| change.name != CORDONED);
    }
    let id = node.broker_id.0.to_string();
    let message = try_own(node, changes.into_iter().filter(|change| change.broker == id)).err()?;
    Some(request.refuse(ErrorCode::INVALID_REQUEST, &message))
}

/// Refuses a change of the logins or certificates of a voter's listener while the quorum cannot do without that voter.
/// If the change cut it off, no controller would be left to take the correction.
pub(crate) fn refuse_for_quorum<Q: ChangesConfigs>(node: &Node, request: &Q, now: Now) -> Option<Q::Response> {
    let image = node.image();
    let stored = |broker: &str| image.configs.get(&ConfigResource::new(ResourceType::Broker, broker));
    let is_of_quorum = |name: &str| {
        let mut listeners = node.config.controller_listeners.iter();
        table::find_broker(name).is_some_and(is_of_security)
            && listeners.any(|one| (one.protocol.has_logins() || one.protocol.has_tls()) && is_for(name, &one.name))
    };
    let mut changes = request.of_brokers();
    changes.retain(|change| is_of_quorum(&change.name));
    let is_new = |change: &&Change| {
        matches!(change.operation, APPEND | SUBTRACT)
            || stored(&change.broker).and_then(|configs| configs.get(&change.name)) != change.value.as_ref()
    };
    let mut brokers = changes.iter().filter(is_new).map(|change| change.broker.clone()).collect::<SortedSet<_>>();
    let named = changes.iter().map(|change| (&change.broker, &change.name)).collect::<SortedSet<_>>();
    brokers.extend(request.replaced_brokers().into_iter().filter(|broker| {
        let mut names = stored(broker).into_iter().flat_map(|configs| configs.keys());
        names.any(|name| is_of_quorum(name) && !named.contains(&(broker, name)))
    }));
    let ids = brokers.iter().filter_map(|id| id.parse().ok().map(BrokerId)).collect::<Vec<_>>();
    let message = match node.quorum.depends_on(&ids, now)?.first() {
        None => "changing the controller listener could disconnect these voters, and the quorum would lose its \
             majority; change one at a time"
            .to_owned(),
        Some(silent) => format!(
            "changing the controller listener could disconnect a voter, and the quorum would lose its majority while \
             node {silent} is down. Start that node first. If it is running but cannot authenticate, give it \
             credentials or a certificate that the other nodes accept"
        ),
    };
    Some(request.refuse(ErrorCode::INVALID_REQUEST, &message))
}

/// Tries the configs that this broker would get.
fn try_own(node: &Node, changes: impl Iterator<Item = Change>) -> Result<(), String> {
    let image = node.metadata_cache.image();
    let layers = node.metadata_cache.config_layers(&image);
    let mut own = layers.per_broker.clone();
    let (mut of_security, mut has_cordons) = (Vec::new(), false);
    for Change { name, value, operation, .. } in changes {
        if table::find_broker(&name).is_some_and(is_of_security) {
            of_security.push(name.clone());
        }
        if value.is_some() {
            node.config.check_dynamic_name(&name)?;
        }
        has_cordons |= name == CORDONED;
        let old = own.remove(&name).filter(|old| operation == APPEND && !old.is_empty());
        if let Some(value) = value {
            own.insert(name, old.map_or_else(String::new, |old| old + ",") + &value);
        }
    }
    let layers = BrokerLayers { per_broker: &own, ..layers };
    if !of_security.is_empty() {
        node.clients.logins.configs.try_new(layers, &of_security)?;
    }
    if has_cordons {
        cordoned_log_dirs(layers, &working_dir()).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Whether a log directory would be cordoned that is not yet.
fn adds_cordons(node: &Node, change: &Change) -> bool {
    let image = node.image();
    let configs = image.configs.get(&ConfigResource::new(ResourceType::Broker, change.broker.as_str()));
    let old = configs.and_then(|configs| configs.get(CORDONED)).map_or("", String::as_str);
    // Only the broker knows where its relative paths begin.
    let normalized = |dir: &str| normalized_dir(dir, std::path::Path::new(""));
    let is_known = |dir: &str| old.split(',').any(|old| normalized(old) == normalized(dir));
    let new = change.value.as_deref().filter(|value| !value.trim().is_empty());
    new.is_some_and(|value| !value.split(',').all(is_known))
}
