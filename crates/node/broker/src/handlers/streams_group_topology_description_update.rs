//! StreamsGroupTopologyDescriptionUpdate (key 93), version 0. Only a plugin can store a description, so the response
//! is that of Apache Kafka without one. Clients send this only if a heartbeat asks them to.

use protocol::{
    ErrorCode,
    messages::streams_group_topology_description_update::{
        StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
    },
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    _: &Node,
    _: &RequestContext<'_>,
    _: StreamsGroupTopologyDescriptionUpdateRequest<'_>,
    _: Now,
) -> Reply<StreamsGroupTopologyDescriptionUpdateResponse<'static>> {
    let error_message = Some("Milena does not store topology descriptions.".into());
    StreamsGroupTopologyDescriptionUpdateResponse {
        throttle_time_ms: 0,
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        error_message,
    }
    .into()
}
