//! The problems of a table: where it stores them, and how they are shown.

use iceberg::spec::TableMetadata;
use serde_json::{Value, json};
use tools_common::{
    human::counted,
    table_problem::{Cause, Fix, Kind, Problem},
};

use super::{
    Columns, Deleted, Offsets, Table, TableError,
    commit::{Base, Change},
    rewrite::{self, AUTOMATIC_BYTES_MAX, Due},
};
use crate::{
    drift::{Position, Schemas, Tracker},
    rows::{change::Mode, columns::Type, layout::Values, source_table::SourceTable},
};

/// The table property with the recent schemas of a Debezium topic.
const SCHEMAS: &str = "milena.source.schemas";

pub(super) const TOPIC_REPLACED: Problem =
    Problem { kind: Kind::Stopped, cause: Cause::TopicReplaced, fix: Fix::Resume };

/// The property of a table that has no events yet.
pub(super) fn no_schemas(mode: Mode) -> Option<(String, String)> {
    (mode == Mode::Debezium).then(|| schemas_property(&Schemas::default()))
}

fn schemas_property(schemas: &Schemas) -> (String, String) {
    (SCHEMAS.to_owned(), json!(schemas).to_string())
}

/// Earlier releases did not record the schemas, but the table's columns tell the names.
fn assumed_schemas(metadata: &TableMetadata, offsets: &Offsets) -> Result<Schemas, TableError> {
    let read = (0..).zip(offsets.all()).find(|(_, next)| *next > 0);
    let (Some(progress), Some((partition, next))) = (&offsets.keyed, read) else { return Ok(Schemas::default()) };
    let row = match Columns::of(metadata)?.values {
        Values::Decoded(Type::Struct(fields)) => Some(SourceTable::of_names(fields.keys().map(String::as_str))),
        _ => None,
    };
    let last = Position { partition, offset: next - 1, timestamp: progress.current_at };
    Ok(Schemas::assumed(progress.key_fields.last(), row, last))
}

impl Table {
    /// Continues at these offsets of the table.
    pub(crate) fn tracker(&self, offsets: &Offsets) -> Result<Tracker, TableError> {
        let stored = self.metadata.properties().get(SCHEMAS).and_then(|text| serde_json::from_str(text).ok());
        let schemas = match stored {
            Some(schemas) => schemas,
            None if self.mode()? == Mode::Debezium => assumed_schemas(&self.metadata, offsets)?,
            None => Schemas::default(),
        };
        let has_rows = self.mode()?.is_keyed() && self.metadata.current_snapshot().is_some();
        Ok(Tracker::resume(offsets.drift.clone(), schemas, |partition| offsets.get(partition).offset.0, has_rows))
    }
}

impl Change {
    /// Commits what a tracker has found together with the offsets.
    pub(super) fn record(&mut self, tracker: Tracker, mode: Mode) {
        let (drift, schemas) = tracker.finish();
        self.offsets.as_mut().expect("only records change the drift").drift = drift;
        self.properties.extend((mode == Mode::Debezium).then(|| schemas_property(&schemas)));
    }
}

impl Offsets {
    /// The problems that were committed with these offsets.
    pub(crate) fn problems(&self, mode: Mode) -> Vec<Problem> {
        let mut problems = self.drift.problems(mode, self.partitions());
        if let Some(progress) = &self.keyed {
            let stopped = Problem { kind: Kind::Stopped, cause: Cause::Truncate, fix: Fix::RebuildTopic };
            let unverified = Problem { kind: Kind::StaleRows, cause: Cause::MissedTombstones, fix: Fix::Sync };
            problems.extend(progress.stopped_at.map(|_| stopped));
            problems.extend((!progress.unverified.is_empty()).then_some(unverified));
        }
        problems.sort_unstable();
        problems
    }

    /// Like [`Problem::describe`], with the details that only the table has.
    pub(crate) fn describe(&self, problem: Problem) -> String {
        match (problem.kind, problem.cause) {
            (Kind::MissingRows, Cause::MissedRecords) => {
                format!("is missing {}, deleted from the topic before being synced", counted(self.missed, "offset"))
            }
            _ => problem.describe(),
        }
    }
}

/// The problems that follow from a table's columns and files.
pub(super) async fn of_files(base: Base<'_>) -> Result<Vec<Problem>, TableError> {
    let (table, missing) = (base.table, |cause, fix| Problem { kind: Kind::MissingValues, cause, fix });
    let mut problems = Vec::new();
    if let Some(Due::Rewrite(_) | Due::TooLarge(_)) = rewrite::due(base, false, AUTOMATIC_BYTES_MAX).await? {
        problems.push(missing(Cause::RewritePending, Fix::Rewrite));
    }
    // In the other modes, the topic is the source, and `kafka_value` has all that it had.
    if table.mode()? == Mode::Debezium {
        let offsets = Offsets::of(&table.metadata)?;
        let accepted = offsets.drift.accepted_errors.unwrap_or(0);
        if problems.is_empty() && rows_with_errors(base, accepted).await? > accepted {
            problems.push(missing(Cause::RowErrors, Fix::InspectErrors));
        }
        problems.extend(table.tracker(&offsets)?.column_problems(&Columns::of(&table.metadata)?.values));
    }
    Ok(problems)
}

/// It stops counting above `enough`.
pub(super) async fn rows_with_errors(base: Base<'_>, enough: u64) -> Result<u64, TableError> {
    let files = base.manifests.files(base.table).await?;
    let (deleted, mut count) = (Deleted::of(base.table, &files).await?, 0);
    for file in files.iter().filter(|file| file.is_data()) {
        count += deleted.rows_with_errors(base.table, file).await?.unwrap_or(0);
        if count > enough {
            break;
        }
    }
    Ok(count)
}

/// A problem of one table, ready to be shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Report {
    pub(super) problem: Problem,
    /// Completes a sentence whose subject is the table.
    pub(super) message: String,
    pub(super) advice: String,
}

impl Report {
    pub(super) fn new(table: &str, offsets: &Offsets, problem: Problem) -> Self {
        Self { problem, message: offsets.describe(problem), advice: problem.advice(table) }
    }

    pub(super) fn to_json(&self) -> Value {
        let mut object = json!(self.problem);
        (object["message"], object["advice"]) = (json!(format!("The table {}", self.message)), json!(self.advice));
        object
    }
}
