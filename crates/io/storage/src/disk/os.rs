//! [`Disk`] on the real file system.

use std::{
    fs, io,
    io::IoSlice,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use protocol::sorted::SortedSet;
use rustix::{
    fs::{Access, FlockOperation, Mode, OFlags, StatVfs},
    io::Errno,
    process::{Flock, FlockType, Resource, getrlimit},
};

use super::{
    Descriptors, Disk, DiskError, DiskFile, DiskLock, Entry, FileId, FileSystem, Inspector, LockError, Open,
    Permission, Result,
    shrink::{self, InUse},
};
use crate::{blocking, platform};

/// With fewer free inodes, a file system counts as full.
const INODES_KEPT: u64 = 256;
/// How much free space each of those stands for.
const BYTES_PER_INODE: u64 = 4096;

/// The file system of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsDisk;

/// The files that this process has locked, by device and inode. The system grants a process its own record locks again,
/// and releases all of them when any descriptor of the file is closed. But two nodes in the same process must exclude
/// each other too.
static LOCKED: Mutex<SortedSet<(u64, u64)>> = Mutex::new(SortedSet::new());

/// All log directories of the process share its limit on open files.
static DESCRIPTORS: Descriptors = Descriptors::new();

fn open_fd(path: &Path, flags: OFlags) -> Result<OwnedFd> {
    let _call = blocking::announce();
    let open = || rustix::fs::open(path, flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o644));
    DESCRIPTORS.open(|| open().map_err(|error| not_opened(path, flags, error)), pause)
}

/// Linux may run out of memory after it has created a file. That file has to go: the next try would fail with `EEXIST`,
/// and a restart would take it for a segment.
fn not_opened(path: &Path, flags: OFlags, error: Errno) -> DiskError {
    if error == Errno::NOMEM && flags.contains(OFlags::EXCL) && fs::metadata(path).is_ok_and(|file| file.len() == 0) {
        _ = fs::remove_file(path);
    }
    DiskError::new("open", path, error)
}

/// Gives others the time to close files.
#[allow(clippy::disallowed_methods, reason = "the system does not tell when a descriptor is free")]
fn pause() -> bool {
    std::thread::sleep(Duration::from_millis(20));
    true
}

impl OsDisk {
    /// The id of the process that has locked the file at `path`; `None` if there is none. Do not call this for files
    /// that this process has locked: closing the descriptor would release the lock.
    #[must_use]
    pub fn lock_holder(path: &Path) -> Option<u32> {
        let fd = open_fd(path, OFlags::RDONLY).ok()?;
        holder(&fd)
    }
}

fn holder(fd: &OwnedFd) -> Option<u32> {
    let lock = rustix::process::fcntl_getlk(fd, &Flock::from(FlockType::WriteLock)).ok()??;
    lock.pid.and_then(|pid| u32::try_from(pid.as_raw_nonzero().get()).ok())
}

fn open_dir(dir: &Path) -> Result<fs::ReadDir> {
    fs::read_dir(dir).map_err(|error| DiskError::new("list", dir, error))
}

fn read_entries(dir: &Path, listing: fs::ReadDir) -> Result<Vec<Entry>> {
    let failed = |error: io::Error| DiskError::new("list", dir, error);
    let mut entries = Vec::new();
    for entry in listing {
        let entry = entry.map_err(failed)?;
        let is_dir = match entry.file_type() {
            // Some file systems need a `stat` for the type. A file that was just deleted is not a missing directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file_type => file_type.map_err(failed)?.is_dir(),
        };
        if let Ok(name) = entry.file_name().into_string() {
            entries.push(Entry { name, is_dir });
        }
    }
    entries.sort_unstable();
    Ok(entries)
}

fn has_few_inodes(stat: &StatVfs) -> bool {
    stat.f_favail < INODES_KEPT.min(stat.f_files / 4)
}

