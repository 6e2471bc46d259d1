//! Tiered storage (KIP-405): copies old segments to the remote store, reads them there and deletes them.
//!
//! ```text
//!  copier ──▶ store  ◀── reader ◀── reads below the local log start offset
//!    │ ▲       ▲  ▲
//!    ▼ │       │  └───── inspector ──▶ which segments may leave the local disk
//!  metadata_topic ──▶ expirer
//! ```
//!
//! [`RemoteLogManager`] owns the state. Partitions reach it through [`RemoteLog`](replica_manager::RemoteLog).
//!
//! | Module | Owns |
//! |---|---|
//! | `metadata_topic` | `__remote_log_metadata`, which lists the remote segments. Every broker reads all of it |
//! | `copier` | Uploads for the partitions that this node leads |
//! | `inspector`, `verifier` | The check of each remote segment before its local one is deleted |
//! | `expirer` | Remote retention |
//! | `reader`, `index_cache`, `repair_source` | Reads for consumers and for repairs |
//! | `corruption`, `rebuild`, `scrubber`, `unreadable` | Finding, reporting and replacing corrupt remote segments |
//! | `tier_state` | Restarting a replica after the remote segments |
//! | `store` | The layout of the store, its offline check, and restoring a cluster from it |
//! | `scheduler`, `quota` | Fairness among partitions, and byte rate limits |
//! | `activity`, `untracked`, `forecast` | Metrics and faults, and how long the local disks last during an outage |
//!
//! Locks are taken in this order: `copier` or `expirer`, a partition, `progress`, `segment_metadata`. The workers lock
//! partitions while they choose their next task, and a partition looks up its remote segments while it holds its own
//! lock. Code that holds `inspector`, `index_cache`, `tier_states`, `reads`, `forecast` or `unreadable` takes none of
//! the others.
//!
//! Source: Kafka `RemoteLogManager`.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicBool},
};

use metadata::config::ServerConfig;
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Offset, Timestamp, Uuid},
};
use replica_manager::{Partition, ReplicaManager};
use replication::remote_log::{Copies, Copy, PartitionKey, Record, State, metadata_partition};
use server_common::Notify;
use storage::{Disk, disk::OpenFileLimits};

mod activity;
mod copier;
mod corruption;
mod expirer;
mod forecast;
mod index_cache;
mod inspector;
mod metadata_topic;
mod quota;
mod reader;
mod rebuild;
mod remote_log;
mod repair_source;
mod scheduler;
mod scrubber;
mod store;
mod tier_state;
mod unreadable;
mod untracked;
mod verifier;

use activity::Activity;
pub use copier::COPIER_THREADS;
use copier::Copier;
pub use expirer::EXPIRATION_THREADS;
use expirer::Expirer;
use forecast::DiskForecast;
pub use forecast::{StoreFailure, describe_forecast};
use index_cache::RemoteIndexCache;
use inspector::Inspector;
use metadata_topic::Progress;
use quota::Reads;
pub use reader::READER_THREADS;
pub use scrubber::RemoteScrubber;
use store::{ExpectedContent, RemoteStore, SegmentName};
pub use store::{
    check::{Differences, Inventory, StoredSegment},
    restore::{
        AbortedTransaction, Restorable, RestorableTopic, RestoreError, RestoreStage, SequentialReader, StoreReader,
    },
};

/// The remote log metadata, as far as this node has read them. Kafka has a `RemoteLogMetadataCache` for each partition.
#[derive(Default)]
struct RemoteLogMetadataCache {
    copies: SortedMap<PartitionKey, Copies>,
    /// The names of their topics.
    names: SortedMap<Uuid, Arc<str>>,
    /// For each partition of the metadata topic, whether it has been read to the end that it had at the start.
    loaded: Vec<bool>,
    /// Partitions with records that nobody has. The log says so once.
    incomplete: SortedSet<PartitionKey>,
    /// The copy that was completed last, and when. It may be gone since.
    last: Option<(Timestamp, PartitionKey, Uuid)>,
    /// Topics that were deleted, and when this node learned of it.
    deleted: SortedMap<Uuid, Monotonic>,
}

