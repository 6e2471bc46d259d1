//! Gives up offsets of which no copy is left. They become a gap, as after a compaction.
//!
//! Without its marker, a transaction would merge with the producer's next one, and share its outcome. So the gap gets
//! new markers for the transactions that may have ended in it. A later producer snapshot shows which did not, and
//! the transaction indexes of any in-sync replica show which were aborted. If all of those are lost too, the rest are
//! aborted and reported, because consumers must never see aborted records. Each offset holds only one marker, so
//! those transactions go first whose producers' later batches show that they ended in the gap.

use protocol::{
    records::{
        BatchBuilder, BatchHeader, Compression, ControlRecordType, RecordBatch,
        batch::{HEADER_PREFIX_SIZE, NO_SEQUENCE, header_prefix},
        builder::empty_batch,
    },
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, OffsetRange, ProducerEpoch, ProducerId, Timestamp},
};

use super::Repair;
use crate::{
    compaction::CleanError,
    disk::DiskError,
    log::Log,
    producer_state::Marker,
    scan::{
        Flaw, Step, Walk,
        anchors::{Anchors, Layout},
        chain::{Chain, Cursor, Expected, Hole, Link},
    },
    segment::Segment,
    txn_index::AbortedTxn,
};

/// For [`Repair::add`]: no records come from elsewhere, so the log stays as compacted as it is.
pub(super) const UNCHANGED: (Offset, Offset) = (Offset(i64::MAX), Offset::ZERO);

/// The most transactions to send to another replica, which is about 2 MiB.
const SHARED_ABORTS_MAX: usize = 1 << 16;

/// The first offset of each producer's open transaction.
pub(super) type OpenTransactions = SortedMap<ProducerId, Offset>;

/// Whether an open transaction needs a marker in a gap, going by what its producer wrote next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// Nothing, records in a new epoch, or a transaction that the index lists as a separate one.
    Certain,
    /// Records that may belong to the same transaction.
    Possible,
    /// A marker, which would otherwise end an empty transaction.
    Unlikely,
    /// Its next marker has the same outcome.
    None,
}

/// What [`Log::aborted_in_hole`] returned on another replica.
#[derive(Debug)]
pub struct AbortEvidence {
    pub offsets: OffsetRange,
    pub aborted: Vec<AbortedTxn>,
}

impl AbortEvidence {
    fn about(&self, offsets: &OffsetRange) -> Option<Vec<AbortedTxn>> {
        let overlaps = |entry: &AbortedTxn| entry.last_offset >= offsets.start && entry.first_offset < offsets.end;
        let is_covered = self.offsets.start <= offsets.start && offsets.end <= self.offsets.end;
        is_covered.then(|| self.aborted.iter().copied().filter(overlaps).collect())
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

    /// The same for those that may have ended in a gap with too few offsets for their markers. They share the outcome
    /// of their producers' next transactions.
    #[must_use]
    pub fn presumed_continued(&self) -> &[(ProducerId, Offset)] {
        &self.presumed_continued
    }
}

impl Log {
    /// Lets `repair` drop `offsets`, which it has not filled, unless another replica has to do so first.
    ///
    /// # Errors
    /// As for [`Repair::add`].
    pub fn give_up(&self, repair: &mut Repair, offsets: OffsetRange) -> Result<(), CleanError> {
        let at = self.segment_under(repair).ok_or(CleanError::Aborted)?;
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
        let (from, mut open) = match repair.remaining().into_iter().rfind(|missing| missing.end <= offset) {
            Some(missing) => (missing.end, OpenTransactions::new()),
            None => (repair.holes[0].offsets.start, self.find_open(at, repair.holes[0].offsets.start)?),
        };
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
        repair.add(offsets, &markers, UNCHANGED)
    }

    /// The aborted transactions that overlap with some offsets of a hole, for another replica that may have to discard
    /// them. `None` if they are unknown.
    #[must_use]
    pub fn aborted_in_hole(&self, offsets: &OffsetRange) -> Option<Vec<AbortedTxn>> {
        self.indexed_aborts(offsets).ok()?.filter(|aborted| aborted.len() <= SHARED_ABORTS_MAX)
    }

    fn indexed_aborts(&self, offsets: &OffsetRange) -> Result<Option<Vec<AbortedTxn>>, DiskError> {
        let (aborted, _) = self.collect_aborted(offsets.start, offsets.end)?;
        // Without a checksum, the index of a missing segment may be missing too.
        let is_corrupt = |hole: &Hole| !matches!(hole.flaw, Flaw::Missing | Flaw::Replaced);
        let is_indexed = |segment: &Segment| segment.checksums().is_some() || segment.holes().iter().any(is_corrupt);
        let is_known =
            !self.stale.overlaps(offsets) && self.segments_with(offsets).all(|at| is_indexed(&self.segments[at]));
        Ok(is_known.then_some(aborted))
    }

