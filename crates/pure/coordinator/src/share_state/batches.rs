//! The states of records, as ranges in the same state.
//!
//! Where two ranges overlap, the state with more deliveries counts. If these are equal, the state with the higher
//! number counts: finished beats free. So a late write does no harm.
//!
//! Source: Kafka `PersisterStateBatchCombiner`.

use protocol::{messages::write_share_group_state::StateBatch, sorted::SortedMap, types::Offset};

/// The delivery count, and the result. If there are two for a record, the greater one counts.
type State = (i16, i8);

/// Ranges that do not overlap; neighbours differ. By first offset: one past the last, and the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Batches(SortedMap<i64, (i64, State)>);

impl Batches {
    pub(super) fn put_all(&mut self, batches: &[StateBatch]) {
        batches.iter().for_each(|batch| self.put(batch));
    }

    pub(super) fn put(&mut self, batch: &StateBatch) {
        let (first, end) = (batch.first_offset.0, batch.last_offset.0.saturating_add(1));
        let state = (batch.delivery_count, batch.delivery_state);
        if first >= end {
            return;
        }
        // Take out the ranges that overlap or touch this one, and merge them with it.
        let before = self.0.range(..first).next_back().filter(|(_, (before_end, _))| *before_end >= first);
        let from = before.map_or(first, |(first, _)| *first);
        let mut touched = self.0.split_off(&from);
        let mut rest = touched.split_off(&end.saturating_add(1));
        let mut at = first;
        for (old_first, (old_end, old)) in touched {
            self.push(at, old_first.min(end), state);
            self.push(old_first, old_end.min(first), old);
            self.push(old_first.max(first), old_end.min(end), old.max(state));
            self.push(old_first.max(end), old_end, old);
            at = at.max(old_end.min(end));
        }
        self.push(at, end, state);
        self.0.append(&mut rest);
    }

    /// Adds a range behind all others.
    fn push(&mut self, first: i64, end: i64, state: State) {
        if first >= end {
            return;
        }
        match self.0.last_entry() {
            Some(mut last) if last.get().0 == first && last.get().1 == state => last.get_mut().0 = end,
            _ => _ = self.0.insert(first, (end, state)),
        }
    }

    /// Forgets everything below `start`.
    pub(super) fn cut(&mut self, start: Offset) {
        while let Some(first) = self.0.first_entry()
            && *first.key() < start.0
        {
            let (end, state) = first.remove();
            if end > start.0 {
                self.0.insert(start.0, (end, state));
            }
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = StateBatch> {
        self.0.iter().map(|(first, (end, (delivery_count, delivery_state)))| StateBatch {
            first_offset: Offset(*first),
            last_offset: Offset(end - 1),
            delivery_state: *delivery_state,
            delivery_count: *delivery_count,
        })
    }

    pub(super) fn to_vec(&self) -> Vec<StateBatch> {
        self.iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_record_is_in_the_state_that_counts_most(
            ranges in prop::collection::vec((0..30i64, 0..8i64, 0..3i16, 0..3i8), 0..12),
            start in 0..30i64,
        ) {
            let mut batches = Batches::default();
            let mut single = SortedMap::<i64, State>::new();
            for (first, more, delivery_count, delivery_state) in ranges {
                let (first_offset, last_offset) = (Offset(first), Offset(first + more));
                batches.put(&StateBatch { first_offset, last_offset, delivery_state, delivery_count });
                for offset in first..=first + more {
                    let state = single.entry(offset).or_default();
                    *state = (*state).max((delivery_count, delivery_state));
                }
            }
            batches.cut(Offset(start));
            let single = single.split_off(&start);
            let listed = batches.iter().flat_map(|batch| {
                (batch.first_offset.0..=batch.last_offset.0)
                    .map(move |offset| (offset, (batch.delivery_count, batch.delivery_state)))
            });
            prop_assert_eq!(listed.collect::<Vec<_>>(), single.into_iter().collect::<Vec<_>>());
            let ranges = batches.0.iter().collect::<Vec<_>>();
            for pair in ranges.windows(2) {
                prop_assert!(pair[0].1.0 < *pair[1].0 || pair[0].1.1 != pair[1].1.1, "neighbours differ: {:?}", ranges);
            }
        }
    }
}
