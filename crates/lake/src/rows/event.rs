//! Reads what a Debezium change event says besides its row, without decoding the rest.

use std::{fmt::Write as _, sync::Arc};

use schema::{Full, Nested, Scalar, Sink};
use serde::{Deserialize, Serialize};

use super::{
    change::Operation,
    columns::{FIELDS_MAX, NAME_MAX},
    debezium::AFTER,
    decode::RowSink,
    source_table::SourceTable,
};

/// The header of a create event that results from changing a row's key.
pub(super) const OLD_KEY_HEADER: &[u8] = b"__debezium.oldkey";

/// The header whose value changes whenever the connector restarts.
pub(super) const RUN_ID_HEADER: &[u8] = b"__debezium.context.runId";

const SOURCE: &str = "source";

/// Positions and table names that differ only after this many bytes count as equal.
const SOURCE_BYTES_MAX: usize = 200;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Event<'a> {
    /// `None` for incremental snapshots too: their events do not tell when all rows have been read.
    pub(crate) snapshot: Option<SnapshotEvent<'a>>,
    /// Empty if the event does not name its table.
    pub(crate) table_name: &'a str,
    /// Only for events that have a row or a schema.
    pub(crate) table: Option<&'a Arc<SourceTable>>,
    /// The names of the key's fields.
    pub(crate) key_fields: Option<&'a String>,
    pub(crate) is_key_undecodable: bool,
    pub(crate) has_old_key: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotEvent<'a> {
    pub(crate) marker: Marker,
    /// The position in the database's log, as far as the connector reports it.
    pub(crate) position: &'a str,
    /// A hash of the connector's run ID, which older releases of Debezium do not send.
    pub(crate) connector_run: Option<u32>,
}

/// The place of an event in the snapshot of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Marker {
    First,
    Middle,
    /// The first or a middle one. MongoDB's connector marks only the last event.
    Unmarked,
    Last,
}

impl Marker {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "first" | "first_in_data_collection" => Some(Self::First),
            "true" => Some(Self::Middle),
            "last" | "last_in_data_collection" => Some(Self::Last),
            _ => None,
        }
    }
}

/// The buffers behind an [`Event`], which consecutive events share.
#[derive(Debug, Default)]
pub(super) struct Details {
    marker: Option<Marker>,
    position: String,
    table_name: String,
    is_collection: bool,
    table: Option<Arc<SourceTable>>,
    is_declared: bool,
    has_row: bool,
    /// Without a schema: the row's field names, each followed by a NUL, and those from which `table` was built.
    names: String,
    built_from: Option<String>,
}

impl Details {
    fn clear(&mut self) {
        (self.marker, self.is_collection, self.is_declared, self.has_row) = (None, false, false, false);
        [&mut self.position, &mut self.table_name, &mut self.names].into_iter().for_each(String::clear);
    }

    pub(super) fn forget_snapshot(&mut self) {
        self.marker = None;
    }

    pub(super) fn event(&mut self) -> Event<'_> {
        if self.has_row && self.built_from.as_ref() != Some(&self.names) {
            self.table = Some(Arc::new(SourceTable::of_names(self.names.split_terminator('\0'))));
            self.built_from = Some(self.names.clone());
        }
        let marker =
            self.marker.map(|it| if self.is_collection && it == Marker::Middle { Marker::Unmarked } else { it });
        let snapshot = marker.map(|marker| SnapshotEvent { marker, position: &self.position, connector_run: None });
        let table = self.table.as_ref().filter(|_| self.has_row || self.is_declared);
        Event { snapshot, table_name: &self.table_name, table, ..Event::default() }
    }
}

/// The part of an event that the decoder is in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Field {
    #[default]
    Other,
    Operation,
    Row,
    Source,
    Marker,
    Position,
    Table,
}

/// Asks for few fields, so the decoder skips the rest.
#[derive(Default)]
pub(super) struct Probe<'a> {
    depth: usize,
    is_record: bool,
    field: Field,
    pub(super) is_null: bool,
    pub(super) operation: Option<Operation>,
    /// Whether the operation is `r`, which snapshots use.
    pub(super) is_read: bool,
    details: Option<&'a mut Details>,
}

impl<'a> Probe<'a> {
    pub(super) fn with_details(details: &'a mut Details) -> Self {
        details.clear();
        Self { details: Some(details), ..Self::default() }
    }
}

fn push_bounded(out: &mut String, value: Scalar<'_>) {
    match value {
        Scalar::Text(text) | Scalar::Number(text) => out.push_str(&text[..text.floor_char_boundary(SOURCE_BYTES_MAX)]),
        Scalar::Long(number) => _ = write!(out, "{number}"),
        _ => return,
    }
    out.push(' ');
    out.truncate(out.floor_char_boundary(SOURCE_BYTES_MAX));
}

impl Sink for Probe<'_> {
    fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full> {
        match (self.depth, self.field, value, &mut self.details) {
            (0, _, Scalar::Null, _) => self.is_null = true,
            (1, Field::Operation, Scalar::Text(code), _) if self.is_record => {
                (self.operation, self.is_read) = (Some(Operation::parse(code)), code == "r");
            }
            (2, Field::Marker, Scalar::Text(text), Some(details)) => details.marker = Marker::parse(text),
            (2, Field::Position, _, Some(details)) => push_bounded(&mut details.position, value),
            (2, Field::Table, _, Some(details)) => push_bounded(&mut details.table_name, value),
            _ => {}
        }
        Ok(())
    }

    fn begin(&mut self, nested: Nested) -> Result<(), Full> {
        self.is_record |= self.depth == 0 && nested != Nested::List;
        if let (1, Field::Row, Some(details)) = (self.depth, self.field, &mut self.details) {
            details.has_row = nested != Nested::List;
        }
        self.depth += 1;
        Ok(())
    }

    fn field(&mut self, name: &str) -> Result<bool, Full> {
        let wanted = match (self.depth, &mut self.details) {
            (1, _) if name == Operation::FIELD => Field::Operation,
            (1, Some(details)) if name == AFTER && !details.is_declared => Field::Row,
            (1, Some(_)) if name == SOURCE => Field::Source,
            (2, Some(details)) if self.field == Field::Row => {
                if details.names.len() + name.len() < FIELDS_MAX * NAME_MAX {
                    details.names.extend([name, "\0"]);
                }
                return Ok(false);
            }
            // Timestamps would not do for the position: each chunk of a parallel snapshot has its own.
            (2, Some(details)) if self.field != Field::Operation => match name {
                "snapshot" => Field::Marker,
                "lsn" | "commit_lsn" | "scn" | "file" | "pos" => Field::Position,
                "db" | "schema" | "table" | "collection" => {
                    details.is_collection |= name == "collection";
                    Field::Table
                }
                _ => return Ok(false),
            },
            _ => return Ok(false),
        };
        self.field = wanted;
        Ok(true)
    }

    fn end(&mut self, _: Nested) -> Result<(), Full> {
        self.depth -= 1;
        Ok(())
    }
}

impl RowSink for Probe<'_> {
    fn undo_row(&mut self) {
        *self = self.details.take().map_or_else(Self::default, Self::with_details);
    }

    #[inline]
    fn declare(&mut self, table: &Arc<SourceTable>) {
        let Some(details) = &mut self.details else { return };
        details.is_declared = true;
        if !details.table.as_ref().is_some_and(|known| Arc::ptr_eq(known, table)) {
            (details.table, details.built_from) = (Some(Arc::clone(table)), None);
        }
    }
}
