//! ControllerRegistration (key 70), version 0: registers a controller with the active one.
//!
//! The rules are the controller's: [`metadata::controller::brokers`].

use protocol::{
    messages::controller_registration::{ControllerRegistrationRequest, ControllerRegistrationResponse},
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    _: &RequestContext<'_>,
    request: ControllerRegistrationRequest<'_>,
    now: Now,
) -> Reply<ControllerRegistrationResponse<'static>> {
    node.controller.answer(&request, now)
}
