//! StreamsGroupDescribe (key 89), versions 0 and 1: state, topology and members of streams groups.

use coordinator::group::Body;
use coordinator_runtime::Gather;
use protocol::{
    ErrorCode,
    messages::streams_group_describe::{DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use super::streams_group_heartbeat::are_offered;
use crate::node::Node;

/// The status of a topology description that no plugin has stored.
const NOT_STORED: i8 = 1;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: StreamsGroupDescribeRequest<'_>,
    now: Now,
) -> Reply<StreamsGroupDescribeResponse<'static>> {
    if !are_offered(node) {
        let groups = request.group_ids.into_iter().map(|id| DescribedGroup {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            group_id: id.into_owned(),
            ..DescribedGroup::default()
        });
        return StreamsGroupDescribeResponse { throttle_time_ms: 0, groups: groups.collect() }.into();
    }
    let (with_operations, with_description) =
        (request.include_authorized_operations, request.include_topology_description);
    let ask = |id| node.coordinators.groups.schedule(cx.into(), id, Body::StreamsGroupDescribe(vec![id.clone()]), now);
    Gather::reply(request.group_ids.iter().map(ask), move |responses| {
        let mut merged = StreamsGroupDescribeResponse::default();
        // A request may name thousands of groups: reserve their exact number, as growing could take twice the memory.
        merged.groups.reserve_exact(responses.len());
        merged.groups.extend(responses.into_iter().flat_map(expect_response!(StreamsGroupDescribe)));
        for group in merged.groups.iter_mut().filter(|group| group.error_code == ErrorCode::NONE) {
            if with_operations {
                group.authorized_operations = metadata::AUTHORIZED_GROUP;
            }
            if with_description {
                group.topology_description_status = NOT_STORED;
            }
        }
        merged
    })
}
