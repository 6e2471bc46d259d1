//! Finds out when a table may differ from the source of its topic.
//!
//! A database sends no events for the rows that a schema change converts, and a topic can lose events. Either leaves a
//! [`Mark`] in the topic: the rows before it may be stale, or some rows may be missing. A Debezium snapshot repeats
//! every row, so once it has finished, it supersedes the marks before it. The only doubtful rows are then those that it
//! did not replace.
//!
//! ```text
//!   offsets ──────────┬───────────────┬──────────┬────────▶
//!                 ADD COLUMN     snapshot start  end
//!   stale at first ◀──┘               │
//!   stale after the snapshot ◀────────┘
//! ```
//!
//! Partitions are read in any order, so everything here gives the same result for any interleaving. Offsets order the
//! events of one partition exactly, and timestamps order those of different partitions.
//!
//! Only a first and a last marker in a topic's sole partition prove that a snapshot is whole. A connector that crashes
//! loses what it had buffered for other partitions, and without a first marker, a retried batch looks like a snapshot.
//! In those cases, a row is deleted only once two finished snapshots have lacked it.
//!
//! - [`Tracker`] observes events. `schemas` finds schema changes in them, and `snapshots` finds snapshots.
//! - [`Drift`] is the result, which a table commits with its offsets.
//!
//! Pure: no IO, no clock, no randomness.

mod schemas;
mod snapshots;
#[cfg(test)]
mod tests;
mod tracker;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use serde::{Deserialize, Serialize};
use tools_common::table_problem::{Cause, Fix, Kind, Problem};

use self::snapshots::{Snapshot, Snapshots};
pub(crate) use self::{schemas::Schemas, tracker::Tracker};
use crate::rows::change::Mode;

pub(crate) const NUMBERS_AS_TEXT: Problem =
    Problem { kind: Kind::WrongColumn, cause: Cause::NumbersAsText, fix: Fix::Rewrite };

const NAME_TAKEN: Problem = Problem { kind: Kind::WrongColumn, cause: Cause::NameTaken, fix: Fix::RebuildTopic };

/// Where a record is in its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
}

impl Position {
    fn is_after(self, other: Self) -> bool {
        if self.partition == other.partition { self.offset > other.offset } else { self.timestamp > other.timestamp }
    }

    pub(crate) fn next(self) -> Self {
        Self { offset: self.offset + 1, ..self }
    }
}

/// Orders a delete among the rows of other partitions. One without a timestamp may follow any row.
pub(crate) fn delete_time(timestamp: i64) -> i64 {
    if timestamp < 0 { i64::MAX } else { timestamp }
}

/// Something that happened just before an offset. If no record shows it, the timestamp is when it was noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    cause: Cause,
    #[serde(flatten)]
    at: Position,
}

impl Mark {
    /// A schema change affects the earlier rows of every partition.
    fn is_schema_change(self) -> bool {
        matches!(self.cause, Cause::ColumnAdded | Cause::ColumnRemoved | Cause::ColumnTypeChanged | Cause::KeyChanged)
    }

    /// Whether the records before it are unknown, and so may include a part of a snapshot.
    fn is_gap(self) -> bool {
        matches!(self.cause, Cause::IncompleteTopic | Cause::MissedRecords | Cause::LostRecords | Cause::Failover)
    }

    fn leaves_stale_rows(self) -> bool {
        !matches!(self.cause, Cause::IncompleteTopic | Cause::KeyReused | Cause::SkippedRecords | Cause::SharedTruncate)
    }

    /// Only in Debezium mode does the source have more than the topic shows.
    fn leaves_missing_rows(self, mode: Mode) -> bool {
        match self.cause {
            Cause::MissedRecords => true,
            Cause::LostRecords | Cause::Failover => mode.is_keyed(),
            Cause::IncompleteTopic
            | Cause::KeyReused
            | Cause::SkippedRecords
            | Cause::SharedTruncate
            | Cause::TopicReplaced => mode == Mode::Debezium,
            _ => false,
        }
    }

    fn fix(self, mode: Mode) -> Fix {
        match (mode, self.cause) {
            (Mode::Debezium, Cause::SkippedRecords) => Fix::SetKeyColumns,
            (Mode::Debezium, Cause::UndecodableKey) => Fix::InspectErrors,
            (Mode::Debezium, _) => Fix::Snapshot,
            (Mode::Upsert, Cause::LostRecords | Cause::Failover | Cause::TopicReplaced | Cause::UncheckedKeys) => {
                Fix::Rebuild
            }
            (Mode::Upsert, Cause::KeyInTwoPartitions | Cause::MissedTombstones) => Fix::DeleteOldRows,
            (Mode::Append, Cause::Failover) => Fix::Prune,
            _ => Fix::Dismiss,
        }
    }
}

