//! Reads the files of a table as if it had other columns. Rewrites store the result, and queries use it directly.
//!
//! Each row is decoded again, from its `kafka_value` or else from its columns, by the code that decodes records. So it
//! gets the `kafka_error` and `kafka_value` that it would have got from the log. Its other `kafka_` columns are copied.

use std::sync::Arc;

use datafusion::arrow::{
    array::{ArrayRef, AsArray as _, RecordBatch, StringBuilder},
    datatypes::{Fields, Int32Type, Int64Type, Schema, SchemaRef},
};
use registry::codec::Part;

use super::{
    Columns, Entry, Reader, Route, TableError,
    backfill::Backfill,
    by_name,
    census::{Census, Target},
};
use crate::{
    rows::{
        Headers, Pushed, Rows,
        columns::Type,
        declared::AddedDefault,
        decode::{Decoder, Record},
        layout::{Layout, Meta, Values},
        stored::{PAYLOAD, Rebuild, SCHEMA, StoredRows, bytes_of},
    },
    sql::{Access, SqlError, User},
};

/// How many schema IDs are looked up for a table of undecoded values, in one append or one count of its rows. Bytes
/// that begin like an ID by chance can name millions.
pub(super) const SPECULATIVE_LOOKUPS: usize = 100;

/// The schema registry, as one user sees it for one topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Registry<'a> {
    /// `None` if the decoder already has all schemas.
    pub(crate) user: Option<&'a User>,
    pub(crate) access: Access,
    pub(crate) topic: &'a str,
}

impl Registry<'_> {
    async fn prepare<'a>(
        self,
        record: &Record<'a, impl Headers<'a>>,
        part: Part,
        decoder: &mut Decoder,
    ) -> Result<(), SqlError> {
        let Some(user) = self.user else { return Ok(()) };
        user.schemas.prepare((self.access, self.topic), record, part, decoder).await
    }

    /// Gets the schemas that the originals of some rows name.
    pub(super) async fn prepare_rows(self, rows: &StoredRows, decoder: &mut Decoder) -> Result<(), SqlError> {
        for row in 0..rows.len() {
            if let Some(value) = rows.original(row) {
                self.prepare(&value.record(), Part::Value, decoder).await?;
            }
        }
        Ok(())
    }

    /// The same for undecoded values, which must not depend on the registry. Each lookup is taken from `lookups`.
    pub(super) async fn speculate(self, rows: &StoredRows, decoder: &mut Decoder, lookups: &mut usize) {
        for row in 0..rows.len() {
            let Some(value) = rows.original(row).filter(|_| *lookups > 0) else { continue };
            if decoder.lacks(&value.record(), Part::Value).is_some() {
                let failed = self.prepare(&value.record(), Part::Value, decoder).await.is_err();
                *lookups = if failed { 0 } else { *lookups - 1 };
            }
        }
    }
}

/// Turns batches of a table's files into rows of its layout.
#[derive(Clone, Debug)]
pub(super) struct Loader {
    layout: Arc<Layout>,
    route: Route,
    /// What to read.
    pub(super) schema: SchemaRef,
}

impl Loader {
    pub(super) fn new(columns: &Columns) -> Result<Self, TableError> {
        let (layout, schema) = (Layout::of_table(columns.mode(), columns.values.clone()), columns.arrow()?);
        let route = Route::new(schema.fields(), &columns.naming(&layout), by_name);
        Ok(Self { layout: Arc::new(layout), route, schema })
    }

    pub(super) fn load(&self, batch: &RecordBatch) -> Result<StoredRows, TableError> {
        Ok(StoredRows::new(&self.layout, &self.route.batch(batch, &self.layout.schema())?))
    }
}

/// Whether the columns hold Kafka Connect's envelope, as in a table of an earlier release.
pub(crate) fn has_envelopes(values: &Values) -> bool {
    let Values::Decoded(Type::Struct(fields)) = values else { return false };
    let is_schema = matches!(fields.get(SCHEMA), Some(Type::Struct(schema)) if schema.contains_key("type"));
    is_schema && fields.contains_key(PAYLOAD)
}

/// From the columns of a table to those of a target.
#[derive(Clone, Debug)]
pub(crate) struct Conversion {
    loader: Loader,
    rebuild: Rebuild,
    /// Whether keys may have been stored undecoded.
    decodes_keys: bool,
    backfills: Vec<Backfill>,
    /// The columns that they change.
    backfilled: Vec<String>,
    is_resumed: bool,
    layout: Arc<Layout>,
    /// The columns of `layout` that are decoded again, and those of the files that are copied.
    decoded: Vec<usize>,
    copied: Vec<usize>,
    /// From the decoded and copied columns to `schema`.
    route: Route,
    pub(crate) schema: SchemaRef,
}

