//! Makes the log survive a power cut, without blocking appends.
//!
//! A sync takes milliseconds, so it runs without the log's lock, in three steps: [`Log::sync_job`] decides under the
//! lock what to sync, [`SyncJob::run`] syncs it, and [`Log::sync_done`] moves `durable`, again under the lock. Batches
//! that are appended in between belong to the next job. There is at most one job per log at a time, so that nothing can
//! become durable before the sealed segments. If the log is truncated in the meantime, the generation shows that the
//! result is useless. A job that has not started does nothing then. The truncation waits for a running job, because
//! that would write files that refer to removed records.
//!
//! A job writes to disk in this order: sealed segments and their indexes, the active segment, the leader epochs, the
//! producers, the new part of the active segment's index, the names, and the segment list. Only then are the
//! offsets durable.
//!
//! If only a little was appended since the last sync, there is a shorter way: the small jobs of many logs run together
//! ([`SyncJob::run_together`]), and write to the [journal](crate::journal).

use std::{
    io::IoSlice,
    mem,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use protocol::{
    bugs,
    types::{Offset, Timestamp, TopicPartition, Uuid},
};

use super::{AppendError, Log, listed::ListSync};
use crate::{
    active_index,
    cache::Slot,
    checkpoint::Checkpoint,
    disk::{Disk, DiskError, DiskFile, Open, pass_missing, replace_file, temporary_path, wait_in_shortage, write_file},
    epochs::{self, SyncedEpochs},
    index::PagedIndex,
    journal::{TAIL_BYTES_MAX, Tail},
    log_dir::{DiskCall, is_metadata},
    manifest::{Change, ListBounds},
    names::Kind,
    producer_state::{OWN_FILE_NAME, OwnFile},
    segment::{Flags, IndexSnapshot, IndexSummary},
    segment_list,
    shared::Shared,
};

/// The most free space that a clean stop leaves to the next start.
const KEPT_FOR_START: u64 = 256 << 10;

/// Where clients wait for syncs, a log is synced whenever it has grown by this much. The disk takes seconds for a whole
/// segment, and they would wait for that. Elsewhere the kernel writes back in larger pieces, which costs less.
const WRITE_BACK_BYTES: u64 = 4 << 20;

/// A checkpoint saves the producers once the log has grown by this much per producer, about four times the size of an
/// entry. That makes saving a fraction of the cost of appending, and limits what recovery has to replay.
const LOG_BYTES_PER_PRODUCER: u64 = 256;
/// Every checkpoint saves up to this many producers, which take about one disk block.
const FEW_PRODUCERS: u64 = 64;

/// The state of a log's syncs.
#[derive(Debug, Default)]
pub(super) struct SyncState {
    /// The name of the partition's directory.
    pub(super) dir_name: Arc<str>,
    /// Everything below is on disk in the log's own files.
    pub(super) durable: Offset,
    /// Everything below is durable too, in the journal or in the log's own files, whose indexes may lack it.
    pub(super) journaled: Offset,
    /// The base offset of the active segment and the position in it up to which its records are durable, if known.
    pub(super) reached: Option<(Offset, u64)>,
    /// Increases when the log is truncated.
    pub(super) generation: u64,
    /// Whether a job is running.
    pub(super) running: bool,
    /// Cancels the current job when set. Locked while it runs.
    pub(super) cancelled: Arc<Mutex<bool>>,
    /// Whether the directory is new.
    pub(super) dir_made: bool,
    /// Whether the directory has no `partition.metadata` yet, because the disk was full when it was made. After a power
    /// cut, the owner of the records in it would be unknown.
    pub(super) lacks_topic_id: bool,
    /// Whether files in the directory were created or deleted.
    pub(super) names_changed: bool,
    pub(super) epochs_changed: bool,
    /// Whether the segment list has to be saved, even if no segment was sealed and no epoch began.
    pub(super) list_changed: bool,
    /// Whether an epoch has begun that has no batches yet; the file does not need it.
    pub(super) epoch_begun: bool,
    /// Sealed segments whose files have not been synced.
    pub(super) sealed: Vec<Sealed>,
    /// When the oldest unsynced record was written.
    pub(super) unsynced_since: Option<Timestamp>,
    /// How much was written since the last job began.
    pub(super) unsynced_bytes: u64,
    /// Whether the files of a clean stop exist and are up to date.
    pub(super) clean: bool,
    /// How much of the active segment's index is in its file, if known.
    pub(super) indexed: Option<active_index::Written>,
    /// How many bytes of the log recovery has to replay on top of the saved producers. `None` if that is unknown, or
    /// would not restore their state.
    pub(super) producers_lag: Option<u64>,
}

/// A segment that was just sealed.
#[derive(Clone, Debug)]
pub(super) struct Sealed {
    pub(super) base: Offset,
    /// The start of the next segment.
    pub(super) next: Offset,
    /// The producer snapshot at `next`. A recovered segment has none, or the old one.
    pub(super) producers: Option<Vec<u8>>,
}

impl SyncState {
    pub(super) fn written(&mut self, bytes: u64, now: Timestamp) {
        self.unsynced_bytes += bytes;
        self.producers_lag = self.producers_lag.map(|lag| lag + bytes);
        self.unsynced_since.get_or_insert(now);
        self.clean = false;
        self.epochs_changed |= mem::take(&mut self.epoch_begun);
    }
}

/// What a sync should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncScope {
    /// Make the records durable.
    Records,
    /// Also make the next start fast. Do this regularly; Kafka does it every minute.
    Checkpoint,
}

