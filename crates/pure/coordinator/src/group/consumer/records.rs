//! Encodes the records of consumer groups, as Kafka 4.3 does.
//!
//! Source: Kafka `GroupCoordinatorRecordHelpers`.

use protocol::{
    Encode,
    codec::Message,
    sorted::SortedMap,
    stored::{
        consumer_groups::{
            ClassicMemberMetadata, ClassicProtocol, ConsumerGroupCurrentMemberAssignmentKey,
            ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataKey,
            ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey, ConsumerGroupMetadataValue,
            ConsumerGroupPartitionMetadataKey, ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
            ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
            ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue,
            CurrentTopicPartitions, TargetTopicPartition,
        },
        prefixed,
    },
    types::{Str, Timestamp, Uuid},
};

use crate::{
    group::{
        assignor::Partitions,
        state::consumer::{ConsumerGroup, Matched, Member, Owned},
    },
    runtime::Record,
};

const STORABLE: &str = "strings are checked to be storable where they come in";

fn record<K: Message + Encode, V: Message + Encode>(key: &K, value: &V) -> Record {
    Record { value: Some(prefixed(0, value, 0).expect(STORABLE)), ..tombstone(key) }
}

fn tombstone<K: Message + Encode>(key: &K) -> Record {
    Record { key: prefixed(K::KEY, key, 0).expect(STORABLE), value: None }
}

/// What a member says about itself.
pub(super) fn member(group: &str, member: &Member) -> Record {
    let classic = member.classic.as_ref().map(|classic| ClassicMemberMetadata {
        session_timeout_ms: classic.session_timeout_ms,
        supported_protocols: classic
            .protocols
            .iter()
            .map(|protocol| ClassicProtocol {
                name: Str::from(&*protocol.name),
                metadata: (&*protocol.metadata).into(),
            })
            .collect(),
    });
    let value = ConsumerGroupMemberMetadataValue {
        instance_id: member.instance_id.as_deref().map(Str::from),
        rack_id: member.rack_id.as_deref().map(Str::from),
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        subscribed_topic_names: member.topics.iter().map(|topic| Str::from(&**topic)).collect(),
        subscribed_topic_regex: member.pattern.as_deref().map(Str::from),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.assignor.as_deref().map(Str::from),
        classic_member_metadata: classic,
    };
    record(&ConsumerGroupMemberMetadataKey { group_id: group.into(), member_id: Str::from(&*member.id) }, &value)
}

/// The epoch of a group.
pub(super) fn epoch(group: &str, epoch: i32, metadata_hash: i64) -> Record {
    record(&ConsumerGroupMetadataKey { group_id: group.into() }, &ConsumerGroupMetadataValue { epoch, metadata_hash })
}

/// Deletes the record that Kafka no longer writes.
pub(super) fn partition_metadata_tombstone(group: &str) -> Record {
    tombstone(&ConsumerGroupPartitionMetadataKey { group_id: group.into() })
}

/// The epoch of the targets.
pub(super) fn target_epoch(group: &str, assignment_epoch: i32, assignment_timestamp: Timestamp) -> Record {
    record(
        &ConsumerGroupTargetAssignmentMetadataKey { group_id: group.into() },
        &ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp },
    )
}

/// The target of a member.
pub(super) fn target(group: &str, member: &str, partitions: &Partitions) -> Record {
    // The partitions of a topic follow each other.
    let mut topic_partitions: Vec<TargetTopicPartition> = Vec::new();
    for &(topic_id, partition) in partitions {
        match topic_partitions.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
            _ => topic_partitions.push(TargetTopicPartition { topic_id, partitions: vec![partition] }),
        }
    }
    record(
        &ConsumerGroupTargetAssignmentMemberKey { group_id: group.into(), member_id: member.into() },
        &ConsumerGroupTargetAssignmentMemberValue { topic_partitions },
    )
}

