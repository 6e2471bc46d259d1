//! Avro and Protobuf boundary values, as fastavro and Google's library encode them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use conformance::dependencies::REGISTRY_PYTHON;
use schema::{Format, Schema, json::Node};

use crate::{Comparison, items, python, text};

/// Each group has a `schema` and `records`. A record has its encoded `bytes` and its value as `json`.
///
/// Encoding that JSON ties Milena's encoder to the reference's meaning, and the round trip does so for the decoder.
fn compare(format: Format, groups: &Node) -> Comparison {
    let mut comparison = Comparison::default();
    for group in groups.items().unwrap() {
        let source = text(group, "schema");
        let schema = Schema::parse(format, source, &[]).unwrap();
        let encode = |json: &str| {
            let mut bytes = Vec::new();
            schema.encode(&[0], json, &mut bytes).map(|()| bytes).map_err(|unfit| unfit.to_string())
        };
        for record in items(group, "records") {
            let (bytes, json) = (STANDARD.decode(text(record, "bytes")).unwrap(), text(record, "json"));
            let mut decoded = String::new();
            let outcome = schema.decode_to_json(&[0], &bytes, &mut decoded);
            for json in [json, &decoded] {
                let encoded = encode(json);
                comparison.check(encoded.as_ref() == Ok(&bytes), || {
                    format!("{source:.80}: {json:.200} is {encoded:?}, not {bytes:?}; decoding gave {outcome:?}")
                });
            }
        }
    }
    comparison
}

#[test]
#[ignore = "differential: needs Python"]
fn avro_agrees_with_fastavro() {
    compare(Format::Avro, &python(&REGISTRY_PYTHON, "avro_records.py")).finish(500);
}

#[test]
#[ignore = "differential: needs Python"]
fn protobuf_agrees_with_googles_library() {
    compare(Format::Protobuf, &python(&REGISTRY_PYTHON, "protobuf_records.py")).finish(500);
}
