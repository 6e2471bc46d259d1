//! A producer that writes numbers with acks=all while nodes restart.

use std::{
    io::Write as _,
    process::{Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use testkit::process::Process;

use super::{output, wait_for};

const TOPIC: &str = "numbers";

/// How often the producer gets a number.
const PACE: Duration = Duration::from_millis(10);

/// Returns a `milena` command that has the options to reach the cluster.
type Client<'a> = &'a dyn Fn() -> Command;

pub(crate) struct Load<'a> {
    client: Client<'a>,
    producer: Process,
    /// The numbers end when this is dropped.
    running: Sender<()>,
    /// Returns how many numbers the producer got.
    feeder: JoinHandle<usize>,
}

impl<'a> Load<'a> {
    /// Creates a topic with the cluster's defaults, and returns once it has a record.
    pub(crate) fn start(client: Client<'a>) -> Result<Self> {
        let command = |words: &[&str]| {
            let mut command = client();
            command.args(words).args(["--timeout", "2m"]);
            command
        };
        output(&mut command(&["topic", "create", TOPIC, "--partitions", "6"]))?;
        let minimum = output(&mut command(&["config", "describe", "topic", TOPIC, "min.insync.replicas"]))?;
        let is_two = |line: &str| line.split_whitespace().take(2).eq(["min.insync.replicas", "2"]);
        ensure!(minimum.lines().any(is_two), "a record may be on one node only:\n{minimum}");
        let mut produce = command(&["produce", TOPIC, "--acks", "all", "--key-separator", ":", "--quiet"]);
        let mut producer = Process::spawn(produce.stdin(Stdio::piped()))?;
        let mut input = producer.stdin.take().context("no standard input")?;
        let (running, end) = mpsc::channel();
        let feeder = thread::spawn(move || {
            let mut feed = |number: &usize| writeln!(input, "{number}:{number}").is_ok();
            (0..).take_while(|number| end.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) && feed(number)).count()
        });
        wait_for("the topic has a record", || read(client)?.pop().context("it is empty"))?;
        Ok(Self { client, producer, running, feeder })
    }

    /// Ends the input. The cluster must acknowledge all of it.
    pub(crate) fn finish(mut self) -> Result<Written<'a>> {
        drop(self.running);
        let count = self.feeder.join().map_err(|_| anyhow!("a thread failed"))?;
        let status = self.producer.wait()?;
        ensure!(status.success(), "the producer failed with {status}");
        Ok(Written { client: self.client, count })
    }
}

/// The numbers that the cluster has acknowledged.
pub(crate) struct Written<'a> {
    client: Client<'a>,
    count: usize,
}

impl Written<'_> {
    /// Fails unless the topic has each number once.
    pub(crate) fn check(&self) -> Result<()> {
        // A new leader may not know yet how much is committed.
        wait_for("all records are readable", || {
            let mut numbers = read(self.client)?;
            numbers.sort_unstable();
            let (read, written) = (numbers.len(), self.count);
            ensure!(numbers.into_iter().eq(0..written), "the {read} records are not the {written} that were written");
            Ok(())
        })
    }
}

fn read(client: Client<'_>) -> Result<Vec<usize>> {
    let lines = output(client().args(["consume", TOPIC]))?;
    lines.lines().map(|line| line.parse().with_context(|| format!("{line:?} is not a number"))).collect()
}
