//! What it costs three nodes to write a GiB of which each has a copy, next to a floor that replicates.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::nodes::Cluster;
use crate::{
    payload::Payload,
    produce,
    rows::{Load, gib, turns},
    system::{Floor, Launch, System},
    table::{self, Better, Column, Measured},
    usage::{cpu_seconds_of, sync_disk, warm_pages},
    wire::{Connection, Target, Topic},
};

const SIZES: [usize; 2] = [1 << 20, 16 << 10];

/// A leader and its followers.
pub(super) struct Replicas<'a> {
    name: &'a str,
    leader: &'a Target,
    pids: Vec<u32>,
}

/// Measures all clusters in passes that alternate, and prints the results.
pub(crate) fn run(launches: &mut [Launch], load: &Load<'_>, with_floor: bool) -> Result<()> {
    let clusters = launches.iter_mut().map(Cluster::start).collect::<Result<Vec<_>>>()?;
    let floor = with_floor.then(|| System::floor(&load.home.join("replication"), Floor::Replicas)).transpose()?;
    let all = clusters.iter().map(Replicas::of).chain(floor.iter().map(Replicas::of_floor)).collect::<Vec<_>>();
    if !load.warm.is_zero() {
        for replicas in &all {
            replicas.costs(load, load.warm).with_context(|| format!("warming {}", replicas.name))?;
        }
    }
    let mut measured: Vec<Measured> = all.iter().map(|replicas| (replicas.name.to_owned(), Vec::new())).collect();
    for round in 0..load.rounds {
        for at in turns(round, all.len()) {
            let name = all[at].name;
            let pass = all[at].costs(load, Duration::ZERO).with_context(|| format!("writing to {name}"))?;
            eprintln!("Replication {}/{} {name}: {pass:.2?} CPU s/GiB", round + 1, load.rounds);
            measured[at].1.push(pass);
        }
    }
    let columns =
        ["1 MiB: CPU s/GiB", "16 KiB: CPU s/GiB"].map(|head| Column { head, digits: 3, better: Better::Less });
    table::compare("A cluster of three nodes, each with a copy, acks=all: CPU of all brokers", &columns, &measured)?;
    Ok(())
}

/// A topic that node 1 leads, with a copy on each.
pub(super) fn topic(leader: &Target, partitions: usize) -> Result<(Connection, Topic)> {
    let name = format!("bench-{}", std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_nanos());
    let mut connection = Connection::open(leader)?;
    let topic = connection.create_placed_topic(&name, &vec![vec![1, 2, 3]; partitions])?;
    Ok((connection, topic))
}

impl<'a> Replicas<'a> {
    pub(super) fn of(cluster: &'a Cluster) -> Self {
        Self { name: &cluster.name, leader: &cluster.targets[0], pids: cluster.pids() }
    }

    pub(super) fn of_floor(floor: &'a System) -> Self {
        Self { name: &floor.name, leader: &floor.target, pids: floor.pids() }
    }

    /// CPU seconds of all nodes for a GiB, for each size of requests. Repeats each for this long; the last one counts.
    pub(super) fn costs(&self, load: &Load<'_>, at_least: Duration) -> Result<Vec<f64>> {
        let cost = |size| {
            let (payload, begin) = (Payload::of_size(size), Instant::now());
            loop {
                let cost = self.cost(&payload, load)?;
                if begin.elapsed() >= at_least {
                    return Ok(cost);
                }
            }
        };
        SIZES.into_iter().map(cost).collect()
    }

    fn cost(&self, payload: &Payload, load: &Load<'_>) -> Result<f64> {
        let (mut connection, topic) = topic(self.leader, load.partitions as usize)?;
        let requests = load.volume.div_ceil(payload.bytes.len() as u64);
        sync_disk();
        // Each node writes all of it.
        warm_pages(load.home, 3 * load.volume)?;
        let before = cpu_seconds_of(&self.pids)?;
        produce::run(self.leader, &topic, payload, load.connections, load.in_flight, requests)?;
        let cost = (cpu_seconds_of(&self.pids)? - before) / gib(requests * payload.bytes.len() as u64);
        connection.delete_topic(&topic)?;
        Ok(cost)
    }
}
