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

/// What cannot be opened, and why.
pub(super) type Obstacle = (PathBuf, io::Error);

/// Retention may have deleted a file just now, and a shortage of the process passes.
fn obstacle(path: &Path, error: io::Error) -> Option<Obstacle> {
    let passes = [Errno::NOENT, Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR].map(Some);
    (!passes.contains(&Errno::from_io_error(&error))).then(|| (path.to_owned(), error))
}

/// A node opens its files for writing, also to read them.
fn of_path(path: &Path, more: Access) -> Option<Obstacle> {
    obstacle(path, access(path, Access::READ_OK | Access::WRITE_OK | more).err()?.into())
}

fn of_file(file: &DirEntry) -> Option<Obstacle> {
    match file.file_type().is_ok_and(|kind| kind.is_dir()) {
        true => Some((file.path(), ErrorKind::IsADirectory.into())),
        false => of_path(&file.path(), Access::empty()),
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
        let numbered = name.split_once('.').and_then(|(base, ending)| Some((base.parse::<i64>().ok()?, ending)));
        if numbered.is_some() || name.starts_with("milena.") || OF_A_LOG.contains(&name) {
            first = first.or_else(|| of_file(&file));
        }
        bases.extend(numbered.filter(|(_, ending)| *ending == "log").map(|(base, _)| base));
    }
    (Some(bases), first)
}

/// The files beside a log's segments, and beside the logs of a directory. People keep others there, too.
const OF_A_LOG: [&str; 3] = ["partition.metadata", "leader-epoch-checkpoint", "quorum-state"];
const OF_A_DIR: [&str; 10] = [
    ".lock",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
    "milena.manifest",
    "milena.journal",
    "milena.log-starts",
    "milena.recovery-points",
    "milena.reserve",
];

/// The first obstacle in a log directory, without its partitions but with the metadata log.
pub(super) fn of_dir(dir: &Path) -> Option<Obstacle> {
    let readable = |path: PathBuf| obstacle(&path, access(&path, Access::READ_OK).err()?.into());
    let metadata = dir.join("__cluster_metadata-0");
    let snapshots = || {
        let all = list(&metadata).ok()?.into_iter().map(|file| file.path());
        all.filter(|path| path.extension().is_some_and(|ending| ending == "checkpoint")).find_map(readable)
    };
    of_path(dir, Access::EXEC_OK)
        .or_else(|| readable(dir.join("meta.properties")))
        .or_else(|| OF_A_DIR.iter().find_map(|name| of_path(&dir.join(name), Access::empty())))
        .or_else(|| of_log(&metadata).1)
        .or_else(snapshots)
}
