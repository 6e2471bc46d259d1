//! Finds the files of a node that are there, but that it could not open. It notices that only when it needs them, which
//! may be at the next election.

use std::{
    collections::BTreeSet,
    fs::{self, DirEntry},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Access, access},
    io::Errno,
};
use storage::files;

/// The files that a node opens for writing, also to read them. People keep others beside them.
const OF_A_SEGMENT: [&str; 5] = ["log", "index", "timeindex", "txnindex", "snapshot"];

/// Kafka's files that it reads, and replaces by a rename. [`files`] lists Milena's own.
const OF_A_LOG: [&str; 3] = ["partition.metadata", "leader-epoch-checkpoint", "quorum-state"];
const OF_A_DIR: [&str; 5] = [
    "meta.properties",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
];

/// What cannot be opened, and why.
pub(super) type Obstacle = (PathBuf, io::Error);

/// Retention may have deleted a file just now, and a shortage of the process passes.
fn obstacle(path: &Path, error: io::Error) -> Option<Obstacle> {
    let passes = [Errno::NOENT, Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR].map(Some);
    (!passes.contains(&Errno::from_io_error(&error))).then(|| (path.to_owned(), error))
}

fn readable(path: &Path) -> Option<Obstacle> {
    obstacle(path, access(path, Access::READ_OK).err()?.into())
}

fn of_path(path: &Path, more: Access) -> Option<Obstacle> {
    obstacle(path, access(path, Access::READ_OK | Access::WRITE_OK | more).err()?.into())
}

fn of_file(file: &DirEntry) -> Option<Obstacle> {
    match file.file_type().is_ok_and(|kind| kind.is_dir()) {
        true => Some((file.path(), ErrorKind::IsADirectory.into())),
        false => of_path(&file.path(), Access::empty()),
    }
}

fn of_own_file(dir: &Path, (name, access): &(&str, files::Access)) -> Option<Obstacle> {
    match access {
        files::Access::None => None,
        files::Access::Read => readable(&dir.join(name)),
        files::Access::Write => of_path(&dir.join(name), Access::empty()),
    }
}

fn list(dir: &Path) -> io::Result<Vec<DirEntry>> {
    fs::read_dir(dir)?.collect()
}

/// The base offsets of the segments in a log's directory, unless it cannot be listed, and its first obstacle.
pub(super) fn of_log(dir: &Path) -> (Option<BTreeSet<i64>>, Option<Obstacle>) {
    let files = match list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return (Some(BTreeSet::new()), None),
        Err(error) => return (None, obstacle(dir, error)),
        Ok(files) => files,
    };
    let (mut bases, mut first) = (BTreeSet::new(), of_path(dir, Access::EXEC_OK));
    for file in files {
        let name = file.file_name();
        let name = name.to_str().unwrap_or_default();
        let numbered = name.split_once('.').filter(|(base, ending)| base.len() == 20 && OF_A_SEGMENT.contains(ending));
        let numbered = numbered.and_then(|(base, ending)| Some((base.parse::<i64>().ok()?, ending)));
        // Apache Kafka makes the snapshots of its metadata read-only.
        let is_snapshot = name.strip_suffix(".checkpoint").is_some_and(|id| id.len() == 31);
        first = first.or_else(|| match () {
            () if numbered.is_some() => of_file(&file),
            () if is_snapshot || OF_A_LOG.contains(&name) => readable(&file.path()),
            () => of_own_file(dir, files::IN_LOG.iter().find(|(own, _)| *own == name)?),
        });
        bases.extend(numbered.filter(|(_, ending)| *ending == "log").map(|(base, _)| base));
    }
    (Some(bases), first)
}

/// The first obstacle in a log directory, without its partitions but with the metadata log.
pub(super) fn of_dir(dir: &Path) -> Option<Obstacle> {
    of_path(dir, Access::EXEC_OK)
        .or_else(|| OF_A_DIR.iter().find_map(|name| readable(&dir.join(name))))
        .or_else(|| of_path(&dir.join(".lock"), Access::empty()))
        .or_else(|| files::IN_LOG_DIR.iter().find_map(|file| of_own_file(dir, file)))
        .or_else(|| of_log(&dir.join("__cluster_metadata-0")).1)
}
