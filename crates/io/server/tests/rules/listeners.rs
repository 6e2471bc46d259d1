//! Where a server can be reached, and which address clients get.

use std::{
    io::{ErrorKind, Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream},
    sync::Arc,
    thread,
};

use milena_server::net::host;
use protocol::{
    ErrorCode,
    messages::{
        describe_groups::DescribeGroupsRequest,
        fetch::FetchRequest,
        find_coordinator::FindCoordinatorRequest,
        join_group::{JoinGroupRequest, JoinGroupRequestProtocol},
        metadata::MetadataRequest,
    },
};

use crate::server::{TestServer, WAIT_TIMEOUT};

const EVERYWHERE: (&str, &str) = ("listeners", "PLAINTEXT://:0,CONTROLLER://127.0.0.1:0");

#[test]
fn a_listener_without_a_host_is_reached_by_ipv4_and_ipv6() {
    let server = TestServer::with(&[EVERYWHERE]);
    let mut addresses = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
    // Not every machine has it.
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
        addresses.push(Ipv6Addr::LOCALHOST.into());
    }
    for address in addresses {
        server.connect_to(SocketAddr::new(address, server.address().port())).assert_open();
    }
}

#[test]
fn clients_are_refused_until_the_node_serves_and_other_controllers_are_not() {
    let mut server = TestServer::closed(&[]);
    let refused = TcpStream::connect(server.address()).expect_err("nobody listens yet").kind();
    assert_eq!(refused, ErrorKind::ConnectionRefused);
    server.connect_to(server.controller()).assert_open();
    server.open();
    server.connect().assert_open();
}

#[test]
fn a_client_is_known_by_the_address_that_it_came_from() {
    let server = TestServer::with(&[EVERYWHERE]);
    let mut client = server.connect_to((Ipv4Addr::LOCALHOST, server.address().port()).into());
    let find = FindCoordinatorRequest { key: "g".into(), ..FindCoordinatorRequest::default() };
    while client.ask(0, &find).error_code != ErrorCode::NONE {}
    let join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 6000,
        rebalance_timeout_ms: 2000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..JoinGroupRequestProtocol::default() }],
        ..JoinGroupRequest::default()
    };
    while client.ask(2, &join).error_code != ErrorCode::NONE {}
    let groups = DescribeGroupsRequest { groups: vec!["g".into()], ..DescribeGroupsRequest::default() };
    assert_eq!(client.ask(0, &groups).groups[0].members[0].client_host, "/127.0.0.1");
}

#[test]
fn with_nothing_advertised_clients_are_told_the_full_name_of_the_machine() {
    let server = TestServer::with(&[EVERYWHERE]);
    let mut client = server.connect_to((Ipv4Addr::LOCALHOST, server.address().port()).into());
    let metadata = client.ask(1, &MetadataRequest::default());
    assert_eq!(metadata.brokers[0].host, host::canonical_name().as_str());
}

/// Sends a request to the HTTP listener.
fn get(server: &TestServer, path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.server().http().expect("it is served")).expect("it accepts");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("a request");
    stream
}

#[test]
fn other_nodes_and_health_checks_are_served_while_clients_keep_all_their_threads_waiting() {
    let server = TestServer::with(&[("milena.http.listener", "127.0.0.1:0")]);
    let node = Arc::clone(server.server().node());
    let threads = thread::available_parallelism().map_or(4, |cores| cores.get().max(4));
    // What a fetch needs stands for a disk that takes its time.
    let held = node.clients.fetch_sessions.lock_each().collect::<Vec<_>>();
    let fetch = FetchRequest { session_epoch: 0, ..FetchRequest::default() };
    let mut clients = (0..threads).map(|_| server.connect()).collect::<Vec<_>>();
    for client in &mut clients {
        client.request(12, &fetch);
    }
    while node.metrics.requests.iter().find(|(api, _)| *api == "Fetch").is_none_or(|(_, count)| count < threads as u64)
    {
        thread::yield_now();
    }
    // Metrics need it too.
    let scrapes = (0..4).map(|_| get(&server, "/metrics")).collect::<Vec<_>>();
    server.connect_to(server.controller()).assert_open();
    let mut health = get(&server, "/health");
    health.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    let mut answer = String::new();
    health.read_to_string(&mut answer).expect("an answer");
    assert!(answer.ends_with("\r\n\r\nok\n"), "{answer}");
    drop(held);
    for mut scrape in scrapes {
        scrape.read_to_string(&mut answer).expect("an answer");
    }
    for client in &mut clients {
        client.receive().expect("an answer");
    }
}
