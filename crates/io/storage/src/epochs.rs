//! Which leader epoch wrote which offsets of a log.
//!
//! Each entry says where an epoch began. It ends where the next one begins. A leader adds its entry when it starts to
//! lead, before any records. So an epoch can be empty; the next one that begins at the same offset replaces it. The
//! entries show where two logs diverge: followers and consumers ask where an epoch ended, and truncate there.
//!
//! The file `leader-epoch-checkpoint` may lack the entries of batches that were not synced yet. Recovery adds them
//! again from the batches, which contain their epoch.
//!
//! Source: Kafka `LeaderEpochFileCache`; KIP-101, KIP-279.

use protocol::types::{LeaderEpoch, Offset, OffsetRange};

use crate::checkpoint::{CheckpointError, format_lines, parse_lines};

mod history;

pub(crate) use history::{EpochHistory, SyncedEpochs};

/// The file's name.
pub const FILE_NAME: &str = "leader-epoch-checkpoint";

/// An epoch and its first offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// Where it began.
    pub start: Offset,
}

/// The epochs of a log, oldest first. Both numbers increase strictly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochs(Vec<EpochEntry>);

/// From which offsets on the epochs of a log can be used to verify its batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EpochTrust {
    /// From here on, no batch has a higher epoch than the latest. Earlier ones may, because restoring the metadata from
    /// a backup lowers the epochs.
    pub(crate) bounded_from: Offset,
    /// From here on, each batch has exactly the recorded epoch. The entries below may come from a file without a
    /// checksum.
    pub(crate) exact_from: Offset,
    /// The start and end of offsets in which unrecorded epochs may begin, because they were a hole before any file had
    /// their epochs. Neither of the above holds there until the hole is repaired.
    pub(crate) unrecorded: Option<(Offset, Offset)>,
}

impl EpochTrust {
    /// Trusts the epochs from `offset` on.
    pub(crate) fn starting_at(offset: Offset) -> Self {
        Self { bounded_from: offset, exact_from: offset, unrecorded: None }
    }

    /// Allows for unrecorded epochs among `offsets`.
    pub(crate) fn doubt(&mut self, offsets: OffsetRange) {
        let (start, end) = self.unrecorded.unwrap_or((offsets.start, offsets.end));
        self.unrecorded = Some((start.min(offsets.start), end.max(offsets.end)));
    }

    /// Trusts the epochs of all batches that are appended at `end` or later.
    pub(crate) fn limit_to(&mut self, end: Offset) {
        (self.bounded_from, self.exact_from) = (self.bounded_from.min(end), self.exact_from.min(end));
        self.unrecorded = self.unrecorded.map(|(from, to)| (from, to.min(end))).filter(|(from, to)| from < to);
    }

    /// The same without [`unrecorded`](Self::unrecorded), which earlier releases do not know.
    pub(crate) fn widened(self) -> Self {
        let end = self.unrecorded.map_or(Offset::ZERO, |(_, end)| end);
        Self { bounded_from: self.bounded_from.max(end), exact_from: self.exact_from.max(end), unrecorded: None }
    }

    pub(crate) fn is_exact(self, offset: Offset) -> bool {
        offset >= self.exact_from && !self.is_unrecorded(offset)
    }

    fn is_bounded(self, offset: Offset) -> bool {
        offset >= self.bounded_from && !self.is_unrecorded(offset)
    }

    fn is_unrecorded(self, offset: Offset) -> bool {
        self.unrecorded.is_some_and(|(start, end)| (start..end).contains(&offset))
    }
}

/// The most by which the epochs of a log are assumed to have been lowered.
const LOWERED_MAX: i32 = 1 << 16;

/// Verifies the leader epochs of the batches in a range of offsets. Their CRCs do not cover that field.
#[derive(Clone, Debug, Default)]
pub struct EpochCheck {
    epochs: LeaderEpochs,
    latest: Option<LeaderEpoch>,
    trust: EpochTrust,
    /// Batches that begin at or after this offset may have epochs that nothing has recorded yet.
    unsaved_from: Option<Offset>,
}

impl EpochCheck {
    pub(crate) fn new(epochs: &LeaderEpochs, trust: EpochTrust, offsets: &OffsetRange) -> Self {
        let first = epochs.0.partition_point(|entry| entry.start <= offsets.start).saturating_sub(1);
        let entries = epochs.0[first..].iter().take_while(|entry| entry.start < offsets.end);
        Self { epochs: LeaderEpochs(entries.copied().collect()), latest: epochs.latest(), trust, unsaved_from: None }
    }

    /// For epochs that were saved when the log ended at `end`.
    pub(crate) fn saved_at(self, end: Offset) -> Self {
        Self { unsaved_from: Some(end), ..self }
    }

    /// Whether a batch at `base` was appended after the epochs were [saved](Self::saved_at).
    pub(crate) fn predates(&self, base: Offset) -> bool {
        self.unsaved_from.is_some_and(|from| from <= base)
    }

