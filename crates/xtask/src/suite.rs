//! `cargo xtask test` runs all tests. It draws nothing, so a commit gets the same verdict each time.
//!
//! Each step runs in its own process, one after the other; only two builds begin early. A failed step does not
//! end the run, so that you see everything that is wrong. We count each Rust test, each feature of each client, each
//! other check, and each step that has nothing finer to count (formatting, lints, builds).
//!
//! The clients write their results to a file, one line each: `client TAB feature TAB outcome TAB detail`. The outcome
//! is `ok`, `fail`, `n/a` (the client does not have the feature), `left-out` (a toolchain is missing) or `impossible`
//! (this machine does not allow the check, for example because it does not allow mounts).

mod kerberos;
mod packages;
mod rust;

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::ValueEnum;

use crate::{LINTS_DEBUG_BUILDS, cargo, conformance, lint_if_wanted, niced, root, target_directory, tool};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Steps: fmt, lint, rust, lake, build, packages, clients. With --only, any other name is a client \
                        or a check\n(kcat, confluent-kafka, kafka-python, kafkajs, kafka-go, java, \
                        kafka-tools, dump-log, kill-9, directories, power-cut, failing-disk, wire, coordinators, \
                        configs, console, application-tests, identity, registry, sql, tables). Only by name: moves, \
                        tiers, quotas, kafka-tests, streams (Kafka Streams applications), connect, objects (tiered \
                        topics in object stores), engines (tables in Spark, and in all object stores).\n\n\
                        Examples:\n  cargo xtask test --quick\n  cargo xtask test --only fmt,lint\n  \
                        cargo xtask test --only kafkajs\n  cargo xtask test --against kafka"
)]
pub(crate) struct Options {
    /// Run only the Rust tests, without the few that take minutes, and lint what they are made of
    #[arg(long)]
    quick: bool,
    /// What the clients connect to. `kafka` runs only the clients, and updates docs/clients-kafka.tsv
    #[arg(long, value_enum, default_value_t = Against::Milena)]
    against: Against,
    /// Run only these steps, clients or checks, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    only: Vec<String>,
    /// How often the check `power-cut` cuts the power, on each file system
    #[arg(long, default_value_t = 24, value_name = "N")]
    power_cuts: u32,
    /// How often the check `kill-9` kills the node
    #[arg(long, default_value_t = 5, value_name = "N")]
    kill_cycles: u32,
    /// Seed of the random values in the check `wire`; a failure prints the seed
    #[arg(long, default_value_t = 4, value_name = "N")]
    wire_seed: u64,
    /// Run the tests that this seed draws in the check `kafka-tests`, instead of the fixed sample
    #[arg(long, value_name = "N")]
    kafka_tests_seed: Option<u64>,
    /// How many values the check `wire` tries
    #[arg(long, default_value_t = 5_000, value_name = "N")]
    wire_values: u32,
    /// Try only values of this message in the check `wire`
    #[arg(long, value_name = "NAME")]
    wire_message: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Against {
    Milena,
    Kafka,
}

const STEPS: [&str; 7] = ["fmt", "lint", "rust", "lake", "build", "packages", "clients"];

/// The checks that need `milena-lake`.
const OF_LAKE: [&str; 3] = ["sql", "tables", "engines"];

#[derive(Debug, Default)]
struct Count {
    passed: usize,
    failed: usize,
    failures: Vec<String>,
    /// Checks that could not run because something is not installed, and what.
    left_out: Vec<String>,
    /// Checks that this machine does not allow, and why.
    impossible: Vec<String>,
    times: Vec<(String, Duration)>,
}

impl Count {
    fn add(&mut self, what: impl Into<String>, passed: bool) {
        if passed {
            self.passed += 1;
        } else {
            self.failed += 1;
            self.failures.push(what.into());
        }
    }

    fn timed<T>(&mut self, name: &str, step: impl FnOnce(&mut Count) -> Result<T>) -> Result<T> {
        println!("\n== {name}");
        io::stdout().flush()?;
        let begin = Instant::now();
        let result = step(self);
        println!("-- {name}: {:.0} s", begin.elapsed().as_secs_f64());
        self.times.push((name.to_owned(), begin.elapsed()));
        result
    }

