//! Writes the new segment of a repair: the verified batches of the old one, and those that were added.

use std::sync::{Arc, atomic::Ordering};

use protocol::{
    records::{BatchBuilder, BatchHeader, Compression, builder::empty_batch},
    types::{LeaderEpoch, Offset, Timestamp},
};

use super::{Repair, salvage::Transaction};
use crate::{
    compaction::{CleanError, CleanedGroup, GroupWriter, Pace},
    disk::{DiskFile, Open, TolerantFile},
    log::preserve::{copy_out, corrupt_path},
    names::Kind,
    scan::{
        Flaw, Step, Walk,
        chain::{Hole, Link},
    },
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
        let lost_batches = self.lost_batches()?.into_iter().collect();
        let mut writer = GroupWriter::new(self.target.clone(), self.sources.clone(), BUFFER_BYTES);
        writer.purged = self.purged.max(self.dropped_markers_to).min(self.sealed_to);
        let mut merge = Merge { repair: self, writer: &mut writer, pace, next: self.offsets().start, unsynced: 0 };
        let written = merge.run().and_then(|()| {
            writer.set_aborted(self.aborted.clone().unwrap_or_default())?;
            Ok(CleanedGroup { lost_batches, ..writer.finish()? })
        });
        written.map_err(|error| {
            writer.discard();
            if self.cancelled.load(Ordering::Acquire) { CleanError::Aborted } else { error }
        })
    }
}

