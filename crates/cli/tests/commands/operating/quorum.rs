//! Follows `docs/guides/controller-quorum.md#expand-a-single-node-to-three` and
//! `docs/guides/data-recovery.md#lost-controller-disks`.

use std::fs;

use serde_json::{Value, json};
use testkit::{cluster::Roles, process::Signal, wait::eventually};

use super::Cluster;

/// The directory id of each voter.
fn voters(cluster: &Cluster) -> Vec<(i64, String)> {
    let listed = cluster.json("controller list");
    let voters = listed["controllers"].as_array().unwrap().iter().filter(|one| one["role"] != "observer");
    voters.map(|one| (one["id"].as_i64().unwrap(), one["directory_id"].as_str().unwrap().to_owned())).collect()
}

fn ids(cluster: &Cluster) -> Vec<i64> {
    voters(cluster).into_iter().map(|(id, _)| id).collect()
}

#[test]
fn one_node_becomes_three_and_these_outlive_a_disk_and_a_machine() {
    let mut cluster = Cluster::start("");
    cluster.ok("topic create orders -p 2");
    cluster.produce("orders -p 0", "abc");
    assert_eq!(cluster.consume("orders --group billing -n 2"), "ab");
    cluster.says(1, "controller remove 1 --yes", &["the only voter"]);
    cluster.says(1, "controller add 2 --timeout 5", &["node 2 is not fetching the metadata log"]);

    for id in [2, 3] {
        cluster.add(id, Roles::Combined, "");
    }
    cluster.says(0, "controller add 2 --timeout 60", &["Added voter 2 at CONTROLLER://127.0.0.1:"]);
    cluster.says(0, "controller add 3 --timeout 60", &["The voters are 1,2,3"]);
    cluster.says(0, "controller add 3 --timeout 60", &["is already a voter"]);
    [2, 3].into_iter().for_each(|id| cluster.wait_for_broker(id, "up"));
    for topic in ["orders", "__consumer_offsets"] {
        cluster.ok(&format!("topic replicas {topic} --replication-factor 3 --yes"));
        let is_on_all = |isr: &Value| isr.as_array().unwrap().len() == 3;
        eventually(|| cluster.partitions(topic, "isr").as_array().unwrap().iter().all(is_on_all).then_some(()));
    }
    cluster.ok("config alter broker default --set min.insync.replicas=2");
    cluster.ok("cluster balance --yes");

    // Node 3 gets a new disk.
    let before = voters(&cluster);
    cluster.end(3, Signal::KILL);
    fs::remove_dir_all(cluster.folder(3).join("data")).unwrap();
    cluster.format(3, &["--no-initial-controllers"]);
    cluster.start_node(3);
    cluster.says(2, "controller add 3 --timeout 60", &[&format!("removes voter 3 with directory ID {}", before[2].1)]);
    cluster.says(0, "controller add 3 --timeout 60 --yes", &["Removed voter 3", "Added voter 3"]);
    let meta = fs::read_to_string(cluster.folder(3).join("data/meta.properties")).unwrap();
    assert!(meta.contains(&format!("directory.id={}", voters(&cluster)[2].1)), "{meta}");
    eventually(|| cluster.run("cluster can-stop 2", "").status.success().then_some(()));

    // The machine of node 2 is gone for good.
    cluster.end(2, Signal::KILL);
    cluster.says(1, "controller remove 3 --yes", &["no majority because node 2 is down"]);
    cluster.says(2, "controller remove 2", &["The voters will be 1,3", "--yes is required"]);
    assert_eq!(ids(&cluster), [1, 2, 3]);
    cluster.says(0, "controller remove 2 --yes", &["Removed voter 2"]);
    assert_eq!(ids(&cluster), [1, 3]);
    let listed = cluster.ok("controller list");
    assert!(!listed.contains("observer") && !listed.contains("controller add"), "node 2 is dead: {listed}");
    cluster.produce("orders -p 0", "d");
    assert_eq!(cluster.consume("orders --group billing -n 2"), "cd");
}

#[test]
fn a_fixed_list_of_voters_moves_into_the_log_and_a_node_that_is_only_a_controller_joins() {
    let mut cluster = Cluster::start("");
    cluster.end(1, Signal::KILL);
    fs::remove_dir_all(cluster.folder(1).join("data")).unwrap();
    let file = cluster.folder(1).join("server.properties");
    let text = fs::read_to_string(&file).unwrap().replace("quorum.bootstrap.servers=", "quorum.voters=1@");
    fs::write(&file, text).unwrap();
    cluster.format(1, &[]);
    cluster.start_node(1);
    cluster.wait_for_broker(1, "up");

    cluster.says(1, "controller add 2", &["feature upgrade kraft.version=1`"]);
    cluster.says(0, "feature upgrade --yes", &["kraft.version is not included"]);
    cluster.says(0, "feature upgrade kraft.version=1 --yes", &["cannot be downgraded"]);
    let listener = format!("CONTROLLER://{}", cluster.nodes.node(2).controller_address());
    cluster.add(2, Roles::Controller, "");
    assert_eq!(cluster.json("controller add 2 --timeout 60")["endpoints"], json!([listener]));
    assert_eq!(ids(&cluster), [1, 2]);

    // The active controller can leave, too.
    cluster.ok("controller remove 1 --yes --timeout 60");
    assert_eq!(ids(&cluster), [2]);
    // It runs on, so it can come back.
    eventually(|| cluster.ok("controller list").find("makes an observer a voter"));
    cluster.ok("controller add 1 --timeout 60");
    assert_eq!(ids(&cluster), [1, 2]);

    // A controller that is removed while it runs is unregistered later.
    cluster.says(0, "controller remove 2 --yes --timeout 60", &["Removed voter 2", "to unregister it"]);
    cluster.end(2, Signal::KILL);
    assert_eq!(cluster.json("controller remove 2 --dry-run")["unregister"], json!({"done": false}));
    cluster.says(0, "controller remove 2 --yes --timeout 60", &["Unregistered controller 2"]);
    eventually(|| (!cluster.run("controller remove 2 --dry-run", "").status.success()).then_some(()));
    cluster.says(1, "controller remove 2 --yes", &["node 2 is not a voter"]);
}
