//! Position delete files: which data files they apply to, and how they are read and written.
//!
//! Milena writes delete files that each target one data file. Other engines may share one among the files of a
//! partition.

use std::{collections::BTreeMap, io, sync::Arc};

use datafusion::{
    arrow::{
        array::{Array as _, AsArray as _, Int64Array, RecordBatch, StringArray},
        datatypes::{DataType, Int64Type, Schema, SchemaRef},
    },
    parquet::{
        arrow::{ArrowWriter, arrow_writer::ArrowWriterOptions},
        basic::{Compression, ZstdLevel},
        file::properties::{EnabledStatistics, WriterProperties},
    },
};
use iceberg::{
    metadata_columns::{RESERVED_FIELD_ID_DELETE_FILE_PATH as PATH_ID, RESERVED_FIELD_ID_DELETE_FILE_POS as POS_ID},
    spec::{DataContentType, DataFile, DataFileBuilder, DataFileFormat, Datum, PrimitiveLiteral},
};
use roaring::RoaringBitmap;

use super::{
    Entry, Reader, Table, TableError,
    catalog::DATA,
    read::{BATCH_BYTES, field_with_id},
};
use crate::rows::layout::Meta;

const BATCH_ROWS: usize = 4096;

/// The delete files of a snapshot.
#[derive(Debug, Default)]
pub(super) struct DeleteFiles {
    /// By the path of their data file.
    targeted: BTreeMap<Arc<str>, Vec<Entry>>,
    /// Position deletes that may list rows of several data files.
    shared: Vec<Entry>,
    equality: Vec<Entry>,
}

/// Whether a delete file without a target can affect a data file. If the partition specs differ, it assumes so.
fn may_apply(deletes: &Entry, file: &Entry) -> bool {
    deletes.sequence >= file.sequence && (deletes.spec != file.spec || deletes.partition == file.partition)
}

impl DeleteFiles {
    pub(super) fn new<'a>(files: impl IntoIterator<Item = &'a Entry>) -> Self {
        let mut all = Self::default();
        for file in files {
            let list = match (file.content, &file.target) {
                (DataContentType::Data, _) => continue,
                (DataContentType::EqualityDeletes, _) => &mut all.equality,
                (DataContentType::PositionDeletes, None) => &mut all.shared,
                (DataContentType::PositionDeletes, Some(target)) => all.targeted.entry(Arc::clone(target)).or_default(),
            };
            list.push(file.clone());
        }
        all
    }

    /// The delete files that list rows of only this data file.
    pub(super) fn targeting(&self, file: &Entry) -> &[Entry] {
        self.targeted.get(&file.path).map_or(&[], Vec::as_slice)
    }

    /// How many rows of a data file the files that target it delete.
    pub(super) fn deleted_rows(&self, file: &Entry) -> u64 {
        self.targeting(file).iter().map(|deletes| deletes.rows).sum()
    }

    pub(super) fn has_equality_deletes(&self, file: &Entry) -> bool {
        self.equality.iter().any(|deletes| may_apply(deletes, file))
    }

    /// The paths of the position delete files that apply to none of these data files.
    pub(super) fn dangling(&self, data: &[&Entry]) -> Vec<Arc<str>> {
        let mut targeted = self.targeted.iter().collect::<BTreeMap<_, _>>();
        for file in data {
            targeted.remove(&file.path);
        }
        let shared = self.shared.iter().filter(|deletes| !data.iter().any(|file| may_apply(deletes, file)));
        targeted.into_values().flatten().chain(shared).map(|deletes| Arc::clone(&deletes.path)).collect()
    }
}

/// The only data file that a position delete file refers to, if its manifest entry shows that there is only one.
pub(super) fn target_of(file: &DataFile) -> Option<Arc<str>> {
    if file.content_type() != DataContentType::PositionDeletes {
        return None;
    }
    if let Some(path) = file.referenced_data_file() {
        return Some(path.into());
    }
    match (file.lower_bounds().get(&PATH_ID)?.literal(), file.upper_bounds().get(&PATH_ID)?.literal()) {
        (PrimitiveLiteral::String(lower), PrimitiveLiteral::String(upper)) if lower == upper => {
            Some(lower.as_str().into())
        }
        _ => None,
    }
}

/// The deleted rows of a snapshot. Only shared delete files are read in advance, so memory does not grow with the size
/// of a table that Milena wrote.
#[derive(Debug, Default)]
pub(crate) struct Deleted {
    files: DeleteFiles,
    shared: BTreeMap<String, RoaringBitmap>,
}

