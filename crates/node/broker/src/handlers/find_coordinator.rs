//! FindCoordinator (key 10), versions 0–6: which broker coordinates a group or a transactional id.
//!
//! The coordinator is the leader of the id's partition in `__consumer_offsets` or `__transaction_state`. The response
//! has its address on the listener that the request came in on. The first request creates the topic. While the
//! partition has no leader, or a fenced one, the response is COORDINATOR_NOT_AVAILABLE. Any id will do, even an empty
//! one.
//!
//! - v1 adds the type of the key, v4 several keys in one request.
//! - Before v4, a success has the error message "NONE", as in Apache Kafka.
//!
//! A key of type 2, from v6 on, is `group:topic id:partition`. It finds the share coordinator that keeps the group's
//! progress in that partition, in `__share_group_state`.

use coordinator::{partition_for, share_state::SharePartitionKey};
use metadata::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use protocol::{
    ErrorCode,
    messages::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse},
    types::{BrokerId, Now, Str},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The version from which on share coordinators are found.
const SHARE_SINCE: i16 = 6;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: FindCoordinatorRequest<'_>,
    _: Now,
) -> Reply<FindCoordinatorResponse<'static>> {
    if cx.version() >= 4 {
        let find = |key: &Str<'_>| find(node, cx, request.key_type, key);
        let coordinators = request.coordinator_keys.iter().map(find).collect();
        return FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() }.into();
    }
    let found = find(node, cx, request.key_type, &request.key);
    let message = if found.error_code == ErrorCode::NONE { Some("NONE".into()) } else { found.error_message };
    FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: message,
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    }
    .into()
}

fn find(node: &Node, cx: &RequestContext<'_>, key_type: i8, key: &Str<'_>) -> Coordinator<'static> {
    let failed = |error_code: ErrorCode, message: &'static str| Coordinator {
        key: key.clone().into_owned(),
        node_id: BrokerId(-1),
        host: Str::EMPTY,
        port: -1,
        error_code,
        error_message: Some(message.into()),
    };
    let name = match key_type {
        GROUP => CONSUMER_OFFSETS,
        TRANSACTION => TRANSACTION_STATE,
        SHARE if cx.version() < SHARE_SINCE => {
            return failed(ErrorCode::INVALID_REQUEST, "this request version does not support share coordinators");
        }
        SHARE if SharePartitionKey::parse(&key.to_text()).is_some() => SHARE_GROUP_STATE,
        SHARE => return failed(ErrorCode::INVALID_REQUEST, "invalid share partition key"),
        _ => return failed(ErrorCode::INVALID_REQUEST, "unknown coordinator type"),
    };
    let image = node.image();
    let Some(topic) = image.topics.by_name(name) else {
        node.auto_create_topic(&image, name, None);
        return failed(ErrorCode::COORDINATOR_NOT_AVAILABLE, "the coordinator's internal topic is being created");
    };
    let leader = i32::try_from(topic.partitions.len())
        .ok()
        .and_then(|count| topic.partitions.get(&partition_for(key, count))?.leader);
    let Some(leader) = leader else {
        return failed(ErrorCode::COORDINATOR_NOT_AVAILABLE, "the coordinator's partition has no leader");
    };
    match image.cluster.endpoint(leader, &cx.peer.listener) {
        Some(endpoint) => Coordinator {
            key: key.clone().into_owned(),
            node_id: leader,
            host: endpoint.host.clone().into(),
            port: endpoint.port.into(),
            error_code: ErrorCode::NONE,
            error_message: Some(Str::EMPTY),
        },
        None => {
            failed(ErrorCode::COORDINATOR_NOT_AVAILABLE, "the coordinator is fenced or has no listener with this name")
        }
    }
}
