//! A query sees a table with the types of all its records, including those that are only in the log. If that would
//! take a rewrite, the files are converted as they are read.

use std::{collections::BTreeSet, sync::Arc};

use client::cluster::Topic;
use datafusion::arrow::{
    array::{AsArray as _, RecordBatch},
    datatypes::{Int32Type, Int64Type, SchemaRef},
};
use roaring::RoaringBitmap;

use super::{
    Access, SqlError,
    run::Run,
    scan::{Output, Source},
    stored::Stored,
};
use crate::{
    drift::NUMBERS_AS_TEXT,
    rows::{
        change::Mode,
        debezium::{AFTER, events_of, has_document},
        decode::Decoder,
        layout::{Layout, Meta, Values},
        sample::{Sample, StoredNumbers},
    },
    table::{Census, Conversion, Converter, Entry, NUMBERS_CHECKED, Offsets, Reader, Registry},
};

/// How many files at each end of a table are sampled for what its strings hold.
const SAMPLED_FILES: usize = 4;

/// The types of whole values, given those of the rows of a table.
pub(super) fn of_records(mode: Mode, values: Values) -> Values {
    if mode == Mode::Debezium { events_of(values) } else { values }
}

impl Stored {
    /// The table with the columns that it would have after a sync and a rewrite.
    pub(super) async fn evolved(
        &self,
        run: &Run,
        topic: &Topic,
        access: Access,
        decoder: &Decoder,
    ) -> Result<Self, SqlError> {
        let (metadata, mode) = (&self.table.metadata, self.columns.mode());
        let own = self.columns.renamed(decoder.renames(), metadata)?.unwrap_or_else(|| self.columns.clone());
        // A partition column only has to keep its type in the table itself.
        let fixed = BTreeSet::new();
        let (mut census, own) = Census::open(metadata, &own, decoder, &fixed)?;
        if self.has_json_numbers(run, &census.sample, decoder).await? {
            run.note(Some(self.warning(&self.offsets, NUMBERS_AS_TEXT)));
        }
        run.user.sample_rest(topic, &self.offsets, access, &mut census.sample, decoder, &run.progress).await?;
        // An earlier attempt of the query may have met a record that the sample lacks.
        let records = run.user.widened(&topic.name, &Layout::new(of_records(mode, census.values(&own, &fixed))));
        let target = census.target(&own, records.keyed_view(mode).values)?;
        let conversion = Conversion::needed(&own, &target, &census, self.offsets.generation())?.map(Arc::new);
        Ok(Self { columns: target.columns, conversion, ..self.clone() })
    }

    /// Whether `milena table rewrite` would turn JSON text into numbers, judging by some of the rows.
    async fn has_json_numbers(&self, run: &Run, sample: &Sample, decoder: &Decoder) -> Result<bool, SqlError> {
        let is_settled = self.table.metadata.properties().contains_key(NUMBERS_CHECKED)
            || self.offsets.drift.accepted.contains(&NUMBERS_AS_TEXT.cause);
        if is_settled || !sample.may_have_json_numbers(decoder) {
            return Ok(false);
        }
        let layout = Layout::of_table(self.columns.mode(), self.columns.values.with_only_json());
        let (projection, mut stored) =
            (self.projection(&layout, &Vec::from_iter(0..layout.field_count()))?, StoredNumbers::new());
        self.sample_files(run, &projection.stored, |batch| {
            stored.add_columns(&layout.values, projection.convert(batch)?.columns());
            Ok(())
        })
        .await?;
        Ok(sample.clone().redeclare_json_numbers(&stored, decoder))
    }

