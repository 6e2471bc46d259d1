//! What a replica loses with a change to a segment, and whether any correct node could notice it.

use std::ops::Range;

use protocol::records::HEADER_SIZE;

use super::{BASE_OFFSET, Change, LEADER_EPOCH, SegmentFaults, Target, hole_around, offsets_of};
use crate::{
    segments::{Batch, Replica, overlap},
    world::World,
};

pub(super) struct Loss {
    /// All faults of the segment, with the new one.
    pub(super) faults: SegmentFaults,
    /// The offsets that the replica can no longer verify.
    pub(super) offsets: Range<i64>,
    /// Whether no intact batch follows them.
    pub(super) is_at_end: bool,
    /// The offsets among which a batch may have moved without a trace.
    pub(super) misplaced: Option<Range<i64>>,
}

impl World {
    /// `None` if a node could not detect the change, or not tell what it has lost.
    pub(super) fn detectable_loss(&self, host: usize, log: usize, target: &Target) -> Option<Loss> {
        let (committed, replica) = (&self.history.ledger.logs[log], &self.replicas[log].hosts[host]);
        let (segment, faults) = (&replica.segments[target.segment], self.faults_after(host, log, target)?);
        let lost = [target.change.bytes(), faults.unverifiable(committed)];
        let offsets = hole_around(replica, segment, &lost).unwrap_or(target.offsets.clone());
        let is_at_end = replica.intact().all(|batch| batch.offsets.start < offsets.end);
        let is_alone = !self.topic_of(log).is_replicated;
        let is_unlisted_and_compacted = replica.lacks_checksums() && committed.is_compacted;
        let has_bad_end = |other: &Replica| other.segments.last().is_some_and(|last| !last.is_readable());
        let may_be_last_writer = self.lasting_hosts(log).len() < 3 || self.replicas[log].hosts.iter().any(has_bad_end);
        match target.change {
            // A real kernel would rewrite the page or fail, but the simulated one lets appends vanish in it.
            Change::BadSectors(_) if may_be_last_writer && target.segment + 1 == replica.segments.len() => None,
            // The only replica stays offline until its disk can be read: recovery may truncate what it cannot read.
            Change::BadSectors(_) if is_alone => None,
            // Nothing tells the only replica whether compaction has left that gap.
            Change::Truncate(_) | Change::Delete if is_alone && is_unlisted_and_compacted => None,
            // Such a log may as well be a backup from before the last compaction, whose records are no source.
            _ if is_at_end && is_unlisted_and_compacted => None,
            _ => {
                let misplaced = faults.hides_move().then(|| offsets_of(replica, segment));
                Some(Loss { faults, offsets, is_at_end, misplaced })
            }
        }
    }

    /// `None` if the change may move a batch to other offsets or epochs, and no checksum would reveal it.
    fn faults_after(&self, host: usize, log: usize, target: &Target) -> Option<SegmentFaults> {
        let (committed, replica) = (&self.history.ledger.logs[log], &self.replicas[log].hosts[host]);
        let (segment, written) = (&replica.segments[target.segment], target.change.written());
        let mut faults = replica.faults_of(segment);
        let alters = |field: Range<usize>| {
            let hits =
                |batch: &Batch| overlap(&written, &(batch.bytes.start + field.start..batch.bytes.start + field.end));
            matches!(target.change, Change::Flip { .. } | Change::Zero(_)) && segment.batches.iter().any(hits)
        };
        // The last batches of a backup may be newer than its leader epochs, so a later epoch looks genuine there.
        if faults.has_lost_end && matches!(target.change, Change::Flip { .. }) && alters(LEADER_EPOCH) {
            return None;
        }
        let moves_batch = alters(BASE_OFFSET);
        // Only the segment list records offset gaps, and the last segments of a backup may be newer than its list.
        let may_fill_gap = moves_batch && committed.may_have_gaps();
        if moves_batch && replica.unlisted.contains(&segment.file.inode) || may_fill_gap && faults.has_lost_end {
            return None;
        }
        faults.needs_list |= may_fill_gap;
        // The file could be the segment from before a merge. Only index entries rule that out, and it may have none.
        faults.is_outdated |= committed.may_have_gaps() && matches!(target.change, Change::Truncate(_));
        let is_in_payload = target.bytes.start + HEADER_SIZE <= written.start && written.end <= target.bytes.end;
        faults.add(&target.change.bytes(), !is_in_payload);
        if let [.., before, last] = &segment.batches[..]
            && target.segment + 1 == replica.segments.len()
            && last.offsets.end > replica.saved_recovery_point(&self.hosts[host].disk, committed)
            && overlap(&before.bytes, &faults.unverifiable(committed))
        {
            // A single batch at the recovery point has no anchor: it could be the last synced one, with a flipped
            // offset.
            faults.add(&last.bytes, false);
        }
        Some(faults)
    }
}
