//! Groups of the later protocols, as Apache Kafka leaves them in a log that is taken over.

use protocol::{
    Encode,
    codec::Message,
    sorted::SortedSet,
    stored::{consumer_groups as consumer, prefixed, streams_groups as streams},
};

use super::{
    super::state::{ConsumerGroup, Family, ShareGroup, StreamsGroup},
    *,
};

fn put<K: Message + Encode, V: Message + Encode>(key: &K, value: &V) -> Record {
    Record { value: Some(prefixed(0, value, 0).unwrap()), ..removed(key) }
}

fn removed<K: Message + Encode>(key: &K) -> Record {
    Record { key: prefixed(K::KEY, key, 0).unwrap(), value: None }
}

/// A member `m` comes to the consumer group `g`, and leaves it.
fn consumer_group() -> Vec<Record> {
    let (group_id, member_id) = (Str::from("g"), Str::from("m"));
    let epoch = consumer::ConsumerGroupMetadataKey { group_id: group_id.clone() };
    let topics = consumer::ConsumerGroupPartitionMetadataKey { group_id: group_id.clone() };
    let pattern =
        consumer::ConsumerGroupRegularExpressionKey { group_id: group_id.clone(), regular_expression: "t.*".into() };
    let member = consumer::ConsumerGroupMemberMetadataKey { group_id: group_id.clone(), member_id: member_id.clone() };
    let target = consumer::ConsumerGroupTargetAssignmentMetadataKey { group_id: group_id.clone() };
    let target_of_member =
        consumer::ConsumerGroupTargetAssignmentMemberKey { group_id: group_id.clone(), member_id: member_id.clone() };
    let current = consumer::ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id };
    let value = consumer::ConsumerGroupMemberMetadataValue { client_id: "c".into(), ..Default::default() };
    vec![
        put(&member, &value),
        put(&epoch, &consumer::ConsumerGroupMetadataValue { epoch: 1, ..Default::default() }),
        put(&topics, &consumer::ConsumerGroupPartitionMetadataValue::default()),
        put(&pattern, &consumer::ConsumerGroupRegularExpressionValue::default()),
        put(&target_of_member, &consumer::ConsumerGroupTargetAssignmentMemberValue::default()),
        put(
            &target,
            &consumer::ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch: 1, ..Default::default() },
        ),
        put(&current, &consumer::ConsumerGroupCurrentMemberAssignmentValue { member_epoch: 1, ..Default::default() }),
        removed(&current),
        removed(&target_of_member),
        removed(&member),
        put(&epoch, &consumer::ConsumerGroupMetadataValue { epoch: 2, ..Default::default() }),
    ]
}

/// The same of a streams group.
fn streams_group() -> Vec<Record> {
    let (group_id, member_id) = (Str::from("g"), Str::from("m"));
    let epoch = streams::StreamsGroupMetadataKey { group_id: group_id.clone() };
    let topology = streams::StreamsGroupTopologyKey { group_id: group_id.clone() };
    let member = streams::StreamsGroupMemberMetadataKey { group_id: group_id.clone(), member_id: member_id.clone() };
    let target = streams::StreamsGroupTargetAssignmentMetadataKey { group_id: group_id.clone() };
    let target_of_member =
        streams::StreamsGroupTargetAssignmentMemberKey { group_id: group_id.clone(), member_id: member_id.clone() };
    let current = streams::StreamsGroupCurrentMemberAssignmentKey { group_id, member_id };
    let value = streams::StreamsGroupMemberMetadataValue { client_id: "c".into(), ..Default::default() };
    vec![
        put(&member, &value),
        put(&epoch, &streams::StreamsGroupMetadataValue { epoch: 1, ..Default::default() }),
        put(&topology, &streams::StreamsGroupTopologyValue { epoch: 1, ..Default::default() }),
        put(&target_of_member, &streams::StreamsGroupTargetAssignmentMemberValue::default()),
        put(&target, &streams::StreamsGroupTargetAssignmentMetadataValue { assignment_epoch: 1, ..Default::default() }),
        put(&current, &streams::StreamsGroupCurrentMemberAssignmentValue { member_epoch: 1, ..Default::default() }),
        removed(&current),
        removed(&target_of_member),
        removed(&member),
        put(&epoch, &streams::StreamsGroupMetadataValue { epoch: 2, ..Default::default() }),
    ]
}

#[test]
fn a_group_is_taken_back_in_the_order_in_which_kafka_can_load_it() {
    for (log, of, expected) in
        [(consumer_group(), "consumer", &[1, 6, 16, 4, 3][..]), (streams_group(), "streams", &[1, 23, 20, 17])]
    {
        let mut bench = Bench::new();
        bench.log = log;
        bench.restart();
        assert_eq!(bench.list(&[], &[]), [format!("g Empty {of}")]);
        assert_eq!(bench.commit(Commit::default()), OK, "an administrator sets the offsets of an empty group");
        let before = bench.log.len();
        let Response::DeleteGroups(results) = bench.ask(2, Body::DeleteGroups(vec!["g".into()])) else { panic!() };
        assert_eq!(results[0].error_code, OK);
        assert!(bench.core().state.is_empty());
        let removed: Vec<i16> =
            bench.log[before..].iter().map(|record| i16::from_be_bytes([record.key[0], record.key[1]])).collect();
        assert_eq!(removed, expected);
        bench.stable_group(1);
    }
}

#[test]
fn each_record_type_belongs_to_one_type_of_group() {
    let types = [ConsumerGroup::RECORD_TYPES, ShareGroup::RECORD_TYPES, StreamsGroup::RECORD_TYPES].concat();
    let distinct: SortedSet<i16> = types.iter().copied().collect();
    assert_eq!(distinct.len(), types.len());
}
