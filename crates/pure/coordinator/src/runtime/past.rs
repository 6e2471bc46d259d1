//! The state that uncommitted records have replaced.
//!
//! The state of a coordinator includes everything that was appended. While a follower hangs, the newest records stay
//! uncommitted for up to half a minute, and that is when operators list groups and look at offsets. They do not need
//! the newest state, but one that cannot be lost:
//!
//! ```text
//!   committed      not yet
//! ├─────────────┼───┬───┬───┤
//!               └ a ┴ b ┴ c ┘   kept: what a, b and c have replaced
//!
//! look: put back what c, b and a replaced ─▶ decide ─▶ put a, b and c in again
//! ```
//!
//! Kafka keeps a history of each value for that (`TimelineHashMap`), and reads at the last committed offset.

use std::collections::VecDeque;

use protocol::{
    sorted::SortedMap,
    types::{Now, Offset},
};

use super::{Coordinator, Outcome, Token};

/// See the [module](self).
pub(super) struct Past<C: Coordinator> {
    /// With the offset at which each batch begins. A high watermark is never within a batch.
    kept: VecDeque<(Offset, Vec<C::Before>)>,
}

/// Swaps the value of a key with `value`. Either may be `None`.
pub(crate) fn exchange<K: Ord + Clone, V>(map: &mut SortedMap<K, V>, key: &K, value: &mut Option<V>) {
    *value = match value.take() {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    };
}

impl<C: Coordinator> Past<C> {
    pub(super) const fn new() -> Self {
        Self { kept: VecDeque::new() }
    }

    /// Keeps what the batch at `start` has replaced.
    pub(super) fn keep(&mut self, start: Offset, before: Vec<C::Before>) {
        if !before.is_empty() {
            // Records of transactions are replayed separately from the coordinator's own.
            let at = self.kept.partition_point(|(other, _)| *other <= start);
            self.kept.insert(at, (start, before));
        }
    }

    /// Forgets what was kept for records below `committed`: they are committed.
    pub(super) fn forget(&mut self, committed: Offset) {
        while self.kept.pop_front_if(|(start, _)| *start < committed).is_some() {}
    }

    /// Lets the coordinator decide about a request that reads the committed state, as if nothing else had been
    /// appended.
    pub(super) fn handle(&mut self, core: &mut C, now: Now, token: Token, request: C::Request<'_>) -> Outcome<C> {
        let seen = self.kept().filter(|before| C::looks_at(&request, before)).collect();
        let outcome = look(core, seen, |core| core.handle(now, token, request));
        assert!(outcome.records.is_empty() && outcome.changes.is_empty(), "it only looks: {outcome:?}");
        outcome
    }

    /// Lets a test see the whole committed state.
    #[cfg(test)]
    pub(super) fn look(&mut self, core: &mut C, see: impl FnOnce(&C)) {
        look(core, self.kept().collect(), see);
    }

    fn kept(&mut self) -> impl Iterator<Item = &mut C::Before> {
        self.kept.iter_mut().flat_map(|(_, before)| before)
    }
}

/// Puts the old values back, calls `see`, and undoes that.
fn look<C: Coordinator, R>(core: &mut C, mut before: Vec<&mut C::Before>, see: impl FnOnce(&C) -> R) -> R {
    before.iter_mut().rev().for_each(|before| core.exchange(before));
    let result = see(core);
    before.into_iter().for_each(|before| core.exchange(before));
    result
}
