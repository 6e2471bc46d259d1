//! A running replica repairs corrupt files from memory, so it needs no other replica and keeps its role.
//!
//! It writes its metadata image as a snapshot, restarts the log at the end of that snapshot, and appends the
//! [unapplied](crate::unapplied) batches again. The end of the log does not move, so every vote and acknowledgment
//! stays valid. Replicas that need earlier records get the snapshot.

use std::{ops::Range, sync::Arc};

use protocol::{
    records::next_batch,
    types::{LeaderEpoch, Now, Offset, Timestamp},
};

use super::Raft;
use crate::snapshot::{SnapshotId, SnapshotWriter};

/// The first step of a rewrite.
#[derive(Debug)]
pub enum Rewrite {
    /// Write this snapshot, then restart the log at its end.
    FromSnapshot(SnapshotWriter),
    /// Nothing is applied yet, so the whole log is in memory.
    FromStart,
    /// Memory does not have everything. Try again once more metadata is applied.
    NotYet,
}

impl Raft {
    /// The batches that overlap `offsets`, if they are still in memory.
    #[must_use]
    pub fn unapplied(&self, offsets: Range<Offset>) -> Option<Vec<Arc<[u8]>>> {
        self.log.unapplied().get(offsets).map(|(_, batches)| batches)
    }

    /// Frees the batches below `offset`, which the metadata image now contains.
    pub fn note_applied(&mut self, offset: Offset) {
        self.log.on_applied(offset);
    }

    /// The latest snapshot, unless that is the formatter's.
    #[must_use]
    pub fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.log.latest_snapshot().filter(|id| *id != SnapshotId::BOOTSTRAP)
    }

    /// Starts to rewrite the files from an image that ends at `applied`, with a batch of `timestamp`.
    #[must_use]
    pub fn begin_rewrite(&self, applied: Offset, timestamp: Timestamp, now: Now) -> Rewrite {
        if self.rewritten_log(applied).is_none() {
            return Rewrite::NotYet;
        }
        if applied == Offset::ZERO {
            return Rewrite::FromStart;
        }
        let (epoch, end_offset) = self.log.end_at(applied);
        let (kraft_version, voters) = self.log.before(applied);
        let id = SnapshotId { end_offset, epoch };
        Rewrite::FromSnapshot(SnapshotWriter::new(id, timestamp, kraft_version, voters, now.wall))
    }

    /// The batches of a log that restarts at `start`; `None` if a restart there would lose anything.
    #[must_use]
    pub fn rewritten_log(&self, start: Offset) -> Option<Vec<Arc<[u8]>>> {
        // A log under repair may hold its only copy of some batches in the salvage file, which a rewrite replaces.
        let is_safe = self.repair.is_none() && start <= self.committed_end() && self.log.end_at(start).1 == start;
        let (first, batches) = self.log.unapplied().get(start..self.log.next_offset()).filter(|_| is_safe)?;
        (first == start).then_some(batches)
    }

    /// The intact batches at the start of `bytes`, which were read from this replica's log at offset `base`. Returns
    /// their length and the offset after them.
    #[must_use]
    pub fn verify_log(&self, bytes: &[u8], base: Offset) -> (usize, Offset) {
        let (mut len, mut next, mut previous) = (0, base, None);
        while let Ok(Some((batch, _))) = next_batch(&bytes[len..]) {
            // The CRC covers neither the base offset nor the epoch.
            let epoch = batch.partition_leader_epoch;
            let has_right_epoch = match self.log.epoch_at(next) {
                Some(known) => epoch == known,
                // Below the snapshot that this process started from. No replica is sent these batches.
                None => {
                    (previous.unwrap_or(LeaderEpoch(0))..=self.log.last_epoch()).contains(&epoch)
                        && (batch.attributes.is_control() || previous.is_none_or(|previous| previous == epoch))
                }
            };
            if batch.base_offset != next || !has_right_epoch || !batch.crc_is_valid() {
                break;
            }
            (len, next, previous) = (len + batch.bytes().len(), batch.next_offset(), Some(epoch));
        }
        (len, next)
    }
}
