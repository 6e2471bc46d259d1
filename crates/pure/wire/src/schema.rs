//! Describes a message as data, and gives access to its fields without knowing its type.
//!
//! Handlers know the type of a message at compile time, and use none of this. Tools need the opposite: `milena wire`
//! converts any message to JSON and back, a test compares each one with Kafka's definition, and a fuzzer fills them
//! with values. For them, the derive macro generates a [`StructSchema`] and access to the fields by number
//! ([`Struct`]). That takes a table and two `match`es per struct; everything else is written only once.
//! [`codec::table`](crate::codec::table) reads and writes all messages that are not frequent in the same way.
//!
//! Source: Kafka `generator/`, whose definitions have the same information in JSON.

mod reflect;
pub mod sample;

pub use reflect::{Described, List, Misfit, Reflect, Scalar, Struct, Value, no_field};

use std::fmt;

use crate::codec::{DecodeError, DecodeProblem, EncodeError, EncodeProblem, Format, Reader, Writer, table};

/// An inclusive range of versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The first.
    pub min: i16,
    /// The last; `i16::MAX` if the range ends with the last version of the message.
    pub max: i16,
}

impl Versions {
    /// Whether `version` is in the range.
    #[must_use]
    pub const fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// Formats the range as Kafka does: `7`, `4-18`, `12+`.
impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.min, self.max) {
            (min, i16::MAX) => write!(f, "{min}+"),
            (min, max) if min == max => write!(f, "{min}"),
            (min, max) => write!(f, "{min}-{max}"),
        }
    }
}

/// The type of a field.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `bool`.
    Bool,
    /// `int8`.
    Int8,
    /// `int16`.
    Int16,
    /// `uint16`.
    Uint16,
    /// `int32`.
    Int32,
    /// `uint32`.
    Uint32,
    /// `int64`.
    Int64,
    /// `float64`.
    Float64,
    /// `uuid`.
    Uuid,
    /// `string`.
    String,
    /// `bytes`.
    Bytes,
    /// `records`: bytes that are record batches.
    Records,
    /// An array.
    Array(&'static Kind),
    /// A struct of its own.
    Struct(&'static StructSchema),
}

impl Kind {
    /// The smallest and the largest value of an integer type.
    #[must_use]
    pub const fn bounds(self) -> Option<(i64, i64)> {
        Some(match self {
            Self::Int8 => (i8::MIN as i64, i8::MAX as i64),
            Self::Int16 => (i16::MIN as i64, i16::MAX as i64),
            Self::Uint16 => (0, u16::MAX as i64),
            Self::Int32 => (i32::MIN as i64, i32::MAX as i64),
            Self::Uint32 => (0, u32::MAX as i64),
            Self::Int64 => (i64::MIN, i64::MAX),
            _ => return None,
        })
    }
}

/// Formats the type as in Kafka's definitions: `int32`, `[]string`, `[]FetchTopic`.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bool => "bool",
            Self::Int8 => "int8",
            Self::Int16 => "int16",
            Self::Uint16 => "uint16",
            Self::Int32 => "int32",
            Self::Uint32 => "uint32",
            Self::Int64 => "int64",
            Self::Float64 => "float64",
            Self::Uuid => "uuid",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Records => "records",
            Self::Array(element) => return write!(f, "[]{element}"),
            Self::Struct(schema) => schema.name,
        })
    }
}

/// The definition of a field.
#[derive(Clone, Copy, Debug)]
pub struct FieldSchema {
    /// Kafka's name in JSON, such as `clusterId`.
    pub name: &'static str,
    /// The name in errors, such as `FetchRequest.clusterId`.
    pub label: &'static str,
    /// The type.
    pub kind: Kind,
    /// The versions that have the field.
    pub versions: Versions,
    /// The versions in which it may be null. This says nothing about versions that lack the field.
    pub nullable: Option<Versions>,
    /// The tag, if it is a tagged field.
    pub tag: Option<u32>,
    /// Whether its value is dropped silently in a version that lacks the field.
    pub ignorable: bool,
    /// Whether it is compact in a flexible version. This is false for only one field of Kafka.
    pub flexible: bool,
    /// Whether some stable versions have the field here, but not in Kafka 4.3.
    pub unstable: bool,
}

