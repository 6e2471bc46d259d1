//! Maps and sets in the order of their keys. They replace those of `std::collections` in all crates that are part of a
//! node.
//!
//! Their purpose is a shorter compile time. The compiler generates the code of a map for every pair of key and value
//! types, and `BTreeMap` takes more than twice the time and code of [`SortedMap`]. There are more than 300 pairs.
//!
//! A map is a list of sorted chunks of at most [`CHUNK`] entries. A lookup takes two binary searches. An insertion
//! moves at most one chunk's entries and, when a chunk is full, the list of chunks. Up to millions of entries, this
//! takes less time than an allocation.

mod entry;
mod iter;
mod set;
#[cfg(test)]
mod tests;

use std::{
    borrow::Borrow,
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    mem,
    ops::{Bound, Index, RangeBounds},
};

pub use entry::{Entry, OccupiedEntry, VacantEntry};
pub use iter::{IntoIter, Iter, IterMut, Keys, Values};
pub use set::SortedSet;

/// The most entries in a chunk.
const CHUNK: usize = 64;

type Chunk<K, V> = Vec<(K, V)>;

/// The index of a chunk, and of an entry in it. A new entry is inserted before the one at its place.
type Place = (usize, usize);

/// A map in the order of its keys.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// No chunk is empty.
    chunks: Vec<Chunk<K, V>>,
    len: usize,
}

