//! Which partition a worker serves next, so that a slow one holds up few others.
//!
//! A call of the store occupies its worker until it ends, and a store may throttle single partitions or whole topics:
//! S3 does so by prefix. So partitions take turns.
//!
//! - Those whose last turn has failed or was slow, and those with a slow turn or several turns under way, share half of
//!   the workers.
//! - Only a turn shows that a partition is slow, and a topic may have hundreds. So each topic leaves a fifth of the
//!   workers to others, and the topic with the fewest turns under way comes first.
//!
//! Several topics that stall at the same time can still occupy all workers.
//!
//! Source: Kafka `RemoteLogManager` has a task for each partition, but reserves no threads.

use std::collections::VecDeque;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Uuid},
};
use replication::remote_log::PartitionKey;

/// A partition without turns counts as slow for this long, or at most twice as long.
const REMEMBERED_MS: u64 = 600_000;

/// The turns at one kind of workers. A turn is slow if it takes `SLOW_MS`. See the [module](self).
#[derive(Default)]
pub(crate) struct Scheduler<const SLOW_MS: u64> {
    /// The topics with partitions that wait.
    topics: VecDeque<Uuid>,
    queues: SortedMap<Uuid, VecDeque<PartitionKey>>,
    queued: SortedSet<PartitionKey>,
    /// The turns under way, and when they began.
    busy: Vec<(PartitionKey, Monotonic)>,
    /// The same for those that have ended since `now`. A worker learns the time only with its next step.
    ended: Vec<(PartitionKey, Monotonic)>,
    now: Monotonic,
    /// The partitions whose last turn has failed.
    pub(crate) failing: SortedSet<PartitionKey>,
    /// Those whose last turn was slow, and when it ended.
    slow: SortedMap<PartitionKey, Monotonic>,
    sweeps_at: Monotonic,
}

impl<const SLOW_MS: u64> Scheduler<SLOW_MS> {
    /// Notes the time. Call it at the start of each step.
    pub(crate) fn tick(&mut self, now: Monotonic) {
        self.now = self.now.max(now);
        for (key, since) in self.ended.drain(..) {
            _ = if since.plus_ms(SLOW_MS) <= self.now { self.slow.insert(key, now) } else { self.slow.remove(&key) };
        }
        if self.sweeps_at <= now {
            self.sweeps_at = now.plus_ms(REMEMBERED_MS);
            self.slow.retain(|_, ended| now < ended.plus_ms(REMEMBERED_MS));
        }
    }

    /// Lets a partition wait for its turn, unless it does so already. Returns whether it is new in the queue.
    pub(crate) fn enqueue(&mut self, key: PartitionKey) -> bool {
        let is_new = self.queued.insert(key);
        if is_new {
            let queue = self.queues.entry(key.0).or_default();
            if queue.is_empty() {
                self.topics.push_back(key.0);
            }
            queue.push_back(key);
        }
        is_new
    }

