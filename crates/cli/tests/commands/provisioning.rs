//! The commands of a provisioning script can run twice.

use serde_json::json;

use super::{Node, habits::words};

#[test]
fn alter_accepts_the_current_partition_count_and_applies_the_configs() {
    let node = Node::start();
    node.ok(&words("topic create payments -p 3"));
    let text = node.ok(&words("topic alter payments --partitions 3 --set retention.ms=30d"));
    assert_eq!(text, "payments already has 3 partitions\nChanged payments: retention.ms = 2592000000\n");
    let topic = &node.json(&words("topic describe payments"))["topics"][0];
    assert_eq!(topic["configs"]["retention.ms"], "2592000000");

    for changed in [true, false] {
        let altered = node.json(&words("topic alter payments --partitions 4"));
        assert_eq!(altered, json!({ "name": "payments", "changed": changed, "partitions": 4 }));
    }

    let (code, text) = node.fails(&words("topic alter payments --partitions 3 --set retention.ms=60d"));
    assert!(code == 1 && text.contains("INVALID_PARTITIONS"), "{text}");
    let topic = &node.json(&words("topic describe payments"))["topics"][0];
    assert_eq!(topic["configs"]["retention.ms"], "2592000000");
}

#[test]
fn create_reports_how_an_existing_topic_differs() {
    let node = Node::start();
    let same = words("topic create payments -p 3 -c retention.ms=1d -c min.cleanable.dirty.ratio=0.50 --if-not-exists");
    node.ok(&same);
    assert_eq!(node.ok(&same), "payments already exists\n");
    assert_eq!(node.json(&same)["topics"][0], json!({ "name": "payments", "created": false, "differences": [] }));

    let other = words("topic create payments -p 6 -r 1 -c retention.ms=30d --if-not-exists");
    let differences = "partitions is 3, not 6; retention.ms is 86400000, not 2592000000";
    assert_eq!(node.ok(&other), format!("payments already exists, and was not changed: {differences}\n"));
    assert_eq!(
        node.json(&other)["topics"][0]["differences"],
        json!([
            { "name": "partitions", "current": "3", "requested": "6" },
            { "name": "retention.ms", "current": "86400000", "requested": "2592000000" },
        ])
    );

    for (options, expected) in [
        ("-r 3", "replication_factor is 1, not 3"),
        ("--replica-assignment 1,1", "replica_assignment is 1,1,1, not 1,1"),
    ] {
        let text = node.ok(&words(&format!("topic create payments {options} --if-not-exists")));
        assert!(text.contains(expected), "{text}");
    }
}
