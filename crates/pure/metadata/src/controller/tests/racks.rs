use protocol::{
    ErrorCode,
    messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
};

use super::{
    reassignments::{agree, reassign},
    *,
};
use crate::racks::MIN_INSYNC_RACKS;

/// Restarts a broker cleanly in a rack, or starts it for the first time.
fn restart_in(world: &mut World, id: i32, rack: &str) {
    let known = world.controller.image().cluster.broker(BrokerId(id));
    let (incarnation, previous_epoch) = known.map_or((1, -1), |known| (known.incarnation_id.0[0] + 1, known.epoch));
    let request =
        BrokerRegistrationRequest { rack: Some(rack.into()), previous_epoch, ..registration_of(id, incarnation) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end));
    world.apply(outcome.unwrap());
    world.beat(id, false);
}

/// Brokers 2 and 3 are in rack a, and 4 and 5 in rack b. The topic `t` requires two racks.
fn world(replicas: &[i32]) -> World {
    let mut world = World::up_with_file(&[(MIN_INSYNC_RACKS, "2")]);
    (2..).zip(["a", "a", "b", "b"]).for_each(|(id, rack)| restart_in(&mut world, id, rack));
    world.create_on("t", &[replicas]);
    world
}

fn eligible(world: &World) -> Vec<BrokerId> {
    world.partition("t", 0).eligible_leader_replicas
}

fn set(world: &mut World, resource_type: i8, resource: &str, value: &str) -> ErrorCode {
    world.set_config(resource_type, resource, MIN_INSYNC_RACKS, Some(value))
}

#[test]
fn the_last_replica_of_a_required_rack_stays_eligible_until_the_rack_is_back() {
    let mut world = world(&[2, 3, 4, 5]);
    assert_eq!(agree(&mut world, &[2, 3, 4]).eligible_leader_replicas, []);
    assert_eq!(agree(&mut world, &[2, 3]).eligible_leader_replicas, ids(&[4]));
    assert_eq!(agree(&mut world, &[2, 3, 5]).eligible_leader_replicas, []);
}

#[test]
fn nothing_stays_eligible_once_the_leader_can_commit_again() {
    let changes: [fn(&mut World); 5] = [
        |world| assert_eq!(set(world, 2, "t", "1"), ErrorCode::NONE),
        |world| assert_eq!(set(world, 4, "", "1"), ErrorCode::NONE),
        |world| restart_in(world, 4, "a"),
        |world| restart_in(world, 4, ""),
        |world| world.apply(world.controller.unregister_broker(BrokerId(4)).unwrap()),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut world = world(&[2, 3, 4]);
        agree(&mut world, &[2, 3]);
        restart_in(&mut world, 4, "b");
        assert_eq!(eligible(&world), ids(&[4]));
        change(&mut world);
        assert_eq!(eligible(&world), [], "change {index}");
    }
}

#[test]
fn an_in_sync_broker_that_changes_its_rack_is_eligible_only_if_commits_stop_before_and_after() {
    for (replicas, id, rack, expected) in [([2, 4], 4, "a", &[][..]), ([2, 3], 3, "b", &[]), ([2, 4], 4, "c", &[4])] {
        let mut world = world(&replicas);
        restart_in(&mut world, id, rack);
        assert_eq!(eligible(&world), ids(expected), "{id} moves to {rack}");
    }
}

#[test]
fn an_unchanged_config_of_milena_is_written_again_for_nodes_that_dropped_it() {
    let mut world = world(&[2, 3, 4, 5]);
    let cases = [(MIN_INSYNC_RACKS, "2", 1), ("milena.durability", "power-loss", 1), ("retention.ms", "5000", 0)];
    for (name, value, records) in cases {
        for (config_operation, value) in [(0, Some(value)), (1, None)] {
            let configs = vec![AlterableConfig { name: name.into(), config_operation, value: value.map(Into::into) }];
            let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs }];
            let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
            let first = world.controller.incremental_alter_configs(&request);
            assert_eq!(world.apply(first).responses[0].error_code, ErrorCode::NONE);
            // Nothing else follows, such as a new leader epoch or the loss of eligible replicas.
            assert_eq!(world.controller.incremental_alter_configs(&request).records.len(), records, "{name}={value:?}");
        }
    }
}

#[test]
fn the_minimum_cannot_differ_between_brokers() {
    assert_eq!(set(&mut world(&[2]), 4, "2", "1"), ErrorCode::INVALID_CONFIG);
}

#[test]
fn a_reassignment_never_removes_the_only_copy_in_a_required_rack() {
    let mut world = world(&[2, 4]);
    assert_eq!(reassign(&mut world, Some(&[2, 3]), true), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    assert_eq!(reassign(&mut world, Some(&[2, 3, 5]), true), ErrorCode::NONE);
    agree(&mut world, &[2, 4, 5]);
    agree(&mut world, &[2, 5]);
    for target in [None, Some(&[2, 4][..])] {
        assert_eq!(reassign(&mut world, target, true), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    }

    let mut world = self::world(&[2, 4, 5]);
    agree(&mut world, &[2, 4]);
    assert_eq!(reassign(&mut world, Some(&[2, 3, 5]), true), ErrorCode::NONE);
    assert_eq!(agree(&mut world, &[2, 3, 4]).removing_replicas, ids(&[4]));
    assert_eq!(agree(&mut world, &[2, 3, 4, 5]).replicas, ids(&[2, 3, 5]));
}

#[test]
fn a_reassignment_keeps_the_only_copy_in_a_required_rack_after_its_broker_crashes() {
    let mut world = world(&[2, 4, 5]);
    agree(&mut world, &[2, 4]);
    assert_eq!(reassign(&mut world, Some(&[2, 3, 5]), true), ErrorCode::NONE);
    agree(&mut world, &[2, 3, 4]);
    let request = BrokerRegistrationRequest { rack: Some("b".into()), ..registration_of(4, 9) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end));
    world.apply(outcome.unwrap());
    assert_eq!(world.partition("t", 0).isr, ids(&[2, 3]));
    assert_eq!(agree(&mut world, &[2, 3]).removing_replicas, ids(&[4]));
    assert_eq!(agree(&mut world, &[2, 3, 5]).replicas, ids(&[2, 3, 5]));
}
