//! Tests streams groups: what an application needs, moving tasks, leaving, and who may commit.

use protocol::messages::{
    streams_group_describe::DescribedGroup as DescribedStreamsGroup,
    streams_group_heartbeat::{
        KeyValue, RequestEndpoint, RequestTaskIds, ResponseTaskIds, StreamsGroupHeartbeatRequest,
        StreamsGroupHeartbeatResponse, Subtopology, TopicInfo, Topology,
    },
};
use protocol::sorted::SortedSet;

use super::*;

mod random;
mod restarts;

/// Subtopology and partition.
type Tasks = SortedSet<(String, i32)>;

/// What a thread of an application knows.
#[derive(Clone, Debug, PartialEq)]
struct Thread {
    id: String,
    epoch: i32,
    active: Tasks,
    standby: Tasks,
}

fn reported(tasks: &Tasks) -> Option<Vec<RequestTaskIds<'static>>> {
    let ids = tasks.iter().map(|(subtopology, partition)| RequestTaskIds {
        subtopology_id: subtopology.clone().into(),
        partitions: vec![*partition],
    });
    Some(ids.collect())
}

fn given(tasks: &[ResponseTaskIds<'_>]) -> Tasks {
    let ids = tasks.iter();
    ids.flat_map(|of| of.partitions.iter().map(|partition| (of.subtopology_id.to_string(), *partition))).collect()
}

/// Reads `t1` in subtopology `0`, which fills the repartition topic `t8`; `1` counts what is in there, and keeps the
/// counts in `t9`.
fn word_count() -> Topology<'static> {
    let own = |name: &'static str| TopicInfo { name: name.into(), ..TopicInfo::default() };
    let first = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t1".into()],
        repartition_sink_topics: vec!["t8".into()],
        ..Subtopology::default()
    };
    let second = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: vec![own("t8")],
        state_changelog_topics: vec![own("t9")],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

impl Thread {
    fn new(id: &str) -> Self {
        Self { id: id.into(), epoch: 0, active: Tasks::new(), standby: Tasks::new() }
    }

    /// A heartbeat with nothing new.
    fn short(&self) -> StreamsGroupHeartbeatRequest<'static> {
        StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.clone().into(),
            member_epoch: self.epoch,
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    /// A heartbeat that says what it has.
    fn report(&self) -> StreamsGroupHeartbeatRequest<'static> {
        StreamsGroupHeartbeatRequest {
            active_tasks: reported(&self.active),
            standby_tasks: reported(&self.standby),
            warmup_tasks: Some(Vec::new()),
            ..self.short()
        }
    }

    /// Joins, in the process of the first letter of its id.
    fn join(&self) -> StreamsGroupHeartbeatRequest<'static> {
        StreamsGroupHeartbeatRequest {
            member_epoch: 0,
            rebalance_timeout_ms: 60_000,
            topology: Some(word_count()),
            process_id: Some(self.id[..1].to_owned().into()),
            ..Self::new(&self.id).report()
        }
    }
}

impl Bench {
    fn streams(&mut self, request: StreamsGroupHeartbeatRequest<'_>) -> StreamsGroupHeartbeatResponse<'static> {
        let Response::StreamsGroupHeartbeat(response, _) = self.ask(0, Body::StreamsGroupHeartbeat(request)) else {
            panic!()
        };
        *response
    }

    /// Sends a request, and updates the thread with the response. Returns the statuses.
    fn run(&mut self, thread: &mut Thread, request: StreamsGroupHeartbeatRequest<'_>) -> Vec<i8> {
        let response = self.streams(request);
        assert_eq!(response.error_code, OK, "{response:?}");
        thread.epoch = response.member_epoch;
        if let Some(active) = &response.active_tasks {
            thread.active = given(active);
            thread.standby = given(response.standby_tasks.as_ref().unwrap());
        }
        response.status.unwrap().iter().map(|status| status.status_code).collect()
    }

    fn join_streams(&mut self, id: &str) -> (Thread, Vec<i8>) {
        let mut thread = Thread::new(id);
        let request = thread.join();
        let statuses = self.run(&mut thread, request);
        (thread, statuses)
    }

    /// All threads send heartbeats until nothing changes any more.
    fn settle_streams(&mut self, threads: &mut [Thread]) {
        for _ in 0..12 {
            let before = threads.to_vec();
            for thread in threads.iter_mut() {
                let request = thread.report();
                self.run(thread, request);
            }
            if before == threads {
                return;
            }
        }
        panic!("the group does not settle: {threads:?}");
    }

    /// Adds members to a streams group, and lets them share the tasks.
    pub(super) fn start_threads(&mut self, ids: &[&str]) {
        let mut threads: Vec<_> = ids.iter().map(|id| self.join_streams(id).0).collect();
        self.settle_streams(&mut threads);
    }

    fn set(&self, setting: &'static str, value: i32) {
        self.topics.0.lock().unwrap().settings.insert(setting, value);
    }

    fn describe_streams(&mut self) -> DescribedStreamsGroup<'static> {
        let Response::StreamsGroupDescribe(mut groups) = self.ask(0, Body::StreamsGroupDescribe(vec!["g".into()]))
        else {
            panic!()
        };
        groups.remove(0)
    }
}

