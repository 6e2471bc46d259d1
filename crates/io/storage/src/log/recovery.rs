//! Opens a log: finds its end and rebuilds its state, without trusting anything in its directory.
//!
//! After a clean stop, the files contain everything: the index of the active segment leads to its last few batches,
//! whose headers give the end. Otherwise, the segments from the *recovery point* on are read batch by batch, with their
//! checksums, and their indexes, epochs and producers are rebuilt. Everything below the recovery point is known to be
//! on disk. In the segment that contains the recovery point, the part below it is skipped as far as its index was saved
//! ([`index`]).
//!
//! What happens to a damaged batch depends on where it is ([`crate::scan::chain`]). Above the recovery point, the log
//! is truncated there, unless it has other replicas and the damage cannot be a torn write. Below it, nothing is
//! ever truncated, and the damage is recorded ([`super::holes`]).
//!
//! If no other program has used the directory ([`crate::manifest`]), a log that *ends* below its recovery point is
//! damaged too, because Milena lowers the recovery point before it shortens a log. The missing part is recorded as
//! damage, and the log continues at the recovery point. Apache Kafka works in the opposite order, so after it has used
//! the directory, this only lowers the recovery point. A log with other replicas is not opened at all in that state
//! ([`super::lost_end`]). After a crash of Apache Kafka, each log stays [`Foreign`] until it has been opened once.
//!
//! After a failed sync, batches above the recovery point may be in the page cache only, and no sync would write them.
//! They are written again before they are read ([`Shared::note_lost_writes`]).
//!
//! The [segment list](super::listed) shows which sealed segments are missing or have changed.
//!
//! Everything except the batches is a hint: if an index, a snapshot or an epoch file is missing or damaged, it is
//! rebuilt, and a warning is returned.
//!
//! Source: Kafka `LogLoader`, `LogSegment.recover`, `ProducerStateManager.truncateAndReload`.

use std::sync::Arc;

use protocol::types::{Offset, Timestamp, TopicPartition, Uuid};

use super::{AppendError, DiskError, Log, TruncateError, cleaning::CleaningState, moving::MoveState, sync::SyncState};
use crate::{
    LogConfig,
    checkpoint::Checkpoint,
    disk::{pass_missing, write_file},
    epochs::{self, EpochTrust, LeaderEpochs},
    log_dir::is_metadata,
    manifest::Foreign,
    names::{Kind, future_dir_name},
    producer_state::{ProducerStates, RejectedFirstBatches, Verifications},
    scan::{Flaw, anchors::Layout, chain::Hole},
    segment_list::{Listed, SegmentList},
    shared::Shared,
};

mod directory;
mod error;
mod index;
mod leader_epochs;
mod producers;
mod reload;
mod scan;
mod segments;

pub(super) use directory::Listing;
pub use error::{OpenError, OpenWarning};
pub(super) use leader_epochs::EpochConflict;

/// The largest small file of Kafka's or ours that is read.
pub(super) const SMALL_FILE_MAX: u64 = 256 << 20;

/// What is known about a log before it is opened.
#[derive(Debug)]
pub(crate) struct OpenInput {
    pub(crate) partition: TopicPartition,
    /// Set for a copy that will replace a log in another log directory: the id in its name.
    pub(crate) future: Option<Uuid>,
    pub(crate) topic_id: Uuid,
    pub(crate) config: LogConfig,
    /// Whether the directory exists.
    pub(crate) exists: bool,
    /// Whether the last process stopped cleanly.
    pub(crate) clean: bool,
    pub(crate) foreign: Option<Foreign>,
    /// Whether to fail with [`OpenError::LostEnd`] instead of recording a missing end as damage.
    pub(crate) is_replicated: bool,
    /// Whether the owner has accepted that the log ends at its recovery point.
    pub(crate) is_shortened: bool,
    /// Whether all batches beyond the recovery point are known to be corrupt, which their checksums may not show.
    pub(crate) has_corrupt_tail: bool,
    /// Whether the manifest expects a segment list, which has checksums for the indexes after a clean stop.
    pub(crate) expects_list: bool,
    /// Whether the operator has deleted the recovery points.
    pub(crate) checks_everything: bool,
    /// The lineage, if our own files in this directory can be trusted.
    pub(crate) lineage: Option<Uuid>,
    /// From the checkpoint.
    pub(crate) recovery_point: Offset,
    /// From the checkpoint.
    pub(crate) start: Option<Offset>,
    pub(crate) now: Timestamp,
}

