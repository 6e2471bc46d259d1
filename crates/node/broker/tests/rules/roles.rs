//! Who leads a partition may change while the node runs, and so may which partitions it has. The metadata say so here
//! as a controller elsewhere would have decided it.

use metadata::{Delta, Image, MetadataRecord};
use protocol::{
    ErrorCode,
    messages::{
        fetch::{FetchPartition, FetchRequest},
        list_offsets::ListOffsetsRequest,
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup},
    },
    stored::metadata::{PartitionChangeRecord, RegisterBrokerBrokerEndpoint, RegisterBrokerRecord},
    types::{BrokerId, LeaderEpoch, Offset},
};
use replica_manager::PartitionState;

use crate::{
    batches::{batch, values},
    groups::coordinating,
    node::TestNode,
    requests::{
        DIR, bytes, fetch_partition, fetch_request, list_offsets_request, only_fetched, only_produced, produce_request,
    },
};

const HERE: BrokerId = BrokerId(1);
const ELSEWHERE: BrokerId = BrokerId(2);
const GOOD: ErrorCode = ErrorCode::NONE;
const NOT_LEADER: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;

/// Lets a partition have another leader, in the next epoch, and perhaps other replicas.
fn lead(node: &TestNode, topic: &str, partition_id: i32, leader: BrokerId, replicas: Option<&[BrokerId]>) {
    let topic_id = node.node.image().topics.id(topic).expect("a topic");
    let replicas = replicas.map(<[BrokerId]>::to_vec);
    let isr = replicas.clone();
    let record = PartitionChangeRecord { partition_id, topic_id, leader, replicas, isr, ..Default::default() };
    publish(node, MetadataRecord::PartitionChange(record));
}

/// Lets the metadata say something.
fn publish(node: &TestNode, record: MetadataRecord) {
    let mut image = Image::clone(&node.node.image());
    let mut delta = Delta::default();
    image.replay(record, &mut delta).expect("a change that is possible");
    node.node.metadata_cache.publish(node.node.metadata_cache.latest().0, image, &delta);
    node.node.apply(&delta, node.now());
}

fn epoch(node: &TestNode, partition: i32) -> LeaderEpoch {
    let topic = node.node.replicas.topics.by_name("t").expect("a topic");
    topic.partition(partition).expect("it is here").leader_epoch()
}

/// A node with the topic `t`, of which a record counts once it is synced.
fn with_topic() -> TestNode {
    let node = TestNode::new();
    node.topic("t", 2, &[("milena.durability", "power-loss")]);
    node.produced("t", batch(&["a"]));
    node
}

/// A fetch behind the last record, in an epoch or none.
fn patient(epoch: LeaderEpoch) -> FetchRequest<'static> {
    let partition = FetchPartition { current_leader_epoch: epoch, ..fetch_partition(0, 1) };
    FetchRequest { max_wait_ms: 30_000, ..fetch_request(&[("t", &[partition])]) }
}

#[test]
fn clients_of_a_leader_that_is_elsewhere_now_are_sent_away_at_once() {
    let node = with_topic();
    let before = epoch(&node, 0);
    let (fetch, old_fetch) = (node.start(12, &patient(before)), node.start(10, &patient(LeaderEpoch::NONE)));
    let produce = node.begin(11, &produce_request(-1, &[("t", 0, batch(&["b"]))]));
    assert!(fetch.is_waiting() && old_fetch.is_waiting() && produce.is_waiting());
    lead(&node, "t", 0, ELSEWHERE, None);
    assert_eq!(only_produced(node.answer(produce)).error_code, NOT_LEADER);
    assert_eq!(only_fetched(node.answer(fetch)).error_code, ErrorCode::FENCED_LEADER_EPOCH);
    assert_eq!(only_fetched(node.answer(old_fetch)).error_code, NOT_LEADER);
    assert_eq!(node.elapsed_ms(), 0, "nobody had to wait");

    assert_eq!(node.produce("t", batch(&["c"])).error_code, NOT_LEADER);
    assert_eq!(node.list_offset(7, "t", -1).error_code, NOT_LEADER);
    assert_eq!(node.produce_at(11, "t", 1, batch(&["other"])).error_code, GOOD, "the other partition is led here");

    lead(&node, "t", 0, HERE, None);
    assert_eq!(epoch(&node, 0), LeaderEpoch(before.0 + 2));
    assert_eq!(node.produced("t", batch(&["c"])), 2, "a follower keeps its log");
    assert_eq!(node.all_values("t", 0), ["a", "b", "c"]);
    assert_eq!(node.list_offset(7, "t", -1).offset, Offset(3));
}

