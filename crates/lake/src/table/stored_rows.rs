//! Which record each stored row came from.

use datafusion::arrow::{
    array::{Array as _, AsArray as _, Int32Array, Int64Array, RecordBatch, TimestampMicrosecondArray},
    datatypes::TimestampMicrosecondType,
};
use roaring::RoaringBitmap;

use super::{Entry, Offsets, Reader, Table, TableError, offsets::Origin, read};
use crate::{drift::Position, rows::layout::Meta};

#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredRow {
    pub(super) origin: Origin,
    pub(super) at: Position,
}

impl StoredRow {
    /// `None` unless the topic that the table follows has had its record.
    pub(crate) fn in_current_topic(self) -> Option<Position> {
        (self.origin == Origin::CurrentTopic).then_some(self.at)
    }
}

/// Reads the `kafka_` columns of a batch.
pub(crate) struct Locator<'a> {
    table: &'a Offsets,
    partitions: &'a Int32Array,
    offsets: &'a Int64Array,
    timestamps: &'a TimestampMicrosecondArray,
    generations: Option<&'a Int32Array>,
}

impl<'a> Locator<'a> {
    /// The columns that a batch must have.
    pub(super) fn columns(table: &Offsets) -> Vec<&'static str> {
        let generation = (table.generation() > 0).then_some(Meta::Generation);
        [Meta::Partition, Meta::Offset, Meta::Timestamp].into_iter().chain(generation).map(Meta::name).collect()
    }

    pub(crate) fn new(table: &'a Offsets, batch: &'a RecordBatch) -> Self {
        Self {
            table,
            partitions: batch[Meta::Partition.name()].as_primitive(),
            offsets: batch[Meta::Offset.name()].as_primitive(),
            timestamps: batch[Meta::Timestamp.name()].as_primitive::<TimestampMicrosecondType>(),
            generations: (table.generation() > 0).then(|| batch[Meta::Generation.name()].as_primitive()),
        }
    }

    /// `None` for a row that another engine has inserted.
    #[inline]
    pub(crate) fn get(&self, row: usize) -> Option<StoredRow> {
        if self.partitions.is_null(row) || self.offsets.is_null(row) {
            return None;
        }
        let (partition, offset) = (self.partitions.value(row), self.offsets.value(row));
        let timestamp = if self.timestamps.is_valid(row) { self.timestamps.value(row) / 1000 } else { -1 };
        let generation = self.generations.filter(|all| all.is_valid(row)).map_or(0, |all| all.value(row));
        let origin = self.table.origin(generation, partition, offset);
        Some(StoredRow { origin, at: Position { partition, offset, timestamp } })
    }
}

/// The positions of the rows of a data file that meet a condition, including deleted ones.
pub(super) async fn positions_where(
    table: &Table,
    file: &Entry,
    offsets: &Offsets,
    mut condition: impl FnMut(StoredRow) -> bool,
) -> Result<RoaringBitmap, TableError> {
    let mut reader = Reader::whole(table, file, &read::columns(table, &Locator::columns(offsets))?).await?;
    let (mut found, mut positions) = (RoaringBitmap::new(), 0..row_count(file)?);
    while let Some(batch) = reader.next().await? {
        let rows = Locator::new(offsets, &batch);
        for (row, position) in (0..batch.num_rows()).zip(&mut positions) {
            if rows.get(row).is_some_and(&mut condition) {
                found.insert(position);
            }
        }
    }
    Ok(found)
}

pub(super) fn row_count(data: &Entry) -> Result<u32, TableError> {
    u32::try_from(data.rows).map_err(|_| TableError::Invalid(format!("{} has too many rows to be updated", data.path)))
}
