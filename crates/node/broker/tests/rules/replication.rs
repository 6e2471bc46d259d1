//! How a leader treats its followers. The tests themselves fetch as the follower: the network between the two nodes is
//! cut, so that the real one stays silent.

use std::{ops::Range, sync::Arc};

use broker::{dispatch::dispatch, node::Node};
use metadata::image::PartitionImage;
use protocol::{
    ErrorCode,
    api::{self, FRAME_SIZE_LEN},
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData, ReplicaState},
        find_coordinator::FindCoordinatorRequest,
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup},
        produce::ProduceRequest,
    },
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Offset, Uuid},
};
use replica_manager::FetchWaiter;
use replication::isr::AlterPartitionResult;
use server_common::{Peer, ResponseAction};

use crate::{
    batches::{batch, sequenced, values},
    cluster::{Asked, Cluster, is_agreed},
    requests::{
        bytes, fetch_partition, fetch_request, fetched, list_offsets_request, only_fetched, only_produced,
        produce_request,
    },
    roles::commit,
};

const GOOD: ErrorCode = ErrorCode::NONE;

/// A controller, and a partition with a leader and a follower on the two other nodes.
struct Pair {
    cluster: Cluster,
    controller: usize,
    leader: usize,
    follower: usize,
    topic_id: Uuid,
}

impl Pair {
    fn new(configs: &[(&'static str, &'static str)]) -> Self {
        let mut cluster = Cluster::new(3, &[("replica.lag.time.max.ms", "2000")]);
        cluster.until("a cluster of three", is_agreed);
        let controller = cluster.controller().expect("there is one");
        let (leader, follower) = ((controller + 1) % 3, (controller + 2) % 3);
        cluster.cut(leader, follower, true);
        let mut pair = Self { cluster, controller, leader, follower, topic_id: Uuid::ZERO };
        pair.topic_id = pair.create("t", configs);
        pair.until("all know the topic", |node| partition(node).is_some())
    }

    /// Makes a topic with one partition on the two nodes.
    fn create(&mut self, name: &'static str, configs: &[(&'static str, &'static str)]) -> Uuid {
        let broker_ids = [self.leader, self.follower].map(|at| self.cluster.members[at].id).to_vec();
        let configs = configs.iter();
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }],
            configs: configs
                .map(|&(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
                .collect(),
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..CreateTopicsRequest::default() };
        let created = self.cluster.ask(self.controller, 7, &request).topics.remove(0);
        assert_eq!(created.error_code, GOOD, "{:?}", created.error_message);
        created.topic_id
    }

    /// Lets time pass until something is true of all nodes.
    fn until(mut self, what: &str, is_true: impl Fn(&Arc<Node>) -> bool) -> Self {
        self.cluster.until(what, |cluster| cluster.running().all(|(_, node)| is_true(node)));
        self
    }

    fn until_in_sync(self, members: &[usize]) -> Self {
        let isr = members.iter().map(|&at| self.cluster.members[at].id).collect::<Vec<_>>();
        self.until(&format!("{isr:?} are in sync"), |node| partition(node).is_some_and(|known| known.isr == isr))
    }

    fn produce(&mut self, value: &str) -> Asked<ProduceRequest<'static>> {
        self.produce_batch(batch(&[value]))
    }

    fn produce_batch(&mut self, batch: Vec<u8>) -> Asked<ProduceRequest<'static>> {
        let request = ProduceRequest { timeout_ms: 20_000, ..produce_request(-1, &[("t", 0, batch)]) };
        self.cluster.begin(self.leader, 11, &request)
    }

    fn consume(&mut self, at: usize, offset: i64) -> PartitionData<'static> {
        only_fetched(self.cluster.ask(at, 12, &fetch_request(&[("t", &[fetch_partition(0, offset)])])))
    }

    /// Fetches as the follower, which has everything below `offset`.
    fn follow(&mut self, offset: i64) -> PartitionData<'static> {
        let follower = self.cluster.members[self.follower].id;
        let epoch = self.cluster.node(self.controller).image().cluster.broker(follower).expect("a broker").epoch;
        self.follow_as(follower, epoch, 0..offset)
    }

    /// Fetches as a follower that has these offsets.
    fn follow_as(&mut self, replica_id: BrokerId, replica_epoch: i64, has: Range<i64>) -> PartitionData<'static> {
        let partition = FetchPartition { log_start_offset: Offset(has.start), ..fetch_partition(0, has.end) };
        self.follow_from(replica_id, replica_epoch, partition)
    }

    fn follow_from(
        &mut self,
        replica_id: BrokerId,
        replica_epoch: i64,
        partition: FetchPartition,
    ) -> PartitionData<'static> {
        let topic = FetchTopic { topic_id: self.topic_id, partitions: vec![partition], ..FetchTopic::default() };
        let replica_state = ReplicaState { replica_id, replica_epoch };
        let request = FetchRequest { replica_state, topics: vec![topic], ..fetch_request(&[]) };
        only_fetched(self.cluster.ask(self.leader, 17, &request))
    }
}

