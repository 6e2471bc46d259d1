//! `cargo xtask arm` cross-builds `milena` for 64-bit ARM, and runs it under QEMU's user-mode emulation.
//!
//! That finds code that depends on x86, such as in checksums, cryptography and system calls. It does not test ARM's
//! weaker memory ordering.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use conformance::dependencies::ARM_TOOLS;
use testkit::process::{self, Background};

use crate::{cargo, root, target_directory};

const TARGET: &str = "aarch64-unknown-linux-gnu";
const TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Build without optimization, which takes less than half the time
    #[arg(long)]
    debug: bool,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    ARM_TOOLS.install()?;
    crate::run(Command::new("rustup").args(["target", "add", TARGET]))?;
    let mut build = cargo();
    build.args(["build", "--locked", "--package=milena", "--features=full", "--target", TARGET]);
    build.args((!options.debug).then_some("--release"));
    crate::run(build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", "aarch64-linux-gnu-gcc"))?;

    let profile = if options.debug { "debug" } else { "release" };
    let milena = Emulated(target_directory()?.join(TARGET).join(profile).join("milena"));
    let scratch = tempfile::tempdir()?;
    round_trip(&milena, &scratch.path().join("secure"))?;
    println!("ok: produced and consumed with TLS, SCRAM and each codec");
    open_fixture(&milena, &scratch.path().join("released"))?;
    println!("ok: read and extended the data of a release that ran on x86-64");
    Ok(())
}

/// The path of a binary for ARM.
struct Emulated(PathBuf);

impl Emulated {
    fn command(&self) -> Command {
        let mut qemu = Command::new("qemu-aarch64");
        qemu.args(["-L", "/usr/aarch64-linux-gnu"]).arg(&self.0);
        qemu
    }

    /// Runs `work` with the address of a development node, which must then shut down cleanly.
    fn with_node(&self, data: &Path, options: &[&str], work: impl FnOnce(&str) -> Result<()>) -> Result<()> {
        let mut dev = self.command();
        dev.args(["dev", "--port", "0", "--output", "json", "--data-dir"]).arg(data).args(options);
        let mut node = Background::start(&mut dev)?;
        let line = node.wait_for("JSON", TIMEOUT, |lines| lines.iter().find(|line| line.starts_with('{')).cloned())?;
        let ready: serde_json::Value = serde_json::from_str(&line)?;
        work(ready["bootstrap_servers"].as_str().with_context(|| format!("the node did not start: {line}"))?)?;
        let status = node.terminate(TIMEOUT)?;
        ensure!(status.success(), "the node failed with {status}: {:?}", node.lines());
        Ok(())
    }

    fn client(&self, connection: &[&str], words: &str, input: &str) -> Result<String> {
        let mut client = self.command();
        client.args(words.split(' ')).args(connection).args(["--timeout", "5m"]);
        process::run(&mut client, input, TIMEOUT)?.success().with_context(|| format!("milena {words}"))
    }
}

fn numbers(last: u32) -> String {
    (1..=last).map(|number| format!("{number}\n")).collect()
}

fn round_trip(milena: &Emulated, data: &Path) -> Result<()> {
    milena.with_node(data, &["--secure", "--topic", "orders"], |address| {
        let config = data.join("admin.properties").display().to_string();
        let connection = ["--bootstrap-server", address, "--command-config", &config];
        let (codecs, records) = (["none", "gzip", "snappy", "lz4", "zstd"], numbers(10_000));
        for codec in codecs {
            milena.client(&connection, &format!("produce orders --compression {codec}"), &records)?;
        }
        let consumed = milena.client(&connection, "consume orders", "")?;
        ensure!(consumed == records.repeat(codecs.len()), "the consumed records differ from the produced ones");
        Ok(())
    })
}

/// `make.sh` beside the archive lists its contents.
fn open_fixture(milena: &Emulated, data: &Path) -> Result<()> {
    fs::create_dir(data)?;
    let archive = root().join("crates/node/broker/tests/released/cb6007e/stopped.tar.gz");
    crate::run(Command::new("tar").arg("-xzmof").arg(archive).current_dir(data))?;
    milena.with_node(data, &[], |address| {
        let client = |words, input| milena.client(&["--bootstrap-server", address], words, input);
        let large: String = (0..60).map(|index| format!("{index:03} {}\n", "milena ".repeat(7000))).collect();
        ensure!(client("consume records --partition 0", "")? == large, "the records of partition 0 differ");
        client("produce records --partition 1", "21\n")?;
        ensure!(client("consume records --partition 1", "")? == numbers(21), "the records of partition 1 differ");
        Ok(())
    })
}
