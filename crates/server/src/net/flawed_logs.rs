//! Finds the logs of this node that are damaged, or whose files were deleted.
//!
//! Such a replica stays in sync, because it has the newest records. So the metadata do not show it.

use std::{collections::BTreeSet, fs, io::ErrorKind, path::Path};

use broker::{node::Node, replicas::partition::Partition};
use protocol::types::{Monotonic, OffsetRange};
use tls::findings::{Flaw, FlawedLog};

/// The shortest pause between two looks, and what each partition adds to it.
const PAUSE_MS: u64 = 1000;
const PAUSE_EACH_MS: u64 = 10;

/// What the looks at the logs have found.
#[derive(Clone, Debug, Default)]
pub(super) struct FlawedLogs {
    pub(super) found: Vec<FlawedLog>,
    /// Whether all logs were open and checked. If not, there may be more.
    pub(super) is_complete: bool,
    /// All that the last look has seen. A log that is being moved or truncated lacks its files for a moment.
    seen: Vec<FlawedLog>,
    due: Monotonic,
}

impl FlawedLogs {
    /// Looks again, if that is due. This blocks.
    pub(super) fn next(self, node: &Node, now: Monotonic) -> Self {
        if now < self.due && self.is_complete {
            return self;
        }
        // Before the flaws, so that these include what the last check has found.
        let is_complete = node.replicas.has_checked_ends();
        if now < self.due && !is_complete {
            return self;
        }
        let mut pause_ms = PAUSE_MS;
        let partitions = node.replicas.topics.responsive().inspect(|_| pause_ms += PAUSE_EACH_MS);
        let mut seen = partitions.filter_map(|partition| flaw(&partition)).collect::<Vec<_>>();
        seen.sort_unstable();
        let is_sure = |log: &&FlawedLog| !is_recent(log.flaw) || self.seen.binary_search(log).is_ok();
        let found = seen.iter().filter(is_sure).cloned().collect::<Vec<_>>();
        for log in found.iter().filter(|log| is_recent(log.flaw) && self.found.binary_search(log).is_err()) {
            let partition = format_args!("{}-{}", log.topic, log.partition);
            tracing::error!(%partition, "files of an open log were deleted; see `milena cluster describe`");
        }
        let due = now.plus_ms(if found.len() < seen.len() { PAUSE_MS } else { pause_ms });
        Self { found, is_complete, seen, due }
    }
}

/// Whether the files were deleted while the log was open.
fn is_recent(flaw: Flaw) -> bool {
    matches!(flaw, Flaw::Deleted { .. } | Flaw::Missing { is_skipped: false, .. })
}

fn flaw(partition: &Partition) -> Option<FlawedLog> {
    let dir = partition.dir().filter(|dir| partition.is_open() && !dir.is_offline())?;
    let (topic, index) = (partition.topic(), partition.index());
    let damaged = || {
        let damage = partition.damage();
        let (first, end) = (damage.first()?.offsets.start, damage.last()?.offsets.end);
        Some(Flaw::Damaged { first: first.0, end: end.0, is_copied: end <= partition.copied() })
    };
    let skipped =
        |lost: OffsetRange| Flaw::Missing { first: lost.start.0, end: lost.end.0, is_skipped: true, is_copied: false };
    let flaw = deleted(partition, &dir.log_dir.path().join(format!("{topic}-{index}")))
        .or_else(damaged)
        .or_else(|| partition.lost_start().map(skipped))?;
    Some(FlawedLog { topic: topic.to_owned(), partition: index, flaw })
}

/// The segments of an open log that its directory lacks.
fn deleted(partition: &Partition, dir: &Path) -> Option<Flaw> {
    let segments = partition.segments().filter(|_| partition.size() > 0)?;
    let (active, bases) = (segments.last()?, bases_in(dir)?);
    let gone = || segments.iter().filter(|segment| !bases.contains(&segment.start.0));
    if !bases.contains(&active.start.0) {
        return Some(Flaw::Deleted { open_from: (gone().count() > 1).then_some(active.start.0) });
    }
    let (first, end) = (gone().next()?.start, gone().next_back()?.end);
    Some(Flaw::Missing { first: first.0, end: end.0, is_skipped: false, is_copied: end <= partition.copied() })
}

/// The base offsets of the segments in a directory; `None` if it cannot be read.
fn bases_in(dir: &Path) -> Option<BTreeSet<i64>> {
    let base = |file: fs::DirEntry| file.file_name().to_str()?.strip_suffix(".log")?.parse().ok();
    match fs::read_dir(dir) {
        Ok(files) => files.filter_map(|file| file.map(base).transpose()).collect::<Result<_, _>>().ok(),
        Err(error) => (error.kind() == ErrorKind::NotFound).then(BTreeSet::new),
    }
}
