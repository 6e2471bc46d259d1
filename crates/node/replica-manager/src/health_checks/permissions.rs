//! Finds files that exist but that the node could not open. It would otherwise notice only when it needs them, which
//! may be at the next election.

use std::{io::ErrorKind, path::Path};

use metadata::topic_name::CLUSTER_METADATA;
use protocol::{sorted::SortedSet, types::Offset};
use storage::{
    DiskError,
    disk::{Entry, Inspector, Permission},
    files::{self, Access},
};

/// The files of a segment, which are opened for writing even to read them. Operators may keep other files beside them.
const SEGMENT_EXTENSIONS: [&str; 5] = ["log", "index", "timeindex", "txnindex", "snapshot"];

/// Kafka's files. [`files`] lists Milena's own.
const IN_LOG: &[(&str, Access)] =
    &[("partition.metadata", Access::Read), ("leader-epoch-checkpoint", Access::Read), ("quorum-state", Access::Read)];
const IN_LOG_DIR: &[(&str, Access)] = &[
    ("meta.properties", Access::Read),
    ("recovery-point-offset-checkpoint", Access::Read),
    ("replication-offset-checkpoint", Access::Read),
    ("log-start-offset-checkpoint", Access::Read),
    ("cleaner-offset-checkpoint", Access::Read),
    (".lock", Access::Write),
];

/// What the directory of one log contains.
pub(super) struct LogFiles {
    /// The base offsets of its segments; `None` if the directory cannot be listed.
    pub(super) segments: Option<SortedSet<Offset>>,
    /// How many entries the directory has.
    pub(super) count: usize,
    /// The first path that cannot be opened.
    pub(super) error: Option<DiskError>,
}

/// The first inaccessible path in a log directory. Covers the metadata log, but no other partition.
pub(super) fn check_log_dir(disk: &dyn Inspector, dir: &Path) -> Option<DiskError> {
    let mut known = IN_LOG_DIR.iter().chain(files::IN_LOG_DIR);
    check(disk, dir, Permission::Directory)
        .or_else(|| known.find_map(|(name, access)| check_file(disk, &dir.join(name), *access)))
        .or_else(|| check_log(disk, &dir.join(format!("{CLUSTER_METADATA}-0"))).error)
}

pub(super) fn check_log(disk: &dyn Inspector, dir: &Path) -> LogFiles {
    let entries = match disk.entries(dir) {
        Ok(entries) => entries,
        Err(error) if error.is_missing() => Vec::new(),
        Err(error) => return LogFiles { segments: None, count: 0, error: Some(error).filter(is_persistent) },
    };
    let segment_files = entries.iter().filter_map(|entry| parse_segment_file(&entry.name));
    LogFiles {
        segments: Some(segment_files.filter(|(_, extension)| *extension == "log").map(|(base, _)| base).collect()),
        count: entries.len(),
        error: check(disk, dir, Permission::Directory)
            .or_else(|| entries.iter().find_map(|entry| check_log_entry(disk, dir, entry))),
    }
}

fn parse_segment_file(name: &str) -> Option<(Offset, &str)> {
    let (base, extension) = name.split_once('.')?;
    (base.len() == 20 && SEGMENT_EXTENSIONS.contains(&extension)).then_some((Offset(base.parse().ok()?), extension))
}

fn check_log_entry(disk: &dyn Inspector, dir: &Path, entry: &Entry) -> Option<DiskError> {
    let path = dir.join(&entry.name);
    let access = if parse_segment_file(&entry.name).is_some() {
        if entry.is_dir {
            return Some(DiskError::new("open", &path, ErrorKind::IsADirectory));
        }
        Access::Write
    } else if entry.name.strip_suffix(".checkpoint").is_some_and(|id| id.len() == 31) {
        // Apache Kafka makes its metadata snapshots read-only.
        Access::Read
    } else {
        IN_LOG.iter().chain(files::IN_LOG).find(|(name, _)| *name == entry.name)?.1
    };
    check_file(disk, &path, access)
}

fn check_file(disk: &dyn Inspector, path: &Path, access: Access) -> Option<DiskError> {
    match access {
        Access::None => None,
        Access::Read => check(disk, path, Permission::Read),
        Access::Write => check(disk, path, Permission::ReadWrite),
    }
}

fn check(disk: &dyn Inspector, path: &Path, permission: Permission) -> Option<DiskError> {
    disk.check_access(path, permission).err().filter(is_persistent)
}

/// Retention may have just deleted the file, and a shortage of descriptors or memory is temporary.
fn is_persistent(error: &DiskError) -> bool {
    !error.is_missing() && !error.is_shortage() && error.source.kind() != ErrorKind::Interrupted
}
