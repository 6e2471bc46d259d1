//! Finds the end of one segment and rebuilds its index, from its batches or from the files of a clean stop.

use std::{
    io::IoSlice,
    ops::Range,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use protocol::types::{LeaderEpoch, Offset};

use super::{Log, OpenError, OpenInput};
use crate::{
    active_index,
    disk::{DiskError, DiskFile, read_exact},
    epochs::EpochCheck,
    index::PagedIndex,
    log_dir::is_metadata,
    scan::{
        Flaw, Step, Walk,
        anchors::{Anchors, Layout},
        chain::{Chain, Cursor, Expected, Link, Unsynced},
    },
    segment::{Segment, load_index},
    segment_list::Listed,
};

/// The result of reading a segment.
pub(super) struct Scanned {
    pub(super) segment: Segment,
    /// The offset after its last intact batch, or after any damage that follows.
    pub(super) next: Offset,
    /// A torn tail, if the file did not end with an intact batch.
    pub(super) flaw: Option<Flaw>,
    /// Whether a gap between its batches reaches the recovery point, or lies above it.
    pub(super) has_unsynced_gap: bool,
    /// See [`SavedIndex::stale_files`](super::index::SavedIndex::stale_files).
    pub(super) stale_files: Vec<PathBuf>,
}

impl Log {
    /// Reads a segment and rebuilds its index. Unless the epochs of `all` its batches are needed, it begins at the last
    /// saved entry of the index.
    pub(super) fn scan(
        &mut self,
        base: Offset,
        size: u64,
        following: Option<Offset>,
        all: bool,
        input: &OpenInput,
        listed: &Listed,
    ) -> Result<Scanned, OpenError> {
        if input.clean {
            if !all && let Some(scanned) = self.resume(base, size, input, listed)? {
                return Ok(scanned);
            }
            // Its indexes have to be written again.
            self.sync.clean = false;
        }
        let mut segment = Segment::found(base, input.now);
        segment.may_have_gaps = self.may_have_gaps();
        let file = segment.file(&self.shared, &self.dir)?;
        let known = Expected {
            base,
            // If the next segment begins before this one ends, the next step reports it.
            limit: following.filter(|following| *following <= input.recovery_point).unwrap_or(Offset(i64::MAX)),
            mark: input.recovery_point,
            // After a clean stop, we are only here because something is wrong.
            checked_from: if input.clean { Offset::ZERO } else { input.recovery_point },
            gaps: self.may_have_gaps(),
            // Another program may have left gaps.
            contiguous: input.lineage.is_some() && !self.may_have_gaps(),
            gapless_from: self.gapless_from,
            reaches_mark: input.lineage.is_some(),
            is_truncated: false,
        };
        let saved = self.saved_index(base, input, listed)?;
        let skipped = if input.clean || all { None } else { self.skip_indexed(&mut segment, size, &saved)? };
        let from @ Cursor { position, next } = skipped.unwrap_or(Cursor { position: 0, next: base });
        if self.shared.has_lost_writes.load(Ordering::Acquire)
            && following.is_none_or(|next| next > input.recovery_point)
        {
            write_again(&*file, position..size)?;
        }
        self.shared.recovered.begin(size - position);
        let (mut looked_at, mut end, mut has_unsynced_gap) = (position, next, false);
        let epochs = match all || is_metadata(&self.partition) || self.epoch_trust.exact_from == Offset(i64::MAX) {
            true => EpochCheck::default(),
            false => self.epoch_check(&(base..Offset(i64::MAX))),
        };
        let (shared, dir) = (Arc::clone(&self.shared), self.dir.clone());
        let unsynced =
            if input.is_replicated && input.lineage.is_some() { Unsynced::LostSectors } else { Unsynced::Torn };
        let chain = Chain::new(&*file, from, size, known, saved.anchors(&shared, &dir, size));
        let mut chain = chain.with_epochs(&epochs).with_unsynced(unsynced);
        let flaw = loop {
            match chain.step()? {
                Link::Batch(found) if input.has_corrupt_tail && found.header.next_offset() > input.recovery_point => {
                    break Some(Flaw::Epoch(found.header.partition_leader_epoch));
                }
                Link::Batch(found) => {
                    let header = &found.header;
                    let (epoch, base) = (header.partition_leader_epoch, header.base_offset);
                    let is_known = |offset| self.epochs.epoch_of(offset) == Some(epoch);
                    let is_trimmed = base < input.recovery_point
                        && self
                            .epochs
                            .entries()
                            .first()
                            .is_some_and(|first| base < first.start && epoch <= first.epoch);
                    if epoch >= LeaderEpoch(0) && !is_trimmed && !(is_known(base) && is_known(header.last_offset())) {
                        // The file has an epoch without batches, or lacks this one. Epochs without batches begin at or
                        // after the end of the previous batch, which may be below `base`.
                        self.sync.epochs_changed |= self.epochs.truncate_end(end);
                        if self.epochs.latest().is_none_or(|latest| latest < epoch) {
                            self.assign_epoch(epoch, base);
                        }
                    }
                    if self.epochs.epoch_of(base).is_some_and(|known| known != epoch) {
                        self.epoch_trust.exact_from = self.epoch_trust.exact_from.max(header.next_offset());
                    }
                    if base > end {
                        self.gapless_from = self.gapless_from.max(base);
                        has_unsynced_gap |= base >= input.recovery_point;
                    }
                    segment.track_batch(header, self.config.index_interval_bytes);
                    self.shared.recovered.add(found.end() - looked_at);
                    (looked_at, end) = (found.end(), header.next_offset());
                }
                Link::Hole(hole) if input.has_corrupt_tail && hole.offsets.start >= input.recovery_point => {
                    break Some(hole.flaw);
                }
                Link::Hole(hole) => {
                    end = hole.offsets.end;
                    segment.note_hole(hole);
                }
                Link::End => break None,
                Link::Torn { flaw } => break Some(flaw),
            }
        };
        self.shared.recovered.add(size - looked_at);
        segment.spill_index(&self.shared);
        Ok(Scanned {
            next: segment.next_offset,
            stale_files: saved.stale_files(segment.size),
            segment,
            flaw,
            has_unsynced_gap,
        })
    }

    /// Loads the index of the active segment from its files; `None` if they do not fit the log.
    fn resume(
        &mut self,
        base: Offset,
        size: u64,
        input: &OpenInput,
        listed: &Listed,
    ) -> Result<Option<Scanned>, OpenError> {
        let seal = listed.active.filter(|(active, seal)| (*active, seal.size) == (base, size));
        let checksums = seal.and_then(|(_, seal)| seal.checksums);
        let has_trusted_indexes = match checksums {
            Some(checksums) => checksums.match_files(&*self.shared.disk, &self.dir, base)?,
            // Whatever lost or replaced the checksums may have hit the indexes too.
            None => !input.expects_list || size == 0,
        };
        if !has_trusted_indexes {
            return Ok(None);
        }
        let Some(index) = load_index(&self.shared, &self.dir, base, size, None)? else { return Ok(None) };
        let mut segment = Segment::found(base, input.now);
        segment.may_have_gaps = self.may_have_gaps();
        let file = segment.file(&self.shared, &self.dir)?;
        if let Step::Batch(first) = Walk::headers(&*file, 0, size).step()? {
            segment.first_timestamp = Some(first.header.max_timestamp);
        }
        let mut from = Cursor { position: 0, next: base };
        if let Some(last) = index.offsets.last() {
            match Walk::headers(&*file, last.position.into(), size).step()? {
                Step::Batch(found) if found.header.last_offset() == base.plus(last.relative_offset.into()) => {
                    from = found.into();
                }
                _ => return Ok(None),
            }
        }
        let layout = checksums.map_or(Layout::Unknown, |checksums| checksums.layout);
        // The last entry is at or after the last gap.
        let known = Expected {
            mark: Offset::ZERO,
            contiguous: layout != Layout::Unknown,
            ..Expected::sealed(base..Offset(i64::MAX), segment.may_have_gaps)
        };
        let layout = if index.offsets.is_empty() { Layout::Contiguous } else { layout };
        segment.resume(PagedIndex::resumed(&self.shared.index_pages, index, layout), from);
        let mut chain = Chain::new(&*file, from, size, known, Anchors::none(Layout::Unknown));
        let has_known_epoch =
            |epoch| is_metadata(&self.partition) || epoch < LeaderEpoch(0) || Some(epoch) <= self.epochs.latest();
        loop {
            match chain.step()? {
                Link::Batch(found) if has_known_epoch(found.header.partition_leader_epoch) => {
                    segment.track_batch(&found.header, self.config.index_interval_bytes);
                }
                Link::End => break,
                // Whatever is wrong, reading the whole segment shows it better.
                _ => return Ok(None),
            }
        }
        segment.resume_digest(checksums.and_then(|checksums| checksums.digest));
        // Nothing was written after the recovery point, except by Apache Kafka, which may not have saved it.
        let has_expected_end = match input.lineage {
            Some(_) if input.recovery_point > Offset::ZERO => segment.next_offset == input.recovery_point,
            _ => segment.next_offset >= input.recovery_point,
        };
        let stale_files = Vec::from_iter(input.is_shortened.then(|| self.dir.join(active_index::FILE_NAME)));
        let next = segment.next_offset;
        Ok(has_expected_end.then_some(Scanned { next, segment, flaw: None, has_unsynced_gap: false, stale_files }))
    }
}

/// Writes the readable bytes again, so that the next sync writes them to disk. Until then, they stay in the page cache.
fn write_again(file: &dyn DiskFile, positions: Range<u64>) -> Result<(), DiskError> {
    let mut buffer = vec![0; 1 << 20];
    let mut at = positions.start;
    while at < positions.end {
        let len = buffer.len().min(usize::try_from(positions.end - at).unwrap_or(usize::MAX));
        read_exact(file, at, &mut buffer[..len])?;
        file.write_at(at, &mut [IoSlice::new(&buffer[..len])])?;
        at += len as u64;
    }
    Ok(())
}
