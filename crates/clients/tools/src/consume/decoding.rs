//! The decoded key and value of the record that is being printed.

use std::borrow::Cow;

use client::consumer::ConsumedRecord;
use registry::codec::Decoded;
use schema::{framing::SchemaId, json::write_text};
use tools_common::{
    DataType, RecordTypes,
    schemas::{Decoder, Part},
};

/// How many records that cannot be decoded get a warning.
const WARNINGS_MAX: usize = 10;

#[derive(Debug, Default)]
enum Outcome {
    /// The part is null, or has neither a type nor a schema.
    #[default]
    Raw,
    Typed(DataType),
    /// The text is plain JSON. The schema ID is 0 if unknown.
    Json(i32),
    Failed(String),
}

#[derive(Debug, Default)]
pub(super) struct Decoding {
    /// For the parts without a type.
    pub(super) decoder: Option<Decoder>,
    pub(super) types: RecordTypes,
    /// The key and the value.
    parts: [(String, Outcome); 2],
    /// The headers that have a type, by index.
    pub(super) headers: Vec<(usize, DataType, String)>,
    pub(super) warnings: Vec<String>,
    failures: usize,
}

impl Decoding {
    pub(super) fn new(decoder: Option<Decoder>, types: RecordTypes) -> Self {
        Self { decoder, types, ..Self::default() }
    }

    pub(super) fn decode(&mut self, record: &ConsumedRecord) {
        for (part, data_type) in Part::BOTH.into_iter().zip([self.types.key, self.types.value]) {
            let (text, outcome) = &mut self.parts[part as usize];
            text.clear();
            text.shrink_to(1 << 20);
            *outcome = match (data_type.zip(part.of(record)), &mut self.decoder) {
                (Some((data_type, bytes)), _) => match data_type.decode(bytes) {
                    Ok(decoded) => {
                        *text = decoded;
                        Outcome::Typed(data_type)
                    }
                    Err(error) => Outcome::Failed(error.to_string()),
                },
                (None, Some(decoder)) => with_schema(decoder, record, part, text),
                (None, None) => Outcome::Raw,
            };
            if let Outcome::Failed(why) = outcome {
                let why = why.clone();
                self.warn(record, part.name(), &why);
            }
        }
        self.headers.clear();
        for (index, (name, value)) in record.headers.iter().enumerate() {
            let Some((data_type, value)) = self.types.of_header(name).zip(value.as_ref()) else { continue };
            match data_type.decode(value) {
                Ok(text) => self.headers.push((index, data_type, text)),
                Err(why) => self.warn(record, &format!("header '{}'", String::from_utf8_lossy(name)), &why.to_string()),
            }
        }
    }

    fn warn(&mut self, ConsumedRecord { topic, partition, offset, .. }: &ConsumedRecord, part: &str, why: &str) {
        self.failures += 1;
        self.warnings.extend(match self.failures {
            ..=WARNINGS_MAX => {
                Some(format!("the {part} at offset {offset} of {topic}-{partition} could not be decoded: {why}"))
            }
            count => (count == WARNINGS_MAX + 1).then(|| "more records could not be decoded".to_owned()),
        });
    }

    /// The bytes of the decoded parts.
    pub(super) fn size(&self) -> usize {
        self.parts.iter().map(|(text, _)| text.len()).chain(self.headers.iter().map(|(.., text)| text.len())).sum()
    }

    /// Key and value: decoded, or else as they are.
    pub(super) fn parts<'a>(&'a self, record: &'a ConsumedRecord) -> [Option<&'a [u8]>; 2] {
        Part::BOTH.map(|part| match &self.parts[part as usize] {
            (text, Outcome::Typed(_) | Outcome::Json(_)) => Some(text.as_bytes()),
            _ => part.of(record),
        })
    }

    /// The record with its typed headers as text.
    pub(super) fn with_headers<'a>(&self, record: &'a ConsumedRecord) -> Cow<'a, ConsumedRecord> {
        let mut record = Cow::Borrowed(record);
        for (index, _, text) in &self.headers {
            record.to_mut().headers[*index].1 = Some(text.clone().into_bytes());
        }
        record
    }

    /// The two forms of key and value that a filter may match: without and with schemas. In the second, a string key
    /// has no quotes, as people type it. The raw bytes of a typed part would only match by accident.
    pub(super) fn for_filter<'a>(&'a self, record: &'a ConsumedRecord) -> [[Option<&'a [u8]>; 2]; 2] {
        let without_schemas = Part::BOTH.map(|part| match &self.parts[part as usize] {
            (text, Outcome::Typed(_)) => Some(text.as_bytes()),
            _ => part.of(record),
        });
        let bare = self.parts[0].0.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
        let [key, value] = self.parts(record);
        [without_schemas, [bare.map(str::as_bytes).or(key), value]]
    }

    /// Adds its keys to a JSON object. It is done as text, so that numbers keep all their digits.
    pub(super) fn add_to_json(&self, object: &mut String) {
        object.pop();
        for (part, (text, outcome)) in Part::BOTH.into_iter().zip(&self.parts) {
            let json = match outcome {
                Outcome::Typed(data_type) if !data_type.is_json_number(text) => Cow::Owned(format!("\"{text}\"")),
                _ => Cow::Borrowed(if text.is_empty() { "null" } else { text.as_str() }),
            };
            let id = if let Outcome::Json(id @ 1..) = outcome { id.to_string() } else { "null".to_owned() };
            let name = part.name();
            object.push_str(&format!(r#","{name}_decoded":{json},"{name}_schema_id":{id}"#));
            if let Outcome::Failed(why) = outcome {
                object.push_str(&format!(r#","{name}_decode_error":"#));
                write_text(why, object);
            }
        }
        object.push('}');
    }
}

fn with_schema(decoder: &mut Decoder, record: &ConsumedRecord, part: Part, text: &mut String) -> Outcome {
    let decoded = decoder.to_json(record, part, text);
    // JSON allows DEL and the C1 controls in strings, and terminals obey them.
    if !text.is_empty() && memchr::memchr2(0x7f, 0xc2, text.as_bytes()).is_some() {
        *text = client::escape::controls(text).into_owned();
    }
    match decoded {
        None => Outcome::Raw,
        Some(Decoded { result: Ok(_), id: SchemaId::Id(id) }) => Outcome::Json(id),
        Some(Decoded { result: Ok(known), .. }) => Outcome::Json(known.stored.id()),
        Some(Decoded { result: Err(why), .. }) => Outcome::Failed(why),
    }
}
