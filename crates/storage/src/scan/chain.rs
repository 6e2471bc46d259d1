//! Finds damage: which batches of a segment are intact, and whether the rest is a torn tail or was damaged later.
//!
//! A checksum covers a batch from its attributes on. The fields before that (base offset, length, leader epoch) can
//! only be checked against its neighbours: each batch begins where the previous one ended, or later if compaction left
//! a gap, and none extends beyond the next segment. So a batch is returned once the next one has been read and fits.
//!
//! If something does not fit:
//!
//! ```text
//!                   mark
//!                    │
//!  ═════╳═══════════╪═══════════════════   rot: it was intact once. A hole: its bytes and offsets are fenced off,
//!                    │                      and the chain continues with the next intact batch
//!  ═════════════════╪══════════╳─ ─ ─ ─    a torn tail: the chain and everything after it end here
//! ```
//!
//! - *mark*: everything below it was once known to be intact on disk. For a segment that was sealed and synced, this is
//!   its end.
//! - If two batches overlap, both are checked. If both checksums are right, one of the two base offsets is wrong, and
//!   the batch that fits its neighbours is used. If neither fits, both count as damaged.
//! - The next intact batch is first searched at the end of the damaged one, and then byte by byte. It must have a valid
//!   checksum and a possible offset.
//!
//! By itself, a chain cannot detect a wrong leader epoch, a base offset that was moved into a gap left by compaction,
//! or that a compacted segment has lost its last batches. The [segment list](crate::segment_list) covers these.
//!
//! Below the recovery point, corruption becomes a hole. Recovery truncates there only to repair the metadata log, or
//! once a replica may accept that the end of its log is lost.

use std::ops::Range;

use protocol::{
    bugs,
    records::{
        BatchHeader, HEADER_SIZE, RecordBatch,
        batch::{MAGIC, MAGIC_AT},
        legacy::SIZE_MIN,
        next_stored,
    },
    types::{Offset, OffsetRange},
};

use super::{Flaw, Found, Step, Walk};
use crate::{
    disk::{self, DiskError, DiskFile},
    epochs::EpochCheck,
    index::relative,
};

/// The most that a batch of an old format may decompress to, to find its first offset.
const DECOMPRESSED_MAX: usize = 256 << 20;

/// A search for the next intact batch may check this many times the number of bytes that it searches.
const SEARCH_FACTOR: u64 = 8;

/// A damaged part of a segment, and its offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    /// Empty if the bytes are missing.
    pub(crate) positions: Range<u64>,
    pub(crate) offsets: OffsetRange,
    pub(crate) flaw: Flaw,
}

impl Hole {
    /// Whether `other` adds nothing to this hole.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.offsets.start <= other.offsets.start
            && self.offsets.end >= other.offsets.end
            && (other.positions.is_empty()
                || self.positions.start <= other.positions.start && self.positions.end >= other.positions.end)
    }
}

/// What is known about a segment before it is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected {
    /// The segment's base offset.
    pub(crate) base: Offset,
    /// No batch extends beyond this offset.
    pub(crate) limit: Offset,
    /// Everything below was intact once. Values above `limit` make no difference.
    pub(crate) mark: Offset,
    /// Checksums are checked from this offset on.
    pub(crate) checked_from: Offset,
    /// Whether compaction may have left gaps.
    pub(crate) gaps: bool,
    /// Whether batches above the mark follow each other without gaps.
    pub(crate) contiguous: bool,
    /// Whether a batch ends at the mark even if there are gaps, as in every log that Milena has written.
    pub(crate) reaches_mark: bool,
}

/// The result of a step.
#[derive(Debug)]
pub(crate) enum Link {
    Batch(Found),
    Hole(Hole),
    /// The file ends with an intact batch or with a damaged part.
    End,
    /// From here on, nothing was ever known to be intact.
    Torn {
        flaw: Flaw,
    },
}

/// A batch that is only returned once the next one fits.
#[derive(Clone, Copy, Debug)]
struct Held {
    found: Found,
    /// The lowest valid base offset.
    expected: Offset,
    /// Whether it begins later than that, although neither compaction nor a known hole explains the gap.
    is_unconfirmed: bool,
}

/// Reads batches and finds damage. See the [module](self).
#[derive(Debug)]
pub(crate) struct Chain<'a> {
    file: &'a dyn DiskFile,
    walk: Walk<'a>,
    end: u64,
    known: Expected,
    /// The lowest valid base offset of the next batch.
    next: Offset,
    held: Option<Held>,
    epochs: Option<&'a EpochCheck>,
    /// If set, batches that end beyond this position are only checked against their neighbors.
    verified_to: Option<u64>,
    finds_unsynced_holes: bool,
}

