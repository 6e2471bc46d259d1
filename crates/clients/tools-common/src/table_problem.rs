//! The ways in which an Iceberg table can differ from its source.
//!
//! `milena-lake` finds them. It also copies them into the offset metadata of the table's consumer group, so that tools
//! without access to the tables can show them.

use client::{cluster::Topic, escape};
use serde::{Deserialize, Serialize};

/// What is wrong with a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The table is no longer updated.
    Stopped,
    /// The source may have rows that the table lacks.
    MissingRows,
    /// Some rows may have changed or been deleted in the source.
    StaleRows,
    /// Some columns are null or rounded where the source has a value.
    MissingValues,
    /// A column has another name than in the source, or compares and sorts differently.
    WrongColumn,
    /// A later release reports a kind that this one does not know.
    #[serde(other)]
    Unknown,
}

/// Why a table has a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    ColumnAdded,
    ColumnRemoved,
    ColumnTypeChanged,
    KeyChanged,
    KeyInTwoPartitions,
    UncheckedKeys,
    KeyReused,
    UndecodableKey,
    SkippedRecords,
    IncompleteTopic,
    MissedRecords,
    MissedTombstones,
    LostRecords,
    Failover,
    TopicReplaced,
    SnapshotUnfinished,
    NotInSnapshot,
    Truncate,
    SharedTruncate,
    RowErrors,
    RewritePending,
    NumbersAsText,
    NameTaken,
    #[serde(other)]
    Unknown,
}

/// What an operator does about a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fix {
    Snapshot,
    AwaitSnapshot,
    RepeatSnapshot,
    SetKeyColumns,
    Prune,
    DeleteOldRows,
    Resume,
    Rewrite,
    Sync,
    InspectErrors,
    /// Delete the table, and build it again from the topic.
    Rebuild,
    /// Delete the table and the topic, and take a new snapshot.
    RebuildTopic,
    /// The difference is permanent.
    Dismiss,
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Problem {
    pub kind: Kind,
    pub cause: Cause,
    pub fix: Fix,
}

impl Kind {
    /// Its name in JSON and in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::MissingRows => "missing_rows",
            Self::StaleRows => "stale_rows",
            Self::MissingValues => "missing_values",
            Self::WrongColumn => "wrong_column",
            Self::Unknown => "unknown",
        }
    }

    /// Completes a sentence whose subject is the table.
    #[must_use]
    pub fn predicate(self) -> &'static str {
        match self {
            Self::Stopped => "is no longer updated",
            Self::MissingRows => "may be missing rows",
            Self::StaleRows => "may have outdated or deleted rows",
            Self::MissingValues => "is missing values",
            Self::WrongColumn => "has a column that differs from its source's",
            Self::Unknown => "has a problem",
        }
    }
}

impl Cause {
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::ColumnAdded => "a column that may have a default was added, which sends no events for existing rows",
            Self::ColumnRemoved => "a column was dropped or renamed, which sends no events for existing rows",
            Self::ColumnTypeChanged => {
                "a column's type or enum values changed, which sends no events for the converted values"
            }
            Self::KeyChanged => "the key's columns changed, so new events do not replace older rows",
            Self::KeyInTwoPartitions => {
                "a key has a row in one partition and a record in another, which does not replace that row"
            }
            Self::UncheckedKeys => {
                "a file of its recently deleted keys is missing or unreadable, so it cannot check for moved keys"
            }
            Self::KeyReused => "an update gave a row the key of another row, whose delete event then removed it",
            Self::UndecodableKey => "a key could not be decoded with its schema, so it did not replace its older row",
            Self::SkippedRecords => "some records have no key or are not Debezium change events",
            Self::IncompleteTopic => "the topic had already deleted its first records",
            Self::MissedRecords => "the topic deleted records before they were synced",
            Self::MissedTombstones => "compaction may have removed tombstones before they were synced",
            Self::LostRecords => "the topic lost records after they were synced, possibly in an unclean election",
            Self::Failover => "it had records that never reached the mirror that it continued with",
            Self::TopicReplaced => "its topic was re-created or belongs to another cluster",
            Self::SnapshotUnfinished => {
                "a new Debezium snapshot has started, but its events do not show it from start to end"
            }
            Self::NotInSnapshot => "some rows were not in the latest Debezium snapshot",
            Self::Truncate => "a truncate event cannot be applied to a topic with several partitions",
            Self::SharedTruncate => "the truncate event of one source table deleted the rows of the others",
            Self::RowErrors => "some change events were incomplete or did not fit the columns",
            Self::RewritePending => "some columns need another type, which requires a rewrite",
            Self::NumbersAsText => "numbers are stored as text, so they compare and sort as text",
            Self::NameTaken => "its name has the suffix _2, because a former column's differs only in case",
            Self::Unknown => "a later release of milena-lake reports a cause that this release does not know",
        }
    }
}

impl Problem {
    /// Such as "may be missing rows: the topic had already deleted its first records".
    #[must_use]
    pub fn describe(self) -> String {
        format!("{}: {}", self.kind.predicate(), self.cause.describe())
    }

