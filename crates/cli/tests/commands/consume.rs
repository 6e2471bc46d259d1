//! `milena consume`: ranges, the last records, patterns, filters, time limits, and records that it cannot get.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use client::{
    Cluster, GroupConsumer,
    cluster::ClusterOptions,
    consumer::ConsumeError,
    group::{GroupError, GroupOptions, GroupProtocol},
};
use serde_json::json;
use testkit::wait::eventually;

use super::{
    MILENA, Node,
    habits::{outcome, words},
    nodes::Dev,
    send_signal,
};

#[test]
fn a_range_of_offsets_or_times_and_a_filter_select_records() {
    let node = Node::start();
    let ago = |minutes: i64| client::instant::now().0 - minutes * 60_000;
    let records = [("k1", "tea", 300), ("k2", "milk", 180), ("k1", "rice", 90), ("k10", "steak", 0)];
    let line = |(key, value, age)| format!("{}\n", json!({ "key": key, "value": value, "timestamp": ago(age) }));
    node.ok_with(&words("produce orders --input json"), &records.map(line).concat());
    for (options, printed) in [
        ("--offset 1:3", "milk rice"),
        ("--offset :1", "tea"),
        ("--offset 2:99", "rice steak"),
        ("--offset @-1h", "steak"),
        ("--offset @-4h:@-1h", "milk rice"),
        ("--offset @-4h:2h", "milk"),
        ("--offset 3 --until @-2h", ""),
        ("--offset -1 --until 2", "milk"),
        ("--key k1", "tea rice"),
        ("--key k1 --offset -1", "rice"),
        ("--key-contains k1 --value-contains tea", "tea steak"),
        ("--value-contains i -n 1 --group billing", "milk"),
        ("--group billing", "rice steak"),
    ] {
        let read = node.ok(&words(&format!("consume orders {options}")));
        assert_eq!(read.lines().collect::<Vec<_>>().join(" "), printed, "{options}");
    }
    for (options, code) in [("--offset 3:1", 2), ("--offset 1:3 --follow", 2), ("--offset 99", 1)] {
        assert_eq!(node.fails(&words(&format!("consume orders {options}"))).0, code, "{options}");
    }
}

#[test]
fn the_last_records_are_counted_as_records() {
    let node = Node::start();
    let produce = "produce orders -k : --transactional-id import";
    for value in ["a", "b", "c"] {
        node.ok_with(&words(produce), &format!("k:{value}\n"));
    }
    let mut aborted = super::transactions::begin(&node, "import", "aborted");
    node.ok(&words("transaction terminate import"));
    aborted.kill().unwrap();
    aborted.wait().unwrap();
    let last = |options: &str| node.ok(&words(&format!("consume orders --offset {options}")));
    assert_eq!([last("-1"), last("-3"), last("-5")], ["aborted\n", "b\nc\naborted\n", "a\nb\nc\naborted\n"]);
    assert_eq!(last("-2 --isolation read_committed"), "b\nc\n");
}

#[test]
fn a_pattern_finds_topics_also_new_ones() {
    let node = Node::start();
    for topic in ["orders-1", "old-orders-1"] {
        node.ok_with(&["produce", topic], "a\n");
    }
    assert_eq!(node.ok(&words(r"consume -r orders-\d{1,2} --format %t;")), "orders-1;");
    assert_eq!(node.ok(&words("consume -r old.* --format %t; --group billing")), "old-orders-1;");
    assert!(node.fails(&words("consume -r orders*")).1.contains("no topic matches"));
    assert_eq!(node.fails(&words("consume -r *")).0, 2);

    let mut command = Command::new(MILENA);
    command.args(words(r"consume -r orders.* -f --from-beginning -n 2 --max-time 2m --format %t\n -b"));
    let mut consumer = command.arg(&node.address).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "orders-1");
    node.ok_with(&["produce", "orders-2"], "b\n");
    assert_eq!(lines.next().unwrap().unwrap(), "orders-2");
    assert!(consumer.wait().unwrap().success());
}

#[test]
fn a_time_limit_fails_only_if_records_are_missing() {
    let node = Node::start();
    node.ok_with(&["produce", "orders"], "a\n");
    // On a slow machine, the limit may pass before it has begun to read.
    let until = |options: &str, code: i32, said: &str| {
        let line = format!("consume orders --follow --from-beginning --max-time 500ms{options}");
        eventually(|| {
            let (found, printed, error) = outcome(&node, &line, "");
            assert!([0, 4].contains(&found), "{error}");
            (found == code && printed == "a\n" && error.contains(said)).then_some(())
        });
    };
    until("", 0, "");
    until(" -n 1", 0, "");
    until(" -n 2", 4, "after 1 of 2 records");
}

