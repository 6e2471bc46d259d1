//! The partitions whose logs need a sync, for the workers that sync them.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use server_common::Notify;

use crate::partition::Partition;

/// Partitions whose logs need a sync, each at most once.
#[derive(Debug, Default)]
pub struct SyncQueue {
    queue: Mutex<Queue>,
    /// Notified for each new partition.
    pub notify: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    partitions: VecDeque<Arc<Partition>>,
    /// How many partitions arrived without waking a worker.
    unheard: usize,
}

impl SyncQueue {
    pub fn push(&self, partition: Arc<Partition>) {
        let mut queue = self.queue.lock();
        queue.partitions.push_back(partition);
        queue.unheard += 1;
        drop(queue);
        if self.notify.notify_one() {
            let mut queue = self.queue.lock();
            queue.unheard = queue.unheard.saturating_sub(1);
        }
    }

    /// The next partition, if there is one.
    #[must_use]
    pub fn take(&self) -> Option<Arc<Partition>> {
        self.take_up_to(1).pop()
    }

    /// The next partitions, at most `count`.
    #[must_use]
    pub fn take_up_to(&self, count: usize) -> Vec<Arc<Partition>> {
        let mut queue = self.queue.lock();
        let count = count.min(queue.partitions.len());
        let next = queue.partitions.drain(..count).collect();
        if queue.partitions.is_empty() {
            queue.unheard = 0;
        } else if queue.unheard > 0 {
            drop(queue);
            // One notification may stand for several partitions, so a worker that takes one of them wakes the next
            // worker. If each partition has woken a worker, there is no need: another one would find nothing.
            self.notify.notify_one();
        }
        next
    }
}
