//! The keys that one commit changes.
//!
//! Offsets only order the records within a commit. A commit's changes replace all earlier rows of their keys, so the
//! table stays correct when offsets go backward after log truncation or `table resume`.
//!
//! Pure: no IO, no clock, no randomness. The caller seeds the hasher.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, Hasher as _, RandomState},
    ops::Range,
};

use super::{
    deleted_keys::NewDeletes,
    snapshot_keys::{SnapshotKey, SnapshotKeys},
};
use crate::{drift::Position, rows::change::Change};

/// Identifies a key within a partition. Rows are matched by these 128 bits alone: among a billion keys, the chance of
/// any collision is below 1 in 10^20.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyHash {
    /// Independent of the partition, so that equal keys of different partitions sort next to each other.
    pub(super) high: u64,
    pub(super) low: u64,
}

impl KeyHash {
    pub(super) fn has_same_key(self, other: Self) -> bool {
        self.high == other.high && self.low >> 32 == other.low >> 32
    }
}

/// SipHash with a secret seed, because producers choose the keys and a collision would delete a row.
#[derive(Clone, Debug)]
pub(super) struct KeyHasher(pub(super) RandomState);

impl KeyHasher {
    pub(super) fn hash(&self, partition: i32, key: &[u8]) -> KeyHash {
        let mut hasher = self.0.build_hasher();
        hasher.write_usize(key.len());
        hasher.write(key);
        let high = hasher.finish();
        hasher.write_u8(0);
        KeyHash { high, low: hasher.finish() ^ u64::from(partition.cast_unsigned()) }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct KeyChange {
    hash: KeyHash,
    offset: i64,
    timestamp: i64,
    partition: i32,
    is_upsert: bool,
    /// An update has moved a row to this key.
    has_old_key: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    records: i64,
    changes: usize,
    deletes: usize,
    snapshot_keys: usize,
    skipped: i64,
    truncated_at: Option<i64>,
}

/// Collects the changes of a commit. Like rows, they are provisional until their batch is written.
#[derive(Debug)]
pub(in crate::table) struct Changes {
    hasher: KeyHasher,
    changes: Vec<KeyChange>,
    /// `None` if the topic has one partition.
    deletes: Option<NewDeletes>,
    snapshot_keys: Vec<SnapshotKey>,
    bytes_max: usize,
    confirmed: Tally,
    provisional: Tally,
    /// The partitions in which an offset had no record.
    pub(super) gaps: BTreeSet<i32>,
}

impl Changes {
    pub(super) fn new(hasher: KeyHasher, bytes_max: usize, partitions: usize) -> Self {
        let (changes, snapshot_keys, confirmed, provisional, gaps) = Default::default();
        let deletes = (partitions > 1).then(NewDeletes::default);
        Self { hasher, changes, deletes, snapshot_keys, bytes_max, confirmed, provisional, gaps }
    }

    /// The records of a partition must come in the order of their offsets.
    pub(in crate::table) fn push(&mut self, at: Position, change: Change<'_>, has_old_key: bool) {
        let Position { partition, offset, timestamp } = at;
        self.provisional.records += 1;
        match change {
            Change::Upsert(key) | Change::Delete(key) => {
                let (hash, is_upsert) = (self.hasher.hash(partition, key), matches!(change, Change::Upsert(_)));
                self.changes.push(KeyChange { hash, offset, timestamp, partition, is_upsert, has_old_key });
                self.provisional.changes += 1;
                if let Some(deletes) = self.deletes.as_mut().filter(|_| !is_upsert) {
                    deletes.push(at, key, self.confirmed.deletes);
                    self.provisional.deletes = deletes.len();
                }
            }
            Change::Truncate => {
                assert_eq!(partition, 0, "only a topic with one partition can be truncated");
                self.provisional.truncated_at = Some(offset);
            }
            Change::Skip => self.provisional.skipped += 1,
        }
    }

    /// For a record that [needs a key check](crate::drift::Tracker::needs_key_check).
    pub(in crate::table) fn push_snapshot_key(&mut self, at: Position, key: &[u8]) {
        self.snapshot_keys.push(SnapshotKey { hash: self.hasher.hash(at.partition, key), at });
        self.provisional.snapshot_keys += 1;
    }

    /// Confirms the provisional changes, which are all records within these offsets.
    pub(in crate::table) fn confirm(&mut self, partition: i32, offsets: Range<i64>) {
        if self.provisional.records - self.confirmed.records < offsets.end - offsets.start {
            self.gaps.insert(partition);
        }
        self.confirmed = self.provisional;
    }

    /// Forgets the provisional changes.
    pub(in crate::table) fn roll_back(&mut self) {
        self.provisional = self.confirmed;
        self.changes.truncate(self.confirmed.changes);
        if let Some(deletes) = &mut self.deletes {
            deletes.truncate(self.confirmed.deletes);
        }
        self.snapshot_keys.truncate(self.confirmed.snapshot_keys);
    }

    pub(in crate::table) fn is_full(&self) -> bool {
        let deletes = self.deletes.as_ref().map_or(0, NewDeletes::bytes);
        size_of_val(&*self.changes) + deletes + size_of_val(&*self.snapshot_keys) >= self.bytes_max
    }

    pub(super) fn skipped(&self) -> i64 {
        self.confirmed.skipped
    }

    pub(super) fn finish(mut self) -> Latest {
        self.roll_back();
        let (mut keys, truncated_at, mut superseded) = (self.changes, self.confirmed.truncated_at, Vec::new());
        let mut supersede = |old: &KeyChange| superseded.extend(old.is_upsert.then_some((old.partition, old.offset)));
        if let Some(offset) = truncated_at {
            keys.extract_if(.., |change| change.offset < offset).for_each(|old| supersede(&old));
        }
        keys.sort_unstable_by_key(|change| (change.hash, std::cmp::Reverse(change.offset)));
        let (reused_keys, moved) = moved_keys(&keys);
        keys.dedup_by(|old, new| {
            let is_superseded = old.hash == new.hash;
            if is_superseded {
                assert!(old.offset < new.offset, "a commit reads each offset once");
                supersede(old);
            }
            is_superseded
        });
        superseded.sort_unstable();
        let (is_truncated, snapshot_keys) = (truncated_at.is_some(), SnapshotKeys::new(self.snapshot_keys));
        let (keys, moved, deletes) = (Keys::new(keys), Keys::new(moved), self.deletes.unwrap_or_default());
        Latest { keys, superseded, is_truncated, reused_keys, moved, snapshot_keys, deletes }
    }
}

/// Finds the rows that have moved to a key. Returns where one has replaced a row of the same commit, and those that are
/// the commit's first change of their key. The changes of each key must be sorted with the newest first.
fn moved_keys(changes: &[KeyChange]) -> (LastOffsets, Vec<KeyChange>) {
    let (mut reused, mut first) = (LastOffsets::default(), Vec::new());
    for (index, change) in changes.iter().enumerate().filter(|(_, change)| change.has_old_key) {
        match changes.get(index + 1).filter(|earlier| earlier.hash == change.hash) {
            Some(earlier) => reused.extend(earlier.is_upsert.then_some(change)),
            None => first.push(*change),
        }
    }
    (reused, first)
}

/// The highest offset of some changes in each partition.
#[derive(Debug, Default)]
pub(in crate::table) struct LastOffsets(pub(in crate::table) BTreeMap<i32, i64>);

impl<'a> Extend<&'a KeyChange> for LastOffsets {
    fn extend<I: IntoIterator<Item = &'a KeyChange>>(&mut self, changes: I) {
        for change in changes {
            let last = self.0.entry(change.partition).or_insert(change.offset);
            *last = change.offset.max(*last);
        }
    }
}

/// The last change of each key in a commit.
#[derive(Debug)]
pub(super) struct Latest {
    pub(super) keys: Keys,
    /// The sorted partitions and offsets of the commit's own rows that a later record replaces or deletes.
    pub(super) superseded: Vec<(i32, i64)>,
    /// Whether all rows of earlier commits are deleted.
    pub(super) is_truncated: bool,
    /// Where a row has moved to the key of a live row of this commit.
    pub(super) reused_keys: LastOffsets,
    /// The keys to which a row has moved, and which may have a live row of an earlier commit.
    pub(super) moved: Keys,
    pub(super) snapshot_keys: SnapshotKeys,
    /// Those that a row of a later commit has to be compared with.
    pub(super) deletes: NewDeletes,
}

/// One change for each of some keys.
#[derive(Debug)]
pub(super) struct Keys {
    /// Sorted by hash.
    pub(super) keys: Vec<KeyChange>,
    filter: Filter,
}

/// What a commit means for a row of an earlier one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Effect {
    pub(super) is_deleted: bool,
    /// Its key is written or deleted in another partition.
    pub(super) is_duplicated: bool,
}

