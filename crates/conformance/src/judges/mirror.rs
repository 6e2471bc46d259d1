//! Cluster mirroring with real sources and clients. The cases are in `suites/mirror`.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result};
use testkit::{ports::reserve_range, process};

use super::{Verdicts, verdicts};
use crate::{
    dependencies::{KAFKA_3, KAFKA_STREAMS, OPENSSL, PYTHON_CLIENTS},
    suite,
};

const TIMEOUT: Duration = Duration::from_secs(1800);

const CASES: [&str; 5] = [
    "migration from a secured Kafka 4",
    "migration from Kafka 3 with ZooKeeper",
    "switchover, disaster and failback",
    "schemas after a failback",
    "the drill in the guide",
];

/// # Errors
/// A dependency cannot be installed, the linter fails, or the script does not finish.
pub fn run(milena: &Path, home: &Path) -> Result<Verdicts> {
    OPENSSL.install()?;
    let (python, root) = (PYTHON_CLIENTS.install()?, suite(""));
    let mut ruff = Command::new(python.with_file_name("ruff"));
    ruff.args(["check", "--no-cache", "--line-length=120", "."]).current_dir(root.join("mirror"));
    process::run(&mut ruff, "", TIMEOUT)?.success().context("ruff")?;
    fs::create_dir_all(home)?;
    let mut script = Command::new(python);
    script.arg("-B").arg(root.join("mirror/checks.py")).args([milena, home]);
    script.args([KAFKA_STREAMS.kafka()?.class_path(), KAFKA_3.kafka()?.class_path()]);
    script.env("PYTHONPATH", root.join("identity")).env("PORTS", reserve_range(100)?);
    verdicts(&process::run(&mut script, "", TIMEOUT)?, &CASES, &home.join("output.txt"))
}
