//! `cargo xtask test` runs the builds and checks of one [table]. Their input is fixed, so a commit gets the same result
//! each time.
//!
//! The [plan] says which of them run. The [scheduler] decides what starts when, and each job runs in its own [process]
//! with its own log. A failure does not end the run, so that you see everything that is wrong.

mod builds;
mod changes;
mod chart;
mod containers;
mod lints;
mod packages;
mod plan;
mod process;
mod rust;
mod scheduler;
mod scripts;
mod summary;
mod table;
mod targets;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Context as _, Result, ensure};
use conformance::checks::{self, Against, Context};
use conformance::clients::matrix;
use conformance::report::Report;

use self::changes::Changes;
use self::plan::{Job, Plan};
use self::{process::Process, scheduler::Scheduler, summary::Summary};
use crate::{exit_code, root, target_directory, workspace::Workspace};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
#[command(after_help = table::help())]
#[group(skip)]
pub(crate) struct Options {
    #[command(flatten)]
    checks: checks::Options,
    /// Run only the checks that the changes since this Git revision can affect, including uncommitted ones
    #[arg(long, value_name = "REV", num_args = 0..=1, default_missing_value = "HEAD")]
    changed: Option<String>,
    /// Set in the process that runs one job
    #[arg(long, hide = true, requires = "scratch")]
    job: Option<String>,
    #[arg(long, hide = true)]
    scratch: Option<PathBuf>,
}

pub(crate) fn run(options: Options) -> Result<ExitCode> {
    if let Some((name, scratch)) = options.job.zip(options.scratch) {
        let jobs = Plan::load(&scratch)?.jobs(options.checks.against);
        let job = jobs.iter().find(|job| job.name == name).context("unknown job")?;
        return run_job(job, options.checks, scratch);
    }
    let changes = match &options.changed {
        Some(revision) => Changes::of(changes::paths_since(revision)?, Workspace::get()?)
            .inspect_err(|path| println!("{path} has changed, which can affect every check"))
            .ok(),
        None => None,
    };
    let plan = Plan::new(&options.checks, changes.as_ref())?;
    if let Some(changes) = changes.filter(|_| plan.checks().next().is_some()) {
        println!("Affected packages: {}", changes.packages().collect::<Vec<_>>().join(", "));
        println!("Selected checks: {}", plan.checks().collect::<Vec<_>>().join(", "));
    }
    run_all(&plan, &options.checks)
}

/// Has each job's output and results.
fn log_directory() -> Result<PathBuf> {
    Ok(target_directory()?.join("test-logs"))
}

fn is_ci() -> bool {
    env::var("CI").is_ok_and(|ci| ci == "true")
}

fn run_all(plan: &Plan, options: &checks::Options) -> Result<ExitCode> {
    let jobs = plan.jobs(options.against);
    if jobs.is_empty() {
        println!("No check ran, because no change affects one. `--changed REV` also covers the commits since REV");
        return Ok(ExitCode::SUCCESS);
    }
    let logs = log_directory()?;
    fs::create_dir_all(&logs)?;
    let lock = File::create(logs.join(".lock"))?;
    ensure!(lock.try_lock().is_ok(), "another `cargo xtask test` is using {}", logs.display());
    println!("Running {} jobs. Their output goes to {}", jobs.len(), logs.display());
    let scratch = tempfile::Builder::new().prefix("milena-test-").tempdir()?;
    plan.save(scratch.path())?;
    let summary = execute(&jobs, scratch.path())?;

    let (report, baseline) = (summary.report(), root().join("docs/reference/clients-kafka.tsv"));
    print!("{}", matrix::render(&report));
    match options.against {
        Against::Kafka => matrix::save_baseline(&report, &baseline)?,
        Against::Milena => matrix::differences(&report, &baseline)?.iter().for_each(|line| println!("{line}")),
    }
    if report.failed() > 0 {
        println!("\nThe nodes' directories and logs are in {}", scratch.keep().display());
    }
    print!("{summary}");
    Ok(exit_code(summary.is_success()))
}

fn execute(jobs: &[Job], scratch: &Path) -> Result<Summary> {
    let mut scheduler = Scheduler::new(jobs, thread::available_parallelism()?.get());
    let (mut summary, mut running, mut last_progress) = (Summary::new(is_ci()), Vec::new(), Instant::now());
    loop {
        while let Some(job) = scheduler.start_next() {
            running.push(Process::start(job, scratch)?);
        }
        if running.is_empty() {
            scheduler.blocked().for_each(|(job, need)| summary.add_blocked(job, need));
            return Ok(summary);
        }
        thread::sleep(POLL_INTERVAL);
        for mut process in std::mem::take(&mut running) {
            match process.poll()? {
                Some(result) => {
                    scheduler.finish(process.job, result.is_complete);
                    summary.add(result);
                }
                None => running.push(process),
            }
        }
        if last_progress.elapsed() > PROGRESS_INTERVAL {
            summary.print_progress(running.iter().map(|process| process.job.name.as_str()));
            last_progress = Instant::now();
        }
    }
}

/// The exit code says whether the job ran to its end. Its cases may have failed all the same.
fn run_job(job: &Job, options: checks::Options, scratch: PathBuf) -> Result<ExitCode> {
    process::attach_to_parent(job.load)?;
    let home = scratch.join(&job.name);
    fs::create_dir_all(&home)?;
    let target = target_directory()?;
    let programs = target.join(if options.dist { "dist" } else { "ci" });
    let mut cx = Context {
        name: job.name.clone(),
        milena: programs.join("milena"),
        lake: programs.join("milena-lake"),
        kerberos: programs.join("milena-kerberos"),
        fault_disk: target.join("ci/fault-disk"),
        options,
        home,
        scratch,
        report: Report::default(),
    };
    let is_complete = job.run(&mut cx).map_err(|error| cx.record("stopped", Err(error))).is_ok();
    cx.report.save(&process::results_file(job)?)?;
    Ok(exit_code(is_complete))
}
