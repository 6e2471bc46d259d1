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
pub(in crate::sql) struct Audit {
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
    /// The partitions in which only the remaining passes can show whether a snapshot repeats a key.
    unchecked: BTreeSet<i32>,
}

impl Audit {
    pub(super) fn new(source: &Source) -> Result<Self, SqlError> {
        let table = source.stored.clone().filter(|stored| stored.columns.mode().is_keyed());
        let start = table.as_ref().map(|it| it.table.tracker(&it.offsets)).transpose()?.unwrap_or_default();
        let findings =
            Mutex::new(Findings { tracker: start.clone(), oldest: BTreeMap::new(), unchecked: BTreeSet::new() });
        let (topic, partitions) = (source.topic.name.clone(), source.topic.partitions.len());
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

    pub(super) fn set_keys_unchecked(&self, partition: i32, is_unchecked: bool) {
        let unchecked = &mut self.findings.lock().unchecked;
        _ = if is_unchecked { unchecked.insert(partition) } else { unchecked.remove(&partition) };
    }

    /// The log starts at this offset, and no table has its earlier records.
    pub(super) fn mark_incomplete(&self, partition: i32, offset: i64) {
        let at = Position { partition, offset, timestamp: client::instant::now().0 };
        self.findings.lock().tracker.mark(Cause::IncompleteTopic, at);
    }

    /// Whether the table's rows have to be passed to [`Self::add_rows`]. A keyed table has checked its own.
    pub(super) fn needs_table_rows(&self) -> bool {
        self.mode == Mode::Debezium && (self.table.is_none() || self.findings.lock().tracker.doubts_earlier_rows())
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

    pub(in crate::sql) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.problems();
        if warnings.is_empty() && !self.findings.lock().unchecked.is_empty() {
            warnings.push(format!(
                "the result for topic '{}' may have outdated or deleted rows: the query ended before it had checked \
                 all keys for a second Debezium snapshot\nRun it without LIMIT, or sync the topic with --mode debezium \
                 and query with --warehouse.",
                self.topic
            ));
        }
        warnings
    }

    fn problems(&self) -> Vec<String> {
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
