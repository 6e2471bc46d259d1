//! What many, slow and silent clients can do to a server: nothing to the others.

use std::{
    io::{BufRead, BufReader, Read},
    path::Path,
    process::{Command, Stdio},
};

use milena_server::runtime::Server;
use protocol::{
    ErrorCode,
    messages::{api_versions::ApiVersionsRequest, fetch::FetchRequest},
};
use storage::disk::{Disk, OsDisk};
use tempfile::TempDir;
use testkit::wait::assert_eventually;

use crate::{
    batches::batch,
    requests::{config, fetch_partition, fetch_request, format_dirs, only_produced, produce_request},
    server::{TestServer, make_topic, settings_in},
};

/// Announces a frame of 100 MiB.
const ANNOUNCED: [u8; 4] = (100_i32 * 1024 * 1024).to_be_bytes();

/// How much memory requests arrive in, as the metrics say.
fn buffered(server: &TestServer) -> u64 {
    server.metric("milena_network_request_buffer_bytes")
}

/// Asserts that a new connection is served, once the server has seen others go.
fn assert_served(server: &TestServer) {
    assert_eventually("a new connection is served", || {
        server.connect().try_ask(0, &ApiVersionsRequest::default()).is_some()
    });
}

#[test]
fn what_is_announced_takes_no_memory_only_what_is_sent() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0")]);
    // Both ends of each connection count against an open file limit that all tests share.
    let count = (OsDisk.open_files_max() as u64 / 32).min(300);
    let mut crowd = (0..count).map(|_| server.connect()).collect::<Vec<_>>();
    for client in &mut crowd {
        client.send(&[&ANNOUNCED[..], &[0; 100]].concat());
    }
    server.connect().assert_open();
    // Each holds what it sent; only those that are being read have a buffer.
    assert!(buffered(&server) <= count * 1024 + 4 * 1024 * 1024, "{}", buffered(&server));
    drop(crowd);
    server.connect().assert_open();
}

#[test]
fn an_invalid_request_leaves_no_memory_behind() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0")]);
    let size = 1024 * 1024;
    let mut client = server.connect();
    // A JoinGroup whose list of protocols is longer than the frame.
    let mut frame = [&(size as i32).to_be_bytes()[..], &[0, 11, 0, 5, 0, 0, 0, 1], &vec![0x7f; size - 8]].concat();
    let last = frame.split_off(size);
    client.send(&frame);
    assert_eventually("the request is buffered", || buffered(&server) >= size as u64 / 2);
    client.send(&last);
    client.assert_closed("nobody can read that");
    assert_eventually("the buffer is freed", || buffered(&server) == 0);
}

#[test]
fn closed_connections_leave_no_state_behind() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0"), ("max.connections.per.ip", "100")]);
    for number in 0..500 {
        let name = format!("client-{number}");
        let (client_software_name, client_software_version) = (name.as_str().into(), "1".into());
        let request = ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() };
        let mut client = server.connect();
        client.send(&protocol::api::request_frame(&request, 3, 1, Some(name.as_str().into())).expect("a request"));
        assert_eq!(client.next_answered(), 1);
        client.send(&[&ANNOUNCED[..], &[0; 2000]].concat());
        client.half_close();
        client.assert_closed("it sends no more");
    }
    let metrics = &server.server().node().metrics;
    assert_eventually("no client is listed", || {
        metrics.connections.counted().is_empty() && metrics.software.all().is_empty()
    });
    assert_eventually("the buffers are freed", || buffered(&server) == 0);
}

#[test]
fn a_client_that_takes_no_answers_is_not_read_and_holds_nobody_up() {
    let server = TestServer::with(&[]);
    let mut slow = server.connect();
    make_topic(&mut slow);
    let large = batch(&["x".repeat(1_000_000).as_str()]);
    let produced = only_produced(slow.ask(11, &produce_request(1, &[("t", 0, large.clone())])));
    assert_eq!(produced.error_code, ErrorCode::NONE);
    let fetch = FetchRequest { min_bytes: 1, ..fetch_request(&[("t", &[fetch_partition(0, 0)])]) };
    let sent = (0..60).map(|_| slow.request(12, &fetch)).collect::<Vec<_>>();
    // 60 MB wait for it, in the file.
    server.connect().assert_open();
    for number in sent {
        let answer = slow.receive().expect("an answer");
        assert_eq!(answer[4..8], number.to_be_bytes());
        assert!(answer.len() > large.len());
    }
}

