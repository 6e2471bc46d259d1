//! The bodies of a produce request and response of Confluent's REST Proxy v2.

use client::producer::NewRecord;
use schema::{
    Invalid, Scalar,
    json::{Json, Node, Reader},
};
use tools_common::base64;

use super::{Fate, Placed};

const RECORDS_MAX: usize = 50_000;

/// The memory of a record besides its text: a slot in a growing list, and two allocations.
const RECORD_BYTES: usize = 2 * size_of::<Placed>() + 64;

const SCHEMA_MEMBERS: [&str; 4] = ["key_schema", "key_schema_id", "value_schema", "value_schema_id"];

const NO_RECORDS: &str = "the request requires a list of records";

#[derive(Debug)]
pub struct ProduceRequest {
    /// An object with the members that specify schemas.
    pub schemas: Node,
    /// The records, or which one is invalid and why.
    pub records: Result<Vec<Placed>, String>,
}

impl ProduceRequest {
    /// Keys and values are Base64, or else JSON that is kept as text. Of duplicate members, the last one counts.
    ///
    /// The caller reserves memory for the keys and values: twice the size of `text`. The rest is charged here.
    ///
    /// # Errors
    /// The text is not JSON, or exceeds the memory budget.
    pub fn parse(text: &str, is_binary: bool) -> Result<Self, Invalid> {
        let (mut schemas, mut records) = (Vec::<(String, Node)>::new(), Err(NO_RECORDS.to_owned()));
        Reader::read(text, |reader| {
            reader.object(|reader, name| {
                if name == "records" {
                    records = read_records(reader, is_binary)?;
                    return Ok(());
                }
                let node = reader.node()?;
                if SCHEMA_MEMBERS.contains(&name) {
                    schemas.retain(|(earlier, _)| earlier != name);
                    schemas.push((name.to_owned(), node));
                }
                Ok(())
            })
        })?;
        Ok(Self { schemas: Node { at: 0, value: Json::Object(schemas) }, records })
    }
}

/// It continues after an invalid record, because a syntax error or too many records take precedence.
fn read_records(reader: &mut Reader<'_>, is_binary: bool) -> Result<Result<Vec<Placed>, String>, Invalid> {
    let (mut records, mut count) = (Ok(Vec::new()), 0);
    reader.list(|reader| {
        match (read_record(reader, is_binary)?, &mut records) {
            _ if count == RECORDS_MAX => records = Err(format!("a request may have at most {RECORDS_MAX} records")),
            (Ok(record), Ok(records)) => {
                budget::charge(RECORD_BYTES)?;
                records.push(record);
            }
            (Err(why), Ok(_)) => records = Err(format!("records[{count}] {why}")),
            (_, Err(_)) => {}
        }
        count += 1;
        Ok(())
    })?;
    Ok(if count == 0 { Err(NO_RECORDS.to_owned()) } else { records })
}

fn read_record(reader: &mut Reader<'_>, is_binary: bool) -> Result<Result<Placed, &'static str>, Invalid> {
    let (mut key, mut value, mut partition, mut has_unknown) = (None, None, None, false);
    let is_object = reader.object(|reader, name| {
        let json = Some(reader.compact()?).filter(|json| json != "null");
        match name {
            "key" => key = json,
            "value" => value = json,
            "partition" => partition = json,
            _ => has_unknown = true,
        }
        Ok(())
    })?;
    Ok(match () {
        () if !is_object => Err("is not an object"),
        () if has_unknown => Err("may only have key, value and partition"),
        () => record([key, value, partition], is_binary),
    })
}

fn record([key, value, partition]: [Option<String>; 3], is_binary: bool) -> Result<Placed, &'static str> {
    let bytes = |json: String| {
        if !is_binary {
            return Ok(json.into_bytes());
        }
        // Compact JSON escapes no character that is valid in Base64.
        let text = json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        text.and_then(base64::decode).ok_or("has a key or value that is not valid Base64")
    };
    let (key, value) = (key.map(bytes).transpose()?, value.map(bytes).transpose()?);
    let partition = partition.map(|json| json.parse().map_err(|_| "has no valid partition")).transpose()?;
    Ok((partition, NewRecord { key, value, ..NewRecord::default() }))
}

