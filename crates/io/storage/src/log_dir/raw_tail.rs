//! Reads the end of a log without opening it, because opening truncates whatever looks like a torn write.
//!
//! This is for the metadata log, which has no gaps, and whose owner knows better how far it was synced.

use std::path::PathBuf;

use protocol::types::{LeaderEpoch, Offset, TopicPartition};

use super::LogDir;
use crate::{
    active_index,
    checkpoint::Checkpoint,
    disk::{DiskError, Open, pass_missing, salvage_exact},
    epochs,
    log::truncate_segment,
    names::{FileName, Kind, parse_file_name},
    scan::{Step, Walk},
};

/// The unverified end of a log.
#[derive(Debug)]
pub struct RawTail {
    /// The offset at which `bytes` should begin. It is below the requested one if the log is corrupt or ends earlier,
    /// and above if the log starts later.
    pub offset: Offset,
    /// The rest of all segments, concatenated.
    pub bytes: Vec<u8>,
    /// Whether the segment with the first of these bytes follows a gap.
    pub follows_gap: bool,
    /// The first bad sector. `bytes` has invalid batches in its place.
    pub read_error: Option<DiskError>,
    parts: Vec<Part>,
}

/// One segment's share of a [`RawTail`].
#[derive(Debug)]
struct Part {
    path: PathBuf,
    /// Where the share begins in the file, and in the tail.
    position: u64,
    index: usize,
}

impl RawTail {
    /// The file and the position of `bytes[index]`, if there is such a byte.
    #[must_use]
    pub fn locate(&self, index: usize) -> Option<(PathBuf, u64)> {
        let part = self.parts.iter().rfind(|part| part.index <= index).filter(|_| index < self.bytes.len())?;
        Some((part.path.clone(), part.position + (index - part.index) as u64))
    }
}

fn if_readable<T>(read: Result<T, DiskError>) -> Result<Option<T>, DiskError> {
    match read {
        Err(error) if error.is_bad_sector() => Ok(None),
        read => read.map(Some),
    }
}

impl LogDir {
    /// Reads a closed log from offset `from` on, or from an earlier invalid batch that opening it would meet.
    /// `last_epoch` is the epoch of the record before `from`.
    ///
    /// # Errors
    /// The disk failed.
    pub fn read_raw_tail(
        &self,
        partition: &TopicPartition,
        (last_epoch, from): (LeaderEpoch, Offset),
    ) -> Result<RawTail, DiskError> {
        let (disk, dir) = (self.disk(), self.path().join(partition.to_string()));
        let entries = disk.list(&dir).or_else(|error| if error.is_missing() { Ok(Vec::new()) } else { Err(error) })?;
        let bases = entries.iter().filter_map(|entry| match parse_file_name(&entry.name) {
            FileName::Segment(base, Kind::Log) => Some(base),
            _ => None,
        });
        let bases = bases.collect::<Vec<_>>();
        let recovery_point = self.checkpoint(Checkpoint::RecoveryPoint, partition).unwrap_or(Offset::ZERO);
        let bases = &bases[bases.partition_point(|base| *base < recovery_point.min(from)).saturating_sub(1)..];
        let offset = bases.first().copied().unwrap_or(from);
        let mut tail = RawTail { offset, bytes: Vec::new(), follows_gap: false, read_error: None, parts: Vec::new() };
        let mut previous = None;
        for &base in bases {
            let path = Kind::Log.path(&dir, base);
            let file = disk.open(&path, Open::ReadOnly)?;
            let (size, mut position, index) = (file.size()?, 0, tail.bytes.len());
            tail.follows_gap |= index == 0 && base != tail.offset;
            let mut walk = Walk::contents(&*file, 0, size);
            while index == 0
                && !tail.follows_gap
                && let Some(Step::Batch(found)) = if_readable(walk.step())?
                && found.header.base_offset == tail.offset
                && found.header.next_offset() <= from
                // The CRC leaves out the epoch, which only rises, and only at a control batch.
                && let epoch = found.header.partition_leader_epoch
                && (previous.unwrap_or(LeaderEpoch(0))..=last_epoch).contains(&epoch)
                && (found.header.attributes.is_control() || previous.is_none_or(|previous| previous == epoch))
                // A log that diverged in an earlier epoch can end just where the leader's snapshot does.
                && (found.header.next_offset() < from || epoch == last_epoch)
                && if_readable(walk.crc_is_valid(&found))? == Some(true)
            {
                previous = Some(epoch);
                (tail.offset, position) = (found.header.next_offset(), found.end());
            }
            tail.bytes.resize(index + (size - position) as usize, 0);
            let read_error = salvage_exact(&*file, position, &mut tail.bytes[index..])?;
            tail.read_error = tail.read_error.or(read_error);
            tail.parts.push(Part { path, position, index });
        }
        Ok(tail)
    }

    /// Durably truncates a closed log to the first `len` bytes of its `tail`, which end at offset `end`.
    ///
    /// # Errors
    /// The disk failed.
    pub fn truncate_raw_tail(
        &self,
        partition: &TopicPartition,
        tail: &RawTail,
        len: usize,
        end: Offset,
    ) -> Result<(), DiskError> {
        if self.checkpoint(Checkpoint::RecoveryPoint, partition).is_some_and(|point| point > end) {
            self.set_checkpoint(Checkpoint::RecoveryPoint, partition, end);
            self.save_checkpoint(Checkpoint::RecoveryPoint)?;
        }
        let Some((path, position)) = tail.locate(len) else { return Ok(()) };
        let (disk, dir) = (self.disk(), self.path().join(partition.to_string()));
        for derived in [epochs::FILE_NAME, active_index::FILE_NAME] {
            pass_missing(disk.unlink(&dir.join(derived)))?;
        }
        tail.parts.iter().rev().take_while(|part| part.path != path).try_for_each(|part| disk.unlink(&part.path))?;
        disk.sync_dir(&dir)?;
        truncate_segment(&*disk.open(&path, Open::Existing)?, position)
    }
}