/// A sync to run without the log's lock. Pass its result to [`Log::sync_done`].
#[derive(Debug)]
#[must_use = "nothing is durable until the job was run and handed to `Log::sync_done`"]
pub struct SyncJob {
    shared: Arc<Shared>,
    partition: TopicPartition,
    dir: PathBuf,
    generation: u64,
    cancelled: Arc<Mutex<bool>>,
    end: Offset,
    /// Where `end` is: the base offset of the active segment, and the position in it.
    reached: Option<(Offset, u64)>,
    /// Set if the job is small: everything that it has to sync.
    tail: Option<Tail>,
    sealed: Vec<SealedFiles>,
    active: Option<Arc<dyn DiskFile>>,
    epochs: Option<Vec<u8>>,
    producers: Option<Vec<u8>>,
    index: Option<ActiveIndex>,
    list: Option<ListSync>,
    names_changed: bool,
    dir_made: bool,
    is_future: bool,
}

#[derive(Debug)]
struct SealedFiles {
    sealed: Sealed,
    /// Not open yet: after a kill, a log may have more of these than the process may open.
    file: Arc<Slot<Arc<dyn DiskFile>>>,
    index: IndexSnapshot,
    /// Set once the job has written the index files.
    summary: Mutex<Option<IndexSummary>>,
}

/// A snapshot of the active segment's index, whose new entries a checkpoint saves.
#[derive(Debug)]
struct ActiveIndex {
    lineage: Uuid,
    base: Offset,
    index: PagedIndex,
    is_resumable: bool,
    /// Whether the new entries must be durable, because recovery verifies the batches around a gap with them.
    has_anchors: bool,
    flags: Arc<Flags>,
    before: Option<active_index::Written>,
    /// Set once the job has written new entries.
    after: Mutex<Option<active_index::Written>>,
}

impl ActiveIndex {
    fn save(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
        *self.after.lock() = None;
        match active_index::next_part(self.lineage, dir, self.base, &self.index, self.is_resumable, self.before) {
            Ok(Some(part)) => {
                self.write(disk, dir, &part)?;
                *self.after.lock() = Some(part.written);
            }
            Ok(None) => {}
            Err(active_index::LostPage) => self.flags.has_lost_page.store(true, Ordering::Relaxed),
        }
        Ok(())
    }