impl Log {
    pub(crate) fn open(shared: &Arc<Shared>, mut input: OpenInput) -> Result<(Self, Vec<OpenWarning>), OpenError> {
        let start = input.start.unwrap_or(Offset::ZERO);
        let is_leaving = input.future.is_none() && shared.books.lock().leaving.contains(&input.partition);
        let mut log = Self {
            shared: shared.clone(),
            dir: shared.root.join(match input.future {
                Some(unique) => future_dir_name(&input.partition, unique),
                None => input.partition.to_string(),
            }),
            name_claim: shared.claim_name(&input.partition)?,
            partition: input.partition.clone(),
            topic_id: input.topic_id,
            config: input.config,
            segments: Vec::new(),
            start,
            unverified_start: None,
            list: Arc::new(match is_metadata(&input.partition) {
                true => SegmentList::closed(),
                false => {
                    let listed = Listed { truncations: shared.truncations(&input.partition), ..Listed::default() };
                    SegmentList::new(input.partition.clone(), listed, false, None)
                }
            }),
            copied: Offset::ZERO,
            found: Offset::ZERO,
            end: start,
            epochs: LeaderEpochs::default(),
            epoch_trust: EpochTrust::default(),
            gapless_from: start,
            fresh_from: [start; 2],
            purged: Offset::ZERO,
            stale: Default::default(),
            skipped_hole: Offset::ZERO,
            producers: ProducerStates::default(),
            verifications: Verifications::default(),
            rejected_first_batches: RejectedFirstBatches::default(),
            sync: SyncState {
                dir_name: input.partition.to_string().into(),
                durable: start,
                clean: input.clean,
                ..SyncState::default()
            },
            cleaning: CleaningState::default(),
            moving: MoveState::new(is_leaving),
            retiring: super::retired::Retiring::default(),
            future: input.future,
            rewritten: 0,
            preserved: Default::default(),
            closed: None,
        };
        let mut warnings = Vec::new();
        if input.exists {
            log.load(&mut input, &mut warnings).inspect_err(|error| {
                if matches!(error, OpenError::Disk(error) if !error.is_full() && !error.is_bad_sector()) {
                    shared.note_lost_writes();
                }
            })?;
        }
        if input.foreign.is_some() {
            log.adopt()?;
        }
        log.fresh_from = [log.end; 2];
        shared.books.lock().suspended.remove(&input.partition);
        if is_leaving {
            // Not earlier: if the disk is full, the log is opened again later.
            shared.books.lock().leaving.remove(&input.partition);
        }
        Ok((log, warnings))
    }

