//! The builds that the checks share.
//!
//! They are parts of one build: each selects other targets of the same packages, with the same profile and features, so
//! no crate compiles twice. They run Clippy while they compile, which costs a third of a separate pass. Its findings
//! never stop a build: they are reported as a case of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use conformance::checks::Context;
use conformance::report::Skip;
use serde::Deserialize;
use serde_json::Value;

use super::{is_ci, plan::Plan, targets::TestTarget};
use crate::package::{self, output_of};
use crate::{cargo, root, run, workspace::Target};

/// The packages and features of every build. Kerberos is built alone, because it needs system packages.
pub(super) const WORKSPACE: [&str; 4] = [PROFILE, "--workspace", "--exclude=milena-kerberos", "--features=milena/full"];
const PROFILE: &str = "--profile=ci";

/// Cargo enables the features of dev-dependencies only if a test is selected. This one is small.
const WITH_TEST_FEATURES: &str = "--test=profiles";

/// Its dependencies take long to compile, so only the checks that need it wait for them.
pub(super) const LAKE: &str = "--bin=milena-lake";

/// The file in the scratch directory that lists what [`tests`] has built.
const EXECUTABLES: &str = "test-executables.json";

/// `--quick` builds no simulator, object stores or test tools, and so gains little from optimization.
const QUICK: &[&str] = &[
    "--workspace",
    "--config=profile.dev.package.milena-broker.opt-level=0",
    "--config=profile.dev.package.milena-coordinator-runtime.opt-level=0",
    "--config=profile.dev.package.milena-mirroring.opt-level=0",
    "--config=profile.dev.package.milena-protocol.opt-level=0",
    "--config=profile.dev.package.milena-quorum.opt-level=0",
    "--config=profile.dev.package.milena-replica-manager.opt-level=0",
    "--config=profile.dev.package.milena-server-common.opt-level=0",
    "--config=profile.dev.package.milena-storage.opt-level=0",
    "--config=profile.dev.package.milena-tiered-storage.opt-level=0",
    "--exclude=milena-bench",
    "--exclude=milena-conformance",
    "--exclude=milena-differential",
    "--exclude=milena-fault-disk",
    "--exclude=milena-fuzz",
    "--exclude=milena-kerberos",
    "--exclude=milena-lake",
    "--exclude=milena-objects",
    "--exclude=milena-sim",
    "--lib",
    "--test=allocations",
    "--test=commands",
    "--test=comments",
    "--test=layering",
    "--test=profiles",
    "--test=recorded",
    "--test=second_opinion",
];

pub(super) fn milena(cx: &mut Context) -> Result<()> {
    if cx.options.dist {
        return dist(cx, "milena");
    }
    let mut build = Build::default();
    build.program("--bin=milena")?;
    build.record(cx);
    Ok(())
}

/// Plain `cargo build` and `cargo test` lack the features that `full` and other crates enable in the other builds.
pub(super) fn default_features(cx: &mut Context) -> Result<()> {
    for targets in ["--bins", "--tests"] {
        run(cargo().args(["check", "--locked", PROFILE, targets]))?;
    }
    cx.record("compiles", Ok(String::new()));
    Ok(())
}

pub(super) fn tests(cx: &mut Context) -> Result<()> {
    // CI does not run `--quick`, so this is where a renamed target shows.
    for option in QUICK.iter().filter(|option| option.starts_with("--test=")) {
        ensure!(TestTarget::all()?.any(|test| test.target.option() == *option), "--quick names no test with {option}");
    }
    let (plan, mut build) = (Plan::load(&cx.scratch)?, Build::default());
    if cx.options.quick {
        build.cargo(&[&["test", "--no-run"], QUICK].concat())?;
    } else {
        build.program("--bin=fault-disk")?;
        let options: BTreeSet<_> = plan.test_targets()?.map(|test| test.target.option()).collect();
        if !options.is_empty() {
            build.tests(&options.iter().map(String::as_str).collect::<Vec<_>>())?;
        }
    }
    build.record(cx);
    Ok(fs::write(cx.scratch.join(EXECUTABLES), serde_json::to_vec(&build.tests)?)?)
}

pub(super) fn lake(cx: &mut Context) -> Result<()> {
    if cx.options.dist {
        return dist(cx, "milena-lake");
    }
    let mut build = Build::default();
    build.program(LAKE)?;
    build.tests(&[LAKE])?;
    build.record(cx);
    Ok(())
}

pub(super) fn kerberos(cx: &mut Context) -> Result<()> {
    conformance::dependencies::apt(&crate::kerberos::missing_packages())?;
    if cx.options.dist {
        return dist(cx, "milena-kerberos");
    }
    let mut build = Build::default();
    build.cargo(&["build", PROFILE, "--package=milena-kerberos"])?;
    build.record(cx);
    Ok(())
}

