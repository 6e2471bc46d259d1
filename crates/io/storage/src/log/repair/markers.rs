//! The transaction markers that replace those in discarded offsets.
//!
//! Without its marker, a transaction would merge with the producer's next one, and share its outcome. So a gap gets
//! new markers for the transactions that may have ended in it. A later producer snapshot shows which did not, and
//! the transaction indexes of any in-sync replica show which were aborted. If all of those are lost too, the rest are
//! aborted and reported, because consumers must never see aborted records.
//!
//! Each offset holds only one marker. A transaction that gets none is [ambiguous](Repair::ambiguous), unless its
//! producer's next marker has the right outcome anyway.

use protocol::{
    records::{
        BatchBuilder, BatchHeader, Compression, ControlRecordType, RecordBatch,
        batch::{HEADER_PREFIX_SIZE, NO_SEQUENCE, header_prefix},
        builder::empty_batch,
    },
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, OffsetRange, ProducerEpoch, ProducerId, Timestamp},
};

use super::{Repair, giving_up::OpenTransactions};
use crate::{
    disk::DiskError,
    log::Log,
    producer_state::{Marker, ProducerStates},
    scan::{Flaw, Step, Walk, chain::Hole},
    segment::Segment,
    txn_index::AbortedTxn,
};

/// The most transactions to send to another replica, which is about 2 MiB.
const SHARED_ABORTS_MAX: usize = 1 << 16;

/// Whether an open transaction needs a marker in a gap, going by what its producer wrote next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// Nothing, records in a new epoch, or a transaction that the index lists as a separate one.
    Likely,
    /// Records that may belong to the same transaction.
    Possible,
    /// A marker, which would otherwise end an empty transaction.
    Unlikely,
    /// Its next marker has the same outcome.
    None,
}

/// What is known about the transactions that are open before a gap.
struct Outcomes {
    aborted: Vec<AbortedTxn>,
    /// The start and the producer of those that continue after it.
    still_open: Vec<(Offset, ProducerId)>,
    /// Whether all others are committed, unless compaction has removed them from the index.
    is_complete: bool,
    is_own_index: bool,
}

/// What [`Log::aborted_in_hole`] returned on another replica.
#[derive(Debug)]
pub struct AbortEvidence {
    pub offsets: OffsetRange,
    pub aborted: Vec<AbortedTxn>,
}

impl AbortEvidence {
    pub(super) fn about(&self, offsets: &OffsetRange) -> Option<Vec<AbortedTxn>> {
        let overlaps = |entry: &AbortedTxn| entry.last_offset >= offsets.start && entry.first_offset < offsets.end;
        let is_covered = self.offsets.start <= offsets.start && offsets.end <= self.offsets.end;
        is_covered.then(|| self.aborted.iter().copied().filter(overlaps).collect())
    }
}

impl Repair {
    /// Lets [`Log::give_up`] use the transaction indexes of in-sync replicas.
    pub fn add_evidence(&mut self, evidence: impl IntoIterator<Item = AbortEvidence>) {
        self.evidence.extend(evidence);
    }

    /// Whether the batch at `offset` was added from a log that had not compacted it, so that it may be an aborted one.
    fn is_uncompacted(&self, offset: Offset) -> bool {
        let piece = self.pieces.range(..=offset).next_back();
        piece.is_some_and(|(_, piece)| (piece.cleaned..piece.end).contains(&offset))
    }

    /// The producer and first offset of each transaction that is aborted only because its outcome is unknown.
    #[must_use]
    pub fn presumed_aborted(&self) -> &[(ProducerId, Offset)] {
        &self.presumed_aborted
    }

    /// The same for those that may have ended in a gap with too few offsets for their markers. This repair would give
    /// them the outcome of their producers' next transactions, which may expose aborted records.
    #[must_use]
    pub fn ambiguous(&self) -> &[(ProducerId, Offset)] {
        &self.ambiguous
    }
}