    fn write(&self, disk: &dyn Disk, dir: &Path, part: &active_index::Part) -> Result<(), DiskError> {
        let path = dir.join(active_index::FILE_NAME);
        if self.has_anchors && part.position == 0 {
            return replace_file(disk, &path, &part.bytes);
        }
        let file = disk.open(&path, if part.position == 0 { Open::Empty } else { Open::OrCreate })?;
        file.write_at(part.position, &mut [IoSlice::new(&part.bytes)])?;
        if self.has_anchors { file.sync().and_then(|()| disk.sync_dir(dir)) } else { Ok(()) }
    }
}

/// What [`Log::small_sync_job`] returns.
#[derive(Debug)]
pub enum SmallSync {
    /// There is nothing to sync, or a job is running, or another log replaces this one.
    Nothing,
    /// A job for [`SyncJob::run_together`].
    Job(Box<SyncJob>),
    /// It takes a job of [`Log::sync_job`].
    Large,
}

impl SyncJob {
    /// Runs small jobs with as few syncs as possible. Needs no lock.
    ///
    /// # Returns
    /// A result for each job, in order. Pass them to [`Log::sync_done`], and never try again.
    pub fn run_together<'a>(jobs: impl Iterator<Item = &'a Self>) -> Vec<Result<(), DiskError>> {
        let jobs: Vec<_> = jobs.map(|job| (job, job.cancelled.lock())).collect();
        let mut results: Vec<_> = jobs.iter().map(|_| Ok(())).collect();
        let mut rest: Vec<_> = (0..jobs.len()).filter(|&at| !*jobs[at].1).collect();
        // Callers batch by log directory, but a log may have moved to another one meanwhile.
        while let Some(&first) = rest.first() {
            let shared = &jobs[first].0.shared;
            let (here, others) = rest.into_iter().partition(|&at| Arc::ptr_eq(&jobs[at].0.shared, shared));
            rest = others;
            let tails: Vec<_> = here.iter().filter_map(|&at: &usize| jobs[at].0.tail.clone()).collect();
            if let Err(error) = shared.journal.write(shared, &tails) {
                for at in here {
                    let source = std::io::Error::other(error.source.to_string());
                    results[at] = Err(DiskError::new(error.operation, &error.path, source));
                }
            }
        }
        results
    }

    /// Runs the sync. It may take long, and needs no lock.
    ///
    /// # Errors
    /// Pass them to [`Log::sync_done`], and never try again.
    pub fn run(&self) -> Result<(), DiskError> {
        if self.tail.is_some() {
            return Self::run_together(std::iter::once(self)).pop().expect("a result for the job");
        }
        let cancelled = self.cancelled.lock();
        if *cancelled {
            return Ok(());
        }
        // Everything is written completely and synced at the end, so it can be repeated. But a failed sync is never
        // repeated, whatever the reason.
        self.shared.with_reserve(|| self.run_once().map_err(lasting_sync))
    }

    fn run_once(&self) -> Result<(), DiskError> {
        let disk = &*self.shared.disk;
        let mut seals = Vec::new();
        for SealedFiles { sealed, file, index, summary } in &self.sealed {
            self.shared
                .files
                .get(file, || disk.open(&Kind::Log.path(&self.dir, sealed.base), Open::Existing))?
                .sync()?;
            let index = index.read(&self.dir)?;
            for (path, bytes) in index.files(&self.dir, sealed.base) {
                put_index(disk, &path, bytes)?.iter().try_for_each(|file| file.sync())?;
            }
            seals.push((sealed.base, index.summary.seal));
            *summary.lock() = Some(index.summary);
            if let Some(producers) = &sealed.producers {
                write_file(disk, &Kind::Snapshot.path(&self.dir, sealed.next), producers)?.sync()?;
            }
        }
        if let Some(active) = &self.active {
            active.sync()?;
        }
        if let Some(epochs) = &self.epochs {
            replace_file(disk, &self.dir.join(epochs::FILE_NAME), epochs)?;
        }
        if let Some(producers) = &self.producers {
            replace_file(disk, &self.dir.join(OWN_FILE_NAME), producers)?;
        }
        if !self.sealed.is_empty() {
            pass_missing(disk.unlink(&self.dir.join(active_index::FILE_NAME)))?;
        }
        if let Some(index) = &self.index {
            index.save(disk, &self.dir)?;
        }
        if (self.names_changed || !self.sealed.is_empty()) && !bugs::on("names-not-synced") {
            disk.sync_dir(&self.dir)?;
        }
        if self.dir_made {
            match disk.open(&self.dir.join(crate::PARTITION_METADATA), Open::Existing) {
                Ok(file) => file.sync()?,
                Err(error) if error.is_missing() => {}
                Err(error) => return Err(error),
            }
            disk.sync_dir(&self.shared.root)?;
            if !self.is_future {
                self.shared.record(Change::Durable(&self.partition))?;
            }
        }
        if let Some(list) = &self.list {
            list.save(&self.shared, &self.dir, seals.into_iter())?;
        }
        Ok(())
    }

    /// Everything below this offset is durable after the job.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end
    }
}

