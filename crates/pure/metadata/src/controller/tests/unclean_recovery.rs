use protocol::{
    messages::assign_replicas_to_dirs::{
        AssignReplicasToDirsRequest, RequestDirectoryData, RequestPartitionData, RequestTopicData,
    },
    messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest},
    stored::metadata::FeatureLevelRecord,
    types::LeaderEpoch,
};

use super::{
    reassignments::{agree, reassign},
    *,
};
use crate::{
    controller::{
        brokers::EMPTY_DISK_EPOCH,
        unclean_recovery::{LogEnd, PartitionKey, Question},
    },
    image::{LeaderRecoveryState, directory},
};

mod diverged_logs;

/// Linux writes records within 40 s, and a dead leader is fenced a session later.
const RECENT_MS: u64 = 40_000 + SESSION_MS;

/// Three brokers that lead and follow a partition of the topic `t`, which needs `min_isr` replicas in sync.
fn three(min_isr: &'static str) -> World {
    let mut world = World::of(3);
    world.create_on("t", &[&[1, 2, 3]]);
    world.set("t", "min.insync.replicas", min_isr);
    world
}

fn leader(world: &World) -> Option<i32> {
    world.partition("t", 0).leader.map(|leader| leader.0)
}

/// A broker registers after an unclean stop, and is unfenced.
fn restart(world: &mut World, id: i32) {
    let incarnation = world.log_end as u8;
    world.join(id, incarnation);
}

/// A broker comes back with a newly formatted disk, and makes an empty log there.
fn restart_with_new_disk(world: &mut World, id: i32) {
    let new = Uuid([0xe0 + id as u8; 16]);
    let request = BrokerRegistrationRequest { log_dirs: vec![new], ..registration_of(id, world.log_end as u8) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
    world.apply(outcome);
    world.beat(id, false);
    assign(world, id, new);
}

/// A broker says in which directory its replica is.
fn assign(world: &mut World, id: i32, directory: Uuid) {
    let (topic_id, broker_epoch) = (world.controller.image().topics.id("t").unwrap(), world.epoch(id));
    let topics = vec![RequestTopicData { topic_id, partitions: vec![RequestPartitionData { partition_index: 0 }] }];
    let directories = vec![RequestDirectoryData { id: directory, topics }];
    let request = AssignReplicasToDirsRequest { broker_id: BrokerId(id), broker_epoch, directories };
    let outcome = world.controller.assign_replicas_to_dirs(&request).unwrap();
    world.apply(outcome);
}

/// A broker that is asked says where its log ends, and the controller decides.
fn answer(world: &mut World, id: i32, epoch: i32, offset: i64) {
    report(world, id, LogEnd::new(LeaderEpoch(epoch), Offset(offset)));
}

fn report(world: &mut World, id: i32, end: LogEnd) {
    let wanted = world.controller.logs_to_compare(BrokerId(id), None, 10);
    let [(question, name)] = &wanted[..] else { panic!("broker {id} is not asked: {wanted:?}") };
    assert_eq!(&**name, "t");
    world.controller.note_log_ends(BrokerId(id), world.epoch(id), &[(*question, Some(end))]);
    decide(world, question.key);
}

fn decide(world: &mut World, key: PartitionKey) {
    let outcome = world.controller.elect_longest_logs([&key], &world.sessions);
    world.apply(outcome);
}

fn stop(world: &mut World, id: i32) {
    while !world.beat(id, true).should_shut_down {
        (1..=3).filter(|other| *other != id).for_each(|other| _ = world.beat(other, false));
    }
}

#[test]
pub(super) fn after_a_power_cut_a_broker_with_a_new_disk_empties_nobody_in_whatever_order_they_return() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        let mut world = three("2");
        for id in order {
            if id == 3 { restart_with_new_disk(&mut world, id) } else { restart(&mut world, id) }
        }
        assert_eq!(leader(&world), None, "{order:?}");
        for (id, epoch, offset) in [(3, -1, 0), (1, 0, 300), (2, 0, 300)] {
            assert_eq!(leader(&world), None, "{order:?}");
            answer(&mut world, id, epoch, offset);
        }
        let partition = world.partition("t", 0);
        assert_eq!((partition.leader, partition.isr), (Some(NODE), ids(&[1])), "{order:?}");
        assert_eq!(partition.leader_recovery_state, LeaderRecoveryState::Recovering);
        assert_eq!(partition.last_known_elr, []);
    }
}