#[test]
fn a_follower_serves_consumers_what_it_knows_to_be_committed() {
    let node = with_topic();
    let produce = node.begin(11, &produce_request(-1, &[("t", 0, batch(&["b"]))]));
    lead(&node, "t", 0, ELSEWHERE, None);
    assert_eq!(only_produced(node.answer(produce)).error_code, NOT_LEADER);
    let fetch = |offset| fetch_request(&[("t", &[fetch_partition(0, offset)])]);
    let fetched = only_fetched(node.ask(11, &fetch(0)));
    assert_eq!((fetched.error_code, fetched.high_watermark), (GOOD, Offset(1)));
    assert_eq!(values(&bytes(&fetched)), ["a"]);
    assert!(bytes(&only_fetched(node.ask(11, &fetch(1)))).is_empty());
    assert_eq!(only_fetched(node.ask(10, &fetch(0))).error_code, NOT_LEADER, "this client does not know of followers");
    let follower = FetchRequest { replica_id: BrokerId(3), ..fetch(0) };
    assert_eq!(only_fetched(node.ask(12, &follower)).error_code, NOT_LEADER, "followers follow the leader");
}

/// Makes a broker known that no process is behind.
fn register(node: &TestNode, id: BrokerId, rack: &'static str) {
    let listener =
        RegisterBrokerBrokerEndpoint { name: "PLAINTEXT".into(), host: "other".into(), port: 9, security_protocol: 0 };
    let record = RegisterBrokerRecord {
        broker_id: id,
        broker_epoch: 5,
        end_points: vec![listener],
        rack: Some(rack.into()),
        fenced: false,
        ..Default::default()
    };
    publish(node, MetadataRecord::RegisterBroker(record));
}

#[test]
fn a_consumer_is_sent_to_a_follower_in_its_rack() {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let node = TestNode::with(&[("broker.rack", "here"), ("replica.selector.class", selector)]);
    node.topic("t", 1, &[]);
    node.produced("t", batch(&["a"]));
    register(&node, ELSEWHERE, "there");
    lead(&node, "t", 0, HERE, Some(&[HERE, ELSEWHERE]));
    let from = |rack: &'static str| {
        let request = fetch_request(&[("t", &[fetch_partition(0, 1)])]);
        only_fetched(node.ask(12, &FetchRequest { rack_id: rack.into(), ..request })).preferred_read_replica
    };
    let leader = BrokerId(-1);
    assert_eq!(from("there"), leader, "nobody knows what the follower has");
    let follower = FetchRequest { replica_id: ELSEWHERE, ..fetch_request(&[("t", &[fetch_partition(0, 1)])]) };
    assert_eq!(only_fetched(node.ask(12, &follower)).error_code, GOOD);
    assert_eq!([from("there"), from("here"), from("")], [ELSEWHERE, leader, leader]);
}

