use protocol::{
    ErrorCode,
    messages::assign_replicas_to_dirs::{
        AssignReplicasToDirsRequest, RequestDirectoryData, RequestPartitionData, RequestTopicData,
    },
    types::LeaderEpoch,
};

use super::*;
use crate::image::{PartitionImage, directory};

const OTHER: Uuid = Uuid([0xd2; 16]);

/// A running node with two log directories, and its epoch.
fn two_directories() -> (World, i64) {
    let mut world = World::empty();
    let activation = world.controller.activate(&bootstrap::default_records(), false).unwrap();
    world.apply(activation);
    let request = BrokerRegistrationRequest { log_dirs: vec![DIRECTORY, OTHER], ..registration(1, -1) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
    let epoch = world.apply(outcome);
    world.beat(1, false);
    (world, epoch)
}

fn assign(world: &mut World, epoch: i64, topic_id: Uuid, partition_index: i32, directory: Uuid) -> ErrorCode {
    let topics = vec![RequestTopicData { topic_id, partitions: vec![RequestPartitionData { partition_index }] }];
    let request = AssignReplicasToDirsRequest {
        broker_id: NODE,
        broker_epoch: epoch,
        directories: vec![RequestDirectoryData { id: directory, topics }],
    };
    let outcome = world.controller.assign_replicas_to_dirs(&request).unwrap();
    let response = world.apply(outcome);
    response.directories[0].topics[0].partitions[0].error_code
}

fn fail(world: &mut World, directory: Uuid) -> i64 {
    let end = world.log_end;
    world.ask(&BrokerHeartbeatRequest {
        offline_log_dirs: vec![directory],
        cordoned_log_dirs: None,
        ..world.heartbeat_of(1)
    });
    world.log_end - end
}

#[test]
fn a_broker_with_several_directories_says_itself_where_a_new_partition_is() {
    let (mut world, epoch) = two_directories();
    world.create(topic_of("t", 2));
    let id = world.controller.image().topics.id("t").unwrap();
    let before = world.partition("t", 0);
    assert_eq!(before.directories, [directory::UNASSIGNED]);
    assert_eq!(assign(&mut world, epoch, id, 0, OTHER), ErrorCode::NONE);
    assert_eq!(world.partition("t", 0), PartitionImage { directories: vec![OTHER], partition_epoch: 1, ..before });
    let end = world.log_end;
    assert_eq!(assign(&mut world, epoch, id, 0, OTHER), ErrorCode::NONE);
    assert_eq!(world.log_end, end, "what is known already is no record");
    assert_eq!(assign(&mut world, epoch, id, 2, OTHER), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(assign(&mut world, epoch, Uuid([9; 16]), 0, OTHER), ErrorCode::UNKNOWN_TOPIC_ID);
}

#[test]
fn a_directory_that_fails_takes_the_leader_from_its_partitions_and_from_no_others() {
    let (mut world, epoch) = two_directories();
    world.create(topic_of("t", 2));
    let id = world.controller.image().topics.id("t").unwrap();
    assign(&mut world, epoch, id, 0, DIRECTORY);
    assign(&mut world, epoch, id, 1, OTHER);
    let stays = world.partition("t", 0);
    assert_eq!(fail(&mut world, OTHER), 2);
    assert_eq!(world.partition("t", 0), stays);
    let lost = world.partition("t", 1);
    assert_eq!((lost.leader, lost.leader_epoch, lost.isr), (None, LeaderEpoch(1), vec![]));
    assert_eq!(lost.eligible_leader_replicas, [NODE]);
    let broker = world.controller.image().cluster.broker(NODE).unwrap();
    assert_eq!((broker.log_dirs.as_slice(), broker.fenced), (&[DIRECTORY][..], false));
    assert_eq!(fail(&mut world, OTHER), 0, "it is told with every heartbeat");
    // A partition that was placed there a moment ago has no leader either.
    world.create(topic("u"));
    let id = world.controller.image().topics.id("u").unwrap();
    assign(&mut world, epoch, id, 0, OTHER);
    assert_eq!(world.partition("u", 0).leader, None);
    // It gets one when it moves to a directory that works.
    assign(&mut world, epoch, id, 0, DIRECTORY);
    assert_eq!(world.partition("u", 0).leader, Some(NODE));
}
