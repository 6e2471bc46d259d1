//! `milena cluster balance`, `drain` and `remove`.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use serde_json::Value;
use testkit::{
    cluster::{Cluster, Roles, node_home},
    node::Node,
    process::Signal,
    wait::assert_eventually,
};

use super::{MILENA, nodes::Dev};
use crate::{product, spawn, with_file};

/// Runs a command and returns its output.
fn milena(command: &str, at: &str) -> String {
    let output = Command::new(MILENA).args(command.split(' ')).args(["-b", at]).output().unwrap();
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Three nodes, and their addresses.
fn start(data: &Path) -> (Dev, String) {
    let (dev, lesson) = Dev::start(data);
    let (_, at) = lesson.lines().last().unwrap().split_once("--bootstrap-server ").unwrap();
    (dev, at.trim().to_owned())
}

#[test]
fn brokers_without_partitions_get_their_share() {
    let data = tempfile::tempdir().unwrap();
    let (_dev, at) = start(data.path());
    let at = at.as_str();
    milena("topic create orders --replica-assignment 1,1,1,1,1,1,1,1,1,1,1,1", at);

    let said = milena("cluster balance", at);
    assert!(said.contains("12 → 4") && said.contains("moves 8 replicas"), "{said}");
    let plan: Value = serde_json::from_str(&milena("cluster balance --output json", at)).unwrap();
    assert_eq!(plan["version"], 1);
    let moved = plan["partitions"].as_array().unwrap();
    assert!(moved.iter().all(|partition| partition["topic"] == "orders"), "{plan}");
    for broker in [2, 3] {
        let to = moved.iter().filter(|partition| partition["replicas"] == serde_json::json!([broker]));
        assert_eq!(to.count(), 4, "{plan}");
    }
}

/// Starts a broker that joins the nodes of `milena dev --nodes 3`.
fn join(nodes: &Path, id: i32, dirs: &[&str]) -> Node {
    let line = |file: &str, key: &str| {
        let text = fs::read_to_string(node_home(nodes, 1).join(file)).unwrap();
        text.lines().find(|line| line.starts_with(key)).unwrap().to_owned()
    };
    let dirs: Vec<_> = dirs.iter().map(|dir| node_home(nodes, id).join(dir).display().to_string()).collect();
    let properties = format!("{}\nlog.dirs={}", line("server.properties", "controller.quorum.voters"), dirs.join(","));
    let cluster = Cluster::builder(product(), nodes).size(id).build().unwrap();
    cluster.configure(id, Roles::Broker, &properties).unwrap();
    let mut broker = cluster.into_nodes().pop().unwrap();
    let cluster_id = line("data/meta.properties", "cluster.id").replace("cluster.id", "--cluster-id");
    let (output, is_formatted) = with_file(&["format", &cluster_id], &broker.config());
    assert!(is_formatted, "{output}");
    broker.launch().unwrap();
    broker
}

fn describe(at: &str) -> Value {
    serde_json::from_str(&milena("cluster describe --output json", at)).unwrap()
}

fn wait_for_brokers(at: &str, count: usize) {
    let up = || describe(at)["brokers"].as_array().unwrap().iter().filter(|broker| broker["state"] == "up").count();
    assert_eventually("the new brokers join", || up() == count);
}

/// How many replicas each broker has.
fn held(at: &str) -> Vec<(i64, i64)> {
    let topic: Value = serde_json::from_str(&milena("topic describe orders --output json", at)).unwrap();
    let mut held = std::collections::BTreeMap::new();
    let partitions = topic["topics"][0]["partitions"].as_array().unwrap();
    for id in partitions.iter().flat_map(|partition| partition["replicas"].as_array().unwrap()) {
        *held.entry(id.as_i64().unwrap()).or_insert(0) += 1;
    }
    held.into_iter().collect()
}

#[test]
fn a_cluster_grows_and_shrinks_while_clients_write_and_read() {
    let data = tempfile::tempdir().unwrap();
    let (_dev, at) = start(data.path());
    let at = at.as_str();
    milena("topic create orders --replica-assignment 1:2,2:3,3:1,1:2,2:3,3:1,1:2,2:3,3:1,1:2,2:3,3:1", at);

    let client = |words: &str| {
        let mut command = Command::new(MILENA);
        command.args(words.split(' ')).args(["-b", at]).stdin(Stdio::piped()).stdout(Stdio::piped());
        spawn(&mut command)
    };
    let (mut producer, mut consumer) =
        (client("produce orders --quiet"), client("consume orders --follow --from-beginning"));
    let (mut input, is_enough) = (producer.stdin.take().unwrap(), Arc::new(AtomicBool::new(false)));
    let enough = is_enough.clone();
    let writer = thread::spawn(move || {
        let numbers = (0..).take_while(|_| !enough.load(Ordering::Relaxed));
        let written = numbers.inspect(|number| {
            writeln!(input, "{number}").unwrap();
            thread::sleep(Duration::from_millis(1));
        });
        written.count()
    });

    let mut brokers = [4, 5, 6].map(|id| join(data.path(), id, &["data"]));
    wait_for_brokers(at, 6);

    let said = milena("cluster balance --yes", at);
    assert!(said.contains("Done: 12 replicas"), "{said}");
    assert_eq!(held(at), [1, 2, 3, 4, 5, 6].map(|id| (id, 4)));

    let remove = || {
        let output = Command::new(MILENA).args(["cluster", "remove", "4", "-b", at]).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    assert!(remove().1.contains("still has 4 replicas"), "{:?}", remove());
    let said = milena("cluster drain 4", at);
    assert!(said.contains("Broker 4 has no partitions now"), "{said}");
    assert!(milena("cluster balance", at).contains("Broker 4 is cordoned"), "it gets no new partitions");
    let left = held(at);
    assert!(left.len() == 5 && left.iter().all(|(_, count)| (4..=5).contains(count)), "{left:?}");
    assert!(remove().1.contains("is running"), "{:?}", remove());
    assert!(brokers[0].end(Signal::TERM).unwrap().success());
    assert_eq!(remove(), (true, String::new()));
    assert!(remove().1.contains("broker 4 does not exist"));

    is_enough.store(true, Ordering::Relaxed);
    let written = writer.join().unwrap();
    assert!(producer.wait().unwrap().success());
    let read = BufReader::new(consumer.stdout.take().unwrap()).lines().take(written);
    let mut read = read.map(|line| line.unwrap().parse::<usize>().unwrap()).collect::<Vec<_>>();
    read.sort_unstable();
    assert!(written > 100 && read.into_iter().eq(0..written), "every record is read once");
}

#[test]
fn a_log_directory_is_emptied_onto_the_others_of_its_broker() {
    let data = tempfile::tempdir().unwrap();
    let (_dev, at) = start(data.path());
    let at = at.as_str();
    let _broker = join(data.path(), 4, &["one", "two"]);
    wait_for_brokers(at, 4);
    milena("topic create orders --replica-assignment 4,4,4,4", at);
    for partition in 0..4 {
        let mut command = Command::new(MILENA);
        command.args(["produce", "orders", "--quiet", "-b", at, "--partition", &partition.to_string()]);
        let mut producer = command.stdin(Stdio::piped()).spawn().unwrap();
        writeln!(producer.stdin.take().unwrap(), "record {partition}").unwrap();
        assert!(producer.wait().unwrap().success());
    }

    let [one, two] = ["one", "two"].map(|dir| node_home(data.path(), 4).join(dir).display().to_string());
    let bytes_in = |dir: &str| {
        let described = describe(at);
        let mut dirs = described["brokers"].as_array().unwrap().iter().flat_map(|broker| broker["log_dirs"].as_array());
        dirs.find_map(|dirs| dirs.iter().find(|found| found["path"] == dir)).unwrap()["used_bytes"].as_i64().unwrap()
    };
    assert!(bytes_in(&one) > 0 && bytes_in(&two) > 0);
    let said = milena(&format!("cluster drain 4 --dir {one}"), at);
    assert!(
        said.contains("moves 2 replicas") && said.contains(&format!("{one} on broker 4 has no partitions")),
        "{said}"
    );
    assert!(bytes_in(&one) == 0 && bytes_in(&two) > 0);

    let output = Command::new(MILENA).args(["cluster", "drain", "4", "--dir", &two, "-b", at]).output().unwrap();
    let refused = String::from_utf8(output.stderr).unwrap();
    assert!(refused.contains("broker 4 has no other log directory that accepts new partitions"), "{refused}");
    assert!(refused.contains(&format!("--dir {one} --undo")), "{refused}");
    milena(&format!("cluster drain 4 --dir {one} --undo"), at);
    milena(&format!("cluster drain 4 --dir {two}"), at);
    assert!(bytes_in(&one) > 0 && bytes_in(&two) == 0);
    let records = milena("consume orders --from-beginning", at);
    assert_eq!(records.lines().filter(|line| line.starts_with("record ")).count(), 4, "{records}");
}
