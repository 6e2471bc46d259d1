//! The step that runs all Rust tests and counts them one by one.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::{Count, packages::succeeds};
use crate::{WORKSPACE, cargo, lint_if_wanted, target_directory};

/// The packages ship this feature. A full run compiles its libraries anyway, for the tests of `objects`.
pub(super) const FULL: &str = "--features=milena/full";

/// What a quick run leaves out, because it takes most of the time: the simulator, the proofs of the storage engine,
/// what each request costs, the object stores with their many libraries, and the programs that only our tests use.
const QUICK: &[&str] = &[
    // Only the proofs and the simulator gain by it, and it takes minutes.
    "--config=profile.dev.package.milena-broker.opt-level=0",
    "--config=profile.dev.package.milena-protocol.opt-level=0",
    "--config=profile.dev.package.milena-storage.opt-level=0",
    "--exclude=milena-bench",
    "--exclude=milena-conformance",
    "--exclude=milena-fault-disk",
    "--exclude=milena-fuzz",
    "--exclude=milena-objects",
    "--exclude=milena-sim",
    "--lib",
    "--test=allocations",
    "--test=commands",
    "--test=comments",
    "--test=layering",
    "--test=recorded",
    "--test=rooms",
    "--test=rules",
    "--test=second_opinion",
    "--",
    "--skip=effort::",
];

/// Runs `cargo test` for the workspace, and prints everything except tests that pass. `logs` is a folder for the logs
/// that the coordinators' tests write.
pub(super) fn run(is_quick: bool, logs: Option<&Path>, count: &mut Count) -> Result<()> {
    let mut tests = cargo();
    if let Some(logs) = logs {
        keep_logs_in(logs, &mut tests)?;
    }
    count_tests(tests, &[&WORKSPACE[..], if is_quick { QUICK } else { &[FULL] }].concat(), count)?;
    if is_quick {
        return Ok(());
    }
    // These tests are marked as ignored, because a test cannot leave itself out.
    if !succeeds("unshare", &["-Urm", "mount", "-t", "tmpfs", "tmpfs", "/tmp"]) {
        count.impossible.push("the advice for full disks: needs the right to mount (unshare -Urm)".to_owned());
        return Ok(());
    }
    count_tests(
        cargo(),
        &[&WORKSPACE[..], &[FULL, "--test=commands", "--", "--ignored", "::with_mounts_"]].concat(),
        count,
    )
}

const LAKE: &str = "--package=milena-lake";

/// With its tests among the targets, it has the libraries that they have built.
pub(super) const BUILD_LAKE: [&str; 5] = ["build", "-q", LAKE, "--bins", "--tests"];

pub(super) fn run_lake(count: &mut Count) -> Result<()> {
    count_tests(cargo(), &[LAKE], count)
}

/// The program `milena-lake`, built if necessary. Tests never optimise it, which would take four times as long.
pub(super) fn lake() -> Result<PathBuf> {
    let built = lint_if_wanted(cargo().args(BUILD_LAKE)).status();
    ensure!(built.context("starting cargo")?.success(), "milena-lake does not compile");
    Ok(target_directory()?.join("debug/milena-lake"))
}

fn count_tests(mut tests: Command, args: &[&str], count: &mut Count) -> Result<()> {
    let mut tests = lint_if_wanted(&mut tests)
        .args(["test", "--no-fail-fast"])
        .args(args)
        .stdout(Stdio::piped())
        .spawn()
        .context("starting cargo")?;
    let stdout = tests.stdout.take().context("no standard output")?;
    let failed_before = count.failed;
    for line in BufReader::new(stdout).split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        match verdict(&line) {
            Some((name, passed)) => {
                count.add(format!("test {name}"), passed);
                if !passed {
                    println!("{line}");
                }
            }
            None if line.trim().is_empty() => {}
            None => println!("{line}"),
        }
    }
    let status = tests.wait()?;
    // Something did not compile, or a test ended its whole process.
    if !status.success() && count.failed == failed_before {
        count.add("cargo test", false);
    }
    Ok(())
}

/// Lets the coordinators' tests keep the logs that they write in the folder `logs`, which they find empty.
fn keep_logs_in(logs: &Path, tests: &mut Command) -> Result<()> {
    if logs.exists() {
        fs::remove_dir_all(logs)?;
    }
    tests.env("MILENA_KEEP_COORDINATOR_LOGS", logs);
    Ok(())
}

/// Runs only the coordinators' tests, for the logs that they write.
pub(super) fn keep_coordinator_logs(logs: &Path, count: &mut Count) -> Result<()> {
    let mut tests = cargo();
    keep_logs_in(logs, &mut tests)?;
    // Not `-p milena-coordinator`, for the reason that `tool` has for `--workspace`. Only the coordinator has such
    // tests.
    tests.args(["test", "-q"]).args(WORKSPACE).args([FULL, "--lib", "--"]);
    tests.args(["group::tests::", "transaction::tests::", "share_state::tests::"]);
    let status = lint_if_wanted(&mut tests).stdout(Stdio::null()).status().context("starting cargo")?;
    count.add("the logs of the coordinator's tests", status.success());
    Ok(())
}

/// The result of one test, from a line of the test harness. An ignored test did not run, so it is not counted.
fn verdict(line: &str) -> Option<(&str, bool)> {
    let (name, outcome) = line.strip_prefix("test ")?.rsplit_once(" ... ")?;
    match outcome.trim() {
        "ok" => Some((name, true)),
        "FAILED" => Some((name, false)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::verdict;

    #[test]
    fn only_the_harness_own_lines_count() {
        assert_eq!(verdict("test a::b ... ok"), Some(("a::b", true)));
        assert_eq!(verdict("test src/lib.rs - a (line 3) - should panic ... ok").map(|found| found.1), Some(true));
        assert_eq!(verdict("test a::b ... FAILED"), Some(("a::b", false)));
        assert_eq!(verdict("test a::b ... ignored, needs an hour"), None);
        assert_eq!(verdict("test result: ok. 3 passed; 0 failed; 0 ignored"), None);
        assert_eq!(verdict("a test that prints ... ok"), None);
    }
}
