//! A cluster in this process, on disks that can [hang](crate::freezer).

use std::{
    io::{Read, Write},
    net::TcpStream,
    sync::Arc,
};

use broker::node::Node;
use metadata::config::{
    ServerConfig,
    value::{Address, Voter},
};
use milena_server::runtime::Server;
use protocol::{
    ErrorCode,
    messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
    types::{BrokerId, Offset},
};
use quorum::{Formatter, InitialVoters};
use storage::disk::OsDisk;
use tempfile::TempDir;
use testkit::wait::assert_eventually;

use crate::{
    batches::batch,
    freezer::{FILE_SERVER, Freezer},
    requests::{CLUSTER, START, config, new_id, only_produced, produce_request},
    server::{Client, WAIT_TIMEOUT, settings_in},
};

/// Nodes whose files can hang. By default, the first one leads all topics.
pub(crate) struct Nodes {
    pub(crate) servers: Vec<Server>,
    pub(crate) freezers: Vec<Arc<Freezer>>,
    pub(crate) configs: Vec<ServerConfig>,
    _dirs: Vec<TempDir>,
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.freezers.iter().for_each(|freezer| freezer.thaw());
        self.stop();
    }
}

impl Nodes {
    pub(crate) fn new(count: i32) -> Self {
        Self::with(count, &["logs"], &[])
    }

    pub(crate) fn with(count: i32, log_dirs: &[&str], more: &[(&'static str, &'static str)]) -> Self {
        let port = testkit::ports::reserve(2).expect("free ports");
        let host = |id: i32| format!("127.0.1.{id}");
        let dirs = (1..=count).map(|_| TempDir::new().expect("a temporary directory")).collect::<Vec<_>>();
        let configure = |(id, dir): (i32, &TempDir)| {
            let listeners = format!("PLAINTEXT://{0}:{port},CONTROLLER://{0}:{1}", host(id), port + 1);
            let path = |name: &&str| dir.path().join(name).display().to_string();
            let logs = &*log_dirs.iter().map(path).collect::<Vec<_>>().join(",").leak();
            let store = &*path(&FILE_SERVER).leak();
            let settings = [
                ("listeners", &*listeners.leak()),
                ("log.dirs", logs),
                ("milena.http.listener", "127.0.0.1:0"),
                ("milena.remote.storage", if count == 1 { store } else { "" }),
                ("broker.heartbeat.interval.ms", "50"),
                ("log.retention.check.interval.ms", "50"),
                ("log.retention.ms", "-1"),
                ("remote.log.manager.task.interval.ms", "50"),
                ("offsets.topic.num.partitions", "1"),
                // No follower leaves the ISR, which would let producers continue without it.
                ("replica.lag.time.max.ms", "3600000"),
                ("replica.socket.timeout.ms", "3600000"),
                ("broker.session.timeout.ms", "3600000"),
            ];
            let mut config = config(&settings_in(dir, &[&settings[..], more].concat()));
            config.node_id = id;
            config.quorum_bootstrap_servers.clear();
            let voter = |id| Voter { id, address: Address { host: host(id), port: port + 1 } };
            config.quorum_voters = (1..=count).map(voter).collect();
            let format =
                Formatter { cluster_id: CLUSTER, voters: InitialVoters::Elsewhere, records: quorum::default_records() };
            quorum::format(&OsDisk, &config, &format, true, &mut new_id, START.wall).expect("it can be formatted");
            config
        };
        let configs = (1..).zip(&dirs).map(configure).collect();
        let freezers = dirs.iter().map(|_| Arc::default()).collect();
        let mut nodes = Self { servers: Vec::new(), freezers, configs, _dirs: dirs };
        nodes.start();
        nodes
    }

    pub(crate) fn start(&mut self) {
        for (config, freezer) in self.configs.iter().zip(&self.freezers) {
            self.servers.push(Server::start_behind(config.clone(), |_| freezer.disk()).expect("a server starts"));
        }
        self.servers.iter_mut().for_each(|server| assert_eq!(server.open().expect("the port is free"), None));
        let active = |node: &Node| node.image().cluster.brokers.values().filter(|broker| broker.is_active()).count();
        self.until_all("all brokers are active", |node| active(node) == self.servers.len());
    }

    pub(crate) fn stop(&mut self) {
        std::thread::scope(|scope| {
            self.servers.drain(..).for_each(|server| _ = scope.spawn(|| server.stop().expect("a clean stop")));
        });
    }

    pub(crate) fn until_all(&self, what: &str, is_true: impl Fn(&Node) -> bool) {
        assert_eventually(what, || self.servers.iter().all(|server| is_true(server.node())));
    }

    pub(crate) fn client(&self) -> Client {
        Client::to(self.servers[0].listeners()[0].address)
    }

    pub(crate) fn create(&self, name: &'static str, configs: &[(&'static str, &'static str)]) {
        self.create_on(0, name, configs);
    }

    /// Creates a topic whose only partition has the node at this place as its leader.
    pub(crate) fn create_on(&self, leader: usize, name: &'static str, configs: &[(&'static str, &'static str)]) {
        let mut broker_ids: Vec<_> = (1..=self.servers.len() as i32).map(BrokerId).collect();
        broker_ids.rotate_left(leader);
        self.create_with_replicas(broker_ids, name, configs);
    }

    pub(crate) fn create_with_replicas(
        &self,
        broker_ids: Vec<BrokerId>,
        name: &'static str,
        configs: &[(&'static str, &'static str)],
    ) {
        let config = |(name, value): &(&'static str, &'static str)| CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }],
            configs: configs.iter().map(config).collect(),
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() };
        let created = self.client().ask(7, &request).topics.remove(0);
        assert_eq!(created.error_code, ErrorCode::NONE, "{created:?}");
        self.until_all("all know the topic", |node| node.replicas.topics.by_id(created.topic_id).is_some());
    }

    /// Writes a record with acks=all, and returns its offset.
    pub(crate) fn write(&self, topic: &'static str, value: &str) -> Offset {
        let request = produce_request(-1, &[(topic, 0, batch(&[value]))]);
        let produced = only_produced(
            self.client().ask(9, &protocol::messages::produce::ProduceRequest { timeout_ms: 60_000, ..request }),
        );
        assert_eq!(produced.error_code, ErrorCode::NONE, "{topic}");
        produced.base_offset
    }

    pub(crate) fn until_frozen(&self, node: usize) {
        assert_eventually("a thread hangs", || !self.freezers[node].waiting().is_empty());
    }

    pub(crate) fn page(&self, node: usize, path: &str) -> String {
        let mut stream = TcpStream::connect(self.servers[node].http().expect("it has the listener")).expect("a page");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").expect("a request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    }
}