impl Conversion {
    /// `None` if the files are already right for the target.
    pub(crate) fn needed(old: &Columns, target: &Target, census: &Census) -> Result<Option<Self>, TableError> {
        target.needs_rewrite().then(|| Self::new(old, target, census)).transpose()
    }

    pub(super) fn new(old: &Columns, target: &Target, census: &Census) -> Result<Self, TableError> {
        let (loader, new) = (Loader::new(old)?, &target.columns);
        let (layout, schema) = (Layout::of_table(new.mode(), new.values.clone()), new.arrow()?);
        let is_retyped = old.typing != new.typing;
        let rebuild = if is_retyped && has_envelopes(&old.values) {
            Rebuild::Envelope
        } else if !census.sample.has_declared() {
            Rebuild::Json
        } else if let (true, Values::Decoded(to)) = (is_retyped || target.grown.replaces, &new.values) {
            // Declared types only widen, so the replaced columns have values that were stored without their schema.
            Rebuild::Redeclared { to: to.clone(), includes_json: is_retyped }
        } else {
            Rebuild::Typed
        };
        let redone = [Meta::Error, Meta::Value].map(Meta::name);
        let mut decoded = Vec::from_iter(0..layout.field_count());
        for name in redone {
            decoded.push(layout.schema().index_of(name)?);
        }
        let (stored, naming) = (loader.schema.fields(), new.naming(&layout));
        let is_copied = |name: &str| old.is_meta(name) && !redone.contains(&name);
        let copied = (0..stored.len()).filter(|index| is_copied(stored[*index].name())).collect::<Vec<_>>();
        let sources = decoded.iter().map(|index| &naming[*index]).chain(copied.iter().map(|index| &stored[*index]));
        let route = Route::new(&sources.cloned().collect::<Fields>(), schema.fields(), by_name);
        let backfilled = census.backfills.iter().flat_map(|backfill| backfill.fields(new.mode(), &new.values));
        Ok(Self {
            backfills: census.backfills.clone(),
            backfilled: backfilled.map(|index| naming[index].name().clone()).collect(),
            is_resumed: old.is_meta(Meta::Generation.name()),
            decodes_keys: is_retyped || !loader.layout.is_decoded() && layout.is_decoded(),
            loader,
            rebuild,
            layout: Arc::new(layout),
            decoded,
            copied,
            route,
            schema,
        })
    }

    /// The columns to read from the files.
    pub(crate) fn stored_schema(&self) -> &SchemaRef {
        &self.loader.schema
    }

    /// Whether a column gets values that the statistics of its files do not include.
    pub(crate) fn backfills(&self, column: &str) -> bool {
        self.backfilled.iter().any(|name| name == column)
    }

    /// Whether some of these columns of the target may differ from what a file has, or come with other errors.
    pub(crate) fn affects(&self, wanted: &Schema, file: &Entry) -> bool {
        wanted.fields().iter().any(|field| match field.name().as_str() {
            name if name == Meta::Error.name() || name == Meta::Value.name() => true,
            name if self.backfills(name) => true,
            name if name == Meta::Key.name() => self.decodes_keys,
            name if self.copied.iter().any(|index| self.loader.schema.field(*index).name() == name) => false,
            // Fields are compared with their IDs, which change with the type.
            _ => file.rows_with_errors != Some(0) || !self.loader.schema.fields().iter().any(|stored| stored == field),
        })
    }
}

/// Applies a conversion to one file after another.
pub(crate) struct Converter {
    conversion: Arc<Conversion>,
    decoder: Decoder,
    /// For each backfill.
    defaults: Vec<Vec<AddedDefault>>,
    rows: Rows,
    batch_bytes: usize,
    /// A batch of the file, and its next row. Decoded rows can be much larger than stored ones.
    current: Option<(RecordBatch, StoredRows, usize)>,
}

impl Converter {
    pub(crate) fn new(conversion: Arc<Conversion>, decoder: Decoder, batch_bytes: usize) -> Result<Self, TableError> {
        let rows = Rows::new(Arc::clone(&conversion.layout), &conversion.decoded)?;
        let defaults = conversion.backfills.iter().map(|backfill| backfill.defaults(&decoder)).collect();
        Ok(Self { conversion, decoder, defaults, rows, batch_bytes, current: None })
    }

