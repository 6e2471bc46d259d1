//! LeaveGroup (key 13), versions 0–5: members leave a classic group; v3+ several in one request.
//!
//! The rules are the coordinator's: [`coordinator::group`].

use coordinator::group::Body;
use protocol::{
    messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: LeaveGroupRequest<'_>,
    now: Now,
) -> Reply<LeaveGroupResponse<'static>> {
    let group = request.group_id.clone();
    node.coordinators.groups.submit_audited(cx, &group, Body::LeaveGroup(request), now, expect_response!(LeaveGroup))
}
