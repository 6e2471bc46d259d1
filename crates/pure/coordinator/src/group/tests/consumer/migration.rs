//! Tests groups with members of both protocols.

use protocol::{
    sorted::SortedSet,
    stored::{consumer_protocol::ConsumerProtocolAssignment, prefixed, split_prefix},
};

use super::{super::super::Migration, *};

/// What a member of the classic protocol reads in its assignment.
fn read(assignment: &[u8]) -> SortedSet<(u8, i32)> {
    let (version, rest) = split_prefix(assignment).unwrap();
    let assignment: ConsumerProtocolAssignment<'_> = protocol::codec::decode_exact(rest, version).unwrap();
    let topics = assignment.assigned_partitions.iter();
    topics
        .flat_map(|topic| {
            let digit = topic.topic.to_string()[1..].parse().unwrap();
            topic.partitions.iter().map(move |partition| (digit, *partition))
        })
        .collect()
}

/// A subscription of the classic protocol to `t1`, with partitions that the member has.
fn subscription(has: &SortedSet<(u8, i32)>) -> Vec<u8> {
    use protocol::stored::consumer_protocol::{ConsumerProtocolSubscription, SubscriptionTopicPartition};
    let owned = SubscriptionTopicPartition {
        topic: "t1".into(),
        partitions: has.iter().map(|(_, partition)| *partition).collect(),
    };
    let subscription = ConsumerProtocolSubscription {
        topics: vec!["t1".into()],
        owned_partitions: vec![owned],
        ..ConsumerProtocolSubscription::default()
    };
    prefixed(1, &subscription, 1).unwrap()
}

/// A classic group whose only member reads all of `t1`.
fn classic_group(bench: &mut Bench) -> (String, SortedSet<(u8, i32)>) {
    let all: SortedSet<_> = (0..3).map(|partition| (1, partition)).collect();
    let metadata = subscription(&SortedSet::new());
    let (id, token) = bench.enter(Join { protocols: &[("range", &metadata)], ..Join::default() });
    bench.pass_ms(0);
    let joined = bench.joined(token);
    let assignment = {
        use protocol::stored::consumer_protocol::AssignmentTopicPartition;
        let topic = AssignmentTopicPartition { topic: "t1".into(), partitions: vec![0, 1, 2] };
        prefixed(1, &ConsumerProtocolAssignment { assigned_partitions: vec![topic], user_data: None }, 1).unwrap()
    };
    let request = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: 1,
        member_id: joined.member_id.borrowed(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id.borrowed(),
            assignment: assignment.into(),
        }],
        ..SyncGroupRequest::default()
    };
    let token = bench.send(5, Body::SyncGroup(request));
    assert_eq!(read(&bench.synced(token).assignment), all);
    (id, all)
}

/// The member joins and syncs until it is up to date.
fn follow(bench: &mut Bench, id: &str, has: &mut SortedSet<(u8, i32)>) -> i32 {
    let metadata = subscription(has);
    let joined = bench.join_now(Join { member_id: id, protocols: &[("range", &metadata)], ..Join::default() });
    assert_eq!((joined.error_code, joined.leader.is_empty()), (OK, true), "the coordinator assigns");
    let token = bench.sync(&joined, &[]);
    let synced = bench.synced(token);
    assert_eq!(synced.error_code, OK);
    *has = read(&synced.assignment);
    joined.generation_id
}

#[test]
fn a_group_moves_to_the_new_protocol_and_back_member_by_member() {
    let mut bench = Bench::new();
    let (old, mut has) = classic_group(&mut bench);
    let mut new = bench.join_consumer("new", &["t1"]);
    assert_eq!(bench.list(&[], &[]), ["g Reconciling consumer"]);
    assert_eq!((new.epoch, new.has.len()), (2, 0));
    // The old member learns that it has to join, gives up a partition, and joins again.
    assert_eq!(bench.heartbeat(&old, 1), ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(follow(&mut bench, &old, &mut has), 1);
    assert_eq!(has.len(), 2);
    assert_eq!(bench.heartbeat(&old, 1), ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(follow(&mut bench, &old, &mut has), 2);
    assert_eq!(bench.heartbeat(&old, 2), OK);
    bench.settle(std::slice::from_mut(&mut new));
    assert_eq!((new.has.len(), has.intersection(&new.has).count()), (1, 0));
    assert_eq!(bench.list(&[], &[]), ["g Stable consumer"]);
    assert_eq!(bench.commit(Commit { member_id: &old, generation: 2, ..Commit::default() }), OK);
    bench.restart();
    assert_eq!(bench.heartbeat(&old, 2), OK);
    // Without the new one, the group is a classic one again.
    assert_eq!(bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..new.short() }).error_code, OK);
    assert_eq!(bench.list(&[], &[]), ["g PreparingRebalance classic"]);
    let generation = bench.core().state.classic_groups().next().unwrap().1.generation;
    assert_eq!(bench.heartbeat(&old, generation), ErrorCode::REBALANCE_IN_PROGRESS);
    let metadata = subscription(&has);
    let joined = bench.join_now(Join { member_id: &old, protocols: &[("range", &metadata)], ..Join::default() });
    assert_eq!((joined.error_code, joined.leader == old.as_str()), (OK, true), "now it assigns itself");
}

