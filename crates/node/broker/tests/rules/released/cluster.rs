//! The cluster of 633a7619: three voters that the configuration names, a tiered topic with its store, a user and an
//! ACL.

use std::{net::SocketAddr, path::Path};

use broker::{authenticator::Authenticator, dispatch::handle_request, node::Node};
use protocol::{
    ErrorCode,
    api::{self, FRAME_SIZE_LEN},
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        fetch::FetchRequest,
        metadata::MetadataRequest,
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup},
        produce::ProduceRequest,
    },
    types::{Now, Offset},
};
use security::{
    Credentials, Mechanism,
    login::{Login, Next},
    sasl::scram::Hash,
};
use server_common::{Peer, ResponseAction};

use super::{LATER, counted, unpacked, unpacked_in};
use crate::{
    batches::{batch, parse, values},
    cluster::{Cluster, is_agreed},
    requests::{bytes, decode_frame, fetch_partition, fetch_request, only_fetched, produce_request},
    tiers::changed_configs,
    transaction_failover::patiently,
};

const NODES: [&[u8]; 3] = [
    include_bytes!("../../released/633a7619/node-1.tar.gz"),
    include_bytes!("../../released/633a7619/node-2.tar.gz"),
    include_bytes!("../../released/633a7619/node-3.tar.gz"),
];
const STORE: &[u8] = include_bytes!("../../released/633a7619/store.tar.gz");

/// What the files of the nodes had, a listener for logins, and no limit for the old records that tests write.
const SETTINGS: [(&str, &str); 10] = [
    ("log.retention.ms", "-1"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("milena.remote.storage", "/archive"),
    ("remote.log.manager.task.interval.ms", "500"),
    ("log.retention.check.interval.ms", "500"),
    ("milena.disk.reserve.bytes", "1048576"),
    ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093,USERS://127.0.0.1:9094"),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
];

/// The cluster as it was left. No node runs.
fn released() -> Cluster {
    let mut cluster = Cluster::new(3, &SETTINGS);
    for (at, archive) in NODES.into_iter().enumerate() {
        cluster.kill(at);
        cluster.members[at].disk = unpacked(archive);
    }
    (cluster.archive, cluster.now) = (unpacked_in(Path::new("/archive"), STORE), LATER);
    cluster
}

/// Starts nodes, and waits until all that run are in sync in all partitions.
fn start(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|&at| cluster.start(at));
    cluster.until("all replicas are in sync", |cluster| {
        let count = cluster.running().count();
        is_agreed(cluster)
            && cluster.running().all(|(_, node)| {
                let image = node.image();
                let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
                partitions.all(|partition| partition.leader.is_some() && partition.isr.len() == count)
            })
    });
    cluster.meet();
}

fn leader(cluster: &Cluster, topic: &str) -> usize {
    let image = cluster.node(0).image();
    image.topics.by_name(topic).expect("a topic").partitions[&0].leader.expect("a leader").0 as usize - 1
}

/// The beginnings of the committed values of a topic.
fn read(cluster: &mut Cluster, topic: &'static str) -> Vec<String> {
    let (at, mut offset, mut read) = (leader(cluster, topic), 0, Vec::new());
    loop {
        let request = fetch_request(&[(topic, &[fetch_partition(0, offset)])]);
        let request = FetchRequest { max_wait_ms: 500, min_bytes: 1, isolation_level: 1, ..request };
        let data = only_fetched(cluster.ask(at, 12, &request));
        assert_eq!(data.error_code, ErrorCode::NONE, "{topic} at {offset}");
        assert!(data.aborted_transactions.as_ref().is_none_or(Vec::is_empty));
        let records = bytes(&data);
        let batches = parse(&records);
        let Some(last) = batches.last() else { return read };
        for batch in batches.iter().filter(|batch| !batch.header().attributes.is_control()) {
            read.extend(values(batch.bytes()).iter().map(|value| value[..3].to_owned()));
        }
        offset = last.next_offset().0;
    }
}

