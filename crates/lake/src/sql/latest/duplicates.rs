//! Finds rows that a record of another partition should have replaced or deleted. That usually means that partitions
//! were added, or that the bytes of the key have changed with its schema.

use hashbrown::{HashTable, hash_table::Entry};

use super::map::{Hashes, hash};

/// The memory of one key, including spare capacity and the copy made while the table grows.
pub(super) const KEY_BYTES: usize = 96;

/// A current row, or a delete.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    pub(super) partition: i32,
    pub(super) timestamp: i64,
    pub(super) is_live: bool,
}

/// The partitions in which a key was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conflict {
    TwoRows(i32, i32),
    MissedDelete { row: i32, delete: i32 },
}

impl Sighting {
    fn conflict(self, other: Self) -> Option<Conflict> {
        let (row, other) = if self.is_live { (self, other) } else { (other, self) };
        if !row.is_live || row.partition == other.partition {
            None
        } else if other.is_live {
            Some(Conflict::TwoRows(row.partition.min(other.partition), row.partition.max(other.partition)))
        } else {
            // A key that was deleted first, and then written to its new partition, is rightly live.
            let missed = Conflict::MissedDelete { row: row.partition, delete: other.partition };
            (other.timestamp >= row.timestamp).then_some(missed)
        }
    }
}

/// Remembers the row of each key, or else its last delete. If there are too many keys, it keeps only those with some
/// hashes.
#[derive(Debug)]
pub(super) struct Duplicates {
    keys: HashTable<(u64, Sighting)>,
    hashes: Hashes,
    keys_max: usize,
    is_found: bool,
}

impl Duplicates {
    pub(super) fn new(keys_max: usize) -> Self {
        Self { keys: HashTable::new(), hashes: Hashes::ALL, keys_max, is_found: false }
    }

    /// Returns the first conflict. After that, it has nothing more to do.
    pub(super) fn add(&mut self, key: &[u8], new: Sighting) -> Option<Conflict> {
        let own = hash(key);
        if self.is_found || !self.hashes.contains(own) {
            return None;
        }
        match self.keys.entry(own, |known| known.0 == own, |known| known.0) {
            Entry::Vacant(vacant) => _ = vacant.insert((own, new)),
            Entry::Occupied(known) => {
                let known = &mut known.into_mut().1;
                if let Some(conflict) = known.conflict(new) {
                    (self.is_found, self.keys) = (true, HashTable::new());
                    return Some(conflict);
                }
                if (new.is_live, new.timestamp) > (known.is_live, known.timestamp) {
                    *known = new;
                }
            }
        }
        if self.keys.len() > self.keys_max {
            let hashes = self.hashes.split()?.0;
            self.hashes = hashes;
            self.keys.retain(|known| hashes.contains(known.0));
        }
        None
    }
}