#[test]
fn a_classic_member_that_does_not_join_again_is_removed() {
    let mut bench = Bench::new();
    let (old, _) = classic_group(&mut bench);
    let mut new = bench.join_consumer("new", &["t1"]);
    for _ in 0..12 {
        assert_eq!(bench.heartbeat(&old, 1), ErrorCode::REBALANCE_IN_PROGRESS);
        bench.pass_ms(5_000);
        let request = new.report();
        assert_eq!(bench.talk(&mut new, request), OK);
    }
    assert_eq!(bench.heartbeat(&old, 1), ErrorCode::UNKNOWN_MEMBER_ID);
    bench.pass_ms(1_000);
    bench.settle(std::slice::from_mut(&mut new));
    assert_eq!(new.has.len(), 3);
}

#[test]
fn classic_members_leave_a_consumer_group() {
    let mut bench = Bench::new();
    let (old, _) = classic_group(&mut bench);
    let mut new = bench.join_consumer("new", &["t1"]);
    let left = bench.leave(&[(&old, None), ("nobody", None)]);
    let errors: Vec<_> = left.members.iter().map(|member| member.error_code).collect();
    assert_eq!(errors, [OK, ErrorCode::UNKNOWN_MEMBER_ID]);
    bench.pass_ms(1_000);
    bench.settle(std::slice::from_mut(&mut new));
    assert_eq!(new.has.len(), 3);
}

#[test]
fn the_policy_decides_which_way_a_group_may_go() {
    let with = |upgrade, downgrade| {
        let consumer = ConsumerConfig { migration: Migration { upgrade, downgrade }, ..ConsumerConfig::default() };
        Bench::with(GroupConfig { initial_rebalance_delay_ms: 0, consumer, ..GroupConfig::default() })
    };
    let mut bench = with(false, true);
    classic_group(&mut bench);
    assert_eq!(bench.consumer(Consumer::new("new").join(&["t1"])).error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    let mut bench = with(true, false);
    classic_group(&mut bench);
    let new = bench.join_consumer("new", &["t1"]);
    bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..new.short() });
    assert_eq!(bench.list(&[], &["consumer"]).len(), 1, "it stays a consumer group");
    let mut bench = with(false, false);
    bench.join_consumer("new", &["t1"]);
    assert_eq!(bench.join_now(Join::default()).error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
}

#[test]
fn a_consumer_group_that_refuses_a_classic_member_does_not_name_it() {
    let mut bench = Bench::new();
    let (old, has) = classic_group(&mut bench);
    bench.join_consumer("new", &["t1"]);
    let metadata = subscription(&has);
    let refused = bench.join_now(Join { member_id: &old, protocols: &[("other", &metadata)], ..Join::default() });
    assert_eq!((refused.error_code, refused.member_id), (ErrorCode::INCONSISTENT_GROUP_PROTOCOL, "".into()));
}

#[test]
fn a_group_with_an_assignor_of_its_own_stays_classic() {
    let mut bench = Bench::new();
    let members = bench.stable_group(1);
    let response = bench.consumer(Consumer::new("new").join(&["t1"]));
    assert_eq!(response.error_code, ErrorCode::GROUP_ID_NOT_FOUND, "nobody can read what its leader assigned");
    assert_eq!(bench.heartbeat(&members[0].member_id.to_string(), 1), OK);
}

/// A member of the classic protocol and a static one of the new protocol, which share `t1`.
fn mixed_group(bench: &mut Bench) -> (String, Consumer) {
    let (old, mut has) = classic_group(bench);
    let mut new = Consumer::named("new", "i");
    let request = new.join(&["t1"]);
    assert_eq!(bench.talk(&mut new, request), OK);
    follow(bench, &old, &mut has);
    follow(bench, &old, &mut has);
    bench.settle(std::slice::from_mut(&mut new));
    assert_eq!((has.len(), new.has.len()), (2, 1));
    (old, new)
}

