//! OffsetForLeaderEpoch (key 23), versions 2–4: where a leader epoch ends in a log (KIP-101, KIP-320).
//!
//! The response has the largest epoch that is not above the requested one, and the offset at which the next epoch
//! begins. If the requested epoch has not begun, both are -1, without an error.

use protocol::{
    ErrorCode,
    messages::offset_for_leader_epoch::{
        EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
        OffsetForLeaderTopicResult,
    },
    types::Now,
};
use replication::fetch_session::TopicKey;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: OffsetForLeaderEpochRequest<'_>,
    _: Now,
) -> Reply<OffsetForLeaderEpochResponse<'static>> {
    let topics = request.topics.iter().map(|topic| {
        let key = TopicKey::Name(topic.topic.to_text().into());
        OffsetForLeaderTopicResult {
            topic: topic.topic.clone().into_owned(),
            partitions: topic.partitions.iter().map(|asked| end_of(node, cx, &key, asked)).collect(),
        }
    });
    OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics: topics.collect() }.into()
}

fn end_of(node: &Node, cx: &RequestContext<'_>, key: &TopicKey, asked: &OffsetForLeaderPartition) -> EpochEndOffset {
    let found =
        super::find_partition(&node.replicas, cx.permissions.as_ref(), key, asked.partition).and_then(|partition| {
            partition.check_leader(asked.current_leader_epoch).map_err(|error| error.code())?;
            Ok(partition.end_of_epoch(asked.leader_epoch))
        });
    let mut response = EpochEndOffset { partition: asked.partition, ..EpochEndOffset::default() };
    match found {
        Ok(Some((epoch, end))) => (response.leader_epoch, response.end_offset) = (epoch, end),
        Ok(None) => {}
        Err(code) => response.error_code = code,
    }
    debug_assert!(response.error_code != ErrorCode::NONE || response.leader_epoch <= asked.leader_epoch);
    response
}