impl FieldSchema {
    /// Whether it may be null in `version`.
    #[must_use]
    pub fn is_nullable(&self, version: i16) -> bool {
        self.nullable.is_some_and(|versions| versions.contains(version))
    }
}

/// The definition of a struct.
#[derive(Clone, Copy, Debug)]
pub struct StructSchema {
    /// Its name in Rust. A whole message has Kafka's name; an inner struct may have a longer one, to make it unique.
    pub name: &'static str,
    /// Its fields, in the order in which they are encoded.
    pub fields: &'static [FieldSchema],
    /// The name of its tagged fields in errors.
    pub tags: &'static str,
    /// Creates one with all fields at their defaults.
    pub new: fn() -> Box<dyn Struct>,
}

/// A kind of listener that accepts a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// That of a broker.
    Broker,
    /// That of a controller.
    Controller,
}

/// Decodes a message in a version that exists.
pub type Read = for<'a> fn(&mut Reader<'a>, Format) -> Result<Box<dyn Struct + 'a>, DecodeError>;

/// The definition of a message.
#[derive(Clone, Copy, Debug)]
pub struct MessageSchema {
    /// The name of Kafka's definition, such as `FetchRequest`.
    pub name: &'static str,
    /// The API key, the type of a stored record, or -1 if it has neither.
    pub key: i16,
    /// The versions that exist.
    pub versions: Versions,
    /// The last version that is stable in Kafka 4.3; below the first one if there is none.
    pub stable_max: i16,
    /// The first flexible version; `i16::MAX` if there is none.
    pub flexible_min: i16,
    /// The listeners that accept a request; empty for other messages.
    pub listeners: &'static [Listener],
    /// Its fields.
    pub body: &'static StructSchema,
    /// Decodes a message that has a codec of its own. [`decode`](Self::decode) calls this once it has checked the
    /// version.
    #[doc(hidden)]
    pub read: Option<Read>,
}

impl MessageSchema {
    /// The encoding of `version`, whether or not that version exists.
    #[must_use]
    pub const fn format(&self, version: i16) -> Format {
        Format { version, flexible: version >= self.flexible_min }
    }

    pub(crate) fn decode_format(&self, reader: &Reader<'_>, version: i16) -> Result<Format, DecodeError> {
        if self.versions.contains(version) {
            Ok(self.format(version))
        } else {
            Err(reader.error(DecodeProblem::Version { version }))
        }
    }

    pub(crate) fn encode_format(&self, version: i16) -> Result<Format, EncodeError> {
        if self.versions.contains(version) {
            Ok(self.format(version))
        } else {
            Err(EncodeError { field: self.name, problem: EncodeProblem::Version { version } })
        }
    }

    /// Decodes a message in `version` at the reader's position, with the codec of its type.
    ///
    /// # Errors
    /// The message has no such version, or the bytes are malformed.
    pub fn decode<'a>(&self, reader: &mut Reader<'a>, version: i16) -> Result<Box<dyn Struct + 'a>, DecodeError> {
        let format = self.decode_format(reader, version)?;
        if let Some(read) = self.read {
            return read(reader, format);
        }
        let mut message = (self.body.new)();
        table::read(&mut *message, reader, format)?;
        Ok(message)
    }

    /// Encodes `value`, which must be this message, in `version`, with the codec of its type.
    ///
    /// # Errors
    /// The message has no such version, or the version does not support a value.
    pub fn encode(&self, value: &dyn Struct, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        value.write(writer, self.encode_format(version)?)
    }
}

#[cfg(test)]
mod tests;
