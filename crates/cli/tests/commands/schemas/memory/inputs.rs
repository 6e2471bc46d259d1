//! Request bodies, schemas and records that are small on the wire and huge in memory.

use client::{
    Cluster, ClusterOptions, Producer,
    producer::{NewRecord, ProducerOptions},
};
use protocol::records::{Compression, CompressionType};
use serde_json::{Value, json};

use super::{Site, Web};

fn repeated(item: &str, count: usize) -> String {
    format!("{item},").repeat(count - 1) + item
}

fn numbered(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (1..=count).map(item).collect::<Vec<_>>().join(separator)
}

fn schema(kind: &str, text: &str) -> Value {
    json!({ "schemaType": kind, "schema": text })
}

fn any_of(count: usize) -> Value {
    schema("JSON", &format!(r#"{{"anyOf":[{}]}}"#, repeated("{}", count)))
}

fn record(fields: &str) -> Value {
    schema("AVRO", &format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#))
}

fn wide_protobuf(messages: usize) -> Value {
    let fields = numbered(20, "", |n| format!("optional string field_number_{n} = {n};"));
    schema("PROTOBUF", &numbered(messages, "", |n| format!("message M{n} {{{fields}}}")))
}

/// The extra header line and the body for a name in the table.
pub(super) fn request(name: &str) -> (&'static str, String) {
    const AVRO: &str = "Content-Type: application/vnd.kafka.avro.v2+json\r\n";
    let empty_records =
        |count| format!(r#"{{"value_schema_id":2,"records":[{}]}}"#, repeated(r#"{"value":{}}"#, count));
    let json = match name {
        "-" => return ("", String::new()),
        "as-json" => return ("Accept: application/json\r\n", String::new()),
        "many-defaults" => return (AVRO, empty_records(20_000)),
        "few-defaults" => return (AVRO, empty_records(20)),
        "many-values" => return ("", format!(r#"{{"a":[{}]}}"#, repeated("0", 100_001))),
        "many-lines" => return ("", format!("headers={0}&configs={0}", "a\n".repeat(11_000))),
        "string" => json!("a"),
        "any-of-2600k" => any_of(2_600_000),
        "any-of-330k" => any_of(330_000),
        "long-ids" => {
            let items = numbered(25_000, ",", |n| format!(r#"{{"$id":"{n}"}}"#));
            schema("JSON", &format!(r#"{{"$id":"urn:/{}/","anyOf":[{items}]}}"#, "a".repeat(2000)))
        }
        "long-aliases" => {
            let (namespace, aliases) = ("n".repeat(500), numbered(50_000, ",", |n| format!("\"{n}\"")));
            schema("AVRO", &format!(r#"{{"type":"fixed","size":1,"name":"{namespace}.F","aliases":[{aliases}]}}"#))
        }
        "copied-options" => schema(
            "PROTOBUF",
            &format!("message M {{ extensions {} [{}]; }}", repeated("1 to 2", 3000), repeated("a=1", 3000)),
        ),
        "linker-errors" => {
            let fields = numbered(2000, "", |n| format!("optional bool f{n}={n};"));
            schema("PROTOBUF", &format!("message M {{ reserved {}; {fields} }}", repeated("1 to max", 2000)))
        }
        // Three empty messages in base64.
        "descriptor" => schema("PROTOBUF", &"IgAiACIA".repeat(300_000)),
        "many-imports" => {
            let mut body = schema("PROTOBUF", &numbered(5000, "", |n| format!("import '{n}';")));
            body["references"] =
                (1..=5000).map(|n| json!({ "name": n.to_string(), "subject": "long", "version": 1 })).collect();
            body
        }
        "ordinary-avro" => record(&numbered(2000, ",", |n| format!(r#"{{"name":"f{n}","type":["null","string"]}}"#))),
        "ordinary-json" => schema(
            "JSON",
            &format!(r#"{{"properties":{{{}}}}}"#, numbered(2000, ",", |n| format!(r#""f{n}":{{"type":"string"}}"#))),
        ),
        "ordinary-protobuf" => wide_protobuf(100),
        _ => panic!("there is no input {name}"),
    };
    ("", json.to_string())
}

/// Registers the schemas and writes the records that the table reads.
pub(super) fn store(site: &Site, web: Web) {
    let nested = format!(r#"{{"examples":{}{}{}}}"#, "[".repeat(200), repeated("0", 80_000), "]".repeat(200));
    let subjects = [
        ("nulls-value", schema("AVRO", r#"{"type":"array","items":"null"}"#)),
        ("defaults-value", record(&format!(r#"{{"name":"f","type":"string","default":"{}"}}"#, "x".repeat(100_000)))),
        ("pattern-value", schema("JSON", &json!({ "pattern": r"\p{L}".repeat(100_000) }).to_string())),
        ("nested", schema("JSON", &nested)),
        (
            "long",
            schema(
                "PROTOBUF",
                &format!("package {}; {}", "p".repeat(1000), numbered(500, "", |n| format!("message M{n} {{}}"))),
            ),
        ),
    ];
    for (id, (subject, schema)) in (1..).zip(subjects) {
        assert_eq!(web.add(site, subject, &schema), json!({ "id": id }));
    }
    for topic in ["spaces", "nulls", "headers", "defaults", "pattern"] {
        site.create(topic, "--partitions 1");
    }

    // An earlier release accepted this schema.
    let mut old = any_of(330_000);
    (old["subject"], old["version"], old["id"]) = (json!("old"), json!(1), json!(6));
    let key = Some(br#"{"keytype":"SCHEMA","subject":"old","version":1,"magic":1}"#.to_vec());
    let records = [
        ("_schemas", 1, NewRecord { key, ..value(old.to_string().as_bytes()) }),
        ("spaces", 1500, value(&b" ".repeat(900_000))),
        ("nulls", 20, value(&[0, 0, 0, 0, 1, 0x80, 0x89, 0x7a, 0])),
        ("headers", 1, NewRecord { headers: vec![(Vec::new(), None); 330_000], ..value(b"first") }),
        ("headers", 1, value(b"second")),
    ];
    produce(site, &records);
}

pub(super) fn store_large_record(site: &Site) {
    produce(site, &[("large", 1, value(&b" ".repeat(60 << 20)))]);
}

fn value(bytes: &[u8]) -> NewRecord {
    NewRecord { value: Some(bytes.to_vec()), ..NewRecord::default() }
}

/// Writes each record to its topic, so many times.
fn produce(site: &Site, records: &[(&str, usize, NewRecord)]) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let cluster = Cluster::connect(ClusterOptions::bootstrap(&site.address(1)).unwrap()).await.unwrap();
        let options = ProducerOptions {
            compression: Compression::of(CompressionType::Zstd),
            batch_size: 16 << 20,
            ..<_>::default()
        };
        let mut producer = Producer::new(cluster, options).await.unwrap();
        for (topic, count, record) in records {
            for _ in 0..*count {
                producer.send(topic, Some(0), record).await.unwrap();
            }
            producer.flush().await.unwrap();
        }
    });
}
