//! Runs `milena dev` on free ports.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::process::Process;

/// A `milena dev` that is ready for clients.
#[derive(Debug)]
pub struct Dev {
    /// It stops cleanly when its input is closed, which `wait` does first.
    pub process: Process,
    pub bootstrap_servers: String,
    /// The line that it printed when it was ready.
    pub ready: Value,
}

impl Dev {
    /// The command for [`Dev::start`], to which a caller can add options.
    #[must_use]
    pub fn command(milena: impl AsRef<Path>, data: &Path) -> Command {
        let mut command = Command::new(milena.as_ref());
        command.args(["dev", "--port", "0", "--until-input-ends", "--output", "json", "--data-dir"]).arg(data);
        command
    }

    /// # Errors
    /// The program exits before it is ready.
    pub fn start(command: &mut Command) -> Result<Self> {
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let mut line = String::new();
        if BufReader::new(process.stdout.as_mut().context("no standard output")?).read_line(&mut line)? == 0 {
            bail!("milena dev exited before it was ready ({})", process.wait()?);
        }
        let ready: Value = serde_json::from_str(&line).with_context(|| format!("milena dev printed {line}"))?;
        let bootstrap_servers = ready["bootstrap_servers"].as_str().context("no bootstrap servers")?.to_owned();
        Ok(Self { process, bootstrap_servers, ready })
    }
}
