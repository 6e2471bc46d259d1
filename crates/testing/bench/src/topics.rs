//! Many topics: how long it takes to create them, until every partition responds, and until every partition has a
//! record; then how long the same node needs to start after a clean stop and after `kill -9`.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::{
    records::{BatchBuilder, Compression},
    types::Timestamp,
};
use testkit::node::Node;

use crate::{
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{Meter, resident_mib, sync_disk},
    wire::{Connection, Partitions, Topic},
};

const TOPICS: usize = 1000;
const PARTITIONS: i32 = 10;
/// Apache Kafka refuses a request that needs more than 10,000 metadata records.
const TOPICS_PER_REQUEST: usize = 100;
/// Partitions that need longer than this will never be ready.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Creates the topics on a new broker of each kind, restarts it several times, and prints the results.
pub(crate) fn run(launches: &mut [Launch], rounds: usize) -> Result<()> {
    let (mut made, mut restarted): (Vec<Measured>, Vec<Measured>) = (Vec::new(), Vec::new());
    for launch in launches.iter_mut() {
        sync_disk();
        let mut system = System::start(launch)?;
        let name = system.name.clone();
        let context = || format!("{TOPICS} topics on {name}");
        let (topics, created) = create(&system).with_context(context)?;
        made.push((name.clone(), vec![created]));
        let mut passes = Vec::new();
        for round in 0..rounds {
            let pass = restart(&mut system, &topics).with_context(context)?;
            eprintln!("Topics {name}, restarted {}/{rounds}: {pass:.2?}", round + 1);
            passes.push(pass);
        }
        restarted.push((name, passes));
    }
    let seconds = |head| Column { head, digits: 2, better: Better::Less };
    let title =
        format!("Topics: {TOPICS} of {PARTITIONS} partitions, created by {} requests", TOPICS / TOPICS_PER_REQUEST);
    let memory = Column { head: "resident, MiB", digits: 0, better: Better::Less };
    let columns = ["created, s", "usable, s", "written to, s", "broker CPU, s"].map(seconds);
    table::compare(&title, &[&columns[..], &[memory]].concat(), &made)?;
    let columns =
        ["clean stop, s", "first after it, s", "all after it, s", "first after kill -9, s", "all after kill -9, s"];
    let title = "The same, restarted: from the start of the process until one partition, and all, have taken a record";
    table::compare(title, &columns.map(seconds), &restarted)?;
    Ok(())
}

/// Creates the topics; returns them and the numbers of the first table.
fn create(system: &System) -> Result<(Vec<Topic>, Vec<f64>)> {
    let mut connection = Connection::open(&system.target)?;
    let meter = Meter::start(system.pid)?;
    let begin = Instant::now();
    let names: Vec<String> = (0..TOPICS).map(|i| format!("topic-{i:04}")).collect();
    let mut topics = Vec::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        topics.extend(connection.create_topics(names, PARTITIONS)?);
    }
    let created = begin.elapsed().as_secs_f64();
    until_done(&topics, |missing| connection.unusable(missing))?;
    let usable = begin.elapsed().as_secs_f64();
    let batch = batch()?;
    until_done(&topics, |missing| connection.produce(missing, &batch))?;
    let written = begin.elapsed().as_secs_f64();
    eprintln!("Topics {}: created {created:.2} s, usable {usable:.2} s, written to {written:.2} s", system.name);
    Ok((topics, vec![created, usable, written, meter.stop()?.broker, resident_mib(system.pid)?]))
}

/// Restarts the broker after a clean stop and after a kill; returns the numbers of the second table.
fn restart(system: &mut System, topics: &[Topic]) -> Result<Vec<f64>> {
    let mut stop = Duration::ZERO;
    let (first, all) = acknowledged_after(system, topics, |node| {
        stop = node.stop()?;
        Ok(())
    })?;
    let (killed_first, killed_all) = acknowledged_after(system, topics, Node::kill)?;
    Ok(vec![stop.as_secs_f64(), first, all, killed_first, killed_all])
}

/// Restarts the broker; returns the seconds until one partition has accepted a record, and until all have.
fn acknowledged_after(
    system: &mut System,
    topics: &[Topic],
    end: impl FnOnce(&mut Node) -> Result<()>,
) -> Result<(f64, f64)> {
    let begin = system.restart(end)?;
    let mut connection = Connection::open(&system.target)?;
    let batch = batch()?;
    let one = topics.last().context("there are no topics")?;
    until_done(&[Topic { partitions: 1, ..one.clone() }], |missing| connection.produce(missing, &batch))?;
    let first = begin.elapsed().as_secs_f64();
    until_done(topics, |missing| connection.produce(missing, &batch))?;
    Ok((first, begin.elapsed().as_secs_f64()))
}

/// Calls `ask` until nothing is missing.
fn until_done(topics: &[Topic], mut ask: impl FnMut(&Partitions<'_>) -> Result<Vec<(String, i32)>>) -> Result<()> {
    let begin = Instant::now();
    let mut missing: Partitions<'_> = topics.iter().map(|topic| (topic, (0..topic.partitions).collect())).collect();
    loop {
        let asked = Instant::now();
        let failed: BTreeSet<(String, i32)> = ask(&missing)?.into_iter().collect();
        let took = asked.elapsed();
        for (topic, partitions) in &mut missing {
            partitions.retain(|&partition| failed.contains(&(topic.name.clone(), partition)));
        }
        missing.retain(|(_, partitions)| !partitions.is_empty());
        if missing.is_empty() {
            return Ok(());
        }
        ensure!(begin.elapsed() < TIMEOUT, "{} topics are still not ready", missing.len());
        // Asking about thousands of partitions costs the broker time. Leave it most of its time for its own work.
        std::thread::sleep((took * 4).max(Duration::from_millis(10)));
    }
}

fn batch() -> Result<Vec<u8>> {
    let mut builder = BatchBuilder::new(Compression::NONE);
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    builder.append(Timestamp(now), None, Some(b"usable"), &[]);
    Ok(builder.build())
}
