//! SyncGroup (key 14), versions 0–5: the group's leader sends all assignments, and every member gets its own.
//!
//! The rules are the coordinator's: [`coordinator::group`].

use coordinator::group::Body;
use protocol::{
    messages::sync_group::{SyncGroupRequest, SyncGroupResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: SyncGroupRequest<'_>,
    now: Now,
) -> Reply<SyncGroupResponse<'static>> {
    let group = request.group_id.clone();
    node.coordinators.groups.submit(cx.into(), &group, Body::SyncGroup(request), now, expect_response!(SyncGroup))
}