impl Disk for OsDisk {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        let flags = match open {
            Open::Existing => OFlags::RDWR,
            Open::ReadOnly => OFlags::RDONLY,
            Open::New => OFlags::RDWR | OFlags::CREATE | OFlags::EXCL,
            Open::OrCreate => OFlags::RDWR | OFlags::CREATE,
            Open::Empty => OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC,
        };
        let fd = open_fd(path, flags)?;
        let _in_use = InUse::of(&fd).map_err(|error| DiskError::new("stat", path, error))?;
        Ok(Arc::new(OsFile { fd, path: path.to_owned(), is_dirty: AtomicBool::new(false), _in_use }))
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        let _call = blocking::announce();
        read_entries(dir, DESCRIPTORS.open(|| open_dir(dir), pause)?)
    }

    fn size(&self, path: &Path) -> Result<u64> {
        let _call = blocking::announce();
        fs::metadata(path).map(|metadata| metadata.len()).map_err(|error| DiskError::new("stat", path, error))
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        let _call = blocking::announce();
        fs::create_dir(dir).map_err(|error| DiskError::new("create", dir, error))
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        let _call = blocking::announce();
        fs::remove_dir(dir).map_err(|error| DiskError::new("remove", dir, error))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let _call = blocking::announce();
        fs::rename(from, to).map_err(|error| DiskError::new("rename", from, error))
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        let _call = blocking::announce();
        fs::remove_file(path).map_err(|error| DiskError::new("remove", path, error))
    }

    fn unlink_large(&self, path: &Path) -> Result<()> {
        let _call = blocking::announce();
        // If a step fails, closing the file frees the rest at once.
        let is_large = self.size(path).is_ok_and(|size| size > shrink::STEP);
        let fd = is_large.then(|| rustix::fs::open(path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty()).ok()).flatten();
        self.unlink(path)?;
        // After a power cut, the file must not come back with only a part of its content.
        if let (Some(fd), Some(dir)) = (fd, path.parent()) {
            match self.sync_dir(dir) {
                Ok(()) => _ = shrink::shrink(&fd),
                Err(error) if error.operation == "sync" => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        let _call = blocking::announce();
        let fd = open_fd(dir, OFlags::RDONLY | OFlags::DIRECTORY)?;
        platform::sync_all(&fd).map_err(|error| DiskError::new("sync", dir, error))
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        Ok(Box::new(OsFileSystem { fd: open_fd(path, OFlags::RDONLY)?, path: path.to_owned() }))
    }

    fn space(&self, path: &Path) -> Result<(u64, u64)> {
        let _call = blocking::announce();
        let stat = rustix::fs::statvfs(path).map_err(|error| DiskError::new("stat", path, error))?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        // The last inodes are as scarce as the last blocks. Some file systems have no fixed number, and report 0
        // of 0. File servers may report none free for ever.
        let lacks_inodes =
            has_few_inodes(&stat) && rustix::fs::statfs(path).is_ok_and(|stat| platform::is_local(&stat));
        let usable = if lacks_inodes { stat.f_favail * BYTES_PER_INODE } else { u64::MAX };
        Ok((bytes(stat.f_bavail).min(usable), bytes(stat.f_blocks)))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        // Check this before opening the file: closing a second descriptor would release the first one's lock.
        let mut locked = LOCKED.lock();
        let failed = |error| DiskError::new("lock", path, error);
        if let Ok(stat) = rustix::fs::stat(path)
            && locked.contains(&platform::file_key(&stat))
        {
            return Err(LockError::Held { by: None });
        }
        let fd = open_fd(path, OFlags::RDWR | OFlags::CREATE)?;
        match rustix::fs::fcntl_lock(&fd, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(Errno::AGAIN | Errno::ACCESS) => {
                return Err(LockError::Held { by: holder(&fd) });
            }
            Err(error) => return Err(failed(error).into()),
        }
        let stat = rustix::fs::fstat(&fd).map_err(failed)?;
        let key = platform::file_key(&stat);
        locked.insert(key);
        Ok(Box::new(OsLock { key, fd: Some(fd) }))
    }

    fn open_files_max(&self) -> usize {
        getrlimit(Resource::Nofile).current.and_then(|max| usize::try_from(max).ok()).unwrap_or(usize::MAX)
    }

    fn descriptors(&self) -> Option<&Descriptors> {
        Some(&DESCRIPTORS)
    }

    fn inspector(&self) -> Option<&dyn Inspector> {
        Some(self)
    }
}

impl Inspector for OsDisk {
    fn file_id(&self, path: &Path) -> Result<FileId> {
        let _call = blocking::announce();
        let stat = rustix::fs::stat(path).map_err(|error| DiskError::new("stat", path, error))?;
        let (device, inode) = platform::file_key(&stat);
        Ok(FileId { device, inode })
    }

    fn file_size(&self, path: &Path) -> Result<u64> {
        Disk::size(self, path)
    }

    fn entries(&self, dir: &Path) -> Result<Vec<Entry>> {
        let _call = blocking::announce();
        read_entries(dir, open_dir(dir)?)
    }

    fn check_access(&self, path: &Path, permission: Permission) -> Result<()> {
        let _call = blocking::announce();
        let access = match permission {
            Permission::Read => Access::READ_OK,
            Permission::ReadWrite => Access::READ_OK | Access::WRITE_OK,
            Permission::Directory => Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK,
        };
        rustix::fs::access(path, access).map_err(|error| DiskError::new("open", path, error))
    }

    fn low_inodes(&self, path: &Path) -> Option<u64> {
        let _call = blocking::announce();
        let stat = rustix::fs::statvfs(path).ok().filter(has_few_inodes)?;
        (stat.f_favail * BYTES_PER_INODE < stat.f_bavail.saturating_mul(stat.f_frsize)).then_some(stat.f_favail)
    }
}

/// Linux records lost writes per file system, and reports to each descriptor those since it was opened.
#[derive(Debug)]
struct OsFileSystem {
    fd: OwnedFd,
    path: PathBuf,
}

impl FileSystem for OsFileSystem {
    fn sync(&self) -> Result<bool> {
        let _call = blocking::announce();
        platform::sync_file_system(&self.fd).map_err(|error| DiskError::new("sync", &self.path, error))
    }
}

#[derive(Debug)]
struct OsLock {
    key: (u64, u64),
    fd: Option<OwnedFd>,
}

impl DiskLock for OsLock {}

impl Drop for OsLock {
    fn drop(&mut self) {
        // Do both under the lock of the list. Otherwise another thread of this process might believe that another
        // process has the lock.
        let mut locked = LOCKED.lock();
        self.fd = None;
        locked.remove(&self.key);
    }
}

#[derive(Debug)]
struct OsFile {
    fd: OwnedFd,
    path: PathBuf,
    is_dirty: AtomicBool,
    _in_use: InUse,
}

impl OsFile {
    fn failed(&self, operation: &'static str, error: impl Into<io::Error>) -> DiskError {
        DiskError::new(operation, &self.path, error)
    }
}

/// The most slices that a `pwritev` accepts (`IOV_MAX`).
const SLICES_MAX: usize = 1024;

impl DiskFile for OsFile {
    fn write_at(&self, mut position: u64, mut parts: &mut [IoSlice<'_>]) -> Result<()> {
        let _call = blocking::announce();
        self.is_dirty.store(true, Ordering::Relaxed);
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let batch = &parts[..parts.len().min(SLICES_MAX)];
            match rustix::io::pwritev(&self.fd, batch, position) {
                Ok(0) => return Err(self.failed("write", io::ErrorKind::WriteZero)),
                Ok(written) => {
                    position += written as u64;
                    IoSlice::advance_slices(&mut parts, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(self.failed("write", error)),
            }
        }
        Ok(())
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        let _call = blocking::announce();
        let mut filled = 0;
        while filled < buffer.len() {
            match rustix::io::pread(&self.fd, &mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(Errno::INTR) => {}
                Err(error) => return Err(self.failed("read", error)),
            }
        }
        Ok(filled)
    }

    fn size(&self) -> Result<u64> {
        let _call = blocking::announce();
        let stat = rustix::fs::fstat(&self.fd).map_err(|error| self.failed("stat", error))?;
        Ok(u64::try_from(stat.st_size).unwrap_or(0))
    }

    fn sync(&self) -> Result<()> {
        let _call = blocking::announce();
        self.is_dirty.store(false, Ordering::Relaxed);
        platform::sync_data(&self.fd).map_err(|error| self.failed("sync", error))
    }

    fn is_dirty(&self) -> bool {
        self.is_dirty.load(Ordering::Relaxed)
    }

    fn truncate(&self, size: u64) -> Result<()> {
        let _call = blocking::announce();
        rustix::fs::ftruncate(&self.fd, size).map_err(|error| self.failed("truncate", error))
    }

    fn allocate(&self, size: u64) -> Result<()> {
        let _call = blocking::announce();
        // XFS needs free space for the whole range, even for the part that the file has already.
        let from = self.size()?;
        if size <= from {
            return Ok(());
        }
        platform::allocate(&self.fd, from, size - from).map_err(|error| self.failed("allocate space for", error))
    }

    fn read_ahead(&self, position: u64, len: u64) {
        let _call = blocking::announce();
        platform::read_ahead(&self.fd, position, len);
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.fd.as_fd())
    }

    fn is_on_file_server(&self) -> bool {
        let _call = blocking::announce();
        !rustix::fs::fstatfs(&self.fd).is_ok_and(|stat| platform::is_local(&stat))
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn near(self: Arc<Self>, _: u64, _: u64) -> Option<Arc<dyn DiskFile>> {
        Some(self)
    }

    fn bring_in(&self, _: u64, _: u64) -> Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_that_was_created_but_not_opened_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let (path, new) = (directory.path().join("0.log"), OFlags::CREATE | OFlags::EXCL);
        let stays = |content: &str, flags, error| {
            fs::write(&path, content).unwrap();
            not_opened(&path, flags, error);
            path.exists()
        };
        assert!(!stays("", new, Errno::NOMEM));
        assert!(stays("a record", new, Errno::NOMEM));
        assert!(stays("", new, Errno::EXIST) && stays("", OFlags::CREATE, Errno::NOMEM));
    }
}
