//! The decoded key and value of the record that is being printed.

use client::consumer::ConsumedRecord;
use registry::codec::Decoded;
use schema::{framing::SchemaId, json::write_text};

use crate::schemas::{Decoder, Part};

/// How many records that cannot be decoded get a warning.
const WARNINGS_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct Decoding {
    pub(super) decoder: Decoder,
    /// For key and value: their plain JSON, and what has become of them.
    parts: [(String, Option<Decoded>); 2],
    pub(super) warnings: Vec<String>,
    failures: usize,
}

impl Decoding {
    pub(super) fn new(decoder: Decoder) -> Self {
        Self { decoder, parts: Default::default(), warnings: Vec::new(), failures: 0 }
    }

    pub(super) fn decode(&mut self, record: &ConsumedRecord) {
        for (part, (text, decoded)) in Part::BOTH.into_iter().zip(&mut self.parts) {
            text.clear();
            text.shrink_to(1 << 20);
            *decoded = self.decoder.to_json(record, part, text);
            // JSON allows DEL and the C1 controls in strings, and terminals obey them.
            if !text.is_empty() && memchr::memchr2(0x7f, 0xc2, text.as_bytes()).is_some() {
                *text = client::escape::controls(text).into_owned();
            }
            let Some(Decoded { result: Err(why), .. }) = decoded else { continue };
            self.failures += 1;
            let ConsumedRecord { topic, partition, offset, .. } = record;
            self.warnings.extend(match self.failures {
                ..=WARNINGS_MAX => Some(format!(
                    "the {} at offset {offset} of {topic}-{partition} could not be decoded: {why}",
                    part.name()
                )),
                count => (count == WARNINGS_MAX + 1).then(|| "more records could not be decoded".to_owned()),
            });
        }
    }

    /// The bytes of the decoded key and value.
    pub(super) fn size(&self) -> usize {
        self.parts.iter().map(|(text, _)| text.len()).sum()
    }

    /// Key and value: decoded, or else as they are.
    pub(super) fn parts<'a>(&'a self, record: &'a ConsumedRecord) -> [Option<&'a [u8]>; 2] {
        let bytes = |part: Part| match &self.parts[part as usize] {
            (text, Some(Decoded { result: Ok(_), .. })) => Some(text.as_bytes()),
            _ => part.of(record),
        };
        [bytes(Part::Key), bytes(Part::Value)]
    }

    /// The same, but a key that is a string has no quotes, as people type it.
    pub(super) fn for_filter<'a>(&'a self, record: &'a ConsumedRecord) -> [Option<&'a [u8]>; 2] {
        let bare = self.parts[0].0.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
        let [key, value] = self.parts(record);
        [bare.map(str::as_bytes).or(key), value]
    }

    /// Adds its keys to a JSON object. It is done as text, so that numbers keep all their digits.
    pub(super) fn add_to_json(&self, object: &mut String) {
        object.pop();
        for (part, (text, decoded)) in Part::BOTH.into_iter().zip(&self.parts) {
            let (name, json) = (part.name(), if text.is_empty() { "null" } else { text });
            let id = match decoded {
                Some(Decoded { result: Ok(_), id: SchemaId::Id(id) }) => *id,
                Some(Decoded { result: Ok(known), .. }) => known.stored.id(),
                _ => 0,
            };
            let id = if id > 0 { id.to_string() } else { "null".to_owned() };
            object.push_str(&format!(r#","{name}_decoded":{json},"{name}_schema_id":{id}"#));
            if let Some(Decoded { result: Err(why), .. }) = decoded {
                object.push_str(&format!(r#","{name}_decode_error":"#));
                write_text(why, object);
            }
        }
        object.push('}');
    }
}
