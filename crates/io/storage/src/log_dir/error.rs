//! Why a log directory cannot be used, with messages that tell an operator what to do.

use std::{fmt, path::PathBuf};

use protocol::types::{BrokerId, TopicPartition, Uuid};

use super::MetaPropertiesError;
use crate::disk::DiskError;

/// Why a log directory cannot be used.
#[derive(Debug)]
pub enum LogDirError {
    /// Another process has it.
    InUse {
        /// The directory.
        path: PathBuf,
        /// The id of that process, if the system reports it.
        by: Option<u32>,
    },
    /// It is not formatted: `meta.properties` is missing.
    NotFormatted {
        /// The directory.
        path: PathBuf,
    },
    /// Its `meta.properties` is invalid.
    MetaProperties {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        error: MetaPropertiesError,
    },
    /// It belongs to another node.
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node it belongs to.
        found: BrokerId,
        /// This node.
        expected: BrokerId,
    },
    /// It belongs to another cluster.
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster it belongs to.
        found: String,
        /// The cluster of this node.
        expected: String,
    },
    /// Two directories have the same id: one is a copy of the other, or they are the same.
    SameId {
        /// Both.
        dirs: [PathBuf; 2],
        /// The id.
        id: Uuid,
    },
    /// It contains the metadata log, but the configuration names another directory for that.
    MetadataElsewhere {
        /// The directory.
        path: PathBuf,
        /// The configured directory.
        expected: PathBuf,
    },
    /// A partition is in two directories.
    Twice {
        /// The partition.
        partition: TopicPartition,
        /// Both.
        dirs: [PathBuf; 2],
    },
    /// The disk failed.
    Disk(DiskError),
}

impl fmt::Display for LogDirError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InUse { path, by: Some(by) } => write!(f, "{} is in use by process {by}", path.display()),
            Self::InUse { path, by: None } => write!(f, "{} is in use by another node", path.display()),
            Self::NotFormatted { path } => {
                write!(f, "{} is not formatted: it has no meta.properties", path.display())
            }
            Self::MetaProperties { path, error } => write!(f, "{}: {error}", path.display()),
            Self::OtherNode { path, found, expected } => {
                write!(f, "{} belongs to node {found}, not to node {expected}", path.display())
            }
            Self::OtherCluster { path, found, expected } => {
                write!(f, "{} belongs to cluster {found}, not to cluster {expected}", path.display())
            }
            Self::SameId { dirs: [one, other], id } => write!(
                f,
                "{} and {} have the same directory.id, {id}: one is a copy of the other, or both are the same directory",
                one.display(),
                other.display()
            ),
            Self::MetadataElsewhere { path, expected } => write!(
                f,
                "the metadata log is in {}, not in {}: set metadata.log.dir to its actual location",
                path.display(),
                expected.display()
            ),
            Self::Twice { partition, dirs: [one, other] } => write!(
                f,
                "{partition} is in two log directories, {} and {}: move the older copy away; it is probably in a \
                 directory that failed recently",
                one.display(),
                other.display()
            ),
            Self::Disk(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for LogDirError {}

impl From<DiskError> for LogDirError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}
