//! Keeps partitions apart whose topic names differ only in case, on a file system that ignores case.
//!
//! `orders-0` and `Orders-0` are then one directory. A log creates its directory only with its first record, so a
//! partition claims the name when its log is opened, and the other partition's log cannot be opened.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::TopicPartition};

use super::{MetaProperties, make_dirs};
use crate::{
    disk::{Disk, DiskError},
    log::OpenError,
    shared::Shared,
};

/// Two partitions would share a directory.
#[derive(Debug, thiserror::Error)]
#[error(
    "{partition} would share a directory with {owner}, because the file system is case-insensitive; use another topic \
     name, or a case-sensitive file system"
)]
pub struct NameConflict {
    /// The partition that gets no directory.
    pub partition: TopicPartition,
    /// The partition that has the name.
    pub owner: TopicPartition,
}

/// Reserves a name while its partition may have no directory.
pub(crate) type NameClaim = Arc<()>;

/// The last owner of each lowercase name in a case-insensitive log directory. An owner keeps its name as long as it has
/// a claim, a directory or a future replica. The lock is taken before all others of [`Shared`].
#[derive(Debug)]
pub(crate) struct DirNames(Mutex<SortedMap<TopicPartition, (TopicPartition, Weak<()>)>>);

/// Topic names are ASCII.
fn lowercase(partition: &TopicPartition) -> TopicPartition {
    TopicPartition::new(partition.topic.to_ascii_lowercase(), partition.partition)
}

impl Shared {
    /// Finds out whether the file system ignores case. Call this once the directory has been listed.
    pub(super) fn load_dir_names(&self) -> Result<(), DiskError> {
        let Some(inspector) = self.disk.inspector() else { return Ok(()) };
        match inspector.file_id(&self.root.join(MetaProperties::FILE_NAME.to_ascii_uppercase())) {
            Err(error) if error.is_missing() => return Ok(()),
            found => found?,
        };
        let (books, mut owners) = (self.books.lock(), SortedMap::new());
        // Directories come last, so that they take precedence.
        for partition in books.futures.keys().chain(books.dirs.iter()) {
            owners.insert(lowercase(partition), (partition.clone(), Weak::new()));
        }
        self.dir_names.get_or_init(|| DirNames(Mutex::new(owners)));
        Ok(())
    }

    /// Reserves the name of a partition's directory. Returns `None` if the file system is case-sensitive.
    ///
    /// # Errors
    /// [`OpenError::NameConflict`], or [`OpenError::Disk`] while taking the name from a deleted partition.
    pub(crate) fn claim_name(&self, partition: &TopicPartition) -> Result<Option<NameClaim>, OpenError> {
        let Some(DirNames(owners)) = self.dir_names.get() else { return Ok(None) };
        let (mut owners, name) = (owners.lock(), lowercase(partition));
        let mut claim = None;
        if let Some((owner, held)) = owners.get(&name) {
            claim = held.upgrade();
            if owner != partition {
                let has_files = {
                    let books = self.books.lock();
                    books.dirs.contains(owner) || books.futures.contains_key(owner)
                };
                if claim.is_some() || has_files {
                    let conflict = NameConflict { partition: partition.clone(), owner: owner.clone() };
                    return Err(OpenError::NameConflict(conflict));
                }
                // Otherwise a restart would replay the previous owner's journal records into the new directory.
                self.free_name(owner).inspect_err(|error| self.fail_unless_temporary(error))?;
            }
        }
        let claim = claim.unwrap_or_default();
        owners.insert(name, (partition.clone(), Arc::downgrade(&claim)));
        Ok(Some(claim))
    }

    /// Keeps the name of an existing directory reserved between its removal from the books and its rename.
    pub(super) fn keep_name(&self, partition: &TopicPartition) -> Option<NameClaim> {
        self.claim_name(partition).ok().flatten()
    }
}

/// Creates partition directories in a log directory that is not open, as a restore does.
#[derive(Debug, Default)]
pub struct NewPartitionDirs(SortedMap<TopicPartition, TopicPartition>);

impl NewPartitionDirs {
    /// Creates the directory of `partition` in `root` unless it exists, and returns its path.
    ///
    /// # Errors
    /// The disk failed, or the directory is the one that an earlier call created for another partition.
    pub fn make(&mut self, disk: &dyn Disk, root: &Path, partition: &TopicPartition) -> Result<PathBuf, DiskError> {
        let name = partition.to_string();
        let dir = root.join(&name);
        make_dirs(disk, &dir)?;
        match self.0.insert(lowercase(partition), partition.clone()) {
            Some(owner) if !disk.list(root)?.iter().any(|entry| entry.name == name) => {
                let conflict = NameConflict { partition: partition.clone(), owner };
                Err(DiskError::new("create", &dir, io::Error::other(conflict)))
            }
            _ => Ok(dir),
        }
    }
}
