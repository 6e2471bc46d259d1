//! A disk in memory that can fail in every way that a real one can, and always in the same way for the same seed.
//!
//! Every file has two contents: what the running system sees (the page cache), and what is on disk. Between them is the
//! list of unsynced writes. The same is true of directories. So there are two kinds of death:
//!
//! - [`FaultDisk::kill`]: the process dies. The page cache survives; open handles and locks are lost.
//! - [`FaultDisk::crash`]: the power fails. Everything that was synced survives; for the rest, the seed decides
//!   ([`platter`]).
//!
//! A failed `sync` keeps the page cache but forgets the writes, as on Linux: the bytes can still be read, but will
//! never be written. Each handle that was open then reports it once, and never again. Errors can be planned
//! ([`FaultRule`]). The disk can run out of space ([`FaultDisk::set_capacity`]), also at the n-th change
//! ([`FaultDisk::fill_after`]). Bits can flip ([`FaultDisk::flip_bit`]), and everything can stop at the n-th change
//! ([`FaultDisk::stop_after`]). A disk that keeps its history ([`FaultDisk::keep_history`]) can later be restored to
//! its state before each change. Each such state can be forked ([`FaultDisk::fork`]), so that a test can try every kind
//! of death at every moment ([`FaultDisk::crash_by`]). Contents are shared until they change, so a fork is cheap.
//!
//! The process can have a limit on open files ([`FaultDisk::set_open_files_max`]), and the machine can run short of
//! them ([`FaultDisk::run_short`]). Files can be [corrupted](corruption) behind its back.

