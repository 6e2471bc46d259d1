//! Selects records by their text.
//!
//! A record matches if its key, its value or a header has the text. JSON, Avro and Protobuf store text as UTF-8, so
//! it is found even without their schemas.

use std::sync::Arc;

use protocol::types::{Offset, Timestamp};

use crate::consumer::ConsumedRecord;

mod escapes;
mod excerpt;
mod needle;

pub use escapes::{readable_json, unescape};
pub use excerpt::{Excerpt, Piece};
pub use needle::{Needle, fold_case};

/// How many bytes of a key, a value or a header a page shows.
const SHOWN_MAX: usize = 4096;

/// The same for Kafka's own topics, whose records can only be decoded as a whole.
const DECODED_MAX: usize = 64 << 10;

/// Which records are wanted.
#[derive(Clone, Debug)]
pub struct Wanted {
    text: Needle,
    /// Whether the text is the whole key.
    is_key: bool,
}

/// What a page shows of a record. Long keys, values and headers are truncated.
#[derive(Clone, Debug)]
pub struct FoundRecord {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<Excerpt>,
    pub value: Option<Excerpt>,
    pub headers: Vec<(Excerpt, Option<Excerpt>)>,
    /// For the key and the value, if they name a schema.
    pub with_schemas: [Option<WithSchema>; 2],
    /// For the key and the value, if a type was requested for them.
    pub typed: [Option<Typed>; 2],
    /// The complete record, for an export.
    pub original: Option<Arc<ConsumedRecord>>,
    /// The memory reserved for it.
    pub lease: Option<Arc<budget::Lease>>,
}

impl FoundRecord {
    /// The excerpts of its key, value and headers, raw and decoded.
    pub fn excerpts(&self) -> impl Iterator<Item = &Excerpt> {
        let headers = self.headers.iter().flat_map(|(name, value)| std::iter::once(name).chain(value));
        let decoded = self.with_schemas.iter().flatten().flat_map(|part| &part.decoded).map(|(text, ..)| text);
        let typed = self.typed.iter().flatten().flat_map(|part| &part.decoded);
        self.key.iter().chain(&self.value).chain(headers).chain(decoded).chain(typed)
    }
}

/// A key or value that was read as a type, such as `long`.
#[derive(Clone, Debug)]
pub struct Typed {
    pub name: &'static str,
    /// Its text, or why it is not of that type.
    pub decoded: Result<Excerpt, String>,
}

/// A key or value that names a schema.
#[derive(Clone, Debug)]
pub struct WithSchema {
    /// As the record has it: a number or a GUID.
    pub id: String,
    /// Its plain JSON, and a subject and version with that id. Or why it cannot be decoded.
    pub decoded: Result<(Excerpt, String, i32), String>,
}

impl Wanted {
    /// The records with a text; all if it is empty.
    #[must_use]
    pub fn new(text: &str, is_key: bool) -> Self {
        Self { text: Needle::new(text, false), is_key }
    }

    /// Like [`Self::new`], but in any case.
    #[must_use]
    pub fn ignoring_case(text: &str, is_key: bool) -> Self {
        Self { text: Needle::new(text, true), is_key }
    }

    /// Whether it wants a record.
    #[must_use]
    pub fn has(&self, record: &ConsumedRecord) -> bool {
        match self.is_key {
            true => record.key.as_deref().is_some_and(|key| self.text.equals(key)),
            false => self.text.is_empty() || parts(record).any(|part| self.text.find(part).is_some()),
        }
    }

    /// What a page shows of a record: of a long key, value or header, the part around the text.
    #[must_use]
    pub fn excerpts(&self, record: ConsumedRecord) -> FoundRecord {
        let ConsumedRecord { topic, partition, offset, timestamp, key, value, headers, .. } = record;
        let max = if topic.starts_with("__") { DECODED_MAX } else { SHOWN_MAX };
        let of = |part: Vec<u8>, is_searched: bool| {
            let matched = is_searched.then(|| self.text.find(&part)).flatten().filter(|matched| !matched.is_empty());
            Excerpt::of(part, matched, max)
        };
        let other = |part: Vec<u8>| of(part, !self.is_key);
        let headers = headers.into_iter().map(|(name, value)| (other(name), value.map(other))).collect();
        let (key, value) = (key.map(|key| of(key, true)), value.map(other));
        FoundRecord {
            topic,
            partition,
            offset,
            timestamp,
            key,
            value,
            headers,
            with_schemas: [None, None],
            typed: [None, None],
            original: None,
            lease: None,
        }
    }

    /// Whether a decoded key or value has the text.
    #[must_use]
    pub fn is_in(&self, decoded: &str) -> bool {
        !self.is_key && self.text.find(decoded.as_bytes()).is_some()
    }

    /// What a page shows of it.
    #[must_use]
    pub fn excerpt(&self, decoded: String) -> Excerpt {
        let matched = self.text.find(decoded.as_bytes()).filter(|matched| !matched.is_empty() && !self.is_key);
        Excerpt::of(decoded.into_bytes(), matched, SHOWN_MAX)
    }
}

/// Keeps the `count` newest records, the newest first.
pub fn newest(records: &mut Vec<FoundRecord>, count: usize) {
    // The same order each time, or pages would repeat records and miss others.
    let place = |record: &FoundRecord| (record.timestamp, record.offset, record.partition);
    records.sort_by(|a, b| place(b).cmp(&place(a)).then_with(|| b.topic.cmp(&a.topic)));
    records.truncate(count);
}

/// Its key, its value, and the names and values of its headers.
pub fn parts(record: &ConsumedRecord) -> impl Iterator<Item = &Vec<u8>> {
    let headers = record.headers.iter().flat_map(|(name, value)| std::iter::once(name).chain(value));
    record.key.iter().chain(&record.value).chain(headers)
}

/// The bytes of its key, value and headers.
#[must_use]
pub fn size(record: &ConsumedRecord) -> usize {
    parts(record).map(Vec::len).sum()
}
