//! OffsetDelete (key 47), version 0: deletes a group's offsets in topics that it does not subscribe to.
//!
//! The rules are the coordinator's: [`coordinator::group`].

use coordinator::group::Body;
use protocol::{
    messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: OffsetDeleteRequest<'_>,
    now: Now,
) -> Reply<OffsetDeleteResponse<'static>> {
    let group = request.group_id.clone();
    node.coordinators.groups.submit_audited(
        cx,
        &group,
        Body::OffsetDelete(request),
        now,
        expect_response!(OffsetDelete),
    )
}