use std::{
    io::{self, IoSlice},
    os::fd::BorrowedFd,
    path::{Component, Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use rustix::io::Errno;

use super::{Descriptors, Disk, DiskError, DiskFile, DiskLock, Entry, FileSystem, Inspector, LockError, Open, Result};

mod corruption;
mod inspect;
mod platter;
mod process;

pub use corruption::FileView;
use platter::{Dir, DirChange, File, FileChange, Inode, SECTOR};
use process::{Descriptor, Process};

/// Operations that will fail with an IO error.
#[derive(Clone, Debug, Default)]
pub struct FaultRule {
    /// `open`, `write`, `sync`, …, as in [`DiskError::operation`]; `None` for any.
    pub operation: Option<&'static str>,
    /// A part of the path; `None` for any.
    pub path_contains: Option<String>,
    /// How many matching operations succeed first.
    pub skip: u64,
    /// How many fail after that.
    pub times: u64,
}

/// A disk in memory. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct FaultDisk(Arc<Mutex<State>>, Arc<Process>);

#[derive(Clone, Debug)]
struct State {
    /// The state of the random number generator (SplitMix64).
    chance: u64,
    /// Increases at each death. Handles of earlier lives are invalid.
    life: u64,
    /// Directories and files by number; 0 is the root.
    inodes: SortedMap<u64, Inode>,
    next_inode: u64,
    locked: SortedMap<u64, u64>,
    rules: Vec<FaultRule>,
    /// The files that the process may not open.
    denied: Vec<PathBuf>,
    capacity: u64,
    /// The change from which on the disk is full, and for how many operations that need space.
    full: Option<(u64, u64)>,
    /// Whether renaming a file is one of them.
    renames_need_space: bool,
    /// See [`FaultDisk::ignore_case`].
    ignores_case: bool,
    /// The number of changes so far.
    changes: u64,
    /// The number of bytes read from files so far.
    bytes_read: u64,
    /// How many syncs of files have failed.
    losses: u64,
    /// After how many changes everything stops.
    stop_at: Option<u64>,
    /// Whether the write during which everything stopped was partly done.
    torn: bool,
    /// The state of the disk before each change.
    history: Option<Vec<FaultDisk>>,
    /// See [`FaultDisk::take_changed_paths`].
    changed_paths: Option<Vec<PathBuf>>,
    /// See [`FaultDisk::watch`].
    watched: Option<(PathBuf, bool)>,
}

impl FaultDisk {
    /// An empty disk with the root directory `/`. `seed` determines everything that is random.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::of(State {
            chance: seed,
            life: 0,
            inodes: SortedMap::from([(0, Inode::Dir(Dir::default()))]),
            next_inode: 1,
            locked: SortedMap::new(),
            rules: Vec::new(),
            denied: Vec::new(),
            capacity: u64::MAX,
            full: None,
            renames_need_space: true,
            ignores_case: false,
            changes: 0,
            bytes_read: 0,
            losses: 0,
            stop_at: None,
            torn: false,
            history: None,
            changed_paths: None,
            watched: None,
        })
    }

    fn of(state: State) -> Self {
        Self(Arc::new(Mutex::new(state)), Arc::default())
    }

    /// Cuts the power and restores it: see the module's header. Planned faults are forgotten.
    pub fn crash(&self) {
        let mut chance = self.0.lock().chance;
        self.crash_by(&mut |limit| below(&mut chance, limit));
        self.0.lock().chance = chance;
    }

    /// The same, but `choose` decides instead of the seed: given a limit, it returns a number below it. If it always
    /// returns 0, everything that can be lost is lost.
    pub fn crash_by(&self, choose: &mut dyn FnMut(u64) -> u64) {
        let state = &mut *self.0.lock();
        for inode in state.inodes.values_mut() {
            match inode {
                Inode::Dir(dir) => dir.lose(choose),
                Inode::File(file) => file.lose(choose),
            }
        }
        state.end_life();
        self.1.end();
    }

    /// A copy of the disk in its current state, which then changes independently. Handles stay with the original.
    #[must_use]
    pub fn fork(&self) -> Self {
        let mut state = self.0.lock().clone();
        state.history = None;
        Self::of(state)
    }

    /// From now on, keeps the state before each change.
    pub fn keep_history(&self) {
        self.0.lock().history = Some(Vec::new());
    }

    /// The states before each change since [`keep_history`](Self::keep_history), and stops keeping them.
    #[must_use]
    pub fn take_history(&self) -> Vec<Self> {
        self.0.lock().history.take().unwrap_or_default()
    }

    /// A hash of all names and contents. Two different disks practically never have the same one.
    #[must_use]
    pub fn digest(&self) -> u64 {
        platter::digest(&self.0.lock().inodes)
    }

    /// Kills the process, so that a new one can start: handles and locks are lost, and the page cache survives. Planned
    /// faults are forgotten.
    pub fn kill(&self) {
        self.0.lock().end_life();
        self.1.end();
    }

    /// Plans errors.
    pub fn fail(&self, rule: FaultRule) {
        self.0.lock().rules.push(rule);
    }

    /// Limits the total size of all files to `bytes`.
    pub fn set_capacity(&self, bytes: u64) {
        self.0.lock().capacity = bytes;
    }

    /// Limits the files that the process has open. This survives a death.
    pub fn set_open_files_max(&self, max: usize) {
        self.1.set_max(max);
    }

    /// Lets the process open `after` more files. Then other programs take so many that it can have only `left` files
    /// open, until [`end_shortage`](Self::end_shortage) or its death.
    pub fn run_short(&self, after: u64, left: usize) {
        self.1.run_short(after, left);
    }

    /// Ends what [`run_short`](Self::run_short) began.
    pub fn end_shortage(&self) {
        self.1.end_shortage();
    }

    /// Calls `act` once, just before the next file with this in its path is opened. It stands for another thread.
    pub fn before_open(&self, path_contains: &str, act: impl FnOnce() + Send + 'static) {
        self.1.before_open(path_contains.to_owned(), Box::new(act));
    }

    /// Like [`before_open`](Self::before_open), for the next write. The write is held until `act` returns.
    pub fn before_write(&self, path_contains: &str, act: impl FnOnce() + Send + 'static) {
        self.1.before_write(path_contains.to_owned(), Box::new(act));
    }

    /// Allows `changes` more changes. Then the disk is full for the next `times` operations that need space; a write is
    /// partly done. This survives a death.
    pub fn fill_after(&self, changes: u64, times: u64) {
        let state = &mut *self.0.lock();
        state.full = Some((state.changes + changes, times));
    }

    /// Lets renames succeed on a [full](Self::fill_after) disk, as they do unless their directory has to grow.
    pub fn spare_renames(&self) {
        self.0.lock().renames_need_space = false;
    }

    /// Makes file names case-insensitive but case-preserving, as on macOS.
    pub fn ignore_case(&self) {
        self.0.lock().ignores_case = true;
    }

    /// Like [`before_open`](Self::before_open), for the next rename. The rename is held until `act` returns.
    pub fn before_rename(&self, path_contains: &str, act: impl FnOnce() + Send + 'static) {
        self.1.before_rename(path_contains.to_owned(), Box::new(act));
    }

    /// Starts to watch a directory, or stops. Returns whether anything was changed or synced in the previous one.
    pub fn watch(&self, dir: Option<&Path>) -> bool {
        let previous = std::mem::replace(&mut self.0.lock().watched, dir.map(|dir| (dir.to_owned(), false)));
        previous.is_some_and(|(_, was_used)| was_used)
    }

    /// How many changes (writes, syncs, new and removed names) there were so far.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.0.lock().changes
    }

    /// How many bytes were read from files so far.
    #[must_use]
    pub fn bytes_read(&self) -> u64 {
        self.0.lock().bytes_read
    }

    /// Allows `changes` more changes. The next one fails (a write is partly done), and so do all later ones until
    /// [`kill`](Self::kill) or [`crash`](Self::crash).
    pub fn stop_after(&self, changes: u64) {
        let state = &mut *self.0.lock();
        state.stop_at = Some(state.changes + changes);
    }

    /// Flips a bit of a file, both on disk and in the page cache.
    ///
    /// # Panics
    /// If the file or the byte does not exist.
    pub fn flip_bit(&self, path: &Path, byte: usize, bit: u8) {
        let state = &mut *self.0.lock();
        let inode = state.find(path).expect("a file to flip a bit of");
        let Some(Inode::File(file)) = state.inodes.get_mut(&inode) else { panic!("a directory has no bits") };
        file.flip_bit(byte, bit);
    }
}