#[test]
fn a_replica_that_has_left_its_place_on_a_full_disk_is_compared_too() {
    let waiting = || {
        let mut world = three("1");
        let place = world.partition("t", 0).directory(BrokerId(2)).unwrap();
        assign(&mut world, 2, directory::LOST);
        [3, 1].into_iter().for_each(|id| restart(&mut world, id));
        [3, 1].into_iter().for_each(|id| answer(&mut world, id, -1, 0));
        assert_eq!(leader(&world), None);
        let key = (world.controller.image().topics.id("t").unwrap(), 0);
        (world, key, place)
    };
    let (mut world, key, place) = waiting();
    answer(&mut world, 2, 0, 300);
    assert_eq!(leader(&world), None);
    assign(&mut world, 2, place);
    decide(&mut world, key);
    assert_eq!(leader(&world), Some(2));

    let (mut world, key, _) = waiting();
    world.controller.note_unknown_logs(
        BrokerId(2),
        world.epoch(2),
        &[Question { key, leader_epoch: world.partition("t", 0).leader_epoch }],
    );
    decide(&mut world, key);
    assert_eq!(leader(&world), Some(1), "a replica that is really lost holds up nothing");
}

#[test]
fn the_longest_log_leads_and_a_later_epoch_is_longer() {
    let of = |ends: [(i32, i64); 3]| {
        let mut world = three("2");
        (1..=3).for_each(|id| restart(&mut world, id));
        (1..).zip(ends).for_each(|(id, (epoch, offset))| answer(&mut world, id, epoch, offset));
        leader(&world).unwrap()
    };
    assert_eq!(of([(0, 300), (0, 320), (0, 310)]), 2);
    assert_eq!(of([(0, 300), (0, 320), (1, 310)]), 3);
    assert_eq!(of([(-1, 0), (-1, 0), (-1, 0)]), 1);
    // Apache Kafka names the epoch of the partition. If all records are deleted, their epoch is unknown.
    assert_eq!(of([(0, 300), (90, 320), (1, 310)]), 2);
    assert_eq!(of([(0, 300), (-1, 320), (-1, 0)]), 2);
}

#[test]
fn of_equal_logs_one_leads_that_has_seen_the_last_deletion_of_records() {
    let mut world = three("2");
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(1) };
    world.ask(&fenced);
    (1..=3).for_each(|id| restart(&mut world, id));
    // A log without records does not know its epoch.
    [(1, 0), (2, -1), (3, -1)].into_iter().for_each(|(id, epoch)| answer(&mut world, id, epoch, 300));
    assert_eq!(leader(&world), Some(2));
}

#[test]
fn a_partition_waits_for_every_replica_that_was_in_sync_but_not_for_others() {
    let mut world = three("2");
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(1) };
    world.ask(&fenced);
    assert_eq!(world.partition("t", 0).isr, ids(&[2, 3]));
    world.now = world.now.plus_ms(RECENT_MS);
    restart(&mut world, 2);
    restart(&mut world, 3);
    answer(&mut world, 2, 1, 300);
    assert_eq!(leader(&world), None, "broker 3 may have more");
    answer(&mut world, 3, 1, 290);
    assert_eq!(leader(&world), Some(2), "broker 1 is down, and has less");
}

/// Of two replicas, broker 2 has fallen behind and is gone. After `ms` milliseconds, broker 1 stops uncleanly and
/// returns at once. It has 100 records.
fn last_of_two(ms: u64) -> World {
    let mut world = one_fenced();
    world.now = world.now.plus_ms(ms);
    restart(&mut world, 1);
    answer(&mut world, 1, 0, 100);
    world
}

