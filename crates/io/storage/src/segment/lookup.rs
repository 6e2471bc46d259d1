//! Finds the batch of an offset or a time in a segment.

use std::path::Path;

use protocol::{
    records::BatchHeader,
    types::{Offset, Timestamp},
};

use super::{BatchPosition, Index, Segment};
use crate::{
    disk::{DiskError, DiskFile},
    index::{OffsetEntry, PageSource, relative},
    scan::{
        Flaw, Step, Walk,
        chain::{Cursor, Expected, Link},
    },
    shared::Shared,
};

/// Twice the usual distance between two entries of the index.
const LARGE_BATCH_BYTES: u32 = 8 << 10;

impl Segment {
    /// The first batch that ends at `offset` or later.
    pub(crate) fn locate(
        &self,
        shared: &Shared,
        dir: &Path,
        offset: Offset,
    ) -> Result<Option<BatchPosition>, DiskError> {
        // Most readers want one of the newest batches, and a binary search would load older ones into the CPU's cache.
        let at = self.recent.iter().rposition(|batch| batch.last < offset).map_or(0, |before| before + 1);
        if let Some(batch) = self.recent.get(at)
            && (at > 0 || batch.base <= offset || batch.position == 0)
        {
            return Ok(Some(BatchPosition { base: batch.base, position: batch.position, size: batch.size }));
        }
        if at > 0 {
            return Ok(None);
        }
        let target = relative(self.base, offset).unwrap_or(if offset < self.base { 0 } else { u32::MAX });
        if let Some(place) = self.locate_in_index(dir, target) {
            return Ok(Some(place));
        }
        let (entry, next) = self.with_index(shared, dir, |index, source| index.around(source, target))?;
        // Each large batch has an entry. A consumer asks for the first offset of one, which saves the read of the one
        // before.
        if let (Some(entry), Some(next)) = (entry, next)
            && next.position.saturating_sub(entry.position) >= LARGE_BATCH_BYTES
            && entry.relative_offset.checked_add(1) == Some(target)
            && self.is_examined(entry.position.into())
            && let Some(place) = self.batch_of(shared, dir, next)?.filter(|place| place.base == offset)
        {
            return Ok(Some(place));
        }
        self.first_batch(shared, dir, entry, |header| header.last_offset() >= offset)
    }

    /// Reads the headers of all batches, to see whether the disk can.
    pub(crate) fn read_headers(&self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        let file = self.file(shared, dir)?;
        let mut walk = Walk::headers(&*file, 0, self.size);
        while let Step::Batch(_) = walk.step()? {}
        Ok(())
    }

    /// The first batch or corrupt part that a truncation to `to` removes.
    pub(crate) fn locate_cut(
        &self,
        shared: &Shared,
        dir: &Path,
        to: Offset,
    ) -> Result<Option<BatchPosition>, DiskError> {
        let batch = self.locate(shared, dir, to)?;
        let end = batch.map_or(self.size, |batch| batch.position);
        let hole = self.holes().into_iter().find(|hole| {
            // An unreadable part may hold intact batches from `to` on, which must not come back after a restart.
            let hides_batches = hole.flaw == Flaw::Unreadable && hole.offsets.end > to && hole.positions.end <= end;
            hole.positions.start < end && (hole.offsets.start >= to || hides_batches)
        });
        let start = hole.map(|hole| hole.positions.start);
        Ok(start.map(|position| BatchPosition { base: to, position, size: end - position }).or(batch))
    }

    /// The batch with this relative offset, if the index alone shows where it is. A sealed segment's index may have no
    /// checksum, so it does not count.
    fn locate_in_index(&self, dir: &Path, target: u32) -> Option<BatchPosition> {
        let Index::Held { index, .. } = &self.index else { return None };
        let source = PageSource::new(dir, self.base);
        let (before, entry) = index.around(&source, target.checked_sub(1)?);
        let (before, entry) = (before.filter(|before| u64::from(before.position) >= self.dense_from)?, entry?);
        let behind = index.around(&source, entry.relative_offset).1?;
        let position = u64::from(entry.position);
        (!source.is_incomplete() && self.is_examined(position)).then(|| BatchPosition {
            base: self.base.plus(i64::from(before.relative_offset) + 1),
            position,
            size: u64::from(behind.position) - position,
        })
    }

