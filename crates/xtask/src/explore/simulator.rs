//! Runs new seeds of the simulator, in one mode after the other.
//!
//! Each seed has a process of its own, so a run that aborts or never ends is a failure like any other.

use std::fs::{self, File};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{self, Child};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::failures::{Failure, Failures};
use super::{build_release, draw};
use crate::{niced, target_directory};

/// The options of `sim` for each mode. All modes get the same number of seeds.
const MODES: &[&str] = &[
    "--hosts 1",
    "--hosts 1 --no-power-cuts",
    "--hosts 1 --pipelines",
    "--hosts 1 --tiers",
    "--hosts 1 --restores",
    "--hosts 1 --acls",
    "--hosts 1 --open-files",
    "--hosts 2 --restores",
    "--hosts 3",
    "--hosts 3 --no-power-cuts",
    "--hosts 3 --no-lost-disks",
    "--hosts 3 --pipelines",
    "--hosts 3 --tiers",
    "--hosts 3 --restores",
    "--hosts 3 --acls",
    "--hosts 3 --open-files",
    "--hosts 3 --open-files --tiers",
    "--hosts 3 --corruption",
    "--hosts 3 --corruption --no-power-cuts",
    "--hosts 3 --corruption --tiers",
    "--hosts 3 --corruption=lossy",
    "--hosts 3 --corruption=lossy --tiers",
    "--hosts 4 --moves",
    "--hosts 5",
    "--hosts 5 --racks",
    "--hosts 5 --racks --no-power-cuts",
    "--mirrors",
];

/// A seed takes seconds. The limit is for the CPU time of its process, because other work may keep it waiting.
const SEED_CPU_SECONDS_MAX: u32 = 600;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
#[group(id = "simulator")]
pub(super) struct Options {
    /// End the simulator's part after so many seeds, in all modes together
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// Only the simulator's modes whose options contain one of these texts, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "TEXT", allow_hyphen_values = true)]
    modes: Vec<String>,
    /// The simulator's first seed [default: a random one]
    #[arg(long, value_name = "SEED")]
    from: Option<u64>,
    /// How many seeds run at the same time [default: one on each core]
    #[arg(long, value_name = "N")]
    jobs: Option<NonZero<usize>>,
    /// Run this binary of the simulator instead of building one
    #[arg(long, value_name = "FILE")]
    sim: Option<PathBuf>,
}

struct Mode {
    options: &'static str,
    seeds: u64,
    failed: u64,
}

/// A seed whose process runs.
struct Running {
    mode: usize,
    seed: u64,
    process: Child,
    /// The file with its output.
    log: PathBuf,
}

/// Runs seeds until the time is over, or there were enough of them.
pub(super) fn run(options: &Options, time: Option<Duration>, failures: &mut Failures) -> Result<()> {
    println!("\n== sim");
    let is_wanted = |mode: &&str| options.modes.is_empty() || options.modes.iter().any(|text| mode.contains(text));
    let modes = MODES.iter().copied().filter(is_wanted).map(|options| Mode { options, seeds: 0, failed: 0 });
    let mut modes: Vec<Mode> = modes.collect();
    ensure!(!modes.is_empty(), "no mode fits --modes; there are:\n{}", MODES.join("\n"));
    let binary = match &options.sim {
        Some(binary) => binary.canonicalize().with_context(|| format!("{} is missing", binary.display()))?,
        None => build_release("milena-sim", "sim")?,
    };
    let logs = target_directory()?.join(format!("explore-{}", process::id()));
    fs::create_dir_all(&logs)?;
    let jobs = options.jobs.or_else(|| thread::available_parallelism().ok()).map_or(1, NonZero::get);
    let first = options.from.unwrap_or_else(draw);
    println!("seeds from {first}, in {} modes, {jobs} at a time", modes.len());
    let (begin, mut started, mut running) = (Instant::now(), 0, Vec::new());
    let mut progress_at = begin + PROGRESS_INTERVAL;
    loop {
        let has_time = time.is_none_or(|time| begin.elapsed() < time);
        while running.len() < jobs && has_time && options.seeds.is_none_or(|seeds| started < seeds) {
            let (mode, seed) = ((started % modes.len() as u64) as usize, first + started);
            let log = logs.join(seed.to_string());
            running.push(Running { mode, seed, process: start(&binary, modes[mode].options, seed, &log)?, log });
            started += 1;
        }
        if running.is_empty() {
            break;
        }
        thread::sleep(Duration::from_millis(10));
        for at in (0..running.len()).rev() {
            let Some(status) = running[at].process.try_wait()? else { continue };
            let Running { mode, seed, log, .. } = running.swap_remove(at);
            let mode = &mut modes[mode];
            mode.seeds += 1;
            if !status.success() {
                mode.failed += 1;
                let what = what_failed(&String::from_utf8_lossy(&fs::read(&log)?), seed);
                failures.add(Failure {
                    command: format!("cargo run --release -p milena-sim -- {} --seed {seed}", mode.options),
                    what: what.unwrap_or_else(|| format!("the simulator ended with {status}")),
                });
            }
            fs::remove_file(log)?;
        }
        if Instant::now() >= progress_at {
            println!("{}", progress(&modes, begin));
            progress_at += PROGRESS_INTERVAL;
        }
    }
    fs::remove_dir(&logs)?;
    println!("{:>8} {:>6}  mode", "seeds", "failed");
    modes.iter().for_each(|mode| println!("{:>8} {:>6}  {}", mode.seeds, mode.failed, mode.options));
    println!("{}", progress(&modes, begin));
    Ok(())
}

fn start(binary: &Path, mode: &str, seed: u64, log: &Path) -> Result<Child> {
    let log = File::create(log)?;
    let mut sim = niced("sh");
    sim.args(["-c", &format!("ulimit -t {SEED_CPU_SECONDS_MAX}; exec \"$@\""), "sh"]).arg(binary);
    sim.args(mode.split(' ')).args(["--seed", &seed.to_string()]).stdout(log.try_clone()?).stderr(log);
    sim.spawn().context("starting the simulator")
}

fn progress(modes: &[Mode], begin: Instant) -> String {
    let (seeds, failed) = modes.iter().fold((0, 0), |(seeds, failed), mode| (seeds + mode.seeds, failed + mode.failed));
    format!("{seeds} seeds in {:.1} minutes, {failed} failed", begin.elapsed().as_secs_f64() / 60.0)
}

/// The reason in the output of a run that failed: its first panic, or the check that it broke.
fn what_failed(output: &str, seed: u64) -> Option<String> {
    if let Some((_, panic)) = output.split_once(" panicked at ") {
        return Some(format!("panic at {}", panic.lines().take(2).collect::<Vec<_>>().join(" ")));
    }
    let (_, verdict) = output.rsplit_once(&format!("seed {seed}: "))?;
    Some(verdict.split_once("\nreplay: ")?.0.to_owned())
}

#[cfg(test)]
mod tests {
    use super::what_failed;

    #[test]
    fn the_reason_is_found_among_the_events() {
        let broken = "0.1 host 0 dies\nseed 7: a record is lost\nreplay: cargo run\n0 passed, 1 failed\n";
        assert_eq!(what_failed(broken, 7).as_deref(), Some("a record is lost"));
        let panicked = format!("\nthread 'main' (12) panicked at a.rs:1:2:\nno leader\nnote: run with\n{broken}");
        assert_eq!(what_failed(&panicked, 7).as_deref(), Some("panic at a.rs:1:2: no leader"));
        assert_eq!(what_failed("", 7), None);
    }
}