fn dist(cx: &mut Context, program: &str) -> Result<()> {
    cx.record("compiles", Ok(package::build(program)?.display().to_string()));
    Ok(())
}

/// Cargo with the settings of all builds, which only share their output if these agree.
pub(super) fn linting_cargo() -> Command {
    let mut cargo = cargo();
    // For `--quick`. Debug information makes the build slower, and a panic names its line without it.
    cargo.arg("--locked").env("CARGO_PROFILE_DEV_DEBUG", "false");
    if clippy_version().is_some() {
        cargo.env("RUSTC_WORKSPACE_WRAPPER", root().join("lints/rustc"));
    }
    cargo
}

/// Cargo's message about a target that it has built.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    target: Target,
    executable: Option<PathBuf>,
}

/// What one or more cargo commands have reported.
#[derive(Default)]
struct Build {
    /// The test executables, by [ID](TestTarget::id).
    tests: BTreeMap<String, PathBuf>,
    /// Each command repeats those of the crates that it shares with an earlier one.
    diagnostics: BTreeSet<String>,
}

impl Build {
    fn program(&mut self, target: &str) -> Result<()> {
        self.cargo(&[&["build", target, WITH_TEST_FEATURES][..], &WORKSPACE].concat())
    }

    fn tests(&mut self, targets: &[&str]) -> Result<()> {
        self.cargo(&[&["test", "--no-run"], targets, &WORKSPACE].concat())
    }

    fn cargo(&mut self, args: &[&str]) -> Result<()> {
        let mut cargo = linting_cargo().args(args).arg("--message-format=json").stdout(Stdio::piped()).spawn()?;
        for line in BufReader::new(cargo.stdout.take().context("no standard output")?).lines() {
            let message: Value = serde_json::from_str(&line?)?;
            if let Some(text) = message["message"]["rendered"].as_str() {
                if self.diagnostics.insert(text.to_owned()) {
                    print!("{text}");
                }
            } else if message["profile"]["test"] == true {
                let Artifact { manifest_path, target, executable } = serde_json::from_value(message)?;
                let is_built = |test: &TestTarget| {
                    test.package.manifest_path == manifest_path && test.target.option() == target.option()
                };
                self.tests.extend(TestTarget::all()?.find(is_built).map(TestTarget::id).zip(executable));
            }
        }
        ensure!(cargo.wait()?.success(), "the build failed");
        Ok(())
    }

    fn record(&self, cx: &mut Context) {
        cx.record("compiles", Ok(String::new()));
        cx.record("clippy", lint_result(clippy_version().as_deref(), self.diagnostics.len(), is_ci()));
    }
}

/// The version of the compiler inside Clippy, if that is installed.
fn clippy_version() -> Option<String> {
    let text = output_of(Command::new("clippy-driver").args(["--rustc", "--version"])).ok()?;
    text.split(' ').nth(1).map(str::to_owned)
}

/// Each Rust release adds lints, which must not fail a user's run of an unchanged checkout.
fn lint_result(version: Option<&str>, warnings: usize, is_ci: bool) -> Result<String> {
    const PINNED: &str = env!("CARGO_PKG_RUST_VERSION");
    let version = version.ok_or_else(|| Skip::Missing("Clippy (rustup component add clippy)".to_owned()))?;
    ensure!(
        warnings == 0 || is_ci || version.starts_with(&format!("{PINNED}.")),
        Skip::Missing(format!("Rust {PINNED}, as in CI; the log has {warnings} warnings from Rust {version}"))
    );
    ensure!(warnings == 0, "{warnings} warnings");
    Ok(String::new())
}

/// The executables that the current check has to run. `--quick` builds only some of them.
pub(super) fn test_executables(cx: &Context) -> Result<Vec<(TestTarget, PathBuf)>> {
    let mut built: BTreeMap<String, PathBuf> = serde_json::from_slice(&fs::read(cx.scratch.join(EXECUTABLES))?)?;
    let plan = Plan::load(&cx.scratch)?;
    let tests = plan.test_targets()?.filter(|test| test.checks().contains(&cx.name.as_str()));
    Ok(tests.filter_map(|test| Some((test, built.remove(&test.id())?))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_fail_only_in_ci_and_on_the_pinned_toolchain() {
        let pinned = concat!(env!("CARGO_PKG_RUST_VERSION"), ".1");
        let is_skipped = |version, is_ci| lint_result(version, 1, is_ci).unwrap_err().is::<Skip>();
        assert!(!is_skipped(Some(pinned), false) && !is_skipped(Some("1.999.0"), true));
        assert!(is_skipped(Some("1.999.0"), false) && is_skipped(None, false));
        assert!(lint_result(Some("1.999.0"), 0, false).is_ok());
    }
}