/// The next random number below `limit`.
fn below(chance: &mut u64, limit: u64) -> u64 {
    *chance = chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *chance;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (z ^ (z >> 31)) % limit
}

impl State {
    fn end_life(&mut self) {
        self.life += 1;
        self.locked.clear();
        self.rules.clear();
        self.stop_at = None;
        self.torn = false;
        self.changed_paths = None;
        // No file is open any more, so files without a name, now or after a power cut, are gone.
        let mut reachable = vec![0];
        let mut next = 0;
        while let Some(&inode) = reachable.get(next) {
            next += 1;
            if let Some(Inode::Dir(dir)) = self.inodes.get(&inode) {
                for child in dir.children() {
                    if !reachable.contains(&child) {
                        reachable.push(child);
                    }
                }
            }
        }
        reachable.sort_unstable();
        self.inodes.retain(|inode, _| reachable.binary_search(inode).is_ok());
    }

    /// Whether `operation` on `path` can continue.
    fn check(&mut self, operation: &'static str, path: &Path) -> Result<()> {
        for rule in &mut self.rules {
            let hit = rule.operation.is_none_or(|wanted| wanted == operation)
                && rule.path_contains.as_ref().is_none_or(|part| path.to_string_lossy().contains(part));
            if hit && rule.skip > 0 {
                rule.skip -= 1;
            } else if hit && rule.times > 0 {
                rule.times -= 1;
                return Err(DiskError::new(operation, path, io::Error::other("a planned fault")));
            }
        }
        Ok(())
    }

    /// The same as [`check`](Self::check), for an operation that changes something.
    fn change(&mut self, operation: &'static str, path: &Path) -> Result<()> {
        if self.stopped() {
            return Err(DiskError::new(operation, path, io::Error::other("everything has stopped")));
        }
        self.check(operation, path)?;
        if matches!(operation, "open" | "create" | "write") || operation == "rename" && self.renames_need_space {
            self.take_room(operation, path)?;
        }
        if let Some(mut history) = self.history.take() {
            history.push(FaultDisk::of(self.clone()));
            self.history = Some(history);
        }
        self.changes += 1;
        if let Some((dir, was_used)) = &mut self.watched {
            *was_used |= path.starts_with(dir);
        }
        if operation != "sync" {
            self.note_change(path);
        }
        Ok(())
    }

    /// Whether there is space for `operation`, as far as [`FaultDisk::fill_after`] decides.
    fn take_room(&mut self, operation: &'static str, path: &Path) -> Result<()> {
        match &mut self.full {
            Some((from, times)) if self.changes >= *from && *times > 0 => {
                *times -= 1;
                Err(DiskError::new(operation, path, io::ErrorKind::StorageFull))
            }
            _ => Ok(()),
        }
    }

    fn stopped(&self) -> bool {
        self.stop_at.is_some_and(|stop_at| self.changes >= stop_at)
    }

