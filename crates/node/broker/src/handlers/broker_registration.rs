//! BrokerRegistration (key 62): registers a broker with the controller.
//!
//! The rules are the controller's: [`metadata::controller::brokers`]. A broker of another cluster is refused here.

use protocol::{
    ErrorCode,
    messages::broker_registration::{BrokerRegistrationRequest, BrokerRegistrationResponse},
    types::Now,
};
use quorum::DecisionReason;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    _: &RequestContext<'_>,
    request: BrokerRegistrationRequest<'_>,
    now: Now,
) -> Reply<BrokerRegistrationResponse> {
    if request.cluster_id != *node.cluster_id {
        let error_code = ErrorCode::INCONSISTENT_CLUSTER_ID;
        return BrokerRegistrationResponse { error_code, ..BrokerRegistrationResponse::default() }.into();
    }
    // The response cannot carry the reason.
    let features = request.features.iter().map(|it| (it.name.to_text().into_owned(), 0..=it.max_supported_version));
    if let Err(reason) = metadata::gate::admit(&node.image(), &features.collect()) {
        tracing::warn!(broker = %request.broker_id, %reason, "rejecting a broker's registration");
    }
    node.controller.notice_claim(&request, &node.image(), now.mono);
    let reason = DecisionReason::Registers { previous_epoch: request.previous_broker_epoch };
    node.controller.answer_for(&request, reason, now)
}
