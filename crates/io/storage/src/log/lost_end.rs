//! Detects that a log has lost its end: it was restored from a backup, truncated, or its last batches are corrupt.
//!
//! The recovery point shows this, because it is stored outside the partition's directory. The leader epochs of the lost
//! records may be gone too, so the log cannot tell other replicas where theirs diverge. A replicated log therefore
//! stays closed until its owner [accepts the loss](crate::LogDir::accept_lost_end).

use std::{fmt, sync::Arc};

use protocol::types::{LeaderEpoch, Offset};

use super::{
    Damage, Log, OpenError, OpenInput, TRUNCATION_REMNANT_BYTES,
    preserve::{copy_out, corrupt_path},
};
use crate::{
    Checkpoint,
    disk::{DiskError, DiskFile, TolerantFile},
    names::Kind,
    scan::{Flaw, chain::Cursor, torn::may_be_torn},
    segment::Segment,
};

/// Where a log ends, and where it should.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostEnd {
    /// The offset after the last intact batch; zero if no segment is left.
    pub end: Offset,
    /// The leader epoch of that batch; -1 if there is none.
    pub epoch: LeaderEpoch,
    /// The recovery point, or the end of the unverifiable records above it. It is below `end` if a backup brought back
    /// records that had been truncated.
    pub expected: Offset,
    /// Whether the lost records were synced. If not, `expected` is the saved high watermark instead.
    pub was_synced: bool,
}

impl fmt::Display for LostEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.was_synced { "synced" } else { "committed" };
        write!(f, "the log ends at offset {}, but was {state} up to offset {}", self.end, self.expected)
    }
}

impl Log {
    /// Compares the segments that were just loaded with the recovery point.
    ///
    /// Nothing verifies the epochs above it. If the files `may_diverge`, those records count as lost: the journal may
    /// have put newer batches after the truncated ones of a backup, which would hide the divergence from the leader.
    pub(super) fn find_lost_end(&self, input: &OpenInput, may_diverge: bool) -> Option<LostEnd> {
        let synced = input.recovery_point.max(self.segments[0].base);
        let (valid_to, expected) =
            if may_diverge && synced < self.end { (synced, self.end) } else { (self.end, input.recovery_point) };
        let holes = self.segments.iter().rev().flat_map(|segment| segment.holes().into_iter().rev());
        let holes = holes.filter(|hole| hole.flaw != Flaw::Replaced);
        let end =
            holes.fold(valid_to, |end, hole| if hole.offsets.end >= end { end.min(hole.offsets.start) } else { end });
        let is_ours = input.lineage.is_some();
        // Apache Kafka lowers the recovery point after it truncates, so after its crash a short log proves nothing.
        let is_short = end < expected && (is_ours || input.clean);
        let has_grown = end > expected && expected > Offset::ZERO && is_ours && input.clean;
        let epoch = self.epochs.epoch_of(end.plus(-1)).unwrap_or(LeaderEpoch::NONE);
        (is_short || has_grown).then_some(LostEnd { end, epoch, expected, was_synced: true })
    }

    /// Checks the invalid bytes that follow the intact part of an unsynced `segment`, up to the file's `size`. They
    /// must not be truncated like a torn write if they are a committed batch that no crash could have left in this
    /// state.
    pub(super) fn find_corrupt_end(
        &self,
        input: &OpenInput,
        segment: &Segment,
        size: u64,
    ) -> Result<Option<LostEnd>, OpenError> {
        let (end, position) = (segment.next_offset, segment.size);
        let expected = self.shared.checkpoint(Checkpoint::HighWatermark, &self.partition).unwrap_or_default();
        if !input.is_replicated
            || input.lineage.is_none()
            || !(input.recovery_point..expected).contains(&end)
            || may_be_torn(&*segment.file(&self.shared, &self.dir)?, Cursor { position, next: end }, size)?
        {
            return Ok(None);
        }
        let epoch = self.epochs.epoch_of(end.plus(-1)).unwrap_or(LeaderEpoch::NONE);
        Ok(Some(LostEnd { end, epoch, expected, was_synced: false }))
    }

    /// Copies the files at `bases`, the first one `from` a position on, unless space is short. They may have intact
    /// batches that nothing verifies, and that no other replica has.
    pub(super) fn set_tail_aside(&self, bases: &[Offset], from: Cursor) -> Result<(), DiskError> {
        let starts = [from].into_iter().chain(bases[1..].iter().map(|base| Cursor { position: 0, next: *base }));
        for (base, Cursor { position, next }) in bases.iter().zip(starts) {
            let file: Arc<dyn DiskFile> =
                Arc::new(TolerantFile(self.shared.open_segment(&Kind::Log.path(&self.dir, *base))?));
            let size = file.size()?;
            if size > position + TRUNCATION_REMNANT_BYTES && self.shared.space.has_spare(size - position) {
                match copy_out(&*self.shared.disk, &file, position..size, &corrupt_path(&self.dir, next)) {
                    Err(error) if error.is_full() => break,
                    copied => copied?,
                }
            }
        }
        Ok(())
    }

    /// The hole that includes the record just below `offset`, if there is one.
    #[must_use]
    pub fn hole_before(&self, offset: Offset) -> Option<Damage> {
        let last = Some(offset.plus(-1)).filter(|last| *last >= self.start)?;
        let segment = &self.segments[self.segment_of(last)?];
        Some(Damage::of(&self.dir, segment.base, &segment.hole_in(&(last..offset))?))
    }
}