impl<K, V> SortedMap<K, V> {
    /// An empty map, which does not allocate.
    pub const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    /// The number of entries.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// All entries, in the order of their keys.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter::all(&self.chunks)
    }

    /// All entries, in the order of their keys, with mutable values.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut::all(&mut self.chunks)
    }

    /// All keys, in order.
    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    /// All values, in the order of their keys.
    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    /// All values, in the order of their keys, mutable.
    pub fn values_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    /// All keys, in order.
    pub fn into_keys(self) -> impl Iterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    /// All values, in the order of their keys.
    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    /// The entry with the smallest key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.first()?.first().map(|(key, value)| (key, value))
    }

    /// The entry with the largest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.last()?.last().map(|(key, value)| (key, value))
    }

    /// Removes the entry with the smallest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (self.len > 0).then(|| self.take((0, 0)))
    }

    /// Removes the entry with the largest key.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        self.last_place().map(|place| self.take(place))
    }

    /// The entry with the smallest key, to change or remove it.
    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        (self.len > 0).then_some(OccupiedEntry { map: self, place: (0, 0) })
    }

    /// The entry with the largest key, to change or remove it.
    pub fn last_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        self.last_place().map(|place| OccupiedEntry { map: self, place })
    }

    /// Removes all entries for which `keep` is false.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        crate::visits::add(self.len);
        for chunk in &mut self.chunks {
            chunk.retain_mut(|(key, value)| keep(key, value));
        }
        self.chunks.retain(|chunk| !chunk.is_empty());
        self.len = self.chunks.iter().map(Vec::len).sum();
        if self.chunks.len() > 1 + self.len / (CHUNK / 4) {
            for entry in mem::take(self) {
                let last = self.chunks.len().saturating_sub(1);
                self.put((last, self.chunks.last().map_or(0, Vec::len)), entry);
            }
        }
    }

    const fn end(&self) -> Place {
        (self.chunks.len(), 0)
    }

    fn last_place(&self) -> Option<Place> {
        let chunk = self.chunks.len().checked_sub(1)?;
        Some((chunk, self.chunks[chunk].len() - 1))
    }

    /// Inserts an entry at its place from [`Self::find`], and returns the place where it is afterwards.
    fn put(&mut self, mut place: Place, entry: (K, V)) -> Place {
        if self.chunks.get(place.0).is_none_or(|chunk| chunk.len() == CHUNK) {
            place = self.make_room(place);
        }
        self.chunks[place.0].insert(place.1, entry);
        self.len += 1;
        place
    }

    /// Makes room for an entry if its chunk is full or missing, and returns its new place.
    #[cold]
    fn make_room(&mut self, (chunk, at): Place) -> Place {
        if chunk + 1 >= self.chunks.len() && self.chunks.get(chunk).is_none_or(|entries| entries.len() == at) {
            // The entry comes after all others. So entries that arrive in order fill their chunks.
            self.chunks.push(Vec::new());
            return (self.chunks.len() - 1, 0);
        }
        let upper = self.chunks[chunk].split_off(CHUNK / 2);
        self.chunks.insert(chunk + 1, upper);
        if at > CHUNK / 2 { (chunk + 1, at - CHUNK / 2) } else { (chunk, at) }
    }

    /// Removes the entry at this place.
    fn take(&mut self, (chunk, at): Place) -> (K, V) {
        self.len -= 1;
        let entry = self.chunks[chunk].remove(at);
        if self.chunks[chunk].len() < CHUNK / 4 {
            self.join(chunk);
        }
        entry
    }

    /// Merges a chunk with few entries into a neighbour that has room, or removes the chunk if it is empty.
    #[cold]
    fn join(&mut self, chunk: usize) {
        let left = self.chunks[chunk].len();
        let has_room = |other: usize| self.chunks.get(other).is_some_and(|other| left + other.len() <= CHUNK / 2);
        if left == 0 {
            self.chunks.remove(chunk);
        } else if has_room(chunk + 1) {
            let mut entries = self.chunks.remove(chunk + 1);
            self.chunks[chunk].append(&mut entries);
        } else if chunk > 0 && has_room(chunk - 1) {
            let mut entries = self.chunks.remove(chunk);
            self.chunks[chunk - 1].append(&mut entries);
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// The entry of a key.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.find(key).ok()?;
        let (key, value) = &self.chunks[chunk][at];
        Some((key, value))
    }

    /// The value of a key, mutable.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.find(key).ok()?;
        Some(&mut self.chunks[chunk][at].1)
    }

    /// Whether there is an entry with this key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    /// Sets the value of a key, and returns the old value. An existing key is not replaced.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok((chunk, at)) => Some(mem::replace(&mut self.chunks[chunk][at].1, value)),
            Err(place) => {
                self.put(place, (key, value));
                None
            }
        }
    }

    /// The entry of a key, to read, insert, change or remove it.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.find(&key) {
            Ok(place) => Entry::Occupied(OccupiedEntry { map: self, place }),
            Err(place) => Entry::Vacant(VacantEntry { map: self, place, key }),
        }
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.remove_entry(key).map(|(_, value)| value)
    }

    /// Removes a key, and returns it with its value.
    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        self.find(key).ok().map(|place| self.take(place))
    }

    /// The entries with keys in this range; none if the range ends before it begins.
    pub fn range<Q: Ord + ?Sized>(&self, range: impl RangeBounds<Q>) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (from, to) = self.places(range.start_bound(), range.end_bound());
        Iter::between(&self.chunks, from, to)
    }

    /// The entries with keys in this range, with mutable values; none if the range ends before it begins.
    pub fn range_mut<Q: Ord + ?Sized>(&mut self, range: impl RangeBounds<Q>) -> IterMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (from, to) = self.places(range.start_bound(), range.end_bound());
        IterMut::between(&mut self.chunks, from, to)
    }

    /// Keeps the entries before `key`, and returns the others.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let (Ok((chunk, at)) | Err((chunk, at))) = self.find(key);
        if chunk >= self.chunks.len() {
            return Self::new();
        }
        let mut chunks = self.chunks.split_off(chunk);
        let before = chunks[0].drain(..at).collect::<Vec<_>>();
        if !before.is_empty() {
            self.chunks.push(before);
        }
        chunks.retain(|chunk| !chunk.is_empty());
        let len = chunks.iter().map(Vec::len).sum();
        self.len -= len;
        Self { chunks, len }
    }

    /// Moves all entries of `other` into this map. If both have a key, the value of `other` is kept.
    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }

    /// The place of a key, or the place where it would be inserted.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        let chunk = self.chunks.partition_point(|chunk| chunk[0].0.borrow() <= key).saturating_sub(1);
        let Some(entries) = self.chunks.get(chunk) else { return Err((0, 0)) };
        match entries.binary_search_by(|(other, _)| other.borrow().cmp(key)) {
            Ok(at) => Ok((chunk, at)),
            Err(at) => Err((chunk, at)),
        }
    }

    fn places<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> (Place, Place)
    where
        K: Borrow<Q>,
    {
        let place = |key, after: bool| match self.find(key) {
            Ok((chunk, at)) => (chunk, at + usize::from(after)),
            Err(place) => place,
        };
        let from = match start {
            Bound::Included(key) => place(key, false),
            Bound::Excluded(key) => place(key, true),
            Bound::Unbounded => (0, 0),
        };
        let to = match end {
            Bound::Included(key) => place(key, true),
            Bound::Excluded(key) => place(key, false),
            Bound::Unbounded => self.end(),
        };
        (from, to)
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for SortedMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for SortedMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for SortedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        for entry in self {
            entry.hash(state);
        }
    }
}

impl<K: Borrow<Q> + Ord, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    /// The value of a key, which must exist.
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has this key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}