impl RemoteLogMetadataCache {
    fn is_loaded(&self, key: PartitionKey) -> bool {
        let count = i32::try_from(self.loaded.len()).unwrap_or(i32::MAX);
        count > 0 && self.loaded[metadata_partition(key, count) as usize]
    }

    fn is_all_loaded(&self) -> bool {
        !self.loaded.is_empty() && self.loaded.iter().all(|is_loaded| *is_loaded)
    }

    fn has_copies_of(&self, topic: Uuid) -> bool {
        self.copies.range((topic, 0)..=(topic, i32::MAX)).any(|(_, copies)| copies.iter().next().is_some())
    }

    /// Of the complete copies, the one that was completed last.
    fn last_complete(&mut self) -> Option<SegmentName> {
        let find = |cache: &Self| {
            let (_, key, id) = cache.last?;
            let copy = cache.copies.get(&key)?.get(id).filter(|copy| copy.state == State::Copied)?;
            Some(cache.name(key, copy))
        };
        if self.last.is_some() && find(self).is_none() {
            let copies = self.copies.iter().flat_map(|(key, copies)| copies.iter().map(|copy| (*key, copy)));
            let complete = copies.filter(|(_, copy)| copy.state == State::Copied);
            self.last = complete.map(|(key, copy)| (copy.changed_at, key, copy.id)).max();
        }
        find(self)
    }

    /// Where the files of a copy are.
    fn name(&self, key: PartitionKey, copy: &Copy) -> SegmentName {
        SegmentName::of(key, &self.names[&key.0], copy)
    }
}

/// See the [module](self).
pub struct RemoteLogManager {
    store: Option<RemoteStore>,
    broker: i32,
    /// How many partitions the metadata topic gets.
    metadata_partitions: i16,
    /// How many replicas it gets, if there are so many brokers.
    metadata_replicas: i16,
    segment_metadata: Mutex<RemoteLogMetadataCache>,
    index_cache: Mutex<RemoteIndexCache>,
    progress: Mutex<Progress>,
    tier_states: Mutex<tier_state::TierStates>,
    reads: Mutex<Reads>,
    copier: Mutex<Copier>,
    inspector: Mutex<Inspector>,
    expirer: Mutex<Expirer>,
    /// Whether the expirer should not wait for its next round. Its lock may be held for long.
    has_changes: AtomicBool,
    forecast: Mutex<DiskForecast>,
    unreadable: Mutex<unreadable::UnreadableRecords>,
    /// What was done in the store.
    pub activity: Activity,
    /// Wakes the worker that reads and writes the metadata topic.
    pub metadata: Arc<Notify>,
    /// Wakes a worker that opens copies.
    pub opening: Notify,
    /// Wakes a worker that copies segments.
    pub copying: Arc<Notify>,
    /// Wakes a worker that looks for copies in the store.
    pub inspecting: Notify,
    /// Wakes a worker that deletes copies.
    pub expiring: Arc<Notify>,
}

impl fmt::Debug for RemoteLogManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteLogManager").field("store", &self.store).finish_non_exhaustive()
    }
}

impl RemoteLogManager {
    pub fn new(disk: &Arc<dyn Disk>, config: &ServerConfig, cluster_id: &str) -> Self {
        let path = config.remote_storage.as_deref();
        Self {
            store: path.map(|path| RemoteStore::new(Arc::clone(disk), path, config, cluster_id)),
            broker: config.node_id,
            metadata_partitions: config.remote_metadata_partitions,
            metadata_replicas: config.remote_metadata_replicas,
            segment_metadata: Mutex::default(),
            index_cache: Mutex::new(RemoteIndexCache::new(OpenFileLimits::of(disk.open_files_max()).copies)),
            progress: Mutex::default(),
            tier_states: Mutex::default(),
            reads: Mutex::default(),
            copier: Mutex::default(),
            inspector: Mutex::default(),
            expirer: Mutex::default(),
            has_changes: AtomicBool::new(false),
            forecast: Mutex::default(),
            unreadable: Mutex::default(),
            activity: Activity::default(),
            metadata: Arc::default(),
            opening: Notify::default(),
            copying: Arc::default(),
            inspecting: Notify::default(),
            expiring: Arc::default(),
        }
    }

