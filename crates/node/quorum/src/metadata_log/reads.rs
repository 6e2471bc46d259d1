//! Verified reads of the metadata log and its snapshots. Corruption that a read finds starts a
//! [rewrite](super::rewrite), so no corrupt byte is applied or sent to another node.

use std::{io::ErrorKind, ops::Range};

use protocol::{
    records::{BatchHeader, HEADER_SIZE},
    types::Offset,
};
use raft::SnapshotId;
use storage::{
    DiskError, ReadError,
    disk::{FileRange, Open, read_exact},
};

use super::{Quorum, Replica};

/// What is wrong with the files of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Corruption {
    #[error("the batch at offset {0} is corrupt")]
    Batch(Offset),
    #[error("a segment is missing, truncated or unreadable")]
    Segment,
    #[error("the snapshot {} is corrupt or missing", .0.file_name())]
    Snapshot(SnapshotId),
}

/// Why metadata could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadFailure {
    #[error(transparent)]
    Corrupt(#[from] Corruption),
    #[error(transparent)]
    Log(ReadError),
    #[error(transparent)]
    Disk(DiskError),
}

impl ReadFailure {
    fn of(error: DiskError, corruption: Corruption) -> Self {
        if shows_corruption(&error) { corruption.into() } else { Self::Disk(error) }
    }
}

/// Whether a failed read means that the content is lost, rather than temporarily inaccessible.
pub(super) fn shows_corruption(error: &DiskError) -> bool {
    !error.is_shortage() && error.source.kind() != ErrorKind::PermissionDenied
}

/// Complete and intact batches of the log.
pub(super) struct Batches {
    pub(super) bytes: Vec<u8>,
    pub(super) range: FileRange,
    /// The offset after the last one.
    pub(super) next: Offset,
}

impl Quorum {
    /// Reads at least one batch, unless there are none in `offsets`.
    pub(super) fn read_log(
        &self,
        replica: &mut Replica,
        offsets: Range<Offset>,
        bytes_max: u32,
    ) -> Result<Option<Batches>, ReadFailure> {
        if offsets.is_empty() {
            return Ok(None);
        }
        let read = self.check_segments(replica).and_then(|()| read_batches(replica, offsets, bytes_max));
        read.map(Some).inspect_err(|failure| self.note_failure(replica, failure))
    }

    /// Checks that the segment files are still there in full. An open file hides its deletion, and the storage layer
    /// fails the whole directory after a short read.
    pub(super) fn check_segments(&self, replica: &Replica) -> Result<(), ReadFailure> {
        let sizes = replica.log.segment_bases().map(|base| self.disk.size(&self.dir.join(format!("{base:020}.log"))));
        let size = sizes.sum::<Result<u64, _>>().map_err(|error| ReadFailure::of(error, Corruption::Segment))?;
        if size < replica.log.size() { Err(Corruption::Segment.into()) } else { Ok(()) }
    }

    /// Whether a truncation would meet bad sectors. It cannot stop halfway, so it has to wait for the rewrite.
    pub(super) fn has_bad_sectors(&self) -> bool {
        let replica = &mut *self.replica.lock();
        let is_bad = replica.log.check_sectors(replica.high_watermark..=replica.log.end()).is_err();
        if is_bad {
            self.note_failure(replica, &Corruption::Segment.into());
        }
        is_bad
    }

    /// Reads a part of a snapshot, and verifies every batch that overlaps it. Also returns the size of the whole.
    pub(super) fn read_snapshot_part(
        &self,
        id: SnapshotId,
        position: u64,
        bytes_max: u32,
    ) -> Result<(u64, Vec<u8>), ReadFailure> {
        let corrupt = Corruption::Snapshot(id);
        let failure = |error| ReadFailure::of(error, corrupt);
        // Apache Kafka makes its snapshots read-only.
        let file = match self.disk.open(&self.dir.join(id.file_name()), Open::ReadOnly) {
            // Retention may have deleted it. The periodic check notices if the latest one is missing.
            Err(error) if error.is_missing() => return Err(ReadFailure::Disk(error)),
            file => file.map_err(failure)?,
        };
        let size = file.size().map_err(failure)?;
        // An empty file is corrupt too, so there is always a first batch to read.
        let end = position.saturating_add(bytes_max.into()).min(size).max(1);
        let (mut at, mut next, mut part) = (0, Offset::ZERO, Vec::new());
        while at < end {
            let mut header = [0; HEADER_SIZE];
            read_exact(&*file, at, &mut header).map_err(failure)?;
            let header = BatchHeader::read(&header).ok().filter(|header| header.size() as u64 <= size - at);
            let header = header.filter(|header| header.base_offset == next).ok_or(corrupt)?;
            let batch_end = at + header.size() as u64;
            if batch_end > position {
                let mut bytes = vec![0; header.size()];
                read_exact(&*file, at, &mut bytes).map_err(failure)?;
                if !id.owns_batch(&bytes, batch_end == size) {
                    return Err(corrupt.into());
                }
                part.extend_from_slice(
                    &bytes[position.saturating_sub(at) as usize..(end.min(batch_end) - at) as usize],
                );
            }
            (at, next) = (batch_end, header.next_offset());
        }
        Ok((size, part))
    }
}

fn read_batches(replica: &Replica, offsets: Range<Offset>, bytes_max: u32) -> Result<Batches, ReadFailure> {
    let corrupt = Corruption::Batch(offsets.start);
    let found = match replica.log.read(offsets.start, bytes_max, offsets.end, true) {
        Ok(found) => found.filter(|found| found.base <= offsets.start).ok_or(corrupt)?,
        Err(ReadError::Damaged(_) | ReadError::Corrupt { .. } | ReadError::Unreadable(_)) => return Err(corrupt.into()),
        Err(error) => return Err(ReadFailure::Log(error)),
    };
    let mut bytes = found.range.read().map_err(|error| ReadFailure::of(error, corrupt))?;
    // If a later batch is corrupt, the next read begins with it.
    let (len, next) = replica.raft.verify_log(&bytes, found.base);
    if next <= offsets.start {
        return Err(corrupt.into());
    }
    bytes.truncate(len);
    Ok(Batches { bytes, range: FileRange { len: len as u64, ..found.range }, next })
}
