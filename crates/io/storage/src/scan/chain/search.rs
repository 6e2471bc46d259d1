//! Finds where a [chain](super) can continue after corruption or an offset gap: at a batch that is connected to an
//! anchor.

use protocol::{
    records::{
        BatchHeader, HEADER_SIZE, RecordBatch,
        batch::{MAGIC, MAGIC_AT},
        legacy::SIZE_MIN,
        next_stored,
    },
    types::Offset,
};

use super::{Chain, Cursor, Expected, Layout};
use crate::{
    disk::{self, DiskError},
    index::relative,
    scan::{Found, Step, Walk, corrupt_header::Suspect},
};

/// The most that a batch of an old format may decompress to, to find its first offset.
const DECOMPRESSED_MAX: usize = 256 << 20;

/// A search may verify this many times the bytes that it searches. Record values can imitate headers to slow it down.
const SEARCH_FACTOR: u64 = 8;

/// Consecutive batches whose offsets are in order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    last: Found,
    is_anchored: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Contiguous,
    Increasing,
}

impl Chain<'_> {
    /// Whether a gap before `found` is acceptable although the index does not record it: all batches from there to the
    /// next anchor are in order. If the stretch really has no gap, a batch that has moved must overlap another.
    pub(super) fn is_ordered_from(&mut self, found: &Found) -> Result<bool, DiskError> {
        let run = match self.ordered.filter(|run| found.position <= run.last.position) {
            Some(run) => run,
            None => self.follow(*found, Order::Increasing)?,
        };
        Ok(self.ordered.insert(run).is_anchored)
    }

    /// The first verified batch after the invalid one at `from`; `None` if there is none before the next known hole.
    pub(super) fn find_verified(&mut self, from: Cursor) -> Result<Option<Found>, DiskError> {
        if let Some(found) = self.count_across(from)? {
            return Ok(Some(found));
        }
        let Expected { mark, gaps, reaches_mark, .. } = self.known;
        let mut budget = (self.bound().position - from.position).saturating_mul(SEARCH_FACTOR);
        let mut position = from.position + 1;
        while let Some(found) = self.next_intact(position, from.next.plus(1), &mut budget)? {
            if !self.needs_anchors || position == from.position + 1 && self.is_successor(from, &found)? {
                return Ok(Some(found));
            }
            let run = self.follow(found, Order::Contiguous)?;
            // The part of such a hole that is above the mark may be a torn write.
            let skips_mark = from.next < mark && found.header.base_offset > mark && (reaches_mark || !gaps);
            if run.is_anchored && !skips_mark {
                return Ok(Some(found));
            }
            position = if self.walk.crc_is_valid(&run.last)? { run.last.end() } else { run.last.position + 1 };
        }
        Ok(None)
    }

    /// Adds up the offsets of the invalid batches at `from`. If the next intact batch begins exactly there, the counts
    /// and its base offset confirm each other, so a corrupt payload costs only its own batch.
    fn count_across(&mut self, from: Cursor) -> Result<Option<Found>, DiskError> {
        let (mut walk, mut next) = (Walk::headers(self.file, from.position, self.bound().position), from.next);
        while let Step::Batch(found) = walk.step()? {
            if found.position > from.position
                && let Some(found) = self.intact_at(found.position, from.next.plus(1))?
            {
                // Without an index, the order would be all that verifies this gap if the batches before were intact.
                let is_unrecorded_gap = self.known.gaps
                    && (next.plus(1)..self.known.mark).contains(&found.header.base_offset)
                    && self.may_have_unrecorded_gap(next, &found);
                let is_ordered = self.ordered.is_some_and(|run| run.is_anchored && found.position <= run.last.position)
                    || is_unrecorded_gap && self.is_ordered_from(&found)?;
                let may_skip = is_ordered || from.next >= self.known.mark && !self.known.contiguous;
                let is_placed = found.header.base_offset == next && !self.has_moved(&found)?;
                return Ok((is_placed || may_skip).then_some(found));
            }
            let anchor = self.exact_anchor(found.position)?.filter(|anchor| anchor.position == found.position);
            let offsets = i64::from(found.header.last_offset_delta) + 1;
            next = match anchor {
                Some(anchor) => anchor.next,
                None if found.is_legacy || (1..=offsets).contains(&found.header.record_count.into()) => {
                    Offset(next.0.saturating_add(offsets))
                }
                // The header contradicts itself.
                None => return Ok(None),
            };
        }
        Ok(None)
    }

    /// Whether an anchor contradicts the offsets of `found`. That outweighs the count in a corrupt header before it.
    fn has_moved(&mut self, found: &Found) -> Result<bool, DiskError> {
        if let Some(matches) = self.matches_anchor(found)? {
            return Ok(!matches);
        }
        if self.known.gaps && self.anchors.layout_at(found.position) != Layout::Contiguous {
            return Ok(false);
        }
        let (bound, next) = (self.bound(), found.header.next_offset());
        let Expected { base, limit, mark, is_truncated, .. } = self.known;
        if found.end() == bound.position {
            return Ok(limit <= mark && !is_truncated && next != bound.next);
        }
        match self.intact_at(found.end(), base)?.filter(|after| after.header.base_offset != next) {
            Some(after) => Ok(self.follow(after, Order::Contiguous)?.is_anchored),
            None => Ok(false),
        }
    }

    /// Whether exactly one batch lies between `from` and `found`, and has the offsets between them. Its length or its
    /// last offset is corrupt, but its CRC confirms the right values.
    fn is_successor(&mut self, from: Cursor, found: &Found) -> Result<bool, DiskError> {
        let delta = (found.header.base_offset.0 - from.next.0 - 1) as i32;
        let anchor = self.exact_anchor(from.position)?.filter(|anchor| anchor.position < found.position);
        let is_contradicted = anchor.is_some_and(|anchor| anchor.next != found.header.base_offset);
        if is_contradicted || self.matches_anchor(found)? == Some(false) {
            return Ok(false);
        }
        let between = Suspect::read(self.file, from.position..found.position)?.filter(|it| it.begins_at(from.next));
        between.map_or(Ok(false), |batch| batch.with_last_offset_delta(delta).crc_matches())
    }

    /// Follows the headers from `first` to the next anchor, or until one is out of order.
    fn follow(&mut self, first: Found, order: Order) -> Result<Run, DiskError> {
        let (bound, Expected { limit, mark, gaps, contiguous, reaches_mark, is_truncated, .. }) =
            (self.bound(), self.known);
        let (mut walk, mut last) = (Walk::headers(self.file, first.end(), bound.position), first);
        let is_unsealed = mark < limit;
        // Another program's recovery point is no anchor, and neither is the end of a compacted segment.
        let may_end_anywhere = order == Order::Increasing && if is_unsealed { !reaches_mark } else { gaps };
        // The mark has no known position, so it takes two batches that agree on it, and none that contradicts them.
        let mut has_passed_mark = false;
        let is_anchored = loop {
            let next = last.header.next_offset();
            match self.anchors.first_from(last.position)?.filter(|anchor| anchor.position == last.position) {
                Some(anchor) if anchor.next == next => break true,
                Some(_) if self.anchors.layout_at(last.position) == Layout::Indexed => break false,
                _ => {}
            }
            has_passed_mark |= is_unsealed && may_end_anywhere && next >= mark;
            let found = match walk.step()? {
                Step::Batch(found) if self.can_be(&found.header, next) => found,
                Step::Batch(found) => break has_passed_mark && found.header.base_offset <= self.next,
                Step::Flaw(_) => break has_passed_mark,
                Step::End => {
                    // In a log without gaps, a lone batch after one has more likely moved to the end of a short file.
                    let is_lone = contiguous && order == Order::Increasing && last.position == first.position;
                    break has_passed_mark
                        || may_end_anywhere
                        || !is_truncated && !is_lone && next == bound.next.min(mark);
                }
            };
            let is_adjacent = found.header.base_offset == next || found.reaches_back();
            if order == Order::Contiguous && !is_adjacent {
                break has_passed_mark;
            }
            let agrees =
                next >= mark && !contiguous || is_adjacent && (next >= mark || found.header.next_offset() == mark);
            has_passed_mark |= is_unsealed && agrees;
            last = found;
        };
        Ok(Run { last, is_anchored })
    }

    /// Whether a batch may have these offsets, if the batches before it end at `lowest`.
    pub(super) fn can_be(&self, header: &BatchHeader, lowest: Offset) -> bool {
        header.base_offset >= lowest
            && header.last_offset_delta >= 0
            && relative(self.known.base, header.last_offset()).is_some()
            && header.last_offset() < self.bound().next
    }

    /// The batch at `position`, if it has a valid CRC and possible offsets.
    fn intact_at(&self, position: u64, lowest: Offset) -> Result<Option<Found>, DiskError> {
        let mut walk = Walk::headers(self.file, position, self.bound().position);
        let Step::Batch(mut found) = walk.step()? else { return Ok(None) };
        if !self.can_be(&found.header, lowest) || !walk.crc_is_valid(&found)? {
            return Ok(None);
        }
        if found.reaches_back() {
            // The batches before it are unknown, so its first offset has to be read from its records.
            let bytes = walk.read(&found)?;
            let stored = next_stored(&bytes).ok().flatten();
            let current = stored.and_then(|(batch, _)| batch.to_current(DECOMPRESSED_MAX).ok());
            if let Some(batch) = current.as_deref().and_then(RecordBatch::new).filter(|it| it.base_offset >= lowest) {
                found.header.base_offset = batch.base_offset;
                found.header.last_offset_delta = batch.last_offset_delta;
            }
        }
        Ok(Some(found))
    }

    /// The first [intact](Self::intact_at) batch at `position` or later, searched byte by byte.
    fn next_intact(&self, mut position: u64, lowest: Offset, budget: &mut u64) -> Result<Option<Found>, DiskError> {
        const WINDOW_MAX: usize = 256 << 10;
        let (end, mut window) = (self.bound().position, Vec::new());
        while position + SIZE_MIN as u64 <= end {
            // The next batch is usually near.
            let len = (window.len() * 4).clamp(4 * HEADER_SIZE, WINDOW_MAX);
            window.resize(usize::try_from(end - position).unwrap_or(usize::MAX).min(len), 0);
            disk::read_exact(self.file, position, &mut window)?;
            // A header that may extend beyond the window belongs to the next window, unless this is the last one.
            let header_size = if position + window.len() as u64 == end { SIZE_MIN } else { HEADER_SIZE };
            let starts = window.len() - header_size + 1;
            for i in (0..starts).filter(|i| window[i + MAGIC_AT] <= MAGIC as u8) {
                let Ok(found) = Found::read(position + i as u64, &window[i..]) else { continue };
                let size = found.header.size() as u64;
                if self.can_be(&found.header, lowest) && found.end() <= end && size <= *budget {
                    *budget -= size;
                    if let Some(found) = self.intact_at(found.position, lowest)? {
                        return Ok(Some(found));
                    }
                }
            }
            position += starts as u64;
        }
        Ok(None)
    }
}
