//! How a leader checks a producer's batch before it accepts it, and what it changes.
//!
//! A producer sends one batch per partition. Everything in the header is checked as far as possible. But a compressed
//! body is only decompressed if the result depends on its content, because that is the most expensive thing that a
//! broker does with a batch:
//!
//! | [`ValidationPolicy`] | uncompressed | compressed |
//! |---|---|---|
//! | `Header` | header | header |
//! | `Walk` (default) | every record | header |
//! | `Full` (as Apache Kafka) | every record | every record |
//!
//! Whatever the policy, the body is decompressed if the records have to be known: if the topic is compacted, so that
//! each record needs a key; if it limits the size of records; if its `compression.type` is another codec; or if the
//! timestamps in the header are out of range or inconsistent, so that the invalid records must be found.
//!
//! Most batches are accepted unchanged, without copying or allocating anything. Like Apache Kafka, this repairs some
//! errors instead of refusing the batch: a wrong max timestamp, a LogAppendTime bit although the topic has CreateTime,
//! bytes after the batch (dropped), and offset deltas other than 0, 1, 2, … (renumbered). The leader itself applies
//! LogAppendTime, and the topic's codec.
//!
//! This does not check what depends on the state of the partition: sequences and epochs against earlier batches, and
//! whether a transactional batch belongs to an open transaction.
//!
//! Source: Kafka `ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords`, `LogValidator`.

use std::{borrow::Cow, fmt};

use super::{
    BatchBuilder, BatchError, BatchHeader, Compression, CompressionType, DecompressError, HEADER_SIZE, Record,
    RecordBatch, RecordError, TimestampType, batch, builder, next_batch, record::RecordProblem,
};
use crate::{
    error::ErrorCode,
    types::{Offset, Timestamp},
};

/// How much of a batch is checked; `milena.record.validation`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ValidationPolicy {
    /// Only the header, unless the records have to be known.
    Header,
    /// Also the records of an uncompressed batch, which costs almost nothing.
    #[default]
    Walk,
    /// All records of every batch.
    Full,
}

/// The settings of a topic for new batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// `max.message.bytes`: the largest size of a batch, both as sent and as stored.
    pub max_message_bytes: usize,
    /// Whether each record needs a key: `cleanup.policy` has `compact`.
    pub compacted: bool,
    /// `compression.type`; `None` means `producer`, which keeps the producer's codec.
    pub compression: Option<Compression>,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how old a record's timestamp may be.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far ahead a record's timestamp may be.
    pub timestamp_after_max_ms: i64,
    /// How much of a batch is checked.
    pub policy: ValidationPolicy,
    /// `max.decompressed.message.bytes`: the largest record in a compressed batch, without its length.
    pub compressed_record_bytes_max: Option<usize>,
    /// The largest size of the decompressed records, in bytes. Apache Kafka has no such limit.
    pub decompressed_bytes_max: usize,
}

impl Default for Rules {
    /// Kafka's defaults. Compressed records may be as large as uncompressed ones could be under
    /// `socket.request.max.bytes`.
    fn default() -> Self {
        Self {
            max_message_bytes: 1_048_588,
            compacted: false,
            compression: None,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            policy: ValidationPolicy::default(),
            compressed_record_bytes_max: None,
            decompressed_bytes_max: 104_857_600,
        }
    }
}

/// A valid batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedBatch<'a> {
    /// The bytes to write, still at base offset 0: the batch as it arrived, or a repaired copy.
    pub bytes: Cow<'a, [u8]>,
    /// The header of `bytes`, with record count, base and max timestamp.
    pub header: BatchHeader,
    /// The offset delta of the first record with the max timestamp; `None` if the records were not checked.
    pub max_timestamp_delta: Option<i32>,
}

