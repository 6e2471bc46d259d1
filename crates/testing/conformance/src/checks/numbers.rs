//! An idempotent Java producer that sends numbers without pause, with five concurrent requests, whatever happens to the
//! node; then it reads everything back (`suites/clients/java/OnceInOrder.java`).

use std::{process::Command, time::Duration};

use anyhow::{Result, bail};
use testkit::{node::Node, process::Background};

use crate::dependencies::KAFKA;

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// The topic of the numbers.
pub(crate) const TOPIC: &str = "numbers";
/// The group that reads them, in clusters.
pub(crate) const GROUP: &str = "readers";
/// The number of partitions of [`TOPIC`].
pub(crate) const PARTITIONS: i32 = 3;

/// The running producer.
#[derive(Debug)]
pub(crate) struct Numbers(Background);

/// The longest times in which nothing happened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pause {
    /// Without an acknowledgement, in milliseconds.
    pub producer_ms: u64,
    /// Without a record for the group, in milliseconds.
    pub group_ms: u64,
}

impl Numbers {
    /// Starts the producer for `node`, which must be running.
    ///
    /// # Errors
    /// Fails if Java cannot start.
    pub(crate) fn start(class_path: &str, node: &Node) -> Result<Self> {
        Self::start_with(class_path, &node.address(), &[])
    }

    /// Starts the producer for a cluster. `settings` are environment variables that `OnceInOrder.java` explains.
    ///
    /// # Errors
    /// Fails if Java cannot start.
    pub(crate) fn start_with(class_path: &str, bootstrap: &str, settings: &[(&str, &str)]) -> Result<Self> {
        let mut java = Command::new("java");
        java.args(KAFKA.kafka()?.client_options())
            .args(["-Xmx1g", "-cp", class_path, "OnceInOrder"])
            .env("BOOTSTRAP", bootstrap);
        java.envs(settings.iter().copied());
        Background::start(&mut java).map(Self)
    }

    /// The longest pauses since the last call.
    ///
    /// # Errors
    /// Fails if the producer does not answer.
    pub(crate) fn pause(&mut self) -> Result<Pause> {
        let asked = pauses(&self.0.lines()).len();
        self.0.tell("pause")?;
        self.0.wait_for("pause", WAIT_TIMEOUT, |lines| pauses(lines).get(asked).copied())
    }

    /// Waits until `count` more records are acknowledged.
    ///
    /// # Errors
    /// Fails if that takes too long.
    pub(crate) fn wait_for_more(&self, count: u64) -> Result<()> {
        let before = acknowledged(&self.0.lines());
        let what = format!("{count} more acknowledged records, after {before}");
        self.0.wait_for(&what, WAIT_TIMEOUT, |lines| (acknowledged(lines) >= before + count).then_some(()))
    }

    /// Stops the producer and lets it read everything back; returns its summary.
    ///
    /// # Errors
    /// Fails if a send failed, or if a record is lost, duplicated or out of order.
    pub(crate) fn finish(mut self) -> Result<String> {
        self.0.tell("finish")?;
        let verdict = self.0.wait_for("verdict", 2 * WAIT_TIMEOUT, |lines| {
            lines.iter().find_map(|line| line.strip_prefix("verdict\t").map(str::to_owned))
        })?;
        self.0.wait(WAIT_TIMEOUT)?;
        match verdict.split_once('\t') {
            Some(("ok", detail)) => Ok(detail.to_owned()),
            _ => bail!("{verdict}"),
        }
    }
}

fn pauses(lines: &[String]) -> Vec<Pause> {
    let pause = |line: &String| {
        let (producer_ms, group_ms) = line.strip_prefix("pause\t")?.split_once('\t')?;
        Some(Pause { producer_ms: producer_ms.parse().ok()?, group_ms: group_ms.parse().ok()? })
    };
    lines.iter().filter_map(pause).collect()
}

fn acknowledged(lines: &[String]) -> u64 {
    let last = lines.iter().rev().find_map(|line| line.strip_prefix("acknowledged\t"));
    last.and_then(|count| count.parse().ok()).unwrap_or(0)
}
