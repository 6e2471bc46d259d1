//! The copies of old segments in the remote store, and reads from them (KIP-405).
//!
//! ```text
//!  copier ──▶ folder ◀── reader ◀── reads below the first segment on the disk
//!    │ ▲       ▲  ▲
//!    ▼ │       │  └───── inspector ──▶ which segments may leave the disk
//!  metadata ──▶ expirer
//!  __remote_log_metadata says which copies exist
//! ```
//!
//! - [`metadata`]: reads and writes the topic that says which copies exist. Every broker reads all of it.
//! - [`copier`]: copies segments of the partitions that this node leads.
//! - [`inspector`]: looks for each copy in the store, before its segment leaves this node's disk.
//! - [`expirer`]: moves the starts of logs, and deletes copies that nobody needs any more.
//! - [`reader`]: finds records in copies, which [`open_copies`] keeps open.
//! - [`tier_state`]: lets followers begin behind what only the store has.
//! - [`folder`]: the store.
//! - [`turns`]: keeps slow partitions from occupying all workers.
//! - [`quota`]: limits on the bytes that are copied and read.
//! - [`activity`]: what was done there, for the metrics, and what fails.
//! - [`outlook`]: how long the disks last while something fails.
//!
//! A partition asks what is known about its copies while it holds its lock. So no partition is locked while `known` is.
//!
//! Source: Kafka `RemoteLogManager`.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicBool},
};

use ::metadata::config::ServerConfig;
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Monotonic, Offset, Timestamp, Uuid},
};
use replication::remote_log::{Copies, Copy, PartitionKey, Record, State, metadata_partition};
use storage::{Disk, disk::OpenFileLimits};

use super::{Replicas, partition::Partition};
use crate::{notify::Notify, stall::Patience};

pub mod activity;
pub(crate) mod copier;
pub(crate) mod expirer;
pub mod folder;
mod inspector;
pub mod metadata;
mod open_copies;
pub mod outlook;
mod quota;
pub(crate) mod reader;
mod tier_state;
mod turns;

use activity::Activity;
use copier::Copier;
use expirer::Expirer;
use folder::{CopyName, Folder, Traces};
use inspector::Inspector;
use metadata::Progress;
use open_copies::OpenCopies;
pub use open_copies::Wanted;
use outlook::Outlook;
use quota::Reads;
pub(super) use reader::Searched;
pub(super) use tier_state::TierState;

/// What is known about copies.
#[derive(Default)]
struct Known {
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

impl Known {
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
    fn last_complete(&mut self) -> Option<CopyName> {
        let find = |known: &Self| {
            let (_, key, id) = known.last?;
            let copy = known.copies.get(&key)?.get(id).filter(|copy| copy.state == State::Copied)?;
            Some(known.name(key, copy))
        };
        if self.last.is_some() && find(self).is_none() {
            let copies = self.copies.iter().flat_map(|(key, copies)| copies.iter().map(|copy| (*key, copy)));
            let complete = copies.filter(|(_, copy)| copy.state == State::Copied);
            self.last = complete.map(|(key, copy)| (copy.changed_at, key, copy.id)).max();
        }
        find(self)
    }

    /// Where the files of a copy are.
    fn name(&self, key: PartitionKey, copy: &Copy) -> CopyName {
        CopyName::of(key, &self.names[&key.0], copy)
    }
}

/// See the [module](self).
pub struct Remote {
    folder: Option<Folder>,
    broker: i32,
    /// How many partitions the metadata topic gets.
    list_partitions: i16,
    /// How many replicas it gets, if there are so many brokers.
    list_replicas: i16,
    known: Mutex<Known>,
    open: Mutex<OpenCopies>,
    progress: Mutex<Progress>,
    beginners: Mutex<tier_state::Beginners>,
    reads: Mutex<Reads>,
    copier: Mutex<Copier>,
    inspector: Mutex<Inspector>,
    expirer: Mutex<Expirer>,
    /// Whether the expirer should not wait for its next round. Its lock may be held for long.
    has_news: AtomicBool,
    outlook: Mutex<Outlook>,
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

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl Remote {
    pub(super) fn new(disk: &Arc<dyn Disk>, config: &ServerConfig, cluster_id: &str) -> Self {
        let path = config.remote_storage.as_deref();
        Self {
            folder: path.map(|path| Folder::new(Arc::clone(disk), path, config, cluster_id)),
            broker: config.node_id,
            list_partitions: config.remote_list_partitions,
            list_replicas: config.remote_list_replicas,
            known: Mutex::default(),
            open: Mutex::new(OpenCopies::new(OpenFileLimits::of(disk.open_files_max()).copies)),
            progress: Mutex::default(),
            beginners: Mutex::default(),
            reads: Mutex::default(),
            copier: Mutex::default(),
            inspector: Mutex::default(),
            expirer: Mutex::default(),
            has_news: AtomicBool::new(false),
            outlook: Mutex::default(),
            activity: Activity::default(),
            metadata: Arc::default(),
            opening: Notify::default(),
            copying: Arc::default(),
            inspecting: Notify::default(),
            expiring: Arc::default(),
        }
    }

    /// How often to look for segments to copy and for copies to delete.
    fn interval_ms(&self, replicas: &Replicas) -> u64 {
        let image = replicas.published.image();
        u64::try_from(replicas.published.layers(&image).long("remote.log.manager.task.interval.ms")).unwrap_or(1)
    }

    /// How many workers there are of a kind, by the config that says it. Without a store, there is nothing to do.
    #[must_use]
    pub(crate) fn threads(&self, replicas: &Replicas, config: &str) -> usize {
        let image = replicas.published.image();
        let threads = usize::try_from(replicas.published.layers(&image).int(config)).unwrap_or(1);
        if self.is_on() { threads } else { 0 }
    }

    /// How long a fetch waits for a copy.
    #[must_use]
    pub fn wait_ms(&self, replicas: &Replicas) -> u64 {
        let image = replicas.published.image();
        u64::try_from(replicas.published.layers(&image).int("remote.fetch.max.wait.ms")).unwrap_or(0)
    }

    /// What there should be in the folder.
    fn traces(&self, now: Monotonic) -> Traces {
        let is_untouched = self.progress.lock().is_untouched(now);
        match self.known.lock().last_complete() {
            Some(copy) => Traces::Copy(copy),
            None if is_untouched => Traces::None,
            None => Traces::Some,
        }
    }

    /// The same for work on one partition. If the store refuses the partition with the last copy, this one's own last
    /// copy stands in. Otherwise no other copy could ever become the last.
    fn traces_for(&self, folder: &Folder, key: PartitionKey, now: Monotonic) -> Traces {
        match self.traces(now) {
            Traces::Copy(last) if last.key != key && !folder.answers_for(&last) && folder.is_there() => {
                let known = self.known.lock();
                let own = known.copies.get(&key).and_then(Copies::newest);
                own.map_or(Traces::Some, |copy| Traces::Copy(known.name(key, copy)))
            }
            traces => traces,
        }
    }

    /// Whether there is a store.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.folder.is_some()
    }

