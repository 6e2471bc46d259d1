//! The log directories of a node: those of `log.dirs`, and the one that the metadata log is in.
//!
//! [`LogDir`] looks after a single directory: its lock, `meta.properties`, checkpoints, manifest, reserve and
//! clean-stop mark. This module looks after all of them together: that they belong to one node, which of them a
//! partition is in, and what happens when one fails.
//!
//! | a directory | then |
//! |---|---|
//! | is not formatted or is another node's, or two have the same id | the node does not start |
//! | cannot be read or written at the start | it is offline, and the node starts with the others |
//! | is full at the start, and the metadata log is elsewhere | it is online, and its logs open once there is room |
//! | fails to write or sync while the node runs | it is offline until the node starts again |
//! | is offline, and was the last, or the metadata log is in it | the node stops |
//!
//! The partitions of an offline directory are offline too, and come back with it. If no directory is offline, but the
//! metadata name one that does not exist, that one has been removed or replaced. Its replicas are then created again in
//! another directory, and copy their logs from other brokers. The controller makes sure that an empty log does not
//! lead.
//!
//! A partition's only replica has no other broker to copy from. It is created again only if a new directory has
//! replaced the old one. Otherwise it stays offline, so that a slip in `log.dirs` costs no records.
//!
//! Source: Kafka `LogManager`, `MetaPropertiesEnsemble`, `KafkaRaftServer.initializeLogDirs`; KIP-112, KIP-858.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use metadata::{
    config::{ServerConfig, normalized_dir},
    controller::brokers::EMPTY_DISK_EPOCH,
    image::{BrokerRegistration, directory},
    topic_name::CLUSTER_METADATA,
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Monotonic, TopicPartition, Uuid},
};
use server_common::{Cause, FailureTracker, Operation, Random};
use storage::{
    Assigned, Checkpoint, DeletedDir, Disk, DiskError, Holding, LogDir, LogDirError, LogDirLimits, MetaProperties,
    SpaceLevel, SpaceStatus,
    disk::OpenFileLimits,
    log_dir::{self, DiskCall, read_meta_properties},
};

use crate::log_manager::{dirty_partitions::Changes, disk_space::SpaceWatch};

const LOG_TARGET: &str = "milena_broker::replicas::log_dirs";

/// With this much free space, a directory has room for a new partition, however much others have. It is one segment.
const ROOM_BYTES: u64 = 1 << 30;

/// A log directory that could be used when the node started.
#[derive(Debug)]
pub struct DataDir {
    /// Its absolute path, as DescribeLogDirs names it.
    pub name: String,
    /// Its `directory.id`.
    pub id: Uuid,
    /// Its position in `log.dirs`; `None` if it only has the metadata log.
    pub(crate) position: Option<usize>,
    pub log_dir: LogDir,
    /// The free space of its disk, as last seen.
    pub space: SpaceWatch,
    pub(crate) changes: Changes,
    /// How many partitions are in it.
    partitions: AtomicUsize,
    /// Whether its partitions have been taken offline, after it failed.
    is_given_up: AtomicBool,
    /// Whether it gets no new partitions (KIP-1066).
    is_cordoned: AtomicBool,
    /// Whether its manifest shows that the broker has used it when it last registered.
    is_familiar: AtomicBool,
    /// Each partition in it that is stalled has a clone.
    stalls: Stall,
    /// Whether the last check found that writes or fsyncs do not complete.
    is_suspect: AtomicBool,
    /// Whether the last check found that no write completes.
    blocks_writes: AtomicBool,
    /// Whether a follower's fetch has hung since the directory became suspect. A check cannot tell, because its own
    /// reads would come from the page cache.
    blocks_reads: AtomicBool,
    /// Whether it has been stalled long enough for a failover.
    is_impaired: AtomicBool,
}

/// While this exists, a log directory counts as [stalled](DataDir::is_stalled).
pub(crate) type Stall = Arc<()>;

impl DataDir {
    /// Whether it has the files of any partition, apart from the metadata log.
    fn has_logs(&self) -> bool {
        self.log_dir.partitions().iter().any(|partition| &*partition.topic != CLUSTER_METADATA)
    }

