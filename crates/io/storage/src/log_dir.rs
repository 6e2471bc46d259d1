//! A log directory: its owner, its partitions, and how the last run on it ended.
//!
//! A start does the following, in this order:
//!
//! 1. [`LogDir::open`] takes `.lock`, reads `meta.properties`, the checkpoints and the names of the partitions'
//!    directories, and whether there is a `.kafka_cleanshutdown`.
//! 2. The metadata log in it is opened and read. The last registration of this node shows which incarnation ran last.
//! 3. [`LogDir::begin`] compares that with `milena.manifest`, decides whether our own files can be trusted, and starts
//!    a new manifest for this incarnation. [`LogDir::begin_beside`] does the same in the node's other directories.
//! 4. The broker registers. If the start fails before that, the last stop still counts as clean. Then
//!    [`LogDir::forget_clean_shutdown`] deletes the marker.
//! 5. [`LogDir::open_log`] opens partitions, at any time. A partition without records costs nothing.
//!
//! [`LogDir::close`] ends its use: after the logs were stopped, it syncs everything together, and writes the
//! checkpoints and finally the marker.
//!
//! The metadata log is written before step 4 deletes the marker, so it is always recovered as if after a crash. If the
//! incarnations in step 3 differ, Apache Kafka has used the directory in the meantime.
//!
//! Source: Kafka `LogManager`, `LogDirFailureHandler`, `MetaPropertiesEnsemble`, `CleanShutdownFileHandler`.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, Timestamp, TopicPartition, Uuid},
};

use crate::{
    LogConfig, PARTITION_METADATA,
    checkpoint::{Checkpoint, parse_offsets},
    disk::{
        Disk, DiskError, DiskLock, FileSystem, LockError, OpenFileLimits, OsDisk, read_file, replace_file,
        wait_in_shortage, write_file,
    },
    journal,
    log::{Damage, DeletedDir, Log, OpenError, OpenInput, OpenWarning},
    manifest::Change,
    names::{DirName, deleted_dir_name, parse_dir_name, stray_dir_name},
    shared::{LOST_WRITES, Owner, Shared},
    space::SpaceStatus,
};

mod closing;
pub(crate) mod dir_names;
mod error;
mod incarnation;
mod lost_end;
mod meta_properties;
mod moves;
pub(crate) mod probe;
mod raw_tail;
#[cfg(test)]
mod tests;

pub use dir_names::{NameConflict, NewPartitionDirs};
pub use error::LogDirError;
pub use meta_properties::{MetaProperties, MetaPropertiesError};
pub use moves::{Assigned, SettledMoves, UnfinishedMove, settle_moves};
pub use probe::{DiskCall, Probe};
pub use raw_tail::RawTail;

const LOCK: &str = ".lock";
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// If there is less space than this, a start or a stop uses the reserve.
const START_BYTES: u64 = 16 << 20;

/// How much a log directory may keep open or in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogDirLimits {
    /// Segment files that stay open.
    pub open_files: usize,
    /// How many more may be open because readers are still sending from them.
    pub files_of_readers: usize,
    /// The segments that a file of the journal may name. They stay open until they are synced.
    pub journal_segments: usize,
    /// The memory for cached parts of indexes, including transaction indexes.
    pub index_bytes: usize,
}

impl LogDirLimits {
    /// The share of each of `dirs` log directories in the limits of a node.
    #[must_use]
    pub fn share(limits: OpenFileLimits, index_bytes: usize, dirs: usize) -> Self {
        let share = |all: usize| (all / dirs.max(1)).max(1);
        Self {
            open_files: share(limits.segments),
            files_of_readers: share(limits.responses),
            journal_segments: share(limits.journals).min(journal::SEGMENTS_MAX),
            index_bytes: share(index_bytes),
        }
    }
}

impl Default for LogDirLimits {
    fn default() -> Self {
        Self::share(OpenFileLimits::of(usize::MAX), 48 << 20, 1)
    }
}