/// Why a record, and with it the whole batch, is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The topic is compacted and the record has no key.
    #[error("a compacted topic requires a record key")]
    NoKey,
    /// The timestamp is outside `earliest..=latest`.
    #[error("the timestamp {timestamp} is outside the allowed range {earliest} to {latest}")]
    Timestamp {
        /// The timestamp of the record.
        timestamp: Timestamp,
        /// The earliest timestamp allowed.
        earliest: Timestamp,
        /// The latest timestamp allowed.
        latest: Timestamp,
    },
    /// The producer set LogAppendTime, which only the leader may do.
    #[error("producers must not set the timestamp type to LogAppendTime")]
    LogAppendTime,
    /// The key or value has no schema id, or one that is not the topic's.
    #[error(fmt = fmt_schema_id)]
    SchemaId { is_key: bool, id: Option<super::schema_ids::SchemaId> },
}

/// A refused record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectedRecord {
    /// The position in the batch, from 0: `batch_index` in the Produce response.
    pub index: i32,
    /// The reason: `batch_index_error_message` in the Produce response.
    pub reason: Rejection,
}

/// The most refused records that are listed. A compressed batch can contain millions.
pub const REJECTED_RECORDS_MAX: usize = 10_000;

/// Why a batch is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValidateError {
    /// The bytes are not a complete batch.
    #[error("{0}")]
    Batch(BatchError),
    /// There are no bytes.
    #[error("expected exactly one batch per partition, but found none")]
    NoBatch,
    /// There is a second batch.
    #[error("expected exactly one batch per partition, but found more")]
    SecondBatch,
    /// The producer set a base offset.
    #[error("the batch's base offset must be 0, but is {0}")]
    BaseOffset(Offset),
    /// The batch is larger than the topic allows, either as sent or as it would be stored.
    #[error("the batch has {size} bytes and the topic allows {max}")]
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit of the topic.
        max: usize,
    },
    /// The CRC does not match the bytes.
    #[error("the batch is corrupt: stored CRC {stored:#010x} does not match")]
    Crc {
        /// The CRC in the header.
        stored: u32,
    },
    /// The record count and last offset delta do not match, or there is less than one record.
    #[error("a batch cannot have {count} records and a last offset delta of {last_offset_delta}")]
    Count {
        /// The record count.
        count: i32,
        /// The last offset delta.
        last_offset_delta: i32,
    },
    /// A control batch, which only brokers may write.
    #[error("clients may not write control batches")]
    Control,
    /// An idempotent producer sent no sequence number.
    #[error("an idempotent producer's sequence number cannot be {0}")]
    Sequence(i32),
    /// The records cannot be decompressed.
    #[error("{0}")]
    Decompress(DecompressError),
    /// The records do not match the header or the format.
    #[error("{0}")]
    Record(RecordError),
    /// A record of a compressed batch is larger than the topic allows.
    #[error("a decompressed record has {size} bytes, and max.decompressed.message.bytes is {max}")]
    RecordTooLarge { size: usize, max: usize },
    /// The topic does not accept some records. This lists up to [`REJECTED_RECORDS_MAX`] of them.
    #[error(fmt = fmt_rejected)]
    Rejected(Vec<RejectedRecord>),
}

impl ValidateError {
    /// The error code that Kafka returns.
    #[must_use]
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Batch(BatchError::Length { .. }) | Self::Crc { .. } => ErrorCode::CORRUPT_MESSAGE,
            // Formats that never existed are corrupt; the old ones are just not valid any more.
            Self::Batch(BatchError::Magic { magic }) if !(0..2).contains(magic) => ErrorCode::CORRUPT_MESSAGE,
            Self::TooLarge { .. } | Self::Decompress(DecompressError::TooLarge { .. }) => ErrorCode::MESSAGE_TOO_LARGE,
            Self::Decompress(DecompressError::UnknownCodec | DecompressError::Corrupt { .. }) => {
                ErrorCode::UNKNOWN_SERVER_ERROR
            }
            // In Apache Kafka, a varint that does not end throws an unexpected exception.
            Self::Record(RecordError { problem: RecordProblem::LengthVarint, .. }) => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::Rejected(records)
                if records
                    .iter()
                    .any(|record| matches!(record.reason, Rejection::Timestamp { .. } | Rejection::LogAppendTime)) =>
            {
                ErrorCode::INVALID_TIMESTAMP
            }
            Self::Batch(_)
            | Self::NoBatch
            | Self::SecondBatch
            | Self::BaseOffset(_)
            | Self::Count { .. }
            | Self::Control
            | Self::Sequence(_)
            | Self::Record(_)
            | Self::RecordTooLarge { .. }
            | Self::Rejected(_) => ErrorCode::INVALID_RECORD,
        }
    }

    /// The refused records, for `record_errors` of the Produce response.
    #[must_use]
    pub fn rejected(&self) -> &[RejectedRecord] {
        match self {
            Self::Rejected(records) => records,
            _ => &[],
        }
    }

    /// Whether Apache Kafka finds this error before it looks at the partition. Its answer then has `log_start_offset`
    /// -1 and no message.
    #[must_use]
    pub const fn is_before_append(&self) -> bool {
        matches!(self, Self::Batch(_) | Self::NoBatch | Self::SecondBatch)
    }
}

