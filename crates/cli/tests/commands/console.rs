//! The console of `milena dev`, as a browser without script sees it.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Command, Stdio},
    time::Duration,
};

use testkit::{process::Process, wait::eventually};

use super::{MILENA, Node, nodes::Dev, remedies::site::Site, send_signal};
use crate::spawn;

/// What follows the host in a request for JSON.
const FOR_JSON: &str = "localhost\r\nAccept: application/json";

mod access;
mod forms;
mod lists;
mod records;

/// `milena console` for a node.
pub(super) struct Console {
    /// `None` for the console inside a node.
    _process: Option<Process>,
    address: String,
}

impl Console {
    fn of(node: &Node) -> Self {
        Self::with(&["-b", &node.address])
    }

    pub(super) fn with(options: &[&str]) -> Self {
        Self::run_by(&mut Command::new(MILENA), options)
    }

    fn run_by(program: &mut Command, options: &[&str]) -> Self {
        let args = ["console", "--listen", "127.0.0.1:0"];
        let mut process = spawn(program.args(args).args(options).stdout(Stdio::piped()));
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().rsplit_once("http://").unwrap().1.replace("localhost", "127.0.0.1");
        Self { _process: Some(process), address }
    }

    fn ask(&self, path: &str, host: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").unwrap();
        stream
    }

    pub(super) fn page(&self, path: &str, host: &str) -> String {
        let mut page = String::new();
        self.ask(path, host).read_to_string(&mut page).unwrap();
        page
    }

    /// The status and the body of the answer to a request with these lines in its head.
    pub(super) fn send(&self, request: &str, lines: &[&str], body: &[u8]) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        let (lines, length) = (lines.iter().map(|line| format!("{line}\r\n")).collect::<String>(), body.len());
        write!(stream, "{request} HTTP/1.0\r\nHost: localhost\r\n{lines}Content-Length: {length}\r\n\r\n").unwrap();
        stream.write_all(body).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        (answer[9..12].parse().unwrap(), answer.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    /// A page, as soon as the cluster answers.
    pub(super) fn answered(&self, path: &str) -> String {
        eventually(|| Some(self.page(path, "localhost")).filter(|page| !page.starts_with("HTTP/1.1 503")))
    }
}

#[test]
fn the_console_shows_a_cluster_and_finds_a_record_by_its_text() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "--partitions", "3"]);
    node.ok_with(&["produce", "orders", "--key-separator", ":"], "a:<b>order-4711</b>\nb:order-4712\n");
    node.ok(&["consume", "orders", "--group", "a/b&c"]);
    let console = Console::of(&node);
    for (path, text) in [
        // The health of the machine's own disk depends on where the test runs.
        ("/console", "<h2>Brokers</h2>"),
        ("/console/topics", "<a href=\"/console/topic?name=orders\">orders</a>"),
        ("/console/topic?name=orders", "partition 2"),
        ("/console/topic?name=orders", "Groups that consume this topic"),
        ("/console/topic?name=none", "Topic none does not exist."),
        ("/console/groups", "id=a%2Fb%26c\">a/b&amp;c</a>"),
        ("/console/group?id=a%2Fb%26c", "Committed offset"),
        ("/console/brokers", "up</span>"),
        ("/console/transactions", "no transactions open"),
        ("/console/mirrors", "mirror create NAME"),
        ("/console/configs", "node.id"),
        ("/console/records?topics=orders", "The newest 2 records"),
        ("/console/records?topics=__consumer_offsets", "&quot;group&quot;:&quot;a/b&amp;c&quot;"),
        ("/console/find?q=orders", "location: /console/topic?name=orders"),
        ("/metrics", "kafka_topic_partitions{topic=\"orders\"} 3"),
        ("/metrics", "kafka_consumergroup_lag_sum{consumergroup=\"a/b&c\",topic=\"orders\"} 0"),
    ] {
        let page = console.page(path, "localhost:8081");
        assert!(page.contains(text), "{path}: {page}");
    }
    let found = console.page("/console/records?topics=or*&text=order-4711", "127.0.0.1");
    assert!(found.contains("&lt;b&gt;<mark>order-4711</mark>&lt;/b&gt;") && !found.contains("4712"), "{found}");
    assert!(found.contains("End of results: 1 record."), "{found}");
    for (key, count) in [("a", "End of results: 1 record."), ("order-4711", "No records contain this text.")] {
        let found = console.page(&format!("/console/records?topics=orders&key=1&text={key}"), "127.0.0.1");
        assert!(found.contains(count) && found.contains("key=all"), "{found}");
    }
}