/// Applies what is due `ms` milliseconds later, and returns it.
fn pass(world: &mut World, timetable: &mut Timetable, ms: u64) -> Vec<Due> {
    world.now = world.now.plus_ms(ms);
    for id in [1, 2].into_iter().filter(|id| world.controller.image().cluster.is_active(BrokerId(*id))) {
        world.sessions.heard(BrokerId(id), world.epoch(id), Offset(world.log_end), Offset(world.log_end), world.now);
    }
    let mut done = Vec::new();
    while let Some(outcome) = world.controller.due(&world.sessions, timetable, world.now) {
        done.push(world.apply(outcome));
    }
    done
}

#[test]
fn a_replica_that_vanished_shortly_before_the_last_one_in_sync_may_have_more() {
    assert_eq!(leader(&last_of_two(RECENT_MS)), Some(1), "what broker 2 has is on the disk of broker 1");
    let mut world = last_of_two(RECENT_MS - 1);
    assert_eq!(leader(&world), None);
    restart(&mut world, 2);
    answer(&mut world, 2, 0, 110);
    assert_eq!(leader(&world), Some(2));
}

/// A new controller takes over an hour later. The log says that broker 2 has been away for long, or does not.
fn take_over(world: &mut World, is_long: bool) {
    world.now = world.now.plus_ms(3_600_000);
    world.controller = Controller::resume(1, Overrides::new(), world.controller.image().clone());
    let long = if is_long { ids(&[2]) } else { Vec::new() };
    let is_fenced = !world.controller.image().cluster.is_active(BrokerId(2));
    world.controller.take_over(if is_fenced { &long } else { &[] }, &long, world.now);
    world.sessions = Sessions::begin(SESSION_MS, world.controller.image(), world.now);
}

/// Of two replicas, broker 2 has fallen behind and is fenced.
fn one_fenced() -> World {
    let mut world = World::of(2);
    world.create_on("t", &[&[1, 2]]);
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(2) };
    world.ask(&fenced);
    world
}

#[test]
fn a_new_controller_waits_for_a_replica_unless_it_was_long_gone_when_the_leader_went() {
    for has_lost_directory in [false, true] {
        for (is_long, was_leaderless) in [(false, false), (true, false), (true, true)] {
            let mut world = one_fenced();
            if has_lost_directory {
                lose_directory(&mut world);
            }
            if was_leaderless {
                restart(&mut world, 1);
            }
            take_over(&mut world, is_long);
            restart(&mut world, 1);
            answer(&mut world, 1, 0, 100);
            let leads = (is_long && !was_leaderless).then_some(1);
            assert_eq!(leader(&world), leads, "{has_lost_directory} {is_long} {was_leaderless}");
        }
    }
}

#[test]
fn a_broker_that_was_long_gone_holds_up_nothing_if_it_returns_without_its_directory() {
    for is_controller_new in [false, true] {
        let mut world = one_fenced();
        world.now = world.now.plus_ms(RECENT_MS);
        if is_controller_new {
            take_over(&mut world, true);
        }
        restart(&mut world, 1);
        lose_directory(&mut world);
        answer(&mut world, 1, 0, 100);
        assert_eq!(leader(&world), Some(1));
    }
}

#[test]
fn the_log_notes_the_time_while_a_broker_is_fenced() {
    let mut world = last_of_two(0);
    let mut timetable = Timetable::begin(world.controller.layers(), world.now);
    assert_eq!(pass(&mut world, &mut timetable, 0), []);
    assert_eq!(pass(&mut world, &mut timetable, RECENT_MS - 1), []);
    assert_eq!(world.controller.next_due(&world.sessions, &timetable), world.now.plus_ms(1));
    assert_eq!(pass(&mut world, &mut timetable, 1), [Due::Time]);
    assert_eq!(pass(&mut world, &mut timetable, RECENT_MS), [Due::Time]);
    restart(&mut world, 2);
    for _ in 0..2 {
        assert_eq!(pass(&mut world, &mut timetable, RECENT_MS), []);
    }
}

