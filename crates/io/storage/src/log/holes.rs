//! Holes: offsets that a log should have and cannot read, because their bytes are corrupt or missing.
//!
//! A hole never causes a truncation. Reading its offsets returns an error, and everything around it is served, until a
//! [repair](super::repair) fills it. Holes are found when a log is [opened](super::listed), and by the
//! [verification](super::scrub) of reads and of whole segments.

use std::{
    fmt,
    ops::Range,
    path::{Path, PathBuf},
};

use protocol::types::{Offset, OffsetRange, TopicPartition};

use super::Log;
use crate::{
    names::{DirName, Kind, parse_dir_name},
    scan::{Flaw, chain::Hole},
    segment::Segment,
};

/// A hole, as the owner of the log sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The partition.
    pub partition: TopicPartition,
    /// The segment's file.
    pub path: PathBuf,
    /// The positions of the bytes; empty if the file ends there although it was longer.
    pub positions: Range<u64>,
    /// The offsets that cannot be read.
    pub offsets: OffsetRange,
    /// What is wrong with the first offset.
    pub flaw: Flaw,
}

impl Damage {
    pub(crate) fn of(dir: &Path, base: Offset, hole: &Hole) -> Self {
        let name = dir.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let partition = match parse_dir_name(&name) {
            DirName::Partition(partition) | DirName::Future(partition, _) => partition,
            _ => TopicPartition::new(name, 0),
        };
        let Hole { positions, offsets, flaw } = hole.clone();
        Self { partition, path: Kind::Log.path(dir, base), positions, offsets, flaw }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, positions, offsets, flaw, .. } = self;
        if offsets.is_empty() {
            return write!(
                f,
                "bytes {} to {} of {} are invalid: {flaw}",
                positions.start,
                positions.end,
                path.display()
            );
        }
        write!(
            f,
            "offsets {} to {} are corrupt, bytes {} to {} of {}: {flaw}",
            offsets.start,
            offsets.end.0 - 1,
            positions.start,
            positions.end,
            path.display()
        )
    }
}

impl Log {
    /// The known holes from [`Log::start`] on, oldest first.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        let holes = self.holes().filter(|(_, hole)| hole.offsets.end > hole.offsets.start.max(self.start));
        holes.map(|(base, hole)| Damage::of(&self.dir, base, &hole)).collect()
    }

    /// All known holes, each with the base offset of its segment.
    pub(super) fn holes(&self) -> impl Iterator<Item = (Offset, Hole)> {
        let damaged = self.segments.iter().filter(|segment| segment.is_damaged());
        damaged.flat_map(|segment| segment.holes().into_iter().map(|hole| (segment.base, hole)))
    }

    /// Whether a segment has to be rewritten, because it has holes or its file was deleted.
    #[must_use]
    pub fn needs_repair(&self) -> bool {
        self.segments.iter().any(|segment| self.must_rewrite(segment))
    }

    pub(super) fn must_rewrite(&self, segment: &Segment) -> bool {
        (segment.is_damaged() || segment.is_unlinked) && segment.next_offset > self.start
    }
}
