//! The transaction markers that replace those in discarded offsets.
//!
//! Without its marker, a transaction would merge with the producer's next one, and share its outcome. So a gap gets
//! new markers for the transactions that may have ended in it. A later producer snapshot shows which did not, and
//! the transaction indexes of [any in-sync replica](super::reports) show which were aborted. If all of those are lost
//! too, the rest are aborted and reported, because consumers must never see aborted records.
//!
//! Each offset holds only one marker. A transaction that gets none is [ambiguous](Repair::ambiguous), unless its
//! producer's next marker has the right outcome anyway.

use std::cell::LazyCell;

use protocol::{
    records::{
        BatchBuilder, Compression, ControlRecordType, RecordBatch,
        batch::{HEADER_PREFIX_SIZE, NO_SEQUENCE, header_prefix},
    },
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, OffsetRange, ProducerEpoch, ProducerId, Timestamp},
};

use super::{
    Repair,
    giving_up::Discard,
    reports::{UncommittedTransaction, ongoing},
};
use crate::{
    disk::DiskError,
    log::Log,
    producer_state::Marker,
    scan::{Step, Walk},
    segment::Segment,
    txn_index::AbortedTxn,
};

/// A producer, and the offset of a batch of its open transaction.
type Transaction = (ProducerId, Offset);

/// Whether an open transaction needs a marker in a gap, going by what its producer wrote next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// Nothing, records in a new epoch, or an abort that the index does not apply to it.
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
    uncommitted: Vec<UncommittedTransaction>,
    /// Whether all others are committed, unless compaction has removed them from the index.
    is_complete: bool,
    /// Whether this log's own indexes would show that.
    has_own_index: bool,
}

/// The marker for a transaction that is not listed as uncommitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Committed,
    /// Its records were aborted or superseded, so an abort hides nothing that is needed.
    Obsolete,
    PresumedAborted,
}

/// The first gap that had no free offset for a transaction's marker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ambiguity {
    gap_end: Offset,
    /// The marker that it would have had. The indexes of a later gap do not list an abort in this one.
    outcome: Outcome,
}

impl Repair {
    /// Whether the batch at `offset` was added from a log that had not compacted it, so that it may be an aborted one.
    pub(super) fn is_uncompacted(&self, offset: Offset) -> bool {
        self.piece_at(offset).is_some_and(|piece| piece.cleaned <= offset)
    }

    /// The producer and first offset of each transaction that is aborted only because its outcome is unknown.
    #[must_use]
    pub fn presumed_aborted(&self) -> &[(ProducerId, Offset)] {
        &self.presumed_aborted
    }

    /// The same for those that may have ended in a gap with too few offsets for their markers. This repair would give
    /// them the outcome of their producers' next transactions, which may expose aborted records.
    #[must_use]
    pub fn ambiguous(&self) -> Vec<(ProducerId, Offset)> {
        self.ambiguous.keys().copied().collect()
    }

    /// A marker at `offset` makes up for an earlier gap that was too small, unless the producer has written in between:
    /// those records may belong to its next transaction.
    fn resolve_ambiguity(&mut self, transaction: Transaction, offset: Offset) -> Result<(), DiskError> {
        let Some(&Ambiguity { gap_end, .. }) = self.ambiguous.get(&transaction) else { return Ok(()) };
        let mut has_written = false;
        let is_valid = self.each_header_from(gap_end, |header| {
            has_written = header.base_offset < offset && header.producer_id == transaction.0;
            header.base_offset < offset && !has_written
        })?;
        if is_valid && !has_written {
            self.ambiguous.remove(&transaction);
        }
        Ok(())
    }
}

impl Log {
    fn outcomes(&self, discard: &Discard<'_>, offsets: &OffsetRange) -> Result<Outcomes, DiskError> {
        let (mut own, unindexed) = self.uncommitted(offsets)?;
        let reported: Vec<_> = discard.reports.iter().filter_map(|report| report.uncommitted.as_ref()).collect();
        let Some(unindexed) = unindexed.filter(|_| reported.is_empty()) else {
            // Replicas that discard at the same time use the same lists, and so write the same markers.
            let mut uncommitted = if unindexed.is_none() { own } else { Vec::new() };
            uncommitted.extend(reported.into_iter().flatten());
            uncommitted
                .retain(|it| it.first_offset < offsets.end && it.abort_offset.is_none_or(|at| at >= offsets.start));
            return Ok(Outcomes { uncommitted, is_complete: true, has_own_index: unindexed.is_none() });
        };
        // Producer state that was rebuilt across a hole has missed the markers in it.
        let is_valid = |at: &Offset| !self.has_stale_producers() || *at <= unindexed;
        let snapshot = self.producers_after(offsets.end)?.filter(|(at, _)| is_valid(at));
        let current = (self.end, &self.producers);
        let state =
            snapshot.as_ref().map(|(at, producers)| (*at, producers)).or(Some(current).filter(|it| is_valid(&it.0)));
        own.retain(|it| it.abort_offset.is_some() && unindexed >= offsets.end);
        own.extend(state.into_iter().flat_map(|(_, producers)| ongoing(producers)));
        // The others have ended where the indexes are intact.
        let is_complete = state.is_some_and(|(at, _)| at <= unindexed);
        Ok(Outcomes { uncommitted: own, is_complete, has_own_index: is_complete })
    }

