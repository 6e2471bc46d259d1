//! Checks that are not clients. Each examines one thing: a data directory, a series of crashes, or the wire format.

pub mod application_tests;
pub mod configs;
pub mod connect;
pub mod console;
pub mod coordinators;
pub mod directories;
pub mod disks;
pub mod dump_log;
pub mod http_auth;
pub mod identity;
pub mod kill_9;
pub mod logins;
pub mod mirror;
pub mod moves;
pub mod numbers;
pub mod objects;
pub mod postgres_clients;
pub mod quotas;
pub mod recorded;
pub mod registry;
pub mod sql;
pub mod streams;
pub mod tables;
pub mod tiers;
pub mod wire;

use std::{fs, path::Path};

use anyhow::{Context, Result, anyhow, ensure};
use testkit::process::Output;

/// Questions, each with what was found or what is wrong.
pub type Verdicts = Vec<(&'static str, Result<String>)>;

/// Reads what a judge written in Java says: a line `question TAB ok|fail TAB detail` for each of `questions`. What it
/// prints on standard error is put into the file `all`.
fn verdicts(output: &Output, questions: &[&'static str], all: &Path) -> Result<Verdicts> {
    fs::write(all, &output.stderr)?;
    let mut verdicts = Vec::new();
    for line in output.stdout.lines() {
        let (question, verdict) = line.split_once('\t').with_context(|| format!("invalid line: {line}"))?;
        let question = questions.iter().find(|known| **known == question).context("unknown check")?;
        verdicts.push((
            *question,
            match verdict.split_once('\t') {
                Some(("ok", detail)) => Ok(detail.to_owned()),
                _ => Err(anyhow!("{verdict}; complete output in {}", all.display())),
            },
        ));
    }
    ensure!(output.status.success() && verdicts.len() == questions.len(), "{}: {}", output.status, output.tail());
    Ok(verdicts)
}
