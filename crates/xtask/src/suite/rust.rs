//! Runs the Rust tests and counts them one by one.
//!
//! The executables run directly, because `cargo test` would wait for the lock of another build.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    thread,
};

use anyhow::{Context as _, Result, ensure};
use conformance::{
    checks::Context,
    dependencies::{Dependency, JSON_SCHEMA_SUITE, PYDANTIC, PYDANTIC_PREVIOUS, RE2J, REGISTRY_PYTHON, ZOD},
    report::{Outcome, Skip},
};
use testkit::process::succeeds;

use super::{
    builds::{self, LAKE, WORKSPACE},
    targets::TestTarget,
};

/// The command tests of `--quick`, besides those at the top level. They need one node and wait for no timer.
const QUICK_COMMANDS: &[&str] = &[
    "access::",
    "groups::",
    "habits::",
    "hanging::",
    "operating::one_node::",
    "produce::",
    "secure::",
    "transactions::",
];

/// The tests of `sim/tests/seeds.rs` that take the least time for what they cover.
const FEW_SEEDS: &[&str] = &["the_first_seeds_pass", "a_plan_gives_the_same_run"];

pub(super) const DIFFERENTIAL_TOOLS: &[Dependency] =
    &[RE2J, ZOD, PYDANTIC, PYDANTIC_PREVIOUS, REGISTRY_PYTHON, JSON_SCHEMA_SUITE];

/// Runs the executables of the current check.
pub(super) fn run(cx: &mut Context) -> Result<()> {
    run_binaries(cx, &[])
}

/// Runs the server's tests again, on the implementation that macOS uses.
pub(super) fn portable(cx: &mut Context) -> Result<()> {
    let mut commands = test_commands(cx, &[])?;
    commands.iter_mut().for_each(|command| _ = command.env("MILENA_TEST_PORTABLE", "1"));
    run_commands(cx, commands)
}

pub(super) fn seeds(cx: &mut Context) -> Result<()> {
    run_binaries(cx, FEW_SEEDS)
}

pub(super) fn simulator(cx: &mut Context) -> Result<()> {
    run_binaries(cx, &FEW_SEEDS.iter().flat_map(|name| ["--skip", name]).collect::<Vec<_>>())
}

/// This test is marked as ignored, because it needs Java.
pub(super) fn certificate_chains(cx: &mut Context) -> Result<()> {
    ensure!(succeeds("javac", &["--version"]), Skip::Missing("JDK 25".to_owned()));
    run_binaries(cx, &["--ignored"])
}

/// Runs the ignored tests of `milena-differential`. A test that needs the internals of another crate stays there:
/// ignore it, put `differential` in its name or module path, and list this check in [`TestTarget::checks`].
pub(super) fn differential(cx: &mut Context) -> Result<()> {
    // This reports missing software as a skip, which a test cannot do.
    DIFFERENTIAL_TOOLS.iter().try_for_each(|tool| tool.install().map(drop))?;
    let mut commands = test_commands(cx, &["--ignored"])?;
    for command in &mut commands {
        if !command.get_current_dir().is_some_and(|package| package.ends_with("differential")) {
            command.arg("differential");
        }
    }
    run_commands(cx, commands)
}

pub(super) fn commands(cx: &mut Context) -> Result<()> {
    // They mostly wait for nodes.
    let threads = &format!("--test-threads={}", (2 * thread::available_parallelism()?.get()).min(12))[..];
    if cx.options.quick {
        run_binaries(cx, &[threads, "--skip=::"])?;
        run_binaries(cx, &[&[threads], QUICK_COMMANDS].concat())?;
    } else {
        run_binaries(cx, &[threads])?;
    }
    for module in QUICK_COMMANDS {
        ensure!(cx.report.cases.iter().any(|case| case.name.starts_with(module)), "no test of {module} ran");
    }
    Ok(())
}

/// These command tests are marked as ignored, because a test cannot skip itself.
pub(super) fn full_disks(cx: &mut Context) -> Result<()> {
    let can_mount = succeeds("unshare", &["-Urm", "mount", "-t", "tmpfs", "tmpfs", "/tmp"]);
    ensure!(can_mount, Skip::Unsupported("permission to mount (unshare -Urm)".to_owned()));
    run_binaries(cx, &["--ignored", "::with_mounts_"])
}

/// This test is marked as ignored, because it needs Apache Kafka.
pub(super) fn jwt_validation(cx: &mut Context) -> Result<()> {
    ensure!(succeeds("javac", &["--version"]), Skip::Missing("JDK 25".to_owned()));
    run_binaries(cx, &["--ignored"])
}

pub(super) fn lake(cx: &mut Context) -> Result<()> {
    run_commands(cx, [cargo_test(LAKE)])
}

pub(super) fn doctests(cx: &mut Context) -> Result<()> {
    run_commands(cx, [cargo_test("--doc")])
}

fn cargo_test(target: &str) -> Command {
    let mut cargo = builds::linting_cargo();
    cargo.args(["test", "--no-fail-fast", target]).args(WORKSPACE);
    cargo
}

fn run_binaries(cx: &mut Context, args: &[&str]) -> Result<()> {
    let commands = test_commands(cx, args)?;
    run_commands(cx, commands)
}

fn test_commands(cx: &Context, args: &[&str]) -> Result<Vec<Command>> {
    let coordinator_logs = cx.coordinator_logs();
    let command = |(TestTarget { package, .. }, executable)| {
        let mut command = Command::new(executable);
        command.args(args).current_dir(package.directory()).env("CARGO_MANIFEST_DIR", package.directory());
        command.env("CARGO_PKG_NAME", &package.name).env("MILENA_KEEP_COORDINATOR_LOGS", &coordinator_logs);
        command
    };
    Ok(builds::test_executables(cx)?.into_iter().map(command).collect())
}

fn run_commands(cx: &mut Context, commands: impl IntoIterator<Item = Command>) -> Result<()> {
    // Printed last, because the summary shows the end of the log.
    let mut failure_details = Vec::new();
    for mut command in commands {
        let program = command.get_program().display().to_string();
        println!("== {program}");
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context(program.clone())?;
        let (failed_before, mut is_detail) = (cx.report.failed(), false);
        for line in BufReader::new(child.stdout.take().context("no standard output")?).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            match verdict(&line) {
                Some((name, true)) => {
                    cx.report.add(&cx.name, name, Outcome::Ok);
                    continue;
                }

                Some((name, false)) => cx.report.add(&cx.name, name, Outcome::Fail("failed".to_owned())),
                None if line.is_empty() => continue,
                None => {}
            }
            is_detail = (is_detail || line == "failures:") && !line.starts_with("test result:");
            if is_detail { failure_details.push(line) } else { println!("{line}") }
        }
        let status = child.wait()?;
        // It did not compile, or a test ended the whole process.
        if !status.success() && cx.report.failed() == failed_before {
            cx.report.add(&cx.name, &program, Outcome::Fail(status.to_string()));
        }
    }
    failure_details.iter().for_each(|line| println!("{line}"));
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
