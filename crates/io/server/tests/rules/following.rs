//! Followers with sockets, threads and real disks: what a simulated network cannot show.

use std::{path::Path, time::Duration};

use metadata::config::value::{Address, Voter};
use milena_server::runtime::Server;
use protocol::{
    ErrorCode,
    messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
    types::BrokerId,
};
use quorum::{Formatter, InitialVoters};
use server_common::Notify;
use storage::disk::OsDisk;
use tempfile::TempDir;

use crate::{
    batches::batch,
    requests::{CLUSTER, START, config, new_id, only_produced, produce_request},
    server::{Client, settings_in},
};

const TOPIC: &str = "orders";

#[test]
fn servers_follow_each_other_over_their_connections() {
    const VALUES: usize = 300;
    let dirs = [(); 3].map(|()| TempDir::new().expect("a temporary directory"));
    let port = testkit::ports::reserve(2).expect("free ports");
    let host = |id: i32| format!("127.0.1.{id}");
    let voter = |id| Voter { id, address: Address { host: host(id), port: port + 1 } };
    let servers = [1, 2, 3].map(|id: i32| {
        let listeners = format!("PLAINTEXT://{0}:{port},CONTROLLER://{0}:{1}", host(id), port + 1);
        // On an overloaded machine, a session timeout would move the leadership away from the first node.
        let settings = [("listeners", &*listeners.leak()), ("broker.session.timeout.ms", "600000")];
        let settings = settings_in(&dirs[id as usize - 1], &settings);
        let mut config = config(&settings);
        config.node_id = id;
        config.quorum_bootstrap_servers.clear();
        config.quorum_voters = [1, 2, 3].map(voter).to_vec();
        let format =
            Formatter { cluster_id: CLUSTER, voters: InitialVoters::Elsewhere, records: quorum::default_records() };
        quorum::format(&OsDisk, &config, &format, true, &mut new_id, START.wall).expect("it can be formatted");
        Server::start(config).expect("a server starts")
    });
    let servers = servers.map(|mut server| {
        server.open().expect("nobody else has the port");
        server
    });
    let until = |what: &str, is_true: &dyn Fn() -> bool| {
        let is_soon_true = (0..12_000).any(|_| {
            Notify::default().pause(Duration::from_millis(5));
            is_true()
        });
        assert!(is_soon_true, "timed out waiting for {what}");
    };
    let addresses = servers.each_ref().map(|server| server.listeners()[0].address);
    let mut client = Client::to(addresses[0]);
    // The first one leads.
    let replicas = CreatableReplicaAssignment { partition_index: 0, broker_ids: [1, 2, 3].map(BrokerId).to_vec() };
    let topic = CreatableTopic {
        name: TOPIC.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![replicas],
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..CreateTopicsRequest::default() };
    until("three active brokers", &|| {
        servers.iter().all(|server| {
            server.node().image().cluster.brokers.values().filter(|broker| broker.is_active()).count() == 3
        })
    });
    let created = client.ask(7, &request);
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE, "{created:?}");
    until("the topic", &|| servers.iter().all(|server| server.node().image().topics.by_name(TOPIC).is_some()));
    let value = "v".repeat(1000);
    let client = std::cell::RefCell::new(client);
    let produce = || {
        let request = produce_request(-1, &[(TOPIC, 0, batch(&[&value]))]);
        only_produced(client.borrow_mut().ask(9, &request)).error_code
    };
    // The replicas follow the metadata a moment after these are published.
    until("the first write", &|| produce() == ErrorCode::NONE);
    for _ in 0..VALUES {
        assert_eq!(produce(), ErrorCode::NONE);
    }
    let logs = dirs.each_ref().map(|dir| dir.path().join(format!("{TOPIC}-0/00000000000000000000.log")));
    let read = |path: &Path| std::fs::read(path).unwrap_or_default();
    until("equal logs", &|| logs[1..].iter().all(|log| read(log) == read(&logs[0])));
    assert!(read(&logs[0]).len() > VALUES * value.len());
    for server in servers {
        server.stop().expect("a clean stop");
    }
}
