//! The disk as a small synchronous trait, so that tests can run everything above it on a disk that fails and loses
//! data.
//!
//! A write reaches the disk in two ways, and the trait separates them. The *content* of a file stays in the page cache
//! until [`DiskFile::sync`]; its *name* stays there until [`Disk::sync_dir`]. If the process is killed, both survive.
//! After a power cut, only what was synced is certain; any part of the rest may survive, in any order. Code above this
//! trait must not rely on anything else.
//!
//! - [`OsDisk`]: the real disk, through `rustix`. With `platform`, the only code in this crate that uses files.
//! - `FaultDisk` (feature `fault`): in memory, and deterministic from a seed.
//!
//! Never retry a failed `sync`: Linux marks the pages as clean, and the next call succeeds although the data is lost.
//! The log above stops accepting writes instead. What can be read afterwards depends on the file system: ext4 and XFS
//! keep the new data in memory, btrfs goes back to what is on the disk.
//!
//! Source: A. Rebello and others, "Can Applications Recover from fsync Failures?", USENIX ATC 2020.

use std::{fmt, io, io::IoSlice, ops::Range, os::fd::BorrowedFd, path::Path, path::PathBuf, sync::Arc};

use protocol::bugs;
use rustix::io::Errno;

mod descriptors;
mod far;
#[cfg(feature = "fault")]
mod fault;
mod inspect;
mod loaded;
mod mounted;
mod os;
mod salvage;
mod shrink;
#[cfg(test)]
mod tests;
mod tolerant;

pub(crate) use descriptors::is_waiting;
pub use descriptors::{Descriptors, OpenFileLimits, Waiting, wait_in_shortage};
pub use far::FarFiles;
#[cfg(feature = "fault")]
pub use fault::{FaultDisk, FaultRule, FileView};
pub use inspect::{FileId, Inspector, Permission};
pub(crate) use loaded::LoadBuffers;
pub use mounted::MountedDisk;
pub use os::OsDisk;
pub(crate) use salvage::salvage_exact;
pub use salvage::salvage_file;
pub(crate) use tolerant::TolerantFile;

/// An operation on the disk failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {path}: {source}")]
pub struct DiskError {
    /// What failed: `open`, `write`, `sync`, …
    pub operation: &'static str,
    /// The file or directory, with the name it had when it was opened.
    pub path: PathBuf,
    /// The system's error.
    pub source: io::Error,
}

impl DiskError {
    /// `operation` on `path` failed with `source`.
    pub fn new(operation: &'static str, path: &Path, source: impl Into<io::Error>) -> Self {
        Self { operation, path: path.to_owned(), source: source.into() }
    }

    /// Whether the disk or the user's quota is full. Nothing is broken, and there may be space again later.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// Whether a file or directory could not be opened for lack of descriptors or memory. Nothing has changed and
    /// nothing is broken, so a later try may succeed.
    #[must_use]
    pub fn is_shortage(&self) -> bool {
        matches!(self.operation, "open" | "list")
            && matches!(Errno::from_io_error(&self.source), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
    }

    /// Whether there is no such file or directory.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound
    }

    /// Whether the device could not read a part of a file.
    #[must_use]
    pub fn is_bad_sector(&self) -> bool {
        self.operation == "read" && Errno::from_io_error(&self.source) == Some(Errno::IO)
    }

    /// Whether a file is missing, too short or cannot be read. Unlike a failed write, this leaves the state of the
    /// other files known.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        self.is_missing() || self.operation == "read"
    }

    /// A read of bytes that [`DiskFile::bring_in`] has to fetch first.
    #[must_use]
    pub fn far(path: &Path, bytes: Range<u64>) -> Self {
        Self::new("read", path, io::Error::new(io::ErrorKind::WouldBlock, Far(bytes)))
    }

    /// The bytes that have to be fetched first, if that is all that is wrong.
    #[must_use]
    pub fn missing_range(&self) -> Option<Range<u64>> {
        self.source.get_ref()?.downcast_ref().map(|Far(bytes)| bytes.clone())
    }
}

/// See [`DiskError::far`].
#[derive(Debug, thiserror::Error)]
#[error("bytes {} to {} are not fetched yet", .0.start, .0.end)]
struct Far(Range<u64>);

/// The result of most operations.
pub type Result<T, E = DiskError> = std::result::Result<T, E>;

