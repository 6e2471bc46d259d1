//! Loads the leader epochs of a log.
//!
//! They come from the segment list or, if that is missing or outdated, from the [manifest](EpochHistory). Both have
//! checksums. A log that another program wrote has neither, so it relies on Kafka's checkpoint and on its batches.

use std::{path::Path, sync::Arc};

use protocol::types::{LeaderEpoch, Offset};

use super::{Log, OpenError, OpenInput, OpenWarning, SMALL_FILE_MAX};
use crate::{
    Checkpoint,
    disk::{DiskError, DiskFile, Open, TolerantFile, read_file},
    epochs::{self, EpochCheck, EpochEntry, EpochHistory, EpochTrust, LeaderEpochs},
    log::preserve::corrupt_path,
    names::Kind,
    scan::{
        Flaw, Step, Walk,
        chain::{Expected, Link},
    },
    segment::Segment,
    segment_list::Listed,
};

/// How the files in a partition's directory disagree with the manifest. They may come from a backup.
#[derive(Debug, Default)]
pub(in crate::log) struct EpochConflict {
    /// The offset from which the batches may have other epochs than the log, and what verifies them.
    unverified: Option<(Offset, EpochCheck)>,
    /// Whether the list is from before a truncation, so that the files may have records that the log has removed.
    pub(in crate::log) is_divergent: bool,
    /// Where the files claim that an epoch begins which the log does not have. Kafka's checkpoint has no checksum, so
    /// only the batches can tell whether it is corrupt or from a backup.
    unknown_epoch_at: Option<Offset>,
}

impl EpochConflict {
    /// The offset from which the list describes records that the log has removed.
    pub(in crate::log) fn diverges_at(&self) -> Option<Offset> {
        self.unverified.as_ref().map(|(from, _)| *from).filter(|_| self.is_divergent)
    }
}

impl Log {
    /// Replaces the epochs of the checkpoint with better ones, if there are any. See the [module](self).
    ///
    /// # Arguments
    /// - `is_incomplete`: whether the list may lack segments, and their epochs.
    /// - `first`: the base offset of the first segment.
    pub(in crate::log) fn choose_epochs(
        &mut self,
        list: Option<&Listed>,
        is_incomplete: bool,
        first: Offset,
        input: &OpenInput,
    ) -> EpochConflict {
        let history = self.shared.epoch_history(&self.partition);
        let predates_truncation = list.is_some_and(|list| list.truncations < self.shared.truncations(&self.partition));
        let list = list.filter(|list| list.epochs.latest().is_some());
        // The list is saved before the manifest, so it is the better source unless it lacks something.
        let is_current = |list: &&Listed| match history.as_ref().and_then(|history| history.epochs.entries().last()) {
            _ if predates_truncation => false,
            _ if list.sealed_to > input.recovery_point => true,
            Some(last) => {
                !list.epoch_trust.is_exact(last.start)
                    || list.epochs.epoch_of(last.start).is_none_or(|epoch| epoch == last.epoch)
            }
            None => !is_incomplete,
        };
        if let Some(list) = list.filter(is_current) {
            self.set_epochs(list.epochs.clone(), list.epoch_trust);
            return EpochConflict::default();
        }
        let Some(EpochHistory { epochs, mut trust }) = history else {
            if input.lineage.is_some() && !input.clean {
                // Recovery reads every batch above the recovery point.
                self.epoch_trust = EpochTrust::starting_at(input.recovery_point);
            }
            return EpochConflict { is_divergent: predates_truncation, ..EpochConflict::default() };
        };
        let claimed = list.map_or(&self.epochs, |list| &list.epochs);
        let synced = claimed.entries().first().map_or(first, |entry| entry.start.max(first))..input.recovery_point;
        let is_removed = |entry: &EpochEntry| epochs.epoch_of(entry.start).is_some_and(|epoch| epoch != entry.epoch);
        let unknown_epoch_at = claimed.within(synced.clone()).find(is_removed).map(|entry| entry.start);
        let is_divergent = predates_truncation || list.is_some() && unknown_epoch_at.is_some();
        let differs_from = epochs.first_difference(claimed, synced);
        // On a full disk, local segments are deleted before the manifest has their epochs. No batch is left to tell.
        let saved_to = epochs.entries().last().map_or(Offset::ZERO, |last| last.start).max(input.recovery_point);
        if self.config.tiers.is_some() && saved_to < first {
            trust.doubt(saved_to..first);
        }
        self.set_epochs(epochs, trust);
        let unverified = differs_from.map(|from| (from, self.epoch_check(&(from..input.recovery_point))));
        EpochConflict { unverified, is_divergent, unknown_epoch_at }
    }

