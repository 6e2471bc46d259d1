//! Writes the new segment of a repair: the intact batches of the old one, and those that were added.

use std::sync::{Arc, atomic::Ordering};

use protocol::{records::StoredBatch, types::Offset};

use super::{CORRUPT_PREFIX, Repair};
use crate::{
    compaction::{CleanError, CleanedGroup, GroupWriter, Pace},
    disk::{DiskFile, Open, TolerantFile},
    log::preserve::copy_out,
    names::Kind,
    scan::{Step, Walk, chain::Hole},
};

const BUFFER_BYTES: usize = 1 << 20;

/// A sync of a whole segment at once would delay the syncs that clients wait for.
const SYNC_BYTES: u64 = 8 << 20;

struct Merge<'a> {
    repair: &'a Repair,
    writer: &'a mut GroupWriter,
    pace: Pace<'a>,
    /// The lowest valid base offset of the next batch.
    next: Offset,
    unsynced: u64,
}

impl Repair {
    /// Writes the new segment beside the old one. Needs no lock.
    ///
    /// # Errors
    /// [`CleanError::Aborted`] also if it meets an unknown hole. The segment is then a
    /// [suspect](crate::LogDir::take_suspects). Everything written is deleted, unless the disk fails.
    pub fn write(&self, pace: Pace<'_>) -> Result<CleanedGroup, CleanError> {
        self.check_space(0)?;
        let mut writer = GroupWriter::new(self.target.clone(), self.sources.clone(), BUFFER_BYTES);
        writer.purged = self.purged;
        let mut merge = Merge { repair: self, writer: &mut writer, pace, next: self.offsets().start, unsynced: 0 };
        let written = merge.run().and_then(|()| {
            writer.set_aborted(self.aborted.clone().unwrap_or_default())?;
            writer.finish()
        });
        written.map_err(|error| {
            writer.discard();
            if self.cancelled.load(Ordering::Acquire) { CleanError::Aborted } else { error }
        })
    }
}

impl Merge<'_> {
    fn run(&mut self) -> Result<(), CleanError> {
        if self.repair.local.is_none() {
            self.keep_replaced_segments()?;
        }
        let mut position = 0;
        for hole in &self.repair.holes {
            self.copy_local(position, hole.positions.start, hole.offsets.start)?;
            self.fill(hole)?;
            position = hole.positions.end;
        }
        self.copy_local(position, self.repair.sources[0].size, self.repair.offsets().end)
    }

    fn copy_local(&mut self, from: u64, to: u64, limit: Offset) -> Result<(), CleanError> {
        let Repair { local: Some(file), target, sources, epochs, .. } = self.repair else { return Ok(()) };
        let mut walk = Walk::in_chunks(&**file, to, BUFFER_BYTES);
        walk.jump(from);
        let is_valid = |batch: &StoredBatch<'_>| {
            let header = batch.header();
            matches!(batch, StoredBatch::Legacy(_)) || epochs.allows(header.base_offset, header.partition_leader_epoch)
        };
        if self.copy(walk, limit, is_valid)? {
            return Ok(());
        }
        target.shared.suspect(&target.dir, Some(sources[0].base));
        Err(CleanError::Aborted)
    }

    fn fill(&mut self, hole: &Hole) -> Result<(), CleanError> {
        let repair = self.repair;
        let mut unfilled = repair.unfilled(hole).into_iter().peekable();
        let is_given_up = repair.given_up.iter().any(|offsets| hole.offsets.contains(&offsets.start));
        if unfilled.peek().is_some() || is_given_up {
            self.keep_corrupt_bytes(hole)?;
        }
        for (start, piece) in repair.pieces.range(hole.offsets.clone()) {
            unfilled
                .next_if(|offsets| offsets.start < *start)
                .map_or(Ok(()), |offsets| self.writer.skip(offsets, repair.largest))?;
            let Some((spool, _)) = &repair.spool else { continue };
            let mut walk = Walk::in_chunks(&**spool, piece.positions.end, BUFFER_BYTES);
            walk.jump(piece.positions.start);
            if !self.copy(walk, piece.end, |_| true)? {
                return Err(CleanError::Aborted);
            }
        }
        self.next = self.next.max(hole.offsets.end);
        unfilled.try_for_each(|offsets| self.writer.skip(offsets, repair.largest))
    }

    /// The source of a replacement may have gaps of its own that it does not know about.
    fn keep_replaced_segments(&self) -> Result<(), CleanError> {
        let Repair { target, sources, .. } = self.repair;
        let disk = &*target.shared.disk;
        for source in sources {
            let file = disk.open(&Kind::Log.path(&target.dir, source.base), Open::ReadOnly)?;
            let (size, file) = (file.size()?, Arc::new(TolerantFile(file)) as Arc<dyn DiskFile>);
            copy_out(disk, &file, 0..size, &target.dir.join(format!("{CORRUPT_PREFIX}{:020}", source.base.0)))?;
        }
        Ok(())
    }

    /// An operator may be able to extract records from them.
    fn keep_corrupt_bytes(&self, hole: &Hole) -> Result<(), CleanError> {
        let Repair { local: Some(file), target, .. } = self.repair else { return Ok(()) };
        let bytes = hole.positions.start..hole.positions.end.min(file.size()?);
        if !bytes.is_empty() {
            let path = target.dir.join(format!("{CORRUPT_PREFIX}{:020}", hole.offsets.start.0));
            copy_out(&*target.shared.disk, file, bytes, &path)?;
        }
        Ok(())
    }

    /// Copies batches with offsets below `limit`. Returns `false` at the first invalid one.
    fn copy(
        &mut self,
        mut walk: Walk<'_>,
        limit: Offset,
        is_valid: impl Fn(&StoredBatch<'_>) -> bool,
    ) -> Result<bool, CleanError> {
        loop {
            let found = match walk.step()? {
                Step::Batch(found) => found,
                Step::End => return Ok(true),
                Step::Flaw(_) => return Ok(false),
            };
            let header = &found.header;
            let is_placed =
                header.base_offset >= self.next && header.base_offset < limit && header.next_offset() <= limit;
            let Some(batch) = walk.batch(&found)?.filter(|batch| is_placed && is_valid(batch)) else {
                return Ok(false);
            };
            self.writer.append(header, batch.bytes())?;
            self.next = header.next_offset();
            self.unsynced += header.size() as u64;
            if self.unsynced >= SYNC_BYTES {
                self.writer.sync()?;
                if !(self.pace)(std::mem::take(&mut self.unsynced)) || self.repair.cancelled.load(Ordering::Acquire) {
                    return Err(CleanError::Aborted);
                }
            }
        }
    }
}
