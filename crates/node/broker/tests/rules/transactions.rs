//! Transactions from a producer's first request to what a reader of committed records sees, in both protocols, and what
//! is left of them when a node dies.

use std::cell::Cell;

use metadata::topic_name::TRANSACTION_STATE;
use protocol::{
    ErrorCode,
    messages::{
        add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic},
        describe_transactions::DescribeTransactionsRequest,
        end_txn::{EndTxnRequest, EndTxnResponse},
        fetch::FetchRequest,
        find_coordinator::FindCoordinatorRequest,
        init_producer_id::{InitProducerIdRequest, InitProducerIdResponse},
        list_transactions::ListTransactionsRequest,
        produce::ProduceRequest,
    },
    records::{BatchBuilder, Compression},
    sorted::SortedSet,
    types::{ProducerEpoch, ProducerId},
};
use storage::Disk;

use crate::{
    batches::values,
    node::TestNode,
    requests::{FEW_EPOCHS, START, bytes, fetch_partition, fetch_request, only_fetched, produce_request},
    tiers,
};

const ID: &str = "tx";

const SETTINGS: [(&str, &str); 3] = [
    ("transaction.state.log.num.partitions", "3"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

fn with_transactions(more: &[(&'static str, &'static str)]) -> TestNode {
    let node = TestNode::with(&[&SETTINGS, more].concat());
    node.topic("a", 2, &[]);
    node.topic("b", 1, &[]);
    find(&node);
    node
}

/// Lets the coordinator be found, as every client begins.
fn find(node: &TestNode) {
    let request =
        FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![ID.into()], ..FindCoordinatorRequest::default() };
    for _ in 0..100 {
        let found = node.ask(4, &request).coordinators.remove(0);
        if found.error_code == ErrorCode::NONE {
            assert_eq!((found.node_id, found.port), (node.node.broker_id, 9092));
            return;
        }
        assert_eq!(found.error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
        node.pass_ms(10);
    }
    panic!("there is no coordinator");
}

/// A producer that does what Kafka's clients do, in the first protocol or the second.
struct Client<'a> {
    node: &'a TestNode,
    version: i16,
    id: Cell<ProducerId>,
    epoch: Cell<ProducerEpoch>,
    sequence: Cell<i32>,
}

/// Asks again while the transaction before ends.
fn patiently<R>(node: &TestNode, ask: impl Fn() -> R, code: impl Fn(&R) -> ErrorCode) -> R {
    for _ in 0..1000 {
        let answer = ask();
        if ![ErrorCode::CONCURRENT_TRANSACTIONS, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS].contains(&code(&answer)) {
            return answer;
        }
        node.pass_ms(20);
    }
    panic!("the transaction before does not end");
}

fn init_request() -> InitProducerIdRequest<'static> {
    InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    }
}

impl<'a> Client<'a> {
    fn new(node: &'a TestNode, version: i16) -> Self {
        let (id, epoch, sequence) = (Cell::default(), Cell::default(), Cell::default());
        let client = Self { node, version, id, epoch, sequence };
        client.init();
        client
    }

    fn init(&self) {
        let answer: InitProducerIdResponse =
            patiently(self.node, || self.node.ask(5, &init_request()), |answer| answer.error_code);
        assert_eq!(answer.error_code, ErrorCode::NONE);
        self.take(answer.producer_id, answer.producer_epoch);
    }

    fn take(&self, id: ProducerId, epoch: ProducerEpoch) {
        if (id, epoch) != (self.id.get(), self.epoch.get()) {
            self.sequence.set(0);
        }
        self.id.set(id);
        self.epoch.set(epoch);
    }

