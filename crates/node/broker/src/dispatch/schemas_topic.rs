//! Tracks the schema registry's attempts to create `_schemas`. The registry is a client of its own cluster, so unlike
//! the other internal topics, this one is created with an ordinary CreateTopics request.

use std::sync::Arc;

use metadata::topic_name::SCHEMAS;
use protocol::{
    api::{self, FRAME_SIZE_LEN},
    messages::create_topics::CreateTopicsRequest,
    types::Monotonic,
};
use server_common::{REGISTRY_CLIENT_ID, RequestContext, ResponseAction};

use crate::node::Node;

/// Records the outcome of a CreateTopics request, if a node's registry has sent it to this broker.
pub(super) fn track_creation(
    node: &Node,
    cx: &RequestContext<'_>,
    action: ResponseAction,
    now: Monotonic,
) -> ResponseAction {
    // Anybody can claim the client id, but only nodes are exempt from quotas.
    let is_registry = cx.client_id.as_ref().is_some_and(|id| *id == REGISTRY_CLIENT_ID) && cx.is_quota_exempt();
    if !is_registry || cx.envelope.is_some() {
        return action;
    }
    let (failures, version) = (Arc::clone(&node.replicas.failures), cx.version());
    action.modify_frame(now, move |response, now| {
        let frame = response.bytes.get(FRAME_SIZE_LEN..).unwrap_or_default();
        if let Ok((_, response)) = api::decode_response::<CreateTopicsRequest<'_>>(frame, version)
            && let Some(result) = response.topics.iter().find(|result| result.name == SCHEMAS)
        {
            failures.record_creation(result, None, now);
        }
    })
}
