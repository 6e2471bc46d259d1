//! The entry points that the table of `cargo xtask test` calls: each sets up one check and records its cases.
//!
//! An error means that the check could not finish. A case that fails is recorded, and the others still run.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    thread,
};

use anyhow::Result;
use testkit::node::{Node, Product};

use crate::{
    clients::{self, CLIENTS, Client, Phase, Program, Scene},
    clusters,
    dependencies::{KAFKA, KAFKA_3, MKFS_EXT4, MKFS_XFS, PYTHON_CLIENTS},
    judges::{self, Verdicts, disks::Disks, recorded},
    kafka_tests,
    recorder::Recorder,
    report::{Outcome, Report},
};

/// Clients wait more than they compute.
const CONCURRENT_CLIENTS: usize = 3;

/// The options of `cargo xtask test`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Run only formatting, lints, unit tests and single-node command tests. Needs only Rust and a C compiler
    #[arg(long)]
    pub quick: bool,
    /// Run only these checks, groups or clients, and the builds they need. Separate names with commas
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub only: Vec<String>,
    /// Test the optimized programs that `cargo xtask package` ships
    #[arg(long, conflicts_with = "quick")]
    pub dist: bool,
    /// The broker to test. `kafka` runs the checks that apply to it, and updates docs/reference/clients-kafka.tsv
    #[arg(long, value_enum, default_value_t = Against::Milena)]
    pub against: Against,
    /// How often `power-cut` cuts the power, on each file system
    #[arg(long, default_value_t = 24, value_name = "N")]
    pub power_cuts: u32,
    /// How often `kill-9` kills the node
    #[arg(long, default_value_t = 5, value_name = "N")]
    pub kill_cycles: u32,
    /// Run a random sample in `kafka-tests`, instead of the fixed one
    #[arg(long, value_name = "N")]
    kafka_tests_seed: Option<u64>,
    #[command(flatten)]
    wire: judges::wire::Values,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Against {
    Milena,
    Kafka,
}

/// The input and output of one check. A program exists only if the check's row in the table needs its build.
#[derive(Debug)]
pub struct Context {
    pub name: String,
    pub options: Options,
    pub milena: PathBuf,
    pub lake: PathBuf,
    pub kerberos: PathBuf,
    pub fault_disk: PathBuf,
    /// An empty directory for this check.
    pub home: PathBuf,
    /// The parent of every check's `home`.
    pub scratch: PathBuf,
    pub report: Report,
}

impl Context {
    pub fn record(&mut self, case: &str, result: Result<String>) {
        self.report.record(&self.name, case, result);
    }

    /// Records the cases of a check, unless it could not finish.
    pub fn record_all(&mut self, verdicts: Result<Verdicts>) -> Result<()> {
        verdicts?.into_iter().for_each(|(case, result)| self.record(case, result));
        Ok(())
    }

    /// Where the unit tests of the coordinators leave their logs.
    #[must_use]
    pub fn coordinator_logs(&self) -> PathBuf {
        self.scratch.join("coordinator-logs")
    }

    fn product(&self) -> Result<Product> {
        Ok(match self.options.against {
            Against::Milena => Product::Milena(self.milena.clone()),
            Against::Kafka => Product::Kafka(KAFKA.kafka()?),
        })
    }

    fn java_clients(&self) -> Result<String> {
        clients::compile_java(&KAFKA.kafka()?, &self.home)
    }

    /// Apache Kafka's DumpLogSegments must be able to read what a node left in `data`.
    fn dump_log(&mut self, data: &Path, case: &str) {
        let files = KAFKA.kafka().and_then(|kafka| judges::dump_log::judge(&kafka, self.product()?.binary(), data));
        self.report.record("dump-log", case, files.map(|files| format!("{files} files read")));
    }

    fn disks(&self) -> Result<Disks<'_>> {
        Ok(Disks { python: PYTHON_CLIENTS.install()?, milena: &self.milena, fault_disk: &self.fault_disk })
    }
}

