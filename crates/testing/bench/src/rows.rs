//! The rows that produce and consume: passes alternate between the brokers, and each pass is verified.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    produce,
    system::System,
    table::{self, Better, Column, Cost, Measured, Spread},
    usage::{Meter, Usage, sync_disk, warm_pages},
    wire::{Connection, Topic},
};

/// One row of the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Row {
    /// Time until ready, and memory and CPU while idle; also after kill -9
    Idle,
    /// 1,000 topics of 10 partitions: create them, write to all, and restart, also after kill -9
    Topics,
    /// Batches per second that survive a power cut, or only a kill, with 1, 16 and 64 producers
    Durable,
    /// 10, 100 and 1,000 members join a group and one leaves, by both protocols; 100,000 commits of offsets
    Groups,
    /// Transactions per second with 1, 10 and 100 producers
    Transactions,
    /// Full handshakes of TLS with RSA and P-256, and the memory of idle connections
    Tls,
    /// Three nodes with a copy of everything each: cost of a GiB, latency, many idle partitions, and a node that dies
    Cluster,
    /// Only the cost of a GiB in such a cluster, with requests of 1 MiB and 16 KiB, in passes that alternate
    Replication,
    /// CPU and memory of a mirror beside a follower's, and with --kafka beside MirrorMaker 2's; a forced stop
    Mirror,
    /// The latency of a small flow beside clients that keep the disk busy; see --case
    Neighbours,
    /// 1,000 partitions move from three nodes to six and back, while producers write: what they notice
    Growth,
    /// Compaction of a log of which half is overwritten
    Compaction,
    /// Copying old segments to a folder, and reading them there
    Tiers,
    /// Reading old segments in S3, next to plain downloads; needs a Milena with the feature `full`
    Objects,
    /// What 10,000 quotas cost, and the latency of a small flow beside a client that is throttled to a tenth
    Quotas,
    /// The console with and without a login, and records over HTTP next to `milena produce`
    Console,
    /// The CPU time of a login by OAUTHBEARER; needs both brokers, and openssl
    Logins,
    /// The schema registry, `consume --decode` and topics that check ids, each next to the same work without schemas
    Registry,
    /// `milena sql` over 200 MiB of JSON, next to kcat into DuckDB; needs milena-lake beside the binary
    Sql,
    /// `milena table sync --mode upsert` with ten million keys, next to `append`; needs milena-lake beside the binary
    Upserts,
    /// Time until a node accepts records again after kill -9, with a log of 8 GiB
    Recovery,
    /// CPU of produce, tail reads and cold reads; and the repair of one batch in a segment of --volume
    Repair,
    /// Verified records through kills and cycles of churn: memory, descriptors, threads and files as the nodes age
    Soak,
    /// The cost of small operations and of an idle node beside N and 10 N partitions, groups, ACLs and more; see
    /// --dimension
    Scale,
    /// 30 brokers with 100,000 replicas and verified records, through two failovers and a rolling restart
    Fleet,
    /// Produce with lz4 and zstd, and Milena also with milena.record.validation=full
    Compressed,
    /// Fetches of 1 MiB that are behind the log's end, with batches of 220 bytes to 500 KB; Milena also with
    /// milena.read.verification=false
    Lagging,
    /// Apache Kafka's kafka-producer-perf-test.sh and kafka-consumer-perf-test.sh; needs Java and Maven
    PerfTest,
    /// Kafka's tools on three nodes with TLS: lz4, 300 partitions, keyed records of 200 bytes, three consumer groups
    Production,
    /// Kafka's tools on three nodes with TLS: a share group of four consumers
    ShareGroups,
    /// Produce, requests of 1 MiB
    #[value(name = "produce-1m")]
    Produce1M,
    /// Produce, requests of 128 KiB
    #[value(name = "produce-128k")]
    Produce128K,
    /// Produce, requests of 16 KiB
    #[value(name = "produce-16k")]
    Produce16K,
    /// Consume, fetches of 1 MiB
    #[value(name = "consume-1m")]
    Consume1M,
    /// Consume, fetches of 16 KiB
    #[value(name = "consume-16k")]
    Consume16K,
}

impl Row {
    /// The rows that run if none is named, in this order.
    pub(crate) const ALL: [Self; 17] = [
        Self::Idle,
        Self::Topics,
        Self::Durable,
        Self::Groups,
        Self::Transactions,
        Self::Tls,
        Self::Cluster,
        Self::Neighbours,
        Self::Growth,
        Self::Compaction,
        Self::Tiers,
        Self::Recovery,
        Self::Produce1M,
        Self::Produce128K,
        Self::Produce16K,
        Self::Consume1M,
        Self::Consume16K,
    ];

    /// Whether the row moves data between the generator and brokers that keep running.
    pub(crate) fn is_data(self) -> bool {
        self.writes() || matches!(self, Self::Consume1M | Self::Consume16K)
    }