#[test]
fn an_application_gets_its_tasks() {
    let mut bench = Bench::new();
    let (a, statuses) = bench.join_streams("a");
    assert_eq!((a.epoch, a.active.len(), a.standby.len()), (2, 6, 0));
    assert!(statuses.is_empty());
    assert_eq!(bench.record_types(0), [19, 23, 17, 21, 20, 22], "in the order of Kafka");
    assert_eq!(bench.list(&[], &[]), ["g Stable streams"]);
    let response = bench.streams(a.short());
    assert_eq!((response.member_epoch, response.heartbeat_interval_ms, response.active_tasks), (2, 5_000, None));
    assert_eq!(bench.log.len(), 6, "a heartbeat that says nothing new writes nothing");
    bench.restart();
    assert_eq!(bench.streams(a.report()).active_tasks, None, "a new coordinator knows what it has");
}

#[test]
fn missing_topics_are_reported_and_made() {
    let mut bench = Bench::new();
    bench.change_topics(|topics| topics.retain(|topic, _| ![1, 8, 9].contains(topic)));
    let (mut a, statuses) = bench.join_streams("a");
    assert_eq!((a.epoch, a.active.len(), statuses), (2, 0, vec![1]), "its source is missing");
    assert_eq!(bench.list(&[], &[]), ["g NotReady streams"]);
    assert!(bench.effects.is_empty());
    bench.change_topics(|topics| _ = topics.insert(1, 5));
    let request = a.report();
    assert_eq!(bench.run(&mut a, request), [3]);
    let Some(Effect::CreateTopics { topics, .. }) = bench.effects.pop() else { panic!() };
    let topics: Vec<_> = topics.iter().map(|topic| (&*topic.name, topic.partitions)).collect();
    assert_eq!(topics, [("t8", 5), ("t9", 5)]);
    bench.change_topics(|topics| topics.extend([(8, 5), (9, 5)]));
    bench.settle_streams(std::slice::from_mut(&mut a));
    assert_eq!(a.active.len(), 10);
    let group = bench.describe_streams();
    assert_eq!(group.group_state, "Stable");
    let subtopologies = group.topology.unwrap().subtopologies.unwrap();
    assert_eq!(subtopologies[1].state_changelog_topics[0].partitions, 5);
    // An administrator has created the topic with another number of partitions.
    bench.change_topics(|topics| _ = topics.insert(9, 4));
    let request = a.report();
    assert_eq!(bench.run(&mut a, request), [2]);
}

#[test]
fn tasks_move_without_ever_having_two_owners() {
    let mut bench = Bench::new();
    let (mut a, _) = bench.join_streams("a");
    let (mut b, _) = bench.join_streams("b");
    assert_eq!((b.epoch, b.active.len()), (3, 0), "it waits for what `a` has to give up");
    let request = a.short();
    bench.run(&mut a, request);
    assert_eq!((a.epoch, a.active.len()), (2, 3), "it stays in its epoch until it has given up the others");
    let request = b.short();
    bench.run(&mut b, request);
    assert_eq!(b.active.len(), 0);
    let request = a.report();
    bench.run(&mut a, request);
    assert_eq!(a.epoch, 3);
    let request = b.short();
    bench.run(&mut b, request);
    assert_eq!(b.active.len(), 3);
    assert_eq!(a.active.union(&b.active).count(), 6);
    assert_eq!(bench.list(&[], &[]), ["g Stable streams"]);
}

