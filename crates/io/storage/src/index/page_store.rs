//! Where the [pages](super::paged) of a log directory's indexes are cached, and spilled.
//!
//! An active segment has no index files yet, so its full pages go to a *spill file* that all logs of the directory
//! share. The file is unlinked as soon as it is created: it needs one descriptor and no sync, and neither recovery nor
//! Apache Kafka ever sees its content.

use std::{
    io::IoSlice,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::sorted::SortedSet;

use crate::disk::{Disk, DiskError, DiskFile, Open};

/// The size of a cached or spilled page.
pub(super) const PAGE_BYTES: usize = 4096;

/// The spill file is allocated in extents of this many pages, so that sealing a segment takes few disk seeks.
pub(super) const EXTENT_PAGES: usize = 16;

const SPILL_FILE: &str = "milena.index-pages.tmp";

/// The pages in each set of the cache.
const WAYS: usize = 8;

/// The ID of an index, and the number of a page in it.
pub(super) type PageKey = (u64, usize);

/// Cached pages, most recently used first.
type Set = Vec<(PageKey, Arc<[u8]>)>;

#[derive(Debug)]
pub(crate) struct PageStore {
    pub(super) disk: Arc<dyn Disk>,
    /// A set-associative cache, which needs no lock that all readers share.
    sets: Box<[Mutex<Set>]>,
    next_id: AtomicU64,
    spill_file: OnceLock<Arc<dyn DiskFile>>,
    /// Locked while the spill file has this name.
    spill_path: Mutex<PathBuf>,
    extents: Mutex<Extents>,
}

#[derive(Debug, Default)]
struct Extents {
    count: u32,
    free: SortedSet<u32>,
}

/// The cached pages and the extents of one index. They are freed once the index and all its snapshots are dropped.
#[derive(Debug)]
pub(super) struct Lease {
    pub(super) store: Arc<PageStore>,
    pub(super) id: u64,
    pub(super) pages: AtomicUsize,
    extents: Mutex<Vec<u32>>,
}

impl Lease {
    pub(super) fn new(store: &Arc<PageStore>) -> Arc<Self> {
        let id = store.next_id.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self { store: Arc::clone(store), id, pages: AtomicUsize::new(0), extents: Mutex::default() })
    }

    pub(super) fn allocate_extent(&self) -> u32 {
        let extent = self.store.allocate_extent();
        self.extents.lock().push(extent);
        extent
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.store.release(self.id, *self.pages.get_mut(), self.extents.get_mut());
    }
}

impl PageStore {
    pub(crate) fn new(disk: Arc<dyn Disk>, root: &Path, cache_bytes: usize) -> Self {
        Self {
            disk,
            sets: (0..(cache_bytes / PAGE_BYTES / WAYS).max(1)).map(|_| Mutex::default()).collect(),
            next_id: AtomicU64::new(0),
            spill_file: OnceLock::new(),
            spill_path: Mutex::new(root.join(SPILL_FILE)),
            extents: Mutex::default(),
        }
    }

    fn set(&self, (id, page): PageKey) -> &Mutex<Set> {
        // Fibonacci hashing spreads IDs evenly, even if only every n-th is in use.
        let first = (id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize;
        &self.sets[first.wrapping_add(page) % self.sets.len()]
    }

    pub(super) fn cached(&self, key: PageKey) -> Option<Arc<[u8]>> {
        let mut set = self.set(key).lock();
        let at = set.iter().position(|(other, _)| *other == key)?;
        set[..=at].rotate_right(1);
        Some(Arc::clone(&set[0].1))
    }

    pub(super) fn cache(&self, key: PageKey, page: Arc<[u8]>) {
        let mut set = self.set(key).lock();
        set.truncate(WAYS - 1);
        set.insert(0, (key, page));
    }

    /// Frees the memory and disk space of an index that was dropped.
    fn release(&self, id: u64, pages: usize, extents: &[u32]) {
        for page in 0..pages.min(self.sets.len()) {
            self.set((id, page)).lock().retain(|((other, _), _)| *other != id);
        }
        if extents.is_empty() {
            return;
        }
        let Extents { count, free } = &mut *self.extents.lock();
        extents.iter().for_each(|extent| _ = free.insert(*extent));
        let before = *count;
        while *count > 0 && free.remove(&(*count - 1)) {
            *count -= 1;
        }
        if let Some(file) = self.spill_file.get().filter(|_| *count < before) {
            // The lock keeps these extents from being reused meanwhile. A failure only leaves the space in use.
            _ = file.truncate(u64::from(*count) * (EXTENT_PAGES * PAGE_BYTES) as u64);
        }
    }

    fn allocate_extent(&self) -> u32 {
        let mut extents = self.extents.lock();
        extents.free.pop_first().unwrap_or_else(|| {
            extents.count += 1;
            extents.count - 1
        })
    }

    /// The spill file, once a page has been written to it.
    pub(super) fn spill_file(&self) -> Option<&Arc<dyn DiskFile>> {
        self.spill_file.get()
    }

    /// Writes a page to the spill file. Returns `false` instead of waiting for another thread to create the file.
    pub(super) fn spill(&self, position: u64, page: &[u8]) -> Result<bool, DiskError> {
        if self.spill_file.get().is_none()
            && let Some(path) = self.spill_path.try_lock()
            && self.spill_file.get().is_none()
        {
            let file = self.disk.open(&path, Open::Empty)?;
            self.disk.unlink(&path)?;
            self.spill_file.get_or_init(|| file);
        }
        let Some(file) = self.spill_file.get() else { return Ok(false) };
        file.write_at(position, &mut [IoSlice::new(page)]).map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FaultDisk;

    #[test]
    fn the_spill_file_ends_with_the_last_extent_in_use() {
        const EXTENT_BYTES: u64 = (EXTENT_PAGES * PAGE_BYTES) as u64;
        let store = Arc::new(PageStore::new(Arc::new(FaultDisk::new(1)), Path::new("/"), 0));
        let filled = || {
            let lease = Lease::new(&store);
            let position = u64::from(lease.allocate_extent()) * EXTENT_BYTES;
            assert!(store.spill(position, &vec![1; EXTENT_BYTES as usize]).unwrap());
            lease
        };
        let (first, second, third) = (filled(), filled(), filled());
        for (lease, extents) in [(second, 3), (third, 1), (first, 0)] {
            drop(lease);
            assert_eq!(store.spill_file().unwrap().size().unwrap(), extents * EXTENT_BYTES);
        }
    }
}