fn fmt_rejected(records: &[RejectedRecord], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if let [only] = records {
        return write!(f, "record {} was rejected: {}", only.index, only.reason);
    }
    write!(f, "{} records were rejected, including", records.len())?;
    for (i, record) in records.iter().take(3).enumerate() {
        write!(f, "{} record {}: {}", if i == 0 { "" } else { ";" }, record.index, record.reason)?;
    }
    Ok(())
}

fn fmt_schema_id(is_key: &bool, id: &Option<super::schema_ids::SchemaId>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let part = if *is_key { "key" } else { "value" };
    match id {
        Some(id) => write!(f, "the {part} has schema ID {id}, which is not registered under any subject of this topic"),
        None => write!(f, "the {part} has no schema ID"),
    }?;
    write!(f, " (confluent.{part}.schema.validation=true)")
}

/// Checks the records of one partition in a Produce request, and returns the batch to write.
///
/// `now` is the wall clock. It becomes the timestamp with LogAppendTime; with CreateTime, timestamps are compared with
/// it.
///
/// # Errors
/// The batch is refused as a whole; see [`ValidateError::error_code`]. The checks have Kafka's order, so that a batch
/// with two errors gets the same answer as in Kafka.
pub fn validate_produce<'a>(
    bytes: &'a [u8],
    rules: &Rules,
    now: Timestamp,
) -> Result<ValidatedBatch<'a>, ValidateError> {
    let batch = only_batch(bytes)?;
    let source = check_header(&batch, rules)?;
    let target = rules.compression.filter(|target| target.codec() != source);
    let walk = match rules.policy {
        ValidationPolicy::Header => false,
        ValidationPolicy::Walk => source == CompressionType::None,
        ValidationPolicy::Full => true,
    };
    let is_limited = rules.compressed_record_bytes_max.is_some() && source != CompressionType::None;
    if walk || is_limited || rules.compacted || target.is_some() || !header_timestamps_are_fine(&batch, rules, now) {
        let body = batch.decompress(rules.decompressed_bytes_max).map_err(ValidateError::Decompress)?;
        let walked = walk_records(&batch, &body, rules, now)?;
        if !walked.consecutive {
            return rebuild(&batch, &body, target.unwrap_or(Compression::of(source)), &walked, rules, now);
        }
        finish(batch, target.map(|target| (target, body)), Some(walked), rules, now)
    } else {
        finish(batch, None, None, rules, now)
    }
}

/// The only batch in `bytes`. Trailing bytes are allowed if they are not even the start of another batch.
fn only_batch(bytes: &[u8]) -> Result<RecordBatch<'_>, ValidateError> {
    let (batch, rest) = next_batch(bytes).map_err(ValidateError::Batch)?.ok_or(ValidateError::NoBatch)?;
    match next_batch(rest) {
        Ok(None) | Err(BatchError::Short { .. }) => Ok(batch),
        // A batch that is too short for its format, or of an old format, still counts as a second batch.
        Ok(Some(_)) | Err(BatchError::Magic { magic: 0..=2 }) => Err(ValidateError::SecondBatch),
        Err(e) => Err(ValidateError::Batch(e)),
    }
}

