//! Encodes the records of streams groups, as Kafka 4.3 does.
//!
//! Source: Kafka `StreamsCoordinatorRecordHelpers`.

use std::sync::Arc;

use protocol::{
    Encode,
    codec::{EncodeError, Message},
    messages::streams_group_heartbeat as request,
    sorted::{SortedMap, SortedSet},
    stored::{
        prefixed,
        streams_groups::{
            CopartitionGroup, CurrentTaskIds, Endpoint, KeyValue, LastAssignmentConfig,
            StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue,
            StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue, StreamsGroupMetadataKey,
            StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue,
            StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue,
            StreamsGroupTopologyKey, StreamsGroupTopologyValue, Subtopology, TargetTaskIds, TopicConfig, TopicInfo,
        },
    },
    types::{Str, Timestamp},
};

use crate::{
    group::{
        assignor::{Role, Tasks},
        state::streams::{Member, OwnedTasks, Pairs, ROLES, StreamsGroup},
    },
    runtime::Record,
};

const STORABLE: &str = "strings are checked to be storable where they come in";

fn record<K: Message + Encode, V: Message + Encode>(key: &K, value: &V) -> Result<Record, EncodeError> {
    Ok(Record { value: Some(prefixed(0, value, 0)?), key: prefixed(K::KEY, key, 0)? })
}

fn tombstone<K: Message + Encode>(key: &K) -> Record {
    Record { key: prefixed(K::KEY, key, 0).expect(STORABLE), value: None }
}

/// What a member says about itself. Fails if a text is too long.
pub(super) fn member(group: &str, member: &Member) -> Result<Record, EncodeError> {
    let tag = |(key, value)| KeyValue { key: text(key), value: text(value) };
    let value = StreamsGroupMemberMetadataValue {
        instance_id: member.instance_id.as_ref().map(text),
        rack_id: member.rack_id.as_ref().map(text),
        client_id: text(&member.client_id),
        client_host: text(&member.client_host),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        topology_epoch: member.topology_epoch,
        process_id: text(&member.process_id),
        user_endpoint: member.endpoint.as_ref().map(|(host, port)| Endpoint { host: text(host), port: *port }),
        client_tags: member.tags.iter().map(tag).collect(),
    };
    record(&StreamsGroupMemberMetadataKey { group_id: group.into(), member_id: text(&member.id) }, &value)
}

/// Converts the topology in a heartbeat to the stored form.
pub(super) fn topology<'a>(of: &request::Topology<'a>) -> StreamsGroupTopologyValue<'a> {
    let topics = |topics: &[request::TopicInfo<'a>]| {
        let topic = |topic: &request::TopicInfo<'a>| TopicInfo {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: topic
                .topic_configs
                .iter()
                .map(|config| TopicConfig { key: config.key.clone(), value: config.value.clone() })
                .collect(),
        };
        topics.iter().map(topic).collect()
    };
    let copartitioned = |group: &request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    let subtopology = |of: &request::Subtopology<'a>| Subtopology {
        subtopology_id: of.subtopology_id.clone(),
        source_topics: of.source_topics.clone(),
        source_topic_regex: of.source_topic_regex.clone(),
        state_changelog_topics: topics(&of.state_changelog_topics),
        repartition_sink_topics: of.repartition_sink_topics.clone(),
        repartition_source_topics: topics(&of.repartition_source_topics),
        copartition_groups: of.copartition_groups.iter().map(copartitioned).collect(),
    };
    StreamsGroupTopologyValue { epoch: of.epoch, subtopologies: of.subtopologies.iter().map(subtopology).collect() }
}

/// Writes what [`topology`] returns. Fails if a text is too long.
pub(super) fn of_topology(group: &str, value: &StreamsGroupTopologyValue<'_>) -> Result<Record, EncodeError> {
    record(&StreamsGroupTopologyKey { group_id: group.into() }, value)
}

/// The epoch of a group.
pub(super) fn epoch(group: &str, epoch: i32, hash: i64, validated_topology_epoch: i32, configs: &Pairs) -> Record {
    let config = |(key, value)| LastAssignmentConfig { key: text(key), value: text(value) };
    let value = StreamsGroupMetadataValue {
        epoch,
        metadata_hash: hash,
        validated_topology_epoch,
        last_assignment_configs: Some(configs.iter().map(config).collect()),
        ..StreamsGroupMetadataValue::default()
    };
    record(&StreamsGroupMetadataKey { group_id: group.into() }, &value).expect(STORABLE)
}

