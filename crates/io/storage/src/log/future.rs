//! A copy of a log in another log directory, until it replaces the log (Kafka's *future replica*).
//!
//! It has the same batches, and therefore the same offsets, epochs, producers and aborted transactions; only the
//! boundaries of segments can differ. It belongs to the code that moves the log, and has no readers. Before
//! [`Log::switch`] it does not count, so if anything is wrong with it, it is discarded.
//!
//! [`super::moving`] describes how it is created and how it gets its final name.

use std::{io::ErrorKind, path::Path, sync::Arc};

use protocol::{
    records::next_stored,
    types::{Offset, Timestamp},
};

use super::{
    AppendError, DeletedDir, DiskError, FileRange, Log, ReadError, StoppedLog, SyncScope, TruncateError,
    moving::{CopyStep, What},
    recovery::SMALL_FILE_MAX,
    set_aside::{SetAsideCopy, SetAsideStep},
};
use crate::{
    checkpoint::Checkpoint,
    disk::{read_file, replace_file, write_file},
    manifest::Change,
    names::Kind,
    producer_state::{OWN_FILE_NAME, OwnFile, ProducerStates},
    segment::Segment,
};

/// The most bytes that may be unsynced, so that the last sync is short.
const UNSYNCED_BYTES_MAX: u64 = 64 << 20;

/// Why a copy cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyError {
    /// The log cannot be read: its disk failed, a part of it is damaged, or it was deleted or stopped.
    #[error("the log cannot be copied: {0}")]
    Source(ReadError),
    /// The copy cannot be written. It [may work later](AppendError::may_pass).
    #[error("the copy cannot be written: {0}")]
    Target(AppendError),
    /// A file that the log has set aside cannot be read. Only an operator may give it up.
    #[error("{0}; move that file out of the partition's directory, and try again")]
    SetAside(Arc<str>),
}

impl From<ReadError> for CopyError {
    fn from(error: ReadError) -> Self {
        Self::Source(error)
    }
}

impl From<AppendError> for CopyError {
    fn from(error: AppendError) -> Self {
        Self::Target(error)
    }
}

impl From<TruncateError> for CopyError {
    fn from(error: TruncateError) -> Self {
        Self::Target(error.into())
    }
}

/// A copy of a log in another log directory. See the [module](self).
#[derive(Debug)]
pub struct FutureLog {
    pub(super) log: Log,
    /// Whether its content has been compared with the log.
    pub(super) is_known: bool,
    /// Set once it is on disk, with this start.
    pub(super) settled: Option<Offset>,
    /// Where it still has to be truncated.
    pub(super) cut_to: Option<Offset>,
    pub(super) set_aside: SetAsideCopy,
    unsynced: u64,
    /// The batch at this offset could not be read: either it was being truncated, or it is damaged.
    suspect: Option<Offset>,
}

impl FutureLog {
    pub(crate) fn new(mut log: Log, is_known: bool) -> Self {
        // An earlier run may have ended before a sync.
        (log.sync.names_changed, log.sync.dir_made) = (log.has_dir(), log.has_dir());
        Self {
            log,
            is_known,
            settled: None,
            cut_to: None,
            set_aside: SetAsideCopy::default(),
            unsynced: 0,
            suspect: None,
        }
    }

