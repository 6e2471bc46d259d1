//! Tests through the public interface.

use crate::{Format, Invalid, Schema};

mod changes;
mod migrated;
mod records;
mod texts;

fn parse_with(text: &str, references: &[(&str, &Schema)]) -> Result<Schema, Invalid> {
    Schema::parse(Format::Protobuf, text, references)
}

#[track_caller]
fn parse(text: &str) -> Schema {
    parse_with(text, &[]).unwrap()
}

#[track_caller]
fn proto3(body: &str) -> Schema {
    parse(&format!("syntax = 'proto3'; {body}"))
}

#[test]
fn threads_can_share_a_schema() {
    fn shared<T: Send + Sync>() {}
    shared::<super::Schema>();
}
