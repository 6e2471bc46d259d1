//! Fetches the records of mirror topics from their source clusters.
//!
//! ```text
//!  listener ──▶ manager ──▶ fetcher ─▶ Source (one mirror) ──▶ Link (one source broker) ── Fetch ──▶ outbox
//!                  ▲                      │                      │
//!  status ─────────┴────── Report ◀───── Slot (one partition) ◀──┘ ──▶ partition: append
//! ```
//!
//! The leader of a mirror partition is an ordinary consumer of the source, and an ordinary leader to its own cluster.
//! [`replication::mirror`] makes the decisions. The partitions are spread over a few workers with connections of their
//! own, so a slow source delays neither followers nor clients.

use std::{
    ops::RangeInclusive,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::Waker,
};

use metadata::{Image, image::Configs, mirror::MirrorConfig};
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Now, Uuid},
};
use replica_manager::{Partition, PartitionListener, ReplicaManager};
use server_common::{Notify, Outbox, Step, TokenBucket};

mod fault_log;
mod fetch_size;
mod link;
mod messages;
mod reader;
mod roles;
mod routes;
mod slot;
mod source;
mod status;

use fault_log::FaultLog;
use source::Source;
use status::Report;

pub(crate) use status::MirrorTraffic;

const WORKERS: usize = 4;

/// A partition by the local ID of its topic.
type Key = (Uuid, i32);

fn keys_of(topic: Uuid) -> RangeInclusive<Key> {
    (topic, i32::MIN)..=(topic, i32::MAX)
}

/// A mirror partition that this node leads.
#[derive(Debug)]
struct Tracked {
    partition: Arc<Partition>,
    /// Shared by the partitions of a topic.
    traffic: Arc<MirrorTraffic>,
    report: Mutex<Option<Report>>,
}

/// The partitions that have changed since a worker's last step.
#[derive(Debug, Default)]
struct Inbox {
    changed: Mutex<SortedSet<Key>>,
    notify: Arc<Notify>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct MirrorFetcherManager {
    /// Whether this node has ever led a mirror partition.
    is_used: AtomicBool,
    tracked: Mutex<SortedMap<Key, Arc<Tracked>>>,
    inboxes: [Inbox; WORKERS],
    /// `max.bytes.per.second`, by mirror.
    buckets: Mutex<SortedMap<Arc<str>, Weak<Mutex<TokenBucket>>>>,
    /// The sum of the response sizes that all links would like.
    demand: Arc<AtomicUsize>,
    faults: FaultLog,
}

impl PartitionListener for MirrorFetcherManager {
    fn on_changed(&self, partition: &Arc<Partition>) {
        if partition.mirror_term().is_none() {
            return self.on_removed(partition);
        }
        self.is_used.store(true, Ordering::Release);
        let (key, mut all) = (partition.key(), self.tracked.lock());
        if all.get(&key).is_none_or(|known| !Arc::ptr_eq(&known.partition, partition)) {
            let traffic = all.range(keys_of(key.0)).next().map(|(_, other)| Arc::clone(&other.traffic));
            let (partition, traffic) = (Arc::clone(partition), traffic.unwrap_or_default());
            all.insert(key, Arc::new(Tracked { partition, traffic, report: Mutex::default() }));
        }
        drop(all);
        self.tell(key);
    }

    fn on_removed(&self, partition: &Partition) {
        if self.is_used.load(Ordering::Acquire) && self.tracked.lock().remove(&partition.key()).is_some() {
            self.tell(partition.key());
        }
    }
}

impl MirrorFetcherManager {
    fn tell(&self, key: Key) {
        let inbox = &self.inboxes[(usize::from(key.0.0[15]) + key.1 as usize) % WORKERS];
        inbox.changed.lock().insert(key);
        inbox.notify.notify_one();
    }

    /// Wakes the worker with this index.
    #[must_use]
    pub fn notify(&self, worker: usize) -> &Notify {
        &self.inboxes[worker].notify
    }

