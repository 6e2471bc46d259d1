//! Reads recorded messages of real clients and Apache Kafka, and writes them again to the same bytes.
//!
//! `recorded.tsv` has one request, with its response if there was one, for each client, API and version in `cargo xtask
//! test --against kafka`, which also updates the file. Each run of the clients against Milena checks their requests in
//! the same way (`conformance/src/checks/recorded.rs`).

use milena_protocol::{
    api::{Api, ApiKey, RequestHeader, ResponseHeader},
    codec::{DecodeError, Message, Reader, Writer},
    registry,
    schema::MessageSchema,
};

/// Reads a header and the message after it, and writes both again.
fn again(
    bytes: &[u8],
    header: (&MessageSchema, i16),
    message: (&MessageSchema, i16),
) -> Result<(Vec<u8>, usize), DecodeError> {
    let (mut reader, mut writer) = (Reader::new(bytes), Writer::new());
    for (schema, version) in [header, message] {
        let value = schema.decode(&mut reader, version)?;
        schema.encode(&*value, &mut writer, version).expect("what was read can be written");
    }
    Ok((writer.into_bytes(), reader.remaining()))
}

#[test]
fn what_real_clients_and_apache_kafka_said_comes_back_byte_for_byte() {
    let unhex = |hex: &str| -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|i| u8::from_str_radix(&hex[i..i + 2], 16).expect("hex")).collect()
    };
    let schema = |api: &Api, kind: &str| registry::find(&format!("{}{kind}", api.name)).expect("both are there").schema;
    let lines = include_str!("recorded.tsv").lines();
    for line in lines {
        let [client, key, version, request, response] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("odd line: {line}");
        };
        let api = Api::of(ApiKey(key.parse().unwrap())).expect("an API of Kafka's");
        let version: i16 = version.parse().unwrap();
        let what = format!("{} v{version} of {client}", api.name);
        let headers = (api.request_header_version(version), api.response_header_version(version));

        let request = unhex(request);
        let read = again(&request, (RequestHeader::SCHEMA, headers.0), (schema(api, "Request"), version));
        assert_eq!(read, Ok((request, 0)), "{what}");
        let response = unhex(response);
        if !response.is_empty() {
            let read = again(&response, (ResponseHeader::SCHEMA, headers.1), (schema(api, "Response"), version));
            assert_eq!(read, Ok((response, 0)), "the answer to {what}");
        }
    }
}