#[test]
fn standby_tasks_are_in_other_processes() {
    let mut bench = Bench::new();
    let mut threads: Vec<_> = ["a1", "a2", "b1"].map(|id| bench.join_streams(id).0).into();
    bench.settle_streams(&mut threads);
    assert!(threads.iter().all(|thread| thread.active.len() == 2 && thread.standby.is_empty()));
    // A change of the setting is enough.
    bench.set("streams.num.standby.replicas", 1);
    bench.settle_streams(&mut threads);
    let standby: usize = threads.iter().map(|thread| thread.standby.len()).sum();
    assert_eq!(standby, 3, "one for each task with state");
    let in_a: Tasks = threads[..2].iter().flat_map(|thread| thread.active.clone()).collect();
    assert!(threads[2].standby.is_subset(&in_a) && threads[2].active.is_disjoint(&threads[2].standby));
}

#[test]
fn a_new_group_waits_for_more_members() {
    let mut bench = Bench::new();
    bench.set("streams.initial.rebalance.delay.ms", 3_000);
    let (mut a, statuses) = bench.join_streams("a");
    assert_eq!((a.epoch, a.active.len(), statuses), (1, 0, vec![5]));
    let (mut b, statuses) = bench.join_streams("b");
    assert_eq!((b.active.len(), statuses), (0, vec![5]));
    bench.pass_ms(3_000);
    for thread in [&mut a, &mut b] {
        let request = thread.report();
        assert!(bench.run(thread, request).is_empty());
        assert_eq!((thread.epoch, thread.active.len()), (3, 3), "nothing had to move");
    }
}

#[test]
fn each_rebalance_is_explained() {
    let mut bench = Bench::new();
    let mut threads = ["a", "b"].map(|id| bench.join_streams(id).0);
    bench.settle_streams(&mut threads);
    bench.set("streams.num.standby.replicas", 1);
    bench.settle_streams(&mut threads);
    bench.streams(StreamsGroupHeartbeatRequest { member_epoch: -1, ..threads[0].short() });
    bench.settle_streams(&mut threads[1..]);
    bench.pass_ms(45_000);
    let text =
        crate::group::encode_rebalances(&bench.core().soft.histories.of("g").expect("it has rebalanced").describe(&[]));
    let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split('\t').collect()).collect();
    let said: Vec<_> = lines.iter().map(|line| (line[0], line[3])).collect();
    let expected = [
        ("6", "c-b sent no heartbeat in time"),
        ("5", "c-a left"),
        ("4", "settings of the group changed"),
        ("3", "c-b joined"),
        ("2", "c-a joined"),
    ];
    assert_eq!(said, expected);
    assert!(lines.iter().all(|line| line[2] != "-"), "all of them are over: {text}");
    let counted: Vec<_> = bench.core().rebalances.begun().filter(|(_, _, count)| *count > 0).collect();
    let of_streams = [("joined", 2), ("left", 1), ("silent", 1), ("settings", 1)];
    assert_eq!(counted, of_streams.map(|(cause, count)| ("streams", cause, count)));
}

