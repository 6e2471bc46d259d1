use protocol::{
    ErrorCode,
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        list_partition_reassignments::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics},
    },
};

use super::*;
use crate::{
    controller::alter_partition_reassignments::list,
    image::{LeaderRecoveryState, PartitionImage},
};

/// Asks for other brokers for partition 0 of `t`; `None` cancels.
pub(super) fn reassign(
    world: &mut World,
    replicas: Option<&[i32]>,
    allow_replication_factor_change: bool,
) -> ErrorCode {
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: replicas.map(ids) }];
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 1,
        allow_replication_factor_change,
        topics: vec![ReassignableTopic { name: "t".into(), partitions }],
    };
    world.ask(&request).responses[0].partitions[0].error_code
}

/// The leader reports this ISR.
pub(super) fn agree(world: &mut World, isr: &[i32]) -> PartitionImage {
    let partition = world.partition("t", 0);
    let leader = partition.leader.unwrap();
    let wish = protocol::messages::alter_partition::RequestPartitionData {
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        new_isr: ids(isr),
        ..Default::default()
    };
    let topic_id = world.controller.image().topics.id("t").unwrap();
    let topics = vec![protocol::messages::alter_partition::RequestTopicData { topic_id, partitions: vec![wish] }];
    world.ask(&protocol::messages::alter_partition::AlterPartitionRequest {
        broker_id: leader,
        broker_epoch: world.epoch(leader.0),
        topics,
    });
    world.partition("t", 0)
}

/// The replicas, those being added, and those being removed.
fn lists(partition: &PartitionImage) -> [Vec<i32>; 3] {
    [&partition.replicas, &partition.adding_replicas, &partition.removing_replicas]
        .map(|brokers| brokers.iter().map(|broker| broker.0).collect())
}

fn world(replicas: &[i32]) -> World {
    let mut world = World::of(5);
    world.create_on("t", &[replicas]);
    world
}

#[test]
pub(super) fn a_partition_moves_once_its_new_brokers_are_in_sync() {
    let mut world = world(&[1, 2]);
    assert_eq!(reassign(&mut world, Some(&[4, 2]), false), ErrorCode::NONE);
    let under_way = world.partition("t", 0);
    assert_eq!(lists(&under_way), [vec![4, 2, 1], vec![4], vec![1]]);
    assert_eq!((under_way.leader, &under_way.isr), (Some(BrokerId(1)), &ids(&[1, 2])));
    assert_eq!(under_way.directories, [4, 2, 1].map(|id| Uuid([0xd0 + id; 16])));
    let moved = agree(&mut world, &[1, 2, 4]);
    assert_eq!(lists(&moved), [vec![4, 2], vec![], vec![]]);
    assert_eq!((moved.leader, moved.isr), (Some(BrokerId(4)), ids(&[2, 4])));
    assert_eq!(moved.directories, [4, 2].map(|id| Uuid([0xd0 + id; 16])));
}

/// It deletes its replica. If it gets another one later, that is empty at first, and must not lead.
#[test]
fn a_broker_that_gives_up_its_replica_is_no_eligible_leader() {
    let mut world = world(&[1, 2, 3]);
    world.set("t", "min.insync.replicas", "2");
    assert_eq!(reassign(&mut world, Some(&[1]), true), ErrorCode::NONE);
    let partition = world.partition("t", 0);
    assert_eq!((lists(&partition), &partition.isr), ([vec![1], vec![], vec![]], &ids(&[1])));
    assert_eq!(partition.eligible_leader_replicas, []);
}

#[test]
fn another_order_of_the_same_brokers_takes_effect_at_once() {
    let mut world = world(&[1, 2, 3]);
    assert_eq!(reassign(&mut world, Some(&[3, 1, 2]), false), ErrorCode::NONE);
    let partition = world.partition("t", 0);
    assert_eq!(lists(&partition), [vec![3, 1, 2], vec![], vec![]]);
    assert_eq!((partition.leader, partition.leader_epoch.0), (Some(BrokerId(1)), 0));
    let end = world.log_end;
    assert_eq!(reassign(&mut world, Some(&[3, 1, 2]), false), ErrorCode::NONE);
    assert_eq!(world.log_end, end, "what is so already is no record");
}

