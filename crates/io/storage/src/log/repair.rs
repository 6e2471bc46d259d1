//! Fills the [holes](super::holes) of a segment with batches from elsewhere.
//!
//! ```text
//! Log::next_repair ─▶ Repair::add … ─▶ Log::begin_repair ─▶ Repair::write ─▶ Log::install_repair ─▶ Swap::run
//!   under the lock     without it        under the lock       without it        under the lock       without it
//! ```
//!
//! The owner finds the batches, and decides whether they belong in the log. They are collected in a temporary file,
//! and then merged with the segment's intact batches into a new segment, which replaces the old one as in a
//! [compaction](crate::compaction::swap). So a repair only adds records, and a crash leaves the old or the new segment.
//! Corrupt bytes that are not fully replaced are kept as `milena.corrupt-<offset>`, and so are the segments of a log
//! that is replaced as a whole.

use std::{
    io::IoSlice,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use protocol::{
    records::{StoredBatch, next_stored},
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Offset, OffsetRange, ProducerId, Timestamp},
};

use super::{AppendError, Installed, Log};
use crate::{
    checkpoint::Checkpoint,
    compaction::{CleanError, CleanedGroup, Source, Target},
    disk::{DiskError, DiskFile, FileRange, Open},
    epochs::EpochCheck,
    names::Kind,
    producer_state::Marker,
    scan::{Flaw, chain::Hole},
    segment_list::SegmentList,
    txn_index::AbortedTxn,
};

mod evidence;
mod giving_up;
mod markers;
mod merge;
mod reports;
mod salvage;
mod unexplained;

pub use reports::{OpenTransaction, TransactionReport, UncommittedTransaction};

/// What [`Log::next_repair`] returns.
#[derive(Debug)]
pub enum NextRepair {
    Nothing,
    /// The segment has to be [synced](Log::sync_job) first.
    AfterSync,
    Job(Box<Repair>),
}

/// The repair of one segment, or the replacement of several. See the [module](self).
#[derive(Debug)]
pub struct Repair {
    target: Target,
    list: Arc<SegmentList>,
    sources: Vec<Source>,
    /// The segment whose intact batches are kept; `None` for a replacement.
    local: Option<Arc<dyn DiskFile>>,
    is_unlinked: bool,
    holes: Vec<Hole>,
    log_start: Offset,
    outside_transactions: Option<Offset>,
    epochs: EpochCheck,
    /// The batches that were added, and their size.
    spool: Option<(Arc<dyn DiskFile>, u64)>,
    /// By first offset.
    pieces: SortedMap<Offset, Piece>,
    /// Numbers the logs that the pieces come from.
    source: u32,
    /// The offsets that may be given up.
    discards: Vec<OffsetRange>,
    /// The offsets that were missing before [their intact batches were added](Self::add_batches_between_gaps).
    unexplained: Vec<OffsetRange>,
    /// The offsets that were given up.
    given_up: Vec<OffsetRange>,
    presumed_aborted: Vec<(ProducerId, Offset)>,
    ambiguous: SortedMap<(ProducerId, Offset), markers::Ambiguity>,
    /// The producers whose transactions are kept, by the offset at which they were [settled](Log::settle).
    settled: SortedMap<Offset, SortedSet<ProducerId>>,
    /// Whether the added batches may have aborted records.
    may_have_aborted: bool,
    /// The added transaction markers, by producer and offset.
    markers: SortedMap<(ProducerId, Offset), Marker>,
    /// See [`Log::contradicts_state`].
    contradicts_state: bool,
    /// Where the added batches begin whose leader epochs the log had not recorded there.
    new_epochs: SortedMap<LeaderEpoch, Offset>,
    /// The largest timestamp that the segment had, if that is known.
    largest: Option<Timestamp>,
    /// How far the log is compacted afterward, at most.
    cleaned: Offset,
    /// How far it is purged afterward.
    purged: Offset,
    /// The end of the discarded offsets of a compacted log, which count as purged. They get no marker for a transaction
    /// that every replica has compacted away, but a restored backup may still have that transaction.
    dropped_markers_to: Offset,
    /// The base offset of the active segment, which a replacement cannot go beyond.
    sealed_to: Offset,
    /// The aborted transactions of the segment, if they are known.
    aborted: Option<Vec<AbortedTxn>>,
    cancelled: Arc<AtomicBool>,
    log: Weak<()>,
}

/// Offsets that need no more repair, and where their batches are in the spool.
#[derive(Debug)]
struct Piece {
    end: Offset,
    positions: Range<u64>,
    source: u32,
    /// How far that is compacted and purged.
    cleaned: Offset,
    purged: Offset,
}

