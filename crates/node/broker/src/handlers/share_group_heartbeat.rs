//! ShareGroupHeartbeat (key 76), version 1: joins a share group, stays in it, or leaves it.
//!
//! With `share.version` 0 there are no share groups, and the response is UNSUPPORTED_VERSION.

use coordinator::group::Body;
use protocol::{
    ErrorCode,
    messages::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ShareGroupHeartbeatRequest<'_>,
    now: Now,
) -> Reply<ShareGroupHeartbeatResponse<'static>> {
    if !node.has_share_groups() {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        return ShareGroupHeartbeatResponse { error_code, ..ShareGroupHeartbeatResponse::default() }.into();
    }
    let group = request.group_id.clone();
    node.coordinators.groups.submit(
        cx.into(),
        &group,
        Body::ShareGroupHeartbeat(request),
        now,
        expect_response!(ShareGroupHeartbeat),
    )
}
