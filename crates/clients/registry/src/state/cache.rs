//! Keeps parsed schemas within the cache's part of the memory budget. The oldest entry is evicted first.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use schema::Schema;

/// A larger schema would evict too many others.
const ENTRY_BYTES_MAX: usize = 32 << 20;

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Where a stored schema finds its cache entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slot(Arc<Mutex<Weak<Schema>>>);

impl Slot {
    pub(super) fn get(&self) -> Option<Schema> {
        lock(&self.0).upgrade().as_deref().cloned()
    }
}

#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<VecDeque<Arc<Schema>>>);

impl Cache {
    /// Returns whether it was cached. Its references must have been, because it keeps their memory alive.
    pub(super) fn insert(&self, slot: &Slot, schema: &Schema) -> bool {
        if !schema.is_cacheable() || schema.reserved_bytes() > ENTRY_BYTES_MAX {
            return false;
        }
        let mut entries = lock(&self.0);
        while !schema.move_to_cache() {
            if entries.pop_front().is_none() {
                return false;
            }
        }
        let entry = Arc::new(schema.clone());
        *lock(&slot.0) = Arc::downgrade(&entry);
        entries.push_back(entry);
        true
    }
}