impl Log {
    /// The aborted transactions that overlap with some offsets of a hole, for another replica that may have to discard
    /// them. `None` if they are unknown.
    #[must_use]
    pub fn aborted_in_hole(&self, offsets: &OffsetRange) -> Option<Vec<AbortedTxn>> {
        let (aborted, unindexed) = self.indexed_aborts(offsets).ok()?;
        (unindexed.is_none() && aborted.len() <= SHARED_ABORTS_MAX).then_some(aborted)
    }

    /// The aborted transactions that overlap with `offsets`, and from where on the indexes may lack such aborts.
    fn indexed_aborts(&self, offsets: &OffsetRange) -> Result<(Vec<AbortedTxn>, Option<Offset>), DiskError> {
        let (aborted, reach) = self.collect_aborted(offsets.start, offsets.end)?;
        let needed = offsets.start..reach.max(offsets.end);
        // Without a checksum, the index of a missing segment may be missing too.
        let is_corrupt = |hole: &Hole| !matches!(hole.flaw, Flaw::Missing | Flaw::Replaced);
        let is_indexed = |segment: &Segment| segment.checksums().is_some() || segment.holes().iter().any(is_corrupt);
        let unindexed = self.segments[self.segments_with(&needed)].iter().find(|it| it.is_damaged() && !is_indexed(it));
        let stale = self.stale.get().filter(|_| self.stale.overlaps(&needed)).map(|stale| stale.start);
        Ok((aborted, stale.into_iter().chain(unindexed.map(|segment| segment.base)).min()))
    }

    fn outcomes(&self, repair: &Repair, offsets: &OffsetRange) -> Result<Outcomes, DiskError> {
        let open_in = |producers: &ProducerStates| producers.open_transactions().collect();
        let (own, unindexed) = self.indexed_aborts(offsets)?;
        // Replicas have snapshots at different offsets, but should write the same markers if they can.
        let complete = |aborted, is_own_index| Outcomes {
            aborted,
            still_open: open_in(&self.producers),
            is_complete: true,
            is_own_index,
        };
        let Some(unindexed) = unindexed else { return Ok(complete(own, true)) };
        if let Some(mut aborted) = repair.evidence.iter().find_map(|evidence| evidence.about(offsets)) {
            // This log may have received an abort since.
            let is_later = |at: Offset| at >= offsets.end && !self.stale.overlaps(&(at..at.plus(1)));
            aborted.extend(own.into_iter().filter(|entry| is_later(entry.last_offset)));
            return Ok(complete(aborted, false));
        }
        // Producer state that was rebuilt across a hole has missed the markers in it.
        let is_valid = |at: &Offset| !self.has_stale_producers() || *at <= unindexed;
        let next = self.list_snapshots()?.into_iter().find(|at| *at >= offsets.end).filter(is_valid);
        let snapshot = self.load_snapshot(next.as_slice(), self.end, &mut Vec::new())?;
        let current = (self.end, &self.producers);
        let state =
            snapshot.as_ref().map(|(at, producers)| (*at, producers)).or(Some(current).filter(|it| is_valid(&it.0)));
        Ok(Outcomes {
            aborted: if unindexed >= offsets.end { own } else { Vec::new() },
            still_open: state.map(|(_, producers)| open_in(producers)).unwrap_or_default(),
            // The others have ended where the indexes are intact.
            is_complete: state.is_some_and(|(at, _)| at <= unindexed),
            is_own_index: true,
        })
    }

