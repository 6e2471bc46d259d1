//! The flags that tell [periodic tasks](crate::log_manager::dirty_partitions) to visit a partition.

use std::sync::atomic::Ordering;

use protocol::types::Now;

use super::{Partition, Role};
use crate::log_manager::dirty_partitions::Task;

impl Partition {
    /// Lets the next run of `task` visit this partition.
    pub(crate) fn schedule(&self, task: Task) {
        self.set_flags(task.flag());
    }

    pub(crate) fn schedule_all(&self) {
        self.set_flags(Task::ALL_FLAGS);
    }

    /// Like [`schedule_all`](Self::schedule_all), but usually without a write to shared memory. The caller must hold
    /// the lock: a task that clears its flag concurrently then sees the change when it gets the lock.
    pub(super) fn note_change(&self) {
        if self.scheduled.load(Ordering::Relaxed) != Task::ALL_FLAGS {
            self.schedule_all();
        }
    }

    /// Enters the queues of the directory that the log has just moved to.
    pub(super) fn schedule_in_new_dir(&self) {
        self.scheduled.swap(Task::ALL_FLAGS, Ordering::AcqRel);
        self.enqueue(Task::ALL_FLAGS);
    }

    /// Clears the flag of `task`, and returns whether it was set.
    pub(crate) fn unschedule(&self, task: Task) -> bool {
        self.scheduled.fetch_and(!task.flag(), Ordering::AcqRel) & task.flag() != 0
    }

    fn set_flags(&self, flags: u8) {
        let new = flags & !self.scheduled.fetch_or(flags, Ordering::AcqRel);
        if new != 0 {
            self.enqueue(new);
        }
    }

    fn enqueue(&self, flags: u8) {
        if let Some(dir) = &*self.dir.load() {
            dir.changes.push(&self.this, flags);
        }
    }

    /// The tasks that have work here although their flags are clear.
    pub(crate) fn unscheduled_work(&self, now: Now) -> Vec<Task> {
        let mut guard = self.lock_log();
        let inner = guard.without_scheduling();
        if self.is_offline() || !inner.log.is_usable() {
            return Vec::new();
        }
        let (end, high_watermark) = (inner.log.end(), inner.role.high_watermark());
        let is_clear = |task: Task| self.scheduled.load(Ordering::Acquire) & task.flag() == 0;
        let saved = self.dir().and_then(|dir| dir.log_dir.checkpoint(storage::Checkpoint::HighWatermark, &self.name()));
        let is_lagging = matches!(&inner.role, Role::Leader(leader) if leader.isr().has_lagging_follower(end));
        let is_dirty = is_clear(Task::Compaction)
            && inner.log.cleanable(now.wall, high_watermark).is_ok_and(|what| what.is_some_and(|what| what.is_due()));
        let work = [
            (Task::Flush, self.needs_tick(inner)),
            (Task::HighWatermark, end.0 > 0 && saved != Some(high_watermark)),
            (Task::Retention, is_clear(Task::Retention) && inner.log.has_due_segments(now.wall, high_watermark)),
            (Task::Compaction, is_dirty),
            (Task::Isr, is_lagging),
        ];
        work.into_iter().filter(|(task, has_work)| *has_work && is_clear(*task)).map(|(task, _)| task).collect()
    }
}