    fn set_epochs(&mut self, epochs: LeaderEpochs, trust: EpochTrust) {
        self.sync.epochs_changed |= self.epochs != epochs;
        (self.epochs, self.epoch_trust) = (epochs, trust);
    }

    /// Takes the segments out of the log that a backup has brought back after they were truncated. Their base offsets
    /// may lie inside the batches that took their place, so no repair could fill them.
    ///
    /// # Returns
    /// Whether there were any.
    pub(in crate::log) fn set_truncated_aside(
        &self,
        conflict: &EpochConflict,
        input: &OpenInput,
        bases: &mut Vec<Offset>,
    ) -> Result<bool, DiskError> {
        let Some((from, epochs)) = &conflict.unverified else { return Ok(false) };
        let (disk, count) = (&*self.shared.disk, bases.len());
        for base in std::mem::take(bases) {
            let path = Kind::Log.path(&self.dir, base);
            let is_suspect = !bases.is_empty() && *from < base && base < input.recovery_point;
            if is_suspect && self.has_only_other_epochs(&path, epochs)?.unwrap_or(conflict.is_divergent) {
                disk.rename(&path, &corrupt_path(&self.dir, base))?;
            } else {
                bases.push(base);
            }
        }
        if bases.len() < count {
            disk.sync_dir(&self.dir)?;
        }
        Ok(bases.len() < count)
    }

    /// `None` if the segment is empty.
    fn has_only_other_epochs(&self, path: &Path, epochs: &EpochCheck) -> Result<Option<bool>, DiskError> {
        let file = TolerantFile(self.shared.disk.open(path, Open::ReadOnly)?);
        let (mut walk, mut has_batches) = (Walk::headers(&file, 0, file.size()?), false);
        loop {
            match walk.step()? {
                Step::Batch(found) if found.has_epoch_of(epochs) => return Ok(Some(false)),
                Step::Batch(_) => has_batches = true,
                Step::End => return Ok(has_batches.then_some(true)),
                Step::Flaw(_) => return Ok(Some(has_batches)),
            }
        }
    }

    /// Turns the synced batches that have other epochs than the log into holes.
    ///
    /// # Returns
    /// Whether the files may have records that the log has removed.
    pub(super) fn resolve_conflict(&self, conflict: &EpochConflict, input: &OpenInput) -> Result<bool, OpenError> {
        let Some((from, epochs)) = &conflict.unverified else { return Ok(conflict.is_divergent) };
        let (epochs, mut holes) = (&epochs.clone().saved_at(input.recovery_point), Vec::new());
        for segment in &self.segments[self.segments_with(&(*from..input.recovery_point))] {
            let (file, view) = (segment.file(&self.shared, &self.dir)?, segment.view(Expected::HEADERS_ONLY));
            let mut chain = view.chain(&self.shared, &self.dir, &*file, view.start())?.with_epochs(epochs);
            while chain.cursor().next < input.recovery_point {
                match chain.step()? {
                    Link::Batch(_) => {}
                    Link::Hole(hole) => _ = segment.add_hole(&self.shared, &self.dir, hole),
                    Link::End | Link::Torn { .. } => break,
                }
            }
            holes.extend(segment.holes().into_iter().filter(|hole| hole.offsets.end > *from));
        }
        let supports_claim =
            |at| holes.iter().any(|hole| hole.offsets.contains(&at) || matches!(hole.flaw, Flaw::Epoch(_)));
        let is_divergent = conflict.is_divergent || conflict.unknown_epoch_at.is_some_and(supports_claim);
        if let Some(hole) = holes.first().filter(|_| is_divergent) {
            // The producer snapshots of the backup include the removed records.
            self.stale.add(hole.offsets.start..Offset(i64::MAX));
        }
        Ok(is_divergent)
    }

    pub(super) fn load_epochs(&mut self, warnings: &mut Vec<OpenWarning>) -> Result<LeaderEpochs, OpenError> {
        let path = self.dir.join(epochs::FILE_NAME);
        match read_file(&*self.shared.disk, &path, SMALL_FILE_MAX) {
            Ok(bytes) => match LeaderEpochs::from_bytes(&bytes) {
                Ok(epochs) => return Ok(epochs),
                Err(error) => warnings.push(OpenWarning::Ignored { path, reason: error.to_string() }),
            },
            Err(error) if error.is_unreadable() => {}
            Err(error) => return Err(error.into()),
        }
        // Rebuild the epochs from all batches: `load_segments` sees that there are none.
        self.sync.epochs_changed = true;
        Ok(LeaderEpochs::default())
    }

