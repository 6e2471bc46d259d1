//! Makes the records of a partition durable, and completes the requests that wait for that.
//!
//! An append that needs a sync puts the partition into the queue. A worker takes it out, syncs without the lock, and
//! then checks whether more records need a sync. So one sync serves all requests that arrived during the last one.
//! Small syncs of many partitions go to the journal of their log directory together.
//!
//! Source: Kafka `UnifiedLog.flush`.

use std::sync::atomic::Ordering;

use protocol::types::{Now, Offset};
use server_common::LockTimeout;
use storage::{AppendError, DiskError, SmallSync, SyncJob, SyncScope};

use super::{OpenPartition, Partition, PartitionEffects};
use crate::log_manager::dirty_partitions::Task;

impl Partition {
    /// Call this every second while the partition is scheduled for [`Task::Flush`]. Returns whether a sync is due: for
    /// a checkpoint, by `flush.ms`, or because records need it to count.
    #[must_use]
    pub(crate) fn tick(&self, is_checkpoint_due: bool, now: Now) -> bool {
        let mut guard = self.lock_log();
        let inner = guard.without_scheduling();
        inner.log.age_tail();
        self.last_size.store(inner.log.size(), Ordering::Relaxed);
        if is_checkpoint_due && inner.log.needs_sync() {
            self.want_checkpoint();
        }
        if inner.log.is_usable() && self.needs_tick(inner) {
            self.schedule(Task::Flush);
        }
        // Check the role too: the last sync may have found no space for what it writes beside the records, or no
        // descriptor.
        inner.log.sync_due(now.wall) || self.must_sync_again(inner)
    }

    /// Whether a later [`tick`](Self::tick) has work, even if the partition does not change.
    pub(super) fn needs_tick(&self, inner: &OpenPartition) -> bool {
        inner.log.has_fresh_tail() || inner.log.needs_sync() || self.must_sync_again(inner)
    }

    /// Lets the next sync write a checkpoint too, which makes the next start quick.
    fn want_checkpoint(&self) {
        self.checkpoint_wanted.store(true, Ordering::Release);
    }

    /// Marks the partition as queued for a sync. Returns `false` if it was queued already.
    pub(crate) fn enter_sync_queue(&self) -> bool {
        !self.sync_queued.swap(true, Ordering::AcqRel)
    }

    /// Begins a sync of what was appended since the last one, if that is little. After [`SmallSync::Large`], the
    /// partition still counts as queued, and the caller must put it into the queue of large syncs.
    pub fn begin_small_sync(&self) -> (SmallSync, PartitionEffects) {
        if self.checkpoint_wanted.load(Ordering::Acquire) {
            return (SmallSync::Large, PartitionEffects::default());
        }
        // A worker for large syncs has the time to wait for it.
        let Some(mut inner) = self.try_lock_log(LockTimeout::Short) else {
            return (SmallSync::Large, PartitionEffects::default());
        };
        if inner.has_mirror_work() {
            return (SmallSync::Large, PartitionEffects::default());
        }
        let begun = inner.log.small_sync_job();
        if !matches!(begun, Ok(SmallSync::Large)) {
            // Clear this under the lock: later appends queue the partition again.
            self.sync_queued.store(false, Ordering::Release);
        }
        match begun {
            Ok(SmallSync::Nothing) => {
                let durable = inner.log.durable();
                (SmallSync::Nothing, inner.advance(durable))
            }
            Ok(begun) => (begun, PartitionEffects::default()),
            Err(error) => {
                self.on_append_error(&mut inner, error);
                (SmallSync::Nothing, PartitionEffects::default())
            }
        }
    }

    /// The sync to run now, if any. Pass its result to [`end_sync`](Self::end_sync). If everything is durable already,
    /// waiting requests may complete.
    pub fn begin_sync(&self) -> (Option<SyncJob>, PartitionEffects) {
        // Clear this first: later appends queue the partition again.
        self.sync_queued.store(false, Ordering::Release);
        let is_checkpoint = self.checkpoint_wanted.swap(false, Ordering::AcqRel);
        let scope = if is_checkpoint { SyncScope::Checkpoint } else { SyncScope::Records };
        let mut inner = self.lock_log();
        match inner.log.sync_job(scope) {
            Ok(Some(job)) => (Some(job), PartitionEffects::default()),
            Ok(None) => {
                if is_checkpoint && inner.log.is_syncing() {
                    // The end of the sync in progress asks for this one.
                    self.want_checkpoint();
                }
                let durable = inner.log.durable();
                (None, inner.advance(durable))
            }
            Err(error) => {
                self.on_append_error(&mut inner, error);
                (None, PartitionEffects::default())
            }
        }
    }

    /// Whether another sync must follow the one that has ended: requests that arrived during it did not start one.
    fn must_sync_again(&self, inner: &OpenPartition) -> bool {
        inner.role.wants_sync()
            || inner.has_mirror_work()
            || self.checkpoint_wanted.load(Ordering::Acquire)
            || inner.position().is_some() && inner.must_sync(&self.config.load(), &self.topic)
    }

    /// Takes the result of a sync.
    pub fn end_sync(&self, job: &SyncJob, result: Result<(), DiskError>) -> PartitionEffects {
        let mut inner = self.lock_log();
        let durable = inner.log.sync_done(job, result);
        self.synced(&mut inner, durable)
    }

    /// The same for a sync that the partition has shared with others, which must not wait for it.
    pub fn end_small_sync(&self, job: Box<SyncJob>, result: Result<(), DiskError>) -> PartitionEffects {
        self.change_or_defer(move |this, state| {
            let inner = this.opened(state);
            let durable = inner.log.sync_done(&job, result);
            this.synced(inner, durable)
        })
    }

    /// Notes up to where the log is durable, and asks for another sync if one is needed.
    pub(super) fn synced(&self, inner: &mut OpenPartition, durable: Result<Offset, AppendError>) -> PartitionEffects {
        match durable {
            Ok(durable) => {
                let mut effects = inner.advance(durable);
                effects.needs_sync = !self.is_offline() && self.must_sync_again(inner);
                effects
            }
            Err(error) => {
                let again = !error.is_transient() && inner.role.wants_sync();
                self.on_append_error(inner, error);
                PartitionEffects { needs_sync: again && !self.is_offline(), ..PartitionEffects::default() }
            }
        }
    }
}

impl OpenPartition {
    fn advance(&mut self, durable: Offset) -> PartitionEffects {
        let is_moved = self.role.leader().is_some_and(|leader| leader.synced(durable));
        self.collect_effects(is_moved)
    }
}
