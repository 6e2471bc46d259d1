//! Nodes that a test configures, starts and stops one by one, and the problems that `milena cluster describe` sees.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;
use testkit::{
    cluster::{Cluster, Quorum, Roles, node_home},
    node::CLUSTER_ID,
    process::Signal,
    wait::eventually_or,
};

use crate::{MILENA, product};

pub(crate) const COMBINED: Roles = Roles::Combined;
pub(crate) const BROKER: Roles = Roles::Broker;
pub(crate) const CONTROLLER: Roles = Roles::Controller;

/// Short timers, and small internal topics on one broker.
const SETTINGS: &str = "\
broker.session.timeout.ms=4000
broker.heartbeat.interval.ms=500
group.initial.rebalance.delay.ms=0
log.retention.check.interval.ms=200
log.segment.delete.delay.ms=0
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
";

/// The nodes of a cluster. They are killed with the test.
pub(crate) struct Site {
    cluster: Cluster,
    home: TempDir,
    /// The broker that commands ask first.
    entry: i32,
    /// More options for `cluster describe` and `cluster wait`.
    pub(crate) options: &'static str,
}

impl Site {
    /// A cluster whose files name these voters. It has no nodes yet.
    pub(crate) fn new(voters: &[i32]) -> Self {
        Self::with_quorum(Quorum::Static, voters, 1)
    }

    /// A cluster whose metadata log names the voters, and whose first broker is `entry`.
    pub(crate) fn dynamic(voters: &[i32], entry: i32) -> Self {
        Self::with_quorum(Quorum::Dynamic, voters, entry)
    }

    fn with_quorum(quorum: Quorum, voters: &[i32], entry: i32) -> Self {
        let home = tempfile::tempdir().unwrap();
        let builder = Cluster::builder(product(), home.path()).size(6).voters(quorum, voters);
        Self { cluster: builder.properties(SETTINGS).build().unwrap(), home, entry, options: "" }
    }

    /// A cluster that runs: its voters, which are brokers too, and other brokers.
    pub(crate) fn of(voters: &[i32], brokers: &[i32]) -> Self {
        let mut site = Self::new(voters);
        voters.iter().for_each(|id| site.add(*id, COMBINED, ""));
        brokers.iter().for_each(|id| site.add(*id, BROKER, ""));
        site.wait_for_brokers(voters.len() + brokers.len());
        site
    }

    pub(crate) fn address(&self, id: i32) -> String {
        self.cluster.node(id).address()
    }

    pub(crate) fn controller_address(&self, id: i32) -> String {
        self.cluster.node(id).controller_address()
    }

    /// Gives the controller of a node another port, from its next [configuration](Self::configure) on.
    pub(crate) fn move_controller(&mut self, id: i32) {
        self.cluster.node_mut(id).move_controller();
    }

    /// A file of a node: `server.properties`, `node.log`, `metadata`, or the log directory `data`.
    pub(crate) fn path(&self, id: i32, name: &str) -> PathBuf {
        node_home(self.home.path(), id).join(name)
    }

    pub(crate) fn log(&self, id: i32) -> String {
        self.cluster.node(id).read_log()
    }

    pub(crate) fn pid(&self, id: i32) -> String {
        self.cluster.node(id).pid().unwrap().to_string()
    }

    /// Writes the file of a node. The lines of `more` replace others.
    pub(crate) fn configure(&self, id: i32, roles: Roles, more: &str) {
        let metadata = self.path(id, "metadata");
        self.cluster.configure(id, roles, &format!("metadata.log.dir={}\n{more}", metadata.display())).unwrap();
    }

    /// The command that formats a node.
    pub(crate) fn format_command(&self, id: i32) -> String {
        format!("milena format -t {CLUSTER_ID} -c {}", self.path(id, "server.properties").display())
    }

    /// The command that runs a node.
    pub(crate) fn server_command(&self, id: i32) -> String {
        format!("milena server --config {}", self.path(id, "server.properties").display())
    }

    pub(crate) fn format(&self, id: i32, options: &str) {
        succeeds(&format!("{} {options}", self.format_command(id)), "");
    }

    /// Configures, formats and starts a node.
    pub(crate) fn add(&mut self, id: i32, roles: Roles, more: &str) {
        self.configure(id, roles, more);
        self.format(id, "");
        self.start(id);
    }

    pub(crate) fn start(&mut self, id: i32) {
        self.cluster.node_mut(id).launch().unwrap();
    }

    pub(crate) fn start_by(&mut self, id: i32, line: &str) {
        self.cluster.node_mut(id).launch_with(&mut shell(&format!("exec {line}"))).unwrap();
    }

    pub(crate) fn stop(&mut self, id: i32) {
        self.cluster.node_mut(id).end(Signal::TERM).unwrap();
    }

    pub(crate) fn kill(&mut self, id: i32) {
        self.cluster.node_mut(id).end(Signal::KILL).unwrap();
    }

    pub(crate) fn restart(&mut self, id: i32) {
        self.stop(id);
        self.start(id);
    }

    pub(crate) fn line(&self, words: &str) -> String {
        format!("milena -b {} {words}", self.address(self.entry))
    }

    pub(crate) fn run(&self, words: &str, input: &str) -> Output {
        run(&self.line(words), input)
    }