    /// The epoch that the log has recorded for `offset`.
    #[must_use]
    pub fn recorded(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(offset)
    }

    /// Whether only the [recorded](Self::recorded) epoch is possible at `offset`.
    pub(crate) fn is_exact(&self, offset: Offset) -> bool {
        self.trust.is_exact(offset)
    }

    /// Whether an intact batch at `offset` may have `epoch`.
    #[must_use]
    pub fn allows(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        match self.recorded(offset) {
            Some(recorded) if self.trust.is_exact(offset) => epoch == recorded,
            _ => {
                let slack = if self.trust.is_bounded(offset) { 0 } else { LOWERED_MAX };
                epoch >= LeaderEpoch::NONE && self.latest.is_none_or(|latest| epoch.0 <= latest.0.saturating_add(slack))
            }
        }
    }
}

impl LeaderEpochs {
    /// The entries, oldest first.
    #[must_use]
    pub fn entries(&self) -> &[EpochEntry] {
        &self.0
    }

    /// The newest epoch.
    #[must_use]
    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|entry| entry.epoch)
    }

    /// Records that `epoch` begins at `start`, and removes entries that contradict it. Returns whether anything
    /// changed.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if self.0.last().is_some_and(|last| last.epoch == epoch && last.start <= start) {
            return false;
        }
        while self.0.last().is_some_and(|last| last.epoch >= epoch || last.start >= start) {
            self.0.pop();
        }
        self.0.push(EpochEntry { epoch, start });
        true
    }

    /// Records that `epoch` had begun at `offset`, unless that contradicts the later entries. Returns whether anything
    /// changed.
    pub(crate) fn insert(&mut self, epoch: LeaderEpoch, offset: Offset) -> bool {
        let at = self.0.partition_point(|entry| entry.start <= offset);
        // Epochs that were rebuilt without the oldest segments have no earlier entry.
        let before = at.checked_sub(1).map(|before| self.0[before]);
        match self.0.get(at).map(|next| next.epoch) {
            _ if epoch < LeaderEpoch(0) || before.is_some_and(|it| it.epoch >= epoch) => return false,
            Some(next) if next == epoch => self.0[at].start = offset,
            Some(next) if next > epoch => self.0.insert(at, EpochEntry { epoch, start: offset }),
            _ => return false,
        }
        // The epoch that began at the same offset turns out to have no records.
        if before.is_some_and(|it| it.start == offset) {
            self.0.remove(at - 1);
        }
        true
    }

    /// Where `epoch` ended in a log that ends at `log_end`: the highest known epoch that is not above it, and the
    /// offset after its last record. `None` if the epoch is "none" or higher than all known ones.
    #[must_use]
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        if epoch < LeaderEpoch(0) || self.latest().is_none_or(|latest| epoch > latest) {
            return None;
        }
        let above = self.0.partition_point(|entry| entry.epoch <= epoch);
        let end = self.0.get(above).map_or(log_end, |next| next.start);
        // The epoch is older than all known ones, so its records are gone. Continue at the start of the log.
        Some((above.checked_sub(1).map_or(epoch, |floor| self.0[floor].epoch), end))
    }

    /// The epoch that wrote `offset`; `None` if it comes before the first known one.
    #[must_use]
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.0.partition_point(|entry| entry.start <= offset);
        after.checked_sub(1).map(|last| self.0[last].epoch)
    }

    /// The epochs of these offsets, each with its first offset among them.
    pub fn within(&self, offsets: OffsetRange) -> impl DoubleEndedIterator<Item = EpochEntry> {
        let first = self.0.partition_point(|entry| entry.start <= offsets.start).saturating_sub(1);
        let end = if offsets.is_empty() { first } else { self.0.partition_point(|entry| entry.start < offsets.end) };
        self.0[first..end].iter().map(move |entry| EpochEntry { start: entry.start.max(offsets.start), ..*entry })
    }

    /// The first of these offsets for which `other` has no epoch or another one. Only the offsets with a known epoch
    /// are compared.
    pub(crate) fn first_difference(&self, other: &Self, offsets: OffsetRange) -> Option<Offset> {
        let offsets = offsets.start.max(self.0.first()?.start)..offsets.end;
        let (mut ours, mut theirs) = (self.within(offsets.clone()), other.within(offsets));
        loop {
            match (ours.next(), theirs.next()) {
                (Some(our), Some(their)) if our == their => {}
                (our, their) => return our.into_iter().chain(their).map(|entry| entry.start).min(),
            }
        }
    }

    /// Replaces the epochs from the offset `from` on.
    pub(crate) fn replace_from(&mut self, from: Offset, entries: impl IntoIterator<Item = EpochEntry>) {
        self.truncate_end(from);
        entries.into_iter().for_each(|entry| _ = self.assign(entry.epoch, entry.start));
    }

    /// Removes epochs that began at `end` or later, because the log now ends there. Returns whether anything changed.
    pub fn truncate_end(&mut self, end: Offset) -> bool {
        let kept = self.0.partition_point(|entry| entry.start < end);
        let changed = kept < self.0.len();
        self.0.truncate(kept);
        changed
    }

    /// Moves the start of the oldest epoch to `start`, because the log now starts there. Returns whether anything
    /// changed.
    pub fn truncate_start(&mut self, start: Offset) -> bool {
        let before = self.0.partition_point(|entry| entry.start <= start);
        let Some(first) = before.checked_sub(1) else { return false };
        let changed = first > 0 || self.0[first].start != start;
        self.0.drain(..first);
        self.0[0].start = start;
        changed
    }

    /// The text of the file.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        format_lines(self.0.iter().map(|entry| format!("{} {}", entry.epoch, entry.start)))
    }

    /// Parses the text of the file.
    ///
    /// # Errors
    /// The text is malformed, or the numbers do not increase (reported for the line where they do not).
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CheckpointError> {
        let parse = |line: &str| {
            let (epoch, start) = line.split_once(' ')?;
            let (epoch, start): (i32, i64) = (epoch.parse().ok()?, start.parse().ok()?);
            (epoch >= 0 && start >= 0).then_some(EpochEntry { epoch: LeaderEpoch(epoch), start: Offset(start) })
        };
        let entries = parse_lines(bytes, parse)?;
        match entries.windows(2).position(|pair| pair[0].epoch >= pair[1].epoch || pair[0].start >= pair[1].start) {
            Some(pair) => Err(CheckpointError::Line(pair + 4)),
            None => Ok(Self(entries)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        LeaderEpochs(
            entries
                .iter()
                .map(|&(epoch, start)| EpochEntry { epoch: LeaderEpoch(epoch), start: Offset(start) })
                .collect(),
        )
    }

    #[test]
    fn an_epoch_without_records_is_replaced() {
        let mut known = epochs(&[(0, 0)]);
        assert!(known.assign(LeaderEpoch(2), Offset(13)));
        assert!(known.assign(LeaderEpoch(4), Offset(13)));
        assert!(!known.assign(LeaderEpoch(4), Offset(20)));
        assert_eq!(known.to_bytes(), b"0\n2\n0 0\n4 13\n");
    }

    #[test]
    fn a_repaired_batch_replaces_an_epoch_without_records() {
        for (epoch, expected) in [(2, &[(0, 0), (2, 5), (3, 9)][..]), (3, &[(0, 0), (3, 5)])] {
            let mut known = epochs(&[(0, 0), (1, 5), (3, 9)]);
            assert!(known.insert(LeaderEpoch(epoch), Offset(5)));
            assert_eq!(known, epochs(expected));
        }
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let known = epochs(&[(2, 10), (5, 20), (6, 25)]);
        let end = |epoch| known.end_offset_for(LeaderEpoch(epoch), Offset(30)).map(|(epoch, end)| (epoch.0, end.0));
        assert_eq!(end(-1), None);
        assert_eq!(end(1), Some((1, 10)), "older than everything known");
        assert_eq!(end(2), Some((2, 20)));
        assert_eq!(end(4), Some((2, 20)), "there was no epoch 4 here");
        assert_eq!(end(5), Some((5, 25)));
        assert_eq!(end(6), Some((6, 30)), "still written");
        assert_eq!(end(7), None, "nobody knows yet");
        assert_eq!(
            [9, 10, 19, 20, 99].map(|offset| known.epoch_of(Offset(offset)).map(|epoch| epoch.0)),
            [None, Some(2), Some(2), Some(5), Some(6)]
        );
    }

    #[test]
    fn epochs_are_cut_with_the_log() {
        let mut known = epochs(&[(2, 10), (5, 20), (6, 25)]);
        assert!(known.truncate_end(Offset(25)) && !known.truncate_end(Offset(25)));
        assert_eq!(known, epochs(&[(2, 10), (5, 20)]));
        assert!(known.truncate_start(Offset(22)) && !known.truncate_start(Offset(22)));
        assert_eq!(known, epochs(&[(5, 22)]));
    }

    proptest! {
        #[test]
        fn whatever_happens_the_entries_rise_and_survive_their_text(
            changes in prop::collection::vec((0..4, 0..20i32, 0..50i64), 0..30)
        ) {
            let mut known = LeaderEpochs::default();
            for (change, epoch, offset) in changes {
                match change {
                    0 => known.truncate_end(Offset(offset)),
                    1 => known.truncate_start(Offset(offset)),
                    _ => known.assign(LeaderEpoch(epoch), Offset(offset)),
                };
                prop_assert_eq!(LeaderEpochs::from_bytes(&known.to_bytes()), Ok(known.clone()));
            }
        }
    }
}
