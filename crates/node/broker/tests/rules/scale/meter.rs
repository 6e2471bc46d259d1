//! Counts work in units that are the same on every machine.

use std::{
    fmt,
    io::IoSlice,
    os::fd::BorrowedFd,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use storage::disk::{Disk, DiskFile, DiskLock, Entry, FaultDisk, FileSystem, Inspector, LockError, Open, Result};

/// Counted work.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Work {
    /// See [`protocol::visits`].
    visits: u64,
    allocated_bytes: u64,
    /// Each page that is read or written counts as one more.
    disk_operations: u64,
}

impl Work {
    /// The smaller of each count.
    pub(super) fn least(self, other: Self) -> Self {
        Self {
            visits: self.visits.min(other.visits),
            allocated_bytes: self.allocated_bytes.min(other.allocated_bytes),
            disk_operations: self.disk_operations.min(other.disk_operations),
        }
    }

    /// Whether this is at most twice the work of `small`, on a node with `added` more entries in each collection.
    pub(super) fn is_comparable_to(self, small: Self, added: usize) -> bool {
        // The allowance for counts near zero is less than any scan of the added entries costs.
        let added = added as u64;
        self.allocated_bytes <= 2 * small.allocated_bytes + 4 * added
            && self.disk_operations <= 2 * small.disk_operations + added / 20
            // Unlike a ratio, a difference also reveals a scan that hides behind a large fixed cost.
            && self.visits <= (2 * small.visits + added / 20).min(small.visits + added / 2)
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{} visits, {} bytes, {} disk operations]", self.visits, self.allocated_bytes, self.disk_operations)
    }
}

/// A simulated disk that also counts the operations that change nothing.
#[derive(Debug)]
pub(super) struct MeteredDisk {
    inner: FaultDisk,
    lookups: AtomicU64,
    bytes_written: Arc<AtomicU64>,
}

impl MeteredDisk {
    pub(super) fn new() -> Self {
        Self { inner: FaultDisk::new(1), lookups: AtomicU64::new(0), bytes_written: Arc::default() }
    }

    /// Runs `task`, and adds its work to `total`.
    pub(super) fn measure<R>(&self, total: &mut Work, task: impl FnOnce() -> R) -> R {
        let operations = || {
            let pages = (self.inner.bytes_read() + self.bytes_written.load(Ordering::Relaxed)) / 4096;
            self.inner.changes() + self.lookups.load(Ordering::Relaxed) + pages
        };
        let (before, mut result, mut visits) = (operations(), None, 0);
        let allocated = allocation_counter::measure(|| visits = protocol::visits::count(|| result = Some(task())));
        total.visits += visits as u64;
        total.allocated_bytes += allocated.bytes_total;
        total.disk_operations += operations() - before;
        result.expect("the task has run")
    }

    fn counted(&self) -> &FaultDisk {
        self.lookups.fetch_add(1, Ordering::Relaxed);
        &self.inner
    }
}

impl Disk for MeteredDisk {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(MeteredFile {
            inner: without_allocations(|| self.counted().open(path, open))?,
            bytes_written: Arc::clone(&self.bytes_written),
        }))
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.counted().list(dir)
    }

    fn size(&self, path: &Path) -> Result<u64> {
        self.counted().size(path)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        without_allocations(|| self.inner.create_dir(dir))
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        without_allocations(|| self.inner.remove_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        without_allocations(|| self.inner.rename(from, to))
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        without_allocations(|| self.inner.unlink(path))
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.inner.sync_dir(dir)
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        self.inner.file_system(path)
    }

    /// The simulated disk would add up all its files, which a real one does not have to.
    fn space(&self, _: &Path) -> Result<(u64, u64)> {
        self.counted();
        Ok((1 << 40, 1 << 40))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.inner.lock(path)
    }

    fn inspector(&self) -> Option<&dyn Inspector> {
        self.counted().inspector()
    }
}

/// The simulated disk copies a whole file or directory at the first change after a sync. That is not the node's work.
fn without_allocations<T>(change: impl FnOnce() -> T) -> T {
    let mut result = None;
    allocation_counter::opt_out(|| result = Some(change()));
    result.expect("the change has run")
}

#[derive(Debug)]
struct MeteredFile {
    inner: Arc<dyn DiskFile>,
    bytes_written: Arc<AtomicU64>,
}

impl DiskFile for MeteredFile {
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> Result<()> {
        self.bytes_written.fetch_add(parts.iter().map(|part| part.len() as u64).sum(), Ordering::Relaxed);
        without_allocations(|| self.inner.write_at(position, parts))
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        self.inner.read_at(position, buffer)
    }

    fn size(&self) -> Result<u64> {
        self.inner.size()
    }

    fn sync(&self) -> Result<()> {
        self.inner.sync()
    }

    fn is_dirty(&self) -> bool {
        self.inner.is_dirty()
    }

    fn truncate(&self, size: u64) -> Result<()> {
        without_allocations(|| self.inner.truncate(size))
    }

    fn allocate(&self, size: u64) -> Result<()> {
        without_allocations(|| self.inner.allocate(size))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        self.inner.path()
    }

    fn near(self: Arc<Self>, _: u64, _: u64) -> Option<Arc<dyn DiskFile>> {
        Some(self)
    }

    fn bring_in(&self, position: u64, len: u64) -> Result<()> {
        self.inner.bring_in(position, len)
    }
}