/// What [`Disk::open`] does if the file exists or does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// It must exist; its content stays.
    Existing,
    /// The same, but it is only read. That also works on a file system that is mounted read-only.
    ReadOnly,
    /// It must not exist.
    New,
    /// It is created if it does not exist; its content stays.
    OrCreate,
    /// It is created if it does not exist, and emptied if it does. In an object store, it has to be written from its
    /// start to its end, and synced after that.
    Empty,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The name without its path. [`Disk::list`] omits names that are not UTF-8, because none of ours are.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// Why a lock cannot be taken.
#[derive(Debug)]
pub enum LockError {
    /// Another process has it.
    Held {
        /// That process, if the system tells us; `None` if it is in another container, or if it is this process.
        by: Option<u32>,
    },
    /// The file could not be created or locked.
    Disk(DiskError),
}

impl From<DiskError> for LockError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// An exclusive lock, released when dropped.
pub trait DiskLock: Send + Sync + fmt::Debug {}

/// Directories and the files in them.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens the file at `path`.
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>>;

    /// The entries of a directory, by name.
    fn list(&self, dir: &Path) -> Result<Vec<Entry>>;

    /// The size in bytes of the file at `path`, without opening it.
    fn size(&self, path: &Path) -> Result<u64>;

    /// Creates a directory. Its parent must exist, and it must not.
    fn create_dir(&self, dir: &Path) -> Result<()>;

    /// Removes an empty directory.
    fn remove_dir(&self, dir: &Path) -> Result<()>;

    /// Renames a file or directory within its directory. An existing file with that name is replaced atomically. Open
    /// handles stay valid.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a file's name. Its content can still be used through open handles.
    fn unlink(&self, path: &Path) -> Result<()>;

    /// The same for a file that may be large. It takes longer, and holds up other work on the disk less.
    fn unlink_large(&self, path: &Path) -> Result<()> {
        self.unlink(path)
    }

    /// Makes the names in `dir` survive a power cut.
    fn sync_dir(&self, dir: &Path) -> Result<()>;

    /// The file system of `path`. It returns write errors that happen from now on.
    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>>;

    /// The number of bytes that can still be written to the file system of `path`, and its total size. One that
    /// runs out of inodes has few bytes left.
    fn space(&self, path: &Path) -> Result<(u64, u64)>;

    /// Takes the exclusive lock on the file at `path` without waiting. Creates the file if necessary.
    ///
    /// This also excludes Apache Kafka: Java's `FileChannel.tryLock` is a POSIX record lock.
    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError>;

    /// How many files and sockets the process may have open.
    fn open_files_max(&self) -> usize {
        usize::MAX
    }

    /// The cached files that this disk closes in a shortage; `None` if its files take no descriptors.
    fn descriptors(&self) -> Option<&Descriptors> {
        None
    }

    /// Access for health checks; `None` if this disk cannot hold log directories, like an object store.
    fn inspector(&self) -> Option<&dyn Inspector> {
        None
    }
}

/// A file system with everything on it.
pub trait FileSystem: Send + Sync + fmt::Debug {
    /// Makes everything on it survive a power cut, including files of other programs. That is expensive on a shared
    /// file system, but cheap compared with hundreds of single syncs.
    ///
    /// # Returns
    /// Whether that is certain. If not, sync each file as well.
    ///
    /// # Errors
    /// The sync failed, or the system lost a write to any file since this was opened.
    fn sync(&self) -> Result<bool>;
}

