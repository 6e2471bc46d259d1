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

use std::{
    io::IoSlice,
    ops::Range,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use protocol::{
    bugs,
    types::{LeaderEpoch, Offset, Timestamp, TopicPartition, Uuid},
};

use super::{
    AppendError, DiskError, Log, TruncateError,
    cleaning::CleaningState,
    moving::MoveState,
    sync::{Sealed, SyncState},
    truncation::truncate_segment,
};
use crate::{
    LogConfig, active_index,
    checkpoint::Checkpoint,
    compaction::swap,
    disk::{DiskFile, TolerantFile, pass_missing, read_exact, read_file, write_file},
    epochs::{self, EpochCheck, EpochTrust, LeaderEpochs},
    index::PagedIndex,
    log_dir::is_metadata,
    manifest::Foreign,
    names::{FileName, Kind, future_dir_name, parse_file_name},
    producer_state::{ProducerStates, RejectedFirstBatches, Verifications},
    scan::{
        Flaw, Step, Walk,
        anchors::{Anchors, Layout},
        chain::{Chain, Cursor, Expected, Hole, Link, Unsynced},
    },
    segment::{Aborted, Segment, load_index},
    segment_list::{Listed, SegmentList},
    shared::Shared,
};

mod error;
mod index;
mod leader_epochs;
mod producers;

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

/// The result of reading a segment.
struct Scanned {
    segment: Segment,
    /// The offset after its last intact batch, or after any damage that follows.
    next: Offset,
    /// A torn tail, if the file did not end with an intact batch.
    flaw: Option<Flaw>,
    /// Whether a gap between its batches reaches the recovery point, or lies above it.
    has_unsynced_gap: bool,
    /// See [`SavedIndex::stale_files`](index::SavedIndex::stale_files).
    stale_files: Vec<PathBuf>,
}

/// What is left to do after the segments are loaded.
#[derive(Default)]
struct Loaded {
    /// Whether the log keeps another program's gap above the recovery point.
    keeps_gap: bool,
    /// They are kept while the log may still fail to open, because the next attempt needs their anchors.
    stale_files: Vec<PathBuf>,
}

/// The content of a partition's directory.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) bases: Vec<Offset>,
    /// The offsets of snapshots, oldest first.
    snapshots: Vec<Offset>,
    /// The offsets of [`FileName::Start`].
    pub(super) starts: Vec<Offset>,
    pub(super) has_quarantine: bool,
    /// The offset of [`FileName::DeferredList`].
    pub(super) deferred_list: Option<Offset>,
    /// The index files, with the base offsets of their segments.
    pub(super) indexes: Vec<(Offset, PathBuf)>,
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

    /// Compares `partition.metadata` with the topic id, and rewrites the file if it is missing or damaged.
    fn check_topic_id(&self, warnings: &mut Vec<OpenWarning>) -> Result<(), OpenError> {
        let path = self.dir.join(crate::PARTITION_METADATA);
        let (found, reason) = match read_file(&*self.shared.disk, &path, 1024) {
            Ok(bytes) => match crate::parse_partition_metadata(&bytes) {
                Some(found) if found == self.topic_id || self.topic_id.is_zero() => return Ok(()),
                Some(found) => {
                    let reason = format!(
                        "it contains topic ID {found}, but the directory belongs to topic ID {}",
                        self.topic_id
                    );
                    (Some(found), Some(reason))
                }
                None => (None, Some("it contains no topic ID".to_owned())),
            },
            Err(error) if error.source.kind() == std::io::ErrorKind::InvalidData => {
                (None, Some(error.source.to_string()))
            }
            Err(error) if error.is_missing() => {
                self.restore_dir()?;
                (None, None)
            }
            Err(error) => return Err(error.into()),
        };
        if self.topic_id.is_zero() {
            return Ok(());
        }
        let is_anothers = match self.future {
            Some(_) => found.is_some(),
            None => self.shared.is_anothers(&self.partition, found, self.topic_id)?,
        };
        if is_anothers {
            return Err(OpenError::OtherTopic { found });
        }
        warnings.extend(reason.map(|reason| OpenWarning::Ignored { path: path.clone(), reason }));
        write_file(&*self.shared.disk, &path, &crate::partition_metadata(self.topic_id))?;
        Ok(())
    }

    /// Lists the directory, and deletes files that are not needed.
    fn list_files(&mut self) -> Result<Listing, OpenError> {
        swap::recover(&*self.shared.disk, &self.dir)?;
        let mut listing = Listing::default();
        for entry in self.shared.disk.list(&self.dir)? {
            let path = self.dir.join(&entry.name);
            match parse_file_name(&entry.name) {
                FileName::Segment(base, Kind::Log) => listing.bases.push(base),
                FileName::Segment(offset, Kind::Snapshot) => listing.snapshots.push(offset),
                FileName::Segment(base, _) => listing.indexes.push((base, path)),
                FileName::Start(offset) => listing.starts.push(offset),
                FileName::DeferredList(first) => listing.deferred_list = listing.deferred_list.max(Some(first)),
                FileName::Leftover if bugs::on("leftovers-stay") => {}
                FileName::Leftover => self.shared.disk.unlink(&path)?,
                FileName::Basis(epoch, end) => self.load_basis((epoch, end))?,
                FileName::Outdated => self.preserved.has_outdated = true,
                FileName::Other => listing.has_quarantine |= entry.name == super::listed::QUARANTINE_FILE,
                FileName::Cleaned(_) | FileName::Swap(..) | FileName::SetAside => {}
            }
        }
        Ok(listing)
    }

    fn load_segments(
        &mut self,
        input: &OpenInput,
        bases: &[Offset],
        listed: &Listed,
        warnings: &mut Vec<OpenWarning>,
    ) -> Result<Loaded, OpenError> {
        let disk = self.shared.disk.clone();
        let (recovery_point, mut loaded) = (input.recovery_point, Loaded::default());
        let lacks_epochs = self.epochs.entries().is_empty();
        let scan_from = if input.clean {
            bases.len() - 1
        } else {
            // A segment that was sealed exactly at the recovery point may lack its indexes, unless it is listed.
            let last = bases.partition_point(|base| *base < recovery_point).saturating_sub(1);
            let seal = listed.segments.get(&bases[last]).filter(|seal| seal.checksums.is_some());
            let is_stored =
                seal.is_some_and(|seal| seal.next == recovery_point && bases.get(last + 1) == Some(&seal.next));
            last + usize::from(is_stored)
        };
        for (&base, &next) in bases[..scan_from].iter().zip(&bases[1..]) {
            let size = disk.size(&Kind::Log.path(&self.dir, base))?;
            let mut segment = Segment::stored(base, next, size, input.now);
            segment.may_have_gaps = self.may_have_gaps();
            let seal = listed.segments.get(&base).filter(|seal| seal.next == next);
            seal.and_then(|seal| seal.checksums).into_iter().for_each(|checksums| segment.set_checksums(checksums));
            if lacks_epochs {
                self.note_epochs(&segment, next)?;
            }
            self.segments.push(segment);
        }
        self.end = bases[scan_from];
        for (at, &base) in bases.iter().enumerate().skip(scan_from) {
            let path = Kind::Log.path(&self.dir, base);
            let size = disk.size(&path)?;
            // Compaction leaves gaps between segments too, but ours only once they are on disk.
            let is_gap_a_loss =
                || input.lineage.is_some() || is_metadata(&self.partition) || self.is_gap_ours(input, bases);
            let is_gap = base > self.end && at > scan_from && self.end >= recovery_point;
            let hole = is_gap && is_gap_a_loss();
            loaded.keeps_gap |= is_gap && !hole;
            let misplaced =
                base < self.end || hole || input.has_corrupt_tail && at > scan_from && base > recovery_point;
            let scanned = if misplaced {
                let flaw = Some(Flaw::Offsets { base, expected: self.end });
                let segment = Segment::found(base, input.now);
                Scanned { segment, next: self.end, flaw, has_unsynced_gap: false, stale_files: Vec::new() }
            } else {
                self.scan(base, size, bases.get(at + 1).copied(), lacks_epochs, input, listed)?
            };
            loaded.keeps_gap |= scanned.has_unsynced_gap && input.foreign.is_some();
            loaded.stale_files.extend(scanned.stale_files);
            let (next, position) = (scanned.next, scanned.segment.size);
            if let Some(flaw) = scanned.flaw {
                if !misplaced && let Some(lost) = self.find_corrupt_end(input, &scanned.segment, size)? {
                    return Err(OpenError::LostEnd(lost));
                }
                if input.has_corrupt_tail {
                    self.set_tail_aside(&bases[at..], Cursor { position, next })?;
                }
                let kept = (!misplaced).then_some(scanned.segment);
                if let Some(before) = self.segments.last_mut().filter(|_| misplaced) {
                    before.next_offset = next;
                }
                let bytes = self.cut_tail(kept, &bases[at..])?;
                self.end = next;
                protocol::mark!("recovery.truncates-torn-write");
                warnings.push(OpenWarning::Cut { path, position, bytes, flaw });
                break;
            }
            self.end = next;
            let mut segment = scanned.segment;
            if let Some(&next) = bases.get(at + 1) {
                segment.end_at(next);
            }
            self.segments.push(segment);
        }
        // Segments above the recovery point may only be in the page cache.
        for pair in scan_from..self.segments.len().saturating_sub(1) {
            let (base, next) = (self.segments[pair].base, self.segments[pair + 1].base);
            self.sync.sealed.push(Sealed { base, next, producers: None });
        }
        Ok(loaded)
    }

    /// Whether a gap at the end is from a power cut under Milena, although the directory is not trusted. The snapshot
    /// of a disk is such a directory.
    fn is_gap_ours(&self, input: &OpenInput, bases: &[Offset]) -> bool {
        // Apache Kafka appends behind a gap, but creates this file as soon as it opens the log.
        let lacks_index =
            |last: &Offset| self.shared.disk.size(&Kind::Index.path(&self.dir, *last)).is_err_and(|it| it.is_missing());
        let is_as_left = input.foreign.map_or_else(|| self.shared.books.lock().is_as_left, |it| it == Foreign::AsLeft);
        is_as_left
            && self.shared.checkpoint(Checkpoint::Cleaner, &self.partition).is_none_or(|clean| clean <= self.end)
            && bases.last().is_some_and(lacks_index)
    }

    /// Deletes the segments that begin at `bases`, newest first, so that the rest is a valid log at any moment. Of the
    /// oldest one, if it is `kept`, only the part after its last intact batch is removed.
    fn cut_tail(&mut self, kept: Option<Segment>, bases: &[Offset]) -> Result<u64, OpenError> {
        let disk = self.shared.disk.clone();
        let mut bytes = 0;
        for &base in bases[usize::from(kept.is_some())..].iter().rev() {
            bytes += disk.size(&Kind::Log.path(&self.dir, base))?;
            self.segments.push(Segment::found(base, Timestamp::NONE));
            self.discard_active()?;
        }
        disk.sync_dir(&self.dir)?;
        if let Some(segment) = kept {
            let file = segment.file(&self.shared, &self.dir)?;
            bytes += file.size()? - segment.size;
            truncate_segment(&*file, segment.size)?;
            self.segments.push(segment);
        }
        self.sync.clean = false;
        Ok(bytes)
    }

    /// Reads a segment and rebuilds its index. Unless the epochs of `all` its batches are needed, it begins at the last
    /// saved entry of the index.
    fn scan(
        &mut self,
        base: Offset,
        size: u64,
        following: Option<Offset>,
        all: bool,
        input: &OpenInput,
        listed: &Listed,
    ) -> Result<Scanned, OpenError> {
        if input.clean {
            if !all && let Some(scanned) = self.resume(base, size, input, listed)? {
                return Ok(scanned);
            }
            // Its indexes have to be written again.
            self.sync.clean = false;
        }
        let mut segment = Segment::found(base, input.now);
        segment.may_have_gaps = self.may_have_gaps();
        let file = segment.file(&self.shared, &self.dir)?;
        let known = Expected {
            base,
            // If the next segment begins before this one ends, the next step reports it.
            limit: following.filter(|following| *following <= input.recovery_point).unwrap_or(Offset(i64::MAX)),
            mark: input.recovery_point,
            // After a clean stop, we are only here because something is wrong.
            checked_from: if input.clean { Offset::ZERO } else { input.recovery_point },
            gaps: self.may_have_gaps(),
            // Another program may have left gaps.
            contiguous: input.lineage.is_some() && !self.may_have_gaps(),
            gapless_from: self.gapless_from,
            reaches_mark: input.lineage.is_some(),
            is_truncated: false,
        };
        let saved = self.saved_index(base, input, listed)?;
        let skipped = if input.clean || all { None } else { self.skip_indexed(&mut segment, size, &saved)? };
        let from @ Cursor { position, next } = skipped.unwrap_or(Cursor { position: 0, next: base });
        if self.shared.has_lost_writes.load(Ordering::Acquire)
            && following.is_none_or(|next| next > input.recovery_point)
        {
            write_again(&*file, position..size)?;
        }
        self.shared.recovered.begin(size - position);
        let (mut looked_at, mut end, mut has_unsynced_gap) = (position, next, false);
        let epochs = match all || is_metadata(&self.partition) || self.epoch_trust.exact_from == Offset(i64::MAX) {
            true => EpochCheck::default(),
            false => self.epoch_check(&(base..Offset(i64::MAX))),
        };
        let (shared, dir) = (Arc::clone(&self.shared), self.dir.clone());
        let unsynced =
            if input.is_replicated && input.lineage.is_some() { Unsynced::LostSectors } else { Unsynced::Torn };
        let chain = Chain::new(&*file, from, size, known, saved.anchors(&shared, &dir, size));
        let mut chain = chain.with_epochs(&epochs).with_unsynced(unsynced);
        let flaw = loop {
            match chain.step()? {
                Link::Batch(found) if input.has_corrupt_tail && found.header.next_offset() > input.recovery_point => {
                    break Some(Flaw::Epoch(found.header.partition_leader_epoch));
                }
                Link::Batch(found) => {
                    let header = &found.header;
                    let (epoch, base) = (header.partition_leader_epoch, header.base_offset);
                    let is_known = |offset| self.epochs.epoch_of(offset) == Some(epoch);
                    let is_trimmed = base < input.recovery_point
                        && self
                            .epochs
                            .entries()
                            .first()
                            .is_some_and(|first| base < first.start && epoch <= first.epoch);
                    if epoch >= LeaderEpoch(0) && !is_trimmed && !(is_known(base) && is_known(header.last_offset())) {
                        // The file has an epoch without batches, or lacks this one. Epochs without batches begin at or
                        // after the end of the previous batch, which may be below `base`.
                        self.sync.epochs_changed |= self.epochs.truncate_end(end);
                        if self.epochs.latest().is_none_or(|latest| latest < epoch) {
                            self.assign_epoch(epoch, base);
                        }
                    }
                    if self.epochs.epoch_of(base).is_some_and(|known| known != epoch) {
                        self.epoch_trust.exact_from = self.epoch_trust.exact_from.max(header.next_offset());
                    }
                    if base > end {
                        self.gapless_from = self.gapless_from.max(base);
                        has_unsynced_gap |= base >= input.recovery_point;
                    }
                    segment.track_batch(header, self.config.index_interval_bytes);
                    self.shared.recovered.add(found.end() - looked_at);
                    (looked_at, end) = (found.end(), header.next_offset());
                }
                Link::Hole(hole) if input.has_corrupt_tail && hole.offsets.start >= input.recovery_point => {
                    break Some(hole.flaw);
                }
                Link::Hole(hole) => {
                    end = hole.offsets.end;
                    segment.note_hole(hole);
                }
                Link::End => break None,
                Link::Torn { flaw } => break Some(flaw),
            }
        };
        self.shared.recovered.add(size - looked_at);
        segment.spill_index(&self.shared);
        Ok(Scanned {
            next: segment.next_offset,
            stale_files: saved.stale_files(segment.size),
            segment,
            flaw,
            has_unsynced_gap,
        })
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

    /// Loads the index of the active segment from its files; `None` if they do not fit the log.
    fn resume(
        &mut self,
        base: Offset,
        size: u64,
        input: &OpenInput,
        listed: &Listed,
    ) -> Result<Option<Scanned>, OpenError> {
        let seal = listed.active.filter(|(active, seal)| (*active, seal.size) == (base, size));
        let checksums = seal.and_then(|(_, seal)| seal.checksums);
        let has_trusted_indexes = match checksums {
            Some(checksums) => checksums.match_files(&*self.shared.disk, &self.dir, base)?,
            // Whatever lost or replaced the checksums may have hit the indexes too.
            None => !input.expects_list || size == 0,
        };
        if !has_trusted_indexes {
            return Ok(None);
        }
        let Some(index) = load_index(&self.shared, &self.dir, base, size, None)? else { return Ok(None) };
        let mut segment = Segment::found(base, input.now);
        segment.may_have_gaps = self.may_have_gaps();
        let file = segment.file(&self.shared, &self.dir)?;
        if let Step::Batch(first) = Walk::headers(&*file, 0, size).step()? {
            segment.first_timestamp = Some(first.header.max_timestamp);
        }
        let mut from = Cursor { position: 0, next: base };
        if let Some(last) = index.offsets.last() {
            match Walk::headers(&*file, last.position.into(), size).step()? {
                Step::Batch(found) if found.header.last_offset() == base.plus(last.relative_offset.into()) => {
                    from = found.into();
                }
                _ => return Ok(None),
            }
        }
        let layout = checksums.map_or(Layout::Unknown, |checksums| checksums.layout);
        // The last entry is at or after the last gap.
        let known = Expected {
            mark: Offset::ZERO,
            contiguous: layout != Layout::Unknown,
            ..Expected::sealed(base..Offset(i64::MAX), segment.may_have_gaps)
        };
        let layout = if index.offsets.is_empty() { Layout::Contiguous } else { layout };
        segment.resume(PagedIndex::resumed(&self.shared.index_pages, index, layout), from);
        let mut chain = Chain::new(&*file, from, size, known, Anchors::none(Layout::Unknown));
        let has_known_epoch =
            |epoch| is_metadata(&self.partition) || epoch < LeaderEpoch(0) || Some(epoch) <= self.epochs.latest();
        loop {
            match chain.step()? {
                Link::Batch(found) if has_known_epoch(found.header.partition_leader_epoch) => {
                    segment.track_batch(&found.header, self.config.index_interval_bytes);
                }
                Link::End => break,
                // Whatever is wrong, reading the whole segment shows it better.
                _ => return Ok(None),
            }
        }
        segment.resume_digest(checksums.and_then(|checksums| checksums.digest));
        // Nothing was written after the recovery point, except by Apache Kafka, which may not have saved it.
        let has_expected_end = match input.lineage {
            Some(_) if input.recovery_point > Offset::ZERO => segment.next_offset == input.recovery_point,
            _ => segment.next_offset >= input.recovery_point,
        };
        let stale_files = Vec::from_iter(input.is_shortened.then(|| self.dir.join(active_index::FILE_NAME)));
        let next = segment.next_offset;
        Ok(has_expected_end.then_some(Scanned { next, segment, flaw: None, has_unsynced_gap: false, stale_files }))
    }

    /// Loads the last segment again after its file was truncated to `size` bytes, at the offset `end`.
    pub(super) fn reload_tail(&mut self, size: u64, end: Offset) -> Result<(), DiskError> {
        let Some(last) = self.segments.len().checked_sub(1) else { return Ok(()) };
        // A missing or corrupt transaction index is rebuilt from the file, so the segment must match the file first.
        (self.segments[last].size, self.segments[last].next_offset) = (size, end);
        let mut aborted = self.aborted_within(last, u64::MAX)?.to_vec();
        let old = self.segments.remove(last);
        let mut segment = Segment::found(old.base, old.last_append_time);
        (segment.created, segment.may_have_gaps) = (old.created, old.may_have_gaps);
        let file = segment.file(&self.shared, &self.dir)?;
        let file: Arc<dyn DiskFile> = if old.is_damaged() { Arc::new(TolerantFile(file)) } else { file };
        self.end = old.base;
        // Known holes are carried over, because headers do not show a wrong checksum.
        for hole in old.holes().into_iter().filter(|hole| hole.offsets.start < end) {
            self.reload_until(&mut segment, &old, &*file, hole.positions.start.min(size), hole.offsets.start)?;
            let positions = segment.size..hole.positions.end.clamp(segment.size, size);
            segment.note_hole(Hole { positions, offsets: hole.offsets.start..hole.offsets.end.min(end), ..hole });
        }
        self.reload_until(&mut segment, &old, &*file, size, end)?;
        segment.spill_index(&self.shared);
        aborted.retain(|entry| entry.last_offset < segment.next_offset);
        segment.aborted = Aborted::Held(aborted);
        if bugs::on("cut-log-keeps-index") {
            segment = old;
        }
        self.segments.push(segment);
        (self.gapless_from, self.sync.list_changed) = (self.gapless_tail(), true);
        if bugs::on("cut-log-keeps-transactions") {
            return Ok(());
        }
        let mut snapshots = Vec::new();
        for entry in self.shared.disk.list(&self.dir)? {
            if let FileName::Segment(offset, Kind::Snapshot) = parse_file_name(&entry.name) {
                snapshots.push(offset);
            }
        }
        self.load_producers(&snapshots, None, &mut Vec::new())
    }

    /// Extends `segment` to `size` bytes of `old`, with offsets below `limit`. The log then ends after the last batch.
    fn reload_until(
        &mut self,
        segment: &mut Segment,
        old: &Segment,
        file: &dyn DiskFile,
        size: u64,
        limit: Offset,
    ) -> Result<(), DiskError> {
        let mut view = old.view(Expected::HEADERS_ONLY);
        (view.size, view.known.limit, view.known.mark) = (size, limit, limit);
        view.holes.clear();
        if segment.size >= size {
            return Ok(());
        }
        let mut chain =
            view.chain(&self.shared, &self.dir, file, Cursor { position: segment.size, next: segment.next_offset })?;
        loop {
            match chain.step()? {
                Link::Batch(found) => {
                    segment.track_batch(&found.header, self.config.index_interval_bytes);
                    self.end = found.header.next_offset();
                }
                Link::Hole(hole) => {
                    self.shared.report(&self.dir, segment.base, &hole);
                    segment.note_hole(hole);
                }
                Link::End | Link::Torn { .. } => return Ok(()),
            }
        }
    }
}

/// Writes the readable bytes again, so that the next sync writes them to disk. Until then, they stay in the page cache.
fn write_again(file: &dyn DiskFile, positions: Range<u64>) -> Result<(), DiskError> {
    let mut buffer = vec![0; 1 << 20];
    let mut at = positions.start;
    while at < positions.end {
        let len = buffer.len().min(usize::try_from(positions.end - at).unwrap_or(usize::MAX));
        read_exact(file, at, &mut buffer[..len])?;
        file.write_at(at, &mut [IoSlice::new(&buffer[..len])])?;
        at += len as u64;
    }
    Ok(())
}
