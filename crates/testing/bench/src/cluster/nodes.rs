//! Some nodes that are broker and controller, usually three, and sometimes more that are only brokers.
//!
//! With TLS, clients have a listener of their own. Nodes and tools use the one without.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use conformance::checks::tiers;
use protocol::{
    messages::{
        describe_quorum::{DescribeQuorumRequest, RequestPartitionData, RequestTopicData},
        metadata::MetadataResponsePartition,
    },
    types::BrokerId,
};
use testkit::{
    certificates::Store,
    cluster::{Quorum, Roles},
    kafka::Kafka,
    node::{Node, Product, tail},
    ports::free_address,
};

use crate::{
    system::Launch,
    usage::{cpu_seconds_of, resident_mib},
    wire::{Connection, Target, Topic, requests},
};

const VOTERS: usize = 3;
/// Apache Kafka needs minutes for ten thousand partitions with three replicas.
const TIMEOUT: Duration = Duration::from_secs(1800);
/// A node that does not respond by then has failed to start.
const START: Duration = Duration::from_secs(300);

/// What a cluster consists of.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape<'a> {
    /// The first so many brokers are also controllers.
    pub(crate) voters: usize,
    pub(crate) brokers: usize,
    /// Whether they share a folder for old segments.
    pub(crate) has_store: bool,
    /// More lines for the properties of every node.
    pub(crate) settings: &'a [&'a str],
}

pub(crate) struct Cluster {
    pub(crate) name: String,
    /// The directory of all nodes.
    pub(crate) home: PathBuf,
    /// By `node.id` - 1.
    nodes: Vec<Node>,
    /// Where clients find each of them.
    pub(crate) targets: Vec<Target>,
}

impl Cluster {
    /// Starts three nodes with new directories, and waits until all are in the cluster.
    pub(crate) fn start(launch: &mut Launch) -> Result<Self> {
        Self::with_brokers(launch, VOTERS)
    }

    /// Like [`start`](Self::start), with this many brokers.
    pub(crate) fn with_brokers(launch: &mut Launch, brokers: usize) -> Result<Self> {
        Self::shaped(launch, Shape { voters: VOTERS, brokers, has_store: false, settings: &[] })
    }

    /// Like [`start`](Self::start), for any shape.
    pub(crate) fn shaped(launch: &mut Launch, shape: Shape<'_>) -> Result<Self> {
        let (name, mut product, home) = (launch.name.clone(), launch.product().clone(), launch.new_home());
        let brokers = shape.brokers;
        let mut settings = Vec::new();
        if shape.has_store {
            settings.extend(tiers::SETTINGS.map(str::to_owned));
            settings.push(format!("rsm.config.dir={}", home.join("archive").display()));
            if launch.is_kafka() {
                product = Product::Kafka(Kafka::fetch_with_tiers()?);
            }
        }
        settings.extend(shape.settings.iter().map(|line| (*line).to_owned()));
        settings.extend(launch.certificates.iter().map(|certificates| certificates.node("", Store::Jks)));
        let tls = launch.certificates.as_ref().map(|certificates| certificates.client(false));
        let voters: Vec<_> = (1..).take(shape.voters).collect();
        let builder = testkit::cluster::Cluster::builder(product, &home).size(brokers.try_into()?);
        let cluster = builder.voters(Quorum::Static, &voters).properties(&settings.join("\n")).build()?;
        let tls_addresses: Vec<_> = (0..brokers).map(|_| tls.is_some().then(free_address)).collect();
        for (id, tls_address) in (1..).zip(&tls_addresses) {
            let node = cluster.node(id);
            let roles = if voters.contains(&id) { Roles::Combined } else { Roles::Broker };
            let listeners = tls_address.as_ref().map(|address| with_tls_listener(node, roles, address));
            cluster.configure(id, roles, &listeners.unwrap_or_default())?;
            node.format(&[])?;
        }
        let mut nodes = cluster.into_nodes();
        // A node is ready only once there are enough of them.
        nodes.iter_mut().try_for_each(Node::launch)?;
        let begin = Instant::now();
        let mut targets = Vec::new();
        for (node, tls_address) in nodes.iter().zip(tls_addresses) {
            let address = tls_address.unwrap_or_else(|| node.address());
            targets.push(loop {
                match Target::ask(&address, tls.as_ref()) {
                    Ok(target) => break target,
                    Err(error) => ensure!(begin.elapsed() < START, "starting {name}: {error:#}: {}", tail(&node.log())),
                }
                thread::sleep(Duration::from_millis(100));
            });
        }
        let cluster = Self { name, home, nodes, targets };
        let all = (0..brokers).collect::<Vec<_>>();
        cluster.wait(&all, "brokers", |metadata| brokers.saturating_sub(metadata.brokers))?;
        Ok(cluster)
    }

