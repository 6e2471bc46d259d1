//! A sorted map whose copies are cheap, because they share their entries until one of them changes.
//!
//! A decision about a classic group works on a copy of it, and changes few of its members. Groups of the newer
//! protocols have a copy for each change that is not committed yet. With [`SortedMap`](protocol::sorted::SortedMap),
//! the cost of each request would grow with the number of members.
//!
//! The entries are in sorted chunks. A copy has to count one reference for each chunk, and a change copies a single
//! chunk.

use std::{borrow::Borrow, fmt, ops::Index, sync::Arc};

use protocol::sorted;

/// The most entries in a chunk.
const CHUNK: usize = 32;

/// See the [module](self).
#[derive(Clone)]
pub(crate) struct SharedMap<K, V> {
    /// None of them is empty.
    chunks: Vec<Arc<Vec<(K, V)>>>,
    len: usize,
}

/// The same for keys without values.
pub(crate) type SharedSet<K> = SharedMap<K, ()>;

impl<K, V> SharedMap<K, V> {
    pub(crate) const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All entries, in the order of their keys.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).map(|(key, value)| (key, value))
    }

    /// All keys, in their order.
    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// All values, in the order of their keys.
    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The value of a key.
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.find(key).ok()?;
        Some(&self.chunks[chunk][at].1)
    }

    /// The value of a key, to change it.
    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.find(key).ok()?;
        Some(&mut Arc::make_mut(&mut self.chunks[chunk])[at].1)
    }

    /// Whether it has an entry with this key.
    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    /// The value of a key, to change it. If there is none, it gets one from `make`.
    pub(crate) fn get_or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        if self.find(&key).is_err() {
            self.insert(key.clone(), make());
        }
        self.get_mut(&key).expect("it is there now")
    }

    /// Gives a key this value.
    pub(crate) fn insert(&mut self, key: K, value: V) {
        let (chunk, at) = match self.find(&key) {
            Ok((chunk, at)) => {
                Arc::make_mut(&mut self.chunks[chunk])[at].1 = value;
                return;
            }
            Err(place) => place,
        };
        self.len += 1;
        let is_last = chunk + 1 >= self.chunks.len();
        let Some(entries) = self.chunks.get_mut(chunk).filter(|_| !is_last || at < CHUNK) else {
            // Ascending keys fill each chunk.
            self.chunks.push(Arc::new(vec![(key, value)]));
            return;
        };
        let entries = Arc::make_mut(entries);
        entries.insert(at, (key, value));
        if entries.len() > CHUNK {
            let upper = entries.split_off(CHUNK / 2);
            self.chunks.insert(chunk + 1, Arc::new(upper));
        }
    }

    /// Removes a key, and returns its value.
    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.find(key).ok()?;
        self.len -= 1;
        let entries = Arc::make_mut(&mut self.chunks[chunk]);
        let (_, value) = entries.remove(at);
        let left = entries.len();
        if left == 0 {
            self.chunks.remove(chunk);
        } else if let Some(next) = self.chunks.get(chunk + 1)
            && left + next.len() <= CHUNK / 2
        {
            let next = self.chunks.remove(chunk + 1);
            Arc::make_mut(&mut self.chunks[chunk]).extend(next.iter().cloned());
        }
        Some(value)
    }

    /// The chunk and the place in it where the entry of a key is, or where it would be.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<(usize, usize), (usize, usize)>
    where
        K: Borrow<Q>,
    {
        sorted::find::<K, V, Q>(&self.chunks, key)
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SharedMap<K, V> {}

impl<K: Borrow<Q> + Ord + Clone, Q: Ord + ?Sized, V: Clone> Index<&Q> for SharedMap<K, V> {
    type Output = V;

    /// The value of a key that must be there.
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has this key")
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        entries.into_iter().for_each(|(key, value)| map.insert(key, value));
        map
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::prelude::*;
    use protocol::sorted::SortedMap;

    use super::*;

    thread_local! {
        static COPIED: Cell<usize> = const { Cell::new(0) };
    }

    /// A value that counts its copies.
    #[derive(Debug, PartialEq, Eq)]
    struct Value(u32);

    impl Clone for Value {
        fn clone(&self) -> Self {
            COPIED.set(COPIED.get() + 1);
            Self(self.0)
        }
    }

    #[test]
    fn a_change_copies_only_what_is_near() {
        let all: SharedMap<u32, Value> = (0..10_000).map(|key| (2 * key, Value(key))).collect();
        COPIED.set(0);
        let mut changed = all.clone();
        changed.insert(7_001, Value(0));
        changed.remove(&12_000);
        changed.get_mut(&2).unwrap().0 = 5;
        assert!(COPIED.get() <= 4 * CHUNK, "{} copies", COPIED.get());
        assert_eq!((all.len(), &all[&2], &all[&12_000]), (10_000, &Value(1), &Value(6_000)));
        assert_eq!((changed.len(), &changed[&2], changed.get(&12_000)), (10_000, &Value(5), None));
    }

    proptest! {
        #[test]
        fn it_is_a_map(ops in prop::collection::vec((any::<bool>(), 0u8..200), 0..600)) {
            let (mut map, mut model) = (SharedMap::new(), SortedMap::new());
            for (at, (inserts, key)) in ops.into_iter().enumerate() {
                let before = (map.clone(), model.clone());
                if inserts {
                    map.insert(key, at);
                    model.insert(key, at);
                } else {
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                }
                prop_assert!(map.iter().eq(model.iter()) && map.len() == model.len());
                prop_assert!(before.0.iter().eq(before.1.iter()));
                prop_assert_eq!(map.get(&key), model.get(&key));
            }
        }
    }
}
