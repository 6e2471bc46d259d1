//! Holes whose records may have been removed on purpose.
//!
//! Only the [segment list](crate::segment_list) shows which batches a log should have, and Apache Kafka writes none. In
//! a log that is opened without one, a gap from an earlier compaction or from retention looks like deleted records.

use protocol::types::OffsetRange;

use super::{Repair, giving_up::UNCHANGED};
use crate::{
    compaction::CleanError,
    disk::{DiskError, TolerantFile},
    scan::{Step, Walk},
};

impl Repair {
    /// Whether the cause of the holes is unknown: none of their bytes is corrupt, and nothing shows that batches were
    /// there.
    ///
    /// # Errors
    /// The disk failed.
    pub fn is_unexplained(&self) -> Result<bool, DiskError> {
        let unlisted_to = self.list.unlisted_to();
        let is_unlisted = !self.has_unverified() && self.holes.iter().all(|hole| hole.offsets.end <= unlisted_to);
        let Some(file) = self.local.clone().filter(|_| is_unlisted).map(TolerantFile) else { return Ok(false) };
        for hole in &self.holes {
            let mut walk = Walk::headers(&file, hole.positions.start, hole.positions.end);
            let mut next = hole.offsets.start;
            loop {
                let found = match walk.step()? {
                    Step::Batch(found) => found,
                    Step::End => break,
                    Step::Flaw(_) => return Ok(false),
                };
                let is_placed = (next..hole.offsets.end).contains(&found.header.base_offset)
                    && walk.batch(&found)?.is_some()
                    && found.header.next_offset() <= hole.offsets.end;
                if !is_placed || !found.has_epoch_of(&self.epochs) {
                    return Ok(false);
                }
                next = found.header.next_offset();
            }
        }
        Ok(!self.holes.is_empty() && !self.sources[0].view.contradicts_digest(&file)?)
    }

    /// Adds the batches between [unexplained](Self::is_unexplained) gaps, which are in a hole because no anchor
    /// confirms their offsets.
    pub(super) fn add_batches_between_gaps(&mut self) -> Result<(), CleanError> {
        if let Some(file) = self.local.clone().map(TolerantFile)
            && self.unexplained.is_empty()
            && self.is_unexplained()?
        {
            self.unexplained = self.remaining();
            for hole in self.holes.clone() {
                let mut walk = Walk::headers(&file, hole.positions.start, hole.positions.end);
                while let Step::Batch(found) = walk.step()? {
                    let offsets = found.header.base_offset..found.header.next_offset();
                    let earlier = self.pieces.range(..offsets.end).next_back();
                    if earlier.is_none_or(|(_, piece)| piece.end <= offsets.start) {
                        self.add(offsets, &walk.read(&found)?, UNCHANGED)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// The first [remaining](Self::remaining) offsets. They extend across the batches between unexplained gaps, because
    /// giving up each gap separately would read the segment each time.
    #[must_use]
    pub fn next_lost(&self) -> Option<OffsetRange> {
        let gap = self.remaining().into_iter().next()?;
        let around = self.unexplained.iter().find(|offsets| offsets.contains(&gap.start));
        Some(gap.start..around.map_or(gap.end, |offsets| offsets.end))
    }
}