    /// Whether the row prints its results with [`table::compare`].
    pub(crate) fn is_comparison(self) -> bool {
        use Row::{Console, Fleet, Idle, Logins, Quotas, Registry, Scale, Soak, Sql, Upserts};
        !matches!(self, Console | Fleet | Idle | Logins | Quotas | Registry | Scale | Soak | Sql | Upserts)
    }

    pub(crate) fn writes(self) -> bool {
        matches!(self, Self::Produce1M | Self::Produce128K | Self::Produce16K)
    }

    /// The size of a batch or a fetch, in bytes.
    fn size(self) -> usize {
        match self {
            Self::Produce16K | Self::Consume16K => 16 << 10,
            Self::Produce128K => 128 << 10,
            _ => 1 << 20,
        }
    }
}

/// The size of the load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load<'a> {
    /// Passes per broker.
    pub(crate) rounds: usize,
    /// Bytes per pass.
    pub(crate) volume: u64,
    pub(crate) warm: Duration,
    pub(crate) connections: usize,
    /// Concurrent Produce requests on each connection.
    pub(crate) in_flight: usize,
    /// Concurrent fetches on each connection.
    pub(crate) fetch_in_flight: usize,
    pub(crate) partitions: i32,
    /// The directory for the brokers' files.
    pub(crate) home: &'a Path,
}

#[derive(Clone, Copy, Debug)]
struct Pass {
    gib: f64,
    usage: Usage,
}

impl Pass {
    fn cpu(&self) -> f64 {
        self.usage.broker / self.gib
    }

    fn megabytes_per_second(&self) -> f64 {
        self.gib * f64::from(1 << 30) / 1e6 / self.usage.wall
    }
}

/// A broker, and the topic that a row reads.
struct Contender<'a> {
    system: &'a System,
    stored: Option<Topic>,
    passes: Vec<Pass>,
}

/// Runs one row and prints it; returns the cost per GiB.
pub(crate) fn run(row: Row, systems: &mut [System], load: &Load<'_>) -> Result<Cost> {
    let payload = Payload::of_size(row.size());
    let mut contenders = Vec::new();
    for system in systems.iter() {
        let stored = if row.writes() { None } else { Some(fill(system, &payload, load)?) };
        contenders.push(Contender { system, stored, passes: Vec::new() });
    }
    for contender in &contenders {
        let name = &contender.system.name;
        let took = warm(contender, &payload, load).with_context(|| format!("{row:?}: warming {name}"))?;
        eprintln!("{row:?}: {name} warmed up for {:.0} s", took.as_secs_f64());
    }
    for round in 0..load.rounds {
        for at in turns(round, contenders.len()) {
            let contender = &mut contenders[at];
            let name = &contender.system.name;
            let pass = pass(contender, &payload, load).with_context(|| format!("{row:?} of {name}"))?;
            let usage = pass.usage;
            eprintln!(
                "{row:?} {}/{} {name}: broker {:.3} s/GiB, {:.0} MB/s, generator {:.2} s, rest {:.2} s, stolen {:.2} s",
                round + 1,
                load.rounds,
                pass.cpu(),
                pass.megabytes_per_second(),
                usage.own,
                usage.rest,
                usage.steal
            );
            contender.passes.push(pass);
        }
    }
    for contender in &contenders {
        if let Some(topic) = &contender.stored {
            Connection::open(&contender.system.target)?.delete_topic(topic)?;
        }
    }
    report(row, &contenders, load)
}

/// The order in which to measure `count` brokers: A B, then B A. The second one suffers from what the first left
/// behind, so they take turns.
pub(crate) fn turns(round: usize, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |turn| if round.is_multiple_of(2) { turn } else { count - 1 - turn })
}

fn fresh_topic(system: &System, partitions: i32) -> Result<Topic> {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed()?;
    // Whether a batch of 1 MiB is within the default differs from broker to broker.
    let configs = [("max.message.bytes", "2097152")];
    Connection::open(&system.target)?.create_topic_with(&format!("bench-{}", now.as_nanos()), partitions, &configs)
}

/// The maximum number of passes to warm up, however much time is left, because they also write.
const WARM_PASSES_MAX: usize = 60;
/// A broker is warm when this many passes in a row cost about the same.
const WARM_PASSES_ALIKE: usize = 3;
/// The relative difference that counts as "about the same".
const WARM_TOLERANCE: f64 = 0.05;

/// Runs short passes for the given time, or for half of it if they cost the same by then: a JVM compiles for tens of
/// seconds, and seems steady in between. Returns the time it took.
fn warm(contender: &Contender<'_>, payload: &Payload, load: &Load<'_>) -> Result<Duration> {
    let begin = Instant::now();
    let short = Load { volume: load.volume.div_ceil(4), ..*load };
    let mut costs = Vec::new();
    while begin.elapsed() < load.warm && costs.len() < WARM_PASSES_MAX {
        costs.push(pass(contender, payload, &short)?.cpu());
        let alike = costs.last_chunk::<WARM_PASSES_ALIKE>().is_some_and(|last| {
            let spread = Spread::of(*last);
            spread.max <= spread.min * (1.0 + WARM_TOLERANCE)
        });
        if alike && begin.elapsed() >= load.warm / 2 {
            break;
        }
    }
    Ok(begin.elapsed())
}