    /// How many complete copies there are of a partition, and their bytes.
    #[must_use]
    pub fn size(&self, key: PartitionKey) -> (usize, u64) {
        let known = self.known.lock();
        let copies = known.copies.get(&key).into_iter().flat_map(Copies::iter);
        copies
            .filter(|copy| copy.state == State::Copied)
            .fold((0, 0), |(count, bytes), copy| (count + 1, bytes + u64::from(copy.size)))
    }

    /// Applies a record of the metadata topic, which is at `offset` in one of its partitions.
    fn replay(&self, key: PartitionKey, topic: &str, record: Record, offset: Offset) -> bool {
        let mut known = self.known.lock();
        if !known.names.contains_key(&key.0) {
            known.names.insert(key.0, topic.into());
        }
        let completed = match record {
            Record::Changed { id, to: Some(State::Copied), at } => Some((at, key, id)),
            _ => None,
        };
        let is_news = known.copies.entry(key).or_default().replay(record, offset);
        // Of two in the same millisecond, the later record counts.
        if is_news && completed.is_some_and(|(at, ..)| known.last.is_none_or(|(last, ..)| last <= at)) {
            known.last = completed;
        }
        is_news
    }

    /// Tells a partition how far its copies reach.
    fn show_copied(&self, partition: &Partition) {
        let (key, view) = (partition.key(), partition.view());
        let copied = {
            let known = self.known.lock();
            if !known.is_loaded(key) {
                return;
            }
            known.copies.get(&key).map_or(Offset::ZERO, |copies| copies.copied(&view.epochs, view.on_disk.clone()))
        };
        partition.set_copied(&view, copied);
        self.continue_leader(partition);
    }

    /// Notes whether the store lacks a copy. Returns whether that is news.
    fn set_missing(&self, copy: &CopyName, is_missing: bool) -> bool {
        self.known.lock().copies.get_mut(&copy.key).is_some_and(|copies| copies.set_missing(copy.id, is_missing))
    }

    /// From which offset on there are copies of everything before `offset`.
    pub(super) fn copied_from(&self, key: PartitionKey, epochs: &[(LeaderEpoch, Offset)], offset: Offset) -> Offset {
        self.known.lock().copies.get(&key).map_or(offset, |copies| copies.start(epochs, offset))
    }

    /// The last offset of a partition that was copied. `None` if there was no copy.
    pub(super) fn last_copied(&self, key: PartitionKey, epochs: &[(LeaderEpoch, Offset)]) -> Option<Offset> {
        self.known.lock().copies.get(&key)?.last(epochs)
    }
}

impl Replicas {
    /// An open partition of this node.
    pub(super) fn held(&self, (topic_id, index): PartitionKey) -> Option<Arc<Partition>> {
        let topic = self.topics.by_id(topic_id)?;
        topic.partition(index).filter(|partition| partition.is_open()).cloned()
    }

    /// The open partitions of this node whose topics are tiered, without those that are stalled.
    fn tiered(&self) -> Vec<Arc<Partition>> {
        let mut partitions = self.topics.partitions();
        partitions.retain(|partition| partition.config().remote.is_some() && !partition.is_stalled(Patience::Long));
        partitions
    }
}
