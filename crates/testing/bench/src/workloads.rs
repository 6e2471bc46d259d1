//! Whole applications, played by Apache Kafka's own tools against three nodes with TLS between all brokers and clients.
//!
//! The producer runs at a fixed rate, so that every cluster gets the same work. A cluster that falls behind receives
//! larger batches, which lowers its cost per record; its latency then shows that.

use std::{fs, path::Path, thread};

use anyhow::{Context, Result};
use testkit::certificates::{Certificates, Store};

use crate::{
    cluster::nodes::{Cluster, Shape},
    groups::find_coordinator,
    java_tools::{JavaTools, Tool, words},
    rows::turns,
    system::Launch,
    table::{self, Better, Column, Measured},
    usage::sync_disk,
    wire::Connection,
};

const TOPIC: &str = "orders";
const RECORDS_PER_SECOND: u64 = 10_000;
/// Apache Kafka needs about this long to compile its code under such a load.
const WARM_SECONDS: u64 = 60;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    title: &'static str,
    partitions: i32,
    /// Arguments of the producer besides those that all workloads share.
    producer: &'static str,
    consumer: Tool,
    /// Each runs one consumer tool, which reads every record.
    groups: &'static [&'static str],
}

pub(crate) const PRODUCTION: Workload = Workload {
    title: "Production mix: 300 partitions, keyed records, three consumer groups",
    partitions: 300,
    producer: "--key-distribution random --record-key-range 1000000",
    consumer: Tool::Consumer,
    groups: &["billing", "search", "audit"],
};

pub(crate) const SHARE_GROUPS: Workload = Workload {
    title: "Share group: 12 partitions, four consumers",
    partitions: 12,
    producer: "--key-distribution none",
    consumer: Tool::ShareConsumer,
    groups: &["workers"],
};

impl Workload {
    /// The tools of one pass with their arguments, the producer first.
    fn commands(&self, address: &str, records: u64) -> Vec<(Tool, String)> {
        let shared = format!("--bootstrap-server {address} --topic {TOPIC} --num-records {records}");
        let producer = format!(
            "{shared} --record-size 200 --throughput {RECORDS_PER_SECOND} --warmup-records {} {} \
             --command-property compression.type=lz4",
            records / 2,
            self.producer
        );
        let threads = if self.consumer == Tool::ShareConsumer { " --threads 4" } else { "" };
        // The share consumer applies the timeout to its whole run.
        let consumer = |group| (self.consumer, format!("{shared} --group {group} --timeout 900000{threads}"));
        [(Tool::Producer, producer)].into_iter().chain(self.groups.iter().map(consumer)).collect()
    }

    fn start(&self, launch: &mut Launch, certificates: &Certificates) -> Result<Cluster> {
        let trust = certificates.trust("", Store::Jks);
        let settings = Vec::from_iter(trust.lines().chain(["inter.broker.listener.name=SSL", "min.insync.replicas=2"]));
        let of_other_rows = launch.certificates.replace(certificates.clone());
        let cluster = Cluster::shaped(launch, Shape { voters: 3, brokers: 3, has_store: false, settings: &settings });
        launch.certificates = of_other_rows;
        let mut cluster = cluster?;
        let mut connection = Connection::open(&cluster.targets[0])?;
        connection.create_replicated_topics(&[TOPIC.to_owned()], self.partitions, 3)?;
        for group in self.groups {
            find_coordinator(&mut connection, group, 0)?;
            if self.consumer == Tool::ShareConsumer {
                connection.set_group_config(group, "share.auto.offset.reset", "earliest")?;
            }
        }
        cluster.wait_in_sync(0)?;
        Ok(cluster)
    }

    /// Returns the numbers of the table.
    fn pass(&self, tools: &JavaTools, cluster: &Cluster, config: &Path, seconds: u64) -> Result<Vec<f64>> {
        let records = RECORDS_PER_SECOND * seconds;
        let config = ["--command-config".to_owned(), config.display().to_string()];
        let commands = self.commands(&cluster.targets[0].address, records);
        sync_disk();
        let before = cluster.cpu()?;
        let summaries = thread::scope(|scope| {
            let running = Vec::from_iter(commands.iter().map(|(tool, line)| {
                let arguments = [&words(line)[..], &config].concat();
                scope.spawn(move || tools.run(*tool, &arguments, records))
            }));
            running.into_iter().map(|thread| thread.join().expect("no panic")).collect::<Result<Vec<_>>>()
        })?;
        let cpu = (cluster.cpu()? - before) * 1e6 / records as f64;
        let produced = ["records/sec", "ms 50th", "ms 99th"].map(|unit| summaries[0].produced(unit));
        [Ok(cpu), Ok(cluster.memory()?.iter().sum())].into_iter().chain(produced).collect()
    }

    /// Measures all clusters in alternating passes of `seconds`, and prints the results.
    pub(crate) fn run(&self, launches: &mut [Launch], rounds: usize, seconds: u64, home: &Path) -> Result<()> {
        let tools = JavaTools::fetch()?;
        let folder = tempfile::tempdir_in(home)?;
        let certificates = Certificates::make(&folder.path().join("certificates"))?;
        let config = folder.path().join("client.properties");
        fs::write(&config, format!("security.protocol=SSL\n{}", certificates.trust("", Store::Jks)))?;
        let clusters = launches.iter_mut().map(|it| self.start(it, &certificates)).collect::<Result<Vec<_>>>()?;
        let mut measured: Vec<Measured> = clusters.iter().map(|cluster| (cluster.name.clone(), Vec::new())).collect();
        for (cluster, launch) in clusters.iter().zip(launches) {
            // Milena only has to create its files, and the groups.
            let seconds = if launch.is_kafka() { WARM_SECONDS } else { 5 };
            eprintln!("{}: warming up for {seconds} s", cluster.name);
            self.pass(&tools, cluster, &config, seconds).with_context(|| format!("warming {}", cluster.name))?;
        }
        for round in 0..rounds {
            for at in turns(round, clusters.len()) {
                let (name, passes) = &mut measured[at];
                let pass = self.pass(&tools, &clusters[at], &config, seconds).with_context(|| name.clone())?;
                eprintln!("{}/{rounds} {name}: {pass:.1?}", round + 1);
                passes.push(pass);
            }
        }
        println!();
        for (tool, line) in self.commands("localhost:9093", RECORDS_PER_SECOND * seconds) {
            println!("{} {line} --command-config client.properties", tool.script());
        }
        let column = |head, digits, better| Column { head, digits, better };
        let columns = [
            column("CPU s of all brokers per million records", 1, Better::Less),
            column("resident MiB of all brokers", 0, Better::Less),
            column("records/s", 0, Better::Neither),
            column("produce p50, ms", 0, Better::Neither),
            column("p99", 0, Better::Neither),
        ];
        table::compare(self.title, &columns, &measured)?;
        Ok(())
    }
}
