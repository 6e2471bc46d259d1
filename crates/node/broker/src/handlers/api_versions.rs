//! ApiVersions (key 18), versions 0–5: which APIs, versions and features a node has.
//!
//! A node advertises the APIs in [`SERVED_APIS`], with the versions of Kafka 4.4. One range is not true: Produce is
//! advertised from 0 on, although 3 is the lowest version served. Old librdkafka switches compression off where 0 is
//! missing (KAFKA-18659), so Apache Kafka does the same.
//!
//! - The APIs for the metrics of clients are advertised only if the node serves metrics.
//! - v3: the client sends the name and version of its software. Anything but letters, digits, `-` and `.` in them is
//!   refused with INVALID_REQUEST.
//! - v4: lists also those supported features whose minimum is 0. Older clients cannot read them (KAFKA-17492).
//! - v5: the client may name the cluster and broker that it expects. If they are wrong, it has to bootstrap again
//!   (KIP-1242).
//! - A version that is too new gets a response in version 0 with UNSUPPORTED_VERSION (KIP-511); see
//!   [`unsupported_version`].

use protocol::{
    ErrorCode,
    api::{Api, ApiKey},
    messages::api_versions::{
        ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
    },
    types::{Now, Str},
};
use server_common::{Principal, Reply, RequestContext, SERVED_APIS, is_served, served_versions};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ApiVersionsRequest<'_>,
    _: Now,
) -> Reply<ApiVersionsResponse<'static>> {
    if let Err(error_code) = check(node, cx, &request) {
        return ApiVersionsResponse { error_code, ..ApiVersionsResponse::default() }.into();
    }
    if cx.version() >= 3 {
        let [name, version] = [&request.client_software_name, &request.client_software_version].map(Str::to_text);
        cx.peer.software.get_or_init(|| node.metrics.software.count(&name, &version));
    }
    cx.peer.registration.get_or_init(|| {
        let client_id = cx.client_id.as_ref().map(Str::to_text).unwrap_or_default();
        let names = [client_id, request.client_software_name.to_text(), request.client_software_version.to_text()];
        node.metrics.connections.add(server_common::metrics::Client {
            principal: cx.peer.principal.clone(),
            host: cx.peer.address.ip(),
            listener: cx.peer.listener.clone(),
            names: names.map(|name| server_common::metrics::Client::shortened(&name)),
        })
    });
    // As in Apache Kafka, controllers go by `unstable.api.versions.enable`, and brokers by
    // `unstable.feature.versions.enable`.
    let with_unstable = if cx.peer.is_controller_listener {
        node.config.unstable_api_versions
    } else {
        node.config.unstable_feature_versions
    };
    let supported_features = metadata::controller::features::supported(with_unstable)
        .into_iter()
        .filter(|(_, range)| cx.version() >= 4 || *range.start() > 0)
        .map(|(name, range)| SupportedFeatureKey {
            name: name.into(),
            min_version: *range.start(),
            max_version: *range.end(),
        })
        .collect();
    let finalized = |(name, level): (String, i16)| FinalizedFeatureKey {
        name: name.into(),
        max_version_level: level,
        min_version_level: level,
    };
    ApiVersionsResponse {
        error_code: ErrorCode::NONE,
        api_keys: advertised(node, cx.peer.is_controller_listener),
        throttle_time_ms: 0,
        supported_features,
        // -1 means unknown. With a valid epoch, features that are not loaded yet would read as disabled.
        finalized_features_epoch: node.image().features.metadata_version.map_or(-1, |_| node.metadata_offset().0),
        finalized_features: node.finalized_features().into_iter().map(finalized).collect(),
        zk_migration_ready: false,
        is_delegated: cx.peer.is_delegated(),
    }
    .into()
}

fn check(node: &Node, cx: &RequestContext<'_>, request: &ApiVersionsRequest<'_>) -> Result<(), ErrorCode> {
    let names_software =
        [&request.client_software_name, &request.client_software_version].into_iter().all(is_software_word);
    if cx.version() >= 3 && !names_software || request.cluster_id.is_some() != (request.node_id != -1) {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let is_misrouted = |cluster: &Str<'_>| *cluster != *node.cluster_id || request.node_id != node.config.node_id;
    // As in Apache Kafka, a client learns nothing about the IDs before SASL, or from a controller.
    let awaits_sasl =
        node.clients.logins.requires_authentication(&cx.peer.listener) && cx.peer.principal == Principal::anonymous();
    match request.cluster_id.as_ref().is_some_and(is_misrouted) && !awaits_sasl && !cx.peer.is_controller_listener {
        true => Err(ErrorCode::REBOOTSTRAP_REQUIRED),
        false => Ok(()),
    }
}

/// The response, in version 0, to a version that this node does not know.
#[must_use]
pub(crate) fn unsupported_version() -> ApiVersionsResponse<'static> {
    ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: vec![range(ApiKey::API_VERSIONS, false)],
        ..ApiVersionsResponse::default()
    }
}

fn advertised(node: &Node, is_controller: bool) -> Vec<ApiVersion> {
    let is_telemetry = |key| matches!(key, ApiKey::GET_TELEMETRY_SUBSCRIPTIONS | ApiKey::PUSH_TELEMETRY);
    let keys = SERVED_APIS.iter().map(|(key, _)| *key).filter(|key| is_served(*key, is_controller));
    let keys = keys.filter(|key| !is_telemetry(*key) || node.config.http_listener.is_some());
    keys.map(|key| range(key, node.config.unstable_api_versions)).collect()
}

fn range(key: ApiKey, with_unstable: bool) -> ApiVersion {
    let api = Api::of(key).expect("every API that is served is known");
    let min_version = if key == ApiKey::PRODUCE { 0 } else { api.min };
    ApiVersion { api_key: key.0, min_version, max_version: *served_versions(api, with_unstable).end() }
}

/// Whether a word has letters or digits at both ends, and only those, `-` and `.` between them.
fn is_software_word(word: &Str<'_>) -> bool {
    let inner = |c: &u8| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'.');
    match word.as_bytes() {
        [] => false,
        [first, .., last] if !(first.is_ascii_alphanumeric() && last.is_ascii_alphanumeric()) => false,
        [only] => only.is_ascii_alphanumeric(),
        bytes => bytes.iter().all(inner),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_names_itself_in_letters_digits_dashes_and_dots() {
        for good in ["a", "apache-kafka-java", "4.3.1", "confluent-kafka-python", "2.16.1-rdkafka-2.16.0"] {
            assert!(is_software_word(&good.into()), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "1.0_x", "1.0+x", "."] {
            assert!(!is_software_word(&bad.into()), "{bad}");
        }
    }

    #[test]
    fn produce_is_said_to_begin_at_0_for_old_librdkafka() {
        assert_eq!(range(ApiKey::PRODUCE, false), ApiVersion { api_key: 0, min_version: 0, max_version: 13 });
    }
}