/// What is known about the differences between a table and its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Drift {
    /// The latest of each cause: for schema changes in the topic, and otherwise in each partition.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    marks: Vec<Mark>,
    #[serde(skip_serializing_if = "Snapshots::is_empty")]
    snapshots: Snapshots,
    /// The timestamps of the last two finished snapshots that left stale rows, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    finished: Vec<RangeInclusive<i64>>,
    /// For each partition that was truncated, the offset below which two rows may have the same offset.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    reused: BTreeMap<i32, i64>,
    /// Whether a live row may be within the [`Boundary`]. Only reading the rows can clear it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_stale_rows: bool,
    /// Whether a row may be from an earlier release, which did not record whether its topic combines source tables.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_unobserved_rows: bool,
    /// The dismissed problems that are not marks, because they follow from the table's columns.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) accepted: BTreeSet<Cause>,
    /// How many rows had an error at the last dismissal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) accepted_errors: Option<u64>,
}

/// Why the rows that a snapshot did not replace cannot be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoSnapshot {
    #[error("the table has not synced a new Debezium snapshot; take one, and wait until it is synced")]
    NotTaken,
    #[error(
        "the table has not synced the latest Debezium snapshot from its first event to its last; wait for it, or take \
         a blocking one of only this table"
    )]
    Unfinished,
    #[error("the topic combines several source tables, and a snapshot may not include all of them")]
    SeveralTables,
    #[error(
        "the events do not prove that the snapshot is complete, so a second one has to confirm it; take another \
         snapshot, and wait until it is synced"
    )]
    Unconfirmed,
}

impl Drift {
    /// For a table of an earlier release. Even a partition that it has not read may continue a snapshot.
    pub(crate) fn unobserved(partitions: impl Iterator<Item = i32>) -> Self {
        let mut drift = Self::default();
        partitions.for_each(|partition| drift.snapshots.set_unobserved(partition));
        drift.has_unobserved_rows = !drift.snapshots.is_empty();
        drift
    }

    /// Records what happened just before `at`.
    pub(crate) fn mark(&mut self, cause: Cause, at: Position) {
        let new = Mark { cause, at };
        let is_same =
            |old: &&mut Mark| old.cause == cause && (new.is_schema_change() || old.at.partition == at.partition);
        match self.marks.iter_mut().find(is_same) {
            Some(old) if old.at.is_after(at) => {}
            Some(old) => *old = new,
            None => self.marks.push(new),
        }
        if new.is_gap() {
            self.snapshots.interrupt(at);
        }
    }

    /// Like [`Self::mark`], where no [`Tracker`] decides whether the table has rows before the mark.
    pub(crate) fn mark_rows(&mut self, cause: Cause, at: Position) {
        self.mark(cause, at);
        self.has_stale_rows |= Mark { cause, at }.leaves_stale_rows();
    }

    /// Keeps only what is known about the source tables and the columns.
    fn emptied(&self) -> Self {
        let mut snapshots = self.snapshots.clone();
        snapshots.forget();
        Self {
            snapshots,
            has_unobserved_rows: self.has_unobserved_rows,
            accepted: self.accepted.clone(),
            ..Self::default()
        }
    }

    /// Accepts the table as it is.
    pub(crate) fn dismiss(&mut self) {
        (self.marks, self.has_stale_rows) = (Vec::new(), false);
        // The rest of a snapshot that is under way must not pass for a whole one.
        if self.finished_snapshot().is_some() {
            *self = self.emptied();
        }
    }

    /// The state for a topic that replaces the table's. All existing rows and marks come before its first offset.
    pub(crate) fn for_new_topic(&self) -> Self {
        let (mut new, start) = (self.emptied(), Position { partition: 0, offset: 0, timestamp: 0 });
        if self.has(Cause::MissedRecords) {
            new.mark(Cause::MissedRecords, start);
        }
        new.mark_rows(Cause::TopicReplaced, start);
        new
    }

    pub(crate) fn has(&self, cause: Cause) -> bool {
        self.marks.iter().any(|mark| mark.cause == cause)
    }

