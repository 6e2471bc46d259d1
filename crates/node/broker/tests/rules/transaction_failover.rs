//! Transactions in a cluster whose nodes die: whatever was decided reaches all partitions.

use protocol::{
    Decode, Encode, ErrorCode,
    api::Request,
    messages::{
        add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic},
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        describe_transactions::DescribeTransactionsRequest,
        end_txn::EndTxnRequest,
        fetch::FetchRequest,
        find_coordinator::FindCoordinatorRequest,
        init_producer_id::{InitProducerIdRequest, InitProducerIdResponse},
        produce::ProduceRequest,
    },
    records::{BatchBuilder, Compression},
};

use crate::{
    cluster::{Cluster, is_agreed},
    requests::{START, fetch_partition, fetch_request, only_fetched, only_produced, produce_request},
};

const SETTINGS: [(&str, &str); 1] = [("transaction.state.log.num.partitions", "1")];

/// Asks until the answer is not "not yet".
pub(crate) fn patiently<R>(
    cluster: &mut Cluster,
    at: usize,
    version: i16,
    request: &R,
    code: fn(&R::Response) -> ErrorCode,
) -> R::Response
where
    R: Request<'static> + Encode,
    R::Response: Decode<'static>,
{
    for _ in 0..500 {
        let answer = cluster.ask(at, version, request);
        if !code(&answer).is_retriable() && code(&answer) != ErrorCode::CONCURRENT_TRANSACTIONS {
            return answer;
        }
        (0..20).for_each(|_| cluster.step());
    }
    panic!("{} is not answered", R::NAME);
}

/// The node that coordinates `tx`, as node `at` knows it.
fn coordinator(cluster: &mut Cluster, at: usize) -> usize {
    let request = FindCoordinatorRequest {
        key_type: 1,
        coordinator_keys: vec!["tx".into()],
        ..FindCoordinatorRequest::default()
    };
    let found = patiently(cluster, at, 4, &request, |answer| answer.coordinators[0].error_code);
    let id = found.coordinators[0].node_id;
    cluster.members.iter().position(|member| member.id == id).expect("a node of the cluster")
}

/// A topic `t` whose partitions are on these nodes, one on each.
fn create(cluster: &mut Cluster, nodes: [usize; 2]) {
    let assignments = nodes.into_iter().zip(0..).map(|(at, partition_index)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: vec![cluster.members[at].id],
    });
    let assignments = assignments.collect();
    create_with(cluster, CreatableTopic { assignments, ..CreatableTopic::default() });
}

fn create_with(cluster: &mut Cluster, topic: CreatableTopic<'static>) {
    let topic = CreatableTopic { name: "t".into(), num_partitions: -1, replication_factor: -1, ..topic };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..CreateTopicsRequest::default() };
    let controller = cluster.controller().expect("there is one");
    assert_eq!(cluster.ask(controller, 7, &request).topics[0].error_code, ErrorCode::NONE);
    cluster.until("all know the topic", |cluster| {
        cluster.running().all(|(_, node)| node.image().topics.by_name("t").is_some())
    });
    cluster.meet();
}

fn init(cluster: &mut Cluster, coordinator: usize) -> InitProducerIdResponse {
    let request = InitProducerIdRequest {
        transactional_id: Some("tx".into()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    };
    let producer = patiently(cluster, coordinator, 5, &request, |answer| answer.error_code);
    assert_eq!(producer.error_code, ErrorCode::NONE);
    producer
}

/// A transaction with a record in each partition, which these nodes lead.
fn began(cluster: &mut Cluster, coordinator: usize, leaders: &[usize]) -> InitProducerIdResponse {
    let producer = init(cluster, coordinator);
    write(cluster, &producer, leaders);
    producer
}

fn first_batch(producer: &InitProducerIdResponse, partition: i32) -> ProduceRequest<'static> {
    let batch = BatchBuilder::new(Compression::NONE);
    let mut batch = batch.producer(producer.producer_id, producer.producer_epoch, 0).transactional();
    batch.append(START.wall, None, Some(b"v"), &[]);
    ProduceRequest { transactional_id: Some("tx".into()), ..produce_request(-1, &[("t", partition, batch.build())]) }
}