fn check_header(batch: &RecordBatch<'_>, rules: &Rules) -> Result<CompressionType, ValidateError> {
    if batch.base_offset != Offset::ZERO {
        return Err(ValidateError::BaseOffset(batch.base_offset));
    }
    check_size(batch.size(), rules)?;
    if !batch.crc_is_valid() {
        return Err(ValidateError::Crc { stored: batch.crc });
    }
    let codec = batch.attributes.compression().ok_or(ValidateError::Decompress(DecompressError::UnknownCodec))?;
    let (count, last_offset_delta) = (batch.record_count, batch.last_offset_delta);
    if count < 1 || i64::from(count) != i64::from(last_offset_delta) + 1 {
        return Err(ValidateError::Count { count, last_offset_delta });
    }
    if batch.attributes.is_control() {
        return Err(ValidateError::Control);
    }
    if batch.has_producer_id() && batch.base_sequence < 0 {
        return Err(ValidateError::Sequence(batch.base_sequence));
    }
    Ok(codec)
}

fn check_size(size: usize, rules: &Rules) -> Result<(), ValidateError> {
    let max = rules.max_message_bytes;
    if size > max { Err(ValidateError::TooLarge { size, max }) } else { Ok(()) }
}

/// Whether the timestamps in the header are valid, so that the records do not have to be checked.
fn header_timestamps_are_fine(batch: &RecordBatch<'_>, rules: &Rules, now: Timestamp) -> bool {
    batch.attributes.timestamp_type() == TimestampType::CreateTime
        && (rules.timestamp_type == TimestampType::LogAppendTime
            || batch.base_timestamp <= batch.max_timestamp
                && timestamp_is_allowed(batch.base_timestamp, rules, now)
                && timestamp_is_allowed(batch.max_timestamp, rules, now))
}

/// Whether `timestamp` is valid with CreateTime. A record without a timestamp always is. As in Apache Kafka, one that
/// is so old that its age overflows never is.
fn timestamp_is_allowed(timestamp: Timestamp, rules: &Rules, now: Timestamp) -> bool {
    timestamp == Timestamp::NONE
        || now.0.checked_sub(timestamp.0).is_some_and(|age| {
            age <= rules.timestamp_before_max_ms && age >= rules.timestamp_after_max_ms.saturating_neg()
        })
}

/// The result of checking the records.
struct Walked {
    max_timestamp: Timestamp,
    max_timestamp_delta: i32,
    /// Whether the offset deltas are 0, 1, 2, …
    consecutive: bool,
}

fn walk_records(batch: &RecordBatch<'_>, body: &[u8], rules: &Rules, now: Timestamp) -> Result<Walked, ValidateError> {
    let mut walked = Walked { max_timestamp: Timestamp::NONE, max_timestamp_delta: 0, consecutive: true };
    let mut rejected = Vec::new();
    let is_compressed = batch.attributes.compression() != Some(CompressionType::None);
    let bytes_max = rules.compressed_record_bytes_max.filter(|_| is_compressed);
    for record in batch.records(body).with_create_time() {
        let record = record.map_err(ValidateError::Record)?;
        if let Some(max) = bytes_max.filter(|max| record.body_size() > *max) {
            return Err(ValidateError::RecordTooLarge { size: record.body_size(), max });
        }
        if record.timestamp > walked.max_timestamp {
            walked.max_timestamp = record.timestamp;
            walked.max_timestamp_delta = record.index;
        }
        walked.consecutive &= record.offset_delta == record.index;
        if let Some(reason) = rejection(&record, batch, rules, now)
            && rejected.len() < REJECTED_RECORDS_MAX
        {
            rejected.push(RejectedRecord { index: record.index, reason });
        }
    }
    if rejected.is_empty() { Ok(walked) } else { Err(ValidateError::Rejected(rejected)) }
}

