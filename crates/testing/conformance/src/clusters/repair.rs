//! The fault matrix: files of three real nodes are corrupted, truncated, deleted and restored from backups, and the
//! cluster must repair itself.
//!
//! The cases, clients and checks are in `suites/repair/`. That program prints a request whenever it needs a new
//! cluster, or nodes started or stopped, and this module responds with one line. So no node outlives the scenario,
//! however the program ends.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Command, Stdio},
    thread,
};

use anyhow::{Context, Result, bail, ensure};
use testkit::{cluster::Quorum, kafka::Kafka, node::Node, process::Process};

use super::cluster::{Cluster, Entry, Kind, Setup};
use crate::{
    checks::objects::{self, Store},
    dependencies::{KAFKA, KAFKA_TIERS, PYTHON_CLIENTS},
    suite,
};

/// The options that only apply to `repair`.
#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
#[group(id = "repair")]
#[command(next_help_heading = "Options of repair")]
pub(super) struct Options {
    /// Run only the fixed sample of `cargo xtask test`
    #[arg(long)]
    pub sample: bool,
    /// Run only the cases whose names match this regular expression
    #[arg(long, value_name = "REGEX")]
    pub cases: Option<String>,
    /// Keep remote segments in an S3 emulator instead of a directory
    #[arg(long)]
    pub objects: bool,
    /// Run Apache Kafka on nodes 1 and 3, so that it has the only intact replicas
    #[arg(long, conflicts_with = "objects")]
    pub mixed: bool,
}

/// Runs the cases, and prints a line for each; returns how many have passed.
pub(super) fn run(options: &Options, milena: &Path, quorum: Quorum, home: &Path) -> Result<String> {
    let (kafka, kinds) = match options.mixed {
        true => (KAFKA_TIERS.kafka()?, [Kind::Kafka, Kind::Milena, Kind::Kafka]),
        false => (KAFKA.kafka()?, [Kind::Milena; 3]),
    };
    let store = options.objects.then(objects::s3).transpose()?;
    let mut command = Command::new(PYTHON_CLIENTS.install()?);
    command.args(["-B", "-u"]).arg(suite("repair/matrix.py")).arg(milena);
    command.args(options.sample.then_some("--sample")).args(options.mixed.then_some("--mixed"));
    command.args(options.cases.iter().map(|cases| format!("--cases={cases}")));
    if let Some(store) = &store {
        command.arg(format!("--bucket={}", store.url)).envs(store.environment.clone());
    }
    command.env_remove("MILENA_COMMAND_CONFIG").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut program = Process::spawn(&mut command)?;
    let mut responses = program.stdin.take().context("no standard input")?;
    let lines = BufReader::new(program.stdout.take().context("no standard output")?).lines();

    let mut supervisor = Supervisor { kafka, milena, kinds, quorum, store, home, cluster: None };
    let (mut passed, mut failed) = (0, Vec::new());
    for line in lines {
        let line = line?;
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["request", verb, ref arguments @ ..] => {
                let response = match supervisor.handle(verb, arguments) {
                    Ok(response) => format!("ok\t{response}"),
                    Err(error) => format!("error\t{error:#}"),
                };
                writeln!(responses, "{}", response.replace('\n', " "))?;
            }
            ["ok", case] => {
                println!("ok    {case}");
                passed += 1;
            }
            ["fail", case, reason] => {
                println!("FAIL  {case}: {reason}");
                failed.push(format!("{case}: {reason}"));
            }
            _ => println!("{line}"),
        }
    }
    let status = program.wait()?;
    ensure!(status.success(), "matrix.py failed ({status})");
    if let Some(first) = failed.first() {
        bail!("{} of {} cases failed; the first is {first}", failed.len(), failed.len() + passed);
    }
    ensure!(passed > 0, "no case matches the options");
    Ok(format!("{passed} cases"))
}

/// Owns the nodes of the current cluster.
struct Supervisor<'a> {
    kafka: Kafka,
    milena: &'a Path,
    kinds: [Kind; 3],
    quorum: Quorum,
    store: Option<Store>,
    home: &'a Path,
    cluster: Option<Cluster>,
}

impl Supervisor<'_> {
    fn handle(&mut self, verb: &str, arguments: &[&str]) -> Result<String> {
        match (verb, arguments) {
            ("format", [name]) => self.format(name),
            ("start", ids) => self.on_nodes(ids, Node::launch),
            ("stop", ids) => self.on_nodes(ids, |node| node.stop().map(drop)),
            ("kill", ids) => self.on_nodes(ids, Node::kill),
            ("check", ids) => self.on_nodes(ids, Node::ensure_running),
            _ => bail!("unknown request {verb} {arguments:?}"),
        }
    }

    /// Replaces the cluster; returns the directory and the addresses of the new one.
    fn format(&mut self, name: &str) -> Result<String> {
        self.cluster = None;
        let home = self.home.join(name);
        fs::create_dir_all(&home)?;
        let setup =
            Setup { quorum: self.quorum, is_tiered: false, entry: Entry::Open, properties: &|_, _| String::new() };
        let cluster = Cluster::format((&self.kafka, self.milena, None), self.kinds, setup, None, None, &home)?;
        let cluster = self.cluster.insert(cluster);
        if let Some(store) = &self.store {
            cluster.nodes().for_each(|node| node.set_environment(store.environment.clone()));
        }
        Ok(format!("{}\t{}", home.display(), cluster.bootstrap()))
    }

    /// Acts on all these nodes at once, because the last node to stop would wait for a controller.
    fn on_nodes(&mut self, ids: &[&str], action: fn(&mut Node) -> Result<()>) -> Result<String> {
        let nodes = self.cluster.as_mut().context("there is no cluster")?.nodes().zip(["1", "2", "3"]);
        thread::scope(|scope| {
            let threads: Vec<_> = nodes
                .filter(|(_, id)| ids.contains(id))
                .map(|(node, id)| scope.spawn(move || action(node).with_context(|| format!("node {id}"))))
                .collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("no action panics"))
        })?;
        Ok(String::new())
    }
}
