//! UnregisterController (key 94), version 0: removes the registration of a former voter.
//!
//! The rules are the controller's: [`metadata::controller::unregister_controller`].

use protocol::{
    messages::unregister_controller::{UnregisterControllerRequest, UnregisterControllerResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: UnregisterControllerRequest,
    now: Now,
) -> Reply<Decision<UnregisterControllerResponse<'static>>> {
    node.controller.decide(&request, cx.audit_context(), now)
}
