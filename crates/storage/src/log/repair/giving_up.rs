//! Gives up offsets of which no copy is left. They become a gap, as after a compaction.
//!
//! Without its marker, a transaction would merge with the producer's next one, and share its outcome. So the gap gets
//! new markers for the transactions that may have ended in it. The transaction indexes show which were aborted. If
//! they are lost too, all are aborted, because consumers must never see aborted records.

use protocol::{
    records::{
        BatchBuilder, BatchHeader, Compression, ControlRecordType, RecordBatch,
        batch::{NO_SEQUENCE, PLACEMENT_SIZE, placement},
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
        chain::{Chain, Cursor, Expected, Link},
    },
};

/// For [`Repair::add`]: no records come from elsewhere, so the log stays as compacted as it is.
pub(super) const UNCHANGED: (Offset, Offset) = (Offset(i64::MAX), Offset::ZERO);

impl Log {
    /// Lets `repair` drop `offsets`, which it has not filled.
    ///
    /// # Errors
    /// As for [`Repair::add`].
    pub fn give_up(&self, repair: &mut Repair, offsets: OffsetRange) -> Result<(), CleanError> {
        let at = self.segment_under(repair).ok_or(CleanError::Aborted)?;
        if repair.holes.iter().any(|hole| hole.flaw == Flaw::Replaced) {
            self.keep_valid_batches(repair, at, offsets.clone())?;
        } else {
            let markers = self.replacement_markers(at, &offsets, repair.is_corrupt())?;
            repair.add(offsets.clone(), &markers, UNCHANGED)?;
        }
        repair.given_up.push(offsets);
        Ok(())
    }

    /// The batches of a replaced segment may be outdated, but they are better than none.
    fn keep_valid_batches(&self, repair: &mut Repair, at: usize, offsets: OffsetRange) -> Result<(), CleanError> {
        let segment = &self.segments[at];
        let (file, mut next) = (segment.file(&self.shared, &self.dir)?, offsets.start);
        let epochs = repair.epochs.clone();
        let known = Expected::sealed(segment.base..segment.next, segment.gaps);
        let (start, anchors) = (Cursor { position: 0, next: segment.base }, Anchors::none(Layout::Unknown));
        let mut chain = Chain::new(&*file, start, segment.size, known, anchors).with_epochs(&epochs);
        loop {
            match chain.step()? {
                Link::Batch(found) if found.header.base_offset >= next && found.header.next_offset() <= offsets.end => {
                    repair.add(next..found.header.next_offset(), &chain.read(&found)?, (Offset::ZERO, Offset::ZERO))?;
                    next = found.header.next_offset();
                }
                Link::Batch(_) | Link::Hole(_) => {}
                Link::End | Link::Torn { .. } if next == offsets.end => return Ok(()),
                Link::End | Link::Torn { .. } => return repair.add(next..offsets.end, &[], UNCHANGED),
            }
        }
    }

    fn replacement_markers(&self, at: usize, offsets: &OffsetRange, is_corrupt: bool) -> Result<Vec<u8>, DiskError> {
        let (aborted, _) = self.collect_aborted(offsets.start, offsets.end)?;
        // Without a checksum, the index of a missing segment may be missing too.
        let is_known = !self.stale.overlaps(offsets) && (is_corrupt || self.segments[at].checksums().is_some());
        let lost_aborts = aborted.iter().filter(|entry| is_known && offsets.contains(&entry.last_offset));
        let mut markers: SortedMap<_, _> = lost_aborts
            .map(|entry| (entry.last_offset, (entry.producer_id, entry.first_offset, ControlRecordType::Abort)))
            .collect();
        let is_decided = |id: ProducerId, start: Offset| {
            aborted.iter().any(|entry| entry.producer_id == id && entry.first_offset <= start)
                || self.producers.producers().get(&id).is_some_and(|it| it.transaction_start == Some(start))
        };
        let mut others: Vec<_> = self.find_open(at, offsets.start)?.into_iter().collect();
        others.retain(|(id, start)| !is_known || !is_decided(*id, *start));
        let free = (offsets.start.0..offsets.end.0).map(Offset).filter(|offset| !markers.contains_key(offset));
        let free: Vec<_> = free.take(others.len()).collect();
        if free.len() < others.len() {
            // Some ended later. A transaction needs no marker if the producer's next one has the same outcome.
            let commits = self.next_markers(at, offsets.end, &others)?;
            others.sort_by_key(|(id, _)| commits.get(id) == Some(&is_known));
        }
        let kind = if is_known { ControlRecordType::Commit } else { ControlRecordType::Abort };
        markers.extend(free.into_iter().zip(others).map(|(offset, (id, start))| (offset, (id, start, kind))));

        let segment = &self.segments[at];
        let time = segment.largest(&self.shared, &self.dir)?.map_or(segment.touched, |(time, _)| time);
        // Consumers and followers only pass a gap when they receive a batch after it.
        let last = offsets.end.plus(-1);
        let needs_last_batch = offsets.end == self.end && !markers.contains_key(&last);
        let mut bytes = Vec::new();
        for (offset, (id, start, kind)) in markers {
            let epoch = self.epochs.epoch_of(offset).unwrap_or(LeaderEpoch::NONE);
            bytes.extend(marker((id, self.producer_epoch_at(start)?), kind, time, offset, epoch));
        }
        if needs_last_batch {
            bytes.extend(placeholder(time, last, self.epochs.epoch_of(last).unwrap_or(LeaderEpoch::NONE)));
        }
        Ok(bytes)
    }

    /// For each producer, whether its first marker from `from` on is a commit.
    fn next_markers(
        &self,
        at: usize,
        from: Offset,
        producers: &[(ProducerId, Offset)],
    ) -> Result<SortedMap<ProducerId, bool>, DiskError> {
        let mut commits = SortedMap::new();
        for segment in &self.segments[at..] {
            if producers.iter().all(|(id, _)| commits.contains_key(id)) {
                break;
            }
            let Some(place) = segment.locate(&self.shared, &self.dir, from)? else { continue };
            let file = segment.file(&self.shared, &self.dir)?;
            let holes = segment.holes().into_iter().map(|hole| hole.positions).collect();
            let mut walk = Walk::headers(&*file, place.position, segment.size).around(holes);
            while let Step::Batch(found) = walk.step()? {
                if found.header.attributes.is_control()
                    && let Some(marker) = RecordBatch::new(&walk.read(&found)?).as_ref().and_then(Marker::of)
                {
                    commits.entry(found.header.producer_id).or_insert(marker.commit);
                }
            }
        }
        Ok(commits)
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
    let placed = placement(offset, epoch, &bytes);
    bytes[..PLACEMENT_SIZE].copy_from_slice(&placed);
    bytes
}
