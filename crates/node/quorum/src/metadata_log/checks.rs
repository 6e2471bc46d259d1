//! Looks for corruption that no other node has run into yet.
//!
//! A cheap periodic check finds deleted and truncated files, and verifies new batches and `quorum-state`. The
//! scrubber reads everything else.

use std::ops::Range;

use protocol::types::{Monotonic, Offset};
use raft::{QUORUM_STATE_FILE, SnapshotId};
use storage::disk::read_file;

use super::{
    Quorum,
    load::{QUORUM_STATE_BYTES_MAX, list_snapshots},
    reads::{Corruption, ReadFailure, shows_corruption},
};

const LOG_TARGET: &str = "milena_broker::quorum::checks";

/// The most that is read at a time, because appends wait meanwhile.
const READ_BYTES: u32 = 256 << 10;

/// What the last periodic check has verified.
#[derive(Debug, Default)]
pub(super) struct Checked {
    /// When the next check is due.
    pub(super) due: Option<Monotonic>,
    log_end: Offset,
    /// The latest snapshot and its size.
    snapshot: Option<(SnapshotId, u64)>,
}

impl Checked {
    /// The start has verified the log up to `log_end`.
    pub(super) fn new(log_end: Offset) -> Self {
        Self { log_end, ..Self::default() }
    }
}

/// Where a scrub of the metadata continues.
#[derive(Clone, Debug)]
pub(super) enum MetadataCursor {
    Snapshot { id: SnapshotId, position: u64 },
    Log(Range<Offset>),
}

impl MetadataCursor {
    const START: Self = Self::Snapshot { id: SnapshotId::BOOTSTRAP, position: 0 };
}

impl Quorum {
    /// The periodic check of the log and the latest snapshot.
    pub(super) fn check_files(&self, checked: &mut Checked) {
        let (mut offsets, latest) = {
            let replica = &mut *self.replica.lock();
            if let Err(failure) = self.check_segments(replica) {
                return self.note_failure(replica, &failure);
            }
            // From the last verified batch on: an append restores the size of a truncated file, but not that batch.
            let end = replica.log.end();
            (std::mem::replace(&mut checked.log_end, end).min(end).plus(-1)..end, replica.raft.latest_snapshot())
        };
        while let Some((_, next)) = self.verify_batches(offsets.clone(), READ_BYTES) {
            offsets.start = next;
        }
        let Some(id) = latest else { return };
        let verified = match self.disk.size(&self.dir.join(id.file_name())) {
            Ok(size) if checked.snapshot == Some((id, size)) => return,
            Ok(size) => self.read_snapshot_part(id, size.saturating_sub(1), 1),
            Err(error) if shows_corruption(&error) => Err(Corruption::Snapshot(id).into()),
            Err(error) => Err(ReadFailure::Disk(error)),
        };
        match verified {
            Ok((size, _)) => checked.snapshot = Some((id, size)),
            Err(failure) => self.note_failure(&mut self.replica.lock(), &failure),
        }
    }

    /// Whether `quorum-state` differs from what this node last wrote.
    pub(super) fn is_election_corrupt(&self) -> bool {
        let exchange = self.exchange.lock();
        let Some(text) = &exchange.election else { return false };
        match read_file(&*self.disk, &self.dir.join(QUORUM_STATE_FILE), QUORUM_STATE_BYTES_MAX) {
            // On a full disk, the file is padded with newlines.
            Ok(bytes) => bytes.trim_ascii_end() != text.trim_ascii_end(),
            Err(error) => shows_corruption(&error),
        }
    }

    /// Verifies about `budget` more bytes of the snapshot and the log. Returns how many it has read, and whether it has
    /// reached the end. The next call then starts over.
    pub fn scrub(&self, budget: u64) -> (u64, bool) {
        let cursor = self.scrub_cursor.lock().take().unwrap_or(MetadataCursor::START);
        let (bytes, next) = self.scrub_from(cursor, budget);
        let is_done = next.is_none();
        *self.scrub_cursor.lock() = next;
        (bytes, is_done)
    }

    fn scrub_from(&self, cursor: MetadataCursor, budget: u64) -> (u64, Option<MetadataCursor>) {
        let budget = budget.clamp(1, READ_BYTES.into()) as u32;
        let (from, position) = match cursor {
            MetadataCursor::Snapshot { id, position } => (id, position),
            MetadataCursor::Log(offsets) => {
                let Some((bytes, next)) = self.verify_batches(offsets.clone(), budget) else { return (0, None) };
                return (bytes, Some(MetadataCursor::Log(next..offsets.end)));
            }
        };
        let snapshots = list_snapshots(&*self.disk, &self.dir).unwrap_or_else(|error| {
            tracing::warn!(target: LOG_TARGET, %error, "cannot scrub the metadata snapshots");
            Vec::new()
        });
        let Some(id) = snapshots.into_iter().find(|id| *id >= from && (*id > from || position != u64::MAX)) else {
            return (0, Some(MetadataCursor::Log(Offset::ZERO..self.status().log_end)));
        };
        let position = if id == from { position } else { 0 };
        let (bytes, size) = match self.read_snapshot_part(id, position, budget) {
            Ok((size, part)) => (part.len() as u64, size),
            Err(failure) => {
                self.note_failure(&mut self.replica.lock(), &failure);
                (0, 0)
            }
        };
        // `u64::MAX` stands for the end of the file.
        let position = Some(position + bytes).filter(|position| *position < size).unwrap_or(u64::MAX);
        (bytes, Some(MetadataCursor::Snapshot { id, position }))
    }

    /// Verifies the first batches of `offsets` that are still in the log. Returns their size and the offset after them.
    fn verify_batches(&self, offsets: Range<Offset>, bytes_max: u32) -> Option<(u64, Offset)> {
        let replica = &mut *self.replica.lock();
        let offsets = offsets.start.max(replica.log.start())..offsets.end.min(replica.log.end());
        let batches = self.read_log(replica, offsets, bytes_max).ok()??;
        Some((batches.range.len, batches.next))
    }
}
