use protocol::{ErrorCode, messages::broker_heartbeat::ImpairmentReport};

use super::{
    alter_partition::{alter, wish},
    *,
};
use crate::impairment::{
    Condition::{self, Healthy, Impaired, Recovering},
    DETECTION_ENABLE,
};

const SETTLING_MS: u64 = 3000;

/// Three brokers, and the topic `t`, which broker 1 leads and which needs two in-sync replicas.
fn world() -> World {
    let mut world = World::of(3);
    world.create_on("t", &[&[1, 2, 3]]);
    world.set("t", "min.insync.replicas", "2");
    world
}

fn report_dir(world: &mut World, sender: i32, subject: i32, directory_id: Uuid, condition: Condition) {
    let (broker_id, broker_epoch) = (BrokerId(subject), world.epoch(subject));
    let report = ImpairmentReport { broker_id, broker_epoch, directory_id, is_recovering: condition == Recovering };
    let reports = Vec::from_iter((condition != Healthy).then_some(report));
    world.controller.note_impairments(BrokerId(sender), &reports, world.now);
}

/// A broker reports its own disk, or that it cannot reach another broker.
fn report(world: &mut World, sender: i32, subject: i32, condition: Condition) {
    report_dir(world, sender, subject, Uuid::ZERO, condition);
}

/// Lets time pass, and returns the leader and ISR of `t`.
fn after(world: &mut World, ms: u64) -> (i32, Vec<i32>) {
    world.now = world.now.plus_ms(ms);
    if let Some(outcome) = world.controller.assess_impairments(world.now) {
        world.apply(outcome);
    }
    let partition = world.partition("t", 0);
    (partition.leader.map_or(-1, |id| id.0), partition.isr.iter().map(|id| id.0).collect())
}

fn propose(world: &mut World, leader: i32, isr: &[i32]) -> ErrorCode {
    let request = wish(world, isr);
    alter(world, leader, request).error_code
}

fn elect_preferred(world: &mut World) -> i32 {
    let outcome = world.controller.balance_leaders();
    world.apply(outcome);
    after(world, 0).0
}

#[test]
fn a_stalled_replica_leaves_and_returns_only_once_it_has_recovered() {
    let mut world = world();
    report(&mut world, 1, 1, Impaired);
    assert_eq!(after(&mut world, SETTLING_MS - 1), (1, vec![1, 2, 3]));
    assert_eq!(after(&mut world, 1), (2, vec![2, 3]));
    for condition in [Impaired, Recovering] {
        report(&mut world, 1, 1, condition);
        assert_eq!(propose(&mut world, 2, &[1, 2, 3]), ErrorCode::INELIGIBLE_REPLICA);
    }
    report(&mut world, 1, 1, Healthy);
    assert_eq!(propose(&mut world, 2, &[1, 2, 3]), ErrorCode::NONE);
    assert_eq!(elect_preferred(&mut world), 1);
}

