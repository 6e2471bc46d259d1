//! Heartbeat (key 12), versions 0–4: a member of a classic group reports that it is alive.
//!
//! The rules are the coordinator's: [`coordinator::group`].

use coordinator::group::Body;
use protocol::{
    messages::heartbeat::{HeartbeatRequest, HeartbeatResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: HeartbeatRequest<'_>,
    now: Now,
) -> Reply<HeartbeatResponse> {
    let group = request.group_id.clone();
    node.coordinators.groups.submit(cx.into(), &group, Body::Heartbeat(request), now, expect_response!(Heartbeat))
}
