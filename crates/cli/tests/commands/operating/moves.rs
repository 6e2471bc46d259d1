//! Leaders and replicas that change their brokers and directories.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use client::{Admin, ClusterOptions};
use protocol::types::BrokerId;
use serde_json::{Value, json};
use testkit::{
    process::{Process, Signal},
    wait::eventually,
};
use tools::reassignment::{BalancePlan, DrainPlan};
use tools_common::{ErrorKind, Plan as _, Unattended};

use super::{Cluster, MILENA};
use crate::spawn;

#[test]
fn an_unclean_election_first_says_what_it_loses() {
    let mut cluster = Cluster::start("");
    // The groups stay on node 1.
    cluster.produce("first", "a");
    cluster.consume("first --group billing");
    [2, 3].into_iter().for_each(|id| cluster.add_broker(id, ""));
    cluster.ok("topic create orders --replica-assignment 2:3");
    cluster.ok("topic create alone --replica-assignment 2");
    cluster.produce("orders", "ab");
    cluster.end(3, Signal::TERM);
    cluster.wait_for_partitions("orders", "isr", &json!([[2]]));
    cluster.produce("orders", "cde");
    assert_eq!(cluster.consume("orders --group billing -n 4"), "abcd");
    cluster.end(2, Signal::TERM);
    cluster.start_node(3);
    cluster.wait_for_broker(3, "up");

    cluster.says(1, "topic elect orders", &["orders-0: its preferred leader, broker 2, is down"]);
    cluster.says(1, "topic elect alone --unclean --yes", &["none of its replicas is online; start broker 2"]);
    let plan = cluster.json("topic elect orders --unclean --dry-run");
    let loss = json!({
        "log_end_offsets": [2], "awaited_brokers": [2], "offsets_at_least": 2, "may_keep_copies": false,
        "groups_ahead": [{ "group": "billing", "offset": 4 }],
    });
    assert_eq!(plan["partitions"][0]["loss"], loss, "{plan}");
    assert_eq!(plan["groups_may_be_incomplete"], false);
    cluster.ok("group delete billing");
    cluster.says(2, "topic elect orders --unclean", &["unknown", "will be lost", "--yes is required"]);
    assert_eq!(cluster.partitions("orders", "leader"), json!([null]));
    assert_eq!(cluster.json("topic elect orders --unclean --yes")["partitions"][0]["new_leader"], 3);
    assert_eq!(cluster.consume("orders"), "ab");

    cluster.start_node(2);
    eventually(|| (cluster.partitions("orders", "isr")[0].as_array()?.len() == 2).then_some(()));
    cluster.says(0, "topic elect", &["Elected 1 leader"]);
    assert_eq!(cluster.partitions("orders", "leader"), json!([2]));
    cluster.says(0, "topic elect", &["No election is needed"]);
}

#[test]
fn an_unclean_election_says_that_it_cannot_ask_all_groups() {
    let mut cluster = Cluster::start("");
    [2, 3].into_iter().for_each(|id| cluster.add_broker(id, ""));
    cluster.ok("topic create __consumer_offsets --replica-assignment 2");
    cluster.ok("topic create orders --replica-assignment 2:3");
    cluster.produce("orders", "a");
    cluster.end(3, Signal::TERM);
    cluster.wait_for_partitions("orders", "isr", &json!([[2]]));
    cluster.end(2, Signal::TERM);
    cluster.start_node(3);
    cluster.wait_for_broker(3, "up");
    let elect = "topic elect orders --unclean --dry-run";
    cluster.says(0, elect, &["Cannot determine whether other groups", "no leader for 1 partition"]);
    assert_eq!(cluster.json(elect)["groups_may_be_incomplete"], true);
}

