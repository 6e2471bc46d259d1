//! What a log tells a replica that is about to [discard](super::giving_up) some offsets.
//!
//! Every replica copies the result, so its [markers](super::markers) must suit them all. Another replica may have the
//! last intact transaction index, or records of a transaction that this one has compacted away.

use protocol::{
    sorted::SortedMap,
    types::{Offset, OffsetRange, ProducerEpoch, ProducerId},
};

use crate::{
    disk::DiskError,
    log::{Log, ReadError},
    producer_state::ProducerStates,
    scan::{Flaw, chain::Hole},
    segment::Segment,
};

/// The most uncommitted transactions in a report, which is about 2 MiB.
const UNCOMMITTED_MAX: usize = 1 << 16;

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionReport {
    /// Those that have a batch before the offsets, and no marker between.
    pub open: Vec<OpenTransaction>,
    /// Those that overlap with the offsets; `None` if they are unknown.
    pub uncommitted: Option<Vec<UncommittedTransaction>>,
    /// Whether compaction may have removed some from both lists.
    pub is_compacted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The base offset of its last batch before the offsets.
    pub last_batch: Offset,
    /// Whether the index would list it at these offsets if it were aborted. That is not so if it may have ended in an
    /// earlier hole, or if compaction has removed its records.
    pub is_indexed: bool,
}

/// A transaction that is aborted, or still ongoing after the offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UncommittedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// `None` if it is ongoing.
    pub abort_offset: Option<Offset>,
}

impl UncommittedTransaction {
    pub(super) fn includes(&self, producer_id: ProducerId, offset: Offset) -> bool {
        let has_ended = self.abort_offset.is_some_and(|end| end < offset);
        self.producer_id == producer_id && self.first_offset <= offset && !has_ended
    }
}

impl TransactionReport {
    /// Whether the producer's transaction at the start of the offsets is committed.
    pub(super) fn proves_commit(&self, producer_id: ProducerId) -> bool {
        let open = self.open.iter().find(|open| open.producer_id == producer_id && open.is_indexed);
        let lists = open.zip(self.uncommitted.as_ref());
        lists.is_some_and(|(open, uncommitted)| !uncommitted.iter().any(|it| it.includes(producer_id, open.last_batch)))
    }
}

impl Log {
    /// What this log knows about the transactions at `offsets`. Reads the headers since the oldest one began.
    ///
    /// # Errors
    /// The log is offline, or cannot be read now.
    pub fn transaction_report(&self, offsets: &OffsetRange) -> Result<TransactionReport, ReadError> {
        self.check_open().map_err(ReadError::Offline)?;
        // This may find more holes.
        let open = self.check_disk_result(self.possibly_open(offsets.start))?;
        let is_in_log = self.local_start() <= offsets.start && offsets.end <= self.end;
        let known = self.uncommitted(offsets).ok().filter(|(_, unindexed)| is_in_log && unindexed.is_none());
        let uncommitted = known.map(|(list, _)| list).filter(|list| list.len() <= UNCOMMITTED_MAX);
        Ok(TransactionReport { open, uncommitted, is_compacted: self.was_compacted() })
    }

    fn possibly_open(&self, offset: Offset) -> Result<Vec<OpenTransaction>, DiskError> {
        if self.segments.first().is_none_or(|first| offset <= first.base) {
            // An empty log has no directory.
            return Ok(Vec::new());
        }
        let snapshot = self.load_snapshot(&self.list_snapshots()?, offset, &mut Vec::new())?;
        let (at, producers) = snapshot.unwrap_or_default();
        let from = producers.open_transactions().map(|(start, _)| start).fold(at, Offset::min);
        let mut last_batches = SortedMap::new();
        self.each_header(from..offset, |header| {
            if header.resets_producers() {
                last_batches.clear();
            } else if header.attributes.is_control() {
                last_batches.remove(&header.producer_id);
            } else if header.attributes.is_transactional() {
                let had_records = last_batches.get(&header.producer_id).is_some_and(|(_, has_records)| *has_records);
                last_batches.insert(header.producer_id, (*header, had_records || header.record_count > 0));
            }
        })?;
        let last_hole = self.damage().into_iter().map(|hole| hole.offsets.start).filter(|start| *start < offset).max();
        let open = last_batches.into_iter().map(|(producer_id, (last, has_records))| OpenTransaction {
            producer_id,
            producer_epoch: last.producer_epoch,
            last_batch: last.base_offset,
            is_indexed: has_records && last_hole.is_none_or(|start| start < last.base_offset),
        });
        Ok(open.collect())
    }

    /// The uncommitted transactions that overlap with `offsets`, and from where on the indexes may lack some.
    pub(super) fn uncommitted(
        &self,
        offsets: &OffsetRange,
    ) -> Result<(Vec<UncommittedTransaction>, Option<Offset>), DiskError> {
        let (aborted, reach) = self.collect_aborted(offsets.start, offsets.end)?;
        let needed = offsets.start..reach.max(offsets.end);
        // Without a checksum, the index of a missing segment may be missing too.
        let is_corrupt = |hole: &Hole| !matches!(hole.flaw, Flaw::Missing | Flaw::Replaced);
        let is_indexed = |segment: &Segment| segment.checksums().is_some() || segment.holes().iter().any(is_corrupt);
        let unindexed = self.segments[self.segments_with(&needed)].iter().find(|it| it.is_damaged() && !is_indexed(it));
        let stale = self.stale.get().filter(|_| self.stale.overlaps(&needed)).map(|stale| stale.start);

        let aborted = aborted.into_iter().map(|entry| UncommittedTransaction {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
            abort_offset: Some(entry.last_offset),
        });
        let later = self.producers_after(offsets.end)?;
        let ongoing = ongoing(later.as_ref().map_or(&self.producers, |(_, producers)| producers));
        let uncommitted = aborted.chain(ongoing.filter(|it| it.first_offset < offsets.end)).collect();
        Ok((uncommitted, stale.into_iter().chain(unindexed.map(|segment| segment.base)).min()))
    }

    /// The first producer snapshot from `offset` on, unless it has missed the markers in a hole.
    pub(super) fn producers_after(&self, offset: Offset) -> Result<Option<(Offset, ProducerStates)>, DiskError> {
        let stale_from = self.stale.get().filter(|_| self.has_stale_producers()).map(|stale| stale.start);
        let next = self.list_snapshots()?.into_iter().find(|at| *at >= offset);
        let next = next.filter(|at| stale_from.is_none_or(|stale| *at <= stale));
        self.load_snapshot(next.as_slice(), self.end, &mut Vec::new())
    }
}

pub(super) fn ongoing(producers: &ProducerStates) -> impl Iterator<Item = UncommittedTransaction> {
    let open = producers.open_transactions();
    open.map(|(first_offset, producer_id)| UncommittedTransaction { producer_id, first_offset, abort_offset: None })
}
