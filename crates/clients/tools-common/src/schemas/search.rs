//! Selects records by their text and their fields, and decodes them before a page cuts them short.

use std::slice;

use budget::Exceeded;
use client::{
    consumer::ConsumedRecord,
    search::{self, FoundRecord, Typed, Wanted, WithSchema},
};
use protocol::{
    sorted::SortedMap,
    types::{Offset, Timestamp, TopicPartition},
};
use registry::{
    Client, Code,
    codec::{Decoder, Filter, Part, shown},
};

use crate::data_type::{DataType, TypeError};

/// The memory of a found record and of one of its headers, besides their excerpts.
const RECORD_BYTES: usize = 2 * size_of::<FoundRecord>();
const HEADER_BYTES: usize = 192;

#[derive(Debug)]
pub struct Selector {
    wanted: Wanted,
    filter: Filter,
    decoder: Decoder,
    /// How many records could not be compared with the filter, because they cannot be decoded.
    pub undecodable: usize,
    /// The types of the key and the value. A type takes precedence over a schema.
    pub types: [Option<DataType>; 2],
    /// Whether results include the complete record.
    pub keeps_originals: bool,
    text: String,
}

impl Selector {
    /// Without a registry, no record is decoded.
    #[must_use]
    pub fn new(wanted: Wanted, filter: Filter, registry: Option<Client>) -> Self {
        let (decoder, text) = (Decoder::new(registry), String::new());
        Self { wanted, filter, decoder, undecodable: 0, types: [None; 2], keeps_originals: false, text }
    }

    /// Adds the wanted ones of the records that `counts` takes to `found`. Returns the bytes of all records.
    ///
    /// # Errors
    /// The memory budget is used up, so `found` lacks some.
    pub async fn select(
        &mut self,
        mut records: Vec<ConsumedRecord>,
        counts: Counts<'_>,
        found: &mut Vec<FoundRecord>,
    ) -> Result<usize, Exceeded> {
        let bytes = records.iter().map(search::size).sum();
        records.retain(|record| counts.has(record));
        let (mut records, mut is_prepared) = (records.into_iter(), false);
        while let Some(mut record) = records.next() {
            if !is_prepared {
                // One record at a time, because each may name another large schema.
                let mut prepared = self.decoder.prepare(slice::from_ref(&record)).await;
                if prepared.as_ref().is_err_and(|error| ![Code::BUSY, Code::REQUEST_TOO_LARGE].contains(&error.code)) {
                    // The registry is unavailable. A batch waits for it once, and not once for each id.
                    prepared = self.decoder.prepare(records.as_slice()).await;
                    is_prepared = prepared.as_ref().is_err_and(|error| error.code != Code::REQUEST_TOO_LARGE);
                }
                // After any other error, each record says why it is not decoded.
                if prepared.is_err_and(|error| error.code == Code::BUSY) {
                    return Err(Exceeded::Busy);
                }
            }
            // Hex is twice as long as its bytes.
            let is_hex = self.types.contains(&Some(DataType::Hex));
            let _texts = is_hex.then(|| budget::reserve(2 * search::size(&record))).transpose()?;
            let mut texts = Part::BOTH.map(|part| Some(self.types[part as usize]?.decode(part.of(&record)?)));
            let (is_taken, failure) = budget::watch(|| self.takes_typed(&mut record, &mut texts));
            self.text.clear();
            self.text.shrink_to(1 << 20);
            if !is_taken {
                // The text may be in what could not be decoded.
                failure.or_else(|| self.decoder.memory_failure(&record)).map_or(Ok(()), Err)?;
                continue;
            }
            let mut lease = budget::reserve(RECORD_BYTES + record.headers.len() * HEADER_BYTES)?;
            if self.keeps_originals {
                lease.grow(search::size(&record) + record.headers.len() * HEADER_BYTES)?;
            }
            let original = self.keeps_originals.then(|| record.clone().into());
            let with_schemas = Part::BOTH.map(|part| self.with_schema(&record, part));
            let typed = [0, 1].map(|at| {
                let decoded = texts[at].take()?.map(|text| self.wanted.excerpt(text)).map_err(|why| why.to_string());
                Some(Typed { name: self.types[at]?.name(), decoded })
            });
            let one = FoundRecord { with_schemas, typed, original, ..self.wanted.excerpts(record) };
            lease.grow(one.excerpts().map(|excerpt| excerpt.bytes.capacity()).sum())?;
            found.push(FoundRecord { lease: Some(lease.into()), ..one });
        }
        Ok(bytes)
    }

    /// Matches typed parts by their text, because their bytes would only match by accident.
    fn takes_typed(&mut self, record: &mut ConsumedRecord, texts: &mut [Option<Result<String, TypeError>>; 2]) -> bool {
        let mut stored = [None, None];
        for ((part, text), stored) in [&mut record.key, &mut record.value].into_iter().zip(&mut *texts).zip(&mut stored)
        {
            if let Some(Ok(text)) = text {
                *stored = part.replace(std::mem::take(text).into_bytes());
            }
        }
        let is_taken = self.takes(record);
        for ((part, text), stored) in [&mut record.key, &mut record.value].into_iter().zip(texts).zip(stored) {
            if let Some(bytes) = stored.and_then(|stored| part.replace(stored)) {
                *text = Some(Ok(String::from_utf8(bytes).expect("it was a string")));
            }
        }
        is_taken
    }

    fn takes(&mut self, record: &ConsumedRecord) -> bool {
        let is_in = |part| {
            self.text.clear();
            self.decoder.to_json(record, part, &mut self.text).is_some() && self.wanted.is_in(&self.text)
        };
        if !self.wanted.has(record) && !Part::BOTH.into_iter().any(is_in) {
            return false;
        }
        let takes = self.filter.takes(record, &mut self.decoder);
        self.undecodable += usize::from(takes.is_none());
        takes == Some(true)
    }

    fn with_schema(&mut self, record: &ConsumedRecord, part: Part) -> Option<WithSchema> {
        if self.types[part as usize].is_some() {
            return None;
        }
        let mut text = String::new();
        let decoded = self.decoder.to_json(record, part, &mut text)?;
        let known =
            decoded.result.map(|it| (self.wanted.excerpt(text), it.stored.subject().into(), it.stored.version()));
        Some(WithSchema { id: shown(decoded.id), decoded: known })
    }
}

/// Which of the records that were read belong to a search.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts<'a> {
    /// The first offset of each partition, and the one behind its last. Later records are left out.
    pub ranges: Option<&'a SortedMap<TopicPartition, (Offset, Offset)>>,
    /// Newer records are left out.
    pub until: Option<Timestamp>,
}

impl Counts<'_> {
    fn has(self, record: &ConsumedRecord) -> bool {
        let place = || TopicPartition::new(&*record.topic, record.partition);
        self.ranges.is_none_or(|ranges| ranges.get(&place()).is_some_and(|(_, end)| record.offset < *end))
            && self.until.is_none_or(|until| record.timestamp <= until)
    }
}
