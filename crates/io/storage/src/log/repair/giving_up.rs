//! Gives up offsets of which no copy is left. They become a gap, as after a compaction, except for
//! [new transaction markers](super::markers).

use protocol::{
    records::BatchHeader,
    sorted::{SortedMap, SortedSet},
    types::{Offset, OffsetRange, ProducerEpoch, ProducerId},
};

use super::{Repair, TransactionReport};
use crate::{
    compaction::CleanError,
    log::{
        Log,
        undecided::{OpenTransactions, track_open},
    },
    scan::{
        anchors::{Anchors, Layout},
        chain::{Chain, Cursor, Expected, Link},
    },
};

/// For [`Repair::add`]: no records come from elsewhere, so the log stays as compacted as it is.
pub(super) const UNCHANGED: (Offset, Offset) = (Offset(i64::MAX), Offset::ZERO);

/// The state of one [`Log::give_up`].
#[derive(Default)]
pub(super) struct Discard<'a> {
    /// The index of the segment.
    pub(super) at: usize,
    /// The offset at which the `reports` list the open transactions.
    pub(super) start: Offset,
    high_watermark: Offset,
    pub(super) reports: &'a [TransactionReport],
    /// The transactions that any replica has open at the next gap.
    pub(super) open: OpenTransactions,
    /// The producer epochs of those of which compaction has left no record in this log.
    pub(super) compacted_away: SortedMap<(ProducerId, Offset), ProducerEpoch>,
    /// Those with records that have survived a compaction, which removes aborted ones.
    pub(super) survivors: SortedSet<(ProducerId, Offset)>,
}

