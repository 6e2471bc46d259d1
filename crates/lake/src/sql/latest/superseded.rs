//! Which rows of an Iceberg table are no longer the current row of their key.
//!
//! Keys are compared by a 128-bit hash, so memory does not depend on their length. No IO happens here.

use std::{collections::BTreeMap, hash::BuildHasher as _, sync::LazyLock};

use datafusion::arrow::{
    array::{Array as _, ArrayRef, AsArray as _, BooleanBufferBuilder, Int32Array, RecordBatch},
    datatypes::{Int32Type, Int64Type, TimestampMicrosecondType},
};
use hashbrown::{HashTable, hash_table::Entry};
use protocol::records::Header;

use super::{duplicates::Sighting, map::Hashes};
use crate::rows::{
    Headers,
    change::{Classifier, Mode, Operation},
    columns::Type,
    decode::{Decoder, Record, as_text},
    layout::{Layout, Meta, Values},
};

/// A partition and a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHash(u64, u64);

impl KeyHash {
    pub(super) fn new(partition: i32, key: &[u8]) -> Self {
        // Producers choose the keys, so they must not be able to construct a collision.
        static STATE: LazyLock<std::hash::RandomState> = LazyLock::new(Default::default);
        Self(STATE.hash_one((0_u8, partition, key)), STATE.hash_one((1_u8, partition, key)))
    }
}

/// The keys that the log has changed.
#[derive(Debug, Default)]
pub(super) struct ChangedKeys(HashTable<KeyHash>);

impl ChangedKeys {
    pub(super) fn insert(&mut self, key: KeyHash) {
        self.0.entry(key.0, |known| *known == key, |known| known.0).or_insert(key);
    }

    pub(super) fn contains(&self, partition: i32, key: &[u8]) -> bool {
        !self.0.is_empty() && {
            let key = KeyHash::new(partition, key);
            self.0.find(key.0, |known| *known == key).is_some()
        }
    }

    /// Including the larger table that the next key may need.
    pub(super) fn bytes(&self) -> usize {
        self.0.allocation_size() * 3
    }
}

/// A file, and the index of a row among those that the table has not deleted from it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) file: usize,
    pub(super) row: usize,
}

/// A bit for each row of each file. A file takes no memory until it has a superseded row.
#[derive(Debug, Default)]
pub(super) struct Superseded {
    files: Vec<BooleanBufferBuilder>,
}

impl Superseded {
    pub(super) fn insert(&mut self, Place { file, row }: Place) {
        if file >= self.files.len() {
            self.files.resize_with(file + 1, || BooleanBufferBuilder::new(0));
        }
        let bits = &mut self.files[file];
        bits.advance((row + 1).saturating_sub(bits.len()));
        bits.set_bit(row, true);
    }

    pub(super) fn contains(&self, Place { file, row }: Place) -> bool {
        self.files.get(file).is_some_and(|bits| row < bits.len() && bits.get_bit(row))
    }

    pub(super) fn count(&self, file: usize) -> u64 {
        self.files.get(file).map_or(0, |bits| bits.as_slice().iter().map(|byte| u64::from(byte.count_ones())).sum())
    }

    pub(super) fn bytes(&self) -> usize {
        self.files.iter().map(|bits| bits.capacity() / 8).sum()
    }
}

/// The partitions and keys of a batch of stored rows.
pub(super) struct StoredKeys<'a> {
    partitions: &'a Int32Array,
    keys: &'a ArrayRef,
    mode: Mode,
    text: String,
}

impl<'a> StoredKeys<'a> {
    /// `column` is `kafka_key_bytes` in a keyed table. An append table only has `kafka_key`.
    pub(super) fn new(batch: &'a RecordBatch, column: Meta, mode: Mode) -> Self {
        let partitions = batch[Meta::Partition.name()].as_primitive();
        Self { partitions, keys: &batch[column.name()], mode, text: String::new() }
    }

    pub(super) fn partition(&self, row: usize) -> i32 {
        self.partitions.value(row)
    }

