//! Why a log directory cannot be used, with messages that tell an operator what to do.

use std::path::PathBuf;

use protocol::types::{BrokerId, TopicPartition, Uuid};

use super::MetaPropertiesError;
use crate::disk::DiskError;

/// Why a log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogDirError {
    /// Another process has it.
    #[error("{path} is in use by {}", .by.map_or("another node".to_owned(), |pid| format!("process {pid}")))]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The id of that process, if the system reports it.
        by: Option<u32>,
    },
    /// It is not formatted: `meta.properties` is missing.
    #[error("{path} is not formatted: it has no meta.properties")]
    NotFormatted {
        /// The directory.
        path: PathBuf,
    },
    /// Its `meta.properties` is invalid.
    #[error("{path}: {error}")]
    MetaProperties {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        error: MetaPropertiesError,
    },
    /// It belongs to another node.
    #[error("{path} belongs to node {found}, not to node {expected}")]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node it belongs to.
        found: BrokerId,
        /// This node.
        expected: BrokerId,
    },
    /// It belongs to another cluster.
    #[error("{path} belongs to cluster {found}, not to cluster {expected}")]
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster it belongs to.
        found: String,
        /// The cluster of this node.
        expected: String,
    },
    /// Two directories have the same id: one is a copy of the other, or they are the same.
    #[error(
        "{} and {} have the same directory.id, {id}: one is a copy of the other, or both are the same directory",
        .dirs[0].display(), .dirs[1].display()
    )]
    SameId {
        /// Both.
        dirs: [PathBuf; 2],
        /// The id.
        id: Uuid,
    },
    /// It contains the metadata log, but the configuration names another directory for that.
    #[error("the metadata log is in {path}, not in {expected}: set metadata.log.dir to its actual location")]
    MetadataElsewhere {
        /// The directory.
        path: PathBuf,
        /// The configured directory.
        expected: PathBuf,
    },
    /// A partition is in two directories.
    #[error(
        "{partition} is in two log directories, {} and {}: move the older copy away; it is probably in a directory \
         that failed recently",
        .dirs[0].display(), .dirs[1].display()
    )]
    Twice {
        /// The partition.
        partition: TopicPartition,
        /// Both.
        dirs: [PathBuf; 2],
    },
    /// The disk failed.
    #[error("{0}")]
    Disk(DiskError),
}

impl From<DiskError> for LogDirError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}
