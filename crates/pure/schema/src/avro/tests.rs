//! Tests of Avro, through the crate's own interface.

use crate::{Change, Direction, Format, Policy, Schema};

mod changes;
mod large;
mod random;
mod texts;
mod values;

/// Tests write `'` for `"`.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str) -> Schema {
    parse_with(text, &[])
}

fn parse_with(text: &str, references: &[&Schema]) -> Schema {
    let references: Vec<_> = references.iter().map(|schema| ("any", *schema)).collect();
    Schema::parse(Format::Avro, &json(text), &references).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Each field is its name, a space, its type, and perhaps more members.
fn record(name: &str, fields: &[&str]) -> String {
    let fields = fields.iter().map(|field| field.split_once(' ').unwrap());
    let fields: Vec<_> = fields.map(|(name, rest)| format!("{{'name':'{name}','type':{rest}}}")).collect();
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

fn encode(schema: &Schema, value: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    schema.encode(&[], &json(value), &mut bytes).map(|()| bytes).map_err(|unfit| unfit.to_string())
}

fn decode(schema: &Schema, bytes: &[u8]) -> Result<String, String> {
    let mut text = String::new();
    schema.decode_to_json(&[], bytes, &mut text).map(|()| text).map_err(|error| error.to_string())
}

fn backward(new: &Schema, old: &Schema) -> Vec<Change> {
    new.changes_since(old, Direction::Backward, Policy::Strict)
}
