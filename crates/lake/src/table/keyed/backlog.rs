//! Tracks the records that a table has synced ahead of older ones in another partition.
//!
//! Adding partitions moves keys, so a key's row and its delete can be in different partitions. A commit compares its
//! changes with all rows, and so notices that if the row comes first. But the delete comes first if a sync takes
//! several commits, or if the row's partition is offline or has an open transaction. A delete leaves nothing to compare
//! a later row with, so it is read again once the table has every older record.
//!
//! Pure: no IO, no clock, no randomness. Lists of offsets are indexed by partition.

use std::ops::Range;

use protocol::types::Offset;
use serde::{Deserialize, Serialize};

/// The ends of all partitions at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::table) struct Cut {
    /// The last stable offsets.
    ends: Vec<i64>,
    /// The records below `ends` may be newer than those that an open transaction hides, up to these offsets.
    awaited: Vec<i64>,
}

impl Cut {
    /// Takes the last stable offset and the high watermark of each partition.
    pub(in crate::table) fn new(partitions: impl Iterator<Item = (Offset, Offset)>) -> Self {
        let (ends, awaited) = partitions.map(|(end, high_watermark)| (end.0, high_watermark.max(end).0)).unzip();
        Self { ends, awaited }
    }

    /// Whether a table with these offsets has every record that is older than one within the cut.
    pub(super) fn is_reached(&self, synced: &[i64]) -> bool {
        self.awaited.iter().enumerate().all(|(partition, awaited)| at(synced, partition) >= *awaited)
    }
}

/// The synced records that have not been compared with all older ones yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backlog {
    starts: Vec<i64>,
    /// The offset after the last delete.
    delete_ends: Vec<i64>,
    /// An earlier cut, because a topic that always has an open transaction never lets the table reach the current one.
    pending: Option<Cut>,
}

impl Backlog {
    /// The backlog after a commit from `before` to `synced`, which has these deletes. `cut` is that of its round.
    pub(super) fn after_commit(
        old: Option<Self>,
        (before, synced): (&[i64], &[i64]),
        deletes: impl Iterator<Item = (i32, i64)>,
        cut: Option<&Cut>,
    ) -> Option<Self> {
        let mut backlog = old.unwrap_or(Self { starts: before.to_vec(), delete_ends: Vec::new(), pending: None });
        // Offsets go backward in a failover, or when a log is truncated.
        for (partition, start) in backlog.starts.iter_mut().enumerate() {
            let lowest = at(before, partition).min(at(synced, partition));
            *start = lowest.min(*start);
            backlog.pending.take_if(|pending| at(&pending.ends, partition) > lowest);
        }
        backlog.delete_ends.resize(synced.len(), 0);
        let compared = cut.filter(|cut| cut.is_reached(synced)).map_or(&[][..], |cut| &cut.ends);
        for (partition, offset) in deletes.filter(|(partition, offset)| *offset >= at(compared, *partition as usize)) {
            let end = &mut backlog.delete_ends[partition as usize];
            *end = (offset + 1).max(*end);
        }
        backlog.pending = backlog.pending.or_else(|| cut.cloned());
        match backlog.reached(synced, cut).cloned() {
            Some(reached) if backlog.deletes_within(&reached).is_empty() => backlog.beyond(&reached, synced, cut),
            _ => Some(backlog),
        }
    }

    /// The latest cut whose deletes can be checked.
    pub(super) fn reached<'a>(&'a self, synced: &[i64], cut: Option<&'a Cut>) -> Option<&'a Cut> {
        cut.into_iter().chain(&self.pending).find(|cut| cut.is_reached(synced))
    }

    /// The ranges that have the deletes within a cut.
    pub(super) fn deletes_within(&self, cut: &Cut) -> Vec<(i32, Range<Offset>)> {
        let ends = self.delete_ends.iter().zip(&cut.ends).map(|(delete_end, end)| Offset(*delete_end.min(end)));
        let ranges = (0..).zip(ends).map(|(partition, end)| (partition, self.range(partition, end)));
        ranges.filter(|(_, range)| !range.is_empty()).collect()
    }

    /// What is left once the deletes within `checked` have been compared with the table's rows.
    pub(super) fn beyond(mut self, checked: &Cut, synced: &[i64], cut: Option<&Cut>) -> Option<Self> {
        assert!(checked.is_reached(synced), "a later row could still conflict with these deletes");
        self.starts = (0..synced.len()).map(|index| at(&self.starts, index).max(at(&checked.ends, index))).collect();
        self.pending = cut.filter(|cut| !cut.is_reached(synced)).cloned();
        self.starts.iter().zip(synced).any(|(start, synced)| start < synced).then_some(self)
    }

    /// Its offsets in a partition, up to `end`.
    pub(crate) fn range(&self, partition: i32, end: Offset) -> Range<Offset> {
        Offset(at(&self.starts, partition as usize)).min(end)..end
    }
}

