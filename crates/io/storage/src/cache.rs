//! Keeps a limited number of things in memory: open files, and the indexes of sealed segments.
//!
//! A partition should not need a file descriptor for each of its segments, or memory for all their indexes. Each owner
//! has a [`Slot`], which may be empty. When too many slots are filled, the cache empties one that has not been used
//! recently (the clock algorithm). Readers keep the value that they use alive, so emptying a slot never takes a file
//! away from them.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::visits;

use crate::disk::{DiskError, DiskFile};

/// A place for one value.
#[derive(Debug)]
pub(crate) struct Slot<T> {
    value: Mutex<Option<T>>,
    /// Whether it was used since the clock hand last passed.
    used: AtomicBool,
}

impl<T> Slot<T> {
    pub(crate) fn empty() -> Arc<Self> {
        Arc::new(Self { value: Mutex::new(None), used: AtomicBool::new(false) })
    }

    /// A slot that no cache empties.
    pub(crate) fn pinned(value: T) -> Arc<Self> {
        Arc::new(Self { value: Mutex::new(Some(value)), used: AtomicBool::new(false) })
    }

    /// Like [`peek`](Self::peek), but counts as a use.
    pub(crate) fn get(&self) -> Option<T>
    where
        T: Clone,
    {
        self.used.store(true, Ordering::Relaxed);
        self.peek()
    }

    pub(crate) fn clear(&self) {
        *self.value.lock() = None;
    }

    pub(crate) fn peek(&self) -> Option<T>
    where
        T: Clone,
    {
        self.value.lock().clone()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.value.lock().is_none()
    }
}

/// Keeps the total weight of the filled slots at or below `max`, except for a single value that is heavier.
#[derive(Debug)]
pub(crate) struct Cache<T> {
    max: usize,
    weigh: fn(&T) -> usize,
    filled: Mutex<Filled<T>>,
}

#[derive(Debug)]
struct Filled<T> {
    /// Each slot with the weight of its value, in the order in which the clock hand reaches them.
    slots: VecDeque<(Weak<Slot<T>>, usize)>,
    weight: usize,
    /// How many slots were left by the last [`purge`](Self::purge).
    purged_to: usize,
}

impl<T> Filled<T> {
    fn push(&mut self, slot: &Arc<Slot<T>>, weight: usize) {
        self.slots.push_back((Arc::downgrade(slot), weight));
        self.weight += weight;
    }

    fn remove(&mut self, at: usize) -> Option<(Weak<Slot<T>>, usize)> {
        visits::add(1);
        self.slots.remove(at).inspect(|(_, weight)| self.weight -= weight)
    }

    /// Forgets the slots of deleted segments, which would pile up in a cache that is never full. It runs only when the
    /// number of slots has doubled, so its amortized cost is constant.
    fn purge(&mut self) {
        if self.slots.len() > 2 * self.purged_to {
            visits::add(self.slots.len());
            self.slots.retain(|(slot, _)| slot.strong_count() > 0);
            self.weight = self.slots.iter().map(|(_, weight)| weight).sum();
            self.purged_to = self.slots.len();
        }
    }
}

impl<T: Clone> Cache<T> {
    pub(crate) fn new(max: usize, weigh: fn(&T) -> usize) -> Self {
        Self { max, weigh, filled: Mutex::new(Filled { slots: VecDeque::new(), weight: 0, purged_to: 0 }) }
    }

    /// The value in `slot`. If it was empty, `load` fills it.
    pub(crate) fn get<E>(&self, slot: &Arc<Slot<T>>, load: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let value = {
            let mut value = slot.value.lock();
            slot.used.store(true, Ordering::Relaxed);
            if let Some(value) = &*value {
                return Ok(value.clone());
            }
            value.insert(load()?).clone()
        };
        // Only after the slot's lock is released: emptying takes the locks in the other order.
        self.filled(slot, (self.weigh)(&value));
        Ok(value)
    }

    /// Puts `value` into `slot`.
    pub(crate) fn put(&self, slot: &Arc<Slot<T>>, value: T) {
        let weight = (self.weigh)(&value);
        if slot.value.lock().replace(value).is_none() {
            self.filled(slot, weight);
        }
    }

    fn filled(&self, slot: &Arc<Slot<T>>, weight: usize) {
        let mut filled = self.filled.lock();
        filled.purge();
        while filled.weight + weight > self.max {
            let Some((candidate, its_weight)) = filled.remove(0) else { break };
            // If the owner is gone, there is nothing to empty.
            let Some(candidate) = candidate.upgrade() else { continue };
            if candidate.used.swap(false, Ordering::Relaxed) {
                filled.push(&candidate, its_weight);
            } else {
                *candidate.value.lock() = None;
            }
        }
        filled.push(slot, weight);
    }
}