    fn load(&mut self, input: &mut OpenInput, warnings: &mut Vec<OpenWarning>) -> Result<(), OpenError> {
        self.check_topic_id(warnings)?;
        if self.future.is_none() {
            self.shared.note_owner(&self.partition, self.topic_id)?;
        }
        let mut listing = self.list_files()?;
        self.epochs = self.load_epochs(warnings)?;
        let expected = self.load_list(input, &mut listing, warnings)?;
        let input = &*input;
        // The segment is gone, and a new one with the same offset must not use its indexes.
        for (_, path) in listing.indexes.iter().filter(|(base, _)| listing.bases.binary_search(base).is_err()) {
            self.shared.disk.unlink(path)?;
        }
        // After a kill, names may only be in the page cache, including that of the directory.
        (self.sync.names_changed, self.sync.dir_made) = (!input.clean, !input.clean);
        let recovery_point = input.recovery_point;
        let Some(&last) = listing.bases.last() else {
            if input.lineage.is_some() && recovery_point > self.start {
                return Err(OpenError::Missing { dir: self.dir.clone() });
            }
            if !input.clean {
                // A kill may have interrupted `restart` before this sync. Its segments must not return later.
                self.shared.disk.sync_dir(&self.dir)?;
            }
            if !self.epochs.entries().is_empty() {
                // New records may have an older epoch than the removed ones.
                pass_missing(self.shared.disk.unlink(&self.dir.join(epochs::FILE_NAME)))?;
                (self.epochs, self.sync.epochs_changed) = (LeaderEpochs::default(), true);
            }
            self.epoch_trust = EpochTrust::default();
            self.shared.forget_epochs(&self.partition);
            self.list.reset(&self.shared, &self.dir)?;
            return Ok(self.remove_legacy_files(&listing)?);
        };
        let stored_epochs = self.epochs.clone();
        self.gapless_from = expected.listed.gapless_from.unwrap_or(Offset(i64::MAX));
        let loaded = self.load_segments(input, &listing.bases, &expected.listed, warnings)?;
        if !is_metadata(&self.partition) {
            self.complete_epochs(stored_epochs, input)?;
            self.confirm_last_epoch()?;
        }
        if !input.clean {
            self.restore_earlier_epochs()?;
        }
        let may_diverge = self.resolve_conflict(&expected.conflict, input)?;
        let lost = self.find_lost_end(input, may_diverge);
        if let Some(lost) = lost.filter(|_| input.is_replicated) {
            return Err(OpenError::LostEnd(lost));
        }
        if input.has_corrupt_tail {
            self.shared.set_checkpoint(Checkpoint::RecoveryPoint, &self.partition, Some(recovery_point));
            self.shared.save(Checkpoint::RecoveryPoint)?;
        }
        for path in &loaded.stale_files {
            pass_missing(self.shared.disk.unlink(path))?;
            (self.sync.names_changed, self.sync.list_changed) = (true, true);
        }
        if self.end < recovery_point && input.lineage.is_some() {
            self.note_missing(recovery_point);
        }
        self.compare_with_list(expected, input, &listing, warnings)?;
        let first = self.segments[0].base;
        match (self.config.tiers, input.start) {
            // The first segments of a tiered log may be elsewhere.
            (Some(_), Some(_)) => {}
            // If the checkpoint was lost, the epochs know where it begins. Otherwise all its copies would be deleted.
            (Some(_), None) => self.start = self.epochs.entries().first().map_or(first, |epoch| epoch.start.min(first)),
            (None, saved) => {
                self.start = self.start.max(first);
                if saved.is_some_and(|saved| saved < first) && self.future.is_none() {
                    // If the topic is tiered later, the next start believes the checkpoint.
                    self.shared.set_checkpoint(Checkpoint::LogStart, &self.partition, Some(first));
                }
            }
        }
        self.sync.durable = recovery_point.clamp(first, self.end);
        self.record_epochs(self.sync.durable.max(self.start));
        if self.shared.checkpoint(Checkpoint::RecoveryPoint, &self.partition).unwrap_or_default() < recovery_point {
            // The segment list has raised it.
            self.set_recovery_point(self.sync.durable);
        }
        if self.start > self.end {
            // The remaining records had been deleted before the rest of the log was lost.
            let (start, now) = (self.start, input.now);
            return self.truncate_fully(start, now).map_err(|error| {
                let source = match error {
                    TruncateError::NotNow(AppendError::DiskFull) => std::io::ErrorKind::StorageFull.into(),
                    error => std::io::Error::other(error.to_string()),
                };
                OpenError::Disk(DiskError::new("restart", &self.dir, source))
            });
        }
        if self.segments.last().is_some_and(|active| active.is_damaged() && active.base < self.end) {
            // Do not append new records after damage in the same file: a reader that does not know about the damage
            // would stop there.
            match self.roll(self.end, input.now) {
                Err(AppendError::Offline(reason)) => {
                    let error = std::io::Error::other(reason.to_string());
                    return Err(DiskError::new("create a segment in", &self.dir, error).into());
                }
                // Unless the disk is full.
                _ => self.sync.clean = false,
            }
        }
        // A log whose records are all deleted keeps its last epoch, by which a leader sees whether they were its own.
        let is_emptied = self.start == self.end && self.end > Offset::ZERO && !is_metadata(&self.partition);
        self.sync.epochs_changed |= self.epochs.truncate_end(self.end.plus(i64::from(is_emptied)));
        self.sync.epochs_changed |= self.epochs.truncate_start(self.start);
        let snapshots = self.tidy_snapshots(std::mem::take(&mut listing.snapshots), input.clean)?;
        // Only what an earlier run has left stale. The rest is being rebuilt right now.
        let is_stale = self.stale.get().is_some();
        self.load_producers(&snapshots, input.lineage, warnings)?;
        self.load_aborted(&snapshots)?;
        if is_stale {
            self.reload_stale()?;
        }
        self.remove_legacy_files(&listing)?;
        self.shared.take_damage_of(&self.partition);
        warnings.extend(self.damage().into_iter().map(OpenWarning::Damaged));
        if self.needs_repair() || self.stale.get().is_some() {
            self.shared.suspect(&self.dir, None);
        }
        self.producers.remove_expired(input.now, self.config.producer_id_expiration_ms);
        // The snapshot at the start of a segment is synced, and may be the only record of an open transaction.
        let is_saved = || super::snapshots::read(&self.shared, &self.dir, last).map(|found| found.is_some());
        if !input.clean && self.size() > 0 && (last < self.end || last == self.end && !is_saved()?) {
            let path = Kind::Snapshot.path(&self.dir, self.end);
            match write_file(&*self.shared.disk, &path, &self.producers.to_snapshot()) {
                // This file only saves work later. Without it, the log can be read although the disk is full.
                Err(error) if error.is_full() => pass_missing(self.shared.disk.unlink(&path))?,
                written => drop(written?),
            }
        }
        if loaded.keeps_gap && self.future.is_none() {
            // The next start trusts the log, and would end the log at that gap.
            self.sync_at_once()?;
        }
        Ok(())
    }

