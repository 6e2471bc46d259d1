//! What a compacted segment still knows about the batches that it has lost.
//!
//! Replicas compact independently, so another one's batches do not show which of them this log had. Two things do:
//!
//! - A corrupt batch usually keeps its header. A batch with the same offset and CRC is the lost one, whatever else its
//!   source has kept or purged.
//! - The segment's digest shows when all batches are back. The other offsets of the holes were gaps before.

use protocol::{records::BatchHeader, sorted::SortedSet, types::Offset};

use super::{Repair, giving_up::UNCHANGED};
use crate::{
    compaction::CleanError,
    disk::{DiskError, DiskFile, TolerantFile},
    scan::{Flaw, Step, Walk},
    segment::Digest,
};

/// Bounds the memory of [`Repair::lost_batches`].
const LOST_BATCHES_MAX: usize = 1 << 16;

impl Repair {
    /// The base offset and CRC in each header that is left in the holes. Either may be corrupt.
    ///
    /// # Errors
    /// The disk failed.
    pub fn lost_batches(&self) -> Result<SortedSet<(Offset, u32)>, DiskError> {
        let mut batches = SortedSet::new();
        let Some(file) = self.local.clone().filter(|_| self.has_gaps()).map(TolerantFile) else { return Ok(batches) };
        // The batches of a replaced segment may be outdated themselves.
        for hole in self.sources[0].view.holes.iter().filter(|hole| hole.flaw != Flaw::Replaced) {
            let mut walk = Walk::headers(&file, hole.positions.start, hole.positions.end);
            while batches.len() < LOST_BATCHES_MAX
                && let Step::Batch(found) = walk.step()?
            {
                batches.insert((found.header.base_offset, found.header.crc));
            }
        }
        Ok(batches)
    }

    /// Ends the search for the remaining offsets if the segment's digest shows that it never had them.
    ///
    /// # Errors
    /// As for [`add`](Self::add).
    pub fn accept_own_gaps(&mut self) -> Result<(), CleanError> {
        let view = &self.sources[0].view;
        if !view.known.gaps || self.added_bytes() == 0 || self.has_unverified() || self.holes().is_empty() {
            return Ok(());
        }
        let (mut digest, mut last_base) = (Digest::default(), Offset::ZERO);
        let is_valid = self.each_header(|header| {
            digest.add(header);
            last_base = header.base_offset;
        })?;
        if !is_valid || view.digest() != Some(digest.0) {
            return Ok(());
        }
        // The digest does not change with a batch at offset 0 in epoch 0. Nor does it cover the offsets after the last
        // batch, where an earlier repair may have left a hole.
        let mut gaps = self.holes().into_iter().filter(|gap| gap.start > Offset::ZERO && gap.end <= last_base);
        gaps.try_for_each(|gap| self.add(gap, &[], UNCHANGED))
    }

    /// Calls `each` for the intact and the added batches, in order. Returns whether all headers are valid.
    pub(super) fn each_header(&self, mut each: impl FnMut(&BatchHeader)) -> Result<bool, DiskError> {
        let Some(local) = self.local.clone().map(TolerantFile) else { return Ok(false) };
        let (mut parts, mut position) = (Vec::<(&dyn DiskFile, _)>::new(), 0);
        for hole in &self.holes {
            parts.push((&local, position..hole.positions.start));
            if let Some((spool, _)) = &self.spool {
                parts.extend(self.pieces.range(hole.offsets.clone()).map(|(_, it)| (&**spool, it.positions.clone())));
            }
            position = hole.positions.end;
        }
        parts.push((&local, position..self.sources[0].size));
        for (file, positions) in parts {
            let mut walk = Walk::headers(file, positions.start, positions.end);
            loop {
                match walk.step()? {
                    Step::Batch(found) => each(&found.header),
                    Step::End => break,
                    Step::Flaw(_) => return Ok(false),
                }
            }
        }
        Ok(true)
    }
}