/// Writes an index file of a segment, or deletes it if it must not exist when empty.
///
/// After a clean restart, the old file holds the only copy of the first pages. The new content begins with those pages,
/// so overwriting in place keeps them available to readers, and to the retry after a failed write.
fn put_index(disk: &dyn Disk, path: &Path, bytes: Option<&[u8]>) -> Result<Option<Arc<dyn DiskFile>>, DiskError> {
    match bytes {
        Some(bytes) => {
            let file = disk.open(path, Open::OrCreate)?;
            if !bytes.is_empty() {
                file.write_at(0, &mut [IoSlice::new(bytes)])?;
            }
            if file.size()? > bytes.len() as u64 {
                file.truncate(bytes.len() as u64)?;
            }
            Ok(Some(file))
        }
        None => match disk.unlink(path) {
            Err(error) if !error.is_missing() => Err(error),
            _ => Ok(None),
        },
    }
}

/// A sync that failed because the disk is full has failed for good: earlier writes may be lost.
fn lasting_sync(error: DiskError) -> DiskError {
    if error.operation == "sync" && error.is_full() {
        return DiskError { source: std::io::Error::other(error.source.to_string()), ..error };
    }
    error
}

/// A stopped log, for [`LogDir::close`](crate::LogDir::close).
#[derive(Debug)]
pub struct StoppedLog {
    pub(crate) partition: TopicPartition,
    pub(crate) start: Offset,
    /// Whether the first segment does not show the start. That of a tiered log never does, unless it is zero.
    pub(crate) must_save_start: bool,
    pub(crate) end: Offset,
    /// What the manifest has to record once the new segment list is on disk.
    pub(crate) list_bounds: Option<ListBounds>,
    pub(crate) truncations: u64,
    /// As paths, because ten thousand logs have more files than a process may open.
    pub(crate) unsynced: Vec<PathBuf>,
    /// Files that get their final names once they are synced, because an old file is better than a torn one.
    pub(crate) unnamed: Vec<PathBuf>,
    pub(crate) unsynced_dir: Option<PathBuf>,
}

impl Log {
    /// Whether a sync is due although no request waits for one: because segments were sealed, because megabytes were
    /// written, or because of `flush.messages` or `flush.ms`.
    #[must_use]
    pub fn sync_due(&self, now: Timestamp) -> bool {
        let unsynced = self.end.0 - self.durable().0;
        let waited = self.sync.unsynced_since.map_or(0, |since| now.0.saturating_sub(since.0));
        let is_in_the_way =
            self.sync.unsynced_bytes >= WRITE_BACK_BYTES && self.shared.has_small_syncs.load(Ordering::Relaxed);
        !self.sync.running
            && (!self.sync.sealed.is_empty()
                || unsynced > 0 && is_in_the_way
                || unsynced > 0 && (unsynced >= self.config.flush_messages || waited >= self.config.flush_ms))
    }

    /// Whether no sync can begin now, because a job is running or another log replaces this one.
    #[must_use]
    pub fn is_syncing(&self) -> bool {
        self.sync.running || self.moving.holds_syncs
    }

