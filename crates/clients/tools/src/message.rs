//! Converts the messages and stored records of Kafka to JSON, and back, as Kafka's `*JsonConverter` classes do. Errors
//! are sentences about the input.

use protocol::{
    codec::{DecodeProblem, Reader, Writer},
    registry::Entry,
};
use serde_json::Value;

pub mod frame;
pub mod json;

/// Decodes the message, which must be everything that is left.
pub fn decode(entry: Entry, version: i16, reader: &mut Reader<'_>) -> Result<Value, String> {
    let message = entry.schema.decode(reader, version).map_err(|error| error.to_string())?;
    match reader.remaining() {
        0 => Ok(json::of(&*message, Some(version))),
        count => Err(reader.error(DecodeProblem::TrailingBytes { count }).to_string()),
    }
}

/// Encodes the message that `json` describes.
pub fn encode(entry: Entry, version: i16, json: &Value, writer: &mut Writer) -> Result<(), String> {
    let mut message = (entry.schema.body.new)();
    if !entry.schema.versions.contains(version) {
        return Err(format!("{} has no version {version}", entry.schema.name));
    }
    json::set(&mut *message, json, version)?;
    entry.schema.encode(&*message, writer, version).map_err(|error| error.to_string())
}