/// A partition that is newer than a list starts at 0.
fn at(offsets: &[i64], partition: usize) -> i64 {
    offsets.get(partition).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PARTITIONS: usize = 3;

    /// A topic and its table.
    #[derive(Default)]
    struct Model {
        /// For each record: the lengths of all logs when it was written, and whether it is a delete.
        logs: [Vec<([i64; PARTITIONS], bool)>; PARTITIONS],
        /// The first offset of each open transaction.
        open: [Option<i64>; PARTITIONS],
        synced: [i64; PARTITIONS],
        backlog: Option<Backlog>,
        /// The synced deletes that have not been compared with every older record.
        unchecked: Vec<(i32, i64)>,
        replays: usize,
    }

    impl Model {
        fn lengths(&self) -> [i64; PARTITIONS] {
            self.logs.each_ref().map(|log| log.len() as i64)
        }

        fn write(&mut self, partition: usize, is_delete: bool, is_open: bool) {
            let lengths = self.lengths();
            self.open[partition] = is_open.then(|| self.open[partition].unwrap_or(lengths[partition]));
            self.logs[partition].push((lengths, is_delete));
        }

        fn cut(&self) -> Cut {
            Cut::new(self.open.iter().zip(self.lengths()).map(|(open, end)| (Offset(open.unwrap_or(end)), Offset(end))))
        }

        fn has_older_records(&self, (partition, offset): (i32, i64)) -> bool {
            let older = self.logs[partition as usize][offset as usize].0;
            self.synced.iter().zip(older).all(|(synced, older)| *synced >= older)
        }

        /// Syncs at most this many records of each partition.
        fn commit(&mut self, counts: [i64; PARTITIONS], is_online: bool) {
            let (before, cut, mut deletes) = (self.synced, self.cut(), Vec::new());
            for (partition, log) in self.logs.iter().enumerate() {
                self.synced[partition] = cut.ends[partition].min(before[partition] + counts[partition]);
                let offsets = (before[partition]..self.synced[partition]).filter(|offset| log[*offset as usize].1);
                deletes.extend(offsets.map(|offset| (partition as i32, offset)));
            }
            let early = deletes.iter().copied().filter(|delete| !self.has_older_records(*delete)).collect::<Vec<_>>();
            self.unchecked.extend(early);
            let (offsets, cut) = ((&before[..], &self.synced[..]), is_online.then_some(&cut));
            self.backlog = Backlog::after_commit(self.backlog.take(), offsets, deletes.into_iter(), cut);
        }

        fn finish_round(&mut self) {
            let (cut, Some(backlog)) = (self.cut(), self.backlog.clone()) else { return };
            let Some(reached) = backlog.reached(&self.synced, Some(&cut)).cloned() else { return };
            for (partition, range) in backlog.deletes_within(&reached) {
                let is_checked =
                    |it: &(i32, i64)| it.0 == partition && range.contains(&Offset(it.1)) && self.has_older_records(*it);
                self.unchecked = self.unchecked.iter().copied().filter(|delete| !is_checked(delete)).collect();
                self.replays += 1;
            }
            self.backlog = backlog.beyond(&reached, &self.synced, Some(&cut));
        }

        fn sync(&mut self) {
            self.commit([1000; PARTITIONS], true);
            self.finish_round();
        }
    }

    proptest! {
        #[test]
        fn every_delete_is_compared_with_every_older_record(
            steps in prop::collection::vec((0..5, 0..PARTITIONS, any::<[bool; 2]>(), [0..4_i64, 0..4, 0..4]), 0..60),
        ) {
            let mut model = Model::default();
            for (step, partition, [one, other], counts) in steps {
                match step {
                    0..2 => model.write(partition, one, other),
                    2 => model.commit(counts, one),
                    3 => model.finish_round(),
                    _ => model.sync(),
                }
                for &(partition, offset) in &model.unchecked {
                    let end = Offset(model.synced[partition as usize]);
                    prop_assert!(model.backlog.as_ref().is_some_and(|it| it.range(partition, end).start.0 <= offset));
                }
            }
            model.open = [None; PARTITIONS];
            model.sync();
            prop_assert_eq!((model.backlog, model.unchecked), (None, Vec::new()));
        }
    }

    #[test]
    fn a_table_that_keeps_up_reads_nothing_again() {
        let mut model = Model::default();
        for round in 0..10 {
            model.write(round % PARTITIONS, true, false);
            model.sync();
            assert_eq!((&model.backlog, model.replays), (&None, 0));
        }
    }

    #[test]
    fn reused_offsets_are_checked_again() {
        let (old_cut, cut) = (Cut { ends: vec![110, 0], awaited: vec![110, 1] }, None);
        let old = Backlog { starts: vec![100, 0], delete_ends: Vec::new(), pending: Some(old_cut) };
        let backlog = Backlog::after_commit(Some(old), (&[90, 0], &[120, 1]), [(0, 95)].into_iter(), cut).unwrap();
        assert_eq!((backlog.range(0, Offset(120)), backlog.reached(&[120, 1], cut)), (Offset(90)..Offset(120), None));
    }

    #[test]
    fn a_backlog_stays_short_if_a_transaction_is_always_open() {
        let mut model = Model::default();
        for round in 0..10 {
            model.write(0, true, false);
            model.open[1] = None;
            model.write(1, false, true);
            model.sync();
            assert_eq!(model.backlog.as_ref().unwrap().range(0, Offset(round + 1)), Offset(round)..Offset(round + 1));
        }
    }
}
