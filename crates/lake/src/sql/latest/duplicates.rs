//! Finds rows that a record of another partition should have replaced or deleted. That usually means that partitions
//! were added, or that the bytes of the key have changed with its schema.

use std::io;

use hashbrown::HashTable;

use super::spill::{Bucket, Spill};

/// The memory of one key, including spare capacity and the copy made while the table grows.
pub(super) const KEY_BYTES: usize = 96;

/// The bytes of a hash that select a bucket, and then a bucket within it. The table uses the lowest and highest bits.
const BUCKET_BYTES: &[usize] = &[3, 4, 5, 6];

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

/// Compares the sightings of each key, which it knows by a 64-bit hash. While they fit in memory, it finds a conflict
/// at once. After that, it only collects them, and [`Spilled::compare`] finds it.
#[derive(Debug)]
pub(super) struct Duplicates {
    /// For each key and partition: its row, or else its last delete.
    keys: HashTable<(u64, Sighting)>,
    keys_max: usize,
    bucket_bytes: &'static [usize],
    spill: Option<Spill>,
}

impl Duplicates {
    pub(super) fn new(keys_max: usize) -> Self {
        Self { keys: HashTable::new(), keys_max, bucket_bytes: BUCKET_BYTES, spill: None }
    }

    pub(super) fn has_spilled(&self) -> bool {
        self.spill.is_some()
    }

    pub(super) fn is_full(&self) -> bool {
        self.keys.len() >= self.keys_max
    }

    /// Compares a sighting with those that were added, but not necessarily with later ones.
    pub(super) fn compare(&mut self, hash: u64, new: Sighting) -> io::Result<Option<Conflict>> {
        if let Some(spill) = &mut self.spill {
            return spill.push(hash, new).map(|()| None);
        }
        Ok(self.keys.iter_hash(hash).filter(|known| known.0 == hash).find_map(|known| known.1.conflict(new)))
    }

    pub(super) fn add(&mut self, hash: u64, new: Sighting) -> io::Result<Option<Conflict>> {
        if self.is_full()
            && self.spill.is_none()
            && let Some(byte) = self.bucket_bytes.first()
        {
            let spill = self.spill.insert(Spill::new(*byte)?);
            std::mem::take(&mut self.keys).into_iter().try_for_each(|(hash, known)| spill.push(hash, known))?;
        }
        let conflict = self.compare(hash, new)?;
        if self.spill.is_none() {
            let is_same = |known: &(u64, Sighting)| known.0 == hash && known.1.partition == new.partition;
            let known = &mut self.keys.entry(hash, is_same, |known| known.0).or_insert((hash, new)).into_mut().1;
            if (new.is_live, new.timestamp) > (known.is_live, known.timestamp) {
                *known = new;
            }
        }
        Ok(conflict)
    }

    /// What it has collected so far, if that did not fit in memory.
    pub(super) fn spilled(&self) -> Option<Spilled> {
        let buckets = self.spill.as_ref()?.buckets().to_vec();
        Some(Spilled { buckets, part: Self { bucket_bytes: &self.bucket_bytes[1..], ..Self::new(self.keys_max) } })
    }
}

pub(super) struct Spilled {
    buckets: Vec<Bucket>,
    /// For one bucket at a time.
    part: Duplicates,
}

impl Spilled {
    pub(super) async fn compare(self) -> io::Result<Option<Conflict>> {
        let Self { buckets, mut part } = self;
        for mut bucket in buckets {
            while let Some(sightings) = bucket.pop()? {
                for (hash, sighting) in sightings {
                    if let Some(conflict) = part.add(hash, sighting)? {
                        return Ok(Some(conflict));
                    }
                }
                tokio::task::consume_budget().await;
            }
            if let Some(spilled) = part.spilled()
                && let Some(conflict) = Box::pin(spilled.compare()).await?
            {
                return Ok(Some(conflict));
            }
            part.keys.clear();
            part.spill = None;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn find(keys_max: usize, sightings: impl IntoIterator<Item = (u64, Sighting)>) -> Option<Conflict> {
        let mut duplicates = Duplicates::new(keys_max);
        // An odd factor gives each key its own hash.
        let mut add = |(key, sighting): (u64, _)| duplicates.add(key.wrapping_mul(0x9e37_79b9_7f4a_7c15), sighting);
        let found = sightings.into_iter().find_map(|sighting| add(sighting).unwrap());
        found.or_else(|| futures::executor::block_on(duplicates.spilled()?.compare()).unwrap())
    }

    fn sighting() -> impl Strategy<Value = (u64, Sighting)> {
        let fields = (0..3_u64, 0..3, 0..3_i64, prop::bool::weighted(0.2));
        fields.prop_map(|(key, partition, timestamp, is_live)| (key, Sighting { partition, timestamp, is_live }))
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(100), ..ProptestConfig::default() })]

        #[test]
        fn a_stale_row_is_found_in_any_order_and_with_any_memory(
            sightings in prop::collection::vec(sighting(), 0..12),
            keys_max in prop_oneof![Just(100), 1..4_usize],
        ) {
            let is_stale = |(key, row): &(u64, Sighting)| {
                let mut elsewhere = sightings.iter().filter(|it| it.0 == *key && it.1.partition != row.partition);
                row.is_live && elsewhere.any(|(_, other)| other.is_live || other.timestamp >= row.timestamp)
            };
            prop_assert_eq!(find(keys_max, sightings.clone()).is_some(), sightings.iter().any(is_stale));
        }
    }

    #[test]
    fn one_moved_key_is_found_among_far_more_than_fit() {
        const KEYS: u64 = 150_000;
        let rows = || (0..KEYS).map(|key| (key, Sighting { partition: 0, timestamp: 5, is_live: true }));
        for (key, timestamp, is_stale) in [(0, 5, true), (KEYS / 2, 6, true), (KEYS - 1, 5, true), (7, 4, false)] {
            let delete = (key, Sighting { partition: 1, timestamp, is_live: false });
            let expected = is_stale.then_some(Conflict::MissedDelete { row: 0, delete: 1 });
            assert_eq!(find(1000, rows().chain([delete])), expected);
        }
    }
}