/// The open segments of a log directory.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    cache: Cache<Arc<dyn DiskFile>>,
    /// How many may be open in all, with those that have left the cache but are still in use.
    open_max: usize,
    /// How many of those only followers may open.
    of_followers: usize,
    opened: Mutex<Opened>,
}

/// Who wants to keep a file open until a response is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    Follower,
    Other,
}

/// Files that may still be open.
#[derive(Debug, Default)]
struct Opened {
    files: Vec<Weak<dyn DiskFile>>,
    /// How many were open at the last count.
    counted: usize,
}

impl Opened {
    fn count(&mut self) -> usize {
        visits::add(self.files.len());
        self.files.retain(|file| file.strong_count() > 0);
        self.counted = self.files.len();
        self.counted
    }
}

impl SegmentFiles {
    /// Keeps `cached` files open. Readers may keep `in_use` more open.
    pub(crate) fn new(cached: usize, in_use: usize) -> Self {
        let open_max = cached.max(1).saturating_add(in_use.max(1));
        Self { cache: Cache::new(cached, |_| 1), open_max, of_followers: in_use / 2, opened: Mutex::default() }
    }

    /// The file in `slot`. If it was empty, `open` fills it.
    pub(crate) fn get(
        &self,
        slot: &Arc<Slot<Arc<dyn DiskFile>>>,
        open: impl FnOnce() -> Result<Arc<dyn DiskFile>, DiskError>,
    ) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.cache.get(slot, || open().inspect(|file| self.note(file)))
    }

    /// Puts `file` into `slot`.
    pub(crate) fn put(&self, slot: &Arc<Slot<Arc<dyn DiskFile>>>, file: Arc<dyn DiskFile>) {
        self.note(&file);
        self.cache.put(slot, file);
    }

    fn note(&self, file: &Arc<dyn DiskFile>) {
        let mut opened = self.opened.lock();
        if opened.files.len() > 2 * opened.counted {
            opened.count();
        }
        opened.files.push(Arc::downgrade(file));
    }

    /// Whether another file may be opened for a reader, if necessary after unused ones were closed.
    pub(crate) fn make_room(&self, reader: ReaderKind) -> bool {
        let max = self.open_max - if reader == ReaderKind::Follower { 0 } else { self.of_followers };
        let open = {
            let mut opened = self.opened.lock();
            if opened.files.len() < max { opened.files.len() } else { opened.count() }
        };
        (max..=open).all(|_| self.close_one())
    }

    /// Closes the oldest file that is not in use. Returns whether there was one.
    ///
    /// Files with unsynced writes come last: Linux may forget that a write has failed once nobody has the file open.
    pub(crate) fn close_one(&self) -> bool {
        let mut filled = self.cache.filled.lock();
        [false, true].into_iter().any(|may_be_dirty| {
            let may_close =
                |file: &mut Arc<dyn DiskFile>| Arc::strong_count(file) == 1 && (may_be_dirty || !file.is_dirty());
            let close = |slot: &Weak<Slot<Arc<dyn DiskFile>>>| {
                visits::add(1);
                let Some(slot) = slot.upgrade() else { return false };
                // The caller may hold the lock of a slot, so it must not wait for another one.
                let mut value = slot.value.try_lock();
                value.as_mut().is_some_and(|value| value.take_if(may_close).is_some())
            };
            filled.slots.iter().position(|(slot, _)| close(slot)).and_then(|at| filled.remove(at)).is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    #[test]
    fn what_is_used_stays_and_what_is_not_goes() {
        let cache = Cache::new(2, |_| 1);
        let slots: Vec<_> = (0..3).map(|_| Slot::<u32>::empty()).collect();
        let loads = std::cell::Cell::new(0);
        let get = |slot: usize| {
            let value = cache.get(&slots[slot], || {
                loads.set(loads.get() + 1);
                Ok::<_, Infallible>(slot as u32)
            });
            assert_eq!(value, Ok(slot as u32));
            loads.get()
        };
        assert_eq!((get(0), get(1), get(0), get(1)), (1, 2, 2, 2));
        assert_eq!(get(2), 3);
        assert_eq!(slots.iter().filter(|slot| slot.value.lock().is_some()).count(), 2);
        assert_eq!(get(2), 3, "the newest is there");
    }

    #[test]
    fn a_heavy_value_evicts_several_light_ones() {
        let cache = Cache::new(10, |value: &usize| *value);
        let slots = [3, 3, 3, 7].map(|value| {
            let slot = Slot::empty();
            cache.put(&slot, value);
            slot
        });
        assert_eq!(slots.map(|slot| slot.peek()), [None, None, Some(3), Some(7)]);
    }

    #[test]
    fn a_cache_that_is_never_full_forgets_dropped_slots() {
        let cache = Cache::new(usize::MAX, |_| 1);
        (0..1000).for_each(|value| cache.put(&Slot::empty(), value));
        assert!(cache.filled.lock().slots.len() < 5);
    }
}
