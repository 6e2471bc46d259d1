//! The envelope of Kafka Connect's `JsonConverter`: `{"schema":…,"payload":…}`.
//!
//! A value is an envelope if it has exactly these two members, and its schema is valid or null. Every record repeats
//! the schema, which is often ten times as long as the payload, so known schemas are recognized by their bytes.

mod schema;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use super::{
    columns::Type,
    declared::{Encoded, Input, Reading},
    decode::Payload,
};

/// How many schemas are cached, and the size of their text.
const CACHED_MAX: usize = 64;
const CACHED_BYTES_MAX: usize = 2 << 20;

/// An object with a longer schema is ordinary JSON. Debezium needs about 400 bytes for each column of a table.
const SCHEMA_BYTES_MAX: usize = 1 << 20;

const SCHEMA: &[u8] = b"\"schema\"";
const PAYLOAD: &[u8] = b"\"payload\"";

#[derive(Clone, Debug)]
struct Cached {
    text: Arc<[u8]>,
    /// `None` if the text is no schema.
    reading: Option<Arc<Reading>>,
    is_new: bool,
}

/// The schemas of recent envelopes, the most recently used first.
#[derive(Clone, Debug, Default)]
pub(super) struct Envelopes(Vec<Cached>);

/// The text of an envelope's schema, and its place in the cache.
struct SchemaText<'a> {
    text: &'a [u8],
    index: Option<usize>,
}

impl Envelopes {
    /// Returns `None` if the bytes are not an envelope. The payload has not been checked to be JSON.
    #[inline]
    pub(super) fn open<'a>(&'a mut self, bytes: &'a [u8]) -> Option<Payload<'a>> {
        let (schema, payload) = self.split(bytes)?;
        let reading = if schema.text == b"null" { None } else { Some(self.reading(&schema)?) };
        Some(Payload { encoded: Encoded::Json(payload), reading, is_enveloped: true })
    }

    /// The type of the most recently used schema, unless it has been returned before.
    pub(super) fn take_new(&mut self) -> Option<&Type> {
        let cached = self.0.first_mut()?;
        let is_new = std::mem::take(&mut cached.is_new);
        Some(&cached.reading.as_ref().filter(|_| is_new)?.column_type)
    }

    #[inline]
    fn split<'a>(&self, bytes: &'a [u8]) -> Option<(SchemaText<'a>, &'a [u8])> {
        let members = after(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes), b"{")?;
        let (schema, payload, rest) = if let Some(rest) = member(members, SCHEMA) {
            let (schema, rest) = self.split_schema(rest)?;
            let (payload, rest) = split_value(member(after(rest, b",")?, PAYLOAD)?)?;
            (schema, payload, rest)
        } else {
            let (payload, rest) = split_value(member(members, PAYLOAD)?)?;
            let (schema, rest) = self.split_schema(member(after(rest, b",")?, SCHEMA)?)?;
            (schema, payload, rest)
        };
        after(rest, b"}")?.is_empty().then_some((schema, payload))
    }

    fn split_schema<'a>(&self, bytes: &'a [u8]) -> Option<(SchemaText<'a>, &'a [u8])> {
        // A cached text is a complete object, so it ends where a schema that starts with it does.
        let index = self.0.iter().position(|cached| bytes.starts_with(&cached.text));
        let (text, rest) = match index {
            Some(index) => bytes.split_at(self.0[index].text.len()),
            None => split_value(bytes)?,
        };
        let may_be_schema = text == b"null" || text.starts_with(b"{") && text.len() <= SCHEMA_BYTES_MAX;
        may_be_schema.then_some((SchemaText { text, index }, rest))
    }

    fn reading(&mut self, schema: &SchemaText<'_>) -> Option<&Reading> {
        if let Some(index) = schema.index {
            self.0[..=index].rotate_right(1);
        } else {
            let reading = self::schema::parse(schema.text).map(|plan| Arc::new(Reading::new(plan, Input::Json)));
            self.0.insert(0, Cached { text: schema.text.into(), reading, is_new: true });
            while self.0.len() > CACHED_MAX || self.bytes() > CACHED_BYTES_MAX {
                self.0.pop();
            }
        }
        self.0.first()?.reading.as_deref()
    }

    fn bytes(&self) -> usize {
        self.0.iter().map(|cached| cached.text.len()).sum()
    }
}

fn skip_spaces(mut bytes: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] = bytes {
        bytes = rest;
    }
    bytes
}

/// What follows a token, without the spaces around it.
#[inline]
fn after<'a>(bytes: &'a [u8], token: &[u8]) -> Option<&'a [u8]> {
    skip_spaces(bytes).strip_prefix(token).map(skip_spaces)
}

#[inline]
fn member<'a>(bytes: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    after(after(bytes, name)?, b":")
}

/// Splits off the value of an object's member. This only finds its end, and is exact for valid JSON.
fn split_value(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (mut depth, mut at) = (0_usize, 0);
    loop {
        match bytes.get(at)? {
            b'"' => loop {
                at += 1;
                match bytes.get(at)? {
                    b'"' => break,
                    b'\\' => at += 1,
                    _ => {}
                }
            },
            b'{' | b'[' => depth += 1,
            b',' | b'}' | b']' | b' ' | b'\t' | b'\r' | b'\n' if depth == 0 => return Some(bytes.split_at(at)),
            b'}' | b']' if depth == 1 => return Some(bytes.split_at(at + 1)),
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
}
