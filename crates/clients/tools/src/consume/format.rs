//! How `consume` prints a record: with a format string like kcat's, or as a line of JSON.

use client::{consumer::ConsumedRecord, instant};
use protocol::records::TimestampType;
use serde_json::{Map, Value, json};
use std::io::{self, Write};

/// A parsed format string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Format(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    KeyLength,
    Value,
    ValueLength,
    Timestamp,
    Date,
    Headers,
}

impl std::str::FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut literal = Vec::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            let piece = match c {
                '%' => match chars.next() {
                    Some('t') => Piece::Topic,
                    Some('p') => Piece::Partition,
                    Some('o') => Piece::Offset,
                    Some('k') => Piece::Key,
                    Some('K') => Piece::KeyLength,
                    Some('v' | 's') => Piece::Value,
                    Some('V' | 'S') => Piece::ValueLength,
                    Some('T') => Piece::Timestamp,
                    Some('D') => Piece::Date,
                    Some('h') => Piece::Headers,
                    Some('%') => {
                        literal.push(b'%');
                        continue;
                    }
                    other => {
                        return Err(format!("unknown format specifier '%{}'; see --help", other.unwrap_or_default()));
                    }
                },
                '\\' => {
                    literal.push(match chars.next() {
                        Some('n') => b'\n',
                        Some('t') => b'\t',
                        Some('r') => b'\r',
                        Some('0') => 0,
                        Some('\\') => b'\\',
                        other => {
                            return Err(format!(
                                "unknown escape sequence '\\{}'; see --help",
                                other.unwrap_or_default()
                            ));
                        }
                    });
                    continue;
                }
                c => {
                    literal.extend(c.to_string().into_bytes());
                    continue;
                }
            };
            if !literal.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut literal)));
            }
            pieces.push(piece);
        }
        if !literal.is_empty() {
            pieces.push(Piece::Text(literal));
        }
        Ok(Self(pieces))
    }
}

impl Format {
    /// Whether it prints the same for every record.
    #[must_use]
    pub fn is_constant(&self) -> bool {
        self.0.iter().all(|piece| matches!(piece, Piece::Text(_)))
    }

    /// Whether a part of the record has one of rpk's modifiers after it, as in `%v{hex}`.
    #[must_use]
    pub fn has_modifier(&self) -> bool {
        let is_modifier = |text: &[u8]| text.starts_with(b"{") && text.get(1).is_some_and(u8::is_ascii_lowercase);
        self.0.iter().skip(1).any(|piece| matches!(piece, Piece::Text(text) if is_modifier(text)))
    }

    /// Prints a record, with these bytes for its key and its value.
    pub(super) fn write(
        &self,
        record: &ConsumedRecord,
        [key, value]: [Option<&[u8]>; 2],
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(-1, |b| b.len() as i64).to_string();
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.write_all(text)?,
                Piece::Topic => out.write_all(record.topic.as_bytes())?,
                Piece::Partition => out.write_all(record.partition.to_string().as_bytes())?,
                Piece::Offset => out.write_all(record.offset.to_string().as_bytes())?,
                Piece::Key => out.write_all(key.unwrap_or_default())?,
                Piece::KeyLength => out.write_all(length(&record.key).as_bytes())?,
                Piece::Value => out.write_all(value.unwrap_or_default())?,
                Piece::ValueLength => out.write_all(length(&record.value).as_bytes())?,
                Piece::Timestamp => out.write_all(record.timestamp.to_string().as_bytes())?,
                Piece::Date => out.write_all(instant::show(record.timestamp).as_bytes())?,
                Piece::Headers => {
                    for (i, (key, value)) in record.headers.iter().enumerate() {
                        if i > 0 {
                            out.write_all(b",")?;
                        }
                        out.write_all(key)?;
                        out.write_all(b"=")?;
                        out.write_all(value.as_deref().unwrap_or(b"NULL"))?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// A record as JSON. Bytes that are not UTF-8 are null, and follow in base64 in a separate field.
pub(super) fn json(record: &ConsumedRecord) -> Value {
    let mut object = Map::new();
    object.insert("topic".to_owned(), json!(&*record.topic));
    object.insert("partition".to_owned(), json!(record.partition));
    object.insert("offset".to_owned(), json!(record.offset.0));
    object.insert("timestamp".to_owned(), json!(record.timestamp.0));
    let timestamp_type = match record.timestamp_type {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    };
    object.insert("timestamp_type".to_owned(), json!(timestamp_type));
    insert_bytes(&mut object, "key", record.key.as_deref());
    insert_bytes(&mut object, "value", record.value.as_deref());
    let header = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
        let mut header = Map::new();
        header.insert("key".to_owned(), json!(String::from_utf8_lossy(key)));
        if std::str::from_utf8(key).is_err() {
            header.insert("key_base64".to_owned(), json!(tools_common::base64::encode(key)));
        }
        insert_bytes(&mut header, "value", value.as_deref());
        Value::Object(header)
    };
    object.insert("headers".to_owned(), record.headers.iter().map(header).collect());
    Value::Object(object)
}

fn insert_bytes(object: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    let text = bytes.and_then(|bytes| std::str::from_utf8(bytes).ok());
    object.insert(name.to_owned(), json!(text));
    if let (Some(bytes), None) = (bytes, text) {
        object.insert(format!("{name}_base64"), json!(tools_common::base64::encode(bytes)));
    }
}

#[cfg(test)]
mod tests {
    impl Format {
        fn record(&self, record: &ConsumedRecord) -> Vec<u8> {
            let mut out = Vec::new();
            self.write(record, [record.key.as_deref(), record.value.as_deref()], &mut out).unwrap();
            out
        }
    }

    use protocol::types::{LeaderEpoch, Offset, ProducerId, Timestamp};

    use super::*;

    fn record() -> ConsumedRecord {
        ConsumedRecord {
            topic: "t".into(),
            partition: 2,
            offset: Offset(7),
            timestamp: Timestamp(1_700_000_000_000),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            producer_id: ProducerId(-1),
            key: None,
            value: Some(b"\xff\x00v".to_vec()),
            headers: vec![(b"a".to_vec(), Some(b"1".to_vec())), (b"b".to_vec(), None)],
        }
    }

    #[test]
    fn a_format_string_prints_each_part_of_a_record() {
        let format: Format = r"%t-%p@%o %k(%K) %v(%V) %T %D %h 100%%\n".parse().unwrap();
        let expected = b"t-2@7 (-1) \xff\x00v(3) 1700000000000 2023-11-14T22:13:20.000Z a=1,b=NULL 100%\n";
        assert_eq!(format.record(&record()), expected);
        assert_eq!("%s".parse::<Format>(), "%v".parse(), "kcat's word for the value");
    }

    #[test]
    fn what_means_nothing_is_refused() {
        for text in ["%x", "%", r"\x", r"\"] {
            assert!(text.parse::<Format>().is_err(), "{text}");
        }
    }

    #[test]
    fn json_keeps_bytes_that_are_no_text() {
        let json = json(&record());
        assert_eq!(json["value"], Value::Null);
        assert_eq!(json["value_base64"], "/wB2");
        assert_eq!(json["key"], Value::Null);
        assert!(json.get("key_base64").is_none());
        assert_eq!(json["headers"][1], json!({ "key": "b", "value": null }));
    }
}