    /// The latest snapshot, if the table has all of it.
    fn finished_snapshot(&self) -> Option<Snapshot<'_>> {
        let has_no_gap = |snapshot: &Snapshot<'_>| self.marks.iter().all(|it| !it.is_gap() || snapshot.follows(*it));
        self.snapshots.latest().filter(|snapshot| snapshot.has_both_ends).filter(has_no_gap)
    }

    fn drop_superseded_marks(&mut self) {
        if let Some(snapshot) = self.finished_snapshot() {
            self.marks = self.marks.iter().copied().filter(|mark| !snapshot.follows(*mark)).collect();
        }
    }

    /// The table has all records that the topic had at the time of the `earlier` state, and so every event of a
    /// snapshot finished by then.
    pub(crate) fn caught_up(&mut self, earlier: &Self) {
        if self.has_stale_rows {
            return self.remember_finished_snapshot();
        }
        self.finished.clear();
        // The snapshot has replaced every row, and each commit repeats this state.
        if earlier.finished_snapshot().is_some() && self.boundary() == earlier.boundary() {
            self.snapshots.forget();
            self.reused.clear();
        }
    }

    fn remember_finished_snapshot(&mut self) {
        let Some(snapshot) = self.finished_snapshot() else { return };
        // Any that overlaps it is the same snapshot, seen before all of its partitions were.
        let previous = self.finished_before(snapshot.started_at).cloned();
        let times = snapshot.earliest_time()..=snapshot.latest_time();
        self.finished = previous.into_iter().chain([times]).collect();
    }

    /// A partition's events of a snapshot can arrive after the table has seen it finish in another.
    fn include_in_finished(&mut self, timestamp: i64) {
        for times in self.finished.iter_mut().filter(|times| timestamp < *times.start()) {
            *times = timestamp..=*times.end();
        }
    }

    fn finished_before(&self, time: i64) -> Option<&RangeInclusive<i64>> {
        self.finished.iter().rfind(|times| *times.end() < time)
    }

    /// The rows that may be stale.
    pub(crate) fn boundary(&self) -> Boundary {
        let mut boundary = self.snapshots.latest().map(|it| self.boundary_of(&it)).unwrap_or_default();
        for mark in self.marks.iter().filter(|mark| mark.leaves_stale_rows()) {
            let Position { partition, offset, .. } = mark.at;
            let reused = self.reused.get(&partition).filter(|_| mark.cause == Cause::LostRecords);
            let end = boundary.offsets.entry(partition).or_default();
            *end = offset.max(*end).max(reused.copied().unwrap_or(0));
            boundary.schema_changes.extend(mark.is_schema_change().then_some(mark.at));
        }
        boundary
    }

    /// The rows from before the latest snapshot, while they are reported as stale.
    pub(crate) fn repair_boundary(&self) -> Option<Boundary> {
        self.snapshots.latest().filter(|_| self.has_stale_rows).map(|snapshot| self.boundary_of(&snapshot))
    }

    fn boundary_of(&self, snapshot: &Snapshot<'_>) -> Boundary {
        let (snapshot_time, previous_end) = (Some(snapshot.started_at), snapshot.previous_end);
        let streamed_before = Some(snapshot.streamed_before());
        let mut boundary = Boundary { snapshot_time, streamed_before, previous_end, ..Boundary::default() };
        for (partition, start, ordered_from) in snapshot.starts() {
            boundary.offsets.insert(partition, start);
            boundary
                .ordered_from
                .insert(partition, ordered_from.max(self.reused.get(&partition).copied().unwrap_or(0)));
        }
        boundary
    }

    /// The rows that the source no longer had at the latest snapshot, and the timestamp of that snapshot's last event.
    pub(crate) fn prunable(&self, partitions: usize) -> Result<(Boundary, i64), NoSnapshot> {
        self.snapshots.latest().ok_or(NoSnapshot::NotTaken)?;
        let snapshot = self.finished_snapshot().ok_or(NoSnapshot::Unfinished)?;
        if self.snapshots.combines_tables {
            return Err(NoSnapshot::SeveralTables);
        }
        let mut boundary = self.boundary_of(&snapshot);
        if partitions > 1 || !snapshot.has_first_marker {
            let previous = self.finished_before(snapshot.started_at).ok_or(NoSnapshot::Unconfirmed)?;
            boundary.only_before = Some(*previous.start());
        }
        Ok((boundary, snapshot.latest_time()))
    }

    /// The prunable rows of a keyed table, or those that an append table has lost in a failover, have been deleted.
    pub(crate) fn pruned(&mut self, mode: Mode, has_other_stale_rows: bool) {
        self.marks.retain(|mark| mode.is_keyed() || mark.cause != Cause::Failover);
        self.has_stale_rows = has_other_stale_rows || self.marks.iter().any(|mark| mark.leaves_stale_rows());
        self.has_unobserved_rows = false;
        // Pruning has required that the table has all of the latest snapshot, which the next one can then confirm.
        self.finished.clear();
        if self.has_stale_rows {
            self.remember_finished_snapshot();
        }
    }

    /// Sorted, and at most one for stale rows.
    pub(crate) fn problems(&self, mode: Mode, partitions: usize) -> Vec<Problem> {
        let problem = |kind, mark: &Mark| Problem { kind, cause: mark.cause, fix: mark.fix(mode) };
        let missing = self.marks.iter().filter(|mark| mark.leaves_missing_rows(mode));
        let mut problems = missing.map(|mark| problem(Kind::MissingRows, mark)).collect::<BTreeSet<_>>();
        if !mode.is_keyed() {
            let lost = self.marks.iter().filter(|mark| matches!(mark.cause, Cause::LostRecords | Cause::Failover));
            problems.extend(lost.map(|mark| problem(Kind::StaleRows, mark)));
        } else if self.has_stale_rows {
            let snapshot = self.snapshots.latest();
            let is_open =
                |mark: &&Mark| mark.leaves_stale_rows() && !snapshot.as_ref().is_some_and(|it| it.follows(**mark));
            let latest = self.marks.iter().filter(is_open).max_by_key(|mark| mark.at.timestamp);
            let (cause, fix) = match (latest, self.prunable(partitions)) {
                (Some(mark), _) => (mark.cause, mark.fix(mode)),
                (None, Ok(_)) => (Cause::NotInSnapshot, Fix::Prune),
                (None, Err(NoSnapshot::Unconfirmed)) => (Cause::NotInSnapshot, Fix::RepeatSnapshot),
                (None, Err(NoSnapshot::SeveralTables)) => (Cause::NotInSnapshot, Fix::Dismiss),
                (None, Err(_)) => (Cause::SnapshotUnfinished, Fix::AwaitSnapshot),
            };
            problems.insert(Problem { kind: Kind::StaleRows, cause, fix });
        }
        problems.into_iter().collect()
    }
}