/// The epoch of the targets.
pub(super) fn target_epoch(group: &str, assignment_epoch: i32, assignment_timestamp: Timestamp) -> Record {
    let key = StreamsGroupTargetAssignmentMetadataKey { group_id: group.into() };
    record(&key, &StreamsGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }).expect(STORABLE)
}

/// The target of a member.
pub(super) fn target(group: &str, member: &str, tasks: &Tasks) -> Record {
    let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| {
        let mut found: SortedMap<&Arc<str>, Vec<i32>> = SortedMap::new();
        for task in tasks.iter().filter(|task| task.role == role) {
            found.entry(&task.subtopology).or_default().push(task.partition);
        }
        let tasks = |(id, partitions)| TargetTaskIds { subtopology_id: text(id), partitions };
        found.into_iter().map(tasks).collect()
    });
    let key = StreamsGroupTargetAssignmentMemberKey { group_id: group.into(), member_id: member.into() };
    record(&key, &StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks })
        .expect(STORABLE)
}

/// How far a member is with its assignment.
pub(super) fn current(group: &str, member: &Member) -> Record {
    let [active_tasks, standby_tasks, warmup_tasks] = ROLES.map(|role| owned(&member.assigned, role));
    let [active_revoked, standby_revoked, warmup_revoked] = ROLES.map(|role| owned(&member.revoked, role));
    let value = StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state.code(),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        active_tasks_pending_revocation: active_revoked,
        standby_tasks_pending_revocation: standby_revoked,
        warmup_tasks_pending_revocation: warmup_revoked,
    };
    let key = StreamsGroupCurrentMemberAssignmentKey { group_id: group.into(), member_id: text(&member.id) };
    record(&key, &value).expect(STORABLE)
}

fn owned(tasks: &OwnedTasks, role: Role) -> Vec<CurrentTaskIds<'_>> {
    let mut found: SortedMap<&Arc<str>, (Vec<i32>, Vec<i32>)> = SortedMap::new();
    for (task, epoch) in tasks.iter().filter(|(task, _)| task.role == role) {
        let (partitions, epochs) = found.entry(&task.subtopology).or_default();
        partitions.push(task.partition);
        if role == Role::Active {
            epochs.push(*epoch);
        }
    }
    let tasks = |(id, (partitions, epochs))| CurrentTaskIds {
        subtopology_id: text(id),
        partitions,
        assignment_epochs: Some(epochs),
    };
    found.into_iter().map(tasks).collect()
}

fn text(text: &Arc<str>) -> Str<'_> {
    Str::from(&**text)
}

/// Deletes a member. Kafka needs this order.
pub(super) fn without_member(group_id: &str, member_id: &str) -> [Record; 3] {
    let (group_id, member_id) = (Str::from(group_id), Str::from(member_id));
    [
        tombstone(&StreamsGroupCurrentMemberAssignmentKey { group_id: group_id.clone(), member_id: member_id.clone() }),
        tombstone(&StreamsGroupTargetAssignmentMemberKey { group_id: group_id.clone(), member_id: member_id.clone() }),
        tombstone(&StreamsGroupMemberMetadataKey { group_id, member_id }),
    ]
}

/// Deletes a group. Kafka needs this order.
pub(in crate::group) fn without_group(id: &str, group: &StreamsGroup) -> Vec<Record> {
    let mut records = Vec::new();
    if group.topology().is_some() {
        records.push(tombstone(&StreamsGroupTopologyKey { group_id: id.into() }));
    }
    // A target may be there without its member if only a part of the log was compacted.
    let members: SortedSet<_> = group.members().keys().chain(group.targets().keys()).collect();
    let removed = members.into_iter().map(|member| without_member(id, member)).collect::<Vec<_>>();
    for which in 0..2 {
        records.extend(removed.iter().map(|records| records[which].clone()));
    }
    records.push(tombstone(&StreamsGroupTargetAssignmentMetadataKey { group_id: id.into() }));
    records.extend(removed.into_iter().map(|[_, _, member]| member));
    records.push(tombstone(&StreamsGroupMetadataKey { group_id: id.into() }));
    records
}
