//! Reads the files of a table as if it had other columns. Rewrites store the result, and queries use it directly.
//!
//! Each row is decoded again, from its `kafka_value` or else from its columns, by the code that decodes records. So it
//! gets the `kafka_error` and `kafka_value` that it would have got from the log. Its other `kafka_` columns are copied,
//! and `preserve` keeps what other engines have written.

use std::sync::Arc;

use datafusion::arrow::{
    array::{Array as _, ArrayRef, AsArray as _, LargeBinaryArray, RecordBatch, StringArray, StringBuilder},
    datatypes::{Fields, Int32Type, Int64Type, Schema, SchemaRef},
};
use registry::codec::Part;

use super::{
    Columns, Entry, Reader, Route, TableError,
    backfill::Backfill,
    by_name,
    census::{Census, Target},
    preserve::Merger,
};
use crate::{
    rows::{
        Headers, Pushed, Rows,
        change::UNDECODABLE_KEY,
        columns::Type,
        declared::{AddedDefault, Typing},
        decode::{Decoder, Record},
        layout::{Layout, Meta, Values},
        stored::{PAYLOAD, Rebuild, SCHEMA, StoredRows, bytes_of},
    },
    sql::{Access, SqlError, User},
};

/// How many schema IDs are looked up for a table of undecoded values, in one append or one count of its rows. Bytes
/// that begin like an ID by chance can name millions.
pub(super) const SPECULATIVE_LOOKUPS: usize = 100;

const EARLIER_SCHEMA: &str = "its schema ID belongs to an earlier topic, which may have had another registry";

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
    /// That of the current topic.
    generation: i32,
    /// What to read.
    pub(super) schema: SchemaRef,
}

impl Loader {
    pub(super) fn new(columns: &Columns, generation: i32) -> Result<Self, TableError> {
        let (layout, schema) = (Layout::of_table(columns.mode(), columns.values.clone()), columns.arrow()?);
        let route = Route::new(schema.fields(), &columns.naming(&layout), by_name);
        Ok(Self { layout: Arc::new(layout), route, generation, schema })
    }

