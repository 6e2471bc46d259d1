//! AlterConfigs (key 33), versions 0–2: replaces all configs of a resource. Configs that the request leaves out return
//! to their defaults.
//!
//! The rules are the controller's: [`metadata::controller::alter_configs`].

use protocol::{
    messages::alter_configs::{AlterConfigsRequest, AlterConfigsResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AlterConfigsRequest<'_>,
    now: Now,
) -> Reply<Decision<AlterConfigsResponse<'static>>> {
    if let Some(refusal) = super::own_configs::refuse_for_quorum(node, &request, now) {
        return Ok(refusal).into();
    }
    node.controller.decide(&request, cx.audit_context(), now)
}
