//! DeleteGroups (key 42), versions 0–3: deletes groups without members, and their offsets.
//!
//! Share coordinators keep the progress of share groups. They delete it first.

use std::sync::Arc;

use coordinator::{
    group::{Body, ShareBody, ShareResponse},
    share_state,
};
use coordinator_runtime::{Gather, all};
use protocol::{
    ErrorCode,
    messages::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse},
    sorted::SortedSet,
    types::{Now, Str},
};
use server_common::{Reply, RequestContext, logging::AuditContext};

use crate::node::Node;

/// A group named twice is deleted once.
pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DeleteGroupsRequest<'_>,
    now: Now,
) -> Reply<DeleteGroupsResponse<'static>> {
    let groups = request.groups_names.iter().collect::<SortedSet<_>>();
    let replies = groups.into_iter().map(|id| delete(node, id, cx.audit_context(), now)).collect();
    all(replies)
        .map(|results| DeleteGroupsResponse { throttle_time_ms: 0, results: results.into_iter().flatten().collect() })
}

type Results = Vec<DeletableGroupResult<'static>>;

fn delete(node: &Node, id: &Str<'_>, audit: AuditContext, now: Now) -> Reply<Results> {
    let (shares, groups) = (Arc::clone(&node.coordinators.share_partitions), Arc::clone(&node.coordinators.groups));
    let id = id.clone().into_owned();
    node.coordinators.groups.submit_share(&id, ShareBody::DeleteAll, now).and_then(now, move |response, now| {
        let refused = |id, error_code| vec![DeletableGroupResult { group_id: id, error_code, error_message: None }];
        let topics = match response {
            ShareResponse::Delete { topics, .. } => topics,
            ShareResponse::Refused(error, _) => return Reply::Now(refused(id, error)),
            other => unreachable!("the end of a group was answered with {other:?}"),
        };
        let pending = shares.ask_about(&Arc::from(&*id.to_text()), &topics, &share_state::Body::Delete, now);
        let forgotten = Gather::reply(pending, |results| {
            results.iter().map(|result| result.error).find(|error| !error.is_none()).unwrap_or(ErrorCode::NONE)
        });
        forgotten.and_then(now, move |error, now| {
            if !error.is_none() {
                return Reply::Now(refused(id, error));
            }
            groups
                .submit_internal(Some(&audit), &id, Body::DeleteGroups(vec![id.clone()]), now)
                .map(expect_response!(DeleteGroups))
        })
    })
}