#[test]
fn only_the_replicas_in_a_stalled_directory_are_affected() {
    let mut world = world();
    let (used, other) = (DIRECTORY, Uuid([0xe1; 16]));
    let request = BrokerRegistrationRequest { log_dirs: vec![used, other], ..registration(1, -1) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
    world.apply(outcome);
    report_dir(&mut world, 1, 1, other, Impaired);
    assert_eq!(after(&mut world, SETTLING_MS), (1, vec![1, 2, 3]));
    report_dir(&mut world, 1, 1, used, Impaired);
    assert_eq!(after(&mut world, SETTLING_MS), (2, vec![2, 3]));
}

#[test]
fn a_replica_that_has_no_directory_yet_is_affected_by_any_stall() {
    let mut world = World::of(3);
    let request = BrokerRegistrationRequest { log_dirs: vec![DIRECTORY, Uuid([0xe1; 16])], ..registration(1, -1) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
    world.apply(outcome);
    world.create_on("t", &[&[1, 2, 3]]);
    report_dir(&mut world, 1, 1, DIRECTORY, Impaired);
    assert_eq!(after(&mut world, SETTLING_MS), (2, vec![2, 3]));
}

#[test]
fn a_stall_on_all_brokers_moves_nothing_when_it_begins_or_ends() {
    let mut world = world();
    for (condition, order) in [(Impaired, [1, 2, 3]), (Recovering, [3, 2, 1]), (Healthy, [3, 2, 1])] {
        for id in order {
            report(&mut world, id, id, condition);
            assert_eq!(after(&mut world, SETTLING_MS - 1), (1, vec![1, 2, 3]));
        }
        assert_eq!(after(&mut world, 60_000), (1, vec![1, 2, 3]));
    }
}

#[test]
fn an_impaired_replica_stays_or_returns_where_writes_need_it_but_leads_only_as_a_last_resort() {
    let mut world = world();
    assert_eq!(propose(&mut world, 1, &[1, 2]), ErrorCode::NONE);
    report(&mut world, 1, 1, Impaired);
    assert_eq!(after(&mut world, SETTLING_MS), (2, vec![1, 2]));
    assert_eq!(elect_preferred(&mut world), 2);
    assert_eq!(propose(&mut world, 2, &[1, 2, 3]), ErrorCode::NONE);
    assert_eq!(after(&mut world, SETTLING_MS), (2, vec![2, 3]));

    report(&mut world, 1, 1, Recovering);
    world.beat(3, true);
    assert_eq!(propose(&mut world, 2, &[2, 1]), ErrorCode::NONE);
    world.beat(2, true);
    assert_eq!(after(&mut world, 0), (1, vec![1]));
}

#[test]
fn a_leader_is_unreachable_only_if_all_its_followers_agree() {
    let mut world = world();
    report(&mut world, 2, 1, Impaired);
    assert_eq!(after(&mut world, 60_000), (1, vec![1, 2, 3]));
    report(&mut world, 3, 1, Impaired);
    assert_eq!(after(&mut world, SETTLING_MS), (2, vec![2, 3]));
    assert!(world.beat(1, false).is_unreachable);

    // Broker 3 has forgotten its report, as after a restart.
    report(&mut world, 3, 1, Healthy);
    after(&mut world, SETTLING_MS);
    assert_eq!(propose(&mut world, 2, &[1, 2, 3]), ErrorCode::INELIGIBLE_REPLICA);
    report(&mut world, 2, 1, Healthy);
    after(&mut world, SETTLING_MS);
    assert_eq!(propose(&mut world, 2, &[1, 2, 3]), ErrorCode::NONE);
}

#[test]
fn a_single_remaining_report_does_not_keep_a_broker_out_indefinitely() {
    let mut world = world();
    [2, 3].into_iter().for_each(|sender| report(&mut world, sender, 1, Impaired));
    assert_eq!(after(&mut world, SETTLING_MS), (2, vec![2, 3]));
    report(&mut world, 2, 1, Healthy);
    for expected in [ErrorCode::INELIGIBLE_REPLICA, ErrorCode::NONE] {
        after(&mut world, 200_000);
        assert_eq!(propose(&mut world, 2, &[1, 2, 3]), expected);
    }
}

#[test]
fn a_recovering_replica_replaces_an_impaired_one() {
    let mut world = world();
    assert_eq!(propose(&mut world, 1, &[1, 2]), ErrorCode::NONE);
    [2, 3].into_iter().for_each(|id| report(&mut world, id, id, Impaired));
    assert_eq!(propose(&mut world, 1, &[1, 2, 3]), ErrorCode::INELIGIBLE_REPLICA);
    report(&mut world, 3, 3, Recovering);
    assert_eq!(propose(&mut world, 1, &[1, 2, 3]), ErrorCode::NONE);
    assert_eq!(after(&mut world, SETTLING_MS), (1, vec![1, 3]));
}

#[test]
fn an_eligible_replica_replaces_an_unreachable_leader_that_has_shrunk_the_isr() {
    let mut world = world();
    assert_eq!(propose(&mut world, 1, &[1]), ErrorCode::NONE);
    [2, 3].into_iter().for_each(|sender| report(&mut world, sender, 1, Impaired));
    assert_eq!(after(&mut world, SETTLING_MS), (2, vec![2]));
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, ids(&[1, 3]));
}

#[test]
fn the_previous_controllers_broker_is_replaced_unless_it_sends_a_heartbeat() {
    for (sends_heartbeat, leader) in [(true, 1), (false, 2)] {
        let mut world = world();
        world.controller.suspect_previous_controller(NODE, world.now);
        after(&mut world, SETTLING_MS - 1);
        if sends_heartbeat {
            report(&mut world, 1, 1, Healthy);
        }
        assert_eq!(after(&mut world, SETTLING_MS).0, leader);
    }
}

#[test]
fn a_controller_with_detection_off_ignores_reports() {
    let mut world = World::up_with_file(&[(DETECTION_ENABLE, "false")]);
    world.join(2, 1);
    world.create_on("t", &[&[1, 2]]);
    report(&mut world, 1, 1, Impaired);
    assert_eq!(after(&mut world, SETTLING_MS), (1, vec![1, 2]));
}
