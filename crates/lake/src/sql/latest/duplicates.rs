//! Finds keys that are live in two partitions. That usually means that partitions were added, and the key has moved.

use hashbrown::{HashTable, hash_table::Entry};

use super::map::{Hashes, hash};

/// The memory of one key, including spare capacity and the copy made while the table grows.
pub(super) const KEY_BYTES: usize = 64;

/// Remembers the partition of each key. If there are too many keys, it keeps only those with some hashes.
#[derive(Debug)]
pub(super) struct Duplicates {
    partitions: HashTable<(u64, i32)>,
    hashes: Hashes,
    keys_max: usize,
    is_found: bool,
}

impl Duplicates {
    pub(super) fn new(keys_max: usize) -> Self {
        Self { partitions: HashTable::new(), hashes: Hashes::ALL, keys_max, is_found: false }
    }

    /// Returns the other partition of the first duplicate. After that, it has nothing more to do.
    pub(super) fn add(&mut self, partition: i32, key: &[u8]) -> Option<i32> {
        let own = hash(key);
        if self.is_found || !self.hashes.contains(own) {
            return None;
        }
        match self.partitions.entry(own, |known| known.0 == own, |known| known.0) {
            Entry::Occupied(known) if known.get().1 != partition => {
                let other = known.get().1;
                (self.is_found, self.partitions) = (true, HashTable::new());
                return Some(other);
            }
            entry => _ = entry.or_insert((own, partition)),
        }
        if self.partitions.len() > self.keys_max {
            let hashes = self.hashes.split()?.0;
            self.hashes = hashes;
            self.partitions.retain(|known| hashes.contains(known.0));
        }
        None
    }
}