fn write(cluster: &mut Cluster, producer: &InitProducerIdResponse, leaders: &[usize]) {
    for (&leader, partition) in leaders.iter().zip(0..) {
        let request = first_batch(producer, partition);
        let code = |answer: &protocol::messages::produce::ProduceResponse<'static>| {
            answer.responses[0].partition_responses[0].error_code
        };
        assert_eq!(only_produced(patiently(cluster, leader, 12, &request, code)).error_code, ErrorCode::NONE);
    }
}

fn commit_request(producer: &InitProducerIdResponse) -> EndTxnRequest<'static> {
    EndTxnRequest {
        transactional_id: "tx".into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed: true,
    }
}

fn commit(cluster: &mut Cluster, at: usize, producer: &InitProducerIdResponse) {
    let request = commit_request(producer);
    assert_eq!(patiently(cluster, at, 5, &request, |answer| answer.error_code).error_code, ErrorCode::NONE);
}

fn status(cluster: &mut Cluster, at: usize) -> String {
    let request = DescribeTransactionsRequest { transactional_ids: vec!["tx".into()] };
    let answer = patiently(cluster, at, 0, &request, |answer| answer.transaction_states[0].error_code);
    answer.transaction_states[0].transaction_state.to_string()
}

/// How far readers of committed records get in a partition.
fn stable_offset(cluster: &mut Cluster, at: usize, partition: i32) -> i64 {
    let request = fetch_request(&[("t", &[fetch_partition(partition, 0)])]);
    only_fetched(cluster.ask(at, 12, &FetchRequest { isolation_level: 1, ..request })).last_stable_offset.0
}

#[test]
fn a_partition_that_is_offline_gets_its_marker_when_it_is_back() {
    let mut cluster = Cluster::new(3, &SETTINGS);
    cluster.until("a cluster of three", is_agreed);
    let coordinator = coordinator(&mut cluster, 0);
    let away = (coordinator + 1) % 3;
    create(&mut cluster, [coordinator, away]);
    let producer = began(&mut cluster, coordinator, &[coordinator, away]);
    cluster.kill(away);
    commit(&mut cluster, coordinator, &producer);
    (0..5000).for_each(|_| cluster.step());
    assert_eq!(status(&mut cluster, coordinator), "PrepareCommit");
    assert_eq!(stable_offset(&mut cluster, coordinator, 0), 2, "the others have theirs");
    cluster.start(away);
    cluster.until("the node is back", |cluster| is_agreed(cluster) && cluster.running().count() == 3);
    (0..2000).for_each(|_| cluster.step());
    assert_eq!(status(&mut cluster, coordinator), "CompleteCommit");
    assert_eq!(stable_offset(&mut cluster, away, 1), 2);
}

#[test]
fn the_next_coordinator_ends_what_the_last_one_decided() {
    let mut cluster = Cluster::new(3, &SETTINGS);
    cluster.until("a cluster of three", is_agreed);
    let first = coordinator(&mut cluster, 0);
    let others = [(first + 1) % 3, (first + 2) % 3];
    create(&mut cluster, others);
    let producer = began(&mut cluster, first, &others);
    commit(&mut cluster, first, &producer);
    cluster.kill(first);
    cluster.until("another leads", |cluster| {
        let leader = |node: &broker::node::Node| {
            node.image().topics.by_name("__transaction_state").and_then(|topic| topic.partitions[&0].leader)
        };
        let dead = cluster.members[first].id;
        cluster.running().all(|(_, node)| leader(node).is_some_and(|leader| leader != dead))
    });
    let second = coordinator(&mut cluster, others[0]);
    assert_ne!(second, first);
    (0..2000).for_each(|_| cluster.step());
    assert_eq!(status(&mut cluster, second), "CompleteCommit");
    assert_eq!([0, 1].map(|partition| stable_offset(&mut cluster, others[partition], partition as i32)), [2, 2]);
}