/// Broker 2 returns without the directory of its replica.
fn lose_directory(world: &mut World) {
    let request = BrokerRegistrationRequest { log_dirs: vec![Uuid([0xee; 16])], ..registration_of(2, 0xee) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
    world.apply(outcome);
    world.beat(2, false);
}

#[test]
fn a_replica_whose_directory_failed_shortly_before_the_last_one_in_sync_may_have_more() {
    for (ms, leads) in [(RECENT_MS, Some(1)), (RECENT_MS - 1, None)] {
        let mut world = one_fenced();
        lose_directory(&mut world);
        world.now = world.now.plus_ms(ms);
        restart(&mut world, 1);
        answer(&mut world, 1, 0, 100);
        assert_eq!(leader(&world), leads);
        if leads.is_none() {
            restart(&mut world, 2);
            answer(&mut world, 2, 0, 110);
            assert_eq!(leader(&world), Some(2));
        }
    }
}

#[test]
fn a_replica_that_left_its_place_and_then_lost_its_directory_may_have_more() {
    let mut world = World::of(2);
    world.create_on("t", &[&[1, 2]]);
    assign(&mut world, 2, directory::LOST);
    lose_directory(&mut world);
    restart(&mut world, 1);
    let question = world.controller.logs_to_compare(BrokerId(2), None, 1)[0].0;
    world.controller.note_log_ends(BrokerId(2), world.epoch(2), &[(question, None)]);
    answer(&mut world, 1, 0, 100);
    assert_eq!(leader(&world), None);
    take_over(&mut world, true);
    world.controller.note_log_ends(BrokerId(2), world.epoch(2), &[(question, None)]);
    answer(&mut world, 1, 0, 100);
    assert_eq!(leader(&world), None, "a new controller waits too");
}

#[test]
fn the_log_notes_the_time_while_a_directory_is_away() {
    let mut world = World::of(2);
    world.create_on("t", &[&[1, 2]]);
    let mut timetable = Timetable::begin(world.controller.layers(), world.now);
    for ms in [0, RECENT_MS] {
        assert_eq!(pass(&mut world, &mut timetable, ms), []);
    }
    lose_directory(&mut world);
    assert_eq!(pass(&mut world, &mut timetable, 0), []);
    for _ in 0..2 {
        assert_eq!(pass(&mut world, &mut timetable, RECENT_MS), [Due::Time]);
    }
}

#[test]
fn an_answer_from_before_the_last_leader_does_not_count() {
    let mut world = last_of_two(0);
    restart(&mut world, 2);
    let early = world.controller.logs_to_compare(BrokerId(2), None, 1)[0].0;
    assert_eq!(early.leader_epoch, world.partition("t", 0).leader_epoch);
    answer(&mut world, 2, 0, 90);
    assert_eq!(leader(&world), Some(1));
    restart(&mut world, 1);
    let end = LogEnd::new(LeaderEpoch(0), Offset(90));
    world.controller.note_log_ends(BrokerId(2), world.epoch(2), &[(early, Some(end))]);
    answer(&mut world, 1, 0, 95);
    assert_eq!(leader(&world), None, "broker 2 may have fetched more since");
}

#[test]
fn the_longest_log_leads_once_its_broker_is_no_longer_doubted() {
    let mut world = last_of_two(0);
    let mut timetable = Timetable::begin(world.controller.layers(), world.now);
    restart(&mut world, 2);
    world.controller.note_refusing(BrokerId(2), true);
    answer(&mut world, 2, 0, 110);
    assert_eq!(pass(&mut world, &mut timetable, 0), []);
    world.controller.note_refusing(BrokerId(2), false);
    assert_eq!(pass(&mut world, &mut timetable, 0), [Due::Recover(1)]);
    assert_eq!(leader(&world), Some(2));
}

#[test]
fn a_partition_whose_last_leader_lost_its_disk_waits_for_the_replicas_with_the_rest() {
    let mut world = World::of(2);
    world.create_on("t", &[&[1, 2]]);
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(1) };
    world.ask(&fenced);
    restart_with_new_disk(&mut world, 2);
    answer(&mut world, 2, -1, 0);
    assert_eq!(leader(&world), None);
    restart(&mut world, 1);
    answer(&mut world, 1, 0, 100);
    assert_eq!(leader(&world), Some(1));
}

