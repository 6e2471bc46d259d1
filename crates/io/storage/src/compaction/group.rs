//! Writes the segments that replace a group of others, for a compaction or a repair.
//!
//! The result is one segment with the base offset of the first one. There are several if one would exceed
//! `segment.bytes`, the maximum size of its indexes, or the range of offsets in them; a recompressed batch can be
//! larger than before. Each segment begins where the previous one ends. All files have the suffix `.cleaned`, and are
//! synced when the group is complete.

use std::{io::IoSlice, mem, path::PathBuf, sync::Arc};

use protocol::{
    bugs,
    records::{BatchHeader, RecordBatch},
    types::{Offset, OffsetRange, Timestamp, TopicPartition},
};

use super::{
    CleanError, Kept,
    job::Source,
    swap::{CLEANED, suffixed},
};
use crate::{
    checkpoint::Checkpoint,
    disk::{DiskFile, Open, write_file},
    index::relative,
    names::Kind,
    scan::{Flaw, chain::Hole},
    segment::{Aborted, Segment},
    shared::Shared,
    txn_index::AbortedTxn,
};

/// A new segment that exists beside the old ones.
#[derive(Debug)]
pub(crate) struct CleanedSegment {
    pub(crate) segment: Segment,
    pub(crate) file: Arc<dyn DiskFile>,
    /// Which files it has in addition to the log.
    pub(crate) kinds: Vec<Kind>,
}

/// New segments that are synced and exist beside the old ones, ready for [`Log::install`](crate::Log::install).
#[derive(Debug)]
#[must_use = "the files stay until the group is installed or discarded"]
pub struct CleanedGroup {
    pub(crate) shared: Arc<Shared>,
    pub(crate) dir: PathBuf,
    pub(crate) generation: u64,
    pub(crate) sources: Vec<Source>,
    pub(crate) made: Vec<CleanedSegment>,
    /// Below this offset, the new segments may lack tombstones and transaction markers.
    pub(crate) purged: Offset,
    /// The [lost batches](crate::Repair::lost_batches) that a repair has not found.
    pub(crate) lost_batches: Vec<(Offset, u32)>,
}

impl CleanedGroup {
    /// Deletes the files. If the disk fails, the next start deletes the rest.
    pub fn discard(self) {
        let bases: Vec<_> = self.made.iter().map(|made| made.segment.base).collect();
        discard(&self.shared, &self.dir, &bases);
    }
}

fn discard(shared: &Shared, dir: &std::path::Path, bases: &[Offset]) {
    for (&base, kind) in bases.iter().flat_map(|base| Kind::ALL.map(|kind| (base, kind))) {
        let _ = shared.disk.unlink(&suffixed(&kind.path(dir, base), CLEANED));
    }
}

/// The log that gets the new segments.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) shared: Arc<Shared>,
    pub(crate) partition: TopicPartition,
    pub(crate) dir: PathBuf,
    pub(crate) generation: u64,
    pub(crate) config: crate::LogConfig,
    /// How much space to leave to producers.
    pub(crate) floor: u64,
    /// Whether the log may have offset gaps.
    pub(crate) gaps: bool,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct GroupWriter {
    shared: Arc<Shared>,
    partition: TopicPartition,
    dir: PathBuf,
    generation: u64,
    config: crate::LogConfig,
    gaps: bool,
    /// See [`CleanedGroup::purged`].
    pub(crate) purged: Offset,
    sources: Vec<Source>,
    made: Vec<CleanedSegment>,
    /// The bytes of the last segment in `made` that have not been written yet.
    buffer: Vec<u8>,
    buffer_max: usize,
    /// How much space it leaves to producers, and how much it has taken.
    floor: u64,
    taken: u64,
}

impl GroupWriter {
    pub(crate) fn new(target: Target, sources: Vec<Source>, buffer_max: usize) -> Self {
        let Target { shared, partition, dir, generation, config, floor, gaps } = target;
        Self {
            shared,
            partition,
            dir,
            generation,
            config,
            gaps,
            purged: Offset::ZERO,
            sources,
            made: Vec::new(),
            buffer: Vec::new(),
            buffer_max,
            floor,
            taken: 0,
        }
    }

    /// Writes the remaining records of a batch, and the transactions that it ended. Returns the number of bytes.
    pub(crate) fn write(
        &mut self,
        batch: &RecordBatch<'_>,
        kept: &Kept,
        aborted: Vec<AbortedTxn>,
    ) -> Result<u64, CleanError> {
        let bytes = match kept {
            Kept::Nothing => return Ok(0),
            Kept::Whole => batch.bytes(),
            Kept::Changed(bytes) => bytes,
        };
        let header = BatchHeader::read(bytes).unwrap_or(*batch.header());
        self.append(&header, bytes)?;
        let last = self.made.last_mut().expect("one was begun");
        aborted.into_iter().for_each(|aborted| last.segment.note_aborted(aborted));
        Ok(bytes.len() as u64)
    }

    /// Writes one batch.
    pub(crate) fn append(&mut self, header: &BatchHeader, bytes: &[u8]) -> Result<(), CleanError> {
        if self.must_begin(header) {
            self.begin(self.next())?;
        }
        // A replacement of a whole log may have gaps that are larger than a segment can span.
        if self.made.last().is_some_and(|last| relative(last.segment.base, header.last_offset()).is_none()) {
            self.begin(header.base_offset)?;
        }
        self.made.last_mut().expect("one was begun").segment.track_batch(header, self.config.index_interval_bytes);
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= self.buffer_max { self.flush() } else { Ok(()) }
    }

