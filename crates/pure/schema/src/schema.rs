//! A parsed schema of any format.

use std::{fmt, sync::Arc};

use crate::{
    Change, Direction, Invalid, PlainJson, Policy, Shape, Sink, Undecodable, Unfit, avro, change::Changes, json::Node,
    json_schema, memory::Memory, protobuf,
};

/// Indentation can make deeply nested JSON hundreds of times larger. Beyond this, a server shows the compact text.
const INDENTED_BYTES_MAX: usize = 48 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    Avro,
    Json,
    Protobuf,
}

impl Format {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Json, Self::Protobuf];

    /// The `schemaType` of the registry's API.
    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    #[must_use]
    pub fn of_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.key() == key)
    }

    /// The names of the references that a text needs, each once: types of Avro that it uses and does not define, the
    /// documents of `$ref`, and imports that are not built in.
    ///
    /// # Errors
    /// The text has the wrong syntax.
    pub fn imports(self, text: &str) -> Result<Vec<String>, Invalid> {
        match self {
            Self::Avro => avro::imports(text),
            Self::Json => json_schema::imports(text),
            Self::Protobuf => protobuf::imports(text),
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Avro => "Avro",
            Self::Json => "JSON Schema",
            Self::Protobuf => "Protobuf",
        })
    }
}

/// How JSON writes a record of Avro. The other formats ignore it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// What [`PlainJson`] writes.
    Plain,
    /// Plain JSON that was made from CSV cells. There, 20270131 or 1430 is rarely a count of days or milliseconds, so a
    /// date or time takes no number, and a timestamp only a Unix timestamp with the usual digits for its unit.
    Csv,
    /// *JSON Encoding* in Avro's specification: bytes and decimals in ISO-8859-1, and unions with wrappers.
    Avro,
}

/// A schema with all that it refers to. Clones share it.
///
/// `message` is the path to a message of Protobuf, as in [`framing`](crate::framing). The other formats ignore it.
#[derive(Clone, Debug)]
pub struct Schema(Parsed, Arc<Memory>);

#[derive(Clone, Debug)]
enum Parsed {
    Avro(Arc<avro::Schema>),
    Json(Arc<json_schema::Schema>),
    Protobuf(Arc<protobuf::Schema>),
}

macro_rules! of_any_format {
    ($self:ident, $schema:ident => $then:expr) => {
        match &$self.0 {
            Parsed::Avro($schema) => $then,
            Parsed::Json($schema) => $then,
            Parsed::Protobuf($schema) => $then,
        }
    };
}

impl Schema {
    /// Parses a text. `references` are those that it names itself; each brings its own. Protobuf may also be a
    /// `FileDescriptorProto` in base64.
    ///
    /// # Errors
    /// The text is not a schema of this format, or lacks a reference.
    pub fn parse(format: Format, text: &str, references: &[(&str, &Self)]) -> Result<Self, Invalid> {
        Self::parse_within(usize::MAX, format, text, references)
    }

    /// Like [`Self::parse`]. Inside a budget account, the schema may take `limit` bytes, not counting its references.
    ///
    /// # Errors
    /// As for [`Self::parse`], or it needs too much memory.
    pub fn parse_within(
        limit: usize,
        format: Format,
        text: &str,
        references: &[(&str, &Self)],
    ) -> Result<Self, Invalid> {
        let (parsed, lease) = budget::measure_within(limit, || Self::parse_format(format, text, references))?;
        let references = references.iter().map(|(_, schema)| Arc::clone(&schema.1)).collect();
        Ok(Self(parsed?, Arc::new(Memory { lease: lease.into(), references })))
    }

    fn parse_format(format: Format, text: &str, references: &[(&str, &Self)]) -> Result<Parsed, Invalid> {
        // The stored and the normalized text, and the names and docs that the types copy.
        budget::charge(1024 + 4 * text.len() + 64 * references.len())?;
        macro_rules! parse {
            ($variant:ident, $module:ident) => {{
                let alike = references.iter().map(|(name, schema)| match &schema.0 {
                    Parsed::$variant(parsed) => Ok((*name, parsed)),
                    _ => Err(Invalid::new(format!("the reference {name} is {}, not {format}", schema.format()))),
                });
                Parsed::$variant(Arc::new($module::Schema::parse(text, &alike.collect::<Result<Vec<_>, _>>()?)?))
            }};
        }
        Ok(match format {
            Format::Avro => parse!(Avro, avro),
            Format::Json => parse!(Json, json_schema),
            Format::Protobuf => parse!(Protobuf, protobuf),
        })
    }

