//! Loads the leader epochs of a log, and completes them from its batches where the segment list does not have them.

use std::sync::Arc;

use protocol::types::{LeaderEpoch, Offset};

use super::{Log, OpenError, OpenInput, OpenWarning, SMALL_FILE_MAX};
use crate::{
    disk::read_file,
    epochs::{self, LeaderEpochs},
    scan::chain::{Expected, Link},
    segment::Segment,
};

impl Log {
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

    /// Reads the epochs below the first known one from the batches. If a crash has lost a new log start offset, the
    /// start moves back, but the epochs may already have been truncated.
    pub(super) fn restore_earlier_epochs(&mut self) -> Result<(), OpenError> {
        let start = self.segments[0].base.max(self.start);
        let Some(first) = self.epochs.entries().first().copied().filter(|first| first.start > start) else {
            return Ok(());
        };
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
        let segments = std::mem::take(&mut self.segments);
        let mut later = segments.iter().filter(|segment| segment.next > known.start);
        let result = later.try_for_each(|segment| self.note_epochs(segment, segment.next));
        self.segments = segments;
        result
    }

    /// Compares the epochs with all headers after the segment list was lost. From the last disagreement on, they verify
    /// batches again. Otherwise a later fault in an epoch would go unnoticed, and a repair would make it permanent.
    pub(super) fn confirm_epochs(&mut self, are_rebuilt: bool) -> Result<(), OpenError> {
        let (mut exact_from, mut next) = (self.segments[0].base, self.segments[0].base);
        for segment in &self.segments {
            let (file, view) = (segment.file(&self.shared, &self.dir)?, segment.view(Expected::HEADERS_ONLY));
            let mut chain = view.chain(&self.shared, &self.dir, &*file, view.start())?;
            loop {
                let header = match chain.step()? {
                    Link::Batch(found) => found.header,
                    Link::Hole(_) => continue,
                    Link::End | Link::Torn { .. } => break,
                };
                // An epoch that is only known from this batch may have begun among the missing offsets before it.
                if are_rebuilt && self.epochs.epoch_of(next).is_some_and(|it| it < header.partition_leader_epoch) {
                    exact_from = header.base_offset;
                }
                next = header.next_offset();
                if self.epochs.epoch_of(header.last_offset()).is_some_and(|it| it != header.partition_leader_epoch) {
                    exact_from = header.next_offset();
                }
            }
        }
        self.epoch_trust.exact_from = self.epoch_trust.exact_from.min(exact_from);
        Ok(())
    }
}
