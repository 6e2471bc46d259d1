//! A remote store on another machine. The bytes of a copy have to be fetched before they are read, and the store may
//! refuse the calls for some topics, or leave them without an answer.

use std::{
    io::{self, IoSlice},
    ops::Range,
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
};

use broker::work::{LIST, Step};
use parking_lot::{Condvar, Mutex};
use storage::{
    Disk,
    disk::{
        DiskError, DiskFile, DiskLock, Entry, FaultDisk, FileSystem, LockError, MountedDisk, Open, Result as DiskResult,
    },
};

use crate::{
    node::TestNode,
    requests::{START, config, format_dirs},
    tiers::SETTINGS,
};

/// Some calls: the operation, or "" for any, and a part of the path.
pub(crate) type Calls = (&'static str, &'static str);

/// What a test sets and sees of the store.
#[derive(Debug, Default)]
pub(crate) struct FarStore {
    pub(crate) refused: Mutex<Option<Calls>>,
    /// Without one, a file has exactly the bytes that were fetched, as long as it is open.
    pub(crate) cache: Mutex<Option<Cache>>,
    /// The calls that get no answer. Each sends `None` before it waits.
    stalled: Mutex<Option<(Calls, mpsc::Sender<Option<Step>>)>>,
    answers: Condvar,
}

/// Keeps whole segments, and drops the one that was not used for the longest time.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    max: usize,
    segments: Vec<PathBuf>,
    pub(crate) downloaded: u64,
}

impl Cache {
    pub(crate) fn of(max: usize) -> Self {
        Self { max, ..Self::default() }
    }

    fn has(&mut self, path: &Path) -> bool {
        let at = self.segments.iter().position(|kept| kept == path);
        at.map(|at| self.segments[at..].rotate_left(1)).is_some()
    }

    fn download(&mut self, path: &Path, size: u64) {
        if !self.has(path) {
            self.downloaded += size;
            self.segments.push(path.to_owned());
            self.segments.drain(..self.segments.len().saturating_sub(self.max));
        }
    }
}

impl FarStore {
    /// A new node with such a store.
    pub(crate) fn node(settings: &[(&'static str, &'static str)]) -> (TestNode, Arc<Self>) {
        let (disk, store) = (FaultDisk::new(1), Arc::new(Self::default()));
        let settings = SETTINGS.iter().chain(settings).copied().collect();
        format_dirs(&disk, &config(&settings));
        let far = FarDisk { disk: disk.clone(), store: Arc::clone(&store) };
        let used = MountedDisk::new(Arc::new(disk.clone()), Path::new("/archive"), Arc::new(far));
        (TestNode::open_on(Arc::new(used), disk, settings, START).expect("a new node opens"), store)
    }

    fn call(&self, operation: &'static str, path: &Path) -> DiskResult<()> {
        let is_among = |(name, part): &Calls| ["", operation].contains(name) && path.to_string_lossy().contains(part);
        let mut stalled = self.stalled.lock();
        if let Some((_, waits)) = stalled.as_ref().filter(|(calls, _)| is_among(calls)) {
            waits.send(None).expect("the test listens");
            self.answers.wait_while(&mut stalled, |stalled| stalled.is_some());
        }
        match self.refused.lock().as_ref().is_some_and(is_among) {
            true => Err(DiskError::new(operation, path, io::Error::other("slow down"))),
            false => Ok(()),
        }
    }

    /// Leaves `calls` without an answer while `test` runs. Only workers of the kind `name` may make them.
    ///
    /// `test` gets a function that lets the node work for a second. Each step of those workers has a thread of its own,
    /// but only one runs at a time, so nothing depends on the machine.
    pub(crate) fn stall(&self, node: &TestNode, name: &'static str, calls: Calls, test: impl FnOnce(&mut dyn FnMut())) {
        let work = LIST.iter().find(|work| work.name == name).expect("a kind of worker");
        let (tell, told) = mpsc::channel();
        *self.stalled.lock() = Some((calls, tell.clone()));
        node.left_out.set(name);
        let (inner, mut free) = (&node.node, work.workers(&node.node));
        thread::scope(|scope| {
            let _answers = Answers(self);
            test(&mut || {
                for _ in 0..10 {
                    node.pass_ms(100);
                    while free > 0 {
                        let (now, tell) = (node.now(), tell.clone());
                        scope.spawn(move || tell.send(Some((work.new)(0).step(inner, now, &mut |_, _, _| true))));
                        match told.recv().expect("the test has a sender") {
                            None => free -= 1,
                            Some(Step::Again) => node.work(),
                            Some(_) => break,
                        }
                    }
                }
            });
        });
        node.left_out.set("");
    }
}