#[test]
fn another_number_of_replicas_must_be_allowed() {
    let mut world = world(&[1, 2]);
    assert_eq!(reassign(&mut world, Some(&[1, 2, 3]), false), ErrorCode::INVALID_REPLICATION_FACTOR);
    assert_eq!(reassign(&mut world, Some(&[1, 2, 3]), true), ErrorCode::NONE);
    assert_eq!(reassign(&mut world, Some(&[1, 2, 4]), false), ErrorCode::NONE, "there will be three");
    assert_eq!(lists(&agree(&mut world, &[1, 2, 4])), [vec![1, 2, 4], vec![], vec![]]);
    assert_eq!(reassign(&mut world, Some(&[2]), true), ErrorCode::NONE);
    let partition = world.partition("t", 0);
    assert_eq!((lists(&partition), partition.leader), ([vec![2], vec![], vec![]], Some(BrokerId(2))));
}

#[test]
fn a_rollback_waits_for_an_old_replica_if_one_copy_is_enough() {
    let mut world = world(&[1, 2]);
    assert_eq!(reassign(&mut world, Some(&[3, 4]), false), ErrorCode::NONE);
    agree(&mut world, &[1, 3]);
    world.beat(1, true);
    assert_eq!(world.partition("t", 0).isr, ids(&[3]));
    assert_eq!(reassign(&mut world, Some(&[1, 2]), false), ErrorCode::NONE);
    assert_eq!(world.partition("t", 0).leader, Some(BrokerId(3)));
    assert_eq!(agree(&mut world, &[3, 2]).replicas, ids(&[1, 2]));
}

