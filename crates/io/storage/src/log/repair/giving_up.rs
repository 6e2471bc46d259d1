//! Gives up offsets of which no copy is left. They become a gap, as after a compaction, except for
//! [new transaction markers](super::markers).

use protocol::{
    records::BatchHeader,
    sorted::SortedMap,
    types::{Offset, OffsetRange, ProducerId},
};

use super::Repair;
use crate::{
    compaction::CleanError,
    log::Log,
    scan::{
        anchors::{Anchors, Layout},
        chain::{Chain, Cursor, Expected, Link},
    },
};

/// For [`Repair::add`]: no records come from elsewhere, so the log stays as compacted as it is.
pub(super) const UNCHANGED: (Offset, Offset) = (Offset(i64::MAX), Offset::ZERO);

/// The first offset of each producer's open transaction.
pub(super) type OpenTransactions = SortedMap<ProducerId, Offset>;

impl Repair {
    /// Announces the offsets that an operator gives up. The batches added to their holes may then be outdated.
    pub fn set_discards(&mut self, discards: &[OffsetRange]) {
        self.discards = discards.to_vec();
    }

    /// Notes that the batches added from now on come from another log.
    pub fn next_source(&mut self) {
        self.source += 1;
    }
}

impl Log {
    /// Lets `repair` drop `offsets`, which it has not filled, unless an earlier hole or another replica has to go
    /// first.
    ///
    /// # Errors
    /// As for [`Repair::add`].
    pub fn give_up(&self, repair: &mut Repair, offsets: OffsetRange) -> Result<(), CleanError> {
        let at = self.segment_under(repair).ok_or(CleanError::Aborted)?;
        let earlier = self.damage().into_iter().map(|hole| hole.offsets).filter(|it| it.start < repair.offsets().start);
        if earlier.chain(repair.remaining()).any(|hole| hole.end <= offsets.start) {
            // Until then, nothing shows which of the transactions before that hole are still open here.
            return Ok(());
        }
        let is_known_elsewhere = repair.evidence.iter().any(|evidence| evidence.about(&offsets).is_some());
        let has_missed_markers = self.has_stale_producers() && self.stale.overlaps(&offsets);
        if has_missed_markers && is_known_elsewhere && !repair.has_unverified() {
            // That replica also knows which transactions were committed here. This one copies its markers.
            return Ok(());
        }
        let mut open = self.open_in_repair(repair, at, offsets.start)?;
        if repair.has_unverified() {
            self.keep_valid_batches(repair, at, offsets.clone(), open)?;
        } else {
            self.fill_gap(repair, at, offsets.clone(), &mut open)?;
        }
        repair.given_up.push(offsets);
        Ok(())
    }

    /// Like [`Log::find_open`], with the batches that `repair` has added.
    fn open_in_repair(&self, repair: &Repair, at: usize, offset: Offset) -> Result<OpenTransactions, CleanError> {
        let from = repair.holes[0].offsets.start;
        let mut open = self.find_open(at, from)?;
        let is_valid = repair.each_header(|header| {
            if (from..offset).contains(&header.base_offset) {
                track_open(&mut open, header);
            }
        })?;
        if !is_valid {
            self.shared.suspect(&self.dir, Some(self.segments[at].base));
            return Err(CleanError::Aborted);
        }
        Ok(open)
    }

    /// The batches of a replaced segment may be outdated, and one may have moved into a gap. Nothing shows which, and
    /// the operator has given up all these offsets, so dropping the batches would only lose more.
    fn keep_valid_batches(
        &self,
        repair: &mut Repair,
        at: usize,
        offsets: OffsetRange,
        mut open: OpenTransactions,
    ) -> Result<(), CleanError> {
        let segment = &self.segments[at];
        let (file, mut next) = (segment.file(&self.shared, &self.dir)?, offsets.start);
        let epochs = repair.epochs.clone();
        repair.next_source();
        let known = Expected::sealed(segment.base..segment.next_offset, segment.may_have_gaps);
        let start = Cursor { position: 0, next: segment.base };
        let anchors = Anchors::none(Layout::Unknown);
        // The file may have been overwritten since the log was opened.
        let mut chain = Chain::new(&*file, start, file.size()?, known, anchors).without_anchors().with_epochs(&epochs);
        // Otherwise a gap is the result of compaction, and had no marker that is still needed.
        let mut has_skipped = false;
        loop {
            match chain.step()? {
                Link::Batch(found) if found.header.base_offset >= next && found.header.next_offset() <= offsets.end => {
                    let header = found.header;
                    if std::mem::take(&mut has_skipped) {
                        self.fill_gap(repair, at, next..header.base_offset, &mut open)?;
                        next = header.base_offset;
                    }
                    repair.add(next..header.next_offset(), &chain.read(&found)?, (Offset::ZERO, self.purged))?;
                    next = header.next_offset();
                    track_open(&mut open, &header);
                }
                Link::Batch(_) | Link::Hole(_) => has_skipped = true,
                Link::End | Link::Torn { .. } => return self.fill_gap(repair, at, next..offsets.end, &mut open),
            }
        }
    }

    /// Replaces `offsets` with markers for the transactions that may have ended there, and removes those from `open`.
    fn fill_gap(
        &self,
        repair: &mut Repair,
        at: usize,
        offsets: OffsetRange,
        open: &mut OpenTransactions,
    ) -> Result<(), CleanError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let markers = self.replacement_markers(repair, at, &offsets, open)?;
        if offsets.start < self.first_dirty() {
            repair.dropped_markers_to = offsets.end.min(self.first_dirty());
        }
        repair.add(offsets, &markers, UNCHANGED)
    }
}

pub(super) fn track_open(open: &mut OpenTransactions, header: &BatchHeader) {
    if header.resets_producers() {
        open.clear();
    } else if header.attributes.is_control() {
        open.remove(&header.producer_id);
    } else if header.attributes.is_transactional() {
        open.entry(header.producer_id).or_insert(header.base_offset);
    }
}