/// How far a member is with its assignment.
pub(super) fn current(group: &str, member: &Member) -> Record {
    let value = ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state.code(),
        assigned_partitions: topics(&member.assigned),
        partitions_pending_revocation: topics(&member.revoked),
    };
    let key = ConsumerGroupCurrentMemberAssignmentKey { group_id: group.into(), member_id: Str::from(&*member.id) };
    record(&key, &value)
}

fn topics(owned: &Owned) -> Vec<CurrentTopicPartitions> {
    let mut topics: SortedMap<Uuid, (Vec<i32>, Vec<i32>)> = SortedMap::new();
    for ((topic, partition), epoch) in owned {
        let (partitions, epochs) = topics.entry(*topic).or_default();
        partitions.push(*partition);
        epochs.push(*epoch);
    }
    let topic = |(topic_id, (partitions, epochs))| CurrentTopicPartitions {
        topic_id,
        partitions,
        assignment_epochs: Some(epochs),
    };
    topics.into_iter().map(topic).collect()
}

/// The topics that a pattern matches.
pub(super) fn pattern(group: &str, pattern: &str, matched: &Matched) -> Record {
    let key = ConsumerGroupRegularExpressionKey { group_id: group.into(), regular_expression: pattern.into() };
    let value = ConsumerGroupRegularExpressionValue {
        topics: matched.topics.iter().map(|topic| Str::from(&**topic)).collect(),
        version: matched.version,
        timestamp: matched.at,
    };
    record(&key, &value)
}

/// Deletes a pattern.
pub(super) fn pattern_tombstone(group: &str, pattern: &str) -> Record {
    tombstone(&ConsumerGroupRegularExpressionKey { group_id: group.into(), regular_expression: pattern.into() })
}

fn current_tombstone(group: &str, member: &str) -> Record {
    tombstone(&ConsumerGroupCurrentMemberAssignmentKey { group_id: group.into(), member_id: member.into() })
}

fn target_tombstone(group: &str, member: &str) -> Record {
    tombstone(&ConsumerGroupTargetAssignmentMemberKey { group_id: group.into(), member_id: member.into() })
}

fn member_tombstone(group: &str, member: &str) -> Record {
    tombstone(&ConsumerGroupMemberMetadataKey { group_id: group.into(), member_id: member.into() })
}

/// Deletes a member. Kafka needs this order.
pub(super) fn without_member(group: &str, member: &str) -> [Record; 3] {
    [current_tombstone(group, member), target_tombstone(group, member), member_tombstone(group, member)]
}

/// Deletes a group. Kafka needs this order.
pub(in crate::group) fn without_group(id: &str, group: &ConsumerGroup) -> Vec<Record> {
    // A target may be there without its member if only a part of the log was compacted.
    let members = || group.members().keys();
    let targets = members().chain(group.targets().keys().filter(|id| !group.members().contains_key(*id)));
    let mut records: Vec<Record> = members().map(|member| current_tombstone(id, member)).collect();
    records.extend(targets.map(|member| target_tombstone(id, member)));
    records.push(tombstone(&ConsumerGroupTargetAssignmentMetadataKey { group_id: id.into() }));
    records.extend(members().map(|member| member_tombstone(id, member)));
    records.extend(group.patterns().keys().map(|pattern| pattern_tombstone(id, pattern)));
    records.push(partition_metadata_tombstone(id));
    records.push(tombstone(&ConsumerGroupMetadataKey { group_id: id.into() }));
    records
}

/// Writes a whole group.
pub(super) fn whole_group(id: &str, group: &ConsumerGroup) -> Vec<Record> {
    let mut records: Vec<Record> = group.members().values().map(|of| member(id, of)).collect();
    records.push(epoch(id, group.epoch(), group.metadata_hash));
    records.extend(group.targets().iter().map(|(member, partitions)| target(id, member, partitions)));
    records.push(target_epoch(id, group.target_epoch(), group.target_time));
    records.extend(group.members().values().map(|member| current(id, member)));
    records
}
