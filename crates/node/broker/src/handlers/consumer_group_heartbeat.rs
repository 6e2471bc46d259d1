//! ConsumerGroupHeartbeat (key 68), versions 0–1: a member of a consumer group joins, stays or leaves, and learns what
//! to read. From v1 on members choose their own ids, and can subscribe by pattern.
//!
//! The rules are the coordinator's: [`coordinator::group`]. As in Kafka, the feature `group.version` and the config
//! `group.coordinator.rebalance.protocols` can turn these groups off.

use coordinator::group::Body;
use protocol::{
    ErrorCode,
    messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

/// Whether this broker offers consumer groups.
pub(super) fn are_offered(node: &Node) -> bool {
    node.config.groups.has_consumer_groups && node.metadata_cache.image().features.level("group.version") > 0
}

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ConsumerGroupHeartbeatRequest<'_>,
    now: Now,
) -> Reply<ConsumerGroupHeartbeatResponse<'static>> {
    if !are_offered(node) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        return ConsumerGroupHeartbeatResponse { error_code, ..ConsumerGroupHeartbeatResponse::default() }.into();
    }
    let group = request.group_id.clone();
    node.coordinators.groups.submit(
        cx.into(),
        &group,
        Body::ConsumerGroupHeartbeat(request),
        now,
        expect_response!(ConsumerGroupHeartbeat),
    )
}