#[test]
fn followers_are_served_on_every_listener_of_a_broker() {
    let node = TestNode::with(&[
        ("listeners", "INSIDE://127.0.0.1:9092,OUTSIDE://127.0.0.1:9094,CONTROLLER://127.0.0.1:9093"),
        ("listener.security.protocol.map", "INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "INSIDE"),
    ]);
    let mut node = node.on_listener("INSIDE");
    node.topic("t", 1, &[]);
    node.produced("t", batch(&["a"]));
    lead(&node, "t", 0, HERE, Some(&[HERE, ELSEWHERE]));
    assert_eq!(only_produced(node.ask(11, &produce_request(1, &[("t", 0, batch(&["b"]))]))).error_code, GOOD);
    let fetch = FetchRequest { replica_id: ELSEWHERE, ..fetch_request(&[("t", &[fetch_partition(0, 0)])]) };
    let end = ListOffsetsRequest { replica_id: ELSEWHERE, ..list_offsets_request(0, &[("t", &[(0, -1)])]) };
    for listener in ["OUTSIDE", "INSIDE"] {
        node = node.on_listener(listener);
        assert_eq!(node.ask(11, &end).topics[0].partitions[0].offset, Offset(2), "{listener}: committed or not");
        assert_eq!(values(&bytes(&only_fetched(node.ask(12, &fetch)))), ["a", "b"], "{listener}");
    }
}

#[test]
fn in_a_later_epoch_of_the_same_leader_only_those_are_refused_who_name_the_old_one() {
    let node = with_topic();
    let before = epoch(&node, 0);
    let (named, unnamed) = (node.start(12, &patient(before)), node.start(12, &patient(LeaderEpoch::NONE)));
    let produce = node.begin(11, &produce_request(-1, &[("t", 0, batch(&["b"]))]));
    lead(&node, "t", 0, HERE, None);
    assert_eq!(only_fetched(node.answer(named)).error_code, ErrorCode::FENCED_LEADER_EPOCH);
    assert_eq!(only_produced(node.answer(produce)).base_offset, Offset(1));
    let fetched = only_fetched(node.answer(unnamed));
    assert_eq!((fetched.error_code, fetched.high_watermark), (GOOD, Offset(2)));
    let unknown = node.ask(12, &patient(LeaderEpoch(before.0 + 2)));
    assert_eq!(only_fetched(unknown).error_code, ErrorCode::UNKNOWN_LEADER_EPOCH);

    let topic = node.node.replicas.topics.by_name("t").expect("a topic");
    let partition = topic.partition(0).expect("it is here");
    let late = partition.apply_state(PartitionState { epoch: before, ..PartitionState::default() });
    assert_eq!(
        (late.fetches_to_wake.len(), partition.current_state().map(|term| term.is_leader)),
        (0, Some(true)),
        "it came too late"
    );

    // A coordinator that looks late must not take what another leader has committed for its own records.
    let current = epoch(&node, 0);
    assert_eq!([before, current].map(|epoch| partition.high_watermark_in_epoch(epoch)), [None, Some(Offset(2))]);
    _ = partition.apply_state(PartitionState { epoch: LeaderEpoch(current.0 + 1), ..PartitionState::default() });
    assert_eq!([current, LeaderEpoch(current.0 + 1)].map(|epoch| partition.high_watermark_in_epoch(epoch)), [None; 2]);
}

#[test]
fn a_new_leader_does_not_say_where_a_log_ends_before_it_knows() {
    let node = with_topic();
    lead(&node, "t", 0, ELSEWHERE, None);
    lead(&node, "t", 0, HERE, None);
    assert_eq!(node.list_offset(7, "t", -1).offset, Offset(1), "everything was committed before");
    let produce = node.begin(11, &produce_request(-1, &[("t", 0, batch(&["b"]))]));
    lead(&node, "t", 0, ELSEWHERE, None);
    lead(&node, "t", 0, HERE, None);
    for (version, code) in [(4, ErrorCode::LEADER_NOT_AVAILABLE), (5, ErrorCode::OFFSET_NOT_AVAILABLE)] {
        let latest = list_offsets_request(0, &[("t", &[(0, -1)])]);
        let response = node.answer_now(node.begin(version, &latest));
        assert_eq!(response.topics[0].partitions[0].error_code, code);
    }
    assert_eq!(only_produced(node.answer(produce)).error_code, NOT_LEADER);
    assert_eq!(node.list_offset(7, "t", -1).offset, Offset(2), "it is synced now");
}

#[test]
fn a_replica_that_leaves_takes_its_directory_with_it_and_the_others_stay() {
    let node = with_topic();
    let dirs = |node: &TestNode| {
        let listed = storage::Disk::list(&node.disk, DIR.as_ref()).expect("a directory");
        let names = listed.into_iter().map(|entry| entry.name).filter(|name| name.starts_with("t-0"));
        names.collect::<Vec<_>>()
    };
    assert_eq!(dirs(&node), ["t-0"]);
    let produce = node.begin(11, &produce_request(-1, &[("t", 0, batch(&["b"]))]));
    lead(&node, "t", 0, ELSEWHERE, Some(&[ELSEWHERE]));
    assert_eq!(only_produced(node.answer(produce)).error_code, NOT_LEADER);
    assert!(matches!(&dirs(&node)[..], [one] if one.ends_with("-delete")), "{:?}", dirs(&node));
    assert_eq!(node.produce("t", batch(&["c"])).error_code, NOT_LEADER, "the topic has it, this node has not");
    assert_eq!(node.fetch("t", 0).error_code, NOT_LEADER);
    assert_eq!(node.fetch_from("t", 2, 0).error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(node.produce_at(11, "t", 1, batch(&["other"])).error_code, GOOD);
    node.pass_ms(60_000);
    assert_eq!(dirs(&node), [""; 0]);

    lead(&node, "t", 0, HERE, Some(&[HERE]));
    assert_eq!(node.produced("t", batch(&["anew"])), 0);
}

/// A commit of offset 5 of `t-0` by nobody in particular.
pub(crate) fn commit() -> OffsetCommitRequest<'static> {
    let partition = OffsetCommitRequestPartition { committed_offset: Offset(5), ..Default::default() };
    let topic = OffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
    OffsetCommitRequest { group_id: "g".into(), topics: vec![topic], ..Default::default() }
}

#[test]
fn groups_go_with_the_leader_of_their_partition_and_are_read_again_when_it_comes_back() {
    let node = coordinating();
    node.topic("t", 1, &[]);
    let commits = |asked| node.answer::<OffsetCommitRequest<'_>>(asked).topics[0].partitions[0].error_code;
    let groups = vec![OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() }];
    let fetch = OffsetFetchRequest { groups, ..Default::default() };
    assert_eq!(commits(node.start(8, &commit())), GOOD);

    let partition = coordinator::partition_for(&"g".into(), 3);
    let waiting = node.begin(8, &commit());
    assert!(waiting.is_waiting());
    lead(&node, "__consumer_offsets", partition, ELSEWHERE, None);
    assert_eq!(commits(waiting), ErrorCode::NOT_COORDINATOR);
    assert_eq!(commits(node.start(8, &commit())), ErrorCode::NOT_COORDINATOR);
    assert_eq!(node.ask(8, &fetch).groups[0].error_code, ErrorCode::NOT_COORDINATOR);

    lead(&node, "__consumer_offsets", partition, HERE, None);
    let loading = node.answer_now(node.begin(8, &fetch)).groups.remove(0);
    assert_eq!(loading.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, "and nobody waits for it");
    node.work();
    let group = node.ask(8, &fetch).groups.remove(0);
    assert_eq!((group.error_code, group.topics[0].partitions[0].committed_offset), (GOOD, Offset(5)));
    // Going on in a later epoch needs no loading.
    lead(&node, "__consumer_offsets", partition, HERE, None);
    assert_eq!(node.answer_now(node.begin(8, &fetch)).groups[0].error_code, GOOD);
    assert_eq!(commits(node.start(8, &commit())), GOOD);
}