#[test]
fn a_new_disk_with_the_id_of_the_old_one_empties_nobody() {
    for has_elr in [true, false] {
        let mut world = World::of(2);
        switch(&mut world, has_elr);
        world.create_on("t", &[&[1, 2]]);
        set_fenced(&mut world, 1, true);
        world.now = world.now.plus_ms(RECENT_MS);
        let request = BrokerRegistrationRequest { previous_epoch: EMPTY_DISK_EPOCH, ..registration_of(2, 0xee) };
        let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
        world.apply(outcome);
        world.beat(2, false);
        answer(&mut world, 2, -1, 0);
        assert_eq!(leader(&world), None);
        restart(&mut world, 1);
        answer(&mut world, 1, 0, 100);
        assert_eq!(leader(&world), Some(1));
    }
}

#[test]
fn a_move_does_not_end_before_the_logs_are_compared() {
    // The disk that was replaced held the log of 1, or only other logs.
    for (has_elr, own_end, leads) in [(true, 300, 1), (false, 300, 1), (true, 0, 2), (false, 0, 2)] {
        let mut world = World::of(3);
        switch(&mut world, has_elr);
        world.create_on("t", &[&[1]]);
        assert_eq!(reassign(&mut world, Some(&[2]), false), protocol::ErrorCode::NONE);
        let request = BrokerRegistrationRequest { previous_epoch: EMPTY_DISK_EPOCH, ..registration_of(1, 0xee) };
        let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
        world.apply(outcome);
        world.beat(1, false);
        assert_eq!((leader(&world), world.partition("t", 0).replicas), (None, ids(&[2, 1])), "{has_elr}");
        answer(&mut world, 2, 0, 100);
        answer(&mut world, 1, if own_end > 0 { 0 } else { -1 }, own_end);
        assert_eq!(leader(&world), Some(leads), "{has_elr}");
        assert_eq!(agree(&mut world, &[leads, 3 - leads][..3 - leads as usize]).replicas, ids(&[2]), "{has_elr}");
    }
}

/// Without eligible replicas, broker 1 is the last in sync of a partition that moves, and is fenced.
fn moving(from: &[i32], to: &[i32]) -> World {
    let mut world = World::of(4);
    switch(&mut world, false);
    world.create_on("t", &[from]);
    assert_eq!(reassign(&mut world, Some(to), false), protocol::ErrorCode::NONE);
    agree(&mut world, &[1]);
    set_fenced(&mut world, 1, true);
    world
}

#[test]
fn the_answer_of_a_replica_does_not_outlive_its_log() {
    for is_late in [false, true] {
        let mut world = moving(&[1, 2], &[3, 4]);
        let question = world.controller.logs_to_compare(BrokerId(3), None, 10)[0].0;
        let ends = [(question, Some(LogEnd::new(LeaderEpoch(0), Offset(300))))];
        for wanted in [None, Some(&[3, 4][..])] {
            if is_late == wanted.is_some() {
                world.controller.note_log_ends(BrokerId(3), world.epoch(3), &ends);
            }
            assert_eq!(reassign(&mut world, wanted, false), protocol::ErrorCode::NONE);
        }
        restart(&mut world, 1);
        for (id, epoch, offset) in [(1, 0, 300), (2, 0, 200), (4, -1, 0), (3, -1, 0)] {
            answer(&mut world, id, epoch, offset);
        }
        assert_eq!(leader(&world), Some(1), "{is_late}");
    }
}

#[test]
fn an_answer_of_apache_kafka_does_not_outlive_its_epoch() {
    let mut world = moving(&[1, 2], &[3, 2]);
    let epoch = world.partition("t", 0).leader_epoch.0;
    answer(&mut world, 2, epoch, 200);
    assert_eq!(reassign(&mut world, None, false), protocol::ErrorCode::NONE);
    restart(&mut world, 1);
    answer(&mut world, 1, 0, 300);
    answer(&mut world, 2, epoch + 1, 200);
    assert_eq!(leader(&world), Some(1));
}

