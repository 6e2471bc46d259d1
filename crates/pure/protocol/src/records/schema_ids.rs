//! The schema ids in a batch, for topics that take only records with one. Nothing else of a key or value is looked at.
//!
//! An id is the byte 0 and four more, or the byte 1 and a GUID. It is in a header, or else in front of the data.

use std::fmt;

use super::{
    Record, RecordBatch,
    validate::{REJECTED_RECORDS_MAX, RejectedRecord, Rejection, ValidateError},
};
use crate::sorted::SortedMap;

/// The headers with the ids of the key and of the value.
const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];

/// So many different ids of a batch are looked up. Records with further ones are refused.
const IDS_MAX: usize = 10_000;

/// How serializers name the subject of a record: `subject.name.strategy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectNameStrategy {
    /// `orders-value`
    TopicName,
    /// `com.example.Order`
    RecordName,
    /// `orders-com.example.Order`
    TopicRecordName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Id(i32),
    Guid([u8; 16]),
}

impl SchemaId {
    fn read(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (0, rest) => rest.first_chunk().map(|id| Self::Id(i32::from_be_bytes(*id))),
            (1, rest) => rest.first_chunk().map(|guid| Self::Guid(*guid)),
            _ => None,
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => write!(f, "{:032x}", u128::from_be_bytes(*guid)),
        }
    }
}

/// Whether an id is that of a key, the id, and the index of the first record with it.
pub type SchemaIdUses = SortedMap<(bool, SchemaId), i32>;

fn id_of(record: &Record<'_>, part: usize, bytes: &[u8]) -> Option<SchemaId> {
    let header = record.headers.filter(|header| header.key == HEADERS[part]).last();
    SchemaId::read(header.and_then(|header| header.value).unwrap_or(bytes))
}

/// The ids of the keys and values of a valid batch, as far as `checked` names them. Null needs none.
///
/// # Errors
/// Some have no id, or the records cannot be read.
pub fn find(bytes: &[u8], checked: [bool; 2], decompressed_bytes_max: usize) -> Result<SchemaIdUses, ValidateError> {
    let batch = RecordBatch::new(bytes).ok_or(ValidateError::NoBatch)?;
    let body = batch.decompress(decompressed_bytes_max).map_err(ValidateError::Decompress)?;
    let (mut found, mut rejected, mut last) = (SchemaIdUses::new(), Vec::new(), [None; 2]);
    for record in batch.records(&body) {
        let record = record.map_err(ValidateError::Record)?;
        for (part, bytes) in [record.key, record.value].into_iter().enumerate() {
            let Some(bytes) = bytes.filter(|_| checked[part]) else { continue };
            let (id, is_key) = (id_of(&record, part, bytes), part == 0);
            let reason = match id {
                Some(_) if id == last[part] => continue,
                Some(id) if found.len() < IDS_MAX => {
                    found.entry((is_key, id)).or_insert(record.index);
                    last[part] = Some(id);
                    continue;
                }
                id => Rejection::SchemaId { is_key, id },
            };
            rejected.extend(
                (rejected.len() < REJECTED_RECORDS_MAX).then_some(RejectedRecord { index: record.index, reason }),
            );
            break;
        }
    }
    if rejected.is_empty() { Ok(found) } else { Err(ValidateError::Rejected(rejected)) }
}

/// The refusal of ids that are not the topic's. Clients expect each record at most once, and in order.
#[must_use]
pub fn unknown_ids_error(unknown: &SchemaIdUses) -> ValidateError {
    let by_record = unknown.iter().map(|(&(is_key, id), &index)| (index, Rejection::SchemaId { is_key, id: Some(id) }));
    let by_record = by_record.collect::<SortedMap<_, _>>().into_iter();
    ValidateError::Rejected(by_record.map(|(index, reason)| RejectedRecord { index, reason }).collect())
}