    /// The end of the copy.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.log.end
    }

    /// Whether it is [suspended](Log::is_suspended). It then has to be dropped and opened again.
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        self.log.is_suspended()
    }

    /// The size of the copy.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.log.size()
    }

    /// Does what [`Log::copy_step`] returned, without the log's lock.
    ///
    /// # Returns
    /// The number of bytes copied.
    ///
    /// # Errors
    /// After [`CopyError::Target`] with a full disk it may work later. After any other error, the move has to end.
    pub fn apply(&mut self, step: CopyStep, now: Timestamp) -> Result<u64, CopyError> {
        let mut copied = 0;
        match step.what {
            What::Nothing | What::Wait => {}
            What::Restart { at, cleaned, snapshot } => {
                let _waiting = self.log.begin_cut()?;
                self.settled = None;
                // Do this before there are gaps.
                let (shared, partition) = (&self.log.shared, &self.log.partition);
                shared.set_checkpoint(Checkpoint::Cleaner, partition, cleaned);
                self.on_disk(shared.save(Checkpoint::Cleaner))?;
                self.log.truncate_fully(at, now)?;
                if self.log.segments.is_empty() {
                    return Err(AppendError::DiskFull.into());
                }
                self.copy_snapshot(at, &snapshot)?;
                self.is_known = true;
            }
            What::Cut(to) => {
                // The log tells of a truncation only once, so the copy must remember it until it has followed.
                (self.settled, self.cut_to) = (None, Some(to));
                self.log.truncate_to(to)?;
                self.cut_to = None;
            }
            What::Append(range, verification) => {
                // The copy would record a corrupt leader epoch or base offset as the right one.
                let is_intact = verification.is_none_or(|mut verification| verification.verify());
                copied = self.append(&range, is_intact, now)?;
            }
            What::Skip(to) => {
                self.log.roll(to, now)?;
                self.log.end = to;
            }
            What::SetAside(step) => return self.copy_set_aside(&step),
        }
        self.log.advance_start(step.start.min(self.log.end))?;
        Ok(copied)
    }

    fn copy_set_aside(&mut self, step: &SetAsideStep) -> Result<u64, CopyError> {
        match self.set_aside.advance(step, &self.log.shared, &self.log.dir) {
            Err(error) if error.path.starts_with(&step.dir) && !error.is_shortage() => {
                // The log may have renamed, deleted or rewritten that file meanwhile.
                let has_changed = error.is_missing() || error.source.kind() == ErrorKind::UnexpectedEof;
                if has_changed { Ok(0) } else { Err(CopyError::SetAside(error.to_string().into())) }
            }
            copied => Ok(self.on_disk(copied)?),
        }
    }

    /// Copies the state of producers from before the first batch.
    fn copy_snapshot(&mut self, at: Offset, snapshot: &Path) -> Result<(), AppendError> {
        let disk = &*self.log.shared.disk;
        // If it cannot be read, the log does not use it either.
        let Ok(bytes) = read_file(disk, snapshot, SMALL_FILE_MAX) else { return Ok(()) };
        let Ok(producers) = ProducerStates::from_snapshot(&bytes) else { return Ok(()) };
        let written = write_file(disk, &Kind::Snapshot.path(&self.log.dir, at), &bytes);
        self.on_disk(written.and_then(|file| file.sync()))?;
        (self.log.producers, self.log.sync.producers_lag) = (producers, None);
        Ok(())
    }

    fn append(&mut self, range: &FileRange, is_intact: bool, now: Timestamp) -> Result<u64, CopyError> {
        if !self.log.shared.space.has_spare(range.len) {
            return Err(AppendError::DiskFull.into());
        }
        // If the file was truncated in the meantime, it is too short or has other content.
        let bytes = if is_intact { range.read().unwrap_or_default() } else { Vec::new() };
        let mut rest = &bytes[..];
        while let Ok(Some((batch, behind))) = next_stored(rest)
            && batch.crc_is_valid()
        {
            rest = behind;
        }
        let whole = bytes.len() - rest.len();
        if whole == 0 {
            let base = self.log.end;
            return match self.suspect.replace(base) {
                Some(before) if before == base => Err(ReadError::Corrupt { base }.into()),
                // The next step shows what happened to the log.
                _ => Ok(0),
            };
        }
        self.suspect = None;
        self.log.append_as_follower(&bytes[..whole], now)?;
        self.unsynced += whole as u64;
        Ok(whole as u64)
    }

    fn on_disk<T>(&self, result: Result<T, DiskError>) -> Result<T, AppendError> {
        result.map_err(|error| self.log.shared.to_append_error(&error))
    }

    /// Syncs the copy if there is much unsynced data or a segment is full, and removes segments that the log no longer
    /// has.
    ///
    /// # Errors
    /// The same as [`Log::sync_done`] and [`Log::retire_segments`].
    pub fn sync_if_due(&mut self, now: Timestamp) -> Result<(), AppendError> {
        if self.unsynced < UNSYNCED_BYTES_MAX && self.log.sync.sealed.is_empty() {
            return Ok(());
        }
        self.sync(SyncScope::Records)?;
        if let Some(retired) = self.log.retire_segments(now, self.log.end)? {
            self.on_disk(retired.rename().and_then(|()| retired.remove_gently(&|| true)))?;
        }
        Ok(())
    }

    fn sync(&mut self, scope: SyncScope) -> Result<(), AppendError> {
        self.unsynced = 0;
        while let Some(job) = self.log.sync_job(scope)? {
            let result = job.run();
            self.log.sync_done(&job, result)?;
        }
        Ok(())
    }

    /// Writes all of it to disk, including what a start needs to know. Call this after [`Log::prepare_switch`], without
    /// the log's lock.
    ///
    /// # Errors
    /// The same as [`Log::sync_done`].
    pub fn settle(&mut self) -> Result<(), AppendError> {
        let log = &self.log;
        if !log.segments.is_empty()
            && let Some(lineage) = log.shared.lineage()
        {
            // The batches are not enough: some producers have none left.
            let bytes = OwnFile::to_bytes(lineage, log.end, &log.producers);
            self.on_disk(replace_file(&*log.shared.disk, &log.dir.join(OWN_FILE_NAME), &bytes))?;
        }
        self.sync(SyncScope::Records)?;
        if let Some(active) = self.log.segments.last() {
            // An earlier run may have truncated it, and ended before that was synced.
            let file = active.file(&self.log.shared, &self.log.dir);
            self.on_disk(file.and_then(|file| file.sync()))?;
            self.on_disk(self.log.shared.disk.sync_dir(&self.log.dir))?;
        } else if self.log.has_dir() {
            // Without records, no sync has made the directory's name durable.
            self.on_disk(self.log.shared.disk.sync_dir(&self.log.shared.root))?;
        }
        let Log { shared, partition, list, .. } = &self.log;
        if shared.list_bounds(partition).is_none() {
            // An empty log saves no list, which would record the count.
            self.on_disk(shared.set_truncations(partition, list.truncations()))?;
        }
        for kind in [Checkpoint::RecoveryPoint, Checkpoint::LogStart, Checkpoint::Cleaner] {
            self.on_disk(self.log.shared.save(kind))?;
        }
        self.settled = Some(self.log.start);
        Ok(())
    }

    /// Closes it like a clean stop; the next start continues with it. Pass the result to
    /// [`LogDir::close`](crate::LogDir::close) of its directory.
    ///
    /// # Errors
    /// The same as [`Log::stop`].
    pub fn stop(mut self) -> Result<StoppedLog, AppendError> {
        self.log.stop()
    }

    /// Discards it; `None` if it never had a directory.
    ///
    /// # Errors
    /// The same as [`Log::delete`].
    pub fn delete(mut self) -> Result<Option<DeletedDir>, AppendError> {
        let unique = self.log.future.expect("a copy has its id");
        self.log.delete(unique)
    }
}

