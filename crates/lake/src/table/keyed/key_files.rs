//! Reads and writes the files of a table's [deleted keys](super::deleted_keys).
//!
//! They are Parquet files in the metadata folder. No manifest lists them, so other engines ignore them, but may also
//! remove them as orphan files. A table that needs a lost one continues, and reports a problem.

use std::{io, sync::Arc};

use datafusion::arrow::{
    array::{Array as _, ArrayRef, AsArray as _, Int32Array, LargeBinaryArray, RecordBatch, TimestampMicrosecondArray},
    buffer::OffsetBuffer,
    datatypes::{DataType, Int32Type, Schema, SchemaRef, TimeUnit, TimestampMicrosecondType},
};
use iceberg::spec::{DataContentType, Struct};

use super::{
    Keyed,
    deleted_keys::{DeletedKeys, KeyFile, NewDeletes},
};
use crate::{
    rows::layout::Meta,
    table::{
        Entry, Offsets, Reader, Table, TableError,
        catalog::METADATA,
        files::{parquet_writer, temporary, upload},
        now,
        read::{self, field_with_id},
        retention::{self, GC_ENABLED},
        sync::log,
    },
};

/// The first two are those that an [index](super::index) needs.
const COLUMNS: [Meta; 3] = [Meta::Partition, Meta::KeyBytes, Meta::Timestamp];

/// It has its own field IDs, so that it does not depend on the table's schema.
fn schema() -> SchemaRef {
    let types = [DataType::Int32, DataType::LargeBinary, DataType::Timestamp(TimeUnit::Microsecond, None)];
    let fields = (1..).zip(COLUMNS).zip(types).map(|((id, column), of)| field_with_id(column.name(), of, id));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn to_batch(NewDeletes { partitions, timestamps, keys, key_ends }: NewDeletes) -> Result<RecordBatch, TableError> {
    let offsets = std::iter::once(0).chain(key_ends.into_iter().map(|end| end as i64));
    let columns: [ArrayRef; 3] = [
        Arc::new(Int32Array::from(partitions)),
        Arc::new(LargeBinaryArray::try_new(OffsetBuffer::new(offsets.collect()), keys.into(), None)?),
        Arc::new(TimestampMicrosecondArray::from_iter_values(timestamps.into_iter().map(|it| it.saturating_mul(1000)))),
    ];
    Ok(RecordBatch::try_new(schema(), columns.into())?)
}

/// A row or a delete that a table has synced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SyncedKey<'a> {
    pub(crate) partition: i32,
    pub(crate) key: &'a [u8],
    pub(crate) timestamp: i64,
}

/// A key file, or a data file of which only the same columns are read.
#[derive(Debug)]
pub(crate) struct KeySource {
    pub(crate) file: Entry,
    pub(super) schema: SchemaRef,
}

impl KeySource {
    pub(super) fn new(KeyFile { path, size, rows, .. }: &KeyFile) -> Self {
        let file = Entry {
            path: path.as_str().into(),
            content: DataContentType::Data,
            size: *size,
            rows: *rows,
            rows_with_errors: None,
            spec: 0,
            partition: Struct::empty(),
            sequence: 0,
            target: None,
            bounds: Arc::new([]),
        };
        Self { file, schema: schema() }
    }

    /// The files of a keyed table that may have a row or a delete with this timestamp, or a later one.
    pub(crate) fn since(
        (table, offsets): (&Table, &Offsets),
        files: Vec<Entry>,
        timestamp: i64,
    ) -> Result<Vec<Self>, TableError> {
        let schema = read::columns(table, &COLUMNS.map(Meta::name))?;
        let data = files.into_iter().filter(|file| file.is_data() && !file.ends_before(table, timestamp));
        let deleted = offsets.keyed.iter().flat_map(|progress| progress.deleted_keys.since(timestamp));
        Ok(data.map(|file| Self { file, schema: Arc::clone(&schema) }).chain(deleted.map(Self::new)).collect())
    }

    async fn open(&self, table: &Table) -> Result<Reader, TableError> {
        Reader::whole(table, &self.file, &self.schema).await
    }

