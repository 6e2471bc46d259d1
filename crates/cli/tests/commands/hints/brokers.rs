//! Hints and answers while a broker is down, frozen or misconfigured.

use std::{
    fs,
    io::Write as _,
    process::{Command, Stdio},
};

use serde_json::json;
use testkit::{
    ports::free_address,
    process::{Process, Signal},
    wait::eventually,
};

use super::{MILENA, Server, Shell, after};
use crate::spawn;

/// A producer with the transactional id `import`. Its transaction has one record, and stays open.
pub(super) fn begin(shell: &Shell, topic: &str) -> Process {
    let mut producer = Command::new(MILENA);
    producer.args(["produce", topic, "--transactional-id", "import", "--transaction-timeout", "600"]);
    producer.args(shell.options.split(' ')).current_dir(&shell.dir).stdin(Stdio::piped()).stderr(Stdio::null());
    let mut producer = spawn(&mut producer);
    writeln!(producer.stdin.as_mut().unwrap(), "pending").unwrap();
    eventually(|| shell.run(&format!("consume {topic}")).1.contains("pending").then_some(()));
    producer
}

/// Node 1 with both roles, and broker 2.
fn two_nodes() -> (Server, Server) {
    let first = Server::started("default.replication.factor=1");
    let second = broker(2, &first);
    (first, second)
}

/// A node that is only a broker. Its file is that of node 1, changed as `--check` says.
fn broker(id: u8, first: &Server) -> Server {
    let mut node = Server::new(id, Some(&first.controller), "default.replication.factor=1\nnum.partitions=1");
    let file = node.shell.read("server.properties").replace("broker,controller", "broker");
    node.shell.write("server.properties", &file);
    let check = "milena server --config server.properties --check";
    let listener = format!(",{}://", after(&node.shell.exactly(check).1, "remove ", 1));
    let lines = file.lines().map(|line| format!("{}\n", line.split(&listener).next().unwrap()));
    node.shell.write("server.properties", lines.collect::<String>());
    node.format();
    let (is_ok, said) = node.shell.exactly(check);
    assert!(is_ok && said.contains("no errors or warnings"), "{said}");
    node.restart_with("");
    node
}

#[test]
fn what_a_broker_that_is_down_knows_is_not_said_to_be_absent() {
    let (first, mut second) = two_nodes();
    let shell = &first.shell;
    for (topic, broker) in [("__transaction_state", "2"), ("__consumer_offsets", "1,2"), ("near", "1"), ("far", "2")] {
        shell.soon(&format!("topic create {topic} --replica-assignment {broker}"));
    }
    shell.ok("topic create copied --replica-assignment 1:2 --set min.insync.replicas=2");
    // Broker 2 coordinates the group a, and broker 1 the group b.
    shell.soon("group reset-offsets b --topic near --to-earliest --execute");
    let _producer = begin(shell, "near");

    second.node.signal(Signal::STOP).unwrap();
    let said = shell.fails("transaction find-hanging --timeout 3");
    assert!(!said.contains("hidden by ACLs") && !said.contains("not authorized"), "{said}");
    second.node.signal(Signal::CONT).unwrap();
    assert!(shell.follow(&said, "cluster describe").contains(&second.address));
    eventually(|| (shell.run("transaction find-hanging").1 == "There are no hanging transactions.\n").then_some(()));

    second.stop();
    let said = shell.fails_with("config describe broker 2", "broker 2 is down, so its configs are unavailable");
    assert!(!said.contains("does not exist"), "{said}");
    let said = shell.ok("transaction open far");
    assert!(said.contains("Cannot determine") && said.contains("far-0 has no leader"), "{said}");
    assert_eq!(
        shell.json("transaction open far")["leaderless_partitions"],
        json!([{ "topic": "far", "partition": 0 }])
    );
    let said = shell.ok("transaction open near");
    assert!(said.contains("currently have no coordinator") && !said.contains("hanging"), "{said}");
    let said = shell.ok("transaction find-hanging near");
    assert!(said.contains("Cannot determine") && said.contains("1 open transaction cannot be checked"), "{said}");
    assert_eq!(shell.json("transaction list")["may_be_incomplete"], true);
    assert!(shell.fails("transaction abort near 0 --start-offset 0").contains("the producer may still complete"));
    assert!(shell.fails("transaction abort far 0 --start-offset 0").contains("far-0 has no leader"));

    let console = super::search::Console::of(shell);
    assert_eq!(console.json("/console/transactions")["may_be_incomplete"], true);
    let path = "/console/records?topics=far,near&text=pending&all=1";
    let page = console.text(path);
    assert!(page.contains("In partition 0 of far: there is no leader."), "{page}");
    assert!(page.contains("End of results in the readable data: 1 record."), "{page}");
    assert_eq!(console.json(path)["left_out"][0]["reason"], "there is no leader");

    assert!(shell.fails("group delete b a --timeout 5 -o json").contains("deleted only b; group 'a'"));

    let commands = ["produce far", "produce copied", "consume near --group a"];
    for command in commands {
        let said = shell.fails(&format!("{command} --timeout 5"));
        assert!(!said.contains("replication.factor"), "{said}");
        assert!(shell.follow(&said, "cluster describe").to_lowercase().contains("start broker 2"));
    }
    second.restart_with("");
    commands.iter().chain(&["config describe broker 2"]).for_each(|command| _ = shell.soon(command));
}

