use protocol::{
    ErrorCode,
    messages::alter_partition::{
        AlterPartitionRequest, BrokerState, RequestPartitionData, RequestTopicData, ResponsePartitionData,
    },
    types::LeaderEpoch,
};

use super::*;
use crate::image::LeaderRecoveryState;

/// Three brokers, and the topic `t` with a partition on all of them that broker 1 leads.
fn world() -> World {
    let mut world = World::of(3);
    world.create_on("t", &[&[1, 2, 3]]);
    world
}

/// The request of the leader of `t` for this ISR, with the present epochs of the partition and the brokers.
pub(super) fn wish(world: &World, isr: &[i32]) -> RequestPartitionData {
    let partition = world.partition("t", 0);
    RequestPartitionData {
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        new_isr_with_epochs: isr
            .iter()
            .map(|&id| BrokerState { broker_id: BrokerId(id), broker_epoch: world.epoch(id) })
            .collect(),
        ..RequestPartitionData::default()
    }
}

pub(super) fn alter(world: &mut World, leader: i32, wish: RequestPartitionData) -> ResponsePartitionData {
    let topic_id = world.controller.image().topics.id("t").unwrap();
    let request = AlterPartitionRequest {
        broker_id: BrokerId(leader),
        broker_epoch: world.epoch(leader),
        topics: vec![RequestTopicData { topic_id, partitions: vec![wish] }],
    };
    let outcome = world.controller.alter_partition(&request).unwrap();
    let mut response = world.apply(outcome);
    response.topics.remove(0).partitions.remove(0)
}

#[test]
fn the_leader_shrinks_the_isr_and_grows_it_again() {
    let mut world = world();
    let shrink = wish(&world, &[1, 3]);
    let answer = alter(&mut world, 1, shrink);
    assert_eq!((answer.error_code, &answer.isr, answer.partition_epoch), (ErrorCode::NONE, &ids(&[1, 3]), 1));
    let partition = world.partition("t", 0);
    assert_eq!((&partition.isr, partition.partition_epoch, partition.leader_epoch.0), (&ids(&[1, 3]), 1, 0));
    let grow = wish(&world, &[1, 2, 3]);
    assert_eq!(alter(&mut world, 1, grow).isr, ids(&[1, 2, 3]));
    let end = world.log_end;
    let same = wish(&world, &[1, 2, 3]);
    assert_eq!(alter(&mut world, 1, same).partition_epoch, 2);
    assert_eq!(world.log_end, end, "what is so already is no record");
}

#[test]
fn version_2_names_the_brokers_without_their_epochs() {
    let mut world = world();
    let old = RequestPartitionData { new_isr: ids(&[1, 2]), new_isr_with_epochs: vec![], ..wish(&world, &[]) };
    assert_eq!(alter(&mut world, 1, old).error_code, ErrorCode::NONE);
    assert_eq!(world.partition("t", 0).isr, ids(&[1, 2]));
}