impl Merge<'_> {
    fn run(&mut self) -> Result<(), CleanError> {
        let Repair { local, target, sources, epochs, holes, .. } = self.repair;
        let mut holes = holes.iter().peekable();
        let Some(file) = local else {
            self.keep_replaced_segments()?;
            return holes.try_for_each(|hole| self.fill(hole));
        };
        let view = &sources[0].view;
        let abort = || {
            target.shared.suspect(&target.dir, Some(view.known.base));
            CleanError::Aborted
        };
        let is_replaced = view.holes.iter().any(|hole| hole.covers(&view.unverifiable()));
        if view.lacks_anchors() && !is_replaced && view.contradicts_digest(&**file)?
            || view.find_overwritten(&target.shared, &target.dir, file)?.is_some()
        {
            return Err(abort());
        }
        if !view.unverified_epochs(&target.shared, &target.dir, &TolerantFile(Arc::clone(file)), epochs)?.is_empty() {
            return Err(abort());
        }
        let chain = view.chain(&target.shared, &target.dir, &**file, view.start())?;
        let mut chain = chain.with_epochs(epochs).reading_contents();
        loop {
            let found = match chain.step()? {
                Link::Batch(found) => found,
                Link::End if !chain.has_missed_anchors() => return holes.try_for_each(|hole| self.fill(hole)),
                Link::End | Link::Hole(_) | Link::Torn { .. } => return Err(abort()),
            };
            while let Some(hole) = holes.next_if(|hole| hole.positions.start <= found.position) {
                self.fill(hole)?;
            }
            self.append(&found.header, chain.batch(&found)?.ok_or_else(abort)?.bytes())?;
        }
    }

    fn fill(&mut self, hole: &Hole) -> Result<(), CleanError> {
        let repair = self.repair;
        // Offsets below the log start stay a hole too, because a crash can move the start back.
        let mut unfilled = repair.unfilled_from(hole, hole.offsets.start).into_iter().peekable();
        let is_given_up = repair.given_up.iter().any(|offsets| hole.offsets.contains(&offsets.start));
        let undecided = repair.undecided_transactions(hole)?;
        // The source may have discarded records that only this unverified segment still has.
        // Bytes beyond the segment's offsets may be batches from a backup, and nothing replaces them.
        let may_have_records = hole.flaw == Flaw::Replaced || hole.offsets.is_empty();
        if !repair.unfilled(hole).is_empty() || is_given_up || !undecided.is_empty() || may_have_records {
            self.keep_corrupt_bytes(hole)?;
        }
        for (start, piece) in repair.pieces.range(hole.offsets.clone()) {
            unfilled
                .next_if(|offsets| offsets.start < *start)
                .map_or(Ok(()), |offsets| self.writer.skip(offsets, repair.largest))?;
            let Some((spool, _)) = &repair.spool else { continue };
            let mut walk = Walk::in_chunks(&**spool, piece.positions.end, BUFFER_BYTES);
            walk.jump(piece.positions.start);
            self.copy_spooled(walk, piece.end, if repair.may_lack_markers(piece) { &undecided } else { &[] })?;
        }
        if unfilled.peek().is_none() && hole.offsets.end == repair.offsets().end {
            self.end_with_batch(hole)?;
        }
        self.next = self.next.max(hole.offsets.end);
        unfilled.try_for_each(|offsets| self.writer.skip(offsets, repair.largest))
    }

    /// Adds a placeholder if the segment would end in a gap. Readers only pass a gap when they receive a batch after
    /// it, and a restore from remote storage would take it for a missing segment.
    fn end_with_batch(&mut self, hole: &Hole) -> Result<(), CleanError> {
        let (repair, last) = (self.repair, hole.offsets.end.plus(-1));
        // Another replica may have a batch across a gap that compaction has left.
        let is_discarded = !repair.target.config.compact || repair.given_up.iter().any(|it| it.contains(&last));
        if !is_discarded || last < self.next.max(hole.offsets.start) {
            return Ok(());
        }
        let time = repair.largest.unwrap_or(repair.sources[0].touched);
        let bytes = placeholder(time, last, repair.epochs.recorded(last).unwrap_or(LeaderEpoch::NONE));
        self.append(&BatchHeader::read(&bytes).expect("it was just built"), &bytes)
    }

    /// The source of a replacement may have gaps of its own that it does not know about.
    fn keep_replaced_segments(&self) -> Result<(), CleanError> {
        let Repair { target, sources, .. } = self.repair;
        let disk = &*target.shared.disk;
        for source in sources {
            let file = disk.open(&Kind::Log.path(&target.dir, source.base), Open::ReadOnly)?;
            let (size, file) = (file.size()?, Arc::new(TolerantFile(file)) as Arc<dyn DiskFile>);
            copy_out(disk, &file, 0..size, &corrupt_path(&target.dir, source.base))?;
        }
        Ok(())
    }

    /// An operator may be able to extract records from them.
    fn keep_corrupt_bytes(&self, hole: &Hole) -> Result<(), CleanError> {
        let Repair { local: Some(file), target, sources, .. } = self.repair else { return Ok(()) };
        // The file may have been overwritten since the log was opened.
        let end = if hole.positions.end == sources[0].size { u64::MAX } else { hole.positions.end };
        let bytes = hole.positions.start..end.min(file.size()?);
        if !bytes.is_empty() {
            let path = corrupt_path(&target.dir, hole.offsets.start);
            // The next segment begins at that offset, and may need the name.
            let path = if hole.offsets.is_empty() { path.with_added_extension("excess") } else { path };
            copy_out(&*target.shared.disk, file, bytes, &path)?;
        }
        Ok(())
    }

    /// Copies added batches, whose offsets are below `limit`, except those of the transactions `left_out`.
    fn copy_spooled(&mut self, mut walk: Walk<'_>, limit: Offset, left_out: &[Transaction]) -> Result<(), CleanError> {
        loop {
            let found = match walk.step()? {
                Step::Batch(found) => found,
                Step::End => return Ok(()),
                Step::Flaw(_) => return Err(CleanError::Aborted),
            };
            let header = &found.header;
            if left_out.iter().any(|(id, offsets)| *id == header.producer_id && offsets.contains(&header.base_offset)) {
                continue;
            }
            let is_placed = (self.next..limit).contains(&header.base_offset) && header.next_offset() <= limit;
            self.append(header, walk.batch(&found)?.filter(|_| is_placed).ok_or(CleanError::Aborted)?.bytes())?;
        }
    }

    fn append(&mut self, header: &BatchHeader, bytes: &[u8]) -> Result<(), CleanError> {
        self.writer.append(header, bytes)?;
        self.next = header.next_offset();
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_BYTES {
            self.writer.sync()?;
            if !(self.pace)(std::mem::take(&mut self.unsynced)) || self.repair.cancelled.load(Ordering::Acquire) {
                return Err(CleanError::Aborted);
            }
        }
        Ok(())
    }
}

/// A batch without records, like the one that compaction leaves at the end of a log.
fn placeholder(time: Timestamp, base_offset: Offset, partition_leader_epoch: LeaderEpoch) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.append(time, None, None, &[]);
    let header = BatchHeader::read(&batch.build()).expect("it was just built");
    empty_batch(&BatchHeader { base_offset, partition_leader_epoch, ..header })
}
