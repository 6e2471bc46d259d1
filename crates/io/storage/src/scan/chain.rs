//! Decides which batches of a segment are verified, and whether the rest is a hole or a torn tail.
//!
//! A CRC covers a batch from its attributes on, but not its base offset, so a valid CRC does not show where a batch
//! belongs. **A batch is verified if contiguous batches connect it to an [anchor](super::anchors), in either
//! direction.** Everything else belongs to a hole, even if it looks intact.
//!
//! ```text
//!                   mark
//!                    │
//!  ═════╳════════════╪═══════════════════   a hole: the chain continues with the next verified batch
//!                    │
//!  ══════════════════╪══════════╳─ ─ ─ ─    a torn tail: the chain ends here
//! ```
//!
//! Everything below the *mark* was once intact on disk. For a sealed segment, that is its end, and in recovery, the
//! recovery point. Nothing records the gaps above the mark, or those of a segment that another program wrote. Such
//! batches are accepted by their CRCs and the order of their offsets.

use std::ops::Range;

use protocol::{
    bugs,
    records::{BatchHeader, StoredBatch, next_batch},
    types::{Offset, OffsetRange},
};

use super::{
    Flaw, Found, Step, Walk,
    anchors::{Anchor, Anchors, Layout},
    torn::may_be_torn,
};
use crate::{
    disk::{DiskError, DiskFile},
    epochs::EpochCheck,
    index::relative,
};

mod search;

/// A damaged part of a segment, and its offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    /// Empty if the bytes are missing.
    pub(crate) positions: Range<u64>,
    pub(crate) offsets: OffsetRange,
    pub(crate) flaw: Flaw,
}

impl Hole {
    /// Whether `other` adds nothing to this hole, not even that its batches may be outdated.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        self.covers(other) && (self.flaw == Flaw::Replaced || other.flaw != Flaw::Replaced)
    }

    /// Whether `other` adds no bytes or offsets to this hole.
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
    /// No gap begins between this offset and the mark, even where the index cannot show that.
    pub(crate) gapless_from: Offset,
    /// Whether a batch ends at the mark even if there are gaps, as in every log that Milena has written.
    pub(crate) reaches_mark: bool,
    /// Whether the file is shorter than it was, so that its end is no anchor.
    pub(crate) is_truncated: bool,
}

impl Expected {
    /// For [`checked_from`](Self::checked_from): a CRC is only checked if the next header does not fit.
    pub(crate) const HEADERS_ONLY: Offset = Offset(i64::MAX);

    /// For a segment whose batches were all written completely.
    pub(crate) fn sealed(offsets: OffsetRange, gaps: bool) -> Self {
        Self {
            base: offsets.start,
            limit: offsets.end,
            mark: offsets.end,
            checked_from: Offset::ZERO,
            gaps,
            contiguous: false,
            gapless_from: Offset(i64::MAX),
            reaches_mark: false,
            is_truncated: false,
        }
    }
}

/// A verified point between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) position: u64,
    /// The base offset of the next batch, unless a gap comes first.
    pub(crate) next: Offset,
}

impl From<Found> for Cursor {
    fn from(found: Found) -> Self {
        Self { position: found.position, next: found.header.base_offset }
    }
}

/// What can have happened to the writes above the mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unsynced {
    /// Any flaw counts as a torn write, because no other replica could fill a hole.
    Torn,
    /// A power failure may have lost whole sectors.
    LostSectors,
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

/// A batch that is only returned once the next header fits, which confirms its length and its number of offsets.
#[derive(Clone, Copy, Debug)]
struct Held {
    found: Found,
    from: Cursor,
}

/// Reads verified batches and finds holes. See the [module](self).
#[derive(Debug)]
pub(crate) struct Chain<'a> {
    file: &'a dyn DiskFile,
    walk: Walk<'a>,
    end: u64,
    known: Expected,
    anchors: Anchors<'a>,
    /// The known holes that are still ahead.
    holes: &'a [Hole],
    /// The offset after the last batch or hole.
    next: Offset,
    held: Option<Held>,
    /// The last stretch that was read ahead because it has a gap without an anchor.
    ordered: Option<search::Run>,
    /// Replaces all batches.
    rejected: Option<Hole>,
    epochs: Option<&'a EpochCheck>,
    /// If set, the CRCs of batches that end beyond this position are not checked.
    verified_to: Option<u64>,
    unsynced: Unsynced,
    needs_anchors: bool,
}