#[test]
fn no_cancellation_or_rollback_leaves_fewer_copies_than_the_minimum() {
    for (lowers, back) in [(false, None), (true, None), (false, Some(&[2, 1][..])), (true, Some(&[1, 2]))] {
        let mut world = world(&[1, 2]);
        world.set("t", "min.insync.replicas", "2");
        assert_eq!(reassign(&mut world, Some(&[3, 4]), false), ErrorCode::NONE);
        agree(&mut world, &[1, 3]);
        assert_eq!(reassign(&mut world, back, false), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
        assert_eq!(agree(&mut world, &[1]).eligible_leader_replicas, ids(&[3]));
        assert_eq!(reassign(&mut world, back, false), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
        if lowers {
            world.set("t", "min.insync.replicas", "1");
        } else {
            agree(&mut world, &[1, 2]);
        }
        assert_eq!(reassign(&mut world, back, false), ErrorCode::NONE);
    }
}

#[test]
fn a_reassignment_keeps_the_newest_records_on_the_minimum_number_of_replicas() {
    let mut world = world(&[1, 2]);
    world.set("t", "min.insync.replicas", "2");
    assert_eq!(reassign(&mut world, Some(&[3, 2]), false), ErrorCode::NONE);
    // Broker 2 has fallen behind.
    world.change("t", 0, PartitionChangeRecord { isr: Some(ids(&[1])), ..Default::default() });
    assert_eq!(lists(&agree(&mut world, &[1, 3])), [vec![3, 2, 1], vec![3], vec![1]]);
    assert_eq!(lists(&agree(&mut world, &[1, 2, 3])), [vec![3, 2], vec![], vec![]]);
}

#[test]
fn a_copy_that_the_minimum_needs_is_not_dropped_because_its_broker_has_crashed() {
    let crash = |crashed| {
        let mut world = world(&[3, 2, 4]);
        world.set("t", "min.insync.replicas", "3");
        assert_eq!(reassign(&mut world, Some(&[5, 2, 4]), false), ErrorCode::NONE);
        world.change("t", 0, PartitionChangeRecord { isr: Some(ids(&[3, 2, 5])), ..Default::default() });
        world.join(crashed, 2);
        world
    };
    let mut world = crash(3);
    for isr in [&[2][..], &[2, 5]] {
        assert_eq!(agree(&mut world, isr).removing_replicas, ids(&[3]));
    }
    let mut world = crash(5);
    for isr in [&[3][..], &[3, 2]] {
        assert_eq!(reassign(&mut world, None, false), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
        agree(&mut world, isr);
    }
    // The partition loses its leaders, and gets one back.
    for broker in [2, 3] {
        world.join(broker, 2);
        assert_eq!(reassign(&mut world, None, false), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    }
}

#[test]
fn a_crashed_new_replica_is_forgotten_if_enough_others_were_in_sync() {
    let mut world = world(&[2, 3]);
    world.set("t", "min.insync.replicas", "2");
    assert_eq!(reassign(&mut world, Some(&[4, 5]), false), ErrorCode::NONE);
    agree(&mut world, &[2, 3, 4]);
    world.join(4, 2);
    assert_eq!(world.partition("t", 0).last_known_elr, ids(&[4]));
    assert_eq!(agree(&mut world, &[2]).last_known_elr, []);
}

#[test]
fn a_lower_minimum_completes_a_reassignment_that_waited_for_it() {
    let mut world = world(&[1, 2]);
    world.set("t", "min.insync.replicas", "2");
    assert_eq!(reassign(&mut world, Some(&[3, 2]), false), ErrorCode::NONE);
    world.change("t", 0, PartitionChangeRecord { isr: Some(ids(&[1, 3])), ..Default::default() });
    let mut timetable = Timetable::begin(world.controller.layers(), world.now);
    let mut due = |world: &mut World| {
        let outcome = world.controller.due(&world.sessions, &mut timetable, world.now);
        outcome.map(|outcome| world.apply(outcome))
    };
    assert_eq!(due(&mut world), None);
    world.controller.note_refusing(BrokerId(3), true);
    world.set("t", "min.insync.replicas", "1");
    assert_eq!(due(&mut world), None, "the new replica could not lead");
    world.controller.note_refusing(BrokerId(3), false);
    world.set("t", "min.insync.replicas", "1");
    assert_eq!([due(&mut world), due(&mut world)], [Some(Due::Reassign), None]);
    assert_eq!(lists(&world.partition("t", 0)), [vec![3, 2], vec![], vec![]]);
}

#[test]
fn an_unclean_leader_completes_a_reassignment_only_once_it_has_reported_or_on_request() {
    for is_repeated in [false, true] {
        let mut world = world(&[1, 2]);
        world.set("t", "unclean.leader.election.enable", "true");
        assert_eq!(reassign(&mut world, Some(&[3, 2]), false), ErrorCode::NONE);
        let leader_recovery_state = LeaderRecoveryState::Recovering.code();
        let elected = PartitionChangeRecord { leader: BrokerId(3), isr: Some(ids(&[3])), ..Default::default() };
        world.change("t", 0, PartitionChangeRecord { leader_recovery_state, ..elected });
        assert_eq!(world.controller.complete_reassignments().records, []);
        if is_repeated {
            assert_eq!(reassign(&mut world, Some(&[3, 2]), false), ErrorCode::NONE);
        } else {
            agree(&mut world, &[3, 2]);
        }
        assert_eq!(lists(&world.partition("t", 0)), [vec![3, 2], vec![], vec![]]);
    }
}

#[test]
fn a_reassignment_completes_without_the_report_of_a_kafka_leader_that_stays_healthy() {
    for (is_kafka, is_heard, is_doubted) in
        [(true, true, false), (false, true, false), (true, false, false), (true, true, true)]
    {
        let mut world = world(&[1, 2]);
        let features = if is_kafka { features::supported(false) } else { features::registered(false) };
        let request = BrokerRegistrationRequest { features, ..registration_of(3, 2) };
        world.apply(world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap());
        world.beat(3, false);
        assert_eq!(reassign(&mut world, Some(&[3, 2]), false), ErrorCode::NONE);
        let leader_recovery_state = LeaderRecoveryState::Recovering.code();
        let elected = PartitionChangeRecord { leader: BrokerId(3), isr: Some(ids(&[3])), ..Default::default() };
        world.change("t", 0, PartitionChangeRecord { leader_recovery_state, ..elected });
        world.controller.note_refusing(BrokerId(3), is_doubted);
        let mut timetable = Timetable::begin(world.controller.layers(), world.now);
        let is_complete = [(); 2].map(|()| {
            world.now = world.now.plus_ms(300_000);
            world.sessions = Sessions::begin(SESSION_MS, world.controller.image(), world.now);
            if !is_heard {
                // Its session is so long that it has not been fenced yet.
                world.sessions = Sessions::begin(u64::from(u32::MAX), world.controller.image(), Monotonic::default());
            }
            while let Some(outcome) = world.controller.due(&world.sessions, &mut timetable, world.now) {
                world.apply(outcome);
            }
            !world.partition("t", 0).is_reassigning()
        });
        assert_eq!(is_complete, [false, is_kafka && is_heard && !is_doubted], "{is_kafka} {is_heard} {is_doubted}");
    }
}

#[test]
fn fewer_replicas_wait_until_all_that_stay_are_in_sync() {
    let mut world = world(&[1, 2, 3]);
    agree(&mut world, &[1, 2]);
    assert_eq!(reassign(&mut world, Some(&[2, 3]), true), ErrorCode::NONE);
    assert_eq!(lists(&world.partition("t", 0)), [vec![2, 3, 1], vec![], vec![1]]);
    assert_eq!(lists(&agree(&mut world, &[1, 2, 3])), [vec![2, 3], vec![], vec![]]);
}

#[test]
fn a_reassignment_can_be_cancelled_while_it_is_under_way() {
    let mut world = world(&[1, 2]);
    assert_eq!(reassign(&mut world, None, true), ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
    reassign(&mut world, Some(&[3, 4]), false);
    agree(&mut world, &[1, 2, 3]);
    assert_eq!(reassign(&mut world, None, true), ErrorCode::NONE);
    let partition = world.partition("t", 0);
    assert_eq!((lists(&partition), partition.isr), ([vec![1, 2], vec![], vec![]], ids(&[1, 2])));
}

/// After the second of these, Apache Kafka leaves the partition on all four.
#[test]
fn cancelling_restores_the_brokers_from_before_all_requests() {
    for next in [&[3][..], &[5], &[2, 5], &[4, 5], &[3, 5, 1]] {
        let mut world = world(&[1, 2]);
        reassign(&mut world, Some(&[3, 4]), false);
        agree(&mut world, &[1, 2, 4]);
        assert_eq!(reassign(&mut world, Some(next), true), ErrorCode::NONE);
        assert_eq!(reassign(&mut world, None, true), ErrorCode::NONE);
        let [mut replicas, adding, removing] = lists(&world.partition("t", 0));
        replicas.sort_unstable();
        assert_eq!([replicas, adding, removing], [vec![1, 2], vec![], vec![]], "after a request for {next:?}");
    }
}

#[test]
fn nobody_waits_for_a_broker_that_is_no_longer_wanted() {
    let mut world = world(&[1, 2]);
    reassign(&mut world, Some(&[3, 4]), false);
    assert_eq!(reassign(&mut world, Some(&[3, 5]), false), ErrorCode::NONE);
    assert_eq!(lists(&world.partition("t", 0)), [vec![3, 5, 1, 2, 4], vec![3, 4, 5], vec![1, 2, 4]]);
    assert_eq!(lists(&agree(&mut world, &[1, 2, 3, 5])), [vec![3, 5], vec![], vec![]]);
}

#[test]
fn what_only_new_replicas_have_is_not_given_up_without_leave() {
    let mut world = world(&[1]);
    reassign(&mut world, Some(&[2, 3]), true);
    let only_new = PartitionChangeRecord { leader: BrokerId(2), isr: Some(ids(&[2])), ..Default::default() };
    world.change("t", 0, only_new);
    assert_eq!(reassign(&mut world, None, true), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    world.set("t", "unclean.leader.election.enable", "true");
    assert_eq!(reassign(&mut world, None, true), ErrorCode::NONE);
    assert_eq!(world.partition("t", 0).leader, Some(BrokerId(1)));
}

/// Apache Kafka never ends the first of these, and removes broker 1 in the second.
#[test]
fn the_last_request_counts() {
    let mut back = world(&[1, 2]);
    reassign(&mut back, Some(&[3, 2]), false);
    assert_eq!(reassign(&mut back, Some(&[1, 2]), false), ErrorCode::NONE);
    assert_eq!(lists(&back.partition("t", 0)), [vec![1, 2], vec![], vec![]]);
    let mut keep = world(&[1, 2]);
    reassign(&mut keep, Some(&[3, 2]), false);
    assert_eq!(reassign(&mut keep, Some(&[3, 2, 1]), true), ErrorCode::NONE);
    assert_eq!(lists(&agree(&mut keep, &[1, 2, 3])), [vec![3, 2, 1], vec![], vec![]]);
}

#[test]
fn what_cannot_be_is_refused() {
    let mut world = world(&[1, 2]);
    for replicas in [&[][..], &[1, 9], &[1, 1]] {
        let error = reassign(&mut world, Some(replicas), true);
        assert_eq!(error, ErrorCode::INVALID_REPLICA_ASSIGNMENT, "{replicas:?}");
    }
    let partition = |partition_index| ReassignablePartition { partition_index, replicas: Some(ids(&[2, 1])) };
    let topic = |name, partitions| ReassignableTopic { name, partitions };
    let topics =
        vec![topic("t".into(), vec![partition(0), partition(0), partition(1)]), topic("u".into(), vec![partition(0)])];
    let answer = world.ask(&AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    let errors: Vec<_> = answer.responses.iter().flat_map(|t| t.partitions.iter().map(|p| p.error_code)).collect();
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(errors, [ErrorCode::NONE, ErrorCode::INVALID_REQUEST, unknown, unknown]);
}

#[test]
fn reassignments_are_listed_while_they_are_under_way() {
    let mut world = world(&[1, 2]);
    world.create_on("u", &[&[1]]);
    let count = |world: &World, named: &[(&'static str, &[i32])]| {
        let asked = |&(name, of): &(&'static str, &[i32])| ListPartitionReassignmentsTopics {
            name: name.into(),
            partition_indexes: of.to_vec(),
        };
        let topics = (!named.is_empty()).then(|| named.iter().map(asked).collect());
        let answer = list(world.controller.image(), &ListPartitionReassignmentsRequest { timeout_ms: 1, topics });
        answer.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>()
    };
    assert_eq!(count(&world, &[]), 0);
    reassign(&mut world, Some(&[3, 2]), false);
    assert_eq!(count(&world, &[]), 1);
    assert_eq!(count(&world, &[("t", &[0, 0, 1]), ("u", &[0]), ("v", &[0])]), 1);
    assert_eq!(count(&world, &[("t", &[1])]), 0);
}

#[test]
fn the_leader_stays_while_all_new_in_sync_replicas_are_doubted() {
    for allows_unclean in ["false", "true"] {
        let mut world = world(&[1, 2]);
        world.set("t", "unclean.leader.election.enable", allows_unclean);
        agree(&mut world, &[1]);
        assert_eq!(reassign(&mut world, Some(&[2, 3]), false), ErrorCode::NONE);
        world.controller.note_refusing(BrokerId(3), true);
        let waiting = agree(&mut world, &[1, 3]);
        assert_eq!((waiting.leader, waiting.isr), (Some(BrokerId(1)), ids(&[1])), "{allows_unclean}");

        world.controller.note_refusing(BrokerId(3), false);
        let moved = agree(&mut world, &[1, 3]);
        assert_eq!((moved.leader, moved.replicas), (Some(BrokerId(3)), ids(&[2, 3])), "{allows_unclean}");
    }
}

#[test]
fn a_reassignment_that_would_leave_only_a_doubted_replica_is_rejected() {
    let mut world = world(&[1, 2]);
    world.controller.note_refusing(BrokerId(2), true);
    assert_eq!(agree(&mut world, &[1, 2]).isr, ids(&[1, 2]));
    assert_eq!(reassign(&mut world, Some(&[2]), true), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    world.controller.note_refusing(BrokerId(2), false);
    assert_eq!(reassign(&mut world, Some(&[2]), true), ErrorCode::NONE);
    assert_eq!(world.partition("t", 0).leader, Some(BrokerId(2)));
}
