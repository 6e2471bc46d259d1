//! The search of the console finds what is there, and says what it has not seen.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    process::{Command, Stdio},
};

use client::{Cluster, ClusterOptions, cluster::Node as At, instant};
use protocol::{
    codec::Records,
    messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    records::{BatchBuilder, Compression, CompressionType},
    types::{Timestamp, TopicPartition},
};
use serde_json::{Value, json};
use testkit::{process::Process, wait::eventually};

use super::{MILENA, Node, Shell, brokers::begin};
use crate::spawn;

pub(super) struct Console {
    _process: Process,
    address: String,
}

impl Console {
    pub(super) fn of(shell: &Shell) -> Self {
        let mut console = Command::new(MILENA);
        console.args(["console", "--listen", "127.0.0.1:0"]).args(shell.options.split(' ')).stdout(Stdio::piped());
        let (mut process, mut line) = (spawn(&mut console), String::new());
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().rsplit_once("http://").unwrap().1.replace("localhost", "127.0.0.1");
        Self { _process: process, address }
    }

    fn get(&self, path: &str, accept: &str) -> String {
        let (mut stream, mut answer) = (TcpStream::connect(&self.address).unwrap(), String::new());
        // In HTTP/1.0, a page that grows has no chunks.
        write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\nAccept: {accept}\r\n\r\n").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    fn html(&self, path: &str) -> String {
        self.get(path, "text/html")
    }

    /// A page without its tags.
    pub(super) fn text(&self, path: &str) -> String {
        self.html(path).split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect()
    }

    pub(super) fn json(&self, path: &str) -> Value {
        serde_json::from_str(&self.get(path, "application/json")).unwrap()
    }

    /// The address of the link with this text.
    fn link(&self, path: &str, text: &str) -> String {
        let page = self.html(path);
        let (before, _) = page.split_once(&format!("\">{text}</a>")).unwrap_or_else(|| panic!("no {text} in {page}"));
        before.rsplit_once('"').unwrap().1.replace("&amp;", "&")
    }
}

/// Creates a topic that keeps its records for ever, and writes a batch with these times and values.
fn write(node: &Node, topic: &str, records: &[(i64, &[u8])]) {
    node.ok(&["topic", "create", topic, "--if-not-exists", "--set", "retention.ms=-1"]);
    let mut batch = BatchBuilder::new(Compression::of(CompressionType::None));
    records.iter().for_each(|(time, value)| batch.append(Timestamp(*time), None, Some(*value), &[]));
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch.build().into())) }];
    let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..TopicProduceData::default() }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data };
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let cluster = Cluster::connect(ClusterOptions::bootstrap(&node.address).unwrap()).await.unwrap();
        let leader = cluster.leader(&TopicPartition::new(topic, 0)).await.unwrap();
        let connection = cluster.connection(At::Broker(leader)).await.unwrap();
        let answer = connection.call_at(&request, 11, std::time::Duration::from_secs(30)).await.unwrap();
        let response = answer.read::<ProduceRequest<'_>>().unwrap();
        assert!(response.responses[0].partition_responses[0].error_code.is_none(), "{response:?}");
    });
}

#[test]
fn a_search_says_how_far_back_it_has_looked() {
    let node = Node::start();
    let now = instant::now().0;
    write(&node, "orders", &[(-1, b"timeless")]);
    write(&node, "orders", &[(now - 3 * 86_400_000, b"three days old")]);
    write(&node, "orders", &[(now, b"new")]);
    let console = Console::of(&Shell::of(&node));
    for text in ["days", "timeless"] {
        let path = format!("/console/records?topics=orders&text={text}");
        assert!(console.text(&path).contains("No records in the last hour contain this text."));
        let further = console.link(&path, "search without a time limit");
        assert!(console.text(&further).contains("End of results: 1 record."), "{text}");
        assert_eq!(console.json(&path)["older"], further);
        assert_eq!(console.json(&further)["older"], Value::Null);
    }
    assert!(console.text("/console/records?topics=orders,odrers&text=new").contains("No topic matches odrers."));
}

