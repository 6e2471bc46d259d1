//! A disk with another one mounted at one of its directories: an object store, or in tests a folder that several nodes
//! share and that outlives them.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Descriptors, Disk, DiskFile, DiskLock, Entry, FileSystem, Inspector, LockError, Open, Result};

/// See the [module](self).
#[derive(Debug)]
pub struct MountedDisk {
    own: Arc<dyn Disk>,
    at: PathBuf,
    mounted: Arc<dyn Disk>,
}

impl MountedDisk {
    /// Everything in the directory `at` is on `mounted`, with the same paths.
    #[must_use]
    pub fn new(own: Arc<dyn Disk>, at: &Path, mounted: Arc<dyn Disk>) -> Self {
        Self { own, at: at.to_owned(), mounted }
    }

    fn of(&self, path: &Path) -> &dyn Disk {
        if path.starts_with(&self.at) { &*self.mounted } else { &*self.own }
    }
}

impl Disk for MountedDisk {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        self.of(path).open(path, open)
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.of(dir).list(dir)
    }

    fn size(&self, path: &Path) -> Result<u64> {
        self.of(path).size(path)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.of(dir).create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        self.of(dir).remove_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.of(from).rename(from, to)
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        self.of(path).unlink(path)
    }

    fn unlink_large(&self, path: &Path) -> Result<()> {
        self.of(path).unlink_large(path)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.of(dir).sync_dir(dir)
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        self.of(path).file_system(path)
    }

    fn space(&self, path: &Path) -> Result<(u64, u64)> {
        self.of(path).space(path)
    }

    fn lock(&self, path: &Path) -> std::result::Result<Box<dyn DiskLock>, LockError> {
        self.of(path).lock(path)
    }

    fn open_files_max(&self) -> usize {
        self.own.open_files_max()
    }

    fn descriptors(&self) -> Option<&Descriptors> {
        self.own.descriptors()
    }

    fn inspector(&self) -> Option<&dyn Inspector> {
        self.own.inspector()
    }
}
