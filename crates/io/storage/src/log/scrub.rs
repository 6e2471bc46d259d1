//! Verifies the batches of a segment without the log's lock: their checksums, offsets and leader epochs.
//!
//! The scrubber verifies whole segments, with their index files. A reader verifies the bytes that it is about to send,
//! unless this process has only just appended them. Results are not cached: the kernel may drop a page at any time, and
//! read it from the disk again.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use protocol::{bugs, records::HEADER_SIZE, types::Offset};

use super::{Log, LogRead, ReadError, recovery::SMALL_FILE_MAX};
use crate::{
    disk::{DiskError, DiskFile, TolerantFile, read_file},
    epochs::EpochCheck,
    names::Kind,
    producer_state::ProducerStates,
    scan::{
        Flaw, Step, Walk,
        chain::{Cursor, Hole, Link},
    },
    segment::{Checksums, Digest, Segment, SegmentView},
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
    pub fn scrub_for_read(&self, read: &LogRead) -> Result<Option<Scrub>, ReadError> {
        if read.base >= self.fresh_from[0] || bugs::on("reads-are-not-verified") {
            return Ok(None);
        }
        let Some(at) = self.segment_of(read.base) else { return Ok(None) };
        let scrub = self.check_disk_result(
            self.scrub_of(&self.segments[at], Cursor { position: read.range.position, next: read.base }),
        )?;
        let until = read.range.position + read.range.len;
        // A scrub skips known holes, and the search for aborted transactions may have found one since the read.
        let is_read = |hole: &Hole| hole.positions.start < until && hole.positions.end > read.range.position;
        let found = scrub.view.holes.iter().filter(|hole| is_read(hole)).cloned().collect();
        Ok(Some(Scrub { until: Some(until), found, ..scrub }))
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
            let cursor = match from {
                Some(inside) if segment.base == base && is_same => inside,
                None if segment.base == base && after.is_some() => continue,
                // After a rewrite, batches may begin at other positions.
                _ => Cursor { position: 0, next: segment.base },
            };
            // Offsets may be missing at the end of the segment.
            if cursor.position > segment.size || cursor.position == segment.size && cursor.next >= segment.next_offset {
                continue;
            }
            match self.scrub_of(segment, cursor) {
                Err(error) if self.shared.is_repairable(&error) => {}
                scrub => {
                    // The last segment with records.
                    let list = (segment.next_offset >= self.end).then(|| Arc::clone(&self.list));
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

    pub(super) fn scrub_of(&self, segment: &Segment, from: Cursor) -> Result<Scrub, DiskError> {
        Ok(Scrub {
            shared: Arc::clone(&self.shared),
            dir: self.dir.clone(),
            file: segment.file(&self.shared, &self.dir)?,
            loaded: None,
            view: segment.view(Offset::ZERO),
            from,
            until: None,
            log_start: self.start,
            epochs: self.epoch_check(&(segment.base..segment.next_offset)),
            list: None,
            found: Vec::new(),
            has_failed: false,
            rewritten: self.rewritten,
        })
    }

    /// Where to scrub the segment that begins at `base`.
    pub(super) fn cursor_at(&self, base: Offset) -> ScrubCursor {
        ScrubCursor { base, inside: Some(Cursor { position: 0, next: base }), rewritten: self.rewritten }
    }

    /// Takes the result of a scrub, unless the log was rewritten meanwhile: then the next one finds any remaining
    /// holes. Returns whether anything was new.
    pub fn apply_scrub(&self, scrub: &Scrub) -> bool {
        let Some(segment) = self.segment_of(scrub.view.known.base).map(|at| &self.segments[at]) else { return false };
        if !self.is_usable() || scrub.rewritten != self.rewritten || !Arc::ptr_eq(&segment.flags, &scrub.view.flags) {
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
    /// Where to continue in the segment; `None` if the segment is done.
    inside: Option<Cursor>,
    rewritten: u64,
}

impl ScrubCursor {
    /// The base offset of the segment that it is in.
    #[must_use]
    pub fn offset(&self) -> Offset {
        self.base
    }
}

/// A part of a segment to verify. Pass it to [`Log::apply_scrub`] afterward, unless it [is clean](Self::is_clean).
#[derive(Debug)]
pub struct Scrub {
    shared: Arc<Shared>,
    dir: PathBuf,
    file: Arc<dyn DiskFile>,
    /// The same file after a [`load`](Self::load).
    loaded: Option<Arc<dyn DiskFile>>,
    pub(super) view: SegmentView,
    from: Cursor,
    /// Where the bytes of a read end.
    until: Option<u64>,
    log_start: Offset,
    epochs: EpochCheck,
    /// Set if this is the end of the log.
    list: Option<Arc<SegmentList>>,
    found: Vec<Hole>,
    has_failed: bool,
    rewritten: u64,
}

impl Scrub {
    /// Verifies about `budget` bytes, but at least one batch. At the end of a segment, also verifies its index files.
    ///
    /// # Returns
    /// The number of bytes, and where to continue.
    pub fn run(&mut self, budget: u64) -> (u64, ScrubCursor) {
        let begin = self.from.position;
        let inside = self.verify_batches(budget);
        if inside.is_none() {
            self.verify_files();
        }
        let end = inside.map_or(self.view.size, |cursor| cursor.position);
        (end - begin, ScrubCursor { base: self.view.known.base, inside, rewritten: self.rewritten })
    }

    /// Reads the bytes of a read into memory, for a reader that would copy them anyway. Returns a file that has them
    /// there, unless memory is short. Call this before [`verify`](Self::verify).
    pub fn load(&mut self) -> Option<Arc<dyn DiskFile>> {
        // The next header confirms the last batch.
        let end = (self.until? + HEADER_SIZE as u64).min(self.view.size);
        self.loaded = self.shared.load_buffers.load(&self.file, self.from.position..end);
        self.loaded.clone()
    }

    /// Verifies the bytes of a read, and returns whether they may be used.
    pub fn verify(&mut self) -> bool {
        if self.is_clean() {
            self.verify_batches(u64::MAX);
        }
        self.is_clean() && !self.has_failed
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
    pub(super) fn verify_batches(&mut self, budget: u64) -> Option<Cursor> {
        match self.view.find_overwritten(&self.shared, &self.dir, &self.file) {
            Ok(None) => {}
            // The batches before the hole are verified once the log knows it.
            Ok(Some(hole)) => {
                self.found = vec![hole];
                return Some(self.from);
            }
            Err(_) => self.has_failed = true,
        }
        let is_damaged = !self.view.holes.is_empty();
        let file = self.loaded.as_ref().unwrap_or(&self.file);
        let (found, inside) = self.follow(&self.view, &**file, budget).unwrap_or_else(|_| {
            let followed = self.follow_tolerantly(budget);
            // The index cannot be read at the moment, so nothing is known.
            self.has_failed |= followed.is_err();
            let (mut found, inside) = followed.unwrap_or_default();
            let is_unexplained = |hole: &&mut Hole| !is_damaged && hole.flaw != Flaw::Replaced;
            found.iter_mut().filter(is_unexplained).for_each(|hole| hole.flaw = Flaw::Unreadable);
            (found, inside)
        });
        self.found = found;
        for hole in self.found.iter_mut().filter(|hole| hole.flaw != Flaw::Replaced) {
            if self.file.size().is_ok_and(|size| size < hole.positions.end) {
                hole.flaw = Flaw::Missing;
            }
        }
        inside
    }

    /// Like [`follow`](Self::follow), for a file that has bad sectors or was truncated.
    fn follow_tolerantly(&self, budget: u64) -> Result<(Vec<Hole>, Option<Cursor>), DiskError> {
        // The missing end must not read as zeros, because a batch may really end with some.
        let size = self.file.size().map_or(self.view.size, |size| size.clamp(self.from.position, self.view.size));
        let mut view = self.view.clone();
        view.size = size;
        view.known.is_truncated |= size < self.view.size;
        let (mut found, inside) =
            self.follow(&view, &TolerantFile(Arc::clone(self.loaded.as_ref().unwrap_or(&self.file))), budget)?;
        found.iter_mut().filter(|hole| hole.positions.end == size).for_each(|hole| hole.positions.end = self.view.size);
        Ok((found, inside))
    }

    fn follow(
        &self,
        view: &SegmentView,
        file: &dyn DiskFile,
        budget: u64,
    ) -> Result<(Vec<Hole>, Option<Cursor>), DiskError> {
        let limit = view.known.limit;
        let mut chain = view.chain(&self.shared, &self.dir, file, self.from)?.with_epochs(&self.epochs);
        if let Some(until) = self.until {
            chain = chain.verifying_to(until);
        }
        let (mut found, mut position) = (Vec::new(), self.from.position);
        let inside = loop {
            match chain.step()? {
                Link::Batch(_) => chain.skip_intact(self.from.position.saturating_add(budget))?,
                Link::Hole(hole) => found.push(hole),
                Link::End => break None,
                // Bytes after the last batch. No offsets are missing, but readers must not get them.
                Link::Torn { flaw } => {
                    found.push(Hole { positions: position..view.size, offsets: limit..limit, flaw });
                    break None;
                }
            }
            position = chain.cursor().position;
            if chain.is_verified() || position < view.size && position - self.from.position >= budget {
                break Some(chain.cursor());
            }
        };
        if chain.has_missed_anchors() {
            view.distrust_index();
        }
        // Until its reindex, a segment of an earlier release is checked by its first read, and by each scrub.
        let is_due = if self.until.is_some() {
            !view.flags.has_checked_digest.load(Ordering::Relaxed)
        } else {
            inside.is_none()
        };
        if chain.has_missed_anchors() || view.lacks_anchors() && view.digest().is_some() && is_due {
            if view.contradicts_digest(file)? {
                found.push(view.unverifiable());
            } else {
                view.flags.has_checked_digest.store(true, Ordering::Relaxed);
                view.flags.want_reindex(&self.shared, &self.dir);
            }
        }
        found.retain(|hole| !view.holes.iter().any(|known| known.covers(hole)));
        Ok((found, inside))
    }

    /// The digest also covers the leader epochs that the log has no exact record of.
    fn verify_digest(&mut self) {
        let Some(expected) = self.view.digest().filter(|_| self.is_clean()) else { return };
        if !self.view.holes.is_empty() {
            let file = TolerantFile(Arc::clone(&self.file));
            self.found = self.view.unverified_epochs(&self.shared, &self.dir, &file, &self.epochs).unwrap_or_default();
            return;
        }
        let digest = Digest::of(&*self.file, self.view.size).ok().flatten();
        if digest == Some(expected) {
            return;
        }
        // The batches may show where the corruption is.
        (self.from, self.until) = (self.view.start(), None);
        self.verify_batches(u64::MAX);
        // After a failure, such as a shortage of descriptors, the next pass tries again.
        if self.is_clean() && !self.has_failed && digest.is_some() {
            self.found.push(self.deleted_batches().unwrap_or_else(|| self.view.unverifiable()));
        }
    }

    /// The batches below the log start, if all others have verified offsets and epochs. The log has forgotten the
    /// epochs of these, so only they can explain a wrong digest.
    pub(super) fn deleted_batches(&self) -> Option<Hole> {
        let (mut walk, mut deleted) = (Walk::headers(&*self.file, 0, self.view.size), None);
        while let Step::Batch(found) = walk.step().ok()? {
            let (header, base) = (found.header, self.view.known.base);
            if self.epochs.recorded(header.last_offset()).is_none() {
                let flaw = Flaw::Epoch(header.partition_leader_epoch);
                deleted = Some(Hole { positions: 0..found.end(), offsets: base..header.next_offset(), flaw });
            } else if !self.epochs.is_exact(header.last_offset()) {
                return None;
            }
        }
        deleted.filter(|hole| hole.offsets.end <= self.log_start && !self.view.lacks_anchors())
    }

    /// Verifies what belongs to the segment, after its last batch.
    fn verify_files(&mut self) {
        let (disk, base) = (&*self.shared.disk, self.view.known.base);
        // An open file hides that another one has taken its name.
        if disk.size(&Kind::Log.path(&self.dir, base)).is_ok_and(|size| size < self.view.size) {
            self.shared.suspect(&self.dir, None);
        }
        if let Some(list) = &self.list {
            list.verify_files(&self.shared, &self.dir);
        }
        // A shutdown leaves a snapshot at the end of the log.
        if self.view.is_stored() || self.list.is_some() {
            // An invalid snapshot is never used, and is rebuilt where it is needed.
            let path = Kind::Snapshot.path(&self.dir, self.view.known.limit);
            if read_file(disk, &path, SMALL_FILE_MAX).is_ok_and(|bytes| ProducerStates::from_snapshot(&bytes).is_err())
            {
                _ = disk.unlink(&path);
            }
        }
        if self.view.is_stored() {
            self.verify_digest();
            self.verify_indexes();
        }
    }

    fn verify_indexes(&self) {
        let matches = |checksums: Checksums| checksums.match_files(&*self.shared.disk, &self.dir, self.view.known.base);
        // After another error, such as a shortage of descriptors, the next pass tries again.
        let is_intact = self.view.checksums.is_some_and(|checksums| matches(checksums).unwrap_or(true));
        if !is_intact || self.view.lacks_anchors() {
            self.view.flags.want_reindex(&self.shared, &self.dir);
        }
    }
}