#[test]
fn replicas_follow_racks_and_a_drained_broker_hands_its_leaders_to_its_successor() {
    let mut cluster = Cluster::start("broker.rack=a\n");
    cluster.add_broker(2, "broker.rack=b\n");
    cluster.add_broker(3, "broker.rack=b\n");
    cluster.add_broker(4, "broker.rack=a\nbroker.session.timeout.ms=600000\n");
    cluster.ok("topic create orders --replica-assignment 1,2,1,2");
    cluster.produce("orders -p 1", "abc");
    cluster.ok("cluster drain 3");

    cluster.says(1, "topic replicas orders -r 4 --yes", &["only 3 brokers can accept new replicas"]);
    cluster.says(1, "topic replicas orders -p 0 --brokers 1,3 --yes", &["broker 3 is cordoned"]);
    cluster.says(1, "topic replicas orders -p 0 --brokers 1,9 --yes", &["broker 9 does not exist"]);
    cluster.says(2, "topic replicas orders -r 2", &["moves 4 replicas", "--yes is required"]);
    cluster.says(0, "topic replicas orders -r 2 --max 100MB --yes", &["95.4 MiB/s", "4 partitions of orders"]);
    cluster.wait_for_partitions("orders", "replicas", &json!([[1, 2], [2, 4], [1, 2], [2, 4]]));
    cluster.ok("topic alter orders -c min.insync.replicas=2");
    cluster.says(1, "topic replicas orders -r 1 --yes", &["below min.insync.replicas=2"]);
    cluster.ok("topic replicas orders -p 1 --brokers 2,1 --yes");
    cluster.ok("topic replicas orders -p 3 --brokers 1,2 --yes");
    cluster.ok("topic replicas orders -p 3 --brokers 2,1 --yes");
    cluster.wait_for_partitions("orders", "leader", &json!([1, 2, 1, 2]));

    // What an operator has set stays.
    cluster.ok("topic alter orders --set leader.replication.throttled.replicas=*");
    cluster.ok("config alter broker 1 --set leader.replication.throttled.rate=1048576");
    cluster.ok("cluster balance --stop");
    cluster.ok("cluster drain 3 --undo");
    // Broker 4 stops answering, and the controller has not noticed yet.
    cluster.nodes.node(4).signal(Signal::STOP).unwrap();
    let said =
        ["broker 4 ", "continues without it", "broker 1 has its own throttle of 1.0 MiB/s", "has no partitions now"];
    cluster.says(0, "cluster drain 2 --timeout 5", &said);
    cluster.end(4, Signal::KILL);
    let leaders = || cluster.partitions("orders", "leader");
    eventually(|| (leaders().as_array()?.iter().filter(|id| **id == 3).count() == 2).then_some(()));
    cluster.says(0, "topic describe orders", &["leader.replication.throttled.replicas = *"]);
    cluster.says(0, "config describe broker 1", &["1048576"]);
    assert_eq!(cluster.consume("orders"), "abc");
}

#[test]
fn the_directories_of_a_broker_are_balanced_whatever_their_spelling() {
    let mut cluster = Cluster::start("log.dirs=one/,./two\n");
    cluster.add_broker(2, "cordoned.log.dirs=*\n");
    cluster.says(1, "cluster drain 2 --undo", &["is still cordoned", "the line cordoned.log.dirs=*"]);

    let two = cluster.folder(1).canonicalize().unwrap().join("two");
    let said = cluster.ok(&format!("cluster drain 1 --dir {}//", two.display()));
    assert!(!said.contains("Warning"), "{said}");
    let is_refused = || cluster.run("cluster drain 1 --dir one", "").status.code() == Some(1);
    eventually(|| cluster.ok("cluster balance").contains("nothing to move").then_some(()));
    assert!(is_refused(), "the other directory is cordoned");
    cluster.ok("topic create orders -p 12");
    cluster.produce("orders", "abcdef");
    cluster.ok("cluster drain 1 --dir two --undo");

    let moves = |plan: Value| plan["log_dir_moves"].as_array().unwrap().len();
    eventually(|| (moves(cluster.json("cluster balance")) > 0).then_some(()));
    cluster.says(0, "cluster balance --yes", &["Between the log directories of broker 1", "Done: 6 replicas"]);
    assert_eq!(moves(cluster.json("cluster balance")), 0);
    assert_eq!(cluster.consume("orders").len(), 6);
}