    fn add(&self, topic: &'static str, partition: i32) {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: ID.into(),
            v3_and_below_producer_id: self.id.get(),
            v3_and_below_producer_epoch: self.epoch.get().0,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.into(), partitions: vec![partition] }],
            ..AddPartitionsToTxnRequest::default()
        };
        let code = |answer: &protocol::messages::add_partitions_to_txn::AddPartitionsToTxnResponse<'_>| {
            answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        assert_eq!(code(&patiently(self.node, || self.node.ask(3, &request), code)), ErrorCode::NONE);
    }

    fn produce(&self, topic: &'static str, partition: i32, value: &str) -> ErrorCode {
        let batch = BatchBuilder::new(Compression::NONE);
        let mut batch = batch.producer(self.id.get(), self.epoch.get(), self.sequence.get()).transactional();
        batch.append(START.wall, None, Some(value.as_bytes()), &[]);
        let request = produce_request(-1, &[(topic, partition, batch.build())]);
        let request = ProduceRequest { transactional_id: Some(ID.into()), ..request };
        let version = if self.version >= 2 { 12 } else { 11 };
        let code = |answer: &protocol::messages::produce::ProduceResponse<'_>| {
            answer.responses[0].partition_responses[0].error_code
        };
        code(&patiently(self.node, || self.node.ask(version, &request), code))
    }

    /// Writes the first record of a transaction in a partition.
    fn write(&self, topic: &'static str, partition: i32, value: &str) {
        if self.version < 2 {
            self.add(topic, partition);
        }
        assert_eq!(self.produce(topic, partition, value), ErrorCode::NONE);
    }

    fn end_request(&self, committed: bool) -> EndTxnRequest<'static> {
        EndTxnRequest {
            transactional_id: ID.into(),
            producer_id: self.id.get(),
            producer_epoch: self.epoch.get(),
            committed,
        }
    }

    fn end_version(&self) -> i16 {
        if self.version >= 2 { 5 } else { 4 }
    }

    fn end(&self, committed: bool) {
        let request = self.end_request(committed);
        let answer: EndTxnResponse =
            patiently(self.node, || self.node.ask(self.end_version(), &request), |answer| answer.error_code);
        assert_eq!(answer.error_code, ErrorCode::NONE);
        if self.version >= 2 {
            self.take(answer.producer_id, answer.producer_epoch);
        } else {
            // Each partition has a sequence of its own, and this client writes one record to each.
            self.sequence.set(self.sequence.get() + 1);
        }
    }
}

/// What a reader of committed records sees, and where it has to stop.
fn committed(node: &TestNode, topic: &'static str, partition: i32) -> (Vec<String>, i64) {
    let request = fetch_request(&[(topic, &[fetch_partition(partition, 0)])]);
    let data = only_fetched(node.ask(12, &FetchRequest { isolation_level: 1, ..request }));
    assert_eq!(data.error_code, ErrorCode::NONE);
    let aborted = data.aborted_transactions.clone().unwrap_or_default();
    let records = bytes(&data);
    let mut seen = Vec::new();
    let mut open = SortedSet::new();
    for batch in crate::batches::parse(&records) {
        let header = batch.header();
        let producer = header.producer_id;
        if aborted.iter().any(|one| one.producer_id == producer && one.first_offset == header.base_offset) {
            open.insert(producer);
        }
        if header.attributes.is_control() {
            open.remove(&producer);
        } else if !open.contains(&producer) {
            seen.extend(values(batch.bytes()));
        }
    }
    (seen, data.last_stable_offset.0)
}

fn status(node: &TestNode) -> String {
    let request = DescribeTransactionsRequest { transactional_ids: vec![ID.into()] };
    let answer = patiently(node, || node.ask(0, &request), |answer| answer.transaction_states[0].error_code);
    answer.transaction_states[0].transaction_state.to_string()
}

#[test]
fn what_is_committed_is_seen_as_a_whole_and_what_is_aborted_never() {
    for version in [1, 2] {
        let node = with_transactions(&[]);
        let client = Client::new(&node, version);
        client.write("a", 0, "one");
        client.write("b", 0, "two");
        assert_eq!(committed(&node, "a", 0), (vec![], 0), "it is open");
        client.end(true);
        node.pass_ms(100);
        assert_eq!(status(&node), "CompleteCommit");
        assert_eq!(committed(&node, "a", 0), (vec!["one".to_owned()], 2));
        assert_eq!(committed(&node, "b", 0).0, ["two"]);
        // The next one begins at once.
        client.write("a", 0, "three");
        client.end(false);
        client.write("a", 0, "four");
        client.end(true);
        node.pass_ms(100);
        assert_eq!(committed(&node, "a", 0), (vec!["one".to_owned(), "four".to_owned()], 6), "protocol {version}");
    }
}