/// Lets the stalled calls go on when it is dropped, also if the test has failed.
struct Answers<'a>(&'a FarStore);

impl Drop for Answers<'_> {
    fn drop(&mut self) {
        *self.0.stalled.lock() = None;
        self.0.answers.notify_all();
    }
}

#[derive(Debug)]
struct FarDisk {
    disk: FaultDisk,
    store: Arc<FarStore>,
}

#[derive(Debug)]
struct FarFile {
    file: Arc<dyn DiskFile>,
    here: Mutex<Vec<Range<u64>>>,
    store: Arc<FarStore>,
}

impl FarFile {
    fn is_segment(&self) -> bool {
        self.path().extension().is_some_and(|extension| extension == "log")
    }

    fn has(&self, position: u64, len: u64) -> bool {
        match &mut *self.store.cache.lock() {
            Some(cache) if self.is_segment() => cache.has(self.path()),
            _ => self.here.lock().iter().any(|range| range.start <= position && position + len <= range.end),
        }
    }
}

impl DiskFile for FarFile {
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> DiskResult<()> {
        self.file.write_at(position, parts)
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<usize> {
        let len = buffer.len() as u64;
        if self.has(position, len) {
            self.file.read_at(position, buffer)
        } else {
            Err(DiskError::far(self.path(), position..position + len))
        }
    }

    fn size(&self) -> DiskResult<u64> {
        self.file.size()
    }

    fn sync(&self) -> DiskResult<()> {
        self.file.sync()
    }

    fn truncate(&self, size: u64) -> DiskResult<()> {
        self.file.truncate(size)
    }

    fn allocate(&self, size: u64) -> DiskResult<()> {
        self.file.allocate(size)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        self.file.path()
    }

    fn near(self: Arc<Self>, position: u64, len: u64) -> Option<Arc<dyn DiskFile>> {
        self.has(position, len).then(|| Arc::clone(&self.file))
    }

    fn bring_in(&self, position: u64, len: u64) -> DiskResult<()> {
        self.store.call("read", self.path())?;
        let size = self.file.size()?;
        match &mut *self.store.cache.lock() {
            Some(cache) if self.is_segment() => cache.download(self.path(), size),
            _ => self.here.lock().push(position..position + len),
        }
        Ok(())
    }
}

impl Disk for FarDisk {
    fn open(&self, path: &Path, open: Open) -> DiskResult<Arc<dyn DiskFile>> {
        self.store.call("open", path)?;
        let file = self.disk.open(path, open)?;
        Ok(Arc::new(FarFile { file, here: Mutex::default(), store: Arc::clone(&self.store) }))
    }

    fn list(&self, dir: &Path) -> DiskResult<Vec<Entry>> {
        self.disk.list(dir)
    }

    fn size(&self, path: &Path) -> DiskResult<u64> {
        self.store.call("stat", path)?;
        self.disk.size(path)
    }

    fn create_dir(&self, dir: &Path) -> DiskResult<()> {
        self.disk.create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> DiskResult<()> {
        self.disk.remove_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> DiskResult<()> {
        self.disk.rename(from, to)
    }

    fn unlink(&self, path: &Path) -> DiskResult<()> {
        self.store.call("remove", path)?;
        self.disk.unlink(path)
    }

    fn sync_dir(&self, dir: &Path) -> DiskResult<()> {
        self.disk.sync_dir(dir)
    }

    fn file_system(&self, path: &Path) -> DiskResult<Box<dyn FileSystem>> {
        self.disk.file_system(path)
    }

    fn space(&self, path: &Path) -> DiskResult<(u64, u64)> {
        self.disk.space(path)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.disk.lock(path)
    }
}
