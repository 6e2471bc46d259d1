//! The copy of a log's leader epochs in the [manifest](crate::manifest).
//!
//! An offset and an epoch identify a batch. Without its epochs, a log can neither tell its own batches from those that
//! a backup has brought back, nor the right replacement for a lost batch from a wrong one. The other two copies are in
//! the partition's directory, so whatever deletes or restores its segments tends to hit them too.
//!
//! This copy is saved before each recovery point, and is valid below it.

use std::fmt::Write as _;

use protocol::types::{LeaderEpoch, Offset, OffsetRange};

use super::{EpochEntry, EpochTrust, LeaderEpochs};

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EpochHistory {
    pub(crate) epochs: LeaderEpochs,
    pub(crate) trust: EpochTrust,
}

/// What a log passes to its history.
pub(crate) struct SyncedEpochs<'a> {
    pub(crate) epochs: &'a LeaderEpochs,
    pub(crate) trust: EpochTrust,
    /// The log start offset. The log has forgotten the epochs below it.
    pub(crate) start: Offset,
    /// The offsets whose epochs the history has to keep. They begin at the first segment, because a crash can move the
    /// start back to there.
    pub(crate) offsets: OffsetRange,
}

impl EpochHistory {
    /// Takes over the epochs of a log, and returns from which offset on that has changed anything. Leader changes
    /// without records and retention therefore write nothing.
    pub(crate) fn update(&mut self, log: &SyncedEpochs<'_>) -> Option<Offset> {
        self.epochs.truncate_start(log.offsets.start);
        let first_known = log.epochs.entries().first().map_or(Offset(i64::MAX), |first| first.start);
        let is_earlier = |entry: &EpochEntry| entry.start < first_known;
        let changed = if log.start < first_known && self.epochs.entries().first().is_some_and(is_earlier) {
            // A truncation has removed the log's earlier epochs, and a gap has taken their place.
            Some(Offset::ZERO)
        } else {
            log.epochs.first_difference(&self.epochs, log.offsets.clone())
        };
        if let Some(from) = changed {
            self.epochs.replace_from(from, log.epochs.within(from..log.offsets.end));
        }
        let has_new_trust = std::mem::replace(&mut self.trust, log.trust) != log.trust;
        changed.or(has_new_trust.then_some(log.offsets.end))
    }

    pub(crate) fn exact_epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(offset).filter(|_| self.trust.is_exact(offset))
    }

    /// `<bounded from>,<exact from>,[<start>..<end>,]<from>,<epoch>@<start>,…`: the part from the offset `from` on.
    pub(crate) fn text_from(&self, from: Offset) -> String {
        let EpochTrust { bounded_from, exact_from, unrecorded } = self.trust;
        let unrecorded = unrecorded.map(|(start, end)| format!("{start}..{end},")).unwrap_or_default();
        let mut text = format!("{bounded_from},{exact_from},{unrecorded}{from}");
        for entry in self.epochs.entries().iter().filter(|entry| entry.start >= from) {
            _ = write!(text, ",{}@{}", entry.epoch, entry.start);
        }
        text
    }

    /// Applies the result of [`text_from`](Self::text_from); `None` if it is invalid.
    pub(crate) fn apply_text(&mut self, text: &str) -> Option<()> {
        let offset = |word: &str| word.parse().ok().map(Offset);
        let entry = |word: &str| {
            let (epoch, start) = word.split_once('@')?;
            Some(EpochEntry { epoch: LeaderEpoch(epoch.parse().ok()?), start: offset(start)? })
        };
        let mut words = text.split(',').peekable();
        let (bounded_from, exact_from) = (offset(words.next()?)?, offset(words.next()?)?);
        let unrecorded = match words.next_if(|word| word.contains("..")).and_then(|word| word.split_once("..")) {
            Some((start, end)) => Some((offset(start)?, offset(end)?)),
            None => None,
        };
        self.trust = EpochTrust { bounded_from, exact_from, unrecorded };
        let from = offset(words.next()?)?;
        self.epochs.replace_from(from, words.map(entry).collect::<Option<Vec<_>>>()?);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_saved_changes_reproduce_the_epochs_of_the_synced_offsets(
            steps in prop::collection::vec((0..5, 0..12i32, 0..40i64, 0..40i64), 0..40)
        ) {
            let (mut epochs, mut history, mut saved) = <(LeaderEpochs, EpochHistory, EpochHistory)>::default();
            let mut unsaved = None::<Offset>;
            for (step, epoch, offset, synced) in steps {
                match step {
                    0 => epochs.truncate_end(Offset(offset)),
                    1 => epochs.truncate_start(Offset(offset)),
                    2 => epochs.insert(LeaderEpoch(epoch), Offset(offset)),
                    _ => epochs.assign(LeaderEpoch(epoch), Offset(offset)),
                };
                let (offsets, start) = (Offset::ZERO..Offset(synced), Offset(offset));
                let log = SyncedEpochs { epochs: &epochs, trust: EpochTrust::default(), start, offsets };
                let changed = history.update(&log);
                prop_assert_eq!(history.update(&log), None);
                unsaved = unsaved.into_iter().chain(changed).min();
                if step % 2 == 0 {
                    if let Some(from) = unsaved.take() {
                        saved.apply_text(&history.text_from(from)).unwrap();
                    }
                    for offset in (0..synced).map(Offset).filter(|offset| epochs.epoch_of(*offset).is_some()) {
                        prop_assert_eq!(saved.exact_epoch_of(offset), epochs.epoch_of(offset));
                    }
                }
            }
        }
    }
}
