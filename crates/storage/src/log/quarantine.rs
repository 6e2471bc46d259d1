//! Damage in a log, and how it is remembered.
//!
//! Damage below the durable offset is never truncated. The bytes stay where they are, reading their offsets returns an
//! error, and everything before and after is served. Damage is found when a segment is read anyway (when the log is
//! opened, or by a reader that goes through the headers), by a look at its end ([`EndCheck`](super::EndCheck)), and by
//! the scrubber ([`Scrub`]), which verifies the checksums.
//!
//! `milena.quarantine` in the partition's directory lists the damage, so that a start does not have to look for it
//! again:
//!
//! ```text
//! milena.quarantine 1 <crc>
//! ! <base of the segment> <from byte> <to byte> <from offset> <to offset> <crc>
//! ```
//!
//! A line is only a hint. When the log is opened, the place is checked again, and the line is dropped if it is intact,
//! for example because an operator restored the file from a backup. A damaged line is ignored; the scrubber will find
//! the damage again.

use std::{
    fmt,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::types::{Offset, OffsetRange, TopicPartition};

use super::{Log, OpenWarning};
use crate::{
    checksummed::{verified_lines, with_checksum},
    disk::{Disk, DiskError, DiskFile, read_file, replace_file},
    names::{DirName, Kind, parse_dir_name},
    scan::{
        Flaw,
        chain::{Chain, Expected, Hole, Link},
    },
    segment::Segment,
};

/// The file's name.
pub const QUARANTINE_FILE: &str = "milena.quarantine";

/// A damaged part of a log that was intact once.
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

/// A damaged part, as listed in [`QUARANTINE_FILE`].
#[derive(Clone, Debug, PartialEq, Eq)]
struct Line {
    base: Offset,
    positions: Range<u64>,
    offsets: OffsetRange,
}

const HEADER: &str = "milena.quarantine 1";

fn format_lines(lines: &[Line]) -> Vec<u8> {
    let mut text = with_checksum(HEADER);
    for Line { base, positions, offsets } in lines {
        let (from, to) = (positions.start, positions.end);
        text += &with_checksum(&format!("! {base} {from} {to} {} {}", offsets.start, offsets.end));
    }
    text.into_bytes()
}

/// Parses the lines, except damaged ones.
fn parse_lines(bytes: &[u8]) -> Vec<Line> {
    let mut lines = verified_lines(bytes).flatten().peekable();
    if lines.next_if_eq(&HEADER).is_none() {
        return Vec::new();
    }
    let parse = |line: &str| {
        let mut words = line.strip_prefix("! ")?.split(' ').map(|word| word.parse::<i64>().ok().filter(|n| *n >= 0));
        let mut next = || words.next().flatten();
        let base = Offset(next()?);
        let positions = next()? as u64..next()? as u64;
        let offsets = Offset(next()?)..Offset(next()?);
        (offsets.start < offsets.end && offsets.start >= base && positions.start <= positions.end).then_some(Line {
            base,
            positions,
            offsets,
        })
    };
    lines.filter_map(parse).collect()
}

/// The new content of a log's [`QUARANTINE_FILE`]. Write it without the log's lock.
#[derive(Debug)]
#[must_use = "the damage is only remembered once it is written"]
pub struct QuarantineFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    lines: Vec<Line>,
}

impl QuarantineFile {
    /// Writes the file, or deletes it if it would be empty.
    ///
    /// # Errors
    /// If the disk fails, nothing is lost: the scrubber will find the damage again.
    pub fn write(&self) -> Result<(), DiskError> {
        if !self.lines.is_empty() {
            return replace_file(&*self.disk, &self.path, &format_lines(&self.lines));
        }
        match self.disk.unlink(&self.path) {
            Err(error) if !error.is_missing() => Err(error),
            _ => Ok(()),
        }
    }
}