    /// Visits these columns of the first rows of the oldest and the newest files.
    async fn sample_files(
        &self,
        run: &Run,
        schema: &SchemaRef,
        mut visit: impl FnMut(&RecordBatch) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let engine = &run.user.engine;
        let (is_all, mut files) = (engine.sample == options::Sample::All, self.manifests.files(&self.table).await?);
        files.retain(Entry::is_data);
        if !is_all && files.len() > 2 * SAMPLED_FILES {
            files.drain(SAMPLED_FILES..files.len() - SAMPLED_FILES);
        }
        for file in &files {
            let (file, batches) = ((file, &RoaringBitmap::new()), (schema, engine.limits.batch_bytes));
            let mut reader = Reader::open(&self.table, file, (0, 1), batches).await?;
            while let Some(batch) = reader.next().await? {
                visit(&batch)?;
                if !is_all {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Whether it is an append table of MongoDB change events.
    pub(super) fn has_documents(&self) -> bool {
        !self.columns.mode().is_keyed() && matches!(&self.columns.values, Values::Decoded(event) if has_document(event))
    }

    /// The columns of these events with their documents as rows. The table's own sample only knows them as strings.
    pub(super) async fn sampled_documents(
        &self,
        run: &Run,
        topic: &Topic,
        access: Access,
        decoder: &Decoder,
    ) -> Result<Layout, SqlError> {
        let (mut sample, schema) = (Sample::for_mode(Mode::Debezium, &[]), self.columns.arrow()?);
        let schema = Arc::new(schema.project(&[schema.index_of(AFTER)?])?);
        self.sample_files(run, &schema, |batch| {
            batch.column(0).as_string::<i32>().iter().flatten().for_each(|text| sample.push_document(text));
            Ok(())
        })
        .await?;
        // The log's own ends also cover the newest rows of the table, which are at the end of a file.
        run.user.sample_rest(topic, &Offsets::default(), access, &mut sample, decoder, &run.progress).await?;
        Ok(run.user.widened(&topic.name, &Layout::new(events_of(sample.finish()))))
    }
}

/// Reads some columns of one file.
pub(super) struct FileReader {
    reader: Reader,
    /// With the indexes of the wanted columns among those that it returns.
    converter: Option<(Converter, Vec<usize>)>,
    /// The last batch of the converter.
    converted: Option<RecordBatch>,
}

impl FileReader {
    pub(super) async fn open(
        source: &Source,
        stored: &Stored,
        (file, deleted): (&Entry, &RoaringBitmap),
        part: (usize, usize),
        wanted: &SchemaRef,
    ) -> Result<Self, SqlError> {
        let bytes = source.run.user.engine.limits.batch_bytes;
        let (mut schema, mut converter) = (wanted, None);
        if let Some(conversion) = stored.conversion.as_ref().filter(|conversion| conversion.affects(wanted, file)) {
            let indexes = wanted.fields().iter().map(|field| conversion.schema.index_of(field.name()));
            let indexes = indexes.collect::<Result<_, _>>()?;
            converter = Some((Converter::new(Arc::clone(conversion), source.decoder.clone(), bytes)?, indexes));
            schema = conversion.stored_schema();
        }
        let reader = Reader::open(&stored.table, (file, deleted), part, (schema, bytes)).await?;
        Ok(Self { reader, converter, converted: None })
    }

    pub(super) async fn next(&mut self, source: &Source) -> Result<Option<RecordBatch>, SqlError> {
        let Some((converter, indexes)) = &mut self.converter else { return Ok(self.reader.next().await?) };
        let registry = Registry { user: Some(&source.run.user), access: source.access, topic: &source.topic.name };
        self.converted = converter.next(&mut self.reader, registry).await?;
        Ok(self.converted.as_ref().map(|batch| batch.project(indexes)).transpose()?)
    }

    pub(super) fn batch_rows(&self) -> usize {
        self.reader.batch_rows
    }

    /// The manifests count the errors that rows had before their conversion, so these are reported instead.
    pub(super) fn report_misfits(&self, out: &mut Output) {
        let Some(batch) = &self.converted else { return };
        let partitions = batch[Meta::Partition.name()].as_primitive::<Int32Type>();
        let offsets = batch[Meta::Offset.name()].as_primitive::<Int64Type>();
        for (row, error) in batch[Meta::Error.name()].as_string::<i32>().iter().enumerate() {
            if let Some(why) = error {
                out.add_misfit(partitions.value(row), offsets.value(row), why.to_owned());
            }
        }
    }
}
