//! DescribeGroups (key 15), versions 0–6: state and members of classic groups. An unknown group is "Dead", with an
//! error from v6 on. v3 adds authorized operations: there is no authorizer, so everything is allowed.

use coordinator::group::Body;
use coordinator_runtime::Gather;
use protocol::{
    ErrorCode,
    messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeGroupsRequest<'_>,
    now: Now,
) -> Reply<DescribeGroupsResponse<'static>> {
    let with_operations = request.include_authorized_operations;
    let ask = |id| node.coordinators.groups.schedule(cx.into(), id, Body::DescribeGroups(vec![id.clone()]), now);
    Gather::reply(request.groups.iter().map(ask), move |responses| {
        let mut merged = DescribeGroupsResponse::default();
        // A request may name thousands of groups: reserve their exact number, as growing could take twice the memory.
        merged.groups.reserve_exact(responses.len());
        merged.groups.extend(responses.into_iter().flat_map(expect_response!(DescribeGroups)));
        if with_operations {
            let known = merged.groups.iter_mut().filter(|group| group.error_code == ErrorCode::NONE);
            known.for_each(|group| group.authorized_operations = metadata::AUTHORIZED_GROUP);
        }
        merged
    })
}