    fn find(&self, path: &Path) -> Option<u64> {
        let mut inode = 0;
        for component in path.components() {
            match component {
                Component::RootDir | Component::CurDir => {}
                Component::Normal(name) => match self.inodes.get(&inode)? {
                    Inode::Dir(dir) => inode = *dir.names().get(dir.stored_name(name.to_str()?, self.ignores_case))?,
                    Inode::File(_) => return None,
                },
                Component::ParentDir | Component::Prefix(_) => return None,
            }
        }
        Some(inode)
    }

    fn dir(&mut self, path: &Path) -> Option<&mut Dir> {
        let inode = self.find(path)?;
        match self.inodes.get_mut(&inode)? {
            Inode::Dir(dir) => Some(dir),
            Inode::File(_) => None,
        }
    }

    fn parent(&mut self, operation: &'static str, path: &Path) -> Result<(&mut Dir, Arc<str>)> {
        let missing = || DiskError::new(operation, path, io::ErrorKind::NotFound);
        let name = path.file_name().and_then(|name| name.to_str()).ok_or_else(missing)?;
        let ignores_case = self.ignores_case;
        let dir = self.dir(path.parent().ok_or_else(missing)?).ok_or_else(missing)?;
        let name = dir.stored_name(name, ignores_case).into();
        Ok((dir, name))
    }

    fn add(&mut self, operation: &'static str, path: &Path, inode: Inode) -> Result<u64> {
        let number = self.next_inode;
        let (dir, name) = self.parent(operation, path)?;
        dir.change(DirChange::Add { name, inode: number });
        self.next_inode += 1;
        self.inodes.insert(number, inode);
        Ok(number)
    }

    /// The space used by files that have a name.
    fn used(&self) -> u64 {
        let named = self.inodes.values().flat_map(|inode| match inode {
            Inode::Dir(dir) => dir.names().values().copied().collect(),
            Inode::File(_) => Vec::new(),
        });
        let files = named.map(|inode| match self.inodes.get(&inode) {
            Some(Inode::File(file)) => file.taken() as u64,
            _ => 0,
        });
        files.sum()
    }

    /// The number of bytes that are free.
    fn free(&self) -> usize {
        let free = if self.capacity == u64::MAX { u64::MAX } else { self.capacity.saturating_sub(self.used()) };
        usize::try_from(free).unwrap_or(usize::MAX)
    }
}