    /// Applies the stricter rules for a new version. [`Self::parse`] accepts whatever a registry may have stored.
    ///
    /// # Errors
    /// An Avro name or default is invalid, or Protobuf enum values or reserved numbers conflict.
    pub fn validate(&self) -> Result<(), Invalid> {
        self.validate_after(None)
    }

    /// Like [`Self::validate`], but tolerates the Avro faults that the previous version also has. Renaming a type or
    /// a field would be an incompatible change, so such a subject could otherwise never get another version.
    ///
    /// # Errors
    /// The schema has any other fault.
    pub fn validate_after(&self, previous: Option<&Self>) -> Result<(), Invalid> {
        match (&self.0, previous.map(|previous| &previous.0)) {
            (Parsed::Avro(schema), Some(Parsed::Avro(previous))) => schema.validate(Some(previous)),
            (Parsed::Avro(schema), _) => schema.validate(None),
            (Parsed::Json(_), _) => Ok(()),
            (Parsed::Protobuf(schema), _) => schema.validate(),
        }
    }

    /// The bytes reserved for it, not counting its references.
    #[must_use]
    pub fn reserved_bytes(&self) -> usize {
        self.1.lease().bytes()
    }

    /// Whether its size is final. The patterns of a JSON Schema are compiled on first use, at the cost of that request.
    #[must_use]
    pub fn is_cacheable(&self) -> bool {
        !matches!(&self.0, Parsed::Json(schema) if schema.has_patterns())
    }

    /// See [`budget::Lease::move_to_cache`].
    #[must_use]
    pub fn move_to_cache(&self) -> bool {
        self.1.lease().move_to_cache()
    }

    #[must_use]
    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Json(_) => Format::Json,
            Parsed::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The text that a registry stores. It parses to the same schema, and prints the same again.
    #[must_use]
    pub fn text(&self) -> &str {
        of_any_format!(self, schema => schema.text())
    }

    /// The same for `normalize`: without the order of JSON keys, imports and options, and with names written in one
    /// way.
    #[must_use]
    pub fn normalized(&self) -> String {
        of_any_format!(self, schema => schema.normalized())
    }

    /// Whether it is Protobuf with `option map_entry = true` in front of another message. The indexes of its records
    /// count these entries, so they do not fit the normalized text, which has a `map` in their place.
    #[must_use]
    pub fn has_explicit_entries(&self) -> bool {
        matches!(&self.0, Parsed::Protobuf(schema) if schema.has_explicit_entries())
    }

    /// The text for people.
    #[must_use]
    pub fn indented(&self) -> String {
        match &self.0 {
            Parsed::Protobuf(schema) => schema.text().to_owned(),
            _ => match budget::measure_within(INDENTED_BYTES_MAX, || {
                Node::parse(self.text()).map(|node| node.indented())
            }) {
                Ok((Ok(text), _)) => text,
                _ => self.text().to_owned(),
            },
        }
    }

    /// For Protobuf, the `FileDescriptorProto` in base64.
    #[must_use]
    pub fn serialized(&self) -> Option<String> {
        if let Parsed::Protobuf(schema) = &self.0 { Some(schema.serialized()) } else { None }
    }

    /// How it differs from an older version; what breaks a reader comes first. The list is bounded, and has a change
    /// that breaks if there is any.
    #[must_use]
    pub fn changes_since(&self, old: &Self, direction: Direction, policy: Policy) -> Vec<Change> {
        match budget::measure(|| self.compare(old, direction, policy)) {
            Ok((changes, _)) => changes,
            Err(error) => vec![Change {
                path: String::new(),
                kind: "SCHEMA_TOO_COMPLEX",
                what: format!("The comparison failed: {error}"),
                helps: Some("Simplify the schema, or set the compatibility level to NONE for this version".to_owned()),
            }],
        }
    }

