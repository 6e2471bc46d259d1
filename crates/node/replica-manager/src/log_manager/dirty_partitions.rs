//! The partitions that have changed, so that periodic tasks do not visit the others.
//!
//! A partition has one flag per [`Task`], and each log directory has one queue per task. While a flag is set, the
//! partition is in that queue. Mutable access to a partition's log or role sets all flags
//! (`partition/lock.rs`), so no caller can forget it, and a busy partition is queued only once per run of a task.
//!
//! A task clears its flag before it locks the partition, and therefore misses no change. If work remains, it
//! [schedules](Partition::schedule) the partition again, or records a deadline in a [`Ranking`](crate::ranking).

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use protocol::{types::Now, visits};

use super::log_dirs::DataDir;
use crate::{ReplicaManager, partition::Partition};

/// A periodic task that only visits changed partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// `flush.ms`, and the periodic sync.
    Flush,
    /// The high watermark checkpoint.
    HighWatermark,
    /// Retention and producer expiration.
    Retention,
    /// The cleaner's choice of a log.
    Compaction,
    /// Shrinking the ISR.
    Isr,
    /// The health check for stalled followers.
    FollowerCheck,
}

impl Task {
    const COUNT: usize = Self::FollowerCheck as usize + 1;
    pub(crate) const ALL_FLAGS: u8 = (1 << Self::COUNT) - 1;

    pub(crate) const fn flag(self) -> u8 {
        1 << self as u8
    }
}

/// The queues of one log directory. They must not keep the files of a deleted log open.
#[derive(Debug, Default)]
pub(crate) struct Changes(Mutex<[Vec<Weak<Partition>>; Task::COUNT]>);

impl Changes {
    pub(crate) fn push(&self, partition: &Weak<Partition>, flags: u8) {
        for (task, queue) in self.0.lock().iter_mut().enumerate() {
            if flags & (1 << task) != 0 {
                // Retention may hardly ever run, and each entry keeps the memory of a deleted partition.
                if queue.len() == queue.capacity() {
                    queue.retain(|queued| queued.strong_count() > 0);
                    queue.reserve(queue.len());
                }
                queue.push(Weak::clone(partition));
            }
        }
    }
}

impl DataDir {
    /// The open partitions in this directory that have changed or were scheduled since the last call for `task`.
    pub(crate) fn take_changed(&self, task: Task) -> Vec<Arc<Partition>> {
        let queue = std::mem::take(&mut self.changes.0.lock()[task as usize]);
        visits::add(queue.len());
        // The flags of a partition that has moved belong to the queues of its new directory.
        let here = queue.iter().filter_map(Weak::upgrade).filter(|partition| partition.is_in(self));
        here.filter(|partition| partition.unschedule(task) && partition.is_open()).collect()
    }
}

impl ReplicaManager {
    /// The open partitions in all directories that have changed or were scheduled since the last call for `task`.
    pub fn take_changed(&self, task: Task) -> Vec<Arc<Partition>> {
        self.dirs.all().flat_map(|dir| dir.take_changed(task)).collect()
    }

    /// Sweeps all partitions for work that is neither scheduled nor covered by a deadline. Tests assert that there is
    /// none. No worker may be in the middle of a step.
    #[must_use]
    pub fn missed_work(&self, now: Now) -> Vec<(Arc<Partition>, Task)> {
        let mut missed = Vec::new();
        for partition in self.topics.partitions() {
            let key = partition.key();
            let is_covered = |task: &Task| match task {
                Task::Retention => self.work_of(&partition).retention.lock().get(key).is_some_and(|at| at <= now.wall),
                Task::Compaction => self.cleaner.is_candidate(key, now.wall),
                _ => false,
            };
            let tasks = partition.unscheduled_work(now).into_iter().filter(|task| !is_covered(task));
            missed.extend(tasks.map(|task| (Arc::clone(&partition), task)));
        }
        missed
    }
}