#[test]
pub(crate) fn a_leader_that_has_lost_a_marker_gets_it_again() {
    let mut cluster = Cluster::new(3, &[SETTINGS[0], ("replica.lag.time.max.ms", "1000")]);
    cluster.until("a cluster of three", is_agreed);
    let coordinator = coordinator(&mut cluster, 0);
    let [mut first, mut second] = [1, 2].map(|next| (coordinator + next) % 3);
    if cluster.controller() == Some(second) {
        // Without the controller, the leader could not do without the other replica.
        (first, second) = (second, first);
    }
    let broker_ids = [first, second].map(|at| cluster.members[at].id).to_vec();
    let unclean = CreatableTopicConfig { name: "unclean.leader.election.enable".into(), value: Some("true".into()) };
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: broker_ids.clone() }];
    create_with(&mut cluster, CreatableTopic { assignments, configs: vec![unclean], ..CreatableTopic::default() });
    let producer = began(&mut cluster, coordinator, &[first]);
    cluster.cut(first, second, true);
    let is_alone = |cluster: &Cluster, id| {
        let image = cluster.node(coordinator).image();
        let partition = &image.topics.by_name("t").expect("it exists").partitions[&0];
        partition.leader == Some(id) && partition.isr == [id]
    };
    cluster.until("the leader is alone", |cluster| is_alone(cluster, broker_ids[0]));
    commit(&mut cluster, coordinator, &producer);
    (0..1000).for_each(|_| cluster.step());
    assert_eq!(status(&mut cluster, coordinator), "CompleteCommit");
    assert_eq!(stable_offset(&mut cluster, first, 0), 2);
    cluster.kill(first);
    cluster.until("the other one leads", |cluster| is_alone(cluster, broker_ids[1]));
    (0..2000).for_each(|_| cluster.step());
    assert_eq!(stable_offset(&mut cluster, second, 0), 2);
}

#[test]
fn no_marker_leaves_before_the_decision_is_committed() {
    let mut cluster = Cluster::new(3, &SETTINGS);
    cluster.until("a cluster of three", is_agreed);
    let first = coordinator(&mut cluster, 0);
    let others = [(first + 1) % 3, (first + 2) % 3];
    create(&mut cluster, [first, others[0]]);
    let producer = began(&mut cluster, first, &[first, others[0]]);
    others.iter().for_each(|&other| cluster.cut(first, other, true));
    let request = commit_request(&producer);
    // The decision is in the log of the coordinator, and nowhere else.
    assert_eq!(cluster.ask(first, 5, &request).error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert_eq!(stable_offset(&mut cluster, first, 0), 0);
    others.iter().for_each(|&other| cluster.cut(first, other, false));
    cluster.until("a cluster of three", is_agreed);
    let now = coordinator(&mut cluster, others[0]);
    commit(&mut cluster, now, &producer);
    (0..3000).for_each(|_| cluster.step());
    assert_eq!([(first, 0), (others[0], 1)].map(|(at, partition)| stable_offset(&mut cluster, at, partition)), [2, 2]);
}

/// A cluster with the topic `t`, its coordinator, and the two other nodes, which lead the partitions.
fn with_topic_elsewhere() -> (Cluster, usize, [usize; 2]) {
    let mut cluster = Cluster::new(3, &SETTINGS);
    cluster.until("a cluster of three", is_agreed);
    let first = coordinator(&mut cluster, 0);
    let others = [(first + 1) % 3, (first + 2) % 3];
    create(&mut cluster, others);
    assert_eq!(status(&mut cluster, first), "", "it is loaded, and knows no transaction");
    (cluster, first, others)
}

/// Cuts a coordinator off from the other nodes, so that only its clients reach it. Returns its successor.
fn replace(cluster: &mut Cluster, first: usize, others: [usize; 2]) -> usize {
    others.iter().for_each(|&other| cluster.cut(first, other, true));
    let id = cluster.members[first].id;
    cluster.until("another node coordinates", |cluster| {
        others.iter().all(|&at| {
            let image = cluster.node(at).image();
            let leader = image.topics.by_name("__transaction_state").and_then(|topic| topic.partitions[&0].leader);
            leader.is_some_and(|leader| leader != id)
        })
    });
    coordinator(cluster, others[0])
}

/// INVALID_PRODUCER_ID_MAPPING, INVALID_TXN_STATE or PRODUCER_FENCED would end a producer that has done nothing wrong.
#[test]
fn a_coordinator_that_was_replaced_unawares_sends_producers_to_its_successor() {
    for (inits_at_first, inits_at_second) in [(false, true), (true, false), (true, true)] {
        let (mut cluster, first, others) = with_topic_elsewhere();
        let before = inits_at_first.then(|| init(&mut cluster, first));
        let second = replace(&mut cluster, first, others);
        let producer = inits_at_second.then(|| init(&mut cluster, second)).or(before).expect("one of them");
        write(&mut cluster, &producer, &others);
        let told = cluster.ask(first, 5, &commit_request(&producer)).error_code;
        assert_eq!(told, ErrorCode::COORDINATOR_NOT_AVAILABLE, "{inits_at_first}, {inits_at_second}");
        commit(&mut cluster, second, &producer);
    }
}

fn add_request(producer: &InitProducerIdResponse) -> AddPartitionsToTxnRequest<'static> {
    AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "tx".into(),
        v3_and_below_producer_id: producer.producer_id,
        v3_and_below_producer_epoch: producer.producer_epoch.0,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: "t".into(), partitions: vec![0] }],
        ..AddPartitionsToTxnRequest::default()
    }
}