fn write(cluster: &mut Cluster, topic: &'static str, number: i32) {
    let request = produce_request(-1, &[(topic, 0, batch(&[&format!("{number:03}")]))]);
    let written = cluster.ask(leader(cluster, topic), 9, &ProduceRequest { timeout_ms: 10_000, ..request });
    assert_eq!(written.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

fn local_start(cluster: &Cluster, at: usize) -> Offset {
    let topic = cluster.node(at).replicas.topics.by_name("orders").expect("a topic");
    topic.partition(0).expect("a replica").earliest_local_offset().0
}

/// The topics that `ann` sees after she has logged in.
fn seen_by_ann(node: &Node, now: Now) -> Vec<String> {
    let mut peer = Peer::new(SocketAddr::from(([127, 0, 0, 1], 1)), "USERS".into(), false);
    let mut authenticator = Authenticator::new(now.mono);
    let mut ask =
        |frame: &[u8]| match handle_request(node, &mut peer, Some(&mut authenticator), &frame[FRAME_SIZE_LEN..], now) {
            ResponseAction::Send(response) => response.into_bytes().expect("it can be read"),
            _ => panic!("ann is refused"),
        };
    let credentials = Credentials::new(Mechanism::Scram(Hash::Sha512), "ann".to_owned(), "ann-secret".into());
    let (mut login, mut frame) = Login::begin(&credentials, "nonce".to_owned(), 2);
    while let Next::Send(next) = login.receive(&ask(&frame)[FRAME_SIZE_LEN..]).expect("ann logs in") {
        frame = next;
    }
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let answer = ask(&api::request_frame(&all, 12, 9, None).expect("a request"));
    let topics = decode_frame::<MetadataRequest<'_>>(12, answer).topics;
    topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect()
}

/// Checks all that the cluster had, and `more` records in each topic.
fn check(cluster: &mut Cluster, more: i32) {
    assert_eq!(read(cluster, "orders"), counted(0..50 + more));
    assert_eq!(read(cluster, "records"), counted(0..20 + more));
    let group = OffsetFetchRequestGroup { group_id: "readers".into(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
    let coordinator = leader(cluster, "__consumer_offsets");
    let offsets = patiently(cluster, coordinator, 9, &request, |answer| answer.groups[0].error_code);
    assert_eq!(offsets.groups[0].topics[0].partitions[0].committed_offset, Offset(7));
    for (at, node) in cluster.running() {
        assert!(local_start(cluster, at) >= Offset(40), "older records are only in the store");
        assert_eq!(seen_by_ann(node, cluster.now), ["orders"]);
        // Node 3 had stopped before this was set.
        let image = node.image();
        let mut configs = image.configs.iter().filter(|(resource, _)| &*resource.name == "records");
        assert!(configs.any(|(_, set)| set.get("max.message.bytes").is_some_and(|value| &value[..] == "2000000")));
    }
}

#[test]
fn the_cluster_of_633a7619_opens_whole_and_goes_on() {
    let mut cluster = released();
    start(&mut cluster, &[0, 1, 2]);
    check(&mut cluster, 0);

    let topic = CreatableTopic { name: "new".into(), num_partitions: 1, replication_factor: 3, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..CreateTopicsRequest::default() };
    assert_eq!(cluster.ask(0, 7, &request).topics[0].error_code, ErrorCode::NONE);
    let small = changed_configs("orders", &[("internal.segment.bytes", "1")]);
    assert_eq!(cluster.ask(0, 1, &small).responses[0].error_code, ErrorCode::NONE);
    cluster.meet();
    for more in 0..2 {
        write(&mut cluster, "orders", 50 + more);
        write(&mut cluster, "records", 20 + more);
    }
    write(&mut cluster, "new", 0);
    cluster.until("new copies are in the store", |cluster| (0..3).all(|at| local_start(cluster, at) == Offset(51)));

    (0..3).for_each(|at| cluster.kill(at));
    start(&mut cluster, &[0, 1, 2]);
    check(&mut cluster, 2);
    assert_eq!(read(&mut cluster, "new"), ["000"]);
}

#[test]
fn two_voters_of_633a7619_serve_everything_before_the_third_is_back() {
    let mut cluster = released();
    start(&mut cluster, &[0, 1]);
    check(&mut cluster, 0);
    write(&mut cluster, "orders", 50);
    write(&mut cluster, "records", 20);
    start(&mut cluster, &[2]);
    check(&mut cluster, 1);
}