    /// What has to be synced. `None` if there is nothing to sync, or if a job is running: call this again when that is
    /// done. Also `None` while another log replaces this one: call this again after that.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or [`AppendError::Shortage`]: call this again later.
    pub fn sync_job(&mut self, scope: SyncScope) -> Result<Option<SyncJob>, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        self.sync.epochs_changed |= self.list.take_corrupt();
        if self.is_syncing() || !self.needs_sync() {
            return Ok(None);
        }
        self.job(scope).map(Some).map_err(|error| self.shared.to_append_error(&error))
    }

    /// The same as [`Log::sync_job`] for [`SyncScope::Records`], if only a little was appended since the last sync. The
    /// log's own files are not on disk after such a job, so call [`Log::sync_job`] now and then too.
    ///
    /// # Errors
    /// The same as [`Log::sync_job`].
    pub fn small_sync_job(&mut self) -> Result<SmallSync, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let sync = &self.sync;
        if sync.running || self.moving.holds_syncs {
            return Ok(SmallSync::Nothing);
        }
        if !sync.sealed.is_empty() || sync.names_changed || sync.dir_made || sync.epochs_changed || sync.list_changed {
            return Ok(SmallSync::Large);
        }
        if self.durable() == self.end {
            return Ok(SmallSync::Nothing);
        }
        let (Some(active), Some((base, position))) = (self.segments.last(), sync.reached) else {
            return Ok(SmallSync::Large);
        };
        let is_small = base == active.base && active.size - position <= TAIL_BYTES_MAX;
        if !is_small || self.future.is_some() || !self.shared.journal.has_room() {
            return Ok(SmallSync::Large);
        }
        let file = active.file(&self.shared, &self.dir).map_err(|error| self.shared.to_append_error(&error))?;
        self.shared.has_small_syncs.store(true, Ordering::Relaxed);
        let tail = Tail { dir: Arc::clone(&sync.dir_name), base, positions: position..active.size, file };
        Ok(SmallSync::Job(Box::new(SyncJob { tail: Some(tail), ..self.begin_job() })))
    }

    /// A job that syncs nothing yet.
    fn begin_job(&mut self) -> SyncJob {
        self.sync.running = true;
        self.sync.cancelled = Arc::default();
        (self.sync.unsynced_since, self.sync.unsynced_bytes) = (None, 0);
        SyncJob {
            shared: self.shared.clone(),
            partition: self.partition.clone(),
            dir: self.dir.clone(),
            generation: self.sync.generation,
            cancelled: Arc::clone(&self.sync.cancelled),
            end: self.end,
            reached: self.segments.last().map(|active| (active.base, active.size)),
            tail: None,
            sealed: Vec::new(),
            active: None,
            epochs: None,
            producers: None,
            index: None,
            list: None,
            names_changed: false,
            dir_made: false,
            is_future: self.future.is_some(),
        }
    }

    fn job(&mut self, scope: SyncScope) -> Result<SyncJob, DiskError> {
        // First, because nothing may have changed if it fails.
        let active = match self.segments.last() {
            Some(active) if self.sync.durable < self.end => Some(active.file(&self.shared, &self.dir)?),
            _ => None,
        };
        let mut sealed = Vec::new();
        for seal in mem::take(&mut self.sync.sealed) {
            let Ok(at) = self.segments.binary_search_by_key(&seal.base, |segment| segment.base) else { continue };
            let file = self.segments[at].slot();
            if let Some(index) = self.segments[at].index_snapshot() {
                sealed.push(SealedFiles { sealed: seal, file, index, summary: Mutex::default() });
            }
        }
        // The state of producers in a sealed segment must be in our own file before the segment can be cleaned or
        // deleted, even if it was already synced at the start.
        let grown = scope == SyncScope::Checkpoint && self.sync.durable < self.end;
        let lineage = self.shared.lineage().filter(|_| grown || !sealed.is_empty());
        let index = self.active_index(grown, self.sync.indexed.filter(|_| sealed.is_empty()));
        let producers = lineage
            .filter(|_| !sealed.is_empty() || self.is_producer_checkpoint_due())
            .map(|lineage| OwnFile::to_bytes(lineage, self.end, &self.producers));
        if producers.is_some() {
            self.sync.producers_lag = Some(0);
        }
        self.sync.list_changed |= scope == SyncScope::Checkpoint && self.list.take_deferred();
        let is_listed = mem::take(&mut self.sync.list_changed) || self.sync.epochs_changed || !sealed.is_empty();
        Ok(SyncJob {
            list: is_listed.then(|| self.list_sync()).flatten(),
            sealed,
            active,
            epochs: mem::take(&mut self.sync.epochs_changed).then(|| self.epochs.to_bytes()),
            producers,
            index,
            names_changed: mem::take(&mut self.sync.names_changed),
            dir_made: mem::take(&mut self.sync.dir_made),
            ..self.begin_job()
        })
    }

    /// What a job has to save of the active segment's index, if the file has `before`.
    fn active_index(&self, is_checkpoint: bool, before: Option<active_index::Written>) -> Option<ActiveIndex> {
        let active = self.segments.last()?;
        let has_anchors = active.entries_to_last_gap > before.map_or(0, |before| before.entries_of(active.base));
        let is_resumable = active.is_resumable();
        Some(ActiveIndex {
            index: active.index_so_far().filter(|_| has_anchors || is_checkpoint && is_resumable)?.clone(),
            lineage: self.shared.lineage()?,
            base: active.base,
            is_resumable,
            has_anchors,
            flags: Arc::clone(&active.flags),
            before,
            after: Mutex::default(),
        })
    }

    fn is_producer_checkpoint_due(&self) -> bool {
        let count = self.producers.producers().len() as u64;
        count <= FEW_PRODUCERS || self.sync.producers_lag.is_none_or(|lag| lag >= count * LOG_BYTES_PER_PRODUCER)
    }

    /// Takes the result of a job, and returns [`Log::durable`], which may have moved; zero if the log has moved to
    /// another directory.
    ///
    /// # Errors
    /// [`AppendError::Offline`] if the job failed: the log directory is offline until the node restarts.
    /// [`AppendError::DiskFull`] or [`AppendError::Shortage`] if there was no space for the files beside the records,
    /// or no descriptor: nothing is lost, and the next job repeats everything.
    pub fn sync_done(&mut self, job: &SyncJob, result: Result<(), DiskError>) -> Result<Offset, AppendError> {
        if !Arc::ptr_eq(&job.shared, &self.shared) {
            // The log has moved to another directory. What is durable there counts once its name is durable.
            if let Err(error) = result {
                job.shared.to_append_error(&error);
            }
            return Ok(Offset::ZERO);
        }
        self.sync.running = false;
        self.shared.progress.note_completed(DiskCall::Sync);
        let is_stale = job.generation != self.sync.generation && !bugs::on("stale-sync-counts");
        let result = result.map_err(|error| self.shared.to_append_error(&error));
        if is_stale || result.as_ref().is_err_and(AppendError::is_transient) {
            self.take_back(job);
        } else if let Some(written) = job.index.as_ref().and_then(|index| *index.after.lock()) {
            self.sync.indexed = Some(written);
        } else if !job.sealed.is_empty() {
            self.sync.indexed = None;
        }
        result?;
        if !is_stale {
            self.sync.reached = job.reached;
            self.sync.journaled = self.sync.journaled.max(job.end);
            if job.tail.is_some() {
                return Ok(self.durable());
            }
            self.sync.durable = self.sync.durable.max(job.end);
            for files in &job.sealed {
                if let Ok(at) = self.segments.binary_search_by_key(&files.sealed.base, |segment| segment.base) {
                    if let Some(summary) = &*files.summary.lock() {
                        self.segments[at].note_index_files(&self.shared, &self.dir, summary);
                    }
                    self.segments[at].index_stored();
                }
            }
            self.set_recovery_point(self.sync.durable);
        }
        Ok(self.durable())
    }

    /// Sets the recovery point for the next save of the checkpoint.
    pub(super) fn set_recovery_point(&self, to: Offset) {
        self.record_epochs(to);
        self.shared.set_checkpoint(Checkpoint::RecoveryPoint, &self.partition, Some(to));
    }

    /// Copies the leader epochs below `end` to the manifest.
    pub(super) fn record_epochs(&self, end: Offset) {
        let first = self.segments.first().map_or(self.start, |first| first.base.min(self.start));
        if !is_metadata(&self.partition) && first < end {
            let epochs =
                SyncedEpochs { epochs: &self.epochs, trust: self.epoch_trust, start: self.start, offsets: first..end };
            self.shared.record_epochs(&self.partition, &epochs);
        }
    }

    /// Returns the work of a job to the next one.
    fn take_back(&mut self, job: &SyncJob) {
        let is_sealed = |sealed: &&Sealed| {
            let at = self.segments.binary_search_by_key(&sealed.base, |segment| segment.base);
            at.is_ok_and(|at| self.segments.get(at + 1).is_some_and(|next| next.base == sealed.next))
        };
        let again: Vec<_> = job.sealed.iter().map(|files| &files.sealed).filter(is_sealed).cloned().collect();
        self.sync.sealed.splice(0..0, again);
        (self.sync.indexed, self.sync.producers_lag) = (None, None);
        self.sync.epochs_changed |= job.epochs.is_some();
        self.sync.list_changed |= job.list.is_some();
        self.sync.names_changed |= job.names_changed;
        self.sync.dir_made |= job.dir_made;
    }

    /// Syncs only the records and the names of their files, under the log's lock, and returns [`Log::durable`]. This
    /// needs no space, so it works when a job was refused. The next job still writes the files beside the records.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or [`AppendError::Shortage`].
    pub fn sync_only_records(&mut self) -> Result<Offset, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let (shared, dir) = (&self.shared, &self.dir);
        let first = self.segments.partition_point(|segment| segment.base <= self.sync.durable).saturating_sub(1);
        let synced = self.segments[first..].iter().try_for_each(|segment| segment.file(shared, dir)?.sync());
        let synced = synced.and_then(|()| shared.disk.sync_dir(dir)).and_then(|()| shared.disk.sync_dir(&shared.root));
        synced.map_err(|error| shared.to_append_error(&lasting_sync(error)))?;
        self.sync.journaled = self.end;
        Ok(self.durable())
    }

    /// Cancels the current job, because the files are going to change. If it is running, waits for it.
    pub(super) fn cancel_sync(&mut self) {
        (self.sync.indexed, self.sync.reached, self.sync.producers_lag) = (None, None, None);
        self.sync.generation += 1;
        *self.sync.cancelled.lock() = true;
    }

    /// Cancels the current job, unless it is running. Returns whether the log can be [deleted](Self::delete) without
    /// waiting for one. It must not be used for anything else then.
    pub fn try_cancel_sync(&mut self) -> bool {
        self.sync.cancelled.try_lock().map(|mut cancelled| *cancelled = true).is_some()
    }

    /// Syncs everything under the log's lock, and saves the new recovery point: above it, recovery treats a gap between
    /// two segments as a loss. Call this only after [`cancel_sync`](Self::cancel_sync).
    pub(super) fn sync_at_once(&mut self) -> Result<(), DiskError> {
        // The cancelled job may still return, with segments that it did not sync.
        let is_running = self.sync.running;
        self.sync.dir_made |= is_running;
        for pair in self.segments.windows(2).filter(|pair| pair[1].base > self.sync.durable) {
            let (base, next) = (pair[0].base, pair[1].base);
            if let Err(at) = self.sync.sealed.binary_search_by_key(&base, |sealed| sealed.base) {
                self.sync.sealed.insert(at, Sealed { base, next, producers: None });
            }
        }
        let job = self.job(SyncScope::Records)?;
        let result = job.run();
        let synced = self.sync_done(&job, result);
        self.sync.running = is_running;
        synced.map_err(|error| DiskError::new("flush", &self.dir, error.into_io()))?;
        self.shared.save(Checkpoint::RecoveryPoint)
    }

    /// Closes the log, and writes the files of a clean stop: indexes, producers and epochs. Pass the result to
    /// [`LogDir::close`](crate::LogDir::close), which syncs everything together.
    ///
    /// # Errors
    /// [`AppendError::Offline`]: this is not a clean stop, and the next start recovers.
    pub fn stop(&mut self) -> Result<StoppedLog, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let _waiting = wait_in_shortage();
        let stopped = self.write_clean().map_err(|error| AppendError::Offline(self.shared.fail(&error)))?;
        self.closed = Some("it was stopped".into());
        Ok(stopped)
    }

    fn write_clean(&mut self) -> Result<StoppedLog, DiskError> {
        if let Some(retired) = self.end_cleaning()? {
            retired.remove()?;
        }
        self.record_epochs(self.end);
        let mut stopped = StoppedLog {
            partition: self.partition.clone(),
            start: self.start,
            must_save_start: match self.segments.first() {
                Some(first) if self.start != first.base => true,
                Some(_) if self.config.tiers.is_none() => false,
                _ => self.start > Offset::ZERO,
            },
            end: self.end,
            list_bounds: None,
            truncations: 0,
            unsynced: Vec::new(),
            unnamed: Vec::new(),
            unsynced_dir: None,
        };
        self.sync.list_changed |= self.list.take_deferred();
        self.sync.epochs_changed |= self.list.take_corrupt();
        if self.sync.clean && !self.sync.epochs_changed && !self.sync.list_changed || self.segments.is_empty() {
            return Ok(stopped);
        }
        if self.is_dir_deleted() {
            // The next start finds that the log ends before its recovery point.
            return Ok(stopped);
        }
        let (shared, dir) = (self.shared.clone(), self.dir.clone());
        // The next start can do without these files, but not without the last of the space.
        if !shared.make_room(KEPT_FOR_START.min(shared.space.reserve_bytes() / 4)) {
            return Err(DiskError::new("close", &dir, std::io::ErrorKind::StorageFull));
        }
        let put = |stopped: &mut StoppedLog, path: PathBuf, bytes: &[u8]| -> Result<(), DiskError> {
            write_file(&*shared.disk, &path, bytes)?;
            stopped.unsynced.push(path);
            Ok(())
        };
        let put_unnamed = |stopped: &mut StoppedLog, path: PathBuf, bytes: &[u8]| -> Result<(), DiskError> {
            put(stopped, temporary_path(&path), bytes)?;
            stopped.unnamed.push(path);
            Ok(())
        };
        for sealed in mem::take(&mut self.sync.sealed) {
            if let Some(producers) = &sealed.producers {
                put(&mut stopped, Kind::Snapshot.path(&dir, sealed.next), producers)?;
            }
        }
        for segment in &mut self.segments {
            if let Some(index) = segment.index_files(&shared, &dir)? {
                for (path, bytes) in index.files(&dir, segment.base) {
                    let is_there = put_index(&*shared.disk, &path, bytes)?.is_some();
                    stopped.unsynced.extend(is_there.then_some(path));
                }
                stopped.unsynced.push(Kind::Log.path(&dir, segment.base));
            }
        }
        if self.size() > 0 {
            put(&mut stopped, Kind::Snapshot.path(&dir, self.end), &self.producers.to_snapshot())?;
            if let Some(lineage) = self.shared.lineage() {
                let bytes = OwnFile::to_bytes(lineage, self.end, &self.producers);
                put_unnamed(&mut stopped, dir.join(OWN_FILE_NAME), &bytes)?;
            }
        }
        if mem::take(&mut self.sync.epochs_changed) {
            put_unnamed(&mut stopped, dir.join(epochs::FILE_NAME), &self.epochs.to_bytes())?;
        }
        if let Some(bytes) = self.list_at_shutdown() {
            put_unnamed(&mut stopped, dir.join(segment_list::FILE_NAME), &bytes)?;
            (stopped.list_bounds, stopped.truncations) = (self.list.bounds(), self.list.truncations());
        }
        stopped.unsynced_dir = Some(dir);
        Ok(stopped)
    }
}
