//! The clients in `suites/failover/`, and what their output shows.
//!
//! Each program runs several *streams*. A stream has a client of its own, and repeats one operation with rising
//! sequence numbers. The programs print these lines, with tabs between the fields:
//!
//! | line | meaning |
//! |---|---|
//! | `ack KIND INDEX SEQUENCE UNIX_MS` | an operation has succeeded |
//! | `leader-change PARTITION` | a record has another leader epoch than the one before it |
//! | `error TEXT` | an operation has failed, and the stream continues |
//! | `wrong TEXT` | a response contradicts an acknowledgment |

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, bail, ensure};
use testkit::{kafka::SHORT_LIVED_JVM, process::Background};

use crate::{
    clusters::cluster::{Cluster, NODE_TIMEOUT},
    dependencies::PYTHON_CLIENTS,
    suite,
};

/// Each is also the name of the client's topic.
pub(super) const CLIENTS: [&str; 2] = ["java", "librdkafka"];

/// Node `n` leads the partitions `n - 1` and `n + 2`.
const ASSIGNMENT: &str = "1:2:3,2:3:1,3:1:2,1:3:2,2:1:3,3:2:1";

/// The six partitions have a producer and a consumer each. The four groups and four transactional IDs hash to different
/// partitions of the internal topics, so every node is a coordinator.
const STREAMS: usize = 20;

/// Each transaction writes to all of them.
const TRANSACTION_PARTITIONS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Produce,
    Consume,
    Commit,
    Transaction,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stream {
    pub(super) client: &'static str,
    pub(super) operation: Operation,
    /// The number of its partition, group or transactional ID.
    pub(super) index: usize,
}

#[derive(Clone, Copy, Debug)]
struct Ack {
    sequence: u64,
    at: SystemTime,
}

/// The longest time without an acknowledgment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pause {
    pub(super) duration: Duration,
    pub(super) is_ongoing: bool,
}

