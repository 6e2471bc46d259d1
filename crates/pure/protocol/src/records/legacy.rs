//! Batches of the formats v0 and v1, in logs from before Apache Kafka 0.11. Producers can no longer send them. They are
//! stored, checked and sent as they are, and converted to v2 to be read.
//!
//! ```text
//! offset i64 · length i32 · CRC-32 · magic i8 · attributes i8 · [timestamp i64] · key · value        [since v1]
//!                                  ╰─────────── the CRC covers it ───────────────────────────╯
//! attributes   0–2 compression   3 LogAppendTime (v1)          key, value   length i32 (-1 is null) · bytes
//! ```
//!
//! Without compression, a batch is one record. With compression, its value is a compressed series of such batches. Its
//! offset is that of the last one inside, and its timestamp is the largest. In v1, the offsets inside are relative, so
//! that the last one matches the outer offset. So the first offset of a compressed batch is only known after
//! decompression.
//!
//! Source: Kafka `LegacyRecord`, `AbstractLegacyRecordBatch`; KIP-31, KIP-32.

use std::borrow::Cow;

use super::{
    Attributes, BatchBuilder, BatchError, BatchHeader, Compression, CompressionType, DecompressError, RecordBatch,
    TimestampType,
    batch::{BATCH_LENGTH_AT, LENGTH_END, MAGIC_AT, NO_SEQUENCE, next_batch},
    compression,
};
use crate::types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

/// The size of the smallest batch of any format: one of v0 without key and value.
pub const SIZE_MIN: usize = LENGTH_END + 14;

/// The position of the CRC-32, which covers everything from the magic on.
const CRC_AT: usize = LENGTH_END;
const ATTRIBUTES_AT: usize = 17;
const TIMESTAMP_AT: usize = 18;

/// Why a batch of an old format cannot be read, although its checksum may be right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LegacyError {
    /// The content cannot be decompressed.
    #[error("{0}")]
    Decompress(DecompressError),
    /// The content is not a series of records with increasing offsets.
    #[error("the batch is not a valid legacy message set")]
    Malformed,
}

/// The checksum of the old formats, over the bytes from the magic on, which can be added in parts.
#[derive(Debug, Default)]
pub struct Crc32(flate2::Crc);

impl Crc32 {
    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum.
    #[must_use]
    pub fn value(&self) -> u32 {
        self.0.sum()
    }
}

/// Reads the header of a batch of v0 or v1 at the start of `bytes`, and converts it to a header of v2. For a compressed
/// batch, the base offset is that of its last record, and the record count is -1.
///
/// # Errors
/// The same as [`BatchHeader::read`], and [`BatchError::Magic`] also for v2. [`BatchError::Length`] if the lengths of
/// key and value, as far as they are in `bytes`, do not match the length of the batch. So a batch of v2 with a flipped
/// bit in its magic does not pass for one of v0.
pub fn read_header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let short = |needed| BatchError::Short { needed, remaining: bytes.len() };
    let front: &[u8; SIZE_MIN] = bytes.first_chunk().ok_or_else(|| short(SIZE_MIN))?;
    let batch_length = int(front, BATCH_LENGTH_AT);
    let (mask, timestamp, key_at) = match front[MAGIC_AT] {
        0 => (0b111, Timestamp::NONE, TIMESTAMP_AT),
        1 => (0b1111, Timestamp(long(front, TIMESTAMP_AT)), TIMESTAMP_AT + 8),
        magic => return Err(BatchError::Magic { magic: magic as i8 }),
    };
    let wrong = BatchError::Length { length: batch_length };
    let size = usize::try_from(batch_length).map_err(|_| wrong)? + LENGTH_END;
    let room = size.checked_sub(key_at + 8).ok_or(wrong)?;
    let length_at = |at: usize| {
        let length = i32::from_be_bytes(*bytes.get(at..)?.first_chunk()?);
        Some(if length == -1 { Some(0) } else { usize::try_from(length).ok() })
    };
    let key = length_at(key_at).ok_or_else(|| short(key_at + 8))?;
    let left = key.and_then(|key| room.checked_sub(key)).ok_or(wrong)?;
    if length_at(key_at + 4 + room - left).is_some_and(|value| value != Some(left)) {
        return Err(wrong);
    }
    let attributes = Attributes(i16::from(front[ATTRIBUTES_AT] & mask));
    let is_compressed = attributes.compression() != Some(CompressionType::None);
    Ok(BatchHeader {
        base_offset: Offset(long(front, 0)),
        batch_length,
        partition_leader_epoch: LeaderEpoch::NONE,
        crc: int(front, CRC_AT) as u32,
        attributes,
        last_offset_delta: 0,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: NO_SEQUENCE,
        record_count: if is_compressed { -1 } else { 1 },
    })
}

