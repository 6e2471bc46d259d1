//! Anchors: batches whose offsets are recorded outside their own headers, in the offset index.
//!
//! Within a run of batches without offset gaps, one anchor determines all offsets. A segment therefore indexes the
//! batches on both sides of every gap, in addition to the usual sparse entries:
//!
//! ```text
//! offsets   10 11 12 ·· ·· 15 16 17 18 ·· 20 21
//! anchors  ▲       ▲        ▲        ▲     ▲    ▲     the outer two are the segment's own bounds
//! ```

use std::{collections::VecDeque, fmt, sync::Arc};

use protocol::types::Offset;

use super::{Step, Walk, chain::Cursor};
use crate::{
    disk::{DiskError, DiskFile},
    index::{OffsetEntry, PageSource, PagedIndex},
};

/// What is known about the offset gaps of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Layout {
    /// There are none.
    Contiguous,
    /// The batches on both sides of each gap have an index entry.
    Indexed,
    /// The index has no checksum, or is from Apache Kafka or an earlier release. An entry that agrees with a header
    /// confirms it, but one that disagrees proves nothing.
    #[default]
    Unknown,
}

/// Where a batch begins in its file, and the offset that follows it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Anchor {
    pub(super) position: u64,
    pub(super) next: Offset,
}

type Load<'a> = Box<dyn FnOnce() -> Result<Option<Arc<PagedIndex>>, DiskError> + 'a>;

/// The anchors of one segment. They are loaded on first use, because an intact segment without gaps needs none.
pub(crate) struct Anchors<'a> {
    layout: Layout,
    /// The layout of the file from this position on is unknown.
    covered: u64,
    source: PageSource<'a>,
    load: Option<Load<'a>>,
    index: Option<Arc<PagedIndex>>,
    /// The next entries from the position `ahead_of` on.
    ahead: VecDeque<OffsetEntry>,
    ahead_of: u64,
}

impl<'a> Anchors<'a> {
    pub(crate) fn new(
        layout: Layout,
        source: PageSource<'a>,
        load: impl FnOnce() -> Result<Option<Arc<PagedIndex>>, DiskError> + 'a,
    ) -> Self {
        let load = Some(Box::new(load) as Load<'a>);
        Self { layout, covered: u64::MAX, source, load, index: None, ahead: VecDeque::new(), ahead_of: 0 }
    }

    /// For a segment without an index.
    pub(crate) fn none(layout: Layout) -> Self {
        Self::new(layout, PageSource::new("".as_ref(), Offset::ZERO), || Ok(None))
    }

    /// For an index that was saved when the segment had only the batches before `position`.
    pub(crate) fn covering(self, position: u64) -> Self {
        Self { covered: position, ..self }
    }

    pub(super) fn layout_at(&self, position: u64) -> Layout {
        if position >= self.covered || self.is_incomplete() { Layout::Unknown } else { self.layout }
    }

    /// Whether an index page with the anchors of gaps was unreadable.
    pub(super) fn is_incomplete(&self) -> bool {
        self.layout == Layout::Indexed && self.source.is_corrupt()
    }

    /// Where the batches begin that the index does not confirm, in a compacted segment that has become shorter.
    ///
    /// The file may be a version from before a merge. That has the same offsets but more records, so only the position
    /// of a later anchor shows that a batch is the current one. `None` if there is no such batch.
    pub(crate) fn unconfirmed_end(&mut self, file: &dyn DiskFile, size: u64) -> Result<Option<Cursor>, DiskError> {
        let (mut walk, mut confirmed) =
            (Walk::headers(file, 0, size), Cursor { position: 0, next: self.source.base() });
        let mut has_batches = false;
        while let Step::Batch(found) = walk.step()? {
            has_batches = true;
            let Some(anchor) = self.first_from(found.position)?.filter(|it| it.position < found.end()) else {
                continue;
            };
            let is_confirmed = anchor.position == found.position && anchor.next == found.header.next_offset();
            if !is_confirmed {
                break;
            }
            if walk.crc_is_valid(&found)? {
                confirmed = found.into();
            }
        }
        Ok(has_batches.then_some(confirmed))
    }

    /// The first anchor at or after `position`.
    pub(super) fn first_from(&mut self, position: u64) -> Result<Option<Anchor>, DiskError> {
        if let Some(load) = self.load.take() {
            self.index = load()?;
        }
        let Some(index) = &self.index else { return Ok(None) };
        let is_before = |entry: &OffsetEntry| u64::from(entry.position) < position;
        while self.ahead.pop_front_if(|entry| is_before(entry)).is_some() {}
        if self.ahead.is_empty() || position < self.ahead_of {
            self.ahead = index.offsets.next_entries(&self.source, is_before).into();
            // Without its anchors, a whole segment can look unverifiable, and would stay marked after the shortage.
            if let Some(shortage) = self.source.take_shortage() {
                self.ahead.clear();
                return Err(shortage);
            }
        }
        self.ahead_of = position;
        let anchor = self.ahead.front().map(|entry| Anchor {
            position: entry.position.into(),
            next: self.source.base().plus(i64::from(entry.relative_offset) + 1),
        });
        Ok(anchor.filter(|anchor| anchor.position < self.covered))
    }
}

impl fmt::Debug for Anchors<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Anchors").field("layout", &self.layout).field("covered", &self.covered).finish_non_exhaustive()
    }
}
