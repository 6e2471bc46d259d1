//! CreatePartitions (key 37), versions 0–3: gives topics more partitions.
//!
//! The rules are the controller's: [`metadata::controller::create_partitions`]. The response comes once the decision is
//! committed and this broker acts on it.

use metadata::controller::mirrors::MirrorPartitions;
use protocol::{
    messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: CreatePartitionsRequest<'_>,
    now: Now,
) -> Reply<Decision<CreatePartitionsResponse<'static>>> {
    if cx.is_from_broker() {
        return super::client_quotas::mutate(
            node,
            cx,
            &MirrorPartitions(request),
            3,
            |it| &mut it.throttle_time_ms,
            now,
        );
    }
    super::client_quotas::mutate(node, cx, &request, 3, |response| &mut response.throttle_time_ms, now)
}
