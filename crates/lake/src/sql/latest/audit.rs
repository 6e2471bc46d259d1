//! Warns if the current rows of a topic may differ from their source.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use tools_common::table_problem::{Cause, Fix, Problem};

use crate::{
    drift::{Position, Tracker},
    rows::change::Mode,
    sql::{SqlError, scan::Source, stored::Stored},
};

/// Collects what the threads of one scan find. Only when they have finished does it know which rows are stale.
#[derive(Debug)]
pub(super) struct Audit {
    topic: String,
    partitions: usize,
    mode: Mode,
    /// The keyed table that the log continues, and its state.
    table: Option<Arc<Stored>>,
    start: Tracker,
    findings: Mutex<Findings>,
}

#[derive(Debug)]
struct Findings {
    tracker: Tracker,
    /// The row with the lowest offset in each partition, and under `None` whether a row is from an earlier topic.
    oldest: BTreeMap<Option<i32>, Option<Position>>,
    /// The partitions whose records may still show that a row is stale.
    unchecked: BTreeSet<i32>,
}

impl Audit {
    pub(super) fn new(source: &Source, has_one_partition: bool) -> Result<Self, SqlError> {
        let table = source.stored.clone().filter(|stored| stored.columns.mode().is_keyed());
        let start = table.as_ref().map(|it| it.table.tracker(&it.offsets)).transpose()?.unwrap_or_default();
        let (topic, partitions) = (source.topic.name.clone(), source.topic.partitions.len());
        // Other than change events, only a key's records in another partition can show that its row is stale.
        let is_needed = source.layout.mode == Mode::Debezium || !has_one_partition;
        let unchecked = source.topic.partitions.iter().filter(|_| is_needed).map(|partition| partition.index).collect();
        let findings = Mutex::new(Findings { tracker: start.clone(), oldest: BTreeMap::new(), unchecked });
        Ok(Self { topic, partitions, mode: source.layout.mode, table, start, findings })
    }

    /// For the part of a log that comes after the table.
    pub(super) fn tracker(&self) -> Tracker {
        self.start.clone()
    }

    pub(super) fn merge(&self, tracker: &Tracker, partition: i32) {
        let merged = &mut self.findings.lock().tracker;
        merged.merge(tracker, partition);
        // A query may skip any of the table's rows, so only the writer can tell whether their keys are repeated.
        merged.assume_repeated_keys(&self.start, partition);
    }

    pub(super) fn set_checked(&self, partition: i32) {
        self.findings.lock().unchecked.remove(&partition);
    }

    pub(super) fn unchecked(&self) -> Vec<i32> {
        self.findings.lock().unchecked.iter().copied().collect()
    }

    /// The log starts at this offset, and no table has its earlier records.
    pub(super) fn mark_incomplete(&self, partition: i32, offset: i64) {
        let at = Position { partition, offset, timestamp: client::instant::now().0 };
        self.findings.lock().tracker.mark(Cause::IncompleteTopic, at);
    }

    /// Whether the table's rows have to be passed to [`Self::add_rows`]. A keyed table has checked its own against
    /// the events that it has synced, so for such a table, all partitions must be checked first.
    pub(super) fn needs_table_rows(&self) -> bool {
        self.table.is_none() || self.mode == Mode::Debezium && self.findings.lock().tracker.doubts_earlier_rows()
    }

    /// Takes rows of the result, as [`crate::drift::Boundary::covers`] does.
    pub(super) fn add_rows(&self, rows: impl IntoIterator<Item = Option<Position>>) {
        let oldest = &mut self.findings.lock().oldest;
        for row in rows {
            let known = oldest.entry(row.map(|at| at.partition)).or_insert(row);
            if row.map(|at| at.offset) < known.map(|at| at.offset) {
                *known = row;
            }
        }
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.findings.lock().oldest.is_empty()
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let mut findings = self.findings.lock();
        let mut drift = findings.tracker.settle().clone();
        let boundary = drift.boundary();
        drift.has_stale_rows |= findings.oldest.values().any(|row| boundary.covers(*row));
        let Some(stored) = &self.table else {
            let warning =
                |it: Problem| format!("the result for topic '{}' {}\n{}", self.topic, it.describe(), advice(it));
            return drift.problems(self.mode, self.partitions).into_iter().map(warning).collect();
        };
        let mut offsets = stored.offsets.clone();
        offsets.drift = drift;
        let problems =
            offsets.problems(self.mode).into_iter().chain(findings.tracker.column_problems(&stored.columns.values));
        problems.map(|problem| stored.warning(&offsets, problem)).collect()
    }
}

/// Without a table, there is nothing to prune or dismiss.
fn advice(problem: Problem) -> &'static str {
    match (problem.fix, problem.cause) {
        (Fix::SetKeyColumns, _) => "For a table without a primary key, set the connector's message.key.columns.",
        (Fix::AwaitSnapshot, _) => "Wait until it has finished. If this warning remains, take a new one.",
        (_, Cause::NotInSnapshot) => {
            "To leave them out, sync the topic with --mode debezium, run `milena table prune`, and query with \
             --warehouse."
        }
        (_, Cause::IncompleteTopic) => {
            "Query with the --warehouse of a table that has the earlier records, or take a new Debezium snapshot."
        }
        _ => "Take a new Debezium snapshot into the same topic.",
    }
}
