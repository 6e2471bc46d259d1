//! Authentication and authorization over HTTP, with a real Keycloak. The cases are in `suites/identity/http_*.py`.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result};
use testkit::{ports::reserve_range, process};

use super::{Verdicts, verdicts};
use crate::{
    dependencies::{HTTP_PYTHON, KAFKA, KEYCLOAK, OPENSSL},
    suite,
};

const TIMEOUT: Duration = Duration::from_secs(1800);

const CASES: [&str; 10] = [
    "decisions match the Kafka port",
    "logs, quotas and advice",
    "subject ACLs",
    "Confluent's client with a token",
    "limits per user",
    "provider token shapes",
    "invalid ID tokens",
    "refresh and logout",
    "beside Apache Kafka",
    "Keycloak",
];

/// # Errors
/// A dependency cannot be installed, the linter fails, or the script does not finish.
pub fn run(milena: &Path, home: &Path) -> Result<Verdicts> {
    OPENSSL.install()?;
    let (python, keycloak) = (HTTP_PYTHON.install()?, KEYCLOAK.install()?);
    let sources = suite("identity");
    let mut ruff = Command::new(python.with_file_name("ruff"));
    ruff.args(["check", "--no-cache", "--line-length=120", "."]).current_dir(&sources);
    process::run(&mut ruff, "", TIMEOUT)?.success().context("ruff")?;
    fs::create_dir_all(home)?;
    let mut script = Command::new(python);
    script.arg("-B").arg(sources.join("http_checks.py")).args([milena, home, &keycloak]);
    script.arg(KAFKA.kafka()?.class_path()).env("PORTS", reserve_range(100)?);
    verdicts(&process::run(&mut script, "", TIMEOUT)?, &CASES, &home.join("output.txt"))
}