    /// The steps that fix the problem. Its commands lack the options that locate the table.
    #[must_use]
    pub fn advice(self, table: &str) -> String {
        let table = escape::operands(&[table]);
        let snapshot = format!(
            "a blocking Debezium snapshot of only this table. Once it is synced, run `milena table prune {table}` to \
             delete any rows that it did not replace."
        );
        match self.fix {
            Fix::Snapshot => format!("Take {snapshot}"),
            Fix::AwaitSnapshot => format!("Wait until it has finished. If the problem remains, take {snapshot}"),
            Fix::RepeatSnapshot => format!(
                "The events do not prove that this snapshot is complete, so a second one has to confirm it. Take \
                 {snapshot}"
            ),
            Fix::SetKeyColumns => {
                format!("Add a primary key or set the connector's message.key.columns, then take {snapshot}")
            }
            Fix::Prune => format!(
                "Run `milena table prune {table}` to delete those rows, or `milena table dismiss {table}` to keep them."
            ),
            Fix::DeleteOldRows => {
                format!(
                    "Write a tombstone to the old partition of each moved key, unless you already have; with `milena \
                     produce --delete`, add --partition. Once the table has synced them, run `milena table dismiss \
                     {table}`."
                )
            }
            Fix::Resume => format!(
                "Run `milena table resume {table}`, with --keep-offsets if the topic is a mirror of the earlier one."
            ),
            Fix::Rewrite => format!("Run `milena table rewrite {table}`."),
            Fix::Sync => "Keep `milena table sync` running; it checks the rows once it has caught up.".to_owned(),
            Fix::InspectErrors => format!(
                "Select the rows with a kafka_error; kafka_value has their events. To accept those values as null, run \
                 `milena table dismiss {table}`. Otherwise change the source or the connector's settings, and take \
                 {snapshot}"
            ),
            Fix::Rebuild => format!(
                "If the topic has every key, run `milena table delete {table}` to build the table again. To keep its \
                 rows, run `milena table dismiss {table}`."
            ),
            Fix::RebuildTopic => format!(
                "Run `milena table delete {table}`, re-create the topic with one partition, and take a new Debezium \
                 snapshot."
            ),
            Fix::Dismiss => format!("Once you have accounted for this, run `milena table dismiss {table}`."),
            Fix::Unknown => "Run `milena table list` for details.".to_owned(),
        }
    }
}

/// The metadata of the offsets that a table's writer commits to its group.
#[derive(Debug, Serialize, Deserialize)]
struct OffsetMetadata {
    /// Mirrors copy offsets with their metadata, but give the topic another ID.
    topic_id: String,
    problems: Vec<Problem>,
}

/// The metadata for the offsets of `topic`, as the cluster describes it now.
#[must_use]
pub fn to_offset_metadata(topic: &Topic, problems: &[Problem]) -> String {
    serde_json::json!(OffsetMetadata { topic_id: topic.id.to_string(), problems: problems.to_vec() }).to_string()
}

/// `None` if the writer does not report problems, as in earlier releases, or if it committed to another cluster.
#[must_use]
pub fn from_offset_metadata(topic: &Topic, text: &str) -> Option<Vec<Problem>> {
    let metadata = serde_json::from_str::<OffsetMetadata>(text).ok()?;
    (metadata.topic_id == topic.id.to_string()).then_some(metadata.problems)
}

#[cfg(test)]
mod tests {
    use protocol::{ErrorCode, types::Uuid};

    use super::*;

    const PROBLEM: Problem = Problem { kind: Kind::StaleRows, cause: Cause::ColumnAdded, fix: Fix::Snapshot };

    fn topic(id: u8) -> Topic {
        Topic { name: "a".to_owned(), id: Uuid([id; 16]), internal: false, error: ErrorCode::NONE, partitions: vec![] }
    }

    #[test]
    fn offset_metadata_from_other_releases_is_never_mistaken_for_healthy() {
        let metadata = |problem| format!(r#"{{"topic_id":"AQEBAQEBAQEBAQEBAQEBAQ","problems":[{problem}]}}"#);
        let text = metadata(r#"{"kind":"stale_rows","cause":"column_added","fix":"snapshot"}"#);
        assert_eq!(to_offset_metadata(&topic(1), &[PROBLEM]), text);
        assert_eq!(from_offset_metadata(&topic(1), &text), Some(vec![PROBLEM]));
        assert_eq!(from_offset_metadata(&topic(1), ""), None);

        let later = metadata(r#"{"kind":"new","cause":"new","fix":"new","more":1}"#);
        let unknown = Problem { kind: Kind::Unknown, cause: Cause::Unknown, fix: Fix::Unknown };
        assert_eq!(from_offset_metadata(&topic(1), &later), Some(vec![unknown]));
    }

    #[test]
    fn offset_metadata_does_not_apply_to_a_mirror_of_the_topic() {
        assert_eq!(from_offset_metadata(&topic(2), &to_offset_metadata(&topic(1), &[PROBLEM])), None);
    }
}