#[test]
fn members_go_when_they_say_so_or_fall_silent() {
    let mut bench = Bench::new();
    let (a, _) = bench.join_streams("a");
    let (mut b, _) = bench.join_streams("b");
    let response = bench.streams(StreamsGroupHeartbeatRequest { member_epoch: -1, ..a.short() });
    assert_eq!((response.error_code, response.member_epoch), (OK, -1));
    bench.settle_streams(std::slice::from_mut(&mut b));
    assert_eq!(b.active.len(), 6);
    assert_eq!(bench.streams(a.short()).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    bench.pass_ms(45_000);
    assert_eq!(bench.list(&[], &[]), ["g Empty streams"]);
    // Then the id is free for other protocols, and the other way round.
    bench.stable_group(1);
    assert_eq!(bench.list(&[], &[]), ["g Stable classic"]);
}

#[test]
fn who_does_not_give_up_tasks_in_time_is_out() {
    let mut bench = Bench::new();
    let (mut a, _) = bench.join_streams("a");
    bench.join_streams("b");
    for _ in 0..7 {
        bench.pass_ms(10_000);
        // It learns that it has to, and never confirms it.
        let response = bench.streams(a.short());
        if response.error_code != OK {
            assert_eq!(response.error_code, ErrorCode::UNKNOWN_MEMBER_ID);
            return;
        }
        a.epoch = response.member_epoch;
    }
    panic!("it is still there");
}

#[test]
fn a_lost_answer_costs_a_member_nothing() {
    let mut bench = Bench::new();
    let mut threads = ["a", "b"].map(|id| bench.join_streams(id).0);
    bench.settle_streams(&mut threads);
    let [mut a, b] = threads;
    // The answer that gives `a` the tasks of `b` gets lost.
    bench.streams(StreamsGroupHeartbeatRequest { member_epoch: -1, ..b.short() });
    assert_eq!(given(&bench.streams(a.report()).active_tasks.unwrap()).len(), 6);
    // Without its tasks, it could be anyone from that epoch.
    assert_eq!(bench.streams(a.short()).error_code, ErrorCode::FENCED_MEMBER_EPOCH);
    assert_eq!(bench.streams(Thread { epoch: 9, ..a.clone() }.report()).error_code, ErrorCode::FENCED_MEMBER_EPOCH);
    let request = a.report();
    bench.run(&mut a, request);
    assert_eq!(a.active.len(), 6, "it learns of the tasks from the next answer");
    assert_eq!(bench.streams(a.report()).active_tasks, None, "it has them");
    // The answer that takes half of them away gets lost, too.
    let (mut b, _) = bench.join_streams("b");
    assert_eq!(given(&bench.streams(a.report()).active_tasks.unwrap()).len(), 3);
    let request = a.report();
    bench.run(&mut a, request);
    assert_eq!(a.active.len(), 3, "it learns what to give up");
    for thread in [&mut a, &mut b] {
        let request = thread.report();
        bench.run(thread, request);
    }
    assert_eq!(a.active.union(&b.active).count(), 6);
}

#[test]
fn a_lost_answer_is_not_repeated_while_an_assignment_is_due() {
    let mut bench = Bench::new();
    let mut threads = ["a", "b"].map(|id| bench.join_streams(id).0);
    bench.settle_streams(&mut threads);
    let [a, b] = &mut threads;
    bench.set("streams.assignment.interval.ms", 1_000);
    bench.pass_ms(1_000);
    bench.set("streams.num.standby.replicas", 1);
    // Neither thread reports what it has, as if it had missed all answers.
    let none = |thread: &Thread| Thread { epoch: thread.epoch, ..Thread::new(&thread.id) }.report();
    let had = a.clone();
    assert!(!given(&bench.streams(none(a)).standby_tasks.unwrap()).is_empty(), "this is the new assignment");
    bench.run(b, none(b));
    bench.set("streams.num.standby.replicas", 0);
    let response = bench.streams(none(&had));
    assert_eq!((response.active_tasks, response.standby_tasks), (None, None), "others come within a second");
    bench.pass_ms(1_000);
    bench.set("streams.num.standby.replicas", 1);
    let response = bench.streams(Thread { epoch: response.member_epoch, ..had }.short());
    assert_eq!(given(&response.active_tasks.unwrap()), a.active, "even if they are the same as before");
}

#[test]
fn one_member_can_stop_the_whole_application() {
    let mut bench = Bench::new();
    let (a, _) = bench.join_streams("a");
    let (mut b, _) = bench.join_streams("b");
    bench.streams(StreamsGroupHeartbeatRequest { shutdown_application: true, ..a.short() });
    let request = b.short();
    assert_eq!(bench.run(&mut b, request), [4]);
    for thread in [a, b] {
        bench.streams(StreamsGroupHeartbeatRequest { member_epoch: -1, ..thread.short() });
    }
    assert_eq!(bench.join_streams("c").1, [] as [i8; 0], "the next run starts afresh");
}

#[test]
fn members_learn_where_to_ask_for_state() {
    let mut bench = Bench::new();
    let endpoint = RequestEndpoint { host: "here".into(), port: 80 };
    let a = Thread::new("a");
    let response = bench.streams(StreamsGroupHeartbeatRequest { user_endpoint: Some(endpoint), ..a.join() });
    let endpoints = response.partitions_by_user_endpoint.unwrap();
    assert_eq!((endpoints.len(), endpoints[0].user_endpoint.port), (1, 80));
    let topics: Vec<_> =
        endpoints[0].active_partitions.iter().map(|of| (of.topic.to_string(), of.partitions.len())).collect();
    assert_eq!(topics, [("t1".to_owned(), 3), ("t8".to_owned(), 3)]);
    let endpoint_information_epoch = response.endpoint_information_epoch;
    let again = StreamsGroupHeartbeatRequest { endpoint_information_epoch, ..Thread { epoch: 2, ..a }.short() };
    assert_eq!(bench.streams(again).partitions_by_user_endpoint, None, "it knows them");
}

#[test]
fn commits_need_an_epoch_in_which_the_member_had_the_task() {
    let mut bench = Bench::new();
    let (a, _) = bench.join_streams("a");
    let commit = Commit { member_id: "a", generation: a.epoch, ..Commit::default() };
    assert_eq!(bench.commit(commit), OK);
    bench.set("streams.num.standby.replicas", 1);
    assert_eq!(bench.streams(a.report()).member_epoch, 3);
    assert_eq!(bench.commit(commit), OK, "it has had the task since epoch 2");
    for generation in [1, 4] {
        assert_eq!(bench.commit(Commit { generation, ..commit }), ErrorCode::STALE_MEMBER_EPOCH);
    }
    assert_eq!(bench.commit(Commit { topic: "t5", ..commit }), ErrorCode::STALE_MEMBER_EPOCH);
    assert_eq!(bench.commit(Commit { member_id: "b", ..commit }), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(bench.commit(Commit::default()), ErrorCode::UNKNOWN_MEMBER_ID, "the group has members");
}

#[test]
fn what_cannot_be_is_refused() {
    let mut bench = Bench::new();
    let join = Thread::new("a").join();
    let (invalid, topology) = (ErrorCode::INVALID_REQUEST, ErrorCode::STREAMS_INVALID_TOPOLOGY);
    let with = |change: fn(&mut Topology<'static>)| {
        let mut topology = word_count();
        change(&mut topology);
        StreamsGroupHeartbeatRequest { topology: Some(topology), ..join.clone() }
    };
    for (request, error) in [
        (StreamsGroupHeartbeatRequest { group_id: "".into(), ..join.clone() }, invalid),
        (StreamsGroupHeartbeatRequest { member_id: " ".into(), ..join.clone() }, invalid),
        (StreamsGroupHeartbeatRequest { instance_id: Some("".into()), ..join.clone() }, invalid),
        (StreamsGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..join.clone() }, invalid),
        (StreamsGroupHeartbeatRequest { standby_tasks: None, ..join.clone() }, invalid),
        (StreamsGroupHeartbeatRequest { topology: None, ..join.clone() }, invalid),
        (StreamsGroupHeartbeatRequest { member_epoch: -2, ..join.clone() }, invalid),
        (StreamsGroupHeartbeatRequest { process_id: Some("x".repeat(40_000).into()), ..join.clone() }, invalid),
        (with(|of| of.epoch = -1), topology),
        (with(|of| of.subtopologies[1].subtopology_id = "0".into()), topology),
        (with(|of| of.subtopologies[1].state_changelog_topics[0].partitions = 3), topology),
        (with(|of| of.subtopologies[0].repartition_sink_topics.clear()), topology),
        (with(|of| of.subtopologies[0].source_topics.clear()), topology),
        (
            StreamsGroupHeartbeatRequest { topology: None, ..Thread { epoch: 1, ..Thread::new("a") }.short() },
            ErrorCode::GROUP_ID_NOT_FOUND,
        ),
    ] {
        let response = bench.streams(request.clone());
        assert_eq!(response.error_code, error, "{request:?}");
        assert!(response.error_message.is_some());
    }
    assert!(bench.log.is_empty());
    bench.join_streams("a");
    assert_eq!(bench.streams(with(|of| of.epoch = 1)).error_code, invalid, "a group keeps its topology");
}

#[test]
fn new_joined_topics_take_the_size_of_another_repartition_topic_and_existing_ones_keep_theirs() {
    let mut bench = Bench::new();
    bench.change_topics(|topics| {
        topics.retain(|topic, _| *topic < 6);
        topics.insert(1, 5);
    });
    let own = |name: &'static str, partitions| TopicInfo { name: name.into(), partitions, ..TopicInfo::default() };
    let reads = |id: &'static str, topics: Vec<TopicInfo<'static>>| Subtopology {
        subtopology_id: id.into(),
        repartition_source_topics: topics,
        ..Subtopology::default()
    };
    let joined = protocol::messages::streams_group_heartbeat::CopartitionGroup {
        repartition_source_topics: vec![0, 1],
        ..Default::default()
    };
    let fills = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t1".into()],
        repartition_sink_topics: vec!["t6".into(), "t7".into(), "t8".into()],
        ..Subtopology::default()
    };
    let joins = Subtopology { copartition_groups: vec![joined], ..reads("1", vec![own("t6", 0), own("t7", 0)]) };
    let topology = Topology { epoch: 0, subtopologies: vec![fills, joins, reads("2", vec![own("t8", 2)])] };
    let created = |bench: &mut Bench| {
        bench.streams(StreamsGroupHeartbeatRequest { topology: Some(topology.clone()), ..Thread::new("a").join() });
        let Some(Effect::CreateTopics { topics, .. }) = bench.effects.pop() else { panic!() };
        Vec::from_iter(topics.iter().map(|topic| format!("{}={}", topic.name, topic.partitions)))
    };
    assert_eq!(created(&mut bench), ["t6=2", "t7=2", "t8=2"]);
    bench.change_topics(|topics| _ = topics.insert(6, 5));
    assert_eq!(created(&mut bench), ["t7=5", "t8=2"]);
}

