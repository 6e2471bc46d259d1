//! Apache Kafka's own performance tools, run against each broker, so that anyone can repeat the comparison.
//!
//! The tools need more CPU than the brokers do, so on a small machine they limit the throughput themselves.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use testkit::{kafka::Kafka, process};

use crate::{
    groups::find_coordinator,
    rows::{Load, gib, turns},
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{exact_cpu_seconds, sync_disk, warm_pages},
    wire::{Connection, requests::now},
};

const RECORD_BYTES: u64 = 1024;
/// The records per second and the seconds of the run that measures latency. Its first half only warms up the tool.
const STEADY: (u64, u64) = (10_000, 20);
const TIMEOUT: Duration = Duration::from_secs(1800);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Test {
    Produce,
    Consume,
    ProduceSteadily,
}

impl Test {
    const ALL: [Self; 3] = [Self::Produce, Self::Consume, Self::ProduceSteadily];

    /// The script in a Kafka distribution, and its class.
    fn tool(self) -> (&'static str, &'static str) {
        match self {
            Self::Consume => ("kafka-consumer-perf-test.sh", "org.apache.kafka.tools.ConsumerPerformance"),
            _ => ("kafka-producer-perf-test.sh", "org.apache.kafka.tools.ProducerPerformance"),
        }
    }

    fn records(self, load: &Load<'_>) -> u64 {
        if self == Self::ProduceSteadily { STEADY.0 * STEADY.1 } else { load.volume / RECORD_BYTES }
    }

    fn arguments(self, address: &str, topic: &str, load: &Load<'_>) -> String {
        let records = self.records(load);
        let rest = match self {
            Self::Produce => format!("--record-size {RECORD_BYTES} --throughput -1"),
            Self::Consume => "--timeout 60000".to_owned(),
            Self::ProduceSteadily => {
                format!("--record-size {RECORD_BYTES} --throughput {} --warmup-records {}", STEADY.0, records / 2)
            }
        };
        format!("--bootstrap-server {address} --topic {topic} --num-records {records} {rest}")
    }

    fn columns(self) -> Vec<Column<'static>> {
        let column = |head, digits, better| Column { head, digits, better };
        let mut columns = vec![column("broker CPU s/GiB", 2, Better::Less), column("records/s", 0, Better::More)];
        if self == Self::Consume {
            columns.push(column("records/s after joining the group", 0, Better::More));
        } else {
            columns.push(column("mean latency, ms", 2, Better::Less));
            // The tool reports whole milliseconds, and a ratio to 0 means nothing.
            columns.extend(["p50", "p99", "p99.9"].map(|head| column(head, 0, Better::Neither)));
        }
        columns
    }
}

pub(crate) fn run(launches: &mut [Launch], load: &Load<'_>) -> Result<()> {
    if let Some(missing) = Kafka::missing() {
        bail!("Apache Kafka's tools need {missing}, which is not installed");
    }
    let kafka = Kafka::fetch()?;
    let systems = launches.iter_mut().map(System::start).collect::<Result<Vec<_>>>()?;
    let unmeasured = |_| systems.iter().map(|system| (system.name.clone(), Vec::new())).collect::<Vec<Measured>>();
    let mut measured = Test::ALL.map(unmeasured);
    for round in 0..=load.rounds {
        for at in turns(round, systems.len()) {
            let system = &systems[at];
            let mut connection = Connection::open(&system.target)?;
            find_coordinator(&mut connection, "perf", 0)?;
            let topic = connection.create_topic(&format!("perf-{}", now().0), load.partitions)?;
            for (test, measured) in Test::ALL.into_iter().zip(&mut measured) {
                let pass = pass(&kafka, system, test, &topic.name, load);
                let pass = pass.with_context(|| format!("{} against {}", test.tool().0, system.name))?;
                eprintln!("{test:?} {round}/{} {}: {pass:.2?}", load.rounds, system.name);
                // The first round only warms up the broker.
                if round > 0 {
                    measured[at].1.push(pass);
                }
            }
            connection.delete_topic(&topic)?;
        }
    }
    let (address, partitions) = ("localhost:9092", load.partitions);
    println!("\nkafka-topics.sh --bootstrap-server {address} --create --topic perf --partitions {partitions}");
    for (test, measured) in Test::ALL.into_iter().zip(&measured) {
        table::compare(
            &format!("{} {}", test.tool().0, test.arguments(address, "perf", load)),
            &test.columns(),
            measured,
        );
    }
    Ok(())
}

fn pass(kafka: &Kafka, system: &System, test: Test, topic: &str, load: &Load<'_>) -> Result<Vec<f64>> {
    // The heap and the collector that the scripts choose. `Kafka::program` would disable the optimizing compiler.
    let mut java = Command::new("java");
    java.args(["-Xmx512M", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", kafka.class_path(), test.tool().1]);
    java.args(test.arguments(&system.target.address, topic, load).split(' '));
    let records = test.records(load);
    sync_disk();
    if test != Test::Consume {
        warm_pages(load.home, records * RECORD_BYTES)?;
    }
    let (begin, before) = (Instant::now(), exact_cpu_seconds(system.pid)?);
    let output = process::run(&mut java, "", TIMEOUT)?.success()?;
    let cpu = (exact_cpu_seconds(system.pid)? - before) / gib(records * RECORD_BYTES);
    let figures = if test == Test::Consume { consumed(&output, records) } else { produced(&output, records) };
    let figures = figures.with_context(|| format!("after {:.0?}, the output was: {output}", begin.elapsed()))?;
    Ok([vec![cpu], figures].concat())
}

/// The rate and the latencies from the producer's last summary, which excludes any warm-up.
fn produced(output: &str, records: u64) -> Result<Vec<f64>> {
    let total = format!("{records} records sent,");
    ensure!(output.lines().any(|line| line.starts_with(&total)), "not all records were sent");
    let summary = output.lines().rfind(|line| line.contains("99.9th")).context("there is no summary")?;
    let figure = |unit: &str| -> Result<f64> {
        let (before, _) = summary.split_once(unit).with_context(|| format!("the summary lacks{unit}"))?;
        Ok(before.rsplit(' ').next().unwrap_or_default().parse()?)
    };
    [" records/sec", " ms avg latency", " ms 50th", " ms 99th", " ms 99.9th"].into_iter().map(figure).collect()
}

/// The consumer's rate with and without the time to join its group.
fn consumed(output: &str, records: u64) -> Result<Vec<f64>> {
    let head = output.lines().find(|line| line.starts_with("start.time")).context("there is no heading")?;
    let values = output.lines().last().unwrap_or_default();
    let figure = |name: &str| -> Result<f64> {
        let found = head.split(", ").zip(values.split(", ")).find(|(column, _)| *column == name);
        Ok(found.with_context(|| format!("the summary lacks {name}"))?.1.parse()?)
    };
    ensure!(figure("data.consumed.in.nMsg")? >= records as f64, "not all records were consumed");
    Ok(vec![figure("nMsg.sec")?, figure("fetch.nMsg.sec")?])
}
