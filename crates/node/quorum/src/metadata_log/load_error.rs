//! Why a node cannot use its metadata log, and what an operator can do about it.

use std::{fmt, ops::Range, path::PathBuf};

use protocol::types::{Offset, Uuid};
use storage::DiskError;

use super::AppendFailed;

/// Why the metadata log cannot be used.
#[derive(Debug)]
pub enum LoadError {
    /// The log could not be opened.
    Log(storage::OpenError),
    /// Another file could not be used.
    Disk(DiskError),
    /// A file has invalid content.
    Content {
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The log has an invalid record.
    Record {
        /// The offset of the record.
        offset: Offset,
        /// What is wrong with it.
        reason: String,
    },
    /// The latest snapshot cannot be read.
    DamagedSnapshot {
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// This node is the only voter, and synced records of its log are corrupt.
    Corrupt {
        /// The file with the first invalid batch, and its position there.
        segment: PathBuf,
        position: u64,
        /// The records that depend on that batch.
        offsets: Range<Offset>,
        /// The file to delete in order to accept the loss.
        mark: PathBuf,
    },
    /// Nothing names the voters of the quorum.
    NoVoters {
        /// The log directory.
        dir: PathBuf,
    },
    /// This node is the only voter, but with the id of another directory.
    OtherDirectory {
        /// The log directory, whose `meta.properties` identifies this node.
        dir: PathBuf,
        /// The id of the directory, and the one that the metadata log names.
        directories: [Uuid; 2],
    },
    /// This node is the only voter and has had metadata, but its metadata log is empty.
    Gone {
        /// The directory of the metadata log.
        dir: PathBuf,
        /// What shows that there were metadata.
        trace: PathBuf,
    },
    /// This node is the only voter, and its metadata log lacks committed records.
    Short {
        /// The directory of the metadata log.
        dir: PathBuf,
        /// Where the log ends.
        end: Offset,
        /// The file that says how far the log was committed.
        mark: PathBuf,
        /// What that file says.
        committed: Offset,
    },
    /// `controller.quorum.voters` names other nodes than at the last start.
    OtherVoters {
        /// The file that would confirm the change.
        file: PathBuf,
        /// The ids of the last start, and those of today.
        lists: [Vec<i32>; 2],
    },
    /// This node was formatted to found a cluster that other controllers have.
    ClusterExists,
    /// The log could not be written.
    Append(AppendFailed),
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => write!(f, "the metadata log cannot be opened: {error}"),
            Self::Disk(error) => error.fmt(f),
            Self::Content { path, reason } => write!(f, "{}: {reason}", path.display()),
            Self::Record { offset, reason } => write!(f, "the metadata log at offset {offset}: {reason}"),
            Self::DamagedSnapshot { path, reason } => write!(
                f,
                "the metadata snapshot {} is corrupt or truncated: {reason}. The other files do not contain all of \
                 its metadata. Restore it from a backup, or see docs/guides/data-recovery.md#corrupt-metadata",
                path.display()
            ),
            Self::Corrupt { segment, position, offsets, mark } => write!(
                f,
                "the metadata log is corrupt at byte {position} of {}: it can be read up to offset {}, but was \
                 committed up to {}. The log is unchanged and lists no other controller to repair it from. If there \
                 are others, move its directory away on this node only. Otherwise restore it from a backup. To \
                 discard the newer topics, users and ACLs instead, delete {}",
                segment.display(),
                offsets.start,
                offsets.end,
                mark.display()
            ),
            Self::NoVoters { dir } => write!(
                f,
                "{}: no voters are configured: format the directory with --standalone, or set \
                 controller.quorum.voters or controller.quorum.bootstrap.servers",
                dir.display()
            ),
            Self::OtherDirectory { dir, directories: [own, voter] } => write!(
                f,
                "{}: meta.properties has directory.id={own}, but the only voter of the metadata quorum is this node \
                 with directory ID {voter}",
                dir.display()
            ),
            Self::Gone { dir, trace } => write!(
                f,
                "the metadata log {} is missing or empty, but {} shows that this node had one. No other controller \
                 is known, so starting would lose all topics, users and ACLs. Restore the metadata log, correct \
                 metadata.log.dir, or specify the other controllers. To create a new cluster, format empty \
                 directories",
                dir.display(),
                trace.display()
            ),
            Self::Short { dir, end, mark, committed } => write!(
                f,
                "the metadata log {} ends at offset {end}, but it was committed up to {committed}: files are missing \
                 or truncated. No other controller is known, so starting would lose the newer topics, users and \
                 ACLs. Restore the files. To discard these changes instead, delete {}",
                dir.display(),
                mark.display()
            ),
            Self::OtherVoters { file, lists: [before, now] } => write!(
                f,
                "controller.quorum.voters changed from nodes {before:?} to {now:?} since the last startup. Nodes \
                 with different lists can elect two leaders and lose records. Restore the list: `milena controller \
                 add` and `remove` change the voters safely. To change it anyway, stop all controllers, give all \
                 nodes the new list, and write \"{}\" into this file on each controller: {}",
                now.iter().map(i32::to_string).collect::<Vec<_>>().join(" "),
                file.display()
            ),
            Self::ClusterExists => f.write_str(
                "this node was formatted as the only voter of a new cluster, but one of its \
                 controller.quorum.bootstrap.servers reported that the cluster already exists. Empty this node's \
                 directories, format them with --no-initial-controllers, start the node, and run `milena controller \
                 add` with its ID. This requires a majority of the old disks; without one, see \
                 docs/guides/data-recovery.md#lost-controller-disks. If the old cluster is gone for good, delete \
                 __cluster_metadata-0/milena.refused",
            ),
            Self::Append(error) => write!(f, "the metadata log cannot be written: {error}"),
        }
    }
}

impl std::error::Error for LoadError {}

impl From<DiskError> for LoadError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}
