//! Notices that a directory in use has lost its `meta.properties`, and writes it again if the logs are still there.
//!
//! The file never changes, so programs that delete old files take it first. Without it, the node would not start again.

use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Weak,
};

use broker::replicas::log_dirs::DataDir;
use storage::{MetaProperties, OsDisk, disk::replace_file, manifest};

/// What the looks at one directory have found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MetaFile {
    /// No look has found the file. A simulated disk has none in the file system.
    #[default]
    Unseen,
    /// It is in the directory with this device and inode.
    There((u64, u64)),
    /// This node has written it again. A program that deletes old files now takes the manifest first.
    Rewritten((u64, u64)),
    /// It was written again, and then the manifest went.
    Stripped,
    /// It is gone, and the directory had so many segments at the last look.
    Missing((u64, u64), usize),
    /// More than the file is gone. New segments must not make the directory look whole again.
    Lost,
}

impl MetaFile {
    pub(super) fn is_gone(self) -> bool {
        matches!(self, Self::Missing(..) | Self::Stripped | Self::Lost)
    }

    /// Looks again. This blocks.
    pub(super) fn next(self, path: &Path, dir: &Weak<DataDir>) -> Self {
        let (file, shown) = (path.join(MetaProperties::FILE_NAME), path.display());
        let place = fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
        match fs::metadata(&file).map_err(|error| error.kind()) {
            Ok(_)
                if matches!(self, Self::Rewritten(_) | Self::Stripped) && !path.join(manifest::FILE_NAME).exists() =>
            {
                if self != Self::Stripped {
                    tracing::error!(dir = %shown, "a directory in use has lost its milena.manifest too");
                }
                return Self::Stripped;
            }
            Ok(_) if matches!(self, Self::Rewritten(_)) => return self,
            Ok(_) => {
                if self.is_gone() {
                    tracing::info!(dir = %shown, "a directory has its meta.properties again");
                }
                return place.map_or(self, Self::There);
            }
            Err(ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(_) => return self,
        }
        let (Self::There(known) | Self::Rewritten(known) | Self::Missing(known, _), Some(dir)) = (self, dir.upgrade())
        else {
            return self;
        };
        let meta = dir.log_dir.meta();
        if !self.is_gone() {
            tracing::error!(
                dir = %shown,
                cluster.id = %meta.cluster_id,
                directory.id = %dir.id,
                "a directory in use has lost its meta.properties"
            );
        }
        match (self, segments(path, &dir).filter(|_| place == Some(known))) {
            (_, None) => Self::Lost,
            // While `rm -r` is at work, each look finds fewer.
            (Self::Missing(_, before), Some(count))
                if count >= before && replace_file(&OsDisk, &file, meta.to_text().as_bytes()).is_ok() =>
            {
                tracing::warn!(dir = %shown, "wrote meta.properties again; stop the program that deletes files here");
                Self::Rewritten(known)
            }
            (_, Some(count)) => Self::Missing(known, count),
        }
    }
}

/// How many segments the partitions of a directory have; `None` if one has lost all. Also `None` without the manifest,
/// because the next start could not tell a lost log from a new one.
fn segments(path: &Path, dir: &DataDir) -> Option<usize> {
    let count = |partition: PathBuf| {
        let files = fs::read_dir(partition).ok()?.flatten();
        Some(files.filter(|file| file.path().extension().is_some_and(|it| it == "log")).count()).filter(|all| *all > 0)
    };
    let partitions = dir.log_dir.partitions();
    if !path.join(manifest::FILE_NAME).exists() {
        return None;
    }
    partitions.iter().map(|partition| count(path.join(partition.to_string()))).sum()
}
