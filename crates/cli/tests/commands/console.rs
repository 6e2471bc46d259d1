//! The console of `milena dev`, as a browser without script sees it.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
    time::Duration,
};

use super::{MILENA, Node};

/// `milena console` for a node.
struct Console {
    process: Child,
    address: String,
}

impl Drop for Console {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Console {
    fn of(node: &Node) -> Self {
        let args = ["console", "--listen", "127.0.0.1:0", "-b", &node.address];
        let mut process = Command::new(MILENA).args(args).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().rsplit_once("http://").unwrap().1.replace("localhost", "127.0.0.1");
        Self { process, address }
    }

    fn ask(&self, path: &str, host: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").unwrap();
        stream
    }

    fn page(&self, path: &str, host: &str) -> String {
        let mut page = String::new();
        self.ask(path, host).read_to_string(&mut page).unwrap();
        page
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
        ("/console/topic?name=orders", "Groups that read this topic"),
        ("/console/topic?name=none", "There is no topic none."),
        ("/console/groups", "id=a%2Fb%26c\">a/b&amp;c</a>"),
        ("/console/group?id=a%2Fb%26c", "Read up to"),
        ("/console/brokers", "up</span>"),
        ("/console/transactions", "None has been open"),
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
    assert!(found.contains("&lt;b&gt;order-4711&lt;/b&gt;") && !found.contains("4712"), "{found}");
    assert!(found.contains("That is all: 1 record."), "{found}");
    for (key, count) in [("a", "That is all: 1 record."), ("order-4711", "No record has this text.")] {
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
        let numbers = page.split("order ").filter_map(|text| text.split_once(';')?.0.parse::<u32>().ok());
        found.extend(numbers);
        assert!(found.len() <= 2500, "some are found again");
        let Some((before, _)) = page.split_once("\">Look further back") else { break };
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
        let page = console.page(path, "localhost\r\nAccept: application/json");
        let (head, body) = page.split_once("\r\n\r\n").unwrap();
        assert!(head.contains("content-type: application/json"), "{head}");
        assert_eq!(body, node.ok(&[command, &["--output", "json"]].concat()));
    }
    let page = console.page("/console/topic?name=--help", "localhost\r\nAccept: application/json");
    assert!(page.starts_with("HTTP/1.1 503") && page.contains("\"error\""), "{page}");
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
        ("/console/group?id=g%E2%80%AE%1B", r"<h1>g\u202e\x1b</h1>"),
        ("/console/records?topics=orders", r"<bdi>\u202ea</bdi>"),
    ] {
        let page = console.page(path, "localhost");
        assert!(page.contains(text) && !page.contains(['\u{202e}', '\x1b']), "{path}: {page}");
    }
}

#[test]
fn silent_connections_keep_no_browser_out() {
    let node = Node::start();
    let console = Console::of(&node);
    let mut silent = (0..64).map(|_| TcpStream::connect(&console.address).unwrap()).collect::<Vec<_>>();
    assert!(console.page("/console/console.css", "localhost").starts_with("HTTP/1.1 200"));
    // Only the oldest one has gone.
    write!(silent[1], "GET /console/console.css HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    assert_eq!([0, 1].map(|at| silent[at].read(&mut [0]).unwrap_or(0)), [0, 1]);
}