/// What a node knows of the partition.
fn partition(node: &Node) -> Option<PartitionImage> {
    node.image().topics.by_name("t")?.partitions.get(&0).cloned()
}

#[test]
fn a_record_is_committed_once_all_in_sync_have_it() {
    let mut pair = Pair::new(&[]);
    let produced = pair.produce("a");
    for offset in [0, 1] {
        let fetched = pair.consume(pair.leader, offset);
        assert_eq!((fetched.error_code, fetched.high_watermark), (GOOD, Offset(0)), "at {offset}");
        assert!(bytes(&fetched).is_empty(), "at {offset}");
    }
    let replicated = pair.follow(0);
    assert_eq!((values(&bytes(&replicated)), replicated.high_watermark), (vec!["a".to_owned()], Offset(0)));
    assert_eq!(pair.follow(1).high_watermark, Offset(1), "the follower need not ask again to hear of it");
    assert_eq!(only_produced(pair.cluster.finish(produced)).base_offset, Offset(0));
    let sent = |pair: &Pair| {
        let metrics = &pair.cluster.node(pair.leader).metrics;
        (metrics.replicated_out.get(), metrics.traffic.bytes_out.get())
    };
    let size = bytes(&replicated).len() as u64;
    assert_eq!(sent(&pair), (size, 0), "followers are no consumers");
    assert_eq!(bytes(&pair.consume(pair.leader, 0)), bytes(&replicated));
    assert_eq!(sent(&pair), (size, size));
}

#[test]
pub(crate) fn a_follower_with_other_records_commits_nothing() {
    let mut pair = Pair::new(&[]);
    pair.produce("a");
    // It has two records of the epoch, of which the leader has one.
    let other = FetchPartition { last_fetched_epoch: LeaderEpoch(0), ..fetch_partition(0, 2) };
    let follower = pair.cluster.members[pair.follower].id;
    assert_eq!(pair.follow_from(follower, -1, other).diverging_epoch.end_offset, Offset(1));
    assert_eq!(pair.consume(pair.leader, 0).high_watermark, Offset(0));
}

#[test]
fn a_follower_that_is_silent_leaves_the_isr_and_returns_once_it_has_everything() {
    let mut pair = Pair::new(&[]);
    let produced = pair.produce("a");
    let begun = pair.cluster.now.mono;
    let (leader, follower) = (pair.leader, pair.follower);
    let mut pair = pair.until_in_sync(&[leader]);
    let took = pair.cluster.now.mono.since(begun).as_millis();
    assert!((2000..=3100).contains(&took), "it took {took} ms");
    assert_eq!(only_produced(pair.cluster.finish(produced)).base_offset, Offset(0));
    pair.follow(0);
    (0..100).for_each(|_| pair.cluster.step());
    let mut pair = pair.until_in_sync(&[leader]);
    pair.follow(1);
    let pair = pair.until_in_sync(&[leader, follower]);
    assert_eq!(pair.cluster.node(leader).controller_clients.alter_partition.changes(), (1, 1), "the metrics count it");
}