#[test]
fn the_hint_for_a_storage_error_leads_to_its_cause() {
    let mut server = Server::started("");
    server.shell.ok("topic create orders");
    server.shell.ok("produce orders");
    server.stop();
    let obstacle = server.shell.dir.join("data/orders-0/00000000000000000005.log");
    fs::create_dir(&obstacle).unwrap();
    server.restart_with("");
    let shell = &server.shell;
    for command in ["produce orders", "consume orders"] {
        let said =
            shell.fails_with(&format!("{command} --timeout 1"), "shows which disk, log or remote storage is failing");
        let words = eventually(|| Some(shell.follow(&said, "cluster describe").split('"').nth(1)?.to_owned()));
        let log = server.node.read_log();
        assert!(log.lines().any(|line| line.contains(&words) && line.contains(obstacle.to_str().unwrap())), "{log}");
    }
    assert_eq!(shell.json("topic list")["topics"][0]["leaderless"], 1, "it is not called good");
    // It does not wait for offsets that the broker cannot have.
    let (is_ok, said) =
        shell.exactly(&format!("timeout 100 milena topic describe orders --timeout 600 {}", shell.options));
    assert!(is_ok && said.contains("cannot open the log"), "{said}");
    fs::remove_dir(obstacle).unwrap();
    server.restart_with("");
    assert_eq!(server.shell.soon("consume orders"), "x\n");
    server.shell.soon("produce orders");
}

#[test]
fn the_hints_for_timeouts_lead_to_the_frozen_broker() {
    // The controller does not give up on broker 2, so broker 1 keeps waiting for it.
    let first = Server::started("broker.session.timeout.ms=600000\nreplica.lag.time.max.ms=600000");
    let (mut second, shell) = (broker(2, &first), &first.shell);
    shell.soon("topic create both --replica-assignment 1:2");
    shell.soon("produce both");
    second.node.signal(Signal::STOP).unwrap();
    let commands = [
        ("produce both", "shows which brokers are down"),
        ("topic trim both --before now --yes", "shows which nodes are not responding"),
    ];
    for (command, hint) in commands {
        let said = shell.fails_with(&format!("{command} --timeout 1"), hint);
        let advice = shell.follow(&said, "cluster describe").split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(advice.contains("Broker 2 is unreachable"), "{advice}");
        assert!(advice.contains("if it is hung, kill and restart it"), "{advice}");
    }
    second.node.kill().unwrap();
    second.restart_with("");
    commands.iter().for_each(|(command, _)| _ = shell.soon(command));
}

#[test]
fn hints_about_advertised_addresses_lead_to_success() {
    let (first, mut second) = two_nodes();
    first.shell.soon("topic create far --replica-assignment 2");
    for (address, words) in [(free_address(), "unreachable at that address"), (first.address.clone(), "all advertise")]
    {
        second.restart_with(&format!("advertised.listeners=PLAINTEXT://{address}"));
        assert!(first.shell.fails_with("produce far --timeout 1", words).contains("advertised.listeners"));
    }
    second.restart_with(&format!("advertised.listeners=PLAINTEXT://{}", second.address));
    first.shell.soon("produce far");
}

#[test]
fn a_drain_that_cannot_copy_says_what_helps() {
    let (first, mut second) = two_nodes();
    let shell = &first.shell;
    shell.soon("topic create lost --replica-assignment 2");
    second.stop();
    shell.follow(&shell.fails_with("cluster drain 2 --yes", "no leader to replicate from"), "topic delete");
    second.restart_with("");

    let _others = [3, 4].map(|id| broker(id, &first));
    shell.soon("topic create both --replica-assignment 2:3");
    shell.ok("config alter broker 3 --set 'cordoned.log.dirs=*'");
    // Without --yes, it only shows its plan.
    shell.follow(&shell.fails_with("cluster drain 2", "which is cordoned"), "--undo");
    shell.soon("cluster drain 2 --yes");
}

#[test]
fn a_drain_does_not_advise_to_delete_a_topic_that_has_another_replica() {
    let (first, mut second) = two_nodes();
    let (shell, mut third) = (&first.shell, broker(3, &first));
    shell.soon("topic create orders --replica-assignment 2:3");
    third.stop();
    second.stop();
    let said = shell.fails_with("cluster drain 2 --yes", "no leader to replicate from");
    assert!(!said.contains("topic delete") && said.contains("cluster describe"), "{said}");
}

#[test]
fn a_drain_that_leaves_too_few_brokers_says_what_helps() {
    let (first, _second) = two_nodes();
    let shell = &first.shell;
    shell.soon("topic create both --replica-assignment 1:2");
    let said = shell.fails_with("cluster drain 2 --yes", "only 1 broker would remain");
    assert!(shell.follow(&said, "topic list").contains("both"));
    // Without a terminal, the command needs --yes.
    shell.follow(&said.replace("TOPIC", "both --yes"), "topic replicas");
    shell.soon("cluster drain 2 --yes");
}