impl<'a> Chain<'a> {
    /// Reads from `position`, where a batch with `next` or a later offset should begin, to `end`, and skips known
    /// damage.
    pub(crate) fn new(
        file: &'a dyn DiskFile,
        positions: Range<u64>,
        next: Offset,
        known: Expected,
        holes: Vec<Range<u64>>,
    ) -> Self {
        let walk = Walk::headers(file, positions.start, positions.end).around(holes);
        let mut chain = Self {
            file,
            walk,
            end: positions.end,
            known,
            next,
            held: None,
            epochs: None,
            verified_to: None,
            finds_unsynced_holes: false,
        };
        if known.checked_from <= next {
            chain.walk.look_at_contents();
        }
        chain
    }

    /// Also verifies the leader epochs of the batches below the mark.
    pub(crate) fn with_epochs(self, epochs: &'a EpochCheck) -> Self {
        Self { epochs: Some(epochs), ..self }
    }

    /// Also tells corruption from a torn write above the mark, where that is possible. For a log that can be repaired.
    pub(crate) fn finding_unsynced_holes(self, finds_unsynced_holes: bool) -> Self {
        Self { finds_unsynced_holes, ..self }
    }

    /// Reads no more than necessary to verify the batches that end at or before `position`.
    pub(crate) fn verifying_to(mut self, position: u64) -> Self {
        self.walk.look_at_contents_until(position);
        Self { verified_to: Some(position), ..self }
    }

    /// Whether the next batch lies beyond what [`verifying_to`](Self::verifying_to) asked for.
    pub(crate) fn is_verified(&self) -> bool {
        let next_end = self.held.map_or(self.walk.position() + 1, |held| held.found.end());
        self.verified_to.is_some_and(|to| next_end > to)
    }

    /// The position and offset at which another chain can continue: after the last batch that was returned.
    pub(crate) fn resume(&self) -> (u64, Offset) {
        match &self.held {
            Some(held) => (held.found.position, held.expected),
            None => (self.walk.position(), self.next),
        }
    }

    /// The bytes of a batch.
    pub(crate) fn read(&self, found: &Found) -> Result<Vec<u8>, DiskError> {
        self.walk.read(found)
    }

    /// The next intact batch, or the damage in its place.
    pub(crate) fn step(&mut self) -> Result<Link, DiskError> {
        loop {
            let position = self.position();
            let mut found = match self.walk.step()? {
                Step::Batch(found) => found,
                Step::End => {
                    let last = self.held.take().map(|held| Link::Batch(held.found));
                    return Ok(last.or_else(|| self.missing().map(Link::Hole)).unwrap_or(Link::End));
                }
                Step::Flaw(flaw) => return self.broken(position, None, flaw),
            };
            if found.reaches_back() {
                self.reach_back(&mut found.header);
            }
            if let Some(flaw) = self.flaw_of(&found)? {
                return self.broken(found.position, Some(found), flaw);
            }
            let is_unconfirmed = !self.known.gaps && found.position == position && found.header.base_offset > self.next;
            let held = Held { found, expected: self.next, is_unconfirmed };
            self.next = found.header.next_offset();
            if let Some(before) = self.held.replace(held) {
                return Ok(Link::Batch(before.found));
            }
        }
    }

    /// If the header of a batch only contains its last offset, lets the batch begin where the previous one ended.
    fn reach_back(&self, header: &mut BatchHeader) {
        let last = header.last_offset();
        if last > self.next && relative(self.known.base, last).is_some() {
            (header.base_offset, header.last_offset_delta) = (self.next, (last.0 - self.next.0) as i32);
        }
    }

    fn position(&self) -> u64 {
        self.walk.position()
    }

    /// What is missing at the end of the file. If it was cut between two batches, it looks like a complete file.
    fn missing(&mut self) -> Option<Hole> {
        let Expected { limit, mark, gaps, .. } = self.known;
        let offsets = std::mem::replace(&mut self.next, limit)..limit;
        let is_known = !gaps && limit <= mark;
        (is_known && !offsets.is_empty()).then_some(Hole {
            positions: self.end..self.end,
            offsets,
            flaw: Flaw::Missing,
        })
    }

