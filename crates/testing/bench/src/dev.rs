//! `milena dev` on free ports, and the commands that read from it.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Instant,
};

use anyhow::{Context, Result, ensure};
use testkit::{dev, node::tail, process::Process};

use crate::{
    http::Http,
    usage::{children_cpu_seconds, cpu_seconds},
    wire::{Connection, Target, Topic},
};

/// A node with its registry and its console. It stops when we drop this.
#[derive(Debug)]
pub(crate) struct Dev {
    binary: PathBuf,
    pub(crate) home: PathBuf,
    pub(crate) target: Target,
    web: String,
    process: Process,
}

impl Drop for Dev {
    fn drop(&mut self) {
        // This first closes the input, at whose end the node stops cleanly.
        let _ = self.process.wait();
    }
}

impl Dev {
    /// Starts a node with the data in `home`, if there are any.
    pub(crate) fn start(binary: &Path, home: &Path) -> Result<Self> {
        Self::start_with(binary, home, &[])
    }

    /// The same with more options. Their paths begin in `home`.
    pub(crate) fn start_with(binary: &Path, home: &Path, options: &[&str]) -> Result<Self> {
        fs::create_dir_all(home)?;
        let log = home.join("node.log");
        let mut command = dev::Dev::command(binary, &home.join("data"));
        command.args(options).current_dir(home).stderr(File::create(&log)?);
        let dev::Dev { process, bootstrap_servers, ready } =
            dev::Dev::start(&mut command).with_context(|| tail(&log))?;
        let registry = ready["schema_registry_url"].as_str().and_then(|url| url.rsplit_once(':'));
        let web = format!("127.0.0.1:{}", registry.context("the node has no registry")?.1);
        let target = Target::ask(&bootstrap_servers, None)?;
        Ok(Self { binary: binary.to_owned(), home: home.to_owned(), target, web, process })
    }

    pub(crate) fn http(&self) -> Result<Http> {
        Http::open(&self.web)
    }

    pub(crate) fn connect(&self) -> Result<Connection> {
        Connection::open(&self.target)
    }

    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        cpu_seconds(&self.process.id().to_string())
    }

    /// A command of `milena` for this node.
    pub(crate) fn command(&self, name: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command.args([name, "--profile", "none", "-b", &self.target.address]);
        command.env_remove("MILENA_COMMAND_CONFIG").stdin(Stdio::null());
        command
    }

    /// Runs `milena consume`, which has to print `expected` so many times. Returns its seconds and its CPU seconds.
    pub(crate) fn consume(&self, words: &[&str], expected: &[u8], times: usize) -> Result<[f64; 2]> {
        let mut command = self.command("consume");
        command.args(words).stdout(Stdio::piped());
        let (cpu, begin) = (children_cpu_seconds()?, Instant::now());
        let mut child = command.spawn()?;
        let output = child.stdout.take().context("the command has no standard output")?;
        let compared = compare(BufReader::with_capacity(64 << 10, output), expected, times);
        let status = child.wait()?;
        let seconds = begin.elapsed().as_secs_f64();
        compared.with_context(|| format!("milena consume {}", words.join(" ")))?;
        ensure!(status.success(), "milena consume {}: {status}", words.join(" "));
        Ok([seconds, children_cpu_seconds()? - cpu])
    }
}

/// Writes a batch to the only partition of a topic.
pub(crate) fn append(connection: &mut Connection, topic: &Topic, batch: &[u8]) -> Result<()> {
    ensure!(connection.produce(&vec![(topic, vec![0])], batch)?.is_empty(), "{} refuses a batch", topic.name);
    Ok(())
}

/// Compares the output piece by piece, because keeping it would cost more than printing it.
fn compare(mut output: impl BufRead, expected: &[u8], times: usize) -> Result<()> {
    for _ in 0..times {
        let mut rest = expected;
        while !rest.is_empty() {
            let piece = output.fill_buf()?;
            let count = piece.len().min(rest.len());
            ensure!(count > 0, "it prints too little");
            let shown = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..count.min(300)]).into_owned();
            ensure!(piece[..count] == rest[..count], "it prints {:?}… in place of {:?}…", shown(piece), shown(rest));
            output.consume(count);
            rest = &rest[count..];
        }
    }
    ensure!(output.fill_buf()?.is_empty(), "it prints too much");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_expected_output_passes() {
        let passes = |output: &str| compare(BufReader::with_capacity(2, output.as_bytes()), b"abc", 2).is_ok();
        assert_eq!(["abcabc", "abcab", "abcabca", "abcaxc"].map(passes), [true, false, false, false]);
    }
}
