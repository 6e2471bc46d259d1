//! Selects records by their text.
//!
//! A record matches if its key, its value or a header has the text. JSON, Avro and Protobuf store text as UTF-8, so
//! it is found even without their schemas.

use std::{ops::Range, sync::Arc};

use memchr::memmem::Finder;
use protocol::types::{Offset, Timestamp};

use crate::consumer::ConsumedRecord;

mod escapes;
mod excerpt;

pub use excerpt::{Excerpt, Piece};

/// How many bytes of a key, a value or a header a page shows.
const SHOWN_MAX: usize = 4096;

/// The same for Kafka's own topics, whose records can only be decoded as a whole.
const DECODED_MAX: usize = 64 << 10;

/// Which records are wanted.
#[derive(Clone, Debug)]
pub struct Wanted {
    text: Finder<'static>,
    /// Whether the text is the whole key.
    is_key: bool,
    /// Whether the text has characters that some writers of JSON escape.
    may_be_escaped: bool,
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
    /// The memory reserved for it.
    pub lease: Option<Arc<budget::Lease>>,
}

impl FoundRecord {
    /// The excerpts of its key, value and headers, raw and decoded.
    pub fn excerpts(&self) -> impl Iterator<Item = &Excerpt> {
        let headers = self.headers.iter().flat_map(|(name, value)| std::iter::once(name).chain(value));
        let decoded = self.with_schemas.iter().flatten().flat_map(|part| &part.decoded).map(|(text, ..)| text);
        self.key.iter().chain(&self.value).chain(headers).chain(decoded)
    }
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
        let may_be_escaped = !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" -_.,:@".contains(&byte));
        Self { text: Finder::new(text.as_bytes()).into_owned(), is_key, may_be_escaped }
    }

    /// Whether it wants a record.
    #[must_use]
    pub fn has(&self, record: &ConsumedRecord) -> bool {
        let text = self.text.needle();
        match self.is_key {
            true => record.key.as_deref() == Some(text),
            false => text.is_empty() || parts(record).any(|part| self.find(part).is_some()),
        }
    }

    /// The first bytes that stand for the text.
    fn find(&self, part: &[u8]) -> Option<Range<usize>> {
        match self.text.find(part) {
            Some(at) => Some(at..at + self.text.needle().len()),
            None if self.may_be_escaped => escapes::find(&self.text, part),
            None => None,
        }
    }

    /// What a page shows of a record: of a long key, value or header, the part around the text.
    #[must_use]
    pub fn excerpts(&self, record: ConsumedRecord) -> FoundRecord {
        let ConsumedRecord { topic, partition, offset, timestamp, key, value, headers, .. } = record;
        let max = if topic.starts_with("__") { DECODED_MAX } else { SHOWN_MAX };
        let of = |part: Vec<u8>, is_searched: bool| {
            let matched = is_searched.then(|| self.find(&part)).flatten().filter(|matched| !matched.is_empty());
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
            lease: None,
        }
    }

    /// Whether a decoded key or value has the text.
    #[must_use]
    pub fn is_in(&self, decoded: &str) -> bool {
        !self.is_key && self.find(decoded.as_bytes()).is_some()
    }

    /// What a page shows of it.
    #[must_use]
    pub fn excerpt(&self, decoded: String) -> Excerpt {
        let matched = self.find(decoded.as_bytes()).filter(|matched| !matched.is_empty() && !self.is_key);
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
