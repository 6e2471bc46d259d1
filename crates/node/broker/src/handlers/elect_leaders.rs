//! ElectLeaders (key 43), versions 0–2: elects the preferred leaders of partitions, or any leader; v0 knows only the
//! former.
//!
//! The rules are the controller's: [`metadata::controller::elections`].

use protocol::{
    ErrorCode,
    messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ElectLeadersRequest<'_>,
    now: Now,
) -> Reply<Decision<ElectLeadersResponse<'static>>> {
    let version = cx.version();
    node.controller.decide(&request, cx.audit_context(), now).map(move |decision| {
        let mut response = decision?;
        // Version 0 has no error for the whole response.
        if version == 0 {
            response.error_code = ErrorCode::NONE;
        }
        Ok(response)
    })
}