#[test]
fn a_replica_that_stands_in_for_a_lost_disk_is_waited_for_while_it_returns() {
    let mut world = three("1");
    switch(&mut world, false);
    [3, 2].into_iter().for_each(|id| set_fenced(&mut world, id, true));
    restart_with_new_disk(&mut world, 1);
    restart(&mut world, 3);
    restart(&mut world, 2);
    assert_eq!(world.partition("t", 0).isr, ids(&[2, 3]));
}

#[test]
fn a_log_whose_directory_fails_after_its_answer_leaves_the_rest_in_their_order() {
    for (end, leads) in [(300, Some(3)), (290, None)] {
        let mut world = three("1");
        [2, 1, 3].into_iter().for_each(|id| set_fenced(&mut world, id, true));
        [3, 2].into_iter().for_each(|id| restart(&mut world, id));
        let failed = world.partition("t", 0).directories[0];
        let request =
            BrokerRegistrationRequest { log_dirs: vec![failed, Uuid([0xee; 16])], ..registration_of(1, 0xee) };
        let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
        world.apply(outcome);
        world.beat(1, false);
        answer(&mut world, 1, 0, 300);
        world.ask(&BrokerHeartbeatRequest { offline_log_dirs: vec![failed], ..world.heartbeat_of(1) });
        answer(&mut world, 2, 0, 100);
        answer(&mut world, 3, 0, end);
        assert_eq!(leader(&world), leads);
        world.set("t", "unclean.leader.election.enable", "true");
        world.join(4, 4);
        assert_eq!(leader(&world), Some(3));
    }
}

#[test]
fn a_move_is_not_cancelled_while_a_new_replica_may_have_the_longest_log() {
    for comes_back in [restart, restart_with_new_disk] {
        let mut world = moving(&[1], &[2]);
        comes_back(&mut world, 1);
        assert_eq!(reassign(&mut world, None, false), protocol::ErrorCode::INVALID_REPLICA_ASSIGNMENT);
        answer(&mut world, 1, 0, 100);
        answer(&mut world, 2, 0, 300);
        agree(&mut world, &[2]);
        assert_eq!((leader(&world), world.partition("t", 0).replicas), (Some(2), ids(&[2])));
    }
}

#[test]
fn a_replica_that_crashed_long_ago_does_not_stand_for_a_lost_disk() {
    let mut world = three("1");
    restart(&mut world, 3);
    [3, 2].into_iter().for_each(|id| set_fenced(&mut world, id, true));
    world.now = world.now.plus_ms(RECENT_MS);
    restart_with_new_disk(&mut world, 1);
    restart(&mut world, 3);
    answer(&mut world, 1, -1, 0);
    answer(&mut world, 3, 0, 100);
    assert_eq!(leader(&world), None);
    restart(&mut world, 2);
    answer(&mut world, 2, 0, 300);
    assert_eq!(leader(&world), Some(2));
}

#[test]
fn beside_apache_kafka_the_tail_of_an_earlier_leader_does_not_win() {
    for is_kafka in [[true, false, false], [false, true, true]] {
        let mut world = three("2");
        set_fenced(&mut world, 1, true);
        [2, 3, 1].into_iter().for_each(|id| restart(&mut world, id));
        let now = world.partition("t", 0).leader_epoch.0;
        for ((id, epoch, offset), is_kafka) in [(1, 0, 400), (2, 1, 350), (3, 1, 350)].into_iter().zip(is_kafka) {
            answer(&mut world, id, if is_kafka { now } else { epoch }, offset);
        }
        assert_eq!(leader(&world), Some(2));
    }
}

#[test]
fn after_clean_stops_in_order_a_new_disk_of_the_last_broker_costs_no_more_than_it_had_alone() {
    let mut world = three("1");
    [1, 2, 3].into_iter().for_each(|id| stop(&mut world, id));
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, ids(&[3]));
    restart_with_new_disk(&mut world, 3);
    answer(&mut world, 3, -1, 0);
    restart(&mut world, 1);
    answer(&mut world, 1, 0, 300);
    assert_eq!(leader(&world), None, "broker 2 may have more");
    restart(&mut world, 2);
    answer(&mut world, 2, 1, 300);
    assert_eq!(leader(&world), Some(2));
}