    /// Finds the epochs below the first known one. If a crash has lost a new log start offset, the start moves back,
    /// but the epochs may already have been truncated.
    pub(super) fn restore_earlier_epochs(&mut self) -> Result<(), OpenError> {
        let start = self.segments[0].base.max(self.start);
        let first_known = |log: &Self| log.epochs.entries().first().copied().filter(|first| first.start > start);
        if let Some(first) = first_known(self)
            && let Some(history) = self.shared.epoch_history(&self.partition)
            && self.shared.checkpoint(Checkpoint::RecoveryPoint, &self.partition) >= Some(first.start)
        {
            for entry in history.epochs.within(start..first.start).rev() {
                self.sync.epochs_changed |= self.epochs.insert(entry.epoch, entry.start);
            }
        }
        let Some(first) = first_known(self) else { return Ok(()) };
        let later = std::mem::take(&mut self.epochs);
        let (segments, was_changed) = (std::mem::take(&mut self.segments), self.sync.epochs_changed);
        let noted = segments.iter().try_for_each(|segment| self.note_epochs(segment, first.start));
        self.segments = segments;
        for entry in later.entries() {
            self.epochs.assign(entry.epoch, entry.start);
        }
        self.sync.epochs_changed = was_changed || self.epochs != later;
        if self.epochs != later {
            self.epoch_trust.exact_from = self.epoch_trust.exact_from.max(first.start);
        }
        noted
    }

    /// Takes the epochs from the batches of a segment, up to the offset `end`.
    pub(super) fn note_epochs(&mut self, segment: &Segment, end: Offset) -> Result<(), OpenError> {
        if segment.base >= end {
            return Ok(());
        }
        let (shared, dir) = (Arc::clone(&self.shared), self.dir.clone());
        let (file, view) = (segment.file(&shared, &dir)?, segment.view(Expected::HEADERS_ONLY));
        let mut chain = view.chain(&shared, &dir, &*file, view.start())?;
        loop {
            match chain.step()? {
                Link::Batch(found) if found.header.base_offset >= end => return Ok(()),
                Link::Batch(found) => {
                    let (epoch, latest) = (found.header.partition_leader_epoch, self.epochs.latest());
                    if epoch > latest.unwrap_or(LeaderEpoch::NONE) {
                        self.assign_epoch(epoch, found.header.base_offset);
                    } else if Some(epoch) < latest {
                        self.epoch_trust.exact_from = self.epoch_trust.exact_from.max(found.header.next_offset());
                    }
                }
                Link::Hole(hole) => _ = segment.add_hole(&self.shared, &self.dir, hole),
                Link::End | Link::Torn { .. } => return Ok(()),
            }
        }
    }

    /// Reads the missing leader epochs from the batches if the checkpoint, `stored`, is older than the synced records.
    /// That happens when a backup is copied over a directory that keeps its later segments.
    pub(super) fn complete_epochs(&mut self, stored: LeaderEpochs, input: &OpenInput) -> Result<(), OpenError> {
        let Some(known) = stored.entries().last().copied() else { return Ok(()) };
        let mut found = self.epochs.entries().iter();
        if !found.any(|entry| entry.epoch > known.epoch && entry.start < input.recovery_point) {
            return Ok(());
        }
        self.epochs = stored;
        self.epoch_trust.exact_from = self.end;
        self.note_epochs_from(known.start)
    }

    /// Reads the last leader epoch from the batches if it is unverified, and the last batch has a lower one. With a
    /// flipped bit in Kafka's checkpoint, an outdated replica would otherwise pass for the one with the longest log.
    pub(super) fn confirm_last_epoch(&mut self) -> Result<(), OpenError> {
        let last = self.end.plus(-1);
        let claimed = self.epochs.entries().iter().rfind(|entry| entry.start <= last).copied();
        let Some(claimed) = claimed.filter(|_| !self.epoch_trust.is_exact(last)) else { return Ok(()) };
        let found = self.header_from(last).map(|header| header.partition_leader_epoch);
        if !found.is_some_and(|epoch| (LeaderEpoch(0)..claimed.epoch).contains(&epoch)) {
            return Ok(());
        }
        self.sync.epochs_changed |= self.epochs.truncate_end(claimed.start);
        self.note_epochs_from(claimed.start)?;
        // The epoch may have begun in remote segments.
        if let Some(epoch) = self.epochs.epoch_of(self.segments[0].base) {
            self.epochs.insert(epoch, claimed.start.min(self.segments[0].base));
        }
        Ok(())
    }

    fn note_epochs_from(&mut self, offset: Offset) -> Result<(), OpenError> {
        let segments = std::mem::take(&mut self.segments);
        let mut later = segments.iter().filter(|segment| segment.next_offset > offset);
        let result = later.try_for_each(|segment| self.note_epochs(segment, segment.next_offset));
        self.segments = segments;
        result
    }
}
