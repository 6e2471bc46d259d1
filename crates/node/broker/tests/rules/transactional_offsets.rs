//! Offsets that are committed in transactions: TxnOffsetCommit, and what OffsetFetch says of them.

use protocol::{
    ErrorCode, bugs,
    messages::{
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics},
        txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    types::{Offset, ProducerEpoch, ProducerId},
};

use crate::{
    groups::find,
    node::{Asked, TestNode},
    transactional_produce::{answer, coordinated, ended, marker, question},
};

fn with_groups() -> TestNode {
    with_groups_and("transaction.partition.verification.enable", "true")
}

fn with_groups_and(config: &'static str, value: &'static str) -> TestNode {
    let node = coordinated(&[("offsets.topic.num.partitions", "1"), (config, value)]);
    find(&node);
    node.work();
    assert_eq!(find(&node), ErrorCode::NONE);
    node
}

/// Commits an offset of `t-0` in group `g`, in a transaction of producer 1.
fn commit(node: &TestNode, version: i16, epoch: i16, offset: i64) -> Asked<TxnOffsetCommitRequest<'static>> {
    let partition = TxnOffsetCommitRequestPartition {
        committed_offset: Offset(offset),
        ..TxnOffsetCommitRequestPartition::default()
    };
    let topic = TxnOffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
    let request = TxnOffsetCommitRequest {
        transactional_id: "tx".into(),
        group_id: "g".into(),
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(epoch),
        topics: vec![topic],
        ..TxnOffsetCommitRequest::default()
    };
    node.start(version, &request)
}

fn committed(node: &TestNode, asked: Asked<TxnOffsetCommitRequest<'static>>) -> ErrorCode {
    node.answer(asked).topics[0].partitions[0].error_code
}

/// The offset of `t-0` in group `g`, for a consumer that wants stable ones.
fn fetched(node: &TestNode) -> (ErrorCode, i64) {
    let topics = vec![OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0], ..Default::default() }];
    let group = OffsetFetchRequestGroup { group_id: "g".into(), topics: Some(topics), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..OffsetFetchRequest::default() };
    let partition = node.ask(9, &request).groups.remove(0).topics.remove(0).partitions.remove(0);
    (partition.error_code, partition.committed_offset.0)
}

#[test]
fn offsets_of_a_transaction_count_as_soon_as_the_marker_is_answered() {
    let node = with_groups();
    let (none, unstable) = (ErrorCode::NONE, ErrorCode::UNSTABLE_OFFSET_COMMIT);
    // Each transaction of the second version has an epoch of its own.
    for epoch in 0..3 {
        let asked = commit(&node, 5, epoch, 10 + i64::from(epoch));
        assert!(asked.is_waiting());
        let question = question(&node).expect("the coordinator is asked");
        assert_eq!(question.request.transactions[0].topics[0].name, "__consumer_offsets");
        assert!(!question.request.transactions[0].verify_only, "it adds the group's partition");
        answer(&node, &question, none);
        assert_eq!(committed(&node, asked), none);
        assert_eq!(fetched(&node), (unstable, -1));
        assert_eq!(ended(&node, &marker("__consumer_offsets", 0, epoch + 1, true)), none);
        assert_eq!(fetched(&node), (none, 10 + i64::from(epoch)));
    }
    let node = node.kill();
    assert_eq!(find(&node), none);
    assert_eq!(fetched(&node), (none, 12));
}

#[test]
fn two_commits_in_one_epoch_are_two_commits() {
    let node = with_groups();
    for offset in [5, 6] {
        let asked = commit(&node, 3, 0, offset);
        let question = question(&node).expect("the coordinator is asked");
        assert!(question.request.transactions[0].verify_only, "the client has added the partition");
        answer(&node, &question, ErrorCode::NONE);
        assert_eq!(committed(&node, asked), ErrorCode::NONE);
        let mut end = marker("__consumer_offsets", 0, 0, true);
        end.markers[0].transaction_version = 1;
        assert_eq!(ended(&node, &end), ErrorCode::NONE);
        assert_eq!(fetched(&node), (ErrorCode::NONE, offset));
    }
}