/// A batch in a log, of any format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredBatch<'a> {
    /// Of format v2.
    Current(RecordBatch<'a>),
    /// Of format v0 or v1.
    Legacy(LegacyBatch<'a>),
}

/// A view of exactly one batch of format v0 or v1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LegacyBatch<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
}

/// The batch at the start of `bytes`, of any format, and the bytes after it; `None` if there are no bytes.
///
/// # Errors
/// The same as [`next_batch`], except for the formats that it refuses.
pub fn next_stored(bytes: &[u8]) -> Result<Option<(StoredBatch<'_>, &[u8])>, BatchError> {
    match next_batch(bytes) {
        Err(BatchError::Magic { magic: 0 | 1 }) => {}
        found => return found.map(|found| found.map(|(batch, rest)| (StoredBatch::Current(batch), rest))),
    }
    Ok(next_legacy(bytes)?.map(|(batch, rest)| (StoredBatch::Legacy(batch), rest)))
}

fn next_legacy(bytes: &[u8]) -> Result<Option<(LegacyBatch<'_>, &[u8])>, BatchError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let header = read_header(bytes)?;
    let (bytes, rest) = bytes
        .split_at_checked(header.size())
        .ok_or(BatchError::Short { needed: header.size(), remaining: bytes.len() })?;
    Ok(Some((LegacyBatch { header, bytes }, rest)))
}

/// The checksum that a batch of an old format should have.
fn checksum(batch: &[u8]) -> u32 {
    let mut crc = Crc32::default();
    crc.update(&batch[MAGIC_AT..]);
    crc.value()
}

impl<'a> StoredBatch<'a> {
    /// The header; for an old format, as [`read_header`] converts it.
    #[must_use]
    pub const fn header(&self) -> &BatchHeader {
        match self {
            Self::Current(batch) => batch.header(),
            Self::Legacy(batch) => &batch.header,
        }
    }

    /// All bytes of the batch.
    #[must_use]
    pub const fn bytes(&self) -> &'a [u8] {
        match self {
            Self::Current(batch) => batch.bytes(),
            Self::Legacy(batch) => batch.bytes,
        }
    }

    /// Whether the checksum matches the bytes.
    #[must_use]
    pub fn crc_is_valid(&self) -> bool {
        match self {
            Self::Current(batch) => batch.crc_is_valid(),
            Self::Legacy(batch) => checksum(batch.bytes) == batch.header.crc,
        }
    }

    /// The same records as a batch of v2, compressed with the same codec.
    ///
    /// # Arguments
    /// - `limit`: how much a batch of an old format may decompress to.
    ///
    /// # Errors
    /// [`LegacyError`]; never for a batch of v2.
    pub fn to_current(&self, limit: usize) -> Result<Cow<'a, [u8]>, LegacyError> {
        match self {
            Self::Current(batch) => Ok(Cow::Borrowed(batch.bytes())),
            Self::Legacy(batch) => batch.convert(limit).map(Cow::Owned),
        }
    }
}

impl<'a> LegacyBatch<'a> {
    /// The format: 0 or 1.
    #[must_use]
    pub const fn magic(&self) -> i8 {
        self.bytes[MAGIC_AT] as i8
    }

    /// The checksum of each record, and whether it matches. Only these formats have one per record.
    ///
    /// # Errors
    /// The same as [`StoredBatch::to_current`].
    pub fn record_checksums(&self, limit: usize) -> Result<Vec<(u32, bool)>, LegacyError> {
        let (records, _) = self.records(limit)?;
        let mut rest = &records[..];
        let mut checksums = Vec::new();
        while let Ok(Some((LegacyBatch { header, bytes }, behind))) = next_legacy(rest) {
            checksums.push((header.crc, checksum(bytes) == header.crc));
            rest = behind;
        }
        Ok(checksums)
    }

