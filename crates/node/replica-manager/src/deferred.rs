//! What is left to do for partitions that were [stalled](server_common::DiskLock) when the metadata changed or a sync
//! ended.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{Now, TopicPartition},
};
use replication::remote_log::PartitionKey;

use super::{
    ReplicaManager,
    partition::{Partition, PartitionEffects},
};

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    /// Those with changes whose side effects are still to come. A replica that is deleted keeps its key for a while.
    changed: Mutex<SortedMap<PartitionKey, Vec<Arc<Partition>>>>,
    /// Those that have to be deleted, and the error for requests that wait. Until then, their directories are in the
    /// way of new replicas with the same name.
    deleted: Mutex<SortedMap<TopicPartition, (Arc<Partition>, ErrorCode)>>,
    /// See [`ReplicaManager::take_failover`].
    has_failed_over: AtomicBool,
}

impl Deferred {
    pub(crate) fn note_change(&self, partition: &Arc<Partition>) {
        let mut changed = self.changed.lock();
        let known = changed.entry(partition.key()).or_default();
        if !known.iter().any(|known| Arc::ptr_eq(known, partition)) {
            known.push(Arc::clone(partition));
        }
    }

    pub(crate) fn note_deletion(&self, partition: &Arc<Partition>, code: ErrorCode) {
        let id = TopicPartition::new(partition.topic(), partition.index());
        self.deleted.lock().insert(id, (Arc::clone(partition), code));
    }

    pub(crate) fn note_failover(&self) {
        self.has_failed_over.store(true, Ordering::Relaxed);
    }

    /// Whether an earlier replica with this name has yet to be deleted.
    pub(crate) fn is_in_the_way(&self, topic: &str, index: i32) -> bool {
        let deleted = self.deleted.lock();
        !deleted.is_empty() && deleted.contains_key(&TopicPartition::new(topic, index))
    }
}

impl ReplicaManager {
    /// Whether this node has lost a leadership during a stall since the last call. Requests that wait for that
    /// partition cannot learn of it.
    pub fn take_failover(&self) -> bool {
        self.stalled.has_failed_over.swap(false, Ordering::Relaxed)
    }

    /// Whether [`catch_up`](Self::catch_up) or [`delete_late`](Self::delete_late) have something left.
    pub fn is_behind(&self) -> bool {
        !self.stalled.changed.lock().is_empty() || !self.stalled.deleted.lock().is_empty()
    }

    /// The side effects of late changes to partitions that are no longer stalled.
    pub fn catch_up(&self) -> Vec<(Arc<Partition>, Vec<PartitionEffects>)> {
        let changed = std::mem::take(&mut *self.stalled.changed.lock());
        let mut done = Vec::new();
        for partition in changed.into_values().flatten() {
            match partition.take_late() {
                Some(effects) => done.push((partition, effects)),
                None => self.stalled.note_change(&partition),
            }
        }
        done
    }

    /// Deletes the logs that were stalled, and takes up the replicas that have waited for their names. Only the thread
    /// that follows the metadata may call it.
    ///
    /// # Returns
    /// Whether there may be new replicas.
    pub fn delete_late(&self, now: Now) -> bool {
        let deleted = std::mem::take(&mut *self.stalled.deleted.lock());
        let mut is_any_gone = false;
        for (id, (partition, code)) in deleted {
            self.delete(&partition, code, now);
            if !self.stalled.is_in_the_way(&id.topic, id.partition) {
                let image = self.metadata_cache.image();
                if let Some(topic) = image.topics.by_name(&id.topic) {
                    is_any_gone = true;
                    self.place_topic(&image, topic, &mut std::iter::once(id.partition), true, now);
                }
            }
        }
        self.follower_wakeups.end_waits();
        is_any_gone
    }
}
