//! The records of `_schemas`. Keys and values are JSON.
//!
//! ```text
//! {"keytype":"SCHEMA","subject":"a","version":3,"magic":1}
//! {"subject":"a","version":3,"id":41,"schema":"…","deleted":false} {"keytype":"CONFIG","subject":"a","magic":0}
//! {"subject":"a","compatibilityLevel":"FULL"} {"keytype":"MODE","subject":"a","magic":0}
//! {"subject":"a","mode":"READONLY"} {"keytype":"DELETE_SUBJECT","subject":"a","magic":0}
//! {"subject":"a","version":3} {"keytype":"NOOP","magic":0}
//! {"producerId":7,"fenced":false} {"keytype":"NOOP","magic":0}
//! {"retiredId":41,"context":"","guid":"…","fingerprint":"…"} {"keytype":"NOOP","magic":0}
//! {"formerId":41,"subject":":.eu:a"} {"keytype":"NOOP","magic":0}
//! {"reservedId":2000,"context":""}
//! ```
//!
//! The last four are Milena's own; other registries do not read the value of a NOOP. Compaction keeps one value for
//! each spelling of a key, so their keys end with their number, written in spaces and tabs.

use serde_json::{Map, Value, json};

use crate::state::Guid;

/// A key and a value. No value removes the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Option<Vec<u8>>,
}

pub(crate) type Object = Map<String, Value>;

/// A key, however it is spelled. The subject of the whole registry is empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(String, i32),
    Config(String),
    Mode(String),
    DeleteSubject(String),
    Noop,
    /// Links a topic to a subject. Milena serves these, and writes none.
    Association(Vec<u8>),
}

impl Key {
    /// `None` for a key that means nothing to Milena.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let key = serde_json::from_slice::<Value>(bytes).ok()?;
        let subject = crate::subject::qualified("", key["subject"].as_str().unwrap_or_default());
        Some(match key["keytype"].as_str()? {
            "SCHEMA" => Self::Schema(subject, int(&key["version"])?),
            "CONFIG" => Self::Config(subject),
            "MODE" => Self::Mode(subject),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject),
            "NOOP" => Self::Noop,
            kind if kind.starts_with("ASSOC") => Self::Association(bytes.to_vec()),
            _ => return None,
        })
    }

    /// The spelling that Confluent's registry writes today.
    pub(crate) fn spelled(&self) -> Vec<u8> {
        let (kind, subject) = match self {
            Self::Schema(subject, _) => ("SCHEMA", subject.as_str()),
            Self::Config(subject) => ("CONFIG", subject.as_str()),
            Self::Mode(subject) => ("MODE", subject.as_str()),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", subject.as_str()),
            Self::Noop => ("NOOP", ""),
            Self::Association(bytes) => return bytes.clone(),
        };
        let mut text = format!(r#"{{"keytype":"{kind}","#);
        if !subject.is_empty() {
            text.push_str(r#""subject":"#);
            schema::json::write_text(subject, &mut text);
            text.push(',');
        }
        match self {
            Self::Schema(_, version) => text + &format!(r#""version":{version},"magic":1}}"#),
            _ => text + r#""magic":0}"#,
        }
        .into_bytes()
    }

    pub(crate) fn with(&self, value: &Value) -> Record {
        Record { key: self.spelled(), value: Some(value.to_string().into_bytes()) }
    }
}

impl Record {
    /// Says that a producer id writes from here on, or that it never will again.
    pub(crate) fn claim(producer_id: i64, is_fenced: bool) -> Self {
        Self::numbered(&producer_id.to_be_bytes(), &json!({ "producerId": producer_id, "fenced": is_fenced }))
    }

    /// Says what an id and a GUID have stood for, now that the last version with that id is gone from a context.
    pub(crate) fn retired(id: i32, context: &str, guid: Guid, fingerprint: Guid) -> Self {
        let (guid, fingerprint) = (guid.to_string(), fingerprint.to_string());
        let value = json!({ "retiredId": id, "context": context, "guid": guid, "fingerprint": fingerprint });
        Self::numbered(&[&id.to_be_bytes()[..], &Guid::of([context.as_bytes()]).0].concat(), &value)
    }

    /// Says that a subject has had an id, so that its readers keep looking for it in that context.
    pub(crate) fn former(id: i32, subject: &str) -> Self {
        // The first byte sets it apart from the key of a retired id.
        let number = [&[0][..], &id.to_be_bytes(), &Guid::of([subject.as_bytes()]).0].concat();
        Self::numbered(&number, &json!({ "formerId": id, "subject": subject }))
    }

    /// Says that the new schemas of a context get higher ids than this one.
    pub(crate) fn reserved(id: i32, context: &str) -> Self {
        // Its length sets the key apart from the others. A context only raises its id, so one value is enough.
        Self::numbered(&Guid::of([context.as_bytes()]).0, &json!({ "reservedId": id, "context": context }))
    }

    fn numbered(number: &[u8], value: &Value) -> Self {
        let mut record = Key::Noop.with(value);
        let bits = number.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));
        record.key.extend(bits.map(|bit| if bit == 0 { b' ' } else { b'\t' }));
        record
    }

    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len)
    }
}

pub(crate) fn int(value: &Value) -> Option<i32> {
    i32::try_from(value.as_i64()?).ok()
}
