//! Transactions: how one begins, and which were aborted, for `read_committed` consumers.
//!
//! While a segment grows, its list is kept in memory; after that it is in `.txnindex`. If that file is corrupt or
//! missing, the list is rebuilt: the transactions in the producer snapshot at or before the segment are followed to its
//! end. State that was rebuilt across a hole is *stale*, and is rebuilt again after the repair.
//!
//! Source: Kafka `LogSegment.updateTxnIndex`, `LocalLog.addAbortedTransactions`.

use std::{ops::Range, sync::Arc};

use parking_lot::Mutex;
use protocol::types::{Offset, OffsetRange, ProducerEpoch, ProducerId, Timestamp};

use super::{DiskError, Log, LogRead, ReadError, transaction_scan::INLINE_BYTES_MAX};
use crate::{
    disk::{pass_missing, read_file},
    names::{FileName, Kind, parse_file_name},
    producer_state::{OWN_FILE_NAME, SequenceError, VerificationGuard},
    segment::{Aborted, Segment},
    txn_index::{self, AbortedTxn},
};

/// A larger file cannot be ours.
const FILE_MAX: u64 = 1 << 30;

/// The offsets whose transaction state may be wrong.
#[derive(Debug, Default)]
pub(super) struct StaleState {
    /// Those that wait for a repair. A range without an end includes the producer state.
    pub(super) offsets: Mutex<Option<OffsetRange>>,
    /// Those that wait for a [deferred scan](super::transaction_scan), oldest request first.
    pub(super) deferred: Mutex<Vec<OffsetRange>>,
}

impl StaleState {
    pub(super) fn add(&self, offsets: OffsetRange) {
        let mut stale = self.offsets.lock();
        *stale = union(stale.take(), Some(offsets));
    }

    pub(super) fn get(&self) -> Option<OffsetRange> {
        let offsets = self.offsets.lock().clone();
        self.deferred.lock().iter().cloned().map(Some).fold(offsets, union)
    }

    pub(super) fn overlaps(&self, offsets: &OffsetRange) -> bool {
        self.get().is_some_and(|stale| stale.start < offsets.end && stale.end > offsets.start)
    }
}

pub(super) fn union(one: Option<OffsetRange>, other: Option<OffsetRange>) -> Option<OffsetRange> {
    one.into_iter().chain(other).reduce(|one, other| one.start.min(other.start)..one.end.max(other.end))
}

impl Log {
    /// The offset up to which `read_committed` consumers can read (Kafka's LSO). Once called with a high watermark, the
    /// log treats every transaction with a marker below it as complete.
    ///
    /// A transaction that began below the log start holds it at the start, because consumers seek to it.
    #[must_use]
    pub fn last_stable_offset(&mut self, high_watermark: Offset) -> Offset {
        // The marker of a transaction before that hole may have been deleted before it was repaired.
        let first_unstable = self.producers.first_unstable(high_watermark, self.start.min(self.skipped_hole));
        first_unstable.map_or(high_watermark, |first| first.max(self.start).min(high_watermark))
    }

    /// Whether the producer state has missed batches that a repair may bring back. Retries are not recognized then.
    #[must_use]
    pub fn has_stale_producers(&self) -> bool {
        self.stale.get().is_some_and(|stale| stale.end == Offset(i64::MAX))
    }

    /// Begins a producer's transaction in this log, unless one is open. Call this before you ask the coordinator
    /// whether the transaction exists, and pass the guard when you append the batch.
    ///
    /// # Arguments
    /// - `sequence`: the sequence number of the first record.
    /// - `adds_partition`: whether the coordinator adds the partition to the transaction when the leader asks.
    ///
    /// # Returns
    /// The guard; `None` if a transaction of this epoch is open, so that there is no need to ask.
    ///
    /// # Errors
    /// [`SequenceError::StaleEpoch`].
    ///
    /// Source: Kafka `UnifiedLog.maybeStartTransactionVerification`.
    pub fn begin_transaction(
        &mut self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        sequence: i32,
        adds_partition: bool,
        now: Timestamp,
    ) -> Result<Option<VerificationGuard>, SequenceError> {
        match self.producers.producers().get(&producer_id) {
            Some(known) if epoch < known.epoch => {
                Err(SequenceError::StaleEpoch { producer_id, found: epoch, current: known.epoch })
            }
            Some(known) if epoch == known.epoch && known.transaction_start.is_some() => Ok(None),
            _ => Ok(Some(self.verifications.begin((producer_id, epoch), sequence, adds_partition, now))),
        }
    }