#[test]
fn a_long_search_goes_on_where_the_page_before_it_ended() {
    let node = Node::start();
    // Then all records of a batch have the same time.
    node.ok(&["topic", "create", "orders", "--partitions", "2", "--set", "message.timestamp.type=LogAppendTime"]);
    let records = (0..2500).map(|i| format!("order {i};\n")).collect::<String>();
    node.ok_with(&["produce", "orders"], &records);
    let console = Console::of(&node);
    let (mut found, mut path) = (Vec::new(), "/console/records?topics=orders&text=order".to_owned());
    loop {
        let page = console.page(&path, "localhost");
        let numbers = page.split("order</mark> ").filter_map(|text| text.split_once(';')?.0.parse::<u32>().ok());
        found.extend(numbers);
        assert!(found.len() <= 2500, "some are found again");
        let Some((before, _)) = page.split_once("\">Search further back") else { break };
        path = before.rsplit_once('"').unwrap().1.replace("&amp;", "&");
    }
    found.sort_unstable();
    assert!(found.iter().copied().eq(0..2500), "{} records", found.len());
}

#[test]
fn programs_get_what_the_commands_print() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders"]);
    let console = Console::of(&node);
    for (path, command) in [
        ("/console/topics", &["topic", "list"][..]),
        ("/console/topic?name=orders", &["topic", "describe", "orders"]),
        ("/console/groups", &["group", "list"]),
    ] {
        // The console's snapshot may be from before the node had checked its logs.
        eventually(|| {
            let page = console.page(path, FOR_JSON);
            let (head, body) = page.split_once("\r\n\r\n").unwrap();
            assert!(head.contains("content-type: application/json"), "{head}");
            (body == node.ok(&[command, &["--output", "json"]].concat())).then_some(())
        });
    }
    for path in ["/console/topic?name=--help", "/console/group?id=none"] {
        // The first request for a group has to wait for the topic of offsets.
        let page = eventually(|| Some(console.page(path, FOR_JSON)).filter(|page| !page.contains("COORDINATOR")));
        assert!(page.starts_with("HTTP/1.1 404") && page.contains("\"error\""), "{page}");
    }
}

#[test]
fn a_cluster_that_is_gone_is_not_shown_as_it_was() {
    let site = Site::of(&[1], &[]);
    let console = Console::with(&["-b", &site.address(1)]);
    assert!(console.answered("/metrics").contains("kafka_brokers "));
    drop(site);
    // For so long, the documentation allows the old answer.
    std::thread::sleep(Duration::from_secs(5));
    for path in ["/metrics", "/console"] {
        let page = console.page(path, "localhost");
        assert!(page.starts_with("HTTP/1.1 503"), "{path}: {page}");
    }
}

/// Three nodes and the address of the first. The group `billing` has this coordinator, and has not read the two
/// records in each partition of `orders`, which are on brokers 1 and 3.
fn three_nodes(data: &std::path::Path, coordinator: u8) -> (Dev, String) {
    let (dev, lesson) = Dev::start(data);
    let (_, all) = lesson.lines().last().unwrap().split_once("--bootstrap-server").unwrap();
    let first = all.trim().split(',').next().unwrap();
    for command in [
        &format!("topic create __consumer_offsets --replica-assignment {coordinator}"),
        "topic create orders --replica-assignment 1,3",
        "produce orders -p 0",
        "produce orders -p 1",
        "group reset-offsets billing --topic orders --to-earliest --execute",
    ] {
        let line = format!("printf 'a\\nb\\n' | {MILENA} {command} -b {first}");
        let output = Command::new("sh").args(["-ec", &line]).output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }
    (dev, first.to_owned())
}

/// A process that is stopped. It could not notice the end of the test, so it is killed then.
struct Frozen<'a>(&'a str);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        let _ = Command::new("sh").args(["-c", &format!("kill -KILL {}", self.0)]).status();
    }
}