    /// Whether any partition waits for its turn.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.topics.is_empty()
    }

    /// Sends away all partitions that wait.
    pub(crate) fn clear_queue(&mut self) {
        self.topics.clear();
        self.queues.clear();
        self.queued.clear();
    }

    /// How many turns are under way.
    pub(crate) fn under_way(&self) -> usize {
        self.busy.len()
    }

    /// Begins the turn of the next partition that may have one.
    ///
    /// # Arguments
    /// - `is_ready`: gets a partition, and how many of its turns are under way.
    pub(crate) fn begin(
        &mut self,
        workers: usize,
        is_ready: impl Fn(PartitionKey, usize) -> bool,
    ) -> Option<PartitionKey> {
        let (at, index) = self.next(workers, is_ready)?;
        let topic = self.topics.remove(at)?;
        let mut queue = self.queues.remove(&topic)?;
        let key = queue.remove(index)?;
        if !queue.is_empty() {
            self.topics.push_back(topic);
            self.queues.insert(topic, queue);
        }
        self.queued.remove(&key);
        self.busy.push((key, self.now));
        Some(key)
    }

    /// The position of the next topic, and that of the partition in its queue.
    fn next(&self, workers: usize, is_ready: impl Fn(PartitionKey, usize) -> bool) -> Option<(usize, usize)> {
        let turns = |key: &PartitionKey| self.busy.iter().filter(|(busy, _)| busy == key).count();
        let is_marked = |key: &PartitionKey| self.failing.contains(key) || self.slow.contains_key(key);
        let shares = |(key, since): &&(PartitionKey, Monotonic)| {
            turns(key) > 1 || is_marked(key) || since.plus_ms(SLOW_MS) <= self.now
        };
        let shared: Vec<_> = self.busy.iter().filter(shares).map(|(key, _)| key).collect();
        let may_begin = |key: &PartitionKey| {
            let own = turns(key);
            let added = if shared.contains(&key) { 1 } else { own + 1 };
            is_ready(*key, own) && ((own == 0 && !is_marked(key)) || shared.len() + added <= half(workers))
        };
        let (mut next, mut fewest) = (None, (workers - workers / 5).max(1));
        for (at, topic) in self.topics.iter().enumerate() {
            let busy = self.busy.iter().filter(|(key, _)| key.0 == *topic).count();
            if busy < fewest
                && let Some(index) = self.queues[topic].iter().position(may_begin)
            {
                (next, fewest) = (Some((at, index)), busy);
                if busy == 0 {
                    break;
                }
            }
        }
        next
    }

    /// Ends a turn. Of several, the latest is taken to have ended.
    pub(crate) fn end(&mut self, key: PartitionKey, has_failed: bool) {
        if let Some(at) = self.busy.iter().rposition(|(busy, _)| *busy == key) {
            self.ended.push(self.busy.remove(at));
        }
        _ = if has_failed { self.failing.insert(key) } else { self.failing.remove(&key) };
    }
}

/// Half of the workers, but at least one.
pub(crate) fn half(workers: usize) -> usize {
    (workers / 2).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKERS: usize = 10;

    fn key(topic: u8, index: i32) -> PartitionKey {
        (Uuid([topic; 16]), index)
    }

    /// Lets these partitions wait, and begins turns for all free workers.
    fn begin(turns: &mut Scheduler<1000>, ms: u64, keys: impl IntoIterator<Item = PartitionKey>) -> Vec<PartitionKey> {
        turns.tick(Monotonic::default().plus_ms(ms));
        keys.into_iter().for_each(|key| _ = turns.enqueue(key));
        (turns.under_way()..WORKERS).map_while(|_| turns.begin(WORKERS, |_, _| true)).collect()
    }

    #[test]
    fn slow_partitions_of_many_topics_share_half_of_the_workers_until_they_are_quick_again() {
        let (mut turns, keys) = (Scheduler::default(), (0..10).map(|topic| key(topic, 0)));
        begin(&mut turns, 0, keys.clone()).into_iter().for_each(|key| turns.end(key, false));
        let begun = begin(&mut turns, 5000, keys);
        assert_eq!(begun.len(), 5);
        begun.iter().for_each(|key| turns.end(*key, false));
        assert_eq!(begin(&mut turns, 5001, begun).len(), 10);
    }

    #[test]
    fn turns_count_as_slow_while_they_are_under_way() {
        let mut turns = Scheduler::default();
        assert_eq!(begin(&mut turns, 0, (0..5).map(|topic| key(topic, 0))).len(), 5);
        turns.failing.insert(key(5, 0));
        assert_eq!(begin(&mut turns, 1000, [key(5, 0), key(6, 0)]), [key(6, 0)]);
    }

    #[test]
    fn the_next_free_worker_goes_to_the_topic_that_has_the_fewest() {
        let mut turns = Scheduler::default();
        let begun = begin(&mut turns, 0, (0..100).flat_map(|index| [key(1, index), key(2, index)]));
        assert_eq!(begun.len(), 10);
        turns.end(begun[0], true);
        assert_eq!(begin(&mut turns, 0, [key(3, 0)]), [key(3, 0)]);
    }
}
