//! Transactions whose marker may be lost with damaged records or a deleted segment.
//!
//! Consumers take every transaction for committed that is not listed as aborted. So for `read_committed`, damage begins
//! with the first batch of the oldest transaction that is open where the damaged records begin.

use protocol::{
    records::BatchHeader,
    sorted::SortedMap,
    types::{Offset, OffsetRange, ProducerId},
};

use super::{Damage, DiskError, Log};
use crate::scan::chain::{Expected, Link};

/// The first offset of each producer's open transaction.
pub(super) type OpenTransactions = SortedMap<ProducerId, Offset>;

impl Log {
    /// Where the records begin whose commit is unknown because of the first damage in `offsets`, and that damage.
    pub(super) fn first_undecided(&self, offsets: &OffsetRange) -> Result<Option<(Offset, Damage)>, DiskError> {
        let mut at = self.segment_of(offsets.start).unwrap_or(0);
        while let Some(segment) = self.segments.get(at).filter(|segment| segment.base < offsets.end) {
            if segment.next_offset <= offsets.end {
                segment.check_end(&self.shared, &self.dir)?;
            }
            let Some(hole) = segment.hole_in(offsets) else {
                at += 1;
                continue;
            };
            if let Some(oldest) = segment.oldest_open(hole.offsets.start) {
                return Ok(oldest.map(|oldest| (oldest, Damage::of(&self.dir, segment.base, &hole))));
            }
            segment
                .note_oldest_open(hole.offsets.start, self.find_open(at, hole.offsets.start)?.values().min().copied());
            // The search may have found earlier damage.
            at = self.segment_of(offsets.start).unwrap_or(0);
        }
        Ok(None)
    }

    /// The start of the first hole in the segment `at`, if it is certain that no transaction is open there.
    pub(super) fn first_hole_outside_transactions(&self, at: usize) -> Option<Offset> {
        let start = self.segments[at].holes().first()?.offsets.start;
        let before = self.start..start;
        let is_known =
            || !self.stale.overlaps(&before) && self.segments[..=at].iter().all(|it| it.hole_in(&before).is_none());
        // The search may find an earlier hole.
        (is_known() && self.find_open(at, start).ok()?.is_empty() && is_known()).then_some(start)
    }

    /// The starts of the transactions that are open at `offset` in the segment `last`, as far as the batches behind
    /// earlier damage show.
    pub(super) fn find_open(&self, last: usize, offset: Offset) -> Result<OpenTransactions, DiskError> {
        let snapshot = self.load_snapshot(&self.list_snapshots()?, offset, &mut Vec::new())?;
        let (mut from, producers) = snapshot.unwrap_or_default();
        let mut open: SortedMap<_, _> = producers.open_transactions().map(|(start, id)| (id, start)).collect();
        let ends = self.segments[..=last].iter().flat_map(|segment| segment.holes()).map(|hole| hole.offsets.end);
        if let Some(behind) = ends.filter(|end| (from.plus(1)..=offset).contains(end)).max() {
            from = behind;
            open.clear();
        }
        self.walk_headers(from..offset, |header| match header {
            Some(header) => track_open(&mut open, header),
            None => open.clear(),
        })?;
        Ok(open)
    }

    /// Calls `each` for the intact batches that begin at `offsets`.
    pub(super) fn each_header(
        &self,
        offsets: OffsetRange,
        mut each: impl FnMut(&BatchHeader),
    ) -> Result<(), DiskError> {
        self.walk_headers(offsets, |header| header.into_iter().for_each(&mut each))
    }

    /// The same, and with `None` for each new hole, which it records.
    fn walk_headers(&self, offsets: OffsetRange, mut each: impl FnMut(Option<&BatchHeader>)) -> Result<(), DiskError> {
        for segment in self.segments.iter().filter(|it| it.next_offset > offsets.start && it.base < offsets.end) {
            let Some(place) = segment.locate(&self.shared, &self.dir, offsets.start)? else { continue };
            let file = segment.file(&self.shared, &self.dir)?;
            let view = segment.view(Expected::HEADERS_ONLY);
            let mut chain = view.chain(&self.shared, &self.dir, &*file, place.into())?;
            loop {
                match chain.step()? {
                    Link::Batch(found) if found.header.base_offset < offsets.end => each(Some(&found.header)),
                    Link::Hole(hole) if hole.offsets.end <= offsets.end => {
                        segment.add_hole(&self.shared, &self.dir, hole);
                        each(None);
                    }
                    Link::Batch(_) | Link::Hole(_) | Link::End | Link::Torn { .. } => break,
                }
            }
        }
        Ok(())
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