    /// The batches of the gap `offsets`. Removes the transactions that they end from `open`.
    pub(super) fn replacement_markers(
        &self,
        repair: &mut Repair,
        at: usize,
        offsets: &OffsetRange,
        open: &mut OpenTransactions,
    ) -> Result<Vec<u8>, DiskError> {
        let Outcomes { aborted, still_open, is_complete, is_own_index } = self.outcomes(repair, offsets)?;
        let lost_aborts = aborted.iter().filter(|entry| offsets.contains(&entry.last_offset));
        let mut markers: SortedMap<_, _> = lost_aborts
            .map(|entry| (entry.last_offset, (entry.producer_id, entry.first_offset, ControlRecordType::Abort)))
            .collect();
        let is_decided = |id: ProducerId, start: Offset| {
            aborted.iter().any(|entry| entry.producer_id == id && entry.first_offset <= start)
                || still_open.iter().any(|&(first, producer)| producer == id && first <= start)
        };
        let mut others: Vec<_> = open.iter().map(|(id, start)| (*id, *start)).collect();
        others.retain(|(id, start)| !is_decided(*id, *start));
        let free = (offsets.start.0..offsets.end.0).map(Offset).filter(|offset| !markers.contains_key(offset));
        let free: Vec<_> = free.take(others.len()).collect();
        // Compaction removes an aborted transaction from the index along with its records. So the index says nothing
        // about records from a log that is less compacted.
        let may_be_unlisted = |start| repair.is_uncompacted(start) || !is_own_index && start >= self.first_dirty();
        let is_committed = |start: Offset| is_complete && !(self.was_compacted() && may_be_unlisted(start));
        let mut others: Vec<_> = others.into_iter().map(|(id, start)| (id, start, is_committed(start))).collect();
        if free.len() < others.len() {
            let needs = self.marker_needs(repair, at, offsets.end, &others)?;
            others.sort_by_key(|(id, ..)| needs[id]);
            for &(id, start, is_committed) in &others[free.len()..] {
                if needs[&id] != Need::None {
                    repair.ambiguous.push((id, start));
                } else if !is_committed {
                    repair.presumed_aborted.push((id, start));
                }
            }
        }
        for (offset, (id, start, is_committed)) in free.into_iter().zip(others) {
            let kind = if is_committed { ControlRecordType::Commit } else { ControlRecordType::Abort };
            markers.insert(offset, (id, start, kind));
            repair.presumed_aborted.extend((!is_committed).then_some((id, start)));
        }

        let segment = &self.segments[at];
        let time =
            segment.largest_timestamp(&self.shared, &self.dir)?.map_or(segment.last_append_time, |(time, _)| time);
        // Consumers and followers only pass a gap when they receive a batch after it.
        let last = offsets.end.plus(-1);
        let needs_last_batch = offsets.end == self.end && !markers.contains_key(&last);
        let mut bytes = Vec::new();
        for (offset, (id, start, kind)) in markers {
            open.remove(&id);
            // An earlier gap of this repair may have been too small.
            repair.ambiguous.retain(|transaction| *transaction != (id, start));
            let epoch = self.epochs.epoch_of(offset).unwrap_or(LeaderEpoch::NONE);
            bytes.extend(marker((id, self.producer_epoch_at(start)?), kind, time, offset, epoch));
        }
        if needs_last_batch {
            bytes.extend(placeholder(time, last, self.epochs.epoch_of(last).unwrap_or(LeaderEpoch::NONE)));
        }
        Ok(bytes)
    }