    fn new(log_dir: LogDir, position: Option<usize>) -> Self {
        Self {
            name: absolute(log_dir.path()),
            id: log_dir.directory_id(),
            position,
            is_familiar: AtomicBool::new(false),
            log_dir,
            space: SpaceWatch::default(),
            changes: Changes::default(),
            partitions: AtomicUsize::new(0),
            stalls: Stall::default(),
            is_suspect: AtomicBool::new(false),
            blocks_writes: AtomicBool::new(false),
            blocks_reads: AtomicBool::new(false),
            is_impaired: AtomicBool::new(false),
            is_given_up: AtomicBool::new(false),
            is_cordoned: AtomicBool::new(false),
        }
    }

    /// Whether it has failed. It then stays offline until the node restarts.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.log_dir.offline().is_some()
    }

    /// Whether it gets no new partitions.
    #[must_use]
    pub fn is_cordoned(&self) -> bool {
        self.is_cordoned.load(Ordering::Relaxed)
    }

    /// Counts a partition that was put here.
    pub(crate) fn add_partition(&self) {
        self.partitions.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a partition that has left.
    pub(crate) fn remove_partition(&self) {
        self.partitions.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn note_stall(&self) -> Stall {
        Arc::clone(&self.stalls)
    }

    /// Whether one of its partitions has been waiting for the disk for long, or would have to.
    pub(crate) fn is_stalled(&self) -> bool {
        Arc::strong_count(&self.stalls) > 1 || self.is_impaired()
    }

    /// Takes the result of the broker's [impairment](metadata::impairment) check.
    pub fn note_check(&self, stalled: Option<DiskCall>, is_impaired: bool) {
        self.is_suspect.store(stalled.is_some(), Ordering::Relaxed);
        self.blocks_reads.fetch_and(stalled.is_some(), Ordering::Relaxed);
        self.blocks_writes.store(stalled == Some(DiskCall::Write), Ordering::Relaxed);
        self.is_impaired.store(is_impaired, Ordering::Relaxed);
    }

    /// Whether it has failed its latest check.
    pub(crate) fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::Relaxed)
    }

    pub(crate) fn blocks_reads(&self) -> bool {
        self.blocks_reads.load(Ordering::Relaxed)
    }

    pub(crate) fn blocks_writes(&self) -> bool {
        self.blocks_writes.load(Ordering::Relaxed)
    }

    #[must_use]
    pub fn is_impaired(&self) -> bool {
        self.is_impaired.load(Ordering::Relaxed)
    }

    /// The free and the total bytes of its disk, or -1 if they are not known.
    #[must_use]
    pub fn disk_bytes(&self) -> (i64, i64) {
        let space = (!self.is_stalled()).then(|| self.log_dir.disk().space(self.log_dir.path()).ok()).flatten();
        let known = |bytes: Option<u64>| bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        (known(space.map(|(free, _)| free)), known(space.map(|(_, total)| total)))
    }

    /// Writes a checkpoint's file, if the checkpoint has changed.
    pub(crate) fn save_checkpoint(&self, kind: Checkpoint) {
        if !self.is_offline()
            && let Err(error) = self.log_dir.save_checkpoint(kind)
        {
            tracing::error!(target: LOG_TARGET, %error, "cannot write a checkpoint");
        }
    }

    /// Writes a small file, because a directory without writes may have failed unnoticed. Apache Kafka notices when it
    /// rewrites its checkpoints at each interval.
    pub fn check_writable(&self, failures: &FailureTracker, now: Monotonic) {
        if self.is_offline() {
            return;
        }
        let operation = Operation::WriteCheckpoint(self.name.clone());
        match self
            .log_dir
            .check_writable()
            .inspect_err(|error| tracing::error!(target: LOG_TARGET, %error, "cannot write a checkpoint"))
        {
            Err(error) if error.is_shortage() => failures.record_failure(operation, Cause::storage(&error), now),
            // Any other error shows as a full or offline directory.
            _ => failures.clear(&operation),
        }
    }

    /// Renames the directory of a partition that belongs to no topic.
    pub(crate) fn set_aside(&self, partition: &TopicPartition, unique: Uuid) {
        match self.log_dir.set_aside(partition, unique) {
            Ok(to) => {
                tracing::warn!(
                    target: LOG_TARGET, %partition, to = %to.display(),
                    "renamed a directory that belongs to no topic"
                )
            }
            Err(error) => {
                tracing::error!(
                    target: LOG_TARGET, %partition, %error,
                    "cannot rename a directory that belongs to no topic"
                )
            }
        }
    }
}