/// A log directory that this process uses. See the [module](self).
#[derive(Debug)]
pub struct LogDir {
    shared: Arc<Shared>,
    meta: MetaProperties,
    /// How the last run ended; `None` if it did not stop cleanly.
    clean: Option<CleanShutdown>,
    /// Whether `.kafka_cleanshutdown` is still there.
    has_marker: Mutex<bool>,
    /// Whether this start has begun, but has not written its manifest and checkpoints yet.
    is_unfinished: Mutex<bool>,
    /// The incarnation whose journal has yet to be replayed.
    unreplayed: Mutex<Option<Uuid>>,
    leftovers: Vec<DeletedDirName>,
    /// Logs whose lost end was accepted. They need recovery even after a clean stop.
    shortened: Mutex<SortedSet<TopicPartition>>,
    /// Those of them that have not been opened since, each with the offset from which its bytes are corrupt.
    corrupt_tails: Mutex<SortedMap<TopicPartition, Offset>>,
    /// Checkpoints whose file was missing.
    removed: SortedSet<Checkpoint>,
    warnings: Vec<OpenWarning>,
    /// Opened before anything is written, so that it knows of each write that is lost.
    file_system: Box<dyn FileSystem>,
    /// `None` as long as there is no space to create the file.
    lock: Mutex<Option<Box<dyn DiskLock>>>,
}

type DeletedDirName = String;

/// What a log directory contains of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holding {
    /// Nothing: the partition is in another directory, or has no records yet.
    Nothing,
    /// According to the manifest it had a directory, but there is none.
    Missing,
    /// A directory.
    Directory,
}

/// The content of `.kafka_cleanshutdown`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The broker epoch of the run that stopped, or -1.
    pub broker_epoch: i64,
}

