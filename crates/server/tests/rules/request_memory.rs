//! Connections wait when `queued.max.request.bytes` is exhausted.

use std::{
    io::{Read, Write},
    net::TcpStream,
    sync::Arc,
    thread,
    time::Duration,
};

use broker::notify::Notify;
use protocol::{
    ErrorCode,
    api::request_frame,
    messages::{fetch::FetchRequest, produce::ProduceRequest},
};
use security::ssl::SslConfig;
use tls::rustls::{ClientConnection, StreamOwned};

use crate::{
    batches::batch,
    requests::{decode_frame, fetch_partition, fetch_request, only_produced, produce_request},
    server::{Client, TestServer, WAIT_TIMEOUT, eventually, make_topic},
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
    eventually("the request is buffered", || buffered(server) >= LARGE as u64 / 2);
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
        eventually("all producers wait", || waiters(server) == 12);
        assert!(buffered(server) <= BUDGET * 3 / 2, "{}", buffered(server));
        [0, 1].into_iter().for_each(|listener| produce_on(listener, &[&tiny, &small]));
        let partitions = (1..4000).map(|index| fetch_partition(index, 0)).collect::<Vec<_>>();
        server.connect().ask(12, &fetch_request(&[("t", &partitions)]));
        server.connect_to(server.controller()).assert_open();
        holder.send(&rest);
    });
    eventually("all memory is released", || buffered(server) == 0 && waiters(server) == 0);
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
    eventually("it has read ahead", || buffered(&server) > 0);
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
