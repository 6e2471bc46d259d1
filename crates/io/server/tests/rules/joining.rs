//! What a node says that cannot join its cluster: a person has to learn from it what to correct.

use std::{net::SocketAddr, thread::yield_now};

use milena_server::runtime::Server;
use quorum::{Formatter, InitialVoters};
use storage::disk::OsDisk;
use tempfile::TempDir;

use crate::{
    requests::{CLUSTER, START, config, new_id},
    server::{TestServer, settings_in},
};

const OTHER_CLUSTER: &str = "b3RoZXIgY2x1c3RlciBpZA";

/// What the broker `id` of a cluster says once it has asked for its controller at `address`.
fn told(id: &'static str, cluster_id: &str, address: SocketAddr) -> String {
    let dir = TempDir::new().expect("a temporary directory");
    let address = address.to_string();
    let config = config(&settings_in(
        &dir,
        &[
            ("process.roles", "broker"),
            ("node.id", id),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("controller.quorum.bootstrap.servers", address.clone().leak()),
        ],
    ));
    let format = Formatter { cluster_id, voters: InitialVoters::Elsewhere, records: quorum::default_records() };
    quorum::format(&OsDisk, &config, &format, true, &mut new_id, START.wall).expect("it can be formatted");
    let server = Server::start(config).expect("a server starts");
    let told = loop {
        let told = server.node().still_missing();
        if told.contains(&format!("{address} ")) {
            break told;
        }
        yield_now();
    };
    server.stop().expect("a clean stop");
    told.split_once(&address).expect("it names the address").1.to_owned()
}

#[test]
fn a_node_that_cannot_join_says_what_the_controllers_answer() {
    let server = TestServer::with(&[]);
    let (controller, clients) = (server.controller(), server.address());
    assert_eq!(
        told("7", OTHER_CLUSTER, controller),
        " belongs to another cluster, with another cluster.id. Fix this problem first"
    );
    assert_eq!(told("7", CLUSTER, clients), " is not a controller listener. Fix this problem first");
    let same_id = told("1", CLUSTER, controller);
    assert!(same_id.contains("another node is running with node.id=1"), "{same_id}");
    drop(server);
    assert_eq!(
        told("7", CLUSTER, controller),
        " refuses connections: nothing is listening there. A majority of the voters must be running, or all of them \
         if one has an empty disk"
    );
}
