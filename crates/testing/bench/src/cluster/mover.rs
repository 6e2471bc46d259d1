//! Moves replicas between brokers, with the tool that comes with them.

use std::{
    fs,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use protocol::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;
use testkit::{kafka::Kafka, node::Product, process};

use super::nodes::Cluster;
use crate::wire::{Connection, Topic};

const TIMEOUT: Duration = Duration::from_secs(600);

/// When something began and ended.
pub(crate) type Span = (Instant, Instant);

#[derive(Clone, Copy)]
enum Tool<'a> {
    /// `milena cluster balance` and `drain`, of this binary.
    Milena(&'a Path),
    /// `kafka-reassign-partitions`
    Kafka(&'a Kafka),
}

/// What moves the replicas.
#[derive(Clone, Copy)]
pub(crate) struct Mover<'a> {
    tool: Tool<'a>,
    /// Bytes a second that each broker may send and receive because of the moves.
    limit: u64,
}

impl<'a> Mover<'a> {
    /// For a cluster of `product`. Milena uses its own commands, unless it gets the tool of Kafka `instead`.
    pub(crate) fn new(product: &'a Product, instead: Option<&'a Kafka>, limit: u64) -> Self {
        let tool = match (product, instead) {
            (Product::Kafka(kafka), _) | (Product::Milena(_), Some(kafka)) => Tool::Kafka(kafka),
            (Product::Milena(binary), None) => Tool::Milena(binary),
        };
        Self { tool, limit }
    }

    /// Spreads replicas over the first brokers. Kafka's tool moves those of `topics`; Milena chooses among all.
    pub(crate) fn spread(self, cluster: &Cluster, topics: &[Topic], brokers: usize) -> Result<Span> {
        match self.tool {
            Tool::Milena(binary) => {
                let all = cluster.targets.len();
                let mut command = Command::new(binary);
                command.args(["cluster", if brokers == all { "balance" } else { "drain" }]);
                command.args((brokers + 1..=all).map(|id| id.to_string()));
                command.args(["--yes", "--max", &self.limit.to_string(), "-b", &cluster.address()]);
                let begin = Instant::now();
                aside(&command)?;
                Ok((begin, Instant::now()))
            }
            Tool::Kafka(kafka) => reassign(kafka, cluster, topics, brokers, self.limit),
        }
    }

    /// Lets a broker have replicas again, after [`spread`](Self::spread) has left it out.
    pub(crate) fn readmit(self, cluster: &Cluster, id: usize) -> Result<()> {
        if let Tool::Milena(binary) = self.tool {
            aside(Command::new(binary).args([
                "cluster",
                "drain",
                &id.to_string(),
                "--undo",
                "-b",
                &cluster.address(),
            ]))?;
        }
        Ok(())
    }
}

/// Runs a program with the lowest priority: people run it on another machine, so it must not take time from the
/// brokers.
fn aside(command: &Command) -> Result<String> {
    let mut last = Command::new("nice");
    last.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
    process::run(&mut last, "", TIMEOUT)?.success()
}

/// Moves replicas as `kafka-reassign-partitions` proposes.
fn reassign(kafka: &Kafka, cluster: &Cluster, topics: &[Topic], brokers: usize, limit: u64) -> Result<Span> {
    let names = topics.iter().map(|topic| format!("{{\"topic\": \"{}\"}}", topic.name)).collect::<Vec<_>>();
    let (list, plan) = (cluster.home.join("topics.json"), cluster.home.join("plan.json"));
    fs::write(&list, format!("{{\"topics\": [{}], \"version\": 1}}", names.join(", ")))?;
    let tool = |words: &[&str], file: &Path| {
        let mut java = kafka.program("reassign-partitions");
        aside(java.args(["--bootstrap-server", &cluster.address()]).args(words).arg(file))
    };
    let brokers = (1..=brokers).map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    let said = tool(&["--generate", "--broker-list", &brokers, "--topics-to-move-json-file"], &list)?;
    fs::write(&plan, said.lines().rfind(|line| line.starts_with('{')).context("the tool proposes nothing")?)?;
    let begin = Instant::now();
    tool(&["--execute", "--throttle", &limit.to_string(), "--reassignment-json-file"], &plan)?;
    let mut connection = Connection::open(&cluster.targets[0])?;
    while !connection.call(&ListPartitionReassignmentsRequest::default())?.topics.is_empty() {
        thread::sleep(Duration::from_millis(200));
    }
    let end = Instant::now();
    // This also removes the limits.
    tool(&["--verify", "--reassignment-json-file"], &plan)?;
    Ok((begin, end))
}