    /// Leaves a hole. It ends its segment, so that the files show it even without the segment list.
    pub(crate) fn skip(&mut self, offsets: OffsetRange, largest: Option<Timestamp>) -> Result<(), CleanError> {
        if self.made.is_empty() {
            self.begin(self.next())?;
        }
        let (segment, end) = (&mut self.made.last_mut().expect("one was begun").segment, offsets.end);
        segment.note_hole(Hole { positions: segment.size..segment.size, offsets, flaw: Flaw::Missing });
        largest.into_iter().for_each(|timestamp| segment.note_largest_in_hole(timestamp));
        if self.sources.last().is_some_and(|last| end < last.next) { self.begin(end) } else { Ok(()) }
    }

    /// The offset after what was written.
    fn next(&self) -> Offset {
        self.made
            .last()
            .map_or(self.sources.first().expect("a group has a segment").base, |last| last.segment.next_offset)
    }

    /// Syncs what was written, so that the sync at the end does not delay other work on the disk for long.
    pub(crate) fn sync(&mut self) -> Result<(), CleanError> {
        self.flush()?;
        Ok(self.made.last().map_or(Ok(()), |last| last.file.sync())?)
    }

    /// Gives each new segment the aborted transactions that end in it. Call this after the last batch.
    pub(crate) fn set_aborted(&mut self, mut aborted: Vec<AbortedTxn>) -> Result<(), CleanError> {
        // After a crash, a swap replaces only the old segments that the new ones reach.
        let last = self.sources.last().expect("a group has a segment").base;
        if self.made.is_empty() {
            self.begin(self.next())?;
        }
        if self.next() <= last && self.made.last().is_some_and(|made| made.segment.base < last) {
            self.begin(last)?;
        }
        for made in self.made.iter_mut().rev() {
            let from = aborted.partition_point(|entry| entry.last_offset < made.segment.base);
            made.segment.aborted = Aborted::Held(aborted.split_off(from));
        }
        Ok(())
    }

    fn must_begin(&self, header: &BatchHeader) -> bool {
        let Some(last) = self.made.last() else { return true };
        let segment = &last.segment;
        segment.size > 0
            && (segment.size + header.size() as u64 > u64::from(self.config.segment_bytes)
                && !bugs::on("cleaned-segment-unbounded")
                || relative(segment.base, header.last_offset()).is_none()
                || segment.is_index_full(0, self.config.index_bytes_max))
    }

    fn begin(&mut self, base: Offset) -> Result<(), CleanError> {
        self.flush()?;
        let first = self.sources.first().expect("a group has a segment");
        let touched = self.sources.iter().map(|source| source.touched).max().unwrap_or(first.touched);
        let file = self.shared.disk.open(&suffixed(&Kind::Log.path(&self.dir, base), CLEANED), Open::Empty)?;
        let mut segment = Segment::found(base, touched);
        (segment.may_have_gaps, segment.aborted) = (self.gaps, Aborted::Held(Vec::new()));
        self.made.push(CleanedSegment { segment, file, kinds: Vec::new() });
        Ok(())
    }

    fn flush(&mut self) -> Result<(), CleanError> {
        let Some(last) = self.made.last().filter(|_| !self.buffer.is_empty()) else { return Ok(()) };
        let bytes = self.buffer.len() as u64;
        if !self.shared.space.take_above(bytes, self.floor) {
            return Err(CleanError::DiskFull);
        }
        self.taken += bytes;
        let position = last.segment.size - bytes;
        last.file.write_at(position, &mut [IoSlice::new(&self.buffer)])?;
        self.buffer.clear();
        Ok(())
    }

    /// Syncs everything, and saves the checkpoints.
    pub(crate) fn finish(&mut self) -> Result<CleanedGroup, CleanError> {
        if self.made.is_empty() {
            self.begin(self.next())?;
        }
        self.flush()?;
        // There are no more batches after the last one up to the start of the next segment.
        let end = self.sources.last().map(|source| source.next);
        for at in 0..self.made.len() {
            let next = self.made.get(at + 1).map(|next| next.segment.base).or(end);
            let made = &mut self.made[at];
            made.segment.end_at(next.unwrap_or(made.segment.next_offset));
            made.file.sync()?;
            let Some(files) = made.segment.index_files(&self.shared, &self.dir)? else { continue };
            let kinds = [Kind::Index, Kind::TimeIndex, Kind::TxnIndex];
            for (kind, (path, bytes)) in kinds.into_iter().zip(files.files(&self.dir, made.segment.base)) {
                if let Some(bytes) = bytes {
                    write_file(&*self.shared.disk, &suffixed(&path, CLEANED), bytes)?.sync()?;
                    made.kinds.push(kind);
                }
            }
        }
        // Recovery has to know that gaps after the new segments are not a loss. Here, a full disk only ends the
        // cleaning; the swap could not go back.
        self.shared.save_for(Checkpoint::RecoveryPoint, &self.partition, end.unwrap_or(Offset(i64::MAX)))?;
        self.shared.save_for(Checkpoint::Cleaner, &self.partition, Offset(i64::MAX))?;
        Ok(CleanedGroup {
            shared: Arc::clone(&self.shared),
            dir: self.dir.clone(),
            generation: self.generation,
            sources: mem::take(&mut self.sources),
            made: mem::take(&mut self.made),
            purged: self.purged,
            lost_batches: Vec::new(),
        })
    }

    /// Deletes everything that was written.
    pub(crate) fn discard(self) {
        let bases: Vec<_> = self.made.iter().map(|made| made.segment.base).collect();
        // The index files are only created when the group is complete, but that may have failed.
        discard(&self.shared, &self.dir, &bases);
        self.shared.space.give_back(self.taken);
    }
}
