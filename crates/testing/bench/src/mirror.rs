//! What it costs to copy lz4 batches while they are produced: for a follower, a mirror, and MirrorMaker 2.
//!
//! The source is always Milena. Each copier has its own destination node, and its cost includes that node.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use protocol::{
    messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    records::CompressionType,
    types::{BrokerId, LeaderEpoch, Timestamp},
};
use testkit::{
    kafka::Kafka,
    process::{self, Background},
    wait::wait_until,
};

use crate::{
    cluster::nodes::{Cluster, Shape},
    compressed,
    payload::Payload,
    produce,
    rows::{Load, gib, turns},
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{exact_cpu_seconds, peak_resident_mib, resident_mib, sync_disk, warm_pages},
    wire::{Connection, Target, Topic, requests::now},
};

const TIMEOUT: Duration = Duration::from_secs(1800);
/// MirrorMaker takes so long for a GiB that it gets this fraction of the volume.
const MIRROR_MAKER_SHARE: u64 = 8;
const STOPPED_PARTITIONS: i32 = 1000;

struct Copier<'a> {
    name: &'static str,
    /// The prefix of the topics that it copies.
    prefix: &'static str,
    /// `None` for the follower, whose acknowledgments show that it has the records.
    destination: Option<&'a Target>,
    /// Each process, with its resident MiB before it copied anything.
    processes: Vec<(u32, f64)>,
    volume: u64,
}

pub(crate) fn run(launches: &mut [Launch], load: &Load<'_>) -> Result<()> {
    let has_kafka = launches.iter().any(Launch::is_kafka);
    let launch = launches.iter_mut().find(|launch| !launch.is_kafka()).context("`mirror` needs --milena")?;
    let milena = launch.product().binary().context("no binary")?.to_owned();
    let source = Cluster::shaped(launch, Shape { voters: 1, brokers: 2, has_store: false, settings: &[] })?;
    let (mirrored, made) = (System::start(launch)?, has_kafka.then(|| System::start(launch)).transpose()?);
    let idle = |pid| Ok::<_, anyhow::Error>((pid, resident_mib(pid)?));
    let copier =
        |name, prefix, destination, processes| Copier { name, prefix, destination, processes, volume: load.volume };
    let mut copiers = vec![
        copier("Follower", "follower", None, vec![idle(source.pids()[1])?]),
        copier("Mirror", "mirror", Some(&mirrored.target), vec![idle(mirrored.pid)?]),
    ];
    let command = |words: &[&str]| {
        let mut command = Command::new(&milena);
        command.arg("mirror").args(words).args(["--bootstrap-server", &mirrored.target.address]);
        process::run(&mut command, "", TIMEOUT)?.success()
    };
    command(&["create", "bench", "--source", &source.address(), "--topics", "mirror-.*"])?;
    let mirror_maker =
        made.as_ref().map(|made| mirror_maker(&source.address(), &made.target.address, load.home)).transpose()?;
    if let Some((made, program)) = made.as_ref().zip(mirror_maker.as_ref()) {
        let copier = copier("MirrorMaker 2", "maker", Some(&made.target), vec![idle(made.pid)?, (program.pid(), 0.0)]);
        copiers.push(Copier { volume: load.volume / MIRROR_MAKER_SHARE, ..copier });
    }

    let (payload, _) = compressed::payload(CompressionType::Lz4)?;
    let mut measured = copiers.iter().map(|copier| (copier.name.to_owned(), Vec::new())).collect::<Vec<Measured>>();
    // Round 0 is a warm-up.
    for round in 0..=load.rounds {
        for at in turns(round, copiers.len()) {
            let pass = copiers[at].pass(&source.targets[0], &payload, load).context(copiers[at].name)?;
            eprintln!("Mirror {round}/{} {}: {pass:.3?}", load.rounds, copiers[at].name);
            measured[at].1.extend((round > 0).then_some(pass));
        }
    }
    let columns = [("CPU s/GiB stored", 2), ("Peak added memory (MiB)", 0)];
    table::compare(
        "Copying lz4 batches",
        &columns.map(|(head, digits)| Column { head, digits, better: Better::Less }),
        &measured,
    )?;
    drop(mirror_maker);

    let wide = Connection::open(&source.targets[0])?
        .create_placed_topic("mirror-wide", &vec![vec![1]; STOPPED_PARTITIONS as usize])?;
    produce::run(&source.targets[0], &wide, &payload, 1, 1, STOPPED_PARTITIONS as u64)?;
    wait_until_copied(&source.targets[0], &mirrored.target, &wide)?;
    let begin = Instant::now();
    command(&["stop", "bench", "--topics", &wide.name, "--force", "--yes"])?;
    println!("\n`mirror stop --force` of {STOPPED_PARTITIONS} partitions: {:.2} s", begin.elapsed().as_secs_f64());
    Ok(())
}

