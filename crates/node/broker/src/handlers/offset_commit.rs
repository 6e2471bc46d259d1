//! OffsetCommit (key 8), versions 2–10: stores a group's offsets; v10 names topics by id.
//!
//! The rules are the coordinator's: [`coordinator::group`].

use coordinator::group::{Body, Response};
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
    let answer = |response| match response {
        Response::OffsetCommit(response) => response,
        other => unreachable!("a OffsetCommit was answered with {other:?}"),
    };
    // The log never names the commits of members.
    if request.generation_id_or_member_epoch >= 0 {
        return node.coordinators.groups.submit(cx.into(), &group, Body::OffsetCommit(request), now, answer);
    }
    node.coordinators.groups.submit_audited(
        &cx.audit_context(),
        cx.into(),
        &group,
        Body::OffsetCommit(request),
        now,
        answer,
    )
}