    /// The transactions that are known to be open at `offset` or later, with their starts.
    fn still_open(&self, offset: Offset) -> Result<Vec<(Offset, ProducerId)>, DiskError> {
        // Producer state that was rebuilt across a hole has missed the markers in it.
        if self.has_stale_producers() {
            return Ok(Vec::new());
        }
        let next = self.list_snapshots()?.into_iter().find(|snapshot| *snapshot >= offset);
        let snapshot = self.load_snapshot(next.as_slice(), self.end, &mut Vec::new())?;
        Ok(snapshot.as_ref().map_or(&self.producers, |(_, producers)| producers).open_transactions().collect())
    }

    fn replacement_markers(
        &self,
        repair: &mut Repair,
        at: usize,
        offsets: &OffsetRange,
        open: &mut OpenTransactions,
    ) -> Result<Vec<u8>, DiskError> {
        let own = self.indexed_aborts(offsets)?;
        let is_own_index = own.is_some();
        let aborted = own.or_else(|| repair.evidence.iter().find_map(|it| it.about(offsets)));
        let (is_known, aborted) = (aborted.is_some(), aborted.unwrap_or_default());
        let lost_aborts = aborted.iter().filter(|entry| offsets.contains(&entry.last_offset));
        let mut markers: SortedMap<_, _> = lost_aborts
            .map(|entry| (entry.last_offset, (entry.producer_id, entry.first_offset, ControlRecordType::Abort)))
            .collect();
        // Replicas have snapshots at different offsets, but should write the same markers if they can.
        let still_open =
            if is_known { self.producers.open_transactions().collect() } else { self.still_open(offsets.end)? };
        let is_decided = |id: ProducerId, start: Offset| {
            aborted.iter().any(|entry| entry.producer_id == id && entry.first_offset <= start)
                || still_open.contains(&(start, id))
        };
        let mut others: Vec<_> = open.iter().map(|(id, start)| (*id, *start)).collect();
        others.retain(|(id, start)| !is_decided(*id, *start));
        let free = (offsets.start.0..offsets.end.0).map(Offset).filter(|offset| !markers.contains_key(offset));
        let free: Vec<_> = free.take(others.len()).collect();
        // Compaction removes an aborted transaction from the index along with its records. So the index says nothing
        // about records from a log that is less compacted.
        let may_be_unlisted = |start| repair.is_uncompacted(start) || !is_own_index && start >= self.first_dirty();
        let is_committed = |start: Offset| is_known && !(self.was_compacted() && may_be_unlisted(start));
        let mut others: Vec<_> = others.into_iter().map(|(id, start)| (id, start, is_committed(start))).collect();
        if free.len() < others.len() {
            let needs = self.marker_needs(repair, at, offsets.end, &others)?;
            others.sort_by_key(|(id, ..)| needs[id]);
            let (marked, unmarked) = others.split_at(free.len());
            if marked.iter().any(|(id, ..)| needs[id] == Need::Possible) {
                let doubtful = unmarked.iter().filter(|(id, ..)| needs[id] == Need::Possible);
                repair.presumed_continued.extend(doubtful.map(|(id, start, _)| (*id, *start)));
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
        let need = |&(id, start, is_committed): &(ProducerId, Offset, bool)| {
            let (epoch, next_marker) = (self.producer_epoch_at(start)?, next_markers.get(&id).copied().flatten());
            // A stale index is rebuilt to match whichever markers the gap gets.
            let indexed = next_marker.map(|(offset, _)| offset..offset.plus(1)).filter(|it| !self.stale.overlaps(it));
            let aborted = indexed.map(|marker| self.collect_aborted(marker.start, marker.end)).transpose()?;
            let next_abort = aborted.iter().flat_map(|(aborted, _)| aborted).find(|entry| entry.producer_id == id);
            let need = match first_batches.get(&id) {
                _ if next_abort.is_some_and(|entry| entry.first_offset >= from) => Need::Certain,
                _ if next_marker.is_some_and(|(_, is_commit)| is_commit == is_committed) => Need::None,
                Some(next) if next.attributes.is_control() => Need::Unlikely,
                Some(next) if next.producer_epoch == epoch => Need::Possible,
                _ => Need::Certain,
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

pub(super) fn track_open(open: &mut OpenTransactions, header: &BatchHeader) {
    if header.resets_producers() {
        open.clear();
    } else if header.attributes.is_control() {
        open.remove(&header.producer_id);
    } else if header.attributes.is_transactional() {
        open.entry(header.producer_id).or_insert(header.base_offset);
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
