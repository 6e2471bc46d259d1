//! IncrementalAlterConfigs (key 44), versions 0–1: sets or deletes single configs, or changes their lists (KIP-339).
//!
//! The rules are the controller's: [`metadata::controller::alter_configs`]. A node changes its own
//! [loggers](super::loggers) before it asks the controller.

use protocol::{
    messages::incremental_alter_configs::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: IncrementalAlterConfigsRequest<'_>,
    now: Now,
) -> Reply<Decision<IncrementalAlterConfigsResponse<'static>>> {
    if let Some(refusal) = super::own_configs::refuse_for_quorum(node, &request, now) {
        return Ok(refusal).into();
    }
    if let Some(refusal) = super::mirror_configs::reject(node, &request) {
        return Ok(refusal).into();
    }
    node.controller.decide(&request, cx.audit_context(), now)
}
