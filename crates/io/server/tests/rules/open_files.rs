//! A node in a process that may open few files, with more connections than that.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    process::{Command, Stdio},
};

use protocol::{ErrorCode, messages::api_versions::ApiVersionsRequest};
use rustix::process::{Resource, Rlimit, setrlimit};

use crate::{
    batches::batch,
    requests::{only_produced, produce_request},
    server::{Client, TestServer, WAIT_TIMEOUT, make_topic},
};

const LIMIT: u64 = 128;

/// The name of the variable that lets [`runs_a_node`] run.
const LIMITED: &str = "MILENA_TEST_LIMITED";

#[test]
#[ignore = "it is another process for the test below"]
fn runs_a_node() {
    if std::env::var(LIMITED).is_err() {
        return;
    }
    setrlimit(Resource::Nofile, Rlimit { current: Some(LIMIT), maximum: Some(LIMIT) }).expect("a lower limit");
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0"), ("log.segment.bytes", "1048576")]);
    println!("ports {} {} {}", server.address(), server.controller(), server.server().http().expect("it is set"));
    // Until the other end lets go.
    _ = std::io::stdin().read(&mut [0]);
}

#[test]
fn idle_connections_keep_nobody_out_and_take_nothing_from_the_logs() {
    let mut node = Command::new(std::env::current_exe().expect("this program"))
        .args(["--ignored", "--exact", "open_files::runs_a_node", "--nocapture"])
        .env(LIMITED, "")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("another process");
    let mut said = BufReader::new(node.stdout.take().expect("its output"));
    let ports = said.by_ref().lines().map_while(Result::ok).find_map(|line| {
        let addresses = line.split_once("ports ")?.1.split(' ').map(|address| address.parse().expect("an address"));
        <[SocketAddr; 3]>::try_from(addresses.collect::<Vec<_>>()).ok()
    });
    let [clients, controller, http] = ports.expect("it has started");
    make_topic(&mut Client::to(clients));

    let crowd = |address| (0..LIMIT + 20).map(move |_| TcpStream::connect(address).expect("it listens"));
    let idle: Vec<_> = [clients, controller, http].into_iter().flat_map(crowd).collect();
    // Each listener accepts in order, so it has seen the whole crowd when it answers.
    for address in [clients, controller] {
        assert!(Client::to(address).try_ask(0, &ApiVersionsRequest::default()).is_some(), "{address}");
    }
    let mut probe = TcpStream::connect(http).expect("it listens");
    probe.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    probe.write_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("a request");
    let mut answer = String::new();
    probe.read_to_string(&mut answer).expect("an answer");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    let mut producer = Client::to(clients);
    // Each batch begins a segment.
    let large = batch(&["x".repeat(600_000).as_str()]);
    for _ in 0..3 {
        let produced = only_produced(producer.ask(11, &produce_request(-1, &[("t", 0, large.clone())])));
        assert_eq!(produced.error_code, ErrorCode::NONE);
    }
    drop((idle, node.stdin.take()));
    assert!(node.wait().expect("it ends").success(), "it stops cleanly");
}
