//! The project's own commands: `cargo xtask …`.
//!
//! This crate depends on no other crate of the project, so it builds in seconds and works even while they do not
//! compile. Everything that deals with other people's software is in `conformance`, which runs as a separate program.

mod explore;
mod kerberos;
mod package;
mod suite;
mod transcript;

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};

#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask", about = "Tests and tools for working on Milena", disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    chore: Chore,
}

#[derive(Debug, Subcommand)]
enum Chore {
    /// Test everything: formatting, lints, Rust tests, then other people's Kafka clients
    Test(suite::Options),
    /// Look for bugs with random input: new seeds of the simulator, the fuzzer, and other tests of Apache Kafka
    Explore(explore::Options),
    /// Package the release build as a tar archive, a Debian package and a container image
    Package(package::Options),
    /// Fetch, start and stop Apache Kafka, and run its programs (`cargo xtask kafka --help`)
    #[command(disable_help_flag = true)]
    Kafka {
        /// Arguments of the command.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Run clusters of Milena and Apache Kafka while nodes die, restart and change (`cargo xtask clusters --help`)
    #[command(disable_help_flag = true)]
    Clusters {
        /// Arguments of the command.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Run Apache Kafka's own integration tests against Milena (`cargo xtask kafka-tests --help`)
    #[command(disable_help_flag = true)]
    KafkaTests {
        /// Arguments of the command.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Send the same requests to two brokers and show where their responses differ
    Transcript(transcript::Options),
}

fn main() -> Result<ExitCode> {
    match Cli::parse().chore {
        Chore::Test(options) => suite::run(&options),
        Chore::Explore(options) => explore::run(&options),
        Chore::Package(options) => package::run(&options).map(|()| ExitCode::SUCCESS),
        Chore::Kafka { args } => pass_on("kafka", &args),
        Chore::Clusters { args } => clusters(args),
        Chore::KafkaTests { args } => pass_on("kafka-tests", &args),
        Chore::Transcript(options) => transcript::run(&options),
    }
}

/// Runs clusters of the release build, unless the caller names another binary.
fn clusters(mut args: Vec<String>) -> Result<ExitCode> {
    let has_binary = args.iter().any(|arg| arg.starts_with("--milena") || arg == "--help" || arg == "-h");
    if !has_binary {
        let built = cargo().args(["build", "-q", "--release", "-p", "milena"]).status().context("starting cargo")?;
        ensure!(built.success(), "the release build failed");
        args.extend(["--milena".to_owned(), target_directory()?.join("release/milena").display().to_string()]);
    }
    if !args.iter().any(|arg| arg.starts_with("--fault-disk") || arg == "--help" || arg == "-h") {
        let fault_disk = tool("fault-disk")?.get_program().to_string_lossy().into_owned();
        args.extend(["--fault-disk".to_owned(), fault_disk]);
    }
    pass_on("clusters", &args)
}

/// Lets `conformance` run a command.
fn pass_on(command: &str, args: &[String]) -> Result<ExitCode> {
    let status = conformance()?.arg(command).args(args).status().context("starting conformance")?;
    Ok(ExitCode::from(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1)))
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("crates/xtask is two below the root").to_owned()
}

/// Cargo's target directory.
fn target_directory() -> Result<PathBuf> {
    let out = cargo().args(["metadata", "--no-deps", "--format-version", "1"]).output()?;
    let text = String::from_utf8(out.stdout)?;
    // Parsing the whole JSON document is not worth it for one field. Cargo escapes only characters that no sensible
    // path contains.
    let directory = text.split("\"target_directory\":\"").nth(1).and_then(|rest| rest.split('"').next());
    Ok(PathBuf::from(directory.context("cargo metadata names no target directory")?))
}

/// Whether this run lints the debug builds of our own crates while it compiles them.
///
/// Cargo keeps such builds apart from others, so within one run all have to be of the same kind.
static LINTS_DEBUG_BUILDS: AtomicBool = AtomicBool::new(false);

/// Sets `LINTS_DEBUG_BUILDS` for `build`.
fn lint_if_wanted(build: &mut Command) -> &mut Command {
    let wrapper = LINTS_DEBUG_BUILDS.load(Ordering::Relaxed).then(|| root().join("lints/rustc"));
    build.envs(wrapper.map(|wrapper| ("RUSTC_WORKSPACE_WRAPPER", wrapper)))
}

/// All crates but the other programs. Their libraries would turn on features in those of `milena`, which no release
/// has, and that for Kerberos needs packages of the system.
const WORKSPACE: [&str; 3] = ["--workspace", "--exclude=milena-lake", "--exclude=milena-kerberos"];

/// A cargo command in the root of the repository.
fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(root());
    cargo
}

/// A program with the lowest priority, in the root of the repository.
fn niced(program: impl AsRef<OsStr>) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(program).current_dir(root());
    nice
}

/// The program that runs other people's clients, built if necessary; the caller adds the arguments.
fn conformance() -> Result<Command> {
    tool("milena-conformance")
}

/// A program of the workspace, built if necessary, with the dependencies that `cargo test --workspace` has built.
///
/// With `-p`, cargo would pick the features that this program needs alone, and compile most dependencies once more.
/// With `--workspace` it picks them for all crates, and with a test among the targets also for their tests.
fn tool(name: &str) -> Result<Command> {
    let mut build = cargo();
    build.args(["build", "-q"]).args(WORKSPACE).args(["--bin", name, "--test", "layering"]);
    let built = lint_if_wanted(&mut build).status();
    ensure!(built.context("starting cargo")?.success(), "{name} does not compile");
    let mut tool = Command::new(target_directory()?.join("debug").join(name));
    tool.current_dir(root());
    Ok(tool)
}
