//! How a transaction begins and ends in a partition, as producers and readers see it. The tests play the transaction
//! coordinator, so that they can let it answer late.

use std::{path::Path, task::Waker};

use protocol::{
    ErrorCode, Writer,
    api::{self, RequestHeader},
    codec::{self, Reader},
    messages::{
        add_partitions_to_txn::{
            AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
            AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
        },
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
        describe_producers::{DescribeProducersRequest, TopicRequest},
        fetch::{FetchRequest, PartitionData},
        list_transactions::ListTransactionsResponse,
        produce::{PartitionProduceResponse, ProduceRequest},
        write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest},
    },
    records::{BatchBuilder, Compression},
    types::{Offset, ProducerEpoch, ProducerId},
};
use server_common::{NodeApiVersions, OutgoingRequest, RawResponse};
use storage::Disk;

use crate::{
    batches::{batch, values},
    cluster::{Cluster, is_agreed},
    node::{Asked, TestNode},
    requests::{
        DIR, START, bytes, fetch_partition, fetch_request, list_offsets_request, only_fetched, only_produced,
        produce_request,
    },
};

/// A request of the leader to the transaction coordinator.
pub(crate) struct Question {
    outgoing: OutgoingRequest,
    version: i16,
    pub(crate) request: AddPartitionsToTxnRequest<'static>,
}

/// A node with transactions and a topic `t` of two partitions, whose questions to the coordinator the test answers.
pub(crate) fn coordinated(settings: &[(&'static str, &'static str)]) -> TestNode {
    let node = TestNode::with(settings);
    node.topic("t", 2, &[]);
    node.topic("__transaction_state", 1, &[]);
    node.keeps_own_requests.set(true);
    node
}

/// What the leader asks the coordinator, if anything.
pub(crate) fn question(node: &TestNode) -> Option<Question> {
    node.work();
    let outgoing = node.node.outbox.take_own(Waker::noop())?;
    let (frame, version) = outgoing.frame(NodeApiVersions::own()).expect("it can be written");
    let frame: &'static [u8] = frame.leak();
    let mut reader = Reader::new(&frame[api::FRAME_SIZE_LEN..]);
    let mut header = RequestHeader::decode_start(&mut reader).expect("a header");
    header.decode_rest(&mut reader, outgoing.api.request_header_version(version)).expect("a header");
    let request = codec::decode_from(&mut reader, version).expect("a question");
    Some(Question { outgoing, version, request })
}

/// Answers the same of every partition.
pub(crate) fn answer(node: &TestNode, question: &Question, code: ErrorCode) {
    let result =
        |index: &i32| AddPartitionsToTxnPartitionResult { partition_index: *index, partition_error_code: code };
    let results = question.request.transactions.iter().map(|transaction| AddPartitionsToTxnResult {
        transactional_id: transaction.transactional_id.clone(),
        topic_results: transaction
            .topics
            .iter()
            .map(|topic| AddPartitionsToTxnTopicResult {
                name: topic.name.clone(),
                results_by_partition: topic.partitions.iter().map(result).collect(),
            })
            .collect(),
    });
    let response = AddPartitionsToTxnResponse {
        results_by_transaction: results.collect(),
        ..AddPartitionsToTxnResponse::default()
    };
    let (id, version) = (question.outgoing.correlation_id, question.version);
    let mut writer = Writer::new();
    api::write_response(&mut writer, question.outgoing.api, version, id, &response).expect("it fits");
    node.node.outbox.complete(id, Ok(RawResponse::new(writer.into_bytes(), api::FRAME_SIZE_LEN, version)));
    node.work();
}

/// Records of a transactional producer.
pub(crate) fn records(producer: i64, epoch: i16, sequence: i32, values: &[&str]) -> Vec<u8> {
    let builder = BatchBuilder::new(Compression::NONE);
    let mut builder = builder.producer(ProducerId(producer), ProducerEpoch(epoch), sequence).transactional();
    for value in values {
        builder.append(START.wall, None, Some(value.as_bytes()), &[]);
    }
    builder.build()
}

fn produce_of(transactional_id: &'static str, records: Vec<u8>) -> ProduceRequest<'static> {
    ProduceRequest { transactional_id: Some(transactional_id.into()), ..produce_request(-1, &[("t", 0, records)]) }
}

/// Sends a record of producer 1 to `t-0`.
fn send(node: &TestNode, version: i16, epoch: i16, sequence: i32) -> Asked<ProduceRequest<'static>> {
    node.start(version, &produce_of("tx", records(1, epoch, sequence, &["in"])))
}

