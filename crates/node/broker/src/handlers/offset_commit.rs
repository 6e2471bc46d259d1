//! OffsetCommit (key 8), versions 2–10: stores a group's offsets; v10 names topics by id.
//!
//! The rules are the coordinator's: [`coordinator::group`].

use coordinator::group::Body;
use protocol::{
    messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: OffsetCommitRequest<'_>,
    now: Now,
) -> Reply<OffsetCommitResponse<'static>> {
    let group = request.group_id.clone();
    let convert = expect_response!(OffsetCommit);
    // The log never names the commits of members.
    if request.generation_id_or_member_epoch >= 0 {
        return node.coordinators.groups.submit(cx.into(), &group, Body::OffsetCommit(request), now, convert);
    }
    node.coordinators.groups.submit_audited(cx, &group, Body::OffsetCommit(request), now, convert)
}