#[test]
fn joined_topics_get_the_same_number_of_partitions() {
    let mut bench = Bench::new();
    bench.change_topics(|topics| {
        topics.retain(|topic, _| *topic < 8);
        topics.insert(2, 7);
    });
    // `t1` with 3 partitions goes through `t8`, and is joined with `t2`, which has 7.
    let mut topology = word_count();
    topology.subtopologies[1].source_topics = vec!["t2".into()];
    topology.subtopologies[1].copartition_groups =
        vec![protocol::messages::streams_group_heartbeat::CopartitionGroup {
            source_topics: vec![0],
            repartition_source_topics: vec![0],
            ..Default::default()
        }];
    let request = StreamsGroupHeartbeatRequest { topology: Some(topology.clone()), ..Thread::new("a").join() };
    assert_eq!(bench.streams(request).status.unwrap()[0].status_code, 3);
    let Some(Effect::CreateTopics { topics, .. }) = bench.effects.pop() else { panic!() };
    assert!(topics.iter().all(|topic| topic.partitions == 7), "{topics:?}");
    // The application insists on another number.
    let mut bench = Bench::new();
    bench.change_topics(|topics| _ = topics.insert(2, 7));
    topology.subtopologies[1].repartition_source_topics[0].partitions = 3;
    let request = StreamsGroupHeartbeatRequest { topology: Some(topology), ..Thread::new("a").join() };
    assert_eq!(bench.streams(request).status.unwrap()[0].status_code, 2);
}