/// All clients share one node, which restarts halfway.
pub fn clients(cx: &mut Context) -> Result<()> {
    let is_named = |name: &str| cx.options.only.iter().any(|only| only == name);
    let wants_all = is_named(&cx.name) || !CLIENTS.iter().any(|client| is_named(client.name));
    let mut ready = Vec::new();
    for client in CLIENTS.iter().filter(|client| wants_all || is_named(client.name)) {
        match client.install(&cx.home) {
            Ok(program) => ready.push((client, program)),
            Err(error) => cx.report.record(client.name, "installation", Err(error)),
        }
    }
    if ready.is_empty() {
        return Ok(());
    }
    let recorder = Recorder::start()?;
    let mut node = Node::behind(cx.product()?, &cx.home.join("node"), recorder.address())?;
    recorder.lead_to(node.address());
    for phase in [Phase::Before, Phase::After] {
        node.start()?;
        run_clients(&ready, &recorder.address(), phase, &mut cx.report);
        node.stop()?;
    }
    match cx.options.against {
        Against::Milena => cx.report.record("wire", "what clients sent", recorded::judge(&cx.milena, &recorder.kept())),
        Against::Kafka => {
            let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../protocol/tests/recorded.tsv");
            recorded::save(&file, &recorder.kept())?;
        }
    }
    cx.dump_log(&node.data(), "after the clients");
    Ok(())
}

fn run_clients(clients: &[(&Client, Program)], address: &str, phase: Phase, report: &mut Report) {
    let (queue, report) = (Mutex::new(clients.iter()), Mutex::new(report));
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || {
        while let Some((client, program)) = next() {
            let prefix = format!("{}-", client.name);
            let scene = Scene { bootstrap: address.to_owned(), prefix, login: None, tls: None };
            client.walk(program, &scene, phase, &mut |feature, outcome: Outcome| {
                println!("{}, {feature}: {outcome:?}", client.name);
                report.lock().unwrap_or_else(PoisonError::into_inner).add(client.name, feature, outcome);
            });
        }
    };
    thread::scope(|scope| (0..CONCURRENT_CLIENTS).for_each(|_| drop(scope.spawn(work))));
}

pub fn logins(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::logins::judge(&KAFKA.kafka()?, cx.product()?, &cx.home))
}

pub fn console(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::console::judge(&cx.milena, &cx.home))
}

pub fn application_tests(cx: &mut Context) -> Result<()> {
    cx.record_all(Ok(judges::application_tests::judge(&cx.milena, &cx.home)))
}

pub fn quotas(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::quotas::judge(&KAFKA.kafka()?, &PYTHON_CLIENTS.install()?, &cx.milena, &cx.home))
}

pub fn registry(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::registry::judge(&cx.milena, &cx.home))
}

pub fn identity(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::identity::judge(&cx.milena, &cx.kerberos, &cx.home))
}

pub fn http_auth(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::http_auth::run(&cx.milena, &cx.home))
}

pub fn mirror(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::mirror::run(&cx.milena, &cx.home))
}

pub fn sql(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::sql::judge(&cx.milena, &cx.lake, &cx.home))
}

pub fn postgres_clients(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::postgres_clients::run(&cx.milena, &cx.lake, &cx.home))
}

pub fn tables(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::tables::judge(&cx.milena, &cx.lake, &cx.home))
}

pub fn engines(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::tables::judge_engines(&cx.milena, &cx.lake, &cx.home))
}

pub fn configs(cx: &mut Context) -> Result<()> {
    cx.record_all(judges::configs::judge(&KAFKA.kafka()?, &cx.milena, &cx.home))
}

pub fn wire(cx: &mut Context) -> Result<()> {
    println!("to try the same values again: {}", cx.options.wire.again());
    cx.record_all(judges::wire::judge(&KAFKA.kafka()?, &cx.milena, &cx.options.wire, &cx.home))
}

pub fn kafka_tests(cx: &mut Context) -> Result<()> {
    cx.record("a sample", kafka_tests::judge(&cx.milena, cx.options.kafka_tests_seed, &cx.home));
    Ok(())
}

pub fn streams(cx: &mut Context) -> Result<()> {
    cx.record("word count", judges::streams::judge(cx.product()?, &cx.home));
    // Apache Kafka ships no remote store.
    if cx.options.against == Against::Milena {
        cx.record("replay from a remote store", judges::streams::judge_replay(cx.product()?, &cx.home.join("replay")));
    }
    Ok(())
}