    /// Undoes [`begin_transaction`](Self::begin_transaction), because the coordinator knows no such transaction.
    pub fn give_up_transaction(&mut self, producer_id: ProducerId, guard: &VerificationGuard) {
        self.verifications.give_up(producer_id, guard);
    }

    /// Like [`Log::read`] for a `read_committed` consumer, with the aborted transactions whose records it has to skip.
    ///
    /// # Arguments
    /// - `until`: the last stable offset.
    ///
    /// # Errors
    /// The same as [`Log::read`]. [`ReadError::Damaged`] also for records [whose commit is unknown](super::undecided).
    pub fn read_committed(
        &self,
        offset: Offset,
        max_bytes: u32,
        until: Offset,
        at_least_one: bool,
    ) -> Result<Option<(LogRead, Vec<AbortedTxn>)>, ReadError> {
        let Some(read) = self.read(offset, max_bytes, until, at_least_one)? else { return Ok(None) };
        let Some(first) = self.segment_of(read.base).filter(|first| self.segments[*first].has_transactions()) else {
            return Ok(Some((read, Vec::new())));
        };
        let behind = read.range.position + read.range.len;
        let bound = self.check_disk_result(self.segments[first].offset_behind(&self.shared, &self.dir, behind))?;
        let bound = bound.unwrap_or_else(|| self.next_base(first)).min(until);
        let (aborted, reach) = self.check_disk_result(self.collect_aborted(read.base, bound))?;
        match self.check_disk_result(self.first_undecided(&(read.base..reach)))? {
            Some((start, damage)) if start <= read.base => Err(ReadError::Damaged(Box::new(damage))),
            Some((start, _)) if start < bound => self.read_committed(offset, max_bytes, start, at_least_one),
            _ => Ok(Some((read, aborted))),
        }
    }

    /// The aborted transactions with a marker on the disk that overlap with the records from `base` to `bound`.
    ///
    /// # Errors
    /// [`ReadError::Offline`], or [`ReadError::Damaged`] if [the commit of some is unknown](super::undecided).
    pub fn aborted_between(&self, base: Offset, bound: Offset) -> Result<Vec<AbortedTxn>, ReadError> {
        let (aborted, reach) = self.check_disk_result(self.collect_aborted(base, bound))?;
        if self.missing_snapshot().is_some() {
            return self.check_disk_result(Err(self.being_rebuilt(0)));
        }
        match self.check_disk_result(self.first_undecided(&(base..reach)))? {
            Some((start, damage)) if start < bound => Err(ReadError::Damaged(Box::new(damage))),
            _ => Ok(aborted),
        }
    }

    /// The aborted transactions that overlap with the records from `base` to `bound`, and an offset below which all
    /// transactions of these records have ended.
    pub(super) fn collect_aborted(&self, base: Offset, bound: Offset) -> Result<(Vec<AbortedTxn>, Offset), DiskError> {
        let mut found = Vec::new();
        for at in self.segment_of(base).unwrap_or(0)..self.segments.len() {
            for entry in self.aborted_in(at)?.iter() {
                if entry.last_offset >= base && entry.first_offset < bound {
                    found.push(*entry);
                }
                if entry.last_stable_offset >= bound {
                    return Ok((found, entry.last_offset.plus(1)));
                }
            }
        }
        Ok((found, self.end))
    }

    /// Where the next segment begins, or would begin.
    fn next_base(&self, at: usize) -> Offset {
        self.segments.get(at + 1).map_or(self.end, |next| next.base)
    }

    /// The transactions whose abort marker is in a segment. Fails while they wait for a deferred scan.
    pub(super) fn aborted_in(&self, at: usize) -> Result<Arc<[AbortedTxn]>, DiskError> {
        if self.stale.deferred.lock().iter().any(|offsets| self.segments_with(offsets).contains(&at)) {
            return Err(self.being_rebuilt(at));
        }
        self.aborted_within(at, INLINE_BYTES_MAX)
    }

    /// The current list of a segment, even if it is stale. A lost one is rebuilt at once if `bytes_max` allows that.
    pub(super) fn aborted_within(&self, at: usize, bytes_max: u64) -> Result<Arc<[AbortedTxn]>, DiskError> {
        match &self.segments[at].aborted {
            Aborted::Held(aborted) => Ok(aborted.as_slice().into()),
            Aborted::Stored { slot, rebuilt } => match rebuilt.get() {
                Some(aborted) => Ok(Arc::clone(aborted)),
                None => self.shared.aborted.get(slot, || match self.stored_aborted(at)? {
                    Some(aborted) => Ok(aborted.into()),
                    None => self.rebuild_aborted(at, bytes_max),
                }),
            },
            Aborted::Unknown => Ok([].into()),
        }
    }