    pub(super) fn load(&self, batch: &RecordBatch) -> Result<StoredRows, TableError> {
        let mut rows = StoredRows::new(&self.layout, &self.route.batch(batch, &self.layout.schema())?);
        if let Some(generations) = batch.column_by_name(Meta::Generation.name()).filter(|_| self.generation > 0) {
            let generations = generations.as_primitive::<Int32Type>().iter();
            rows.set_earlier(generations.map(|generation| generation.unwrap_or(0) < self.generation).collect());
        }
        Ok(rows)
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
    /// The columns of values that the table has both before and after.
    preserved: Vec<String>,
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
    pub(crate) fn needed(
        old: &Columns,
        target: &Target,
        census: &Census,
        generation: i32,
    ) -> Result<Option<Self>, TableError> {
        target.needs_rewrite().then(|| Self::new(old, target, census, generation)).transpose()
    }

    pub(super) fn new(old: &Columns, target: &Target, census: &Census, generation: i32) -> Result<Self, TableError> {
        let (loader, new) = (Loader::new(old, generation)?, &target.columns);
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
        let is_foreign = |name: &str| old.has_same_kind(new) && old.foreign().any(|column| column.name == name);
        let is_copied = |name: &str| old.is_meta(name) && !redone.contains(&name) || is_foreign(name);
        let keeps_names = old.has_same_kind(new) && !matches!(rebuild, Rebuild::Envelope);
        let is_preserved =
            |name: &&String| keeps_names && !old.is_meta(name) && !is_foreign(name) && schema.index_of(name).is_ok();
        let preserved = stored.iter().map(|field| field.name()).filter(is_preserved).cloned().collect();
        let copied = (0..stored.len()).filter(|index| is_copied(stored[*index].name())).collect::<Vec<_>>();
        let sources = decoded.iter().map(|index| &naming[*index]).chain(copied.iter().map(|index| &stored[*index]));
        let route = Route::new(&sources.cloned().collect::<Fields>(), schema.fields(), by_name);
        let backfilled = census.backfills.iter().flat_map(|backfill| backfill.fields(new.mode(), &new.values));
        Ok(Self {
            backfills: census.backfills.clone(),
            backfilled: backfilled.map(|index| naming[index].name().clone()).collect(),
            is_resumed: old.is_meta(Meta::Generation.name()),
            decodes_keys: is_retyped || !loader.layout.is_decoded() && layout.is_decoded(),
            preserved,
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
            columns[index] = self.decode_keys(&columns[index], &stored, first, registry).await?;
        }
        let converted = RecordBatch::try_new(Arc::new(schema), columns)?;
        assert_eq!(converted.num_rows(), end - first, "each stored row becomes one row");
        let converted = self.conversion.route.batch(&converted, &self.conversion.schema)?;
        let converted = self.preserve(converted, &batch.slice(first, end - first), &stored, first)?;
        self.current = (end < stored.len()).then_some((batch, stored, end));
        tokio::task::yield_now().await;
        Ok(Some(converted))
    }

    /// Restores the stored cells and originals that decoding has not reproduced. `old` starts at the row `first`.
    fn preserve(
        &self,
        converted: RecordBatch,
        old: &RecordBatch,
        stored: &StoredRows,
        first: usize,
    ) -> Result<RecordBatch, TableError> {
        let (rows, originals) = (0..old.num_rows(), old[Meta::Value.name()].as_binary::<i64>());
        let opaque = rows.clone().map(|row| stored.opaque(first + row).filter(|_| self.conversion.layout.is_decoded()));
        let opaque = opaque.collect::<Vec<_>>();
        if originals.null_count() == originals.len() && opaque.iter().all(Option::is_none) {
            return Ok(converted);
        }
        let is_redecoded = rows.clone().map(|row| originals.is_valid(row) && opaque[row].is_none()).collect();
        let mut merger = Merger::new(is_redecoded, old, &converted);
        for backfill in &self.conversion.backfills {
            let covered = rows.clone().map(|row| backfill.covers(old, row, self.conversion.is_resumed));
            merger.defaults.push((backfill.column_paths(&self.conversion.layout), covered.collect()));
        }
        let (schema, mut columns) = (converted.schema(), converted.columns().to_vec());
        for name in &self.conversion.preserved {
            let (index, field) = (schema.index_of(name)?, old.schema_ref().field_with_name(name)?);
            columns[index] = merger.column(&[], field, &old[name.as_str()], schema.field(index), &columns[index])?;
            if let Some(row) = merger.lost {
                let why = format!("column '{name}' gets another type, but has a value that kafka_value lacks");
                return Err(cannot_convert(old, row, &why));
            }
        }
        let values = converted[Meta::Value.name()].as_binary::<i64>().iter().enumerate();
        let values =
            values.map(|(row, new)| opaque[row].or(new).or_else(|| merger.differs[row].then(|| originals.value(row))));
        columns[schema.index_of(Meta::Value.name())?] = Arc::new(values.collect::<LargeBinaryArray>());
        let [old_errors, new_errors] = [old, &converted].map(|batch| batch[Meta::Error.name()].as_string::<i32>());
        let errors = old_errors.iter().zip(new_errors).zip(&opaque).map(|((old, new), opaque)| match opaque {
            None => new,
            Some(_) if self.conversion.loader.layout.is_decoded() => old,
            Some(_) => Some(EARLIER_SCHEMA),
        });
        columns[schema.index_of(Meta::Error.name())?] = Arc::new(errors.collect::<StringArray>());
        Ok(RecordBatch::try_new(schema, columns)?)
    }

    /// Converts a row from its columns alone. [`Self::preserve`] adds its original.
    fn push_opaque(
        &mut self,
        batch: &RecordBatch,
        stored: &StoredRows,
        row: usize,
        original: &[u8],
    ) -> Result<(), String> {
        if !self.conversion.layout.is_decoded() {
            self.rows.push(&stored.with_value(row, Some(original)).record(), &mut self.decoder);
            return Ok(());
        }
        let has_columns = self.conversion.loader.layout.is_decoded() && stored.has_fields(row);
        let text = has_columns.then(|| stored.rebuild(row, &self.conversion.rebuild, &self.decoder));
        let text = text.transpose().map_err(|why| why.to_string())?;
        let text = text.map(|text| self.with_defaults(batch, row, text.as_bytes()).unwrap_or(text));
        match self.rows.push(&stored.with_value(row, text.as_ref().map(String::as_bytes)).record(), &mut self.decoder) {
            Pushed::Fits => Ok(()),
            Pushed::Misfit(why) if why == UNDECODABLE_KEY => Ok(()),
            _ => Err(format!("its columns do not fit the new types, and {EARLIER_SCHEMA}")),
        }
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
        } else if let Some(original) = stored.opaque(row) {
            self.push_opaque(batch, stored, row, original)?;
        } else if stored.is_tombstone(row) {
            self.rows.push(&stored.with_value(row, None).record(), &mut self.decoder);
        } else {
            let text = stored.rebuild(row, &self.conversion.rebuild, &self.decoder).map_err(|why| why.to_string())?;
            let text = self.with_defaults(batch, row, text.as_bytes()).unwrap_or(text);
            self.rows.push(&stored.with_value(row, Some(text.as_bytes())).record(), &mut self.decoder);
        }
        Ok(())
    }

    /// `keys` start at the row `first`. Those that cannot be decoded keep their text.
    async fn decode_keys(
        &mut self,
        keys: &ArrayRef,
        stored: &StoredRows,
        first: usize,
        registry: Registry<'_>,
    ) -> Result<ArrayRef, TableError> {
        let (mut decoded, mut text) = (StringBuilder::new(), String::new());
        for (row, key) in (first..).zip(keys.as_string::<i32>()) {
            let bytes = key.map(bytes_of);
            let headers = std::iter::empty();
            let record = Record { partition: 0, offset: 0, timestamp: -1, key: bytes.as_deref(), value: None, headers };
            let may_decode = match record.framed(Part::Key) {
                Some(_) => !stored.is_earlier(row),
                None => self.decoder.typing() == Typing::Declared,
            };
            if may_decode {
                registry.prepare(&record, Part::Key, &mut self.decoder).await?;
                decoded.append_option(self.decoder.decoded_key(&record, &mut text).or(key));
            } else {
                decoded.append_option(key);
            }
        }
        Ok(Arc::new(decoded.finish()))
    }
}

fn cannot_convert(batch: &RecordBatch, row: usize, why: &str) -> TableError {
    let partition = batch[Meta::Partition.name()].as_primitive::<Int32Type>().value(row);
    let offset = batch[Meta::Offset.name()].as_primitive::<Int64Type>().value(row);
    TableError::Invalid(format!("cannot decode the row at offset {offset} of partition {partition} again: {why}"))
}
