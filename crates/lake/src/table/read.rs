//! Reads the files of a table by the ids of their columns. The library cannot read a file from before a struct gained
//! a field.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use datafusion::{
    arrow::{
        array::{BooleanArray, BooleanBufferBuilder, RecordBatch},
        buffer::BooleanBuffer,
        compute::filter_record_batch,
        datatypes::{DataType, Field, SchemaRef},
    },
    object_store::coalesce_ranges,
    parquet::{
        arrow::{
            PARQUET_FIELD_ID_META_KEY, ParquetRecordBatchStreamBuilder, ProjectionMask,
            arrow_reader::ArrowReaderOptions,
            async_reader::{AsyncFileReader, ParquetRecordBatchStream},
        },
        errors::{ParquetError, Result as ParquetResult},
        file::metadata::{ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData},
    },
};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture};
use roaring::RoaringBitmap;

use super::{Entry, Route, Table, TableError, reshape::by_id, store::Store};

/// A file up to this size is read with one request. Of a larger one, so much is taken for the footer.
const SMALL_BYTES: u64 = 256 << 10;

/// Two ranges with a smaller gap are read as one.
const GAP_BYTES: u64 = 64 << 10;

const BATCH_ROWS: usize = 8192;

/// The size of a batch when only a few narrow columns are read.
pub(super) const BATCH_BYTES: usize = 1 << 20;

/// The rows of one file, in order.
pub(crate) struct Reader {
    path: Arc<str>,
    batches: ParquetRecordBatchStream<Source>,
    /// Which of the remaining rows are live, if any is deleted. Parquet's row selection would need far more memory and
    /// time for scattered deletes.
    live: Option<BooleanBuffer>,
    route: Route,
    schema: SchemaRef,
    pub(crate) batch_rows: usize,
}

struct Source {
    store: Arc<dyn Store>,
    path: Arc<str>,
    size: u64,
    whole: Option<Bytes>,
}

fn damaged(path: &str) -> impl Fn(ParquetError) -> TableError {
    move |error| match error.into() {
        TableError::Invalid(why) => TableError::Invalid(format!("cannot read {path}: {why}")),
        other => other,
    }
}

/// The schema for reading these top-level columns of a table.
pub(super) fn columns(table: &Table, names: &[&str]) -> Result<SchemaRef, TableError> {
    let all = iceberg::arrow::schema_to_arrow_schema(table.metadata.current_schema())?;
    let indexes = names.iter().map(|name| all.index_of(name)).collect::<Result<Vec<_>, _>>()?;
    Ok(Arc::new(all.project(&indexes)?))
}

/// A required column of a file that does not have the table's schema.
pub(super) fn field_with_id(name: &str, of: DataType, id: i32) -> Field {
    Field::new(name, of, false).with_metadata([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())].into())
}

impl Reader {
    /// Reads a few columns of all rows, including deleted ones.
    pub(super) async fn whole(table: &Table, file: &Entry, schema: &SchemaRef) -> Result<Self, TableError> {
        Self::open(table, (file, &RoaringBitmap::new()), (0, 1), (schema, BATCH_BYTES)).await
    }

    /// `schema` has the wanted columns, with their ids. Of `parts` readers, each gets other row groups. The rows at the
    /// positions `deleted` are left out.
    pub(crate) async fn open(
        table: &Table,
        (file, deleted): (&Entry, &RoaringBitmap),
        (part, parts): (usize, usize),
        (schema, batch_bytes): (&SchemaRef, usize),
    ) -> Result<Self, TableError> {
        let (store, path) = (Arc::clone(&table.store), Arc::clone(&file.path));
        let whole =
            if file.size <= SMALL_BYTES { Some(store.read(&path, Some(0..file.size)).await?.into()) } else { None };
        let source = Source { store, path: Arc::clone(&path), size: file.size, whole };
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let builder =
            ParquetRecordBatchStreamBuilder::new_with_options(source, options).await.map_err(damaged(&path))?;
        let (own, footer) = (Arc::clone(builder.schema()), Arc::clone(builder.metadata()));
        if own.fields().iter().any(|field| by_id(field).is_none())
            || footer.file_metadata().num_rows() as u64 != file.rows
        {
            return Err(TableError::Invalid(format!(
                "{path} has no field IDs, or its row count does not match the table metadata"
            )));
        }
        let is_wanted = |index: &usize| schema.fields().iter().any(|field| by_id(field) == by_id(own.field(*index)));
        let roots = (0..own.fields().len()).filter(is_wanted).collect::<Vec<_>>();
        let route = Route::new(own.project(&roots)?.fields(), schema.fields(), by_id);
        let mask = ProjectionMask::roots(builder.parquet_schema(), roots);
        let groups = (part..footer.num_row_groups()).step_by(parts).collect::<Vec<_>>();
        let widest = groups.iter().map(|index| row_bytes(footer.row_group(*index), &mask)).max().unwrap_or(1);
        let batch_rows = (batch_bytes / widest).clamp(1, BATCH_ROWS);
        let builder = builder.with_batch_size(batch_rows).with_projection(mask);
        let live =
            if deleted.is_empty() { None } else { Some(live_rows(&footer, &groups, deleted).map_err(damaged(&path))?) };
        let batches = builder.with_row_groups(groups).build().map_err(damaged(&path))?;
        Ok(Self { path, batches, live, route, schema: Arc::clone(schema), batch_rows })
    }

