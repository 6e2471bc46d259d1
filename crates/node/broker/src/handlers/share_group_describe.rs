//! ShareGroupDescribe (key 77), version 1: state, members and assignments of share groups.

use coordinator::group::Body;
use coordinator_runtime::Gather;
use protocol::{
    ErrorCode,
    messages::share_group_describe::{DescribedGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse},
    types::{Now, Str},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ShareGroupDescribeRequest<'_>,
    now: Now,
) -> Reply<ShareGroupDescribeResponse<'static>> {
    if !node.has_share_groups() {
        let refused = |id: &Str<'_>| DescribedGroup {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            group_id: id.clone().into_owned(),
            ..DescribedGroup::default()
        };
        let groups = request.group_ids.iter().map(refused).collect();
        return ShareGroupDescribeResponse { groups, ..ShareGroupDescribeResponse::default() }.into();
    }
    let with_operations = request.include_authorized_operations;
    let ask = |id| node.coordinators.groups.schedule(cx.into(), id, Body::ShareGroupDescribe(vec![id.clone()]), now);
    Gather::reply(request.group_ids.iter().map(ask), move |responses| {
        let mut merged = ShareGroupDescribeResponse::default();
        // A request may name thousands of groups: reserve their exact number, as growing could take twice the memory.
        merged.groups.reserve_exact(responses.len());
        merged.groups.extend(responses.into_iter().flat_map(expect_response!(ShareGroupDescribe)));
        if with_operations {
            let known = merged.groups.iter_mut().filter(|group| group.error_code.is_none());
            known.for_each(|group| group.authorized_operations = metadata::AUTHORIZED_GROUP);
        }
        merged
    })
}