fn answered(node: &TestNode, asked: Asked<ProduceRequest<'static>>) -> PartitionProduceResponse<'static> {
    only_produced(node.answer(asked))
}

/// Has a transaction of producer 1 in `t-0` with one record.
pub(crate) fn began(node: &TestNode, epoch: i16) -> i64 {
    let asked = send(node, 12, epoch, 0);
    answer(node, &question(node).expect("the coordinator is asked"), ErrorCode::NONE);
    let produced = answered(node, asked);
    assert_eq!(produced.error_code, ErrorCode::NONE, "{:?}", produced.error_message);
    produced.base_offset.0
}

/// The marker of producer 1 for a partition.
pub(crate) fn marker(
    topic: &'static str,
    partition: i32,
    epoch: i16,
    is_committed: bool,
) -> WriteTxnMarkersRequest<'static> {
    let topics = vec![WritableTxnMarkerTopic { name: topic.into(), partition_indexes: vec![partition] }];
    WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: ProducerId(1),
            producer_epoch: ProducerEpoch(epoch),
            transaction_result: is_committed,
            topics,
            coordinator_epoch: 0,
            transaction_version: 2,
        }],
    }
}

pub(crate) fn ended(node: &TestNode, request: &WriteTxnMarkersRequest<'static>) -> ErrorCode {
    node.ask(2, request).markers[0].topics[0].partitions[0].error_code
}

/// What a reader of committed records gets from `t-0`.
fn read_committed(node: &TestNode, offset: i64) -> PartitionData<'static> {
    let request = fetch_request(&[("t", &[fetch_partition(0, offset)])]);
    only_fetched(node.ask(12, &FetchRequest { isolation_level: 1, ..request }))
}

#[test]
fn the_first_batch_of_a_transaction_waits_for_its_coordinator_and_the_next_does_not() {
    for (version, is_added) in [(9, false), (11, false), (12, true), (13, true)] {
        let node = coordinated(&[]);
        let mut request = produce_of("tx", records(1, 0, 0, &["a"]));
        let topic_id = node.node.image().topics.id("t").expect("a topic");
        request.topic_data[0].topic_id = topic_id;
        let first = node.start(version, &request);
        assert!(first.is_waiting() && first.holds_up(), "nothing may overtake it");
        assert_eq!(node.fetch("t", 0).high_watermark, Offset(0));
        let question_ = question(&node).expect("the coordinator is asked");
        let transaction = &question_.request.transactions[0];
        assert_eq!((transaction.transactional_id.to_string(), transaction.verify_only), ("tx".to_owned(), !is_added));
        assert_eq!((transaction.producer_id, transaction.topics[0].name.to_string()), (ProducerId(1), "t".to_owned()));
        answer(&node, &question_, ErrorCode::NONE);
        let first = answered(&node, first);
        assert_eq!((first.error_code, first.base_offset), (ErrorCode::NONE, Offset(0)));
        let mut request = produce_of("tx", records(1, 0, 1, &["b"]));
        request.topic_data[0].topic_id = topic_id;
        assert_eq!(answered(&node, node.start(version, &request)).base_offset, Offset(1));
        assert!(question(&node).is_none(), "it is known to be open");
    }
}

