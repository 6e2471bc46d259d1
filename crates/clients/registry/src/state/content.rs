//! What an id stands for.
//!
//! Whitespace and Protobuf comments do not affect a schema's identity; `doc`, defaults, references, `metadata` and
//! `ruleSet` do. If a schema has references, metadata or rules but no stored GUID, the computed GUID may differ from
//! the one that Confluent's registry reported.

use std::{fmt, sync::OnceLock};

use md5::{Digest as _, Md5};
use schema::Format;
use serde_json::{Value, json};

use super::cache::Slot;
use crate::record::{Object, int};

/// An MD5 hash. Two texts can be made to share one, so it only finds candidates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Guid(pub(crate) [u8; 16]);

impl Guid {
    pub(crate) fn of<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Self {
        Self(parts.into_iter().fold(Md5::new(), Md5::chain_update).finalize().into())
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let digits = text.replace('-', "");
        let is_guid = digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        u128::from_str_radix(&digits, 16).ok().filter(|_| is_guid).map(|number| Self(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

/// Another schema, under the name by which a text imports it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reference {
    pub(crate) name: String,
    /// Without a context, it is in that of the schema that refers to it.
    pub(crate) subject: String,
    pub(crate) version: i32,
}

impl Reference {
    /// `None` if it is neither null nor a list of references.
    pub(crate) fn list(value: &Value) -> Option<Vec<Self>> {
        let one = |value: &Value| {
            let text = |key| value[key].as_str().map(str::to_owned);
            Some(Self { name: text("name")?, subject: text("subject")?, version: int(&value["version"])? })
        };
        if value.is_null() { Some(Vec::new()) } else { value.as_array()?.iter().map(one).collect() }
    }

    fn to_json(&self) -> Value {
        json!({ "name": self.name, "subject": self.subject, "version": self.version })
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Content {
    /// The `schemaType`. Another registry may have had a plugin for more formats.
    pub(crate) kind: String,
    pub(crate) text: String,
    pub(crate) references: Vec<Reference>,
    /// Null or an object.
    pub(crate) metadata: Value,
    pub(crate) rule_set: Value,
    /// A hash of all the above.
    pub(crate) digest: Guid,
    pub(crate) guid: Guid,
    pub(crate) parsed: Slot,
    /// The hashes of its printed and its normalized text. They let a lookup skip this version without parsing it.
    pub(crate) prints: OnceLock<[Guid; 2]>,
}

impl Content {
    /// Takes its fields out of a record's value.
    pub(crate) fn take(value: &mut Object) -> Option<Self> {
        let mut take = |key| value.swap_remove(key).unwrap_or_default();
        let Value::String(text) = take("schema") else { return None };
        let content = Self {
            kind: take("schemaType").as_str().unwrap_or(Format::Avro.key()).to_owned(),
            text,
            references: Reference::list(&take("references"))?,
            metadata: take("metadata"),
            rule_set: take("ruleSet"),
            ..Self::default()
        };
        Some(content.sealed(take("guid").as_str().and_then(Guid::parse)))
    }

    /// Computes the hashes. Without a stored GUID, that of a text without anything else is its MD5, as in Confluent's
    /// registry.
    pub(crate) fn sealed(mut self, guid: Option<Guid>) -> Self {
        let mut rest = String::new();
        if !self.is_plain() {
            let mut all = json!([self.references_json(), self.metadata, self.rule_set]);
            all.sort_all_objects();
            rest = all.to_string();
        }
        self.digest = Guid::of([self.text.as_bytes(), rest.as_bytes()]);
        self.guid = guid.unwrap_or(self.digest);
        self
    }

    fn is_plain(&self) -> bool {
        self.references.is_empty() && self.metadata.is_null() && self.rule_set.is_null()
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (self.digest, &self.kind, &self.text) == (other.digest, &other.kind, &other.text)
            && (&self.references, &self.metadata, &self.rule_set)
                == (&other.references, &other.metadata, &other.rule_set)
    }

    fn references_json(&self) -> Value {
        self.references.iter().map(Reference::to_json).collect()
    }

    /// Adds its fields but the GUID, with this text. What is absent is left out, as is the type of Avro.
    pub(crate) fn add_to(&self, object: &mut Object, text: &str) {
        let kind = (self.kind != Format::Avro.key()).then(|| json!(self.kind));
        let references = (!self.references.is_empty()).then(|| self.references_json());
        let fields = [
            ("schemaType", kind.unwrap_or_default()),
            ("references", references.unwrap_or_default()),
            ("metadata", self.metadata.clone()),
            ("ruleSet", self.rule_set.clone()),
            ("schema", json!(text)),
        ];
        object.extend(fields.into_iter().filter(|(_, value)| !value.is_null()).map(|(key, it)| (key.to_owned(), it)));
    }

    /// Whether a record has to have the GUID, because another registry would compute another one.
    pub(crate) fn has_own_guid(&self) -> bool {
        !self.is_plain() || self.guid != self.digest
    }

    /// A property of its metadata.
    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata["properties"][name].as_str()
    }
}
