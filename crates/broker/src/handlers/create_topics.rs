//! CreateTopics (key 19), versions 2–7: creates topics. v5+ also returns their configs and numbers of partitions, v7
//! their ids.
//!
//! The rules are the controller's: [`metadata::controller::create_topics`]. The answer comes once the decision is
//! committed and this broker acts on it. The request's timeout does not matter, unless it is 0: then the request has
//! timed out from the start.

use protocol::{
    messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse},
    types::Now,
};

use crate::{answer::Reply, controller::Decision, node::Node, request::Context};

/// Answers CreateTopics.
pub fn handle(
    node: &Node,
    cx: &Context<'_>,
    request: CreateTopicsRequest<'_>,
    now: Now,
) -> Reply<Decision<CreateTopicsResponse<'static>>> {
    super::client_quotas::mutate(node, cx, &request, 6, |response| &mut response.throttle_time_ms, now)
}
