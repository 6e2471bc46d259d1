//! Verifies that a remote segment can replace the local ones, by reading all of it.
//!
//! A batch's CRC leaves out its base offset and leader epoch, and the indexes have no checksum at all. Those are
//! checked against the batches and the local log. Files are never compared, because replicas roll at different offsets.

use protocol::{
    records::BatchHeader,
    types::{LeaderEpoch, Offset, OffsetRange, Timestamp},
};

use super::{FETCHED_MAX, RemoteSegment};
use crate::{
    DiskError,
    scan::{Found, Step, Walk},
    txn_index::AbortedTxn,
};

/// What the local log says about the records of a remote segment.
#[derive(Clone)]
pub struct Reference<'a> {
    pub log_start: Offset,
    /// The offsets that are both in the remote segment and on the local disk.
    pub shared: OffsetRange,
    /// The leader epochs of the log, and where each starts.
    pub epochs: &'a [(LeaderEpoch, Offset)],
    /// The aborted transactions that overlap with `shared`, ordered by their markers.
    pub aborted: &'a [AbortedTxn],
    /// See [`Log::header_from`](crate::Log::header_from).
    pub header_from: &'a dyn Fn(Offset) -> Option<BatchHeader>,
}

/// How far a segment has been verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerifyCursor {
    position: u64,
    /// The lowest valid base offset of the next batch.
    next: Offset,
    /// The largest timestamp before `position`.
    newest: Option<Timestamp>,
    /// The CRC of the batch before `position`.
    crc: Option<u32>,
}

/// The result of [`RemoteSegment::verify`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    Intact,
    Unfinished,
    Corrupt(Corruption),
}

/// What is wrong with a remote segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Corruption {
    #[error("the batch at byte {0} is corrupt")]
    Batch(u64),
    #[error("its offset index or time index is corrupt")]
    Index,
    #[error("its transaction index is corrupt")]
    TransactionIndex,
    #[error("its producer snapshot or leader epoch checkpoint is corrupt")]
    EndState,
}

impl Reference<'_> {
    pub(crate) fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.epochs.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map(|last| self.epochs[last].0).filter(|epoch| *epoch != LeaderEpoch::NONE)
    }

    /// Whether one of the batches around a `gap` in the remote segment belongs into it. Other local records there
    /// prove nothing, because the replicas may have compacted to different offsets.
    fn has_in_gap(&self, gap: OffsetRange, neighbors: [Option<u32>; 2]) -> bool {
        let gap = gap.start.max(self.shared.start)..gap.end.min(self.shared.end);
        let is_neighbor = |local: BatchHeader| local.base_offset < gap.end && neighbors.contains(&Some(local.crc));
        !gap.is_empty() && (self.header_from)(gap.start).is_some_and(is_neighbor)
    }
}

impl VerifyCursor {
    /// How many bytes have been verified.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }
}

impl RemoteSegment {
    /// Like [`verify`](Self::verify), for a segment whose records are no longer in the local log.
    ///
    /// # Errors
    /// The store failed.
    pub fn scrub(&self, cursor: &mut VerifyCursor, budget: u64) -> Result<Verification, DiskError> {
        if self.size < self.listing.size {
            return Ok(Verification::Corrupt(Corruption::Batch(self.size)));
        }
        let nothing = Reference {
            log_start: self.base(),
            shared: OffsetRange::default(),
            epochs: &[],
            aborted: &[],
            header_from: &|_| None,
        };
        self.verify(&nothing, cursor, budget)
    }

