//! Clusters: three nodes with a copy of everything each, one system after the other.
//!
//! - What it costs all three brokers to write a GiB with acks=all, and how long one record takes at 1,000 a second.
//!   Node 1 leads, so the generator needs only one address, and the others do a follower's work.
//! - What partitions cost that nobody uses: CPU and memory of the idle nodes, and more work for each record.
//! - How long it takes after `kill -9` of a node until others lead all its partitions, and both say so.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::{api::decode_response, messages::produce::ProduceRequest};

use crate::{
    payload::Payload,
    produce,
    rows::Load,
    system::{Floor, Launch, System},
    table::{self, Better, Column, Measured},
    usage::sync_disk,
    wire::{Connection, Target, Topic},
};

pub(crate) mod growth;
pub(crate) mod mover;
pub(crate) mod nodes;
pub(crate) mod producers;
pub(crate) mod replication;
pub(crate) mod router;

use nodes::Cluster;
use replication::{Replicas, topic};

/// Records per second, and how many producers send them, each with one request at a time.
const RATE: (usize, usize) = (1_000, 10);
const LATENCY: Duration = Duration::from_secs(10);
/// How many requests of one record are sent to see what each costs.
const SINGLE: u64 = 20_000;
const QUIET: Duration = Duration::from_secs(10);
const PARTITIONS_PER_TOPIC: usize = 10;
/// Apache Kafka refuses a request that needs more than 10,000 metadata records.
const TOPICS_PER_REQUEST: usize = 100;

/// Measures one cluster after the other, and prints the results.
pub(crate) fn run(launches: &mut [Launch], load: &Load<'_>, idle_partitions: usize, with_floor: bool) -> Result<()> {
    let (mut written, mut many): (Vec<Measured>, Vec<Measured>) = (Vec::new(), Vec::new());
    for launch in launches.iter_mut() {
        sync_disk();
        let name = launch.name.clone();
        let mut cluster = Cluster::start(launch)?;
        eprintln!("Cluster {name}: started");
        let passes = write(&cluster, load).with_context(|| format!("writing to {name}"))?;
        written.push((name.clone(), passes));
        let pass = partitions(&mut cluster, load, idle_partitions).with_context(|| format!("partitions of {name}"))?;
        many.push((name, vec![pass]));
    }
    if with_floor {
        let floor = System::floor(&load.home.join("cluster"), Floor::Replicas)?;
        let replicas = Replicas::of_floor(&floor);
        replicas.costs(load, Duration::ZERO)?;
        // It is only a floor for CPU time.
        let pass = |_| Ok([replicas.costs(load, Duration::ZERO)?, vec![f64::NAN; 2]].concat());
        written.push((floor.name.clone(), (0..load.rounds).map(pass).collect::<Result<_>>()?));
    }
    let column = |head, digits| Column { head, digits, better: Better::Less };
    let columns = [
        column("1 MiB: CPU s/GiB", 3),
        column("16 KiB: CPU s/GiB", 3),
        column("acknowledged, p50 ms", 2),
        column("p99 ms", 2),
    ];
    let (rate, _) = RATE;
    let title =
        format!("A cluster of three nodes, each with a copy, acks=all: CPU of all brokers; {rate} records a second");
    table::compare(&title, &columns, &written)?;
    let columns = [
        column("CPU ms per 1,000 records beside 10", 1),
        column("beside all", 1),
        column("idle CPU of a node, %", 2),
        column("resident MiB of a node", 0),
        column("led again after kill -9, s", 2),
    ];
    table::compare(&format!("The same with {idle_partitions} partitions that nobody uses"), &columns, &many)?;
    Ok(())
}

/// Writes in both sizes, and at a steady rate; returns the numbers of the first table for each round.
fn write(cluster: &Cluster, load: &Load<'_>) -> Result<Vec<Vec<f64>>> {
    let replicas = Replicas::of(cluster);
    let mut passes = Vec::new();
    for round in 0..=load.rounds {
        // The first round warms the brokers up.
        let mut pass = replicas.costs(load, if round == 0 { load.warm } else { Duration::ZERO })?;
        let mut took = steady(cluster)?;
        took.sort_by(f64::total_cmp);
        pass.extend([took[took.len() / 2], took[took.len() * 99 / 100]]);
        eprintln!("Cluster {round}/{} {}: {pass:.2?}", load.rounds, cluster.name);
        if round > 0 {
            passes.push(pass);
        }
    }
    Ok(passes)
}