    fn flaw_of(&mut self, found: &Found) -> Result<Option<Flaw>, DiskError> {
        let header = &found.header;
        let Expected { base, limit, mark, checked_from, gaps, contiguous, reaches_mark } = self.known;
        let offsets = Flaw::Offsets { base: header.base_offset, expected: self.next };
        if header.base_offset < self.next
            || header.last_offset_delta < 0
            || relative(base, header.last_offset()).is_none()
            || header.next_offset() > limit
        {
            return Ok(Some(offsets));
        }
        // The mark is the end of a batch, and the next batch got the offset after it.
        let across = header.base_offset < mark && header.next_offset() > mark;
        let beyond = self.next < mark && header.base_offset > mark && (reaches_mark || !gaps);
        // Otherwise a last batch with a wrong base offset would move the end of the log.
        let ahead = contiguous && self.next >= mark && header.base_offset > self.next;
        if across || beyond || ahead {
            return Ok(Some(offsets));
        }
        // A read includes its first batch, unless the length of that is corrupt.
        let is_read = self.held.is_none() || self.verified_to.is_none_or(|to| found.end() <= to);
        if header.base_offset >= checked_from && is_read {
            if self.verified_to.is_none() {
                self.walk.look_at_contents();
            }
            if !self.walk.crc_is_valid(found)? {
                return Ok(Some(Flaw::Crc));
            }
        }
        let epoch = header.partition_leader_epoch;
        let is_wrong = |epochs: &EpochCheck| !found.is_legacy && !epochs.allows(header.base_offset, epoch);
        Ok((header.base_offset < mark && self.epochs.is_some_and(is_wrong)).then_some(Flaw::Epoch(epoch)))
    }

    /// Handles an invalid batch at `position`. First returns the previous batch, if that is not the wrong one.
    fn broken(&mut self, position: u64, found: Option<Found>, flaw: Flaw) -> Result<Link, DiskError> {
        let overlaps = matches!(flaw, Flaw::Offsets { .. });
        if let Some(held) = self.held.take() {
            let blame = match &found {
                _ if held.is_unconfirmed && held.found.header.next_offset() <= self.known.mark => Blame::First,
                Some(found) if overlaps && held.found.header.next_offset() > found.header.base_offset => {
                    self.blame(&held, found)?
                }
                // If the length is wrong, nothing valid begins at the resulting position.
                _ if held.found.header.base_offset < self.known.checked_from
                    && !self.walk.crc_is_valid(&held.found)? =>
                {
                    Blame::First
                }
                _ => Blame::Second,
            };
            match blame {
                Blame::Second => {
                    self.walk.jump(position);
                    return Ok(Link::Batch(held.found));
                }
                Blame::First | Blame::Both if held.expected >= self.known.mark => {
                    return Ok(Link::Torn { flaw });
                }
                Blame::First => return self.hole(held.found.position, held.expected, Some(position), flaw),
                Blame::Both => {
                    return self.hole(held.found.position, held.expected, found.map(|found| found.end()), flaw);
                }
            }
        }
        if self.next >= self.known.mark && !self.is_corrupt(found)? || bugs::on("rot-is-torn-tail") {
            return Ok(Link::Torn { flaw });
        }
        self.hole(position, self.next, found.map(|found| found.end()), flaw)
    }

    /// Whether an invalid batch above the mark cannot be a torn write: an intact batch follows it, and none of its
    /// sectors was lost. What a power cut loses in the middle of a file reads as zeros up to the end of a sector.
    fn is_corrupt(&self, found: Option<Found>) -> Result<bool, DiskError> {
        const SECTOR: u64 = 512;
        let Some(found) = found.filter(|found| self.finds_unsynced_holes && found.end() < self.end) else {
            return Ok(false);
        };
        let later = self.next.plus(1)..self.known.limit;
        if whole_at(self.file, found.end(), self.end, self.known.base, &later)?.is_none() {
            return Ok(false);
        }
        let mut bytes = vec![0; (found.end().next_multiple_of(SECTOR).min(self.end) - found.position) as usize];
        disk::read_exact(self.file, found.position, &mut bytes)?;
        let (first, rest) = bytes.split_at(bytes.len().min((SECTOR - found.position % SECTOR) as usize));
        let is_lost = |sector: &[u8]| sector.iter().all(|byte| *byte == 0);
        // The first bytes of a base offset are zeros anyway.
        let first = Some(first).filter(|first| !self.next.0.to_be_bytes().starts_with(first));
        Ok(!first.into_iter().chain(rest.chunks(SECTOR as usize)).any(is_lost))
    }

    /// Decides which of two overlapping batches is damaged.
    fn blame(&mut self, held: &Held, found: &Found) -> Result<Blame, DiskError> {
        if !self.walk.crc_is_valid(&held.found)? {
            return Ok(Blame::First);
        }
        if !self.walk.crc_is_valid(found)? {
            return Ok(Blame::Second);
        }
        let header = &held.found.header;
        if header.base_offset == held.expected {
            return Ok(Blame::Second);
        }
        let count = header.next_offset().0 - header.base_offset.0;
        Ok(if held.expected.plus(count) == found.header.base_offset { Blame::First } else { Blame::Both })
    }

