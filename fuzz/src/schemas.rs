//! Schemas of all formats, and their records. The first byte chooses the format, and a 0xff parts the schema from a
//! record.
//!
//! - What parses prints a text that parses, and prints the same again.
//! - A schema can read what it has written.
//! - What decodes is JSON.

use schema::{Direction, Format, Policy, Schema, json::Node};

/// Runs one input.
pub fn run(input: &[u8]) {
    let Some((first, rest)) = input.split_first() else { return };
    let (text, record) = rest.split_at(rest.iter().position(|byte| *byte == 0xff).unwrap_or(rest.len()));
    let (format, record) = (Format::ALL[usize::from(*first) % 3], record.get(1..).unwrap_or_default());
    let Ok(schema) = Schema::parse(format, &String::from_utf8_lossy(text), &[]) else { return };
    let again = Schema::parse(format, schema.text(), &[]).expect("its text parses");
    assert_eq!(again.text(), schema.text());
    let changes = again.changes_since(&schema, Direction::Backward, Policy::Strict);
    assert!(changes.iter().all(|change| !change.breaks() || change.kind.ends_with("TOO_COMPLEX")), "{changes:?}");
    _ = (schema.shape(&[0]), schema.encode(&[0], &String::from_utf8_lossy(record), &mut Vec::new()));
    let mut json = String::new();
    if schema.decode_to_json(&[0], record, &mut json).is_ok() {
        Node::parse(&json).expect("plain JSON is JSON");
        _ = schema.encode(&[0], &json, &mut Vec::new());
    }
}

/// A schema of each format, with a record.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let avro = r#"{"type":"record","name":"a.R","fields":[{"name":"n","type":["null","R"],"default":null},
        {"name":"m","type":{"type":"map","values":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}}]}"#;
    let json = r##"{"properties":{"a":{"oneOf":[{"$ref":"#"},{"type":"string","pattern":"^a+$"}]}},"required":["a"]}"##;
    let proto = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
        message A { repeated sint64 n = 1; map<string, A> m = 2; oneof o { google.protobuf.Timestamp t = 3; } }"#;
    let all: [(&str, &[u8]); 3] =
        [(avro, b"\0\x02\x02k\x02\x07\0"), (json, br#"{"a":"aa"}"#), (proto, b"\x08\x03\x1a\0")];
    (0..).zip(all).map(|(format, (text, record))| [&[format], text.as_bytes(), &[0xff], record].concat()).collect()
}
