//! Runs new seeds of the simulator, and shrinks the plans of those that fail.
//!
//! Each seed has a process of its own, so a run that aborts or never ends is a failure like any other.

use std::fs;
use std::num::NonZero;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::coverage::Coverage;
use super::failures::{Failure, Failures};
use super::{build_release, draw};
use crate::{niced, target_directory};

/// The limit for a seed and its shrinking. It applies to CPU time, because other work may keep the process waiting.
const SEED_CPU_SECONDS_MAX: u32 = 600;

/// So many unconstrained seeds have to reach every mark.
const SEEDS_FOR_ALL_MARKS: u64 = 30_000;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
#[group(id = "simulator")]
pub(super) struct Options {
    /// End the simulator's part after so many seeds
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) seeds: Option<u64>,
    /// Features that every plan has, separated by commas; `sim --help` lists them
    #[arg(long, value_name = "FEATURES")]
    with: Option<String>,
    /// Features that no plan has
    #[arg(long, value_name = "FEATURES")]
    without: Option<String>,
    /// Options of `sim` that take turns, separated by commas, such as "hosts 3,tiers,lossy"
    #[arg(long, value_delimiter = ',', value_name = "TEXT", allow_hyphen_values = true)]
    modes: Vec<String>,
    /// The simulator's first seed [default: a random one]
    #[arg(long, value_name = "SEED")]
    pub(super) from: Option<u64>,
    /// How many seeds run at the same time [default: one on each core]
    #[arg(long, value_name = "N")]
    jobs: Option<NonZero<usize>>,
    /// Run this binary of the simulator instead of building one
    #[arg(long, value_name = "FILE")]
    sim: Option<PathBuf>,
}

/// The simulator with its constraints.
pub(super) struct Simulator {
    binary: PathBuf,
    /// The sets of options that the seeds take in turn. At least one.
    constraints: Vec<Vec<String>>,
    /// Where the shrunk plans go.
    results: PathBuf,
}

/// Runs seeds until the time is over, or there were enough of them.
pub(super) fn run(options: &Options, time: Option<Duration>, failures: &mut Failures) -> Result<()> {
    println!("\n== sim");
    let sim = Simulator::new(options)?;
    let jobs = options.jobs.or_else(|| thread::available_parallelism().ok()).map_or(1, NonZero::get);
    let first = options.from.unwrap_or_else(draw);
    println!("seeds from {first}, {jobs} at a time");

    let (begin, started) = (Instant::now(), AtomicU64::new(0));
    let next_seed = || {
        let index = started.fetch_add(1, Ordering::Relaxed);
        let has_time = time.is_none_or(|time| begin.elapsed() < time);
        (has_time && options.seeds.is_none_or(|seeds| index < seeds)).then(|| first.checked_add(index)).flatten()
    };
    let (mut coverage, mut seeds, mut failed) = (Coverage::of_source()?, 0, 0);
    let progress = |seeds, failed| {
        println!("{seeds} seeds in {:.1} minutes, {failed} failed", begin.elapsed().as_secs_f64() / 60.0);
    };
    thread::scope(|scope| -> Result<()> {
        let (sender, outputs) = mpsc::channel();
        for sender in vec![sender; jobs] {
            let (sim, next_seed) = (&sim, &next_seed);
            scope.spawn(move || std::iter::from_fn(next_seed).try_for_each(|seed| sender.send((seed, sim.run(seed)))));
        }
        let mut progress_at = begin + PROGRESS_INTERVAL;
        for (seed, output) in outputs {
            let output = output?;
            seeds += 1;
            coverage.add(&String::from_utf8_lossy(&output.stdout));
            if !output.status.success() {
                failed += 1;
                failures.add(sim.failure(seed, &output));
            }
            if Instant::now() >= progress_at {
                progress(seeds, failed);
                progress_at += PROGRESS_INTERVAL;
            }
        }
        Ok(())
    })?;

    let pairs = sim.results.join("pairs.tsv");
    fs::write(&pairs, coverage.pairs_as_tsv())?;
    println!("{coverage}; see {}", pairs.display());
    progress(seeds, failed);
    for mark in
        coverage.unreached_marks().filter(|_| seeds >= SEEDS_FOR_ALL_MARKS && sim.constraints.concat().is_empty())
    {
        let command = format!("cargo xtask explore --seeds {seeds} --from {first}");
        failures.add(Failure { group: "unreached marks".to_owned(), what: format!("no seed reaches {mark}"), command });
    }
    Ok(())
}

