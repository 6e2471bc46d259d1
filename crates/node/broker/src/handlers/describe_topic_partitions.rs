//! DescribeTopicPartitions (key 75), version 0: describes topics in the order of their names, page by page (KIP-966).
//!
//! An empty list asks for all topics. A page has at most `response_partition_limit` partitions, and never more than
//! `max.request.partition.size.limit`. If there are more, the response has a cursor for the next request. Authorized
//! operations are always included.
//!
//! A cursor has to be at one of the requested topics; otherwise each of them gets INVALID_REQUEST. Partitions never
//! have errors: if a partition has no leader, or its leader lacks the listener that the request came in on, the leader
//! is -1.

use metadata::{
    authorizer::{Operation, Resource},
    image::{ClusterImage, TopicImage},
    topic_name,
};
use protocol::{
    ErrorCode,
    messages::describe_topic_partitions::{
        DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
        DescribeTopicPartitionsResponseTopic, ResponseCursor,
    },
    types::{BrokerId, Now},
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeTopicPartitionsRequest<'_>,
    _: Now,
) -> Reply<DescribeTopicPartitionsResponse<'static>> {
    let image = cx.image(&node.metadata_cache);
    let (first_topic, first_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.to_text().into_owned(), cursor.partition_index),
        None => (String::new(), 0),
    };
    let is_listed = |name: &str| request.topics.is_empty() || request.topics.iter().any(|topic| topic.name == *name);
    if request.cursor.is_some() && (first_partition < 0 || !is_listed(&first_topic)) {
        let refused = request.topics.iter().map(|topic| DescribeTopicPartitionsResponseTopic {
            error_code: ErrorCode::INVALID_REQUEST,
            name: Some(topic.name.clone().into_owned()),
            ..DescribeTopicPartitionsResponseTopic::default()
        });
        let topics = refused.collect();
        return DescribeTopicPartitionsResponse { topics, ..DescribeTopicPartitionsResponse::default() }.into();
    }
    let most = metadata::config::BrokerLayers::of_file(&node.config.file).int("max.request.partition.size.limit");
    let mut left = usize::try_from(request.response_partition_limit.clamp(1, most)).expect("it is positive");
    let mut response = DescribeTopicPartitionsResponse::default();
    let names: Box<dyn Iterator<Item = String> + '_> = if request.topics.is_empty() {
        Box::new(image.topics.iter_from(&first_topic).map(|topic| topic.name.to_string()))
    } else {
        let mut names = request.topics.iter().map(|topic| topic.name.to_text().into_owned()).collect::<Vec<_>>();
        names.sort_unstable();
        names.dedup();
        names.retain(|name| *name >= first_topic);
        Box::new(names.into_iter())
    };
    for name in names {
        // Of all topics, those are left out that the client may not see, also from the cursor. One that it names is
        // refused.
        let is_named = !request.topics.is_empty();
        if !is_named && !cx.is_authorized(Operation::Describe, Resource::topic(&name)) {
            continue;
        }
        let from = if name == first_topic { first_partition } else { 0 };
        if left == 0 {
            response.next_cursor = Some(ResponseCursor { topic_name: name.into(), partition_index: from });
            break;
        }
        if is_named && !cx.authorize(Operation::Describe, Resource::topic(&name)) {
            let error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
            response.topics.push(DescribeTopicPartitionsResponseTopic { error_code, ..unknown(name) });
            continue;
        }
        let all = metadata::AUTHORIZED_TOPIC;
        let topic_authorized_operations =
            cx.permissions.as_ref().map_or(all, |permissions| permissions.operations(Resource::topic(&name), all));
        let Some(topic) = image.topics.by_name(&name) else {
            response.topics.push(DescribeTopicPartitionsResponseTopic { topic_authorized_operations, ..unknown(name) });
            continue;
        };
        let mut described = describe(topic, from, left, &image.cluster, &cx.peer.listener);
        described.topic_authorized_operations = topic_authorized_operations;
        left -= described.partitions.len();
        let next = from + described.partitions.len() as i32;
        response.topics.push(described);
        if topic.partitions.range(next..).next().is_some() {
            response.next_cursor = Some(ResponseCursor { topic_name: name.into(), partition_index: next });
            break;
        }
    }
    response.into()
}

fn unknown(name: String) -> DescribeTopicPartitionsResponseTopic<'static> {
    let error_code = match topic_name::check(&name) {
        Ok(()) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        Err(_) => ErrorCode::INVALID_TOPIC_EXCEPTION,
    };
    DescribeTopicPartitionsResponseTopic {
        error_code,
        is_internal: topic_name::is_internal(&name),
        name: Some(name.into()),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

fn describe(
    topic: &TopicImage,
    from: i32,
    limit: usize,
    cluster: &ClusterImage,
    listener: &str,
) -> DescribeTopicPartitionsResponseTopic<'static> {
    let can_be_told = |id: &BrokerId| cluster.broker(*id).is_some_and(|broker| broker.listener(listener).is_some());
    let partitions = topic.partitions.range(from..).take(limit).map(|(&partition_index, partition)| {
        DescribeTopicPartitionsResponsePartition {
            error_code: ErrorCode::NONE,
            partition_index,
            leader_id: partition.leader.filter(can_be_told).unwrap_or(BrokerId(-1)),
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.clone(),
            isr_nodes: partition.isr.clone(),
            eligible_leader_replicas: Some(partition.eligible_leader_replicas.clone()),
            last_known_elr: Some(partition.last_known_elr.clone()),
            offline_replicas: {
                let offline = partition.replicas.iter().filter(|id| !cluster.is_reachable(**id, partition, listener));
                offline.copied().collect()
            },
        }
    });
    DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::NONE,
        name: Some(topic.name.to_string().into()),
        topic_id: topic.id,
        is_internal: topic_name::is_internal(&topic.name),
        partitions: partitions.collect(),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}
