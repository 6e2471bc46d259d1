//! Decides which records of a batch to keep.
//!
//! A record is kept if it is the newest of its key, or if it comes after the records in the map. So a batch either
//! stays unchanged, loses records, or is removed; offsets never change. There are more rules:
//!
//! - Readers that have seen an older value must also see its *tombstone* (a record without a value). The first cleaning
//!   that finds one writes into the batch header when it can be removed, `delete.retention.ms` later: the delete
//!   horizon (KIP-534). The first cleaning after that time removes it. The same applies to a transaction marker when no
//!   records of the transaction are left. Both stay while another replica may lack them, or may still have the records
//!   that they cancel: the caller knows that.
//! - Records of *aborted* transactions are always removed at once.
//! - The *last batch of a producer* that the log remembers stays, if necessary without records: the next sequence
//!   number is compared with its header. The last batch before the end of the cleaned part stays too, and so does that
//!   of each resulting segment. Otherwise there would be a gap between segments, which looks like a loss.
//! - A record *without a key* has no place in a compacted log and is removed.
//!
//! This module does not use the disk. A filter gets the batches in the order of the log.
//!
//! Source: Kafka `Cleaner.cleanInto`, `MemoryRecords.filterTo`; KIP-98, KIP-534.

use std::fmt;

use protocol::{
    bugs,
    records::{BatchBuilder, Compression, CompressionType, Record, RecordBatch, TimestampType, builder::empty_batch},
    sorted::SortedMap,
    types::{Offset, ProducerEpoch, ProducerId, Timestamp},
};

use super::{CleanedTransactions, KeyHash, MarkerFate, OffsetMap};
use crate::producer_state::ProducerStates;

/// The most that a batch may decompress to.
pub(super) const DECOMPRESSED_MAX: usize = 256 << 20;

/// The last write of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastWrite {
    /// A batch that ends at this offset.
    Batch(Offset),
    /// Only markers; the last one has this epoch.
    Marker(ProducerEpoch),
}

impl LastWrite {
    /// The last writes of all producers that a log remembers.
    #[must_use]
    pub fn all(producers: &ProducerStates) -> SortedMap<ProducerId, Self> {
        let of = |producer: &crate::producer_state::Producer| match producer.batches().last() {
            Some(last) => Self::Batch(last.last_offset),
            None => Self::Marker(producer.epoch),
        };
        producers.producers().iter().map(|(&id, producer)| (id, of(producer))).collect()
    }
}

/// A batch with a valid checksum but inconsistent content, so that we cannot tell which records to keep.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the batch at offset {base} cannot be read: {reason}")]
pub struct Unreadable {
    /// The batch's base offset.
    pub base: Offset,
    /// What is wrong.
    pub reason: String,
}

/// What to keep of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kept {
    /// Nothing.
    Nothing,
    /// The whole batch, unchanged.
    Whole,
    /// These bytes: a batch with the same offsets, but with fewer records or with a delete horizon.
    Changed(Vec<u8>),
}

/// Calls `each` with the records of `batch`, a few at a time, until it returns `false`.
///
/// # Errors
/// [`Unreadable`].
pub fn each_chunk(batch: &RecordBatch<'_>, mut each: impl FnMut(&[Record<'_>]) -> bool) -> Result<(), Unreadable> {
    const CHUNK: usize = 32;
    let unreadable = |reason: &dyn fmt::Display| Unreadable { base: batch.base_offset, reason: reason.to_string() };
    let body = batch.decompress(DECOMPRESSED_MAX).map_err(|error| unreadable(&error))?;
    let mut records = batch.records(&body).peekable();
    let mut chunk = Vec::with_capacity(usize::try_from(batch.record_count).unwrap_or(0).min(CHUNK));
    while records.peek().is_some() {
        chunk.clear();
        for record in records.by_ref().take(CHUNK) {
            chunk.push(record.map_err(|error| unreadable(&error))?);
        }
        if !each(&chunk) {
            break;
        }
    }
    Ok(())
}

/// The rules of one cleaning.
#[derive(Debug)]
pub struct Filter<'a> {
    /// The newest offset of each key below `mapped`. For offsets from before the start of the cleaning, it only has
    /// keys that occur again later.
    pub map: &'a OffsetMap,
    /// Records from here on are not in the map, and stay.
    pub mapped: Offset,
    /// Wall clock.
    pub now: Timestamp,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// Whether tombstones and markers get no delete horizon, and stay even after one that they have.
    pub keeps_tombstones: bool,
    /// From this offset on, they stay after their delete horizon in any case.
    pub tombstones_from: Offset,
    /// The last write of each producer of the log.
    pub last_writes: &'a SortedMap<ProducerId, LastWrite>,
    /// The codec and level for recompression; `None` for the batch's codec at its default level.
    pub compression: Option<Compression>,
}