impl Keys {
    fn new(keys: Vec<KeyChange>) -> Self {
        Self { filter: Filter::new(&keys), keys }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether the commit itself leaves a key live in one partition, and changes it in another.
    pub(super) fn has_duplicates(&self) -> bool {
        let mut same_key = self.keys.chunk_by(|one, other| one.hash.has_same_key(other.hash));
        same_key.any(|changes| changes.len() > 1 && changes.iter().any(|change| change.is_upsert))
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(Position) -> bool) {
        self.keys.retain(|&KeyChange { partition, offset, timestamp, .. }| {
            is_kept(Position { partition, offset, timestamp })
        });
    }

    /// The lowest timestamp of the new rows.
    pub(super) fn oldest_row(&self) -> Option<i64> {
        self.keys.iter().filter(|change| change.is_upsert).map(|change| change.timestamp).min()
    }

    /// Whether the key of a delete has a new row in another partition that is not newer than the delete. If it is
    /// newer, the key was deleted before it moved, and is rightly live.
    pub(super) fn has_older_row_elsewhere(&self, delete: KeyHash, timestamp: i64) -> bool {
        let changes = self.between(delete.high, delete.high).map_or(&[][..], |window| window.keys);
        let mut elsewhere = changes.iter().filter(|change| change.hash != delete && change.hash.has_same_key(delete));
        elsewhere.any(|change| change.is_upsert && change.timestamp <= timestamp)
    }

    /// The changes whose [`KeyHash::high`] is within these inclusive bounds, if there are any.
    pub(super) fn between(&self, first: u64, last: u64) -> Option<Window<'_>> {
        let keys = &self.keys[self.keys.partition_point(|change| change.hash.high < first)..];
        let keys = &keys[..keys.partition_point(|change| change.hash.high <= last)];
        (!keys.is_empty()).then_some(Window { keys, filter: &self.filter })
    }
}