/// A directory of `log.dirs` that could not be used when the node started.
#[derive(Clone, Debug)]
struct Unusable {
    name: String,
    reason: String,
}

/// The log directories of a node. See the [module](self).
#[derive(Debug)]
pub struct LogDirs {
    /// The usable directories of `log.dirs`, in their order.
    data: Vec<Arc<DataDir>>,
    /// The unusable directories of `log.dirs`.
    unusable: Vec<Unusable>,
    /// The directory of the metadata log: one of `data`, or another.
    metadata: Arc<DataDir>,
    /// Whether one of `data` is new or unused, and so may have replaced a directory that is gone.
    has_newcomer: AtomicBool,
    /// What each directory may keep open.
    pub limits: LogDirLimits,
}

impl LogDirs {
    /// Opens the directories of `config`.
    ///
    /// # Returns
    /// The directories, and what an earlier run left in them for removal.
    ///
    /// # Errors
    /// [`LogDirError`]: a directory is another node's or not formatted, or the metadata log's directory or all of them
    /// cannot be used.
    pub fn open(
        disk: &Arc<dyn Disk>,
        config: &ServerConfig,
        random: &Random,
    ) -> Result<(Self, Vec<DeletedDir>), LogDirError> {
        let mut unusable = SortedMap::new();
        check_ensemble(&**disk, config, random, &mut unusable)?;
        let all = config.all_log_dirs();
        let open_files = OpenFileLimits::of(disk.open_files_max());
        let limits = LogDirLimits::share(open_files, config.machine.index_cache_bytes(), all.len());
        let (mut opened, mut leftovers) = (SortedMap::new(), Vec::new());
        for &path in all.iter().filter(|path| !unusable.contains_key(**path)).collect::<Vec<_>>() {
            match LogDir::open(Arc::clone(disk), Path::new(path), BrokerId(config.node_id), None, limits) {
                Ok(mut dir) => {
                    for warning in dir.warnings() {
                        tracing::warn!(target: LOG_TARGET, %warning, "opened a log directory");
                    }
                    leftovers.extend(dir.take_leftovers());
                    let position = config.log_dirs.iter().position(|listed| listed == path);
                    opened.insert(path, Arc::new(DataDir::new(dir, position)));
                }
                Err(LogDirError::Disk(error)) if path != config.metadata_log_dir && !error.is_shortage() => {
                    unusable.insert(path, error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        for (path, reason) in &unusable {
            tracing::error!(
                target: LOG_TARGET, dir = path, reason,
                "cannot use a log directory; its partitions are offline"
            );
        }
        let data = config.log_dirs.iter().filter_map(|path| opened.get(path.as_str())).cloned().collect::<Vec<_>>();
        if data.is_empty() {
            let reason = unusable.into_values().next().unwrap_or_default();
            let path = Path::new(&config.log_dirs[0]);
            return Err(LogDirError::Disk(DiskError::new("use", path, std::io::Error::other(reason))));
        }
        let unusable = unusable.into_iter().map(|(path, reason)| Unusable { name: absolute(Path::new(path)), reason });
        let metadata = Arc::clone(&opened[config.metadata_log_dir.as_str()]);
        metadata.log_dir.ensure_locked()?;
        Ok((
            Self { data, unusable: unusable.collect(), metadata, has_newcomer: AtomicBool::new(false), limits },
            leftovers,
        ))
    }

    /// Starts a manifest in each directory. From now on, Milena's own files are used: see [`LogDir::begin`].
    ///
    /// # Arguments
    /// - `last`: the last registration of this node.
    /// - `used`: the directories with replicas of this node, according to the metadata.
    ///
    /// # Errors
    /// The disk of the metadata log failed, or is full; then a later call may succeed. Any other directory that fails
    /// goes offline.
    pub fn begin(
        &self,
        last: Option<&BrokerRegistration>,
        used: &SortedSet<Uuid>,
        incarnation: Uuid,
    ) -> Result<(), DiskError> {
        // The node may have died after it registered a new directory, but before it put anything there. Since then, the
        // controller may have assigned replicas of new topics to that directory.
        let is_used = |dir: &DataDir| used.contains(&dir.id) && dir.has_logs();
        let is_new = |dir: &Arc<DataDir>| last.is_some_and(|last| !last.log_dirs.contains(&dir.id) || !is_used(dir));
        self.has_newcomer.store(self.data.iter().any(is_new), Ordering::Relaxed);
        let is_ours = self.metadata.log_dir.begin(last.map(|last| last.incarnation_id), incarnation)?;
        let has_registered = self.metadata.log_dir.has_registered_before();
        let note = |dir: &DataDir, is_ours: bool| dir.is_familiar.store(is_ours && has_registered, Ordering::Relaxed);
        note(&self.metadata, is_ours);
        for dir in self.data.iter().filter(|dir| !Arc::ptr_eq(dir, &self.metadata)) {
            if let Err(error) = dir.log_dir.begin_beside(&self.metadata.log_dir).map(|is_ours| note(dir, is_ours)) {
                let reason = dir.log_dir.fail(&error);
                tracing::error!(
                    target: LOG_TARGET, dir = dir.name, %reason,
                    "cannot use a log directory; its partitions are offline"
                );
            }
        }
        Ok(())
    }

    /// Every directory that the node opened, each once. Includes that of the metadata log, and those that have failed
    /// since.
    pub fn all(&self) -> impl Iterator<Item = &Arc<DataDir>> {
        let is_apart = !self.data.iter().any(|dir| Arc::ptr_eq(dir, &self.metadata));
        self.data.iter().chain(is_apart.then_some(&self.metadata))
    }

    /// How many directories of `log.dirs` the node opened. They come first in [`all`](Self::all).
    #[must_use]
    pub fn data_count(&self) -> usize {
        self.data.len()
    }

    /// The directories that can hold partitions.
    pub fn online(&self) -> impl Iterator<Item = &Arc<DataDir>> {
        self.data.iter().filter(|dir| !dir.is_offline())
    }

    /// A file or directory that only a node with metadata can have made.
    ///
    /// # Arguments
    /// - `is_restored`: whether the formatter has made partitions.
    #[must_use]
    pub fn trace_of_metadata(&self, is_restored: bool) -> Option<PathBuf> {
        let partition = self.data.iter().filter(|_| !is_restored).find_map(|dir| {
            let mut partitions = dir.log_dir.partitions().into_iter();
            let partition = partitions.find(|partition| &*partition.topic != CLUSTER_METADATA)?;
            Some(Path::new(&dir.name).join(partition.to_string()))
        });
        let used = || self.all().find(|dir| dir.log_dir.has_manifest());
        partition.or_else(|| Some(Path::new(&used()?.name).join(storage::manifest::FILE_NAME)))
    }

    /// Whether none of `log.dirs` is offline.
    #[must_use]
    pub fn are_all_online(&self) -> bool {
        self.unusable.is_empty() && self.online().count() == self.data.len()
    }

    /// Whether a partition in any directory has been waiting for its disk for long.
    #[must_use]
    pub fn is_any_stalled(&self) -> bool {
        self.all().any(|dir| dir.is_stalled())
    }

    /// Whether followers still read from one of `log.dirs` that seems stalled, and have a working one to lose.
    #[must_use]
    pub fn may_block_followers(&self) -> bool {
        self.online().any(|dir| dir.is_suspect() && !dir.blocks_reads()) && self.online().any(|dir| !dir.is_suspect())
    }

    /// Keeps followers away from the directories that seem stalled, until those pass a check.
    pub fn note_hung_fetch(&self) {
        self.online().for_each(|dir| dir.blocks_reads.store(dir.is_suspect(), Ordering::Relaxed));
    }

    /// The directory of the metadata log.
    #[must_use]
    pub fn metadata(&self) -> &Arc<DataDir> {
        &self.metadata
    }

    /// The ids of the directories that have failed since the start.
    #[must_use]
    pub fn failed_ids(&self) -> Vec<Uuid> {
        self.data.iter().filter(|dir| dir.is_offline()).map(|dir| dir.id).collect()
    }

    /// Lets only other directories than these get new partitions.
    pub fn cordon(&self, paths: &[String]) {
        for dir in &self.data {
            let is_cordoned = paths.iter().any(|path| Path::new(path) == dir.log_dir.path());
            dir.is_cordoned.store(is_cordoned, Ordering::Relaxed);
        }
    }

    /// The ids of the directories that get no new partitions.
    #[must_use]
    pub fn cordoned_ids(&self) -> Vec<Uuid> {
        self.data.iter().filter(|dir| dir.is_cordoned()).map(|dir| dir.id).collect()
    }

    /// Every directory of `log.dirs` by name, with `None` for those that cannot be used.
    pub fn described(&self) -> impl Iterator<Item = (&str, Option<&Arc<DataDir>>)> {
        let data = self.data.iter().map(|dir| (dir.name.as_str(), Some(dir).filter(|dir| !dir.is_offline())));
        data.chain(self.unusable.iter().map(|dir| (dir.name.as_str(), None)))
    }

    /// Why the node has to stop, if it has to.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        if let Some(reason) = self.metadata.log_dir.offline() {
            return Some(format!("the log directory {} of the metadata log failed: {reason}", self.metadata.name));
        }
        if self.online().next().is_some() {
            return None;
        }
        let failed = self.data.iter().filter_map(|dir| Some((&dir.name, dir.log_dir.offline()?.to_string())));
        let unusable = self.unusable.iter().map(|dir| (&dir.name, dir.reason.clone()));
        let told = failed.chain(unusable).map(|(name, reason)| format!("{name}: {reason}")).collect::<Vec<_>>();
        Some(format!("all log directories have failed: {}", told.join("; ")))
    }

    /// The directories that have failed since the last call.
    pub(crate) fn take_failed(&self) -> Vec<Arc<DataDir>> {
        let failed = self.all().filter(|dir| dir.is_offline() && !dir.is_given_up.swap(true, Ordering::AcqRel));
        failed.cloned().collect()
    }

    /// The broker epoch of the last run, if that run stopped cleanly in all of `log.dirs`. Otherwise it is -1, or
    /// [`EMPTY_DISK_EPOCH`] if the directories do not show that they are the old ones: a voter may format a new disk
    /// with its old id, and an old `metadata.version` has no ids. Call this after [`begin`](Self::begin).
    ///
    /// Source: Kafka `LogManager.readBrokerEpochFromCleanShutdownFiles`.
    #[must_use]
    pub fn previous_epoch(&self, last: Option<&BrokerRegistration>) -> i64 {
        let epochs = self.data.iter().map(|dir| dir.log_dir.clean_shutdown().map_or(-1, |clean| clean.broker_epoch));
        let mut epochs = epochs.collect::<Vec<_>>();
        epochs.dedup();
        let is_empty = |dir: &Arc<DataDir>| !dir.has_logs() && !dir.is_familiar.load(Ordering::Relaxed);
        // The controller tells by itself which partitions a directory with a new id has lost.
        let may_be_known = |id| last.is_none_or(|last| last.log_dirs.is_empty() || last.log_dirs.contains(id));
        let is_voters_and_empty =
            |dir| Arc::ptr_eq(dir, &self.metadata) && is_empty(dir) && may_be_known(&self.metadata.id);
        match epochs[..] {
            [epoch] if self.unusable.is_empty() && epoch >= 0 => epoch,
            _ if self.data.iter().all(is_empty) || self.data.iter().any(is_voters_and_empty) => EMPTY_DISK_EPOCH,
            _ => -1,
        }
    }

    /// The entry of [`described`](Self::described) for a path, however that is written.
    #[must_use]
    pub fn named(&self, path: &str) -> Option<(&str, Option<&Arc<DataDir>>)> {
        let working_dir = working_dir();
        let path = normalized_dir(path, &working_dir);
        self.described().find(|(name, _)| normalized_dir(name, &working_dir) == path)
    }

    /// The directory for a new partition: of those that have room and are not cordoned or stalled, the one with the
    /// fewest partitions.
    fn emptiest(&self) -> Option<&Arc<DataDir>> {
        let open = self.online().filter(|dir| !dir.is_cordoned());
        let most = open.map(|dir| dir.space.status().free).max().unwrap_or(0);
        // The controller may have chosen this broker just before all its directories were cordoned.
        self.online().min_by_key(|dir| {
            let room = shortage(dir.space.status(), most);
            (dir.is_cordoned(), dir.is_stalled(), room, dir.partitions.load(Ordering::Relaxed))
        })
    }

    /// The directory for a partition: the one with its files, else the one that the metadata assign, else the
    /// [emptiest](Self::emptiest). `None` if the partition has to stay offline, because its files may be in a directory
    /// that is offline or missing.
    ///
    /// # Arguments
    /// - `assigned`: the directory that the metadata assign.
    /// - `is_new`: whether the replica is new, so that no directory can have its files.
    /// - `has_others`: whether other brokers have replicas of it, too.
    ///
    /// Source: Kafka `LogManager.getOrCreateLog`, `Partition.createLogInAssignedDirectoryId`.
    pub(crate) fn place(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        assigned: Uuid,
        is_new: bool,
        has_others: bool,
    ) -> Option<(Arc<DataDir>, Holding)> {
        let holdings = self.online().map(|dir| (dir, dir.log_dir.holding(partition, topic_id)));
        let held = holdings.filter(|(_, holding)| *holding != Holding::Nothing).max_by_key(|(_, holding)| *holding);
        // A copy made for a move means that there is also a log, in a directory that is missing.
        let is_elsewhere = || !self.are_all_online() && self.online().any(|dir| dir.log_dir.has_future(partition));
        let found = held.or_else(|| {
            if is_elsewhere() {
                return None;
            }
            let mut chosen = self.online().find(|dir| dir.id == assigned);
            let is_unassigned = matches!(assigned, directory::MIGRATING | directory::UNASSIGNED | directory::LOST);
            let may_be_made_again = || is_unassigned || has_others || self.has_newcomer.load(Ordering::Relaxed);
            if chosen.is_none() && (is_new || self.are_all_online() && may_be_made_again()) {
                chosen = self.emptiest();
            }
            chosen.map(|dir| (dir, Holding::Nothing))
        });
        found.map(|(dir, holding)| (Arc::clone(dir), holding))
    }

    /// Makes sure that each partition is in one directory only. Renames the log of an earlier topic with the same name,
    /// and a log that has moved away from a directory that failed before it recorded the move.
    ///
    /// # Arguments
    /// - `assigned`: what the metadata say of a partition, if they know it.
    ///
    /// # Errors
    /// [`LogDirError::Twice`]: nothing shows which of two logs is the right one.
    ///
    /// Source: Kafka `LogManager.loadLog`.
    pub(crate) fn settle_doubles(
        &self,
        assigned: impl Fn(&TopicPartition) -> Option<Assigned>,
        mut unique: impl FnMut() -> Uuid,
    ) -> Result<(), LogDirError> {
        let mut known = SortedMap::<TopicPartition, &Arc<DataDir>>::new();
        for dir in self.online().filter(|_| self.data.len() > 1) {
            for partition in dir.log_dir.partitions() {
                let Some(&other) = known.get(&partition) else {
                    known.insert(partition, dir);
                    continue;
                };
                let assigned = assigned(&partition);
                // A log without a topic id was never synced.
                let is_stray = |dir: &DataDir| {
                    let stored = dir.log_dir.stored_topic_id(&partition);
                    stored.is_ok_and(|stored| stored.is_none() || stored != assigned.map(|assigned| assigned.topic_id))
                };
                let is_in = |dir: &DataDir| assigned.is_some_and(|assigned| assigned.directory_id == dir.id);
                if is_stray(dir) || is_in(other) && !is_stray(other) {
                    dir.set_aside(&partition, unique());
                } else if is_stray(other) || is_in(dir) {
                    other.set_aside(&partition, unique());
                    known.insert(partition, dir);
                } else {
                    let dirs = [other, dir].map(|dir| dir.log_dir.path().to_owned());
                    return Err(LogDirError::Twice { partition, dirs });
                }
            }
        }
        Ok(())
    }
}

/// Checks that all directories belong to this node, each with its own id. Gives an id to those without one. Adds those
/// that cannot be read to `unusable`.
fn check_ensemble<'c>(
    disk: &dyn Disk,
    config: &'c ServerConfig,
    random: &Random,
    unusable: &mut SortedMap<&'c str, String>,
) -> Result<(), LogDirError> {
    let (seen, errors) = examine_log_dirs(disk, config);
    for (path, error) in errors {
        if !is_only_offline(config, path, &error) {
            return Err(error);
        }
        unusable.insert(path, error.to_string());
    }
    for (path, meta) in seen.into_iter().filter(|(_, meta)| meta.directory_id.is_none()) {
        tracing::info!(target: LOG_TARGET, dir = path, "assigned an ID to the log directory");
        log_dir::format(disk, Path::new(path), &MetaProperties { directory_id: Some(random.uuid()), ..meta })?;
    }
    Ok(())
}

/// Whether a node starts without a directory that has this error.
#[must_use]
pub fn is_only_offline(config: &ServerConfig, path: &str, error: &LogDirError) -> bool {
    path != config.metadata_log_dir
        && match error {
            LogDirError::Disk(error) => !error.is_shortage(),
            other => matches!(other, LogDirError::MetaProperties { .. }),
        }
}

/// Directories by their paths, with what was found there.
type Found<'c, T> = Vec<(&'c str, T)>;

