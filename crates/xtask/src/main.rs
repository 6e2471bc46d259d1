//! The project's own commands: `cargo xtask …`.
//!
//! This crate depends on no product crate, so it works even while they do not compile. Everything that deals with
//! third-party software is in `conformance` and `testkit`.

mod arm;
mod chart;
mod explore;
mod kafka;
mod kerberos;
mod macos;
mod package;
mod podman;
mod suite;
mod transcript;
mod workspace;

use std::{
    env,
    ffi::OsStr,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use conformance::{clusters, kafka_tests};

#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask", about = "Tests and tools for working on Milena", disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    chore: Chore,
}

#[derive(Debug, Subcommand)]
enum Chore {
    /// Run every check: lints, Rust tests, Kafka clients, clusters and packages
    Test(suite::Options),
    /// Look for bugs with random input: new seeds of the simulator, the fuzzer, and other tests of Apache Kafka
    Explore(explore::Options),
    /// Package the release build as a tar archive, a Debian package and a container image
    Package(package::Options),
    /// Cross-build milena for 64-bit ARM, and test it under QEMU
    Arm(arm::Options),
    /// Type-check and lint the macOS build for Apple Silicon, without a Mac
    CheckMacos,
    /// Fetch, start and stop Apache Kafka, and run its programs
    #[command(subcommand)]
    Kafka(kafka::Action),
    Clusters(clusters::Options),
    /// Test the Helm chart on a Kubernetes control plane, with pods that Podman runs
    Chart(chart::Options),
    KafkaTests(kafka_tests::Options),
    /// Send the same requests to two brokers and show where their responses differ
    Transcript(transcript::Options),
}

fn main() -> Result<ExitCode> {
    match Cli::parse().chore {
        Chore::Test(options) => suite::run(options),
        Chore::Explore(options) => explore::run(&options),
        Chore::Package(options) => package::run(&options).map(|()| ExitCode::SUCCESS),
        Chore::Arm(options) => arm::run(&options).map(|()| ExitCode::SUCCESS),
        Chore::CheckMacos => macos::check().map(|()| ExitCode::SUCCESS),
        Chore::Kafka(action) => action.run().map(ExitCode::from),
        Chore::Clusters(options) => clusters(options).map(exit_code),
        Chore::Chart(options) => chart::run(options).map(exit_code),
        Chore::KafkaTests(options) => options.run(build_for_kafka_tests).map(exit_code),
        Chore::Transcript(options) => transcript::run(&options),
    }
}

fn exit_code(is_success: bool) -> ExitCode {
    if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Builds the programs that the options do not name, and runs the scenarios.
fn clusters(mut options: clusters::Options) -> Result<bool> {
    if options.milena.is_none() {
        options.milena = Some(build_milena()?);
    }
    if options.fault_disk.is_none() && options.scenarios().contains(&clusters::Scenario::Power) {
        run(cargo().args(["build", "--package=milena-fault-disk"]))?;
        options.fault_disk = Some(target_directory()?.join("debug/fault-disk"));
    }
    options.run()
}

/// The release build with the features that the packages ship.
fn build_milena() -> Result<PathBuf> {
    run(cargo().args(["build", "--locked", "--release", "--features=full"]))?;
    Ok(target_directory()?.join("release/milena"))
}

/// The Kerberos tests need `milena-kerberos` beside `milena`.
fn build_for_kafka_tests() -> Result<PathBuf> {
    match conformance::dependencies::apt(&kerberos::missing_packages()) {
        Ok(()) => run(cargo().args(["build", "--locked", "--release", "--package=milena-kerberos"]))?,
        Err(error) => eprintln!("warning: tests of Kerberos will fail: {error:#}"),
    }
    build_milena()
}

/// Runs a command, which must succeed.
fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let status = command.status().with_context(|| format!("starting {program}"))?;
    ensure!(status.success(), "{program} failed ({status})");
    Ok(())
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("crates/xtask is two below the root").to_owned()
}

/// The files below `directory`, in order, without Git's data and build output.
fn files_in(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in directory.read_dir()? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            files.push(entry.path());
        } else if entry.file_type()?.is_dir()
            && ![".git", "node_modules", "target"].iter().any(|it| entry.file_name() == *it)
        {
            files.extend(files_in(&entry.path())?);
        }
    }
    files.sort();
    Ok(files)
}

/// Cargo's target directory.
fn target_directory() -> Result<PathBuf> {
    Ok(workspace::Workspace::get()?.target_directory.clone())
}

/// A cargo command in the root of the repository.
fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(root());
    // `cargo run` has set these for xtask. The build script of `ring` watches them, so cargo would rebuild what the
    // same command has just built in a shell.
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// A program with the lowest priority, in the root of the repository.
fn niced(program: impl AsRef<OsStr>) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(program).current_dir(root());
    nice
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_command_line_is_consistent() {
        <super::Cli as clap::CommandFactory>::command().debug_assert();
    }
}