pub fn connect(cx: &mut Context) -> Result<()> {
    cx.record("copied once", judges::connect::judge(cx.product()?, &cx.home));
    Ok(())
}

pub fn objects(cx: &mut Context) -> Result<()> {
    for (store, start) in judges::objects::STORES {
        cx.record(store, judges::objects::judge(&cx.milena, start, &cx.home.join(store.replace(' ', "-"))));
    }
    Ok(())
}

pub fn directories(cx: &mut Context) -> Result<()> {
    let (latest, class_path) = (KAFKA.kafka()?, cx.java_clients()?);
    for kafka in [latest.clone(), KAFKA_3.kafka()?] {
        let release = kafka.version();
        let result = judges::directories::judge(&class_path, kafka, &latest, cx.product()?, &cx.home.join(release));
        cx.record(&format!("to and from {release}"), result);
    }
    Ok(())
}

pub fn moves(cx: &mut Context) -> Result<()> {
    let result = judges::moves::judge(&KAFKA.kafka()?, &cx.java_clients()?, cx.product()?, &cx.home);
    cx.record("kept, once, in order", result);
    Ok(())
}

pub fn tiers(cx: &mut Context) -> Result<()> {
    cx.record("to and from Apache Kafka", judges::tiers::judge(&cx.java_clients()?, cx.product()?, &cx.home));
    Ok(())
}

pub fn kill_9(cx: &mut Context) -> Result<()> {
    let mut node = Node::new(cx.product()?, &cx.home)?;
    node.start()?;
    cx.record("kept, once, in order", judges::kill_9::judge(&cx.java_clients()?, &mut node, cx.options.kill_cycles));
    node.stop()?;
    cx.dump_log(&node.data(), "after the kills");
    Ok(())
}

pub fn power_cut(cx: &mut Context) -> Result<()> {
    for (file_system, mkfs) in [("ext4", Some(MKFS_EXT4)), ("xfs", Some(MKFS_XFS)), ("fuse", None)] {
        let data = cx.home.join(file_system);
        let installed = mkfs.map(|mkfs| mkfs.install()).transpose();
        cx.record(
            file_system,
            installed.and_then(|_| cx.disks()?.cut_power(file_system, cx.options.power_cuts, &data)),
        );
        if data.exists() {
            cx.dump_log(&data, &format!("after power cuts on {file_system}"));
        }
    }
    Ok(())
}

pub fn failing_disk(cx: &mut Context) -> Result<()> {
    for fault in ["full", "failed", "half-failed"] {
        cx.record(fault, cx.disks()?.fail(fault));
    }
    Ok(())
}

/// Loads the coordinator logs that the other checks have left, so it runs after them.
pub fn coordinators(cx: &mut Context) -> Result<()> {
    let (kafka, test_logs) = (KAFKA.kafka()?, cx.coordinator_logs());
    cx.record("logs of unit tests", judges::coordinators::judge(&kafka, &test_logs, &cx.home));
    // Only the clients are sure to have used groups.
    if cx.report.failed() == 0 && cx.scratch.join("client-matrix/node").exists() {
        fs::remove_dir_all(test_logs)?;
        cx.record("logs of nodes", judges::coordinators::judge(&kafka, &cx.scratch, &cx.home));
    }
    Ok(())
}

/// Runs a scenario of `cargo xtask clusters` with its default options.
pub fn cluster(cx: &mut Context, scene: clusters::Scene) -> Result<()> {
    let options = clusters::Options::with_programs(&cx.milena, &cx.fault_disk);
    cx.record("kept, once, in order", options.run_scene(scene, &cx.home));
    Ok(())
}

/// Runs the fixed sample of `cargo xtask clusters repair`.
pub fn repair(cx: &mut Context) -> Result<()> {
    cx.record("lints", clusters::repair::lint());
    let options = clusters::Options::with_programs(&cx.milena, &cx.fault_disk);
    cx.record("a sample of the fault matrix", options.run_scene(clusters::Scene::Repair, &cx.home));
    Ok(())
}