    /// Includes the rows that were replaced or deleted since.
    pub(crate) async fn read(&self, table: &Table, mut visit: impl FnMut(SyncedKey<'_>)) -> Result<(), TableError> {
        let mut reader = self.open(table).await?;
        while let Some(batch) = reader.next().await? {
            let (partitions, keys) = (batch.column(0).as_primitive::<Int32Type>(), batch.column(1).as_binary::<i64>());
            let times = batch.column(2).as_primitive::<TimestampMicrosecondType>();
            // Another engine may have inserted a row without a key.
            for row in (0..batch.num_rows()).filter(|row| partitions.is_valid(*row) && keys.is_valid(*row)) {
                let timestamp = if times.is_valid(row) { times.value(row) / 1000 } else { -1 };
                visit(SyncedKey { partition: partitions.value(row), key: keys.value(row), timestamp });
            }
        }
        Ok(())
    }
}

/// `None` if a key file cannot be read, and a retry would not help.
pub(super) fn unless_lost<T>(
    table: &Table,
    file: &KeyFile,
    result: Result<T, TableError>,
) -> Result<Option<T>, TableError> {
    match result {
        Err(error) if is_lost(file, &error, now()) => {
            log(&table.name, &format!("warning: skipping a file of deleted keys: {error}"));
            Ok(None)
        }
        result => result.map(Some),
    }
}

fn is_lost(file: &KeyFile, error: &TableError, now: i64) -> bool {
    let TableError::Store(error) = error else { return matches!(error, TableError::Invalid(_)) };
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => true,
        // S3 may deny access to a missing object, but only an old one would have been removed as an orphan.
        io::ErrorKind::PermissionDenied => file.is_expired(now),
        _ => false,
    }
}

impl Table {
    /// The key files that go with the table. Anyone who can edit its metadata can list other files there, and a copy of
    /// the table lists those of the original.
    pub(in crate::table) fn own_key_files(&self) -> Vec<String> {
        let (mark, may_delete) = (self.mark(), retention::is_enabled(&self.metadata, GC_ENABLED));
        let is_own = |url: &String| may_delete && url.rsplit('/').next().is_some_and(|name| name.starts_with(&mark));
        Offsets::key_files(&self.metadata).into_iter().filter(is_own).collect()
    }
}

impl Keyed {
    /// Writes a file with a commit's deletes and those of the smallest files, and returns its URL.
    pub(super) async fn store_deleted_keys(
        &self,
        table: &Table,
        deleted: &mut DeletedKeys,
        new: NewDeletes,
    ) -> Result<Option<String>, TableError> {
        let Some(&(mut max_timestamp)) = new.timestamps.iter().max() else { return Ok(None) };
        let (batch, mut writer, written_at) = (to_batch(new)?, parquet_writer(schema())?, now());
        let mut write = |batch: RecordBatch| {
            writer.write(&batch)?;
            if writer.memory_size() >= self.resources.sizes.row_group { writer.flush() } else { Ok(()) }
        };
        let merged = deleted.take_mergeable(batch.num_rows() as u64, written_at);
        write(batch).map_err(temporary)?;
        for file in merged {
            let copy = async {
                let mut reader = KeySource::new(&file).open(table).await?;
                while let Some(batch) = reader.next().await? {
                    write(batch).map_err(temporary)?;
                }
                Ok(())
            };
            match unless_lost(table, &file, copy.await)? {
                Some(()) => max_timestamp = max_timestamp.max(file.max_timestamp),
                // It stays listed until it expires, so that every row that needs it is reported.
                None => deleted.files.insert(0, file),
            }
        }
        let path = table.new_file(METADATA, "parquet")?;
        let (footer, size) = upload(table, &path, writer).await?;
        let rows = footer.file_metadata().num_rows() as u64;
        deleted.files.push(KeyFile { path: path.clone(), size, rows, max_timestamp, written_at });
        Ok(Some(path))
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{NotFound, PermissionDenied, TimedOut};

    use super::*;

    #[test]
    fn a_failure_that_may_be_temporary_does_not_make_a_file_lost() {
        let file = KeyFile { path: String::new(), size: 0, rows: 1, max_timestamp: 0, written_at: 0 };
        let cases = [
            (TableError::Store(NotFound.into()), [true, true]),
            (TableError::Store(PermissionDenied.into()), [false, true]),
            (TableError::Store(TimedOut.into()), [false, false]),
            (temporary(io::Error::from(NotFound)), [false, false]),
        ];
        for (error, expected) in cases {
            assert_eq!([0, 2].map(|days| is_lost(&file, &error, days * 86_400_000)), expected, "{error}");
        }
    }
}