#[test]
fn what_was_aborted_stays_hidden_in_the_remote_store() {
    let node = with_transactions(&tiers::SETTINGS);
    node.topic("old", 1, &tiers::TIERED);
    let client = Client::new(&node, 2);
    for number in 0..6 {
        client.write("old", 0, &format!("{number}, first"));
        client.sequence.set(1);
        assert_eq!(client.produce("old", 0, &format!("{number}, second")), ErrorCode::NONE);
        client.end(number % 2 == 0);
        node.pass_ms(100);
    }
    tiers::settle(&node);
    assert_eq!(node.segments("old"), [17], "three batches for each transaction");
    let seen = |node: &TestNode| {
        let mut seen = Vec::new();
        for offset in 0..18 {
            let request = fetch_request(&[("old", &[fetch_partition(0, offset)])]);
            let request = FetchRequest { isolation_level: 1, max_wait_ms: 500, min_bytes: 1, ..request };
            let data = only_fetched(node.ask(12, &request));
            let records = bytes(&data);
            let batch = crate::batches::parse(&records).remove(0);
            let header = batch.header();
            assert_eq!((data.error_code, header.base_offset.0), (ErrorCode::NONE, offset));
            let aborted = data.aborted_transactions.unwrap_or_default();
            let is_aborted = aborted.iter().any(|one| one.first_offset <= header.base_offset);
            if !header.attributes.is_control() && !is_aborted {
                seen.extend(values(batch.bytes()));
            }
        }
        seen
    };
    let expected = [0, 2, 4].iter().flat_map(|number| ["first", "second"].map(|which| format!("{number}, {which}")));
    let expected: Vec<_> = expected.collect();
    assert_eq!(seen(&node), expected);

    // Missing transaction indexes are rebuilt from the records.
    let topic = node.disk.list("/archive/kafka-tiered-storage".as_ref()).expect("the folder").remove(0).name;
    let folder = std::path::Path::new("/archive/kafka-tiered-storage").join(topic);
    for file in node.disk.list(&folder).expect("the copies") {
        if file.name.ends_with(".txnindex") {
            node.disk.unlink(&folder.join(file.name)).expect("it was there");
        }
    }
    assert_eq!(seen(&node.kill()), expected);
}

#[test]
fn a_producer_never_fences_itself_even_when_its_epochs_run_out() {
    let node = with_transactions(&[FEW_EPOCHS]);
    let client = Client::new(&node, 2);
    let mut ids = SortedSet::new();
    for number in 0..10 {
        ids.insert(client.id.get());
        client.write("a", 0, &number.to_string());
        client.end(number % 2 == 0);
    }
    assert_eq!(ids.len(), 4, "three transactions with each id");
    node.pass_ms(100);
    assert_eq!(committed(&node, "a", 0).0, ["0", "2", "4", "6", "8"]);
}

#[test]
fn the_next_producer_aborts_what_the_last_one_left_open() {
    for version in [1, 2] {
        let node = with_transactions(&[]);
        let first = Client::new(&node, version);
        first.write("a", 0, "lost");
        let second = Client::new(&node, version);
        assert_eq!((second.id.get(), second.epoch.get()), (first.id.get(), ProducerEpoch(2)));
        assert_eq!(first.produce("a", 0, "late"), ErrorCode::INVALID_PRODUCER_EPOCH);
        let late = node.ask(first.end_version(), &first.end_request(true));
        assert_eq!(late.error_code, ErrorCode::PRODUCER_FENCED);
        second.write("a", 0, "kept");
        second.end(true);
        node.pass_ms(100);
        assert_eq!(committed(&node, "a", 0).0, ["kept"]);
    }
}

#[test]
fn who_asks_while_the_last_transaction_is_completed_gets_the_answer_as_soon_as_it_is() {
    let node = with_transactions(&[]);
    let client = Client::new(&node, 2);
    client.write("a", 0, "lost");
    let before = node.elapsed_ms();
    let answer = node.ask(5, &init_request());
    assert_eq!((answer.error_code, answer.producer_epoch), (ErrorCode::NONE, ProducerEpoch(2)));
    assert_eq!(node.elapsed_ms(), before, "nobody has to ask again after a while");
}