/// The body of the response. `why` is the error of the records that failed.
#[must_use]
pub fn response(fates: &[Fate], why: &str, [key_schema_id, value_schema_id]: [Option<i32>; 2]) -> String {
    let number = |number: Option<i64>, out: &mut String| number.map_or(Scalar::Null, Scalar::Long).write(out);
    let failure = |code: u8, why: &str| {
        serde_json::json!({ "partition": null, "offset": null, "error_code": code, "error": why }).to_string()
    };
    let (mut failed, mut unknown) = (None, None);
    let mut out = String::with_capacity(64 * (fates.len() + 1));
    out.push_str(r#"{"offsets":["#);
    for (index, fate) in fates.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        match *fate {
            Fate::Written { partition, offset } => {
                out.push_str(r#"{"partition":"#);
                number(Some(partition.into()), &mut out);
                out.push_str(r#","offset":"#);
                number(offset.map(|offset| offset.0), &mut out);
                out.push_str(r#","error_code":null,"error":null}"#);
            }
            Fate::NotWritten => out.push_str(failed.get_or_insert_with(|| failure(1, why))),
            Fate::Unknown => out.push_str(
                unknown
                    .get_or_insert_with(|| failure(2, &format!("the record may or may not have been written: {why}"))),
            ),
        }
    }
    out.push_str(r#"],"key_schema_id":"#);
    number(key_schema_id.map(i64::from), &mut out);
    out.push_str(r#","value_schema_id":"#);
    number(value_schema_id.map(i64::from), &mut out);
    out.push_str("}\n");
    out
}

#[cfg(test)]
mod tests {
    use protocol::types::Offset;

    use super::*;

    fn records(text: &str, is_binary: bool) -> Result<Vec<Placed>, String> {
        ProduceRequest::parse(text, is_binary).unwrap().records
    }

    fn placed(partition: Option<i32>, key: Option<&str>, value: Option<&str>) -> Placed {
        (partition, NewRecord { key: key.map(Vec::from), value: value.map(Vec::from), ..NewRecord::default() })
    }

    #[test]
    fn keys_and_values_become_compact_json_or_bytes() {
        let text =
            r#"{"records": [{"key":"null","value":{"a": 1, "b": "\/", "a": 1.10},"partition":2}, {"key":null}]}"#;
        let expected = [placed(Some(2), Some(r#""null""#), Some(r#"{"a":1.10,"b":"/"}"#)), placed(None, None, None)];
        assert_eq!(records(text, false).unwrap(), expected);
        let text = r#"{"records":[{"key":"","value":"Pz8\/"}]}"#;
        assert_eq!(records(text, true).unwrap(), [placed(None, Some(""), Some("???"))]);
    }

    #[test]
    fn the_last_duplicate_member_counts() {
        let text = r#"{"records":[1],"key_schema_id":1,"x":0,"records":[{"key":1,"key":null}],"key_schema_id":2}"#;
        let request = ProduceRequest::parse(text, true).unwrap();
        assert_eq!(request.records.unwrap(), [placed(None, None, None)]);
        assert_eq!(request.schemas.to_string(), r#"{"key_schema_id":2}"#);
    }

    #[test]
    fn the_first_invalid_record_is_reported() {
        for (list, why) in [
            ("[]", NO_RECORDS),
            ("{}", NO_RECORDS),
            ("[{},[],1]", "records[1] is not an object"),
            (r#"[{"key":1,"headers":null}]"#, "records[0] may only have key, value and partition"),
            (r#"[{"partition":"1","value":1234}]"#, "records[0] has a key or value that is not valid Base64"),
            (r#"[{"partition":"1"}]"#, "records[0] has no valid partition"),
            (&format!("[1{}]", ",{}".repeat(RECORDS_MAX)), "a request may have at most 50000 records"),
        ] {
            assert_eq!(records(&format!(r#"{{"records":{list}}}"#), true).unwrap_err(), why);
        }
        assert_eq!(records("[]", true).unwrap_err(), NO_RECORDS);
        assert!(records(&format!(r#"{{"records":[{{}}{}]}}"#, ",{}".repeat(RECORDS_MAX - 1)), true).is_ok());
    }

    #[test]
    fn syntax_errors_agree_with_the_tree_parser() {
        let valid = r#"{"records": [1, {"value": {"a": [true, "\n"]}, "key": 1}], "value_schema": "x"}"#;
        let mut texts = Vec::new();
        for at in 0..valid.len() {
            let replaced = ["", ",", "}", "]", "\"", " "].map(|new| [&valid[..at], new, &valid[at + 1..]].concat());
            texts.extend(replaced.into_iter().chain([valid[..at].to_owned()]));
        }
        for depth in [509, 510] {
            texts.push(format!(r#"{{"records":[{{"key":{}{}}}]}}"#, "[".repeat(depth), "]".repeat(depth)));
        }
        for text in texts {
            assert_eq!(ProduceRequest::parse(&text, false).err(), Node::parse(&text).err(), "{text}");
        }
    }

    #[test]
    fn the_response_has_an_entry_for_each_record() {
        let written = |offset| Fate::Written { partition: 1, offset };
        let fates = [written(Some(Offset(7))), written(None), Fate::NotWritten, Fate::Unknown];
        let expected = concat!(
            r#"{"offsets":[{"partition":1,"offset":7,"error_code":null,"error":null},"#,
            r#"{"partition":1,"offset":null,"error_code":null,"error":null},"#,
            r#"{"partition":null,"offset":null,"error_code":1,"error":"\"x\""},"#,
            r#"{"partition":null,"offset":null,"error_code":2,"#,
            r#""error":"the record may or may not have been written: \"x\""}],"#,
            r#""key_schema_id":null,"value_schema_id":3}"#,
            "\n",
        );
        assert_eq!(response(&fates, "\"x\"", [None, Some(3)]), expected);
    }
}
