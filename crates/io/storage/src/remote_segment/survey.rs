//! Reads a whole remote segment to find exactly which batches are corrupt, and to rebuild its indexes.

use std::ops::Range;

use protocol::{
    records::{HEADER_SIZE, StoredBatch, batch::MAGIC_AT},
    types::{Offset, OffsetRange},
};

use super::{BLOCK, FETCHED_MAX, RemoteSegment, RemoteSegmentError};
use crate::{
    DiskError,
    disk::read_exact,
    index::{OffsetEntry, relative},
    producer_state::{Marker, ProducerStates},
    scan::{Found, Step, Walk},
    txn_index::AbortedTxn,
};

/// The default of `index.interval.bytes`.
const INDEX_INTERVAL: u64 = 4096;

/// A record's value may contain batches. So a batch in an unexpected place counts only if consecutive ones follow it up
/// to an index entry, the end of the file, or for more bytes than a record usually has.
const CONFIRMING_BYTES: u64 = 2 << 20;

/// The read size when only headers are needed.
const HEADERS_CHUNK: usize = 8 << 10;

/// What reading all of a segment has shown.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// In the order of the file.
    holes: Vec<Hole>,
    /// Whether compaction has left offsets without a batch.
    has_gaps: bool,
}

/// Bytes that are not intact batches, and the offsets that they should have. Either may be empty.
#[derive(Debug)]
struct Hole {
    bytes: Range<u64>,
    offsets: OffsetRange,
}

impl RemoteSegment {
    /// Downloads and verifies the whole file. Afterward, reads return every intact batch, and
    /// [`RemoteSegmentError::Corrupt`] for the others.
    ///
    /// # Errors
    /// The store failed.
    pub fn survey(&mut self) -> Result<(), DiskError> {
        self.survey_with(|_, _| Ok(()))
    }

    /// Surveys the segment, and applies its batches before `until` to `producers`. Returns the aborted transactions.
    ///
    /// # Errors
    /// The store failed. Or some of these batches are corrupt, and only the others were applied.
    pub fn replay(
        &mut self,
        until: Offset,
        producers: &mut ProducerStates,
    ) -> Result<Vec<AbortedTxn>, RemoteSegmentError> {
        let mut aborted = Vec::new();
        self.survey_with(|found, walk| {
            if found.header.base_offset < until {
                let control = found.header.attributes.is_control().then(|| walk.batch(found)).transpose()?.flatten();
                let marker = match control {
                    Some(StoredBatch::Current(batch)) => Marker::of(&batch),
                    _ => None,
                };
                aborted.extend(producers.apply(&found.header, marker));
            }
            Ok(())
        })?;
        let corrupt = self.corrupt().find(|offsets| offsets.start < until);
        corrupt.map_or(Ok(aborted), |offsets| Err(RemoteSegmentError::Corrupt(offsets)))
    }

    /// Rebuilds the transaction index from the records, given the producers at the start of the segment.
    ///
    /// # Errors
    /// As [`replay`](Self::replay).
    pub fn rebuild_aborted(&mut self, mut producers: ProducerStates) -> Result<(), RemoteSegmentError> {
        self.aborted = Some(self.replay(self.listing.offsets.end, &mut producers)?.into());
        Ok(())
    }

    /// Whether it has been [surveyed](Self::survey).
    #[must_use]
    pub fn is_surveyed(&self) -> bool {
        self.survey.is_some()
    }

    /// The offsets for which the survey found no intact batch.
    pub fn corrupt(&self) -> impl Iterator<Item = OffsetRange> {
        self.holes().iter().map(|hole| hole.offsets.clone()).filter(|offsets| !offsets.is_empty())
    }

    pub(super) fn has_gaps(&self) -> bool {
        self.survey.as_ref().is_some_and(|survey| survey.has_gaps)
    }

    fn holes(&self) -> &[Hole] {
        self.survey.as_ref().map_or(&[], |survey| &survey.holes)
    }

    /// The bytes between the corrupt ones before `offset` and those after it.
    pub(super) fn intact_around(&self, offset: Offset) -> Result<Range<u64>, RemoteSegmentError> {
        let (before, after) = self.holes().split_at(self.holes().partition_point(|hole| hole.offsets.end <= offset));
        match after.first() {
            Some(hole) if hole.offsets.contains(&offset) => Err(RemoteSegmentError::Corrupt(hole.offsets.clone())),
            next => Ok(before.last().map_or(0, |hole| hole.bytes.end)..next.map_or(self.size, |hole| hole.bytes.start)),
        }
    }

