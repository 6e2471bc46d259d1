//! Finds the logs of this node that are damaged, or whose files were deleted or cannot be opened.
//!
//! Such a replica stays in sync, because it has the newest records. So the metadata do not show it.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use broker::{node::Node, replicas::partition::Partition};
use protocol::types::{Monotonic, OffsetRange};
use rustix::fs::{Access, access};
use tls::findings::{Flaw, FlawedLog};

/// The shortest pause between two looks, and what each partition and each segment add to it.
const PAUSE_MS: u64 = 1000;
const PAUSE_EACH_MS: u64 = 10;
const PAUSE_SEGMENT_MS: u64 = 1;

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
        let (mut segments, mut obstacles) = (0, Vec::new());
        let flawed = partitions.filter_map(|partition| flaw(&partition, &mut segments, &mut obstacles));
        let mut seen = flawed.collect::<Vec<_>>();
        pause_ms += segments * PAUSE_SEGMENT_MS;
        seen.sort_unstable();
        let is_sure = |log: &&FlawedLog| !is_recent(log.flaw) || self.seen.binary_search(log).is_ok();
        let found = seen.iter().filter(is_sure).cloned().collect::<Vec<_>>();
        for log in found.iter().filter(|log| is_recent(log.flaw) && self.found.binary_search(log).is_err()) {
            let partition = format_args!("{}-{}", log.topic, log.partition);
            match obstacles.iter().find(|(of, _)| of == log) {
                Some((_, (path, error))) => {
                    tracing::error!(%partition, path = %path.display(), %error, "a file of an open log cannot be used");
                }
                None => tracing::error!(%partition, "files of an open log were deleted; see `milena cluster describe`"),
            }
        }
        let due = now.plus_ms(if found.len() < seen.len() { PAUSE_MS } else { pause_ms });
        Self { found, is_complete, seen, due }
    }
}

/// Whether it has happened to the files while the log was open.
fn is_recent(flaw: Flaw) -> bool {
    matches!(flaw, Flaw::Deleted { .. } | Flaw::Missing { is_skipped: false, .. } | Flaw::Unusable)
}

/// What cannot be opened, and why.
type Obstacle = (PathBuf, io::Error);

/// Also counts the `segments`, and notes the obstacle of an unusable log.
fn flaw(partition: &Partition, segments: &mut u64, obstacles: &mut Vec<(FlawedLog, Obstacle)>) -> Option<FlawedLog> {
    let dir = partition.dir().filter(|dir| partition.is_open() && !dir.is_offline())?;
    let (topic, index) = (partition.topic(), partition.index());
    let damaged = || {
        let damage = partition.damage();
        let (first, end) = (damage.first()?.offsets.start, damage.last()?.offsets.end);
        Some(Flaw::Damaged { first: first.0, end: end.0, is_copied: end <= partition.copied() })
    };
    let skipped =
        |lost: OffsetRange| Flaw::Missing { first: lost.start.0, end: lost.end.0, is_skipped: true, is_copied: false };
    let log = |flaw| FlawedLog { topic: topic.to_owned(), partition: index, flaw };
    // The log first: it may get a new segment in between.
    let known = partition.segments().filter(|_| partition.size() > 0).unwrap_or_default();
    let bases = match bases_in(&dir.log_dir.path().join(format!("{topic}-{index}"))) {
        Ok(bases) => bases,
        Err(obstacle) => {
            obstacles.push((log(Flaw::Unusable), obstacle));
            return Some(log(Flaw::Unusable));
        }
    };
    *segments += known.len() as u64;
    let deleted = bases.and_then(|bases| deleted(partition, &known, &bases));
    deleted.or_else(damaged).or_else(|| partition.lost_start().map(skipped)).map(log)
}

/// The segments of an open log that its directory lacks.
fn deleted(partition: &Partition, segments: &[OffsetRange], bases: &BTreeSet<i64>) -> Option<Flaw> {
    let active = segments.last()?;
    let gone = || segments.iter().filter(|segment| !bases.contains(&segment.start.0));
    if !bases.contains(&active.start.0) {
        return Some(Flaw::Deleted { open_from: (gone().count() > 1).then_some(active.start.0) });
    }
    let (first, end) = (gone().next()?.start, gone().next_back()?.end);
    Some(Flaw::Missing { first: first.0, end: end.0, is_skipped: false, is_copied: end <= partition.copied() })
}

/// The base offsets of the segments in a directory; `None` if it cannot be listed for now, as without descriptors.
fn bases_in(dir: &Path) -> Result<Option<BTreeSet<i64>>, Obstacle> {
    let check = |path: &Path, needed| match access(path, needed).map_err(io::Error::from) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err((path.to_owned(), error)),
        // Retention may have deleted it just now.
        _ => Ok(()),
    };
    check(dir, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK)?;
    let files = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotADirectory => return Err((dir.to_owned(), error)),
        Err(error) => return Ok((error.kind() == ErrorKind::NotFound).then(BTreeSet::new)),
        Ok(files) => files,
    };
    let mut bases = BTreeSet::new();
    for file in files {
        let Ok(file) = file else { return Ok(None) };
        let name = file.file_name();
        let Some((base, ending)) = name.to_str().and_then(|name| name.split_once('.')) else { continue };
        let (Ok(base), "log" | "index" | "timeindex" | "txnindex") = (base.parse::<i64>(), ending) else { continue };
        if file.file_type().is_ok_and(|kind| kind.is_dir()) {
            return Err((file.path(), ErrorKind::IsADirectory.into()));
        }
        check(&file.path(), Access::READ_OK)?;
        bases.extend((ending == "log").then_some(base));
    }
    Ok(Some(bases))
}
