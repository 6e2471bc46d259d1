//! Verifies the batches of a segment without the log's lock: their checksums, offsets and leader epochs.
//!
//! The scrubber verifies whole segments, with their index files. A reader verifies the bytes that it is about to send,
//! unless this process has only just appended them. Results are not cached: the kernel may drop a page at any time, and
//! read it from the disk again.

use std::{
    ops::Range,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use protocol::{bugs, types::Offset};

use super::{Log, LogRead, ReadError, recovery::SMALL_FILE_MAX};
use crate::{
    disk::{DiskError, DiskFile, TolerantFile, read_file},
    epochs::EpochCheck,
    names::Kind,
    producer_state::ProducerStates,
    scan::{
        Flaw,
        chain::{Chain, Expected, Hole, Link},
    },
    segment::{Checksums, Flags, PartialDigests, Segment},
    segment_list::SegmentList,
    shared::Shared,
};

impl Log {
    /// Call this every second. Records count as just appended until the second call after their append.
    pub fn age_tail(&mut self) {
        self.fresh_from = [self.fresh_from[1], self.end];
    }

    /// What has to be [verified](Scrub::verify) before the bytes of `read` are used; `None` if they were just appended.
    ///
    /// # Errors
    /// The same as [`Log::read`].
    pub fn verification(&self, read: &LogRead) -> Result<Option<Scrub>, ReadError> {
        if read.base >= self.fresh_from[0] || bugs::on("reads-are-not-verified") {
            return Ok(None);
        }
        let Some(at) = self.segment_of(read.base) else { return Ok(None) };
        let scrub = self.on_disk(self.scrub_of(&self.segments[at], (read.range.position, read.base)))?;
        Ok(Some(Scrub { until: Some(read.range.position + read.range.len), ..scrub }))
    }

    /// The next part of the log to scrub, from `after` on; `None` if there is no more. New records have to wait for the
    /// next pass.
    ///
    /// # Errors
    /// The disk failed.
    pub fn scrub(&self, after: Option<ScrubCursor>) -> Result<Option<Scrub>, DiskError> {
        // The state of a directory that failed is unknown.
        if self.check_open().is_err() {
            return Ok(None);
        }
        let (base, from) = after.map_or((Offset::ZERO, None), |after| (after.base, after.inside));
        let is_same = after.is_none_or(|after| after.rewritten == self.rewritten);
        for segment in &self.segments[self.segments.partition_point(|segment| segment.base < base)..] {
            let (position, next) = match from {
                Some(inside) if segment.base == base && is_same => inside,
                None if segment.base == base && after.is_some() => continue,
                // After a rewrite, batches may begin at other positions.
                _ => (0, segment.base),
            };
            // Offsets may be missing at the end of the segment.
            if position > segment.size || position == segment.size && next >= segment.next {
                continue;
            }
            match self.scrub_of(segment, (position, next)) {
                Err(error) if self.shared.is_repairable(&error) => {}
                scrub => {
                    // The last segment with records.
                    let list = (segment.next >= self.end).then(|| Arc::clone(&self.list));
                    return scrub.map(|scrub| Some(Scrub { list, ..scrub }));
                }
            }
        }
        Ok(None)
    }

    /// Where a scrub of the segment with an offset begins.
    #[must_use]
    pub fn scrub_cursor(&self, offset: Offset) -> Option<ScrubCursor> {
        Some(self.cursor_at(self.segments[self.segment_of(offset)?].base))
    }

    /// The scrub of `segment` from a position on, where the batch with the offset `next` should be.
    pub(super) fn scrub_of(&self, segment: &Segment, (position, next): (u64, Offset)) -> Result<Scrub, DiskError> {
        Ok(Scrub {
            shared: Arc::clone(&self.shared),
            dir: self.dir.clone(),
            file: segment.file(&self.shared, &self.dir)?,
            known: segment.expected(Offset::ZERO),
            size: segment.size,
            position,
            next,
            until: None,
            epochs: self.epoch_check(&(segment.base..segment.next)),
            is_stored: segment.is_stored(),
            list: None,
            checksums: segment.checksums(),
            flags: Arc::clone(&segment.flags),
            holes: segment.holes(),
            found: Vec::new(),
            rewritten: self.rewritten,
        })
    }

    /// Where to scrub the segment that begins at `base`.
    pub(super) fn cursor_at(&self, base: Offset) -> ScrubCursor {
        ScrubCursor { base, inside: Some((0, base)), rewritten: self.rewritten }
    }

    /// Takes the result of a scrub, unless the log was rewritten meanwhile: then the next one finds any remaining
    /// holes. Returns whether anything was new.
    pub fn scrubbed(&self, scrub: &Scrub) -> bool {
        let Some(segment) = self.segment_of(scrub.known.base).map(|at| &self.segments[at]) else { return false };
        if !self.is_usable() || scrub.rewritten != self.rewritten || !Arc::ptr_eq(&segment.flags, &scrub.flags) {
            return false;
        }
        let add = |hole: &Hole| segment.add_hole(&self.shared, &self.dir, hole.clone());
        scrub.found.iter().filter(|hole| add(hole)).count() > 0
    }
}

/// The progress of scrubbing a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubCursor {
    base: Offset,
    /// Where to continue in the segment, and with which offset; `None` if the segment is done.
    inside: Option<(u64, Offset)>,
    rewritten: u64,
}