#[test]
fn a_change_of_replicas_that_was_interrupted_is_finished_by_the_next_run() {
    let mut cluster = Cluster::start("");
    cluster.add_broker(2, "");
    cluster.ok("topic create orders --replica-assignment 1");
    let records = format!("{}\n", "x".repeat(100_000)).repeat(80);
    assert!(cluster.run("produce orders --compression none", &records).status.success());

    let mut first = Command::new(MILENA);
    first.args(["topic", "replicas", "orders", "-r", "2", "--max", "1kB", "--yes", "-b", &cluster.address]);
    let mut first = first.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    cluster.wait_for_partitions("orders", "replicas", &json!([[1, 2]]));
    first.kill().unwrap();
    first.wait().unwrap();
    cluster.says(1, "topic replicas orders -r 1 --yes", &["is already being reassigned"]);
    cluster.says(0, "topic replicas orders -r 2 --max 1GB --yes", &["Reassigned 1 partition"]);
    cluster.wait_for_partitions("orders", "isr", &json!([[1, 2]]));
}

impl Cluster {
    fn spawn(&self, command: &str) -> Process {
        let mut process = Command::new(MILENA);
        process.args(command.split(' ')).args(["-b", &self.address]);
        spawn(process.stdout(Stdio::null()).stderr(Stdio::piped()))
    }

    /// Writes more than a limit of 1 kB lets pass while a test runs.
    fn fill(&self, to: &str) {
        let records = format!("{}\n", "x".repeat(100_000)).repeat(80);
        assert!(self.run(&format!("produce {to}"), &records).status.success());
    }
}

#[test]
fn a_move_in_steps_that_was_interrupted_is_finished_and_its_first_broker_leads() {
    let mut cluster = Cluster::start("");
    [2, 3, 4].into_iter().for_each(|id| cluster.add_broker(id, ""));
    cluster.ok("topic create orders --replica-assignment 1:2");
    cluster.fill("orders");
    let command = "topic replicas orders -p 0 --brokers 3,4 --yes";
    let first = cluster.spawn(&format!("{command} --max 1kB"));
    eventually(|| (cluster.partitions("orders", "replicas")[0].as_array()?.len() == 3).then_some(()));
    drop(first);
    cluster.says(1, "topic replicas orders -p 0 --brokers 1,2 --yes", &["is already being reassigned"]);
    cluster.says(0, &format!("{command} --max 1GB"), &["Reassigned 1 partition"]);
    cluster.wait_for_partitions("orders", "replicas", &json!([[3, 4]]));
    cluster.wait_for_partitions("orders", "leader", &json!([3]));

    cluster.end(3, Signal::TERM);
    cluster.wait_for_partitions("orders", "isr", &json!([[4]]));
    cluster.says(1, command, &["broker 3 is not in sync, so it cannot lead"]);
    cluster.start_node(3);
    eventually(|| (cluster.partitions("orders", "isr")[0].as_array()?.len() == 2).then_some(()));
    cluster.says(0, command, &["Broker 3 is now the leader of orders-0"]);
    cluster.wait_for_partitions("orders", "leader", &json!([3]));
    cluster.says(0, command, &["already has these replicas"]);
}

