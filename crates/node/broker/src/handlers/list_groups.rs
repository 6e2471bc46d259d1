//! ListGroups (key 16), versions 0–5: the groups that this broker coordinates; v4 filters by state, v5 by type.
//!
//! Groups whose partition is out of use here have no coordinator and are left out. While one of the partitions is being
//! loaded, the response is COORDINATOR_LOAD_IN_PROGRESS and nothing else, because clients could not see that a list
//! lacks groups.

use coordinator::group::{Body, Response};
use coordinator_runtime::Gather;
use protocol::{
    ErrorCode,
    messages::list_groups::{ListGroupsRequest, ListGroupsResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ListGroupsRequest<'_>,
    now: Now,
) -> Reply<ListGroupsResponse<'static>> {
    let require_stable = request.require_stable;
    let pending = node.coordinators.groups.submit_to_all(cx.into(), &Body::ListGroups(request), now);
    Gather::reply(pending, move |responses| {
        let mut merged = ListGroupsResponse::default();
        for response in responses {
            match response {
                Response::ListGroups(Ok(groups)) => merged.groups.extend(groups),
                // A stable list has waited, so the partition may have moved to a broker that has already responded.
                Response::ListGroups(Err(ErrorCode::NOT_COORDINATOR)) if !require_stable => {}
                Response::ListGroups(Err(error_code)) => {
                    return ListGroupsResponse { error_code, ..ListGroupsResponse::default() };
                }
                other => unreachable!("a ListGroups was answered with {other:?}"),
            }
        }
        merged
    })
}
