//! Why a table cannot be read or changed.

use std::{error::Error, io};

use client::escape::operands;
use datafusion::{arrow::error::ArrowError, parquet::errors::ParquetError};

use crate::sql::SqlError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TableError {
    /// A store or a temporary file. The text names the file.
    #[error("{0}")]
    Store(io::Error),
    /// A REST catalog refuses, or does not answer.
    #[error("{0}")]
    Catalog(String),
    /// The table, a file of it, or an option is not as Milena needs it.
    #[error("{0}")]
    Invalid(String),
    /// The log or the registry.
    #[error(transparent)]
    Read(#[from] SqlError),
    /// The table has the records of an earlier topic with this name.
    #[error("table '{table}' contains records from an earlier topic '{topic}' or from another cluster")]
    Recreated { table: String, topic: String },
    /// It was there a moment ago.
    #[error("the table was deleted or renamed during the write")]
    Gone,
    /// The next record is a truncate event, and the topic has several partitions.
    #[error(
        "cannot apply the truncate event at offset {offset} of partition {partition}: the topic has several \
         partitions, so it is unknown which of their records came before it"
    )]
    Truncate { table: String, partition: i32, offset: i64 },
    /// A rewrite has asked writers to wait.
    #[error("the table is paused while `milena table rewrite` runs")]
    Paused,
    /// Snapshots must expire before the next append.
    #[error("{0}")]
    MetadataFull(String),
}

impl TableError {
    /// What to do next.
    pub(crate) fn hint(&self) -> Option<String> {
        match self {
            Self::Recreated { table, .. } => Some(format!(
                "To keep its rows and continue with the new topic, run `milena table resume {}` with the same \
                 --warehouse or --catalog, and the same --namespace. Add --keep-offsets if the topic is a mirror of \
                 the earlier one.",
                operands(&[table])
            )),
            Self::Truncate { table, .. } => Some(format!(
                "The table is no longer updated. To rebuild it, run `milena table delete {}`, re-create the topic, and \
                 let Debezium take a new snapshot. Give the new topic one partition, or add t to Debezium's \
                 skipped.operations.",
                operands(&[table])
            )),
            Self::Read(error @ SqlError::Denied { .. }) => error.hint(),
            _ => None,
        }
    }
}

impl From<io::Error> for TableError {
    fn from(error: io::Error) -> Self {
        Self::Store(error)
    }
}

impl From<TableError> for SqlError {
    fn from(error: TableError) -> Self {
        if let TableError::Read(error) = error { error } else { Self::Table(error.to_string()) }
    }
}

impl From<iceberg::Error> for TableError {
    fn from(error: iceberg::Error) -> Self {
        let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
        Self::Invalid(format!("{}{cause}", error.message()))
    }
}

impl From<ArrowError> for TableError {
    fn from(error: ArrowError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<ParquetError> for TableError {
    fn from(error: ParquetError) -> Self {
        match error {
            ParquetError::External(cause) => match cause.downcast::<io::Error>() {
                Ok(error) => Self::Store(*error),
                Err(cause) => Self::Invalid(cause.to_string()),
            },
            error => Self::Invalid(error.to_string()),
        }
    }
}
