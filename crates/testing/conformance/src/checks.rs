//! The checks that the table of `cargo xtask test` calls. Each module's `run` sets one up and records its cases.
//!
//! An error means that the check could not finish. A case that fails is recorded, and the others still run.

pub mod application_tests;
pub mod client_matrix;
pub mod clusters;
pub mod configs;
pub mod connect;
pub mod console;
pub mod coordinators;
pub mod directories;
pub mod engines;
pub mod examples;
pub mod failing_disk;
pub mod http_auth;
pub mod identity;
pub mod kafka_tests;
pub mod kill_9;
pub mod logins;
pub mod mirror;
pub mod moves;
pub mod objects;
pub mod postgres_clients;
pub mod power_cut;
pub mod quotas;
pub mod registry;
pub mod sql;
pub mod streams;
pub mod tables;
pub mod tiers;
pub mod wire;

mod disks;
pub(crate) mod dump_log;
pub(crate) mod numbers;
mod recorded;

use std::{
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use testkit::{node::Product, process::Output};

use crate::{clients, dependencies::KAFKA, report::Report, suite};

/// The name of a case, and what was verified or what is wrong.
type CaseResult = (&'static str, Result<String>);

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
    wire: wire::Values,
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

    fn record_all(&mut self, results: impl IntoIterator<Item = CaseResult>) {
        results.into_iter().for_each(|(case, result)| self.record(case, result));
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
        let files = KAFKA.kafka().and_then(|kafka| dump_log::verify(&kafka, self.product()?.binary(), data));
        self.report.record("dump-log", case, files.map(|files| format!("{files} files read")));
    }

    /// Records a program's lines `case TAB ok|fail TAB detail`, of which it has to print one for each of `cases`.
    fn record_output(&mut self, output: &Output, cases: &[&str]) -> Result<()> {
        let log = self.home.join("output.txt");
        File::options().create(true).append(true).open(&log)?.write_all(output.stderr.as_bytes())?;
        for line in output.stdout.lines() {
            let (case, result) = line.split_once('\t').with_context(|| format!("invalid line: {line}"))?;
            ensure!(cases.contains(&case), "unknown case {case}");
            let failure = || anyhow!("{result}; complete output in {}", log.display());
            self.record(case, result.strip_prefix("ok\t").map(str::to_owned).ok_or_else(failure));
        }
        let is_complete = output.status.success() && output.stdout.lines().count() == cases.len();
        ensure!(is_complete, "{}: {}", output.status, output.tail());
        Ok(())
    }
}

/// The command that runs a script in `suites`, which can import the Python test kit.
pub(crate) fn python_script(python: &Path, script: &str) -> Command {
    let mut command = Command::new(python);
    command.arg("-B").arg(suite(script)).env("PYTHONPATH", suite("python"));
    command
}
