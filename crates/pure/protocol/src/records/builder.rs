//! Builds batches: for clients, for the records of coordinators and quorums, and for a leader that recompresses.
//!
//! ```
//! # extern crate milena_protocol as protocol;
//! use protocol::records::{BatchBuilder, Compression, CompressionType, RecordBatch};
//! use protocol::types::Timestamp;
//!
//! let mut builder = BatchBuilder::new(Compression::of(CompressionType::Zstd));
//! builder.append(Timestamp(1_700_000_000_000), Some(b"key"), Some(b"value"), &[]);
//! let bytes = builder.build();
//!
//! let batch = RecordBatch::new(&bytes).unwrap();
//! let body = batch.decompress(1024).unwrap();
//! let record = batch.records(&body).next().unwrap().unwrap();
//! assert_eq!(record.value, Some(&b"value"[..]));
//! ```
//!
//! Source: Kafka `MemoryRecordsBuilder`.

use super::{
    Attributes, BatchHeader, Compression, ControlRecordType, HEADER_SIZE, Header, Record, TimestampType,
    batch::{LENGTH_END, NO_SEQUENCE, patch_crc},
};
use crate::{
    codec::Writer,
    types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp},
};

/// Collects records and builds a batch.
#[derive(Debug)]
pub struct BatchBuilder {
    compression: Compression,
    /// The final header except for length and CRC. `last_offset_delta` is -1 while there are no records.
    header: BatchHeader,
    log_append_time: Option<Timestamp>,
    /// Space for the header, followed by the uncompressed records.
    bytes: Writer,
}

/// The initial capacity for a new batch. Most batches of coordinators fit.
const ROOM: usize = 512;

impl BatchBuilder {
    /// An empty batch at base offset 0, without leader epoch and producer.
    #[must_use]
    pub fn new(compression: Compression) -> Self {
        let mut bytes = Vec::with_capacity(ROOM);
        bytes.resize(HEADER_SIZE, 0);
        Self {
            compression,
            header: BatchHeader {
                base_offset: Offset::ZERO,
                batch_length: 0,
                partition_leader_epoch: LeaderEpoch::NONE,
                crc: 0,
                attributes: Attributes::default().with_compression(compression.codec()),
                last_offset_delta: -1,
                base_timestamp: Timestamp::NONE,
                max_timestamp: Timestamp::NONE,
                producer_id: ProducerId::NONE,
                producer_epoch: ProducerEpoch::NONE,
                base_sequence: NO_SEQUENCE,
                record_count: 0,
            },
            log_append_time: None,
            bytes: Writer::over(bytes),
        }
    }

    /// Sets the offset of the first record.
    #[must_use]
    pub fn base_offset(mut self, offset: Offset) -> Self {
        self.header.base_offset = offset;
        self
    }

    /// Sets the leader epoch.
    #[must_use]
    pub fn leader_epoch(mut self, epoch: LeaderEpoch) -> Self {
        self.header.partition_leader_epoch = epoch;
        self
    }

    /// Sets the idempotent producer, and the sequence number of the first record.
    #[must_use]
    pub fn producer(mut self, id: ProducerId, epoch: ProducerEpoch, base_sequence: i32) -> Self {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Makes the records part of the producer's transaction.
    #[must_use]
    pub fn transactional(mut self) -> Self {
        self.header.attributes = self.header.attributes.with_transactional(true);
        self
    }

    /// Makes it a control batch; see [`BatchBuilder::append_control`].
    #[must_use]
    pub fn control(mut self) -> Self {
        self.header.attributes = self.header.attributes.with_control(true);
        self
    }

    /// Sets when tombstones and transaction markers in the batch can be removed (KIP-534). The records' timestamp
    /// deltas then refer to that time, and the timestamps stay the same.
    #[must_use]
    pub fn delete_horizon(mut self, horizon: Timestamp) -> Self {
        self.header.attributes = self.header.attributes.with_delete_horizon(true);
        self.header.base_timestamp = horizon;
        self
    }

    /// Gives all records the timestamp `now`, whatever their own is.
    #[must_use]
    pub fn log_append_time(mut self, now: Timestamp) -> Self {
        self.header.attributes = self.header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        self.log_append_time = Some(now);
        self
    }

    /// Appends a record at the next offset.
    ///
    /// # Panics
    /// If the record is larger than 2 GiB.
    pub fn append(&mut self, timestamp: Timestamp, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header<'_>]) {
        self.append_at(self.header.last_offset_delta + 1, timestamp, key, value, headers.iter().copied());
    }

    /// Appends a record of another batch at the next offset.
    ///
    /// # Panics
    /// The same as [`BatchBuilder::append`].
    pub fn append_record(&mut self, record: &Record<'_>) {
        self.append_at(self.header.last_offset_delta + 1, record.timestamp, record.key, record.value, record.headers);
    }

    /// Appends a control record at the next offset.
    ///
    /// # Panics
    /// If this is not a control batch, and the same as [`BatchBuilder::append`].
    pub fn append_control(&mut self, timestamp: Timestamp, kind: ControlRecordType, value: &[u8]) {
        assert!(self.header.attributes.is_control(), "a control record belongs into a control batch");
        self.append(timestamp, Some(&kind.key()), Some(value), &[]);
    }

    /// Appends a record `offset_delta` after the base offset. This leaves a gap if it is not the next one.
    ///
    /// # Panics
    /// If the delta is not higher than the last one, and the same as [`BatchBuilder::append`].
    pub fn append_at<'h>(
        &mut self,
        offset_delta: i32,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl ExactSizeIterator<Item = Header<'h>>,
    ) {
        assert!(offset_delta > self.header.last_offset_delta, "offsets rise inside a batch");
        if self.is_empty() && !self.header.attributes.has_delete_horizon() {
            self.header.base_timestamp = timestamp;
        }
        let record = &mut self.bytes;
        let start = record.len();
        record.put(&[0]);
        record.varlong(timestamp.0.wrapping_sub(self.header.base_timestamp.0));
        record.varint(offset_delta);
        put_bytes(record, key);
        put_bytes(record, value);
        record.varint(length(headers.len()));
        for header in headers {
            put_bytes(record, Some(header.key));
            put_bytes(record, header.value);
        }
        record.precede(start, |record, size| record.varint(length(size)));

        self.header.max_timestamp = self.header.max_timestamp.max(timestamp);
        self.header.last_offset_delta = offset_delta;
        self.header.record_count += 1;
    }