impl Filter<'_> {
    /// Whether the tombstones or the marker in `batch` may be removed.
    #[must_use]
    pub fn may_purge(&self, batch: &RecordBatch<'_>) -> bool {
        let may_go = !self.keeps_tombstones && batch.last_offset() < self.tombstones_from;
        may_go && batch.delete_horizon().is_some_and(|horizon| horizon <= self.now)
    }

    /// Decides which records of `batch`, the next one, to keep.
    ///
    /// # Arguments
    /// - `ends`: whether it is the last batch of a segment or of the cleaned part, so that its header must stay.
    ///
    /// # Errors
    /// [`Unreadable`]: nothing was decided.
    pub fn apply(
        &self,
        batch: &RecordBatch<'_>,
        transactions: &mut CleanedTransactions,
        ends: bool,
    ) -> Result<Kept, Unreadable> {
        let horizon = batch.delete_horizon();
        let passed = self.may_purge(batch);
        let is_control = batch.attributes.is_control();
        let (idle, discarded) = if is_control {
            let idle = transactions.marker_fate(batch) == MarkerFate::Idle;
            (idle, idle && passed)
        } else {
            (false, transactions.is_aborted(batch))
        };
        let header_stays = ends || self.is_last_write(batch);
        if discarded {
            return Ok(if header_stays { self.without_records(batch) } else { Kept::Nothing });
        }

        let mut stays = Vec::new();
        let (mut kept, mut tombstones, mut next_delta) = (0, false, 0);
        each_chunk(batch, |records| {
            records.iter().zip(self.map.hash_all(records.iter().map(|record| record.key))).all(|(record, key)| {
                let stay = is_control || self.record_stays(record, key, passed);
                stays.push(stay);
                kept += i32::from(stay);
                tombstones |= stay && record.value.is_none();
                let in_place = (next_delta..=batch.last_offset_delta).contains(&record.offset_delta);
                next_delta = if in_place { record.offset_delta + 1 } else { i32::MAX };
                in_place
            })
        })?;
        if next_delta == i32::MAX {
            return Err(Unreadable { base: batch.base_offset, reason: "its offsets are not increasing".to_owned() });
        }
        if kept == 0 {
            return Ok(if header_stays { self.without_records(batch) } else { Kept::Nothing });
        }
        // A replica that lacks the batch still serves the older value, so the time of its readers has not begun.
        let new_horizon = ((tombstones || idle) && horizon.is_none() && !self.keeps_tombstones)
            .then(|| Timestamp(self.now.0.saturating_add(self.delete_retention_ms.max(0))));
        if kept as usize == stays.len() && new_horizon.is_none() {
            return Ok(Kept::Whole);
        }
        self.rebuild(batch, &stays, new_horizon.or(horizon)).map(Kept::Changed)
    }

    fn record_stays(&self, record: &Record<'_>, key: Option<KeyHash>, horizon_passed: bool) -> bool {
        if record.offset >= self.mapped {
            return true;
        }
        let Some(key) = key else { return false };
        let is_newest = self.map.get(key).is_none_or(|newest| record.offset >= newest);
        is_newest && (record.value.is_some() || !horizon_passed)
    }

    fn is_last_write(&self, batch: &RecordBatch<'_>) -> bool {
        batch.has_producer_id()
            && !bugs::on("last-batch-compacted")
            && match self.last_writes.get(&batch.producer_id) {
                Some(LastWrite::Batch(last)) => !batch.attributes.is_control() && batch.last_offset() == *last,
                Some(LastWrite::Marker(epoch)) => batch.attributes.is_control() && batch.producer_epoch == *epoch,
                None => false,
            }
    }

    fn without_records(&self, batch: &RecordBatch<'_>) -> Kept {
        if batch.record_count == 0 { Kept::Whole } else { Kept::Changed(empty_batch(batch.header())) }
    }

    fn rebuild(
        &self,
        batch: &RecordBatch<'_>,
        stays: &[bool],
        horizon: Option<Timestamp>,
    ) -> Result<Vec<u8>, Unreadable> {
        let codec = batch.attributes.compression().unwrap_or(CompressionType::None);
        let compression = self.compression.filter(|wanted| wanted.codec() == codec).unwrap_or(Compression::of(codec));
        let mut builder = BatchBuilder::new(compression)
            .base_offset(batch.base_offset)
            .leader_epoch(batch.partition_leader_epoch)
            .producer(batch.producer_id, batch.producer_epoch, batch.base_sequence);
        if batch.attributes.is_transactional() {
            builder = builder.transactional();
        }
        if batch.attributes.is_control() {
            builder = builder.control();
        }
        if batch.attributes.timestamp_type() == TimestampType::LogAppendTime {
            builder = builder.log_append_time(batch.max_timestamp);
        }
        if let Some(horizon) = horizon {
            builder = builder.delete_horizon(horizon);
        }
        let mut stays = stays.iter();
        each_chunk(batch, |records| {
            for record in records.iter().filter(|_| stays.next() == Some(&true)) {
                builder.append_at(record.offset_delta, record.timestamp, record.key, record.value, record.headers);
            }
            true
        })?;
        Ok(builder.build_spanning(batch.last_offset_delta))
    }
}
