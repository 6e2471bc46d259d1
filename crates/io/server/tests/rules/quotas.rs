//! Quotas hold for clients that obey no wait. The debts here take hours, so no test depends on the machine's speed.

use std::time::Duration;

use protocol::{
    ErrorCode,
    messages::{api_versions::ApiVersionsRequest, produce::ProduceRequest},
};
use server_common::Notify;
use testkit::wait::assert_eventually;

use crate::{
    batches::batch,
    requests::{list_offsets_request, produce_request, quotas},
    server::{Client, TestServer, make_topic},
};

const HTTP: (&str, &str) = ("milena.http.listener", "127.0.0.1:0");

fn server(entity: &'static str, key: &'static str, limit: f64) -> (TestServer, Client) {
    let server = TestServer::with(&[HTTP]);
    let mut admin = server.connect();
    make_topic(&mut admin);
    set(&mut admin, entity, key, limit);
    (server, admin)
}

fn set(admin: &mut Client, entity: &'static str, key: &'static str, limit: f64) {
    assert_eq!(admin.ask(1, &quotas(entity, &[(key, limit)])).entries[0].error_code, ErrorCode::NONE);
}

fn record(acks: i16) -> ProduceRequest<'static> {
    produce_request(acks, &[("t", 0, batch(&[&"x".repeat(10_000)]))])
}

fn end(admin: &mut Client) -> i64 {
    admin.ask(7, &list_offsets_request(0, &[("t", &[(0, -1)])])).topics[0].partitions[0].offset.0
}

#[test]
fn a_producer_that_obeys_no_wait_gets_one_request_beyond_its_quota() {
    for acks in [-1, 1, 0] {
        let (server, mut admin) = server("user", "producer_byte_rate", 1.0);
        let mut producer = server.connect();
        (0..5).for_each(|_| _ = producer.request(9, &record(acks)));
        assert_eventually("the first record is appended", || end(&mut admin) > 0);
        if acks != 0 {
            assert_eq!(producer.next_answered(), 1);
        }
        Notify::default().pause(Duration::from_millis(200));
        assert_eq!(end(&mut admin), 1, "acks={acks}");
        let wait = server.measured(r#"kafka_server_produce_throttle_time{user="ANONYMOUS"}"#);
        assert!((10_000_000.0..10_200_000.0).contains(&wait), "{wait}");
        assert!(server.measured(r#"kafka_server_produce_byte_rate{user="ANONYMOUS"}"#) > 0.0);
    }
}

#[test]
fn a_muted_connection_that_its_client_closes_is_freed_at_once() {
    // With few requests the server reads the end of the stream, and with many it does not.
    for more in [0, 1, 12] {
        let (server, mut admin) = server("user", "producer_byte_rate", 1.0);
        let mut producer = server.connect();
        assert!(producer.ask(9, &record(1)).throttle_time_ms > 3_600_000);
        (0..more).for_each(|_| _ = producer.request(9, &record(1)));
        producer.half_close();
        producer.assert_closed("it has given up");
        assert_eq!(end(&mut admin), 1);
    }
}

#[test]
fn requests_without_acks_are_appended_although_their_client_has_left() {
    let (server, mut admin) = server("user", "producer_byte_rate", 2000.0);
    let mut producer = server.connect();
    producer.request(9, &produce_request(0, &[("t", 0, batch(&[&"x".repeat(24_000)]))]));
    producer.request(0, &ApiVersionsRequest::default());
    (0..2).for_each(|_| _ = producer.request(9, &produce_request(0, &[("t", 0, batch(&["a"]))])));
    producer.half_close();
    assert_eventually("all are appended", || end(&mut admin) == 3);
}

#[test]
fn a_producer_cannot_escape_its_debt_with_new_connections() {
    let (server, mut admin) = server("user", "producer_byte_rate", 1.0);
    server.connect().ask(9, &record(1));
    let mut others = [1, 1, 0].map(|acks| {
        let mut producer = server.connect();
        producer.request(9, &record(acks));
        producer
    });
    for producer in &mut others[1..] {
        producer.half_close();
        producer.assert_closed("it has given up");
    }
    Notify::default().pause(Duration::from_secs(6));
    assert_eq!(end(&mut admin), 1);
    set(&mut admin, "user", "producer_byte_rate", 1e6);
    assert_eq!((others[0].next_answered(), end(&mut admin)), (1, 2));
}

#[test]
fn connections_beyond_the_quota_of_an_address_are_closed_but_not_those_of_nodes() {
    let (server, mut admin) = server("ip=127.0.0.1", "connection_creation_rate", 1.0);
    let is_served = |client: &mut Client| client.try_ask(0, &ApiVersionsRequest::default()).is_some();
    let mut clients = (0..200).map(|_| server.connect()).collect::<Vec<_>>();
    let served = clients.iter_mut().map(is_served).filter(|is_served| *is_served).count();
    assert!((10..100).contains(&served), "{served} are served");
    assert!((0..50).all(|_| is_served(&mut server.connect_to(server.controller()))));
    set(&mut admin, "ip=127.0.0.1", "connection_creation_rate", 0.0);
    assert!((0..50).all(|_| is_served(&mut server.connect())));
}

#[test]
fn a_listener_accepts_no_faster_than_its_rate() {
    let server = TestServer::with(&[("listener.name.plaintext.max.connection.creation.rate", "2")]);
    let began = server.server().clock().mono();
    (0..23).for_each(|_| server.connect().assert_open());
    assert!(server.server().clock().mono().since(began) >= Duration::from_secs(1));
}