/// Reads the `meta.properties` of all directories of `config`. Returns the good ones and the errors of the others.
/// Writes nothing.
pub fn examine_log_dirs<'c>(
    disk: &dyn Disk,
    config: &'c ServerConfig,
) -> (Found<'c, MetaProperties>, Found<'c, LogDirError>) {
    let (mut seen, mut errors) = (Found::<MetaProperties>::new(), Vec::new());
    for path in config.all_log_dirs() {
        match examine_one(disk, config, path, &seen) {
            Ok(meta) => seen.push((path, meta)),
            Err(error) => errors.push((path, error)),
        }
    }
    (seen, errors)
}

fn examine_one(
    disk: &dyn Disk,
    config: &ServerConfig,
    path: &str,
    seen: &Found<'_, MetaProperties>,
) -> Result<MetaProperties, LogDirError> {
    let at = Path::new(path);
    let meta = read_meta_properties(disk, at)?.ok_or_else(|| LogDirError::NotFormatted { path: at.to_owned() })?;
    meta.check(at, BrokerId(config.node_id), seen.first().map(|(_, first)| first.cluster_id.as_str()))?;
    if let Some(id) = meta.directory_id
        && let Some((other, _)) = seen.iter().find(|(_, other)| other.directory_id == Some(id))
    {
        return Err(LogDirError::SameId { dirs: [(*other).into(), path.into()], id });
    }
    if path != config.metadata_log_dir && disk.list(&at.join(format!("{CLUSTER_METADATA}-0"))).is_ok() {
        let expected = config.metadata_log_dir.clone().into();
        return Err(LogDirError::MetadataElsewhere { path: at.to_owned(), expected });
    }
    Ok(meta)
}

