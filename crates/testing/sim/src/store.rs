//! The folder with the remote store: a disk of its own that all hosts share and that outlives them. It fails as the
//! disk of another machine does.
//!
//! A call may fail before it has done anything, or afterwards. The store may refuse all calls or those for some
//! partitions, have no room, or lose its power. A mount may go and come back between any two calls. Meanwhile, the host
//! sees the directory of its own disk that is beneath. And a process may die in the middle of a change, which then
//! never happens, or happens later, when others have gone on.

use std::{
    fmt,
    io::{self, IoSlice},
    ops::Range,
    os::fd::BorrowedFd,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use fastrand::Rng;
use storage::disk::{Disk, DiskError, DiskFile, DiskLock, Entry, FaultDisk, FileSystem, LockError, Open, Result};

use crate::settings::ARCHIVE;

/// The folder in it that has the copies.
pub(crate) const COPIES: &str = "kafka-tiered-storage";

/// What is wrong with the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Trouble {
    #[default]
    None,
    /// Of so many calls, one fails.
    Flaky(u32),
    /// Every call fails.
    Refuses,
    /// Every call fails for the partitions whose directories have these names. S3 throttles by prefix.
    RefusesPartitions(Vec<String>),
}

/// The process that makes the calls of a host.
#[derive(Debug, Default)]
struct Caller {
    /// How many calls it has made by a name.
    calls: u64,
    /// During these, the store is not mounted.
    unmounted: Range<u64>,
    /// It dies in the middle of a change, after so many others.
    dies_after: Option<u64>,
    is_dead: bool,
}

/// A change that nobody waits for any more.
struct Late(Box<dyn FnOnce(&FaultDisk) + Send>);

impl fmt::Debug for Late {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Late")
    }
}

#[derive(Debug)]
struct State {
    rng: Rng,
    trouble: Trouble,
    callers: Vec<Caller>,
    late: Vec<Late>,
    /// How often something may have been lost: a file was deleted, or the power failed.
    losses: u64,
    /// How many faults it has had.
    faults: u64,
    /// Whether the next upload of records is corrupted, and how many have been.
    corrupts_next: bool,
    corrupted: u64,
}

/// See the [module](self). Clones are the same store.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    pub(crate) disk: FaultDisk,
    state: Arc<Mutex<State>>,
}

