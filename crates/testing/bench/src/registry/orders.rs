//! An ordinary record of ten fields, in each format. We encode it by hand, so that Milena's decoders are checked
//! against something other than its own encoders.

use std::{ops::Range, time::SystemTime};

use protocol::{
    records::{BatchBuilder, Compression},
    types::Timestamp,
};

use crate::http::quoted;

/// The records of a batch. In Avro they fill about 16 KiB, which is the default of Java's producer.
pub(super) const BATCH: Range<u64> = 0..200;

const STATUSES: [&str; 3] = ["NEW", "PAID", "SHIPPED"];

const AVRO_FIELDS: &str = concat!(
    r#"{"name":"id","type":"string"},{"name":"customer","type":"long"},{"name":"email","type":["null","string"]},"#,
    r#"{"name":"status","type":{"type":"enum","name":"Status","symbols":["NEW","PAID","SHIPPED"]}},"#,
    r#"{"name":"cents","type":"long"},{"name":"quantity","type":"int"},{"name":"weight","type":"double"},"#,
    r#"{"name":"gift","type":"boolean"},{"name":"country","type":"string"},"#,
    r#"{"name":"tags","type":{"type":"array","items":"string"}}"#,
);

const PROTOBUF: &str = "syntax = \"proto3\"; message Order { string id = 1; int64 customer = 2; string email = 3; \
    Status status = 4; int64 cents = 5; int32 quantity = 6; double weight = 7; bool gift = 8; string country = 9; \
    repeated string tags = 10; } enum Status { NEW = 0; PAID = 1; SHIPPED = 2; }";

const JSON_SCHEMA: &str = concat!(
    r#"{"type":"object","additionalProperties":false,"properties":{"id":{"type":"string"},"#,
    r#""customer":{"type":"integer"},"email":{"type":"string"},"status":{"enum":["NEW","PAID","SHIPPED"]},"#,
    r#""cents":{"type":"integer"},"quantity":{"type":"integer"},"weight":{"type":"number"},"#,
    r#""gift":{"type":"boolean"},"country":{"type":"string"},"tags":{"type":"array","items":{"type":"string"}}}}"#,
);

#[derive(Clone, Copy, Debug)]
pub(super) enum Format {
    Avro,
    Protobuf,
    Json,
}

impl Format {
    /// Its `schemaType`, and the schema of an order.
    pub(super) fn schema(self) -> (&'static str, String) {
        match self {
            Self::Avro => ("AVRO", avro_schema(0)),
            Self::Protobuf => ("PROTOBUF", PROTOBUF.to_owned()),
            Self::Json => ("JSON", JSON_SCHEMA.to_owned()),
        }
    }
}

/// Each number gives a schema with an id of its own. All have the same size, and are compatible.
pub(super) fn avro_schema(number: u32) -> String {
    format!(r#"{{"type":"record","name":"Order","doc":"Edition {number:07}","fields":[{AVRO_FIELDS}]}}"#)
}

/// The key and the value that `_schemas` has for a version.
pub(super) fn stored_version(subject: &str, version: u32, id: u32) -> (String, String) {
    let (names, schema) = (format!(r#""subject":"{subject}","version":{version}"#), quoted(&avro_schema(id)));
    (
        format!(r#"{{"keytype":"SCHEMA",{names},"magic":1}}"#),
        format!(r#"{{{names},"id":{id},"schema":{schema},"deleted":false}}"#),
    )
}

#[derive(Debug)]
pub(crate) struct Order {
    pub(super) id: String,
    customer: u64,
    email: String,
    status: u64,
    cents: u64,
    quantity: u64,
    weight: f64,
    is_gift: bool,
    country: &'static str,
    tags: [&'static str; 2],
}

impl Order {
    /// The same number always gives the same order.
    pub(crate) fn new(number: u64) -> Self {
        let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let customer = mixed >> 40;
        Self {
            id: format!("{mixed:016x}"),
            customer,
            email: format!("user{customer}@example.com"),
            status: number % 3,
            cents: mixed % 100_000,
            quantity: 1 + number % 9,
            weight: (10 * (mixed % 500) + 3) as f64 / 100.0,
            is_gift: number.is_multiple_of(4),
            country: ["DE", "FR", "US", "JP", "BR"][number as usize % 5],
            tags: [["web", "app"][number as usize % 2], "express"],
        }
    }

    /// What `--decode` has to print, whatever the format.
    pub(crate) fn json(&self) -> String {
        let Self { id, customer, email, cents, quantity, weight, is_gift, country, tags: [first, second], .. } = self;
        let status = STATUSES[self.status as usize];
        format!(r#"{{"id":"{id}","customer":{customer},"email":"{email}","status":"{status}","cents":{cents},"#)
            + &format!(r#""quantity":{quantity},"weight":{weight},"gift":{is_gift},"country":"{country}","#)
            + &format!(r#""tags":["{first}","{second}"]}}"#)
    }

    /// The value of a record, with the id of its schema in front.
    pub(super) fn value(&self, format: Format, id: u32) -> Vec<u8> {
        let data = match format {
            Format::Avro => self.avro(),
            Format::Protobuf => self.protobuf(),
            Format::Json => self.json().into_bytes(),
        };
        [&[0][..], &id.to_be_bytes(), &data].concat()
    }

    fn avro(&self) -> Vec<u8> {
        let long = |number: u64| varint(number << 1);
        let string = |text: &str| [long(text.len() as u64), text.into()].concat();
        [
            string(&self.id),
            long(self.customer),
            // The second branch of the union.
            [long(1), string(&self.email)].concat(),
            long(self.status),
            long(self.cents),
            long(self.quantity),
            self.weight.to_le_bytes().into(),
            vec![self.is_gift.into()],
            string(self.country),
            [long(2), string(self.tags[0]), string(self.tags[1]), long(0)].concat(),
        ]
        .concat()
    }

    fn protobuf(&self) -> Vec<u8> {
        // Serializers leave out a field that has its default.
        let number = |tag: u8, value| if value == 0 { Vec::new() } else { [vec![tag << 3], varint(value)].concat() };
        let string = |tag: u8, text: &str| [vec![tag << 3 | 2], varint(text.len() as u64), text.into()].concat();
        [
            // The first message of the schema.
            vec![0],
            string(1, &self.id),
            number(2, self.customer),
            string(3, &self.email),
            number(4, self.status),
            number(5, self.cents),
            number(6, self.quantity),
            [&[7 << 3 | 1][..], &self.weight.to_le_bytes()].concat(),
            number(8, self.is_gift.into()),
            string(9, self.country),
            string(10, self.tags[0]),
            string(10, self.tags[1]),
        ]
        .concat()
    }
}

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// A batch with the orders of these numbers.
pub(super) fn batch(numbers: Range<u64>, format: Format, id: u32, compression: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(compression);
    numbers.for_each(|number| builder.append(now(), None, Some(&Order::new(number).value(format, id)), &[]));
    builder.build()
}

/// A batch of keys and values.
pub(super) fn keyed_batch(records: &[(String, String)]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::NONE);
    for (key, value) in records {
        builder.append(now(), Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    }
    builder.build()
}

/// Records have the current time, because a search looks only at the last hour.
fn now() -> Timestamp {
    Timestamp(SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64))
}