impl Log {
    /// The known damage from [`Log::start`] on, oldest first.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        let of = |segment: &Segment| {
            let base = segment.base;
            segment.holes().into_iter().map(move |hole| (base, hole))
        };
        let holes = self.segments.iter().flat_map(of).filter(|(_, hole)| hole.offsets.end > self.start);
        holes.map(|(base, hole)| Damage::of(&self.dir, base, &hole)).collect()
    }

    /// The current content for the log's [`QUARANTINE_FILE`].
    pub fn quarantine_file(&self) -> QuarantineFile {
        let mut lines = Vec::new();
        for segment in &self.segments {
            let base = segment.base;
            let line = |hole: Hole| Line { base, positions: hole.positions, offsets: hole.offsets };
            lines.extend(segment.holes().into_iter().map(line));
        }
        QuarantineFile { disk: self.shared.disk.clone(), path: self.dir.join(QUARANTINE_FILE), lines }
    }

    /// Checks the places in the file again, in segments that have not been read.
    pub(super) fn load_quarantine(&mut self, warnings: &mut Vec<OpenWarning>) -> Result<(), DiskError> {
        let path = self.dir.join(QUARANTINE_FILE);
        let bytes = match read_file(&*self.shared.disk, &path, super::recovery::SMALL_FILE_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.is_missing() => Vec::new(),
            Err(error) => return Err(error),
        };
        let lines = parse_lines(&bytes);
        for line in &lines {
            let Some(segment) = self.segments.iter().find(|segment| segment.base == line.base) else { continue };
            if line.offsets.end <= segment.next {
                self.look_again(segment, line)?;
            }
        }
        let mut damage = self.damage();
        // `warnings` already has them.
        self.shared.take_damage_of(&self.partition);
        let file = self.quarantine_file();
        if file.lines != lines {
            match file.write() {
                // The log can be read without it, and the damage is found again.
                Err(error) if error.is_full() => {}
                written => written?,
            }
        }
        damage.drain(..).for_each(|damage| warnings.push(OpenWarning::Damaged(damage)));
        Ok(())
    }

    fn look_again(&self, segment: &Segment, line: &Line) -> Result<(), DiskError> {
        let (shared, dir) = (&self.shared, &self.dir);
        if line.positions.is_empty() {
            if line.positions.start == segment.size && segment.locate(shared, dir, line.offsets.start)?.is_none() {
                let (positions, offsets) = (line.positions.clone(), line.offsets.clone());
                segment.add_hole(shared, dir, Hole { positions, offsets, flaw: Flaw::Missing });
            }
            return Ok(());
        }
        // This finds damage in headers on the way. Only the checksum shows damage in the rest.
        let Some(place) = segment.locate(shared, dir, line.offsets.start)? else { return Ok(()) };
        let known = Expected { checked_from: Offset::ZERO, ..segment.expected(Offset::ZERO) };
        let file = segment.file(shared, dir)?;
        let holes = segment.holes().into_iter().map(|hole| hole.positions).collect();
        let mut chain = Chain::new(&*file, place.position..segment.size, place.base, known, holes);
        while chain.resume().0 < line.positions.end {
            match chain.step()? {
                Link::Batch(_) => {}
                Link::Hole(hole) => _ = segment.add_hole(shared, dir, hole),
                Link::End | Link::Torn { .. } => break,
            }
        }
        Ok(())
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
        for segment in self.segments.iter().filter(|segment| segment.base >= base) {
            let (position, next) = match from {
                Some(inside) if segment.base == base && is_same => inside,
                None if segment.base == base && after.is_some() => continue,
                // After a rewrite, batches may begin at other positions.
                _ => (0, segment.base),
            };
            // Offsets may be missing at the end of the segment.
            if position > segment.size || position == segment.size && next >= segment.next {
                continue;
            }
            return self.scrub_of(segment, segment.expected(Offset::ZERO), (position, next)).map(Some);
        }
        Ok(None)
    }

    /// Where a scrub of the segment with an offset begins.
    #[must_use]
    pub fn scrub_cursor(&self, offset: Offset) -> Option<ScrubCursor> {
        let base = self.segments[self.segment_of(offset)?].base;
        Some(ScrubCursor { base, inside: Some((0, base)), rewritten: self.rewritten })
    }

    /// The scrub of `segment` from a position on, where the batch with the offset `next` should be.
    pub(super) fn scrub_of(
        &self,
        segment: &Segment,
        known: Expected,
        (position, next): (u64, Offset),
    ) -> Result<Scrub, DiskError> {
        Ok(Scrub {
            file: segment.file(&self.shared, &self.dir)?,
            known,
            size: segment.size,
            position,
            next,
            found: Vec::new(),
            holes: segment.holes().into_iter().map(|hole| hole.positions).collect(),
            rewritten: self.rewritten,
        })
    }

    /// Where to scrub the segment that begins at `base`.
    pub(super) fn cursor_at(&self, base: Offset) -> ScrubCursor {
        ScrubCursor { base, inside: Some((0, base)), rewritten: self.rewritten }
    }

    /// Takes the result of a scrub, unless the log was rewritten meanwhile: then the next pass finds any remaining
    /// damage. Returns whether anything was new.
    pub fn scrubbed(&self, scrub: &Scrub) -> bool {
        let Some(segment) = self.scrubbed_segment(scrub) else { return false };
        let add = |hole: &Hole| segment.add_hole(&self.shared, &self.dir, hole.clone());
        scrub.found.iter().filter(|hole| add(hole)).count() > 0
    }

    /// The segment that a scrub has read, if the result still holds.
    pub(super) fn scrubbed_segment(&self, scrub: &Scrub) -> Option<&Segment> {
        let segment = &self.segments[self.segment_of(scrub.known.base)?];
        (self.is_usable() && scrub.rewritten == self.rewritten && segment.base == scrub.known.base).then_some(segment)
    }
}