/// Separates the rows that may be stale from those that are current.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Boundary {
    /// By partition, the first offset that is current.
    offsets: BTreeMap<i32, i64>,
    /// When the latest snapshot started. It decides wherever offsets cannot.
    snapshot_time: Option<i64>,
    /// Replaces `snapshot_time` in the partitions without events of that snapshot.
    streamed_before: Option<i64>,
    /// When the snapshot before it ended. It decides even where offsets do not tell the two apart.
    previous_end: Option<i64>,
    /// For the partitions with events of the latest snapshot, the offset from which offsets decide.
    ordered_from: BTreeMap<i32, i64>,
    schema_changes: Vec<Position>,
    /// If set, rows from this time on are not covered, whatever the other fields say.
    only_before: Option<i64>,
}

impl Boundary {
    /// `None` stands for a row whose record is not in the current topic, which is older than all that are.
    pub(crate) fn covers(&self, row: Option<Position>) -> bool {
        let Some(row) = row else { return !self.offsets.is_empty() };
        if self.only_before.is_some_and(|time| row.timestamp >= time) {
            return false;
        }
        let current_from = match self.ordered_from.get(&row.partition) {
            Some(start) => self.snapshot_time.filter(|_| row.offset < *start),
            None => self.streamed_before,
        };
        self.offsets.get(&row.partition).is_some_and(|end| row.offset < *end)
            || current_from.is_some_and(|time| row.timestamp < time)
            || self.previous_end.is_some_and(|time| row.timestamp <= time)
            || self.schema_changes.iter().any(|at| at.partition != row.partition && row.timestamp <= at.timestamp)
    }

    /// Whether it may cover a row that an earlier boundary did not.
    pub(crate) fn exceeds(&self, earlier: &Self) -> bool {
        self.offsets.iter().any(|(partition, end)| end > earlier.offsets.get(partition).unwrap_or(&0))
            || self.snapshot_time > earlier.snapshot_time
            || self.streamed_before > earlier.streamed_before
            || self.previous_end > earlier.previous_end
            || self.schema_changes.iter().any(|at| !earlier.schema_changes.contains(at))
    }
}
