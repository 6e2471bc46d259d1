//! Apache Kafka's own performance tools, run against each broker, so that anyone can repeat the comparison.
//!
//! The tools need more CPU than the brokers do, so on a small machine they limit the throughput themselves.

use anyhow::{Context, Result};

use crate::{
    groups::find_coordinator,
    java_tools::{JavaTools, Tool, words},
    rows::{Load, gib, turns},
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{exact_cpu_seconds, sync_disk, warm_pages},
    wire::{Connection, requests::now},
};

const RECORD_BYTES: u64 = 1024;
/// The records per second and the seconds of the run that measures latency. Its first half only warms up the tool.
const STEADY: (u64, u64) = (10_000, 20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Test {
    Produce,
    Consume,
    ProduceSteadily,
}

impl Test {
    const ALL: [Self; 3] = [Self::Produce, Self::Consume, Self::ProduceSteadily];

    fn tool(self) -> Tool {
        if self == Self::Consume { Tool::Consumer } else { Tool::Producer }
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
    let tools = JavaTools::fetch()?;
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
                let pass = pass(&tools, system, test, &topic.name, load);
                let pass = pass.with_context(|| format!("{} against {}", test.tool().script(), system.name))?;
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
            &format!("{} {}", test.tool().script(), test.arguments(address, "perf", load)),
            &test.columns(),
            measured,
        )?;
    }
    Ok(())
}

fn pass(tools: &JavaTools, system: &System, test: Test, topic: &str, load: &Load<'_>) -> Result<Vec<f64>> {
    let records = test.records(load);
    sync_disk();
    if test != Test::Consume {
        warm_pages(load.home, records * RECORD_BYTES)?;
    }
    let before = exact_cpu_seconds(system.pid)?;
    let summary = tools.run(test.tool(), &words(&test.arguments(&system.target.address, topic, load)), records)?;
    let cpu = (exact_cpu_seconds(system.pid)? - before) / gib(records * RECORD_BYTES);
    let figures = if test == Test::Consume {
        Vec::from(["nMsg.sec", "fetch.nMsg.sec"].map(|column| summary.consumed(column)))
    } else {
        Vec::from(["records/sec", "ms avg latency", "ms 50th", "ms 99th", "ms 99.9th"].map(|it| summary.produced(it)))
    };
    [Ok(cpu)].into_iter().chain(figures).collect()
}
