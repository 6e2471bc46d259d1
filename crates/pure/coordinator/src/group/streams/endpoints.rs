//! The partitions at each endpoint, for applications that answer queries about their state.
//!
//! Source: Kafka `EndpointToPartitionsManager`, `StreamsGroup.buildEndpointToPartitions`.

use std::sync::Arc;

use protocol::{
    messages::streams_group_heartbeat::{EndpointToPartitions, ResponseEndpoint, TopicPartition},
    sorted::SortedMap,
};

use crate::group::{
    Caller, ClusterMetadata,
    assignor::Role,
    sent,
    state::streams::{Member, StreamsGroup, Topology},
};

/// The endpoints of all members, with `updated` in its new state. Some are missing if all would exceed the memory
/// limit.
pub(super) fn all(
    caller: &Caller<'_>,
    group: &StreamsGroup,
    updated: &Member,
    topology: &Topology,
) -> Vec<EndpointToPartitions<'static>> {
    let others = group.members().values().map(|member| &**member).filter(|member| member.id != updated.id);
    let endpoints = others.chain([updated]).filter_map(|member| {
        let (host, port) = member.endpoint.as_ref()?;
        let partitions = |role| partitions(member, role, topology, caller.topics);
        Some(EndpointToPartitions {
            user_endpoint: ResponseEndpoint { host: sent(host), port: *port },
            active_partitions: partitions(Role::Active),
            standby_partitions: partitions(Role::Standby),
        })
    });
    endpoints.take_while(|endpoint| (caller.room)(size(endpoint))).collect()
}

fn partitions(
    member: &Member,
    role: Role,
    topology: &Topology,
    topics: &dyn ClusterMetadata,
) -> Vec<TopicPartition<'static>> {
    let mut tasks: SortedMap<&Arc<str>, Vec<i32>> = SortedMap::new();
    for task in member.assigned.keys().filter(|task| task.role == role) {
        tasks.entry(&task.subtopology).or_default().push(task.partition);
    }
    let mut found = Vec::new();
    for (id, tasks) in tasks {
        for name in topology.subtopologies.get(id).into_iter().flat_map(|of| of.read()) {
            let count = topics.topic_id(name).map_or(0, |id| topics.partition_count(id));
            // A task reads only those topics that have its partition.
            let partitions: Vec<i32> = tasks.iter().copied().filter(|partition| *partition < count).collect();
            if !partitions.is_empty() {
                found.push(TopicPartition { topic: sent(name), partitions });
            }
        }
    }
    found
}

/// The memory that an endpoint takes.
fn size(endpoint: &EndpointToPartitions<'_>) -> usize {
    let topics = endpoint.active_partitions.iter().chain(&endpoint.standby_partitions);
    let topics = topics.map(|topic| size_of_val(topic) + topic.topic.len() + 4 * topic.partitions.len());
    size_of_val(endpoint) + endpoint.user_endpoint.host.len() + topics.sum::<usize>()
}
