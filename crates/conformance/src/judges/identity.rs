//! Do Kerberos, OAUTHBEARER and delegation tokens work with real servers and clients, and beside Apache Kafka?
//! `suites/identity/questions.py` asks.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};
use testkit::{ports::reserve_range, process};

use super::{Verdicts, verdicts};
use crate::{
    dependencies::{KAFKA, KCAT, KDC, OIDC_PROVIDER, OPENSSL, PYTHON_CLIENTS},
    suite,
};

const LIMIT: Duration = Duration::from_secs(1800);

const QUESTIONS: [&str; 5] = ["Kerberos", "brief tickets", "OAUTHBEARER", "Strimzi", "beside Apache Kafka"];

/// Asks the programs `milena` and `milena-kerberos`.
///
/// # Errors
/// A program cannot be installed, a linter finds something in it, or the judge does not answer.
pub fn judge(milena: &Path, kerberos: &Path, home: &Path) -> Result<Verdicts> {
    for dependency in [KDC, KCAT, OPENSSL] {
        dependency.install()?;
    }
    let (kafka, python, modules) = (KAFKA.kafka()?, PYTHON_CLIENTS.install()?, OIDC_PROVIDER.install()?);
    let mut ruff = Command::new(python.with_file_name("ruff"));
    run(ruff.args(["check", "--no-cache", "--line-length=120", "."]).current_dir(sources()))?;

    // `milena` takes the program beside it, and Node the packages beside its script.
    fs::create_dir_all(home)?;
    fs::copy(milena, home.join("milena"))?;
    symlink(kerberos.canonicalize()?, home.join("milena-kerberos"))?;
    symlink(&modules, home.join("node_modules"))?;
    fs::copy(sources().join("provider.mts"), home.join("provider.mts"))?;
    for (tool, options) in [("biome", "lint --error-on-warnings"), ("tsc", "--noCheck --module node16 --target es2022")]
    {
        let mut command = Command::new(modules.join(".bin").join(tool));
        run(command.args(options.split(' ')).arg("provider.mts").current_dir(home))?;
    }
    let mut questions = Command::new(python);
    questions.arg(sources().join("questions.py")).env("PORTS", reserve_range(200)?);
    questions.arg(home.join("milena")).arg(home).arg(kafka.class_path()).arg(home.join("provider.mjs"));
    verdicts(&process::run(&mut questions, "", LIMIT)?, &QUESTIONS, &home.join("output.txt"))
}

fn run(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    process::run(command, "", LIMIT)?.success().context(name)
}

fn sources() -> PathBuf {
    suite("identity")
}
