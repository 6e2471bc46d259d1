//! What needs only one node: records, offsets, features and connections.

use std::fs;

use serde_json::{Value, json};
use testkit::wait::eventually;

use super::Cluster;

#[test]
fn records_are_deleted_only_after_a_plan_and_a_yes() {
    let cluster = Cluster::start("");
    cluster.ok("topic create orders -p 2");
    cluster.produce("orders -p 0", "abcde");
    cluster.produce("orders -p 1", "xy");
    cluster.ok("group reset-offsets slow --topic orders -p 0 --to-offset 1 --execute");
    cluster.ok("group reset-offsets fast --topic orders --to-latest --execute");

    let trim = "topic trim orders -p 0 --before-offset 3";
    cluster.says(
        2,
        trim,
        &[
            "up to 3 records in orders",
            "Group slow has not consumed 2 of them",
            "file.delete.delay.ms",
            "--yes is required",
        ],
    );
    let plan = cluster.json("topic trim orders --all --dry-run");
    assert_eq!((&plan["records"], &plan["groups"]), (&json!(7), &json!([{ "group": "slow", "unread_records": 6 }])));
    cluster.says(1, "topic trim orders --before-offset 3 --yes", &["partition 1 ends at offset 2"]);
    assert_eq!(cluster.consume("orders -p 0"), "abcde");
    cluster.says(0, &format!("{trim} --yes"), &["Deleted up to 3 records in partition 0 of orders"]);
    assert_eq!([cluster.consume("orders -p 0"), cluster.consume("orders -p 1")], ["de", "xy"]);

    // Partition 1 was written by a later process.
    let time = cluster.ok("consume orders -p 1 -n 1 --format %T");
    let time = time.lines().next().unwrap();
    cluster.says(0, "topic trim orders --before 2001-01-01 --yes", &["no matching records"]);
    cluster.says(0, "topic trim orders --before -1h --yes", &["no matching records"]);
    assert_eq!(cluster.json(&format!("topic trim orders --before {time} --yes"))["partitions"][0]["deleted"], true);
    assert_eq!(cluster.consume("orders"), "xy");
    cluster.ok("topic trim orders --all --yes");
    assert_eq!(cluster.consume("orders"), "");

    cluster.says(1, "topic trim __consumer_offsets --all --yes", &["cannot be deleted from an internal topic"]);
    cluster.says(1, "topic trim orders -p 2 --all --yes", &["has no partition 2"]);
    cluster.says(1, "topic trim nothing --all --yes", &["topic 'nothing' does not exist"]);
    cluster.ok("topic alter orders -c cleanup.policy=compact");
    cluster.says(1, "topic trim orders --all --yes", &["cleanup.policy is compact"]);
    cluster.says(0, "topic delete __consumer_offsets", &["loses all groups and their offsets", "Deleted"]);
}

#[test]
fn offsets_are_copied_and_deleted() {
    let cluster = Cluster::start("");
    cluster.produce("orders", "abcde");
    cluster.produce("clicks", "xyz");
    cluster.ok("group reset-offsets old --topic orders,clicks --to-offset 2 --execute");
    let offsets = |group: &str| {
        let described = cluster.json(&format!("group describe {group}"));
        let offsets = described["groups"][0]["offsets"].as_array().unwrap().iter();
        offsets.map(|one| (one["topic"].as_str().unwrap(), one["committed_offset"].clone())).collect::<Value>()
    };
    cluster.ok("group reset-offsets new --topic orders --to-group old --execute");
    assert_eq!(offsets("new"), json!({ "orders": 2 }));
    cluster.says(1, "group reset-offsets new --all-topics --to-group none", &["no committed offsets to copy"]);
    cluster.says(1, "group reset-offsets old --topic clicks --to-group new", &["no offset to copy for topic 'clicks'"]);

    let file = cluster.home.path().join("offsets");
    let from_file = format!("group reset-offsets new --all-topics --execute --from-file {}", file.display());
    let of_windows = "\u{feff}topic,partition,offset\r\norders,0,4\r\nclicks 0 1\r\n".encode_utf16();
    fs::write(&file, of_windows.flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    cluster.ok(&from_file);
    assert_eq!(offsets("new"), json!({ "clicks": 1, "orders": 4 }));
    fs::write(&file, "orders,0,0\norders,0\n").unwrap();
    cluster.says(2, &from_file, &["line 2: expected TOPIC,PARTITION,OFFSET"]);
    fs::write(&file, cluster.json("group describe old").to_string()).unwrap();
    cluster.ok(&from_file);
    assert_eq!(offsets("new"), json!({ "clicks": 2, "orders": 2 }));

    cluster.says(2, "group delete-offsets new --topic clicks", &["1 offset for new in clicks", "--yes is required"]);
    cluster.ok("group delete-offsets new --topic clicks --yes");
    assert_eq!(offsets("new"), json!({ "orders": 2 }));
    cluster.says(1, "group delete-offsets new --topic clicks --yes", &["has no committed offsets for 'clicks'"]);
}

#[test]
fn features_go_down_and_up() {
    let cluster = Cluster::start("");
    let level = |name: &str| {
        let listed = cluster.json("feature list");
        listed["features"].as_array().unwrap().iter().find(|one| one["name"] == name).unwrap()["level"].clone()
    };
    cluster.says(0, "feature list", &["metadata.version", "(4.3-IV0)"]);
    cluster.says(2, "feature disable share.version", &["Share groups stop working", "--yes is required"]);
    assert_eq!(level("share.version"), 1);
    cluster.ok("feature disable share.version --yes");
    cluster.ok("feature downgrade transaction.version=1 --yes");
    assert_eq!([level("share.version"), level("transaction.version")], [0, 1]);

    cluster.says(1, "feature downgrade metadata.version=3.9 --yes", &["might delete metadata"]);
    cluster.says(1, "feature upgrade share.version=9 --dry-run", &["only supports versions 0-2"]);
    cluster.says(1, "feature upgrade transaction.version=0 --yes", &["feature downgrade transaction.version=0"]);
    cluster.says(1, "feature upgrade shares=1 --yes", &["unknown feature 'shares'"]);
    cluster.says(0, "feature upgrade --yes", &["Upgraded 3 features"]);
    assert_eq!([level("share.version"), level("transaction.version"), level("metadata.version")], [2, 2, 33]);
}

#[test]
fn a_connection_is_listed_for_as_long_as_it_is_open() {
    let cluster = Cluster::start("");
    let clients = || {
        let listed = cluster.json("cluster connections");
        listed["clients"].as_array().unwrap().iter().find(|client| client["client_id"] == "old\\tone").cloned()
    };
    // ApiVersions in version 0, which has no name of a program, with a tab in the client id.
    let mut connection = std::net::TcpStream::connect(&cluster.address).unwrap();
    std::io::Write::write_all(&mut connection, b"\0\0\0\x11\0\x12\0\0\0\0\0\x01\0\x07old\tone").unwrap();
    let expected = json!({
        "broker": 1, "listener": "PLAINTEXT", "principal": "User:ANONYMOUS", "host": "127.0.0.1",
        "client_id": "old\\tone", "software_name": null, "software_version": null, "connections": 1,
    });
    assert_eq!(eventually(clients), expected);
    cluster.says(0, "cluster connections 1", &["milena-cli"]);
    drop(connection);
    eventually(|| clients().is_none().then_some(()));
}