impl Disk for FaultDisk {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        let descriptor = self.1.take("open", path)?;
        let state = &mut *self.0.lock();
        state.check("open", path)?;
        state.check_permission(path)?;
        let failed = |kind: io::ErrorKind| Err(DiskError::new("open", path, kind));
        let inode = match (state.find(path), open) {
            (Some(_), Open::New) => return failed(io::ErrorKind::AlreadyExists),
            (None, Open::Existing | Open::ReadOnly) => return failed(io::ErrorKind::NotFound),
            (Some(inode), _) => inode,
            (None, _) => {
                state.change("open", path)?;
                state.add("open", path, Inode::File(File::default()))?
            }
        };
        let seen = match state.inodes.get_mut(&inode) {
            Some(Inode::File(file)) => {
                let seen = file.losses();
                if open == Open::Empty && file.size() > 0 {
                    state.change("open", path)?;
                    if let Some(Inode::File(file)) = state.inodes.get_mut(&inode) {
                        file.change(FileChange::Truncate { size: 0 });
                    }
                }
                AtomicU64::new(seen)
            }
            _ => return failed(io::ErrorKind::IsADirectory),
        };
        let (life, path, is_dirty) = (state.life, path.to_owned(), AtomicBool::new(false));
        Ok(Arc::new(FaultFile { disk: self.clone(), inode, life, path, seen, is_dirty, _descriptor: descriptor }))
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.1.take("list", dir)?;
        let state = &mut *self.0.lock();
        state.check("list", dir)?;
        state.entries(dir)
    }

    fn size(&self, path: &Path) -> Result<u64> {
        let state = &mut *self.0.lock();
        state.check("stat", path)?;
        match state.find(path).and_then(|inode| state.inodes.get(&inode)) {
            Some(Inode::File(file)) => Ok(file.size() as u64),
            _ => Err(DiskError::new("stat", path, io::ErrorKind::NotFound)),
        }
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        let state = &mut *self.0.lock();
        state.change("create", dir)?;
        if state.find(dir).is_some() {
            return Err(DiskError::new("create", dir, io::ErrorKind::AlreadyExists));
        }
        state.add("create", dir, Inode::Dir(Dir::default())).map(|_| ())
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        let state = &mut *self.0.lock();
        state.change("remove", dir)?;
        match state.dir(dir) {
            None => return Err(DiskError::new("remove", dir, io::ErrorKind::NotFound)),
            Some(removed) if !removed.names().is_empty() => {
                return Err(DiskError::new("remove", dir, io::ErrorKind::DirectoryNotEmpty));
            }
            Some(_) => {}
        }
        let (parent, name) = state.parent("remove", dir)?;
        parent.change(DirChange::Remove { name });
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.1.begin_rename(from);
        let state = &mut *self.0.lock();
        state.change("rename", from)?;
        assert_eq!(from.parent(), to.parent(), "names change within their directory only");
        let (_, new) = state.parent("rename", to)?;
        let (dir, old) = state.parent("rename", from)?;
        if !dir.names().contains_key(&old) {
            return Err(DiskError::new("rename", from, io::ErrorKind::NotFound));
        }
        dir.change(DirChange::Rename { from: old, to: new });
        Ok(())
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        let state = &mut *self.0.lock();
        state.change("remove", path)?;
        let (dir, name) = state.parent("remove", path)?;
        if !dir.names().contains_key(&name) {
            return Err(DiskError::new("remove", path, io::ErrorKind::NotFound));
        }
        dir.change(DirChange::Remove { name });
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.1.take("open", dir)?;
        let state = &mut *self.0.lock();
        state.change("sync", dir)?;
        let Some(synced) = state.dir(dir) else { return Err(DiskError::new("sync", dir, io::ErrorKind::NotFound)) };
        synced.sync();
        Ok(())
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        let state = &mut *self.0.lock();
        state.check("open", path)?;
        let seen = AtomicU64::new(state.losses);
        Ok(Box::new(FaultFileSystem { disk: self.clone(), life: state.life, path: path.to_owned(), seen }))
    }

    fn space(&self, path: &Path) -> Result<(u64, u64)> {
        let state = &mut *self.0.lock();
        state.check("stat", path)?;
        Ok((state.capacity.saturating_sub(state.used()), state.capacity))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        let file = self.open(path, Open::OrCreate)?;
        drop(file);
        let state = &mut *self.0.lock();
        let inode = state.find(path).expect("it was opened");
        let life = state.life;
        if state.locked.insert(inode, life).is_some() {
            return Err(LockError::Held { by: None });
        }
        Ok(Box::new(FaultLock { disk: self.clone(), inode, life }))
    }

    fn open_files_max(&self) -> usize {
        self.1.max()
    }

    fn descriptors(&self) -> Option<&Descriptors> {
        Some(&self.1.descriptors)
    }

    fn inspector(&self) -> Option<&dyn Inspector> {
        Some(self)
    }
}

#[derive(Debug)]
struct FaultFileSystem {
    disk: FaultDisk,
    life: u64,
    path: PathBuf,
    /// How many failed syncs this handle knows.
    seen: AtomicU64,
}

impl FileSystem for FaultFileSystem {
    /// Is never certain, so that each file is synced, too.
    fn sync(&self) -> Result<bool> {
        let failed = |reason| Err(DiskError::new("sync", &self.path, io::Error::other(reason)));
        let state = &mut *self.disk.0.lock();
        if state.life != self.life {
            return failed("its process is dead");
        }
        state.change("sync", &self.path)?;
        for inode in state.inodes.values_mut() {
            match inode {
                Inode::File(file) => file.sync(),
                Inode::Dir(dir) => dir.sync(),
            }
        }
        if self.seen.swap(state.losses, Ordering::Relaxed) < state.losses {
            return failed("an earlier write was lost");
        }
        Ok(false)
    }
}

#[derive(Debug)]
struct FaultLock {
    disk: FaultDisk,
    inode: u64,
    life: u64,
}

impl DiskLock for FaultLock {}

impl Drop for FaultLock {
    fn drop(&mut self) {
        let state = &mut *self.disk.0.lock();
        if state.locked.get(&self.inode) == Some(&self.life) {
            state.locked.remove(&self.inode);
        }
    }
}

#[derive(Debug)]
struct FaultFile {
    disk: FaultDisk,
    inode: u64,
    life: u64,
    path: PathBuf,
    /// How many failed syncs of the file this handle knows.
    seen: AtomicU64,
    is_dirty: AtomicBool,
    _descriptor: Descriptor,
}

impl FaultFile {
    fn alive(&self, state: &State, operation: &'static str) -> Result<()> {
        if state.life == self.life {
            Ok(())
        } else {
            Err(DiskError::new(operation, &self.path, io::Error::other("its process is dead")))
        }
    }