/// KAFKA-20442.
#[test]
fn an_empty_group_has_no_pending_assignment_and_assigns_at_once() {
    let mut bench = Bench::new();
    bench.set("streams.assignment.interval.ms", 1_000);
    let (a, _) = bench.join_streams("a");
    bench.streams(StreamsGroupHeartbeatRequest { member_epoch: -1, ..a.short() });
    let group = bench.describe_streams();
    assert_eq!((group.group_epoch, group.assignment_epoch), (3, 3));
    assert_eq!(bench.join_streams("b").0.active.len(), 6);
}

#[test]
fn members_learn_of_a_changed_or_removed_endpoint() {
    let mut bench = Bench::new();
    let mut threads = ["a", "b"].map(|id| bench.join_streams(id).0);
    bench.settle_streams(&mut threads);
    let [mut a, mut b] = threads;
    let mut endpoint_information_epoch = 0;
    for (rejoins, port) in [(true, Some(80)), (false, Some(81)), (true, None)] {
        let user_endpoint = port.map(|port| RequestEndpoint { host: "here".into(), port });
        let request = if rejoins { a.join() } else { a.report() };
        bench.run(&mut a, StreamsGroupHeartbeatRequest { user_endpoint, ..request });
        let response = bench.streams(StreamsGroupHeartbeatRequest { endpoint_information_epoch, ..b.report() });
        (b.epoch, endpoint_information_epoch) = (response.member_epoch, response.endpoint_information_epoch);
        let endpoints = response.partitions_by_user_endpoint.expect("the endpoints have changed");
        assert_eq!(endpoints.first().map(|of| of.user_endpoint.port), port);
    }
}

#[test]
fn a_missing_rack_tag_is_reported_only_to_clients_that_know_the_status() {
    for (version, tags, expected) in [(1, &["zone"][..], true), (1, &["zone", "rack"], false), (0, &[], false)] {
        let mut bench = Bench::new();
        bench.topics.0.lock().unwrap().rack_aware_tags = "rack,zone";
        let tags = tags.iter().map(|key| KeyValue { key: (*key).into(), value: "a".into() });
        let join = StreamsGroupHeartbeatRequest { client_tags: Some(tags.collect()), ..Thread::new("a").join() };
        let Response::StreamsGroupHeartbeat(response, _) = bench.ask(version, Body::StreamsGroupHeartbeat(join)) else {
            panic!()
        };
        assert_eq!(response.status.unwrap().iter().any(|status| status.status_code == 6), expected, "v{version}");
    }
}
