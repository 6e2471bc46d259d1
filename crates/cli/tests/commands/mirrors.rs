//! Switchovers between two clusters. West's mirror `dr` copies east, and `back` is the reverse.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use protocol::{
    Decode, Encode, ErrorCode,
    api::{Request, decode_response, request_frame},
};
use serde_json::Value;
use testkit::wait::eventually;

use crate::remedies::site::{COMBINED, Site, succeeds};

mod offsets;
mod omissions;
mod ownership;
mod producers;
mod vendors;

const EAST_ID: &str = "ZWFzdC1vZi10aGUtcml2ZQ";

/// Lets a single broker have share groups.
const SINGLE: &str = "share.coordinator.state.topic.num.partitions=1\n\
                      share.coordinator.state.topic.replication.factor=1\n\
                      share.coordinator.state.topic.min.isr=1\n";

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
const ALLOW_ALL: &str = "allow.everyone.if.no.acl.found=true\n";
const SUPER_USER: &str = "super.users=User:ANONYMOUS\n";

/// One node, whose file also has `more`. A mirror needs another cluster ID than its own.
fn east(more: &str) -> Site {
    east_with(|_| more.to_owned())
}

fn east_with(more: impl FnOnce(&Site) -> String) -> Site {
    let mut site = Site::new(&[1]);
    site.configure(1, COMBINED, &format!("{SINGLE}{}", more(&site)));
    succeeds(&format!("milena format -t {EAST_ID} -c {}", site.path(1, "server.properties").display()), "");
    site.start(1);
    site.wait_for_brokers(1);
    site
}

fn west(more: &str) -> Site {
    let mut site = Site::new(&[1]);
    site.add(1, COMBINED, &format!("{SINGLE}{more}"));
    site.wait_for_brokers(1);
    site
}

fn create_mirror(destination: &Site, name: &str, source: &Site, options: &str) -> String {
    destination.ok(&format!("mirror create {name} --source {} {options}", source.address(1)))
}

/// Creates a topic with the records `0` to `count - 1`.
fn fill(site: &Site, topic: &str, count: usize) {
    site.create(topic, "--partitions 1");
    site.produce(topic, &numbers(0..count));
}

fn numbers(range: std::ops::Range<usize>) -> String {
    range.map(|number| format!("{number}\n")).collect()
}

fn json(site: &Site, words: &str) -> Value {
    serde_json::from_str(&site.ok(&format!("{words} --output json"))).unwrap()
}

#[track_caller]
fn await_records(site: &Site, topic: &str, lines: &str) {
    site.until(|| (site.run(&format!("consume {topic}"), "").stdout == lines.as_bytes()).then_some(()));
}

/// Waits for an omission of this kind and resource, and returns its reason.
#[track_caller]
fn await_omission(site: &Site, mirror: &str, kind: &str, resource: &str) -> String {
    site.until(|| {
        let report = json(site, &format!("mirror describe {mirror}"));
        let mut omissions = report["mirrors"][0]["omissions"].as_array()?.iter();
        let found = omissions.find(|it| it["kind"] == kind && it["resource"].as_str().unwrap_or("") == resource)?;
        found["reason"].as_str().map(str::to_owned)
    })
}

/// Waits until a whole round of every task has run since this call.
fn await_rounds(site: &Site, mirror: &str) {
    await_younger(site, mirror, "last_round_age_ms");
}

/// The same, for a round that has copied everything.
fn await_copied(site: &Site, mirror: &str) {
    await_younger(site, mirror, "last_success_age_ms");
}

fn await_younger(site: &Site, mirror: &str, age: &str) {
    let start = std::time::Instant::now();
    site.until(|| {
        let (elapsed_ms, report) = (start.elapsed().as_millis(), json(site, &format!("mirror describe {mirror}")));
        let is_recent = |sync: &Value| sync[age].as_u64().is_some_and(|ms| u128::from(ms) < elapsed_ms);
        report["mirrors"][0]["syncs"].as_array()?.iter().all(is_recent).then_some(())
    });
}

fn is_writable(site: &Site, topic: &str) -> bool {
    site.run(&format!("produce {topic} --timeout 60"), "written\n").status.success()
}

fn has_topic(site: &Site, topic: &str) -> bool {
    site.run(&format!("topic describe {topic}"), "").status.success()
}

/// The error message of a command, which must fail.
#[track_caller]
fn rejection(site: &Site, words: &str) -> String {
    let output = site.run(words, "");
    assert!(!output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8(output.stderr).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

fn read_frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut frame = vec![0; 4];
    stream.read_exact(&mut frame).ok()?;
    frame.resize(4 + u32::from_be_bytes(frame[..4].try_into().unwrap()) as usize, 0);
    stream.read_exact(&mut frame[4..]).ok().map(|()| frame)
}

/// Repeats a request until `code` finds no error in its response.
#[track_caller]
fn call<'a, R>(address: &str, version: i16, request: &R, code: impl Fn(&R::Response) -> ErrorCode) -> R::Response
where
    R: Request<'a> + Encode,
    R::Response: Decode<'a>,
{
    eventually(|| {
        let mut stream = TcpStream::connect(address).ok()?;
        stream.write_all(&request_frame(request, version, 1, Some("test".into())).unwrap()).ok()?;
        let response = decode_response::<R>(&read_frame(&mut stream)?.leak()[4..], version).unwrap().1;
        let code = code(&response);
        assert!(code.is_none() || code.is_retriable() || code == ErrorCode::CONCURRENT_TRANSACTIONS, "{code}");
        code.is_none().then_some(response)
    })
}
