//! Logins over sockets: what clients without one can do to the others.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    sync::Arc,
};

use protocol::{
    api::{FRAME_SIZE_LEN, request_frame},
    messages::{api_versions::ApiVersionsRequest, metadata::MetadataRequest},
};
use security::{
    Credentials, Mechanism,
    login::{Login, Next},
    ssl::SslConfig,
};
use storage::disk::{Disk as _, OpenFileLimits, OsDisk};
use tls::rustls::ClientConnection;

use crate::server::{Client, TestServer, WAIT_TIMEOUT};

const USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     username=\"ann\" password=\"a\" user_ann=\"a\";";

fn server() -> TestServer {
    server_with(&[])
}

/// Its first listener is for clients, and its second one for other brokers.
fn server_with(more: &[(&'static str, &'static str)]) -> TestServer {
    let settings = [
        ("milena.http.listener", "127.0.0.1:0"),
        ("listeners", "PLAINTEXT://127.0.0.1:0,NODES://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,NODES:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "NODES"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", USERS),
        ("listener.name.nodes.plain.sasl.jaas.config", USERS),
    ];
    TestServer::with(&[&settings, more].concat())
}

fn as_node(server: &TestServer) -> Client {
    server.connect_to(server.server().listeners()[1].address)
}

fn log_in(client: &mut Client, password: &str) -> Result<(), String> {
    let credentials = Credentials::new(Mechanism::Plain, "ann".to_owned(), password.into());
    let (mut login, mut frame) = Login::begin(&credentials, String::new(), 2);
    loop {
        client.send(&frame);
        let answer = client.receive().ok_or("closed")?;
        match login.receive(&answer[FRAME_SIZE_LEN..]).map_err(|error| error.to_string())? {
            Next::Send(next) => frame = next,
            Next::Ask(question) => panic!("a password needs no {question:?}"),
            Next::Done { .. } => return Ok(()),
        }
    }
}

#[test]
fn when_unfinished_logins_take_all_their_memory_the_oldest_one_ends() {
    let server = server();
    // The server has raised the soft limit, but only root can raise the hard one.
    if OsDisk.open_files_max() < OpenFileLimits::RECOMMENDED {
        assert!(std::env::var_os("CI").is_none(), "CI must run everything: raise the hard open file limit");
        eprintln!("skipped: the hard open file limit is below {}", OpenFileLimits::RECOMMENDED);
        return;
    }
    let mut client = server.connect();
    log_in(&mut client, "a").unwrap();
    let versions = |len| {
        let (client_software_name, client_software_version) = ("a".repeat(len).into(), "1".into());
        let request = ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() };
        request_frame(&request, 3, 1, None).unwrap()
    };
    let (small, large) = (versions(1), versions(16_000));
    let (start, end) = large.split_at(15_000);
    // The answer to the small request shows that the node has read this connection.
    let begin = |mut unauthenticated: Client| {
        unauthenticated.send(&[&small, start].concat());
        unauthenticated.receive();
        unauthenticated
    };
    let mut node = begin(as_node(&server));
    // Together they are above what clients may hold before their login.
    let mut crowd = (0..2500).map(|_| begin(server.connect())).collect::<Vec<_>>();
    for (who, mut unauthenticated) in [("the newest", crowd.pop().unwrap()), ("a new one", begin(server.connect()))] {
        unauthenticated.send(end);
        assert!(unauthenticated.receive().is_some(), "{who} is closed");
        log_in(&mut unauthenticated, "a").unwrap();
    }
    crowd[0].send(end);
    crowd[0].assert_closed("the oldest");
    node.send(end);
    assert!(node.receive().is_some(), "nodes have memory of their own");
    assert!(client.try_ask(12, &MetadataRequest::default()).is_some());
}

#[test]
fn at_each_limit_on_connections_a_new_one_replaces_an_unfinished_login() {
    for limit in ["max.connections", "max.connections.per.ip", "listener.name.plaintext.max.connections"] {
        let server = server_with(&[(limit, "3")]);
        let mut crowd = [(); 3].map(|()| server.connect());
        crowd.iter_mut().for_each(Client::assert_open);
        let _clients = crowd.map(|mut oldest| {
            let mut client = server.connect();
            log_in(&mut client, "a").unwrap_or_else(|error| panic!("{limit}: {error}"));
            oldest.assert_closed(limit);
            client
        });
        server.connect().assert_closed("those who have logged in stay");
    }
}

#[test]
fn unfinished_logins_of_nodes_and_clients_do_not_keep_each_other_out() {
    let server = server_with(&[("max.connections", "2")]);
    let mut nodes = [(); 3].map(|()| as_node(&server));
    nodes.iter_mut().for_each(Client::assert_open);
    log_in(&mut server.connect(), "a").unwrap();
    nodes.iter_mut().for_each(Client::assert_open);
}

#[test]
fn a_tls_hello_at_a_listener_without_tls_gets_a_close_and_no_reset() {
    let server = server();
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    // With a post-quantum key share, a hello is larger than the first read.
    stream.write_all(&[&[22, 3, 1, 6, 0][..], &[0; 0x600]].concat()).unwrap();
    assert_eq!(stream.read(&mut [0]).map_err(|error| error.kind()), Ok(0));
}

#[test]
fn an_unauthenticated_client_may_ask_for_versions_but_send_no_large_request() {
    let server = server();
    let mut client = server.connect();
    assert!(client.try_ask(3, &ApiVersionsRequest::default()).is_some());
    client.send(&20_000_i32.to_be_bytes());
    assert!(client.receive().is_none(), "16 KiB are enough for a login");
    let mut client = server.connect();
    assert!(log_in(&mut client, "b").is_err() && client.receive().is_none());
    let count =
        |name: &str| server.metric(&format!("kafka_server_socketservermetrics_{name}_total{{listener=\"PLAINTEXT\"}}"));
    assert_eq!((count("successful_authentication"), count("failed_authentication")), (0, 1));
}

#[test]
fn a_damaged_record_behind_a_tls_handshake_leaves_the_budget_of_others_as_it_was() {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate: &str = own.cert.pem().leak();
    let server = server_with(&[
        ("listener.security.protocol.map", "PLAINTEXT:SSL,NODES:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", own.signing_key.serialize_pem().leak()),
        ("ssl.keystore.certificate.chain", certificate),
    ]);
    let trusted = [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", certificate)];
    let config =
        SslConfig::read(|name: &str| trusted.iter().find(|(config, _)| *config == name).map(|(_, value)| *value));
    let connector = tls::client(&config.unwrap()).unwrap();
    let mut client = ClientConnection::new(Arc::clone(&connector.config), connector.server_name("localhost")).unwrap();
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    client.write_tls(&mut stream).unwrap();
    while client.is_handshaking() {
        assert!(client.read_tls(&mut stream).unwrap() > 0);
        client.process_new_packets().unwrap();
    }
    let mut last = Vec::new();
    while client.wants_write() {
        client.write_tls(&mut last).unwrap();
    }
    stream.write_all(&[&last[..], &[23, 3, 3, 0, 32], &[0; 32]].concat()).unwrap();
    _ = stream.read_to_end(&mut Vec::new());
    assert_eq!(server.measured("milena_network_request_buffer_bytes"), 0.0);
    let mut node = as_node(&server);
    log_in(&mut node, "a").unwrap();
    node.assert_open();
}