    /// Rebuilds the list of a segment, and in the same pass those of its neighbours that lack theirs: without
    /// snapshots, each pass begins at the start of the log.
    fn rebuild_aborted(&self, at: usize, bytes_max: u64) -> Result<Arc<[AbortedTxn]>, DiskError> {
        let lacks_list = |at: usize| match self.segments.get(at).map(|segment| &segment.aborted) {
            Some(Aborted::Stored { rebuilt, .. }) if rebuilt.get().is_none() => Ok(self.stored_aborted(at)?.is_none()),
            _ => Ok::<_, DiskError>(false),
        };
        let (mut first, mut end) = (at, at + 1);
        while first > 0 && lacks_list(first - 1)? {
            first -= 1;
        }
        while lacks_list(end)? {
            end += 1;
        }
        let lists = self.follow_transactions(first..end, &self.list_snapshots()?, bytes_max)?;
        let lists = lists.ok_or_else(|| self.being_rebuilt(at))?;
        let lists = lists.into_iter().map(Arc::<[AbortedTxn]>::from).collect::<Vec<_>>();
        for (segment, list) in self.segments[first..end].iter().zip(&lists) {
            if let Aborted::Stored { rebuilt, .. } = &segment.aborted {
                rebuilt.get_or_init(|| Arc::clone(list));
                segment.want_reindex(&self.shared, &self.dir);
            }
        }
        Ok(Arc::clone(&lists[at - first]))
    }

    /// The list of a sealed segment, if it is known to cover the holes too.
    pub(super) fn known_aborted(&self, at: usize) -> Result<Option<Vec<AbortedTxn>>, DiskError> {
        // Without a checksum, the file may be that of a shorter segment.
        if self.segments[at].checksums().is_none() {
            return Ok(None);
        }
        let cached = match &self.segments[at].aborted {
            Aborted::Stored { slot, rebuilt } => rebuilt.get().cloned().or_else(|| slot.peek()),
            Aborted::Held(_) | Aborted::Unknown => None,
        };
        cached.map_or_else(|| self.stored_aborted(at), |aborted| Ok(Some(aborted.to_vec())))
    }

    /// The list in the files of a sealed segment; `None` if it has to be rebuilt.
    pub(super) fn stored_aborted(&self, at: usize) -> Result<Option<Vec<AbortedTxn>>, DiskError> {
        let aborted = self.read_txn_index(at)?;
        if let Some(checksums) = self.segments[at].checksums() {
            // If there were no aborts, the file does not matter.
            let is_intact = |list: &Vec<_>| crc32c::crc32c(&txn_index::to_bytes(list)) == checksums.indexes[2];
            return Ok(aborted.into_iter().chain([Vec::new()]).find(is_intact));
        }
        if aborted.as_ref().is_some_and(Vec::is_empty) {
            // A segment that somebody has restored without its indexes may have had a list.
            let segment = &self.segments[at];
            for (kind, least) in [(Kind::Index, 0), (Kind::TimeIndex, segment.size.min(1))] {
                match self.shared.disk.size(&kind.path(&self.dir, segment.base)) {
                    Err(error) if error.is_missing() => return Ok(None),
                    Ok(size) if size < least => return Ok(None),
                    size => size?,
                };
            }
        }
        Ok(aborted)
    }

