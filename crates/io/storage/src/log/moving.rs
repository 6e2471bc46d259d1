//! Moves a log to another log directory, from the view of the original log.
//!
//! A copy grows in the other directory ([`FutureLog`]) until it is complete. Then it replaces the log:
//!
//! ```text
//!  where the log is            where it goes
//!  orders-0                    orders-0.<id>-future      this is the log; a start continues or deletes the copy
//!  orders-0.<id>-delete        orders-0.<id>-future      decided: the copy is the log, and a start renames it
//!  orders-0.<id>-delete        orders-0
//! ```
//!
//! A single rename decides, and the same id on both sides shows that they belong together. So at any moment there is
//! exactly one log. It always contains everything that was acknowledged, because
//!
//! 1. no sync begins in the log during the last sync of the copy ([`Log::prepare_switch`], [`FutureLog::settle`]), so
//!    nothing is durable in only one of them;
//! 2. the last few batches are copied under the log's lock, where the first rename happens too ([`Log::switch`]), so no
//!    append can come in between;
//! 3. in the new log, no sync begins before that rename is on disk ([`Switch::run`]) and the second one is done
//!    ([`Log::switched`]); and the old files are deleted only once that is on disk too ([`Switch::finish`]).
//!
//! During a move, the log is not compacted: if a tombstone were removed before it was copied, the record that it
//! deleted would come back. If the log is truncated, it remembers how far, and the copy is truncated too.
//!
//! Source: Kafka `ReplicaAlterLogDirsThread`, `LogManager.replaceCurrentWithFutureLog`; KIP-113. Kafka renames the copy
//! first, and if it dies between the two renames, it leaves two logs and does not start.

