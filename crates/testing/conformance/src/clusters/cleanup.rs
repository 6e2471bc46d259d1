//! Retention and compaction between upgrades and rollbacks. Neither release may take the other's deletions for damage.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use testkit::wait::wait_until;

use super::cluster::{Cluster, NODE_TIMEOUT};

/// Broker configs that make both happen within seconds.
pub(super) const PROPERTIES: &str =
    "log.retention.check.interval.ms=500\nlog.initial.task.delay.ms=0\nlog.cleaner.backoff.ms=500\n";

const RETAINED: &str = "retained";
const COMPACTED: &str = "compacted";

/// The records of a round, each in its own batch. They fill several segments.
const RECORDS: usize = 24;

/// Two topics that lose segments in each round.
pub(super) struct Cleanup {
    /// All records so far, as `key:value`. Both topics get the same.
    records: Vec<String>,
}

impl Cleanup {
    pub(super) fn create(cluster: &Cluster) -> Result<Self> {
        let compact = "cleanup.policy=compact -c min.cleanable.dirty.ratio=0";
        for (topic, configs) in [(RETAINED, "retention.bytes=600"), (COMPACTED, compact)] {
            cluster.cli(&format!("topic create {topic} -p 1 -c internal.segment.bytes=300 -c {configs}"), "")?;
        }
        Ok(Self { records: Vec::new() })
    }

    /// Checks what the last round has left, produces more, and waits until every replica has cleaned up.
    pub(super) fn round(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.verify(cluster)?;
        let first = self.records.len();
        for offset in first..first + RECORDS {
            // Every third record survives compaction.
            let record = format!("{}:{offset}", if offset % 3 == 1 { offset } else { 0 });
            for topic in [RETAINED, COMPACTED] {
                cluster.cli(&format!("produce {topic} -k : --no-idempotence"), &record)?;
            }
            self.records.push(record);
        }
        for node in cluster.nodes() {
            let is_done = || Some(first_segment(&node.data())? > first && cleaned_offset(&node.data())? > first);
            wait_until("retention and compaction", NODE_TIMEOUT, || is_done()?.then_some(()))?;
        }
        self.verify(cluster)
    }

    fn verify(&self, cluster: &mut Cluster) -> Result<()> {
        let read = |topic| -> Result<Vec<String>> {
            Ok(cluster.cli(&format!("consume {topic} --format %k:%o\\n"), "")?.lines().map(str::to_owned).collect())
        };
        let (retained, compacted) = (read(RETAINED)?, read(COMPACTED)?);
        ensure!(
            self.records.ends_with(&retained) && retained.last() == self.records.last(),
            "{RETAINED} has {retained:?}"
        );
        let mut survivors = self.records.iter().skip(1).step_by(3).chain(self.records.last());
        ensure!(survivors.all(|record| compacted.contains(record)), "{COMPACTED} has {compacted:?}");
        // A repair would hide the mistake from consumers.
        for node in cluster.nodes() {
            let log = fs::read_to_string(node.log())?;
            let damage =
                log.lines().find(|line| line.contains("found corrupt records") || line.contains("milena.segments"));
            ensure!(damage.is_none(), "{}: {damage:?}", node.log().display());
        }
        Ok(())
    }
}

fn first_segment(data: &Path) -> Option<usize> {
    let files = fs::read_dir(data.join(format!("{RETAINED}-0"))).ok()?.flatten();
    files.filter_map(|file| file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()).min()
}

fn cleaned_offset(data: &Path) -> Option<usize> {
    let checkpoint = fs::read_to_string(data.join("cleaner-offset-checkpoint")).ok()?;
    checkpoint.lines().find_map(|line| line.strip_prefix(COMPACTED)?.strip_prefix(" 0 ")?.parse().ok())
}