    /// The content of a segment's `.txnindex`: empty if it is missing, `None` if it is invalid.
    pub(super) fn read_txn_index(&self, at: usize) -> Result<Option<Vec<AbortedTxn>>, DiskError> {
        let base = self.segments[at].base;
        match read_file(&*self.shared.disk, &Kind::TxnIndex.path(&self.dir, base), FILE_MAX) {
            // A segment without aborts needs no file, so a restore may have been interrupted.
            Ok(bytes) if bytes.is_empty() => Ok(None),
            Ok(bytes) => {
                Ok(txn_index::from_bytes(&bytes).filter(|list| txn_index::fits(list, &(base..self.next_base(at)))))
            }
            Err(error) if error.is_missing() => Ok(Some(Vec::new())),
            Err(error) if error.is_unreadable() => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) fn list_snapshots(&self) -> Result<Vec<Offset>, DiskError> {
        let names = self.shared.disk.list(&self.dir)?;
        let snapshots = names.iter().filter_map(|entry| match parse_file_name(&entry.name) {
            FileName::Segment(offset, Kind::Snapshot) => Some(offset),
            _ => None,
        });
        Ok(snapshots.collect())
    }

    /// Rebuilds the lists of the segments that were read when the log was opened. For segments whose index was loaded,
    /// it uses their files.
    pub(super) fn load_aborted(&mut self, snapshots: &[Offset]) -> Result<(), DiskError> {
        for at in 0..self.segments.len() {
            if self.segments[at].is_resumed
                && let Some(aborted) = self.read_txn_index(at)?
            {
                self.segments[at].aborted = Aborted::Held(aborted);
            }
        }
        let is_unknown = |segment: &Segment| matches!(segment.aborted, Aborted::Unknown);
        let Some(first) = self.segments.iter().position(is_unknown) else { return Ok(()) };
        // Below the recovery point only headers were read, and a corrupt one may hide a marker.
        let is_transactional = self.producers.producers().values().any(|it| it.coordinator_epoch >= 0);
        let has_markers = |segment: &Segment| {
            segment.has_markers || segment.is_resumed || segment.is_damaged() || is_transactional && segment.size > 0
        };
        let mut followed = if self.segments[first..].iter().any(|segment| is_unknown(segment) && has_markers(segment)) {
            self.follow_transactions(first..self.segments.len(), snapshots, u64::MAX)?.expect("it has no limit")
        } else {
            vec![Vec::new(); self.segments.len() - first]
        };
        for (segment, aborted) in self.segments[first..].iter_mut().zip(followed.drain(..)) {
            if is_unknown(segment) {
                segment.aborted = Aborted::Held(aborted);
            }
        }
        Ok(())
    }

    /// Whether a rebuild would leave the state stale, because records or a snapshot are still missing.
    pub(super) fn must_stay_stale(&self) -> bool {
        let is_in_the_way =
            |segment: &Segment| self.must_rewrite(segment) && self.stale.overlaps(&(segment.base..segment.next_offset));
        self.missing_snapshot().is_some() || self.segments.iter().any(is_in_the_way)
    }

    /// Rebuilds what an earlier run has left stale. The files of repaired segments may lack aborted transactions, so
    /// their lists cannot wait for the remaining repairs.
    pub(super) fn reload_stale(&mut self) -> Result<(), DiskError> {
        match self.stale.get().filter(|_| self.must_stay_stale()) {
            Some(stale) => self.rebuild_lists(self.segments_with(&stale), &self.list_snapshots()?),
            None => self.rebuild_stale(),
        }
    }

    /// Rebuilds the [stale](StaleState) transaction state. It stays stale if there are still holes in the way.
    pub(super) fn rebuild_stale(&mut self) -> Result<(), DiskError> {
        let lacks_snapshot = self.missing_snapshot().is_some();
        let Some(stale) = self.stale.offsets.lock().take() else { return Ok(()) };
        if lacks_snapshot {
            self.stale.add(stale.clone());
        }
        self.sync.list_changed = true;
        self.rebuild_transactions(&stale).inspect_err(|_| self.stale.add(stale))
    }

    fn rebuild_transactions(&mut self, stale: &OffsetRange) -> Result<(), DiskError> {
        let segments = self.segments_with(stale);
        if segments.is_empty() {
            return Ok(());
        }
        let mut snapshots = self.list_snapshots()?;
        if stale.end == Offset(i64::MAX) {
            // A running sync could save the stale state again.
            self.cancel_sync();
            let valid_to = stale.start.max(self.segments[0].base);
            let later = snapshots.split_off(snapshots.partition_point(|offset| *offset <= valid_to));
            let paths = later.iter().map(|offset| Kind::Snapshot.path(&self.dir, *offset));
            paths
                .chain([self.dir.join(OWN_FILE_NAME)])
                .try_for_each(|path| pass_missing(self.shared.disk.unlink(&path)))?;
            self.load_producers(&snapshots, None, &mut Vec::new())?;
        }
        self.rebuild_lists(segments, &snapshots)
    }

    fn rebuild_lists(&mut self, segments: Range<usize>, snapshots: &[Offset]) -> Result<(), DiskError> {
        let lists = self.follow_transactions(segments.clone(), snapshots, INLINE_BYTES_MAX)?;
        segments.zip(lists.into_iter().flatten()).for_each(|(at, list)| self.replace_aborted(at, list));
        Ok(())
    }

    /// The indexes of the segments that may have these offsets.
    pub(super) fn segments_with(&self, offsets: &OffsetRange) -> Range<usize> {
        self.segment_of(offsets.start).unwrap_or(0)..self.segments.partition_point(|segment| segment.base < offsets.end)
    }

    /// The offsets whose transaction indexes on disk may be wrong although they match their checksums.
    pub(super) fn stale_on_disk(&self) -> Option<OffsetRange> {
        let is_rebuilt = |segment: &&Segment| segment.aborted.rebuilt().is_some();
        let rebuilt = self.segments.iter().filter(is_rebuilt).map(|segment| Some(segment.base..segment.next_offset));
        rebuilt.fold(self.stale.get(), union)
    }
}