fn absolute(path: &Path) -> String {
    // Like Java, without a slash at the end.
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.components().collect::<PathBuf>().display().to_string()
}

/// Where relative paths of log directories begin; empty if that is not known.
#[must_use]
pub fn working_dir() -> PathBuf {
    std::path::absolute(".").unwrap_or_default()
}

/// How short of space a disk is for a new partition, if the roomiest has `most` bytes free. Less is better.
fn shortage(space: SpaceStatus, most: u64) -> (bool, bool, SpaceLevel) {
    // A small disk can be far from full by its own measure. The total is 0 until the first look.
    let is_small = space.total > 0 && space.free < ROOM_BYTES.min(most / 4);
    (space.level == SpaceLevel::ReadOnly, is_small, space.level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_disks_without_room_are_passed_over() {
        let of = |level, free_mib: u64, most_mib: u64| {
            shortage(SpaceStatus { level, free: free_mib << 20, total: 1, throttle_ms: 0 }, most_mib << 20)
        };
        let roomy = of(SpaceLevel::Ok, 2000, 2000);
        assert!(of(SpaceLevel::Ok, 11, 2000) > roomy && of(SpaceLevel::Alert, 2000, 2000) > roomy);
        assert_eq!([of(SpaceLevel::Ok, 2000, 900_000), of(SpaceLevel::Ok, 11, 20)], [roomy; 2], "the count decides");
        assert!(of(SpaceLevel::ReadOnly, 60, 60) > of(SpaceLevel::Ok, 11, 60));
    }
}
