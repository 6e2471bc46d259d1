//! Connections wait when `queued.max.request.bytes` is exhausted.

use std::{
    io::{Read, Write},
    net::TcpStream,
    sync::Arc,
    thread,
    time::Duration,
};

use milena_server::runtime::Server;
use protocol::{
    ErrorCode,
    api::request_frame,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        fetch::FetchRequest,
        produce::ProduceRequest,
    },
};
use security::ssl::SslConfig;
use server_common::Notify;
use storage::disk::OsDisk;
use tempfile::TempDir;
use testkit::wait::assert_eventually;
use tls::rustls::{ClientConnection, StreamOwned};

use crate::{
    batches::batch,
    freezer::Freezer,
    requests::{
        config, decode_frame, fetch_partition, fetch_request, format_dirs, only_produced, produce_request, quotas,
    },
    server::{Client, TestServer, WAIT_TIMEOUT, make_topic, settings_in},
};

const BUDGET: u64 = 1024 * 1024;

/// More than the share of producers, so that one such request excludes all others.
const LARGE: usize = 900_000;

fn server(more: &[(&'static str, &'static str)]) -> TestServer {
    let own = [
        ("socket.request.max.bytes", "1048576"),
        ("queued.max.request.bytes", "1048576"),
        ("milena.http.listener", "127.0.0.1:0"),
    ];
    TestServer::with(&[&own[..], more].concat())
}

fn buffered(server: &TestServer) -> u64 {
    server.metric("milena_network_request_buffer_bytes")
}

fn waiters(server: &TestServer) -> u64 {
    server.metric("milena_network_request_memory_waiters")
}

fn produce_frame(bytes: usize) -> Vec<u8> {
    let request = produce_request(-1, &[("t", 0, batch(&["x".repeat(bytes).as_str()]))]);
    request_frame(&request, 9, 1, None).expect("a request")
}

/// Starts a large Produce, and returns the connection with the bytes that it has yet to send.
fn hold_the_budget(server: &TestServer) -> (Client, Vec<u8>) {
    let (mut client, mut frame) = (server.connect(), produce_frame(LARGE));
    let rest = frame.split_off(LARGE / 2);
    client.send(&frame);
    assert_eventually("the request is buffered", || buffered(server) >= LARGE as u64 / 2);
    (client, rest)
}

fn connect(server: &TestServer, listener: usize) -> TcpStream {
    let stream = TcpStream::connect(server.server().listeners()[listener].address).expect("the server accepts");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    stream.set_write_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    stream
}

/// Pipelines Produce requests, and asserts that all succeed.
fn produce(mut stream: impl Read + Write, frames: &[&[u8]]) {
    frames.iter().for_each(|frame| stream.write_all(frame).expect("the connection stays open"));
    stream.flush().expect("the connection stays open");
    for _ in frames {
        let mut frame = vec![0; 4];
        stream.read_exact(&mut frame).expect("a response");
        frame.resize(4 + u32::from_be_bytes(*frame.first_chunk().expect("a size")) as usize, 0);
        stream.read_exact(&mut frame[4..]).expect("a response");
        assert_eq!(only_produced(decode_frame::<ProduceRequest<'static>>(9, frame)).error_code, ErrorCode::NONE);
    }
}

#[test]
fn producers_wait_for_memory_while_other_requests_pass() {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate: &str = own.cert.pem().leak();
    let server = &server(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", own.signing_key.serialize_pem().leak()),
        ("ssl.keystore.certificate.chain", certificate),
    ]);
    let trusted = [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", certificate)];
    let config = SslConfig::read(|name: &str| trusted.iter().find(|(key, _)| *key == name).map(|(_, value)| *value));
    let connector = &tls::client(&config.unwrap()).unwrap();
    make_topic(&mut server.connect());
    let [tiny, small, medium, large] = [10, 30_000, 200_000, LARGE].map(produce_frame);
    let frames = &[&medium[..], &tiny, &large, &small, &small, &medium];
    let produce_on = move |listener, frames: &[&[u8]]| {
        let stream = connect(server, listener);
        if listener == 0 {
            return produce(stream, frames);
        }
        let session = ClientConnection::new(Arc::clone(&connector.config), connector.server_name("localhost"));
        produce(StreamOwned::new(session.unwrap(), stream), frames);
    };
    let (mut holder, rest) = hold_the_budget(server);
    thread::scope(|scope| {
        for producer in 0..12 {
            scope.spawn(move || produce_on(producer % 2, frames));
        }
        assert_eventually("all producers wait", || waiters(server) == 12);
        assert!(buffered(server) <= BUDGET * 3 / 2, "{}", buffered(server));
        [0, 1].into_iter().for_each(|listener| produce_on(listener, &[&tiny, &small]));
        let partitions = (1..4000).map(|index| fetch_partition(index, 0)).collect::<Vec<_>>();
        server.connect().ask(12, &fetch_request(&[("t", &partitions)]));
        server.connect_to(server.controller()).assert_open();
        holder.send(&rest);
    });
    assert_eventually("all memory is released", || buffered(server) == 0 && waiters(server) == 0);
}

#[test]
fn a_request_behind_a_delayed_response_reserves_nothing() {
    let server = server(&[]);
    let mut blocked = server.connect();
    make_topic(&mut blocked);
    let never = fetch_request(&[("t", &[fetch_partition(0, 0)])]);
    blocked.request(12, &FetchRequest { min_bytes: i32::MAX, max_wait_ms: i32::MAX, ..never });
    let large = produce_frame(LARGE);
    blocked.send(&large[..100_000]);
    assert_eventually("it has read ahead", || buffered(&server) > 0);
    let producer = connect(&server, 0);
    produce(&producer, &[&large]);
    // The connection would have been closed if it had blocked the other producer.
    let connections = r#"kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"}"#;
    assert_eq!(server.metric(connections), 2);
}

#[test]
fn a_connection_that_waits_for_memory_is_not_idle_but_one_that_stalls_is_closed() {
    let server = &server(&[("connections.max.idle.ms", "4000")]);
    make_topic(&mut server.connect());
    let large = produce_frame(LARGE);
    let (mut holder, rest) = hold_the_budget(server);
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(connect(server, 0), &[&large]));
        // The holder trickles, so it never becomes idle. It is closed only because it blocks the producer.
        for byte in rest.chunks(1).take_while(|_| !producer.is_finished()) {
            holder.send(byte);
            Notify::default().pause(Duration::from_millis(100));
        }
        holder.assert_closed("it blocked others");
    });
}