    /// Ends the recovery of a foreign log. Later starts apply our own rules to it.
    fn adopt(&self) -> Result<(), DiskError> {
        if self.shared.checkpoint(Checkpoint::RecoveryPoint, &self.partition) > Some(self.end) {
            // The log would seem to have lost its end.
            self.set_recovery_point(self.end);
        }
        // An attempt that found the disk full may have changed the recovery point only in memory.
        self.shared.save_for(Checkpoint::RecoveryPoint, &self.partition, self.end)?;
        self.shared.adopt(&self.partition)
    }

    /// Records everything between the end of the log and its recovery point as damage.
    fn note_missing(&mut self, recovery_point: Offset) {
        let active = self.segments.last_mut().expect("there is one");
        let (positions, offsets) = (active.size..active.size, self.end..recovery_point);
        active.note_hole(Hole { positions, offsets, flaw: Flaw::Missing });
        self.end = recovery_point;
    }

    /// Whether compaction may have removed batches from the middle.
    pub(super) fn may_have_gaps(&self) -> bool {
        self.config.compact || self.shared.checkpoint(Checkpoint::Cleaner, &self.partition).is_some()
    }

    /// What the active segment's index shows about [`gapless_from`](Self::gapless_from).
    pub(super) fn gapless_tail(&self) -> Offset {
        let active =
            self.segments.last().filter(|active| active.layout() == Layout::Contiguous && !active.is_damaged());
        active.map_or(self.end, |active| active.base)
    }
}
