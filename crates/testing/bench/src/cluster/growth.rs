//! Three brokers become six, and three again, while producers write half of what the cluster can take.
//!
//! All six run from the beginning, and only the replicas move. So the figures show what a move costs producers, and not
//! what the start of a node costs this machine.

use std::{
    ffi::OsStr,
    fs::{self, File},
    num::NonZero,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use rustix::fs::{Advice, fadvise};
use testkit::kafka::Kafka;

use super::{
    mover::{Mover, Span},
    nodes::Cluster,
    producers::{self, Pace, waits},
};
use crate::{
    payload::Payload,
    system::Launch,
    table::{self, Better, Column, Measured},
    usage::sync_disk,
    wire::{Connection, Topic},
};

const BROKERS: usize = 6;
const TOPICS: usize = 10;
const PARTITIONS_PER_TOPIC: usize = 100;
/// Bytes a second that each broker may send and receive because of the moves.
const LIMIT: u64 = 64 << 20;
/// To find out what the cluster can take.
const PROBE: Duration = Duration::from_secs(5);
/// How long to measure before anything moves.
const BEFORE: Duration = Duration::from_secs(20);
/// How much of each log stays in the page cache.
const HOT: u64 = 64 << 10;

/// Measures one cluster after the other, and prints the results.
pub(crate) fn run(
    launches: &mut [Launch],
    rounds: usize,
    volume: u64,
    warm: Duration,
    only_by_kafka: bool,
) -> Result<()> {
    let tool = only_by_kafka.then(Kafka::fetch).transpose()?;
    let unmeasured = || launches.iter().map(|launch| (launch.name.clone(), Vec::new())).collect::<Vec<Measured>>();
    let (mut waits, mut moves) = (unmeasured(), unmeasured());
    for round in 0..rounds {
        for (at, launch) in launches.iter_mut().enumerate() {
            let (name, product) = (launch.name.clone(), launch.product().clone());
            let mover = Mover::new(&product, tool.as_ref(), LIMIT);
            let pass = pass(launch, mover, volume, warm).with_context(|| format!("moving replicas of {name}"))?;
            eprintln!("Growth {}/{rounds} {name}: {pass:.1?}", round + 1);
            let (of_waits, of_moves) = pass;
            waits[at].1.push(of_waits);
            moves[at].1.push(of_moves);
        }
    }
    let column = |head, digits, better| Column { head, digits, better };
    let columns = [
        column("requests a second", 0, Better::Neither),
        column("99 % within, before, ms", 1, Better::Less),
        column("while it grows", 1, Better::Less),
        column("while it shrinks", 1, Better::Less),
        column("longest, before, ms", 0, Better::Less),
        column("while it grows", 0, Better::Less),
        column("while it shrinks", 0, Better::Less),
    ];
    let title = format!(
        "Producers' waits: {} partitions with {:.1} GiB move from three brokers to six and back, at {} MiB/s for each",
        TOPICS * PARTITIONS_PER_TOPIC,
        3.0 * volume as f64 / f64::from(1 << 30),
        LIMIT >> 20,
    );
    table::compare(&title, &columns, &waits)?;
    let columns = [
        column("s to grow", 0, Better::Less),
        column("s to shrink", 0, Better::Less),
        column("s at the limit", 0, Better::Neither),
        column("furthest from even: replicas, %", 0, Better::Less),
        column("leaders, %", 0, Better::Less),
    ];
    table::compare("How long it takes, and how even six brokers are", &columns, &moves)?;
    Ok(())
}

/// Returns the numbers of both tables.
fn pass(launch: &mut Launch, mover: Mover<'_>, volume: u64, warm: Duration) -> Result<(Vec<f64>, Vec<f64>)> {
    let cluster = Cluster::with_brokers(launch, BROKERS)?;
    let (targets, name) = (&cluster.targets, &cluster.name);
    let topics = topics(&cluster)?;
    let of_partition = volume / (TOPICS * PARTITIONS_PER_TOPIC) as u64;
    let large = Payload::of_size(of_partition.clamp(64 << 10, 1 << 20) as usize);
    let requests = of_partition.div_ceil(large.bytes.len() as u64);
    producers::run(targets, &topics, &large, Pace::Fill(requests))?;
    sync_disk();
    forget(&cluster.home)?;
    let small = Payload::of_size(1 << 10);
    producers::run(targets, &topics, &small, Pace::Until(Instant::now() + warm))?;
    let writes = producers::run(targets, &topics, &small, Pace::Until(Instant::now() + PROBE))?;
    let rate = writes.len() as f64 / PROBE.as_secs_f64() / 2.0;
    eprintln!("Growth {name}: filled, {rate:.0} requests a second are half of what it takes");

    let is_over = AtomicBool::new(false);
    let (writes, spans, uneven) = thread::scope(|scope| {
        let writing = scope.spawn(|| producers::run(targets, &topics, &small, Pace::Steady(rate, &is_over)));
        let moves = || -> Result<(Vec<Span>, [f64; 2])> {
            thread::sleep(PROBE);
            let begin = Instant::now();
            thread::sleep(BEFORE);
            let before = (begin, Instant::now());
            let grown = mover.spread(&cluster, &topics, BROKERS)?;
            thread::sleep(PROBE);
            let uneven = unevenness(&cluster)?;
            let shrunk = mover.spread(&cluster, &topics, BROKERS / 2)?;
            Ok((vec![before, grown, shrunk], uneven))
        };
        let moved = moves();
        is_over.store(true, Ordering::Relaxed);
        let writes = writing.join().expect("no panic")?;
        let (spans, uneven) = moved?;
        Ok::<_, anyhow::Error>((writes, spans, uneven))
    })?;
    let waits = spans.iter().map(|span| waits(&writes, *span)).collect::<Vec<_>>();
    let percentile = |waits: &Vec<f64>, percent: usize| waits[(waits.len() - 1) * percent / 100];
    let mut of_waits = vec![rate];
    of_waits.extend([99, 100].iter().flat_map(|percent| waits.iter().map(|waits| percentile(waits, *percent))));
    let mut of_moves = spans[1..].iter().map(|(begin, end)| (*end - *begin).as_secs_f64()).collect::<Vec<_>>();
    // Three brokers send or receive half of all replicas.
    of_moves.push((volume / 2) as f64 / LIMIT as f64);
    of_moves.extend(uneven);
    Ok((of_waits, of_moves))
}

/// Topics on the first three brokers, each of which leads a third.
fn topics(cluster: &Cluster) -> Result<Vec<Topic>> {
    let mut connection = Connection::open(&cluster.targets[0])?;
    let places = [vec![1, 2, 3], vec![2, 3, 1], vec![3, 1, 2]];
    let places = places.into_iter().cycle().take(PARTITIONS_PER_TOPIC).collect::<Vec<_>>();
    let topics = (0..TOPICS).map(|at| connection.place_topic(&format!("growth-{at}"), &places));
    let topics = topics.collect::<Result<Vec<_>>>()?;
    let count = TOPICS * PARTITIONS_PER_TOPIC;
    cluster.wait(&[0, 1, 2], "partitions", |seen| {
        count.saturating_sub(seen.partitions.iter().filter(|one| one.isr_nodes.len() == 3).count())
    })?;
    Ok(topics)
}

/// How far the broker is from the mean that is furthest from it, in percent: by replicas and by leaders. All partitions
/// have the same size.
fn unevenness(cluster: &Cluster) -> Result<[f64; 2]> {
    let (mut replicas, mut leaders) = ([0.0_f64; BROKERS], [0.0_f64; BROKERS]);
    let place = |id: i32| usize::try_from(id - 1).context("a partition without a leader");
    for partition in cluster.seen()?.partitions {
        leaders[place(partition.leader_id.0)?] += 1.0;
        for id in &partition.replica_nodes {
            replicas[place(id.0)?] += 1.0;
        }
    }
    Ok([replicas, leaders].map(|counts| {
        let mean = counts.iter().sum::<f64>() / BROKERS as f64;
        counts.iter().map(|count| (count / mean - 1.0).abs() * 100.0).fold(0.0, f64::max)
    }))
}

/// Takes the logs out of the page cache, except their ends: in a large cluster, most of what moves is only on the disk.
pub(crate) fn forget(home: &Path) -> Result<()> {
    for entry in fs::read_dir(home)? {
        let path = entry?.path();
        if path.is_dir() {
            forget(&path)?;
        } else if path.extension() == Some(OsStr::new("log")) {
            let file = File::open(&path)?;
            let old = file.metadata()?.len().saturating_sub(HOT);
            fadvise(file, 0, NonZero::new(old), Advice::DontNeed)?;
        }
    }
    Ok(())
}
