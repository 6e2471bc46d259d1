//! Advances a [`Drift`] over the records of a topic.

use std::collections::BTreeMap;

use tools_common::table_problem::{Cause, Problem};

use super::{Boundary, Drift, Mark, NAME_TAKEN, NUMBERS_AS_TEXT, Position, Schemas};
use crate::rows::{change::Change, event::Event, layout::Values};

#[derive(Clone, Debug, Default)]
pub(crate) struct Tracker {
    drift: Drift,
    schemas: Schemas,
    /// The schema changes that `drift` already accounts for, even if their marks have been superseded or dismissed.
    known_changes: Vec<Mark>,
    /// The boundary at the start, unless there were no rows.
    earlier: Option<Boundary>,
    /// The first row that each partition has received since the start.
    first_rows: BTreeMap<i32, Position>,
    is_truncated: bool,
}

impl Tracker {
    /// Continues where a table is: at the `next` offset of each partition.
    pub(crate) fn resume(drift: Drift, mut schemas: Schemas, next: impl Fn(i32) -> i64, has_rows: bool) -> Self {
        // A rollback restores the drift, but not the schemas, which are too large to be repeated in each snapshot.
        let is_rolled_back = schemas.rewind(next);
        let known_changes = if is_rolled_back { Vec::new() } else { schemas.changes() };
        let earlier = has_rows.then(|| drift.boundary());
        Self { drift, schemas, known_changes, earlier, ..Self::default() }
    }

    /// Takes the records of each partition in order.
    pub(crate) fn observe(&mut self, at: Position, change: Change<'_>, event: &Event<'_>) {
        self.drift.snapshots.observe(at, event.table_name, event.snapshot);
        if event.snapshot.is_some() {
            self.drift.include_in_finished(at.timestamp);
        }
        match change {
            Change::Upsert(_) => _ = self.first_rows.entry(at.partition).or_insert(at),
            Change::Delete(_) => {}
            Change::Truncate => return self.truncate(at),
            Change::Skip => return self.drift.mark(Cause::SkippedRecords, at.next()),
        }
        if event.is_key_undecodable {
            self.drift.mark(Cause::UndecodableKey, at.next());
        }
        if self.schemas.observe(event.key_fields, event.table, at) {
            self.mark_schema_changes();
        }
    }

    /// Whether the caller has to compare the key of the record that was just observed with those of earlier records,
    /// and pass each match to [`Self::observe_repeated_key`].
    pub(crate) fn needs_key_check(&self, at: Position) -> bool {
        self.drift.snapshots.needs_key_check(at)
    }

    /// The lowest timestamp of the earlier records that such a key has to be compared with.
    pub(crate) fn key_check_start(&self, partition: i32) -> Option<i64> {
        self.drift.snapshots.key_check_start(partition)
    }

    /// A record with this timestamp needed a key check, and has the key of an `earlier` one in its partition. Further
    /// records may have been observed since.
    pub(crate) fn observe_repeated_key(&mut self, earlier: Position, timestamp: i64) {
        self.drift.snapshots.observe_repeated_key(earlier, timestamp);
    }

    /// For a caller that has continued from `start`, but cannot check the keys of the records before it.
    pub(crate) fn assume_repeated_keys(&mut self, start: &Self, partition: i32) {
        self.drift.snapshots.assume_repeated_keys(&start.drift.snapshots, partition);
    }

    /// The source table is empty, whatever happened before.
    fn truncate(&mut self, at: Position) {
        *self = Self { drift: self.drift.emptied(), is_truncated: true, ..Self::default() };
        if self.drift.snapshots.combines_tables {
            self.drift.mark(Cause::SharedTruncate, at.next());
        }
    }

    /// See [`Drift::mark`].
    pub(crate) fn mark(&mut self, cause: Cause, at: Position) {
        self.drift.mark(cause, at);
    }

    /// The partition has lost the records from `at` up to `end`, and will have others at those offsets.
    pub(crate) fn rewind(&mut self, cause: Cause, at: Position, end: i64) {
        self.mark_schema_changes();
        for mark in self.drift.marks.iter_mut().filter(|mark| mark.at.partition == at.partition) {
            mark.at.offset = mark.at.offset.min(at.offset);
        }
        self.drift.snapshots.forget_partition(at.partition);
        // The lost records may have been part of these, so they can no longer confirm that a row is gone.
        self.drift.finished.clear();
        self.schemas.rewind(|partition| if partition == at.partition { at.offset } else { i64::MAX });
        self.known_changes = self.schemas.changes();
        // After a failover, a new generation tells the rows apart.
        if cause != Cause::Failover {
            let reused = self.drift.reused.entry(at.partition).or_default();
            *reused = end.max(*reused);
        }
        self.drift.mark_rows(cause, at);
    }

    /// Adopts what a copy of this tracker has observed in one partition.
    pub(crate) fn merge(&mut self, other: &Self, partition: i32) {
        if other.is_truncated && !self.is_truncated {
            return other.clone_into(self);
        }
        for mark in other.drift.marks.iter().filter(|mark| mark.is_schema_change() || mark.at.partition == partition) {
            self.drift.mark(mark.cause, mark.at);
        }
        self.drift.snapshots.merge(&other.drift.snapshots, partition);
        self.schemas.merge(&other.schemas);
        self.mark_schema_changes();
    }

    fn mark_schema_changes(&mut self) {
        let changes = self.schemas.changes();
        for mark in changes.iter().filter(|mark| !self.known_changes.contains(mark)) {
            self.drift.mark(mark.cause, mark.at);
        }
        self.schemas.trim();
        self.known_changes = changes;
    }

    /// The drift, in which [`Drift::has_stale_rows`] says nothing about the records since the start.
    pub(crate) fn settle(&mut self) -> &Drift {
        self.mark_schema_changes();
        self.drift.drop_superseded_marks();
        &self.drift
    }

    /// The problems of a copy with these columns, unless they have been dismissed.
    pub(crate) fn column_problems(&self, copy: &Values) -> Vec<Problem> {
        let Some(source) = self.schemas.latest_table() else { return Vec::new() };
        let all =
            [(NUMBERS_AS_TEXT, source.has_numbers_as_text_in(copy)), (NAME_TAKEN, source.has_shadowed_column_in(copy))];
        let found = all.into_iter().filter_map(|(problem, is_found)| is_found.then_some(problem));
        found.filter(|problem| !self.drift.accepted.contains(&problem.cause)).collect()
    }

    /// Whether rows from before the start may have become stale since.
    pub(crate) fn doubts_earlier_rows(&mut self) -> bool {
        let boundary = self.settle().boundary();
        self.earlier.as_ref().is_some_and(|earlier| boundary.exceeds(earlier))
    }

    /// Assumes that every row is still live.
    pub(crate) fn finish(mut self) -> (Drift, Schemas) {
        let (doubts_earlier_rows, boundary) = (self.doubts_earlier_rows(), self.drift.boundary());
        let has_new_stale_rows = self.first_rows.values().any(|row| boundary.covers(Some(*row)));
        self.drift.has_stale_rows |= doubts_earlier_rows || has_new_stale_rows;
        (self.drift, self.schemas)
    }
}