    fn bucket(&self, mirror: &Arc<str>) -> Arc<Mutex<TokenBucket>> {
        let mut buckets = self.buckets.lock();
        buckets.retain(|_, bucket| bucket.strong_count() > 0);
        let bucket = buckets.get(mirror).and_then(Weak::upgrade).unwrap_or_default();
        buckets.insert(Arc::clone(mirror), Arc::downgrade(&bucket));
        bucket
    }

    /// How many workers to run. They keep running, because they own the connections that have to be closed.
    #[must_use]
    pub fn workers(&self, image: &Image) -> usize {
        let is_needed = self.is_used.load(Ordering::Acquire) || image.configs.mirror_topics().next().is_some();
        if is_needed { WORKERS } else { 0 }
    }
}

/// What a step works with.
struct Context<'a> {
    copiers: &'a MirrorFetcherManager,
    replicas: &'a ReplicaManager,
    outbox: &'a Outbox,
    waker: &'a Waker,
    now: Now,
}

/// Copies a share of the partitions.
pub struct MirrorFetcher {
    index: usize,
    /// The cluster's defaults, and the mirrors in them.
    configs: (Option<Arc<Configs>>, SortedMap<String, Arc<MirrorConfig>>),
    sources: SortedMap<String, Source>,
}

impl MirrorFetcher {
    #[must_use]
    pub fn new(index: usize) -> Self {
        Self { index, configs: Default::default(), sources: SortedMap::new() }
    }

    /// Handles changes and responses, and sends the next requests.
    pub fn copy(
        &mut self,
        copiers: &MirrorFetcherManager,
        replicas: &ReplicaManager,
        outbox: &Outbox,
        now: Now,
    ) -> Step {
        let inbox = &copiers.inboxes[self.index];
        let context = Context { copiers, replicas, outbox, waker: &Waker::from(Arc::clone(&inbox.notify)), now };
        let changed = std::mem::take(&mut *inbox.changed.lock());
        // A change of the defaults reconfigures every partition.
        if !changed.is_empty() {
            self.load_configs(&context);
        }
        for key in changed.iter() {
            self.assign(*key, &context);
        }
        self.sources.retain(|_, source| !source.is_empty());
        match self.sources.values_mut().filter_map(|source| source.step(&context)).min() {
            None => Step::Idle,
            Some(due) if due <= now.mono => Step::Again,
            Some(due) => Step::SleepUntil(due),
        }
    }

    fn load_configs(&mut self, context: &Context<'_>) {
        let image = context.replicas.metadata_cache.image();
        let defaults = MirrorConfig::defaults(&image);
        if defaults.map(Arc::as_ptr) != self.configs.0.as_ref().map(Arc::as_ptr) {
            let all = MirrorConfig::all(&image).into_iter().map(|config| (config.name.to_string(), Arc::new(config)));
            self.configs = (defaults.cloned(), all.collect());
            for (name, source) in self.sources.iter_mut() {
                if let Some(config) = self.configs.1.get(name) {
                    source.reconfigure(config, context.now.mono);
                }
            }
        }
    }

    /// Gives a partition to the source of its mirror, and takes it from any other.
    fn assign(&mut self, key: Key, context: &Context<'_>) {
        let tracked = context.copiers.tracked.lock().get(&key).cloned();
        let wanted = tracked.and_then(|tracked| {
            let term = tracked.partition.mirror_term()?;
            Some((self.configs.1.get(&term.mirror.name)?, term, tracked))
        });
        for (name, source) in self.sources.iter_mut() {
            if wanted.as_ref().is_none_or(|(_, term, _)| term.mirror.name != *name) {
                source.remove(key, context);
            }
        }
        if let Some((config, term, tracked)) = wanted {
            let source = self.sources.entry(term.mirror.name.clone()).or_insert_with(|| Source::new(config, context));
            source.insert(tracked, term, context);
        }
    }
}
