//! The builds that the checks share.
//!
//! Debug builds run Clippy while they compile, which costs a third of a separate pass. Its findings never stop a build:
//! they are reported as a case of their own.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use conformance::checks::Context;
use conformance::report::Skip;
use serde_json::Value;

use super::{is_ci, log_directory};
use crate::package::{self, output_of};
use crate::{build_milena, cargo, root, run};

/// All crates but the other two programs. Their libraries would enable features in those of `milena` that no release
/// has, and Kerberos needs system packages.
pub(super) const WORKSPACE: [&str; 3] = ["--workspace", "--exclude=milena-lake", "--exclude=milena-kerberos"];

/// The feature that the packages ship.
pub(super) const FULL: &str = "--features=milena/full";

/// At the dev profile's level 1, these crates call the unoptimized copies of generic functions in their dependencies.
/// Level 2 compiles too slowly for editing, but pays off when all simulations run.
pub(super) const SIMULATED: [&str; 4] = [
    "--config=profile.dev.package.milena-broker.opt-level=2",
    "--config=profile.dev.package.milena-protocol.opt-level=2",
    "--config=profile.dev.package.milena-sim.opt-level=2",
    "--config=profile.dev.package.milena-storage.opt-level=2",
];

/// `--quick` builds no simulator, object stores or test tools, and so gains little from optimization.
const QUICK: &[&str] = &[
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
    "--test=profiles",
    "--test=recorded",
    "--test=rooms",
    "--test=second_opinion",
];

/// An executable with Rust tests.
#[derive(Debug)]
pub(super) struct TestBinary {
    pub path: PathBuf,
    pub package: String,
    /// The directory of its crate.
    pub directory: PathBuf,
    /// Whether it comes from the crate's `tests` directory.
    pub is_integration: bool,
}

pub(super) fn milena(cx: &mut Context) -> Result<()> {
    if cx.options.dist {
        return dist(cx, "milena");
    }
    build_milena()?;
    cx.record("compiles", Ok(String::new()));
    Ok(())
}

/// Plain `cargo build` and `cargo test` lack the features that `full` and other crates enable in our other builds.
pub(super) fn default_features(cx: &mut Context) -> Result<()> {
    for targets in ["--bins", "--tests"] {
        run(cargo().args(["check", "--locked", "--release", targets]))?;
    }
    cx.record("compiles", Ok(String::new()));
    Ok(())
}

pub(super) fn tests(cx: &mut Context) -> Result<()> {
    let args = match cx.options.quick {
        true => [&["test", "--no-run"][..], &WORKSPACE, QUICK].concat(),
        false => [&["build", "--tests", "--bin=fault-disk", FULL][..], &WORKSPACE, &SIMULATED].concat(),
    };
    let artifacts = debug_build(cx, &args)?;
    // CI does not run `--quick`, so this is where a renamed target shows.
    for name in QUICK.iter().filter_map(|arg| arg.strip_prefix("--test=")) {
        ensure!(artifacts.iter().any(|test| test["target"]["name"] == name), "--quick names the missing test {name}");
    }
    Ok(fs::write(test_list()?, Value::from(artifacts).to_string())?)
}

/// Optimizing it would take four times as long.
pub(super) fn lake(cx: &mut Context) -> Result<()> {
    if cx.options.dist {
        return dist(cx, "milena-lake");
    }
    debug_build(cx, &["build", "--package=milena-lake", "--bins", "--tests"]).map(drop)
}

pub(super) fn kerberos(cx: &mut Context) -> Result<()> {
    conformance::dependencies::apt(&crate::kerberos::missing_packages())?;
    if cx.options.dist {
        return dist(cx, "milena-kerberos");
    }
    debug_build(cx, &["build", "--package=milena-kerberos"]).map(drop)
}

fn dist(cx: &mut Context, program: &str) -> Result<()> {
    cx.record("compiles", Ok(package::build(program)?.display().to_string()));
    Ok(())
}

/// Cargo with the settings of all debug builds, which only share their output if these agree.
pub(super) fn debug_cargo() -> Command {
    let mut cargo = cargo();
    // Debug information makes the build slower, and a panic names its line without it.
    cargo.arg("--locked").env("CARGO_PROFILE_DEV_DEBUG", "false");
    if clippy_version().is_some() {
        cargo.env("RUSTC_WORKSPACE_WRAPPER", root().join("lints/rustc"));
    }
    cargo
}

/// Returns cargo's messages about the test executables.
fn debug_build(cx: &mut Context, args: &[&str]) -> Result<Vec<Value>> {
    let mut cargo = debug_cargo().args(args).arg("--message-format=json").stdout(Stdio::piped()).spawn()?;
    let (mut artifacts, mut diagnostics) = (Vec::new(), BTreeSet::new());
    for line in BufReader::new(cargo.stdout.take().context("no standard output")?).lines() {
        let message: Value = serde_json::from_str(&line?)?;
        if let Some(text) = message["message"]["rendered"].as_str() {
            diagnostics.insert(text.to_owned());
        } else if message["profile"]["test"] == true {
            artifacts.push(message);
        }
    }
    let status = cargo.wait()?;
    diagnostics.iter().for_each(|text| print!("{text}"));
    ensure!(status.success(), "the build failed");
    cx.record("compiles", Ok(String::new()));
    cx.record("clippy", lint_result(clippy_version().as_deref(), diagnostics.len(), is_ci()));
    Ok(artifacts)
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

fn test_list() -> Result<PathBuf> {
    Ok(log_directory()?.join("test-binaries.json"))
}

/// What [`tests`] has built.
pub(super) fn test_binaries() -> Result<Vec<TestBinary>> {
    let binary = |artifact: &Value| {
        // `URL#NAME@VERSION`, or `URL#VERSION` if the directory has the package's name.
        let (url, fragment) = artifact["package_id"].as_str()?.rsplit_once('#')?;
        let package = fragment.split_once('@').map(|(name, _)| name).or(url.rsplit('/').next())?;
        Some(TestBinary {
            package: package.to_owned(),
            path: artifact["executable"].as_str()?.into(),
            directory: artifact["manifest_path"].as_str()?.strip_suffix("/Cargo.toml")?.into(),
            is_integration: artifact["target"]["kind"][0] == "test",
        })
    };
    let artifacts: Vec<Value> = serde_json::from_slice(&fs::read(test_list()?)?)?;
    artifacts
        .iter()
        .map(|artifact| binary(artifact).with_context(|| format!("unexpected artifact {artifact}")))
        .collect()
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
