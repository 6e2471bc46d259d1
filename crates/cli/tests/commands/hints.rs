//! Each hint is proved by following it: a test provokes the error, does what the hint says, and sees success.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;
use testkit::{
    ports,
    process::Signal,
    wait::{assert_eventually, eventually},
};

use super::{MILENA, Node, product};
use crate::spawn;

mod brokers;
mod files;
mod hidden;
mod logins;
mod search;

/// A terminal in a folder, where `milena` is the program under test.
struct Shell {
    dir: PathBuf,
    /// What follows each command that a test types, such as `-b ADDRESS`.
    options: String,
}

impl Shell {
    fn of(node: &Node) -> Self {
        Self { dir: node.data.path().to_owned(), options: format!("-b {}", node.address) }
    }

    fn with(&self, options: &str) -> Self {
        Self { dir: self.dir.clone(), options: format!("{} {options}", self.options) }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.dir.join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.join(name)).unwrap()
    }

    /// Runs a line as it is, with the input `x`. Returns whether it succeeds, and what it prints on both streams.
    fn exactly(&self, line: &str) -> (bool, String) {
        let path = format!("{}:/usr/bin:/bin", Path::new(MILENA).parent().unwrap().display());
        let mut bash = Command::new("bash");
        bash.args(["-c", &format!("echo x | {line}")]).current_dir(&self.dir).env_clear().env("PATH", path);
        let output = bash.env("HOME", &self.dir).output().unwrap();
        (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    fn run(&self, command: &str) -> (bool, String) {
        self.exactly(&format!("milena {command} {}", self.options))
    }

    fn ok(&self, command: &str) -> String {
        let (is_ok, said) = self.run(command);
        assert!(is_ok, "{command}: {said}");
        said
    }

    /// Repeats a command until it succeeds. A change takes a moment to reach all brokers.
    fn soon(&self, command: &str) -> String {
        eventually(|| {
            let (is_ok, said) = self.run(command);
            println!("{command}: {said}");
            is_ok.then_some(said)
        })
    }

    fn json(&self, command: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{command} -o json 2>/dev/null"))).unwrap()
    }

    fn fails(&self, command: &str) -> String {
        let (is_ok, said) = self.run(command);
        assert!(!is_ok, "{command}: {said}");
        println!("{command}: {said}");
        said
    }

    /// Repeats a command until it fails with these words.
    fn fails_with(&self, command: &str, words: &str) -> String {
        eventually(|| {
            let (is_ok, said) = self.run(command);
            println!("{command}: {said}");
            (!is_ok && said.contains(words)).then_some(said)
        })
    }

    /// Runs the suggested command that has these words, and returns its output.
    fn follow(&self, said: &str, words: &str) -> String {
        let command = commands(said).into_iter().find(|command| command.contains(words));
        let command = command.unwrap_or_else(|| panic!("no command with {words} in {said}"));
        let (is_ok, output) = self.exactly(command);
        assert!(is_ok, "{command}: {output}");
        output
    }
}

/// The commands between backticks.
fn commands(said: &str) -> Vec<&str> {
    said.split('`').skip(1).step_by(2).filter(|text| text.starts_with("milena ")).collect()
}

/// The words that follow `before`, without the punctuation behind them.
fn after(said: &str, before: &str, words: usize) -> String {
    let (_, rest) = said.split_once(before).unwrap_or_else(|| panic!("no '{before}' in {said}"));
    let text = rest.split_whitespace().take(words).collect::<Vec<_>>().join(" ");
    text.trim_end_matches(['.', ',', '?', ';']).to_owned()
}

/// `milena server` with a file that a test can change.
struct Server {
    node: testkit::node::Node,
    shell: Shell,
    address: String,
    controller: String,
    _home: TempDir,
}

impl Server {
    /// The file of a node with both roles, which is the only voter unless `controller` names another one.
    fn new(id: u8, controller: Option<&str>, more: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let node = testkit::node::Node::configured(product(), home.path(), ports::reserve(2).unwrap());
        let (address, own) = (node.address(), node.controller_address());
        let controller = controller.unwrap_or(&own).to_owned();
        let shell = Shell { dir: home.path().to_owned(), options: format!("-b {address}") };
        let file = format!(
            "process.roles=broker,controller\nnode.id={id}\nlisteners=PLAINTEXT://{address},CONTROLLER://{own}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{controller}\nlog.dirs={}/data\n\
             offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n\
             group.initial.rebalance.delay.ms=0\n{more}\n",
            home.path().display()
        );
        shell.write("server.properties", file);
        Self { node, shell, address, controller, _home: home }
    }

    fn started(more: &str) -> Self {
        let mut server = Self::new(1, None, more);
        server.restart_with("");
        server
    }

    fn format(&self) {
        self.node.format(&["--ignore-formatted"]).unwrap();
    }

    /// Adds lines to the file, and starts the node.
    fn restart_with(&mut self, more: &str) {
        self.stop();
        self.shell.write("server.properties", format!("{}{more}\n", self.shell.read("server.properties")));
        self.format();
        self.node.launch_with(self.node.command().unwrap().current_dir(&self.shell.dir)).unwrap();
        assert_eventually("the node is ready", || self.shell.run("topic list").0);
    }

    fn stop(&mut self) {
        if self.node.pid().is_some() {
            self.node.end(Signal::TERM).unwrap();
        }
    }
}

#[test]
fn hints_about_topics_lead_to_success() {
    let server = Server::started("auto.create.topics.enable=false");
    let shell = &server.shell;

    let said = shell.fails("produce orders.v1 --timeout 5");
    shell.follow(&said, "topic create");
    assert!(shell.follow(&said, "topic list").contains("orders.v1"));
    shell.ok("produce orders.v1");

    let said = shell.fails("topic create fresh orders.v1");
    assert!(shell.follow(&said, "topic describe").starts_with("orders.v1"));
    shell.ok(&format!("topic create orders.v1 {}", after(&said, "Use ", 1)));

    let said = shell.fails("topic delete gone lost");
    assert!(!said.contains("topic create"), "{said}");
    shell.ok(&format!("topic delete gone lost {}", after(&said, "Use ", 1)));

    let said = shell.fails("topic create orders_v1");
    assert!(said.contains("only in '.' and '_' collide") && !said.contains("a-z"), "{said}");
    shell.ok("topic create orders-v1");
    assert!(shell.fails("topic create 'a b'").contains("a-z A-Z 0-9 . _ -"));
    shell.ok("topic create azAZ09._-");

    for (typed, meant) in [("log.retention.ms", "retention.ms"), ("message.max.bytes", "max.message.bytes")] {
        assert_eq!(after(&shell.fails(&format!("topic create t --set {typed}=9")), "Did you mean ", 1), meant);
        shell.ok(&format!("topic create t --set {meant}=9 --dry-run"));
    }

    let said = shell.fails("topic create copies --replication-factor 3");
    shell.ok(&format!("topic create copies {}", after(&said, "Use ", 2)));
    let said = shell.fails("topic create placed --replica-assignment 7");
    assert!(shell.follow(&said, "cluster describe").contains(&server.address));

    for command in ["topic create wide", "topic alter fresh"] {
        let said = shell.fails(&format!("{command} --partitions 100000"));
        shell.ok(&format!("{command} --dry-run --partitions {}", after(&said, "at most ", 1).replace(',', "")));
    }

    let said = shell.fails("produce fresh --partition 4");
    assert!(said.contains("has 1 partition,"), "{said}");
    shell.follow(&said, "topic describe");
    shell.ok(&format!("produce fresh --partition {}", after(&said, "The last partition is ", 1)));

    let said = shell.fails("consume fresh --offset 55");
    assert_eq!(shell.ok(&format!("consume fresh {}", after(&said, "Use ", 2))), "x\n");

    shell.ok("topic create small --set max.message.bytes=10");
    shell.follow(&shell.fails("produce small"), "max.message.bytes=");
    shell.soon("produce small");

    shell.ok("topic create compacted --set cleanup.policy=compact");
    let said = shell.fails("produce compacted");
    shell.write("keyed", "k:v\n");
    shell.ok(&format!("produce compacted keyed {}", after(&said, "a key. With ", 2)));
}

#[test]
fn hints_about_groups_lead_to_success() {
    let node = Node::start();
    let shell = Shell::of(&node);
    shell.ok("produce orders");
    let mut member = Command::new(MILENA);
    member.args(["consume", "orders", "--group", "a b", "--follow", "-b", &node.address]).stdout(Stdio::null());
    let mut member = spawn(&mut member);
    eventually(|| shell.run("group list").1.contains("Stable").then_some(()));
    let refused = ["group reset-offsets 'a b' --topic orders --to-earliest --execute", "group delete 'a b'"];
    for command in refused {
        assert!(shell.follow(&shell.fails(command), "group describe").contains("milena-cli"));
    }
    assert!(shell.follow(&shell.fails("group describe ab"), "group list").contains("a b"));
    member.signal(Signal::TERM);
    member.wait().unwrap();
    refused.iter().for_each(|command| _ = shell.ok(command));

    super::share_groups::share_heartbeat(&node, 0);
    let said = shell.fails("consume orders --group billing");
    assert!(shell.follow(&said, "group list").contains("share") && said.contains("another group name"), "{said}");
    assert_eq!(shell.ok("consume orders --group another"), "x\n");
    let said = shell.fails("consume orders --share-group another");
    assert!(said.contains("another type of group") && !said.contains("exist") && !said.contains("--group"), "{said}");

    assert!(shell.fails("produce __consumer_offsets").contains("Only brokers write to internal topics."));
    shell.ok("produce orders --transactional-id import");
    assert!(shell.follow(&shell.fails("transaction describe imports"), "transaction list").contains("import"));
}

#[test]
fn hints_about_the_file_of_a_node_lead_to_success() {
    let mut server = Server::started("");
    server.shell.ok("produce orders");
    let commands = ["consume orders --group billing", "produce orders --transactional-id import", "acl list"];
    let [group, transaction, acls] = commands.map(|command| server.shell.fails(&format!("{command} --timeout 5")));
    assert!(!group.contains("transaction.state") && !transaction.contains("offsets.topic"), "{group}{transaction}");
    let lines = [
        after(&group, "or set ", 1),
        after(&transaction, "or set ", 3).replace(" and ", "\n"),
        after(&acls, "add ", 1),
        "super.users=User:ANONYMOUS".to_owned(),
    ];
    server.restart_with(&lines.join("\n"));
    commands.iter().for_each(|command| _ = server.shell.ok(command));

    let at = |address: &str| Shell { dir: server.shell.dir.clone(), options: format!("-b {address}") };
    for command in ["topic list", "cluster describe"] {
        assert!(at(&server.controller).fails(command).contains("a controller port"));
    }
    let nowhere = at(&server.address);
    server.node.signal(Signal::STOP).unwrap();
    assert!(nowhere.fails("topic list --timeout 1").contains("The broker may be unresponsive"));
    server.node.signal(Signal::CONT).unwrap();
    nowhere.ok("topic list");
    server.stop();
    assert!(nowhere.fails("topic list").contains("Is the broker running?"));
    server.restart_with("");
    nowhere.ok("topic list");
}

#[test]
fn no_config_is_called_changed_or_absent_if_it_is_not() {
    let server = Server::started("log.retention.ms=5000");
    let shell = &server.shell;
    for broker in ["1", "default"] {
        let said = shell.fails(&format!("config alter broker {broker} --unset log.dirs"));
        assert!(said.contains("edit server.properties") && !said.contains("Changed"), "{said}");
    }
    assert!(shell.ok("config alter broker 1 --unset log.retention.ms").contains("still sets log.retention.ms"));
    let said = shell.fails("config describe broker default log.retention.ms");
    assert!(shell.follow(&said.replace(" ID ", " 1 "), "config describe").contains("5000"));
}
