//! `cargo xtask explore` looks for bugs with input that nobody has tried yet.
//!
//! `cargo xtask test` draws nothing, so that a commit gets the same verdict each time. Everything that is drawn is
//! here: seeds of the simulator, inputs of the fuzzer, and samples of Apache Kafka's tests. All of it runs at the
//! lowest priority, so that it takes only the time that other work leaves.

mod bug_switches;
mod coverage;
mod failures;
mod fuzz;
mod simulator;

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use conformance::report::Skip;

use crate::{cargo, niced, target_directory};
use failures::{Failure, Failures};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask explore --minutes 30\n  \
                        cargo xtask explore --only sim --seeds 10000\n  \
                        cargo xtask explore --only sim --with tiers --minutes 10\n  \
                        cargo xtask explore --only fuzz --minutes 60")]
pub(crate) struct Options {
    /// How long it looks, without the time to compile
    #[arg(long, value_name = "N", required_unless_present = "seeds")]
    minutes: Option<u32>,
    /// Run only these parts, separated by commas [default: all; without --minutes, only sim]
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PART")]
    only: Vec<Part>,
    /// Instead of looking for new bugs, report how many seeds the simulator needs to detect each bug switch
    #[arg(long, requires = "seeds", conflicts_with_all = ["minutes", "only"])]
    bug_switches: bool,
    #[command(flatten)]
    simulator: simulator::Options,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Part {
    /// The simulator
    Sim,
    /// The fuzzer
    Fuzz,
    /// Samples of Apache Kafka's own tests
    KafkaTests,
}

impl Part {
    /// Its share of the time. The simulator has found the most.
    fn weight(self) -> u32 {
        if self == Part::Sim { 4 } else { 1 }
    }
}

pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    if options.bug_switches {
        return bug_switches::report(&options.simulator).map(|()| ExitCode::SUCCESS);
    }
    let is_wanted = |part: &&Part| match options.only[..] {
        [] => options.minutes.is_some() || **part == Part::Sim,
        _ => options.only.contains(part),
    };
    let parts: Vec<Part> = Part::value_variants().iter().filter(is_wanted).copied().collect();
    ensure!(options.minutes.is_some() || parts == [Part::Sim], "only the simulator has --seeds: add --minutes");
    let weights: u32 = parts.iter().map(|part| part.weight()).sum();
    let mut failures = Failures::default();
    for part in parts {
        let time = options.minutes.map(|minutes| Duration::from_secs(60) * minutes * part.weight() / weights);
        match part {
            Part::Sim => simulator::run(&options.simulator, time, &mut failures)?,
            Part::Fuzz => fuzz::run(time.unwrap_or_default(), &mut failures)?,
            Part::KafkaTests => kafka_tests(time.unwrap_or_default(), &mut failures)?,
        }
    }
    print!("\n== summary\n{failures}");
    Ok(ExitCode::from(u8::from(!failures.is_empty())))
}

/// Runs one sample of Apache Kafka's tests after the other; at least one.
fn kafka_tests(time: Duration, failures: &mut Failures) -> Result<()> {
    println!("\n== kafka-tests");
    let binary = build_release("milena", "milena")?;
    rustix::process::nice(19)?;
    let begin = Instant::now();
    loop {
        let (seed, scratch) = (draw(), tempfile::Builder::new().prefix("milena-kafka-tests-").tempdir()?);
        match conformance::kafka_tests::run_sample(&binary, Some(seed), scratch.path()) {
            Ok(detail) => println!("{detail}"),
            Err(error) if error.is::<Skip>() => {
                println!("skipped: {error:#}");
                return Ok(());
            }
            Err(error) => {
                println!("the nodes' logs are in {}", scratch.keep().display());
                let command = format!("cargo xtask test --only kafka-tests --kafka-tests-seed {seed}");
                failures.add(Failure { group: "Kafka's tests".to_owned(), what: format!("{error:#}"), command });
            }
        }
        if begin.elapsed() >= time {
            return Ok(());
        }
    }
}

/// A seed that is another one each time, and short enough to type.
fn draw() -> u64 {
    RandomState::new().hash_one(0) % 1_000_000_000
}

/// Builds a program, and returns a copy that later builds do not replace while it runs.
fn build_release(package: &str, program: &str) -> Result<PathBuf> {
    let built = niced(cargo().get_program()).args(["build", "--release", "-p", package]).status();
    ensure!(built.context("starting cargo")?.success(), "{package} does not compile");
    let target = target_directory()?;
    let (copy, partial) = (target.join(format!("explored-{program}")), target.join(format!("explored-{program}.tmp")));
    fs::copy(target.join("release").join(program), &partial)?;
    fs::rename(&partial, &copy)?;
    Ok(copy)
}