#[test]
fn a_group_learns_that_records_were_deleted_before_it_read_them() {
    let node = Node::start();
    node.ok_with(&["produce", "orders"], "a\nb\nc\nd\n");
    node.ok(&words("consume orders --group billing -n 1"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        use protocol::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
        let partitions = vec![DeleteRecordsPartition::before(0, protocol::types::Offset(3))];
        let topics = vec![DeleteRecordsTopic { name: "orders".into(), partitions }];
        let cluster =
            client::Cluster::connect(client::ClusterOptions::bootstrap(&node.address).unwrap()).await.unwrap();
        cluster.call(client::cluster::Node::Any, &DeleteRecordsRequest { topics, timeout_ms: 60_000 }).await.unwrap();
    });
    let (code, printed, said) = outcome(&node, "consume orders --group billing --follow -n 1 --max-time 2m", "");
    assert!(code == 0 && printed == "d\n" && said.contains("offsets 1-2 of orders-0 were deleted"), "{said}");
    assert_eq!(outcome(&node, "consume orders --group billing", ""), (0, String::new(), String::new()));
}

#[test]
fn a_partition_without_a_leader_does_not_hide_the_others() {
    let data = tempfile::tempdir().unwrap();
    let (dev, lesson) = Dev::start(data.path());
    let at = lesson.split_whitespace().last().unwrap();
    let run = |line: &str| {
        let output = Command::new("sh").args(["-c", &format!("echo a | {MILENA} {line} -b {at}")]).output().unwrap();
        let [printed, said] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        (output.status.success(), printed, said)
    };
    for line in [
        "topic create __consumer_offsets --replica-assignment 1",
        "topic create orders --replica-assignment 1,3,2",
        "produce orders -p 0",
        "produce orders -p 1",
        "produce orders -p 2",
    ] {
        assert!(run(line).0, "{line}");
    }
    dev.stop(3);
    for options in ["", "--offset -1", "--group NEW"] {
        eventually(|| {
            let options = options.replace("NEW", &client::instant::now().0.to_string());
            let (is_success, printed, said) = run(&format!("consume orders --format %p --timeout 1 {options}"));
            assert!(!is_success, "{options}");
            (["02", "20"].contains(&&*printed) && said.contains("is missing records from orders-1:")).then_some(())
        });
    }
}

#[test]
fn a_follower_reads_a_topic_that_was_created_again_from_its_first_record() {
    let in_groups = ["orders --from-beginning -g one", "-r ord.* -g two", "-r ord.* -g new --group-protocol consumer"];
    for options in ["orders --from-beginning", "-r ord.*"].into_iter().chain(in_groups) {
        let node = Node::start();
        let is_pattern = options.starts_with("-r");
        if !is_pattern {
            node.ok_with(&["produce", "orders"], "a\nb\n");
        }
        let mut command = Command::new(MILENA);
        command.args(words(&format!("consume {options} -f -n 5 --timeout 2m --max-time 2m -b {}", node.address)));
        let mut consumer = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut printed = BufReader::new(consumer.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut said = BufReader::new(consumer.stderr.take().unwrap()).lines().map(Result::unwrap);
        if is_pattern {
            assert!(said.next().unwrap().contains("waiting for a matching topic"), "{options}");
            node.ok_with(&["produce", "orders"], "a\nb\n");
        }
        assert_eq!(printed.by_ref().take(2).collect::<String>(), "ab", "{options}");
        // It does not see the topic missing, and its old position exists in the new one.
        let signal = |name: &str| send_signal(name, consumer.id());
        signal("-STOP");
        node.ok(&words("topic delete orders"));
        node.ok(&words("topic create orders -p 3"));
        node.ok_with(&words("produce orders -p 0"), "c\nd\n");
        node.ok_with(&words("produce orders -p 2"), "e\n");
        signal("-CONT");
        let mut rest = printed.collect::<Vec<_>>();
        rest.sort();
        assert_eq!(rest, ["c", "d", "e"], "{options}");
        let said = said.collect::<Vec<_>>();
        assert!(said.len() == 1 && said[0].contains("'orders' was deleted and recreated"), "{options}: {said:?}");
        assert!(consumer.wait().unwrap().success());
    }
}

/// A member that starts at the end, and polls only when the test wants it.
struct Member {
    member: GroupConsumer,
    runtime: tokio::runtime::Runtime,
    /// The values that it has read, and `!` for each topic that was created again.
    seen: Vec<String>,
}

impl Member {
    fn of_orders(node: &Node, protocol: GroupProtocol) -> Self {
        node.ok_with(&["produce", "orders"], "old\n");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let cluster = runtime.block_on(Cluster::connect(ClusterOptions::bootstrap(&node.address).unwrap())).unwrap();
        let mut options = GroupOptions::new("billing", vec!["orders".to_owned()]);
        (options.protocol, options.heartbeat_interval) = (protocol, Duration::from_millis(20));
        options.consumer.reads_what_it_can = true;
        let mut member = Self { member: GroupConsumer::new(cluster, options), runtime, seen: Vec::new() };
        member.poll_until(|one| one.member.positions().values().any(|offset| offset.0 == 1));
        member
    }

    fn poll_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        while !is_done(self) {
            assert!(began.elapsed() < Duration::from_secs(120), "{:?} {:?}", self.seen, self.member.positions());
            match self.runtime.block_on(self.member.poll(Duration::from_millis(50))) {
                Err(GroupError::Consume(ConsumeError::Recreated { .. })) => self.seen.push("!".to_owned()),
                records => {
                    let values = records.unwrap().into_iter().map(|record| record.value.unwrap());
                    self.seen.extend(values.map(|value| String::from_utf8(value).unwrap()));
                }
            }
        }
    }
}

