//! Recovery: how soon a broker accepts records again after `kill -9`, with a large log.
//!
//! A broker must read and check everything that may not be on the disk yet. How much that is depends on when the broker
//! last recorded its recovery points. So we measure both cases: first one start with the files as the kill left them,
//! and then several starts without the recovery points, so that the broker reads everything. The floor reads the same
//! files and checks the same checksums.

use std::{fs, process};

use anyhow::{Context, Result, ensure};
use testkit::node::Node;

use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    produce,
    rows::{gib, turns},
    stored,
    system::{Launch, System},
    table::{self, Better, Column, Cost, Measured},
    usage::{Meter, cpu_seconds, sync_disk},
    wire::{Connection, Topic},
};

/// The default batch size of clients.
const BATCH: usize = 16 << 10;
const PARTITIONS: i32 = 8;
/// The file in which a broker records how much of its logs is on the disk.
const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";

/// A broker, its log, and the measurements of its starts.
struct Contender {
    system: System,
    topic: Topic,
    /// Batches per partition.
    written: Vec<u64>,
    as_killed: Start,
    passes: Vec<Start>,
}

/// Seconds until the first acknowledgement, seconds until all partitions have acknowledged, and CPU seconds per GiB of
/// the log.
type Start = Vec<f64>;

/// Fills a log on each broker, kills and restarts the broker, and prints the results; returns the cost per GiB.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64, floor: bool) -> Result<Cost> {
    let payload = Payload::of_size(BATCH);
    let mut contenders = Vec::new();
    for launch in launches {
        let system = System::start(launch)?;
        let topic = Connection::open(&system.target)?.create_topic("recovery", PARTITIONS)?;
        let written = produce::run(&system.target, &topic, &payload, 4, 5, volume.div_ceil(BATCH as u64))?;
        let mut contender = Contender { system, topic, written, as_killed: Vec::new(), passes: Vec::new() };
        contender.as_killed = contender.start(&payload, volume, Node::kill)?;
        contenders.push(contender);
    }
    sync_disk();
    let mut floors = Vec::new();
    for round in 0..rounds {
        for at in turns(round, contenders.len()) {
            let start = contenders[at].start(&payload, volume, |node| {
                node.kill()?;
                Ok(fs::remove_file(node.data().join(RECOVERY_POINTS))?)
            })?;
            contenders[at].passes.push(start);
        }
        if let Some(first) = contenders.first_mut().filter(|_| floor) {
            floors.push(read(first, volume)?);
        }
    }
    let title = format!("Recovery after kill -9: {:.1} GiB in {PARTITIONS} partitions", gib(volume));
    let columns = [
        Column { head: "first acknowledgement, s", digits: 2, better: Better::Less },
        Column { head: "of all partitions, s", digits: 2, better: Better::Less },
        Column { head: "CPU s/GiB, with the start", digits: 2, better: Better::Less },
    ];
    let as_killed: Vec<Measured> =
        contenders.iter().map(|c| (c.system.name.clone(), vec![c.as_killed.clone()])).collect();
    table::compare(&format!("{title}, as the kill left it"), &columns, &as_killed)?;
    let mut passes: Vec<Measured> = contenders.iter().map(|c| (c.system.name.clone(), c.passes.clone())).collect();
    if floor {
        passes.push(("floor".to_owned(), floors));
    }
    table::compare(&format!("{title}, without recovery points"), &columns, &passes)?;
    for mut contender in contenders {
        let data = contender.system.data()?;
        drop(contender);
        fs::remove_dir_all(data)?;
    }
    Ok(Cost::new("recovery", &passes, 2))
}

impl Contender {
    /// Restarts the broker, writes a batch to one partition and then to each, and reads everything back.
    fn start(&mut self, payload: &Payload, volume: u64, end: impl FnOnce(&mut Node) -> Result<()>) -> Result<Start> {
        let Self { system, topic, written, .. } = self;
        let begin = system.restart(end).with_context(|| format!("{} after kill -9", system.name))?;
        let mut take = |partitions: i32| -> Result<f64> {
            Connection::open(&system.target)?.wait_usable(topic, partitions)?;
            let some = Topic { partitions, ..topic.clone() };
            let more = produce::run(&system.target, &some, payload, 1, 1, partitions as u64)?;
            written.iter_mut().zip(more).for_each(|(written, more)| *written += more);
            Ok(begin.elapsed().as_secs_f64())
        };
        let (first, all) = (take(1)?, take(PARTITIONS)?);
        let cpu = cpu_seconds(&system.pid.to_string())? / gib(volume);
        eprintln!("Recovery {}: first {first:.2} s, all {all:.2} s, {cpu:.2} CPU s/GiB", system.name);
        let plan = Plan { connections: 4, in_flight: 1, fetch_bytes: 1 << 20, until: Until::End };
        let read = consume::run(&system.target, topic, payload, plan).context("reading back what was written")?;
        ensure!(read.batches == *written, "acknowledged {written:?} batches, found {:?}", read.batches);
        Ok(vec![first, all, cpu])
    }
}

/// Reads a log and checks its checksums, in this process.
fn read(contender: &mut Contender, volume: u64) -> Result<Start> {
    let data = contender.system.data()?;
    let meter = Meter::start(process::id())?;
    let mut first = 0.0;
    for partition in 0..PARTITIONS {
        for segment in stored::segments(&data, &contender.topic, partition)? {
            segment.batches(|_| Ok(()))?;
        }
        if partition == 0 {
            first = meter.stop()?.wall;
        }
    }
    let usage = meter.stop()?;
    Ok(vec![first, usage.wall, usage.broker / gib(volume)])
}