/// An open file. All positions and lengths are in bytes.
///
/// Calls from several threads are allowed, as they are on a file descriptor.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Writes `parts` one after another, starting at `position`. The slices are consumed.
    ///
    /// After an error, any part of them may have been written.
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> Result<()>;

    /// Reads into `buffer`, starting at `position`. It reads less than its length only at the end of the file.
    ///
    /// This never waits for a network: see [`DiskError::far`].
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize>;

    /// The size of the file.
    fn size(&self) -> Result<u64>;

    /// Makes the content survive a power cut (`fdatasync` or `F_FULLFSYNC`). For the name, use [`Disk::sync_dir`].
    fn sync(&self) -> Result<()>;

    /// Whether something was written with this handle since its last sync.
    fn is_dirty(&self) -> bool {
        false
    }

    /// Truncates the file, or extends it with zeros, to `size`.
    fn truncate(&self, size: u64) -> Result<()>;

    /// Reserves space from the end of the file up to `size`. It does not change the size of the file, because Apache
    /// Kafka's tools report zeros at the end as corruption. Does nothing if the file system does not support it.
    fn allocate(&self, size: u64) -> Result<()>;

    /// Hints that these bytes will be read soon.
    fn read_ahead(&self, _position: u64, _len: u64) {}

    /// The bytes from `position` on that are in this process's memory; usually none.
    fn loaded(&self, _position: u64) -> &[u8] {
        &[]
    }

    /// The descriptor for `sendfile`; `None` if this is not a file of the system.
    fn fd(&self) -> Option<BorrowedFd<'_>>;

    /// Whether calls may wait for another machine or process, although this is a file of the system: see [`FarFiles`].
    fn is_on_file_server(&self) -> bool {
        false
    }

    /// The name with which it was opened.
    fn path(&self) -> &Path;

    /// A file that has `len` bytes from `position` on, at the same positions, and can be read without waiting for a
    /// network. `None` if [`bring_in`](Self::bring_in) has to fetch them first.
    ///
    /// Files of the system return themselves. An object store may drop the bytes again if it runs short of memory.
    fn near(self: Arc<Self>, position: u64, len: u64) -> Option<Arc<dyn DiskFile>>;

    /// How many of `len` bytes from `position` on are [near](Self::near), up to the first that is not.
    fn near_len(&self, _position: u64, len: u64) -> u64 {
        len
    }

    /// Fetches `len` bytes from `position` on, and waits for them. Does nothing for files of the system.
    fn bring_in(&self, position: u64, len: u64) -> Result<()>;
}

/// A range of bytes in a file. It keeps the file open, so that neither deletion nor the limit on open files affects it.
#[derive(Clone, Debug)]
pub struct FileRange {
    /// The file.
    pub file: Arc<dyn DiskFile>,
    /// The position of the first byte.
    pub position: u64,
    /// The number of bytes.
    pub len: u64,
}

impl FileRange {
    /// Reads the bytes.
    ///
    /// # Errors
    /// The file ends before the range does, or the disk fails.
    pub fn read(&self) -> Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.len).expect("a range fits into memory")];
        read_exact(&*self.file, self.position, &mut bytes)?;
        Ok(bytes)
    }
}

/// Fills `buffer` with the bytes from `position` on.
///
/// # Errors
/// `UnexpectedEof` if the file ends too early.
pub fn read_exact(file: &dyn DiskFile, position: u64, buffer: &mut [u8]) -> Result<()> {
    if file.read_at(position, buffer)? == buffer.len() {
        Ok(())
    } else {
        Err(DiskError::new("read", file.path(), io::ErrorKind::UnexpectedEof))
    }
}

/// Ignores the error if something to be removed or renamed does not exist.
pub(crate) fn pass_missing(result: Result<()>) -> Result<()> {
    match result {
        Err(error) if !error.is_missing() => Err(error),
        _ => Ok(()),
    }
}

/// Reads the whole file at `path`.
///
/// # Errors
/// `InvalidData` if it is larger than `size_max` bytes.
pub fn read_file(disk: &dyn Disk, path: &Path, size_max: u64) -> Result<Vec<u8>> {
    let file = disk.open(path, Open::ReadOnly)?;
    let len = file.size()?;
    if len > size_max {
        let message = format!("the file has {len} bytes, more than the limit of {size_max}");
        return Err(DiskError::new("read", path, io::Error::new(io::ErrorKind::InvalidData, message)));
    }
    file.bring_in(0, len)?;
    FileRange { file, position: 0, len }.read()
}

/// Replaces the content of the file at `path`, or creates it. After a power cut, any part of it may be missing.
///
/// # Errors
/// If the disk fails, the content is undefined.
pub fn write_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<Arc<dyn DiskFile>> {
    let file = disk.open(path, Open::Empty)?;
    if !bytes.is_empty() {
        file.write_at(0, &mut [IoSlice::new(bytes)])?;
    }
    Ok(file)
}

/// The name of a file until it is complete.
#[must_use]
pub fn temporary_path(path: &Path) -> PathBuf {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    temporary.into()
}

/// Replaces the content of the file at `path`, so that after a power cut it has either the old or the new content:
/// writes `<path>.tmp`, syncs it, renames it, and syncs the directory.
///
/// # Errors
/// If the disk fails, the old content stays, or the new content may not survive a power cut.
pub fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<()> {
    let temporary = temporary_path(path);
    let file = write_file(disk, &temporary, bytes)?;
    if !bugs::on("checkpoints-not-synced") {
        file.sync()?;
    }
    disk.rename(&temporary, path)?;
    if bugs::on("names-not-synced") {
        return Ok(());
    }
    disk.sync_dir(path.parent().expect("a file has a directory"))
}
