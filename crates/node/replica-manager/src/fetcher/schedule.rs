//! Decides which link a worker takes next, without scanning the links.
//!
//! Links of one [`Load`] run in the order in which they became ready, so a busy node starves no leader. Each leader
//! counts for `num.replica.fetchers` concurrent writes of busy replicas, and as many of reassignments, up to the number
//! of leaders that the machine can serve at once.

use std::collections::VecDeque;

use protocol::{sorted::SortedSet, types::Monotonic};

use super::{LinkId, Load};

/// Producers wait for the first two, and small writes should not queue behind large ones.
const BY_PRIORITY: [Load; 3] = [Load::Light, Load::Heavy, Load::Copies];

/// How many links with this load may run at once, for [`writers`](super::FetcherConfig::writers).
fn running_max(load: Load, writers: usize) -> usize {
    match load {
        Load::Light => usize::MAX,
        Load::Copies => writers,
        // Even a single leader has two such links: with and without syncs.
        Load::Heavy => writers + 1,
    }
}

/// Enough workers for all limits, and one more for light links.
pub(super) fn workers(writers: usize) -> usize {
    1 + running_max(Load::Copies, writers) + running_max(Load::Heavy, writers)
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The links that wait for a worker, by load.
    ready: [VecDeque<LinkId>; 3],
    /// How many links have a worker, by load.
    running: [usize; 3],
    timers: SortedSet<(Monotonic, LinkId)>,
}

impl Schedule {
    pub(super) fn enqueue(&mut self, id: LinkId) {
        self.ready[id.load() as usize].push_back(id);
    }

    fn next_load(&self, writers: usize) -> Option<Load> {
        BY_PRIORITY.into_iter().find(|&load| {
            !self.ready[load as usize].is_empty() && self.running[load as usize] < running_max(load, writers)
        })
    }

    pub(super) fn can_start(&self, writers: usize) -> bool {
        self.next_load(writers).is_some()
    }

    /// The next link to run. It counts as running until [`finish`](Self::finish).
    pub(super) fn start_next(&mut self, writers: usize) -> Option<LinkId> {
        let load = self.next_load(writers)? as usize;
        self.running[load] += 1;
        self.ready[load].pop_front()
    }

    pub(super) fn finish(&mut self, id: LinkId) {
        self.running[id.load() as usize] -= 1;
    }

    pub(super) fn move_timer(&mut self, id: LinkId, from: Option<Monotonic>, to: Option<Monotonic>) {
        // Insert first, because a set frees its memory when it becomes empty.
        if let Some(to) = to {
            self.timers.insert((to, id));
        }
        if let Some(from) = from.filter(|from| Some(*from) != to) {
            self.timers.remove(&(from, id));
        }
    }

    pub(super) fn next_timer(&self) -> Option<Monotonic> {
        self.timers.first().map(|(due, _)| *due)
    }

    pub(super) fn pop_expired(&mut self, now: Monotonic) -> Option<LinkId> {
        self.next_timer().filter(|due| *due <= now)?;
        self.timers.pop_first().map(|(_, id)| id)
    }
}
