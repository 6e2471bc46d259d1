//! The real disk, on which files can be made to hang.

use std::{
    io::IoSlice,
    os::fd::BorrowedFd,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::{Condvar, Mutex};
use storage::disk::{
    Descriptors, Disk, DiskFile, DiskLock, Entry, FileSystem, Inspector, LockError, Open, OsDisk, Result,
};

/// Files in a directory with this name count as being on a file server.
pub(crate) const FILE_SERVER: &str = "file-server";

/// Says which files hang.
#[derive(Debug, Default)]
pub(crate) struct Freezer {
    /// A part of their paths, and the names of the threads that wait.
    state: Mutex<(Option<&'static str>, Vec<String>)>,
    thawed: Condvar,
    are_writes_free: AtomicBool,
}

impl Freezer {
    /// From now on, every call hangs that opens, reads, writes, renames or syncs a file with `part` in its path.
    pub(crate) fn freeze(&self, part: &'static str) {
        self.state.lock().0 = Some(part);
    }

    /// The same for syncs alone.
    pub(crate) fn freeze_syncs(&self, part: &'static str) {
        self.are_writes_free.store(true, Ordering::Release);
        self.freeze(part);
    }

    pub(crate) fn thaw(&self) {
        *self.state.lock() = (None, Vec::new());
        self.thawed.notify_all();
    }

    /// The names of the threads that hang.
    pub(crate) fn waiting(&self) -> Vec<String> {
        self.state.lock().1.clone()
    }

    pub(crate) fn disk(self: &Arc<Self>) -> Arc<dyn Disk> {
        Arc::new(FreezingDisk(Arc::clone(self)))
    }

    fn pass(&self, path: &Path) {
        if !self.are_writes_free.load(Ordering::Acquire) {
            self.wait(path);
        }
    }

    fn wait(&self, path: &Path) {
        let is_frozen = |part: Option<&str>| part.is_some_and(|part| path.to_string_lossy().contains(part));
        let mut state = self.state.lock();
        if is_frozen(state.0) {
            state.1.push(std::thread::current().name().unwrap_or_default().to_owned());
            let _call = storage::blocking::announce();
            self.thawed.wait_while(&mut state, |state| is_frozen(state.0));
        }
    }
}

#[derive(Debug)]
struct FreezingDisk(Arc<Freezer>);

impl Disk for FreezingDisk {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        self.0.pass(path);
        Ok(Arc::new(FreezingFile(Arc::clone(&self.0), OsDisk.open(path, open)?)))
    }
    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        OsDisk.list(dir)
    }

    fn inspector(&self) -> Option<&dyn Inspector> {
        Some(&OsDisk)
    }
    fn size(&self, path: &Path) -> Result<u64> {
        OsDisk.size(path)
    }
    fn create_dir(&self, dir: &Path) -> Result<()> {
        OsDisk.create_dir(dir)
    }
    fn remove_dir(&self, dir: &Path) -> Result<()> {
        OsDisk.remove_dir(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.0.pass(from);
        OsDisk.rename(from, to)
    }
    fn unlink(&self, path: &Path) -> Result<()> {
        OsDisk.unlink(path)
    }
    fn sync_dir(&self, dir: &Path) -> Result<()> {
        OsDisk.sync_dir(dir)
    }
    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        OsDisk.file_system(path)
    }
    fn space(&self, path: &Path) -> Result<(u64, u64)> {
        OsDisk.space(path)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        OsDisk.lock(path)
    }
    fn descriptors(&self) -> Option<&Descriptors> {
        OsDisk.descriptors()
    }
}

#[derive(Debug)]
struct FreezingFile(Arc<Freezer>, Arc<dyn DiskFile>);

impl FreezingFile {
    fn file(&self) -> &dyn DiskFile {
        self.0.pass(self.path());
        &*self.1
    }
}

impl DiskFile for FreezingFile {
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> Result<()> {
        self.file().write_at(position, parts)
    }
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        self.file().read_at(position, buffer)
    }
    fn size(&self) -> Result<u64> {
        self.file().size()
    }
    fn sync(&self) -> Result<()> {
        self.0.wait(self.path());
        self.1.sync()
    }
    fn truncate(&self, size: u64) -> Result<()> {
        self.file().truncate(size)
    }
    fn allocate(&self, size: u64) -> Result<()> {
        self.file().allocate(size)
    }
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.0.pass(self.path());
        self.1.fd()
    }
    fn is_on_file_server(&self) -> bool {
        self.path().iter().any(|name| name == FILE_SERVER)
    }
    fn path(&self) -> &Path {
        self.1.path()
    }
    fn near(self: Arc<Self>, _: u64, _: u64) -> Option<Arc<dyn DiskFile>> {
        Some(self)
    }
    fn bring_in(&self, _: u64, _: u64) -> Result<()> {
        Ok(())
    }
}