#[test]
fn a_commit_that_its_retry_has_overtaken_does_not_join_the_next_transaction() {
    let node = with_groups();
    let verified = |offset| {
        let asked = commit(&node, 3, 0, offset);
        answer(&node, &question(&node).expect("the coordinator is asked"), ErrorCode::NONE);
        asked
    };
    let mut end = marker("__consumer_offsets", 0, 0, true);
    end.markers[0].transaction_version = 1;
    let original = verified(5);
    assert_eq!(committed(&node, verified(5)), ErrorCode::NONE);
    assert_eq!(ended(&node, &end), ErrorCode::NONE);
    assert_eq!(committed(&node, verified(6)), ErrorCode::NONE);

    assert_eq!(committed(&node, original), ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert_eq!(ended(&node, &end), ErrorCode::NONE);
    assert_eq!(fetched(&node), (ErrorCode::NONE, 6));
}

#[test]
fn without_verification_older_clients_commit_without_a_question() {
    let node = with_groups_and("transaction.partition.verification.enable", "false");
    for offset in [5, 6] {
        let asked = commit(&node, 4, 0, offset);
        assert!(question(&node).is_none());
        assert_eq!(committed(&node, asked), ErrorCode::NONE);
        assert_eq!(committed(&node, commit(&node, 4, 0, offset + 10)), ErrorCode::NONE, "the transaction is open");
        let mut end = marker("__consumer_offsets", 0, 0, true);
        end.markers[0].transaction_version = 1;
        assert_eq!(ended(&node, &end), ErrorCode::NONE);
        assert_eq!(fetched(&node), (ErrorCode::NONE, offset + 10));
    }
    let asked = commit(&node, 5, 0, 7);
    assert!(question(&node).is_some(), "the coordinator still has to add the partition for newer clients");
    assert!(asked.is_waiting());
}

#[test]
fn aborted_offsets_never_count() {
    let node = with_groups();
    let asked = commit(&node, 5, 0, 5);
    answer(&node, &question(&node).expect("the coordinator is asked"), ErrorCode::NONE);
    assert_eq!(committed(&node, asked), ErrorCode::NONE);
    assert_eq!(ended(&node, &marker("__consumer_offsets", 0, 1, false)), ErrorCode::NONE);
    assert_eq!(fetched(&node), (ErrorCode::NONE, -1));
    assert_eq!(committed(&node, commit(&node, 5, 0, 6)), ErrorCode::INVALID_PRODUCER_EPOCH, "its epoch is over");
}

#[test]
fn a_client_that_may_not_commit_hears_why_in_its_words() {
    use ErrorCode as E;
    let said = [
        (E::PRODUCER_FENCED, 5, E::INVALID_PRODUCER_EPOCH),
        (E::TRANSACTION_ABORTABLE, 4, E::TRANSACTION_ABORTABLE),
        (E::TRANSACTION_ABORTABLE, 3, E::INVALID_TXN_STATE),
        (E::COORDINATOR_LOAD_IN_PROGRESS, 3, E::COORDINATOR_LOAD_IN_PROGRESS),
        (E::COORDINATOR_LOAD_IN_PROGRESS, 1, E::COORDINATOR_NOT_AVAILABLE),
    ];
    for (code, version, told) in said {
        let node = with_groups();
        let asked = commit(&node, version, 0, 5);
        answer(&node, &question(&node).expect("the coordinator is asked"), code);
        assert_eq!(committed(&node, asked), told, "{code} in v{version}");
        assert_eq!(fetched(&node), (E::NONE, -1));
    }
}

/// What Apache Kafka had in KAFKA-17507 and KAFKA-5600.
#[test]
fn known_bugs_are_seen() {
    bugs::are_noticed(&[
        ("marker-before-offsets", offsets_of_a_transaction_count_as_soon_as_the_marker_is_answered),
        ("loading-skips-markers", offsets_of_a_transaction_count_as_soon_as_the_marker_is_answered),
    ]);
}
