//! Which partition a worker serves next, so that a slow one holds up only itself.
//!
//! A call of the store occupies its worker until it ends, and a store may throttle single partitions: S3 does so by
//! prefix. So partitions take turns. Those whose last call has failed, and those with several calls under way, share
//! half of the workers. The other half is left for the rest.
//!
//! Source: Kafka `RemoteLogManager` has a task for each partition, but reserves no threads.

use std::collections::VecDeque;

use protocol::sorted::{SortedMap, SortedSet};
use replication::remote_log::PartitionKey;

/// The turns at one kind of workers. See the [module](self).
#[derive(Default)]
pub(super) struct Turns {
    queue: VecDeque<PartitionKey>,
    queued: SortedSet<PartitionKey>,
    /// How many turns of each partition are under way.
    busy: SortedMap<PartitionKey, usize>,
    /// The partitions whose last turn has failed.
    pub(super) failing: SortedSet<PartitionKey>,
}

impl Turns {
    /// Lets a partition wait for its turn, unless it does so already. Returns whether it is new in the queue.
    pub(super) fn enqueue(&mut self, key: PartitionKey) -> bool {
        let is_new = self.queued.insert(key);
        if is_new {
            self.queue.push_back(key);
        }
        is_new
    }

    /// Whether any partition waits for its turn.
    pub(super) fn is_awaited(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Sends away all partitions that wait.
    pub(super) fn clear_queue(&mut self) {
        self.queue.clear();
        self.queued.clear();
    }

    /// How many turns are under way.
    pub(super) fn under_way(&self) -> usize {
        self.busy.values().sum()
    }

    /// Begins the turn of the first partition that may have one.
    ///
    /// # Arguments
    /// - `is_ready`: gets a partition, and how many of its turns are under way.
    pub(super) fn begin(
        &mut self,
        workers: usize,
        is_ready: impl Fn(PartitionKey, usize) -> bool,
    ) -> Option<PartitionKey> {
        let shares = |key: &PartitionKey, turns: usize| turns > 1 || self.failing.contains(key);
        let shared: usize = self.busy.iter().filter(|(key, turns)| shares(key, **turns)).map(|(_, turns)| turns).sum();
        let at = self.queue.iter().position(|key| {
            let own = self.busy.get(key).copied().unwrap_or(0);
            let added = if shares(key, own) { 1 } else { own + 1 };
            is_ready(*key, own) && (!shares(key, own + 1) || shared + added <= half(workers))
        })?;
        let key = self.queue.remove(at)?;
        self.queued.remove(&key);
        *self.busy.entry(key).or_default() += 1;
        Some(key)
    }

    /// Ends a turn.
    pub(super) fn end(&mut self, key: PartitionKey, has_failed: bool) {
        if let Some(turns @ 2..) = self.busy.remove(&key) {
            self.busy.insert(key, turns - 1);
        }
        _ = if has_failed { self.failing.insert(key) } else { self.failing.remove(&key) };
    }
}

/// Half of the workers, but at least one.
pub(super) fn half(workers: usize) -> usize {
    (workers / 2).max(1)
}