impl Repair {
    /// Whether its log has been replaced, as by a move to another log directory. It must be dropped then.
    #[must_use]
    pub fn is_obsolete(&self) -> bool {
        self.log.strong_count() == 0
    }

    /// The offsets of the segments.
    #[must_use]
    pub fn offsets(&self) -> OffsetRange {
        self.sources[0].base..self.sources[self.sources.len() - 1].next
    }

    /// The offsets to fill, in order. Those below [`log_start`](Self::log_start) are not needed.
    #[must_use]
    pub fn holes(&self) -> Vec<OffsetRange> {
        self.holes.iter().flat_map(|hole| self.unfilled_from(hole, hole.offsets.start)).collect()
    }

    #[must_use]
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The start of the first hole of a compacted log, if it is certain that no transaction is open there.
    #[must_use]
    pub fn outside_transactions(&self) -> Option<Offset> {
        self.outside_transactions
    }

    /// Whether the log may have offset gaps.
    #[must_use]
    pub fn has_gaps(&self) -> bool {
        self.target.gaps
    }

    /// The leader epochs of the log, from these segments on.
    #[must_use]
    pub fn epochs(&self) -> &EpochCheck {
        &self.epochs
    }

    /// Whether bytes have changed on the disk, as opposed to files that were deleted or truncated.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        self.holes.iter().any(|hole| !matches!(hole.flaw, Flaw::Missing | Flaw::Replaced))
    }

    /// Whether the segment has batches that it cannot verify, which [`Log::give_up`] would keep.
    #[must_use]
    pub fn has_unverified(&self) -> bool {
        self.holes.iter().any(|hole| hole.flaw == Flaw::Replaced)
    }

    /// How many bytes were added.
    #[must_use]
    pub fn added_bytes(&self) -> u64 {
        self.spool.as_ref().map_or(0, |(_, size)| *size)
    }

    /// Fills `offsets`, a part of one hole, with whole, verified batches. There may be none after compaction.
    ///
    /// # Arguments
    /// - `cleaned`, `purged`: [`Log::first_dirty`] and [`Log::purged`] of the log that they come from.
    ///
    /// # Errors
    /// [`CleanError::DiskFull`] if the repair would leave too little space. Files are often deleted to free space.
    ///
    /// # Panics
    /// If the offsets are not missing.
    pub fn add(
        &mut self,
        offsets: OffsetRange,
        batches: &[u8],
        (cleaned, purged): (Offset, Offset),
    ) -> Result<(), CleanError> {
        let is_within = |hole: &Hole| hole.offsets.start <= offsets.start && offsets.end <= hole.offsets.end;
        let before = self.pieces.range(..offsets.end).next_back();
        let is_new = before.is_none_or(|(_, piece)| piece.end <= offsets.start);
        assert!(is_new && self.holes.iter().any(is_within), "a repair must only add records");
        let (position, size) = (self.added_bytes(), batches.len() as u64);
        if size > 0 {
            self.check_space(size)?;
            let file = match self.spool.take() {
                Some((file, _)) => file,
                None => self.target.shared.disk.open(&self.spool_path(), Open::Empty)?,
            };
            let (file, spooled) = self.spool.insert((file, position));
            file.write_at(position, &mut [IoSlice::new(batches)])?;
            *spooled += size;
        }
        let mut rest = batches;
        while let Ok(Some((batch, behind))) = next_stored(rest) {
            let header = batch.header();
            self.may_have_aborted |= header.attributes.is_transactional() && header.next_offset() > cleaned;
            if let StoredBatch::Current(batch) = &batch
                && header.attributes.is_control()
                && let Some(marker) = Marker::of(batch)
            {
                self.markers.insert((header.producer_id, header.base_offset), marker);
            }
            let epoch = header.partition_leader_epoch;
            if self.epochs.recorded(header.base_offset) != Some(epoch) {
                let first = self.new_epochs.entry(epoch).or_insert(header.base_offset);
                *first = header.base_offset.min(*first);
            }
            rest = behind;
        }
        self.purged = self.purged.max(purged);
        self.cleaned = self.cleaned.min(cleaned.max(offsets.start));
        self.pieces.insert(
            offsets.start,
            Piece { end: offsets.end, positions: position..position + size, source: self.source, cleaned, purged },
        );
        Ok(())
    }

    /// Reads the holes once more, and fills those that are intact now. A read error may have been temporary.
    ///
    /// # Errors
    /// As for [`add`](Self::add).
    pub fn reread(&mut self) -> Result<(), CleanError> {
        const BYTES_MAX: u64 = 64 << 20;
        let path = Kind::Log.path(&self.target.dir, self.offsets().start);
        let Ok(file) = self.target.shared.disk.open(&path, Open::ReadOnly) else { return Ok(()) };
        for Hole { positions, offsets, flaw } in self.sources[0].view.holes.clone() {
            let len = positions.end - positions.start;
            // Other flaws only show beside the neighboring batches.
            if !matches!(flaw, Flaw::Unreadable | Flaw::Crc) || offsets.is_empty() || len > BYTES_MAX {
                continue;
            }
            let Ok(bytes) = (FileRange { file: Arc::clone(&file), position: positions.start, len }).read() else {
                continue;
            };
            let (mut rest, mut next) = (&bytes[..], offsets.start);
            while let Ok(Some((batch, behind))) = next_stored(rest)
                && let header = batch.header()
                && (header.base_offset == next && batch.crc_is_valid())
                // The CRC does not cover the epoch, and the log would take over a wrong one.
                && (matches!(batch, StoredBatch::Legacy(_))
                    || self.epochs.recorded(next).unwrap_or(LeaderEpoch::NONE) == header.partition_leader_epoch)
            {
                (rest, next) = (behind, header.next_offset());
            }
            if rest.is_empty() && next == offsets.end {
                self.add(offsets, &bytes, giving_up::UNCHANGED)?;
            }
        }
        Ok(())
    }

    /// Checks that there is space for the spool and for the new segment, if `more` bytes are added.
    fn check_space(&self, more: u64) -> Result<(), CleanError> {
        let kept: u64 = self.sources.iter().map(|source| source.size).sum();
        let holes = self.holes.iter().map(|hole| hole.positions.end - hole.positions.start).sum();
        let needed = kept.saturating_sub(holes) + 2 * (self.added_bytes() + more);
        // Coordinators cannot work without their logs, which are small.
        let has_space = self.target.config.headroom || self.target.shared.space.has_spare(needed);
        if has_space { Ok(()) } else { Err(CleanError::DiskFull) }
    }

    fn piece_at(&self, offset: Offset) -> Option<&Piece> {
        self.pieces.range(..=offset).next_back().map(|(_, piece)| piece).filter(|piece| offset < piece.end)
    }

    fn spool_path(&self) -> PathBuf {
        self.target.dir.join(format!("milena.repair-{}.tmp", self.offsets().end))
    }

    /// The parts of `hole` from the log start on that have not been filled.
    fn unfilled(&self, hole: &Hole) -> Vec<OffsetRange> {
        self.unfilled_from(hole, hole.offsets.start.max(self.log_start))
    }

    fn unfilled_from(&self, hole: &Hole, mut at: Offset) -> Vec<OffsetRange> {
        let mut unfilled = Vec::new();
        let end = [(hole.offsets.end, hole.offsets.end)];
        let pieces = self.pieces.range(hole.offsets.clone()).map(|(start, piece)| (*start, piece.end));
        for (start, end) in pieces.chain(end) {
            unfilled.extend((at < start).then_some(at..start));
            at = at.max(end);
        }
        unfilled
    }

    /// The offsets that would still be missing afterward.
    #[must_use]
    pub fn remaining(&self) -> Vec<OffsetRange> {
        self.holes.iter().flat_map(|hole| self.unfilled(hole)).collect()
    }

    /// The offsets that were [given up](Log::give_up).
    #[must_use]
    pub fn given_up(&self) -> &[OffsetRange] {
        &self.given_up
    }

    /// Whether writing the new segment would improve the log.
    #[must_use]
    pub fn has_progress(&self) -> bool {
        let is_filled = |hole: &Hole| self.unfilled(hole).is_empty();
        // Valid batches are only replaced by a complete set of others.
        let is_ready = self.holes.iter().all(|hole| hole.flaw != Flaw::Replaced || is_filled(hole));
        is_ready && (self.is_unlinked || !self.pieces.is_empty() || self.holes.iter().any(is_filled))
    }
}

