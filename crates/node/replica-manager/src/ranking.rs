//! Partitions ordered by a value, such as a deadline, so that finding the first ones does not visit the rest.

use protocol::sorted::{SortedMap, SortedSet};
use replication::remote_log::PartitionKey;

/// At most one value per partition.
#[derive(Debug)]
pub(crate) struct Ranking<V> {
    values: SortedMap<PartitionKey, V>,
    order: SortedSet<(V, PartitionKey)>,
}

impl<V> Default for Ranking<V> {
    fn default() -> Self {
        Self { values: SortedMap::new(), order: SortedSet::new() }
    }
}

impl<V: Copy + Ord> Ranking<V> {
    pub(crate) fn get(&self, key: PartitionKey) -> Option<V> {
        self.values.get(&key).copied()
    }

    /// `None` removes the partition.
    pub(crate) fn set(&mut self, key: PartitionKey, value: Option<V>) {
        if let Some(old) = self.values.remove(&key) {
            self.order.remove(&(old, key));
        }
        if let Some(value) = value {
            self.values.insert(key, value);
            self.order.insert((value, key));
        }
    }

    pub(crate) fn highest(&self) -> Option<(V, PartitionKey)> {
        self.order.last().copied()
    }

    /// Removes and returns the partitions whose values are at most `limit`.
    pub(crate) fn take_up_to(&mut self, limit: V) -> Vec<PartitionKey> {
        let mut keys = Vec::new();
        while let Some(&(_, key)) = self.order.first().filter(|(value, _)| *value <= limit) {
            self.set(key, None);
            keys.push(key);
        }
        keys
    }
}
