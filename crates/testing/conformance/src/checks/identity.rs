//! Do Kerberos, OAUTHBEARER and delegation tokens work with real servers and clients, and beside Apache Kafka?
//! `suites/identity/questions.py` asks.

use std::{fs, os::unix::fs::symlink, process::Command, time::Duration};

use anyhow::{Context as _, Result};
use testkit::{ports::reserve_range, process};

use super::{Context, python_script};
use crate::{
    dependencies::{KAFKA, KCAT, KDC, OIDC_PROVIDER, OPENSSL, PYTHON_CLIENTS},
    suite,
};

const LIMIT: Duration = Duration::from_secs(1800);

const CASES: [&str; 5] = ["Kerberos", "brief tickets", "OAUTHBEARER", "Strimzi", "beside Apache Kafka"];

pub fn run(cx: &mut Context) -> Result<()> {
    for dependency in [KDC, KCAT, OPENSSL] {
        dependency.install()?;
    }
    let (kafka, python, modules) = (KAFKA.kafka()?, PYTHON_CLIENTS.install()?, OIDC_PROVIDER.install()?);

    // `milena` takes the program beside it, and Node the packages beside its script.
    let home = &cx.home;
    fs::copy(&cx.milena, home.join("milena"))?;
    symlink(cx.kerberos.canonicalize()?, home.join("milena-kerberos"))?;
    symlink(&modules, home.join("node_modules"))?;
    fs::copy(suite("identity/provider.mts"), home.join("provider.mts"))?;
    let mut tsc = Command::new(modules.join(".bin/tsc"));
    tsc.args(["--noCheck", "--module", "node16", "--target", "es2022", "provider.mts"]).current_dir(home);
    process::run(&mut tsc, "", LIMIT)?.success().context("tsc")?;

    let mut script = python_script(&python, "identity/questions.py");
    script.arg(home.join("milena")).arg(home).arg(kafka.class_path()).arg(home.join("provider.mjs"));
    cx.record_output(&process::run(script.env("PORTS", reserve_range(200)?), "", LIMIT)?, &CASES)
}
