//! The lock of a partition, and changes that cannot wait for it.
//!
//! The lock is held while a log is written or recovered, which can take any time. The threads that send heartbeats and
//! that sync the journal serve all partitions, so they leave their changes with one that is
//! [stalled](server_common::DiskLock). The next holder of the lock applies them first. So the delay is invisible,
//! except that their side effects wait for [`ReplicaManager::catch_up`](crate::ReplicaManager).
//!
//! The guard of the lock is also the one place that tells [periodic tasks](crate::log_manager::dirty_partitions) about
//! changes.

use std::{
    ops::{Deref, DerefMut},
    sync::atomic::Ordering,
};

use parking_lot::{MappedMutexGuard, MutexGuard};
use server_common::LockTimeout;

use super::{OpenPartition, Partition, PartitionEffects, PartitionState, State};
use crate::log_manager::log_dirs::Stall;

const LOG_TARGET: &str = "milena_broker::replicas::partition::locking";

type Change = Box<dyn FnOnce(&Partition, &mut State) -> PartitionEffects + Send>;

/// What can be read and changed without the lock of the partition.
#[derive(Default)]
pub(super) struct Inbox {
    /// The newest term that the metadata have brought.
    pub(super) term: PartitionState,
    changes: Vec<Change>,
    /// Set from the report of a stall until its end.
    stalled_in: Option<Stall>,
    /// The side effects of changes that were made late.
    effects: Vec<PartitionEffects>,
}

impl Inbox {
    pub(super) fn new(term: PartitionState) -> Self {
        Self { term, ..Self::default() }
    }
}

/// The guard of a partition's lock. Any mutable access counts as a change.
pub(super) struct Locked<'a, T> {
    partition: &'a Partition,
    guard: MappedMutexGuard<'a, T>,
}

impl<T> Locked<'_, T> {
    /// Mutable access for the periodic tasks themselves, which would otherwise keep each other busy forever. The caller
    /// has to [schedule](Partition::schedule_all) the partition if it changes anything that another task depends on.
    pub(super) fn without_scheduling(&mut self) -> &mut T {
        &mut self.guard
    }
}

impl<'a> Locked<'a, State> {
    fn into_inner(self) -> Locked<'a, OpenPartition> {
        let Self { partition, guard } = self;
        Locked { partition, guard: MappedMutexGuard::map(guard, |state| partition.opened(state)) }
    }
}

impl<T> Deref for Locked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for Locked<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.partition.note_change();
        &mut self.guard
    }
}

impl Partition {
    pub(super) fn lock(&self) -> Locked<'_, State> {
        self.up_to_date(self.state.lock())
    }

    pub(super) fn try_lock(&self, lock_timeout: LockTimeout) -> Option<Locked<'_, State>> {
        // Waiting in two steps reports a stall after a second, and not only when the request gives up.
        if lock_timeout == LockTimeout::Request
            && let Some(state) = self.try_lock(LockTimeout::Long)
        {
            return Some(state);
        }
        let state = self.state.try_lock(lock_timeout);
        if state.is_none() && self.state.has_exhausted(LockTimeout::Long) && self.is_open() {
            self.report_stall();
        }
        state.map(|state| self.up_to_date(state))
    }

    /// Tells the operator once, and keeps new partitions away from the directory.
    fn report_stall(&self) {
        let mut inbox = self.inbox.lock();
        let Some(dir) = self.dir().filter(|_| inbox.stalled_in.is_none()) else { return };
        tracing::warn!(
            target: LOG_TARGET, partition = ?self, dir = dir.name,
            "a partition has been waiting for its disk for over a second"
        );
        inbox.stalled_in = Some(dir.note_stall());
        self.has_changes.store(true, Ordering::Release);
    }

    /// The log with its role.
    ///
    /// # Panics
    /// If the log is not open. [`Topics`](crate::topics::Topics) opens logs before it returns their
    /// partitions.
    pub(super) fn lock_log(&self) -> Locked<'_, OpenPartition> {
        self.lock().into_inner()
    }

    /// The same; `None` if the partition is stalled.
    pub(super) fn try_lock_log(&self, lock_timeout: LockTimeout) -> Option<Locked<'_, OpenPartition>> {
        self.try_lock(lock_timeout).map(Locked::into_inner)
    }

    pub(super) fn opened<'a>(&self, state: &'a mut State) -> &'a mut OpenPartition {
        match state {
            State::Open(inner) => inner,
            State::Pending(..) | State::Failed => panic!("{}-{} is not open", self.topic, self.index),
        }
    }

    /// Whether disk work keeps the partition locked for longer than `lock_timeout`.
    #[must_use]
    pub fn is_stalled(&self, lock_timeout: LockTimeout) -> bool {
        self.try_lock(lock_timeout).is_none()
    }

    /// Whether any partition of its log directory is known to be stalled.
    pub fn is_in_stalled_dir(&self) -> bool {
        self.dir().is_some_and(|dir| dir.is_stalled())
    }

    /// Whether a read from its log directory may hang.
    #[must_use]
    pub fn would_block_reader(&self) -> bool {
        self.dir.load().as_ref().is_some_and(|dir| dir.blocks_reads())
    }

    /// Whether a write to its log directory would hang.
    pub(crate) fn would_block_writer(&self) -> bool {
        self.dir.load().as_ref().is_some_and(|dir| dir.blocks_writes())
    }

    /// Whether its log directory is impaired, and the metadata names another leader.
    #[must_use]
    pub fn has_failed_over(&self) -> bool {
        self.dir.load().as_ref().is_some_and(|dir| dir.is_impaired())
            && !self.with_assigned_state(|term| term.is_leader)
    }

    /// Makes a change now or, if the partition is stalled, before the next access to it.
    pub(super) fn change_or_defer(
        &self,
        change: impl FnOnce(&Self, &mut State) -> PartitionEffects + Send + 'static,
    ) -> PartitionEffects {
        if let Some(mut state) = self.try_lock(LockTimeout::Short) {
            return change(self, &mut state);
        }
        let mut inbox = self.inbox.lock();
        inbox.changes.push(Box::new(change));
        self.has_changes.store(true, Ordering::Release);
        PartitionEffects { is_deferred: true, ..PartitionEffects::default() }
    }

    /// The side effects of the changes that were late; `None` while the partition is still stalled.
    pub(crate) fn take_late(&self) -> Option<Vec<PartitionEffects>> {
        drop(self.try_lock(LockTimeout::Short)?);
        Some(std::mem::take(&mut self.inbox.lock().effects))
    }

    fn up_to_date<'a>(&'a self, state: MutexGuard<'a, State>) -> Locked<'a, State> {
        let mut state = Locked { partition: self, guard: MutexGuard::map(state, |state| state) };
        if self.has_changes.load(Ordering::Acquire) {
            let changes = {
                let mut inbox = self.inbox.lock();
                self.has_changes.store(false, Ordering::Release);
                if inbox.stalled_in.take().is_some() {
                    tracing::info!(
                        target: LOG_TARGET, partition = ?self,
                        "a partition is no longer waiting for its disk"
                    );
                }
                std::mem::take(&mut inbox.changes)
            };
            let effects = changes.into_iter().map(|change| change(self, &mut state)).collect::<Vec<_>>();
            self.inbox.lock().effects.extend(effects);
        }
        state
    }
}
