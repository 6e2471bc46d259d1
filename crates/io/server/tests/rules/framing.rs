//! Frames on a socket: their size, their order, and how they arrive.

use protocol::{
    api,
    messages::{end_txn::EndTxnRequest, fetch::FetchRequest, metadata::MetadataRequest},
};

use crate::{
    batches::batch,
    requests::{fetch_partition, fetch_request, produce_request, software},
    server::{TestServer, make_topic},
};

#[test]
fn a_frame_of_a_size_that_is_not_accepted_closes_the_connection_at_once() {
    let server = TestServer::with(&[]);
    let sizes = [-1, i32::MIN, i32::MAX, 100 * 1024 * 1024 + 1];
    for size in sizes {
        let mut client = server.connect();
        client.send(&size.to_be_bytes());
        client.assert_closed(&format!("a frame of {size} bytes"));
    }
    for (what, bytes) in [
        ("HTTP", &b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"[..]),
        ("TLS", &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03]),
        ("an empty frame", &[0, 0, 0, 0]),
    ] {
        let mut client = server.connect();
        client.send(bytes);
        client.assert_closed(what);
    }
    server.connect().assert_open();
}

#[test]
fn answers_come_in_the_order_of_the_requests_even_behind_a_fetch_that_waits() {
    let server = TestServer::with(&[]);
    let mut client = server.connect();
    make_topic(&mut client);
    // The topic is empty, so this one waits.
    let fetch = FetchRequest { max_wait_ms: 300, ..fetch_request(&[("t", &[fetch_partition(0, 0)])]) };
    let sent = [
        client.request(12, &fetch),
        client.request(9, &MetadataRequest { topics: None, ..MetadataRequest::default() }),
        client.request(4, &software("a", "1")),
    ];
    assert_eq!(sent.map(|_| client.next_answered()), sent);
}

#[test]
fn a_half_closed_client_is_still_answered() {
    let server = TestServer::with(&[]);
    let mut client = server.connect();
    let sent = [client.request(4, &software("a", "1")), client.request(0, &software("a", "1"))];
    client.half_close();
    assert_eq!(sent.map(|_| client.next_answered()), sent);
    client.assert_closed("everything is answered");
}

#[test]
fn an_end_txn_that_could_end_the_next_transaction_is_dropped_after_a_disconnect() {
    let server = TestServer::with(&[]);
    let mut producer = server.connect();
    make_topic(&mut producer);
    for (offset, version, disconnects, runs) in [(0, 4, true, false), (1, 4, false, true), (2, 5, true, true)] {
        let mut client = server.connect();
        let fetch = fetch_request(&[("t", &[fetch_partition(0, offset)])]);
        let waiting = client.request(12, &FetchRequest { min_bytes: 1, max_wait_ms: 3_600_000, ..fetch });
        client.request(version, &EndTxnRequest { transactional_id: "billing".into(), ..Default::default() });
        if disconnects {
            client.half_close();
        }
        producer.ask(9, &produce_request(1, &[("t", 0, batch(&["a"]))]));
        assert_eq!(client.next_answered(), waiting);
        assert_eq!(client.receive().is_some(), runs, "version {version}, disconnects: {disconnects}");
    }
}

#[test]
fn a_request_may_arrive_byte_by_byte() {
    let server = TestServer::with(&[]);
    let mut client = server.connect();
    let frame = api::request_frame(&software("a", "1"), 4, 11, None).expect("a request");
    for byte in frame {
        client.send(&[byte]);
    }
    assert_eq!(client.next_answered(), 11);
}