pub(super) struct Workload(Vec<(&'static str, Background)>);

impl Workload {
    /// Creates the topics, and waits until all streams are running.
    pub(super) fn start(cluster: &Cluster, class_path: &str) -> Result<Self> {
        cluster.cli(&format!("topic create java librdkafka --replica-assignment {ASSIGNMENT}"), "")?;
        let others = "java-transactions librdkafka-transactions";
        cluster.cli(&format!("topic create {others} --partitions {TRANSACTION_PARTITIONS}"), "")?;
        cluster.cli("topic create idle --partitions 1", "")?;
        let mut java = Command::new("java");
        java.args(SHORT_LIVED_JVM).args(["-Xmx512m", "-cp", class_path, "Workload"]);
        let mut python = Command::new(PYTHON_CLIENTS.install()?);
        python.args(["-B", "-u"]).arg(suite("failover/workload.py"));
        let start =
            |(client, mut command): (_, Command)| Ok((client, Background::start(command.arg(cluster.bootstrap()))?));
        let workload = Self(CLIENTS.into_iter().zip([java, python]).map(start).collect::<Result<_>>()?);
        workload.require_progress()?;
        Ok(workload)
    }

    fn lines(&self, word: &str) -> Vec<(&'static str, String)> {
        let all = self.0.iter().flat_map(|(client, program)| program.lines().into_iter().map(|line| (*client, line)));
        all.filter_map(|(client, line)| Some((client, line.strip_prefix(word)?.strip_prefix('\t')?.to_owned())))
            .collect()
    }

    fn acks(&self) -> Result<BTreeMap<Stream, Vec<Ack>>> {
        let mut acks = BTreeMap::<_, Vec<_>>::new();
        for (client, line) in self.lines("ack") {
            let (stream, ack) = parse_ack(client, &line).with_context(|| format!("{client} printed 'ack {line}'"))?;
            acks.entry(stream).or_default().push(ack);
        }
        Ok(acks)
    }

    /// Waits until every stream has completed a few more operations. Returns false after `limit`.
    pub(super) fn wait_for_progress(&self, limit: Duration) -> Result<bool> {
        let (since, deadline) = (SystemTime::now(), Instant::now() + limit);
        while Instant::now() < deadline {
            thread::sleep(Duration::from_millis(500));
            let has_progressed = |acks: &&Vec<Ack>| acks.iter().rev().nth(3).is_some_and(|ack| ack.at > since);
            if self.acks()?.values().filter(has_progressed).count() == STREAMS * CLIENTS.len() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn require_progress(&self) -> Result<()> {
        let since = SystemTime::now();
        if !self.wait_for_progress(NODE_TIMEOUT)? {
            let mut pauses = self.pauses(since)?;
            pauses.retain(|_, pause| pause.is_ongoing);
            bail!("some streams make no progress: {pauses:?}; the last error is {:?}", self.lines("error").last());
        }
        Ok(())
    }

    /// The longest pause of each stream since that time.
    pub(super) fn pauses(&self, since: SystemTime) -> Result<BTreeMap<Stream, Pause>> {
        let now = SystemTime::now();
        let longest = |acks: Vec<Ack>| {
            let times: Vec<_> = [since].into_iter().chain(acks.iter().map(|ack| ack.at.max(since))).collect();
            let pause = |from: SystemTime, to: SystemTime, is_ongoing| Pause {
                duration: to.duration_since(from).unwrap_or_default(),
                is_ongoing,
            };
            let ended = times.windows(2).map(|pair| pause(pair[0], pair[1], false));
            ended.fold(pause(times[times.len() - 1], now, true), Pause::max)
        };
        Ok(self.acks()?.into_iter().map(|(stream, acks)| (stream, longest(acks))).collect())
    }

    /// How often the partitions of one topic have changed their leader.
    pub(super) fn leader_changes(&self) -> usize {
        self.lines("leader-change").len()
    }

    /// Saves the output of the clients in this directory.
    pub(super) fn save(&self, dir: &Path) -> Result<()> {
        let save = |(client, program): &(_, Background)| {
            fs::write(dir.join(format!("{client}.log")), program.lines().join("\n"))
        };
        Ok(self.0.iter().try_for_each(save)?)
    }

    /// Stops the clients. Every acknowledged record must be in the log, once and in order.
    pub(super) fn verify(&mut self, cluster: &Cluster) -> Result<()> {
        self.0.iter_mut().try_for_each(|(_, program)| program.tell("stop"))?;
        for (client, program) in &mut self.0 {
            ensure!(program.wait(NODE_TIMEOUT)?.success(), "{client} has failed");
        }
        if let Some((client, wrong)) = self.lines("wrong").first() {
            bail!("{client}: {wrong}");
        }
        // The last transactions may still lack their markers.
        let deadline = Instant::now() + NODE_TIMEOUT;
        loop {
            match self.verify_logs(cluster) {
                Err(_) if Instant::now() < deadline => thread::sleep(Duration::from_secs(1)),
                result => return result,
            }
        }
    }

    fn verify_logs(&self, cluster: &Cluster) -> Result<()> {
        let mut stored = BTreeMap::<_, Vec<u64>>::new();
        let records = cluster
            .cli(r"consume --regex (java|librdkafka).* --isolation read_committed --format %t,%p,%k,%v\n", "")?;
        for line in records.lines() {
            let (place, sequence) = line.rsplit_once(',').context("a record without a value")?;
            stored.entry(place).or_default().push(sequence.parse()?);
        }
        for (Stream { client, operation, index }, acks) in self.acks()? {
            let places = match operation {
                Operation::Produce => vec![format!("{client},{index},{index}")],
                Operation::Transaction => {
                    (0..TRANSACTION_PARTITIONS).map(|at| format!("{client}-transactions,{at},{index}")).collect()
                }
                Operation::Consume | Operation::Commit => continue,
            };
            for place in places {
                let sequences = stored.get(&*place).map_or(&[][..], Vec::as_slice);
                ensure!(sequences.is_sorted_by(|a, b| a < b), "{place} has duplicate or reordered records");
                if let Some(lost) = acks.iter().find(|ack| sequences.binary_search(&ack.sequence).is_err()) {
                    bail!("{place} lacks the acknowledged record {}", lost.sequence);
                }
            }
        }
        Ok(())
    }
}

fn parse_ack(client: &'static str, line: &str) -> Option<(Stream, Ack)> {
    let [operation, index, sequence, unix_ms] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
    let operation = match operation {
        "produce" => Operation::Produce,
        "consume" => Operation::Consume,
        "commit" => Operation::Commit,
        "transaction" => Operation::Transaction,
        _ => return None,
    };
    let at = UNIX_EPOCH + Duration::from_millis(unix_ms.parse().ok()?);
    Some((Stream { client, operation, index: index.parse().ok()? }, Ack { sequence: sequence.parse().ok()?, at }))
}