    /// Downloads and checks about `budget` more bytes.
    ///
    /// # Errors
    /// The store failed. `cursor` keeps the progress made until then.
    pub fn verify(
        &self,
        reference: &Reference<'_>,
        cursor: &mut VerifyCursor,
        budget: u64,
    ) -> Result<Verification, DiskError> {
        let mut walk = Walk::downloading(&*self.file, cursor.position, self.size, FETCHED_MAX as usize);
        let until = cursor.position.saturating_add(budget);
        while cursor.position < until {
            let found = match walk.step()? {
                Step::Batch(found) if self.fits(&found, cursor, reference) && walk.crc_is_valid(&found)? => found,
                Step::Batch(_) | Step::Flaw(_) => return Ok(Verification::Corrupt(Corruption::Batch(cursor.position))),
                Step::End if reference.has_in_gap(cursor.next..self.listing.offsets.end, [cursor.crc, None]) => {
                    return Ok(Verification::Corrupt(Corruption::Batch(cursor.position)));
                }
                Step::End if !self.is_time_index_safe(cursor) => return Ok(Verification::Corrupt(Corruption::Index)),
                Step::End if self.lists_aborted(reference) => return Ok(Verification::Intact),
                Step::End => return Ok(Verification::Corrupt(Corruption::TransactionIndex)),
            };
            if !self.is_indexed_safely(&found, cursor) {
                return Ok(Verification::Corrupt(Corruption::Index));
            }
            let (newest, crc) = (cursor.newest.max(Some(found.header.max_timestamp)), Some(found.header.crc));
            *cursor = VerifyCursor { position: found.end(), next: found.header.next_offset(), newest, crc };
        }
        Ok(Verification::Unfinished)
    }

    /// Checks the fields outside the CRC. A changed base offset either overlaps a neighbor or leaves a gap, which
    /// compaction or discarded offsets can also explain.
    fn fits(&self, found: &Found, cursor: &VerifyCursor, reference: &Reference<'_>) -> bool {
        let Found { header, is_legacy, .. } = found;
        let gap = cursor.next.max(self.base())..header.base_offset;
        if !self.belongs(found, cursor.next) || reference.has_in_gap(gap, [cursor.crc, Some(header.crc)]) {
            return false;
        }
        // The log start may be inside this batch.
        let last = header.last_offset();
        let epoch = reference.epoch_of(last).filter(|_| !is_legacy && reference.shared.contains(&last));
        epoch.is_none_or(|epoch| epoch == header.partition_leader_epoch)
    }

    /// Whether the index entries that lead to this batch let no search skip an earlier one that it wants.
    fn is_indexed_safely(&self, found: &Found, before: &VerifyCursor) -> bool {
        let absolute = |relative: u32| self.base().plus(i64::from(relative));
        let offsets = &self.index.offsets;
        let first = offsets.partition_point(|entry| u64::from(entry.position) < found.position);
        let mut inside = offsets[first..].iter().take_while(|entry| u64::from(entry.position) < found.end());
        inside
            .all(|entry| u64::from(entry.position) == found.position && absolute(entry.relative_offset) >= before.next)
            && self.is_time_index_safe(before)
    }

    /// Timestamps increase, so the first entry from the cursor on stands for all later ones.
    fn is_time_index_safe(&self, cursor: &VerifyCursor) -> bool {
        let times = &self.index.times;
        let first = times.partition_point(|entry| self.base().plus(i64::from(entry.relative_offset)) < cursor.next);
        times.get(first).is_none_or(|entry| Some(entry.timestamp) >= cursor.newest)
    }

    /// Whether readers will find every transaction that the local log knows to be aborted here.
    ///
    /// Replicas may disagree about a transaction that began below the log start, so those are not compared.
    fn lists_aborted(&self, reference: &Reference<'_>) -> bool {
        let Reference { log_start, shared, aborted, .. } = reference;
        let Some(listed) = &self.aborted else { return false };
        let mut remote = listed.iter().peekable();
        // A reader stops searching at an entry whose last stable offset is beyond its records.
        let mut stable = Offset::ZERO;
        aborted.iter().filter(|local| local.first_offset >= *log_start).all(|local| {
            while let Some(earlier) = remote.next_if(|entry| entry.last_offset < local.last_offset.min(shared.end)) {
                stable = stable.max(earlier.last_stable_offset);
            }
            let is_same = |entry: &&AbortedTxn| {
                (entry.producer_id, entry.last_offset) == (local.producer_id, local.last_offset)
                    && (entry.first_offset == local.first_offset
                        || (Offset::ZERO..*log_start).contains(&entry.first_offset))
            };
            stable <= local.first_offset && (!shared.contains(&local.last_offset) || remote.peek().is_some_and(is_same))
        }) && listed.iter().all(|entry| entry.last_stable_offset.0 <= entry.last_offset.0.saturating_add(1))
    }
}