/// The progress of scrubbing a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubCursor {
    base: Offset,
    /// Where to continue in the segment, and with which offset; `None` if the segment is done.
    inside: Option<(u64, Offset)>,
    rewritten: u64,
}

impl ScrubCursor {
    /// The base offset of the segment that it is in.
    #[must_use]
    pub fn offset(&self) -> Offset {
        self.base
    }

    /// Whether it has not left the segment of an earlier one.
    #[must_use]
    pub fn continues(&self, earlier: &Self) -> bool {
        self.inside.is_some() && self.base == earlier.base
    }
}

/// A part of a segment whose bytes will all be checked, without the log's lock.
#[derive(Debug)]
pub struct Scrub {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) known: Expected,
    pub(super) size: u64,
    pub(super) position: u64,
    pub(super) next: Offset,
    found: Vec<Hole>,
    holes: Vec<Range<u64>>,
    rewritten: u64,
}

impl Scrub {
    /// Checks about `budget` bytes, but at least one batch.
    ///
    /// # Returns
    /// The number of bytes, and where to continue.
    ///
    /// If the disk cannot read a part, that counts as damage, and the rest of the segment is skipped.
    pub fn run(&mut self, budget: u64) -> (u64, ScrubCursor) {
        let begin = self.position;
        let positions = begin..self.size;
        let mut chain = Chain::new(&*self.file, positions, self.next, self.known, self.holes.clone());
        let inside = loop {
            match chain.step() {
                Ok(Link::Batch(_)) => {}
                Ok(Link::Hole(hole)) => self.found.push(hole),
                Ok(Link::End | Link::Torn { .. }) => break None,
                Err(_) => {
                    let (position, next) = chain.resume();
                    let offsets = next..self.known.limit;
                    self.found.push(Hole { positions: position..self.size, offsets, flaw: Flaw::Unreadable });
                    break None;
                }
            }
            if chain.resume().0 - begin >= budget {
                break Some(chain.resume());
            }
        };
        let end = inside.map_or(self.size, |(position, _)| position);
        (end - begin, ScrubCursor { base: self.known.base, inside, rewritten: self.rewritten })
    }

    /// Whether nothing was found.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.found.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn line() -> impl Strategy<Value = Line> {
        (0..1000i64, 0..9u64, 0..9u64, 0..9i64, 1..9i64).prop_map(|(base, from, bytes, first, count)| Line {
            base: Offset(base),
            positions: from..from + bytes,
            offsets: Offset(base + first)..Offset(base + first + count),
        })
    }

    proptest! {
        #[test]
        fn a_damaged_line_is_dropped_and_the_others_count(
            lines in prop::collection::vec(line(), 1..5), byte: prop::sample::Index, bit in 0..8u8
        ) {
            let mut bytes = format_lines(&lines);
            prop_assert_eq!(parse_lines(&bytes), lines.clone());
            let at = byte.index(bytes.len());
            bytes[at] ^= 1 << bit;
            let left = parse_lines(&bytes);
            prop_assert!(left.len() < lines.len() || left == lines);
            prop_assert!(left.iter().all(|line| lines.contains(line)));
        }
    }
}