fn pass(contender: &Contender<'_>, payload: &Payload, load: &Load<'_>) -> Result<Pass> {
    match &contender.stored {
        Some(topic) => read_pass(contender.system, topic, payload, load),
        None => write_pass(contender.system, payload, load),
    }
}

fn write_pass(system: &System, payload: &Payload, load: &Load<'_>) -> Result<Pass> {
    let topic = fresh_topic(system, load.partitions)?;
    let requests = load.volume.div_ceil(payload.bytes.len() as u64);
    sync_disk();
    warm_pages(load.home, load.volume)?;
    let meter = Meter::start(system.pid)?;
    let written = produce::run(&system.target, &topic, payload, load.connections, load.in_flight, requests)?;
    let usage = meter.stop()?;
    verify(system, &topic, payload, &written, load)?;
    Connection::open(&system.target)?.delete_topic(&topic)?;
    let bytes = written.iter().sum::<u64>() * payload.bytes.len() as u64;
    Ok(Pass { gib: gib(bytes), usage })
}

fn read_pass(system: &System, topic: &Topic, payload: &Payload, load: &Load<'_>) -> Result<Pass> {
    let each = load.volume / load.connections.min(topic.partitions as usize) as u64;
    let meter = Meter::start(system.pid)?;
    let read = consume::run(&system.target, topic, payload, reading(payload, load, Until::Bytes(each)))?;
    Ok(Pass { gib: gib(read.bytes), usage: meter.stop()? })
}

fn reading(payload: &Payload, load: &Load<'_>, until: Until) -> Plan {
    Plan {
        connections: load.connections,
        in_flight: load.fetch_in_flight,
        fetch_bytes: payload.bytes.len() as i32,
        until,
    }
}

/// Writes a topic for the rows that read, and verifies it.
fn fill(system: &System, payload: &Payload, load: &Load<'_>) -> Result<Topic> {
    let topic = fresh_topic(system, load.partitions)?;
    let requests = load.volume.div_ceil(payload.bytes.len() as u64);
    let written = produce::run(&system.target, &topic, payload, load.connections, load.in_flight, requests)?;
    verify(system, &topic, payload, &written, load)?;
    sync_disk();
    Ok(topic)
}

/// Reads a topic from beginning to end, and checks that it has exactly the acknowledged batches.
pub(crate) fn verify(
    system: &System,
    topic: &Topic,
    payload: &Payload,
    written: &[u64],
    load: &Load<'_>,
) -> Result<()> {
    let plan = Plan { connections: load.connections, in_flight: 1, fetch_bytes: 1 << 20, until: Until::End };
    let read = consume::run(&system.target, topic, payload, plan).context("reading back what was written")?;
    ensure!(read.batches == written, "acknowledged {written:?} batches by partition, found {:?}", read.batches);
    Ok(())
}

pub(crate) fn gib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 30)
}

fn report(row: Row, contenders: &[Contender<'_>], load: &Load<'_>) -> Result<Cost> {
    let size = row.size() >> 10;
    let connections = load.connections;
    let title = if row.writes() {
        let partitions = load.partitions;
        let in_flight = load.in_flight;
        format!(
            "Produce {size} KiB: {connections} connections, {in_flight} requests under way on each, {partitions} partitions, \
             acks=all, records of 1 KiB"
        )
    } else {
        let in_flight = load.fetch_in_flight;
        format!(
            "Consume {size} KiB, hot, stored as such: {connections} connections, {in_flight} fetch under way on each"
        )
    };
    let columns = [
        Column { head: "broker CPU s/GiB", digits: 3, better: Better::Less },
        Column { head: "MB/s", digits: 0, better: Better::More },
        Column { head: "generator CPU s/GiB", digits: 2, better: Better::Neither },
    ];
    let numbers = |pass: &Pass| vec![pass.cpu(), pass.megabytes_per_second(), pass.usage.own / pass.gib];
    let measured: Vec<Measured> =
        contenders.iter().map(|c| (c.system.name.clone(), c.passes.iter().map(numbers).collect())).collect();
    table::compare(&title, &columns, &measured)?;
    let shortest = contenders.iter().flat_map(|c| &c.passes).map(|pass| pass.usage.broker).fold(f64::MAX, f64::min);
    if shortest < 1.0 {
        println!(
            "\n(the shortest pass cost the broker {shortest:.2} s, in steps of 0.01 s; a larger --volume is more exact)"
        );
    }
    Ok(Cost::new(&format!("{}, {size} KiB", if row.writes() { "append" } else { "read" }), &measured, 0))
}
