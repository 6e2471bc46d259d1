//! The records of a decompressed body.
//!
//! A record borrows its key, value and headers from the body, so iterating allocates nothing. Null and empty are
//! different. Every length is checked against the size of its record, and a record must end where its length says. So
//! all clients read an accepted record in the same way.
//!
//! Source: Kafka `DefaultRecord.readFrom`, `DefaultRecordBatch.RecordIterator`.

use std::iter::FusedIterator;

use super::{
    TimestampType,
    batch::{BatchHeader, NO_SEQUENCE, increment_sequence},
};
use crate::{
    codec::{DecodeError, DecodeProblem, Reader},
    types::{Offset, Timestamp},
};

/// One record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Its position in the batch, from 0.
    pub index: i32,
    /// Its attributes. Kafka uses none.
    pub attributes: i8,
    /// Its offset, if the base offset of the batch is final.
    pub offset: Offset,
    /// `offset` minus the base offset of the batch.
    pub offset_delta: i32,
    /// The timestamp from the producer, or with LogAppendTime from the leader.
    pub timestamp: Timestamp,
    /// Its sequence number, or [`NO_SEQUENCE`].
    pub sequence: i32,
    /// The key; `None` is null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` is null, which in a compacted topic is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers, in their order.
    pub headers: Headers<'a>,
    /// Its size in bytes, including its length field.
    pub size: usize,
}

impl Record<'_> {
    /// Its size in bytes without its length field.
    #[must_use]
    pub fn body_size(&self) -> usize {
        // A zigzag varint of `n` bytes holds `7 * n - 1` bits.
        let length_size = (1..5).find(|n| self.size - n < 1 << (7 * n - 1)).unwrap_or(5);
        self.size - length_size
    }
}

/// A record's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// The key, which should be UTF-8. Keys may repeat.
    pub key: &'a [u8],
    /// The value; `None` is null.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record, as an iterator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Headers<'a> {
    count: usize,
    /// Exactly `count` headers, all of which have been checked.
    bytes: &'a [u8],
}

impl Headers<'_> {
    /// The number of headers.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no headers.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        self.count = self.count.checked_sub(1)?;
        let mut reader = Reader::new(self.bytes);
        let header = read_header(&mut reader).expect("these bytes have been read once");
        self.bytes = &self.bytes[reader.position()..];
        Some(header)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Headers<'_> {}

/// What is wrong with the records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {index}: {problem}")]
pub struct RecordError {
    /// The index of the record, from 0.
    pub index: i32,
    /// What is wrong.
    pub problem: RecordProblem,
}

/// What can be wrong with the records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordProblem {
    /// There are fewer records than the header says.
    #[error("the batch contains fewer records than its header declares")]
    Missing,
    /// The length is a varint of more than five bytes.
    #[error("the record length is not a valid varint")]
    LengthVarint,
    /// The length is negative or larger than the rest of the body.
    #[error("invalid length {length} with {remaining} bytes remaining")]
    Length {
        /// The length.
        length: i32,
        /// How many bytes follow.
        remaining: usize,
    },
    /// The fields of the record are longer than its length says.
    #[error("the fields exceed the record length")]
    Fields,
    /// Bytes follow after the last field of the record.
    #[error("{count} unexpected bytes after the last field")]
    Trailing {
        /// How many.
        count: usize,
    },
    /// The header count is negative, or too large for the remaining bytes.
    #[error("invalid header count {count}")]
    HeaderCount {
        /// The count.
        count: i32,
    },
    /// The key of a header is null.
    #[error("a header key is null")]
    HeaderKey,
    /// Bytes follow after the last record.
    #[error("{count} unexpected bytes after the last record")]
    BodyTrailing {
        /// How many.
        count: usize,
    },
}

/// Iterates over the records of a decompressed body, and ends after an error.
///
/// It yields as many records as the header says, and checks that the body ends after the last one. A body without
/// records must be empty.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    reader: Reader<'a>,
    count: i32,
    index: i32,
    base_offset: Offset,
    base_timestamp: Timestamp,
    log_append_time: Option<Timestamp>,
    base_sequence: i32,
    finished: bool,
}

