//! Selects records by their text.
//!
//! A record matches if its key, its value or a header has the text. JSON, Avro and Protobuf store text as UTF-8, so
//! nothing has to be decoded.

use memchr::memmem::Finder;
use protocol::{
    sorted::SortedMap,
    types::{Offset, Timestamp, TopicPartition},
};

use crate::consumer::ConsumedRecord;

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
}

impl Wanted {
    /// The records with a text; all if it is empty.
    #[must_use]
    pub fn new(text: &str, is_key: bool) -> Self {
        Self { text: Finder::new(text.as_bytes()).into_owned(), is_key }
    }

    /// Whether it wants a record.
    #[must_use]
    pub fn has(&self, record: &ConsumedRecord) -> bool {
        let text = self.text.needle();
        match self.is_key {
            true => record.key.as_deref() == Some(text),
            false => text.is_empty() || parts(record).any(|part| self.text.find(part).is_some()),
        }
    }

    /// Adds the wanted ones of `records` to `found`, with long texts cut short. Returns the bytes of all `records`.
    ///
    /// # Arguments
    /// - `ranges`: the first offset of each partition, and the one behind its last. Later records are left out.
    /// - `until`: newer records are left out.
    pub fn select(
        &self,
        records: Vec<ConsumedRecord>,
        ranges: &SortedMap<TopicPartition, (Offset, Offset)>,
        until: Option<Timestamp>,
        found: &mut Vec<ConsumedRecord>,
    ) -> usize {
        let mut bytes = 0;
        for mut record in records {
            bytes += size(&record);
            let place = TopicPartition::new(&*record.topic, record.partition);
            let is_in_range = ranges.get(&place).is_some_and(|(_, end)| record.offset < *end);
            if is_in_range && until.is_none_or(|until| record.timestamp <= until) && self.has(&record) {
                shorten(&mut record);
                found.push(record);
            }
        }
        bytes
    }
}

/// Keeps the `count` newest records, the newest first.
pub fn newest(records: &mut Vec<ConsumedRecord>, count: usize) {
    // The same order each time, or pages would repeat records and miss others.
    let place = |record: &ConsumedRecord| (record.timestamp, record.offset, record.partition);
    records.sort_by(|a, b| place(b).cmp(&place(a)).then_with(|| b.topic.cmp(&a.topic)));
    records.truncate(count);
}

fn parts(record: &ConsumedRecord) -> impl Iterator<Item = &Vec<u8>> {
    let headers = record.headers.iter().flat_map(|(name, value)| std::iter::once(name).chain(value));
    record.key.iter().chain(&record.value).chain(headers)
}

fn size(record: &ConsumedRecord) -> usize {
    parts(record).map(Vec::len).sum()
}

/// Drops what a page would not show, so that a thousand large records fit into memory.
fn shorten(record: &mut ConsumedRecord) {
    let max = if record.topic.starts_with("__") { DECODED_MAX } else { SHOWN_MAX };
    let headers = record.headers.iter_mut().flat_map(|(name, value)| std::iter::once(name).chain(value));
    record.key.iter_mut().chain(&mut record.value).chain(headers).for_each(|part| shorten_to(max, part));
}

fn shorten_to(max: usize, part: &mut Vec<u8>) {
    if part.len() > max {
        // Not inside a character of UTF-8, or a text would no longer look like one.
        let is_inside = |at: &usize| part[*at] & 0xc0 == 0x80;
        let end = (max - 3..=max).rev().find(|at| !is_inside(at)).unwrap_or(max);
        part.truncate(end);
        part.extend_from_slice("…".as_bytes());
        part.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_stays_a_text() {
        for begin in ["", "a", "ab"] {
            let mut value = format!("{begin}{}", "日".repeat(10)).into_bytes();
            shorten_to(16, &mut value);
            let shown = String::from_utf8(value).unwrap();
            assert!(shown.ends_with("日…") && shown.len() <= 16 + "…".len(), "{shown}");
        }
    }
}