#[test]
fn a_transaction_that_has_just_been_completed_is_described_at_once() {
    let node = with_transactions(&[]);
    let client = Client::new(&node, 2);
    client.write("a", 0, "kept");
    client.end(true);
    // Its last record is not on disk yet, because nobody has waited for that so far.
    let before = node.elapsed_ms();
    assert_eq!((status(&node).as_str(), node.elapsed_ms()), ("CompleteCommit", before));
}

#[test]
fn a_transaction_that_nobody_ends_is_aborted() {
    let node = with_transactions(&[]);
    let client = Client::new(&node, 2);
    client.write("a", 0, "lost");
    node.pass_ms(59_000);
    assert_eq!(status(&node), "Ongoing");
    node.pass_ms(11_000);
    node.pass_ms(100);
    assert_eq!((status(&node), committed(&node, "a", 0)), ("CompleteAbort".to_owned(), (vec![], 2)));
}

#[test]
fn whenever_a_node_is_killed_the_transaction_ends_as_it_was_decided() {
    for version in [1, 2] {
        for steps in 0..6 {
            let node = with_transactions(&[("milena.durability", "power-loss")]);
            let client = Client::new(&node, version);
            client.write("a", 0, "one");
            client.write("a", 1, "two");
            // The node dies after the decision is in the log, at once, or after a few more steps of its threads.
            let asked = node.begin(client.end_version(), &client.end_request(true));
            let (id, epoch, sequence) = (client.id.clone(), client.epoch.clone(), client.sequence.clone());
            (0..steps).for_each(|_| node.work_once());
            drop(asked);
            let node = if steps % 2 == 0 { node.kill() } else { node.lose_power() };
            node.pass_ms(100);
            let client = Client { node: &node, version, id, epoch, sequence };
            // Power may go before anything of it is on the disk. Then it is still open, and the client asks again.
            let again = patiently(
                &node,
                || node.ask(client.end_version(), &client.end_request(true)),
                |answer| answer.error_code,
            );
            assert_eq!(again.error_code, ErrorCode::NONE, "protocol {version}, {steps} steps");
            node.pass_ms(100);
            assert_eq!(status(&node), "CompleteCommit");
            for (partition, value) in [(0, "one"), (1, "two")] {
                let (seen, stable) = committed(&node, "a", partition);
                // The marker may be there twice.
                let end = node.fetch_from("a", partition, 0).high_watermark.0;
                assert_eq!((seen, stable), (vec![value.to_owned()], end));
            }
        }
    }
}

#[test]
pub(crate) fn whenever_the_disk_is_full_for_a_moment_a_transaction_is_completed() {
    for (changes, times) in (0..24).flat_map(|changes| [(changes, 1), (changes, 2)]) {
        let node = with_transactions(&[("milena.disk.reserve.bytes", "0")]);
        let client = Client::new(&node, 2);
        client.write("a", 0, "one");
        node.disk.fill_after(changes, times);
        // The decision itself may find the disk full. Then the client asks again.
        let commits = |_| node.ask(client.end_version(), &client.end_request(true)).error_code == ErrorCode::NONE;
        assert!((0..3).any(commits));
        (0..4).for_each(|_| node.pass_ms(500));
        assert_eq!(status(&node), "CompleteCommit", "after {changes} changes");
    }
}

