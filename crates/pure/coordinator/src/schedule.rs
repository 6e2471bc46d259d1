//! When each group or transactional ID is next examined for expiration, so that a periodic check visits no others.

use std::sync::Arc;

use protocol::sorted::{SortedMap, SortedSet};

/// At most one deadline of type `T` for each ID.
#[derive(Debug, Default)]
pub(crate) struct Schedule<T> {
    by_id: SortedMap<Arc<str>, T>,
    by_time: SortedSet<(T, Arc<str>)>,
}

impl<T: Copy + Ord> Schedule<T> {
    /// Replaces the deadline of an ID.
    pub(crate) fn set(&mut self, id: &Arc<str>, at: T) {
        if self.by_id.get(id) != Some(&at) {
            self.remove(id);
            self.by_id.insert(Arc::clone(id), at);
            self.by_time.insert((at, Arc::clone(id)));
        }
    }

    pub(crate) fn remove(&mut self, id: &str) {
        if let Some((id, at)) = self.by_id.remove_entry(id) {
            self.by_time.remove(&(at, id));
        }
    }

    /// The IDs whose deadline is not after `now`, earliest first.
    pub(crate) fn due(&self, now: T) -> impl Iterator<Item = &Arc<str>> {
        self.by_time.iter().take_while(move |(at, _)| *at <= now).map(|(_, id)| id)
    }
}
