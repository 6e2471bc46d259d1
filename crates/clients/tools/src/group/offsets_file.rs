//! Reads a file with offsets for a group.
//!
//! It has a line `TOPIC,PARTITION,OFFSET` for each partition, as Kafka's `ConsumerGroupCommand` exports it. Spaces,
//! tabs or semicolons may separate the fields, too. Or it is the JSON of `group describe` or `group reset-offsets`.

use std::path::Path;

use protocol::types::{Offset, TopicPartition};
use serde_json::Value;
use tools_common::{Usage, small_file};

use crate::offsets::PartitionOffsets;

/// What a file says.
#[derive(Debug)]
pub struct OffsetsFile {
    pub offsets: PartitionOffsets,
    /// Whether ACLs may have hidden topics from the command that wrote it.
    pub may_be_incomplete: bool,
}

/// The offsets in a file. An error does not repeat its text, because it may be the wrong file, with a secret.
pub fn read(path: &Path) -> Result<OffsetsFile, Usage> {
    let text = protocol::text::decode_lossy(&small_file::read(path).map_err(Usage)?);
    let file = match text.trim_start().starts_with('{') {
        true => of_json(&text),
        false => of_lines(&text).map(|offsets| OffsetsFile { offsets, may_be_incomplete: false }),
    };
    let file =
        file.and_then(
            |file| if file.offsets.is_empty() { Err("the file contains no offsets".to_owned()) } else { Ok(file) },
        );
    file.map_err(|why| Usage(format!("{}: {why}", path.display())))
}

fn insert(offsets: &mut PartitionOffsets, topic: &str, partition: i32, offset: i64) -> Result<(), String> {
    if metadata::topic_name::check(topic).is_err() || partition < 0 || offset < 0 {
        return Err("expected a valid topic name and a non-negative partition and offset".to_owned());
    }
    match offsets.insert(TopicPartition::new(topic, partition), Offset(offset)) {
        Some(_) => Err(format!("{topic}-{partition} is listed twice")),
        None => Ok(()),
    }
}

fn of_lines(text: &str) -> Result<PartitionOffsets, String> {
    let mut offsets = PartitionOffsets::new();
    for (number, line) in (1..).zip(text.lines()) {
        let fields = line.split(|c: char| matches!(c, ',' | ';' | '"') || c.is_whitespace());
        let fields = fields.filter(|field| !field.is_empty()).take(4).collect::<Vec<_>>();
        let wrong = || Err("expected TOPIC,PARTITION,OFFSET".to_owned());
        let added = match fields[..] {
            [] => Ok(()),
            [first, ..] if first.starts_with('#') => Ok(()),
            [_, header, _] if offsets.is_empty() && header.eq_ignore_ascii_case("partition") => Ok(()),
            [topic, partition, offset] => match (partition.parse(), offset.parse()) {
                (Ok(partition), Ok(offset)) => insert(&mut offsets, topic, partition, offset),
                _ => wrong(),
            },
            _ => wrong(),
        };
        added.map_err(|why| format!("line {number}: {why}"))?;
    }
    Ok(offsets)
}

fn of_json(text: &str) -> Result<OffsetsFile, String> {
    const EXPECTED: &str = "expected the JSON output of `milena group describe GROUP` for one group";
    let all = serde_json::from_str::<Value>(text).map_err(|error| format!("invalid JSON: {error}"))?;
    let (group, key) = match all["groups"].as_array().map(Vec::as_slice) {
        Some([group]) => (group, "committed_offset"),
        Some(_) => return Err(EXPECTED.to_owned()),
        None => (&all, "new_offset"),
    };
    let mut offsets = PartitionOffsets::new();
    // A partition that members read may have no offset yet.
    for one in group["offsets"].as_array().ok_or(EXPECTED)?.iter().filter(|one| one.get(key) != Some(&Value::Null)) {
        let partition = one["partition"].as_i64().and_then(|index| i32::try_from(index).ok());
        let ((topic, partition), offset) =
            one["topic"].as_str().zip(partition).zip(one[key].as_i64()).ok_or(EXPECTED)?;
        insert(&mut offsets, topic, partition, offset)?;
    }
    Ok(OffsetsFile { offsets, may_be_incomplete: [&all, group].iter().any(|one| one["may_be_incomplete"] == true) })
}
