//! Which intact batches a node can no longer verify, so that they are no [source](super::sources) for a repair.
//!
//! No CRC covers a base offset. A batch that faults have cut off from every anchor could have moved, and no correct
//! node may serve it.

use std::ops::Range;

use crate::history::CommittedLog;

const WHOLE_FILE: Range<usize> = 0..usize::MAX;

/// What has happened to one segment file.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentFaults {
    /// The start of the first fault that hit a batch header.
    first_in_header: Option<usize>,
    /// The end of the last fault.
    end: usize,
    pub(super) has_lost_index: bool,
    /// Whether the file may have been longer, so that its end is no anchor.
    pub(super) has_lost_end: bool,
    /// Whether a fault may have moved a batch into an offset gap, and left it looking intact.
    pub(super) needs_list: bool,
    /// Whether it may be an earlier version of a compacted segment.
    pub(super) is_outdated: bool,
}

impl SegmentFaults {
    pub(super) fn add(&mut self, bytes: &Range<usize>, hits_header: bool) {
        self.first_in_header = self.first_in_header.into_iter().chain(hits_header.then_some(bytes.start)).min();
        self.end = self.end.max(bytes.end);
    }

    /// Whether a batch may have moved, and nothing is left that shows where it belongs.
    pub(super) fn hides_move(&self) -> bool {
        self.needs_list && (self.has_lost_index || self.is_outdated)
    }

    pub(super) fn hit_header(&self) -> bool {
        self.first_in_header.is_some()
    }

    pub(super) fn is_harmed(&self) -> bool {
        self.end > 0 || self.is_outdated
    }

    /// The bytes whose batches may have no anchor.
    pub(super) fn unverifiable(&self, log: &CommittedLog) -> Range<usize> {
        match self.first_in_header {
            _ if self.is_outdated => WHOLE_FILE,
            // Only the index and the digest of all headers record where the gaps are.
            Some(_) if self.has_lost_index && log.may_have_gaps() => WHOLE_FILE,
            Some(first) if self.has_lost_end => first..usize::MAX,
            Some(first) => first..self.end,
            None => 0..0,
        }
    }
}
