//! StreamsGroupDescribe.
//!
//! Source: Kafka `StreamsGroup.asDescribedGroup`, `StreamsGroupMember.asStreamsGroupDescribeMember`.

use std::sync::Arc;

use protocol::{
    internal_topic::InternalTopic,
    messages::streams_group_describe::{
        Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember, Subtopology, TaskIds, TaskOffset,
        TopicInfo, Topology as DescribedTopology,
    },
    sorted::SortedMap,
    types::Str,
};

use super::{
    internal_topics::{Configured, configure},
    task_offsets::{GroupTaskOffsets, Offsets, TaskOffsets},
};
use crate::{
    group::{
        Caller, Found, GroupCoordinator, Outcome,
        admin::no_room,
        assignor::Task,
        request::Response,
        sent,
        state::{
            LaterGroup,
            streams::{Member, ROLES, StreamsGroup, Topology},
        },
    },
    runtime::Token,
};

impl GroupCoordinator {
    /// Describes groups.
    pub(in crate::group) fn streams_describe(&self, token: Token, caller: &Caller<'_>, ids: Vec<Str<'_>>) -> Outcome {
        let describe = |id: &Str<'_>| {
            let described = match self.find(&id.to_text()) {
                Found::Later(LaterGroup::Streams(group)) => {
                    described(caller, id, group, self.soft.task_offsets.get(&*id.to_text()))
                        .map(|described| {
                            let (rebalances, error_message) = self.rebalance_history(caller, &id.to_text());
                            DescribedGroup { error_message, rebalances, ..described }
                        })
                        .ok_or_else(no_room)
                }
                _ => Err(self.undescribed(id, "streams")),
            };
            described.unwrap_or_else(|(error_code, error_message)| DescribedGroup {
                error_code,
                error_message,
                group_id: id.clone().into_owned(),
                ..DescribedGroup::default()
            })
        };
        Outcome::answer(token, Response::StreamsGroupDescribe(ids.iter().map(describe).collect()))
    }
}

/// Describes a group. `None` if the description would exceed the memory limit.
fn described(
    caller: &Caller<'_>,
    id: &Str<'_>,
    group: &StreamsGroup,
    offsets: Option<&GroupTaskOffsets>,
) -> Option<DescribedGroup<'static>> {
    let mut members = Vec::with_capacity(group.members().len());
    for member in group.members().values() {
        let described = described_member(group, member, offsets.and_then(|all| all.get(&member.id)));
        if !(caller.room)(size(&described)) {
            return None;
        }
        members.push(described);
    }
    let topology = group.topology().map(|topology| {
        // Once the application can run, the description has the partitions of its topics.
        let configured = configure(topology, caller.topics).ok().filter(|configured| configured.problem.is_none());
        described_topology(topology, configured.as_ref())
    });
    Some(DescribedGroup {
        group_id: id.clone().into_owned(),
        group_state: group.state().into(),
        group_epoch: group.epoch(),
        assignment_epoch: group.target_epoch(),
        assignor_name: Some("sticky".into()),
        topology,
        members,
        ..DescribedGroup::default()
    })
}

fn described_topology(topology: &Topology, configured: Option<&Configured>) -> DescribedTopology<'static> {
    let names = |topics: &[Arc<str>]| {
        let mut names: Vec<_> = topics.iter().map(|name| sent(name)).collect();
        names.sort();
        names
    };
    let internal = |topics: &[InternalTopic]| {
        let mut topics: Vec<_> = topics
            .iter()
            .map(|topic| TopicInfo {
                name: sent(&topic.name),
                partitions: configured
                    .and_then(|configured| configured.partitions.get(&topic.name))
                    .copied()
                    .unwrap_or(topic.partitions),
                replication_factor: topic.replication_factor,
                topic_configs: topic.configs.iter().map(|(key, value)| pair(key, value)).collect(),
            })
            .collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    };
    let subtopologies = topology.subtopologies.iter().map(|(id, of)| Subtopology {
        subtopology_id: sent(id),
        source_topics: names(&of.sources),
        repartition_sink_topics: names(&of.repartition_sinks),
        state_changelog_topics: internal(&of.changelogs),
        repartition_source_topics: internal(&of.repartition_sources),
    });
    DescribedTopology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn pair(key: &str, value: &str) -> KeyValue<'static> {
    KeyValue { key: sent(key), value: sent(value) }
}

fn described_member(group: &StreamsGroup, member: &Member, offsets: Option<&TaskOffsets>) -> DescribedMember<'static> {
    let target = group.targets().get(&member.id);
    DescribedMember {
        member_id: sent(&member.id),
        member_epoch: member.epoch,
        instance_id: member.instance_id.as_deref().map(sent),
        rack_id: member.rack_id.as_deref().map(sent),
        client_id: sent(&member.client_id),
        client_host: sent(&member.client_host),
        topology_epoch: member.topology_epoch,
        process_id: sent(&member.process_id),
        user_endpoint: member.endpoint.as_ref().map(|(host, port)| Endpoint { host: sent(host), port: *port }),
        client_tags: member.tags.iter().map(|(key, value)| pair(key, value)).collect(),
        task_offsets: offsets.map_or(Vec::new(), |offsets| task_offsets(&offsets.current)),
        task_end_offsets: offsets.map_or(Vec::new(), |offsets| task_offsets(&offsets.end)),
        assignment: assignment(member.assigned.keys()),
        target_assignment: assignment(target.into_iter().flat_map(|target| target.iter())),
        ..DescribedMember::default()
    }
}

fn task_offsets(offsets: &Offsets) -> Vec<TaskOffset<'static>> {
    let each = offsets.iter();
    each.map(|((id, partition), offset)| TaskOffset {
        subtopology_id: sent(id),
        partition: *partition,
        offset: *offset,
    })
    .collect()
}

fn assignment<'a>(tasks: impl Iterator<Item = &'a Task> + Clone) -> Assignment<'static> {
    let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| {
        let mut found: SortedMap<&Arc<str>, Vec<i32>> = SortedMap::new();
        for task in tasks.clone().filter(|task| task.role == role) {
            found.entry(&task.subtopology).or_default().push(task.partition);
        }
        found.into_iter().map(|(id, partitions)| TaskIds { subtopology_id: sent(id), partitions }).collect()
    });
    Assignment { active_tasks, standby_tasks, warmup_tasks }
}

/// The memory that the description of a member takes.
fn size(member: &DescribedMember<'_>) -> usize {
    let tasks = [&member.assignment, &member.target_assignment].into_iter();
    let tasks = tasks.flat_map(|of| of.active_tasks.iter().chain(&of.standby_tasks).chain(&of.warmup_tasks));
    let tasks = tasks.map(|of| size_of_val(of) + of.subtopology_id.len() + 4 * of.partitions.len());
    let texts = [&member.member_id, &member.client_id, &member.client_host, &member.process_id].map(Str::len);
    let tags = member.client_tags.iter().map(|tag| size_of_val(tag) + tag.key.len() + tag.value.len());
    let offsets = member.task_offsets.iter().chain(&member.task_end_offsets);
    let tasks = tasks.chain(offsets.map(|it| size_of_val(it) + it.subtopology_id.len()));
    size_of_val(member) + texts.iter().sum::<usize>() + tasks.sum::<usize>() + tags.sum::<usize>()
}
