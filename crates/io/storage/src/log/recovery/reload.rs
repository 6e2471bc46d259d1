//! Rebuilds the state of an open log's last segment after a truncation.

use std::sync::Arc;

use protocol::{bugs, types::Offset};

use super::Log;
use crate::{
    disk::{DiskError, DiskFile, TolerantFile},
    names::{FileName, Kind, parse_file_name},
    scan::chain::{Cursor, Expected, Hole, Link},
    segment::{Aborted, Segment},
};

impl Log {
    /// Loads the last segment again after its file was truncated to `size` bytes, at the offset `end`.
    pub(in crate::log) fn reload_tail(&mut self, size: u64, end: Offset) -> Result<(), DiskError> {
        let Some(last) = self.segments.len().checked_sub(1) else { return Ok(()) };
        // A missing or corrupt transaction index is rebuilt from the file, so the segment must match the file first.
        (self.segments[last].size, self.segments[last].next_offset) = (size, end);
        let mut aborted = self.aborted_within(last, u64::MAX)?.to_vec();
        let old = self.segments.remove(last);
        let mut segment = Segment::found(old.base, old.last_append_time);
        (segment.created, segment.may_have_gaps) = (old.created, old.may_have_gaps);
        let file = segment.file(&self.shared, &self.dir)?;
        let file: Arc<dyn DiskFile> = if old.is_damaged() { Arc::new(TolerantFile(file)) } else { file };
        self.end = old.base;
        // Known holes are carried over, because headers do not show a wrong checksum.
        for hole in old.holes().into_iter().filter(|hole| hole.offsets.start < end) {
            self.reload_until(&mut segment, &old, &*file, hole.positions.start.min(size), hole.offsets.start)?;
            let positions = segment.size..hole.positions.end.clamp(segment.size, size);
            segment.note_hole(Hole { positions, offsets: hole.offsets.start..hole.offsets.end.min(end), ..hole });
        }
        self.reload_until(&mut segment, &old, &*file, size, end)?;
        segment.spill_index(&self.shared);
        aborted.retain(|entry| entry.last_offset < segment.next_offset);
        segment.aborted = Aborted::Held(aborted);
        if bugs::on("cut-log-keeps-index") {
            segment = old;
        }
        self.segments.push(segment);
        (self.gapless_from, self.sync.list_changed) = (self.gapless_tail(), true);
        if bugs::on("cut-log-keeps-transactions") {
            return Ok(());
        }
        let mut snapshots = Vec::new();
        for entry in self.shared.disk.list(&self.dir)? {
            if let FileName::Segment(offset, Kind::Snapshot) = parse_file_name(&entry.name) {
                snapshots.push(offset);
            }
        }
        self.load_producers(&snapshots, None, &mut Vec::new())
    }

    /// Extends `segment` to `size` bytes of `old`, with offsets below `limit`. The log then ends after the last batch.
    fn reload_until(
        &mut self,
        segment: &mut Segment,
        old: &Segment,
        file: &dyn DiskFile,
        size: u64,
        limit: Offset,
    ) -> Result<(), DiskError> {
        let mut view = old.view(Expected::HEADERS_ONLY);
        (view.size, view.known.limit, view.known.mark) = (size, limit, limit);
        view.holes.clear();
        if segment.size >= size {
            return Ok(());
        }
        let mut chain =
            view.chain(&self.shared, &self.dir, file, Cursor { position: segment.size, next: segment.next_offset })?;
        loop {
            match chain.step()? {
                Link::Batch(found) => {
                    segment.track_batch(&found.header, self.config.index_interval_bytes);
                    self.end = found.header.next_offset();
                }
                Link::Hole(hole) => {
                    self.shared.report(&self.dir, segment.base, &hole);
                    segment.note_hole(hole);
                }
                Link::End | Link::Torn { .. } => return Ok(()),
            }
        }
    }
}
