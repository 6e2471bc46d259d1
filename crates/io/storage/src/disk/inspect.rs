//! Read-only queries for health checks.

use std::path::Path;

use super::{Entry, Result};

/// Identifies a file or directory regardless of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    pub device: u64,
    pub inode: u64,
}

/// What a process needs to be allowed to do with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    Read,
    ReadWrite,
    /// List a directory, and open, create and delete its files.
    Directory,
}

/// Examines a [`Disk`](super::Disk) without affecting its other users.
///
/// No call opens a regular file, because closing it would release the process's lock on it. None evicts cached
/// descriptors or waits for one. On a simulated disk, none consumes a planned fault.
pub trait Inspector {
    fn file_id(&self, path: &Path) -> Result<FileId>;

    fn file_size(&self, path: &Path) -> Result<u64>;

    /// The entries of a directory, by name.
    fn entries(&self, dir: &Path) -> Result<Vec<Entry>>;

    /// Fails if the process lacks the permission, like `access(2)`.
    fn check_access(&self, path: &Path, permission: Permission) -> Result<()>;

    /// The number of free inodes, if the file system of `path` is about to run out of them while it still has space.
    fn low_inodes(&self, path: &Path) -> Option<u64>;
}