impl Store {
    /// An empty store for so many hosts.
    pub(crate) fn new(mut rng: Rng, hosts: usize) -> Self {
        let disk = FaultDisk::new(rng.u64(..));
        let created = disk.create_dir(Path::new(ARCHIVE)).and_then(|()| disk.sync_dir(Path::new("/")));
        created.expect("an empty disk");
        let callers = (0..hosts).map(|_| Caller::default()).collect();
        let state = State {
            rng,
            trouble: Trouble::None,
            callers,
            late: Vec::new(),
            losses: 0,
            faults: 0,
            corrupts_next: false,
            corrupted: 0,
        };
        Self { disk, state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// From now on this is wrong.
    pub(crate) fn suffer(&self, trouble: Trouble) {
        self.state().trouble = trouble;
    }

    /// How many faults it has had.
    pub(crate) fn faults(&self) -> u64 {
        self.state().faults
    }

    /// Counts another fault.
    pub(crate) fn next_fault(&self) -> u64 {
        let mut state = self.state();
        state.faults += 1;
        state.faults
    }

    /// Flips a bit in the next upload of records, without an error. Does nothing after two, because a node stops
    /// uploading records that are corrupted three times.
    pub(crate) fn corrupt_next_upload(&self) {
        let mut state = self.state();
        state.corrupts_next = state.corrupted < 2;
    }

    /// A host lacks its mount during these of its next calls.
    pub(crate) fn unmount(&self, host: usize, calls: Range<u64>) {
        let caller = &mut self.state().callers[host];
        (caller.calls, caller.unmounted) = (0, calls);
    }

    /// The process of a host is to die in the middle of a change, after so many others.
    pub(crate) fn die_after(&self, host: usize, changes: u64) {
        self.state().callers[host].dies_after = Some(changes);
    }

    /// Whether the process of a host has died in the middle of a change.
    pub(crate) fn is_dead(&self, host: usize) -> bool {
        self.state().callers[host].is_dead
    }

    /// What changes had not happened when their callers died happens now.
    pub(crate) fn catch_up(&self) {
        let late = std::mem::take(&mut self.state().late);
        self.state().losses += late.len() as u64;
        late.into_iter().for_each(|Late(change)| change(&self.disk));
    }

    /// The power fails, and comes back.
    pub(crate) fn lose_power(&self) {
        let mut state = self.state();
        state.late.clear();
        state.losses += 1;
        self.disk.crash();
    }

    /// Changes whenever something may have been lost.
    pub(crate) fn losses(&self) -> u64 {
        self.state().losses
    }

    /// Whether copying has ever begun.
    pub(crate) fn has_copies(&self) -> bool {
        !self.partitions().is_empty()
    }

    /// The names of the directories of all partitions.
    pub(crate) fn partitions(&self) -> Vec<String> {
        let dirs = self.disk.list(&Path::new(ARCHIVE).join(COPIES)).unwrap_or_default();
        dirs.into_iter().map(|dir| dir.name).collect()
    }

    /// What a new process on a host sees.
    pub(crate) fn mount(&self, host: usize, own: &FaultDisk) -> Arc<dyn Disk> {
        let caller = &mut self.state().callers[host];
        (caller.dies_after, caller.is_dead) = (None, false);
        Arc::new(Mount { store: self.clone(), host, own: own.clone() })
    }
}

/// How a call ends.
enum Fate {
    Done,
    /// It fails, after its effect if that is so.
    Failed {
        is_done: bool,
    },
    /// The caller dies. Whether the change happens, later.
    Died {
        is_late: bool,
    },
}

/// The store as a process of one host sees it.
#[derive(Clone, Debug)]
struct Mount {
    store: Store,
    host: usize,
    own: FaultDisk,
}

impl Mount {
    /// Counts a call, and returns whether it misses the store.
    fn is_unmounted(&self) -> bool {
        let caller = &mut self.store.state().callers[self.host];
        caller.calls += 1;
        caller.unmounted.contains(&(caller.calls - 1))
    }

    fn fate(&self, path: &Path, is_change: bool) -> Fate {
        let State { rng, trouble, callers, .. } = &mut *self.store.state();
        let caller = &mut callers[self.host];
        if caller.is_dead {
            return Fate::Failed { is_done: false };
        }
        match &mut caller.dies_after {
            Some(0) if is_change => {
                caller.is_dead = true;
                return Fate::Died { is_late: rng.bool() };
            }
            Some(left) if is_change => *left -= 1,
            _ => {}
        }
        match trouble {
            Trouble::None => Fate::Done,
            Trouble::Flaky(one_in) if rng.u32(..*one_in) > 0 => Fate::Done,
            Trouble::Flaky(_) => Fate::Failed { is_done: rng.bool() },
            Trouble::RefusesPartitions(dirs) if !path.iter().any(|name| dirs.iter().any(|dir| name == &**dir)) => {
                Fate::Done
            }
            Trouble::Refuses | Trouble::RefusesPartitions(_) => Fate::Failed { is_done: false },
        }
    }

    /// Calls the store, or the host's own disk if the store is not mounted.
    fn call<T>(&self, operation: &'static str, path: &Path, act: impl FnOnce(&FaultDisk) -> Result<T>) -> Result<T> {
        if self.is_unmounted() {
            return act(&self.own);
        }
        self.reach(operation, path, || act(&self.store.disk))
    }

    fn reach<T>(&self, operation: &'static str, path: &Path, act: impl FnOnce() -> Result<T>) -> Result<T> {
        let fate = self.fate(path, false);
        if matches!(fate, Fate::Done | Fate::Failed { is_done: true }) {
            let done = act();
            if matches!(fate, Fate::Done) {
                return done;
            }
        }
        Err(failed(operation, path))
    }

    /// The same for what changes something.
    fn change(
        &self,
        operation: &'static str,
        path: &Path,
        act: impl FnOnce(&FaultDisk) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        if self.is_unmounted() {
            return act(&self.own);
        }
        self.alter(operation, path, act)
    }

    fn alter(
        &self,
        operation: &'static str,
        path: &Path,
        act: impl FnOnce(&FaultDisk) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        match self.fate(path, true) {
            Fate::Done => return act(&self.store.disk),
            Fate::Failed { is_done: true } => drop(act(&self.store.disk)),
            Fate::Died { is_late: true } => self.store.state().late.push(Late(Box::new(|disk| drop(act(disk))))),
            Fate::Failed { is_done: false } | Fate::Died { is_late: false } => {}
        }
        Err(failed(operation, path))
    }
}

fn failed(operation: &'static str, path: &Path) -> DiskError {
    DiskError::new(operation, path, io::Error::other("the store does not answer"))
}

impl Disk for Mount {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        if self.is_unmounted() {
            return self.own.open(path, open);
        }
        if !matches!(open, Open::Existing | Open::ReadOnly) {
            let of = path.to_owned();
            self.alter("open", path, move |disk| disk.open(&of, open).map(drop))?;
        }
        let inner = self.reach("open", path, || self.store.disk.open(path, Open::Existing))?;
        Ok(Arc::new(File { mount: self.clone(), inner }))
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.call("list", dir, |disk| disk.list(dir))
    }

    fn size(&self, path: &Path) -> Result<u64> {
        self.call("stat", path, |disk| disk.size(path))
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        let of = dir.to_owned();
        self.change("create", dir, move |disk| disk.create_dir(&of))
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        let of = dir.to_owned();
        self.change("remove", dir, move |disk| disk.remove_dir(&of))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let (old, new) = (from.to_owned(), to.to_owned());
        self.change("rename", from, move |disk| disk.rename(&old, &new))
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        self.store.state().losses += 1;
        let of = path.to_owned();
        self.change("remove", path, move |disk| disk.unlink(&of))
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        let of = dir.to_owned();
        self.change("sync", dir, move |disk| disk.sync_dir(&of))
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        self.call("open", path, |disk| disk.file_system(path))
    }

    fn space(&self, path: &Path) -> Result<(u64, u64)> {
        self.call("stat", path, |disk| disk.space(path))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.store.disk.lock(path)
    }
}

/// A file of the store that is open on one host. It stays so if the mount is gone.
#[derive(Debug)]
struct File {
    mount: Mount,
    inner: Arc<dyn DiskFile>,
}

impl File {
    fn change(
        &self,
        operation: &'static str,
        act: impl FnOnce(&dyn DiskFile) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let inner = Arc::clone(&self.inner);
        self.mount.alter(operation, self.path(), move |_| act(&*inner))
    }
}

impl DiskFile for File {
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> Result<()> {
        let mut bytes = parts.iter().flat_map(|part| part.iter().copied()).collect::<Vec<_>>();
        if self.path().extension().is_some_and(|extension| extension == "log") && !bytes.is_empty() {
            let mut state = self.mount.store.state();
            if std::mem::take(&mut state.corrupts_next) {
                state.corrupted += 1;
                let byte = state.rng.usize(..bytes.len());
                bytes[byte] ^= 1 << state.rng.u8(..8);
            }
        }
        self.change("write", move |file| file.write_at(position, &mut [IoSlice::new(&bytes)]))
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        self.mount.reach("read", self.path(), || self.inner.read_at(position, buffer))
    }

    fn size(&self) -> Result<u64> {
        self.mount.reach("stat", self.path(), || self.inner.size())
    }

    fn sync(&self) -> Result<()> {
        self.change("sync", |file| file.sync())
    }

    fn truncate(&self, size: u64) -> Result<()> {
        self.change("truncate", move |file| file.truncate(size))
    }

    fn allocate(&self, size: u64) -> Result<()> {
        self.change("allocate space for", move |file| file.allocate(size))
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

    fn bring_in(&self, _: u64, _: u64) -> Result<()> {
        Ok(())
    }
}