    fn survey_with(
        &mut self,
        mut each: impl FnMut(&Found, &mut Walk<'_>) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let (mut survey, mut index) = (Survey::default(), Vec::new());
        let (mut next, mut indexed_at) = (self.base(), 0);
        // Then compaction is not the only explanation for a gap.
        let is_short = self.size < self.listing.size;
        let mut walk = Walk::downloading(&*self.file, 0, self.size, FETCHED_MAX as usize);
        loop {
            let position = walk.position();
            let step = walk.step()?;
            let intact = match step {
                Step::End if !is_short => break,
                Step::Batch(found) if self.belongs(&found, next) && walk.crc_is_valid(&found)? => {
                    let is_placed = found.header.base_offset == next || (!is_short && self.is_after_gap(&found)?);
                    is_placed.then_some(found)
                }
                _ => None,
            };
            let found = match intact {
                Some(found) => {
                    survey.has_gaps |= found.header.base_offset > next;
                    found
                }
                None => {
                    let expected = if let Step::Batch(corrupt) = step { Some(corrupt.end()) } else { None };
                    let found = self.next_intact(position, expected, next)?;
                    let (end, until) = found.map_or((self.size, self.listing.offsets.end), |found| {
                        (found.position, found.header.base_offset)
                    });
                    survey.holes.push(Hole { bytes: position..end, offsets: next..until });
                    next = until;
                    let Some(found) = found else { break };
                    walk.jump(found.end());
                    found
                }
            };
            each(&found, &mut walk)?;
            // The entry after a hole confirms the offsets of its batch.
            let follows_hole = survey.holes.last().is_some_and(|hole| hole.bytes.end == found.position);
            if (follows_hole || found.position - indexed_at >= INDEX_INTERVAL)
                && let Some(relative_offset) = relative(self.base(), found.header.last_offset())
                && let Ok(position) = u32::try_from(found.position)
            {
                index.push(OffsetEntry { relative_offset, position });
                indexed_at = found.position;
            }
            next = found.header.next_offset();
        }
        survey.has_gaps |= next < self.listing.offsets.end;
        (self.index.offsets, self.survey) = (index, Some(survey));
        self.passed.lock().clear();
        Ok(())
    }

    /// Whether compaction explains why a batch begins late. A corrupt base offset would overlap with the next batch.
    fn is_after_gap(&self, found: &Found) -> Result<bool, DiskError> {
        Ok(match Walk::downloading(&*self.file, found.end(), self.size, HEADER_SIZE).step()? {
            Step::Batch(next) => found.header.next_offset() <= next.header.base_offset,
            Step::End => true,
            Step::Flaw(_) => false,
        })
    }

    /// The first intact batch from `start` on that does not begin before `least`.
    ///
    /// # Arguments
    /// - `expected`: where the corrupt batch at `start` ends, according to its header.
    fn next_intact(&self, start: u64, expected: Option<u64>, least: Offset) -> Result<Option<Found>, DiskError> {
        for from in (start..self.size).step_by(BLOCK as usize) {
            let mut bytes = vec![0; (BLOCK + HEADER_SIZE as u64 - 1).min(self.size - from) as usize];
            self.file.bring_in(from, bytes.len() as u64)?;
            read_exact(&*self.file, from, &mut bytes)?;
            for (position, header) in (from..).zip(bytes.windows(HEADER_SIZE)).filter(|(_, it)| it[MAGIC_AT] == 2) {
                let span = if Some(position) == expected { 1 } else { CONFIRMING_BYTES };
                if let Ok(found) = Found::read(position, header)
                    && found.end() <= self.size
                    && self.belongs(&found, least)
                    && self.is_confirmed(&found, span)?
                    && Walk::downloading(&*self.file, position, found.end(), BLOCK as usize).crc_is_valid(&found)?
                {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Whether consecutive batches follow `found` for `span` bytes, or up to an index entry or the end of the segment.
    fn is_confirmed(&self, found: &Found, span: u64) -> Result<bool, DiskError> {
        let mut walk = Walk::downloading(&*self.file, found.end(), self.size, HEADERS_CHUNK);
        let mut last = *found;
        while last.position - found.position < span && !self.is_indexed(&last) {
            match walk.step()? {
                Step::Batch(next) if next.header.base_offset == last.header.next_offset() => last = next,
                Step::End => return Ok(last.header.next_offset() == self.listing.offsets.end),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }
}
