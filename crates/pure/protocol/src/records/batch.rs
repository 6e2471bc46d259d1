//! A batch: its header, a view of its bytes, and the changes that a broker makes to it.
//!
//! This module does not decompress or check records, so what a header says may be wrong; [`validate`](super::validate)
//! checks it for a leader. Arithmetic on received fields wraps, and never panics.

use std::{borrow::Cow, ops::Deref};

use super::{
    Attributes, TimestampType,
    compression::{self, DecompressError},
    record::Records,
};
use crate::types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

/// The size of a batch's header in bytes. The records follow.
pub const HEADER_SIZE: usize = 61;
/// The size of the fields that `batch length` does not include: base offset and length.
pub const LENGTH_END: usize = 12;
/// The size of the fields that a broker overwrites when it appends a batch: base offset, length, leader epoch.
pub const HEADER_PREFIX_SIZE: usize = 16;
/// The only magic that can be produced. Of any other format, this module reads only the magic.
pub const MAGIC: i8 = 2;

/// The position of `base offset` (`i64`).
pub const BASE_OFFSET_AT: usize = 0;
/// The position of `batch length` (`i32`).
pub const BATCH_LENGTH_AT: usize = 8;
/// The position of `partition leader epoch` (`i32`).
pub const LEADER_EPOCH_AT: usize = 12;
/// The position of `magic` (`i8`), also in the formats before v2.
pub const MAGIC_AT: usize = 16;
/// The position of the CRC-32C (`u32`).
pub const CRC_AT: usize = 17;
/// The position of `attributes` (`i16`). The CRC covers everything from here to the end.
pub const ATTRIBUTES_AT: usize = 21;
/// The position of `last offset delta` (`i32`).
pub const LAST_OFFSET_DELTA_AT: usize = 23;
/// The position of `base timestamp` (`i64`).
pub const BASE_TIMESTAMP_AT: usize = 27;
/// The position of `max timestamp` (`i64`).
pub const MAX_TIMESTAMP_AT: usize = 35;
/// The position of `producer id` (`i64`).
pub const PRODUCER_ID_AT: usize = 43;
/// The position of `producer epoch` (`i16`).
pub const PRODUCER_EPOCH_AT: usize = 51;
/// The position of `base sequence` (`i32`).
pub const BASE_SEQUENCE_AT: usize = 53;
/// The position of `record count` (`i32`).
pub const RECORD_COUNT_AT: usize = 57;

/// The smallest length in any format (a v0 message without key and value). Below that, Kafka calls the bytes corrupt
/// without checking the magic.
const LENGTH_MIN_ANY: i32 = 14;

/// The sequence of a batch that does not come from an idempotent producer.
pub const NO_SEQUENCE: i32 = -1;

/// The sequence number `increment` after `sequence`. After `2^31 - 1` comes 0.
///
/// Source: Kafka `DefaultRecordBatch.incrementSequence`.
#[must_use]
pub const fn increment_sequence(sequence: i32, increment: i32) -> i32 {
    sequence.wrapping_add(increment) & i32::MAX
}

/// The sequence number `decrement` before `sequence`. Before 0 comes `2^31 - 1`.
#[must_use]
pub const fn decrement_sequence(sequence: i32, decrement: i32) -> i32 {
    sequence.wrapping_sub(decrement) & i32::MAX
}

/// Why bytes are not a batch of format v2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes end within the batch. This is normal for the last batch of a Fetch response, or in a log after a power
    /// cut.
    #[error("the batch requires {needed} bytes, but only {remaining} remain")]
    Short {
        /// How many bytes it has, or needs at least.
        needed: usize,
        /// How many there are.
        remaining: usize,
    },
    /// `batch length` is shorter than the rest of a header.
    #[error("invalid batch length {length}")]
    Length {
        /// The length.
        length: i32,
    },
    /// Another format than v2. Formats 0 and 1 cannot be produced since Kafka 4.0, and there are no others.
    #[error("batches with magic {magic} are not supported")]
    Magic {
        /// The magic.
        magic: i8,
    },
}

