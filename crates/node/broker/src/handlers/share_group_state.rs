//! Requests of partition leaders and group coordinators to share coordinators: InitializeShareGroupState (key 83),
//! ReadShareGroupState (84), WriteShareGroupState (85), DeleteShareGroupState (86) and ReadShareGroupStateSummary (87).
//!
//! Each share partition gets a question of its own, because each may have a different coordinator.
//!
//! Source: Kafka `ShareCoordinatorService`.

use std::sync::Arc;

use coordinator::{
    KeyHash,
    share_state::{Body, Request, Response, SharePartitionKey},
};
use coordinator_runtime::Gather;
use protocol::{
    messages::{
        delete_share_group_state as delete, initialize_share_group_state as initialize, read_share_group_state as read,
        read_share_group_state_summary as summary, write_share_group_state as write,
    },
    types::{Now, Str, Uuid},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

/// Asks the coordinators of share partitions. `combine` gets their responses by topic.
fn ask<R: Send + 'static>(
    node: &Node,
    group: &Str<'_>,
    asked: impl Iterator<Item = (Uuid, Vec<(i32, Body)>)>,
    now: Now,
    combine: impl FnOnce(Vec<(Uuid, Vec<(i32, Response)>)>) -> R + Send + 'static,
) -> Reply<R> {
    let group = Arc::<str>::from(&*group.to_text());
    // The key that finds a coordinator begins with the group.
    let beginning = KeyHash::default().then(&group).then(":");
    let (mut topics, mut pending) = (Vec::new(), Vec::new());
    for (topic, partitions) in asked {
        let mut indexes = Vec::with_capacity(partitions.len());
        for (partition, body) in partitions {
            let coordinator =
                node.coordinators.share_state.partition_at(beginning.then(&format!("{topic}:{partition}")));
            let key = SharePartitionKey { group: Arc::clone(&group), topic, partition };
            let exists = node.coordinators.share_partitions.exists(topic, partition);
            let request = Request::Partition { key, exists, body };
            pending.push(node.coordinators.share_state.submit_to(coordinator.unwrap_or(-1), request, now));
            indexes.push(partition);
        }
        topics.push((topic, indexes));
    }
    Gather::reply(pending, move |responses| {
        let mut responses = responses.into_iter();
        let of_topic = |(topic, indexes): (Uuid, Vec<i32>)| (topic, indexes.into_iter().zip(&mut responses).collect());
        combine(topics.into_iter().map(of_topic).collect())
    })
}

pub(crate) fn initialize(
    node: &Node,
    _: &RequestContext<'_>,
    request: initialize::InitializeShareGroupStateRequest<'_>,
    now: Now,
) -> Reply<initialize::InitializeShareGroupStateResponse<'static>> {
    let asked = request.topics.iter().map(|topic| {
        let body =
            |of: &initialize::PartitionData| Body::Initialize { state_epoch: of.state_epoch, start: of.start_offset };
        (topic.topic_id, topic.partitions.iter().map(|of| (of.partition, body(of))).collect())
    });
    ask(node, &request.group_id, asked, now, |topics| {
        let result = |(partition, response): (i32, Response)| initialize::PartitionResult {
            partition,
            error_code: response.error,
            error_message: response.message.map(Into::into),
        };
        let results = topics.into_iter().map(|(topic_id, partitions)| initialize::InitializeStateResult {
            topic_id,
            partitions: partitions.into_iter().map(result).collect(),
        });
        initialize::InitializeShareGroupStateResponse { results: results.collect() }
    })
}

