//! Loads the segments of a log in order, and cuts off a torn tail.

use std::path::PathBuf;

use protocol::types::{Offset, Timestamp};

use super::{Log, OpenError, OpenInput, OpenWarning, scan::Scanned};
use crate::{
    checkpoint::Checkpoint,
    log::{sync::Sealed, truncation::truncate_segment},
    log_dir::is_metadata,
    manifest::Foreign,
    names::Kind,
    scan::{Flaw, chain::Cursor},
    segment::Segment,
    segment_list::Listed,
};

/// What is left to do after the segments are loaded.
#[derive(Default)]
pub(super) struct Loaded {
    /// Whether the log keeps another program's gap above the recovery point.
    pub(super) keeps_gap: bool,
    /// They are kept while the log may still fail to open, because the next attempt needs their anchors.
    pub(super) stale_files: Vec<PathBuf>,
}

impl Log {
    pub(super) fn load_segments(
        &mut self,
        input: &OpenInput,
        bases: &[Offset],
        listed: &Listed,
        warnings: &mut Vec<OpenWarning>,
    ) -> Result<Loaded, OpenError> {
        let disk = self.shared.disk.clone();
        let (recovery_point, mut loaded) = (input.recovery_point, Loaded::default());
        let lacks_epochs = self.epochs.entries().is_empty();
        let scan_from = if input.clean {
            bases.len() - 1
        } else {
            // A segment that was sealed exactly at the recovery point may lack its indexes, unless it is listed.
            let last = bases.partition_point(|base| *base < recovery_point).saturating_sub(1);
            let seal = listed.segments.get(&bases[last]).filter(|seal| seal.checksums.is_some());
            let is_stored =
                seal.is_some_and(|seal| seal.next == recovery_point && bases.get(last + 1) == Some(&seal.next));
            last + usize::from(is_stored)
        };
        for (&base, &next) in bases[..scan_from].iter().zip(&bases[1..]) {
            let size = disk.size(&Kind::Log.path(&self.dir, base))?;
            let mut segment = Segment::stored(base, next, size, input.now);
            segment.may_have_gaps = self.may_have_gaps();
            let seal = listed.segments.get(&base).filter(|seal| seal.next == next);
            seal.and_then(|seal| seal.checksums).into_iter().for_each(|checksums| segment.set_checksums(checksums));
            if lacks_epochs {
                self.note_epochs(&segment, next)?;
            }
            self.segments.push(segment);
        }
        self.end = bases[scan_from];
        for (at, &base) in bases.iter().enumerate().skip(scan_from) {
            let path = Kind::Log.path(&self.dir, base);
            let size = disk.size(&path)?;
            // Compaction leaves gaps between segments too, but ours only once they are on disk.
            let is_gap_a_loss =
                || input.lineage.is_some() || is_metadata(&self.partition) || self.is_gap_ours(input, bases);
            let is_gap = base > self.end && at > scan_from && self.end >= recovery_point;
            let hole = is_gap && is_gap_a_loss();
            loaded.keeps_gap |= is_gap && !hole;
            let misplaced =
                base < self.end || hole || input.has_corrupt_tail && at > scan_from && base > recovery_point;
            let scanned = if misplaced {
                let flaw = Some(Flaw::Offsets { base, expected: self.end });
                let segment = Segment::found(base, input.now);
                Scanned { segment, next: self.end, flaw, has_unsynced_gap: false, stale_files: Vec::new() }
            } else {
                self.scan(base, size, bases.get(at + 1).copied(), lacks_epochs, input, listed)?
            };
            loaded.keeps_gap |= scanned.has_unsynced_gap && input.foreign.is_some();
            loaded.stale_files.extend(scanned.stale_files);
            let (next, position) = (scanned.next, scanned.segment.size);
            if let Some(flaw) = scanned.flaw {
                if !misplaced && let Some(lost) = self.find_corrupt_end(input, &scanned.segment, size)? {
                    return Err(OpenError::LostEnd(lost));
                }
                if input.has_corrupt_tail {
                    self.set_tail_aside(&bases[at..], Cursor { position, next })?;
                }
                let kept = (!misplaced).then_some(scanned.segment);
                if let Some(before) = self.segments.last_mut().filter(|_| misplaced) {
                    before.next_offset = next;
                }
                let bytes = self.cut_tail(kept, &bases[at..])?;
                self.end = next;
                protocol::mark!("recovery.truncates-torn-write");
                warnings.push(OpenWarning::Cut { path, position, bytes, flaw });
                break;
            }
            self.end = next;
            let mut segment = scanned.segment;
            if let Some(&next) = bases.get(at + 1) {
                segment.end_at(next);
            }
            self.segments.push(segment);
        }
        // Segments above the recovery point may only be in the page cache.
        for pair in scan_from..self.segments.len().saturating_sub(1) {
            let (base, next) = (self.segments[pair].base, self.segments[pair + 1].base);
            self.sync.sealed.push(Sealed { base, next, producers: None });
        }
        Ok(loaded)
    }

    /// Whether a gap at the end is from a power cut under Milena, although the directory is not trusted. The snapshot
    /// of a disk is such a directory.
    fn is_gap_ours(&self, input: &OpenInput, bases: &[Offset]) -> bool {
        // Apache Kafka appends behind a gap, but creates this file as soon as it opens the log.
        let lacks_index =
            |last: &Offset| self.shared.disk.size(&Kind::Index.path(&self.dir, *last)).is_err_and(|it| it.is_missing());
        let is_as_left = input.foreign.map_or_else(|| self.shared.books.lock().is_as_left, |it| it == Foreign::AsLeft);
        is_as_left
            && self.shared.checkpoint(Checkpoint::Cleaner, &self.partition).is_none_or(|clean| clean <= self.end)
            && bases.last().is_some_and(lacks_index)
    }

    /// Deletes the segments that begin at `bases`, newest first, so that the rest is a valid log at any moment. Of the
    /// oldest one, if it is `kept`, only the part after its last intact batch is removed.
    fn cut_tail(&mut self, kept: Option<Segment>, bases: &[Offset]) -> Result<u64, OpenError> {
        let disk = self.shared.disk.clone();
        let mut bytes = 0;
        for &base in bases[usize::from(kept.is_some())..].iter().rev() {
            bytes += disk.size(&Kind::Log.path(&self.dir, base))?;
            self.segments.push(Segment::found(base, Timestamp::NONE));
            self.discard_active()?;
        }
        disk.sync_dir(&self.dir)?;
        if let Some(segment) = kept {
            let file = segment.file(&self.shared, &self.dir)?;
            bytes += file.size()? - segment.size;
            truncate_segment(&*file, segment.size)?;
            self.segments.push(segment);
        }
        self.sync.clean = false;
        Ok(bytes)
    }
}
