//! UnregisterBroker (key 64), version 0: removes a broker that will not return.
//!
//! The rules are the controller's: [`metadata::controller::unregister_broker`].

use protocol::{
    messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: UnregisterBrokerRequest,
    now: Now,
) -> Reply<Decision<UnregisterBrokerResponse<'static>>> {
    node.controller.decide(&request, cx.audit_context(), now)
}
