//! Records that a broker has found corrupt or missing in a remote segment.
//!
//! The broker that reads a remote segment is the one without the records on its disk. So it reports them in the remote
//! log metadata, and any replica that still has them uploads them again.
//!
//! A report never makes a read fail, and a discard never hides records that can be read: both only matter once a read
//! of the store has failed, or when there is a choice. So restoring the file undoes either.

use protocol::types::{Offset, OffsetRange, Timestamp, Uuid};

use super::{Copies, Copy, Epochs, State};

/// After this many bad copies of a record, another upload would only fill the store.
const BAD_COPIES_MAX: usize = 3;

/// An incomplete copy this old does not keep a follower from uploading the same records.
const UPLOAD_MS: u64 = 120_000;

/// What is wrong with one copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Corruption {
    corrupt: Vec<OffsetRange>,
    discarded: Vec<OffsetRange>,
}

fn covers(ranges: &[OffsetRange], offsets: &OffsetRange) -> bool {
    ranges.iter().any(|range| range.start <= offsets.start && offsets.end <= range.end)
}

/// Returns whether the offsets are news.
fn add(ranges: &mut Vec<OffsetRange>, offsets: &OffsetRange) -> bool {
    let is_known = offsets.is_empty() || covers(ranges, offsets);
    if !is_known {
        ranges.push(offsets.clone());
    }
    !is_known
}

impl Copies {
    /// Notes that some records of a copy are corrupt or missing. Returns whether that is news.
    pub fn add_corrupt(&mut self, id: Uuid, offsets: &OffsetRange) -> bool {
        self.starts.contains_key(&id) && add(&mut self.corruption.entry(id).or_default().corrupt, offsets)
    }

    pub(super) fn discard(&mut self, id: Uuid, offsets: &OffsetRange) -> bool {
        self.starts.contains_key(&id) && add(&mut self.corruption.entry(id).or_default().discarded, offsets)
    }

    /// Forgets the corrupt ranges of a copy that `is_intact` rules out.
    pub fn clear_corrupt(&mut self, id: Uuid, is_intact: impl Fn(&OffsetRange) -> bool) {
        if let Some(corruption) = self.corruption.get_mut(&id) {
            corruption.corrupt.retain(|offsets| !is_intact(offsets));
        }
    }

    /// Whether any copy is known to be corrupt.
    #[must_use]
    pub fn has_corrupt(&self) -> bool {
        self.corruption.values().any(|corruption| !corruption.corrupt.is_empty())
    }

    /// The offsets that are known to be corrupt in some copy, and have not been discarded.
    pub fn corrupt(&self) -> impl Iterator<Item = &OffsetRange> {
        self.corruption.values().flat_map(|it| it.corrupt.iter().filter(|offsets| !covers(&it.discarded, offsets)))
    }

    pub(super) fn corrupt_in(&self, copy: &Copy) -> &[OffsetRange] {
        self.corruption.get(&copy.id).map_or(&[], |corruption| &corruption.corrupt)
    }

    pub(super) fn is_corrupt_at(&self, copy: &Copy, offset: Offset) -> bool {
        self.corrupt_in(copy).iter().any(|offsets| offsets.contains(&offset))
    }

    /// The first offset after `offset` for which the store may have another copy, or an intact part of one.
    #[must_use]
    pub fn next_chance(&self, offset: Offset) -> Offset {
        let corrupt = self.around(offset).flat_map(|copy| self.corrupt_in(copy));
        let ends = corrupt.filter(|offsets| offsets.contains(&offset)).map(|offsets| offsets.end);
        let mut later = self.copies.range((offset.plus(1), Uuid::ZERO)..).map(|(_, copy)| copy);
        let next = later.find(|copy| copy.state == State::Copied).map(|copy| copy.offsets.start);
        ends.chain(next).min().unwrap_or(Offset(i64::MAX))
    }

    /// Whether an operator has given up these records of a copy.
    #[must_use]
    pub fn is_discarded(&self, id: Uuid, offsets: &OffsetRange) -> bool {
        self.corruption.get(&id).is_some_and(|corruption| covers(&corruption.discarded, offsets))
    }

    /// The end of the discarded offsets that include `offset`, if there are any.
    #[must_use]
    pub fn discarded_until(&self, epochs: Epochs<'_>, offset: Offset) -> Option<Offset> {
        let serving = self.around(offset).filter(|copy| copy.serves(epochs, offset));
        let discarded = serving.filter_map(|copy| self.corruption.get(&copy.id)).flat_map(|it| &it.discarded);
        discarded.filter(|offsets| offsets.contains(&offset)).map(|offsets| offsets.end).max()
    }

    /// Whether so many uploads of the record at `offset` have gone bad that nobody should ask for another.
    #[must_use]
    pub fn is_hopeless(&self, offset: Offset) -> bool {
        self.around(offset).filter(|copy| self.is_corrupt_at(copy, offset)).count() >= BAD_COPIES_MAX
    }

    /// Whether a follower should upload its segment at `offset`, the first that has no healthy copy. It only replaces
    /// what a leader has uploaded before, and not while another replica is doing so.
    #[must_use]
    pub fn needs_replacement(&self, epochs: Epochs<'_>, offset: Offset, now: Timestamp) -> bool {
        let is_uploading = |copy: &Copy| {
            copy.state == State::Copying
                && copy.offsets.contains(&offset)
                && copy.changed_at.0.abs_diff(now.0) < UPLOAD_MS
        };
        let mut serving = self.around(offset).filter(|copy| copy.serves(epochs, offset)).peekable();
        serving.peek().is_some() && serving.all(|copy| !self.is_healthy(copy)) && !self.around(offset).any(is_uploading)
    }
}