impl<'a> Chain<'a> {
    /// Reads up to the position `end`.
    pub(crate) fn new(file: &'a dyn DiskFile, from: Cursor, end: u64, known: Expected, anchors: Anchors<'a>) -> Self {
        let mut walk = Walk::headers(file, from.position, end);
        if known.checked_from <= from.next {
            walk.look_at_contents();
        }
        Self {
            file,
            walk,
            end,
            known,
            anchors,
            holes: &[],
            next: from.next,
            held: None,
            ordered: None,
            rejected: None,
            epochs: None,
            verified_to: None,
            unsynced: Unsynced::Torn,
            needs_anchors: true,
        }
    }

    /// Skips these known holes.
    pub(crate) fn around(self, holes: &'a [Hole]) -> Self {
        Self { holes, ..self }
    }

    /// Returns no batch, but only `hole`, unless that is known.
    pub(crate) fn rejecting(mut self, hole: Hole) -> Self {
        self.walk.jump(self.end);
        let is_new = !self.holes.iter().any(|known| known.covers(&hole));
        Self { next: self.known.limit, rejected: is_new.then_some(hole), ..self }
    }

    /// Also verifies the leader epochs of the batches below the mark.
    pub(crate) fn with_epochs(self, epochs: &'a EpochCheck) -> Self {
        Self { epochs: Some(epochs), ..self }
    }

    /// Accepts batches by their CRCs and order alone, to salvage a compacted segment that an operator gives up.
    pub(crate) fn without_anchors(self) -> Self {
        Self { needs_anchors: !self.known.gaps, ..self }
    }

    pub(crate) fn with_unsynced(self, unsynced: Unsynced) -> Self {
        Self { unsynced, ..self }
    }

    /// Reads no more than necessary to verify the batches that end at or before `position`.
    pub(crate) fn verifying_to(mut self, position: u64) -> Self {
        self.walk.look_at_contents_until(position);
        Self { verified_to: Some(position), ..self }
    }

    /// Reads in large parts, for a caller that needs every [batch](Self::batch).
    pub(crate) fn reading_contents(mut self) -> Self {
        self.walk.look_at_contents();
        self
    }

    /// Whether the next batch lies beyond what [`verifying_to`](Self::verifying_to) asked for.
    pub(crate) fn is_verified(&self) -> bool {
        let next_end = self.held.map_or(self.walk.position() + 1, |held| held.found.end());
        self.verified_to.is_some_and(|to| next_end > to)
    }

    /// Whether some batches were only checked for their order, because an index page was unreadable.
    pub(crate) fn has_missed_anchors(&self) -> bool {
        self.anchors.is_incomplete()
    }

    /// Where another chain can continue: after the last link that was returned.
    pub(crate) fn cursor(&self) -> Cursor {
        self.held.map_or(Cursor { position: self.walk.position(), next: self.next }, |held| held.from)
    }

    /// The bytes of a batch.
    pub(crate) fn read(&self, found: &Found) -> Result<Vec<u8>, DiskError> {
        self.walk.read(found)
    }

