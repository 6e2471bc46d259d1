//! Detects a rollback past a rewrite.
//!
//! Iceberg's rollback keeps the current schema. A rewrite gives columns new IDs, so they read as null in all older
//! files, and a merge would store those nulls. Such a table is neither queried nor changed.
//!
//! Pure: no IO, no clock, no randomness.

use iceberg::spec::TableMetadata;

use super::{TableError, offsets::ancestry};

/// A property: the sequence number of the last snapshot that replaced columns.
pub(super) const REWRITE_SEQUENCE: &str = "milena.rewrite.sequence";

pub(super) fn check(metadata: &TableMetadata) -> Result<(), TableError> {
    let Some(rewrite) = metadata.properties().get(REWRITE_SEQUENCE).and_then(|text| text.parse::<i64>().ok()) else {
        return Ok(());
    };
    // Other engines may have committed since the rollback, so the current snapshot alone does not tell.
    let mut sequences = ancestry(metadata).map(|snapshot| snapshot.sequence_number());
    if sequences.find(|sequence| *sequence <= rewrite).is_none_or(|sequence| sequence == rewrite) {
        return Ok(());
    }
    let advice = match metadata.snapshots().find(|snapshot| snapshot.sequence_number() == rewrite) {
        Some(snapshot) => format!("set its current snapshot to {} or a descendant of it", snapshot.snapshot_id()),
        None => "set its current snapshot to one from after the rewrite".to_owned(),
    };
    Err(TableError::Invalid(format!(
        "the table was rolled back past a rewrite, so its files do not match its columns; {advice}, or restore a \
         metadata file from before the rewrite"
    )))
}
