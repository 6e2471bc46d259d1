//! Writes rows into Parquet files, one for each partition. A file grows in `TMPDIR`, and goes to the store whole.
//!
//! `pyiceberg` 0.12 reads a null list of structs in these files as an empty list.

use std::{io::Seek as _, sync::Arc};

use datafusion::{
    arrow::{
        array::{RecordBatch, UInt32Array},
        compute::take_record_batch,
        datatypes::SchemaRef,
    },
    parquet::{
        arrow::{ArrowWriter, arrow_writer::ArrowWriterOptions},
        basic::{Compression, ZstdLevel},
        errors::ParquetError,
        file::{
            metadata::ParquetMetaData,
            properties::{EnabledStatistics, WriterProperties},
        },
    },
};
use iceberg::spec::{DataContentType, DataFile, DataFileBuilder, DataFileFormat, PartitionSpecRef, Schema, Struct};
use indexmap::IndexMap;
use tempfile::SpooledTempFile;

use super::{Columns, Table, TableError, catalog::DATA, partitioning, statistics};
use crate::rows::layout::Meta;

/// The file that was used least recently is closed for a new one.
const OPEN_MAX: usize = 32;

/// A smaller file stays in memory.
const SPOOLED_BYTES: usize = 256 << 10;

/// New files, with the ids of their partition specs.
pub(super) type Written = Vec<(i32, DataFile)>;

pub(super) struct Files {
    table: Table,
    schema: Arc<Schema>,
    pub(super) arrow: SchemaRef,
    spec: PartitionSpecRef,
    /// The partition of all rows, if that is known.
    partition: Option<Struct>,
    /// Rows wait for a whole row group, so only one file at a time has encoders, which are large.
    waiting: Vec<RecordBatch>,
    /// By partition: the index of a batch, and its rows.
    rows: IndexMap<Struct, Vec<(usize, Vec<u32>)>>,
    bytes: usize,
    bytes_max: usize,
    open: IndexMap<Struct, ArrowWriter<SpooledTempFile>>,
    written: Written,
}

pub(super) fn temporary(error: impl Into<TableError>) -> TableError {
    match error.into() {
        TableError::Store(error) => {
            let text =
                format!("cannot write a temporary file: {error}; set TMPDIR to a directory with more free disk space");
            // Not the original kind, which callers would attribute to a file of the table.
            TableError::Store(std::io::Error::other(text))
        }
        other => other,
    }
}

pub(super) fn parquet_writer(schema: SchemaRef) -> Result<ArrowWriter<SpooledTempFile>, TableError> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_column_dictionary_enabled(Meta::Offset.name().into(), false)
        .set_column_dictionary_enabled(Meta::KeyBytes.name().into(), false);
    let options = ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
    Ok(ArrowWriter::try_new_with_options(SpooledTempFile::new(SPOOLED_BYTES), schema, options)?)
}

/// Completes a file and stores it. Returns its footer and its size.
pub(super) async fn upload(
    table: &Table,
    url: &str,
    mut writer: ArrowWriter<SpooledTempFile>,
) -> Result<(ParquetMetaData, u64), TableError> {
    let (footer, size) = (writer.finish().map_err(temporary)?, writer.bytes_written() as u64);
    let mut bytes = std::mem::replace(writer.inner_mut(), SpooledTempFile::new(0));
    if bytes.stream_position().map_err(temporary)? != size {
        return Err(ParquetError::General("a new file is incomplete".to_owned()).into());
    }
    bytes.rewind().map_err(temporary)?;
    table.store.write(url, Box::new(bytes)).await?;
    Ok((footer, size))
}

impl Files {
    /// A row group has about `bytes_max` in memory.
    pub(super) fn new(table: &Table, columns: &Columns, bytes_max: usize) -> Result<Self, TableError> {
        let (schema, arrow) = (Arc::clone(&columns.schema), columns.arrow()?);
        let (table, spec) = (table.clone(), Arc::clone(table.metadata.default_partition_spec()));
        let (waiting, rows, open, written) = Default::default();
        Ok(Self { table, schema, arrow, spec, partition: None, waiting, rows, bytes: 0, bytes_max, open, written })
    }

    /// For rows of one partition, which may be of an earlier spec.
    pub(super) fn of_partition(self, spec: PartitionSpecRef, partition: Struct) -> Self {
        Self { spec, partition: Some(partition), ..self }
    }

    /// How many files there will be, at most.
    pub(super) fn count(&self) -> usize {
        self.written.len() + self.open.len() + self.rows.len()
    }

    pub(super) async fn write(&mut self, batch: RecordBatch) -> Result<(), TableError> {
        let split = match &self.partition {
            _ if batch.num_rows() == 0 => return Ok(()),
            Some(partition) => [(partition.clone(), (0..batch.num_rows() as u32).collect())].into(),
            None => partitioning::split(&batch, &self.schema, &self.spec)?,
        };
        for (partition, rows) in split {
            self.bytes += size_of_val(&rows[..]) + 2 * size_of::<(Struct, Vec<u32>)>();
            self.rows.entry(partition).or_default().push((self.waiting.len(), rows));
        }
        self.bytes += batch.get_array_memory_size();
        self.waiting.push(batch);
        if self.bytes >= self.bytes_max { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> Result<(), TableError> {
        let (waiting, mut groups) = (std::mem::take(&mut self.waiting), std::mem::take(&mut self.rows));
        self.bytes = 0;
        groups.sort_by_cached_key(|partition, _| !self.open.contains_key(partition));
        for (partition, parts) in groups {
            let mut file = match self.open.shift_remove(&partition) {
                Some(file) => file,
                None => self.begin().await?,
            };
            for (index, rows) in parts {
                let batch = &waiting[index];
                let part = match rows.len() == batch.num_rows() {
                    true => batch.clone(),
                    false => take_record_batch(batch, &UInt32Array::from(rows))?,
                };
                file.write(&part).map_err(temporary)?;
                tokio::task::yield_now().await;
            }
            file.flush().map_err(temporary)?;
            self.open.insert(partition, file);
        }
        Ok(())
    }

    async fn begin(&mut self) -> Result<ArrowWriter<SpooledTempFile>, TableError> {
        if self.open.len() >= OPEN_MAX {
            self.close_oldest().await?;
        }
        parquet_writer(Arc::clone(&self.arrow))
    }

    async fn close_oldest(&mut self) -> Result<(), TableError> {
        let Some((partition, writer)) = self.open.shift_remove_index(0) else { return Ok(()) };
        let url = self.table.new_file(DATA, "parquet")?;
        let (footer, size) = upload(&self.table, &url, writer).await?;
        let mut file = DataFileBuilder::default();
        file.content(DataContentType::Data).file_format(DataFileFormat::Parquet).file_path(url);
        file.partition_spec_id(self.spec.spec_id()).partition(partition);
        file.record_count(footer.file_metadata().num_rows() as u64).file_size_in_bytes(size);
        statistics::add(&mut file, &footer, &self.schema);
        self.written.push((self.spec.spec_id(), file.build().map_err(|error| TableError::Invalid(error.to_string()))?));
        Ok(())
    }

    /// Completes all files, and adds them to a list. It does the latter also if it fails.
    pub(super) async fn finish(&mut self, all: &mut Written) -> Result<(), TableError> {
        let mut result = self.flush().await;
        while result.is_ok() && !self.open.is_empty() {
            result = self.close_oldest().await;
        }
        self.abandon(all);
        result
    }

    /// Adds the files that are in the store to a list.
    pub(super) fn abandon(&mut self, all: &mut Written) {
        all.append(&mut self.written);
    }
}
