//! What the logs of a log directory share: the disk, the open files, and the state of the directory.

use std::{
    io::IoSlice,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::{
    bugs,
    sorted::{SortedMap, SortedSet},
    types::{Offset, TopicPartition, Uuid},
};

use crate::{
    LogDirLimits, MetaProperties,
    cache::{Cache, SegmentFiles},
    checkpoint::{Checkpoint, format_offsets, seal_copy},
    disk::{
        Disk, DiskError, DiskFile, LoadBuffers, Open, TolerantFile, Waiting, is_waiting, replace_file, wait_in_shortage,
    },
    index::{PageStore, PagedIndex},
    journal::Journal,
    log::{AppendError, Damage},
    log_dir::{dir_names::DirNames, is_metadata, probe::Progress},
    manifest::{Change, Manifest},
    names::{DirName, FileName, Kind, parse_dir_name, parse_file_name},
    scan::chain::Hole,
    space::{Space, reserve_on},
    txn_index::AbortedTxn,
};

mod epoch_histories;
mod foreign_logs;
mod list_bounds;
mod manifest_rewrite;

/// This file exists if writes may have been lost since the last clean stop: see [`Shared::note_lost_writes`].
pub(crate) const LOST_WRITES: &str = "milena.lost-writes";

/// The files of [`Shared::has_room_for_files`], and the free space above which it needs none.
const TRIAL_FILES: [&str; 2] = ["milena.trial-1.tmp", "milena.trial-2.tmp"];
const CLEARLY_ENOUGH: u64 = 1 << 20;

/// The approximate memory that a cache needs for a value, in addition to the value itself.
const SLOT_BYTES: usize = 96;

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) disk: Arc<dyn Disk>,
    /// The log directory.
    pub(crate) root: PathBuf,
    /// Open segment files.
    pub(crate) files: Arc<SegmentFiles>,
    /// Indexes of sealed segments.
    pub(crate) indexes: Cache<Arc<PagedIndex>>,
    /// The pages of all indexes.
    pub(crate) index_pages: Arc<PageStore>,
    /// Aborted transactions of sealed segments.
    pub(crate) aborted: Cache<Arc<[AbortedTxn]>>,
    pub(crate) load_buffers: Arc<LoadBuffers>,
    /// Only set if the file system is case-insensitive.
    pub(crate) dir_names: OnceLock<DirNames>,
    pub(crate) books: Mutex<Books>,
    /// Held while a checkpoint is written. Taken before `books`.
    saving: Mutex<()>,
    /// Held while the manifest is synced or replaced. Taken after `saving`, and before `books`.
    pub(crate) syncing_manifest: Mutex<()>,
    /// Damage that was found since the last call of [`take_damage`](Self::take_damage).
    damage: Mutex<Vec<Damage>>,
    /// See [`suspect`](Self::suspect).
    suspects: Mutex<SortedMap<TopicPartition, SortedSet<Offset>>>,
    /// Segment files with bad sectors, while their logs are being opened.
    pub(crate) bad_files: Mutex<SortedSet<PathBuf>>,
    pub(crate) journal: Journal,
    /// The free space.
    pub(crate) space: Space,
    /// The progress of recovery.
    pub(crate) recovered: Recovered,
    pub(crate) progress: Progress,
    /// Why the directory is offline until the node restarts, if it is.
    offline: OnceLock<Arc<str>>,
    /// Whether there is a file [`LOST_WRITES`].
    pub(crate) has_lost_writes: AtomicBool,
    /// Locked while the [`TRIAL_FILES`] exist.
    trial: Mutex<()>,
    /// Whether clients have waited for small syncs here, such as those of committed offsets.
    pub(crate) has_small_syncs: AtomicBool,
}

/// The bytes to check when logs are opened after a kill or a power cut: those checked so far, and the total.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    done: AtomicU64,
    of: AtomicU64,
}

