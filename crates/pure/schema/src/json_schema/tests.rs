//! Tests through the crate's interface. Their JSON has single quotes, which need no escapes.

use crate::{Change, Direction, Format, Invalid, Policy, Schema, Unfit};

mod compare;
mod parse;
mod patterns;
mod size;
mod soundness;
mod validate;

const V2020: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

/// Reads a schema. `2020` at its beginning stands for that `$schema`.
fn parse_with(text: &str, references: &[(&str, &Schema)]) -> Result<Schema, Invalid> {
    let text = text.strip_prefix("{2020").map_or(text.to_owned(), |rest| format!("{{{V2020}{rest}"));
    Schema::parse(Format::Json, &text.replace('\'', "\""), references)
}

fn schema(text: &str) -> Schema {
    parse_with(text, &[]).unwrap_or_else(|invalid| panic!("{text}: {invalid}"))
}

fn encode(schema: &Schema, value: &str) -> Result<String, Unfit> {
    let mut out = Vec::new();
    schema.encode(&[], &value.replace('\'', "\""), &mut out).map(|()| String::from_utf8(out).unwrap())
}

fn backward(old: &Schema, new: &Schema) -> Vec<Change> {
    new.changes_since(old, Direction::Backward, Policy::Strict)
}

/// The kinds of changes, with `!` before those that break.
fn kinds(changes: &[Change]) -> String {
    let kind = |change: &Change| format!("{}{}", if change.breaks() { "!" } else { "" }, change.kind);
    changes.iter().map(kind).collect::<Vec<_>>().join(" ")
}

/// The rows of a table with `|` between its cells. A line that begins with `|` continues its row.
fn rows<const N: usize>(table: &str) -> Vec<[&str; N]> {
    let cells = table.lines().flat_map(|line| line.trim().trim_start_matches('|').split(" | "));
    let cells = cells.map(str::trim).filter(|cell| !cell.is_empty()).collect::<Vec<_>>();
    cells.chunks(N).map(|row| row.try_into().unwrap()).collect()
}
