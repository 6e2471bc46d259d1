//! Authentication and authorization over HTTP, with a real Keycloak. The cases are in `suites/identity/http_*.py`.

use std::time::Duration;

use anyhow::Result;
use testkit::{ports::reserve_range, process};

use super::{Context, python_script};
use crate::dependencies::{HTTP_PYTHON, KAFKA, KEYCLOAK, OPENSSL};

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

pub fn run(cx: &mut Context) -> Result<()> {
    OPENSSL.install()?;
    let mut script = python_script(&HTTP_PYTHON.install()?, "identity/http_checks.py");
    script.args([&cx.milena, &cx.home, &KEYCLOAK.install()?]).arg(KAFKA.kafka()?.class_path());
    cx.record_output(&process::run(script.env("PORTS", reserve_range(100)?), "", TIMEOUT)?, &CASES)
}