fn rejection(record: &Record<'_>, batch: &RecordBatch<'_>, rules: &Rules, now: Timestamp) -> Option<Rejection> {
    if rules.compacted && record.key.is_none() {
        return Some(Rejection::NoKey);
    }
    match rules.timestamp_type {
        TimestampType::CreateTime => {
            (!timestamp_is_allowed(record.timestamp, rules, now)).then_some(Rejection::Timestamp {
                timestamp: record.timestamp,
                earliest: Timestamp(now.0.saturating_sub(rules.timestamp_before_max_ms)),
                latest: Timestamp(now.0.saturating_add(rules.timestamp_after_max_ms)),
            })
        }
        TimestampType::LogAppendTime => {
            (batch.attributes.timestamp_type() == TimestampType::LogAppendTime).then_some(Rejection::LogAppendTime)
        }
    }
}

/// The batch with all changes. It is only copied if there are any.
fn finish<'a>(
    batch: RecordBatch<'a>,
    recompress: Option<(Compression, Cow<'a, [u8]>)>,
    walked: Option<Walked>,
    rules: &Rules,
    now: Timestamp,
) -> Result<ValidatedBatch<'a>, ValidateError> {
    let (max_timestamp, max_timestamp_delta) = match (rules.timestamp_type, walked) {
        (TimestampType::LogAppendTime, _) => (now, Some(0)),
        (TimestampType::CreateTime, Some(walked)) => (walked.max_timestamp, Some(walked.max_timestamp_delta)),
        (TimestampType::CreateTime, None) => (batch.max_timestamp, None),
    };
    let attributes = batch.attributes.with_timestamp_type(rules.timestamp_type);
    let bytes = if let Some((target, body)) = recompress {
        let mut uncompressed = Vec::with_capacity(HEADER_SIZE + body.len());
        uncompressed.resize(HEADER_SIZE, 0);
        uncompressed.extend_from_slice(&body);
        let bytes = builder::finish(BatchHeader { attributes, max_timestamp, ..*batch.header() }, uncompressed, target);
        check_size(bytes.len(), rules)?;
        Cow::Owned(bytes)
    } else if attributes != batch.attributes || max_timestamp != batch.max_timestamp {
        let mut bytes = batch.bytes().to_vec();
        batch::patch_timestamps(&mut bytes, rules.timestamp_type, max_timestamp);
        Cow::Owned(bytes)
    } else {
        Cow::Borrowed(batch.bytes())
    };
    let header = match &bytes {
        Cow::Borrowed(_) => *batch.header(),
        Cow::Owned(bytes) => BatchHeader::read(bytes).expect("a batch made from a batch"),
    };
    Ok(ValidatedBatch { bytes, header, max_timestamp_delta })
}

/// The batch with its records renumbered 0, 1, 2, … in their current order.
fn rebuild(
    batch: &RecordBatch<'_>,
    body: &[u8],
    compression: Compression,
    walked: &Walked,
    rules: &Rules,
    now: Timestamp,
) -> Result<ValidatedBatch<'static>, ValidateError> {
    let mut builder = BatchBuilder::new(compression).leader_epoch(batch.partition_leader_epoch).producer(
        batch.producer_id,
        batch.producer_epoch,
        batch.base_sequence,
    );
    if batch.attributes.is_transactional() {
        builder = builder.transactional();
    }
    let max_timestamp_delta = match rules.timestamp_type {
        TimestampType::CreateTime => walked.max_timestamp_delta,
        TimestampType::LogAppendTime => {
            builder = builder.log_append_time(now);
            0
        }
    };
    for record in batch.records(body).with_create_time() {
        builder.append_record(&record.map_err(ValidateError::Record)?);
    }
    let bytes = builder.build();
    check_size(bytes.len(), rules)?;
    let header = BatchHeader::read(&bytes).expect("a batch just built");
    Ok(ValidatedBatch { bytes: Cow::Owned(bytes), header, max_timestamp_delta: Some(max_timestamp_delta) })
}

#[cfg(test)]
mod tests;