    fn command(&mut self, name: &str, command: &mut Command) -> Result<()> {
        self.timed(name, |count| {
            let status = command.status().with_context(|| format!("starting {command:?}"))?;
            count.add(name, status.success());
            Ok(())
        })
    }
}

pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    // To lint everything by itself takes a fresh clone three minutes, and to lint what it compiles anyway, one.
    let lints_tests = options.only.is_empty() && options.against == Against::Milena;
    LINTS_DEBUG_BUILDS.store(lints_tests, Ordering::Relaxed);
    let judges: Vec<&str> = options.only.iter().map(String::as_str).filter(|name| !STEPS.contains(name)).collect();
    let wanted = |step: &str| match step {
        "lake" | "build" | "packages" | "clients" if options.quick => false,
        "lint" if lints_tests => false,
        _ if options.against == Against::Kafka => step == "clients",
        "build" | "clients" if !judges.is_empty() => true,
        "lake" if judges.iter().any(|judge| OF_LAKE.contains(judge)) => true,
        "lake" | "build" if options.only.iter().any(|name| name == "packages") => true,
        _ => options.only.is_empty() || options.only.iter().any(|name| name == step),
    };
    let mut count = Count::default();
    if wanted("fmt") {
        count.command("fmt", cargo().args(["fmt", "--check"]))?;
    }
    if wanted("lint") {
        let mut clippy = cargo();
        clippy.args(["clippy", "-q", "--workspace", "--all-targets", rust::FULL]);
        clippy.args((!kerberos::can_be_built()).then_some("--exclude=milena-kerberos"));
        count.command("lint", clippy.args(["--", "-D", "warnings"]))?;
    }
    let logs = target_directory()?.join("coordinator-logs");
    let meanwhile = (wanted("rust") && wanted("build")).then(|| build_meanwhile(wanted("lake")));
    if wanted("rust") {
        let logs = wanted("clients").then_some(logs.as_path());
        count.timed("rust", |count| rust::run(options.quick, logs, count))?;
    }
    if let Some(meanwhile) = meanwhile {
        count.timed("early build", |_| meanwhile.join().map_err(|_| anyhow!("a thread failed")))?;
    }
    if wanted("lake") {
        count.timed("lake", rust::run_lake)?;
    }
    let binary = target_directory()?.join("release/milena");
    if wanted("build") {
        // The check of object stores needs them in the binary.
        let features: &[_] = if judges.contains(&"objects") { &["--features", "full"] } else { &[] };
        count.command("build", cargo().args(["build", "-q", "--release"]).args(features))?;
    }
    if wanted("packages") {
        count.timed("packages", |count| packages::run(&binary, &rust::lake()?, kerberos::program()?, count))?;
    }
    if wanted("clients") {
        let asks_coordinators = judges.is_empty() || judges.contains(&"coordinators");
        if options.against == Against::Milena && asks_coordinators && !wanted("rust") {
            count.timed("logs", |count| rust::keep_coordinator_logs(&logs, count))?;
        }
        let logs = asks_coordinators.then_some(logs.as_path());
        count.timed("clients", |count| clients(options, &judges, &binary, logs, count))?;
    }
    ensure!(!count.times.is_empty(), "nothing to do: what --only names is left out by another option");
    finish(count)
}

/// Begins the release build, and then that of `milena-lake`, with the time that the Rust tests leave idle: many of them
/// wait for nodes. The later steps say what does not compile.
fn build_meanwhile(with_lake: bool) -> JoinHandle<()> {
    let [mut release, mut lake] = [(); 2].map(|()| niced(cargo().get_program()));
    release.args(["build", "-q", "--release"]);
    lint_if_wanted(lake.args(rust::BUILD_LAKE));
    let builds = [release].into_iter().chain(with_lake.then_some(lake));
    thread::spawn(move || builds.for_each(|mut build| _ = build.stderr(Stdio::null()).status()))
}

/// Gives `conformance` the command `run`, and the files that it reads and writes.
pub(crate) fn name_files<'a>(runner: &'a mut Command, results: &Path) -> &'a mut Command {
    runner.args(["run", "--results"]).arg(results);
    runner.arg("--kafka-column").arg(root().join("docs/clients-kafka.tsv"));
    runner.arg("--recorded").arg(root().join("crates/protocol/tests/recorded.tsv"))
}

