//! What happens when the process cannot open another file.
//!
//! The system refuses to open a file if the process has too many open (`EMFILE`), if the machine has (`ENFILE`), or if
//! the kernel lacks memory (`ENOMEM`). Such a *shortage* says nothing about the disk, and it passes.
//!
//! 1. [`OpenFileLimits`] divides the limit of the process among all who keep files open, so a shortage is rare.
//! 2. If there is one, the disk closes a cached segment and tries again ([`Descriptors`]).
//! 3. If none is left to close, the one operation fails ([`DiskError::is_shortage`]), and its caller tries again later.
//! 4. Work that cannot stop halfway, such as a truncation, waits instead ([`wait_in_shortage`]).
//!
//! A log that cannot be opened during a shortage must be treated as neither empty nor failed.

use std::{
    cell::Cell,
    marker::PhantomData,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

use super::{DiskError, Result};
use crate::cache::SegmentFiles;

/// How many files and sockets each part of a node may keep open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFileLimits {
    /// Cached segments, in all log directories together.
    pub segments: usize,
    /// Further segments that stay open until a response is sent, in all log directories together.
    pub responses: usize,
    /// The segments that one file of each journal names, in all log directories together. A journal has two files, and
    /// two groups of as many segments may be on their way into it.
    pub journals: usize,
    /// Copies in the remote store that readers use.
    pub copies: usize,
    /// Connections to the HTTP listener.
    pub http: usize,
    /// Connections to all other listeners together.
    pub connections: usize,
}

impl OpenFileLimits {
    /// Below this limit, a node keeps fewer segments open than it would like to.
    pub const RECOMMENDED: usize = 16_384;

    /// Divides the limit of a process. An eighth remains for files that are open for a moment, for connections to other
    /// nodes, and for the console.
    #[must_use]
    pub fn of(max: usize) -> Self {
        let part = |divisor: usize, most: usize| (max / divisor).clamp(1, most);
        let (segments, responses) = (part(4, usize::MAX), part(8, usize::MAX));
        let (journals, copies, http) = (part(64, 4096), part(16, 512), part(32, 64));
        let taken = segments + responses + 4 * journals + copies + http + max / 8;
        Self { segments, responses, journals, copies, http, connections: max.saturating_sub(taken).max(1) }
    }
}

/// The cached files of a process, which it closes when it needs a descriptor.
#[derive(Debug, Default)]
pub struct Descriptors {
    caches: Mutex<Vec<Weak<SegmentFiles>>>,
    shortages: AtomicU64,
}

impl Descriptors {
    pub(super) const fn new() -> Self {
        Self { caches: Mutex::new(Vec::new()), shortages: AtomicU64::new(0) }
    }

    /// Adds the cache of a log directory.
    pub(crate) fn add(&self, cache: &Arc<SegmentFiles>) {
        let mut caches = self.caches.lock();
        caches.retain(|cache| cache.strong_count() > 0);
        caches.push(Arc::downgrade(cache));
    }

    /// Closes a cached file that is not in use. Returns whether there was one.
    pub fn close_one(&self) -> bool {
        let caches: Vec<_> = self.caches.lock().iter().filter_map(Weak::upgrade).collect();
        caches.iter().any(|cache| cache.close_one())
    }

    /// How often a file could not be opened although no cached file was left to close.
    #[must_use]
    pub fn shortages(&self) -> u64 {
        self.shortages.load(Ordering::Relaxed)
    }

    /// Runs `open` until it ends with anything but a shortage, or until nothing helps.
    ///
    /// # Arguments
    /// - `wait`: lets time pass, and returns whether another try makes sense.
    pub(super) fn open<T>(&self, mut open: impl FnMut() -> Result<T>, mut wait: impl FnMut() -> bool) -> Result<T> {
        loop {
            let opened = open();
            if !opened.as_ref().is_err_and(DiskError::is_shortage) {
                return opened;
            }
            if !self.close_one() {
                self.shortages.fetch_add(1, Ordering::Relaxed);
                if !(is_waiting() && wait()) {
                    return opened;
                }
            }
        }
    }
}

thread_local! {
    /// How many [`Waiting`] this thread holds.
    static WAITING: Cell<u32> = const { Cell::new(0) };
}

/// See [`wait_in_shortage`].
#[derive(Debug)]
#[must_use = "the thread waits only as long as it holds this"]
pub struct Waiting(PhantomData<*const ()>);

/// As long as this thread holds the result, it waits for the end of a shortage instead of getting an error.
///
/// This belongs to the thread, not to a disk, because the work calls the same functions as requests that must not wait.
pub fn wait_in_shortage() -> Waiting {
    WAITING.set(WAITING.get() + 1);
    Waiting(PhantomData)
}

pub(crate) fn is_waiting() -> bool {
    WAITING.get() > 0
}

impl Drop for Waiting {
    fn drop(&mut self) {
        WAITING.set(WAITING.get() - 1);
    }
}