impl ScrubCursor {
    /// The base offset of the segment that it is in.
    #[must_use]
    pub fn offset(&self) -> Offset {
        self.base
    }
}

/// A part of a segment to verify. Pass it to [`Log::scrubbed`] afterward, unless it [is clean](Self::is_clean).
#[derive(Debug)]
pub struct Scrub {
    shared: Arc<Shared>,
    dir: PathBuf,
    file: Arc<dyn DiskFile>,
    pub(super) known: Expected,
    size: u64,
    position: u64,
    next: Offset,
    /// Where the bytes of a read end.
    until: Option<u64>,
    epochs: EpochCheck,
    is_stored: bool,
    /// Set if this is the end of the log.
    list: Option<Arc<SegmentList>>,
    checksums: Option<Checksums>,
    flags: Arc<Flags>,
    /// The holes that were known before.
    holes: Vec<Hole>,
    found: Vec<Hole>,
    rewritten: u64,
}

impl Scrub {
    /// Verifies about `budget` bytes, but at least one batch. At the end of a segment, also verifies its index files.
    ///
    /// # Returns
    /// The number of bytes, and where to continue.
    pub fn run(&mut self, budget: u64) -> (u64, ScrubCursor) {
        let begin = self.position;
        let inside = self.verify_batches(budget);
        if inside.is_none() {
            self.verify_files();
        }
        let end = inside.map_or(self.size, |(position, _)| position);
        (end - begin, ScrubCursor { base: self.known.base, inside, rewritten: self.rewritten })
    }

    /// Verifies the bytes of a read, and returns whether they may be used.
    pub fn verify(&mut self) -> bool {
        let positions = self.position..self.until.unwrap_or(self.size);
        self.verify_batches(u64::MAX);
        // Without gaps, a wrong base offset makes a batch overlap its neighbor.
        if self.known.gaps && !self.has_matching_digest(positions) {
            self.verify_digest();
        }
        self.is_clean()
    }

    /// Verifies the batches that end at or before `position`.
    pub(super) fn verified_to(mut self, position: u64) -> Self {
        self.until = Some(position);
        self.verify_batches(u64::MAX);
        self
    }

    /// Whether nothing new was found.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns where to continue; `None` at the end of the segment.
    pub(super) fn verify_batches(&mut self, budget: u64) -> Option<(u64, Offset)> {
        if self.holes.is_empty()
            && let Ok((found, inside)) = self.follow(&*self.file, self.size, self.known, budget)
        {
            self.found = found;
            return inside;
        }
        let size = self.file.size().map_or(self.size, |size| size.min(self.size));
        // In a truncated file, the offsets after the last batch are missing even if the log is compacted.
        let known = Expected { gaps: self.known.gaps && size == self.size, ..self.known };
        let file = TolerantFile(Arc::clone(&self.file));
        let (mut found, inside) = self.follow(&file, size, known, budget).unwrap_or_default();
        found.retain(|hole| !self.holes.iter().any(|known| known.covers(hole)));
        for hole in &mut found {
            if size < self.size && hole.positions.end >= size {
                (hole.positions.end, hole.flaw) = (self.size, Flaw::Missing);
            } else if self.holes.is_empty() {
                hole.flaw = Flaw::Unreadable;
            }
        }
        self.found = found;
        inside
    }