    fn outcome(
        &self,
        repair: &Repair,
        discard: &Discard<'_>,
        outcomes: &Outcomes,
        transaction: Transaction,
    ) -> Outcome {
        let (id, start) = transaction;
        let is_compacted_away = discard.compacted_away.contains_key(&transaction);
        // Compaction removes an aborted transaction from the index along with its records. So an index only speaks for
        // the batches of its own log.
        let is_own = !is_compacted_away && !repair.is_uncompacted(start);
        let has_full_index = outcomes.has_own_index || discard.reports.iter().all(|report| !report.is_compacted);
        let is_proven = !self.was_compacted() && has_full_index
            || is_own && outcomes.has_own_index
            || discard.survivors.contains(&transaction)
            || start < discard.start && discard.reports.iter().any(|report| report.proves_commit(id));
        let is_unlisted = outcomes.is_complete && !outcomes.uncommitted.iter().any(|it| it.includes(id, start));
        let may_be_aborted = repair.ambiguous.get(&transaction).is_some_and(|it| it.outcome != Outcome::Committed);
        match () {
            () if is_unlisted && is_proven && !may_be_aborted => Outcome::Committed,
            () if is_compacted_away => Outcome::Obsolete,
            () => Outcome::PresumedAborted,
        }
    }

    /// The batches of the gap `offsets`. The transactions that they end are no longer open afterward.
    pub(super) fn replacement_markers(
        &self,
        repair: &mut Repair,
        discard: &mut Discard<'_>,
        offsets: &OffsetRange,
    ) -> Result<Vec<u8>, DiskError> {
        let outcomes = self.outcomes(discard, offsets)?;
        let (mut markers, mut decided) = (SortedMap::new(), Vec::new());
        for listed in &outcomes.uncommitted {
            if let Some(offset) = listed.abort_offset.filter(|offset| offsets.contains(offset)) {
                let marker = ((listed.producer_id, listed.first_offset), ControlRecordType::Abort);
                // A replica that has just discarded these offsets may have used this one for another transaction.
                if markers.entry(offset).or_insert(marker).0.0 != listed.producer_id {
                    continue;
                }
            }
            decided.push(listed);
        }
        let open = discard.open.iter().map(|(id, start)| (*id, *start));
        let others = open.filter(|&(id, start)| !decided.iter().any(|it| it.includes(id, start)));
        let mut others: Vec<_> = others.map(|it| (it, self.outcome(repair, discard, &outcomes, it))).collect();
        // The marker of a transaction has to precede the abort of its producer's next one.
        let deadlines: SortedMap<_, _> = markers.iter().rev().map(|(offset, ((id, _), _))| (*id, *offset)).collect();
        others.sort_by_key(|((id, _), _)| deadlines.get(id).copied().unwrap_or(Offset(i64::MAX)));
        let free = (offsets.start.0..offsets.end.0).map(Offset).filter(|offset| !markers.contains_key(offset));
        let free: Vec<_> = free.take(others.len()).collect();
        if free.len() < others.len() {
            let needs = self.marker_needs(repair, discard, offsets.end, &others)?;
            let urgent = others.partition_point(|((id, _), _)| deadlines.contains_key(id));
            others[urgent..].sort_by_key(|((id, _), _)| needs[id]);
            for &(transaction @ (id, _), outcome) in &others[free.len()..] {
                if needs[&id] != Need::None || deadlines.contains_key(&id) {
                    repair.ambiguous.entry(transaction).or_insert(Ambiguity { gap_end: offsets.end, outcome });
                } else if outcome == Outcome::PresumedAborted {
                    repair.presumed_aborted.push(transaction);
                }
            }
        }
        for (offset, (transaction, outcome)) in free.into_iter().zip(others) {
            if deadlines.get(&transaction.0).is_some_and(|deadline| *deadline < offset) {
                repair.ambiguous.entry(transaction).or_insert(Ambiguity { gap_end: offsets.end, outcome });
                continue;
            }
            let kind = if outcome == Outcome::Committed { ControlRecordType::Commit } else { ControlRecordType::Abort };
            markers.insert(offset, (transaction, kind));
            repair.presumed_aborted.extend((outcome == Outcome::PresumedAborted).then_some(transaction));
        }

        let segment = &self.segments[discard.at];
        let time =
            segment.largest_timestamp(&self.shared, &self.dir)?.map_or(segment.last_append_time, |(time, _)| time);
        let mut bytes = Vec::new();
        for (offset, ((id, first), kind)) in markers {
            // The index has the original start, which compaction may have removed.
            let transaction = (id, discard.open.remove(&id).unwrap_or(first).max(first));
            repair.resolve_ambiguity(transaction, offset)?;
            let epoch = self.epochs.epoch_of(offset).unwrap_or(LeaderEpoch::NONE);
            bytes.extend(marker((id, self.producer_epoch(discard, transaction)?), kind, time, offset, epoch));
        }
        Ok(bytes)
    }