#[test]
fn a_reduction_that_could_not_end_is_refused_and_a_wait_says_why() {
    let mut cluster = Cluster::start("");
    [2, 3].into_iter().for_each(|id| cluster.add_broker(id, ""));
    cluster.ok("topic create orders --replica-assignment 1:2:3");
    // Broker 2 comes back, and cannot catch up. The leader would not throttle a follower that was in sync just now.
    cluster.ok("topic alter orders --set follower.replication.throttled.replicas=*");
    cluster.ok("config alter broker 2 --set follower.replication.throttled.rate=1000");
    cluster.end(2, Signal::TERM);
    eventually(|| (cluster.partitions("orders", "isr")[0].as_array()?.len() == 2).then_some(()));
    cluster.fill("orders");
    cluster.start_node(2);
    cluster.wait_for_broker(2, "up");
    cluster.says(1, "topic replicas orders -p 0 --brokers 1,2 --yes", &["broker 2 is not in sync", "cannot complete"]);

    // Another tool asks for it.
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        use protocol::types::{BrokerId, TopicPartition};
        let options = client::cluster::ClusterOptions::bootstrap(&cluster.address).unwrap();
        let admin = client::Admin::new(client::Cluster::connect(options).await.unwrap());
        let request = [(TopicPartition::new("orders", 0), Some(vec![BrokerId(1), BrokerId(2)]))].into();
        assert!(admin.reassign(&request, true).await.unwrap().is_empty());
    });
    let mut waiting = cluster.spawn("topic replicas orders -p 0 --brokers 1,2 --yes");
    let mut said = BufReader::new(waiting.stderr.take().unwrap()).lines().map(Result::unwrap);
    let why = said.find(|line| line.contains("is stalled:")).unwrap();
    assert!(why.contains("orders-0") && why.contains("broker 2 is not in sync"), "{why}");
    drop(waiting);

    // The same move also waits for that broker while it is down.
    cluster.end(2, Signal::TERM);
    let mut waiting = cluster.spawn("topic replicas orders -p 0 --brokers 1,2 --yes");
    let mut said = BufReader::new(waiting.stderr.take().unwrap()).lines().map(Result::unwrap);
    let warning = said.find(|line| line.contains("broker 2")).unwrap();
    drop(waiting);
    assert!(warning.contains("blocks the reassignment of orders-0"), "{warning}");
}

#[test]
fn a_stored_limit_of_zero_is_refused_and_copies_between_directories_are_cancelled() {
    let mut cluster = Cluster::start("log.dirs=one,two\n");
    cluster.ok("topic create orders");
    cluster.fill("orders");
    let dir = if cluster.folder(1).join("one/orders-0").exists() { "one" } else { "two" };
    let drain = format!("cluster drain 1 --dir {dir}");
    cluster.ok("config alter broker 1 --set replica.alter.log.dirs.io.max.bytes.per.second=0");
    eventually(|| cluster.ok("config describe broker 1").contains("replica.alter.log.dirs.io").then_some(()));
    cluster.says(1, &drain, &["0 bytes per second", "--max"]);

    let copying = cluster.spawn(&format!("{drain} --max 1kB"));
    let has_copy = |cluster: &Cluster| {
        let entries = ["one", "two"].into_iter().flat_map(|dir| cluster.folder(1).join(dir).read_dir().unwrap());
        entries.flatten().any(|entry| entry.file_name().to_string_lossy().ends_with("-future"))
    };
    eventually(|| has_copy(&cluster).then_some(()));
    drop(copying);
    cluster.says(0, "cluster balance --stop", &["Canceled 1 move between log directories"]);
    eventually(|| (!has_copy(&cluster)).then_some(()));
    cluster.ok(&format!("{drain} --undo"));
    assert!(cluster.folder(1).join(dir).join("orders-0").exists());
    cluster.says(0, "cluster balance --stop", &["No reassignments are in progress."]);

    cluster.add_broker(2, "");
    cluster.ok("config alter broker default --set follower.replication.throttled.rate=0");
    eventually(|| cluster.ok("config describe broker default").contains("follower.replication").then_some(()));
    cluster.says(1, "topic replicas orders -r 2 --yes", &["0 bytes per second", "--max"]);
    cluster.ok("topic replicas orders -r 2 --yes --max 1GB");
}

