//! Offsets that are committed in transactions, as clients send them.

use protocol::{
    messages::txn_offset_commit::{
        TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    },
    types::ProducerEpoch,
};

use super::*;

pub(super) fn request(offsets: &[(&'static str, i32, i64)]) -> TxnOffsetCommitRequest<'static> {
    let topics = offsets.iter().map(|(name, partition_index, offset)| TxnOffsetCommitRequestTopic {
        name: (*name).into(),
        partitions: vec![TxnOffsetCommitRequestPartition {
            partition_index: *partition_index,
            committed_offset: Offset(*offset),
            ..TxnOffsetCommitRequestPartition::default()
        }],
        ..TxnOffsetCommitRequestTopic::default()
    });
    TxnOffsetCommitRequest {
        transactional_id: "tx".into(),
        group_id: "g".into(),
        producer_id: ProducerId(4),
        producer_epoch: ProducerEpoch(0),
        topics: topics.collect(),
        ..TxnOffsetCommitRequest::default()
    }
}

pub(super) fn commit(bench: &mut Bench, request: TxnOffsetCommitRequest<'static>) -> Vec<ErrorCode> {
    match bench.ask(3, Body::TxnOffsetCommit(request)) {
        Response::TxnOffsetCommit(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn what_a_producer_commits_counts_with_its_marker() {
    for (marker, expected) in [(Marker::Commit, 8), (Marker::Abort, 1)] {
        let mut bench = Bench::new();
        bench.commit(Commit { offset: 1, ..Commit::default() });
        // The log of this bench does not say which records are of a transaction.
        bench.has_foreign_records = true;
        let codes = commit(&mut bench, request(&[("t1", 0, 8), ("t1", 3, 8), ("t0", 0, 8)]));
        assert_eq!(codes, [OK, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
        assert_eq!(bench.fetch("t1").2, ErrorCode::UNSTABLE_OFFSET_COMMIT);
        let at = bench.shard().appended_to();
        bench.shard().end_transaction(at, ProducerId(4), marker);
        assert_eq!(bench.shard().committed(at.plus(1)).complete, []);
        assert_eq!(bench.fetch("t1"), (expected, String::new(), OK), "{marker:?}");
    }
}

#[test]
fn who_names_a_member_has_to_be_one() {
    let mut bench = Bench::new();
    let member = bench.stable_group(1).remove(0);
    bench.has_foreign_records = true;
    let (id, generation) = (member.member_id.to_string(), member.generation_id);
    let mut of = |generation_id, member_id: &str, instance: Option<&'static str>| {
        let request = TxnOffsetCommitRequest {
            generation_id,
            member_id: member_id.to_owned().into(),
            group_instance_id: instance.map(Into::into),
            ..request(&[("t1", 0, 8)])
        };
        commit(&mut bench, request)[0]
    };
    assert_eq!(of(generation, &id, None), OK);
    assert_eq!(of(-1, "", None), OK, "older producers name nobody");
    assert_eq!(of(generation - 1, &id, None), ErrorCode::ILLEGAL_GENERATION);
    assert_eq!(of(generation, "gone", None), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(of(generation, &id, Some("instance")), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn an_unknown_group_has_no_generation() {
    let mut bench = Bench::new();
    bench.has_foreign_records = true;
    let of_generation = TxnOffsetCommitRequest { generation_id: 3, member_id: "m".into(), ..request(&[("t1", 0, 8)]) };
    assert_eq!(commit(&mut bench, of_generation), [ErrorCode::ILLEGAL_GENERATION]);
    let nameless = TxnOffsetCommitRequest { group_id: "".into(), ..request(&[("t1", 0, 8)]) };
    assert_eq!(commit(&mut bench, nameless), [ErrorCode::INVALID_GROUP_ID]);
    assert_eq!(commit(&mut bench, request(&[("t1", 0, 8)])), [OK]);
}

#[test]
fn an_offset_is_unstable_until_the_last_transaction_with_one_has_ended() {
    let mut bench = Bench::new();
    bench.has_foreign_records = true;
    for producer in [4, 5] {
        let request = TxnOffsetCommitRequest { producer_id: ProducerId(producer), ..request(&[("t1", 0, producer)]) };
        assert_eq!(commit(&mut bench, request), [OK]);
    }
    for (producer, expected) in [(5, (-1, ErrorCode::UNSTABLE_OFFSET_COMMIT)), (4, (5, OK))] {
        let at = bench.shard().appended_to();
        bench.shard().end_transaction(at, ProducerId(producer), Marker::Commit);
        assert_eq!(bench.shard().committed(at.plus(1)).complete, []);
        let (offset, _, code) = bench.fetch("t1");
        assert_eq!((offset, code), expected, "the later commit counts");
    }
}
