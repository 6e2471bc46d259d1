use protocol::{
    ErrorCode,
    messages::elect_leaders::{ElectLeadersRequest, TopicPartitions},
    types::LeaderEpoch,
};

use super::*;
use crate::{controller::elections::ELECTIONS_MAX, image::LeaderRecoveryState};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Asks for elections in partitions of topics; `None` is all. Returns the partitions that are in the answer.
fn elect(world: &mut World, election_type: i8, topics: Option<&[(&str, &[i32])]>) -> Vec<(i32, ErrorCode)> {
    let topics = topics.map(|topics| {
        let asked = topics.iter().map(|&(topic, of)| TopicPartitions { topic: topic.into(), partitions: of.to_vec() });
        asked.collect()
    });
    let response = world.ask(&ElectLeadersRequest { election_type, topic_partitions: topics, timeout_ms: 1 });
    assert_eq!(response.error_code, ErrorCode::NONE);
    let results = response.replica_election_results.into_iter().flat_map(|topic| topic.partition_result);
    results.map(|result| (result.partition_id, result.error_code)).collect()
}

fn leader(world: &World, partition: i32) -> Option<i32> {
    world.partition("t", partition).leader.map(|leader| leader.0)
}

/// The topic `t`: broker 1 is the preferred leader of partitions 0 and 2, but broker 2 leads everything.
fn unbalanced() -> World {
    let mut world = World::of(2);
    world.create_on("t", &[&[1, 2], &[2, 1], &[1, 2]]);
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(1) };
    world.ask(&fenced);
    world.beat(1, false);
    assert_eq!([0, 1, 2].map(|partition| leader(&world, partition)), [Some(2); 3]);
    world
}

/// Brings broker 1 back into the ISR of a partition.
fn catch_up(world: &mut World, partition: i32) {
    world.change("t", partition, PartitionChangeRecord { isr: Some(ids(&[2, 1])), ..Default::default() });
}

#[test]
fn a_preferred_leader_returns_once_it_is_in_sync() {
    let mut world = unbalanced();
    let asked: Option<&[(&str, &[i32])]> = Some(&[("t", &[0, 1]), ("t", &[9]), ("u", &[0])]);
    let (late, no_need, unknown) = (
        ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
        ErrorCode::ELECTION_NOT_NEEDED,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    );
    assert_eq!(elect(&mut world, PREFERRED, asked), [(0, late), (1, no_need), (9, unknown), (0, unknown)]);
    catch_up(&mut world, 0);
    assert_eq!(elect(&mut world, PREFERRED, Some(&[("t", &[0, 0])])), [(0, ErrorCode::NONE), (0, no_need)]);
    let partition = world.partition("t", 0);
    assert_eq!((partition.leader, partition.leader_epoch), (Some(BrokerId(1)), LeaderEpoch(2)));
    assert_eq!(partition.isr, ids(&[2, 1]));
}

#[test]
fn elections_in_all_partitions_are_answered_where_there_was_something_to_do() {
    let mut world = unbalanced();
    catch_up(&mut world, 2);
    let late = ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE;
    assert_eq!(elect(&mut world, PREFERRED, None), [(0, late), (2, ErrorCode::NONE)]);
    assert_eq!(leader(&world, 2), Some(1));
}

#[test]
fn an_unclean_election_takes_any_replica_and_says_so() {
    let mut world = unbalanced();
    world.beat(2, true);
    assert_eq!(leader(&world, 0), None);
    assert_eq!(elect(&mut world, UNCLEAN, Some(&[("t", &[0])])), [(0, ErrorCode::NONE)]);
    let partition = world.partition("t", 0);
    assert_eq!((partition.leader, partition.isr), (Some(BrokerId(1)), ids(&[1])));
    assert_eq!(partition.leader_recovery_state, LeaderRecoveryState::Recovering);
    assert_eq!(elect(&mut world, UNCLEAN, Some(&[("t", &[0])])), [(0, ErrorCode::ELECTION_NOT_NEEDED)]);
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(1) };
    world.ask(&fenced);
    assert_eq!(elect(&mut world, UNCLEAN, Some(&[("t", &[0])])), [(0, ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE)]);
}

#[test]
fn an_unknown_election_type_is_42() {
    let mut world = World::up();
    let request = ElectLeadersRequest { election_type: 2, ..ElectLeadersRequest::default() };
    assert_eq!(world.ask(&request).error_code, ErrorCode::INVALID_REQUEST);
}