    pub(crate) async fn next(&mut self) -> Result<Option<RecordBatch>, TableError> {
        tokio::task::yield_now().await;
        while let Some(mut batch) = self.batches.next().await.transpose().map_err(damaged(&self.path))? {
            if let Some(live) = &mut self.live {
                let rows = batch.num_rows().min(live.len());
                batch = filter_record_batch(&batch, &BooleanArray::new(live.slice(0, rows), None))?;
                *live = live.slice(rows, live.len() - rows);
            }
            if batch.num_rows() > 0 {
                return self.route.batch(&batch, &self.schema).map(Some);
            }
        }
        Ok(None)
    }
}

/// About the memory of a row.
fn row_bytes(group: &RowGroupMetaData, mask: &ProjectionMask) -> usize {
    let chunks = group.columns().iter().enumerate().filter(|(leaf, _)| mask.leaf_included(*leaf));
    let bytes = chunks.map(|(_, chunk)| {
        let plain =
            chunk.unencoded_byte_array_data_bytes().unwrap_or(0).saturating_add(chunk.num_values().saturating_mul(8));
        plain.max(chunk.uncompressed_size())
    });
    usize::try_from(bytes.fold(0, i64::saturating_add) / group.num_rows().max(1)).unwrap_or(0).max(1)
}

/// A bit for each row of some row groups, which is set unless its position in the file is deleted.
fn live_rows(footer: &ParquetMetaData, groups: &[usize], deleted: &RoaringBitmap) -> ParquetResult<BooleanBuffer> {
    let (mut live, mut start) = (BooleanBufferBuilder::new(0), 0_u32);
    for (index, group) in footer.row_groups().iter().enumerate() {
        let end = u32::try_from(group.num_rows()).ok().and_then(|rows| start.checked_add(rows));
        let end = end.ok_or_else(|| ParquetError::General("it has too many rows to apply deletes".to_owned()))?;
        if groups.contains(&index) {
            let first_bit = live.len();
            live.append_n((end - start) as usize, true);
            for position in deleted.range(start..end) {
                live.set_bit(first_bit + (position - start) as usize, false);
            }
        }
        start = end;
    }
    Ok(live.finish())
}

impl Source {
    async fn read(&self, range: Range<u64>) -> ParquetResult<Bytes> {
        if range.start > range.end || range.end > self.size {
            return Err(ParquetError::EOF("the footer points outside the file".to_owned()));
        }
        match &self.whole {
            _ if range.is_empty() => Ok(Bytes::new()),
            Some(whole) => Ok(whole.slice(range.start as usize..range.end as usize)),
            None => Ok(self.store.read(&self.path, Some(range)).await?.into()),
        }
    }
}

impl AsyncFileReader for Source {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, ParquetResult<Bytes>> {
        self.read(range).boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, ParquetResult<Vec<Bytes>>> {
        let source = &*self;
        async move { coalesce_ranges(&ranges, |range| source.read(range), GAP_BYTES).await }.boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, ParquetResult<Arc<ParquetMetaData>>> {
        let (reader, size) = (ParquetMetaDataReader::new().with_prefetch_hint(Some(SMALL_BYTES as usize)), self.size);
        async move { reader.load_and_finish(self, size).await.map(Arc::new) }.boxed()
    }
}