#[test]
fn a_drain_says_which_broker_it_needs_and_ends_once_that_one_runs() {
    let mut cluster = Cluster::start("");
    [2, 3].into_iter().for_each(|id| cluster.add_broker(id, ""));
    cluster.ok("topic create orders --replica-assignment 1:3");
    cluster.fill("orders");
    let mut waiting = cluster.spawn("cluster drain 3 --yes --max 1kB");
    eventually(|| (cluster.partitions("orders", "replicas")[0].as_array()?.len() == 3).then_some(()));
    cluster.end(2, Signal::TERM);
    let lines = BufReader::new(waiting.stderr.take().unwrap()).lines().map(Result::unwrap);
    let said = lines.take_while(|line| !line.contains("gives up on a replica")).collect::<Vec<_>>().join("\n");
    drop(waiting);
    assert!(said.contains("blocks the reassignment of orders-0") && said.contains("Start broker 2, or"), "{said}");
    assert!(!said.contains("continues without it") && said.contains("if it is hung, kill and restart it"), "{said}");

    cluster.says(0, "cluster balance --stop --dry-run", &["1 move between brokers (orders-0)"]);
    cluster.says(0, "cluster balance --stop --yes", &["Canceled the reassignment of 1 partition"]);
    eventually(|| (cluster.partitions("orders", "replicas")[0].as_array()?.len() == 2).then_some(()));
    let said = cluster.ends_with(1, "cluster drain 3 --yes");
    assert!(said.contains("cannot move orders") && said.contains("start broker 2, which is down"), "{said}");
    assert!(!said.contains("lower the replication factor"), "{said}");
    cluster.start_node(2);
    cluster.wait_for_broker(2, "up");
    cluster.says(0, "cluster drain 3 --yes --max 1GB", &["has no partitions now"]);
    cluster.says(0, "cluster drain 3 --undo --dry-run", &["No changes were made."]);
    cluster.end(3, Signal::TERM);
    cluster.says(0, "cluster remove 3 --dry-run", &["No changes were made."]);
    cluster.says(0, "cluster remove 3 --yes", &["Removed broker 3."]);
}

#[test]
fn dry_runs_move_and_cordon_nothing() {
    let mut cluster = Cluster::start("log.dirs=one,two\n");
    cluster.ok("topic create orders -p 4");
    cluster.produce("orders", "abcd");
    cluster.add_broker(2, "");
    for command in ["balance", "drain 1", "drain 1 --dir one"] {
        let command = format!("cluster {command} --dry-run");
        cluster.says(0, &command, &[" moves ", "No changes were made."]);
        assert_eq!(cluster.json(&command)["executed"], false);
    }
    assert_eq!(cluster.partitions("orders", "replicas"), json!([[1], [1], [1], [1]]));
    cluster.says(0, "cluster drain 1 --dir two --yes", &["on broker 1 has no partitions now"]);
    cluster.ok("cluster drain 1 --dir two --undo --yes");
}

#[tokio::test]
async fn balance_and_drain_notice_changes_during_their_review() {
    let mut cluster = Cluster::start("");
    cluster.add_broker(2, "");
    cluster.ok("topic create orders --replica-assignment 2");
    cluster.wait_for_partitions("orders", "leader", &json!([2]));
    let options = ClusterOptions::bootstrap(&cluster.address).unwrap();
    let admin = Admin::new(client::Cluster::connect(options).await.unwrap());
    let plan_drain = async || DrainPlan::new(&admin, vec![BrokerId(2)], None, &Unattended).await.unwrap();

    let (balance, drain) = (BalancePlan::new(&admin, None, &Unattended).await.unwrap(), plan_drain().await);
    cluster.add_broker(3, "");
    assert_eq!(balance.verify(&admin).await.unwrap_err().kind(), ErrorKind::StalePlan);
    assert_eq!(drain.verify(&admin).await.unwrap_err().kind(), ErrorKind::StalePlan);
    assert_eq!(cluster.partitions("orders", "replicas"), json!([[2]]));

    // Demoting broker 2 from the planned state would undo the second assignment.
    cluster.ok("topic replicas orders -p 0 --brokers 2,1 --yes");
    cluster.wait_for_partitions("orders", "replicas", &json!([[2, 1]]));
    let drain = plan_drain().await;
    cluster.ok("topic replicas orders -p 0 --brokers 3,1 --yes");
    cluster.wait_for_partitions("orders", "leader", &json!([3]));
    assert_eq!(drain.apply(&admin, &Unattended).await.unwrap().moved.replicas, 0);
    assert_eq!(cluster.partitions("orders", "replicas"), json!([[3, 1]]));
}
