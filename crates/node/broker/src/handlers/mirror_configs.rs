//! The checks of a mirror's settings that need this node's cluster ID or the quorum's voters. The pure controller
//! knows neither.

use metadata::{
    config::ResourceType,
    controller::{Refuse, features},
    mirror::{MirrorConfig, config_name, keys, split_config_name},
};
use protocol::{
    ErrorCode,
    messages::incremental_alter_configs::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse},
    types::{BrokerId, Uuid},
};

use crate::node::Node;

pub(crate) const DENIED: (ErrorCode, &str) = (
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    "Changing a mirror or a mirror topic's state requires Alter and AlterConfigs on the cluster.",
);

pub(crate) const OWN_SOURCE: &str = "The source of a mirror must be another cluster, but it has this cluster's ID.";

pub(crate) const SET: i8 = 0;
const DELETE: i8 = 1;

/// The request's changes of `milena.mirror.NAME.*`. The controller rejects other operations than these two.
pub(crate) fn changes(request: &IncrementalAlterConfigsRequest<'_>) -> Vec<(String, Option<String>)> {
    let defaults = request.resources.iter().filter(|it| is_defaults(it.resource_type, it.resource_name.as_bytes()));
    let configs = defaults.flat_map(|resource| &resource.configs);
    let changes = configs.filter_map(|config| {
        let value = match (config.config_operation, &config.value) {
            (SET, Some(value)) => Some(value.to_text().into_owned()),
            (DELETE, _) => None,
            _ => return None,
        };
        Some((config.name.to_text().into_owned(), value))
    });
    changes.filter(|(name, _)| split_config_name(name).is_some()).collect()
}

pub(crate) fn is_defaults(resource_type: i8, resource_name: &[u8]) -> bool {
    resource_type == ResourceType::Broker.code() && resource_name.is_empty()
}

/// Rejects the whole request if a mirror would copy from this cluster, or a voter lacks support for a new mirror.
pub(super) fn reject(
    node: &Node,
    request: &IncrementalAlterConfigsRequest<'_>,
) -> Option<IncrementalAlterConfigsResponse<'static>> {
    let changes = changes(request);
    let values_of = |wanted: &'static str| {
        changes.iter().filter_map(move |(name, value)| {
            let (mirror, _) = split_config_name(name).filter(|(_, key)| *key == wanted)?;
            Some((mirror, value.as_deref()?))
        })
    };
    if values_of(keys::SOURCE_CLUSTER_ID).any(|(_, id)| id.trim() == node.cluster_id) {
        return Some(request.refuse(ErrorCode::INVALID_CONFIG, OWN_SOURCE));
    }
    values_of(keys::BOOTSTRAP_SERVERS).next()?;
    let image = node.controller.image().filter(|image| image.metadata_version().has_controllers())?;
    let exists = |mirror| {
        MirrorConfig::defaults(&image)
            .is_some_and(|all| all.contains_key(&config_name(mirror, keys::BOOTSTRAP_SERVERS)))
    };
    values_of(keys::BOOTSTRAP_SERVERS).find(|&(mirror, _)| !exists(mirror))?;
    // Only voters count, because the registration of a removed controller stays forever.
    let is_unsupported = |(id, _): &(BrokerId, Uuid)| {
        image.cluster.controllers.get(&id.0).is_none_or(|controller| !features::has_mirrors(&controller.features))
    };
    let (voter, _) = node.quorum.voters().into_iter().find(is_unsupported)?;
    let message = format!("Controller {voter} has not registered with support for mirrors. Upgrade or start it first.");
    Some(request.refuse(ErrorCode::POLICY_VIOLATION, &message))
}
