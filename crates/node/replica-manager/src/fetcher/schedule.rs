//! Decides which link a worker takes next, without scanning the links.
//!
//! Links of one [`Load`] run in the order in which they became ready, so a busy node starves no leader. Each leader
//! counts for `num.replica.fetchers` concurrent writes of busy replicas, and as many of reassignments, up to the number
//! of leaders that the machine can serve at once. These limits apply to each lane.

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
pub(super) fn workers_per_lane(writers: usize) -> usize {
    1 + running_max(Load::Copies, writers) + running_max(Load::Heavy, writers)
}

/// The links of one [lane](super::FetchFanout::lanes), by load.
#[derive(Debug, Default)]
struct Lane {
    /// The links that wait for a worker.
    ready: [VecDeque<LinkId>; 3],
    /// How many links have a worker.
    running: [usize; 3],
}

impl Lane {
    fn can_start(&self, load: Load, writers: usize) -> bool {
        !self.ready[load as usize].is_empty() && self.running[load as usize] < running_max(load, writers)
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Schedule {
    lanes: Vec<Lane>,
    timers: SortedSet<(Monotonic, LinkId)>,
}

impl Schedule {
    pub(super) fn enqueue(&mut self, id: LinkId) {
        self.lanes.resize_with(self.lanes.len().max(id.lane() + 1), Lane::default);
        self.lanes[id.lane()].ready[id.load() as usize].push_back(id);
    }

    /// No lane can starve another one, because each stays within its share of the workers.
    fn next_queue(&self, writers: usize) -> Option<(usize, Load)> {
        let has_worker =
            |lane: &Lane| self.lanes.len() == 1 || lane.running.iter().sum::<usize>() < workers_per_lane(writers);
        BY_PRIORITY.into_iter().find_map(|load| {
            Some((self.lanes.iter().position(|lane| lane.can_start(load, writers) && has_worker(lane))?, load))
        })
    }

    pub(super) fn can_start(&self, writers: usize) -> bool {
        self.next_queue(writers).is_some()
    }

    /// The next link to run. It counts as running until [`finish`](Self::finish).
    pub(super) fn start_next(&mut self, writers: usize) -> Option<LinkId> {
        let (lane, load) = self.next_queue(writers)?;
        self.lanes[lane].running[load as usize] += 1;
        self.lanes[lane].ready[load as usize].pop_front()
    }

    pub(super) fn finish(&mut self, id: LinkId) {
        self.lanes[id.lane()].running[id.load() as usize] -= 1;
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

#[cfg(test)]
mod tests {
    use protocol::types::BrokerId;

    use super::*;
    use crate::{FetchFanout, partition::follower::FetchSource};

    #[test]
    fn a_hung_directory_leaves_the_other_ones_their_workers() {
        const LEADERS: i32 = 20;
        for is_busy in [false, true] {
            let (mut schedule, fanout) = (Schedule::default(), FetchFanout::new(1, LEADERS as usize, 2, 100));
            for (dir, leader) in (0..2).flat_map(|dir| (0..LEADERS).map(move |leader| (dir, BrokerId(leader)))) {
                let source = FetchSource { leader, leader_dir: 0, dir, syncs: false, is_copied: false, is_busy };
                schedule.enqueue(LinkId::of(source, 0, fanout));
            }
            let (mut hung, mut finished) = (0, 0);
            while let Some(id) = schedule.start_next(1) {
                if id.lane() == 0 {
                    hung += 1;
                } else {
                    schedule.finish(id);
                    finished += 1;
                }
            }
            assert!(hung <= workers_per_lane(1), "{hung} workers hang");
            assert_eq!(finished, LEADERS);
        }
    }
}