    /// The number of records.
    #[must_use]
    pub const fn record_count(&self) -> i32 {
        self.header.record_count
    }

    /// Whether there are no records yet.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.header.record_count == 0
    }

    /// The size of the uncompressed batch in bytes.
    #[must_use]
    pub fn uncompressed_size(&self) -> usize {
        self.bytes.len()
    }

    /// The offset of the next record.
    #[must_use]
    pub const fn next_offset(&self) -> Offset {
        self.header.next_offset()
    }

    /// Builds a batch whose last offset is `last_offset_delta` after the base offset, even if its last record comes
    /// earlier. So a batch keeps its last offset and sequence number when compaction removes its last records.
    ///
    /// # Panics
    /// If a record has a higher offset, and the same as [`BatchBuilder::build`].
    #[must_use]
    pub fn build_spanning(mut self, last_offset_delta: i32) -> Vec<u8> {
        assert!(last_offset_delta >= self.header.last_offset_delta, "a batch spans its records");
        self.header.last_offset_delta = last_offset_delta;
        self.build()
    }

    /// Builds the batch.
    ///
    /// # Panics
    /// If there are no records, or more than 2 GiB of them.
    #[must_use]
    pub fn build(self) -> Vec<u8> {
        assert!(!self.is_empty(), "a batch has at least one record");
        let records = self.bytes.into_bytes();
        let header =
            BatchHeader { max_timestamp: self.log_append_time.unwrap_or(self.header.max_timestamp), ..self.header };
        finish(header, records, self.compression)
    }
}

/// A batch without records that has the same offsets and producer as the one with this header. This is what compaction
/// leaves of a batch when all its records are removed.
///
/// Source: Kafka `DefaultRecordBatch.writeEmptyHeader`.
#[must_use]
pub fn empty_batch(header: &BatchHeader) -> Vec<u8> {
    let attributes = Attributes::default()
        .with_timestamp_type(header.attributes.timestamp_type())
        .with_transactional(header.attributes.is_transactional())
        .with_control(header.attributes.is_control());
    let header = BatchHeader { attributes, base_timestamp: Timestamp::NONE, record_count: 0, ..*header };
    finish(header, vec![0; HEADER_SIZE], Compression::NONE)
}

/// Builds a batch from `uncompressed`, which starts with space for the header, followed by the records. Sets the
/// length, codec and CRC in `header`.
pub(super) fn finish(mut header: BatchHeader, uncompressed: Vec<u8>, compression: Compression) -> Vec<u8> {
    header.attributes = header.attributes.with_compression(compression.codec());
    let mut bytes = if compression == Compression::NONE {
        uncompressed
    } else {
        let mut bytes = Vec::with_capacity(HEADER_SIZE + uncompressed.len() / 2);
        bytes.resize(HEADER_SIZE, 0);
        compression.compress(&uncompressed[HEADER_SIZE..], &mut bytes);
        bytes
    };
    header.batch_length = length(bytes.len() - LENGTH_END);
    bytes[..HEADER_SIZE].copy_from_slice(&header.to_bytes());
    patch_crc(&mut bytes);
    bytes
}

fn put_bytes(writer: &mut Writer, bytes: Option<&[u8]>) {
    match bytes {
        None => writer.varint(-1),
        Some(bytes) => {
            writer.varint(length(bytes.len()));
            writer.put(bytes);
        }
    }
}

fn length(length: usize) -> i32 {
    i32::try_from(length).expect("records fit into 2 GiB")
}