    /// Records the damage at `position`, and continues with the next intact batch.
    fn hole(&mut self, position: u64, expected: Offset, likely: Option<u64>, flaw: Flaw) -> Result<Link, DiskError> {
        let Expected { limit, mark, .. } = self.known;
        let wanted = expected..limit;
        let whole = match likely {
            Some(at) if at < self.end => whole_at(self.file, at, self.end, self.known.base, &wanted)?,
            _ => None,
        };
        let mut whole = match whole {
            Some(found) => Some(found),
            // It was the last batch. Do not search inside it, because a value might contain a valid batch.
            None if likely == Some(self.end) => None,
            None => next_whole(self.file, position + 1, self.end, self.known.base, &wanted)?,
        };
        while let Some(found) = whole
            && !self.may_resume_at(&found, &wanted)?
        {
            whole = next_whole(self.file, found.end(), self.end, self.known.base, &wanted)?;
        }
        let (end, next) = match whole {
            Some(found) => (found.position, found.header.base_offset),
            None => (self.end, limit.min(mark.max(expected))),
        };
        self.walk.jump(end);
        (self.held, self.next) = (None, next);
        Ok(Link::Hole(Hole { positions: position..end, offsets: expected..next, flaw }))
    }

    /// Whether the base offset of the first intact batch after a hole is plausible. No earlier batch confirms it.
    fn may_resume_at(&self, found: &Found, wanted: &OffsetRange) -> Result<bool, DiskError> {
        let Expected { base, mark, gaps, reaches_mark, .. } = self.known;
        // Beyond the mark, only the batch that follows directly is possible.
        if wanted.start < mark && found.header.base_offset > mark && (reaches_mark || !gaps) {
            return Ok(false);
        }
        if gaps || found.end() >= self.end || found.header.next_offset() >= mark {
            return Ok(true);
        }
        let following = whole_at(self.file, found.end(), self.end, base, wanted)?;
        Ok(following.is_none_or(|next| next.is_legacy || next.header.base_offset == found.header.next_offset()))
    }
}

enum Blame {
    First,
    Second,
    Both,
}

/// The batch at `position`, if it is intact (including its checksum) and has possible offsets.
fn whole_at(
    file: &dyn DiskFile,
    position: u64,
    end: u64,
    base: Offset,
    offsets: &OffsetRange,
) -> Result<Option<Found>, DiskError> {
    let mut walk = Walk::headers(file, position, end);
    let Step::Batch(mut found) = walk.step()? else { return Ok(None) };
    if !can_be(&found.header, base, offsets) || !walk.crc_is_valid(&found)? {
        return Ok(None);
    }
    if found.reaches_back() {
        // The batches before it are unknown, so its first offset has to be read from its records.
        let bytes = walk.read(&found)?;
        let current = next_stored(&bytes).ok().flatten().and_then(|(batch, _)| batch.to_current(DECOMPRESSED_MAX).ok());
        if let Some(batch) =
            current.as_deref().and_then(RecordBatch::new).filter(|batch| batch.base_offset >= offsets.start)
        {
            (found.header.base_offset, found.header.last_offset_delta) = (batch.base_offset, batch.last_offset_delta);
        }
    }
    Ok(Some(found))
}

fn can_be(header: &BatchHeader, base: Offset, offsets: &OffsetRange) -> bool {
    header.base_offset >= offsets.start
        && header.last_offset_delta >= 0
        && header
            .base_offset
            .0
            .checked_add(i64::from(header.last_offset_delta))
            .is_some_and(|last| last < offsets.end.0 && relative(base, Offset(last)).is_some())
}

/// The first intact batch at `from` or later.
fn next_whole(
    file: &dyn DiskFile,
    from: u64,
    end: u64,
    base: Offset,
    offsets: &OffsetRange,
) -> Result<Option<Found>, DiskError> {
    const WINDOW: usize = 256 << 10;
    let mut budget = (end - from.min(end)).saturating_mul(SEARCH_FACTOR);
    let mut at = from;
    let mut window = Vec::new();
    while at + SIZE_MIN as u64 <= end {
        window.resize(usize::try_from(end - at).unwrap_or(usize::MAX).min(WINDOW), 0);
        disk::read_exact(file, at, &mut window)?;
        // A header that may extend beyond the window belongs to the next window, unless this is the last one.
        let header_size = if at + window.len() as u64 == end { SIZE_MIN } else { HEADER_SIZE };
        let starts = window.len() - header_size + 1;
        for i in 0..starts {
            if window[i + MAGIC_AT] > MAGIC as u8 {
                continue;
            }
            let Ok(Found { header, .. }) = Found::read(at + i as u64, &window[i..]) else { continue };
            let size = header.size() as u64;
            if !can_be(&header, base, offsets) || size > end - at - i as u64 {
                continue;
            }
            // A producer may have put headers into values to make the search extremely slow.
            let Some(left) = budget.checked_sub(size) else { return Ok(None) };
            budget = left;
            if let Some(found) = whole_at(file, at + i as u64, end, base, offsets)? {
                return Ok(Some(found));
            }
        }
        at += starts as u64;
    }
    Ok(None)
}