#[test]
fn an_answer_counts_only_for_the_incarnation_that_gave_it() {
    let mut world = three("2");
    (1..=3).for_each(|id| restart(&mut world, id));
    answer(&mut world, 1, 0, 300);
    answer(&mut world, 2, 0, 200);
    restart_with_new_disk(&mut world, 1);
    answer(&mut world, 3, 0, 100);
    assert_eq!(leader(&world), None);
    answer(&mut world, 1, -1, 0);
    assert_eq!(leader(&world), Some(2));
}

#[test]
fn a_broker_that_is_unregistered_is_not_waited_for() {
    let mut world = three("2");
    [1, 2].into_iter().for_each(|id| restart(&mut world, id));
    restart(&mut world, 3);
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(3) };
    world.ask(&fenced);
    answer(&mut world, 1, 0, 300);
    answer(&mut world, 2, 0, 310);
    assert_eq!(leader(&world), None);
    let outcome = world.controller.unregister_broker(BrokerId(3)).unwrap();
    world.apply(outcome);
    let outcome = world.controller.elect_all_longest_logs(&world.sessions);
    world.apply(outcome);
    assert_eq!(leader(&world), Some(2));
}

#[test]
fn a_log_that_cannot_be_opened_holds_up_only_what_may_need_it() {
    for (down, leads) in [(1, Some(2)), (3, None)] {
        let mut world = three("2");
        let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(down) };
        world.ask(&fenced);
        (1..=3).for_each(|id| restart(&mut world, id));
        let question = world.controller.logs_to_compare(NODE, None, 1)[0].0;
        world.controller.note_log_ends(NODE, world.epoch(1), &[(question, None)]);
        answer(&mut world, 2, 0, 300);
        answer(&mut world, 3, 0, 300);
        assert_eq!(leader(&world), leads, "broker {down} was not in sync");
    }
}

#[test]
fn an_election_that_may_lose_records_loses_as_few_as_it_can() {
    let mut world = three("2");
    (1..=3).for_each(|id| restart(&mut world, id));
    let fenced = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(3) };
    world.ask(&fenced);
    answer(&mut world, 1, 0, 300);
    answer(&mut world, 2, 0, 310);
    assert_eq!(leader(&world), None);
    let request = protocol::messages::elect_leaders::ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        ..Default::default()
    };
    world.ask(&request);
    assert_eq!(leader(&world), Some(2));
}

#[test]
fn without_eligible_replicas_logs_are_compared_too() {
    let mut world = World::empty();
    let level = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 25 };
    let activation = world.controller.activate(&[level.into()], false).unwrap();
    world.apply(activation);
    (1..=3).for_each(|id| restart(&mut world, id));
    assert!(!world.controller.image().features.has_elr());
    world.create_on("t", &[&[1, 2, 3]]);
    restart(&mut world, 1);
    restart(&mut world, 2);
    restart_with_new_disk(&mut world, 3);
    assert_eq!(leader(&world), None);
    for (id, epoch, offset) in [(1, 0, 300), (3, -1, 0), (2, 0, 310)] {
        answer(&mut world, id, epoch, offset);
    }
    let partition = world.partition("t", 0);
    assert_eq!((partition.leader, partition.isr), (Some(BrokerId(2)), ids(&[2])));
}

/// Switches eligible leader replicas on or off.
fn switch(world: &mut World, is_on: bool) {
    let (max_version_level, upgrade_type) = if is_on { (1, 1) } else { (0, 2) };
    let feature = "eligible.leader.replicas.version".into();
    let feature_updates = vec![FeatureUpdateKey { feature, max_version_level, upgrade_type, ..Default::default() }];
    let response = world.ask(&UpdateFeaturesRequest { feature_updates, ..UpdateFeaturesRequest::default() });
    assert!(response.error_code.is_none(), "{response:?}");
}

fn set_fenced(world: &mut World, id: i32, want_fence: bool) {
    let request = BrokerHeartbeatRequest { want_fence, ..world.heartbeat_of(id) };
    world.ask(&request);
}

