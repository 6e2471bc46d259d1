//! Detects that a log directory has lost its `meta.properties`, and restores the file if the logs are intact.
//!
//! The file never changes, so tools that delete old files remove it first. Without it, the node would not restart.

use std::{io::ErrorKind, path::Path};

use protocol::types::TopicPartition;
use storage::{
    MetaProperties,
    disk::{FileId, Inspector, replace_file},
    manifest,
};

use crate::log_manager::log_dirs::DataDir;

const LOG_TARGET: &str = "milena_broker::replicas::checks::meta_properties";

/// What is known about the `meta.properties` of one directory. Each [`FileId`] is that of the directory: the file must
/// never be written into another one at the same path, such as the mount point of an unmounted disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MetaState {
    #[default]
    Unchecked,
    Present(FileId),
    /// This node has rewritten it. A tool that deletes old files will now remove the manifest first.
    Restored(FileId),
    /// It was restored, and then the manifest disappeared.
    ManifestMissing,
    /// It is gone, and the directory had this many segments at the last check.
    Missing(FileId, usize),
    /// More than this file is gone. New segments must not make the directory look intact again.
    Lost,
}

impl MetaState {
    pub(super) fn is_fault(self) -> bool {
        matches!(self, Self::Missing(..) | Self::ManifestMissing | Self::Lost)
    }

    /// Returns the next state. Blocks on the disk.
    pub(super) fn check(self, disk: &dyn Inspector, dir: &DataDir) -> Self {
        let path = Path::new(&dir.name);
        match disk.file_id(&path.join(MetaProperties::FILE_NAME)).map_err(|error| error.source.kind()) {
            Ok(_) => self.on_present(disk, path),
            Err(ErrorKind::NotFound | ErrorKind::NotADirectory) => self.on_missing(disk, path, dir),
            Err(_) => self,
        }
    }

    fn on_present(self, disk: &dyn Inspector, path: &Path) -> Self {
        match self {
            Self::Restored(_) if has_manifest(disk, path) => self,
            Self::Restored(_) => {
                tracing::error!(
                    target: LOG_TARGET, dir = %path.display(),
                    "milena.manifest is also missing from a directory in use"
                );
                Self::ManifestMissing
            }
            Self::ManifestMissing if !has_manifest(disk, path) => self,
            _ => {
                if self.is_fault() {
                    tracing::info!(
                        target: LOG_TARGET, dir = %path.display(),
                        "meta.properties is present in a directory again"
                    );
                }
                disk.file_id(path).map_or(self, Self::Present)
            }
        }
    }

    fn on_missing(self, disk: &dyn Inspector, path: &Path, dir: &DataDir) -> Self {
        let meta = dir.log_dir.meta();
        if !self.is_fault() {
            tracing::error!(
                target: LOG_TARGET,
                dir = %dir.name,
                cluster.id = %meta.cluster_id,
                directory.id = %dir.id,
                "meta.properties is missing from a directory in use"
            );
        }
        let id = match self {
            Self::Present(id) | Self::Restored(id) | Self::Missing(id, _) => id,
            Self::Unchecked | Self::Lost => return Self::Lost,
            Self::ManifestMissing => return self,
        };
        let Some(segments) = count_segments(disk, path, dir).filter(|_| disk.file_id(path).ok() == Some(id)) else {
            return Self::Lost;
        };
        // While `rm -r` is running, each check finds fewer segments.
        let is_stable = matches!(self, Self::Missing(_, before) if segments >= before);
        let file = path.join(MetaProperties::FILE_NAME);
        if is_stable && replace_file(&**dir.log_dir.disk(), &file, meta.to_text().as_bytes()).is_ok() {
            tracing::warn!(
                target: LOG_TARGET,
                dir = %dir.name,
                "recreated meta.properties; stop the program that is deleting files in this directory"
            );
            return Self::Restored(id);
        }
        Self::Missing(id, segments)
    }
}

fn has_manifest(disk: &dyn Inspector, path: &Path) -> bool {
    disk.file_id(&path.join(manifest::FILE_NAME)).is_ok()
}

/// The number of segments in a log directory; `None` if a partition has lost all of them. Also `None` without the
/// manifest, because the next start could not tell a lost log from a new one.
fn count_segments(disk: &dyn Inspector, path: &Path, dir: &DataDir) -> Option<usize> {
    let count = |partition: &TopicPartition| {
        let files = disk.entries(&path.join(partition.to_string())).ok()?;
        Some(files.iter().filter(|file| file.name.ends_with(".log")).count()).filter(|count| *count > 0)
    };
    if !has_manifest(disk, path) {
        return None;
    }
    dir.log_dir.partitions().iter().map(count).sum()
}