#[test]
fn the_next_page_misses_no_record_if_times_are_out_of_order() {
    let node = Node::start();
    let now = instant::now().0;
    write(&node, "orders", &[(now - 600_000, b"order")]);
    write(&node, "orders", &[vec![(now, &b"order"[..])], vec![(5, &b"order"[..]); 1100]].concat());
    let console = Console::of(&Shell::of(&node));
    let (mut offsets, mut next) = (Vec::new(), json!("/console/records?topics=orders&text=order&since=0"));
    while let Some(path) = next.as_str() {
        let page = console.json(path);
        offsets.extend(page["records"].as_array().unwrap().iter().map(|record| record["offset"].as_i64().unwrap()));
        next = page["next"].clone();
    }
    offsets.sort_unstable();
    assert!(offsets.iter().copied().eq(0..1102), "{} records", offsets.len());
}

#[test]
fn a_match_is_shown_wherever_and_however_it_is_written() {
    let node = Node::start();
    let avro = [&[0_u8; 70][..], b"\x14order-4711\x0cBerlin\xff"].concat();
    let long = format!("{}the needle{}", "a".repeat(10_000), "z".repeat(10_000));
    let values: [&[u8]; 4] = [br#"{"name":"M\u00fcller"}"#, &avro[..], b"\x1b[31mfailed\x1b[0m", long.as_bytes()];
    write(&node, "orders", &values.map(|value| (instant::now().0, value)));
    let console = Console::of(&Shell::of(&node));
    for (text, shown, at) in [
        ("M%C3%BCller", "<mark>Müller</mark>", 9),
        ("4711", "order-<mark>4711</mark>", 77),
        ("4711", "Berlin", 77),
        ("failed", r"\x1b[31m<mark>failed</mark>", 5),
        ("needle", "(20,010 bytes, match at byte 10,004)", 10_004),
        ("needle", "the <mark>needle</mark>z", 10_004),
    ] {
        let path = format!("/console/records?topics=orders&text={text}");
        let page = console.html(&path);
        assert!(page.contains(shown), "{shown}: {page}");
        assert_eq!(console.json(&path)["records"][0]["value"]["match_at"], at);
    }
}

#[test]
fn transactions_hide_no_records_without_a_word() {
    let node = Node::start();
    let shell = Shell::of(&node);
    node.ok_with(&["produce", "orders"], &"kept\n".repeat(60));
    let mut producer = begin(&shell, "orders");
    node.ok_with(&["produce", "orders"], "behind\n");
    let console = Console::of(&shell);
    let path = "/console/records?topics=orders&text=behind";
    let page = console.text(path);
    assert!(page.contains("A transaction is open in partition 0 of orders, at offset 60."), "{page}");
    assert!(!page.contains("No records contain this text"), "{page}");
    assert_eq!(console.json(path)["open_transactions"][0]["start_offset"], 60);
    assert!(
        console
            .text(&console.link(path, "Include open and aborted transactions"))
            .contains("End of results: 1 record.")
    );

    producer.stdin.as_mut().unwrap().write_all("aborted\n".repeat(300).as_bytes()).unwrap();
    eventually(|| (shell.ok("consume orders").matches("aborted").count() == 300).then_some(()));
    shell.ok("transaction terminate import");
    let path = "/console/records?topics=orders";
    eventually(|| (console.json(path)["may_be_incomplete"] == false).then_some(()));
    let page = console.text(path);
    assert!(page.contains("The newest 50 records") && page.matches("Valuekept").count() == 49, "{page}");
}

#[test]
fn records_in_a_store_that_is_away_are_not_said_to_be_absent() {
    let home = tempfile::tempdir().unwrap();
    let (folder, away) = (home.path().join("archive"), home.path().join("away"));
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.as_os_str()]);
    let shell = Shell::of(&node);
    shell
        .ok("topic create orders -c remote.storage.enable=true -c internal.segment.bytes=1 -c local.retention.bytes=0");
    ["order 1\n", "order 2\n"].iter().for_each(|line| _ = node.ok_with(&["produce", "orders"], line));
    let local_start = || shell.json("topic describe orders")["topics"][0]["partitions"][0]["local_start_offset"].take();
    eventually(|| (local_start() == 1).then_some(()));
    fs::rename(&folder, &away).unwrap();
    let console = Console::of(&shell);
    let path = "/console/records?topics=orders&text=order";
    let page = console.text(path);
    assert!(page.contains("In partition 0 of orders: older records are only in remote storage"), "{page}");
    assert!(page.contains("order 2") && page.contains("End of results in the readable data: 1 record."), "{page}");
    fs::rename(&away, &folder).unwrap();
    eventually(|| console.text(path).contains("End of results: 2 records.").then_some(()));
}
