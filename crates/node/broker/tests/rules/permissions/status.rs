//! Who gets which sections of a node's status, in the typed and in the legacy format.

use protocol::{
    ErrorCode,
    messages::create_acls::{AclCreation, CreateAclsRequest},
    status::{KeyStoreCheck, NodeStatus, Sections, StatusReport},
    types::{BrokerId, TopicPartition},
};
use server_common::{Cause, Operation};

use super::{ALLOW, DESCRIBE, LITERAL, allow, node};

const CLUSTER: i8 = 4;
const CLUSTER_ACTION: i8 = 9;
const DESCRIBE_CONFIGS: i8 = 10;

const ID: BrokerId = BrokerId(1);
const ALL: Sections = Sections(-1);

#[test]
fn cluster_action_allows_only_the_checks() {
    let mut node = node();
    let acls = [("User:peer", CLUSTER_ACTION), ("User:admin", DESCRIBE_CONFIGS)].map(|(user, operation)| AclCreation {
        resource_type: CLUSTER,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: LITERAL,
        principal: user.into(),
        host: "*".into(),
        operation,
        permission_type: ALLOW,
    });
    node.ask(3, &CreateAclsRequest { creations: acls.to_vec() });
    for user in ["nobody", "peer", "admin"] {
        node.log_in(user);
        for sections in (0..6).map(|bit| Sections::CHECKS | Sections(1 << bit)) {
            let request = StatusReport::request(ID, sections);
            // The config names must not authorize other sections than their own.
            let mut mismatched = StatusReport::request(ID, Sections::CHECKS);
            mismatched.status_sections = sections.0;
            for (version, request) in [(3, &request), (4, &request), (4, &mismatched)] {
                let result = node.ask(version, request).results.remove(0);
                if user == "admin" || (user == "peer" && sections == Sections::CHECKS) {
                    assert_eq!(result.error_code, ErrorCode::NONE, "{user} {sections:?}");
                } else {
                    assert_eq!(result.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED, "{user} {sections:?}");
                    assert!(result.node_status.is_empty() && result.configs.is_empty());
                }
            }
        }
    }
}

#[test]
fn a_status_names_no_topic_that_the_user_cannot_list_otherwise() {
    let mut node = node();
    let acl = |user: &'static str, operation| AclCreation {
        resource_type: CLUSTER,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: LITERAL,
        principal: user.into(),
        host: "*".into(),
        operation,
        permission_type: ALLOW,
    };
    let creations =
        vec![acl("User:ann", DESCRIBE_CONFIGS), acl("User:admin", DESCRIBE_CONFIGS), acl("User:admin", DESCRIBE)];
    node.ask(3, &CreateAclsRequest { creations });
    allow(&mut node, "ann", DESCRIBE, "orders");
    for _ in 0..3 {
        for topic in ["orders", "bills"] {
            let operation = Operation::ReplicatePartition(TopicPartition::new(topic, 0));
            node.node.replicas.failures.record_failure(operation, Cause::storage(&topic), node.now().mono);
        }
        node.pass_ms(4000);
    }
    for (user, sees_bills) in [("root", true), ("admin", true), ("ann", false)] {
        node.log_in(user);
        let result = node.ask(4, &StatusReport::request(ID, ALL)).results.remove(0);
        let status = format!("{:?}", StatusReport::from_result(ID, ALL, &result).unwrap());
        assert_eq!((status.contains("orders"), status.contains("bills")), (true, sees_bills), "{user}: {status}");
    }
}

#[test]
fn only_the_requested_sections_are_returned() {
    let node = node();
    let mut request = StatusReport::request(ID, Sections::STORAGE);
    let result = node.ask(4, &request).results.remove(0);
    let status = StatusReport::from_result(ID, Sections::STORAGE, &result).unwrap().node;
    assert_eq!(status, NodeStatus { storage: Some(Default::default()), ..NodeStatus::new(ID) });

    // The right to describe a topic must not reveal the status of the node.
    (request.resources[0].resource_type, request.resources[0].resource_name) = (2, "orders".into());
    assert!(node.ask(4, &request).results[0].node_status.is_empty());
}

#[test]
fn old_and_new_clients_get_the_same_facts_each_in_one_format() {
    let node = node();
    let key_stores = Some(KeyStoreCheck { age_ms: 100, fault: None, pending: Vec::new() });
    let relayed = vec![NodeStatus { key_stores, ..NodeStatus::new(BrokerId(2)) }];
    *node.node.network_status.lock() = (StatusReport { node: NodeStatus::new(ID), relayed }, node.now().mono);
    node.pass_ms(500);

    let mut request = StatusReport::request(ID, ALL);
    let typed = node.ask(4, &request).results.remove(0);
    request.status_sections = 0;
    let legacy = node.ask(4, &request).results.remove(0);
    assert!(typed.configs.is_empty() && legacy.node_status.is_empty());

    let [typed, legacy] = [typed, legacy].map(|result| {
        let StatusReport { node, relayed } = StatusReport::from_result(ID, ALL, &result).unwrap();
        assert_eq!(relayed[0].key_stores.as_ref().unwrap().age_ms, 600);
        // The old format has no place for the scrubber's progress.
        let logs = node.logs.map(|logs| (logs.faults, logs.is_complete));
        (logs, node.storage, node.quota_usage, node.connections, node.controllers, node.retention_grace_ms)
    });
    assert_eq!(typed, legacy);
}