    fn content<'a>(&self, state: &'a mut State) -> &'a mut File {
        match state.inodes.get_mut(&self.inode) {
            Some(Inode::File(file)) => file,
            _ => unreachable!("a living handle keeps its file"),
        }
    }

    fn look<T>(&self, operation: &'static str, action: impl FnOnce(&mut File) -> T) -> Result<T> {
        let state = &mut *self.disk.0.lock();
        self.alive(state, operation)?;
        state.check(operation, &self.path)?;
        Ok(action(self.content(state)))
    }

    fn change(&self, operation: &'static str, action: impl FnOnce(&mut File)) -> Result<()> {
        let state = &mut *self.disk.0.lock();
        self.alive(state, operation)?;
        state.change(operation, &self.path)?;
        action(self.content(state));
        Ok(())
    }
}

impl DiskFile for FaultFile {
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> Result<()> {
        self.disk.1.begin_write(&self.path);
        self.is_dirty.store(true, Ordering::Relaxed);
        let position = position as usize;
        let mut bytes = Vec::new();
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        let state = &mut *self.disk.0.lock();
        self.alive(state, "write")?;
        let mut outcome = state.change("write", &self.path);
        if outcome.is_err() {
            // The write during which everything stops, or for which the disk is full, is partly done. Later writes and
            // planned faults are not.
            let torn = outcome.as_ref().is_err_and(DiskError::is_full)
                || state.stopped() && !std::mem::replace(&mut state.torn, true);
            // The kernel copies whole pages, so neither a kill nor a full disk tears an overwrite within a sector.
            let end = position + bytes.len();
            let is_atomic = end <= self.content(state).size() && end <= (position / SECTOR + 1) * SECTOR;
            bytes.truncate(if torn && !is_atomic {
                below(&mut state.chance, bytes.len() as u64 + 1) as usize
            } else {
                0
            });
        } else {
            let room = state.free().saturating_add(self.content(state).taken().saturating_sub(position));
            if bytes.len() > room {
                bytes.truncate(room);
                outcome = Err(DiskError::new("write", &self.path, io::ErrorKind::StorageFull));
            }
        }
        if !bytes.is_empty() {
            self.content(state).change(FileChange::Write { position, bytes: bytes.into() });
        }
        outcome
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> Result<usize> {
        let len = self.look("read", |file| {
            let rest = file.content().get(position as usize..).unwrap_or(&[]);
            let len = rest.len().min(buffer.len());
            buffer[..len].copy_from_slice(&rest[..len]);
            (!file.has_bad_sectors(position as usize..position as usize + len)).then_some(len)
        })?;
        let len = len.ok_or_else(|| DiskError::new("read", &self.path, Errno::IO))?;
        self.disk.0.lock().bytes_read += len as u64;
        Ok(len)
    }

    fn size(&self) -> Result<u64> {
        self.look("stat", |file| file.size() as u64)
    }

    fn sync(&self) -> Result<()> {
        self.is_dirty.store(false, Ordering::Relaxed);
        let synced = self.change("sync", File::sync);
        let state = &mut *self.disk.0.lock();
        if self.alive(state, "sync").is_err() || state.stopped() {
            return synced;
        }
        state.losses += u64::from(synced.is_err());
        let file = self.content(state);
        if synced.is_err() {
            file.forget_changes();
        }
        let losses = file.losses();
        if self.seen.swap(losses, Ordering::Relaxed) < losses && synced.is_ok() {
            return Err(DiskError::new("sync", &self.path, io::Error::other("an earlier write was lost")));
        }
        synced
    }

    fn is_dirty(&self) -> bool {
        self.is_dirty.load(Ordering::Relaxed)
    }

    fn truncate(&self, size: u64) -> Result<()> {
        self.change("truncate", |file| file.change(FileChange::Truncate { size: size as usize }))
    }

    fn allocate(&self, size: u64) -> Result<()> {
        let size = usize::try_from(size).unwrap_or(usize::MAX);
        let state = &mut *self.disk.0.lock();
        self.alive(state, "allocate space for")?;
        state.check("allocate space for", &self.path)?;
        state.take_room("allocate space for", &self.path)?;
        let room = state.free();
        let file = self.content(state);
        if size > file.taken().saturating_add(room) {
            return Err(DiskError::new("allocate space for", &self.path, io::ErrorKind::StorageFull));
        }
        file.reserve(size);
        Ok(())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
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