/// Milliseconds until each record is acknowledged, counted from when it was to be sent.
fn steady(cluster: &Cluster) -> Result<Vec<f64>> {
    let (rate, producers) = RATE;
    let (mut connection, topic) = topic(&cluster.targets[0], producers)?;
    let payload = Payload::of_size(1 << 10);
    let interval = Duration::from_secs(producers as u64) / rate as u32;
    let count = (LATENCY.as_secs_f64() / interval.as_secs_f64()) as u32;
    // What was written before would hold up the disk.
    sync_disk();
    let target = &cluster.targets[0];
    let took = thread::scope(|scope| {
        let producer = |at: usize| {
            let (topic, payload) = (&topic, &payload);
            let delay = interval * at as u32 / producers as u32;
            scope.spawn(move || produce_steadily(target, topic, payload, at, delay, interval, count))
        };
        let threads = (0..producers).map(producer).collect::<Vec<_>>();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect::<Result<Vec<_>>>()
    })?;
    connection.delete_topic(&topic)?;
    Ok(took.concat())
}

fn produce_steadily(
    target: &Target,
    topic: &Topic,
    payload: &Payload,
    partition: usize,
    delay: Duration,
    interval: Duration,
    count: u32,
) -> Result<Vec<f64>> {
    let mut connection = Connection::open(target)?;
    let mut frame = payload.frames(target, topic)?.swap_remove(partition);
    let begin = Instant::now() + delay;
    let send = |number| {
        let due = begin + interval * number;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        connection.send_frame(&mut frame.head, &payload.bytes, &frame.tail)?;
        let (_, response) = decode_response::<ProduceRequest<'_>>(connection.receive()?, frame.version)?;
        let answer = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let error = answer.context("Produce: an empty response")?.error_code;
        ensure!(error.is_none(), "Produce: {error}");
        Ok(due.elapsed().as_secs_f64() * 1000.0)
    };
    // A broker that cannot keep up has shown that by then.
    (0..count).take_while(|_| begin.elapsed() < LATENCY * 2).map(send).collect()
}

/// CPU milliseconds of all brokers for 1,000 requests of one record.
fn single(cluster: &Cluster, load: &Load<'_>) -> Result<f64> {
    let (mut connection, topic) = topic(&cluster.targets[0], 1)?;
    let payload = Payload::of_size(1 << 10);
    let write = || produce::run(&cluster.targets[0], &topic, &payload, load.connections, load.in_flight, SINGLE);
    write()?;
    let before = cluster.cpu()?;
    write()?;
    let cost = (cluster.cpu()? - before) * 1e6 / SINGLE as f64;
    connection.delete_topic(&topic)?;
    Ok(cost)
}

/// Returns the numbers of the second table.
fn partitions(cluster: &mut Cluster, load: &Load<'_>, count: usize) -> Result<Vec<f64>> {
    let name = cluster.name.clone();
    let alone = single(cluster, load)?;
    let begin = Instant::now();
    let names = (0..count.div_ceil(PARTITIONS_PER_TOPIC)).map(|i| format!("idle-{i:04}")).collect::<Vec<_>>();
    let mut connection = Connection::open(&cluster.targets[0])?;
    for names in names.chunks(TOPICS_PER_REQUEST) {
        connection.create_replicated_topics(names, PARTITIONS_PER_TOPIC as i32, 3)?;
    }
    eprintln!("Cluster {name}: {count} partitions created after {:.1} s", begin.elapsed().as_secs_f64());
    let is_whole = |seen: &nodes::Seen| {
        let whole = seen.partitions.iter().filter(|one| one.leader_id.0 >= 0 && one.isr_nodes.len() == 3).count();
        count.saturating_sub(whole)
    };
    cluster.wait(&[0, 1, 2], "partitions in sync", is_whole)?;
    eprintln!("Cluster {name}: all in sync after {:.1} s", begin.elapsed().as_secs_f64());
    let beside = single(cluster, load)?;
    thread::sleep(QUIET);
    let before = cluster.cpu()?;
    thread::sleep(QUIET);
    let idle = (cluster.cpu()? - before) / QUIET.as_secs_f64() / 3.0 * 100.0;
    let memory = cluster.memory()?.into_iter().fold(0.0, f64::max);
    let killed = cluster.kill_a_broker()?;
    let begin = Instant::now();
    let left = (0..3).filter(|place| *place != killed).collect::<Vec<_>>();
    let is_orphan = |leader: i32| leader < 0 || leader == killed as i32 + 1;
    let orphans = |seen: &nodes::Seen| seen.partitions.iter().filter(|one| is_orphan(one.leader_id.0)).count();
    cluster.wait(&left, "leaders", orphans)?;
    let replaced = begin.elapsed().as_secs_f64();
    let pass = vec![alone, beside, idle, memory, replaced];
    eprintln!("Cluster {name}: {pass:.2?}");
    Ok(pass)
}