impl Copier<'_> {
    fn pass(&self, source: &Target, payload: &Payload, load: &Load<'_>) -> Result<Vec<f64>> {
        let mut connection = Connection::open(source)?;
        let replicas = if self.destination.is_some() { vec![1] } else { vec![1, 2] };
        let name = format!("{}-{}", self.prefix, now().0);
        let topic = connection.create_placed_topic(&name, &vec![replicas; load.partitions as usize])?;
        let write = |requests| {
            produce::run(source, &topic, payload, load.connections, load.in_flight, requests)?;
            self.destination.map_or(Ok(()), |destination| wait_until_copied(source, destination, &topic))
        };
        // Finding a new topic is not part of the cost.
        write(64)?;
        let requests = self.volume.div_ceil(payload.bytes.len() as u64);
        sync_disk();
        warm_pages(load.home, 2 * self.volume)?;
        let cpu = || self.processes.iter().map(|(pid, _)| exact_cpu_seconds(*pid)).sum::<Result<f64>>();
        let before = cpu()?;
        write(requests)?;
        let cost = (cpu()? - before) / gib(requests * payload.bytes.len() as u64);
        let memory =
            self.processes.iter().map(|(pid, idle)| Ok(peak_resident_mib(*pid)? - idle)).sum::<Result<f64>>()?;
        connection.delete_topic(&topic)?;
        if let Some(destination) = self.destination {
            let mut connection = Connection::open(destination)?;
            let copy = connection.find_topic(&name)?;
            connection.delete_topic(&copy)?;
        }
        Ok(vec![cost, memory])
    }
}

fn wait_until_copied(source: &Target, destination: &Target, topic: &Topic) -> Result<()> {
    let expected = end_offsets(&mut Connection::open(source)?, topic)?;
    let mut connection = Connection::open(destination)?;
    wait_until("the copy is complete", TIMEOUT, || {
        (end_offsets(&mut connection, topic).ok()? == expected).then_some(())
    })
}

fn end_offsets(connection: &mut Connection, topic: &Topic) -> Result<Vec<i64>> {
    let partitions = (0..topic.partitions).map(|partition_index| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: LeaderEpoch::NONE,
        timestamp: Timestamp(-1),
        ..Default::default()
    });
    let topics = vec![ListOffsetsTopic { name: topic.name.clone().into(), partitions: partitions.collect() }];
    let response = connection.call(&ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..Default::default() })?;
    Ok(response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.offset.0).collect())
}

/// Dedicated mode, with lz4 and large batches so that it stores about as much as the source.
fn mirror_maker(source: &str, destination: &str, home: &Path) -> Result<Background> {
    let internal = [
        "",
        "checkpoints.topic.",
        "heartbeats.topic.",
        "offset-syncs.topic.",
        "offset.storage.",
        "status.storage.",
        "config.storage.",
    ];
    let factors = internal.map(|topic| format!("{topic}replication.factor=1\n")).concat();
    let properties = format!(
        "clusters=old,new\nold.bootstrap.servers={source}\nnew.bootstrap.servers={destination}\n\
         old->new.enabled=true\nold->new.topics=maker-.*\nrefresh.topics.interval.seconds=5\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
         sync.topic.acls.enabled=false\nemit.heartbeats.enabled=false\n\
         new.producer.compression.type=lz4\nnew.producer.batch.size=262144\n{factors}"
    );
    let file = home.join("mirror-maker.properties");
    fs::write(&file, properties)?;
    Background::start(Kafka::fetch_with_connect()?.service("org.apache.kafka.connect.mirror.MirrorMaker").arg(file))
}
