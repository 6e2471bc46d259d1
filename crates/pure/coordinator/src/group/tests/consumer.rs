//! Tests consumer groups: joining, moving partitions, leaving, and who may commit.

use protocol::messages::{
    consumer_group_describe::DescribedGroup as DescribedConsumerGroup,
    consumer_group_heartbeat::{
        Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, RequestTopicPartitions,
    },
};
use protocol::sorted::{SortedMap, SortedSet};

use super::*;

mod members;
mod migration;
mod random;

/// What a client of a consumer group knows.
#[derive(Clone, Debug, PartialEq)]
struct Consumer {
    id: String,
    instance: Option<&'static str>,
    epoch: i32,
    /// Topic and partition.
    has: SortedSet<(u8, i32)>,
}

impl Consumer {
    fn new(id: &str) -> Self {
        Self { id: id.into(), instance: None, epoch: 0, has: SortedSet::new() }
    }

    fn named(id: &str, instance: &'static str) -> Self {
        Self { instance: Some(instance), ..Self::new(id) }
    }

    /// A heartbeat with nothing new.
    fn short(&self) -> ConsumerGroupHeartbeatRequest<'static> {
        ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.clone().into(),
            member_epoch: self.epoch,
            instance_id: self.instance.map(Into::into),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    /// A heartbeat that says what the client has.
    fn report(&self) -> ConsumerGroupHeartbeatRequest<'static> {
        let partition = |(topic, partition): &(u8, i32)| RequestTopicPartitions {
            topic_id: topic_id(*topic),
            partitions: vec![*partition],
        };
        ConsumerGroupHeartbeatRequest {
            topic_partitions: Some(self.has.iter().map(partition).collect()),
            ..self.short()
        }
    }

    fn join(&self, topics: &[&'static str]) -> ConsumerGroupHeartbeatRequest<'static> {
        ConsumerGroupHeartbeatRequest {
            member_epoch: 0,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(topics.iter().map(|topic| (*topic).into()).collect()),
            topic_partitions: Some(Vec::new()),
            ..self.short()
        }
    }
}

fn given(assignment: &Assignment) -> SortedSet<(u8, i32)> {
    let topics = assignment.topic_partitions.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id.0[15], *partition))).collect()
}