#[test]
fn a_follower_that_catches_up_before_it_is_out_of_the_isr_returns_without_new_records() {
    let mut pair = Pair::new(&[]);
    let (controller, leader, follower) = (pair.controller, pair.leader, pair.follower);
    pair.produce("a");
    // The leader wants to go on alone, and cannot tell the controller.
    pair.cluster.cut(leader, controller, true);
    let topic = pair.cluster.node(leader).replicas.topics.by_name("t").expect("it is known");
    let held = Arc::clone(topic.partition(0).expect("a replica"));
    pair.cluster.until("a proposal", |_| held.isr_proposal().is_some());
    pair.cluster.cut(leader, follower, false);
    pair.cluster.until("a commit", |_| held.high_watermark() == Offset(1));
    let later = pair.cluster.now.mono.plus_ms(2000);
    pair.cluster.until("the follower has nothing to do any more", |cluster| cluster.now.mono >= later);
    // The answer comes before the metadata.
    let asked = held.isr_proposal().expect("nobody has answered");
    let (leader_epoch, partition_epoch) = (asked.leader_epoch, asked.partition_epoch + 1);
    _ = held.handle_alter_partition_result(
        &asked,
        &AlterPartitionResult::Agreed { leader_epoch, partition_epoch, isr: vec![pair.cluster.members[leader].id] },
    );
    pair.cluster
        .until("the leader wants it back", |_| held.isr_proposal().is_some_and(|next| next.followers.len() == 1));
}

#[test]
fn a_follower_that_asked_before_there_was_a_partition_stays_in_sync_although_nothing_is_written() {
    let mut pair = Pair::new(&[]);
    let (leader, replica_id) = (pair.leader, pair.cluster.members[pair.follower].id);
    let request = |session_id, session_epoch, topics| FetchRequest {
        replica_id,
        max_wait_ms: 1000,
        session_id,
        session_epoch,
        topics,
        ..fetch_request(&[])
    };
    let partition = [fetch_partition(0, 0)];
    let [known, new] = ["t", "new"].map(|topic| fetch_request(&[(topic, &partition)]).topics);
    let id = pair.cluster.ask(leader, 12, &request(0, 0, known)).session_id;
    let asked = pair.cluster.begin(leader, 12, &request(id, 1, new));
    pair.cluster.step();
    pair.create("new", &[]);
    let response = pair.cluster.finish(asked);
    assert!(fetched(response).iter().all(|partition| partition.error_code == GOOD), "it came while the request waited");
    for epoch in 2..=6 {
        pair.cluster.ask(leader, 12, &request(id, epoch, Vec::new()));
        let image = pair.cluster.node(leader).image();
        let isr = &image.topics.by_name("new").expect("it was made").partitions[&0].isr;
        assert_eq!(isr.len(), 2, "after {epoch} requests");
    }
}

#[test]
fn the_session_of_a_follower_hears_from_the_controllers_answer_that_it_left_the_isr() {
    let pair = Pair::new(&[]);
    let (node, now) = (pair.cluster.node(pair.leader), pair.cluster.now.mono);
    let topic = node.replicas.topics.by_name("t").expect("it was made");
    let (partition, waiter) = (topic.partition(0).expect("its log is here"), Arc::new(FetchWaiter::default()));
    partition.register_waiter(&waiter, 7, true);
    [now, now.plus_ms(2001)].into_iter().for_each(|now| _ = partition.maybe_shrink_isr(now));
    let asked = partition.isr_proposal().expect("the follower was silent");
    let (leader_epoch, partition_epoch) = (asked.leader_epoch, asked.partition_epoch + 1);
    let agreed = AlterPartitionResult::Agreed { leader_epoch, partition_epoch, isr: vec![node.broker_id] };
    _ = partition.handle_alter_partition_result(&asked, &agreed);
    assert_eq!(waiter.take_changed(), [7]);
}