    /// The output of a command, which must succeed.
    pub(crate) fn ok(&self, words: &str) -> String {
        succeeds(&self.line(words), "")
    }

    /// Creates a topic, and waits until the first broker knows it.
    pub(crate) fn create(&self, topic: &str, options: &str) {
        self.ok(&format!("topic create {topic} {options}"));
        self.until(|| self.run(&format!("topic describe {topic}"), "").status.success().then_some(()));
    }

    /// Writes a record for each line.
    pub(crate) fn produce(&self, words: &str, lines: &str) {
        succeeds(&self.line(&format!("produce {words} --timeout 60")), lines);
    }

    fn describe_text(&self) -> String {
        let output = self.run(&format!("cluster describe {}", self.options), "");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    pub(crate) fn describe(&self) -> Option<Value> {
        serde_json::from_slice(&self.run(&format!("cluster describe -o json {}", self.options), "").stdout).ok()
    }

    /// Repeats an attempt until it has a result.
    #[track_caller]
    pub(crate) fn until<T>(&self, attempt: impl FnMut() -> Option<T>) -> T {
        eventually_or(|| self.describe_text(), attempt)
    }

    #[track_caller]
    pub(crate) fn wait_for_brokers(&self, count: usize) {
        let up = |all: Value| all["brokers"].as_array().unwrap().iter().filter(|one| one["state"] == "up").count();
        self.until(|| (up(self.describe()?) == count).then_some(()));
    }

    /// The problem of this kind that has these words, if there is one now.
    pub(crate) fn find(&self, kind: &str, words: &str) -> Option<Problem> {
        let described = self.describe()?;
        let has_words =
            |one: &Value| ["what", "why", "helps"].iter().any(|key| one[key].as_str().unwrap().contains(words));
        let json = described["problems"].as_array()?.iter().find(|one| one["kind"] == kind && has_words(one))?.clone();
        // People read the text, and copy its commands.
        let page = self.describe_text();
        let mut paragraphs = page.split("\n\n").map(|one| one.split_whitespace().collect::<Vec<_>>().join(" "));
        let helps = json["helps"].as_str().unwrap().replace("`milena ", &format!("`{}", self.line("")));
        let text = paragraphs.find(|one| one.contains(&helps) && (one.contains(words) || words.contains('`')))?;
        println!("{text}");
        Some(Problem { text, json, page })
    }

    /// Waits for it.
    #[track_caller]
    pub(crate) fn problem(&self, kind: &str, words: &str) -> Problem {
        self.until(|| self.find(kind, words))
    }

    /// Starts the brokers that a problem says to start.
    #[track_caller]
    pub(crate) fn start_as_advised(&mut self, problem: &Problem) {
        let (_, rest) = problem.text.split_once("Start broker").expect(&problem.text);
        let ids = rest.trim_start_matches('s').split([':', '.']).next().unwrap().split([' ', ',']);
        ids.filter_map(|id| id.parse().ok()).for_each(|id| self.start(id));
    }

    /// Waits until the cluster is healthy, and has no problem of this kind either.
    #[track_caller]
    pub(crate) fn recovers_from(&self, kind: &str) {
        // How full the disk of this machine is does not depend on the test.
        self.ok(&format!("cluster wait --timeout 90 --ignore disk_full {}", self.options));
        self.until(|| self.describe()?["problems"].as_array()?.iter().all(|one| one["kind"] != kind).then_some(()));
    }
}

/// A problem, as people and programs see it.
pub(crate) struct Problem {
    /// Its paragraph, on one line.
    pub(crate) text: String,
    pub(crate) json: Value,
    /// All that the command has printed.
    pub(crate) page: String,
}

impl Problem {
    /// The command in the text that has these words.
    #[track_caller]
    pub(crate) fn command(&self, words: &str) -> String {
        let mut commands = self.text.split('`').skip(1).step_by(2);
        commands.find(|command| command.contains(words)).expect(&self.text).to_owned()
    }

    /// Runs that command as it stands, and returns its output.
    #[track_caller]
    pub(crate) fn follow(&self, words: &str) -> String {
        succeeds(&self.command(words), "")
    }

    /// The same for a command that asks first.
    #[track_caller]
    pub(crate) fn follow_and_agree(&self, words: &str) -> String {
        succeeds(&format!("{} --yes", self.command(words)), "")
    }
}

/// A shell in which `milena` is the program under test.
pub(crate) fn shell(line: &str) -> Command {
    let path = format!("{}:{}", Path::new(MILENA).parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-ec", line]).env("PATH", path);
    shell
}

pub(crate) fn run(line: &str, input: &str) -> Output {
    let mut process = shell(line).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A command that fails early does not read its input.
    let _ = process.stdin.take().unwrap().write_all(input.as_bytes());
    process.wait_with_output().unwrap()
}

#[track_caller]
pub(crate) fn succeeds(line: &str, input: &str) -> String {
    let output = run(line, input);
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{line}:\n{said}{}", String::from_utf8_lossy(&output.stderr));
    said
}

/// Lines of 100 kB each.
pub(crate) fn large_lines(count: usize) -> String {
    format!("k:{}\n", "x".repeat(100_000)).repeat(count)
}