impl Log {
    /// Whether there is a directory.
    pub(super) fn has_dir(&self) -> bool {
        let books = self.shared.books.lock();
        match self.future {
            Some(_) => books.futures.contains_key(&self.partition),
            None => books.dirs.contains(&self.partition),
        }
    }

    /// Whether jobs may use the paths of its files without the lock. Until a move has ended, they are about to change.
    pub(super) fn has_final_name(&self) -> bool {
        self.future.is_none()
    }

    pub(super) fn note_dir_made(&self) -> Result<(), DiskError> {
        match self.future {
            Some(unique) => {
                self.shared.books.lock().futures.insert(self.partition.clone(), unique);
                Ok(())
            }
            None => self.shared.record(Change::Made(&self.partition, self.topic_id)),
        }
    }

    pub(super) fn note_dir_removed(&self) -> Result<(), DiskError> {
        match self.future {
            Some(_) => {
                let mut books = self.shared.books.lock();
                books.futures.remove(&self.partition);
                // The files of the checkpoints still have its offsets, under the partition's name.
                books.vacate(&self.partition);
                Ok(())
            }
            None => self.shared.record(Change::Removed(&self.partition)),
        }
    }

    /// Renames the copy to the name of the log that it replaces.
    pub(super) fn take_name(&mut self) -> Result<(), DiskError> {
        let dir = self.shared.root.join(self.partition.to_string());
        if self.has_dir() {
            self.shared.free_name(&self.partition)?;
            self.shared.disk.rename(&self.dir, &dir)?;
            self.shared.books.lock().futures.remove(&self.partition);
            self.shared.record_moved(&self.partition, self.topic_id)?;
            // The next sync also makes the new name durable.
            self.sync.dir_made = true;
        }
        (self.dir, self.future) = (dir, None);
        self.segments.iter_mut().for_each(Segment::reopen);
        Ok(())
    }
}