impl Discard<'_> {
    /// Passes a batch between two unexplained gaps.
    fn track(&mut self, header: &BatchHeader) {
        let id = header.producer_id;
        // An abort would now hide records, so the transaction no longer counts as compacted away.
        if header.record_count > 0
            && let Some(first) = self.open.get(&id)
            && self.compacted_away.remove(&(id, *first)).is_some()
        {
            self.open.remove(&id);
        }
        track_open(&mut self.open, header);
    }
}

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
    /// Whether `offsets` begin the first hole that `repair` leaves. Only then is it known which transactions are open
    /// there.
    #[must_use]
    pub fn can_give_up(&self, repair: &Repair, offsets: &OffsetRange) -> bool {
        let earlier = self.damage().into_iter().map(|hole| hole.offsets).filter(|it| it.start < repair.offsets().start);
        !earlier.chain(repair.remaining()).any(|hole| hole.end <= offsets.start)
    }

    /// Lets `repair` drop `offsets`, which are among the [next lost ones](Repair::next_lost), if
    /// [it can](Self::can_give_up).
    ///
    /// # Arguments
    /// - `reports`: those of all other replicas about these offsets.
    ///
    /// # Errors
    /// As for [`Repair::add`].
    pub fn give_up(
        &self,
        repair: &mut Repair,
        offsets: OffsetRange,
        reports: &[TransactionReport],
        high_watermark: Offset,
    ) -> Result<(), CleanError> {
        let at = self.segment_under(repair).ok_or(CleanError::Aborted)?;
        if !self.can_give_up(repair, &offsets) {
            return Ok(());
        }
        if repair.given_up.is_empty() {
            repair.add_batches_between_gaps()?;
        }
        let first_hole = repair.holes[0].offsets.start;
        let mut open = self.find_open(at, first_hole)?;
        self.each_repaired_header(repair, at, first_hole..offsets.start, |header| track_open(&mut open, header))?;
        let mut discard = Discard { at, start: offsets.start, high_watermark, reports, open, ..Discard::default() };
        if self.was_compacted() || reports.iter().any(|report| report.is_compacted) {
            self.trace_compaction(repair, &mut discard)?;
        }
        if repair.has_unverified() {
            self.keep_valid_batches(repair, &mut discard, offsets.clone())?;
            repair.given_up.push(offsets);
            return Ok(());
        }
        let mut next = offsets.start;
        let gaps = repair.remaining().into_iter().map(|gap| gap.start.max(offsets.start)..gap.end.min(offsets.end));
        for gap in gaps.filter(|gap| !gap.is_empty()) {
            self.each_repaired_header(repair, at, next..gap.start, |header| discard.track(header))?;
            self.fill_gap(repair, &mut discard, gap.clone())?;
            next = gap.end;
            repair.given_up.push(gap);
        }
        Ok(())
    }

    /// Finds out what compaction has left of the open transactions, and adds those that only other replicas still have.
    fn trace_compaction(&self, repair: &Repair, discard: &mut Discard<'_>) -> Result<(), CleanError> {
        let Discard { at, start, reports, open, compacted_away, survivors, .. } = discard;
        let reported = || reports.iter().flat_map(|report| &report.open);
        let Some(from) = open.values().copied().chain(reported().map(|it| it.last_batch)).min() else { return Ok(()) };
        let (cleaned, mut present) = (self.start..self.first_dirty(), OpenTransactions::new());
        let (mut epochs, mut last_markers, mut last_cleaned) = (SortedMap::new(), SortedMap::new(), SortedMap::new());
        let mut note = |header: &BatchHeader| {
            let BatchHeader { producer_id, producer_epoch, base_offset, record_count, .. } = *header;
            epochs.insert(producer_id, producer_epoch);
            if header.attributes.is_control() {
                last_markers.insert(producer_id, base_offset);
            } else if record_count == 0 {
                // Compaction leaves such a batch of an aborted transaction too.
                return;
            } else if cleaned.contains(&base_offset) && !repair.is_uncompacted(base_offset) {
                last_cleaned.insert(producer_id, base_offset);
            }
            track_open(&mut present, header);
        };
        self.each_header(from..self.segments[*at].base, &mut note)?;
        self.each_repaired_header(repair, *at, from..*start, note)?;

        let with_epoch = |(id, first)| (id, first, epochs.get(&id).copied().unwrap_or(ProducerEpoch(0)));
        let own = std::mem::take(open).into_iter().map(with_epoch);
        for (id, offset, epoch) in reported().map(|it| (it.producer_id, it.last_batch, it.producer_epoch)).chain(own) {
            let has_ended = last_markers.get(&id).is_some_and(|marker| *marker > offset);
            if !has_ended && !present.contains_key(&id) && !open.contains_key(&id) {
                open.insert(id, offset);
                compacted_away.insert((id, offset), epoch);
            }
        }
        survivors.extend(present.clone().into_iter().filter(|(id, first)| last_cleaned.get(id) >= Some(first)));
        open.extend(present);
        Ok(())
    }

    /// Calls `each` for the intact and the added batches of the segment `at` that begin at `offsets`.
    fn each_repaired_header(
        &self,
        repair: &Repair,
        at: usize,
        offsets: OffsetRange,
        mut each: impl FnMut(&BatchHeader),
    ) -> Result<(), CleanError> {
        let is_valid = repair.each_header_from(offsets.start, |header| {
            let is_within = header.base_offset < offsets.end;
            if is_within {
                each(header);
            }
            is_within
        })?;
        if !is_valid {
            self.shared.suspect(&self.dir, Some(self.segments[at].base));
            return Err(CleanError::Aborted);
        }
        Ok(())
    }

    /// The batches of a replaced segment may be outdated, and one may have moved into a gap. Nothing shows which, and
    /// the operator has given up all these offsets, so dropping the batches would only lose more.
    fn keep_valid_batches(
        &self,
        repair: &mut Repair,
        discard: &mut Discard<'_>,
        offsets: OffsetRange,
    ) -> Result<(), CleanError> {
        let segment = &self.segments[discard.at];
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
                        self.fill_gap(repair, discard, next..header.base_offset)?;
                        next = header.base_offset;
                    }
                    repair.add(next..header.next_offset(), &chain.read(&found)?, (Offset::ZERO, self.purged))?;
                    next = header.next_offset();
                    track_open(&mut discard.open, &header);
                }
                Link::Batch(_) | Link::Hole(_) => has_skipped = true,
                Link::End | Link::Torn { .. } => return self.fill_gap(repair, discard, next..offsets.end),
            }
        }
    }

    /// Replaces `offsets` with markers for the transactions that may have ended there.
    fn fill_gap(&self, repair: &mut Repair, discard: &mut Discard<'_>, offsets: OffsetRange) -> Result<(), CleanError> {
        if offsets.is_empty() {
            return Ok(());
        }
        if self.config.compact {
            // A follower that ends below the purged offset empties its log, which an electable one must never do.
            repair.dropped_markers_to = offsets.end.min(discard.high_watermark);
        }
        let markers = self.replacement_markers(repair, discard, &offsets)?;
        repair.add(offsets, &markers, UNCHANGED)
    }
}
