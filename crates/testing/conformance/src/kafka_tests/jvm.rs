//! Runs tests, several in one JVM, and collects what became of each.

use std::{
    collections::{BTreeMap, VecDeque},
    env, fs, panic,
    path::Path,
    sync::OnceLock,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use testkit::{ports::reserve_range, process};

use super::jars::{Jars, Test};

/// Tests in one JVM. Its start takes some seconds, and a test can end it.
const TOGETHER: usize = 20;
/// Kafka's own time limit for a test is a minute, and some run several times.
const TEST_TIMEOUT: Duration = Duration::from_secs(150);

/// Class and method.
pub(super) type Name = (String, String);

/// What became of a test in this run. Tests that run several times have the worst of their results.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Seen {
    /// Looks into a JVM that has a broker, or brings a class for it.
    Inside(String),
    Passed(Duration),
    Failed(String),
}

/// The node under test.
#[derive(Debug)]
pub(super) struct Subject {
    /// Program and arguments; `{config}` stands for the path of its server.properties.
    pub(super) command: Vec<String>,
}

/// Runs `tests` in `jobs` JVMs at a time. Failed tests leave the logs of their nodes in `work/failed`.
pub(super) fn run(
    jars: &Jars,
    subject: &Subject,
    tests: &[&Test],
    jobs: u16,
    work: &Path,
) -> Result<BTreeMap<Name, Seen>> {
    let batches = tests.chunks(TOGETHER).map(<[&Test]>::to_vec).collect();
    let run = Run {
        jars,
        subject,
        total: tests.len(),
        begin: Instant::now(),
        batches: Mutex::new(batches),
        results: Mutex::default(),
    };
    let ports = ports(jobs)?;
    thread::scope(|scope| {
        let run = &run;
        let spawn =
            |(job, ports): (usize, String)| scope.spawn(move || run.work(&ports, &work.join(format!("job-{job}"))));
        let threads: Vec<_> = ports.into_iter().enumerate().map(spawn).collect();
        threads.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|panic| panic::resume_unwind(panic)))
    })?;
    Ok(run.results.into_inner())
}

/// The state that the jobs of a run share.
struct Run<'a> {
    jars: &'a Jars,
    subject: &'a Subject,
    total: usize,
    begin: Instant,
    batches: Mutex<VecDeque<Vec<&'a Test>>>,
    results: Mutex<BTreeMap<Name, Seen>>,
}

impl Run<'_> {
    /// Runs batches until none is left.
    fn work(&self, ports: &str, work: &Path) -> Result<()> {
        fs::create_dir_all(work)?;
        loop {
            let Some(batch) = self.batches.lock().pop_front() else { return Ok(()) };
            let (mut seen, end) = run_one(self.jars, self.subject, &batch, ports, work)?;
            let missing: Vec<&Test> =
                batch.iter().copied().filter(|test| !seen.contains_key(&name(&test.class, &test.method))).collect();
            match missing[..] {
                [test] if batch.len() == 1 => {
                    seen.insert(name(&test.class, &test.method), Seen::Failed(format!("its JVM exited: {end}")));
                }
                // One of these tests made the JVM exit. Each gets its own JVM, to find out which.
                _ => missing.iter().rev().for_each(|test| self.batches.lock().push_front(vec![test])),
            }
            for ((class, method), seen) in &seen {
                if let Seen::Failed(why) = seen {
                    println!("{class}#{method} fails: {why}");
                }
            }
            let mut results = self.results.lock();
            results.extend(seen);
            if self.total > TOGETHER {
                println!("{} of {} tests after {:.0} s", results.len(), self.total, self.begin.elapsed().as_secs_f64());
            }
        }
    }
}

/// Runs one JVM; returns the results, and how it ended.
fn run_one(
    jars: &Jars,
    subject: &Subject,
    tests: &[&Test],
    ports: &str,
    work: &Path,
) -> Result<(BTreeMap<Name, Seen>, String)> {
    let results = work.join("results.tsv");
    fs::write(&results, "")?;
    let mut java = jars.java();
    java.arg(format!("-Djava.io.tmpdir={}", work.display()))
        .args(["org.junit.platform.console.ConsoleLauncher", "execute", "--disable-banner", "--details=none"])
        .arg("--config=junit.jupiter.extensions.autodetection.enabled=true")
        .args(tests.iter().map(|test| format!("--select-method={}", test.selector)))
        .env("NODE", subject.command.join("\n"))
        .env("PORTS", ports)
        .env("WORK", work)
        .env("RESULTS", &results);
    let end = match process::run(&mut java, "", TEST_TIMEOUT * (tests.len() as u32 + 1)) {
        Ok(output) => format!("{}: {}", output.status, output.tail()),
        Err(error) => format!("{error:#}"),
    };
    end_nodes(work)?;
    let mut seen = BTreeMap::new();
    for line in fs::read_to_string(&results)?.lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let [class, method, _, outcome, seconds, why] = fields[..] else { anyhow::bail!("invalid result: {line}") };
        let now = match outcome {
            "PASS" => Seen::Passed(Duration::from_secs_f64(seconds.parse()?)),
            "FAIL" => Seen::Failed(why.to_owned()),
            _ => Seen::Inside(why.to_owned()),
        };
        // A result without a method is that of a whole class, which did not start.
        let names = if method == "-" {
            tests.iter().filter(|test| test.class == class).map(|test| name(class, &test.method)).collect()
        } else {
            vec![name(class, method)]
        };
        for name in names {
            let worst = match (seen.remove(&name), now.clone()) {
                (Some(Seen::Passed(before)), Seen::Passed(now)) => Seen::Passed(before + now),
                (Some(Seen::Failed(why)), _) => Seen::Failed(why),
                (Some(passed @ Seen::Passed(_)), Seen::Inside(_)) => passed,
                (_, now) => now,
            };
            seen.insert(name, worst);
        }
    }
    Ok((seen, end))
}

/// The port range of each job. A reservation lasts until this process exits, so all runs share one.
fn ports(jobs: u16) -> Result<Vec<String>> {
    static RESERVED: OnceLock<String> = OnceLock::new();
    let range = match RESERVED.get() {
        Some(range) => range,
        None => {
            let range = env::var("PORTS").or_else(|_| reserve_range(500))?;
            RESERVED.get_or_init(|| range)
        }
    };
    let bounds = range.split_once('-').and_then(|(low, high)| low.parse::<u16>().ok().zip(high.parse::<u16>().ok()));
    let (low, high) = bounds.with_context(|| format!("PORTS must be LOW-HIGH, not {range}"))?;
    let each = high.saturating_sub(low) / jobs;
    ensure!(each > 0, "the port range {range} is too small for {jobs} jobs");
    Ok((0..jobs).map(|job| format!("{}-{}", low + job * each, low + (job + 1) * each - 1)).collect())
}

fn name(class: &str, method: &str) -> Name {
    (class.to_owned(), method.to_owned())
}

/// Ends the nodes that have outlived their JVM. Another program may have the process id by now, so we check.
fn end_nodes(work: &Path) -> Result<()> {
    let pids = work.join("pids");
    let folder = work.to_str().context("the folder's path is not UTF-8")?;
    for pid in fs::read_to_string(&pids).unwrap_or_default().lines() {
        let command = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        if String::from_utf8_lossy(&command).contains(folder)
            && let Some(pid) = pid.parse().ok().and_then(Pid::from_raw)
        {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
    fs::write(&pids, "")?;
    Ok(())
}
