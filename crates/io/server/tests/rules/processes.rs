//! A cluster of real processes with real connections, of which one dies.
//!
//! How long things take depends on the machine. What is asserted is far from the nine seconds of a session.

use std::{
    io::{BufRead, BufReader},
    net::SocketAddr,
    process::{Command, Stdio},
    time::Duration,
};

use metadata::config::value::{Address, Voter};
use milena_server::runtime::{Clock, Server, new_uuid};
use protocol::{
    ErrorCode,
    messages::{
        create_topics::CreateTopicsRequest,
        describe_quorum::{DescribeQuorumRequest, RequestPartitionData, RequestTopicData},
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    types::Monotonic,
};
use quorum::{Formatter, InitialVoters};
use server_common::Notify;
use storage::disk::OsDisk;
use tempfile::TempDir;
use testkit::process::Process;

use crate::{
    requests::{CLUSTER, START, Settings, config, led_by_each},
    server::Client,
};

/// The name of the variable that tells [`runs_a_node`] its id, its directory, and the two ports of each node.
const NODE: &str = "MILENA_TEST_NODE";

/// How long a test waits for what has to come.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[test]
#[ignore = "it is another process for the test below"]
fn runs_a_node() {
    let Ok(told) = std::env::var(NODE) else { return };
    let told: Vec<&'static str> = told.leak().split(' ').collect();
    let (id, dir, ports) = (told[0], told[1], &told[2..]);
    let at = 2 * (id.parse::<usize>().expect("a number") - 1);
    let listeners = format!("PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}", ports[at], ports[at + 1]);
    let mut config = config(&Settings::from([("node.id", id), ("log.dirs", dir), ("listeners", &*listeners.leak())]));
    // Far beyond `WAIT_TIMEOUT`, so that session expiry cannot be what moves leadership.
    config.quorum.broker_session_timeout_ms = 600_000;
    config.quorum_bootstrap_servers.clear();
    let address = |port: &str| Address { host: "127.0.0.1".to_owned(), port: port.parse().expect("a port") };
    let voters = (1..).zip(ports.chunks(2)).map(|(id, ports)| Voter { id, address: address(ports[1]) });
    config.quorum_voters = voters.collect();
    let format =
        Formatter { cluster_id: CLUSTER, voters: InitialVoters::Elsewhere, records: quorum::default_records() };
    quorum::format(&OsDisk, &config, &format, true, &mut new_uuid, START.wall).expect("it can be formatted");
    let mut server = Server::start(config).expect("a server starts");
    // Whatever happens to the test, nothing is left of it.
    server.stop_at_end_of(std::io::stdin()).expect("a thread");
    if server.open().expect("nobody else has the port").is_none() {
        println!("open");
        server.wait().expect("it can wait");
    }
}

/// Processes of this test, which end with it.
struct Cluster {
    nodes: Vec<Process>,
    ports: Vec<u16>,
    dirs: TempDir,
}

impl Cluster {
    fn new(count: usize) -> Self {
        let ports = (0..2 * count).map(|_| testkit::ports::free_port()).collect();
        let mut cluster = Self { nodes: Vec::new(), ports, dirs: TempDir::new().expect("a temporary directory") };
        cluster.nodes = (0..count).map(|at| cluster.start(at)).collect();
        (0..count).for_each(|at| cluster.wait_until_open(at));
        cluster
    }

    fn start(&self, at: usize) -> Process {
        let (id, dir) = (at + 1, self.dirs.path().join(at.to_string()));
        let ports = self.ports.iter().map(|port| format!(" {port}")).collect::<String>();
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command
            .args(["--ignored", "--exact", "processes::runs_a_node", "--nocapture"])
            .env(NODE, format!("{id} {}{ports}", dir.display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        Process::spawn(&mut command).expect("another process")
    }

    fn wait_until_open(&mut self, at: usize) {
        let said = BufReader::new(self.nodes[at].stdout.as_mut().expect("its output"));
        assert!(said.lines().map_while(Result::ok).any(|line| line.contains("open")), "node {} opens", at + 1);
    }

    fn kill(&mut self, at: usize) {
        self.nodes[at].kill().expect("it runs");
        self.nodes[at].wait().expect("it has ended");
    }

    fn connect(&self, at: usize) -> Client {
        Client::to(SocketAddr::from(([127, 0, 0, 1], self.ports[2 * at])))
    }
}

fn leaders(client: &mut Client) -> Vec<i32> {
    let topic = MetadataRequestTopic { name: Some("t".into()), ..MetadataRequestTopic::default() };
    let told = client.ask(12, &MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() });
    told.topics[0].partitions.iter().map(|partition| partition.leader_id.0).collect()
}

/// The place of the node whose controller is active.
fn controller(client: &mut Client) -> usize {
    let partitions = vec![RequestPartitionData { partition_index: 0 }];
    let topics = vec![RequestTopicData { topic_name: "__cluster_metadata".into(), partitions }];
    let described = client.ask(2, &DescribeQuorumRequest { topics });
    described.topics[0].partitions[0].leader_id.0 as usize - 1
}

/// Kills a node, and returns how long another one says that it leads something.
fn kill_and_wait(cluster: &mut Cluster, dead: usize) -> Duration {
    let mut client = cluster.connect((dead + 1) % 3);
    let clock = Clock::start();
    // A controller that has never reached a broker does not believe that it is dead.
    while clock.now().mono < Monotonic::default().plus_ms(5000) {
        assert!(leaders(&mut client).contains(&(dead as i32 + 1)), "it leads something");
        Notify::default().pause(POLL_INTERVAL);
    }
    cluster.kill(dead);
    let died_at = clock.now().mono;
    let lasts = || clock.now().mono.since(died_at);
    while leaders(&mut client).iter().any(|leader| *leader == dead as i32 + 1 || *leader == -1) {
        assert!(lasts() < WAIT_TIMEOUT, "others lead");
        Notify::default().pause(POLL_INTERVAL);
    }
    lasts()
}

#[test]
fn others_lead_what_a_killed_process_led_long_before_its_session_is_over() {
    for dies_with_controller in [false, true] {
        let mut cluster = Cluster::new(3);
        let mut client = cluster.connect(0);
        let request = CreateTopicsRequest { topics: vec![led_by_each()], ..CreateTopicsRequest::default() };
        let created = client.ask(7, &request);
        assert_eq!(created.topics[0].error_code, ErrorCode::NONE, "{:?}", created.topics[0].error_message);
        let dead = (controller(&mut client) + usize::from(!dies_with_controller)) % 3;
        // The others learn of it a little later.
        while leaders(&mut cluster.connect((dead + 1) % 3)).len() < 3 {}
        let without = kill_and_wait(&mut cluster, dead);
        println!("with the controller: {dies_with_controller}, others lead after {without:?}");
    }
}