impl Simulator {
    pub(super) fn new(options: &Options) -> Result<Self> {
        let binary = match &options.sim {
            Some(binary) => binary.canonicalize().with_context(|| format!("{} is missing", binary.display()))?,
            None => build_release("milena-sim", "sim")?,
        };
        let constraints = [("with", &options.with), ("without", &options.without)].into_iter();
        let common: Vec<_> =
            constraints.filter_map(|(flag, list)| Some(format!("--{flag}={}", list.as_ref()?))).collect();
        let modes = options.modes.iter().map(|mode| [common.clone(), options_of(mode)].concat());
        let constraints = if options.modes.is_empty() { vec![common.clone()] } else { modes.collect() };
        for options in &constraints {
            // Otherwise, every seed would fail for a misspelled feature.
            let trial = niced(&binary).args(options).args(["--seed=0", "--print"]).output()?;
            ensure!(trial.status.success(), "{}", String::from_utf8_lossy(&trial.stderr).trim());
        }
        let results = target_directory()?.join("explore");
        fs::create_dir_all(&results)?;
        Ok(Self { binary, constraints, results })
    }

    fn options(&self, seed: u64) -> Vec<String> {
        let constraints = &self.constraints[(seed % self.constraints.len() as u64) as usize];
        constraints.iter().cloned().chain([format!("--seed={seed}")]).collect()
    }

    /// The command that runs a seed, with a limit on its CPU time.
    pub(super) fn command(&self, seed: u64) -> Command {
        let mut sim = niced("sh");
        sim.args(["-c", &format!("ulimit -t {SEED_CPU_SECONDS_MAX}; exec \"$@\""), "sh"]).arg(&self.binary);
        sim.args(self.options(seed));
        sim
    }

    fn plan_of(&self, seed: u64) -> PathBuf {
        self.results.join(format!("{seed}.toml"))
    }

    fn run(&self, seed: u64) -> Result<Output> {
        self.command(seed).arg("--shrink").arg(self.plan_of(seed)).output().context("starting the simulator")
    }

    fn failure(&self, seed: u64, output: &Output) -> Failure {
        let text = String::from_utf8_lossy(&output.stdout);
        let (what, group) = verdict(&text, seed);
        let what = what.map_or_else(|| format!("the simulator ended with {}", output.status), str::to_owned);
        let arguments = match group {
            Some(_) => format!("--plan {}", self.plan_of(seed).display()),
            None => self.options(seed).join(" "),
        };
        let command = format!("cargo run --release -p milena-sim -- {arguments} --verbose");
        Failure { group: group.unwrap_or("plans that were not shrunk").to_owned(), what, command }
    }
}

/// The options of `sim` for a value of `--modes`, in which the dashes and the names before values are optional.
fn options_of(mode: &str) -> Vec<String> {
    let words = mode.split_whitespace().map(|word| word.trim_start_matches('-')).filter(|word| *word != "hosts");
    let option = |word: &str| match word {
        "lossy" => "--corruption=lossy".to_owned(),
        _ if word.parse::<u8>().is_ok() => format!("--hosts={word}"),
        _ => format!("--{word}"),
    };
    words.map(option).collect()
}

/// The check that a seed has failed, and the group of its shrunk plan.
fn verdict(output: &str, seed: u64) -> (Option<&str>, Option<&str>) {
    let after = |prefix: &str| output.lines().find_map(|line| line.strip_prefix(prefix));
    (after(&format!("seed {seed} fails ")), after("group: "))
}

#[cfg(test)]
mod tests {
    use super::{options_of, verdict};

    #[test]
    fn a_mode_is_any_part_of_a_command_line() {
        assert_eq!(options_of("--hosts 3 --corruption=lossy"), ["--hosts=3", "--corruption=lossy"]);
        assert_eq!(options_of("3 lossy"), ["--hosts=3", "--corruption=lossy"]);
        assert_eq!(options_of("no-power-cuts"), ["--no-power-cuts"]);
    }

    #[test]
    fn the_verdict_is_found_among_the_other_lines() {
        let failed = "features: pauses\nseed 7 fails Durability: a lost write\nshrinking: 3 parts left\n";
        assert_eq!(verdict(failed, 7), (Some("Durability: a lost write"), None));
        assert_eq!(verdict(&format!("{failed}group: Durability with pause\n"), 7).1, Some("Durability with pause"));
        assert_eq!(verdict("", 7), (None, None));
    }
}