#[test]
fn the_last_replica_in_sync_leads_again_although_eligible_replicas_were_switched_meanwhile() {
    for (is_on, replicas) in [(false, &[1, 2, 3][..]), (true, &[1, 2, 3]), (false, &[3]), (true, &[3])] {
        let mut world = World::of(3);
        switch(&mut world, !is_on);
        world.create_on("t", &[replicas]);
        (1..=3).for_each(|id| set_fenced(&mut world, id, true));
        switch(&mut world, is_on);
        set_fenced(&mut world, 1, false);
        assert_eq!(leader(&world), None, "broker 1 may lack records; on: {is_on}");
        set_fenced(&mut world, 3, false);
        assert_eq!(leader(&world), Some(3), "{replicas:?}, on: {is_on}");
    }
}

#[test]
fn logs_are_compared_although_eligible_replicas_were_switched_meanwhile() {
    for is_on in [true, false] {
        let mut world = three("2");
        switch(&mut world, !is_on);
        (1..=3).for_each(|id| restart(&mut world, id));
        switch(&mut world, is_on);
        // Each broker that comes back causes an election.
        set_fenced(&mut world, 1, true);
        set_fenced(&mut world, 1, false);
        for (id, offset) in [(1, 300), (2, 310), (3, 305)] {
            assert_eq!(leader(&world), None, "on: {is_on}");
            answer(&mut world, id, 0, offset);
        }
        assert_eq!(leader(&world), Some(2), "on: {is_on}");
    }
}

#[test]
fn a_replica_is_not_eligible_because_it_was_before_the_feature_was_switched_off() {
    let mut world = three("2");
    (1..=2).for_each(|id| set_fenced(&mut world, id, true));
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, ids(&[2]));
    switch(&mut world, false);
    // From now on, broker 3 commits records alone.
    world.set("t", "min.insync.replicas", "1");
    switch(&mut world, true);
    set_fenced(&mut world, 3, true);
    set_fenced(&mut world, 2, false);
    assert_eq!(leader(&world), None);
}

#[test]
fn once_a_leader_has_changed_the_isr_earlier_unclean_stops_are_forgotten() {
    let mut world = three("2");
    restart(&mut world, 3);
    assert_eq!(world.partition("t", 0).last_known_elr, ids(&[3]));
    let topic_id = world.controller.image().topics.id("t").unwrap();
    let partition = world.partition("t", 0);
    let wish = protocol::messages::alter_partition::RequestPartitionData {
        partition_index: 0,
        leader_epoch: partition.leader_epoch,
        new_isr_with_epochs: [1, 2, 3]
            .map(|id| protocol::messages::alter_partition::BrokerState {
                broker_id: BrokerId(id),
                broker_epoch: world.epoch(id),
            })
            .to_vec(),
        partition_epoch: partition.partition_epoch,
        ..Default::default()
    };
    world.ask(&protocol::messages::alter_partition::AlterPartitionRequest {
        broker_id: NODE,
        broker_epoch: world.epoch(1),
        topics: vec![protocol::messages::alter_partition::RequestTopicData { topic_id, partitions: vec![wish] }],
    });
    let partition = world.partition("t", 0);
    assert_eq!((partition.isr, partition.last_known_elr), (ids(&[1, 2, 3]), vec![]));
}

#[test]
fn an_unclean_election_supersedes_the_other_replicas_until_they_rejoin_the_isr() {
    let mut world = three("2");
    (1..=3).for_each(|id| restart(&mut world, id));
    (1..=3).for_each(|id| answer(&mut world, id, 0, 300));
    assert_eq!(world.partition("t", 0).superseded_replicas, ids(&[2, 3]));
    agree(&mut world, &[1]);
    assert_eq!(agree(&mut world, &[1, 2]).superseded_replicas, ids(&[3]));
    let record = agree(&mut world, &[1]).to_record(Uuid::ZERO, 0, world.controller.image().metadata_version());
    assert_eq!(record.superseded_replicas, ids(&[3]));
}
