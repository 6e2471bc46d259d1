//! BrokerHeartbeat (key 63): a broker reports that it is alive, and learns whether it may lead partitions and whether
//! it may shut down.
//!
//! The rules are the controller's: [`metadata::controller::brokers`].

use protocol::{
    messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
    types::Now,
};

use crate::{answer::Reply, node::Node, request::Context};

/// Answers BrokerHeartbeat.
pub fn handle(
    node: &Node,
    cx: &Context<'_>,
    request: BrokerHeartbeatRequest,
    now: Now,
) -> Reply<BrokerHeartbeatResponse> {
    if node.controller.heard(request.broker_id, request.broker_epoch, cx.peer.address, now) {
        node.metrics.false_deaths.add(1);
    }
    let reason = if request.want_shut_down { "it has shut down" } else { "the broker has asked for it" };
    node.controller.answer_for(&request, reason.into(), now)
}