#[test]
fn the_groups_of_a_silent_coordinator_are_not_said_to_be_none() {
    let data = tempfile::tempdir().unwrap();
    let (dev, first) = three_nodes(data.path(), 3);
    let frozen = Frozen(&dev.1[2]);
    send_signal("-STOP", frozen.0);
    let console = Console::with(&["-b", &first]);
    for path in ["/console/groups", "/console/topic?name=orders"] {
        let page = console.answered(path);
        assert!(page.contains("Groups may be missing"), "{path}: {page}");
        assert!(!page.contains("0 groups") && !page.contains("No group consumes this topic"), "{path}: {page}");
    }
    let page = console.page("/console/group?id=billing", "localhost");
    assert!(page.starts_with("HTTP/1.1 503"), "{page}");
}

#[test]
fn the_lag_of_some_partitions_is_not_given_as_the_sum_of_all() {
    let data = tempfile::tempdir().unwrap();
    let (dev, first) = three_nodes(data.path(), 1);
    dev.stop(3);
    let console = Console::with(&["-b", &first]);
    let known = "kafka_consumergroup_lag{consumergroup=\"billing\",topic=\"orders\",partition=\"0\"} 2";
    let page = eventually(|| Some(console.answered("/metrics")).filter(|page| page.contains(known)));
    assert!(!page.contains("kafka_consumergroup_lag_sum{"), "{page}");
    assert!(page.contains("kafka_consumergroup_current_offset_sum{"), "{page}");
}

#[test]
fn what_a_user_may_not_see_is_not_said_to_be_absent() {
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()]);
    let file = |user| node.data.path().join(format!("{user}.properties")).to_str().unwrap().to_owned();
    let (admin, app) = (file("admin"), file("app"));
    node.ok(&["topic", "create", "t", "--command-config", &admin]);
    node.ok(&["group", "reset-offsets", "g", "-t", "t", "--to-earliest", "--execute", "--command-config", &admin]);
    let as_app = |line: &'static str| line.split(' ').chain(["--command-config", &app]).collect::<Vec<_>>();
    for line in ["topic list", "topic describe", "group list", "group describe", "transaction list", "transaction open"]
    {
        let said = node.ok(&as_app(line));
        assert!(said.contains("visible to this user"), "{line}: {said}");
    }
    for line in ["group describe g", "group delete g", "group reset-offsets g -t t --to-earliest"] {
        let (_, said) = node.fails(&as_app(line));
        assert!(!said.contains("not available"), "{line}: {said}");
        let (_, suggested) = said.split_once(" acl add ").unwrap();
        let words = suggested.split('`').next().unwrap().split(' ').collect::<Vec<_>>();
        node.ok(&[&["acl", "check", "--command-config", &admin], &words[..]].concat());
    }
    let console = Console::with(&["-b", &node.address, "--command-config", &app]);
    eventually(|| console.answered("/console").contains("? not authorized").then_some(()));
    for path in ["/console/topic?name=t", "/console/group?id=g"] {
        for page in [console.answered(path), console.page(path, FOR_JSON)] {
            assert!(page.starts_with("HTTP/1.1 403"), "{path}: {page}");
        }
    }
    let page = console.answered("/console/records?topics=t");
    assert!(page.contains("user matches t."), "{page}");

    node.ok(&["topic", "create", "seen", "--command-config", &admin]);
    node.ok(&["acl", "add", "User:app", "consume", "seen", "--group", "g", "--command-config", &admin]);
    let describe = || String::from_utf8(node.run(&as_app("group describe g"), "").stdout).unwrap();
    eventually(|| describe().contains("Only topics visible to this user").then_some(()));
    for (path, text) in [
        ("/console/group?id=g", "Showing only resources visible to"),
        ("/console/records?topics=*&text=x", "were found in the readable data"),
        ("/console/records?topics=seen&text=x", "No records contain this text."),
    ] {
        eventually(|| console.answered(path).contains(text).then_some(()));
    }
    let rights = "/console/topic/rights?name=seen";
    assert!(console.answered(rights).contains("? unknown"));
    for right in ["User:near read topic se --prefix", "User:far read topic seen2", "User:far read group seen"] {
        node.ok(&[&["acl", "add", "--command-config", &admin], &right.split(' ').collect::<Vec<_>>()[..]].concat());
    }
    let console = Console::with(&["-b", &node.address, "--command-config", &admin]);
    let page = eventually(|| Some(console.answered(rights)).filter(|page| page.contains(">near<")));
    assert!(page.contains(">app<") && !page.contains(">far<"), "{page}");
}

