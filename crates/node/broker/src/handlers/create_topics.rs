//! CreateTopics (key 19), versions 2–7: creates topics. v5+ also returns their configs and numbers of partitions, v7
//! their ids.
//!
//! The rules are the controller's: [`metadata::controller::create_topics`]. The response comes once the decision is
//! committed and this broker acts on it. The request's timeout does not matter, unless it is 0: then the request has
//! timed out from the start.

use metadata::{controller::Refuse, topic_name::SCHEMAS};
use protocol::{
    ErrorCode,
    messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{REGISTRY_CLIENT_ID, Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: CreateTopicsRequest<'_>,
    now: Now,
) -> Reply<Decision<CreateTopicsResponse<'static>>> {
    // The registry creates its topic on first use, which must not take the name from a mirror.
    if cx.client_id.as_ref().is_some_and(|id| *id == REGISTRY_CLIENT_ID)
        && matches!(&request.topics[..], [topic] if topic.name == *SCHEMAS)
        && let Some(image) = node.controller.image().filter(|image| image.topics.id(SCHEMAS).is_none())
        && let Some(mirror) = node.controller_clients.auto_topic_creation.reserved.mirror_of(&image, SCHEMAS)
    {
        let message = format!("The mirror '{mirror}' copies {SCHEMAS}, so schemas are read-only until it is stopped.");
        return Ok(request.refuse(ErrorCode::POLICY_VIOLATION, &message)).into();
    }
    super::client_quotas::mutate(node, cx, &request, 6, |response| &mut response.throttle_time_ms, now)
}