/// Applies everything that is due after this time, and returns how many decisions that took.
fn run(world: &mut World, timetable: &mut Timetable, seconds: u64) -> usize {
    world.now = world.now.plus_ms(seconds * 1000);
    world.sessions = Sessions::begin(SESSION_MS, world.controller.image(), world.now);
    let mut decisions = 0;
    while let Some(outcome) = world.controller.due(&world.sessions, timetable, world.now) {
        world.apply(outcome);
        decisions += 1;
    }
    assert!(world.controller.next_due(&world.sessions, timetable) > world.now);
    decisions
}

#[test]
fn leaders_are_balanced_every_five_minutes_unless_that_is_switched_off() {
    let mut world = unbalanced();
    catch_up(&mut world, 0);
    let mut timetable = Timetable::begin(world.controller.layers(), world.now);
    assert_eq!(run(&mut world, &mut timetable, 299), 0);
    assert_eq!(run(&mut world, &mut timetable, 1), 1);
    assert_eq!((leader(&world, 0), leader(&world, 2)), (Some(1), Some(2)));
    catch_up(&mut world, 2);
    assert_eq!(run(&mut world, &mut timetable, 299), 0);
    let off = [("auto.leader.rebalance.enable".to_owned(), "false".to_owned())].into();
    let mut never = Timetable::begin(crate::config::BrokerLayers::of_file(&off), Monotonic::default());
    assert_eq!(run(&mut world, &mut never, 1), 0);
    assert_eq!(run(&mut world, &mut timetable, 0), 1);
    assert_eq!(leader(&world, 2), Some(1));
}

#[test]
fn a_thousand_elections_are_one_decision() {
    let mut world = World::of(2);
    let partitions = vec![&[1, 2][..]; ELECTIONS_MAX + 1];
    world.create_on("t", &partitions);
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(1) };
    world.ask(&fenced);
    world.beat(1, false);
    (0..partitions.len() as i32).for_each(|partition| catch_up(&mut world, partition));
    let mut timetable = Timetable::begin(world.controller.layers(), world.now);
    assert_eq!(run(&mut world, &mut timetable, 300), 2);
    assert_eq!(leader(&world, ELECTIONS_MAX as i32), Some(1));
}

#[test]
fn a_topic_that_allows_it_gets_an_unclean_leader_after_a_while() {
    let mut world = unbalanced();
    world.create_on("u", &[&[1, 2]]);
    world.change("u", 0, PartitionChangeRecord { isr: Some(ids(&[1])), ..Default::default() });
    world.beat(2, true);
    assert_eq!(leader(&world, 0), None);
    let mut timetable = Timetable::begin(world.controller.layers(), world.now);
    assert_eq!(run(&mut world, &mut timetable, 300), 0);
    world.set("t", "unclean.leader.election.enable", "true");
    assert_eq!(run(&mut world, &mut timetable, 299), 0);
    assert_eq!(run(&mut world, &mut timetable, 1), 1);
    assert_eq!([0, 1, 2].map(|partition| leader(&world, partition)), [Some(1); 3]);
}

#[test]
fn a_broker_that_refuses_gives_way_only_where_another_is_in_sync() {
    let mut world = World::of(3);
    let topics: [(&str, &[i32]); 4] = [("led", &[1, 2, 3]), ("followed", &[2, 1]), ("alone", &[1]), ("last", &[1, 3])];
    topics.iter().for_each(|(name, replicas)| _ = world.create_on(name, &[replicas]));
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(3) };
    world.ask(&fenced);
    let before = ["alone", "last"].map(|topic| world.partition(topic, 0));
    world.controller.note_refusing(NODE, true);
    let outcome = world.controller.doubt_changed(NODE);
    world.apply(outcome);
    for topic in ["led", "followed"] {
        let partition = world.partition(topic, 0);
        assert_eq!((partition.leader, partition.isr), (Some(BrokerId(2)), ids(&[2])), "{topic}");
    }
    assert_eq!(["alone", "last"].map(|topic| world.partition(topic, 0)), before);
    assert!(world.controller.image().cluster.is_active(NODE));
    assert!(world.controller.doubt_changed(NODE).records.is_empty());
    // Nor does it get new partitions where others can have them.
    let created = world.create(CreatableTopic { replication_factor: 2, ..topic("new") });
    assert_eq!((created.error_code, world.partition("new", 0).isr), (ErrorCode::NONE, ids(&[2])));
}
