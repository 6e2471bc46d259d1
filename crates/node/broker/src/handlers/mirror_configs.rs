//! The check of a mirror's settings that needs this node's cluster ID, which the pure controller does not know.

use metadata::{
    config::ResourceType,
    controller::Refuse,
    mirror::{keys, split_config_name},
};
use protocol::{
    ErrorCode,
    messages::incremental_alter_configs::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse},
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

/// Rejects the whole request if a mirror would copy from this cluster.
pub(super) fn reject(
    node: &Node,
    request: &IncrementalAlterConfigsRequest<'_>,
) -> Option<IncrementalAlterConfigsResponse<'static>> {
    let is_own_id = |(name, value): &(String, Option<String>)| {
        split_config_name(name).is_some_and(|(_, key)| key == keys::SOURCE_CLUSTER_ID)
            && value.as_ref().is_some_and(|id| id.trim() == node.cluster_id)
    };
    changes(request).iter().any(is_own_id).then(|| request.refuse(ErrorCode::INVALID_CONFIG, OWN_SOURCE))
}
