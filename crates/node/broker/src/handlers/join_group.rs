//! JoinGroup (key 11), versions 0–9: a member enters a classic group or its next generation; the response waits for the
//! others.
//!
//! The rules are the coordinator's: [`coordinator::group`].

use coordinator::group::Body;
use protocol::{
    messages::join_group::{JoinGroupRequest, JoinGroupResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: JoinGroupRequest<'_>,
    now: Now,
) -> Reply<JoinGroupResponse<'static>> {
    let group = request.group_id.clone();
    node.coordinators.groups.submit(cx.into(), &group, Body::JoinGroup(request), now, expect_response!(JoinGroup))
}