    /// CPU seconds of all nodes that run.
    pub(crate) fn cpu(&self) -> Result<f64> {
        cpu_seconds_of(&self.pids())
    }

    /// The processes of all nodes that run.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::pid).collect()
    }

    /// The log directory of each node.
    pub(crate) fn data(&self) -> Vec<PathBuf> {
        self.nodes.iter().map(Node::data).collect()
    }

    /// Where tools find the cluster, without TLS.
    pub(crate) fn address(&self) -> String {
        self.nodes[0].address()
    }

    /// MiB of memory of each node that runs.
    pub(crate) fn memory(&self) -> Result<Vec<f64>> {
        self.nodes.iter().filter_map(Node::pid).map(resident_mib).collect()
    }

    pub(crate) fn node(&mut self, place: usize) -> &mut Node {
        &mut self.nodes[place]
    }

    /// Fails if a node has exited on its own.
    pub(crate) fn ensure_running(&mut self) -> Result<()> {
        for (id, node) in (1..).zip(&mut self.nodes).filter(|(_, node)| node.pid().is_some()) {
            node.ensure_running().with_context(|| format!("node {id}"))?;
        }
        Ok(())
    }

    /// The place of the active controller.
    pub(crate) fn active_controller(&self) -> Result<usize> {
        let partitions = vec![RequestPartitionData { partition_index: 0 }];
        let topic = RequestTopicData { topic_name: "__cluster_metadata".into(), partitions };
        let mut connection = Connection::open(&self.targets[0])?;
        let response = connection.call(&DescribeQuorumRequest { topics: vec![topic] })?;
        let quorum = response.topics.first().and_then(|topic| topic.partitions.first()).context("no quorum")?;
        ensure!(quorum.error_code.is_none(), "DescribeQuorum: {}", quorum.error_code);
        usize::try_from(quorum.leader_id.0 - 1).context("there is no active controller")
    }

    /// Kills a node that is not the active controller; returns its place.
    pub(crate) fn kill_a_broker(&mut self) -> Result<usize> {
        let place = if self.active_controller()? == VOTERS - 1 { 0 } else { VOTERS - 1 };
        self.nodes[place].kill()?;
        Ok(place)
    }

    /// Waits until no partition of a topic, or of any topic, is pending according to one node. Unlike
    /// [`wait`](Self::wait), it tolerates failed requests, as long as no node exits.
    pub(crate) fn wait_partitions(
        &mut self,
        (place, topic): (usize, Option<&Topic>),
        what: &str,
        is_pending: impl Fn(&MetadataResponsePartition) -> bool,
    ) -> Result<()> {
        let begin = Instant::now();
        let mut logged = begin;
        loop {
            self.ensure_running()?;
            let sent = Instant::now();
            let seen = Connection::open(&self.targets[place]).and_then(|mut node| Seen::ask(&mut node, topic));
            let state = match seen {
                Ok(seen) if seen.partitions.is_empty() => "no partitions are known".to_owned(),
                Ok(seen) => match seen.partitions.iter().filter(|partition| is_pending(partition)).count() {
                    0 => return Ok(()),
                    count => format!("{count} partitions are pending"),
                },
                Err(error) => format!("{error:#}"),
            };
            let state = format!("waiting for {what} on node {} for {:.0?}: {state}", place + 1, begin.elapsed());
            ensure!(begin.elapsed() < TIMEOUT, "{state}");
            if logged.elapsed() > Duration::from_secs(10) {
                logged = Instant::now();
                eprintln!("Cluster {}: {state}", self.name);
            }
            // Polling costs the node CPU time, which is being measured.
            thread::sleep((sent.elapsed() * 4).clamp(Duration::from_millis(20), Duration::from_secs(2)));
        }
    }

    /// Waits until all partitions have a leader and a full ISR, according to one node.
    pub(crate) fn wait_in_sync(&mut self, place: usize) -> Result<()> {
        self.wait_partitions((place, None), "full ISRs", |partition| {
            partition.leader_id.0 < 0 || partition.isr_nodes.len() < partition.replica_nodes.len()
        })
    }

    /// Waits until the stopped node at `gone` has left all ISRs and all partitions have a leader, as one node sees it.
    pub(crate) fn wait_failover(&mut self, view: (usize, Option<&Topic>), gone: usize) -> Result<()> {
        let gone = BrokerId(i32::try_from(gone)? + 1);
        self.wait_partitions(view, "failover", |partition| {
            partition.leader_id.0 < 0 || partition.isr_nodes.contains(&gone)
        })
    }

    /// What the first node says of the cluster.
    pub(crate) fn seen(&self) -> Result<Seen> {
        Seen::ask(&mut Connection::open(&self.targets[0])?, None)
    }

    /// Waits until each of these nodes says that nothing is missing any more.
    pub(crate) fn wait(&self, places: &[usize], what: &str, missing: impl Fn(&Seen) -> usize) -> Result<()> {
        let begin = Instant::now();
        let mut told = begin;
        let mut left = places.iter().copied().collect::<BTreeSet<_>>();
        let mut connections = self.targets.iter().map(|_| None).collect::<Vec<Option<Connection>>>();
        while let Some(&place) = left.first() {
            let connection = match &mut connections[place] {
                Some(connection) => connection,
                none => none.insert(Connection::open(&self.targets[place])?),
            };
            let asked = Instant::now();
            let count = missing(&Seen::ask(connection, None)?);
            if count == 0 {
                left.remove(&place);
                continue;
            }
            if told.elapsed() > Duration::from_secs(10) {
                told = Instant::now();
                eprintln!("Cluster {}: {count} {what} are missing at node {}", self.name, place + 1);
            }
            ensure!(begin.elapsed() < TIMEOUT, "{count} {what} are still missing");
            // To ask costs the node time. Leave it most of that.
            thread::sleep((asked.elapsed() * 4).max(Duration::from_millis(5)));
        }
        Ok(())
    }
}

/// What a node says of the cluster.
pub(crate) struct Seen {
    pub(crate) brokers: usize,
    pub(crate) partitions: Vec<MetadataResponsePartition>,
}

impl Seen {
    /// Requests the metadata of one topic, or of all.
    pub(crate) fn ask(connection: &mut Connection, topic: Option<&Topic>) -> Result<Self> {
        let request = requests::metadata(topic.map(|topic| vec![topic.name.as_str()]));
        let response = connection.call(&request)?;
        let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions).collect();
        Ok(Self { brokers: response.brokers.len(), partitions })
    }
}

fn with_tls_listener(node: &Node, roles: Roles, address: &str) -> String {
    let controller = (roles == Roles::Combined).then(|| format!(",CONTROLLER://{}", node.controller_address()));
    format!(
        "listeners=PLAINTEXT://{},SSL://{address}{}
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
        node.address(),
        controller.unwrap_or_default()
    )
}