    /// The next rows of a reader that was opened with [`Conversion::stored_schema`].
    pub(crate) async fn next(
        &mut self,
        reader: &mut Reader,
        registry: Registry<'_>,
    ) -> Result<Option<RecordBatch>, TableError> {
        let (batch, stored, first) = match self.current.take() {
            Some(current) => current,
            None => {
                let Some(batch) = reader.next().await? else { return Ok(None) };
                let mut stored = self.conversion.loader.load(&batch)?;
                stored.prepare_rebuild()?;
                if self.conversion.layout.is_decoded() {
                    registry.prepare_rows(&stored, &mut self.decoder).await?;
                }
                (batch, stored, 0)
            }
        };
        let mut end = first;
        while end < stored.len() && (end == first || self.rows.bytes() < self.batch_bytes) {
            self.push(&batch, &stored, end).map_err(|why| cannot_convert(&batch, end, &why))?;
            end += 1;
        }
        let decoded = self.rows.finish()?;
        let copied = batch.slice(first, end - first).project(&self.conversion.copied)?;
        let mut columns = [decoded.columns(), copied.columns()].concat();
        let fields = decoded.schema_ref().fields().iter().chain(copied.schema_ref().fields());
        let schema = Schema::new(fields.cloned().collect::<Fields>());
        if self.conversion.decodes_keys {
            let index = schema.index_of(Meta::Key.name())?;
            columns[index] = self.decode_keys(&columns[index], registry).await?;
        }
        let converted = RecordBatch::try_new(Arc::new(schema), columns)?;
        assert_eq!(converted.num_rows(), end - first, "each stored row becomes one row");
        self.current = (end < stored.len()).then_some((batch, stored, end));
        tokio::task::yield_now().await;
        Ok(Some(self.conversion.route.batch(&converted, &self.conversion.schema)?))
    }

    /// The rebuilt value of a row with the defaults that it lacks, if it lacks any.
    fn with_defaults(&self, batch: &RecordBatch, row: usize, value: &[u8]) -> Option<String> {
        let backfills = self.conversion.backfills.iter().zip(&self.defaults);
        let due = backfills.filter(|(backfill, _)| backfill.covers(batch, row, self.conversion.is_resumed));
        let mut filled = None::<String>;
        for default in due.flat_map(|(_, defaults)| defaults) {
            filled = default.fill(filled.as_ref().map_or(value, String::as_bytes)).or(filled);
        }
        filled
    }

    /// Fails rather than lose something that the row has.
    fn push(&mut self, batch: &RecordBatch, stored: &StoredRows, row: usize) -> Result<(), String> {
        if let Some(value) = stored.original(row) {
            let filled = value.record().value.and_then(|bytes| self.with_defaults(batch, row, bytes));
            let value = filled.as_ref().map_or(value, |text| stored.with_value(row, Some(text.as_bytes())));
            let pushed = self.rows.push(&value.record(), &mut self.decoder);
            // Without its schema, the original would be no substitute for the columns.
            if pushed != Pushed::Fits && self.conversion.loader.layout.is_decoded() && stored.has_fields(row) {
                value.check(&mut self.decoder)?;
            }
        } else if stored.is_tombstone(row) {
            self.rows.push(&stored.with_value(row, None).record(), &mut self.decoder);
        } else {
            let text = stored.rebuild(row, &self.conversion.rebuild, &self.decoder).map_err(|why| why.to_string())?;
            let text = self.with_defaults(batch, row, text.as_bytes()).unwrap_or(text);
            self.rows.push(&stored.with_value(row, Some(text.as_bytes())).record(), &mut self.decoder);
        }
        Ok(())
    }

    async fn decode_keys(&mut self, keys: &ArrayRef, registry: Registry<'_>) -> Result<ArrayRef, TableError> {
        let (mut decoded, mut text) = (StringBuilder::new(), String::new());
        for key in keys.as_string::<i32>() {
            let bytes = key.map(bytes_of);
            let headers = std::iter::empty();
            let record = Record { partition: 0, offset: 0, timestamp: -1, key: bytes.as_deref(), value: None, headers };
            registry.prepare(&record, Part::Key, &mut self.decoder).await?;
            decoded.append_option(self.decoder.key(&record, &mut text));
        }
        Ok(Arc::new(decoded.finish()))
    }
}

fn cannot_convert(batch: &RecordBatch, row: usize, why: &str) -> TableError {
    let partition = batch[Meta::Partition.name()].as_primitive::<Int32Type>().value(row);
    let offset = batch[Meta::Offset.name()].as_primitive::<Int64Type>().value(row);
    TableError::Invalid(format!("cannot decode the row at offset {offset} of partition {partition} again: {why}"))
}
