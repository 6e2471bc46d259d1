//! AllocateProducerIds (key 67): a broker gets a block of producer ids.
//!
//! The rules are the controller's: [`metadata::controller::producer_ids`].

use protocol::{
    messages::allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    _: &RequestContext<'_>,
    request: AllocateProducerIdsRequest,
    now: Now,
) -> Reply<AllocateProducerIdsResponse> {
    node.controller.answer(&request, now)
}
