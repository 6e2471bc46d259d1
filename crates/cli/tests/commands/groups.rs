//! `milena consume --group` with the protocol of KIP-848.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    sync::mpsc::{Receiver, Sender, channel},
    time::Duration,
};

use testkit::{
    process::{Process, Signal},
    wait::eventually,
};

use super::{MILENA, Node, spawn};

const MEMBER: [&str; 7] =
    ["consume", "orders", "--group", "billing", "--group-protocol", "consumer", "--from-beginning"];

/// Starts a member that keeps reading, and sends each record with its own name.
fn start_member(node: &Node, name: &'static str, records: &Sender<(&'static str, String)>) -> Process {
    let mut command = Command::new(MILENA);
    let mut process = spawn(command.args(MEMBER).args(["--follow", "-b", &node.address]).stdout(Stdio::piped()));
    let (output, records) = (BufReader::new(process.stdout.take().unwrap()), records.clone());
    std::thread::spawn(move || output.lines().try_for_each(|line| records.send((name, line.unwrap()))));
    process
}

fn next(records: &Receiver<(&'static str, String)>) -> (&'static str, String) {
    records.recv_timeout(Duration::from_secs(60)).expect("every record is read")
}

#[test]
fn members_of_the_new_protocol_share_partitions_and_read_nothing_twice() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "-p", "2"]);
    node.ok_with(&["produce", "orders", "-p", "0"], "a\n");
    assert_eq!(node.ok(&["consume", "orders", "--group", "billing"]), "a\n", "the group begins as a classic one");
    node.ok_with(&["produce", "orders", "-p", "0"], "b\n");
    assert_eq!(node.ok(&MEMBER), "b\n");

    let (sender, records) = channel();
    let write = |round: usize| {
        for partition in ["0", "1"] {
            node.ok_with(&["produce", "orders", "-p", partition], &format!("{round} in {partition}\n"));
        }
    };
    write(0);
    let _first = start_member(&node, "first", &sender);
    let mut read = vec![next(&records), next(&records)];
    assert_eq!(node.json(&["group", "list"])["groups"][0]["type"], "consumer");

    // The second member gets a partition once the first has committed its offset and given it up.
    let mut second = start_member(&node, "second", &sender);
    let mut rounds = 1;
    while read.iter().all(|(name, _)| *name == "first") {
        write(rounds);
        rounds += 1;
        read.extend([next(&records), next(&records)]);
    }
    // SIGINT, as Ctrl-C sends it: the member leaves, and the other one continues in its partition.
    second.signal(Signal::INT);
    assert!(second.wait().unwrap().success());
    write(rounds);
    let last = [next(&records), next(&records)];
    assert!(last.iter().all(|(name, _)| *name == "first"), "{last:?}");

    let mut values: Vec<String> = read.into_iter().chain(last).map(|(_, value)| value).collect();
    values.sort();
    let mut expected: Vec<String> = (0..=rounds).flat_map(|n| [format!("{n} in 0"), format!("{n} in 1")]).collect();
    expected.sort();
    assert_eq!(values, expected, "each record is read once");
}

#[test]
fn a_group_with_members_and_without_commits_has_no_known_lag_and_cannot_be_reset() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders"]);
    let (sender, _records) = channel();
    let _member = start_member(&node, "only", &sender);
    let describe = || String::from_utf8(node.run(&["group", "describe", "billing"], "").stdout).unwrap();
    let said = eventually(|| Some(describe()).filter(|said| said.contains("orders")));
    assert!(said.contains("lag      unknown"), "{said}");
    let said = node.ok(&["group", "reset-offsets", "billing", "--topic", "orders", "--to-earliest"]);
    assert!(said.contains("Stop the members of billing first"), "{said}");
}

#[test]
fn a_group_that_lacks_only_the_marker_of_a_transaction_has_read_everything() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders"]);
    node.ok_with(&["produce", "orders", "--transactional-id", "import"], "a\nb\n");
    let said = |next: &str| {
        node.ok(&["group", "reset-offsets", "billing", "--topic", "orders", "--to-offset", next, "--execute"]);
        node.ok(&["cluster", "describe"])
    };
    let problem = "1 group has lag";
    assert!(said("1").contains(problem));
    let all = said("2");
    assert!(!all.contains(problem), "offset 2 is the marker: {all}");
}