#[test]
pub(super) fn a_wish_that_rests_on_the_past_or_is_not_the_leaders_is_refused() {
    let mut world = world();
    world.change("t", 0, PartitionChangeRecord { leader: BrokerId(1), ..Default::default() });
    let good = wish(&world, &[1, 2]);
    let epochs = |leader_epoch, partition_epoch| RequestPartitionData {
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch,
        ..good.clone()
    };
    for (leader, wish, code) in [
        (1, epochs(2, 1), ErrorCode::NOT_CONTROLLER),
        (1, epochs(1, 2), ErrorCode::NOT_CONTROLLER),
        (1, epochs(0, 1), ErrorCode::FENCED_LEADER_EPOCH),
        (1, epochs(1, 0), ErrorCode::INVALID_UPDATE_VERSION),
        (2, epochs(1, 1), ErrorCode::INVALID_REQUEST),
        (1, RequestPartitionData { partition_index: 1, ..good.clone() }, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    ] {
        assert_eq!(alter(&mut world, leader, wish.clone()).error_code, code, "{wish:?} of {leader}");
    }
    assert_eq!(world.partition("t", 0).isr, ids(&[1, 2, 3]));
    assert_eq!(alter(&mut world, 1, good).error_code, ErrorCode::NONE);
}

#[test]
fn an_isr_without_the_leader_or_with_a_stranger_is_refused() {
    let mut world = world();
    world.join(4, 1);
    for isr in [&[][..], &[2, 3], &[1, 4], &[1, 2, 2]] {
        let wish = wish(&world, isr);
        assert_eq!(alter(&mut world, 1, wish).error_code, ErrorCode::INVALID_REQUEST, "{isr:?}");
    }
}

#[test]
pub(super) fn a_broker_that_restarted_since_the_leader_heard_it_does_not_enter_the_isr() {
    let mut world = world();
    let shrink = wish(&world, &[1, 2]);
    alter(&mut world, 1, shrink);
    let before = wish(&world, &[1, 2, 3]);
    world.join(3, 2);
    assert_eq!(alter(&mut world, 1, before).error_code, ErrorCode::INELIGIBLE_REPLICA);
    let after = wish(&world, &[1, 2, 3]);
    assert_eq!(alter(&mut world, 1, after).error_code, ErrorCode::NONE);
}

#[test]
fn a_broker_that_is_fenced_or_shuts_down_does_not_enter_the_isr() {
    let mut world = world();
    world.create_on("u", &[&[3, 2]]);
    assert!(!world.beat(3, true).should_shut_down);
    assert_eq!(world.partition("t", 0).isr, ids(&[1, 2]));
    let back = wish(&world, &[1, 2, 3]);
    assert_eq!(alter(&mut world, 1, back.clone()).error_code, ErrorCode::INELIGIBLE_REPLICA, "it shuts down");
    world.beat(1, false);
    world.beat(2, false);
    assert!(world.beat(3, true).is_fenced);
    assert_eq!(alter(&mut world, 1, back).error_code, ErrorCode::INELIGIBLE_REPLICA, "it is fenced");
}

#[test]
fn a_recovering_leader_is_alone_until_it_says_that_it_has_recovered() {
    let mut world = world();
    let recovering = LeaderRecoveryState::Recovering.code();
    let as_recovering = |wish| RequestPartitionData { leader_recovery_state: recovering, ..wish };
    let wrong = as_recovering(wish(&world, &[1]));
    assert_eq!(alter(&mut world, 1, wrong).error_code, ErrorCode::INVALID_REQUEST, "it has recovered before");
    let isr = Some(ids(&[1]));
    world.change("t", 0, PartitionChangeRecord { leader_recovery_state: recovering, isr, ..Default::default() });
    let two = as_recovering(wish(&world, &[1, 2]));
    assert_eq!(alter(&mut world, 1, two).error_code, ErrorCode::INVALID_REQUEST);
    let unknown = RequestPartitionData { leader_recovery_state: 7, ..wish(&world, &[1]) };
    assert_eq!(alter(&mut world, 1, unknown).error_code, ErrorCode::INVALID_REQUEST);
    let done = wish(&world, &[1, 2]);
    assert_eq!(alter(&mut world, 1, done).leader_recovery_state, 0);
    assert_eq!(world.partition("t", 0).leader_recovery_state, LeaderRecoveryState::Recovered);
}

#[test]
fn below_the_minimum_those_who_leave_stay_eligible() {
    let mut world = World::of(3);
    let configs = [("min.insync.replicas", Some("2"))];
    let mut asked = with_configs("t", &configs);
    asked.replication_factor = 3;
    world.create(asked);
    let leader = world.partition("t", 0).leader.unwrap().0;
    let shrink = wish(&world, &[leader]);
    alter(&mut world, leader, shrink);
    let others: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, ids(&others));
    let grow = wish(&world, &[leader, others[0]]);
    alter(&mut world, leader, grow);
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, []);
}

#[test]
fn an_unknown_topic_is_100_and_a_stale_broker_gets_no_answer_for_any() {
    let world = world();
    let topics = vec![RequestTopicData { topic_id: Uuid([9; 16]), partitions: vec![wish(&world, &[1])] }];
    let request = AlterPartitionRequest { broker_id: NODE, broker_epoch: world.epoch(1), topics };
    let answer = world.controller.alter_partition(&request).unwrap().response;
    assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_ID);
    let stale = AlterPartitionRequest { broker_epoch: world.epoch(1) - 1, ..request };
    assert_eq!(world.controller.alter_partition(&stale).unwrap_err().code(), ErrorCode::STALE_BROKER_EPOCH);
}

#[test]
fn the_change_that_ends_a_reassignment_may_take_the_leader_with_it() {
    let mut world = world();
    let removing = PartitionChangeRecord {
        replicas: Some(ids(&[3, 2, 1])),
        directories: Some([0xd3, 0xd2, 0xd1].map(|directory| Uuid([directory; 16])).to_vec()),
        removing_replicas: Some(ids(&[1])),
        adding_replicas: Some(ids(&[3])),
        isr: Some(ids(&[1, 2])),
        ..Default::default()
    };
    world.change("t", 0, removing);
    let grow = wish(&world, &[1, 2, 3]);
    assert_eq!(alter(&mut world, 1, grow).error_code, ErrorCode::NEW_LEADER_ELECTED);
    let partition = world.partition("t", 0);
    assert_eq!((partition.replicas, partition.leader), (ids(&[3, 2]), Some(BrokerId(3))));
    assert_eq!((partition.isr, partition.leader_epoch), (ids(&[2, 3]), LeaderEpoch(1)));
    assert!(partition.removing_replicas.is_empty() && partition.adding_replicas.is_empty());
    assert_eq!(partition.directories, [Uuid([0xd3; 16]), Uuid([0xd2; 16])]);
}