impl Deleted {
    pub(crate) async fn of(table: &Table, files: &[Entry]) -> Result<Self, TableError> {
        let (files, mut shared) = (DeleteFiles::new(files), BTreeMap::<_, RoaringBitmap>::new());
        for deletes in &files.shared {
            let mut reader = Reader::whole(table, deletes, &schema()).await?;
            while let Some(batch) = reader.next().await? {
                let positions = batch.column(1).as_primitive::<Int64Type>().values();
                for (path, position) in batch.column(0).as_string::<i32>().iter().flatten().zip(positions) {
                    shared.entry(path.to_owned()).or_default().insert(checked(*position, deletes)?);
                }
            }
        }
        Ok(Self { files, shared })
    }

    /// The positions of the deleted rows of a data file.
    pub(crate) async fn of_file(&self, table: &Table, file: &Entry) -> Result<RoaringBitmap, TableError> {
        if self.files.has_equality_deletes(file) {
            return Err(TableError::Invalid("it has equality deletes, which Milena does not support".to_owned()));
        }
        let mut positions = self.shared.get(&*file.path).cloned().unwrap_or_default();
        for deletes in self.files.targeting(file) {
            positions |= read(table, deletes).await?;
        }
        Ok(positions)
    }

    /// How many live rows of a data file have a `kafka_error`. The manifest also counts the deleted ones.
    pub(crate) async fn rows_with_errors(&self, table: &Table, file: &Entry) -> Result<Option<u64>, TableError> {
        if file.rows_with_errors.is_none_or(|count| count == 0) {
            return Ok(file.rows_with_errors);
        }
        let deleted = self.of_file(table, file).await?;
        if deleted.is_empty() {
            return Ok(file.rows_with_errors);
        }
        let schema = super::read::columns(table, &[Meta::Error.name()])?;
        let mut reader = Reader::open(table, (file, &deleted), (0, 1), (&schema, BATCH_BYTES)).await?;
        let mut count = 0;
        while let Some(batch) = reader.next().await? {
            count += (batch.num_rows() - batch.column(0).null_count()) as u64;
        }
        Ok(Some(count))
    }
}

fn schema() -> SchemaRef {
    let path = field_with_id("file_path", DataType::Utf8, PATH_ID);
    Arc::new(Schema::new(vec![path, field_with_id("pos", DataType::Int64, POS_ID)]))
}

fn checked(position: i64, deletes: &Entry) -> Result<u32, TableError> {
    u32::try_from(position)
        .map_err(|_| TableError::Invalid(format!("{} contains the unsupported row position {position}", deletes.path)))
}

/// The positions in a delete file that has a target.
pub(super) async fn read(table: &Table, deletes: &Entry) -> Result<RoaringBitmap, TableError> {
    let mut reader = Reader::whole(table, deletes, &Arc::new(schema().project(&[1])?)).await?;
    let mut positions = RoaringBitmap::new();
    while let Some(batch) = reader.next().await? {
        for position in batch.column(0).as_primitive::<Int64Type>().values() {
            positions.insert(checked(*position, deletes)?);
        }
    }
    Ok(positions)
}

/// Writes a delete file for some rows of one data file.
pub(super) async fn write(table: &Table, target: &Entry, positions: &RoaringBitmap) -> Result<DataFile, TableError> {
    assert!(positions.max().is_some_and(|last| u64::from(last) < target.rows), "the positions are rows of the target");
    let (url, bytes) = (table.new_file(DATA, "parquet")?, encode(&target.path, positions)?);
    // Readers match a delete file to its target by these bounds, so they must not be truncated.
    let bound = |position: Option<u32>| {
        [(PATH_ID, Datum::string(&target.path)), (POS_ID, Datum::long(position.unwrap_or_default()))].into()
    };
    let mut file = DataFileBuilder::default();
    file.content(DataContentType::PositionDeletes).file_format(DataFileFormat::Parquet).file_path(url.clone());
    file.partition_spec_id(target.spec).partition(target.partition.clone());
    file.record_count(positions.len()).file_size_in_bytes(bytes.len() as u64);
    file.lower_bounds(bound(positions.min())).upper_bounds(bound(positions.max()));
    let file = file.build().map_err(|error| TableError::Invalid(error.to_string()))?;
    table.store.write(&url, Box::new(io::Cursor::new(bytes))).await?;
    Ok(file)
}

fn encode(path: &str, positions: &RoaringBitmap) -> Result<Vec<u8>, TableError> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_statistics_truncate_length(None)
        .set_column_dictionary_enabled("pos".into(), false);
    let options = ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
    let schema = schema();
    let mut writer = ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(&schema), options)?;
    let paths = StringArray::from_iter_values(std::iter::repeat_n(path, BATCH_ROWS.min(positions.len() as usize)));
    let mut rest = positions.iter();
    while rest.len() > 0 {
        let positions = Int64Array::from_iter_values(rest.by_ref().take(BATCH_ROWS).map(i64::from));
        let paths = paths.slice(0, positions.len());
        writer.write(&RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(paths), Arc::new(positions)])?)?;
    }
    Ok(writer.into_inner()?)
}
