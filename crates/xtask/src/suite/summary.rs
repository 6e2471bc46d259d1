//! What `cargo xtask test` prints: a line when a job ends, and at the end the times, skips and failures.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use conformance::report::{Case, Outcome, Report, Skip};

use super::plan::Job;

/// How much of a failed job's log is printed. In CI, that may be all that survives.
const LOG_TAIL_LINES: usize = 150;

#[derive(Debug, Default)]
pub(super) struct JobResult {
    pub name: String,
    pub is_download: bool,
    /// Whether it ran to its end, even if cases failed.
    pub is_complete: bool,
    pub report: Report,
    pub wall: Duration,
    pub cpu: Duration,
    pub log: PathBuf,
}

impl JobResult {
    fn status(&self) -> String {
        let skipped = self.report.cases.iter().filter(|case| matches!(case.outcome, Outcome::Skipped(_))).count();
        let counts = [(self.report.failed(), "FAILED"), (self.report.passed(), "passed"), (skipped, "skipped")];
        let counts = counts.iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!("{count} {word}"));
        counts.collect::<Vec<_>>().join(", ")
    }
}

pub(super) struct Summary {
    started: Instant,
    /// Whether missing software is a failure.
    is_ci: bool,
    jobs: Vec<JobResult>,
    /// Jobs that did not run, each with the reason.
    blocked: Vec<String>,
}

impl Summary {
    pub(super) fn new(is_ci: bool) -> Self {
        Self { started: Instant::now(), is_ci, jobs: Vec::new(), blocked: Vec::new() }
    }

    pub(super) fn add(&mut self, mut job: JobResult) {
        for case in job.report.cases.iter_mut().filter(|_| self.is_ci) {
            if let Outcome::Skipped(missing @ Skip::Missing(_)) = &case.outcome {
                case.outcome = Outcome::Fail(format!("{missing}, and CI must run everything"));
            }
        }
        if !job.is_download {
            self.print_event(&format!("{}: {} ({} s)", job.name, job.status(), job.wall.as_secs()));
        }
        if job.report.failed() > 0 {
            let log = fs::read(&job.log).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            let skipped = log.lines().count().saturating_sub(LOG_TAIL_LINES);
            log.lines().skip(skipped).for_each(|line| println!("    {line}"));
            println!("    (complete output in {})", job.log.display());
        }
        self.jobs.push(job);
    }

    /// The job that it needs has already reported a failure or a skip.
    pub(super) fn add_blocked(&mut self, job: &Job, need: &str) {
        self.blocked.push(format!("{}: needs {need}", job.name));
    }

    pub(super) fn print_progress<'a>(&self, running: impl Iterator<Item = &'a str>) {
        self.print_event(&format!("running {}", running.collect::<Vec<_>>().join(", ")));
    }

    fn print_event(&self, text: &str) {
        let seconds = self.started.elapsed().as_secs();
        println!("[{:>2}:{:02}] {text}", seconds / 60, seconds % 60);
    }

    /// The cases of all jobs.
    pub(super) fn report(&self) -> Report {
        Report { cases: self.jobs.iter().flat_map(|job| job.report.cases.clone()).collect() }
    }

    pub(super) fn is_success(&self) -> bool {
        let report = self.report();
        report.failed() == 0 && report.passed() > 0 && (!self.is_ci || self.blocked.is_empty())
    }

    fn write_times(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{:<24} {:>7} {:>7}", "seconds", "wall", "CPU")?;
        let mut row = |name: &str, wall: Duration, cpu: Duration, status: &str| {
            writeln!(f, "{}", format!("{name:<24} {:>7} {:>7}  {status}", wall.as_secs(), cpu.as_secs()).trim_end())
        };
        let mut jobs: Vec<_> = self.jobs.iter().filter(|job| !job.is_download || job.cpu.as_secs() > 0).collect();
        jobs.sort_by_key(|job| Reverse(job.cpu));
        jobs.iter().try_for_each(|job| row(&job.name, job.wall, job.cpu, &job.status()))?;
        row("total", self.started.elapsed(), self.jobs.iter().map(|job| job.cpu).sum(), "")
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_times(f)?;
        let (report, mut skipped, mut failed) = (self.report(), self.blocked.clone(), Vec::new());
        for Case { subject, name, outcome } in &report.cases {
            match outcome {
                Outcome::Skipped(why) => skipped.push(format!("{subject}, {name}: {why}")),
                Outcome::Fail(why) => failed.push(format!("{subject}, {name}: {why}")),
                Outcome::Ok | Outcome::NotOffered(_) => {}
            }
        }
        for (title, lines) in [("Skipped", &skipped), ("Failed", &failed)] {
            if !lines.is_empty() {
                writeln!(f, "\n{title}:\n  {}", lines.join("\n  "))?;
            }
        }
        writeln!(f, "\n{} passed, {} failed, {} skipped", report.passed(), failed.len(), skipped.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_fails_on_a_failure_on_no_result_and_in_ci_on_missing_software() {
        let missing = Outcome::Skipped(Skip::Missing("Go".into()));
        let unsupported = Outcome::Skipped(Skip::Unsupported("FUSE".into()));
        for (outcomes, is_ci, expected) in [
            (vec![Outcome::Ok, missing.clone()], false, true),
            (vec![Outcome::Ok, missing.clone()], true, false),
            (vec![Outcome::Ok, unsupported], true, true),
            (vec![Outcome::Ok, Outcome::Fail("no".into())], false, false),
            (vec![missing], false, false),
        ] {
            let (mut summary, mut job) = (Summary::new(is_ci), JobResult::default());
            outcomes.iter().for_each(|outcome| job.report.add("check", "case", outcome.clone()));
            summary.add(job);
            assert_eq!(summary.is_success(), expected, "{outcomes:?}, CI: {is_ci}");
        }
    }
}