    /// The batch that an entry of the index names, if it is there.
    fn batch_of(&self, shared: &Shared, dir: &Path, entry: OffsetEntry) -> Result<Option<BatchPosition>, DiskError> {
        let (file, last) = (self.file(shared, dir)?, self.base.plus(i64::from(entry.relative_offset)));
        Ok(match Walk::headers(&*file, u64::from(entry.position).min(self.size), self.size).step()? {
            Step::Batch(found) if found.header.last_offset() == last => Some(found.into()),
            _ => None,
        })
    }

    /// Whether a reader has passed the batch at `position`, and nobody has found damage.
    fn is_examined(&self, position: u64) -> bool {
        let examined = self.examined.lock();
        examined.holes.is_empty() && examined.whole.contains(&position)
    }

    /// The offset of a batch in the index at or after `position`.
    pub(crate) fn offset_behind(
        &self,
        shared: &Shared,
        dir: &Path,
        position: u64,
    ) -> Result<Option<Offset>, DiskError> {
        let entry = self.with_index(shared, dir, |index, source| {
            index.offsets.search(source, |entry| u64::from(entry.position) < position).1
        })?;
        Ok(entry.map(|entry| self.base.plus(i64::from(entry.relative_offset))))
    }

    /// An offset below which the time index rules out `timestamp` and all later ones.
    pub(crate) fn offset_before(&self, shared: &Shared, dir: &Path, timestamp: Timestamp) -> Result<Offset, DiskError> {
        self.with_index(shared, dir, |index, source| self.base.plus(i64::from(index.offset_before(source, timestamp))))
    }

    /// The first batch with `timestamp` or a later one, among those that end at `from` or later.
    pub(crate) fn locate_time(
        &self,
        shared: &Shared,
        dir: &Path,
        timestamp: Timestamp,
        from: Offset,
    ) -> Result<Option<BatchPosition>, DiskError> {
        let entry = self.with_index(shared, dir, |index, source| {
            let from = relative(self.base, from).unwrap_or(0);
            index.around(source, index.offset_before(source, timestamp).max(from)).0
        })?;
        let wanted = |header: &BatchHeader| header.max_timestamp >= timestamp && header.last_offset() >= from;
        self.first_batch(shared, dir, entry, wanted)
    }

    /// The nearest point at or before `entry` where the index and a header agree.
    fn anchor_before(
        &self,
        shared: &Shared,
        dir: &Path,
        file: &dyn DiskFile,
        mut entry: Option<OffsetEntry>,
    ) -> Result<Cursor, DiskError> {
        let holes = self.holes();
        while let Some(OffsetEntry { relative_offset, position }) = entry {
            let (position, last) = (u64::from(position).min(self.size), self.base.plus(relative_offset.into()));
            if let Some(hole) = holes.iter().find(|hole| hole.offsets.contains(&last)) {
                return Ok(Cursor { position: hole.positions.start, next: hole.offsets.start });
            }
            match Walk::headers(file, position, self.size).step()? {
                Step::Batch(found) if found.header.last_offset() == last => return Ok(found.into()),
                _ => {}
            }
            if let (Index::Stored { slot, .. }, None) = (&self.index, self.checksums) {
                // Without a checksum, it may be the entry that is wrong.
                shared.indexes.put(slot, self.view(Expected::HEADERS_ONLY).rebuild_index(shared, dir, file)?);
            }
            let Some(before) = relative_offset.checked_sub(1) else { break };
            entry = self.with_index(shared, dir, |index, source| index.around(source, before).0)?;
        }
        Ok(Cursor { position: 0, next: self.base })
    }

    /// The first verified batch from `entry` on that is `wanted`.
    pub(super) fn first_batch(
        &self,
        shared: &Shared,
        dir: &Path,
        entry: Option<OffsetEntry>,
        wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<BatchPosition>, DiskError> {
        let (file, view) = (self.file(shared, dir)?, self.view(Expected::HEADERS_ONLY));
        let mut chain = view.chain(shared, dir, &*file, self.anchor_before(shared, dir, &*file, entry)?)?;
        loop {
            match chain.step()? {
                Link::Batch(found) if wanted(&found.header) => return Ok(Some(found.into())),
                Link::Batch(_) => {}
                Link::Hole(hole) => _ = self.add_hole(shared, dir, hole),
                Link::End | Link::Torn { .. } => return Ok(None),
            }
        }
    }
}
