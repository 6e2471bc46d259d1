//! BrokerHeartbeat (key 63): a broker reports that it is alive, and learns whether it may lead partitions and whether
//! it may shut down.
//!
//! The rules are the controller's: [`metadata::controller::brokers`].

use protocol::{
    messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: BrokerHeartbeatRequest,
    now: Now,
) -> Reply<BrokerHeartbeatResponse> {
    node.controller.receive_heartbeat(request, cx.peer.address, &node.metadata_cache, now)
}