#[test]
fn a_client_that_stalls_in_a_large_request_does_not_delay_fetches() {
    let server = server(&[]);
    let mut staller = server.connect();
    make_topic(&mut staller);
    let mut start = vec![0; 200_000];
    start[..4].copy_from_slice(&(LARGE as u32).to_be_bytes());
    start[4..6].copy_from_slice(&protocol::api::ApiKey::METADATA.0.to_be_bytes());
    staller.send(&start);
    assert_eventually("the request is buffered", || buffered(&server) >= start.len() as u64);
    let partitions = (1..8000).map(|index| fetch_partition(index, 0)).collect::<Vec<_>>();
    let mut fetcher = server.connect();
    fetcher.ask(12, &fetch_request(&[("t", &partitions)]));
    // The first connection would have been closed if it had blocked the fetch.
    let connections = r#"kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"}"#;
    assert_eq!(server.metric(connections), 2);
}

#[test]
fn throttled_producers_reserve_nothing_and_lose_no_records() {
    let server = &server(&[]);
    let mut admin = server.connect();
    make_topic(&mut admin);
    let mut set_quota = |limit: f64| {
        let altered = admin.ask(1, &quotas("user", &[("producer_byte_rate", limit)]));
        assert_eq!(altered.entries[0].error_code, ErrorCode::NONE);
    };
    set_quota(1.0);
    produce(connect(server, 0), &[&produce_frame(10_000)]);
    let large = produce_frame(LARGE);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| produce(connect(server, 0), &[&large]));
        }
        assert_eventually("they have read ahead", || buffered(server) > 0);
        Notify::default().pause(Duration::from_millis(300));
        let (buffered, waiters) = (buffered(server), waiters(server));
        set_quota(1e12);
        assert!(buffered < LARGE as u64 && waiters == 0, "{buffered} bytes, {waiters} waiters");
    });
}

#[test]
fn producers_that_are_blocked_on_one_disk_do_not_stop_those_of_another() {
    let dir = TempDir::new().unwrap();
    let log_dirs = format!("{0}/a,{0}/b", dir.path().display()).leak();
    let settings =
        [("log.dirs", &*log_dirs), ("socket.request.max.bytes", "1048576"), ("queued.max.request.bytes", "1048576")];
    let (config, freezer) = (config(&settings_in(&dir, &settings)), Arc::<Freezer>::default());
    format_dirs(&OsDisk, &config);
    let mut server = Server::start_behind(config, |_| freezer.disk()).unwrap();
    assert_eq!(server.open().unwrap(), None);
    let address = server.listeners()[0].address;
    let connect = || Client::to(address);
    let request = |partition, bytes| produce_request(1, &[("t", partition, batch(&["x".repeat(bytes).as_str()]))]);
    let write = |partition, bytes| only_produced(connect().ask(9, &request(partition, bytes))).error_code;
    let topic = CreatableTopic { name: "t".into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    connect().ask(7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() });
    assert_eventually("both partitions are open", || {
        [0, 1].map(|partition| write(partition, 1)) == [ErrorCode::NONE; 2]
    });

    freezer.freeze("/t-0/");
    let mut blocked = [connect(), connect()];
    blocked[0].request(9, &request(0, LARGE));
    assert_eventually("the write hangs", || !freezer.waiting().is_empty());
    blocked[1].request(9, &request(0, 1));
    let unacknowledged = produce_request(0, &[("t", 0, batch(&["x".repeat(LARGE).as_str()]))]);
    let errors = thread::scope(|scope| {
        // Rejecting the first request would close the connection.
        scope.spawn(|| {
            let mut client = connect();
            client.send(&request_frame(&unacknowledged, 9, 0, None).unwrap());
            assert_eq!(only_produced(client.ask(9, &request(1, 1))).error_code, ErrorCode::NONE);
        });
        let errors = [0, 1].map(|partition| write(partition, LARGE));
        Notify::default().pause(Duration::from_millis(500));
        freezer.thaw();
        errors
    });
    assert_eq!(errors, [ErrorCode::KAFKA_STORAGE_ERROR, ErrorCode::NONE]);
    blocked.iter_mut().for_each(|client| _ = client.next_answered());
    assert_eq!(write(0, LARGE), ErrorCode::NONE);
    server.stop().unwrap();
}
