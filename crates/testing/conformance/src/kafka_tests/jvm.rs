//! Runs tests, several in one JVM, and collects what became of each.

use std::{
    collections::{BTreeMap, VecDeque},
    env, fs,
    path::Path,
    sync::OnceLock,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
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

/// Runs `tests`. Failed ones leave the logs of their nodes in `work/failed`.
pub(super) fn run(jars: &Jars, subject: &Subject, tests: &[&Test], work: &Path) -> Result<BTreeMap<Name, Seen>> {
    fs::create_dir_all(work)?;
    let begin = Instant::now();
    let mut all = BTreeMap::new();
    let mut batches: VecDeque<Vec<&Test>> = tests.chunks(TOGETHER).map(<[&Test]>::to_vec).collect();
    while let Some(batch) = batches.pop_front() {
        let (seen, end) = run_one(jars, subject, &batch, work)?;
        let missing: Vec<&Test> =
            batch.iter().copied().filter(|test| !seen.contains_key(&name(&test.class, &test.method))).collect();
        for (test, seen) in &seen {
            if let Seen::Failed(why) = seen {
                println!("{}#{} fails: {why}", test.0, test.1);
            }
        }
        all.extend(seen);
        match missing[..] {
            [test] if batch.len() == 1 => {
                println!("{}#{} ends its JVM: {end}", test.class, test.method);
                all.insert(name(&test.class, &test.method), Seen::Failed(end));
            }
            // One of them has ended the JVM. Each gets one of its own, to see which.
            _ => missing.iter().rev().for_each(|test| batches.push_front(vec![test])),
        }
        if tests.len() > TOGETHER {
            println!("{} of {} tests after {:.0} s", all.len(), tests.len(), begin.elapsed().as_secs_f64());
        }
    }
    Ok(all)
}

/// Runs one JVM; returns the results, and how it ended.
fn run_one(jars: &Jars, subject: &Subject, tests: &[&Test], work: &Path) -> Result<(BTreeMap<Name, Seen>, String)> {
    let results = work.join("results.tsv");
    fs::write(&results, "")?;
    let mut java = jars.java();
    java.arg(format!("-Djava.io.tmpdir={}", work.display()))
        .args(["org.junit.platform.console.ConsoleLauncher", "execute", "--disable-banner", "--details=none"])
        .arg("--config=junit.jupiter.extensions.autodetection.enabled=true")
        .args(tests.iter().map(|test| format!("--select-method={}", test.selector)))
        .env("NODE", subject.command.join("\n"))
        .env("PORTS", ports()?)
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

/// Where nodes listen. A reservation lasts until this process exits, so all JVMs share one.
fn ports() -> Result<&'static str> {
    static PORTS: OnceLock<String> = OnceLock::new();
    if let Some(ports) = PORTS.get() {
        return Ok(ports);
    }
    let ports = env::var("PORTS").or_else(|_| reserve_range(500))?;
    Ok(PORTS.get_or_init(|| ports))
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
