//! Rewrites the [manifest](crate::manifest) of a running node, which would otherwise grow with every deletion.

use std::{io::IoSlice, path::Path, sync::Arc};

use super::Shared;
use crate::{
    disk::{DiskError, FileRange, temporary_path, wait_in_shortage, write_file},
    manifest,
};

/// Fewer obsolete entries than this are not worth two syncs.
const OBSOLETE_MIN: usize = 16;

impl Shared {
    /// Rewrites the manifest if at least half of its entries are obsolete. Call this without a partition's lock.
    ///
    /// # Errors
    /// The disk failed, and the directory is now offline. Without free disk space, the old manifest stays.
    pub(crate) fn compact_manifest(&self) -> Result<(), DiskError> {
        let _syncing = self.syncing_manifest.lock();
        let path = self.root.join(manifest::FILE_NAME);
        let synced = match self.replace_manifest(&path) {
            Ok(true) => {
                // Later lines go to the new file, so its name has to become durable.
                let _waiting = wait_in_shortage();
                self.disk.sync_dir(&self.root)
            }
            Err(error) if error.is_full() || error.is_shortage() => {
                _ = self.disk.unlink(&temporary_path(&path));
                Ok(())
            }
            result => result.map(drop),
        };
        synced.inspect_err(|error| _ = self.fail(error))
    }

    /// Returns whether a new file has taken the name.
    fn replace_manifest(&self, path: &Path) -> Result<bool, DiskError> {
        let (bytes, covered, obsolete) = {
            let books = self.books.lock();
            // Until its rename is durable, a deleted directory can come back, and its lines identify its topic.
            let is_due =
                books.obsolete >= books.manifest.partitions.len().max(OBSOLETE_MIN) && books.vacated.is_empty();
            let Some((_, size)) = books.manifest_file.as_ref().filter(|_| is_due) else { return Ok(false) };
            (books.manifest.to_bytes(), *size, books.obsolete)
        };
        // Appends need the lock, so it is not held during the sync.
        let temporary = temporary_path(path);
        let file = write_file(&*self.disk, &temporary, &bytes)?;
        file.sync()?;
        let mut books = self.books.lock();
        let Some((old, size)) = &books.manifest_file else { return Ok(false) };
        // These lines need no sync, because `syncing_manifest` has kept them from being synced in the old file.
        let appended = FileRange { file: Arc::clone(old), position: covered, len: size - covered }.read()?;
        if !appended.is_empty() {
            file.write_at(bytes.len() as u64, &mut [IoSlice::new(&appended)])?;
        }
        self.disk.rename(&temporary, path)?;
        books.manifest_file = Some((file, (bytes.len() + appended.len()) as u64));
        books.obsolete -= obsolete;
        Ok(true)
    }
}
