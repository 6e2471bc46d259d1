//! Chooses how a key or value is decoded: by the schema that it names, as JSON, or by the last schema of its subject.

use std::{collections::BTreeMap, fmt::Write as _};

use registry::codec::{Framed, Part, shown};
use schema::{Format, Schema, Sink, framing::SchemaId};

use super::{Headers, builder::Builder};

/// How many ids a decoder keeps. Bytes that begin like an id by chance can name millions.
const IDS_MAX: usize = 10_000;

/// A record, wherever its bytes are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a, H> {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: H,
}

impl<'a> Record<'a, protocol::records::Headers<'a>> {
    #[inline]
    pub(crate) fn new(partition: i32, record: &protocol::records::Record<'a>) -> Self {
        let &protocol::records::Record { offset, timestamp, key, value, headers, .. } = record;
        Self { partition, offset: offset.0, timestamp: timestamp.0, key, value, headers }
    }
}

impl<'a, H: Headers<'a>> Record<'a, H> {
    /// Its key or value, if that names a schema.
    #[inline]
    pub(crate) fn framed(&self, part: Part) -> Option<Framed<'a>> {
        let bytes = if part == Part::Key { self.key } else { self.value }?;
        let header = self.headers.clone().filter(|header| header.key == part.header()).last();
        Framed::new(bytes, header.and_then(|header| header.value))
    }
}

/// A sink that can start its value again, so that the decoder can try another format.
pub(super) trait RowSink: Sink {
    fn undo_row(&mut self);
}

impl RowSink for Builder {
    fn undo_row(&mut self) {
        Builder::undo_row(self);
    }
}

/// A schema, or why the registry does not have it for this user.
pub(crate) type Found = Result<Schema, String>;

/// The schemas of one topic, as far as its records have named them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Decoder {
    known: BTreeMap<(Part, SchemaId), Found>,
    /// The last version of the subject of the values.
    last: Option<Schema>,
    indexes: Vec<u32>,
}

impl Decoder {
    pub(crate) fn new(last: Option<Schema>) -> Self {
        Self { last, ..Self::default() }
    }

    /// The id that has to be passed to [`Self::learn`] before this part of the record is decoded.
    #[inline]
    pub(crate) fn lacks<'a>(&self, record: &Record<'a, impl Headers<'a>>, part: Part) -> Option<SchemaId> {
        record.framed(part).map(|framed| framed.id).filter(|id| !self.known.contains_key(&(part, *id)))
    }

    pub(crate) fn learn(&mut self, part: Part, id: SchemaId, found: Found) {
        if self.known.len() >= IDS_MAX {
            // The other part of the same record may have been checked already.
            self.known.retain(|(of, _), found| *of != part || found.is_ok());
        }
        self.known.insert((part, id), found);
    }

    /// The schema that a key or value names, with the path to its message and what there is to decode.
    pub(crate) fn open<'a>(&mut self, part: Part, framed: Framed<'a>) -> Result<(&Schema, &[u32], &'a [u8]), String> {
        let schema = match self.known.get(&(part, framed.id)) {
            Some(found) => found.as_ref().map_err(Clone::clone)?,
            None => return Err(format!("schema {} is not known", shown(framed.id))),
        };
        let payload = framed.payload(schema.format(), &mut self.indexes);
        let payload = payload.ok_or_else(|| format!("it names no message of schema {}", shown(framed.id)))?;
        Ok((schema, &self.indexes, payload))
    }

    /// Whether the last schema of the subject decodes a value that has no id.
    pub(crate) fn fits_last(&self, bytes: &[u8]) -> bool {
        self.binary().is_some_and(|last| last.decode_to_json(&[0], bytes, &mut String::new()).is_ok())
    }

    fn binary(&self) -> Option<&Schema> {
        self.last.as_ref().filter(|last| last.format() != Format::Json)
    }

    /// If it fails, the builder may have a part of the value.
    #[inline]
    pub(super) fn value<'a>(
        &mut self,
        bytes: &'a [u8],
        record: &Record<'a, impl Headers<'a>>,
        builder: &mut impl RowSink,
    ) -> Result<(), String> {
        let why = match record.framed(Part::Value) {
            Some(framed) => match self.open(Part::Value, framed) {
                Ok((schema, _, payload)) if schema.format() == Format::Json => return json(payload, builder),
                Ok((schema, message, payload)) => {
                    let unfit = |why| format!("it does not fit schema {}: {why}", shown(framed.id));
                    return schema.decode(message, payload, builder).map_err(unfit);
                }
                // Avro without an id may begin like one.
                Err(why) => why,
            },
            // Topics often have plain JSON from before their first schema, and binary formats accept much by chance.
            None if self.binary().is_none() || is_like_an_object(bytes) => match json(bytes, builder) {
                Ok(()) => return Ok(()),
                Err(why) => why,
            },
            None => "it has no schema id, and does not fit the last schema of its subject".to_owned(),
        };
        builder.undo_row();
        self.binary().and_then(|last| last.decode(&[0], bytes, builder).ok()).ok_or(why)
    }

    /// The key as text, if it names a schema that decodes it. A string has no quotes.
    pub(crate) fn decoded_key<'a, 'b>(
        &mut self,
        record: &Record<'a, impl Headers<'a>>,
        text: &'b mut String,
    ) -> Option<&'b str> {
        let (schema, message, payload) = self.open(Part::Key, record.framed(Part::Key)?).ok()?;
        text.clear();
        schema.decode_to_json(message, payload, text).ok()?;
        if text.starts_with('"') {
            *text = serde_json::from_str(text).ok()?;
        }
        Some(text)
    }

    /// The key as `kafka_key` shows it.
    #[inline]
    pub(super) fn key<'a: 'b, 'b>(
        &mut self,
        record: &Record<'a, impl Headers<'a>>,
        text: &'b mut String,
    ) -> Option<&'b str> {
        let bytes = record.key?;
        Some(if self.decoded_key(record, text).is_some() { text } else { as_text(bytes, text) })
    }
}

#[inline]
fn json(bytes: &[u8], builder: &mut impl Sink) -> Result<(), String> {
    schema::json::decode(bytes, builder).map_err(|why| why.to_string())
}

pub(super) fn is_like_an_object(bytes: &[u8]) -> bool {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii_start().starts_with(b"{")
}

/// Small binary numbers are UTF-8 too, but text has no zero bytes.
#[inline]
pub(crate) fn text_of(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|_| !bytes.contains(&0))
}

/// Text as it is, and other bytes as `\x` and hex.
#[inline]
pub(crate) fn as_text<'a>(bytes: &'a [u8], room: &'a mut String) -> &'a str {
    text_of(bytes).unwrap_or_else(|| {
        room.clear();
        write_hex(bytes, room);
        room
    })
}

pub(crate) fn write_hex(bytes: &[u8], out: &mut String) {
    out.push_str("\\x");
    bytes.iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
}

/// The opposite of [`write_hex`].
pub(crate) fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.strip_prefix("\\x")?.as_bytes().as_chunks::<2>() else { return None };
    let digit = |digit: u8| char::from(digit).to_digit(16).map(|value| value as u8);
    pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect()
}