pub(super) struct Window<'a> {
    keys: &'a [KeyChange],
    filter: &'a Filter,
}

impl Window<'_> {
    #[inline]
    pub(super) fn effect_on(&self, row: KeyHash) -> Effect {
        let mut effect = Effect::default();
        if !self.filter.may_contain(row) {
            return effect;
        }
        let first = self.keys.partition_point(|change| change.hash.high < row.high);
        for change in self.keys[first..].iter().take_while(|change| change.hash.high == row.high) {
            effect.is_deleted |= change.hash == row;
            effect.is_duplicated |= change.hash != row && change.hash.has_same_key(row);
        }
        effect
    }
}

/// One bit for each prefix of a hash. It spares about 97% of the unchanged rows a binary search.
#[derive(Debug)]
struct Filter {
    words: Vec<u64>,
    shift: u32,
}

impl Filter {
    fn new(keys: &[KeyChange]) -> Self {
        let bits = (keys.len() * 32).next_power_of_two().max(64);
        let (mut words, shift) = (vec![0; bits / 64], 64 - bits.ilog2());
        for change in keys {
            let bit = (change.hash.high >> shift) as usize;
            words[bit / 64] |= 1 << (bit % 64);
        }
        Self { words, shift }
    }

    #[inline]
    fn may_contain(&self, hash: KeyHash) -> bool {
        let bit = (hash.high >> self.shift) as usize;
        self.words[bit / 64] & 1 << (bit % 64) != 0
    }
}