    pub(super) fn key(&mut self, row: usize, decoder: &mut Decoder) -> Option<&[u8]> {
        if self.keys.is_null(row) {
            return None;
        }
        let Some(texts) = self.keys.as_string_opt::<i32>() else {
            return Some(self.keys.as_binary::<i32>().value(row));
        };
        // Earlier releases stored a key with Connect's envelope.
        let stored = texts.value(row).as_bytes();
        let is_decoded = decoder.decoded_key(&bare_record(Some(stored), None), &mut self.text).is_some();
        Some(self.mode.normalized((!is_decoded).then_some(stored), &mut self.text))
    }
}

/// The batch must have `kafka_partition` and `kafka_timestamp`.
pub(super) fn sighting(batch: &RecordBatch, row: usize, is_live: bool) -> Sighting {
    let partition = batch[Meta::Partition.name()].as_primitive::<Int32Type>().value(row);
    let times = batch[Meta::Timestamp.name()].as_primitive::<TimestampMicrosecondType>();
    Sighting { partition, timestamp: if times.is_valid(row) { times.value(row) / 1000 } else { -1 }, is_live }
}

/// The key of a record in the form that [`StoredKeys`] returns for an append table.
pub(super) fn key_text<'a: 'b, 'b>(
    mode: Mode,
    record: &Record<'a, impl Headers<'a>>,
    decoder: &mut Decoder,
    text: &'b mut String,
) -> &'b [u8] {
    if decoder.decoded_key(record, text).is_none() {
        *text = as_text(record.key.unwrap_or_default(), &mut String::new()).to_owned();
    }
    mode.normalized(None, text)
}

pub(super) fn bare_record<'a>(
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
) -> Record<'a, std::iter::Empty<Header<'a>>> {
    Record { partition: 0, offset: 0, timestamp: -1, key, value, headers: std::iter::empty() }
}

/// The part of an append table that the log also covers. The log alone decides about its rows: if it no longer has the
/// record, compaction has found a newer one, possibly a tombstone that the table never got and that is gone too.
#[derive(Debug)]
pub(super) struct Overlap {
    generation: i32,
    /// By partition: the offset from which the log was read.
    starts: BTreeMap<i32, i64>,
}

impl Overlap {
    pub(super) fn new(generation: i32) -> Self {
        Self { generation, starts: BTreeMap::new() }
    }

    /// Retention may advance between two passes over a log. Only the later start holds for all keys.
    pub(super) fn add(&mut self, partition: i32, start: i64) {
        let known = self.starts.entry(partition).or_insert(start);
        *known = start.max(*known);
    }

    /// Tells for each row of a batch whether it is in the overlap.
    pub(super) fn rows<'a>(&'a self, batch: &'a RecordBatch) -> impl Fn(usize) -> bool + 'a {
        let partitions = batch[Meta::Partition.name()].as_primitive::<Int32Type>();
        let offsets = batch[Meta::Offset.name()].as_primitive::<Int64Type>();
        let generations = (self.generation > 0).then(|| batch[Meta::Generation.name()].as_primitive::<Int32Type>());
        move |row| {
            generations.is_none_or(|all| all.is_valid(row) && all.value(row) == self.generation)
                && self.starts.get(&partitions.value(row)).is_some_and(|start| offsets.value(row) >= *start)
        }
    }
}

/// The generation and the offset of a row.
type Order = (i32, i64);

#[derive(Debug)]
struct LastRow {
    key: KeyHash,
    order: Order,
    place: Place,
}

/// One pass over an append table, which finds the last row of each key whose hash is in its share. The rows may come
/// in any order.
#[derive(Debug)]
pub(super) struct LastRows {
    mode: Mode,
    hashes: Hashes,
    rows: HashTable<LastRow>,
    /// The last truncate event, and its partition.
    pub(super) truncate: Option<(Order, i32)>,
    pub(super) has_other_partitions: bool,
    pub(super) has_skipped: bool,
}

impl LastRows {
    pub(super) fn new(mode: Mode, hashes: Hashes) -> Self {
        Self { mode, hashes, rows: HashTable::new(), truncate: None, has_other_partitions: false, has_skipped: false }
    }