    #[allow(clippy::type_complexity)]
    fn follow(
        &self,
        file: &dyn DiskFile,
        size: u64,
        known: Expected,
        budget: u64,
    ) -> Result<(Vec<Hole>, Option<(u64, Offset)>), DiskError> {
        let holes = self.holes.iter().map(|hole| hole.positions.clone()).collect();
        let positions = self.position..size.max(self.position);
        let mut chain = Chain::new(file, positions, self.next, known, holes).with_epochs(&self.epochs);
        if let Some(until) = self.until {
            chain = chain.verifying_to(until);
        }
        let (mut found, mut position) = (Vec::new(), self.position);
        loop {
            match chain.step()? {
                Link::Batch(_) => {}
                Link::Hole(hole) => found.push(hole),
                Link::End => return Ok((found, None)),
                // Bytes after the last batch. No offsets are missing, but readers must not get them.
                Link::Torn { flaw } => {
                    found.push(Hole { positions: position..size, offsets: known.limit..known.limit, flaw });
                    return Ok((found, None));
                }
            }
            position = chain.resume().0;
            if chain.is_verified() || position < size && position - self.position >= budget {
                return Ok((found, Some(chain.resume())));
            }
        }
    }

    fn has_matching_digest(&self, positions: Range<u64>) -> bool {
        let expected = self.checksums.and_then(|checksums| checksums.digest);
        let digests = self.flags.partial_digests.lock().clone();
        digests.is_some_and(|digests| digests.whole() == expected && digests.still_match(&*self.file, positions))
    }

    fn verify_digest(&mut self) {
        let expected = self.checksums.and_then(|checksums| checksums.digest);
        let Some(expected) = expected.filter(|_| self.holes.is_empty() && self.is_clean()) else { return };
        let digests = PartialDigests::of(&*self.file, self.size);
        let digest = digests.as_ref().and_then(PartialDigests::whole);
        if digest == Some(expected) {
            *self.flags.partial_digests.lock() = digests.filter(|_| self.known.gaps).map(Arc::new);
            return;
        }
        // The batches may show where the corruption is.
        (self.position, self.next, self.until) = (0, self.known.base, None);
        self.verify_batches(u64::MAX);
        if self.is_clean() && digest.is_some() {
            let (positions, offsets) = (0..self.size, self.known.base..self.known.limit);
            self.found.push(Hole { positions, offsets, flaw: Flaw::Replaced });
        }
    }

    /// Verifies what belongs to the segment, after its last batch.
    fn verify_files(&mut self) {
        let (disk, base) = (&*self.shared.disk, self.known.base);
        // An open file hides that another one has taken its name.
        if disk.size(&Kind::Log.path(&self.dir, base)).is_ok_and(|size| size < self.size) {
            self.shared.suspect(&self.dir, None);
        }
        if let Some(list) = &self.list {
            list.verify_files(&self.shared, &self.dir);
        }
        // A shutdown leaves a snapshot at the end of the log.
        if self.is_stored || self.list.is_some() {
            // An invalid snapshot is never used, and is rebuilt where it is needed.
            let path = Kind::Snapshot.path(&self.dir, self.known.limit);
            if read_file(disk, &path, SMALL_FILE_MAX).is_ok_and(|bytes| ProducerStates::from_snapshot(&bytes).is_err())
            {
                _ = disk.unlink(&path);
            }
        }
        if self.is_stored {
            self.verify_digest();
            self.verify_indexes();
        }
    }

    fn verify_indexes(&self) {
        let matches = |checksums: Checksums| checksums.match_files(&*self.shared.disk, &self.dir, self.known.base);
        // After another error, such as a shortage of descriptors, the next pass tries again.
        let is_intact = self.checksums.is_some_and(|checksums| matches(checksums).unwrap_or(true));
        if !is_intact {
            self.flags.needs_reindex.store(true, Ordering::Relaxed);
            self.shared.suspect(&self.dir, None);
        }
    }
}
