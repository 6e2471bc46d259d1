//! What a compacted segment still knows about the batches that it has lost.
//!
//! Replicas compact independently, so another one's batches do not show which of them this log had. Two things do:
//!
//! - A corrupt batch usually keeps its header. A batch with the same offset and CRC is the lost one, whatever else its
//!   source has kept or purged.
//! - The segment's digest shows when all batches are back. The other offsets of the holes were gaps before.

use protocol::{
    sorted::SortedSet,
    types::{Offset, OffsetRange},
};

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
        // A hole that an earlier repair has left ends its segment, whose digest has never covered it.
        let is_inside = |offsets: &OffsetRange| offsets.end < view.known.limit;
        let gaps: Vec<_> = self.holes().into_iter().filter(is_inside).collect();
        let may_be_complete = view.known.gaps && !gaps.is_empty() && self.added_bytes() > 0 && !self.has_unverified();
        if let Some(expected) = view.digest().filter(|_| may_be_complete)
            && self.digest()? == Some(expected)
        {
            gaps.into_iter().try_for_each(|gap| self.add(gap, &[], UNCHANGED))?;
        }
        Ok(())
    }

    /// The digest of the intact and the added batches. `None` if a header is invalid.
    fn digest(&self) -> Result<Option<u64>, DiskError> {
        let (Some(local), Some((spool, _))) = (&self.local, &self.spool) else { return Ok(None) };
        let (local, size) = (TolerantFile(local.clone()), self.sources[0].size);
        let (mut parts, mut position) = (Vec::<(&dyn DiskFile, _)>::new(), 0);
        for hole in &self.holes {
            parts.push((&local, position..hole.positions.start));
            parts.extend(self.pieces.range(hole.offsets.clone()).map(|(_, piece)| (&**spool, piece.positions.clone())));
            position = hole.positions.end;
        }
        parts.push((&local, position..size));
        let mut digest = Digest::default();
        for (file, positions) in parts {
            if !digest.add_batches(file, positions)? {
                return Ok(None);
            }
        }
        Ok(Some(digest.0))
    }
}
