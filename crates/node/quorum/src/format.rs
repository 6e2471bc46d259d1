//! Formats log directories before their first start: says which cluster and node they belong to, and stores the first
//! records of the metadata log.
//!
//! The files are those of `kafka-storage format`, so both Milena and Apache Kafka can start on them:
//!
//! | file | content |
//! |---|---|
//! | `meta.properties` | cluster, node, directory |
//! | `bootstrap.checkpoint` | the finalized features |
//! | `__cluster_metadata-0/00…0-0…0.checkpoint` | `kraft.version` and the [first voters](InitialVoters), if there are any; only in the directory of the metadata log |
//!
//! `meta.properties` is written last, because a directory that has it counts as formatted.
//!
//! Source: Kafka `Formatter`.

use std::path::Path;

use metadata::{
    MetadataRecord, MetadataVersion, config::ServerConfig, controller::bootstrap, topic_name::CLUSTER_METADATA,
};
use protocol::types::{BrokerId, Timestamp, Uuid};
pub use raft::VoterSet;
use raft::{
    Endpoint, KRAFT_VERSIONS, ReplicaKey, SnapshotId, Voter,
    format::{BOOTSTRAP_FILE, bootstrap_checkpoint, voters_checkpoint},
};
use storage::{
    Disk, DiskError, LogDirError, MetaProperties,
    disk::replace_file,
    log_dir::{self, make_dirs, read_meta_properties},
};

/// Why nothing was formatted.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    #[error(
        "{path} is already formatted, for cluster {cluster_id}; use --ignore-formatted to skip it and format the \
         other directories"
    )]
    Formatted {
        /// The directory.
        path: String,
        /// The cluster that it was formatted for.
        cluster_id: String,
    },
    /// A directory has unreadable content, or belongs to another node or cluster.
    #[error("{0}")]
    Dir(LogDirError),
    /// The disk failed.
    #[error("{0}")]
    Disk(DiskError),
}

impl From<DiskError> for FormatError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// How to format log directories.
#[derive(Clone, Debug)]
pub struct Formatter<'a> {
    pub cluster_id: &'a str,
    pub voters: InitialVoters,
    /// The first metadata records, which set the levels of features.
    pub records: Vec<MetadataRecord>,
}

/// The first voters of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InitialVoters {
    /// This node alone. Others can join.
    Standalone,
    /// These voters, which may include this node. All controllers have to be formatted with the same ones.
    Initial(VoterSet),
    /// The directory names no voters. `controller.quorum.voters` does, or the quorum that this node joins.
    Elsewhere,
}

pub use bootstrap::{default_records, latest_records, records_of};

/// What became of one directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Formatted {
    /// It was formatted.
    Now,
    /// It had been formatted before, and was not changed.
    Before,
}

/// Formats all log directories of `config`. Returns what became of each, beginning with that of the metadata log.
///
/// # Arguments
/// - `ignore_formatted`: skips directories that are formatted already. Otherwise they are an error.
/// - `new_id`: makes a `directory.id`.
///
/// # Errors
/// A directory is formatted already, or belongs to another node or cluster: then nothing was written. Or the disk
/// failed: then the next try formats the unfinished directory again.
pub fn format<'c>(
    disk: &dyn Disk,
    config: &'c ServerConfig,
    format: &Formatter<'_>,
    ignore_formatted: bool,
    new_id: &mut dyn FnMut() -> Uuid,
    now: Timestamp,
) -> Result<Vec<(&'c str, Formatted)>, FormatError> {
    let mut dirs = Vec::new();
    for path in config.all_log_dirs() {
        let found = read_meta_properties(disk, Path::new(path)).map_err(FormatError::Dir)?;
        if let Some(meta) = &found {
            if !ignore_formatted {
                return Err(FormatError::Formatted { path: path.to_owned(), cluster_id: meta.cluster_id.clone() });
            }
            let checked = meta.check(Path::new(path), BrokerId(config.node_id), Some(format.cluster_id));
            checked.map_err(FormatError::Dir)?;
        }
        dirs.push((path, if found.is_some() { Formatted::Before } else { Formatted::Now }));
    }
    for (path, _) in dirs.iter().filter(|(_, formatted)| *formatted == Formatted::Now) {
        format_dir(disk, config, path, format, new_id(), now)?;
    }
    Ok(dirs)
}

fn format_dir(
    disk: &dyn Disk,
    config: &ServerConfig,
    path: &str,
    format: &Formatter<'_>,
    new_id: Uuid,
    now: Timestamp,
) -> Result<(), DiskError> {
    let is_metadata = path == config.metadata_log_dir;
    let path = Path::new(path);
    make_dirs(disk, path)?;
    let level = MetadataVersion::LATEST;
    let values = format.records.iter().map(|record| record.encode(level).expect("bootstrap records are small"));
    replace_file(disk, &path.join(BOOTSTRAP_FILE), &bootstrap_checkpoint(values, now))?;
    let id = BrokerId(config.node_id);
    let (directory_id, voters) = match &format.voters {
        _ if !is_metadata => (new_id, None),
        InitialVoters::Elsewhere => (new_id, None),
        InitialVoters::Standalone => (new_id, Some(VoterSet::of(this_node(config, new_id)))),
        // The other voters know this node by the directory id that they were given.
        InitialVoters::Initial(voters) => {
            (voters.get(id).and_then(|voter| voter.key.directory_id).unwrap_or(new_id), Some(voters.clone()))
        }
    };
    if let Some(voters) = voters {
        let dir = path.join(format!("{CLUSTER_METADATA}-0"));
        make_dirs(disk, &dir)?;
        replace_file(disk, &dir.join(SnapshotId::BOOTSTRAP.file_name()), &voters_checkpoint(&voters, now))?;
    }
    let meta =
        MetaProperties { cluster_id: format.cluster_id.to_owned(), node_id: id, directory_id: Some(directory_id) };
    log_dir::format(disk, path, &meta)
}

/// This node as a voter whose metadata log is in the directory `directory_id`.
fn this_node(config: &ServerConfig, directory_id: Uuid) -> Voter {
    let endpoints = config.advertised_controller_listeners.iter().map(|listener| Endpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
    });
    Voter {
        key: ReplicaKey::new(BrokerId(config.node_id), directory_id),
        endpoints: endpoints.collect(),
        kraft_versions: KRAFT_VERSIONS,
    }
}