#[test]
fn dead_brokers_are_not_taken_for_well_when_the_quorum_is_gone() {
    let data = tempfile::tempdir().unwrap();
    let (dev, first) = three_nodes(data.path(), 3);
    let run = |line: &str| {
        let output = Command::new(MILENA).args(line.split(' ')).args(["-b", &first]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    run("topic create copied --replica-assignment 1:2:3");
    eventually(|| run("topic list").contains("copied").then_some(()));
    send_signal("-KILL", dev.1[1..].join(" "));
    let is_offline =
        |said: &String| said.contains("1 without a leader") || said.contains("1 without a reachable leader");
    let said = eventually(|| Some(run("topic list")).filter(is_offline));
    assert!(!said.contains("healthy"), "{said}");
    let console = Console::with(&["-b", &first]);
    for path in ["/console/topics", "/console/topic?name=copied"] {
        let page = console.answered(path);
        assert!(!page.contains("● in sync"), "{path}: {page}");
    }
    let page = console.answered("/console/transactions");
    assert!(page.contains("Transactions may be missing") && !page.contains("no transactions open"), "{page}");
}

#[test]
fn what_has_no_leader_is_not_said_to_be_absent() {
    let data = tempfile::tempdir().unwrap();
    let (dev, first) = three_nodes(data.path(), 3);
    dev.stop(3);
    let console = Console::with(&["-b", &first]);
    eventually(|| console.page("/console/groups", FOR_JSON).contains("\"may_be_incomplete\": true").then_some(()));
    for action in ["list", "describe"] {
        let output = Command::new(MILENA).args(["group", action, "-b", &first]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "Could not determine whether any groups exist.\n");
    }
    let page = console.answered("/console/records?topics=orders&text=x");
    assert!(page.contains("were found in the readable data"), "{page}");
}

#[test]
fn no_other_website_can_read_the_console() {
    let node = Node::start();
    let console = Console::of(&node);
    let page = console.page("/console/records?topics=*", "evil.example");
    assert!(page.starts_with("HTTP/1.1 403"), "{page}");
    assert!(console.page("/console", "localhost").contains("content-security-policy: default-src 'none'"));
}

#[test]
fn new_records_appear_until_the_page_is_closed() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders"]);
    let console = Console::of(&node);
    // Four pages may search at once. A closed one makes room.
    for round in 0..6 {
        let mut page = BufReader::new(console.ask("/console/records?topics=orders&follow=1", "localhost")).lines();
        let mut until = |text: &str| page.find(|line| line.as_ref().unwrap().contains(text)).expect("the page grows");
        _ = until("New records appear here");
        node.ok_with(&["produce", "orders"], &format!("round-{round}\n"));
        _ = until(&format!("round-{round}"));
    }
}

#[test]
fn a_name_cannot_reverse_the_text_of_a_page() {
    let node = Node::start();
    node.ok_with(&["produce", "orders"], "\u{202e}a\n");
    node.ok(&["consume", "orders", "--group", "g\u{202e}\x1b"]);
    let console = Console::of(&node);
    for (path, text) in [
        ("/console/groups", r">g\u202e\x1b</a></bdi>"),
        ("/console/group?id=g%E2%80%AE%1B", r"<h1><bdi>g\u202e\x1b</bdi></h1>"),
        ("/console/records?topics=orders", r"<bdi>\u202ea</bdi>"),
    ] {
        let page = console.page(path, "localhost");
        assert!(page.contains(text) && !page.contains(['\u{202e}', '\x1b']), "{path}: {page}");
    }
}

#[test]
fn silent_connections_keep_no_browser_out() {
    let node = Node::start();
    // An eighth of that many connections may be open.
    let limited = ["-c", "ulimit -n 512 && exec \"$0\" \"$@\"", MILENA];
    let console = Console::run_by(Command::new("sh").args(limited), &["-b", &node.address]);
    let mut silent = (0..64).map(|_| TcpStream::connect(&console.address).unwrap()).collect::<Vec<_>>();
    assert!(console.page("/console/console.css", "localhost").starts_with("HTTP/1.1 200"));
    // Only the oldest one has gone.
    write!(silent[1], "GET /console/console.css HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    assert_eq!([0, 1].map(|at| silent[at].read(&mut [0]).unwrap_or(0)), [0, 1]);
}