    /// The records, each as its own batch, and the number to add to their offsets.
    fn records(&self, limit: usize) -> Result<(Cow<'a, [u8]>, i64), LegacyError> {
        let codec = self.codec()?;
        if codec == CompressionType::None {
            return Ok((Cow::Borrowed(self.bytes), 0));
        }
        let (outer, _) = Message::next(self.bytes).ok_or(LegacyError::Malformed)?;
        let value = outer.value.ok_or(LegacyError::Malformed)?;
        let records =
            compression::decompress_with(codec, value, limit, self.magic() > 0).map_err(LegacyError::Decompress)?;
        let last = Messages(&records).last().ok_or(LegacyError::Malformed)?.offset;
        // In v1, the offsets inside are relative. An outer offset of 0 means that no broker has assigned offsets yet.
        let is_absolute = self.magic() == 0 || outer.offset == 0;
        let shift = if is_absolute { 0 } else { outer.offset.wrapping_sub(last) };
        Ok((records, shift))
    }

    fn codec(&self) -> Result<CompressionType, LegacyError> {
        let codec = self.header.attributes.compression();
        codec.filter(|codec| *codec != CompressionType::Zstd).ok_or(LegacyError::Malformed)
    }

    fn convert(&self, limit: usize) -> Result<Vec<u8>, LegacyError> {
        let codec = self.codec()?;
        let (records, shift) = self.records(limit)?;
        let base = Messages(&records).next().ok_or(LegacyError::Malformed)?.offset.wrapping_add(shift);
        if shift < 0 || base < 0 {
            return Err(LegacyError::Malformed);
        }

        let mut builder = BatchBuilder::new(Compression::of(codec)).base_offset(Offset(base));
        if self.header.attributes.timestamp_type() == TimestampType::LogAppendTime {
            builder = builder.log_append_time(self.header.max_timestamp);
        }
        let mut next = 0;
        for Message { offset, timestamp, is_compressed, key, value } in Messages(&records) {
            let delta = i32::try_from(offset.wrapping_add(shift).wrapping_sub(base)).ok();
            let delta = delta.filter(|delta| (next..i32::MAX).contains(delta)).ok_or(LegacyError::Malformed)?;
            if is_compressed && codec != CompressionType::None {
                return Err(LegacyError::Malformed);
            }
            next = delta + 1;
            builder.append_at(delta, timestamp, key, value, [].into_iter());
        }
        Ok(builder.build())
    }
}

/// Iterates over the complete records in a series.
struct Messages<'a>(&'a [u8]);

impl<'a> Iterator for Messages<'a> {
    type Item = Message<'a>;

    fn next(&mut self) -> Option<Message<'a>> {
        let (message, rest) = Message::next(self.0)?;
        self.0 = rest;
        Some(message)
    }
}

/// A record with its offset and timestamp.
struct Message<'a> {
    offset: i64,
    timestamp: Timestamp,
    is_compressed: bool,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// The record at the start of `bytes` and the bytes after it; `None` if there is no complete one.
    fn next(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let header = read_header(bytes).ok()?;
        let (message, rest) = bytes.split_at_checked(header.size())?;
        let mut fields = &message[if message[MAGIC_AT] == 0 { TIMESTAMP_AT } else { TIMESTAMP_AT + 8 }..];
        let mut field = || {
            let (length, behind) = fields.split_first_chunk()?;
            let length = i32::from_be_bytes(*length);
            let (field, behind) = behind.split_at_checked(usize::try_from(length.max(0)).ok()?)?;
            fields = behind;
            Some((length >= 0).then_some(field))
        };
        let (key, value) = (field()?, field()?);
        let is_compressed = header.record_count < 0;
        Some((Self { offset: header.base_offset.0, timestamp: header.max_timestamp, is_compressed, key, value }, rest))
    }
}

fn int(bytes: &[u8; SIZE_MIN], at: usize) -> i32 {
    i32::from_be_bytes(bytes[at..at + 4].try_into().expect("4 bytes"))
}

fn long(bytes: &[u8; SIZE_MIN], at: usize) -> i64 {
    i64::from_be_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}

#[cfg(test)]
mod build;
#[cfg(test)]
mod tests;
