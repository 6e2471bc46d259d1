//! A disk that lets a test look at the node while it waits for a sync, and at how it deletes files.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
};

use parking_lot::Mutex;
use storage::{
    Disk,
    disk::{DiskFile, DiskLock, Entry, FaultDisk, FileSystem, LockError, Open, Result},
};

/// Is sent what to call once it has looked.
pub(crate) type Looker = mpsc::Sender<mpsc::Sender<()>>;

/// The disk. Everything else is done by the one inside.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) disk: FaultDisk,
    /// The directory whose names are synced, and who wants to look then.
    pub(crate) looker: Mutex<Option<(PathBuf, Looker)>>,
    /// The files that were to be freed bit by bit.
    pub(crate) freed_gently: Mutex<Vec<PathBuf>>,
}

impl Watched {
    pub(crate) fn new(disk: &FaultDisk) -> Arc<Self> {
        Arc::new(Self { disk: disk.clone(), looker: Mutex::default(), freed_gently: Mutex::default() })
    }
}

impl Disk for Watched {
    fn sync_dir(&self, dir: &Path) -> Result<()> {
        let looker = self.looker.lock().clone();
        if let Some((_, looker)) = looker.filter(|(watched, _)| watched == dir) {
            let (done, looked) = mpsc::channel();
            looker.send(done).expect("somebody looks");
            looked.recv().expect("somebody has looked");
        }
        self.disk.sync_dir(dir)
    }

    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        self.disk.open(path, open)
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.disk.list(dir)
    }

    fn size(&self, path: &Path) -> Result<u64> {
        self.disk.size(path)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.disk.create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        self.disk.remove_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.disk.rename(from, to)
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        self.disk.unlink(path)
    }

    fn unlink_large(&self, path: &Path) -> Result<()> {
        self.freed_gently.lock().push(path.to_owned());
        self.disk.unlink(path)
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        self.disk.file_system(path)
    }

    fn space(&self, path: &Path) -> Result<(u64, u64)> {
        self.disk.space(path)
    }

    fn lock(&self, path: &Path) -> std::result::Result<Box<dyn DiskLock>, LockError> {
        self.disk.lock(path)
    }
}