    /// The batch `found`, if its CRC matches.
    pub(crate) fn batch(&mut self, found: &Found) -> Result<Option<StoredBatch<'_>>, DiskError> {
        self.walk.batch(found)
    }

    /// The next verified batch, or the hole in its place.
    pub(crate) fn step(&mut self) -> Result<Link, DiskError> {
        if let Some(hole) = self.rejected.take() {
            return Ok(Link::Hole(hole));
        }
        loop {
            if self.is_short_by_corruption()? {
                return self.broken(Cursor { position: self.walk.position(), next: self.next }, Flaw::Crc);
            }
            self.skip_known_holes();
            let from = Cursor { position: self.walk.position(), next: self.next };
            let mut found = match self.walk.step()? {
                Step::Batch(found) => found,
                Step::End if self.is_end_missing() => return self.broken(from, Flaw::Missing),
                Step::End => return Ok(self.held.take().map_or(Link::End, |held| Link::Batch(held.found))),
                Step::Flaw(flaw) => return self.broken(from, flaw),
            };
            if found.reaches_back() {
                self.reach_back(&mut found.header);
            }
            if found.header.base_offset > self.next && self.is_gap_by_corruption(found.position)? {
                return self.broken(from, Flaw::Crc);
            }
            if let Some(flaw) = self.flaw_of(&found)? {
                return self.broken(from, flaw);
            }
            self.next = found.header.next_offset();
            if let Some(before) = self.held.replace(Held { found, from }) {
                return Ok(Link::Batch(before.found));
            }
        }
    }

    /// Passes the batches that [`step`](Self::step) would return next, as far as they have been read from the file, end
    /// at or before `position`, and are plainly intact. Small batches cost a fraction of a step this way.
    pub(crate) fn skip_intact(&mut self, position: u64) -> Result<(), DiskError> {
        let (start, bound) = (self.walk.position(), self.bound());
        if self.held.is_none_or(|held| held.found.end() != start) {
            return Ok(());
        }
        let anchor = self.exact_anchor(start)?.map_or(u64::MAX, |anchor| anchor.position);
        let end = position.min(bound.position).min(anchor).min(self.verified_to.unwrap_or(u64::MAX));
        let limit = bound.next.min(self.known.mark);
        let buffered = self.walk.buffered(start);
        let mut rest = &buffered[..end.saturating_sub(start).min(buffered.len() as u64) as usize];
        let (mut from, mut last) = (Cursor { position: start, next: self.next }, None);
        while let Ok(Some((batch, after))) = next_batch(rest) {
            let found = Found { position: from.position, header: *batch.header(), is_legacy: false };
            let is_placed = batch.base_offset == from.next
                && (from.next..limit).contains(&batch.last_offset())
                && relative(self.known.base, batch.last_offset()).is_some();
            if !is_placed || self.has_wrong_epoch(&found) || !batch.crc_is_valid() {
                break;
            }
            last = Some(from);
            (from, rest) = (Cursor { position: found.end(), next: batch.next_offset() }, after);
        }
        if let Some(last) = last {
            let found = Found::read(last.position, self.walk.buffered(last.position)).expect("it was just parsed");
            (self.held, self.next) = (Some(Held { found, from: last }), from.next);
            self.walk.jump(from.position);
        }
        Ok(())
    }

    fn skip_known_holes(&mut self) {
        while let [hole, later @ ..] = self.holes
            && hole.positions.start <= self.walk.position()
        {
            if hole.positions.end >= self.walk.position() {
                self.walk.jump(hole.positions.end.min(self.end));
                self.next = self.next.max(hole.offsets.end);
            }
            self.holes = later;
        }
    }

    /// Where the next known hole begins, or else the segment ends.
    fn bound(&self) -> Cursor {
        match self.holes.first().filter(|hole| hole.positions.start <= self.end) {
            Some(hole) => Cursor { position: hole.positions.start, next: hole.offsets.start.min(self.known.limit) },
            None => Cursor { position: self.end, next: self.known.limit },
        }
    }

    /// If the header of a batch only contains its last offset, lets the batch begin where the previous one ended.
    fn reach_back(&self, header: &mut BatchHeader) {
        let last = header.last_offset();
        if last > self.next && relative(self.known.base, last).is_some() {
            (header.base_offset, header.last_offset_delta) = (self.next, (last.0 - self.next.0) as i32);
        }
    }

    /// Whether more batches should follow the end of the file.
    fn is_end_missing(&self) -> bool {
        let Expected { limit, mark, gaps, is_truncated, .. } = self.known;
        (!gaps || is_truncated) && limit <= mark && self.next < limit
    }

    /// Whether the last batch before the [bound](Self::bound) is corrupt, and seems to end earlier. Its header must not
    /// decide where a gap begins.
    fn is_short_by_corruption(&mut self) -> Result<bool, DiskError> {
        let bound = self.bound();
        let last =
            self.held.filter(|held| held.found.end() == bound.position && self.next < self.known.mark.min(bound.next));
        last.map_or(Ok(false), |last| Ok(!self.walk.crc_is_valid(&last.found)?))
    }

    /// Whether the gap at `position` only exists because the held batch has a corrupt last offset. The anchor of the
    /// next batch cannot show that.
    fn is_gap_by_corruption(&mut self, position: u64) -> Result<bool, DiskError> {
        let Some(Held { found, .. }) = self.held.filter(|held| held.found.end() == position) else { return Ok(false) };
        let is_checked = found.header.base_offset >= self.known.checked_from;
        Ok(!is_checked && self.matches_anchor(&found)?.is_none() && !self.walk.crc_is_valid(&found)?)
    }

    /// The first anchor from `position` on, if the index is known to have one at every gap.
    fn exact_anchor(&mut self, position: u64) -> Result<Option<Anchor>, DiskError> {
        if self.anchors.layout_at(position) == Layout::Indexed { self.anchors.first_from(position) } else { Ok(None) }
    }

    /// `None` if the batch has no [exact anchor](Self::exact_anchor).
    fn matches_anchor(&mut self, found: &Found) -> Result<Option<bool>, DiskError> {
        let anchor = self.exact_anchor(found.position)?.filter(|anchor| anchor.position < found.end());
        Ok(anchor.map(|anchor| anchor.position == found.position && anchor.next == found.header.next_offset()))
    }

    /// Whether a gap without anchors may lie between the offset `from` and `found`.
    fn may_have_unrecorded_gap(&self, from: Offset, found: &Found) -> bool {
        from < self.known.gapless_from && self.anchors.layout_at(found.position) == Layout::Unknown
    }

    /// Verifies the offsets of the batch that follows the last link.
    fn is_placed(&mut self, found: &Found) -> Result<bool, DiskError> {
        let (header, Expected { mark, gaps, contiguous, reaches_mark, .. }) = (&found.header, self.known);
        // The mark is the end of a batch, and the next batch got the offset after it.
        let is_across = header.base_offset < mark && header.next_offset() > mark;
        let is_beyond = self.next < mark && header.base_offset >= mark && (reaches_mark || !gaps);
        if !self.can_be(header, self.next) || found.end() > self.bound().position || is_across || is_beyond {
            return Ok(false);
        }
        Ok(match self.matches_anchor(found)? {
            _ if bugs::on("offsets-are-not-anchored") => true,
            Some(matches) => matches,
            None if header.base_offset == self.next => true,
            None if self.next >= mark || !self.needs_anchors => !contiguous,
            None => self.may_have_unrecorded_gap(self.next, found) && self.is_ordered_from(found)?,
        })
    }

    fn flaw_of(&mut self, found: &Found) -> Result<Option<Flaw>, DiskError> {
        let (header, checked_from) = (&found.header, self.known.checked_from);
        if !self.is_placed(found)? {
            return Ok(Some(Flaw::Offsets { base: header.base_offset, expected: self.next }));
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
        Ok(self.has_wrong_epoch(found).then_some(Flaw::Epoch(header.partition_leader_epoch)))
    }

    fn has_wrong_epoch(&self, found: &Found) -> bool {
        found.header.base_offset < self.known.mark && self.epochs.is_some_and(|epochs| !found.has_epoch_of(epochs))
    }

    /// Handles a flaw at `from`. The held batch comes first, if it is verified without its successor.
    fn broken(&mut self, mut from: Cursor, mut flaw: Flaw) -> Result<Link, DiskError> {
        let mark = self.known.mark;
        if let Some(held) = self.held.take() {
            let is_accepted_by_order =
                (held.from.next >= mark || !self.needs_anchors) && held.found.header.base_offset > held.from.next;
            let is_overlapped = matches!(flaw, Flaw::Offsets { base, .. } if base > held.from.next && base < from.next);
            let is_before_hole = held.found.end() < from.position;
            if !is_before_hole && !self.walk.crc_is_valid(&held.found)? {
                flaw = Flaw::Crc;
            } else if !(is_accepted_by_order && is_overlapped) {
                self.walk.jump(from.position);
                return Ok(Link::Batch(held.found));
            }
            from = held.from;
        }
        let is_synced = from.next < mark;
        if !is_synced && self.unsynced == Unsynced::Torn || bugs::on("rot-is-torn-tail") {
            return Ok(Link::Torn { flaw });
        }
        let mut verified = self.find_verified(from)?;
        // A batch that the log has truncated must not end the hole: it may begin inside one that took its place.
        while let Some(found) = verified.filter(|found| is_synced && self.has_wrong_epoch(found)) {
            verified = self.find_verified(found.into())?;
        }
        let to = match verified {
            Some(found) if is_synced || !may_be_torn(self.file, from, found.position)? => found.into(),
            None if is_synced => Cursor { next: self.bound().next.min(mark).max(from.next), ..self.bound() },
            _ => return Ok(Link::Torn { flaw }),
        };
        self.walk.jump(to.position);
        self.next = to.next;
        Ok(Link::Hole(Hole { positions: from.position..to.position, offsets: from.next..to.next, flaw }))
    }
}