impl Drop for Repair {
    fn drop(&mut self) {
        if self.spool.is_some() {
            _ = self.target.shared.disk.unlink(&self.spool_path());
        }
    }
}

impl Log {
    /// The first segment from the offset `from` on that [needs a repair](Self::needs_repair). Seals it if necessary.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or a reason to try again later.
    pub fn next_repair(&mut self, from: Offset, now: Timestamp) -> Result<NextRepair, AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        let Some(at) = self.segments.iter().position(|it| it.base >= from && self.must_rewrite(it)) else {
            return Ok(NextRepair::Nothing);
        };
        if at + 1 == self.segments.len() {
            self.roll(self.end, now)?;
        }
        let segment = &self.segments[at];
        if !segment.is_stored() || !self.has_final_name() {
            return Ok(NextRepair::AfterSync);
        }
        // This may find more holes.
        let outside_transactions = self.config.compact.then(|| self.first_hole_outside_transactions(at)).flatten();
        let mut repair = self.repair_of(at..at + 1, join_adjacent(segment.holes()));
        repair.outside_transactions = outside_transactions;
        repair.local =
            Some(segment.file(&self.shared, &self.dir).map_err(|error| self.shared.to_append_error(&error))?);
        repair.is_unlinked = segment.is_unlinked;
        let largest = segment.largest_timestamp(&self.shared, &self.dir).ok().flatten();
        repair.largest = largest.filter(|_| segment.undated_holes().is_empty()).map(|(timestamp, _)| timestamp);
        if repair.is_unlinked && repair.check_space(0).is_err() {
            // Closing the file frees its space, which is probably why it was deleted.
            self.lose_file(at);
            return self.next_repair(from, now);
        }
        Ok(NextRepair::Job(Box::new(repair)))
    }

    /// A repair that replaces all segments that begin before `end`; `None` until they are all synced.
    #[must_use]
    pub fn replacement(&self, end: Offset) -> Option<Repair> {
        let count = self.segments.partition_point(|segment| segment.base < end);
        let (first, next) = (self.segments.first()?, self.segments.get(count)?);
        let hole = Hole { positions: 0..0, offsets: first.base..next.base, flaw: Flaw::Replaced };
        let is_synced = count > 0 && self.segments[..count].iter().all(|segment| segment.is_stored());
        (is_synced && self.has_final_name()).then(|| self.repair_of(0..count, vec![hole]))
    }

    fn repair_of(&self, segments: Range<usize>, holes: Vec<Hole>) -> Repair {
        let segments = &self.segments[segments];
        Repair {
            target: Target {
                shared: Arc::clone(&self.shared),
                partition: self.partition.clone(),
                dir: self.dir.clone(),
                generation: self.sync.generation,
                config: self.config,
                floor: 0,
                gaps: self.may_have_gaps(),
            },
            list: Arc::clone(&self.list),
            sources: segments.iter().map(|segment| segment.source(segment.next_offset)).collect(),
            local: None,
            is_unlinked: false,
            holes,
            log_start: self.start,
            outside_transactions: None,
            epochs: self.epoch_check(&(segments[0].base..Offset(i64::MAX))),
            spool: None,
            pieces: SortedMap::new(),
            source: 0,
            discards: Vec::new(),
            unexplained: Vec::new(),
            given_up: Vec::new(),
            presumed_aborted: Vec::new(),
            ambiguous: SortedMap::new(),
            settled: SortedMap::new(),
            may_have_aborted: false,
            markers: SortedMap::new(),
            contradicts_state: false,
            new_epochs: SortedMap::new(),
            largest: None,
            cleaned: Offset(i64::MAX),
            purged: self.purged,
            dropped_markers_to: Offset::ZERO,
            sealed_to: self.segments.last().map_or(self.end, |active| active.base),
            aborted: None,
            cancelled: Arc::default(),
            log: Arc::downgrade(&self.cleaning.alive),
        }
    }

    /// The index of the first segment of `repair`, if the log has not changed under it.
    fn segment_under(&self, repair: &Repair) -> Option<usize> {
        let is_same = !repair.is_obsolete() && repair.target.generation == self.sync.generation;
        let at = self.segments.binary_search_by_key(&repair.sources[0].base, |segment| segment.base).ok()?;
        (is_same && self.is_usable()).then_some(at)
    }

    /// Prepares [`Repair::write`]. Returns `false` if a compaction has yet to end, or the log has changed.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or a reason to try again later.
    pub fn begin_repair(&mut self, repair: &mut Repair) -> Result<bool, AppendError> {
        let Some(at) = self.segment_under(repair) else { return Ok(false) };
        // Both write files with the same names.
        if let Some(cancelled) = self.cleaning.cancelled.upgrade() {
            cancelled.store(true, Ordering::Release);
            return Ok(false);
        }
        if !repair.given_up.is_empty() {
            self.allow_gaps()?;
            repair.target.gaps = true;
        }
        if repair.local.is_some() {
            repair.aborted = self.known_aborted(at).map_err(|error| self.shared.to_append_error(&error))?;
        }
        repair.contradicts_state = self.contradicts_state(repair).unwrap_or(true);
        // The new batches may be less compacted. Their old values must not outlive the tombstones.
        self.cleaning.source_cleaned = self.cleaning.source_cleaned.min(repair.cleaned);
        if self.config.compact {
            self.cleaning.first_dirty = repair.cleaned.min(self.first_dirty());
            self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, Some(self.cleaning.first_dirty));
        }
        self.cleaning.cancelled = Arc::downgrade(&repair.cancelled);
        Ok(true)
    }

    /// Whether `repair` ends a transaction elsewhere than an index or the producer state has it, as after a discard.
    /// Consumers would then confuse it with the producer's next one.
    fn contradicts_state(&self, repair: &Repair) -> Result<bool, DiskError> {
        let lacks_marker = |entry: &AbortedTxn| {
            let is_filled = repair.piece_at(entry.last_offset).is_some();
            is_filled && repair.markers.get(&(entry.producer_id, entry.last_offset)).is_none_or(|marker| marker.commit)
        };
        if repair.aborted.iter().flatten().any(lacks_marker) {
            return Ok(true);
        }
        let Some(first_marker) = repair.markers.keys().map(|(_, offset)| *offset).min() else { return Ok(false) };
        let end = repair.offsets().end;
        let (beyond, _) = self.collect_aborted(end, end)?;
        let aborted = repair.aborted.iter().flatten().chain(&beyond);
        let mut spans: Vec<_> = aborted.map(|it| (it.producer_id, it.first_offset..it.last_offset)).collect();
        let snapshots = [self.producers_after(first_marker.plus(1))?, self.producers_after(end)?];
        let snapshots = snapshots.iter().flatten().map(|(at, producers)| (*at, producers));
        for (at, producers) in snapshots.chain([(self.end, &self.producers)]) {
            spans.extend(producers.open_transactions().map(|(start, id)| (id, start..at)));
        }
        let has_marker =
            |id, span: &OffsetRange| repair.markers.range((id, span.start)..(id, span.end)).next().is_some();
        Ok(spans.iter().any(|(id, span)| !span.is_empty() && has_marker(*id, span)))
    }

    /// Like [`Log::install`], for what [`Repair::write`] returned.
    pub fn install_repair(&mut self, repair: &Repair, group: CleanedGroup) -> Installed {
        let offsets = repair.offsets();
        if repair.contradicts_state {
            self.stale.add(offsets.start..Offset(i64::MAX));
        } else if repair.may_have_aborted && self.was_compacted() {
            // The source may still have aborted records that this log has compacted away.
            self.stale.add(offsets.start..self.end);
        } else if repair.aborted.is_none() {
            self.stale.add(offsets.clone());
        }
        self.preserved.version += 1;
        let installed = self.replace(group);
        if matches!(installed, Installed::Swap(_)) {
            for (epoch, offset) in &repair.new_epochs {
                self.sync.epochs_changed |= self.epochs.insert(*epoch, *offset);
            }
            self.sync.epochs_changed |= self.epochs.truncate_start(self.start);
            if self.has_recorded_epochs_of(repair) {
                (self.epoch_trust.unrecorded, self.sync.epochs_changed) = (None, true);
            }
            if repair.local.is_none() {
                self.moving.cut(offsets.start);
            }
            repair.given_up.iter().for_each(|offsets| self.moving.cut(offsets.start));
            if let Err(error) = self.rebuild_stale() {
                self.shared.to_append_error(&error);
            }
        }
        installed
    }

    /// Whether `repair` has filled all offsets with unrecorded epochs, and the log has taken over those epochs.
    fn has_recorded_epochs_of(&self, repair: &Repair) -> bool {
        let Some((start, end)) = self.epoch_trust.unrecorded else { return false };
        let is_filled = |hole: &Hole| repair.unfilled_from(hole, start).is_empty();
        repair.holes.iter().any(|hole| hole.offsets.start <= start && end <= hole.offsets.end && is_filled(hole))
            && repair.new_epochs.iter().all(|(epoch, offset)| self.epochs.epoch_of(*offset) == Some(*epoch))
    }
}

/// No verified batch confirms the boundary between adjacent holes, so a missing batch may extend across it.
fn join_adjacent(mut holes: Vec<Hole>) -> Vec<Hole> {
    holes.dedup_by(|hole, before| {
        let is_adjacent = before.offsets.end == hole.offsets.start;
        if is_adjacent {
            (before.positions.end, before.offsets.end) = (hole.positions.end, hole.offsets.end);
            if before.flaw == Flaw::Missing || hole.flaw == Flaw::Replaced {
                before.flaw = hole.flaw.clone();
            }
        }
        is_adjacent
    });
    holes
}
