//! DeleteTopics (key 20), versions 1–6: deletes topics; v6 by id too.
//!
//! The rules are the controller's: [`metadata::controller::delete_topics`]. The response comes once the decision is
//! committed and this broker acts on it. The request's timeout does not matter, unless it is 0: then the request has
//! timed out from the start.
//!
//! With `delete.topic.enable=false`, clients get TOPIC_DELETION_DISABLED, or INVALID_REQUEST before v3, which lacks
//! that code.

use protocol::{
    ErrorCode,
    messages::delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

/// From this version on clients know TOPIC_DELETION_DISABLED.
pub(super) const DISABLED_SINCE: i16 = 3;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DeleteTopicsRequest<'_>,
    now: Now,
) -> Reply<Decision<DeleteTopicsResponse<'static>>> {
    let version = cx.version();
    let reply = super::client_quotas::mutate(node, cx, &request, 5, |response| &mut response.throttle_time_ms, now);
    reply.map(move |decision| {
        let mut response = decision?;
        let disabled = |result: &&mut DeletableTopicResult<'_>| {
            version < DISABLED_SINCE && result.error_code == ErrorCode::TOPIC_DELETION_DISABLED
        };
        let results = response.responses.iter_mut().filter(disabled);
        results.for_each(|result| result.error_code = ErrorCode::INVALID_REQUEST);
        Ok(response)
    })
}