    /// How much each of these open transactions needs a marker with its outcome in a gap that ends at `from`.
    fn marker_needs(
        &self,
        repair: &Repair,
        at: usize,
        from: Offset,
        open: &[(ProducerId, Offset, bool)],
    ) -> Result<SortedMap<ProducerId, Need>, DiskError> {
        let (mut first_batches, mut first_markers) = (SortedMap::new(), SortedMap::new());
        // This includes the added batches.
        repair.each_header(|header| {
            if header.base_offset >= from {
                first_batches.entry(header.producer_id).or_insert(*header);
                if header.attributes.is_control() {
                    first_markers.entry(header.producer_id).or_insert(header.base_offset);
                }
            }
        })?;
        let mut next_markers = SortedMap::new();
        for segment in &self.segments[at..] {
            if open.iter().all(|(id, ..)| next_markers.contains_key(id)) {
                break;
            }
            let Some(place) = segment.locate(&self.shared, &self.dir, from)? else { continue };
            let file = segment.file(&self.shared, &self.dir)?;
            let holes = segment.holes().into_iter().map(|hole| hole.positions).collect();
            let mut walk = Walk::headers(&*file, place.position, segment.size).around(holes);
            while let Step::Batch(found) = walk.step()? {
                first_batches.entry(found.header.producer_id).or_insert(found.header);
                if found.header.attributes.is_control()
                    && let Some(marker) = RecordBatch::new(&walk.read(&found)?).as_ref().and_then(Marker::of)
                {
                    let (id, offset) = (found.header.producer_id, found.header.base_offset);
                    let is_first = first_markers.get(&id).is_none_or(|first| *first == offset);
                    next_markers.entry(id).or_insert(is_first.then_some((offset, marker.commit)));
                }
            }
        }
        let later_holes = self.segments[at + 1..].iter().flat_map(Segment::holes).map(|hole| hole.offsets);
        let next_hole = repair.remaining().into_iter().chain(later_holes).find(|hole| hole.end > from);
        let is_before_next_hole = |offset: Offset| next_hole.as_ref().is_none_or(|hole| offset < hole.start);
        let need = |&(id, start, is_committed): &(ProducerId, Offset, bool)| {
            let (epoch, next_marker) = (self.producer_epoch_at(start)?, next_markers.get(&id).copied().flatten());
            // A stale index is rebuilt to match whichever markers the gap gets.
            let indexed = next_marker.map(|(offset, _)| offset..offset.plus(1)).filter(|it| !self.stale.overlaps(it));
            let aborted = indexed.map(|marker| self.collect_aborted(marker.start, marker.end)).transpose()?;
            let next_abort = aborted.iter().flat_map(|(aborted, _)| aborted).find(|entry| entry.producer_id == id);
            // An earlier commit marker may yet be restored to the next hole.
            let is_alike =
                |(offset, is_commit)| is_commit == is_committed && (is_commit || is_before_next_hole(offset));
            let need = match first_batches.get(&id) {
                _ if next_abort.is_some_and(|entry| entry.first_offset >= from) => Need::Likely,
                _ if next_marker.is_some_and(is_alike) => Need::None,
                Some(next) if next.attributes.is_control() => Need::Unlikely,
                Some(next) if next.producer_epoch == epoch => Need::Possible,
                _ => Need::Likely,
            };
            Ok((id, need))
        };
        open.iter().map(need).collect()
    }

    fn producer_epoch_at(&self, offset: Offset) -> Result<ProducerEpoch, DiskError> {
        let Some(segment) = self.segment_of(offset).map(|at| &self.segments[at]) else { return Ok(ProducerEpoch(0)) };
        let Some(place) = segment.locate(&self.shared, &self.dir, offset)? else { return Ok(ProducerEpoch(0)) };
        let file = segment.file(&self.shared, &self.dir)?;
        Ok(match Walk::headers(&*file, place.position, segment.size).step()? {
            Step::Batch(found) if found.header.base_offset == offset => found.header.producer_epoch,
            _ => ProducerEpoch(0),
        })
    }
}

/// A batch without records, like the one that compaction leaves at the end of a log.
fn placeholder(time: Timestamp, base_offset: Offset, partition_leader_epoch: LeaderEpoch) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.append(time, None, None, &[]);
    let header = BatchHeader::read(&batch.build()).expect("it was just built");
    empty_batch(&BatchHeader { base_offset, partition_leader_epoch, ..header })
}

fn marker(
    (id, producer_epoch): (ProducerId, ProducerEpoch),
    kind: ControlRecordType,
    time: Timestamp,
    offset: Offset,
    epoch: LeaderEpoch,
) -> Vec<u8> {
    // Version 0, and coordinator epoch 0, which fences no coordinator.
    const VALUE: [u8; 6] = [0; 6];
    let mut batch =
        BatchBuilder::new(Compression::NONE).producer(id, producer_epoch, NO_SEQUENCE).transactional().control();
    batch.append_control(time, kind, &VALUE);
    let mut bytes = batch.build();
    let placed = header_prefix(offset, epoch, &bytes);
    bytes[..HEADER_PREFIX_SIZE].copy_from_slice(&placed);
    bytes
}