/// Runs the clients and the other judges. `logs` is what the coordinators' tests wrote, for the judge that reads it.
fn clients(options: &Options, judges: &[&str], binary: &Path, logs: Option<&Path>, count: &mut Count) -> Result<()> {
    let results = binary.with_file_name("client-results.tsv");
    if results.exists() {
        fs::remove_file(&results)?;
    }
    fs::create_dir_all(results.parent().context("no target directory")?)?;
    let mut runner = conformance()?;
    name_files(&mut runner, &results);
    runner.args(["--kill-cycles", &options.kill_cycles.to_string()]);
    runner.args(["--power-cuts", &options.power_cuts.to_string()]);
    runner.args(["--wire-seed", &options.wire_seed.to_string(), "--wire-values", &options.wire_values.to_string()]);
    if let Some(message) = &options.wire_message {
        runner.args(["--wire-message", message]);
    }
    if let Some(seed) = options.kafka_tests_seed {
        runner.args(["--kafka-tests-seed", &seed.to_string()]);
    }
    let asks_disks = judges.is_empty() || judges.iter().any(|judge| ["power-cut", "failing-disk"].contains(judge));
    if options.against == Against::Milena && asks_disks {
        // A debug build is fast enough.
        runner.arg("--fault-disk").arg(tool("fault-disk")?.get_program());
    }
    if options.against == Against::Milena && (judges.is_empty() || judges.iter().any(|judge| OF_LAKE.contains(judge))) {
        runner.arg("--lake").arg(rust::lake()?);
    }
    if options.against == Against::Milena && (judges.is_empty() || judges.contains(&"identity")) {
        match kerberos::program()? {
            Some(program) => _ = runner.arg("--kerberos").arg(program),
            None => count.left_out.push(format!("identity: {}", kerberos::PACKAGES.join(", "))),
        }
    }
    if let (Against::Milena, Some(logs)) = (options.against, logs) {
        runner.arg("--coordinator-logs").arg(logs);
    }
    match options.against {
        Against::Milena if !binary.exists() => bail!("{} is missing: the build failed", binary.display()),
        Against::Milena => runner.arg("--milena").arg(binary),
        Against::Kafka => runner.arg("--against-kafka"),
    };
    if !judges.is_empty() {
        runner.args(["--only", &judges.join(",")]);
    }
    let status: ExitStatus = runner.status().context("starting the clients")?;
    let text = fs::read_to_string(&results).unwrap_or_default();
    let failed_before = count.failed;
    for line in text.lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let [client, feature, outcome, detail] = fields[..] else { bail!("invalid line in the results: {line}") };
        match outcome {
            "ok" => count.add("", true),
            "fail" => count.add(format!("{client}: {feature}: {detail}"), false),
            "left-out" => count.left_out.push(format!("{client}: {detail}")),
            "impossible" => count.impossible.push(format!("{client}, {feature}: {detail}")),
            _ => {}
        }
    }
    // The runner fails if any feature fails. If none did, the runner itself is broken.
    if !status.success() && count.failed == failed_before {
        count.add(format!("the program that runs the clients: {status}"), false);
    }
    Ok(())
}

fn finish(mut count: Count) -> Result<ExitCode> {
    println!("\n== summary");
    for (name, time) in &count.times {
        println!("{name:<8} {:>5.0} s", time.as_secs_f64());
    }
    let list = |title: &str, lines: &[String]| {
        if !lines.is_empty() {
            println!("{title}:");
            lines.iter().for_each(|line| println!("  {line}"));
        }
    };
    list("left out", &count.left_out);
    list("not possible on this machine", &count.impossible);
    if std::env::var("CI").is_ok_and(|ci| ci == "true") {
        for judge in std::mem::take(&mut count.left_out) {
            count.add(format!("left out, but CI must run everything: {judge}"), false);
        }
    }
    list("failed", &count.failures);
    println!("{} passed, {} failed", count.passed, count.failed);
    Ok(ExitCode::from(u8::from(count.failed > 0)))
}
