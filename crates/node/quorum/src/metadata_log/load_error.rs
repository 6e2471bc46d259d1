//! Why a node cannot use its metadata log, and what an operator can do about it.

use std::{ops::Range, path::PathBuf};

use metadata::controller::features::UnsupportedLevel;
use protocol::types::{Offset, Uuid};
use storage::DiskError;

use super::AppendFailed;

/// Why the metadata log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The log could not be opened.
    #[error("the metadata log cannot be opened: {0}")]
    Log(storage::OpenError),
    /// Another file could not be used.
    #[error("{0}")]
    Disk(DiskError),
    /// A file has invalid content.
    #[error("{path}: {reason}")]
    Content {
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The log has an invalid record.
    #[error("the metadata log at offset {offset}: {reason}")]
    Record {
        /// The offset of the record.
        offset: Offset,
        /// What is wrong with it.
        reason: String,
    },
    /// The cluster has a feature level that this version does not support.
    #[error("{0}. Run a version that supports this level, or downgrade the feature with one")]
    Level(UnsupportedLevel),
    /// The latest snapshot cannot be read.
    #[error(
        "the metadata snapshot {path} is corrupt or truncated: {reason}. The other files do not contain all of its \
         metadata. Restore it from a backup, or see docs/guides/data-recovery.md#corrupt-metadata"
    )]
    DamagedSnapshot {
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// This node is the only voter, and synced records of its log are corrupt.
    #[error(
        "the metadata log is corrupt at byte {position} of {segment}: it can be read up to offset {}, but was \
         committed up to {}. The log is unchanged and lists no other controller to repair it from. If there are \
         others, move its directory away on this node only. Otherwise restore it from a backup. To discard the newer \
         topics, users and ACLs instead, delete {mark}",
        .offsets.start, .offsets.end
    )]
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
    #[error(
        "{dir}: no voters are configured: format the directory with --standalone, or set controller.quorum.voters or \
         controller.quorum.bootstrap.servers"
    )]
    NoVoters {
        /// The log directory.
        dir: PathBuf,
    },
    /// This node is the only voter, but with the id of another directory.
    #[error(
        "{dir}: meta.properties has directory.id={}, but the only voter of the metadata quorum is this node with \
         directory ID {}",
        .directories[0], .directories[1]
    )]
    OtherDirectory {
        /// The log directory, whose `meta.properties` identifies this node.
        dir: PathBuf,
        /// The id of the directory, and the one that the metadata log names.
        directories: [Uuid; 2],
    },
    /// This node is the only voter and has had metadata, but its metadata log is empty.
    #[error(
        "the metadata log {dir} is missing or empty, but {trace} shows that this node had one. No other controller \
         is known, so starting would lose all topics, users and ACLs. Restore the metadata log, correct \
         metadata.log.dir, or specify the other controllers. To create a new cluster, format empty directories"
    )]
    Gone {
        /// The directory of the metadata log.
        dir: PathBuf,
        /// What shows that there were metadata.
        trace: PathBuf,
    },
    /// This node is the only voter, and its metadata log lacks committed records.
    #[error(
        "the metadata log {dir} ends at offset {end}, but it was committed up to {committed}: files are missing or \
         truncated. No other controller is known, so starting would lose the newer topics, users and ACLs. Restore \
         the files. To discard these changes instead, delete {mark}"
    )]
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
    #[error(
        "controller.quorum.voters changed from nodes {:?} to {:?} since the last startup. Nodes with different lists \
         can elect two leaders and lose records. Restore the list: `milena controller add` and `remove` change the \
         voters safely. To change it anyway, stop all controllers, give all nodes the new list, and write \"{}\" into \
         this file on each controller: {file}",
        .lists[0], .lists[1], .lists[1].iter().map(i32::to_string).collect::<Vec<_>>().join(" ")
    )]
    OtherVoters {
        /// The file that would confirm the change.
        file: PathBuf,
        /// The ids of the last start, and those of today.
        lists: [Vec<i32>; 2],
    },
    /// This node was formatted to found a cluster that other controllers have.
    #[error(
        "this node was formatted as the only voter of a new cluster, but one of its \
         controller.quorum.bootstrap.servers reported that the cluster already exists. Empty this node's directories, \
         format them with --no-initial-controllers, start the node, and run `milena controller add` with its ID. This \
         requires a majority of the old disks; without one, see docs/guides/data-recovery.md#lost-controller-disks. \
         If the old cluster is gone for good, delete __cluster_metadata-0/milena.refused"
    )]
    ClusterExists,
    /// The log could not be written.
    #[error("the metadata log cannot be written: {0}")]
    Append(AppendFailed),
}

impl From<DiskError> for LoadError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}
