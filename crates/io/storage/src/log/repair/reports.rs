//! What a log tells a replica that is about to [discard](super::giving_up) some offsets.
//!
//! Every replica copies the result, so its [markers](super::markers) must suit them all. Another replica may have the
//! last intact transaction index, or records of a transaction that this one has compacted away.

use protocol::{
    records::RecordBatch,
    sorted::{SortedMap, SortedSet},
    types::{Offset, OffsetRange, ProducerEpoch, ProducerId},
};

use crate::{
    disk::DiskError,
    log::{Log, ReadError},
    producer_state::{Marker, ProducerStates},
    scan::{
        Flaw,
        chain::{Expected, Hole, Link},
    },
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

/// What comes first in a log after an offset at which a transaction is open.
#[derive(Clone, Debug)]
pub(super) enum Ending {
    /// A control batch that compaction has emptied is no commit.
    Marker {
        at: Offset,
        is_commit: bool,
    },
    Hole(OffsetRange),
    /// The end of the log.
    Ongoing,
}

impl Ending {
    pub(super) fn offset(&self) -> Offset {
        match self {
            Self::Marker { at, .. } => *at,
            Self::Hole(offsets) => offsets.start,
            Self::Ongoing => Offset(i64::MAX),
        }
    }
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

    /// Whether the producer's transaction at the start of the offsets has no marker yet.
    pub(super) fn is_ongoing(&self, producer_id: ProducerId) -> bool {
        self.open.iter().any(|open| open.producer_id == producer_id && open.is_indexed)
            && self.uncommitted.iter().flatten().any(|it| it.producer_id == producer_id && it.abort_offset.is_none())
    }
}

impl Log {
    /// What this log knows about the transactions at `offsets`. Reads the headers since the oldest one began.
    ///
    /// For an empty range, it reads on to their markers, so that only those without one count as ongoing.
    ///
    /// # Errors
    /// The log is offline, or cannot be read now.
    pub fn transaction_report(&self, offsets: &OffsetRange) -> Result<TransactionReport, ReadError> {
        self.check_open().map_err(ReadError::Offline)?;
        // This may find more holes.
        let open = self.check_disk_result(self.possibly_open(offsets.start))?;
        let is_in_log = self.local_start() <= offsets.start && offsets.end <= self.end;
        if is_in_log && offsets.is_empty() {
            return self.report_endings(open, offsets.start);
        }
        let known = self.uncommitted(offsets).ok().filter(|(_, unindexed)| is_in_log && unindexed.is_none());
        let uncommitted = known.map(|(list, _)| list).filter(|list| list.len() <= UNCOMMITTED_MAX);
        Ok(TransactionReport { open, uncommitted, is_compacted: self.was_compacted() })
    }

    fn report_endings(&self, mut open: Vec<OpenTransaction>, offset: Offset) -> Result<TransactionReport, ReadError> {
        let producers = open.iter().map(|open| open.producer_id).collect();
        let endings = self.check_disk_result(self.endings(producers, offset, offset))?;
        let at_hole = endings.values().find_map(|ending| match ending {
            Ending::Hole(offsets) if !offsets.is_empty() => Some(self.transaction_report(offsets)),
            _ => None,
        });
        let (at_hole, mut uncommitted) = (at_hole.transpose()?.unwrap_or_default(), Vec::new());
        for OpenTransaction { producer_id, last_batch, is_indexed, .. } in &mut open {
            let listed = |abort_offset| UncommittedTransaction {
                producer_id: *producer_id,
                first_offset: *last_batch,
                abort_offset,
            };
            match endings[&*producer_id] {
                Ending::Marker { at, is_commit } => uncommitted.extend((!is_commit).then(|| listed(Some(at)))),
                Ending::Ongoing => uncommitted.push(listed(None)),
                // A discard of the hole commits it on the same evidence. Compaction removes aborted records.
                Ending::Hole(_) => {
                    *is_indexed &= *last_batch < self.first_dirty() || at_hole.proves_commit(*producer_id)
                }
            }
        }
        Ok(TransactionReport { open, uncommitted: Some(uncommitted), is_compacted: self.was_compacted() })
    }

    /// How the transactions of `open` producers continue from `offset` on. Passes the known holes below `holes_from`.
    pub(super) fn endings(
        &self,
        mut open: SortedSet<ProducerId>,
        offset: Offset,
        holes_from: Offset,
    ) -> Result<SortedMap<ProducerId, Ending>, DiskError> {
        let mut hole = self.damage().into_iter().map(|hole| hole.offsets).find(|hole| hole.end > holes_from);
        let mut endings = SortedMap::new();
        'log: for segment in self.segments.iter().filter(|segment| segment.next_offset > offset) {
            let Some(place) = segment.locate(&self.shared, &self.dir, offset)? else { continue };
            let (file, view) = (segment.file(&self.shared, &self.dir)?, segment.view(Expected::HEADERS_ONLY));
            let mut chain = view.chain(&self.shared, &self.dir, &*file, place.into())?;
            loop {
                let found = match chain.step()? {
                    Link::Batch(found) => found,
                    Link::Hole(new) => {
                        hole = hole.into_iter().chain([new.offsets.clone()]).min_by_key(|hole| hole.start);
                        segment.add_hole(&self.shared, &self.dir, new);
                        break 'log;
                    }
                    Link::End | Link::Torn { .. } => break,
                };
                let (header, at) = (&found.header, found.header.base_offset);
                if open.is_empty() || hole.as_ref().is_some_and(|hole| hole.start <= at) {
                    break 'log;
                } else if header.resets_producers() {
                    let ended = std::mem::take(&mut open).into_iter();
                    endings.extend(ended.map(|id| (id, Ending::Marker { at, is_commit: false })));
                } else if header.attributes.is_control() && open.remove(&header.producer_id) {
                    let bytes = chain.read(&found)?;
                    let marker = RecordBatch::new(&bytes).filter(RecordBatch::crc_is_valid);
                    let is_commit = marker.as_ref().and_then(Marker::of).is_some_and(|marker| marker.commit);
                    endings.insert(header.producer_id, Ending::Marker { at, is_commit });
                }
            }
        }
        endings.extend(open.into_iter().map(|id| (id, hole.clone().map_or(Ending::Ongoing, Ending::Hole))));
        Ok(endings)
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