use std::{
    mem,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use protocol::{
    records::{BatchHeader, HEADER_SIZE},
    types::{Offset, Timestamp, TopicPartition},
};

use super::{AppendError, CopyError, DeletedDir, FileRange, FutureLog, Log, ReadError, Scrub, set_aside::SetAsideStep};
use crate::{
    cache::ReaderKind, checkpoint::Checkpoint, disk::wait_in_shortage, manifest::Change, names::Kind, scan::Found,
    shared::Shared,
};

/// The most that may be copied under the log's lock.
const TAIL_BYTES_MAX: u32 = 256 << 10;

/// The state of a log's move.
#[derive(Debug, Default)]
pub(super) struct MoveState {
    /// Whether the log is being moved, and must not be compacted.
    pub(super) is_under_way: bool,
    /// The lowest offset at which the log was truncated since the copy last asked.
    cut_to: Option<Offset>,
    /// Whether no sync may begin.
    pub(super) holds_syncs: bool,
}

impl MoveState {
    pub(super) fn new(is_under_way: bool) -> Self {
        Self { is_under_way, ..Self::default() }
    }

    pub(super) fn cut(&mut self, to: Offset) {
        if self.is_under_way {
            self.cut_to = Some(self.cut_to.map_or(to, |known| known.min(to)));
        }
    }
}

/// What a copy needs next; pass it to [`FutureLog::apply`].
#[derive(Debug)]
pub struct CopyStep {
    /// The start of the log.
    pub(super) start: Offset,
    pub(super) what: What,
}

#[derive(Debug)]
pub(super) enum What {
    /// The copy is complete.
    Nothing,
    /// A compaction or a repair has to end first.
    Wait,
    /// The content of the copy is useless.
    Restart {
        /// Where to start again.
        at: Offset,
        /// How far the log is compacted.
        cleaned: Option<Offset>,
        /// The producer snapshot from which the log would rebuild its state, if there is one.
        snapshot: PathBuf,
    },
    /// The copy differs from the log from this offset on.
    Cut(Offset),
    /// The next batches, and how to verify them. The last one may be incomplete.
    Append(FileRange, Option<Box<Scrub>>),
    /// There are no more batches, but offsets that were assigned.
    Skip(Offset),
    /// The copy may lack files that the log has set aside.
    SetAside(SetAsideStep),
}

impl CopyStep {
    /// Whether the copy was complete at that moment.
    #[must_use]
    pub fn is_level(&self) -> bool {
        matches!(self.what, What::Nothing)
    }

    /// Whether there is nothing to do yet.
    #[must_use]
    pub fn is_wait(&self) -> bool {
        matches!(self.what, What::Wait)
    }
}

/// Why a copy has not replaced its log.
#[derive(Debug, thiserror::Error)]
#[error("{}", .error.as_ref().map_or_else(|| "the copy is not complete yet".to_owned(), ToString::to_string))]
pub struct SwitchError {
    /// The copy, to continue with or to discard.
    pub future: Box<FutureLog>,
    /// What failed; `None` if you only have to try again, starting with [`Log::copy_step`].
    pub error: Option<CopyError>,
}

/// A log that has replaced another one. Its names still have to be written to disk: call [`run`](Self::run),
/// [`Log::switched`] and [`finish`](Self::finish).
#[derive(Debug)]
#[must_use = "nothing of the log becomes durable until `Log::switched`"]
pub struct Switch {
    partition: TopicPartition,
    from: Arc<Shared>,
    to: Arc<Shared>,
    has_dir: bool,
    old: Option<DeletedDir>,
}

impl Switch {
    /// Makes sure that the old log is not found again. Waits for the disk, and needs no lock.
    ///
    /// If its directory fails, that goes offline, and the new log continues.
    pub fn run(&self) {
        let _waiting = wait_in_shortage();
        if self.old.is_some()
            && let Err(error) = self.from.sync_names()
        {
            self.from.fail(&error);
        }
    }

    /// Does the same for the name of the new log. Waits for the disk, and needs no lock.
    ///
    /// # Returns
    /// The old directory, to delete once it has no more readers.
    ///
    /// # Errors
    /// [`AppendError::Offline`]: the new log's directory is offline until the node restarts.
    pub fn finish(self) -> Result<Option<DeletedDir>, AppendError> {
        if self.has_dir {
            let _waiting = wait_in_shortage();
            let synced = self.to.disk.sync_dir(&self.to.root);
            let noted = synced.and_then(|()| self.to.record(Change::Durable(&self.partition)));
            noted.map_err(|error| AppendError::Offline(self.to.fail(&error)))?;
        }
        Ok(self.old)
    }
}

impl Log {
    /// Starts or resumes a move. From now on the log is not compacted, until [`Log::end_move`].
    pub fn begin_move(&mut self) {
        self.moving = MoveState::new(true);
        if let Some(cancelled) = self.cleaning.cancelled.upgrade() {
            cancelled.store(true, Ordering::Release);
        }
    }

    /// Ends a move that is not complete. Syncs may be waiting.
    pub fn end_move(&mut self) {
        self.moving = MoveState::default();
    }

    /// What `future` needs next: at most `bytes_max` of batches, but at least one.
    ///
    /// # Errors
    /// The same as [`Log::read`]. A move cannot get past a hole until it is repaired.
    pub fn copy_step(&mut self, future: &mut FutureLog, bytes_max: u32) -> Result<CopyStep, ReadError> {
        self.check_open().map_err(ReadError::Offline)?;
        let cut = self.moving.cut_to.take().into_iter().chain(future.cut_to).min().filter(|to| *to < future.end());
        let version = self.preserved.version;
        let what = match cut {
            Some(to) => What::Cut(to),
            None if future.set_aside.version != Some(version) => {
                What::SetAside(SetAsideStep { dir: self.dir.clone(), version, bytes_max })
            }
            None => self.next_step(future, bytes_max)?,
        };
        Ok(CopyStep { start: self.start, what })
    }

    fn next_step(&self, future: &mut FutureLog, bytes_max: u32) -> Result<What, ReadError> {
        // The copy rebuilds its transaction indexes from the first snapshot, and takes over the producers.
        if self.cleaning.swap.is_some() || self.missing_snapshot().is_some() {
            return Ok(What::Wait);
        }
        if self.segments.is_empty() && future.end() == self.end {
            return Ok(What::Nothing);
        }
        let base = self.segments.first().map_or(self.start, |first| first.base);
        // A start offset that was not saved goes back if the node dies.
        if future.log.segments.is_empty() || future.end() < base || future.log.start > self.local_start() {
            self.check_disk_result(self.check_snapshot(base))?;
            return Ok(if self.missing_snapshot().is_some() { What::Wait } else { self.restart_copy() });
        }
        if !future.is_known
            && let Some(what) = self.compare(future)?
        {
            return Ok(what);
        }
        if future.end() >= self.end {
            return Ok(What::Nothing);
        }
        let Some(read) = self.locate_range(future.end(), bytes_max, self.end, true, ReaderKind::Other)? else {
            return Ok(What::Skip(self.end));
        };
        let verification = self.scrub_for_read(&read)?.map(Box::new);
        Ok(What::Append(read.range, verification))
    }

    /// Whole segments are copied, even if the first records of one are deleted, so that both logs rebuild the same
    /// state from their batches.
    fn restart_copy(&self) -> What {
        let at = self.segments.first().map_or(self.start, |first| first.base);
        let cleaned = self.shared.checkpoint(Checkpoint::Cleaner, &self.partition);
        What::Restart { at, cleaned, snapshot: Kind::Snapshot.path(&self.dir, at) }
    }

    /// What to do with a copy from an earlier run of the node; `None` if it can continue where it ended.
    ///
    /// Since then, the log may have lost its end, or may have been truncated and got other records in a later epoch.
    ///
    /// Source: Kafka `AbstractFetcherThread.getOffsetTruncationState`, and KAFKA-16082.
    fn compare(&self, future: &mut FutureLog) -> Result<Option<What>, ReadError> {
        let of = |log: &Self| log.shared.checkpoint(Checkpoint::Cleaner, &log.partition);
        if of(self) != of(&future.log) {
            // The log may have removed tombstones that the copy never got.
            return Ok(Some(self.restart_copy()));
        }
        if let Some(last) = future.log.epochs.entries().last() {
            let known = self.epochs.end_offset_for(last.epoch, self.end);
            let to = match known {
                Some((epoch, end)) if epoch == last.epoch => end,
                Some((_, end)) => end.min(last.start),
                None => last.start,
            };
            if to < future.end() {
                return Ok(Some(What::Cut(to)));
            }
        }
        let last = future.log.header_before(future.end())?;
        let ours = self.header_before(future.end())?;
        if last.is_none() || last != ours {
            return Ok(Some(self.restart_copy()));
        }
        // A discard, or the repair of a compacted log, may have removed records that the copy still has.
        let size = |log: &Self| log.bytes_between(self.local_start(), future.end());
        if self.may_have_gaps() && size(self)? != size(&future.log)? {
            // While the log has holes, the copy may have the only intact records.
            return Ok(Some(if self.needs_repair() { What::Wait } else { self.restart_copy() }));
        }
        future.is_known = true;
        Ok(None)
    }

    /// The header of the batch that ends at `next`.
    fn header_before(&self, next: Offset) -> Result<Option<BatchHeader>, ReadError> {
        if next == Offset::ZERO {
            return Ok(None);
        }
        let Some(read) = self.locate_range(next.plus(-1), 1, self.end, true, ReaderKind::Other)? else {
            return Ok(None);
        };
        let mut bytes = [0; HEADER_SIZE];
        self.check_disk_result(read.range.file.read_at(read.range.position, &mut bytes))?;
        Ok(Found::read(0, &bytes).ok().map(|found| found.header).filter(|header| header.next_offset() == next))
    }

    /// Copies the small rest that `future` lacks, and the state of the log. Returns `false` if the rest is too large.
    fn complete(&mut self, future: &mut FutureLog, now: Timestamp) -> Result<bool, CopyError> {
        if self.moving.cut_to.is_some() || self.bytes_between(future.end(), self.end)? > u64::from(TAIL_BYTES_MAX) {
            return Ok(false);
        }
        loop {
            let step = self.copy_step(future, TAIL_BYTES_MAX)?;
            let is_level = match step.what {
                What::Nothing => true,
                What::Append(..) | What::Skip(_) => false,
                // These have to wait for the disk.
                What::Wait | What::Restart { .. } | What::Cut(_) | What::SetAside(_) => return Ok(false),
            };
            future.apply(step, now)?;
            if is_level {
                break;
            }
        }
        let cleaned = self.shared.checkpoint(Checkpoint::Cleaner, &self.partition);
        future.log.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, cleaned);
        future.log.epochs.clone_from(&self.epochs);
        (future.log.epoch_trust, future.log.purged) = (self.epoch_trust, self.purged);
        (future.log.unverified_start, future.log.sync.epochs_changed) = (self.unverified_start, true);
        future.log.list.inherit_truncations(self.list.truncations().max(self.shared.truncations(&self.partition)));
        future.log.skipped_hole = self.skipped_hole;
        // The copy has seen every batch, so its own state is better than a stale one.
        if !self.has_stale_producers() {
            future.log.producers.clone_from(&self.producers);
        }
        future.log.sync.producers_lag = None;
        future.log.begin_below(self.start);
        Ok(true)
    }

    /// Makes `future` equal to this log, if it lacks only a little. From now on no sync begins here, until it has
    /// replaced this log or the move ends; call [`FutureLog::settle`] next. A sync in progress makes no difference.
    ///
    /// # Returns
    /// `false` if it lacks too much. Then continue with [`Log::copy_step`]. Syncs may be waiting.
    ///
    /// # Errors
    /// The move has to end.
    pub fn prepare_switch(&mut self, future: &mut FutureLog, now: Timestamp) -> Result<bool, CopyError> {
        self.moving.holds_syncs = false;
        self.moving.holds_syncs = self.complete(future, now)?;
        Ok(self.moving.holds_syncs)
    }

    /// Allows syncs again after [`Log::prepare_switch`]. Syncs may be waiting.
    pub fn let_sync(&mut self) {
        self.moving.holds_syncs = false;
    }

    /// Replaces this log by `future`. `self` is then the new log, and the old directory has to be deleted.
    ///
    /// # Errors
    /// See [`SwitchError`]. If the rename failed, this log is offline, and the next start finds out which of the two it
    /// is.
    pub fn switch(&mut self, mut future: FutureLog, now: Timestamp) -> Result<Switch, SwitchError> {
        let is_settled = self.moving.holds_syncs && future.settled == Some(self.start);
        let is_ready = if is_settled { self.complete(&mut future, now) } else { Ok(false) };
        match is_ready {
            Ok(true) => {}
            other => {
                self.let_sync();
                return Err(SwitchError { future: Box::new(future), error: other.err() });
            }
        }
        assert!(future.log.durable() >= self.durable(), "what was promised to be durable stays so");
        let unique = future.log.future.expect("a copy has its id");
        let old = match self.yield_to_copy(unique) {
            Ok(old) => old,
            Err(AppendError::Offline(reason)) => {
                let error = Some(CopyError::Source(ReadError::Offline(reason)));
                return Err(SwitchError { future: Box::new(future), error });
            }
            Err(error) => {
                self.let_sync();
                return Err(SwitchError { future: Box::new(future), error: Some(error.into()) });
            }
        };
        let FutureLog { mut log, .. } = future;

        (log.config, log.copied, log.found) = (self.config, self.copied, self.found);

        log.preserved = mem::take(&mut self.preserved);
        log.verifications = mem::take(&mut self.verifications);
        log.rejected_first_batches = mem::take(&mut self.rejected_first_batches);
        log.moving = MoveState { holds_syncs: true, ..MoveState::new(true) };
        let before = mem::replace(self, log);
        Ok(Switch {
            partition: before.partition,
            from: before.shared,
            to: Arc::clone(&self.shared),
            has_dir: self.has_dir(),
            old,
        })
    }

    /// Gives a log that has replaced another one its final name, after [`Switch::run`]. From now on it is like all
    /// others. Syncs may be waiting.
    ///
    /// # Errors
    /// [`AppendError::Offline`].
    pub fn switched(&mut self) -> Result<(), AppendError> {
        self.moving = MoveState::default();
        self.check_open().map_err(AppendError::Offline)?;
        let _waiting = wait_in_shortage();
        self.take_name().map_err(|error| AppendError::Offline(self.shared.fail(&error)))
    }
}
