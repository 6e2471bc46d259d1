//! The brokers that a small flow or its neighbours use, and topics that all have the same leader there.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use protocol::messages::metadata::MetadataRequest;
use testkit::{node::Product, wait::wait_until};

use super::{Case, Plan};
use crate::{
    cluster::nodes::{Cluster, Shape},
    system::{Launch, System},
    wire::{Connection, Target, Topic},
};

/// By default, a broker deletes nothing within the time of a pass.
const SETTINGS: [&str; 5] = [
    "log.retention.check.interval.ms=500",
    "log.initial.task.delay.ms=100",
    "log.segment.delete.delay.ms=100",
    "remote.log.manager.task.interval.ms=500",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
];
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Site {
    /// `None` for a broker that was running before.
    pub(super) own: Option<(Cluster, Product)>,
    /// The brokers that we can reach, by id; the leader first.
    pub(super) targets: Vec<(i32, Target)>,
    /// The brokers that get a replica of each partition; the leader first.
    pub(super) replicas: Vec<i32>,
    /// The processes that we know; the leader first.
    pub(super) pids: Vec<u32>,
}

impl Site {
    /// Starts new nodes, with what the cases of `plan` need.
    pub(super) fn start(launch: &mut Launch, plan: &Plan<'_>) -> Result<Self> {
        let brokers = plan.nodes + usize::from(plan.cases.contains(&Case::Moves));
        let has_store = plan.cases.contains(&Case::Store);
        let cluster = Cluster::shaped(launch, Shape { voters: plan.nodes, brokers, has_store, settings: &SETTINGS })?;
        Ok(Self {
            targets: (1..).zip(cluster.targets.iter().cloned()).collect(),
            replicas: (1..).take(plan.nodes).collect(),
            pids: cluster.pids(),
            own: Some((cluster, launch.product().clone())),
        })
    }

    /// A broker that is running, as the leader of partitions with so many replicas.
    pub(super) fn running(system: &System, nodes: usize) -> Result<Self> {
        let address = &system.target.address;
        let mut connection = Connection::open(&system.target)?;
        let brokers = connection.call(&MetadataRequest { topics: Some(Vec::new()), ..Default::default() })?.brokers;
        ensure!(brokers.len() >= nodes, "--nodes {nodes}: the cluster at {address} has only {}", brokers.len());
        let leader = brokers.iter().find(|one| brokers.len() == 1 || format!("{}:{}", one.host, one.port) == *address);
        let leader = leader.with_context(|| format!("no broker advertises {address}: use the address of one"))?;
        let leader = leader.node_id.0;
        let others = brokers.iter().map(|broker| broker.node_id.0).filter(|id| *id != leader);
        let replicas = [leader].into_iter().chain(others).take(nodes).collect();
        Ok(Self { own: None, targets: vec![(leader, system.target.clone())], replicas, pids: vec![system.pid] })
    }

    pub(super) fn leader(&self) -> &Target {
        &self.targets[0].1
    }

    /// The config with which an acknowledged record survives a power cut.
    pub(super) fn durability(&self) -> (&'static str, &'static str) {
        match &self.own {
            Some((_, Product::Milena(_))) => ("milena.durability", "power-loss"),
            _ => ("flush.messages", "1"),
        }
    }

    /// Creates a topic of one partition, and waits until it can be used.
    pub(super) fn topic(&self, purpose: &str, configs: &[(&str, &str)]) -> Result<Topic> {
        let topic = self.place(purpose, std::slice::from_ref(&self.replicas), configs)?;
        Connection::open(self.leader())?.wait_usable(&topic, 1)?;
        Ok(topic)
    }

    /// Creates a topic whose partitions have their replicas on these brokers.
    pub(super) fn place(&self, purpose: &str, places: &[Vec<i32>], configs: &[(&str, &str)]) -> Result<Topic> {
        let name = format!("bench-{purpose}-{}", std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_nanos());
        let in_sync = if self.replicas.len() > 1 { "2" } else { "1" };
        let configs = [configs, &[("min.insync.replicas", in_sync), ("file.delete.delay.ms", "100")]].concat();
        Connection::open(self.leader())?.place_topic_with(&name, places, &configs)
    }

    /// Deletes a topic. Waits until its files are gone if we can see them, because that would disturb the next pass.
    pub(super) fn delete(&self, topic: &Topic) -> Result<()> {
        Connection::open(self.leader())?.delete_topic(topic)?;
        for data in self.own.iter().flat_map(|(cluster, _)| cluster.data()) {
            wait_until("deleting the files of a topic", TIMEOUT, || {
                let mut entries = fs::read_dir(&data).ok()?.flatten();
                entries.all(|entry| !entry.file_name().to_string_lossy().starts_with(&topic.name)).then_some(())
            })?;
        }
        Ok(())
    }
}
