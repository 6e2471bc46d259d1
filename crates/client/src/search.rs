//! Selects records by their text.
//!
//! A record matches if its key, its value or a header has the text. JSON, Avro and Protobuf store text as UTF-8, so
//! nothing has to be decoded, except for the escapes of JSON.

use std::{ops::Range, sync::Arc};

use memchr::memmem::Finder;
use protocol::{
    sorted::SortedMap,
    types::{Offset, Timestamp, TopicPartition},
};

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

/// What a page shows of a record. A thousand of them fit into memory, however large the records are.
#[derive(Clone, Debug)]
pub struct FoundRecord {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<Excerpt>,
    pub value: Option<Excerpt>,
    pub headers: Vec<(Excerpt, Option<Excerpt>)>,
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
        FoundRecord { topic, partition, offset, timestamp, key, value, headers }
    }

    /// Adds the wanted ones of `records` to `found`. Returns the bytes of all `records`.
    ///
    /// # Arguments
    /// - `ranges`: the first offset of each partition, and the one behind its last. Later records are left out.
    /// - `until`: newer records are left out.
    pub fn select(
        &self,
        records: Vec<ConsumedRecord>,
        ranges: &SortedMap<TopicPartition, (Offset, Offset)>,
        until: Option<Timestamp>,
        found: &mut Vec<FoundRecord>,
    ) -> usize {
        let mut bytes = 0;
        for record in records {
            bytes += size(&record);
            let place = TopicPartition::new(&*record.topic, record.partition);
            let is_in_range = ranges.get(&place).is_some_and(|(_, end)| record.offset < *end);
            if is_in_range && until.is_none_or(|until| record.timestamp <= until) && self.has(&record) {
                found.push(self.excerpts(record));
            }
        }
        bytes
    }
}

/// Keeps the `count` newest records, the newest first.
pub fn newest(records: &mut Vec<FoundRecord>, count: usize) {
    // The same order each time, or pages would repeat records and miss others.
    let place = |record: &FoundRecord| (record.timestamp, record.offset, record.partition);
    records.sort_by(|a, b| place(b).cmp(&place(a)).then_with(|| b.topic.cmp(&a.topic)));
    records.truncate(count);
}

/// Counts records by their partition.
pub fn count(records: &[FoundRecord], counts: &mut SortedMap<TopicPartition, usize>) {
    for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
        *counts.entry(TopicPartition::new(&*run[0].topic, run[0].partition)).or_insert(0) += run.len();
    }
}

fn parts(record: &ConsumedRecord) -> impl Iterator<Item = &Vec<u8>> {
    let headers = record.headers.iter().flat_map(|(name, value)| std::iter::once(name).chain(value));
    record.key.iter().chain(&record.value).chain(headers)
}

fn size(record: &ConsumedRecord) -> usize {
    parts(record).map(Vec::len).sum()
}
