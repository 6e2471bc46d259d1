//! StreamsGroupHeartbeat (key 88), versions 0 and 1: a thread of a Kafka Streams application joins, stays or leaves,
//! and learns its tasks.
//!
//! The rules are the coordinator's: [`coordinator::group`]. As in Kafka, the feature `streams.version` and the config
//! `group.coordinator.rebalance.protocols` can turn these groups off.

use coordinator::group::{Body, Response};
use metadata::topic_name;
use protocol::{
    ErrorCode,
    messages::streams_group_heartbeat::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Topology},
    types::{Now, Str},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

/// The status for topics of the application that do not exist yet.
const MISSING_INTERNAL_TOPICS: i8 = 3;

/// Whether this broker offers streams groups.
pub(super) fn are_offered(node: &Node) -> bool {
    node.config.groups.has_streams_groups && node.metadata_cache.image().features.level("streams.version") > 0
}

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: StreamsGroupHeartbeatRequest<'_>,
    now: Now,
) -> Reply<StreamsGroupHeartbeatResponse<'static>> {
    let refuse = |error_code, error_message: Option<String>| StreamsGroupHeartbeatResponse {
        error_code,
        error_message: error_message.map(Into::into),
        ..StreamsGroupHeartbeatResponse::default()
    };
    if !are_offered(node) {
        return refuse(ErrorCode::UNSUPPORTED_VERSION, None).into();
    }
    if let Some(name) = request.topology.as_ref().and_then(unusable) {
        let reason = format!("a Streams application cannot use a topic named {name}");
        return refuse(ErrorCode::STREAMS_INVALID_TOPOLOGY, Some(reason)).into();
    }
    let (group, failures) = (request.group_id.clone(), node.controller_clients.auto_topic_creation.failures());
    node.coordinators.groups.submit(cx.into(), &group, Body::StreamsGroupHeartbeat(request), now, move |response| {
        match response {
            Response::StreamsGroupHeartbeat(mut response, missing) => {
                let mut statuses = response.status.iter_mut().flatten();
                if let Some(status) = statuses.find(|status| status.status_code == MISSING_INTERNAL_TOPICS)
                    && let Some(why) = failures.text(&missing)
                {
                    status.status_detail = format!("{}{why}", status.status_detail).into();
                }
                *response
            }
            other => unreachable!("a StreamsGroupHeartbeat was answered with {other:?}"),
        }
    })
}

/// The first topic in `topology` that has an illegal name, or that is internal to Kafka.
fn unusable<'a>(topology: &'a Topology<'_>) -> Option<&'a Str<'a>> {
    let topics = topology.subtopologies.iter().flat_map(|of| {
        let own = of.repartition_source_topics.iter().chain(&of.state_changelog_topics);
        of.source_topics.iter().chain(&of.repartition_sink_topics).chain(own.map(|topic| &topic.name))
    });
    topics.into_iter().find(|name| {
        let name = name.to_text();
        topic_name::is_internal(&name) || topic_name::check(&name).is_err()
    })
}