#[test]
fn a_late_yes_lets_nothing_in_behind_the_abort() {
    let node = coordinated(&[]);
    let asked = send(&node, 12, 0, 0);
    let late = question(&node).expect("the coordinator is asked");
    assert_eq!(ended(&node, &marker("t", 0, 1, false)), ErrorCode::NONE);
    answer(&node, &late, ErrorCode::NONE);
    assert_eq!(answered(&node, asked).error_code, ErrorCode::INVALID_PRODUCER_EPOCH, "the marker has the next epoch");
    // In the first version, the epoch stays.
    let asked = send(&node, 11, 1, 0);
    let late = question(&node).expect("the coordinator is asked");
    let mut abort = marker("t", 0, 1, false);
    abort.markers[0].transaction_version = 1;
    assert_eq!(ended(&node, &abort), ErrorCode::NONE);
    answer(&node, &late, ErrorCode::NONE);
    // The marker may also have been a late one of the last transaction. Only the coordinator knows.
    assert_eq!(answered(&node, asked).error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    let asked = send(&node, 11, 1, 0);
    answer(&node, &question(&node).expect("it is asked again"), ErrorCode::TRANSACTION_ABORTABLE);
    assert_eq!(answered(&node, asked).error_code, ErrorCode::TRANSACTION_ABORTABLE);
    assert_eq!(read_committed(&node, 0).last_stable_offset, Offset(2), "nothing is open");
}

#[test]
fn a_transaction_ends_although_the_disk_has_no_room_for_producers() {
    let node = coordinated(&[]);
    assert_eq!(began(&node, 0), 0);
    let (left, total) = node.disk.space(Path::new(DIR)).expect("a disk");
    node.disk.set_capacity(total - left + (1 << 20));
    node.pass_ms(2000);
    assert_eq!(node.produce("t", batch(&["more"])).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(ended(&node, &marker("t", 0, 1, true)), ErrorCode::NONE);
    assert_eq!(read_committed(&node, 0).last_stable_offset, Offset(2), "readers go on");
}

#[test]
fn readers_of_committed_records_wait_for_the_marker_and_skip_what_was_aborted() {
    let node = coordinated(&[]);
    node.produced("t", batch(&["before"]));
    assert_eq!(began(&node, 0), 1);
    node.produced("t", batch(&["after"]));
    let held = read_committed(&node, 0);
    assert_eq!((held.last_stable_offset, held.high_watermark), (Offset(1), Offset(3)));
    assert_eq!(values(&bytes(&held)), ["before"]);
    let latest = |isolation| {
        let request = list_offsets_request(isolation, &[("t", &[(0, -1)])]);
        node.ask(7, &request).topics.remove(0).partitions.remove(0).offset.0
    };
    assert_eq!((latest(1), latest(0)), (1, 3));

    let waiting =
        FetchRequest { isolation_level: 1, max_wait_ms: 10_000, ..fetch_request(&[("t", &[fetch_partition(0, 1)])]) };
    let waiting = node.start(12, &waiting);
    assert!(waiting.is_waiting());
    let began_at = node.elapsed_ms();
    assert_eq!(ended(&node, &marker("t", 0, 1, false)), ErrorCode::NONE);
    let read = only_fetched(node.answer(waiting));
    assert_eq!(node.elapsed_ms(), began_at, "the marker wakes who waits for it");
    let aborted = read.aborted_transactions.as_ref().expect("a list");
    assert_eq!((aborted.len(), aborted[0].producer_id, aborted[0].first_offset), (1, ProducerId(1), Offset(1)));
    assert_eq!((read.last_stable_offset, latest(1)), (Offset(4), 4));

    assert_eq!(began(&node, 1), 4);
    assert_eq!(ended(&node, &marker("t", 0, 2, true)), ErrorCode::NONE);
    let read = read_committed(&node, 4);
    assert_eq!(read.aborted_transactions, Some(Vec::new()), "it was committed");
}

#[test]
fn a_marker_is_answered_once_it_is_on_the_disk_whatever_the_durability() {
    let node = coordinated(&[]);
    node.topic("fast", 1, &[("milena.durability", "process-crash")]);
    let mut request = produce_of("tx", records(1, 0, 0, &["a"]));
    request.topic_data[0].name = "fast".into();
    let asked = node.start(12, &request);
    answer(&node, &question(&node).expect("the coordinator is asked"), ErrorCode::NONE);
    assert_eq!(answered(&node, asked).error_code, ErrorCode::NONE);
    let ending = node.begin(2, &marker("fast", 0, 1, true));
    assert!(ending.is_waiting());
    let ended = node.answer(ending);
    assert_eq!(ended.markers[0].topics[0].partitions[0].error_code, ErrorCode::NONE);
    let node = node.lose_all_but_synced();
    let request = fetch_request(&[("fast", &[fetch_partition(0, 0)])]);
    let read = only_fetched(node.ask(12, &FetchRequest { isolation_level: 1, ..request }));
    assert_eq!((read.last_stable_offset, read.high_watermark), (Offset(2), Offset(2)), "readers reach the end");
}

#[test]
fn markers_that_come_late_or_twice_do_no_harm() {
    let node = coordinated(&[]);
    began(&node, 0);
    let first = marker("t", 0, 1, true);
    assert_eq!([(); 2].map(|()| ended(&node, &first)), [ErrorCode::NONE; 2]);
    began(&node, 1);
    assert_eq!(ended(&node, &first), ErrorCode::INVALID_PRODUCER_EPOCH, "it would end the next transaction");
    assert_eq!(ended(&node, &marker("t", 0, 2, true)), ErrorCode::NONE);
    assert_eq!(ended(&node, &marker("t", 7, 2, true)), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let mut newer = marker("t", 0, 2, true);
    newer.markers[0].coordinator_epoch = 3;
    assert_eq!(ended(&node, &newer), ErrorCode::NONE);
    assert_eq!(ended(&node, &marker("t", 0, 2, true)), ErrorCode::TRANSACTION_COORDINATOR_FENCED);
}

#[test]
fn a_producer_hears_in_its_words_why_it_may_not_write() {
    use ErrorCode as E;
    let said = [
        (E::PRODUCER_FENCED, 12, E::INVALID_PRODUCER_EPOCH),
        (E::INVALID_PRODUCER_ID_MAPPING, 12, E::INVALID_PRODUCER_ID_MAPPING),
        (E::TRANSACTION_ABORTABLE, 11, E::TRANSACTION_ABORTABLE),
        (E::TRANSACTION_ABORTABLE, 10, E::INVALID_TXN_STATE),
        (E::CONCURRENT_TRANSACTIONS, 11, E::NOT_ENOUGH_REPLICAS),
        (E::NOT_COORDINATOR, 12, E::NOT_ENOUGH_REPLICAS),
        (E::COORDINATOR_LOAD_IN_PROGRESS, 9, E::NOT_ENOUGH_REPLICAS),
    ];
    for (code, version, told) in said {
        let node = coordinated(&[]);
        let asked = send(&node, version, 0, 0);
        answer(&node, &question(&node).expect("the coordinator is asked"), code);
        let refused = answered(&node, asked);
        assert_eq!((refused.error_code, refused.base_offset), (told, Offset(-1)), "{code} in v{version}");
        assert_eq!(node.fetch("t", 0).high_watermark, Offset(0));
    }
}

#[test]
fn the_coordinator_is_asked_again_while_it_completes_the_last_transaction() {
    let node = coordinated(&[]);
    let asked = send(&node, 12, 0, 0);
    for _ in 0..3 {
        answer(&node, &question(&node).expect("asked again"), ErrorCode::CONCURRENT_TRANSACTIONS);
        assert!(question(&node).is_none(), "not at once");
        node.pass_ms(20);
    }
    answer(&node, &question(&node).expect("asked again"), ErrorCode::NONE);
    assert_eq!(answered(&node, asked).error_code, ErrorCode::NONE);
    let asked = node.start(12, &produce_of("other", records(2, 0, 0, &["a"])));
    let first = question(&node).expect("the coordinator is asked");
    node.pass_ms(100);
    answer(&node, &first, ErrorCode::CONCURRENT_TRANSACTIONS);
    assert_eq!(answered(&node, asked).error_code, ErrorCode::CONCURRENT_TRANSACTIONS, "the client tries again");
}

#[test]
fn what_is_asked_while_the_coordinator_thinks_goes_together() {
    let node = coordinated(&[]);
    let ids = ["a", "b", "c", "d"];
    let send = |(i, id): (usize, &'static str)| node.start(12, &produce_of(id, records(i as i64, 0, 0, &["v"])));
    let asked = ids.into_iter().enumerate().map(send).collect::<Vec<_>>();
    for together in [&ids[..1], &ids[1..]] {
        let question = question(&node).expect("the coordinator is asked");
        let named = question.request.transactions.iter().map(|t| t.transactional_id.to_string()).collect::<Vec<_>>();
        assert_eq!(named, together);
        answer(&node, &question, ErrorCode::NONE);
    }
    for asked in asked {
        assert_eq!(answered(&node, asked).error_code, ErrorCode::NONE);
    }
}

#[test]
fn without_a_coordinator_producers_try_again() {
    let node = TestNode::new();
    node.topic("t", 1, &[]);
    let refused = answered(&node, send(&node, 12, 0, 0));
    assert_eq!(refused.error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(refused.error_message.expect("a reason"), "the transaction has no coordinator yet");
}

#[test]
fn a_coordinator_that_does_not_answer_is_named_as_the_reason() {
    let node = coordinated(&[]);
    let asked = send(&node, 12, 0, 0);
    question(&node).expect("the coordinator is asked");
    node.pass_ms(60_000);
    let refused = answered(&node, asked);
    assert_eq!(refused.error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(refused.error_message.expect("a reason"), "the transaction coordinator did not respond");
}

#[test]
fn an_open_transaction_shows_among_the_producers_of_its_partition() {
    let node = coordinated(&[]);
    let described = |node: &TestNode| {
        let topics = vec![TopicRequest { name: "t".into(), partition_indexes: vec![0] }];
        let mut response = node.ask(0, &DescribeProducersRequest { topics, ..DescribeProducersRequest::default() });
        let producer = response.topics.remove(0).partitions.remove(0).active_producers.remove(0);
        (producer.producer_epoch, producer.current_txn_start_offset.0, producer.coordinator_epoch)
    };
    node.produced("t", batch(&["before"]));
    began(&node, 0);
    assert_eq!(described(&node), (0, 1, -1));
    ended(&node, &marker("t", 0, 1, true));
    assert_eq!(described(&node), (1, -1, 0));
}

#[test]
fn a_transaction_that_no_coordinator_knows_is_found_after_a_crash() {
    finds_a_hanging_transaction(&[]);
}

#[test]
fn a_broker_need_not_be_a_super_user_to_find_hanging_transactions() {
    finds_a_hanging_transaction(&[crate::permissions::AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]);
}

#[test]
fn a_response_of_an_older_broker_counts_only_if_acls_cannot_have_filtered_it() {
    let open = ("allow.everyone.if.no.acl.found", "true");
    for (super_users, requests, found) in [("User:ANONYMOUS", 2, 1), ("User:other", 1, 0)] {
        let node = coordinated(&[crate::permissions::AUTHORIZER, open, ("super.users", super_users)]);
        began(&node, 0);
        let (node, mut responses) = (node.kill(), 0);
        node.keeps_own_requests.set(true);
        for _ in 0..200 {
            node.pass_ms(1000);
            let Some(outgoing) = node.node.outbox.take_own(Waker::noop()) else { continue };
            let (id, mut writer) = (outgoing.correlation_id, Writer::new());
            api::write_response(&mut writer, outgoing.api, 2, id, &ListTransactionsResponse::default()).unwrap();
            node.node.outbox.complete(id, Ok(RawResponse::new(writer.into_bytes(), api::FRAME_SIZE_LEN, 2)));
            responses += 1;
        }
        let hanging = node.node.coordinators.hanging_transactions.hanging(&node.node.replicas);
        assert_eq!((responses, hanging.len()), (requests, found), "{super_users}");
    }
}

fn finds_a_hanging_transaction(settings: &[(&'static str, &'static str)]) {
    let node = coordinated(settings);
    assert_eq!(began(&node, 0), 0);
    node.keeps_own_requests.set(false);
    let hanging = |node: &TestNode| {
        let found = node.node.coordinators.hanging_transactions.hanging(&node.node.replicas);
        found.iter().map(|found| (found.topic.clone(), found.partition, found.open.start.0)).collect::<Vec<_>>()
    };
    let node = node.kill();
    (0..100).for_each(|_| node.pass_ms(1000));
    assert_eq!(hanging(&node), [("t".to_owned(), 0, 0)]);
    assert_eq!(ended(&node, &marker("t", 0, 1, false)), ErrorCode::NONE);
    assert_eq!(hanging(&node), []);
}

#[test]
fn a_follower_shows_readers_of_committed_records_what_the_leader_does() {
    // The coordinator need not be asked, so that there is none to be played.
    let mut cluster = Cluster::new(3, &[("transaction.partition.verification.enable", "false")]);
    cluster.until("a cluster of three", is_agreed);
    let controller = cluster.controller().expect("there is one");
    let (leader, follower) = ((controller + 1) % 3, (controller + 2) % 3);
    let broker_ids = [leader, follower].map(|at| cluster.members[at].id).to_vec();
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }],
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..CreateTopicsRequest::default() };
    assert_eq!(cluster.ask(controller, 7, &request).topics[0].error_code, ErrorCode::NONE);
    cluster.until("all know the topic", |cluster| {
        cluster.running().all(|(_, node)| node.image().topics.by_name("t").is_some())
    });
    let read = |cluster: &mut Cluster| {
        // The follower learns of a commit with its next fetch.
        (0..1000).for_each(|_| cluster.step());
        let request = fetch_request(&[("t", &[fetch_partition(0, 0)])]);
        let request = FetchRequest { isolation_level: 1, ..request };
        let [one, other] = [leader, follower].map(|at| {
            let read = only_fetched(cluster.ask(at, 12, &request));
            assert_eq!(read.error_code, ErrorCode::NONE);
            (read.last_stable_offset.0, bytes(&read), read.aborted_transactions)
        });
        assert_eq!(one, other);
        (other.0, other.2.map_or(0, |aborted| aborted.len()))
    };
    for (epoch, aborted) in [(0, 1), (1, 2)] {
        let end = i64::from(epoch) * 2;
        let produced = cluster.ask(leader, 11, &produce_of("tx", records(1, epoch, 0, &["a"])));
        assert_eq!(only_produced(produced).error_code, ErrorCode::NONE);
        assert_eq!(read(&mut cluster), (end, aborted - 1), "it is open");
        let ended = cluster.ask(leader, 2, &marker("t", 0, epoch + 1, false));
        assert_eq!(ended.markers[0].topics[0].partitions[0].error_code, ErrorCode::NONE);
        assert_eq!(read(&mut cluster), (end + 2, aborted));
    }
}
