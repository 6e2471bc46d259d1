//! Finds the logs of this node that are damaged, or whose files were deleted while it has them open.
//!
//! Such a replica stays in sync, because it has the newest records. So the metadata do not show it.

use std::{fs, io::ErrorKind, path::Path};

use broker::{node::Node, replicas::partition::Partition};
use protocol::types::Monotonic;
use tls::findings::{Flaw, FlawedLog};

/// The shortest pause between two looks, and what each partition adds to it.
const PAUSE_MS: u64 = 1000;
const PAUSE_EACH_MS: u64 = 10;

/// What the looks at the logs have found.
#[derive(Clone, Debug, Default)]
pub(super) struct FlawedLogs {
    pub(super) found: Vec<FlawedLog>,
    /// All that the last look has seen. A log that is being moved or truncated lacks its files for a moment.
    seen: Vec<FlawedLog>,
    due: Monotonic,
}

impl FlawedLogs {
    /// Looks again, if that is due. This blocks.
    pub(super) fn next(self, node: &Node, now: Monotonic) -> Self {
        if now < self.due {
            return self;
        }
        let mut pause_ms = PAUSE_MS;
        let partitions = node.replicas.topics.responsive().inspect(|_| pause_ms += PAUSE_EACH_MS);
        let mut seen = partitions.filter_map(|partition| flaw(&partition)).collect::<Vec<_>>();
        seen.sort_unstable();
        let is_sure = |log: &&FlawedLog| !log.is_deleted() || self.seen.binary_search(log).is_ok();
        let found = seen.iter().filter(is_sure).cloned().collect::<Vec<_>>();
        for log in found.iter().filter(|log| log.is_deleted() && self.found.binary_search(log).is_err()) {
            let partition = format_args!("{}-{}", log.topic, log.partition);
            tracing::error!(%partition, "the files of an open log were deleted; see `milena cluster describe`");
        }
        let due = now.plus_ms(if found.len() < seen.len() { PAUSE_MS } else { pause_ms });
        Self { found, seen, due }
    }
}

fn flaw(partition: &Partition) -> Option<FlawedLog> {
    let dir = partition.dir().filter(|dir| partition.is_open() && !dir.is_offline())?;
    let (topic, index) = (partition.topic(), partition.index());
    let flaw = if partition.size() > 0 && has_no_segment(&dir.log_dir.path().join(format!("{topic}-{index}"))) {
        Flaw::Deleted { open_from: partition.active_base().map(|base| base.0) }
    } else {
        let damage = partition.damage();
        let (first, end) = (damage.first()?.offsets.start, damage.last()?.offsets.end);
        Flaw::Damaged { first: first.0, end: end.0, is_copied: end <= partition.copied() }
    };
    Some(FlawedLog { topic: topic.to_owned(), partition: index, flaw })
}

fn has_no_segment(dir: &Path) -> bool {
    let is_segment = |file: fs::DirEntry| file.path().extension().is_some_and(|it| it == "log");
    match fs::read_dir(dir) {
        Ok(mut files) => !files.any(|file| file.map_or(true, is_segment)),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}
