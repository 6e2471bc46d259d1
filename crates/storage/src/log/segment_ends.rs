//! Checks that each sealed segment reaches as far as the next one.
//!
//! A start reads no sealed segment. So if one was deleted from the middle of a stopped log, or a restore has
//! cut one short, the log looks intact, and an operator may remove the only replica that has these records. The
//! scrubber would take days to find that. This check reads the last entry of the index, and the headers behind it.

use std::{path::PathBuf, sync::Arc};

use protocol::types::Offset;

use super::{Log, Scrub};
use crate::{
    disk::{Disk, DiskError},
    segment::{Segment, last_indexed},
};

/// The check of one segment's end. Run it without the log's lock.
#[derive(Debug)]
pub struct EndCheck {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    scrub: Scrub,
}

impl EndCheck {
    /// Reads the end of the segment, or all its headers if the index cannot be used.
    pub fn run(&mut self) {
        let Scrub { file, known, size, .. } = &self.scrub;
        if let Ok(Some(last)) = last_indexed(&*self.disk, &self.dir, known.base, &**file, *size) {
            (self.scrub.position, self.scrub.next) = (last.end(), last.header.next_offset());
        }
        self.scrub.run(u64::MAX);
    }
}

impl Log {
    /// Whether records may be missing at the end of a segment, without showing in [`Log::damage`].
    #[must_use]
    pub fn has_unchecked_ends(&self) -> bool {
        self.unchecked_ends(Offset::ZERO).next().is_some()
    }

    fn unchecked_ends(&self, from: Offset) -> impl Iterator<Item = &Segment> {
        let first = self.segments.partition_point(|segment| segment.base < from || segment.next <= self.start);
        let segments = if self.is_usable() { &self.segments[first..] } else { &[] };
        segments.iter().filter(|segment| segment.has_unchecked_end())
    }

    /// The base offset of the next segment that needs a check, from `from` on. With it comes that check, or the reason
    /// why its file cannot be opened.
    #[must_use]
    pub fn end_check(&self, from: Offset) -> Option<(Offset, Result<EndCheck, DiskError>)> {
        let segment = self.unchecked_ends(from).next()?;
        let headers_only = segment.expected(Offset(i64::MAX));
        let check = |scrub| EndCheck { disk: self.shared.disk.clone(), dir: self.dir.clone(), scrub };
        Some((segment.base, self.scrub_of(segment, headers_only, (0, segment.base)).map(check)))
    }

    /// Takes the result of a check, unless the log was rewritten meanwhile.
    pub fn end_checked(&self, check: &EndCheck) {
        self.scrubbed(&check.scrub);
        if let Some(segment) = self.scrubbed_segment(&check.scrub) {
            segment.note_checked_end();
        }
    }
}
