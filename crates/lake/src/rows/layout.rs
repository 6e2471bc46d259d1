//! The columns of a table: the fields of the value, and then those of the record itself.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};

use super::{
    change::Mode,
    columns::{Type, Widening, arrow_fields},
};

/// How values become columns.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Values {
    /// They stay bytes, and so do keys and headers.
    Raw,
    /// One column `value`.
    Text,
    Bytes,
    /// A column for each field of a struct. Any other type is one column `value`.
    Decoded(Type),
}

/// A column of the record itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meta {
    Partition,
    Offset,
    Timestamp,
    Key,
    Headers,
    Tombstone,
    Error,
    Value,
    /// The identity of a row within its partition. Only keyed tables have it.
    KeyBytes,
    /// Only in tables that were resumed with a re-created topic.
    Generation,
}

impl Meta {
    /// The columns that every table has.
    pub(crate) const ALL: [Self; 8] = [
        Self::Partition,
        Self::Offset,
        Self::Timestamp,
        Self::Key,
        Self::Headers,
        Self::Tombstone,
        Self::Error,
        Self::Value,
    ];

    /// The columns of an Iceberg table in this mode.
    pub(crate) fn of_table(mode: Mode) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain(mode.is_keyed().then_some(Self::KeyBytes))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Partition => "kafka_partition",
            Self::Offset => "kafka_offset",
            Self::Timestamp => "kafka_timestamp",
            Self::Key => "kafka_key",
            Self::Headers => "kafka_headers",
            Self::Tombstone => "kafka_tombstone",
            Self::Error => "kafka_error",
            Self::Value => "kafka_value",
            Self::KeyBytes => "kafka_key_bytes",
            Self::Generation => "kafka_generation",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    Field(usize),
    Meta(Meta),
}

#[derive(Debug)]
pub(crate) struct Layout {
    /// In Debezium mode, these are the fields of `after`.
    pub(crate) values: Values,
    pub(crate) mode: Mode,
    /// The `kafka_generation` of the records. Without that column, it is 0.
    pub(super) generation: i32,
    meta: Vec<Meta>,
    schema: SchemaRef,
}

impl Layout {
    /// One row for each record.
    pub(crate) fn new(values: Values) -> Self {
        Self::of_view(Mode::Append, values)
    }

    /// The columns that SQL shows in this mode.
    fn of_view(mode: Mode, values: Values) -> Self {
        Self::with_meta(mode, values, Meta::ALL.to_vec())
    }

    /// The columns of an Iceberg table in this mode. `values` come from `Sample::for_mode`.
    pub(crate) fn of_table(mode: Mode, values: Values) -> Self {
        Self::with_meta(mode, values, Meta::of_table(mode).collect())
    }

    fn with_meta(mode: Mode, values: Values, mut meta: Vec<Meta>) -> Self {
        let taken = meta.iter().map(|meta| meta.name()).collect::<Vec<_>>();
        let single = |of: &Type| vec![Field::new("value", of.arrow(), true)];
        let mut fields = match &values {
            Values::Raw => Vec::new(),
            Values::Text => single(&Type::Text),
            Values::Bytes => single(&Type::Bytes),
            Values::Decoded(Type::Struct(fields)) => arrow_fields(fields, &taken),
            Values::Decoded(other) => single(other),
        };
        meta.retain(|meta| values != Values::Raw || *meta != Meta::Error);
        let mut layout = Self { values, mode, generation: 0, meta, schema: Arc::new(Schema::empty()) };
        fields.extend(layout.meta.iter().map(|meta| {
            let is_optional = !matches!(meta, Meta::Partition | Meta::Offset | Meta::Tombstone);
            Field::new(meta.name(), layout.type_of(*meta).arrow(), is_optional)
        }));
        layout.schema = Arc::new(Schema::new(fields));
        layout
    }

    pub(crate) fn widened(&self, widenings: &[Widening]) -> Self {
        let mut values = self.values.clone();
        if let Values::Decoded(whole) = &mut values {
            widenings.iter().for_each(|Widening { path, to }| whole.widen(path, to));
        }
        Self { generation: self.generation, ..Self::with_meta(self.mode, values, self.meta.clone()) }
    }

    /// Adds `kafka_generation` as the last column, unless the generation is 0.
    pub(crate) fn with_generation(mut self, generation: i32) -> Self {
        assert_eq!(self.generation, 0, "the layout already has a generation");
        if generation == 0 {
            return self;
        }
        self.meta.push(Meta::Generation);
        Self { generation, ..Self::with_meta(self.mode, self.values, self.meta) }
    }

    /// What it needs for the values of a schema that its sample lacked, if anything.
    pub(crate) fn widening_for(&self, declared: &Type) -> Option<Widening> {
        let widening = Widening { path: Vec::new(), to: self.mode.row_type(declared.clone()) };
        (self.widened(std::slice::from_ref(&widening)).values != self.values).then_some(widening)
    }

    /// The columns of a keyed view, given those of all records. They never include `kafka_generation`.
    pub(crate) fn keyed_view(&self, mode: Mode) -> Self {
        let values = match (mode, self.values.clone()) {
            (Mode::Debezium, Values::Decoded(event)) if let row @ Type::Struct(_) = mode.row_type(event.clone()) => {
                Values::Decoded(row)
            }
            (Mode::Debezium, _) => Values::Decoded(Type::Struct(Default::default())),
            (_, values) => values,
        };
        Self::of_view(mode, values)
    }

    /// How many columns come from the value. The `kafka_` columns follow them.
    pub(crate) fn field_count(&self) -> usize {
        self.schema.fields().len() - self.meta.len()
    }

    pub(crate) fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    pub(crate) fn is_raw(&self) -> bool {
        matches!(self.values, Values::Raw)
    }

    pub(crate) fn is_decoded(&self) -> bool {
        matches!(self.values, Values::Decoded(_))
    }

    pub(super) fn column(&self, index: usize) -> Column {
        match index.checked_sub(self.field_count()) {
            Some(index) => Column::Meta(self.meta[index]),
            None => Column::Field(index),
        }
    }

    pub(crate) fn type_of(&self, meta: Meta) -> Type {
        match meta {
            Meta::Partition | Meta::Generation => Type::Int,
            Meta::Offset => Type::Long,
            Meta::Timestamp => Type::Timestamp { is_local: false },
            Meta::Key if self.is_raw() => Type::Bytes,
            Meta::Key | Meta::Error => Type::Text,
            Meta::Headers if self.is_raw() => {
                let header = [("name".to_owned(), Type::Text), ("value".to_owned(), Type::Bytes)];
                Type::List(Box::new(Type::Struct(header.into_iter().collect())))
            }
            Meta::Headers => Type::Map(Box::new(Type::Text)),
            Meta::Tombstone => Type::Bool,
            Meta::Value | Meta::KeyBytes => Type::Bytes,
        }
    }
}