    /// How much each of these open transactions needs a marker with its outcome in a gap that ends at `from`.
    fn marker_needs(
        &self,
        repair: &Repair,
        discard: &Discard<'_>,
        from: Offset,
        open: &[(Transaction, Outcome)],
    ) -> Result<SortedMap<ProducerId, Need>, DiskError> {
        let at = discard.at;
        let (mut first_batches, mut first_markers) = (SortedMap::new(), SortedMap::new());
        // A hole can have thousands of gaps, so both searches end at the last marker that matters.
        repair.each_header_from(from, |header| {
            first_batches.entry(header.producer_id).or_insert(*header);
            if header.attributes.is_control() {
                first_markers.entry(header.producer_id).or_insert(header.base_offset);
            }
            open.iter().any(|((id, _), _)| !first_markers.contains_key(id))
        })?;
        // The outcome of an added marker is not relied on.
        let added = first_markers.iter().filter(|(_, offset)| repair.piece_at(**offset).is_some());
        let mut next_markers: SortedMap<_, _> = added.map(|(id, _)| (*id, None)).collect();
        let has_all = |markers: &SortedMap<_, _>| open.iter().all(|((id, _), _)| markers.contains_key(id));
        for segment in &self.segments[at..] {
            if has_all(&next_markers) {
                break;
            }
            let Some(place) = segment.locate(&self.shared, &self.dir, from)? else { continue };
            let file = segment.file(&self.shared, &self.dir)?;
            let holes = segment.holes().into_iter().map(|hole| hole.positions).collect();
            let mut walk = Walk::headers(&*file, place.position, segment.size).around(holes);
            while !has_all(&next_markers)
                && let Step::Batch(found) = walk.step()?
            {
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
        let next_hole =
            LazyCell::new(|| repair.remaining().into_iter().chain(later_holes).find(|hole| hole.end > from));
        let is_before_next_hole = |offset: Offset| next_hole.as_ref().is_none_or(|hole| offset < hole.start);
        let need = |&(transaction @ (id, _), outcome): &(Transaction, Outcome)| {
            let is_committed = outcome == Outcome::Committed;
            let (epoch, next_marker) =
                (self.producer_epoch(discard, transaction)?, next_markers.get(&id).copied().flatten());
            // A stale index is rebuilt to match whichever markers the gap gets.
            let next_abort = next_marker.filter(|(_, is_commit)| !is_commit).map(|(offset, _)| offset..offset.plus(1));
            let indexed = next_abort.filter(|marker| !self.stale.overlaps(marker));
            let aborted = indexed.map(|marker| self.collect_aborted(marker.start, marker.end)).transpose()?;
            let is_continued = |entry: &AbortedTxn| entry.producer_id == id && entry.first_offset < from;
            let is_separate = aborted.is_some_and(|(aborted, _)| !aborted.iter().any(is_continued));
            // An earlier commit marker may yet be restored to the next hole.
            let is_alike =
                |(offset, is_commit)| is_commit == is_committed && (is_commit || is_before_next_hole(offset));
            let need = match first_batches.get(&id) {
                _ if is_separate => Need::Likely,
                _ if next_marker.is_some_and(is_alike) => Need::None,
                Some(next) if next.attributes.is_control() => Need::Unlikely,
                Some(next) if next.producer_epoch == epoch => Need::Possible,
                _ => Need::Likely,
            };
            Ok((id, need))
        };
        open.iter().map(need).collect()
    }

    fn producer_epoch(&self, discard: &Discard<'_>, transaction: Transaction) -> Result<ProducerEpoch, DiskError> {
        if let Some(epoch) = discard.compacted_away.get(&transaction) {
            return Ok(*epoch);
        }
        let (_, offset) = transaction;
        let Some(segment) = self.segment_of(offset).map(|at| &self.segments[at]) else { return Ok(ProducerEpoch(0)) };
        let Some(place) = segment.locate(&self.shared, &self.dir, offset)? else { return Ok(ProducerEpoch(0)) };
        let file = segment.file(&self.shared, &self.dir)?;
        Ok(match Walk::headers(&*file, place.position, segment.size).step()? {
            Step::Batch(found) if found.header.base_offset == offset => found.header.producer_epoch,
            _ => ProducerEpoch(0),
        })
    }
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