#[test]
fn a_silent_connection_is_closed_without_a_word() {
    let server = TestServer::with(&[("connections.max.idle.ms", "200")]);
    server.connect().assert_closed("it never said anything");
    // On a busy machine, the idle timeout can expire before the request is sent.
    assert_eventually("a request is answered", || {
        let mut once = server.connect();
        let is_answered = once.try_ask(0, &ApiVersionsRequest::default()).is_some();
        once.assert_closed("it said something, and then no more");
        is_answered
    });
    let mut half = server.connect();
    half.send(&[&ANNOUNCED[..], &[0; 10]].concat());
    half.assert_closed("it began and never ended");
}

#[test]
fn an_address_has_no_more_connections_than_allowed() {
    let server = TestServer::with(&[("max.connections.per.ip", "2")]);
    let (mut first, mut second) = (server.connect(), server.connect());
    first.assert_open();
    second.assert_open();
    server.connect().assert_closed("the third");
    first.half_close();
    first.assert_closed("it is done");
    // Its place is free once the server has seen it go, which it has when it closed.
    assert_served(&server);
}

#[test]
fn clients_that_take_all_connections_do_not_keep_out_other_nodes() {
    let server = TestServer::with(&[
        ("listeners", "CLIENTS://127.0.0.1:0,NODES://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("listener.security.protocol.map", "CLIENTS:PLAINTEXT,NODES:PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "NODES"),
        ("max.connections", "3"),
        ("listener.name.nodes.max.connections", "4"),
    ]);
    let at = |index: usize| server.connect_to(server.server().listeners()[index].address);
    let open = |index: usize, count: usize| {
        let connect = |_| {
            let mut client = at(index);
            client.assert_open();
            client
        };
        (0..count).map(connect).collect::<Vec<_>>()
    };
    let _clients = open(0, 3);
    at(0).assert_closed("the fourth client");
    let _nodes = open(1, 4);
    at(1).assert_closed("the fifth at a listener for four");
    at(2).assert_open();
}

#[test]
fn a_smaller_largest_frame_is_kept_to() {
    let server = TestServer::with(&[("socket.request.max.bytes", "1024")]);
    let mut client = server.connect();
    client.send(&1025_i32.to_be_bytes());
    client.assert_closed("one more than allowed");
    server.connect().assert_open();
}

#[test]
fn a_port_in_use_names_who_has_it() {
    let server = TestServer::with(&[]);
    let dir = TempDir::new().expect("a temporary directory");
    let port = server.address().port();
    let listeners: &'static str = format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:0").leak();
    let config = config(&settings_in(&dir, &[("listeners", listeners)]));
    format_dirs(&OsDisk, &config);
    let message = Server::start(config).expect_err("the port is taken").to_string();
    let pid = format!("(pid {})", std::process::id());
    assert!(message.contains(&pid) != crate::is_portable() && message.contains(&port.to_string()), "{message}");
}

#[test]
fn a_directory_in_use_says_so() {
    let server = TestServer::with(&[]);
    let config = config(&settings_in(server.dir(), &[]));
    let message = Server::start(config).expect_err("the directory is taken").to_string();
    assert!(message.contains("is in use by"), "{message}");
    server.connect().assert_open();
}

/// The name of the variable that tells [`holds_a_directory`] which.
const HELD: &str = "MILENA_TEST_HELD";

#[test]
#[ignore = "it is another process for the test below"]
fn holds_a_directory() {
    let Ok(dir) = std::env::var(HELD) else { return };
    let _lock = OsDisk.lock(&Path::new(&dir).join(".lock")).expect("nobody else has it");
    println!("held");
    // Until the other end lets go.
    let _ = std::io::stdin().read(&mut [0]);
}

#[test]
fn a_directory_in_use_by_another_process_names_it() {
    let dir = TempDir::new().expect("a temporary directory");
    let config = config(&settings_in(&dir, &[]));
    format_dirs(&OsDisk, &config);
    let this = std::env::current_exe().expect("this program");
    let mut holder = Command::new(this)
        .args(["--ignored", "--exact", "limits::holds_a_directory", "--nocapture"])
        .env(HELD, dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("another process");
    // Open until it has ended, or it complains.
    let mut said = BufReader::new(holder.stdout.take().expect("its output"));
    assert!(said.by_ref().lines().map_while(Result::ok).any(|line| line.contains("held")), "it holds the directory");
    let message = Server::start(config).expect_err("the directory is taken").to_string();
    assert!(message.contains(&format!("is in use by process {}", holder.id())), "{message}");
    drop(holder.stdin.take());
    holder.wait().expect("it ends");
}
