//! ConsumerGroupDescribe (key 69), versions 0–1: state and members of consumer groups. v1 says which protocol a member
//! speaks.

use coordinator::group::Body;
use coordinator_runtime::Gather;
use protocol::{
    ErrorCode,
    messages::consumer_group_describe::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup},
    types::Now,
};
use server_common::{Reply, RequestContext};

use super::consumer_group_heartbeat::are_offered;
use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ConsumerGroupDescribeRequest<'_>,
    now: Now,
) -> Reply<ConsumerGroupDescribeResponse<'static>> {
    if !are_offered(node) {
        let groups = request.group_ids.into_iter().map(|id| DescribedGroup {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            group_id: id.into_owned(),
            ..DescribedGroup::default()
        });
        return ConsumerGroupDescribeResponse { throttle_time_ms: 0, groups: groups.collect() }.into();
    }
    let with_operations = request.include_authorized_operations;
    let ask = |id| node.coordinators.groups.schedule(cx.into(), id, Body::ConsumerGroupDescribe(vec![id.clone()]), now);
    Gather::reply(request.group_ids.iter().map(ask), move |responses| {
        let mut merged = ConsumerGroupDescribeResponse::default();
        // A request may name thousands of groups: reserve their exact number, as growing could take twice the memory.
        merged.groups.reserve_exact(responses.len());
        merged.groups.extend(responses.into_iter().flat_map(expect_response!(ConsumerGroupDescribe)));
        if with_operations {
            let known = merged.groups.iter_mut().filter(|group| group.error_code == ErrorCode::NONE);
            known.for_each(|group| group.authorized_operations = metadata::AUTHORIZED_GROUP);
        }
        merged
    })
}