    /// The layout and the columns of the batches that [`Self::add`] takes.
    pub(super) fn columns(mode: Mode, generation: i32) -> (Layout, Vec<&'static str>) {
        let operation = (mode == Mode::Debezium).then_some(Operation::FIELD);
        let fields = operation.iter().map(|name| ((*name).to_owned(), Type::Text)).collect();
        let meta = [Meta::Partition, Meta::Offset, Meta::Timestamp, Meta::Key, Meta::Tombstone, Meta::Value];
        let meta = meta.into_iter().chain((generation > 0).then_some(Meta::Generation)).map(Meta::name);
        let layout = Layout::new(Values::Decoded(Type::Struct(fields))).with_generation(generation);
        (layout, operation.into_iter().chain(meta).collect())
    }

    /// `first` is the place of the first row. The decoder must know the schemas that `kafka_value` names. Returns
    /// the rows that delete their key.
    pub(super) fn add(
        &mut self,
        batch: &RecordBatch,
        first: Place,
        decoder: &mut Decoder,
        lost: &mut Superseded,
    ) -> Vec<usize> {
        let mut deletes = Vec::new();
        let (mut keys, classifier) = (StoredKeys::new(batch, Meta::Key, self.mode), Classifier::new(self.mode));
        let offsets = batch[Meta::Offset.name()].as_primitive::<Int64Type>();
        let generations = batch.column_by_name(Meta::Generation.name()).map(|it| it.as_primitive::<Int32Type>());
        let tombstones = batch[Meta::Tombstone.name()].as_boolean();
        let originals = batch[Meta::Value.name()].as_binary::<i32>();
        let codes = batch.column_by_name(Operation::FIELD).map(|codes| codes.as_string::<i32>());
        for row in 0..batch.num_rows() {
            let operation = match codes {
                _ if tombstones.value(row) => Operation::Delete,
                Some(codes) if codes.is_valid(row) => Operation::parse(codes.value(row)),
                _ if originals.is_valid(row) => {
                    classifier.operation(&bare_record(None, Some(originals.value(row))), decoder)
                }
                Some(_) => Operation::Other,
                None => Operation::Upsert,
            };
            let generation = generations.filter(|it| it.is_valid(row)).map_or(0, |it| it.value(row));
            let (partition, order) = (keys.partition(row), (generation, offsets.value(row)));
            let place = Place { file: first.file, row: first.row + row };
            self.has_other_partitions |= partition != 0;
            let key = keys.key(row, decoder);
            if operation != Operation::Upsert || key.is_none() {
                lost.insert(place);
            }
            match (operation, key) {
                (Operation::Upsert | Operation::Delete, Some(key)) => {
                    deletes.extend((operation == Operation::Delete).then_some(row));
                    self.compete(LastRow { key: KeyHash::new(partition, key), order, place }, lost);
                }
                (Operation::Truncate, _) => self.truncate = self.truncate.max(Some((order, partition))),
                _ => self.has_skipped = true,
            }
        }
        deletes
    }

    fn compete(&mut self, new: LastRow, lost: &mut Superseded) {
        if !self.hashes.contains(new.key.0) {
            return;
        }
        match self.rows.entry(new.key.0, |known| known.key == new.key, |known| known.key.0) {
            Entry::Vacant(vacant) => _ = vacant.insert(new),
            Entry::Occupied(known) if known.get().order > new.order => lost.insert(new.place),
            Entry::Occupied(known) => lost.insert(std::mem::replace(known.into_mut(), new).place),
        }
    }

    /// Including the larger table that the next batch may need.
    pub(super) fn bytes(&self) -> usize {
        self.rows.allocation_size() * 3
    }

    /// Leaves half of its keys to another pass, and returns them.
    pub(super) fn halve(&mut self) -> Option<Hashes> {
        let (own, other) = self.hashes.split()?;
        self.hashes = own;
        self.rows.retain(|row| own.contains(row.key.0));
        self.rows.shrink_to_fit(|row| row.key.0);
        Some(other)
    }

    pub(super) fn finish(self, lost: &mut Superseded) {
        if let Some((truncate, _)) = self.truncate {
            self.rows.into_iter().filter(|row| row.order < truncate).for_each(|row| lost.insert(row.place));
        }
    }
}