pub(crate) fn read(
    node: &Node,
    _: &RequestContext<'_>,
    request: read::ReadShareGroupStateRequest<'_>,
    now: Now,
) -> Reply<read::ReadShareGroupStateResponse<'static>> {
    let asked = request.topics.iter().map(|topic| {
        let body = |of: &read::PartitionData| Body::Read { leader_epoch: of.leader_epoch };
        (topic.topic_id, topic.partitions.iter().map(|of| (of.partition, body(of))).collect())
    });
    ask(node, &request.group_id, asked, now, |topics| {
        let batch = |batch: write::StateBatch| read::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        };
        let result = |(partition, response): (i32, Response)| read::PartitionResult {
            partition,
            error_code: response.error,
            error_message: response.message.map(Into::into),
            state_epoch: response.state_epoch,
            start_offset: response.start,
            state_batches: response.batches.into_iter().map(batch).collect(),
        };
        let results = topics.into_iter().map(|(topic_id, partitions)| read::ReadStateResult {
            topic_id,
            partitions: partitions.into_iter().map(result).collect(),
        });
        read::ReadShareGroupStateResponse { results: results.collect() }
    })
}

pub(crate) fn write(
    node: &Node,
    _: &RequestContext<'_>,
    request: write::WriteShareGroupStateRequest<'_>,
    now: Now,
) -> Reply<write::WriteShareGroupStateResponse<'static>> {
    let asked = request.topics.into_iter().map(|topic| {
        let body = |of: write::PartitionData| {
            let body = Body::Write {
                state_epoch: of.state_epoch,
                leader_epoch: of.leader_epoch,
                start: of.start_offset,
                finished: of.delivery_complete_count,
                batches: of.state_batches,
                dropped: of.dropped_records,
            };
            (of.partition, body)
        };
        (topic.topic_id, topic.partitions.into_iter().map(body).collect())
    });
    ask(node, &request.group_id, asked, now, |topics| {
        let result = |(partition, response): (i32, Response)| write::PartitionResult {
            partition,
            error_code: response.error,
            error_message: response.message.map(Into::into),
        };
        let results = topics.into_iter().map(|(topic_id, partitions)| write::WriteStateResult {
            topic_id,
            partitions: partitions.into_iter().map(result).collect(),
        });
        write::WriteShareGroupStateResponse { results: results.collect() }
    })
}

pub(crate) fn delete(
    node: &Node,
    _: &RequestContext<'_>,
    request: delete::DeleteShareGroupStateRequest<'_>,
    now: Now,
) -> Reply<delete::DeleteShareGroupStateResponse<'static>> {
    let asked = request
        .topics
        .iter()
        .map(|topic| (topic.topic_id, topic.partitions.iter().map(|of| (of.partition, Body::Delete)).collect()));
    ask(node, &request.group_id, asked, now, |topics| {
        let result = |(partition, response): (i32, Response)| delete::PartitionResult {
            partition,
            error_code: response.error,
            error_message: response.message.map(Into::into),
        };
        let results = topics.into_iter().map(|(topic_id, partitions)| delete::DeleteStateResult {
            topic_id,
            partitions: partitions.into_iter().map(result).collect(),
        });
        delete::DeleteShareGroupStateResponse { results: results.collect() }
    })
}

pub(crate) fn summary(
    node: &Node,
    _: &RequestContext<'_>,
    request: summary::ReadShareGroupStateSummaryRequest<'_>,
    now: Now,
) -> Reply<summary::ReadShareGroupStateSummaryResponse<'static>> {
    let asked = request
        .topics
        .iter()
        .map(|topic| (topic.topic_id, topic.partitions.iter().map(|of| (of.partition, Body::ReadSummary)).collect()));
    let include_status = request.include_status;
    ask(node, &request.group_id, asked, now, move |topics| {
        let result = |(partition, response): (i32, Response)| summary::PartitionResult {
            partition,
            error_code: response.error,
            error_message: response.message.map(Into::into),
            state_epoch: response.state_epoch,
            leader_epoch: response.leader_epoch,
            start_offset: response.start,
            delivery_complete_count: response.finished,
            status: response.status.filter(|_| include_status).unwrap_or_default(),
        };
        let results = topics.into_iter().map(|(topic_id, partitions)| summary::ReadStateSummaryResult {
            topic_id,
            partitions: partitions.into_iter().map(result).collect(),
        });
        summary::ReadShareGroupStateSummaryResponse { results: results.collect() }
    })
}