    /// How often to look for segments to copy and for copies to delete.
    fn interval_ms(&self, replicas: &ReplicaManager) -> u64 {
        u64::try_from(replicas.metadata_cache.long_config("remote.log.manager.task.interval.ms")).unwrap_or(1)
    }

    /// How many workers there are of a kind, by the config that says it. Without a store, there is nothing to do.
    #[must_use]
    pub fn threads(&self, replicas: &ReplicaManager, config: &str) -> usize {
        let threads = usize::try_from(replicas.metadata_cache.int_config(config)).unwrap_or(1);
        if self.store.is_some() { threads } else { 0 }
    }

    /// How long a fetch waits for a copy.
    #[must_use]
    pub fn wait_ms(&self, replicas: &ReplicaManager) -> u64 {
        u64::try_from(replicas.metadata_cache.int_config("remote.fetch.max.wait.ms")).unwrap_or(0)
    }

    /// What there should be in the store.
    fn expected_content(&self, now: Monotonic) -> ExpectedContent {
        let is_untouched = self.progress.lock().is_untouched(now);
        match self.segment_metadata.lock().last_complete() {
            Some(copy) => ExpectedContent::Copy(copy),
            None if is_untouched => ExpectedContent::None,
            None => ExpectedContent::Some,
        }
    }

    /// The same for work on one partition. If the store refuses the partition with the last copy, this one's own last
    /// copy stands in. Otherwise no other copy could ever become the last.
    fn expected_content_for(&self, store: &RemoteStore, key: PartitionKey, now: Monotonic) -> ExpectedContent {
        match self.expected_content(now) {
            ExpectedContent::Copy(last) if last.key != key && !store.answers_for(&last) && store.is_there() => {
                let cache = self.segment_metadata.lock();
                let own = cache.copies.get(&key).and_then(|copies| copies.newest(|_| true));
                own.map_or(ExpectedContent::Some, |copy| ExpectedContent::Copy(cache.name(key, copy)))
            }
            expected => expected,
        }
    }

    /// How many complete copies there are of a partition, and their bytes.
    #[must_use]
    pub fn size(&self, key: PartitionKey) -> (usize, u64) {
        let cache = self.segment_metadata.lock();
        let copies = cache.copies.get(&key).into_iter().flat_map(Copies::iter);
        copies
            .filter(|copy| copy.state == State::Copied)
            .fold((0, 0), |(count, bytes), copy| (count + 1, bytes + u64::from(copy.size)))
    }

    /// Applies a record of the metadata topic, which is at `offset` in one of its partitions.
    fn replay(&self, key: PartitionKey, topic: &str, record: Record, offset: Offset) -> bool {
        let mut cache = self.segment_metadata.lock();
        if !cache.names.contains_key(&key.0) {
            cache.names.insert(key.0, topic.into());
        }
        let completed = match record {
            Record::Changed { id, to: Some(State::Copied), at } => Some((at, key, id)),
            _ => None,
        };
        let is_new = cache.copies.entry(key).or_default().replay(record, offset);
        // Of two in the same millisecond, the later record counts.
        if is_new && completed.is_some_and(|(at, ..)| cache.last.is_none_or(|(last, ..)| last <= at)) {
            cache.last = completed;
        }
        is_new
    }

    /// Tells a partition how far its copies reach.
    fn show_copied(&self, partition: &Partition) {
        let (key, view) = (partition.key(), partition.tiering_view());
        let copied = {
            let cache = self.segment_metadata.lock();
            if !cache.is_loaded(key) {
                return;
            }
            cache.copies.get(&key).map_or(Offset::ZERO, |copies| copies.copied(&view.epochs, view.on_disk.clone()))
        };
        partition.set_copied(&view, copied);
        self.continue_leader(partition);
    }

    /// Notes whether the store lacks a copy. Returns whether that is a change.
    fn set_missing(&self, copy: &SegmentName, is_missing: bool) -> bool {
        self.segment_metadata
            .lock()
            .copies
            .get_mut(&copy.key)
            .is_some_and(|copies| copies.set_missing(copy.id, is_missing))
    }
}
