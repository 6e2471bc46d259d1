//! Finds missing segments when the segment list is missing, corrupt or older than the files.
//!
//! Without the list, a deleted segment looks like retention or compaction. So everything between the log's
//! [first offset](crate::shared::Shared::list_bounds) and its first file is a hole, as is every gap between two
//! segments. Another replica fills the hole, or shows that the records were removed on purpose.

use protocol::types::Offset;

use crate::{
    disk::DiskError,
    log::{Log, OpenInput, OpenWarning},
    log_dir::is_metadata,
    manifest::{self, ListBounds},
    names::Kind,
    scan::{
        Flaw,
        chain::{Expected, Hole, Link},
    },
    segment::Segment,
};

impl Log {
    /// Records where a new log begins. It may roll and crash before a sync has saved its list.
    pub(in crate::log) fn note_first_segment(&self, base: Offset) -> Result<(), DiskError> {
        let is_listed = self.has_final_name() && !is_metadata(&self.partition);
        if is_listed && self.shared.list_bounds(&self.partition).is_none() {
            self.shared.set_list_bounds(&self.partition, Some(ListBounds::unlisted(base)))?;
        }
        Ok(())
    }

    /// Durably records that the log counts as having lost its list.
    pub(super) fn expect_list(&self, bounds: ListBounds) -> Result<(), DiskError> {
        let bounds = Some(ListBounds { has_list: true, ..bounds });
        self.shared.set_list_bounds(&self.partition, bounds)?;
        if self.shared.list_bounds(&self.partition) != bounds {
            let path = self.shared.root.join(manifest::FILE_NAME);
            return Err(DiskError::new("write", &path, std::io::ErrorKind::StorageFull));
        }
        self.shared.sync_manifest()
    }

    /// Creates an empty segment at `first` if the oldest ones are missing. The gap after it then becomes a hole.
    pub(super) fn restore_first_segment(
        &mut self,
        first: Offset,
        input: &mut OpenInput,
        bases: &mut Vec<Offset>,
    ) -> Result<(), DiskError> {
        if bases.first().is_some_and(|oldest| first.max(self.start) < *oldest) {
            self.create_missing(bases, first)?;
            self.shared.disk.sync_dir(&self.dir)?;
        }
        // Above the recovery point, the gap would count as a torn write, and all later segments would be deleted.
        if let [oldest, next, ..] = bases[..]
            && !input.is_shortened
            && input.recovery_point < next
            && self.shared.disk.size(&Kind::Log.path(&self.dir, oldest))? == 0
        {
            self.epoch_trust.doubt(input.recovery_point..next);
            input.recovery_point = next;
        }
        Ok(())
    }

    /// Adds a hole if the batches of a sealed segment end before the next segment begins.
    pub(super) fn verify_unlisted(
        &self,
        segment: &Segment,
        input: &OpenInput,
        warnings: &mut Vec<OpenWarning>,
    ) -> Result<(), DiskError> {
        if !segment.may_have_gaps {
            return segment.check_end(&self.shared, &self.dir);
        }
        let offsets = self.end_of_batches(segment)?..segment.next_offset;
        if offsets.start.max(self.start) >= offsets.end {
            return Ok(());
        }
        // A log that is not compacted has few gaps if any, so an operator can discard them again.
        let is_suspect = input.expects_list && !self.config.compact;
        if input.is_replicated || self.future.is_some() || segment.size == 0 || is_suspect {
            let hole = Hole { positions: segment.size..segment.size, offsets, flaw: Flaw::Missing };
            segment.add_hole(&self.shared, &self.dir, hole);
        } else {
            // Compaction may have left this gap, and no other replica could confirm that.
            warnings.push(OpenWarning::UnverifiedGap(offsets));
        }
        Ok(())
    }

    /// The offset after the last batch of a segment, intact or not.
    fn end_of_batches(&self, segment: &Segment) -> Result<Offset, DiskError> {
        let (file, mut end) = (segment.file(&self.shared, &self.dir)?, segment.base);
        let view = segment.view(Expected::HEADERS_ONLY);
        let mut chain = view.chain(&self.shared, &self.dir, &*file, view.start())?;
        loop {
            match chain.step()? {
                Link::Batch(found) => end = found.header.next_offset(),
                Link::Hole(hole) => {
                    end = hole.offsets.end;
                    segment.add_hole(&self.shared, &self.dir, hole);
                }
                Link::End | Link::Torn { .. } => return Ok(end),
            }
        }
    }
}
