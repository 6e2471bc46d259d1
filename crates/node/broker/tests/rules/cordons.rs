//! `cordoned.log.dirs`: log directories that get no new partitions (KIP-1066).

use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
};

use crate::{
    configs::{BROKER, SET, alter},
    log_dirs::{described, places, two_disks},
    moves::send,
    node::TestNode,
};

const GOOD: ErrorCode = ErrorCode::NONE;

fn cordon(node: &TestNode, dirs: &'static str) -> ErrorCode {
    let code = alter(node, BROKER, "1", &[("cordoned.log.dirs", SET, Some(dirs))]);
    node.work();
    code
}

fn create(node: &TestNode, name: &'static str) -> ErrorCode {
    let topic =
        CreatableTopic { name: name.into(), num_partitions: 2, replication_factor: 1, ..CreatableTopic::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let code = node.ask(7, &request).topics[0].error_code;
    node.work();
    code
}

fn cordoned(node: &TestNode) -> Vec<bool> {
    described(node).iter().map(|dir| dir.is_cordoned).collect()
}

#[test]
fn new_partitions_avoid_a_cordoned_directory_and_a_cordoned_broker() {
    let node = two_disks();
    assert_eq!(cordon(&node, "/disk-a"), GOOD);
    assert_eq!(cordoned(&node), [true, false]);
    assert_eq!(create(&node, "u"), GOOD);
    assert_eq!(places(&node, "u"), [Some(vec![]), Some(vec![0, 1])]);
    assert_eq!(send(&node, "t", 1, "/disk-a"), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    assert_eq!(places(&node, "t"), [Some(vec![0, 2]), Some(vec![1, 3])], "what is there stays");

    assert_eq!(cordon(&node, "*"), GOOD);
    assert_eq!(create(&node, "v"), ErrorCode::INVALID_REPLICATION_FACTOR);
    let node = node.restart();
    assert_eq!(cordoned(&node), [true, true]);
    assert_eq!(create(&node, "v"), ErrorCode::INVALID_REPLICATION_FACTOR, "the broker has said so again");
    assert_eq!(cordon(&node, ""), GOOD);
    assert_eq!(create(&node, "v"), GOOD);
}

#[test]
fn a_directory_is_found_however_its_path_is_written() {
    let node = two_disks();
    assert_eq!(cordon(&node, "//disk-b/../disk-a/"), GOOD);
    assert_eq!(cordoned(&node), [true, false]);
    assert_eq!(send(&node, "t", 0, "/disk-b/"), GOOD);
}

#[test]
fn only_the_broker_can_judge_a_new_entry() {
    let node = two_disks();
    assert_eq!(cordon(&node, "/disk-c"), ErrorCode::INVALID_REQUEST);
    assert_eq!(cordon(&node, "*,/disk-a"), ErrorCode::INVALID_REQUEST);
    assert_eq!(cordon(&node, "/disk-a"), GOOD);
    let node = node.on_controller();
    let via_controller = |dirs: &'static str| {
        let config =
            AlterableConfig { name: "cordoned.log.dirs".into(), config_operation: SET, value: Some(dirs.into()) };
        let resource = AlterConfigsResource { resource_type: BROKER, resource_name: "1".into(), configs: vec![config] };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        node.ask(1, &request).responses.remove(0).error_code
    };
    assert_eq!(via_controller("/disk-a,/disk-b"), ErrorCode::INVALID_CONFIG);
    assert_eq!([via_controller("/disk-a"), via_controller("")], [GOOD; 2], "it may only take entries away");
}