impl Recovered {
    pub(crate) fn get(&self) -> (u64, u64) {
        (self.done.load(Ordering::Relaxed), self.of.load(Ordering::Relaxed))
    }

    /// Adds bytes to check.
    pub(crate) fn begin(&self, bytes: u64) {
        self.of.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Adds bytes that were checked.
    pub(crate) fn add(&self, bytes: u64) {
        self.done.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The topic that a partition's directory was created for, according to the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The topic with this id.
    Topic(Uuid),
    /// The topic in its files, or else any topic that asks: another program created it.
    Anyone,
    /// A power cut removed the line from the manifest, so nothing in the directory had been synced.
    Unknown,
}

/// The state of the directory's partitions.
#[derive(Debug, Default)]
pub(crate) struct Books {
    /// Partitions with a directory.
    pub(crate) dirs: SortedSet<TopicPartition>,
    /// Partitions that are being moved here, and the id in the name of their copy's directory.
    pub(crate) futures: SortedMap<TopicPartition, Uuid>,
    /// Partitions that are being moved away from here since before the start. They are not compacted.
    pub(crate) leaving: SortedSet<TopicPartition>,
    /// Partitions whose log or copy is [suspended](crate::Log::is_suspended), and needs recovery.
    pub(crate) suspended: SortedSet<TopicPartition>,
    /// The ids in the names of deleted directories that existed at the start.
    pub(crate) deleted: SortedSet<Uuid>,
    /// Partitions whose directory was renamed, which a power cut could undo, with the value of `removals` at that time.
    pub(crate) vacated: SortedMap<TopicPartition, u64>,
    /// How many directories have been renamed.
    pub(crate) removals: u64,
    /// Partitions that had a directory according to the manifest of the last run, but have none now, with their topic
    /// ids.
    pub(crate) promised: SortedMap<TopicPartition, Uuid>,
    pub(crate) manifest: Manifest,
    /// Whether `manifest` is that of this start.
    pub(crate) has_begun: bool,
    /// The manifest's file and size, once this start has written its own.
    pub(crate) manifest_file: Option<(Arc<dyn DiskFile>, u64)>,
    /// About how many lines of the manifest's file a rewrite would save.
    obsolete: usize,
    /// For each log, the offset from which the manifest's file lacks its current epochs.
    unsaved_epochs: SortedMap<TopicPartition, Offset>,
    /// Whether the manifest's file has lines that must be on disk before the next recovery points.
    is_manifest_sync_due: bool,
    /// Whether no other program has used the directory since the files with the lineage were written.
    pub(crate) trusted: bool,
    /// Whether the recovery points are those that we left, although the directory is not trusted. It is then a copy
    /// from an earlier incarnation, or Apache Kafka has closed no segment since.
    pub(crate) is_as_left: bool,
    pub(crate) checkpoints: SortedMap<Checkpoint, SortedMap<TopicPartition, Offset>>,
    /// Checkpoints whose files may be outdated in any entry.
    pub(crate) unsaved: SortedSet<Checkpoint>,
    /// The offsets that the files still have for the entries that have changed since they were saved.
    saved_offsets: SortedMap<Checkpoint, SortedMap<TopicPartition, Option<Offset>>>,
}

impl Books {
    /// Notes that the name of a partition is only free after [`Shared::sync_vacated`].
    pub(crate) fn vacate(&mut self, partition: &TopicPartition) {
        self.suspended.remove(partition);
        self.removals += 1;
        self.vacated.insert(partition.clone(), self.removals);
    }
}

impl Shared {
    pub(crate) fn new(disk: Arc<dyn Disk>, root: PathBuf, limits: LogDirLimits) -> Self {
        let files = Arc::new(SegmentFiles::new(limits.open_files, limits.files_of_readers));
        if let Some(descriptors) = disk.descriptors() {
            descriptors.add(&files);
        }
        let index_pages = Arc::new(PageStore::new(Arc::clone(&disk), &root, limits.index_bytes / 3));
        Self {
            disk,
            root,
            files,
            indexes: Cache::new(limits.index_bytes / 2, |index| SLOT_BYTES + index.memory_bytes()),
            index_pages,
            aborted: Cache::new(limits.index_bytes / 6, |list| SLOT_BYTES + size_of_val(&**list)),
            dir_names: OnceLock::new(),
            books: Mutex::default(),
            load_buffers: Arc::default(),
            saving: Mutex::default(),
            syncing_manifest: Mutex::default(),
            damage: Mutex::default(),
            suspects: Mutex::default(),
            bad_files: Mutex::default(),
            journal: Journal::new(limits.journal_segments),
            space: Space::new(),
            recovered: Recovered::default(),
            progress: Progress::default(),
            offline: OnceLock::new(),
            has_lost_writes: AtomicBool::new(false),
            trial: Mutex::new(()),
            has_small_syncs: AtomicBool::new(false),
        }
    }

    /// Takes the whole directory offline: after a failed write or sync, the content of the disk is unknown.
    pub(crate) fn fail(&self, error: &DiskError) -> Arc<str> {
        if bugs::on("appends-after-error") {
            return error.to_string().into();
        }
        let mut is_first = false;
        let reason = self.offline.get_or_init(|| {
            is_first = true;
            error.to_string().into()
        });
        if is_first {
            self.note_lost_writes();
        }
        reason.clone()
    }

    /// Converts the error of an operation that has changed nothing. This takes the directory offline, unless only space
    /// or a descriptor was missing, or a repair can help.
    pub(crate) fn to_append_error(&self, error: &DiskError) -> AppendError {
        match () {
            () if error.is_full() => AppendError::DiskFull,
            () if error.is_shortage() || self.is_repairable(error) => {
                AppendError::ResourceShortage(error.to_string().into())
            }
            () => AppendError::Offline(self.fail(error)),
        }
    }

    /// Whether the error is a missing or unreadable file of a partition. If so, the partition becomes a suspect.
    pub(crate) fn is_repairable(&self, error: &DiskError) -> bool {
        let Some(name) = error.path.strip_prefix(&self.root).ok().and_then(|path| path.iter().next()) else {
            return false;
        };
        let base = match error.path.file_name().and_then(|name| name.to_str()).map(parse_file_name) {
            Some(FileName::Segment(base, Kind::Log) | FileName::Cleaned(base)) => Some(base),
            _ => None,
        };
        error.is_unreadable() && self.is_mounted() && self.suspect(&self.root.join(name), base)
    }

    /// Opens an existing segment file. Known bad sectors read as zeros, so recovery takes them for corrupt batches.
    pub(crate) fn open_segment(&self, path: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
        let file = self.disk.open(path, Open::Existing)?;
        Ok(if self.bad_files.lock().contains(path) { Arc::new(TolerantFile(file)) } else { file })
    }

    /// Whether the log directory itself is still there.
    pub(crate) fn is_mounted(&self) -> bool {
        self.disk.size(&self.root.join(crate::manifest::FILE_NAME)).is_ok()
            || self.disk.size(&self.root.join(MetaProperties::FILE_NAME)).is_ok()
    }

    /// Asks the owner of the log in `dir` to look for something to repair, and to verify the segment at `base`. Returns
    /// `false` if that log is not repaired this way.
    pub(crate) fn suspect(&self, dir: &Path, base: Option<Offset>) -> bool {
        match dir.file_name().and_then(|name| name.to_str()).map(parse_dir_name) {
            Some(DirName::Partition(partition)) if !is_metadata(&partition) => {
                self.suspects.lock().entry(partition).or_default().extend(base);
                true
            }
            _ => false,
        }
    }

    pub(crate) fn take_suspects(&self) -> Vec<(TopicPartition, Vec<Offset>)> {
        let suspects = std::mem::take(&mut *self.suspects.lock());
        suspects.into_iter().map(|(partition, bases)| (partition, bases.into_iter().collect())).collect()
    }

    /// Begins work that cannot stop halfway. As long as it holds the result, it waits in a shortage.
    ///
    /// # Errors
    /// There is a shortage already, and the thread has not agreed to wait. The work must not begin.
    pub(crate) fn begin_steps(&self) -> Result<Waiting, DiskError> {
        if !is_waiting()
            && let Err(error) = self.disk.open(&self.root.join(MetaProperties::FILE_NAME), Open::ReadOnly)
            && error.is_shortage()
        {
            return Err(error);
        }
        Ok(wait_in_shortage())
    }

    /// Whether `bytes` are free, if necessary after the reserve was released.
    pub(crate) fn make_room(&self, bytes: u64) -> bool {
        // If the disk cannot even tell, the write will show what is wrong.
        let is_short = || self.disk.space(&self.root).is_ok_and(|(free, _)| free < bytes);
        !is_short() || {
            self.release_reserve();
            !is_short()
        }
    }

    /// Whether only the reserve is free. Between two checks, bytes are counted, but inodes are not.
    pub(crate) fn is_in_reserve(&self) -> bool {
        self.disk.space(&self.root).is_ok_and(|(free, total)| free < reserve_on(total, self.space.reserve_bytes()))
    }

    /// About how much space it takes to write a checkpoint and its copy, and a few small files.
    pub(crate) fn checkpoint_bytes(&self) -> u64 {
        (16 << 10) + 256 * self.books.lock().dirs.len() as u64
    }

    /// Whether some new files with `bytes` in all fit. Releases the reserve if necessary.
    ///
    /// On a nearly full disk, only a trial shows that: XFS creates no file unless some hundred KiB are free.
    pub(crate) fn has_room_for_files(&self, bytes: u64) -> bool {
        self.disk.space(&self.root).is_ok_and(|(free, _)| free >= bytes.saturating_add(CLEARLY_ENOUGH))
            || self.try_files(bytes)
    }

    /// The same, always with a trial. Nothing else shows that a quota is exhausted.
    pub(crate) fn try_files(&self, bytes: u64) -> bool {
        let _waiting = wait_in_shortage();
        let _alone = self.trial.lock();
        let paths = TRIAL_FILES.map(|name| self.root.join(name));
        let tried = self.with_reserve(|| {
            let [large, small] = &paths;
            let made = self.disk.open(large, Open::Empty).and_then(|file| file.allocate(bytes));
            let made = made.and_then(|()| self.disk.open(small, Open::Empty).map(drop));
            paths.iter().for_each(|path| _ = self.disk.unlink(path));
            made
        });
        // The work itself will meet any other error.
        !tried.is_err_and(|error| error.is_full())
    }

    /// Tells the next start that the page cache may hold bytes that the disk lacks and that no sync will write: after a
    /// failed write, Linux marks them as written. That start writes them again.
    ///
    /// The file needs no sync, because a power cut empties the page cache too.
    pub(crate) fn note_lost_writes(&self) {
        self.has_lost_writes.store(true, Ordering::Release);
        let _waiting = wait_in_shortage();
        // If even this fails, the file system has to be mounted again, which empties the page cache.
        let _ = self.with_reserve(|| self.disk.open(&self.root.join(LOST_WRITES), Open::OrCreate));
    }

    pub(crate) fn offline(&self) -> Option<Arc<str>> {
        self.offline.get().cloned()
    }

    /// Runs `act`, which must not fail because of a full disk: if the disk is full, this releases the reserve and runs
    /// `act` once more.
    pub(crate) fn with_reserve<T>(&self, act: impl Fn() -> Result<T, DiskError>) -> Result<T, DiskError> {
        match act() {
            Err(error) if error.is_full() => {
                self.release_reserve();
                act()
            }
            done => done,
        }
    }

    /// Releases the reserve.
    pub(crate) fn release_reserve(&self) {
        self.space.release(&*self.disk, &self.root);
    }

    /// Reports damage in the segment at `base` in the partition's directory `dir`.
    pub(crate) fn report(&self, dir: &Path, base: Offset, hole: &Hole) {
        self.damage.lock().push(Damage::of(dir, base, hole));
        self.suspect(dir, None);
    }

    pub(crate) fn take_damage(&self) -> Vec<Damage> {
        std::mem::take(&mut self.damage.lock())
    }

    /// Forgets the reported damage of a partition. Call this if the caller learns about it in another way.
    pub(crate) fn take_damage_of(&self, partition: &TopicPartition) {
        self.damage.lock().retain(|damage| damage.partition != *partition);
    }

    /// The lineage for our own files; `None` until this start has written its manifest.
    pub(crate) fn lineage(&self) -> Option<Uuid> {
        let books = self.books.lock();
        books.manifest_file.as_ref().map(|_| books.manifest.lineage)
    }

    /// The generation for segment lists; `None` until this start has written its manifest.
    pub(crate) fn generation(&self) -> Option<Uuid> {
        let books = self.books.lock();
        books.manifest_file.as_ref().and(books.manifest.generation)
    }

    /// The incarnation that uses the directory; `None` until this start has written its manifest.
    pub(crate) fn incarnation(&self) -> Option<Uuid> {
        let books = self.books.lock();
        books.manifest_file.as_ref().map(|_| books.manifest.incarnation)
    }

    /// The topic that a partition's directory was created for.
    pub(crate) fn owner(&self, partition: &TopicPartition) -> Owner {
        let books = self.books.lock();
        match books.manifest.partitions.get(partition) {
            _ if !books.has_begun => Owner::Anyone,
            Some(entry) if entry.topic_id.is_zero() => Owner::Anyone,
            Some(entry) => Owner::Topic(entry.topic_id),
            None => Owner::Unknown,
        }
    }

    /// Whether a partition's directory belongs to an earlier topic of the same name rather than to this one.
    ///
    /// # Arguments
    /// - `stored`: the id in its `partition.metadata`. That file has no checksum, so the manifest takes precedence.
    ///   Otherwise a flipped bit would separate the records from their topic.
    pub(crate) fn is_anothers(
        &self,
        partition: &TopicPartition,
        stored: Option<Uuid>,
        topic_id: Uuid,
    ) -> Result<bool, DiskError> {
        match (self.owner(partition), stored) {
            (Owner::Topic(owner), _) => Ok(owner != topic_id),
            (_, Some(stored)) => Ok(stored != topic_id),
            (Owner::Anyone, None) => Ok(false),
            // Records without a known owner may belong to a deleted topic. They were never synced.
            (Owner::Unknown, None) => {
                let files = self.disk.list(&self.root.join(partition.to_string()))?;
                Ok(files.iter().any(|file| matches!(parse_file_name(&file.name), FileName::Segment(_, Kind::Log))))
            }
        }
    }

    /// Records the owner of a partition's directory, unless the manifest has it.
    pub(crate) fn note_owner(&self, partition: &TopicPartition, topic_id: Uuid) -> Result<(), DiskError> {
        let is_durable = match self.books.lock().manifest.partitions.get(partition) {
            Some(entry) if !entry.topic_id.is_zero() || topic_id.is_zero() => return Ok(()),
            entry => entry.is_some_and(|entry| entry.durable),
        };
        self.record(Change::Made(partition, topic_id))?;
        if is_durable { self.record(Change::Durable(partition)) } else { Ok(()) }
    }

    /// Appends a change to the manifest, normally without a sync.
    pub(crate) fn record(&self, change: Change<'_>) -> Result<(), DiskError> {
        let mut books = self.books.lock();
        // A full disk has kept a deletion out of the manifest. Until this line is synced, a power failure would give
        // the new directory to the deleted topic.
        let replaces_owner = matches!(change, Change::Made(partition, _)
            if books.manifest.partitions.get(partition).is_some_and(|entry| !entry.topic_id.is_zero()));
        if let Some((file, size)) = &mut books.manifest_file {
            let line = change.to_line();
            let written = self.with_reserve(|| file.write_at(*size, &mut [IoSlice::new(line.as_bytes())]));
            match (written, change) {
                (Ok(()), _) => {
                    *size += line.len() as u64;
                    books.manifest.apply(change);
                }
                // If a line is missing, the next start is only less strict, or reports a deleted partition as missing,
                // which is harmless.
                (Err(error), Change::Removed(_) | Change::Durable(_)) if error.is_full() => {}
                (Err(error), _) => return Err(error),
            }
        } else if books.has_begun {
            books.manifest.apply(change);
        }
        match change {
            Change::Made(partition, _) => books.dirs.insert(partition.clone()),
            Change::Removed(partition) => {
                books.obsolete += 1;
                // Otherwise, a replica that is assigned here again could look as if it had lost its records.
                books.is_manifest_sync_due = true;
                books.vacate(partition);
                books.dirs.remove(partition)
            }
            Change::Durable(_) => false,
        };
        drop(books);
        if replaces_owner { self.sync_manifest().inspect_err(|error| _ = self.fail(error)) } else { Ok(()) }
    }

    /// Records a directory that a move has completed. The move cannot be undone any more, and the directory has its
    /// topic's ID in a synced file. So a full disk may keep the line out, unless it has to replace an older one.
    pub(crate) fn record_moved(&self, partition: &TopicPartition, topic_id: Uuid) -> Result<(), DiskError> {
        let change = Change::Made(partition, topic_id);
        self.record(change).or_else(|error| {
            let mut books = self.books.lock();
            if !error.is_full() || books.manifest.partitions.contains_key(partition) {
                return Err(error);
            }
            books.manifest.apply(change);
            books.dirs.insert(partition.clone());
            Ok(())
        })
    }

    /// Makes sure that a partition's former directory cannot come back under its old name, before another one gets that
    /// name. Otherwise the next topic with the name would get its records.
    pub(crate) fn free_name(&self, partition: &TopicPartition) -> Result<(), DiskError> {
        let dir = self.root.join(partition.to_string());
        self.journal.settle(self, &dir, Offset::ZERO..=Offset(i64::MAX))?;
        let is_vacated = self.books.lock().vacated.contains_key(partition);
        if is_vacated { self.sync_vacated() } else { Ok(()) }
    }

    /// Makes the new names of all renamed partition directories survive a power cut, and removes these partitions from
    /// the checkpoints and the manifest. A later partition with the same name must not inherit their entries.
    pub(crate) fn sync_vacated(&self) -> Result<(), DiskError> {
        // Until the sync returns, other threads that need one of the names have to sync too.
        let synced = self.books.lock().vacated.clone();
        if !synced.is_empty() {
            Checkpoint::ALL.into_iter().try_for_each(|kind| self.save(kind))?;
        }
        self.disk.sync_dir(&self.root)?;
        if !synced.is_empty() {
            self.sync_manifest().inspect_err(|error| _ = self.fail(error))?;
        }
        self.books.lock().vacated.retain(|partition, number| synced.get(partition) != Some(number));
        Ok(())
    }

    pub(crate) fn sync_manifest(&self) -> Result<(), DiskError> {
        let _syncing = self.syncing_manifest.lock();
        let manifest = self.books.lock().manifest_file.as_ref().map(|(file, _)| Arc::clone(file));
        manifest.map_or(Ok(()), |file| file.sync())
    }

    /// Makes the names in the directory and the manifest survive a power cut.
    pub(crate) fn sync_names(&self) -> Result<(), DiskError> {
        self.sync_manifest()?;
        self.disk.sync_dir(&self.root)
    }

    pub(crate) fn checkpoint(&self, kind: Checkpoint, partition: &TopicPartition) -> Option<Offset> {
        self.books.lock().checkpoints.get(&kind)?.get(partition).copied()
    }

    /// Sets an offset for the next [`save`](Self::save); `None` removes it.
    pub(crate) fn set_checkpoint(&self, kind: Checkpoint, partition: &TopicPartition, offset: Option<Offset>) {
        let mut books = self.books.lock();
        let offsets = books.checkpoints.entry(kind).or_default();
        let before = match offset {
            Some(offset) => offsets.insert(partition.clone(), offset),
            None => offsets.remove(partition),
        };
        if before != offset {
            let saved = books.saved_offsets.entry(kind).or_default();
            if !saved.contains_key(partition) {
                saved.insert(partition.clone(), before);
            }
        }
    }

    /// Like [`save`](Self::save), unless the file is recent enough for this partition: it has the current offset, or an
    /// earlier one that is at least `needed`. Work on many partitions thus does not rewrite the file for each of them.
    pub(crate) fn save_for(
        &self,
        kind: Checkpoint,
        partition: &TopicPartition,
        needed: Offset,
    ) -> Result<(), DiskError> {
        let is_saved = {
            let _saving = self.saving.lock();
            let books = self.books.lock();
            let current = books.checkpoints.get(&kind).and_then(|offsets| offsets.get(partition)).copied();
            let saved = books.saved_offsets.get(&kind).and_then(|offsets| offsets.get(partition)).copied();
            !books.unsaved.contains(&kind)
                && saved.is_none_or(|saved| saved == current || (Some(needed)..=current).contains(&saved))
        };
        if is_saved { Ok(()) } else { self.save(kind) }
    }

    /// Writes the file of a checkpoint if it has changed. Afterwards it is on disk, even if another thread wrote it.
    pub(crate) fn save(&self, kind: Checkpoint) -> Result<(), DiskError> {
        let _saving = self.saving.lock();
        let (bytes, has_begun, needs_manifest) = {
            let mut books = self.books.lock();
            if kind == Checkpoint::RecoveryPoint {
                self.write_epochs(&mut books).inspect_err(|error| self.fail_unless_temporary(error))?;
            }
            let needs_manifest = kind == Checkpoint::RecoveryPoint && std::mem::take(&mut books.is_manifest_sync_due);
            let has_changed = books.saved_offsets.remove(&kind).is_some();
            let has_changed = books.unsaved.remove(&kind) || has_changed;
            let bytes = has_changed.then(|| format_offsets(books.checkpoints.entry(kind).or_default()));
            (bytes, books.has_begun, needs_manifest)
        };
        if needs_manifest {
            self.sync_manifest().inspect_err(|error| _ = self.fail(error))?;
        }
        let Some(bytes) = bytes else { return Ok(()) };
        let path = self.root.join(kind.file_name());
        let copy = kind.copy_name().filter(|_| has_begun).map(|name| (self.root.join(name), seal_copy(&bytes)));
        let saved = self.with_reserve(|| {
            if kind == Checkpoint::LogStart {
                // The start of a log that was never synced only counts if its owner is known.
                self.sync_manifest()?;
            }
            if let Some((path, bytes)) = &copy {
                replace_file(&*self.disk, path, bytes)?;
            }
            replace_file(&*self.disk, &path, &bytes)
        });
        if let Err(error) = &saved {
            self.books.lock().unsaved.insert(kind);
            self.fail_unless_temporary(error);
        }
        saved
    }

    /// Takes the directory offline, unless only space or a descriptor was missing.
    pub(crate) fn fail_unless_temporary(&self, error: &DiskError) {
        if !error.is_full() && !error.is_shortage() {
            self.fail(error);
        }
    }
}