#[test]
fn administrators_see_which_transactions_are_open() {
    let node = with_transactions(&[]);
    let client = Client::new(&node, 2);
    client.write("a", 1, "one");
    let matching = |pattern: &'static str| {
        let transactional_id_pattern = Some(pattern.into());
        let answer =
            node.ask(2, &ListTransactionsRequest { transactional_id_pattern, ..ListTransactionsRequest::default() });
        (answer.error_code, answer.transaction_states.len())
    };
    assert_eq!(matching("t."), (ErrorCode::NONE, 1));
    assert_eq!(matching("t"), (ErrorCode::NONE, 0), "the whole id has to match");
    assert_eq!(matching("t("), (ErrorCode::INVALID_REGULAR_EXPRESSION, 0));
    let list = |states: &[&'static str], duration_filter| {
        let state_filters = states.iter().map(|state| (*state).into()).collect();
        let request = ListTransactionsRequest { state_filters, duration_filter, ..ListTransactionsRequest::default() };
        let answer = node.ask(2, &request);
        let found = answer.transaction_states.iter().map(|one| one.transaction_state.to_string()).collect::<Vec<_>>();
        (found, answer.unknown_state_filters.len())
    };
    assert_eq!(list(&[], -1), (vec!["Ongoing".to_owned()], 0));
    assert_eq!(list(&["Ongoing", "Open"], -1), (vec!["Ongoing".to_owned()], 1));
    assert_eq!(list(&["Dead"], -1), (vec![], 0));
    assert_eq!(list(&[], 1000), (vec![], 0));
    let request = DescribeTransactionsRequest { transactional_ids: vec![ID.into(), "other".into(), "".into()] };
    let described = node.ask(0, &request).transaction_states;
    let codes = described.iter().map(|one| one.error_code).collect::<Vec<_>>();
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::TRANSACTIONAL_ID_NOT_FOUND, ErrorCode::INVALID_REQUEST]);
    assert_eq!((described[0].topics[0].topic.to_string(), &described[0].topics[0].partitions), ("a".into(), &vec![1]));
    assert!(node.node.image().topics.by_name(TRANSACTION_STATE).is_some());
}

#[test]
fn a_transaction_that_is_decided_elsewhere_has_no_timeout() {
    let unstable = ("unstable.api.versions.enable", "true");
    let request = |enable2_pc, keep_prepared_txn| InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: 1000,
        enable2_pc,
        keep_prepared_txn,
        ..InitProducerIdRequest::default()
    };
    let node = with_transactions(&[unstable]);
    assert_eq!(node.ask(6, &request(true, false)).error_code, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    let node = with_transactions(&[unstable, ("transaction.two.phase.commit.enable", "true")]);
    assert_eq!(node.ask(6, &request(true, true)).error_code, ErrorCode::UNSUPPORTED_VERSION);
    let given = patiently(&node, || node.ask(6, &request(true, false)), |answer| answer.error_code);
    assert_eq!(given.error_code, ErrorCode::NONE);
    let (id, epoch) = (Cell::new(given.producer_id), Cell::new(given.producer_epoch));
    let client = Client { node: &node, version: 2, id, epoch, sequence: Cell::default() };
    client.write("a", 0, "kept");
    node.pass_ms(3_600_000);
    client.end(true);
    node.pass_ms(100);
    assert_eq!(committed(&node, "a", 0).0, ["kept"]);
}

#[test]
fn a_transaction_takes_all_partitions_or_none() {
    let node = with_transactions(&[]);
    let client = Client::new(&node, 1);
    let topics = vec![
        AddPartitionsToTxnTopic { name: "a".into(), partitions: vec![0, 9] },
        AddPartitionsToTxnTopic { name: "nowhere".into(), partitions: vec![0] },
    ];
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID.into(),
        v3_and_below_producer_id: client.id.get(),
        v3_and_below_producer_epoch: client.epoch.get().0,
        v3_and_below_topics: topics,
        ..AddPartitionsToTxnRequest::default()
    };
    let answer = node.ask(3, &request);
    let results = answer.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
    let codes = results.map(|result| result.partition_error_code).collect::<Vec<_>>();
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(codes, [ErrorCode::OPERATION_NOT_ATTEMPTED, unknown, unknown]);
    assert_eq!(status(&node), "Empty");
    assert_eq!(client.produce("a", 0, "early"), ErrorCode::TRANSACTION_ABORTABLE);
}

#[test]
fn a_long_transaction_that_its_coordinator_knows_does_not_hang() {
    let node = with_transactions(&[]).kill();
    node.pass_ms(40_000);
    Client::new(&node, 2).write("a", 0, "open");
    // After a crash, the first search is after a minute, and the second half a minute later.
    (0..5).for_each(|_| node.pass_ms(11_000));
    assert_eq!(committed(&node, "a", 0).1, 0, "it is still open");
    assert_eq!(node.node.coordinators.hanging_transactions.hanging(&node.node.replicas), []);
}