impl<'a> Records<'a> {
    /// The records in `body`, the decompressed body of the batch with this header.
    #[must_use]
    pub fn new(header: &BatchHeader, body: &'a [u8]) -> Self {
        Self {
            reader: Reader::new(body),
            count: header.record_count,
            index: 0,
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            log_append_time: match header.attributes.timestamp_type() {
                TimestampType::CreateTime => None,
                TimestampType::LogAppendTime => Some(header.max_timestamp),
            },
            base_sequence: header.base_sequence,
            finished: false,
        }
    }

    /// The same records with the producer's timestamps, even if the header says LogAppendTime.
    #[must_use]
    pub fn with_create_time(self) -> Self {
        Self { log_append_time: None, ..self }
    }

    fn read(&mut self) -> Result<Record<'a>, RecordProblem> {
        let start = self.reader.position();
        let length = self.reader.varint().map_err(|e| match e.problem {
            DecodeProblem::Varint => RecordProblem::LengthVarint,
            _ => RecordProblem::Missing,
        })?;
        let remaining = self.reader.remaining();
        let bytes = usize::try_from(length)
            .ok()
            .and_then(|length| self.reader.take(length).ok())
            .ok_or(RecordProblem::Length { length, remaining })?;
        let size = self.reader.position() - start;
        let mut fields = Reader::new(bytes);
        let fields = &mut fields;

        let attributes = fields.take(1)?[0] as i8;
        let timestamp_delta = fields.varlong()?;
        let offset_delta = fields.varint()?;
        let key = read_bytes(fields)?;
        let value = read_bytes(fields)?;
        let header_count = fields.varint()?;
        // A header takes at least two bytes; Apache Kafka checks for one.
        let count = usize::try_from(header_count)
            .ok()
            .filter(|&count| count <= fields.remaining() / 2)
            .ok_or(RecordProblem::HeaderCount { count: header_count })?;
        let headers = Headers { count, bytes: &bytes[fields.position()..] };
        for _ in 0..count {
            read_header(fields)?;
        }
        if fields.remaining() > 0 {
            return Err(RecordProblem::Trailing { count: fields.remaining() });
        }
        Ok(Record {
            index: self.index,
            attributes,
            offset: Offset(self.base_offset.0.wrapping_add(i64::from(offset_delta))),
            offset_delta,
            timestamp: self.log_append_time.unwrap_or(Timestamp(self.base_timestamp.0.wrapping_add(timestamp_delta))),
            sequence: if self.base_sequence < 0 {
                NO_SEQUENCE
            } else {
                increment_sequence(self.base_sequence, offset_delta)
            },
            key,
            value,
            headers,
            size,
        })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.finished {
            return None;
        }
        if self.index >= self.count {
            self.finished = true;
            let count = self.reader.remaining();
            let index = self.index - 1;
            return (count > 0).then_some(Err(RecordError { index, problem: RecordProblem::BodyTrailing { count } }));
        }
        let record = self.read().map_err(|problem| RecordError { index: self.index, problem });
        self.index += 1;
        self.finished = record.is_err();
        Some(record)
    }
}

impl FusedIterator for Records<'_> {}

fn read_bytes<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, RecordProblem> {
    match usize::try_from(reader.varint()?) {
        // Every negative length means null, as in Apache Kafka.
        Err(_) => Ok(None),
        Ok(length) => Ok(Some(reader.take(length)?)),
    }
}

fn read_header<'a>(reader: &mut Reader<'a>) -> Result<Header<'a>, RecordProblem> {
    let key = read_bytes(reader)?.ok_or(RecordProblem::HeaderKey)?;
    Ok(Header { key, value: read_bytes(reader)? })
}

impl From<DecodeError> for RecordProblem {
    fn from(_: DecodeError) -> Self {
        Self::Fields
    }
}
