//! [`Inspector`] for the simulated disk.

use std::{io::ErrorKind, path::Path};

use super::{FaultDisk, Inode, State};
use crate::disk::{DiskError, Entry, FileId, Inspector, Permission, Result};

impl FaultDisk {
    /// Revokes or restores the permission to open the file at `path`. This survives a death.
    pub fn set_denied(&self, path: &Path, is_denied: bool) {
        let denied = &mut self.0.lock().denied;
        denied.retain(|other| other != path);
        denied.extend(is_denied.then(|| path.to_owned()));
    }
}

impl State {
    pub(super) fn check_permission(&self, path: &Path) -> Result<()> {
        match self.denied.iter().any(|denied| denied == path) {
            true => Err(DiskError::new("open", path, ErrorKind::PermissionDenied)),
            false => Ok(()),
        }
    }

    pub(super) fn entries(&self, dir: &Path) -> Result<Vec<Entry>> {
        let Some(Inode::Dir(listed)) = self.find(dir).and_then(|inode| self.inodes.get(&inode)) else {
            return Err(DiskError::new("list", dir, ErrorKind::NotFound));
        };
        let is_dir = |inode| matches!(self.inodes.get(&inode), Some(Inode::Dir(_)));
        Ok(listed
            .names()
            .iter()
            .map(|(name, inode)| Entry { name: name.to_string(), is_dir: is_dir(*inode) })
            .collect())
    }
}

impl Inspector for FaultDisk {
    fn file_id(&self, path: &Path) -> Result<FileId> {
        let inode = self.0.lock().find(path).ok_or_else(|| DiskError::new("stat", path, ErrorKind::NotFound))?;
        Ok(FileId { device: 0, inode })
    }

    fn file_size(&self, path: &Path) -> Result<u64> {
        let state = self.0.lock();
        match state.find(path).and_then(|inode| state.inodes.get(&inode)) {
            Some(super::Inode::File(file)) => Ok(file.size() as u64),
            _ => Err(DiskError::new("stat", path, ErrorKind::NotFound)),
        }
    }

    fn entries(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.0.lock().entries(dir)
    }

    fn check_access(&self, path: &Path, _: Permission) -> Result<()> {
        self.file_id(path)?;
        self.0.lock().check_permission(path)
    }

    fn low_inodes(&self, _: &Path) -> Option<u64> {
        None
    }
}