    fn compare(&self, old: &Self, direction: Direction, policy: Policy) -> Vec<Change> {
        let mut changes = Changes::default();
        match (&self.0, &old.0) {
            (Parsed::Avro(new), Parsed::Avro(old)) => new.compare(old, direction, &mut changes),
            (Parsed::Json(new), Parsed::Json(old)) => new.compare(old, direction, policy, &mut changes),
            (Parsed::Protobuf(new), Parsed::Protobuf(old)) => new.compare(old, direction, &mut changes),
            _ => changes.add(Change {
                path: String::new(),
                kind: "SCHEMA_TYPE_CHANGED",
                what: format!("The format was {}, and is now {}", old.format(), self.format()),
                helps: Some("Keep the format, or use another subject".to_owned()),
            }),
        }
        changes.finish()
    }

    /// The indexes of the message with this name, with or without its package.
    #[must_use]
    pub fn message(&self, name: &str) -> Option<Vec<u32>> {
        if let Parsed::Protobuf(schema) = &self.0 { schema.message(name) } else { None }
    }

    /// The name that serializers put into a subject: the full name of the type or message, or the `title`.
    #[must_use]
    pub fn name(&self, message: &[u32]) -> Option<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.name(),
            Parsed::Json(schema) => schema.name(),
            Parsed::Protobuf(schema) => schema.name(message),
        }
    }

    /// What [`Self::decode`] passes on; `None` if there is no such message.
    #[must_use]
    pub fn shape(&self, message: &[u32]) -> Option<Shape> {
        match &self.0 {
            Parsed::Avro(schema) => Some(schema.shape()),
            Parsed::Json(schema) => Some(schema.shape()),
            Parsed::Protobuf(schema) => schema.shape(message),
        }
    }

    /// Passes a record that was written with this schema to a sink. `bytes` begin after the id and the indexes.
    ///
    /// # Errors
    /// They are not exactly one value, or that is too large.
    pub fn decode(&self, message: &[u32], bytes: &[u8], sink: &mut dyn Sink) -> Result<(), Undecodable> {
        match &self.0 {
            Parsed::Avro(schema) => schema.decode(bytes, sink),
            Parsed::Json(_) => crate::json::decode(bytes, sink),
            Parsed::Protobuf(schema) => schema.decode(message, bytes, sink),
        }
    }

    /// Appends a record as plain JSON, or nothing.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_to_json(&self, message: &[u32], bytes: &[u8], out: &mut String) -> Result<(), Undecodable> {
        let length = out.len();
        // The decoders are compiled a second time for this sink, which saves a dynamic call for each event.
        let decoded = match &self.0 {
            Parsed::Avro(schema) => schema.decode(bytes, &mut PlainJson::new(out)),
            // Output of this size needs no reservation.
            Parsed::Json(_)
                if bytes.len() <= crate::plain::STEP_BYTES && crate::json::compact::append_all(bytes, out) =>
            {
                Ok(())
            }
            Parsed::Json(_) => self.decode(message, bytes, &mut PlainJson::new(out)),
            Parsed::Protobuf(schema) => schema.decode(message, bytes, &mut PlainJson::new(out)),
        };
        decoded.inspect_err(|_| out.truncate(length))
    }

    /// Appends the record for plain JSON, or nothing. Protobuf also takes its own JSON.
    ///
    /// # Errors
    /// It is not JSON, or does not fit the schema.
    pub fn encode(&self, message: &[u32], json: &str, out: &mut Vec<u8>) -> Result<(), Unfit> {
        self.encode_from(Dialect::Plain, message, json, out)
    }

    /// The same for any dialect.
    ///
    /// # Errors
    /// As [`Self::encode`].
    pub fn encode_from(&self, dialect: Dialect, message: &[u32], json: &str, out: &mut Vec<u8>) -> Result<(), Unfit> {
        let length = out.len();
        let encoded = budget::measure(|| {
            let value = Node::parse(json)?;
            match &self.0 {
                Parsed::Avro(schema) => schema.encode(&value, dialect, out),
                Parsed::Json(schema) => schema.encode(&value, out),
                Parsed::Protobuf(schema) => schema.encode(message, &value, out),
            }
        });
        encoded.map_err(Unfit::from).and_then(|(encoded, _)| encoded).inspect_err(|_| out.truncate(length))
    }
}
