//! What a compacted segment still knows about the batches that it has lost.
//!
//! Replicas compact independently, so another one's batches do not show which of them this log had. Two things do:
//!
//! - A corrupt batch usually keeps its header. A batch with the same offset and CRC is the lost one, whatever else its
//!   source has kept or purged.
//! - The segment's digest shows when all batches are back. The other offsets of the holes were gaps before.
//!
//! A partial repair replaces the segment and its digest. So it first narrows its holes to the lost batches, and records
//! those in the segment list.

use protocol::{
    records::BatchHeader,
    sorted::SortedSet,
    types::{Offset, OffsetRange},
};

use super::{Repair, giving_up::UNCHANGED};
use crate::{
    compaction::CleanError,
    disk::{DiskError, DiskFile, TolerantFile},
    scan::{Flaw, Found, Step, Walk},
    segment::Digest,
};

/// Bounds the memory of [`Repair::lost_batches`].
const LOST_BATCHES_MAX: usize = 1 << 16;

impl Repair {
    /// The base offset and CRC of each batch in the holes whose header is left, or was until a partial repair. Either
    /// may be corrupt.
    ///
    /// # Errors
    /// The disk failed.
    pub fn lost_batches(&self) -> Result<SortedSet<(Offset, u32)>, DiskError> {
        let mut batches = self.list.lost_batches(&self.offsets());
        batches.extend(self.lost_headers()?.iter().map(|found| (found.header.base_offset, found.header.crc)));
        Ok(batches)
    }

    fn lost_headers(&self) -> Result<Vec<Found>, DiskError> {
        let mut headers = Vec::new();
        let Some(file) = self.local.clone().filter(|_| self.has_gaps()).map(TolerantFile) else { return Ok(headers) };
        // The batches of a replaced segment may be outdated themselves.
        for hole in self.sources[0].view.holes.iter().filter(|hole| hole.flaw != Flaw::Replaced) {
            let mut walk = Walk::headers(&file, hole.positions.start, hole.positions.end);
            while headers.len() < LOST_BATCHES_MAX
                && let Step::Batch(found) = walk.step()?
            {
                headers.push(found);
            }
        }
        Ok(headers)
    }

    /// Ends the search for the offsets that the segment never had, if its digest shows which those are.
    ///
    /// # Errors
    /// As for [`add`](Self::add).
    pub fn accept_own_gaps(&mut self) -> Result<(), CleanError> {
        let holes = self.holes();
        if !self.sources[0].view.known.gaps || !self.has_progress() || self.has_unverified() || holes.is_empty() {
            return Ok(());
        }
        let offsets_of = |header: &BatchHeader| {
            header.base_offset..Offset(header.base_offset.0.saturating_add(i64::from(header.last_offset_delta) + 1))
        };
        // Such a header of an old format does not show where its batch begins.
        let lost = self.lost_headers()?.into_iter().filter(|found| !found.reaches_back());
        let mut lost: Vec<_> = lost.map(|found| found.header).collect();
        lost.retain(|header| holes.iter().any(|hole| is_within(&offsets_of(header), hole)));
        if !lost.is_empty() {
            // The digest only has last offsets. A header with a corrupt base offset could pass for another batch.
            let mut found = SortedSet::new();
            self.each_header(|header| found.extend(self.piece_at(header.base_offset).map(|_| header.crc)))?;
            lost.retain(|header| !found.contains(&header.crc));
        }
        let last_base = match self.confirm_by_digest(&[])? {
            Some(last_base) => {
                lost.clear();
                last_base
            }
            None => self.confirm_by_digest(&lost)?.unwrap_or_default(),
        };
        // The digest does not change with a batch at offset 0 in epoch 0. Nor does it cover the offsets after the last
        // batch, where an earlier repair may have left a hole.
        for hole in holes.into_iter().filter(|hole| hole.start < last_base) {
            let mut start = hole.start;
            let batches = lost.iter().map(offsets_of).filter(|batch| is_within(batch, &hole));
            for batch in batches.chain(std::iter::once(hole.end..hole.end)) {
                if Offset::ZERO < start && start < batch.start && batch.start <= last_base {
                    self.add(start..batch.start, &[], UNCHANGED)?;
                }
                start = batch.end;
            }
        }
        Ok(())
    }

    /// The base offset of the last batch, if the segment consisted of the intact, the added and the `lost` batches.
    fn confirm_by_digest(&self, lost: &[BatchHeader]) -> Result<Option<Offset>, DiskError> {
        let (mut digest, mut last_base) = (Digest::default(), Offset::ZERO);
        let mut add = |header: &BatchHeader| {
            digest.add(header);
            last_base = header.base_offset;
        };
        let mut lost = lost.iter().peekable();
        let is_valid = self.each_header(|header| {
            while let Some(before) = lost.next_if(|lost| lost.base_offset < header.base_offset) {
                add(before);
            }
            add(header);
        })?;
        lost.for_each(add);
        Ok((is_valid && self.sources[0].view.digest() == Some(digest.0)).then_some(last_base))
    }

    /// Calls `each` for the intact and the added batches, in order. Returns whether all headers are valid.
    fn each_header(&self, mut each: impl FnMut(&BatchHeader)) -> Result<bool, DiskError> {
        self.each_header_from(Offset(i64::MIN), |header| {
            each(header);
            true
        })
    }

    /// The same for the batches that begin at `from` or later, until `each` returns `false`.
    pub(super) fn each_header_from(
        &self,
        from: Offset,
        mut each: impl FnMut(&BatchHeader) -> bool,
    ) -> Result<bool, DiskError> {
        let Some(local) = self.local.clone().map(TolerantFile) else { return Ok(false) };
        let local: &dyn DiskFile = &local;
        let first_piece = self.pieces.range(..=from).next_back().map_or(from, |(start, _)| *start);
        let starts = std::iter::once(0).chain(self.holes.iter().map(|hole| hole.positions.end));
        let parts = self.holes.iter().zip(starts).flat_map(|(hole, start)| {
            let intact = (from <= hole.offsets.start).then_some((local, start..hole.positions.start));
            let pieces = self.pieces.range(first_piece.clamp(hole.offsets.start, hole.offsets.end)..hole.offsets.end);
            let added = pieces.filter_map(|(_, piece)| Some((&*self.spool.as_ref()?.0, piece.positions.clone())));
            intact.into_iter().chain(added)
        });
        let parts =
            parts.chain([(local, self.holes.last().map_or(0, |hole| hole.positions.end)..self.sources[0].size)]);
        for (file, positions) in parts {
            let mut walk = Walk::headers(file, positions.start, positions.end);
            loop {
                match walk.step()? {
                    Step::Batch(found) if found.header.base_offset < from || each(&found.header) => {}
                    Step::Batch(_) => return Ok(true),
                    Step::End => break,
                    Step::Flaw(_) => return Ok(false),
                }
            }
        }
        Ok(true)
    }
}

fn is_within(inner: &OffsetRange, outer: &OffsetRange) -> bool {
    outer.start <= inner.start && inner.start < inner.end && inner.end <= outer.end
}