fn reads_the_new_topic(protocol: GroupProtocol, rebalances: bool, sees_it_missing: bool) {
    let node = Node::start();
    node.ok(&words("topic create other"));
    let mut member = Member::of_orders(&node, protocol);
    node.ok(&words("topic delete orders"));
    let other = rebalances.then(|| {
        let mut command = Command::new(MILENA);
        command.args(words(&format!("consume other -g billing -f --max-time 2m -b {}", node.address)));
        let other = command.spawn().unwrap();
        eventually(|| node.ok(&words("group list -o json")).to_lowercase().contains("preparing").then_some(()));
        other
    });
    if sees_it_missing {
        member.poll_until(|one| one.member.positions().is_empty());
    }
    node.ok(&words("topic create orders -p 3"));
    for partition in ["0", "1", "2"] {
        node.ok_with(&["produce", "orders", "-p", partition], partition);
    }
    member.poll_until(|one| one.seen.len() >= 4);
    if let Some(mut other) = other {
        other.kill().unwrap();
        other.wait().unwrap();
    }
    member.seen[1..].sort();
    assert_eq!(member.seen, ["!", "0", "1", "2"]);
}

#[test]
fn a_classic_member_reads_all_of_a_topic_that_was_created_again() {
    for (rebalances, sees_it_missing) in [(false, false), (true, false), (true, true)] {
        reads_the_new_topic(GroupProtocol::Classic, rebalances, sees_it_missing);
    }
}

#[test]
fn a_member_that_has_lost_a_deleted_topic_reads_all_of_the_one_that_was_created_again() {
    reads_the_new_topic(GroupProtocol::Consumer, false, true);
}

#[test]
fn a_follower_skips_neither_a_new_partition_nor_what_came_between_two_runs_of_its_group() {
    for options in ["--from-beginning", "-g classic", "-g new --group-protocol consumer"] {
        let node = Node::start();
        node.ok(&words("topic create orders -p 2"));
        let follow = format!("consume orders {options} -f -n 2 --timeout 2m --max-time 2m -b {}", node.address);
        let mut consumer = Command::new(MILENA).args(words(&follow)).stdout(Stdio::piped()).spawn().unwrap();
        let mut printed = BufReader::new(consumer.stdout.take().unwrap()).lines().map(Result::unwrap);
        let group = options.strip_prefix("-g ").map(|rest| rest.split(' ').next().unwrap());
        if let Some(group) = group {
            let described = || outcome(&node, &format!("group describe {group} -o json"), "").1;
            eventually(|| (described().matches("\"committed_offset\": 0").count() == 2).then_some(()));
        }
        node.ok_with(&words("produce orders -p 0"), "a\n");
        assert_eq!(printed.next().unwrap(), "a", "{options}");
        node.ok(&words("topic alter orders --partitions 3"));
        node.ok_with(&words("produce orders -p 2"), "b\n");
        assert_eq!(printed.next().unwrap(), "b", "{options}");
        assert!(consumer.wait().unwrap().success());
        if group.is_some() {
            node.ok_with(&words("produce orders -p 1"), "c\nd\n");
            assert_eq!(node.ok(&words(&format!("consume orders {options} -f -n 2 --max-time 2m"))), "c\nd\n");
            node.ok(&words("topic alter orders --partitions 4"));
            node.ok_with(&words("produce orders -p 3"), "skipped\n");
            node.ok_with(&words("produce orders -p 0"), "e\n");
            let (_, printed, said) = outcome(&node, &format!("consume orders {options} -f -n 1 --max-time 2m"), "");
            assert!(
                printed == "e\n" && said.contains("had no committed offset for orders-3, so it skips"),
                "{printed}{said}"
            );
        }
    }
}

#[test]
fn a_follower_waits_until_a_short_partition_has_reached_its_offset() {
    let node = Node::start();
    node.ok(&words("topic create orders -p 2"));
    node.ok_with(&words("produce orders -p 0"), "a\nb\nc\n");
    let follow = format!("consume orders --offset 2 -f -n 2 --max-time 2m -b {}", node.address);
    let mut consumer = Command::new(MILENA).args(words(&follow)).stdout(Stdio::piped()).spawn().unwrap();
    let mut printed = BufReader::new(consumer.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(printed.next().unwrap(), "c");
    node.ok_with(&words("produce orders -p 1"), "x\ny\nz\n");
    assert_eq!(printed.next().unwrap(), "z");
    assert!(consumer.wait().unwrap().success());
}