#[test]
fn a_group_that_goes_back_while_partitions_move_rebalances() {
    let mut bench = Bench::new();
    let (old, _) = classic_group(&mut bench);
    let mut new = Consumer::named("new", "i");
    let request = new.join(&["t1"]);
    assert_eq!(bench.talk(&mut new, request), OK);
    // The old member still has to give up the partitions for the new one.
    let metadata = subscription(&SortedSet::new());
    let join = Join { instance: Some("i"), protocols: &[("range", &metadata)], ..Join::default() };
    let back = bench.join_now(join);
    assert_eq!((back.error_code, bench.state()), (OK, "PreparingRebalance".to_owned()));
    let token = bench.sync(&back, &[]);
    assert_eq!(bench.synced(token).error_code, ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(bench.heartbeat(&old, back.generation_id), ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn who_takes_a_group_back_hears_the_protocol_of_all() {
    let mut bench = Bench::new();
    let (old, _) = mixed_group(&mut bench);
    let metadata = subscription(&SortedSet::new());
    let protocols: &[(&str, &[u8])] = &[("sticky", &metadata), ("range", &metadata)];
    let back = bench.join_now(Join { instance: Some("i"), protocols, ..Join::default() });
    assert_eq!((back.error_code, back.protocol_name.clone()), (OK, Some("range".into())));
    let token = bench.sync(&back, &[]);
    let synced = bench.synced(token);
    assert_eq!((synced.error_code, read(&synced.assignment).len()), (OK, 1));
    assert_eq!((bench.heartbeat(&old, back.generation_id), bench.state()), (OK, "Stable".to_owned()));
}

#[test]
fn members_that_speak_different_protocols_can_be_joined_during_a_rebalance() {
    let mut bench = Bench::new();
    let metadata = subscription(&SortedSet::new());
    let both: &[(&str, &[u8])] = &[("sticky", &metadata), ("range", &metadata)];
    let (first, token) = bench.enter(Join { protocols: both, ..Join::default() });
    let (second, other) = bench.enter(Join { protocols: &[("range", &metadata)], ..Join::default() });
    bench.pass_ms(0);
    let (joined, _) = (bench.joined(token), bench.joined(other));
    bench.join_consumer("new", &["t1"]);
    let token = bench.sync(&joined, &[]);
    assert_eq!(bench.synced(token).error_code, ErrorCode::REBALANCE_IN_PROGRESS, "{first} is to join again");

    // The group reads with `range`, and a client joins that does not support it.
    let mut bench = Bench::new();
    let (_, token) = bench.enter(Join { protocols: &[both[1], both[0]], ..Join::default() });
    bench.pass_ms(0);
    assert_eq!(bench.joined(token).protocol_name, Some("range".into()), "{second}");
    let (_, parked) = bench.enter(Join { protocols: &both[..1], ..Join::default() });
    bench.join_consumer("new", &["t1"]);
    assert_eq!(bench.joined(parked).error_code, ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn classic_members_that_are_left_alone_in_a_consumer_group_get_all_partitions() {
    let consumer =
        ConsumerConfig { migration: Migration { upgrade: true, downgrade: false }, ..ConsumerConfig::default() };
    let mut bench = Bench::with(GroupConfig { initial_rebalance_delay_ms: 0, consumer, ..GroupConfig::default() });
    let (old, new) = mixed_group(&mut bench);
    assert_eq!(bench.heartbeat(&old, 2), OK);
    assert_eq!(bench.consumer(ConsumerGroupHeartbeatRequest { member_epoch: -1, ..new.short() }).error_code, OK);
    assert_eq!(bench.heartbeat(&old, 2), ErrorCode::REBALANCE_IN_PROGRESS);
    let mut has = SortedSet::new();
    let epoch = follow(&mut bench, &old, &mut has);
    assert_eq!((has.len(), bench.heartbeat(&old, epoch)), (3, OK));
    bench.change_topics(|topics| _ = topics.insert(2, 5));
    assert_eq!(bench.heartbeat(&old, epoch), OK, "it does not read that topic");
    bench.change_topics(|topics| _ = topics.insert(1, 5));
    assert_eq!(bench.heartbeat(&old, epoch), ErrorCode::REBALANCE_IN_PROGRESS);
    let epoch = follow(&mut bench, &old, &mut has);
    assert_eq!((has.len(), bench.heartbeat(&old, epoch)), (5, OK));
}