impl CleanShutdown {
    /// Formats the text of the file.
    #[must_use]
    pub fn to_text(self) -> String {
        format!(r#"{{"version":0,"brokerEpoch":{}}}"#, self.broker_epoch)
    }

    /// Parses the file. Its existence alone means a clean stop, whatever it contains.
    fn of(bytes: &[u8]) -> Self {
        let number = std::str::from_utf8(bytes).ok().and_then(|text| {
            let (_, number) = text.split_once(r#""brokerEpoch""#)?;
            number.trim_matches(|c: char| c.is_whitespace() || ":}".contains(c)).parse().ok()
        });
        Self { broker_epoch: number.unwrap_or(-1) }
    }
}

/// Formats a log directory for a cluster and node: creates it if necessary, and writes `meta.properties`.
///
/// # Errors
/// The disk failed.
pub fn format(disk: &dyn Disk, path: &Path, meta: &MetaProperties) -> Result<(), DiskError> {
    make_dirs(disk, path)?;
    replace_file(disk, &path.join(MetaProperties::FILE_NAME), meta.to_text().as_bytes())
}

/// Creates a directory and all missing parents, so that they survive a power cut.
///
/// # Errors
/// The disk failed.
pub fn make_dirs(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    match disk.create_dir(path) {
        Ok(()) => {}
        Err(error) if error.source.kind() == std::io::ErrorKind::AlreadyExists => return Ok(()),
        Err(error) if error.is_missing() => {
            let Some(parent) = path.parent() else { return Err(error) };
            make_dirs(disk, parent)?;
            match disk.create_dir(path) {
                // Another thread or node may have been faster.
                Err(error) if error.source.kind() != std::io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        Err(error) => return Err(error),
    }
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => disk.sync_dir(Path::new(".")),
        Some(parent) => disk.sync_dir(parent),
        None => Ok(()),
    }
}

/// Reads a log directory's `meta.properties`; `None` if it has none.
///
/// # Errors
/// [`LogDirError::MetaProperties`], [`LogDirError::Disk`].
pub fn read_meta_properties(disk: &dyn Disk, path: &Path) -> Result<Option<MetaProperties>, LogDirError> {
    let path = path.join(MetaProperties::FILE_NAME);
    match read_file(disk, &path, 64 << 10) {
        Ok(bytes) => {
            MetaProperties::from_bytes(&bytes).map(Some).map_err(|error| LogDirError::MetaProperties { path, error })
        }
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The id of another process that uses a log directory. Do not call this for a directory that this process uses.
#[must_use]
pub fn holder(path: &Path) -> Option<u32> {
    OsDisk::lock_holder(&path.join(LOCK))
}

impl LogDir {
    /// Opens a formatted directory.
    ///
    /// # Arguments
    /// - `cluster_id`: the cluster that it must belong to, if known.
    ///
    /// # Errors
    /// [`LogDirError`]. The directory is unchanged then, except for an empty `.lock`.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        node_id: BrokerId,
        cluster_id: Option<&str>,
        limits: LogDirLimits,
    ) -> Result<Self, LogDirError> {
        let Some(meta) = read_meta_properties(&*disk, path)? else {
            return Err(LogDirError::NotFormatted { path: path.to_owned() });
        };
        meta.check(path, node_id, cluster_id)?;
        let lock = match disk.lock(&path.join(LOCK)) {
            Ok(lock) => Some(lock),
            // The file does not exist, so no other process holds the lock.
            Err(LockError::Disk(error)) if error.is_full() => None,
            Err(LockError::Disk(error)) => return Err(error.into()),
            Err(LockError::Held { by }) => return Err(LogDirError::InUse { path: path.to_owned(), by }),
        };
        let file_system = disk.file_system(path)?;
        let shared = Arc::new(Shared::new(disk, path.to_owned(), limits));
        shared.make_room(START_BYTES);
        let mut dir = Self {
            shared,
            meta,
            clean: None,
            has_marker: Mutex::new(false),
            is_unfinished: Mutex::new(false),
            unreplayed: Mutex::default(),
            leftovers: Vec::new(),
            shortened: Mutex::default(),
            corrupt_tails: Mutex::default(),
            removed: SortedSet::new(),
            warnings: Vec::new(),
            file_system,
            lock: Mutex::new(lock),
        };
        dir.load_checkpoints()?;
        dir.list_partitions()?;
        dir.shared.load_dir_names()?;
        dir.read_clean_shutdown()?;
        Ok(dir)
    }

    /// Releases `.lock`, which otherwise lasts until every thread has dropped the directory. Nothing may be written
    /// afterward.
    pub fn unlock(&self) {
        *self.lock.lock() = None;
    }

    /// Takes `.lock`, if [`open`](Self::open) had no space for it. Call this before using the metadata log; other logs
    /// do it when they are opened.
    ///
    /// # Errors
    /// The disk is still full or has failed, or another process was faster.
    pub fn ensure_locked(&self) -> Result<(), DiskError> {
        let (mut lock, path) = (self.lock.lock(), self.shared.root.join(LOCK));
        if lock.is_none() {
            let to_disk_error = |error| match error {
                LockError::Disk(error) => error,
                LockError::Held { .. } => DiskError::new("lock", &path, std::io::ErrorKind::ResourceBusy),
            };
            *lock = Some(self.with_reserve(|| self.shared.disk.lock(&path).map_err(to_disk_error))?);
        }
        Ok(())
    }

    fn load_checkpoints(&mut self) -> Result<(), DiskError> {
        for kind in Checkpoint::ALL {
            let path = self.shared.root.join(kind.file_name());
            let offsets = match read_file(&*self.shared.disk, &path, 256 << 20) {
                Ok(bytes) => parse_offsets(&bytes).unwrap_or_else(|error| {
                    self.warnings.push(OpenWarning::Ignored { path, reason: error.to_string() });
                    Default::default()
                }),
                Err(error) if error.is_missing() => {
                    // Apache Kafka creates empty files at its first start.
                    match write_file(&*self.shared.disk, &path, b"") {
                        Err(error) if !error.is_full() => return Err(error),
                        _ => {}
                    }
                    self.removed.insert(kind);
                    Default::default()
                }
                Err(error) => return Err(error),
            };
            self.shared.books.lock().checkpoints.insert(kind, offsets);
        }
        Ok(())
    }

    fn list_partitions(&mut self) -> Result<(), DiskError> {
        let mut books = self.shared.books.lock();
        let entries = self.shared.disk.list(&self.shared.root)?;
        let has_lost_writes = entries.iter().any(|entry| entry.name == LOST_WRITES);
        self.shared.has_lost_writes.store(has_lost_writes, Ordering::Release);
        for entry in entries.into_iter().filter(|entry| entry.is_dir) {
            match parse_dir_name(&entry.name) {
                DirName::Partition(partition) => {
                    books.dirs.insert(partition);
                }
                DirName::Future(partition, unique) if !books.futures.contains_key(&partition) => {
                    books.futures.insert(partition, unique);
                }
                DirName::Future(..) => self.leftovers.push(entry.name),
                DirName::Deleted(unique) => {
                    books.deleted.insert(unique);
                    self.leftovers.push(entry.name);
                }
                DirName::Aside | DirName::Other => {}
            }
        }
        Ok(())
    }

    fn read_clean_shutdown(&mut self) -> Result<(), DiskError> {
        match read_file(&*self.shared.disk, &self.shared.root.join(CLEAN_SHUTDOWN), 4096) {
            Ok(bytes) => {
                self.clean = Some(CleanShutdown::of(&bytes));
                *self.has_marker.get_mut() = true;
                Ok(())
            }
            Err(error) if error.is_missing() => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Deletes `.kafka_cleanshutdown`, because logs are going to change. The metadata log changes before that, so it is
    /// always recovered as after an unclean stop.
    ///
    /// # Errors
    /// The disk failed. Only the metadata log may be opened then.
    pub fn forget_clean_shutdown(&self) -> Result<(), DiskError> {
        let mut has_marker = self.has_marker.lock();
        if *has_marker {
            let _waiting = wait_in_shortage();
            // Sync this before anything is appended: if the marker came back, it would hide a torn tail.
            self.shared.disk.unlink(&self.shared.root.join(CLEAN_SHUTDOWN))?;
            self.shared.disk.sync_dir(&self.shared.root)?;
            *has_marker = false;
        }
        Ok(())
    }

    /// The cluster and node that the directory belongs to.
    #[must_use]
    pub fn meta(&self) -> &MetaProperties {
        &self.meta
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.shared.root
    }

    /// The disk it is on.
    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.shared.disk
    }

    /// How the last run ended: `None` if it did not stop cleanly.
    #[must_use]
    pub fn clean_shutdown(&self) -> Option<CleanShutdown> {
        self.clean
    }

    /// Files that were ignored when the directory was opened.
    #[must_use]
    pub fn warnings(&self) -> &[OpenWarning] {
        &self.warnings
    }

    /// Why the directory is offline until the node restarts, if it is.
    #[must_use]
    pub fn offline(&self) -> Option<Arc<str>> {
        self.shared.offline()
    }

    /// Takes the directory offline, like a failed write or sync in a log. Returns the first reason.
    pub fn fail(&self, error: &DiskError) -> Arc<str> {
        self.shared.fail(error)
    }

    /// The damage that readers and the scrubber have found since the last call. Damage that is found when a log is
    /// opened is in its warnings.
    #[must_use]
    pub fn take_damage(&self) -> Vec<Damage> {
        self.shared.take_damage()
    }

    /// The logs that may need a repair, each with the base offsets of the segments to verify. They are returned once.
    #[must_use]
    pub fn take_suspects(&self) -> Vec<(TopicPartition, Vec<Offset>)> {
        self.shared.take_suspects()
    }

    /// Checks the free space, which limits appends until the next check, and creates or releases the reserve.
    ///
    /// # Arguments
    /// - `reserve`: `milena.disk.reserve.bytes`; on a small disk it is less.
    ///
    /// # Errors
    /// The disk failed. Nothing has changed then.
    pub fn look_at_space(&self, reserve: u64) -> Result<SpaceStatus, DiskError> {
        self.shared.space.look(&*self.shared.disk, &self.shared.root, reserve)
    }

    /// Runs `act`. If the disk is full, releases the reserve and runs it again.
    ///
    /// # Errors
    /// Those of `act`.
    pub fn with_reserve<T>(&self, act: impl Fn() -> Result<T, DiskError>) -> Result<T, DiskError> {
        self.shared.with_reserve(act)
    }

    /// How many bytes were checked because the last run did not stop cleanly, and how many have to be checked in total,
    /// in the logs that were opened so far.
    #[must_use]
    pub fn recovered_bytes(&self) -> (u64, u64) {
        self.shared.recovered.get()
    }

    /// The partitions with a directory, whatever their topic.
    #[must_use]
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.shared.books.lock().dirs.iter().cloned().collect()
    }

    /// What the directory has of a topic's partition. Files from an earlier topic with the same name do not count.
    #[must_use]
    pub fn holding(&self, partition: &TopicPartition, topic_id: Uuid) -> Holding {
        let (is_there, promised) = {
            let books = self.shared.books.lock();
            (books.dirs.contains(partition), books.promised.get(partition) == Some(&topic_id))
        };
        let is_anothers = || {
            // If the manifest has the owner, there is no need to open thousands of files.
            let stored = match self.shared.owner(partition) {
                Owner::Topic(_) => None,
                Owner::Anyone | Owner::Unknown => self.stored_topic_id(partition)?,
            };
            self.shared.is_anothers(partition, stored, topic_id)
        };
        match (is_there, promised) {
            // Opening the log will show why it cannot be read.
            (true, _) if !is_anothers().unwrap_or(false) => Holding::Directory,
            (_, true) => Holding::Missing,
            _ => Holding::Nothing,
        }
    }

    /// Whether Milena has got as far as [`begin`](Self::begin) here before.
    #[must_use]
    pub fn has_manifest(&self) -> bool {
        self.shared.disk.size(&self.shared.root.join(crate::manifest::FILE_NAME)).is_ok()
    }

    fn has_dir(&self, partition: &TopicPartition) -> bool {
        self.shared.books.lock().dirs.contains(partition)
    }

    /// The topic id in a partition's directory, if there is one.
    ///
    /// # Errors
    /// The disk failed.
    pub fn stored_topic_id(&self, partition: &TopicPartition) -> Result<Option<Uuid>, DiskError> {
        self.topic_id_in(&partition.to_string())
    }

    fn topic_id_in(&self, dir_name: &str) -> Result<Option<Uuid>, DiskError> {
        let path = self.shared.root.join(dir_name).join(PARTITION_METADATA);
        match read_file(&*self.shared.disk, &path, 1024) {
            Ok(bytes) => Ok(crate::parse_partition_metadata(&bytes)),
            Err(error) if error.is_missing() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The directories of deleted partitions that an earlier run left behind. They have to be deleted now.
    pub fn take_leftovers(&mut self) -> Vec<DeletedDir> {
        let root = &self.shared.root;
        let dir = |name: String| DeletedDir { shared: self.shared.clone(), dir: root.join(name) };
        self.leftovers.drain(..).map(dir).collect()
    }

    /// Renames the directory of a partition that belongs to no topic to `-stray`, as Apache Kafka does. After that,
    /// Milena leaves it alone, and its name is free. It must not be open.
    ///
    /// # Returns
    /// The new path.
    ///
    /// # Errors
    /// The disk failed. It may or may not have its new name then.
    ///
    /// Source: Kafka `LogManager.addStrayLog`.
    pub fn set_aside(&self, partition: &TopicPartition, unique: Uuid) -> Result<PathBuf, DiskError> {
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        let to = root.join(stray_dir_name(partition, unique));
        let _waiting = wait_in_shortage();
        let _claim = self.shared.keep_name(partition);
        self.shared.record(Change::Removed(partition))?;
        self.shared.with_reserve(|| disk.rename(&root.join(partition.to_string()), &to))?;
        disk.sync_dir(root)?;
        for kind in Checkpoint::ALL {
            self.shared.set_checkpoint(kind, partition, None);
            self.shared.save(kind)?;
        }
        Ok(to)
    }

    /// Stops to expect the missing directories of partitions that are no longer assigned. A power cut can undo the
    /// record of a deletion, and the partition would seem to have lost its log if it were assigned again. Returns them.
    ///
    /// # Errors
    /// The disk failed.
    pub fn forget_unassigned(
        &self,
        is_assigned: impl Fn(&TopicPartition) -> bool,
    ) -> Result<Vec<TopicPartition>, DiskError> {
        let mut missing: Vec<_> = self.shared.books.lock().promised.keys().cloned().collect();
        missing.retain(|partition| !is_assigned(partition));
        missing.iter().try_for_each(|partition| self.forget_promise(partition))?;
        Ok(missing)
    }

    /// Stops to expect a directory that the manifest of the last run lists, but that does not exist.
    fn forget_promise(&self, partition: &TopicPartition) -> Result<(), DiskError> {
        let is_promised = self.shared.books.lock().promised.remove(partition).is_some();
        if is_promised { self.shared.record(Change::Removed(partition)) } else { Ok(()) }
    }

    /// Deletes the directory of a partition whose log is not open, for example because the disk is too full for that;
    /// `None` if it has none.
    ///
    /// # Errors
    /// The disk failed. After a restart, the directory may or may not be there.
    pub fn delete_closed(&self, partition: &TopicPartition, unique: Uuid) -> Result<Option<DeletedDir>, DiskError> {
        for kind in Checkpoint::ALL {
            self.shared.set_checkpoint(kind, partition, None);
        }
        if !self.has_dir(partition) {
            return self.forget_promise(partition).map(|()| None);
        }
        let (from, dir) = (partition.to_string(), deleted_dir_name(partition, unique));
        let [from, dir] = [from, dir].map(|name| self.shared.root.join(name));
        let _claim = self.shared.keep_name(partition);
        self.shared.record(Change::Removed(partition))?;
        DeletedDir::of(&self.shared, &from, dir)
    }

    /// Opens the log of a partition. It only has a directory once it has records.
    ///
    /// It must not be open already. Before [`LogDir::begin`], only the metadata log can be opened.
    ///
    /// # Arguments
    /// - `topic_id`: the id of the topic, which must match the directory; zero to skip the check.
    /// - `now`: wall clock.
    ///
    /// # Errors
    /// [`OpenError`]: the partition is offline, and has all its records. If [the disk is full](OpenError::is_full),
    /// or [no file can be opened](OpenError::is_shortage), call this again later.
    pub fn open_log(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: LogConfig,
        now: Timestamp,
    ) -> Result<(Log, Vec<OpenWarning>), OpenError> {
        self.open_as(partition, topic_id, config, false, now)
    }

    /// Recovers a log in place, once it [may be reopened](Log::may_reopen).
    ///
    /// # Errors
    /// As for [`open_log`](Self::open_log). The log stays suspended.
    pub fn reopen_log(
        &self,
        log: &mut Log,
        is_replicated: bool,
        now: Timestamp,
    ) -> Result<Vec<OpenWarning>, OpenError> {
        assert!(log.may_reopen(), "recovery needs the files for itself");
        let (recovered, warnings) = self.open_as(log.partition(), log.topic_id(), *log.config(), is_replicated, now)?;
        log.resume_as(recovered);
        Ok(warnings)
    }

    /// Recovery assumes that the checkpoints in memory are on disk, but a suspended log may have failed to save them.
    fn save_if_suspended(&self, partition: &TopicPartition) -> Result<(), DiskError> {
        if !self.shared.books.lock().suspended.contains(partition) {
            return Ok(());
        }
        Checkpoint::ALL.into_iter().try_for_each(|kind| self.shared.save(kind))
    }

    fn open_as(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: LogConfig,
        is_replicated: bool,
        now: Timestamp,
    ) -> Result<(Log, Vec<OpenWarning>), OpenError> {
        let (exists, promised) = {
            let books = self.shared.books.lock();
            (books.dirs.contains(partition), books.promised.get(partition) == Some(&topic_id))
        };
        if promised {
            return Err(OpenError::Missing { dir: self.shared.root.join(partition.to_string()) });
        }
        let _waiting = if exists { self.shared.begin_steps()? } else { wait_in_shortage() };
        if !is_metadata(partition) {
            self.finish_beginning()?;
            self.forget_clean_shutdown()?;
            self.save_if_suspended(partition)?;
        }
        if !exists {
            // These may come from an earlier topic with the same name.
            self.shared.set_list_bounds(partition, None)?;
            self.shared.forget_epochs(partition);
            for kind in Checkpoint::ALL.into_iter().filter(|kind| self.checkpoint(*kind, partition).is_some()) {
                self.shared.set_checkpoint(kind, partition, None);
                self.shared.save(kind)?;
            }
        }
        let input = || OpenInput { is_replicated, ..self.open_input(partition, None, topic_id, config, exists, now) };
        let open = || Log::open(&self.shared, input());
        let mut opened = match open() {
            Err(error) if error.is_full() => {
                self.shared.release_reserve();
                open()
            }
            opened => opened,
        };
        let is_new = |path: &Path| self.shared.bad_files.lock().insert(path.to_owned());
        // Recovery may truncate what it cannot read. Without other replicas, it is better to wait for the disk.
        while let Err(OpenError::Disk(error)) = &opened
            && is_replicated
            && error.is_bad_sector()
            && is_new(&error.path)
        {
            opened = open();
        }
        if opened.is_ok() {
            self.corrupt_tails.lock().remove(partition);
        }
        let dir = self.shared.root.join(partition.to_string());
        self.shared.bad_files.lock().retain(|path| !path.starts_with(&dir));
        opened
    }

    fn open_input(
        &self,
        partition: &TopicPartition,
        future: Option<Uuid>,
        topic_id: Uuid,
        config: LogConfig,
        exists: bool,
        now: Timestamp,
    ) -> OpenInput {
        // This run has already used a suspended log, so it does not matter how the last run ended.
        let is_suspended = self.shared.books.lock().suspended.contains(partition);
        let foreign = self.shared.foreign(partition);
        let trusted = is_suspended || foreign.is_none() && self.shared.books.lock().trusted;
        let is_shortened = !is_suspended && self.shortened.lock().contains(partition);
        let corrupt_from = self.corrupt_tails.lock().get(partition).copied().filter(|_| future.is_none());
        OpenInput {
            partition: partition.clone(),
            future,
            topic_id,
            config,
            exists,
            clean: self.clean.is_some()
                && !is_metadata(partition)
                && !is_shortened
                && !is_suspended
                && foreign.is_none(),
            foreign,
            is_replicated: false,
            has_corrupt_tail: corrupt_from.is_some(),
            expects_list: false,
            is_shortened,
            checks_everything: !is_suspended && self.removed.contains(&Checkpoint::RecoveryPoint),
            lineage: self.shared.lineage().filter(|_| trusted),
            recovery_point: corrupt_from.or(self.checkpoint(Checkpoint::RecoveryPoint, partition)).unwrap_or_default(),
            start: self.shared.checkpoint(Checkpoint::LogStart, partition),
            now,
        }
    }

    /// The offset of a partition in a checkpoint.
    #[must_use]
    pub fn checkpoint(&self, kind: Checkpoint, partition: &TopicPartition) -> Option<Offset> {
        self.shared.checkpoint(kind, partition)
    }

    /// Sets the offset of a partition for the next [`LogDir::save_checkpoint`]. The logs themselves set recovery points
    /// and log starts.
    pub fn set_checkpoint(&self, kind: Checkpoint, partition: &TopicPartition, offset: Offset) {
        self.shared.set_checkpoint(kind, partition, Some(offset));
    }

    /// Lets the journal start over, which bounds how long a start after a crash takes. Call this now and then, and
    /// [`release_journal`](Self::release_journal) after it.
    ///
    /// # Errors
    /// The disk failed, and the directory is now offline.
    pub fn turn_journal(&self) -> Result<(), DiskError> {
        self.shared.journal.turn(&self.shared).inspect_err(|error| _ = self.shared.fail(error))
    }

    /// Syncs segments whose records are in a part of the journal that is full, so that there is room again. Waits for
    /// the disk. Call this soon after [`SyncJob::run_together`](crate::SyncJob::run_together).
    ///
    /// # Errors
    /// The disk failed, and the directory is now offline.
    pub fn release_journal(&self) -> Result<(), DiskError> {
        self.shared.journal.release().inspect_err(|error| _ = self.shared.fail(error))
    }

    /// Whether [`release_journal`](Self::release_journal) has anything to do.
    #[must_use]
    pub fn journal_is_turned(&self) -> bool {
        self.shared.journal.is_turned()
    }

    /// Writes the file of a checkpoint, if anything has changed.
    ///
    /// # Errors
    /// The disk failed. The old file still exists then.
    pub fn save_checkpoint(&self, kind: Checkpoint) -> Result<(), DiskError> {
        self.shared.save(kind)?;
        // Retention, which changes the log starts, also appends to the manifest.
        if kind == Checkpoint::LogStart { self.shared.compact_manifest() } else { Ok(()) }
    }

    /// Creates, syncs and deletes a small file, to find out whether the directory is still writable.
    ///
    /// # Errors
    /// The disk failed, and the directory is now offline, unless only space or a descriptor was missing.
    pub fn check_writable(&self) -> Result<(), DiskError> {
        let (disk, path) = (&*self.shared.disk, self.shared.root.join("milena.probe.tmp"));
        let written = write_file(disk, &path, b"\n").and_then(|file| file.sync());
        written
            .and(crate::disk::pass_missing(disk.unlink(&path)))
            .inspect_err(|error| self.shared.fail_unless_temporary(error))
    }

    /// Writes the file of a checkpoint even if nothing has changed.
    ///
    /// # Errors
    /// The disk failed, and the directory is now offline, unless only space or a descriptor was missing.
    pub fn write_checkpoint(&self, kind: Checkpoint) -> Result<(), DiskError> {
        self.shared.books.lock().unsaved.insert(kind);
        self.shared.save(kind)
    }
}

pub(crate) fn is_metadata(partition: &TopicPartition) -> bool {
    partition.topic == "__cluster_metadata"
}