#[test]
fn with_fewer_in_sync_than_min_insync_replicas_nothing_is_committed() {
    let mut pair = Pair::new(&[("min.insync.replicas", "2")]);
    let early = pair.produce("a");
    let (leader, follower) = (pair.leader, pair.follower);
    let mut pair = pair.until_in_sync(&[leader]);
    let late = pair.produce("b");
    assert_eq!(only_produced(pair.cluster.finish(late)).error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(pair.consume(leader, 0).high_watermark, Offset(0));
    pair.follow(1);
    let mut pair = pair.until_in_sync(&[leader, follower]);
    assert_eq!(only_produced(pair.cluster.finish(early)).error_code, GOOD);
    assert_eq!(pair.consume(leader, 0).high_watermark, Offset(1));
}

#[test]
fn the_first_batches_of_a_producer_keep_their_order_when_the_broker_becomes_leader_between_them() {
    let mut pair = Pair::new(&[]);
    let (peer, at) = (Peer::new(([127, 0, 0, 1], 1).into(), "PLAINTEXT".into(), false), pair.follower);
    let topic_id = pair.topic_id;
    let send = |cluster: &Cluster, sequence| {
        let mut request = produce_request(1, &[("", 0, sequenced(1, 0, sequence, 1))]);
        request.topic_data[0].topic_id = topic_id;
        let frame = api::request_frame(&request, 13, 0, None).expect("a request");
        let ResponseAction::Send(response) = dispatch(cluster.node(at), &peer, &frame[FRAME_SIZE_LEN..], cluster.now)
        else {
            panic!("acks=1 waits for nothing")
        };
        let frame = response.into_bytes().expect("it is in memory").leak();
        only_produced(api::decode_response::<ProduceRequest<'_>>(&frame[FRAME_SIZE_LEN..], 13).expect("a response").1)
    };
    assert_eq!(send(&pair.cluster, 0).error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    pair.cluster.kill(pair.leader);
    let id = pair.cluster.members[at].id;
    let mut pair =
        pair.until("the follower leads", |node| partition(node).is_some_and(|known| known.leader == Some(id)));
    pair.cluster.pass(100);
    let codes = [1, 0, 1].map(|sequence| send(&pair.cluster, sequence).error_code);
    assert_eq!(codes, [ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, GOOD, GOOD]);
}

#[test]
fn the_first_batches_of_a_producer_keep_their_order_when_enough_replicas_return_between_them() {
    let pair = Pair::new(&[("min.insync.replicas", "2")]);
    let (leader, follower) = (pair.leader, pair.follower);
    let mut pair = pair.until_in_sync(&[leader]);
    let send = |pair: &mut Pair, sequence| pair.produce_batch(sequenced(1, 0, sequence, 1));
    for sequence in [0, 1] {
        let refused = send(&mut pair, sequence);
        assert_eq!(only_produced(pair.cluster.finish(refused)).error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    }
    pair.follow(0);
    let mut pair = pair.until_in_sync(&[leader, follower]);
    // It was under way when the others were refused. Clients send it again, because it is not the next one.
    let early = send(&mut pair, 2);
    assert_eq!(only_produced(pair.cluster.finish(early)).error_code, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    let sent = [0, 1, 2].map(|sequence| send(&mut pair, sequence));
    pair.follow(3);
    for (offset, sent) in (0..).zip(sent) {
        let produced = only_produced(pair.cluster.finish(sent));
        assert_eq!((produced.error_code, produced.base_offset), (GOOD, Offset(offset)));
    }
}

#[test]
fn records_are_deleted_once_the_follower_has_deleted_them_too() {
    let mut pair = Pair::new(&[]);
    let produced = pair.produce("a");
    pair.follow(1);
    assert_eq!(only_produced(pair.cluster.finish(produced)).error_code, GOOD);
    let partition = DeleteRecordsPartition::before(0, Offset(1));
    let topic = DeleteRecordsTopic { name: "t".into(), partitions: vec![partition] };
    let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 100 };
    let told = pair.cluster.ask(pair.leader, 2, &request).topics.remove(0).partitions.remove(0);
    assert_eq!(told.error_code, ErrorCode::REQUEST_TIMED_OUT);
    let asked = pair.cluster.begin(pair.leader, 2, &request);
    let follower = pair.cluster.members[pair.follower].id;
    pair.follow_as(follower, -1, 1..1);
    let told = pair.cluster.finish(asked).topics.remove(0).partitions.remove(0);
    assert_eq!((told.error_code, told.low_watermark), (GOOD, 1));
}

#[test]
fn deleted_records_do_not_return_if_the_only_replica_moves_meanwhile() {
    let mut pair = Pair::new(&[]);
    let produced = pair.produce("a");
    let (controller, leader, follower) = (pair.controller, pair.leader, pair.follower);
    // The follower has got the record, and is silent for so long that the leader no longer waits for it.
    pair.follow(0);
    let mut pair = pair.until_in_sync(&[leader]);
    pair.cluster.finish(produced);
    let (id, old) = (pair.cluster.members[follower].id, pair.cluster.members[leader].id);
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![id]) }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let moved = pair.cluster.ask(controller, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    assert_eq!(moved.responses[0].partitions[0].error_code, GOOD);
    let mut pair =
        pair.until("all know of the move", |node| partition(node).is_some_and(|known| known.replicas[0] == id));

    let partitions = vec![DeleteRecordsPartition::before(0, Offset(1))];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let told = pair.cluster.ask(leader, 2, &DeleteRecordsRequest { topics, timeout_ms: 100 });
    assert_eq!(told.topics[0].partitions[0].error_code, GOOD);
    // The response would tell it of the new start, but may be lost.
    pair.follow_as(id, -1, 0..1);
    (0..300).for_each(|_| pair.cluster.step());
    let leader = partition(pair.cluster.node(controller)).expect("a partition").leader;
    assert_eq!(leader, Some(old), "the new replica still has the record");
    pair.follow_as(id, -1, 1..1);
    pair.until("it has moved", |node| partition(node).is_some_and(|known| known.replicas == [id]));
}

#[test]
fn an_unclean_leader_completes_its_reassignment_although_no_other_replica_returns() {
    let mut pair = Pair::new(&[("unclean.leader.election.enable", "true")]);
    pair.produce("a");
    let (controller, leader, follower) = (pair.controller, pair.leader, pair.follower);
    let mut pair = pair.until_in_sync(&[leader]);
    let id = pair.cluster.members[follower].id;
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![id]) }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let moved = pair.cluster.ask(controller, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    assert_eq!(moved.responses[0].partitions[0].error_code, GOOD);
    pair.cluster.kill(leader);
    let pair = pair.until("an election", |node| partition(node).is_some_and(|known| known.leader == Some(id)));
    pair.until("it has moved", |node| partition(node).is_some_and(|known| known.replicas == [id]));
}

#[test]
fn a_follower_does_not_enter_the_isr_by_a_fetch_from_before_it_was_started_again() {
    let mut pair = Pair::new(&[]);
    let produced = pair.produce("a");
    let (controller, leader, follower) = (pair.controller, pair.leader, pair.follower);
    let mut pair = pair.until_in_sync(&[leader]);
    pair.cluster.finish(produced);
    // The leader learns that the follower has everything, and cannot reach the controller.
    pair.cluster.cut(leader, controller, true);
    pair.follow(1);
    pair.cluster.kill(follower);
    pair.cluster.start(follower);
    let id = pair.cluster.members[follower].id;
    let before = pair.cluster.node(leader).image().cluster.broker(id).expect("a broker").epoch;
    let is_back = |node: &Node| node.image().cluster.broker(id).is_some_and(|now| now.epoch > before && !now.fenced);
    pair.cluster.until("it is back", |cluster| is_back(cluster.node(controller)));
    pair.cluster.cut(leader, controller, false);
    (0..1000).for_each(|_| pair.cluster.step());
    assert_eq!(partition(pair.cluster.node(controller)).expect("a partition").isr, [pair.cluster.members[leader].id]);
    pair.cluster.until("the leader knows", |cluster| is_back(cluster.node(leader)));
    assert_eq!(pair.follow_as(id, before, 0..1).error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER, "it is of the past");
    pair.follow(1);
    pair.until_in_sync(&[leader, follower]);
}

#[test]
fn clients_that_come_to_another_node_are_told_who_leads_and_where() {
    let mut pair = Pair::new(&[]);
    let (leader, follower) = (pair.leader, pair.follower);
    let (id, port) = (pair.cluster.members[leader].id, 9092 + 10 * (leader as i32 + 1));
    for at in [pair.controller, follower] {
        let told = pair.cluster.ask(at, 11, &produce_request(-1, &[("t", 0, batch(&["a"]))]));
        assert_eq!(told.node_endpoints.iter().map(|node| (node.node_id, node.port)).collect::<Vec<_>>(), [(id, port)]);
        let told = only_produced(told);
        assert_eq!((told.error_code, told.current_leader.leader_id), (ErrorCode::NOT_LEADER_OR_FOLLOWER, id));
    }
    let epoch = partition(pair.cluster.node(leader)).expect("a partition").leader_epoch;
    let topic =
        FetchTopic { topic_id: pair.topic_id, partitions: vec![fetch_partition(0, 0)], ..FetchTopic::default() };
    let told = pair.cluster.ask(pair.controller, 16, &FetchRequest { topics: vec![topic], ..fetch_request(&[]) });
    assert_eq!(told.node_endpoints.iter().map(|node| (node.node_id, node.port)).collect::<Vec<_>>(), [(id, port)]);
    let told = only_fetched(told);
    assert_eq!((told.error_code, told.current_leader.leader_epoch), (ErrorCode::NOT_LEADER_OR_FOLLOWER, epoch));
    let latest = pair.cluster.ask(follower, 7, &list_offsets_request(0, &[("t", &[(0, -1)])]));
    assert_eq!(latest.topics[0].partitions[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}

/// Three nodes with a topic that all of them have.
struct Trio {
    cluster: Cluster,
}

impl Trio {
    fn new() -> Self {
        let mut cluster = Cluster::new(3, &[("replica.lag.time.max.ms", "2000")]);
        cluster.until("a cluster of three", is_agreed);
        let topic = CreatableTopic {
            name: "t".into(),
            num_partitions: 1,
            replication_factor: 3,
            configs: vec![CreatableTopicConfig { name: "min.insync.replicas".into(), value: Some("2".into()) }],
            ..CreatableTopic::default()
        };
        let controller = cluster.controller().expect("there is one");
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..CreateTopicsRequest::default() };
        assert_eq!(cluster.ask(controller, 7, &request).topics[0].error_code, GOOD);
        cluster.until("three replicas in sync", |cluster| are_in_sync(cluster, 3));
        Self { cluster }
    }

    fn leader(&self) -> usize {
        let controller = self.cluster.controller().expect("there is one");
        let leader = partition(self.cluster.node(controller)).and_then(|known| known.leader).expect("a leader");
        self.cluster.members.iter().position(|member| member.id == leader).expect("a node")
    }

    fn try_to_produce(&mut self, value: &str) -> ErrorCode {
        let at = self.leader();
        let request = ProduceRequest { timeout_ms: 1000, ..produce_request(-1, &[("t", 0, batch(&[value]))]) };
        only_produced(self.cluster.ask(at, 11, &request)).error_code
    }

    /// Produces as a client that tries again until it works.
    fn produce(&mut self, value: &str) {
        for _ in 0..100 {
            match self.try_to_produce(value) {
                GOOD => return,
                ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::NOT_ENOUGH_REPLICAS => self.cluster.step(),
                other => panic!("a producer gets {other}"),
            }
        }
        panic!("{value} cannot be produced");
    }

    /// What a node says about the offset where a consumer wants to continue: its error, and the values there.
    fn consume(&mut self, at: usize, offset: i64) -> (ErrorCode, Vec<String>) {
        let fetched = only_fetched(self.cluster.ask(at, 12, &fetch_request(&[("t", &[fetch_partition(0, offset)])])));
        let values = if fetched.error_code == GOOD { values(&bytes(&fetched)) } else { Vec::new() };
        (fetched.error_code, values)
    }

    /// The end of the partition, or why it is not told.
    fn latest(&mut self, at: usize) -> Result<i64, ErrorCode> {
        let mut response = self.cluster.ask(at, 7, &list_offsets_request(0, &[("t", &[(0, -1)])]));
        let told = response.topics.remove(0).partitions.remove(0);
        if told.error_code == GOOD { Ok(told.offset.0) } else { Err(told.error_code) }
    }
}

/// Whether all nodes that run know of so many replicas in sync.
fn are_in_sync(cluster: &Cluster, count: usize) -> bool {
    cluster.running().all(|(_, node)| partition(node).is_some_and(|known| known.isr.len() == count))
}

#[test]
fn a_change_of_the_leader_takes_nothing_from_consumers() {
    let mut trio = Trio::new();
    ["a", "b", "c"].iter().for_each(|value| trio.produce(value));
    let first = trio.leader();
    assert_eq!(trio.latest(first), Ok(3));
    trio.cluster.kill(first);
    let others = [(first + 1) % 3, (first + 2) % 3];
    let mut told = Vec::new();
    while told.is_empty() {
        for at in others {
            // Wherever the consumer asks, the end that it has reached is still there.
            let (error, values) = trio.consume(at, 3);
            assert!(error == GOOD && values.is_empty(), "{error}, {values:?}");
            match trio.latest(at) {
                Err(ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::OFFSET_NOT_AVAILABLE) => trio.cluster.step(),
                latest => told.push(latest),
            }
        }
    }
    assert_eq!(told, [Ok(3)]);
    trio.produce("d");
    let leader = trio.leader();
    assert_eq!(trio.consume(leader, 3), (GOOD, vec!["d".to_owned()]));
}

#[test]
fn what_was_acknowledged_stays_while_one_leader_after_the_other_dies() {
    let mut trio = Trio::new();
    let mut all = Vec::new();
    for round in 0..3 {
        for part in ["before", "after"] {
            let value = format!("{round} {part}");
            trio.produce(&value);
            all.push(value);
            if part == "before" {
                let leader = trio.leader();
                trio.cluster.kill(leader);
                trio.cluster.until("another leader", |cluster| {
                    cluster.controller().is_some_and(|at| {
                        let leads = partition(cluster.node(at)).and_then(|known| known.leader);
                        leads.is_some_and(|id| id != cluster.members[leader].id)
                    })
                });
                trio.cluster.start(leader);
            }
        }
        trio.cluster.until("three replicas in sync", |cluster| are_in_sync(cluster, 3));
    }
    for at in 0..3 {
        trio.cluster.until("everybody knows what is committed", |cluster| {
            let topic = cluster.node(at).replicas.topics.by_name("t").expect("a topic");
            topic.partition(0).expect("a replica").high_watermark() == Offset(6)
        });
        assert_eq!(trio.consume(at, 0), (GOOD, all.clone()), "node {at}");
    }
}

#[test]
fn a_consumer_that_waits_at_a_follower_hears_of_records_soon() {
    let mut trio = Trio::new();
    let follower = (trio.leader() + 1) % 3;
    let request = FetchRequest { max_wait_ms: 20_000, ..fetch_request(&[("t", &[fetch_partition(0, 0)])]) };
    let waiting = trio.cluster.begin(follower, 12, &request);
    let begun = trio.cluster.now.mono;
    trio.produce("a");
    assert_eq!(values(&bytes(&only_fetched(trio.cluster.finish(waiting)))), ["a"]);
    let took = trio.cluster.now.mono.since(begun).as_millis();
    assert!(took < 1100, "it took {took} ms");
}

/// Asks any node for the coordinator of the group `g` until it knows one that is not `dead`.
fn coordinator(cluster: &mut Cluster, dead: Option<usize>) -> usize {
    let request = FindCoordinatorRequest { key: "g".into(), ..FindCoordinatorRequest::default() };
    for _ in 0..10_000 {
        let at = cluster.running().next().expect("one that runs").0;
        let told = cluster.ask(at, 3, &request);
        let found = cluster.members.iter().position(|member| member.id == told.node_id);
        if let Some(found) = found.filter(|found| told.error_code == GOOD && Some(*found) != dead) {
            return found;
        }
        cluster.step();
    }
    panic!("there is no coordinator");
}

#[test]
fn committed_offsets_survive_their_coordinator() {
    let mut cluster = Cluster::new(3, &[("offsets.topic.replication.factor", "3"), ("min.insync.replicas", "2")]);
    cluster.until("a cluster of three", is_agreed);
    let topic = CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 3, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..CreateTopicsRequest::default() };
    let controller = cluster.controller().expect("there is one");
    assert_eq!(cluster.ask(controller, 7, &request).topics[0].error_code, GOOD);
    let mut at = coordinator(&mut cluster, None);
    let mut commits = Vec::new();
    while commits.last() != Some(&GOOD) {
        commits.push(cluster.ask(at, 8, &commit()).topics[0].partitions[0].error_code);
        assert!(commits.len() < 1000, "{:?}", commits.last());
        cluster.step();
    }
    cluster.kill(at);
    at = coordinator(&mut cluster, Some(at));
    let groups = vec![OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() }];
    let fetch = OffsetFetchRequest { groups, ..Default::default() };
    let group = (0..1000).find_map(|_| {
        let group = cluster.ask(at, 8, &fetch).groups.remove(0);
        cluster.step();
        (!matches!(group.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS | ErrorCode::NOT_COORDINATOR))
            .then_some(group)
    });
    let group = group.expect("the new coordinator answers");
    assert_eq!((group.error_code, group.topics[0].partitions[0].committed_offset), (GOOD, Offset(5)));
}

/// What clients have seen while things failed.
#[derive(Default)]
struct Seen {
    acknowledged: SortedMap<i64, String>,
    read: SortedMap<i64, String>,
    /// The lowest and the highest end of the partition that answers named in each leader epoch.
    latest: SortedMap<i32, (i64, i64)>,
}

impl Trio {
    /// Lets clients write and read while nodes die and wires break.
    fn suffer(&mut self, rng: &mut fastrand::Rng, seen: &mut Seen, round: u32) {
        let running = self.cluster.running().map(|(at, _)| at).collect::<Vec<_>>();
        let asked = running[rng.usize(..running.len())];
        let leader = partition(self.cluster.node(asked)).and_then(|known| known.leader);
        let leader = self.cluster.members.iter().position(|member| Some(member.id) == leader);
        let mut produced = Vec::new();
        for value in 0..rng.u32(0..4) {
            let value = format!("{round}.{value}");
            let request = ProduceRequest { timeout_ms: 500, ..produce_request(-1, &[("t", 0, batch(&[&value]))]) };
            if let Some(at) = leader.filter(|at| running.contains(at)) {
                produced.push((value, self.cluster.begin(at, 11, &request)));
            }
            (0..rng.u32(0..3)).for_each(|_| self.cluster.step());
        }
        let at = rng.usize(..3);
        match rng.u32(0..6) {
            // One machine at a time: the others have what it loses.
            0 if running.len() == 3 && are_in_sync(&self.cluster, 3) => self.cluster.lose_power(at),
            0 if running.len() == 3 => self.cluster.kill(at),
            0..=2 => {
                let dead = (0..3).find(|at| !running.contains(at));
                dead.into_iter().for_each(|at| self.cluster.start(at));
            }
            3 => self.cluster.cut(at, (at + 1) % 3, true),
            _ => (0..3).for_each(|at| self.cluster.cut(at, (at + 1) % 3, false)),
        }
        for (value, asked) in produced {
            let Some(response) = self.cluster.finish_if_open(asked) else { continue };
            let told = only_produced(response);
            if told.error_code == GOOD {
                assert_eq!(seen.acknowledged.insert(told.base_offset.0, value), None, "at {}", told.base_offset);
            }
        }
        (0..rng.u32(0..1500)).for_each(|_| self.cluster.step());
        for at in self.cluster.running().map(|(at, _)| at).collect::<Vec<_>>() {
            self.look(at, seen);
        }
    }

    fn look(&mut self, at: usize, seen: &mut Seen) {
        for (offset, value) in self.consume(at, 0).1.into_iter().enumerate() {
            let known = seen.read.entry(offset as i64).or_insert_with(|| value.clone());
            assert_eq!(*known, value, "at offset {offset} of node {at}");
        }
        let response = self.cluster.ask(at, 7, &list_offsets_request(0, &[("t", &[(0, -1)])]));
        let told = &response.topics[0].partitions[0];
        if told.error_code == GOOD {
            let (epoch, end) = (told.leader_epoch.0, told.offset.0);
            let (low, high) = seen.latest.entry(epoch).or_insert((end, end));
            assert!(*high <= end, "the end has fallen from {high} to {end}");
            (*low, *high) = ((*low).min(end), end);
            let ends = seen.latest.values().flat_map(|(low, high)| [*low, *high]);
            assert!(ends.is_sorted(), "the end has fallen: {:?}", seen.latest);
        }
    }
}

#[test]
fn whatever_fails_what_was_acknowledged_or_read_stays() {
    for seed in [0, 7] {
        let (mut trio, mut seen) = (Trio::new(), Seen::default());
        let mut rng = fastrand::Rng::with_seed(seed);
        eprintln!("seed {seed}");
        (0..20).for_each(|round| trio.suffer(&mut rng, &mut seen, round));
        (0..3).for_each(|at| trio.cluster.cut(at, (at + 1) % 3, false));
        for at in 0..3 {
            if trio.cluster.running().all(|(running, _)| running != at) {
                trio.cluster.start(at);
            }
        }
        trio.cluster.until("a cluster of three", is_agreed);
        trio.cluster.until("three replicas in sync", |cluster| are_in_sync(cluster, 3));
        // A follower may still wait for an answer that was lost.
        while trio.try_to_produce("last") != GOOD {}
        let leader = trio.leader();
        let (_, all) = trio.consume(leader, 0);
        assert_eq!(all.last().map(String::as_str), Some("last"));
        for (offset, value) in seen.acknowledged.iter().chain(&seen.read) {
            assert_eq!(all.get(*offset as usize), Some(value), "at offset {offset}");
        }
        assert!(!seen.acknowledged.is_empty());
    }
}