impl Bench {
    fn consumer(&mut self, request: ConsumerGroupHeartbeatRequest<'_>) -> ConsumerGroupHeartbeatResponse<'static> {
        let Response::ConsumerGroupHeartbeat(response) = self.ask(1, Body::ConsumerGroupHeartbeat(request)) else {
            panic!()
        };
        response
    }

    /// Sends a request, and updates the client with the response.
    fn talk(&mut self, consumer: &mut Consumer, request: ConsumerGroupHeartbeatRequest<'_>) -> ErrorCode {
        let response = self.consumer(request);
        if response.error_code == OK {
            consumer.epoch = response.member_epoch;
            if let Some(assignment) = &response.assignment {
                consumer.has = given(assignment);
            }
        }
        response.error_code
    }

    fn join_consumer(&mut self, id: &str, topics: &[&'static str]) -> Consumer {
        let mut consumer = Consumer::new(id);
        let request = consumer.join(topics);
        assert_eq!(self.talk(&mut consumer, request), OK);
        consumer
    }

    /// All members send heartbeats until nothing changes any more.
    fn settle(&mut self, consumers: &mut [Consumer]) {
        for _ in 0..10 {
            let before = consumers.to_vec();
            for consumer in consumers.iter_mut() {
                let request = consumer.report();
                assert_eq!(self.talk(consumer, request), OK);
            }
            if before == consumers {
                return;
            }
        }
        panic!("the group does not settle: {consumers:?}");
    }

    /// Adds members to a consumer group, and lets them share the partitions of `t1`.
    pub(super) fn start_consumers(&mut self, ids: &[&str]) {
        let mut consumers: Vec<_> = ids.iter().map(|id| self.join_consumer(id, &["t1"])).collect();
        self.settle(&mut consumers);
    }

    fn describe_consumers(&mut self) -> DescribedConsumerGroup<'static> {
        let Response::ConsumerGroupDescribe(mut groups) = self.ask(1, Body::ConsumerGroupDescribe(vec!["g".into()]))
        else {
            panic!()
        };
        groups.remove(0)
    }

    pub(super) fn change_topics(&self, change: impl FnOnce(&mut SortedMap<u8, i32>)) {
        let mut topics = self.topics.0.lock().unwrap();
        topics.version += 1;
        change(&mut topics.partitions);
    }

    pub(super) fn record_types(&self, since: usize) -> Vec<i16> {
        self.log[since..].iter().map(|record| i16::from_be_bytes([record.key[0], record.key[1]])).collect()
    }
}

#[test]
fn the_first_member_gets_everything_in_the_second_epoch() {
    let mut bench = Bench::new();
    let consumer = bench.join_consumer("a", &["t1", "t2", "missing"]);
    assert_eq!((consumer.epoch, consumer.has.len()), (2, 6));
    assert_eq!(bench.record_types(0), [5, 3, 7, 6, 8], "in the order of Kafka");
    assert_eq!(bench.list(&[], &[]), ["g Stable consumer"]);
    // Kafka answers 5 s and 45 s unless a group has its own settings.
    let response = bench.consumer(consumer.short());
    assert_eq!((response.member_epoch, response.heartbeat_interval_ms, response.assignment), (2, 5_000, None));
    assert_eq!(bench.log.len(), 5, "a heartbeat that says nothing new writes nothing");
}

#[test]
fn partitions_move_without_ever_having_two_owners() {
    let mut bench = Bench::new();
    let mut a = bench.join_consumer("a", &["t1"]);
    bench.pass_ms(1_000);
    let mut b = bench.join_consumer("b", &["t1"]);
    assert_eq!((b.epoch, b.has.len()), (3, 0), "it waits for what `a` has to give up");
    assert_eq!(bench.list(&[], &[]), ["g Reconciling consumer"]);
    // `a` learns of it and stays in its epoch.
    let short = a.short();
    let response = bench.consumer(short.clone());
    let left = given(&response.assignment.unwrap());
    assert_eq!((response.member_epoch, left.len()), (2, 2));
    // A short heartbeat does not say that it has given anything up.
    assert_eq!(bench.consumer(short).member_epoch, 2);
    let request = b.short();
    bench.talk(&mut b, request);
    assert_eq!(b.has.len(), 0);
    // Now it says so.
    a.has = left;
    let request = a.report();
    bench.talk(&mut a, request);
    assert_eq!(a.epoch, 3);
    let request = b.short();
    bench.talk(&mut b, request);
    assert_eq!(b.has.len(), 1);
    assert_eq!(a.has.union(&b.has).count(), 3);
    assert_eq!(bench.list(&[], &[]), ["g Stable consumer"]);
}

#[test]
fn a_lost_answer_costs_a_member_nothing() {
    let mut bench = Bench::new();
    let a = bench.join_consumer("a", &["t1"]);
    bench.change_topics(|partitions| _ = partitions.insert(1, 4));
    // The answer with epoch 3 and the new partition gets lost.
    assert_eq!(bench.consumer(a.report()).member_epoch, 3);
    let response = bench.consumer(ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t1".into()]),
        ..a.report()
    });
    assert_eq!((response.error_code, response.member_epoch), (OK, 3));
    assert_eq!(given(&response.assignment.unwrap()).len(), 4);
    // Without its partitions, it could be anyone from that epoch.
    assert_eq!(bench.consumer(a.short()).error_code, ErrorCode::FENCED_MEMBER_EPOCH);
    assert_eq!(bench.consumer(Consumer { epoch: 9, ..a }.short()).error_code, ErrorCode::FENCED_MEMBER_EPOCH);
}

#[test]
fn a_group_follows_its_topics() {
    let mut bench = Bench::new();
    let mut a = bench.join_consumer("a", &["t1", "t2"]);
    bench.change_topics(|partitions| _ = partitions.remove(&2));
    bench.settle(std::slice::from_mut(&mut a));
    assert_eq!((a.epoch, a.has.len()), (3, 3));
    // Another topic does not concern it.
    bench.change_topics(|partitions| _ = partitions.remove(&5));
    bench.settle(std::slice::from_mut(&mut a));
    assert_eq!(a.epoch, 3);
}

