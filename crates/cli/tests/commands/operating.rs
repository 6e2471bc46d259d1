//! What an operator does to a cluster: `topic trim`, `elect` and `replicas`, `controller`, `feature`, and their kin.

use std::{
    io::Write as _,
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;
use testkit::{
    cluster::{Quorum, Roles},
    process::Signal,
    wait::eventually,
};

use super::{MILENA, product};

mod moves;
mod one_node;
mod plans;
mod quorum;

/// Log directories are relative to the directory of their node.
const PROPERTIES: &str = "\
log.dirs=data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=5
auto.leader.rebalance.enable=false
group.initial.rebalance.delay.ms=0
";

/// Nodes that run as `milena server`. Node 1 was formatted with `--standalone`, and commands go to it.
struct Cluster {
    nodes: testkit::cluster::Cluster,
    home: TempDir,
    address: String,
}

impl Cluster {
    /// Starts node 1, with more lines in its file.
    fn start(lines: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let builder = testkit::cluster::Cluster::builder(product(), home.path()).size(4);
        let nodes = builder.voters(Quorum::Dynamic, &[1]).properties(PROPERTIES).build().unwrap();
        nodes.configure(1, Roles::Combined, lines).unwrap();
        let mut cluster = Self { address: nodes.node(1).address(), nodes, home };
        cluster.format(1, &["--standalone"]);
        cluster.start_node(1);
        cluster.wait_for_broker(1, "up");
        cluster
    }

    fn add_broker(&mut self, id: i32, lines: &str) {
        self.add(id, Roles::Broker, lines);
        self.wait_for_broker(id, "up");
    }

    fn add(&mut self, id: i32, roles: Roles, lines: &str) {
        self.nodes.configure(id, roles, lines).unwrap();
        self.format(id, &["--no-initial-controllers"]);
        self.start_node(id);
    }

    fn folder(&self, id: i32) -> PathBuf {
        self.nodes.node(id).home().to_owned()
    }

    fn format(&self, id: i32, options: &[&str]) {
        let output = self.nodes.node(id).format_command().args(options).current_dir(self.folder(id)).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    fn start_node(&mut self, id: i32) {
        let node = self.nodes.node_mut(id);
        node.launch_with(node.command().unwrap().current_dir(node.home())).unwrap();
    }

    fn end(&mut self, id: i32, signal: Signal) {
        self.nodes.node_mut(id).end(signal).unwrap();
    }

    fn wait_for_broker(&self, id: i32, state: &str) {
        eventually(|| {
            let described = serde_json::from_slice::<Value>(&self.run("cluster describe -o json", "").stdout).ok()?;
            let mut brokers = described["brokers"].as_array()?.iter();
            brokers.any(|broker| broker["id"] == id && broker["state"] == state).then_some(())
        });
    }

    fn run(&self, command: &str, input: &str) -> Output {
        let mut process = Command::new(MILENA);
        process.args(command.split(' ')).args(["-b", &self.address]);
        let mut process = process.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let _ = process.stdin.take().unwrap().write_all(input.as_bytes());
        process.wait_with_output().unwrap()
    }

    /// All that a command says, which must end with this exit code.
    fn ends_with(&self, code: i32, command: &str) -> String {
        let Output { status, stdout, stderr } = self.run(command, "");
        let said = String::from_utf8([stdout, stderr].concat()).unwrap();
        assert_eq!(status.code(), Some(code), "{command}: {said}");
        said
    }

    fn ok(&self, command: &str) -> String {
        self.ends_with(0, command)
    }

    /// Checks that a command ends with this exit code, and says all these things.
    fn says(&self, code: i32, command: &str, things: &[&str]) {
        let said = self.ends_with(code, command);
        assert!(things.iter().all(|thing| said.contains(thing)), "{command} should say {things:?}:\n{said}");
    }

    fn json(&self, command: &str) -> Value {
        let output = self.run(&format!("{command} -o json"), "");
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Writes a record for each character.
    fn produce(&self, to: &str, values: &str) {
        let output = self.run(&format!("produce {to}"), &values.chars().flat_map(|c| [c, '\n']).collect::<String>());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    fn consume(&self, from: &str) -> String {
        String::from_utf8(self.run(&format!("consume {from} --format %v"), "").stdout).unwrap()
    }

    /// A field of each partition of a topic.
    fn partitions(&self, topic: &str, key: &str) -> Value {
        let described = self.json(&format!("topic describe {topic}"));
        described["topics"][0]["partitions"].as_array().unwrap().iter().map(|one| one[key].clone()).collect()
    }

    /// Brokers hear of a change a little later than the controller.
    fn wait_for_partitions(&self, topic: &str, key: &str, expected: &Value) {
        eventually(|| (self.partitions(topic, key) == *expected).then_some(()));
    }
}