fn add_result(response: &AddPartitionsToTxnResponse<'_>) -> ErrorCode {
    response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
}

#[test]
fn a_replaced_coordinator_does_not_add_a_partition_to_a_transaction_that_has_ended() {
    let (mut cluster, first, others) = with_topic_elsewhere();
    let producer = init(&mut cluster, first);
    patiently(&mut cluster, first, 3, &add_request(&producer), add_result);
    let second = replace(&mut cluster, first, others);
    patiently(&mut cluster, second, 4, &commit_request(&producer), |response| response.error_code);
    assert_eq!(add_result(&cluster.ask(first, 3, &add_request(&producer))), ErrorCode::COORDINATOR_NOT_AVAILABLE);
}

/// Before version 5, the commit of a transaction looks like a repetition of the last one.
#[test]
fn a_coordinator_that_was_replaced_unawares_calls_no_open_transaction_committed() {
    let (mut cluster, first, others) = with_topic_elsewhere();
    let producer = init(&mut cluster, first);
    let begin = |cluster: &mut Cluster, at| {
        patiently(cluster, at, 3, &add_request(&producer), add_result);
        assert_eq!(status(cluster, at), "Ongoing");
    };
    begin(&mut cluster, first);
    assert_eq!(cluster.ask(first, 4, &commit_request(&producer)).error_code, ErrorCode::NONE);
    (0..2000).for_each(|_| cluster.step());
    assert_eq!(status(&mut cluster, first), "CompleteCommit");
    let second = replace(&mut cluster, first, others);
    begin(&mut cluster, second);
    assert_eq!(cluster.ask(first, 4, &commit_request(&producer)).error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
}

#[test]
pub(crate) fn a_batch_that_waits_while_its_replica_moves_away_is_sent_to_the_new_leader() {
    let (mut cluster, first, others) = with_topic_elsewhere();
    let producer = init(&mut cluster, first);
    cluster.pause(first, true);
    let decides = |cluster: &Cluster| others.into_iter().find(|at| cluster.node(*at).quorum.status().is_active);
    cluster.until("a controller that is not the coordinator", |cluster| decides(cluster).is_some());
    cluster.pass(200);
    let waiting = cluster.begin(others[0], 12, &first_batch(&producer, 0));
    let replicas = Some(vec![cluster.members[others[1]].id]);
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    cluster.ask(decides(&cluster).expect("there is one"), 0, &request);
    cluster.until("the replica is gone", |cluster| {
        cluster.node(others[0]).replicas.topics.by_name("t").is_none_or(|topic| topic.partition(0).is_none())
    });
    cluster.pause(first, false);
    assert_eq!(only_produced(cluster.finish(waiting)).error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}