#[test]
fn an_id_can_be_used_with_either_protocol_once_the_group_is_empty() {
    let mut bench = Bench::new();
    let a = bench.join_consumer("a", &["t1"]);
    assert_eq!(bench.commit(Commit { member_id: "a", generation: 2, offset: 5, ..Commit::default() }), OK);
    let left = bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..a.short() });
    assert_eq!((left.error_code, left.member_epoch), (OK, -1));
    let members = bench.stable_group(1);
    assert_eq!(bench.list(&[], &[]), ["g Stable classic"]);
    assert_eq!(bench.fetch("t1").0, 5, "its offsets stay");
    let id = members[0].member_id.to_string();
    bench.leave(&[(&id, None)]);
    assert_eq!(bench.join_consumer("b", &["t1"]).epoch, 2);
    assert_eq!(bench.list(&[], &[]), ["g Stable consumer"]);
    assert_eq!(bench.fetch("t1").0, 5);
    bench.restart();
    assert_eq!(bench.list(&[], &[]), ["g Stable consumer"]);
}

#[test]
fn a_group_is_described_with_what_its_members_have_and_will_have() {
    let mut bench = Bench::new();
    bench.join_consumer("a", &["t1"]);
    bench.join_consumer("b", &["t1"]);
    let group = bench.describe_consumers();
    assert_eq!(
        (group.group_state.to_string(), group.group_epoch, group.assignment_epoch),
        ("Reconciling".into(), 3, 3)
    );
    assert_eq!(group.assignor_name, "uniform");
    let count = |assignment: &protocol::messages::consumer_group_describe::Assignment<'_>| {
        assignment.topic_partitions.iter().map(|topic| topic.partitions.len()).sum::<usize>()
    };
    let members: Vec<_> = group
        .members
        .iter()
        .rev()
        .map(|member| (count(&member.assignment), count(&member.target_assignment)))
        .collect();
    assert_eq!(members, [(3, 2), (0, 1)]);
    assert_eq!((group.members[1].member_type, &group.members[1].client_host), (1, &"/127.0.0.1".into()));
    let classic = bench.describe();
    assert_eq!(classic.group_state, "Dead", "the classic API does not know it");
}

#[test]
fn what_cannot_be_is_refused() {
    let mut bench = Bench::new();
    let a = Consumer::new("a");
    let join = a.join(&["t1"]);
    let invalid = ErrorCode::INVALID_REQUEST;
    for (request, error) in [
        (ConsumerGroupHeartbeatRequest { group_id: "".into(), ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { member_id: "".into(), ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { instance_id: Some(" ".into()), ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { topic_partitions: None, ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { member_epoch: -2, ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { member_epoch: -3, ..join.clone() }, invalid),
        (ConsumerGroupHeartbeatRequest { member_id: "x".repeat(40_000).into(), ..join.clone() }, invalid),
        (
            ConsumerGroupHeartbeatRequest { server_assignor: Some("mine".into()), ..join.clone() },
            ErrorCode::UNSUPPORTED_ASSIGNOR,
        ),
        (ConsumerGroupHeartbeatRequest { member_epoch: 1, ..join.clone() }, ErrorCode::GROUP_ID_NOT_FOUND),
        (ConsumerGroupHeartbeatRequest { member_epoch: -1, ..join }, ErrorCode::GROUP_ID_NOT_FOUND),
    ] {
        let response = bench.consumer(request.clone());
        assert_eq!(response.error_code, error, "{request:?}");
        assert!(response.error_message.is_some());
    }
    assert!(bench.log.is_empty());
    bench.join_consumer("a", &["t1"]);
    assert_eq!(
        bench.consumer(Consumer { epoch: 2, ..Consumer::new("b") }.short()).error_code,
        ErrorCode::UNKNOWN_MEMBER_ID
    );
}