/// The header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The offset of the first record, or of the original first record if compaction removed it.
    pub base_offset: Offset,
    /// The size of the batch without base offset and this field; at least 49.
    pub batch_length: i32,
    /// The epoch of the leader that wrote it.
    pub partition_leader_epoch: LeaderEpoch,
    /// The CRC-32C from the attributes to the end.
    pub crc: u32,
    /// The codec and the kind of batch.
    pub attributes: Attributes,
    /// The offset of the last record minus `base_offset`.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, or the delete horizon: see [`BatchHeader::delete_horizon`].
    pub base_timestamp: Timestamp,
    /// The largest timestamp in the batch; with LogAppendTime, that of every record.
    pub max_timestamp: Timestamp,
    /// The idempotent producer.
    pub producer_id: ProducerId,
    /// The producer's incarnation.
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the first record, or [`NO_SEQUENCE`].
    pub base_sequence: i32,
    /// The number of records. After compaction it can be smaller than the number of offsets.
    pub record_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`, and ignores everything after the first [`HEADER_SIZE`].
    ///
    /// # Errors
    /// The same as [`next_batch`], except that the records may be missing.
    pub fn read(bytes: &[u8]) -> Result<Self, BatchError> {
        let batch_length = check_length(bytes)?;
        let Some(header) = bytes.first_chunk::<HEADER_SIZE>() else {
            return Err(BatchError::Short { needed: HEADER_SIZE, remaining: bytes.len() });
        };
        Ok(Self::parse(header, batch_length))
    }

    fn parse(header: &[u8; HEADER_SIZE], batch_length: i32) -> Self {
        Self {
            base_offset: Offset(i64::from_be_bytes(field(header, BASE_OFFSET_AT))),
            batch_length,
            partition_leader_epoch: LeaderEpoch(i32::from_be_bytes(field(header, LEADER_EPOCH_AT))),
            crc: u32::from_be_bytes(field(header, CRC_AT)),
            attributes: Attributes(i16::from_be_bytes(field(header, ATTRIBUTES_AT))),
            last_offset_delta: i32::from_be_bytes(field(header, LAST_OFFSET_DELTA_AT)),
            base_timestamp: Timestamp(i64::from_be_bytes(field(header, BASE_TIMESTAMP_AT))),
            max_timestamp: Timestamp(i64::from_be_bytes(field(header, MAX_TIMESTAMP_AT))),
            producer_id: ProducerId(i64::from_be_bytes(field(header, PRODUCER_ID_AT))),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(field(header, PRODUCER_EPOCH_AT))),
            base_sequence: i32::from_be_bytes(field(header, BASE_SEQUENCE_AT)),
            record_count: i32::from_be_bytes(field(header, RECORD_COUNT_AT)),
        }
    }

    /// Encodes the header.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; HEADER_SIZE] {
        let mut bytes = [0; HEADER_SIZE];
        put(&mut bytes, BASE_OFFSET_AT, self.base_offset.0.to_be_bytes());
        put(&mut bytes, BATCH_LENGTH_AT, self.batch_length.to_be_bytes());
        put(&mut bytes, LEADER_EPOCH_AT, self.partition_leader_epoch.0.to_be_bytes());
        put(&mut bytes, MAGIC_AT, MAGIC.to_be_bytes());
        put(&mut bytes, CRC_AT, self.crc.to_be_bytes());
        put(&mut bytes, ATTRIBUTES_AT, self.attributes.0.to_be_bytes());
        put(&mut bytes, LAST_OFFSET_DELTA_AT, self.last_offset_delta.to_be_bytes());
        put(&mut bytes, BASE_TIMESTAMP_AT, self.base_timestamp.0.to_be_bytes());
        put(&mut bytes, MAX_TIMESTAMP_AT, self.max_timestamp.0.to_be_bytes());
        put(&mut bytes, PRODUCER_ID_AT, self.producer_id.0.to_be_bytes());
        put(&mut bytes, PRODUCER_EPOCH_AT, self.producer_epoch.0.to_be_bytes());
        put(&mut bytes, BASE_SEQUENCE_AT, self.base_sequence.to_be_bytes());
        put(&mut bytes, RECORD_COUNT_AT, self.record_count.to_be_bytes());
        bytes
    }

    /// The size of the batch in bytes, including the header.
    #[must_use]
    pub const fn size(&self) -> usize {
        LENGTH_END + self.batch_length as usize
    }

    /// The offset of the last record.
    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0.wrapping_add(self.last_offset_delta as i64))
    }

    /// The offset after this batch.
    #[must_use]
    pub const fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.wrapping_add(1))
    }

    /// The sequence number of the last record, or [`NO_SEQUENCE`]. After `2^31 - 1` comes 0.
    #[must_use]
    pub const fn last_sequence(&self) -> i32 {
        if self.base_sequence == NO_SEQUENCE {
            NO_SEQUENCE
        } else {
            increment_sequence(self.base_sequence, self.last_offset_delta)
        }
    }

    /// Whether there is a producer id.
    #[must_use]
    pub const fn has_producer_id(&self) -> bool {
        self.producer_id.0 > ProducerId::NONE.0
    }

    /// Whether the log forgets all producers at this batch. The header suffices to recognize a
    /// [producer reset](super::ControlRecordType::ProducerReset), because the only other control batches without a
    /// producer are those of the metadata log, which has no producers.
    #[must_use]
    pub fn resets_producers(&self) -> bool {
        self.attributes.is_control() && !self.has_producer_id()
    }

    /// When tombstones and transaction markers in this batch can be removed, if the cleaner has decided that (KIP-534).
    #[must_use]
    pub const fn delete_horizon(&self) -> Option<Timestamp> {
        if self.attributes.has_delete_horizon() { Some(self.base_timestamp) } else { None }
    }
}

/// A view of exactly one batch of format v2, with access to the fields of its header.
///
/// The size is correct and the magic is 2. Nothing else has been checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordBatch<'a> {
    header: BatchHeader,
    /// `header.size()` bytes.
    bytes: &'a [u8],
}

impl<'a> RecordBatch<'a> {
    /// A view of `bytes`; `None` unless they are exactly one batch.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Option<Self> {
        match next_batch(bytes) {
            Ok(Some((batch, []))) => Some(batch),
            _ => None,
        }
    }

    /// The parsed header.
    #[must_use]
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// All bytes of the batch.
    #[must_use]
    pub const fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Everything after the header: the records, compressed or not.
    #[must_use]
    pub fn body(&self) -> &'a [u8] {
        &self.bytes[HEADER_SIZE..]
    }

    /// The uncompressed records.
    ///
    /// # Errors
    /// See [`compression::decompress`].
    pub fn decompress(&self, limit: usize) -> Result<Cow<'a, [u8]>, DecompressError> {
        let codec = self.attributes.compression().ok_or(DecompressError::UnknownCodec)?;
        compression::decompress(codec, self.body(), limit)
    }

    /// The records in `decompressed`, which [`RecordBatch::decompress`] returned.
    #[must_use]
    pub fn records<'b>(&self, decompressed: &'b [u8]) -> Records<'b> {
        Records::new(&self.header, decompressed)
    }

    /// Whether the CRC matches the bytes. This reads the whole batch.
    #[must_use]
    pub fn crc_is_valid(&self) -> bool {
        self.crc == crc_of(self.bytes)
    }
}

impl Deref for RecordBatch<'_> {
    type Target = BatchHeader;

    fn deref(&self) -> &BatchHeader {
        &self.header
    }
}

/// The batch at the start of `bytes` and the bytes after it; `None` if there are no bytes.
///
/// # Errors
/// In this order, which determines how Kafka answers a Produce: [`BatchError::Length`] if the length is not possible in
/// any format, [`BatchError::Magic`] for an unknown magic, [`BatchError::Short`], [`BatchError::Magic`] for an old
/// format, and [`BatchError::Length`] if the batch is too short for v2.
///
/// Source: Kafka `ByteBufferLogInputStream.nextBatch`.
pub fn next_batch(bytes: &[u8]) -> Result<Option<(RecordBatch<'_>, &[u8])>, BatchError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let length = announced_length(bytes)?;
    let size = LENGTH_END + length as usize;
    if bytes.len() < size {
        return Err(BatchError::Short { needed: size, remaining: bytes.len() });
    }
    let batch_length = check_length(bytes)?;
    let (bytes, rest) = bytes.split_at(size);
    let header = bytes.first_chunk().expect("the length was checked to hold a header");
    Ok(Some((RecordBatch { header: BatchHeader::parse(header, batch_length), bytes }, rest)))
}

/// The length at the start of `bytes`, if it is possible in any format and the magic is known.
fn announced_length(bytes: &[u8]) -> Result<i32, BatchError> {
    let short = |needed| BatchError::Short { needed, remaining: bytes.len() };
    if bytes.len() < LENGTH_END {
        return Err(short(LENGTH_END));
    }
    let length = i32::from_be_bytes(field(bytes, BATCH_LENGTH_AT));
    if length < LENGTH_MIN_ANY {
        return Err(BatchError::Length { length });
    }
    match bytes.get(MAGIC_AT) {
        None => Err(short(LENGTH_END + length as usize)),
        Some(&magic) if magic as i8 > MAGIC || (magic as i8) < 0 => Err(BatchError::Magic { magic: magic as i8 }),
        Some(_) => Ok(length),
    }
}

/// The length at the start of `bytes`, if it is possible in format v2.
fn check_length(bytes: &[u8]) -> Result<i32, BatchError> {
    let length = announced_length(bytes)?;
    let magic = bytes[MAGIC_AT] as i8;
    if magic != MAGIC {
        Err(BatchError::Magic { magic })
    } else if (length as usize) < HEADER_SIZE - LENGTH_END {
        Err(BatchError::Length { length })
    } else {
        Ok(length)
    }
}

/// The first 16 bytes of a batch as they are stored: at `base_offset`, written in `leader_epoch`. Followed by the rest
/// of the batch from its 16th byte on, they make a complete batch, so that it does not have to be copied.
///
/// # Panics
/// If `batch` has fewer than 12 bytes.
#[must_use]
pub fn header_prefix(base_offset: Offset, leader_epoch: LeaderEpoch, batch: &[u8]) -> [u8; HEADER_PREFIX_SIZE] {
    let mut bytes = [0; HEADER_PREFIX_SIZE];
    put(&mut bytes, BASE_OFFSET_AT, base_offset.0.to_be_bytes());
    bytes[BATCH_LENGTH_AT..LENGTH_END].copy_from_slice(&batch[BATCH_LENGTH_AT..LENGTH_END]);
    put(&mut bytes, LEADER_EPOCH_AT, leader_epoch.0.to_be_bytes());
    bytes
}

/// Sets the offset of a batch to `base_offset` and its leader epoch to `leader_epoch`. The CRC covers neither.
///
/// # Panics
/// If `batch` has fewer than 16 bytes.
pub fn patch_placement(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    put(batch, BASE_OFFSET_AT, base_offset.0.to_be_bytes());
    put(batch, LEADER_EPOCH_AT, leader_epoch.0.to_be_bytes());
}

/// Sets the timestamp type and the max timestamp, keeps the base timestamp, and updates the CRC. With LogAppendTime,
/// all records of the batch then have the max timestamp.
///
/// # Panics
/// If `batch` is not exactly one complete batch.
pub(super) fn patch_timestamps(batch: &mut [u8], timestamp_type: TimestampType, max_timestamp: Timestamp) {
    let attributes = Attributes(i16::from_be_bytes(field(batch, ATTRIBUTES_AT)));
    put(batch, ATTRIBUTES_AT, attributes.with_timestamp_type(timestamp_type).0.to_be_bytes());
    put(batch, MAX_TIMESTAMP_AT, max_timestamp.0.to_be_bytes());
    patch_crc(batch);
}

/// Updates the CRC.
///
/// # Panics
/// If `batch` has fewer than 21 bytes.
pub fn patch_crc(batch: &mut [u8]) {
    let crc = crc_of(batch);
    put(batch, CRC_AT, crc.to_be_bytes());
}

fn crc_of(batch: &[u8]) -> u32 {
    crc32c::crc32c(&batch[ATTRIBUTES_AT..])
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("a slice of N bytes")
}

fn put<const N: usize>(bytes: &mut [u8], at: usize, value: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&value);
}
