//! The paused partitions of a link, indexed by deadline so that a fetch does not visit those that remain paused.

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Monotonic,
};

use super::Key;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Pauses {
    by_key: SortedMap<Key, Monotonic>,
    by_deadline: SortedSet<(Monotonic, Key)>,
}

impl Pauses {
    pub(super) fn insert(&mut self, key: Key, until: Monotonic) {
        self.remove(key);
        self.by_key.insert(key, until);
        self.by_deadline.insert((until, key));
    }

    pub(super) fn remove(&mut self, key: Key) {
        if let Some(until) = self.by_key.remove(&key) {
            self.by_deadline.remove(&(until, key));
        }
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.by_key.contains_key(&key)
    }

    /// When the first pause ends.
    pub(super) fn next_end(&self) -> Option<Monotonic> {
        self.by_deadline.first().map(|(until, _)| *until)
    }

    /// Removes a partition whose pause has ended.
    pub(super) fn pop_ended(&mut self, now: Monotonic) -> Option<Key> {
        let &(_, key) = self.by_deadline.first().filter(|(until, _)| *until <= now)?;
        self.remove(key);
        Some(key)
    }
}
