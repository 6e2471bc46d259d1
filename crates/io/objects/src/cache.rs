//! Fetched chunks of segments, in memory. Those that were not used for the longest time make room for new ones.
//!
//! An answer to a client does not keep its chunks here. Clients that do not take their answers would then fill any
//! amount of memory, or leave no room for others. If a chunk goes too early, the connection fetches it again,
//! as with pages that have left the page cache.
//!
//! A chunk counts from the moment that it is asked for. The cache exceeds its limit only if workers wait for more than
//! that at once.
//!
//! While a connection downloads an evicted chunk again, its other partitions wait. If that fails, the connection
//! closes.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

/// How much is fetched at a time. Consumers ask for as much of a partition, unless they were told otherwise.
pub(crate) const CHUNK: u64 = 1 << 20;

/// The most chunks that are fetched ahead of one reader.
const AHEAD_MAX: u64 = 16;

/// The most chunks that are on their way although nobody has asked for them. Each takes a connection.
const AHEAD_AT_ONCE_MAX: usize = 32;

/// The bytes of a chunk, once they are here. The cache does not drop a chunk while somebody else has this.
pub(crate) type Chunk = Arc<OnceCell<Vec<u8>>>;

/// The numbers of the chunks with these bytes.
pub(crate) fn chunks(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / CHUNK..bytes.end.div_ceil(CHUNK)
}

/// An open segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentId(u64);

struct Entry {
    chunk: Chunk,
    len: u64,
    /// The number of its last use.
    used: u64,
}

#[derive(Default)]
struct Entries {
    /// The chunks of each segment that has any, by their numbers.
    segments: BTreeMap<SegmentId, BTreeMap<u64, Entry>>,
    by_use: BTreeMap<u64, (SegmentId, u64)>,
    uses: u64,
    bytes: u64,
}

impl Entries {
    fn get(&mut self, segment: SegmentId, number: u64) -> Option<&Entry> {
        let entry = self.segments.get_mut(&segment)?.get_mut(&number)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(&mut entry.used, self.uses));
        self.by_use.insert(self.uses, (segment, number));
        Some(entry)
    }

    fn add(&mut self, segment: SegmentId, number: u64, len: u64) -> Chunk {
        self.uses += 1;
        self.bytes += len;
        self.by_use.insert(self.uses, (segment, number));
        let entry = Entry { chunk: Chunk::default(), len, used: self.uses };
        Arc::clone(&self.segments.entry(segment).or_default().entry(number).or_insert(entry).chunk)
    }

    fn remove(&mut self, segment: SegmentId, number: u64) {
        let Some(chunks) = self.segments.get_mut(&segment) else { return };
        if let Some(entry) = chunks.remove(&number) {
            self.by_use.remove(&entry.used);
            self.bytes -= entry.len;
        }
        if chunks.is_empty() {
            self.segments.remove(&segment);
        }
    }

    /// Drops chunks until at most `bytes` are left. Returns whether that was possible.
    fn shrink(&mut self, bytes: u64) -> bool {
        while self.bytes > bytes {
            let may_go =
                |(segment, number): &&(SegmentId, u64)| Arc::strong_count(&self.segments[segment][number].chunk) == 1;
            let Some(&(segment, number)) = self.by_use.values().find(may_go) else { return false };
            self.remove(segment, number);
        }
        true
    }
}

/// See the [module](self).
pub(crate) struct Cache {
    /// How many bytes it keeps.
    max: u64,
    opened: AtomicU64,
    ahead: Arc<Semaphore>,
    entries: Mutex<Entries>,
}

impl Cache {
    pub(crate) fn new(max: u64) -> Self {
        let ahead = Arc::new(Semaphore::new(AHEAD_AT_ONCE_MAX));
        Self { max, opened: AtomicU64::new(0), ahead, entries: Mutex::default() }
    }

    pub(crate) fn open(&self) -> SegmentId {
        SegmentId(self.opened.fetch_add(1, Ordering::Relaxed))
    }

    /// Drops all chunks of a segment.
    pub(crate) fn close(&self, segment: SegmentId) {
        let mut entries = self.entries.lock();
        let chunks = entries.segments.remove(&segment).unwrap_or_default();
        for entry in chunks.values() {
            entries.by_use.remove(&entry.used);
            entries.bytes -= entry.len;
        }
        // Freeing them takes a while.
        drop(entries);
    }

    /// These chunks, if all of them are here.
    pub(crate) fn find(&self, segment: SegmentId, numbers: Range<u64>) -> Option<Vec<Chunk>> {
        let mut entries = self.entries.lock();
        let find = |number| {
            let entry = entries.get(segment, number).filter(|entry| entry.chunk.initialized())?;
            Some(Arc::clone(&entry.chunk))
        };
        numbers.map(find).collect()
    }

    /// The first of these chunks that is not here, or their end.
    pub(crate) fn first_missing(&self, segment: SegmentId, numbers: Range<u64>) -> u64 {
        let mut entries = self.entries.lock();
        let is_missing = |number: &u64| entries.get(segment, *number).is_none_or(|entry| !entry.chunk.initialized());
        numbers.clone().find(is_missing).unwrap_or(numbers.end)
    }

    /// A chunk of `len` bytes that a reader needs. If it is new, others make room for it.
    pub(crate) fn find_or_add(&self, segment: SegmentId, number: u64, len: u64) -> Chunk {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(segment, number) {
            return Arc::clone(&entry.chunk);
        }
        entries.shrink(self.max.saturating_sub(len));
        entries.add(segment, number, len)
    }

    /// A chunk of `len` bytes that a reader will need, if it is new and there is room for it. Keep the permit while
    /// you fetch it.
    pub(crate) fn add_ahead(&self, segment: SegmentId, number: u64, len: u64) -> Option<(Chunk, OwnedSemaphorePermit)> {
        let mut entries = self.entries.lock();
        // This counts as a use. So the chunks behind a reader go before those ahead of it.
        if entries.get(segment, number).is_some() {
            return None;
        }
        let permit = Arc::clone(&self.ahead).try_acquire_owned().ok()?;
        entries.shrink(self.max.checked_sub(len)?).then(|| (entries.add(segment, number, len), permit))
    }

    /// How many chunks to fetch ahead of a reader. A consumer reads all its partitions in turn, so they share the room.
    /// Otherwise each would push out what was fetched for the others, before they have read it.
    pub(crate) fn ahead(&self) -> u64 {
        let share = self.max / CHUNK / self.entries.lock().segments.len().max(1) as u64;
        // A read spans two chunks, and some readers are quicker than others.
        (share.saturating_sub(2) / 2).min(AHEAD_MAX)
    }

    /// The bytes of all chunks.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> u64 {
        self.entries.lock().bytes
    }
}
