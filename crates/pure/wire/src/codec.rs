//! Kafka's primitive encodings, and the traits that the [`Message`](crate::Message) derive implements.
//!
//! Every value has one of two encodings. Before a message became *flexible* (KIP-482), a string is an `i16` length and
//! its bytes, an array is an `i32` count and its elements, and `-1` stands for null. From then on both are *compact*:
//! the length is an unsigned varint, increased by one, and 0 stands for null. Each struct then ends in a section of
//! tagged fields that readers may skip. [`Format`] contains the version, and which encoding it has.
//!
//! A reader never trusts a number from a peer. It checks a length against the remaining bytes, counts at least one byte
//! for each element, and allocates memory for an array only as its bytes are decoded.

mod error;
mod fields;
mod reader;
mod records;
pub mod table;
mod values;
mod writer;

pub use error::{DecodeError, DecodeProblem, EncodeError, EncodeProblem};
pub use fields::{
    absent_field, read_field, read_optional_field, read_optional_tag, read_tags, skip_tags, write_field,
    write_optional_field, write_optional_tag,
};
pub use reader::Reader;
pub use records::Records;
pub use values::Bytes;
pub use writer::{Splice, Writer};

use crate::schema::MessageSchema;

/// How a message is encoded: its version, and whether that version is flexible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// The version of the message.
    pub version: i16,
    /// Compact lengths and tagged fields (KIP-482).
    pub flexible: bool,
}

impl Format {
    /// The same version without compact lengths, for the only field of Kafka that never became compact.
    #[must_use]
    pub const fn inflexible(self) -> Self {
        Self { flexible: false, ..self }
    }
}

/// A message of the protocol or of a log, with its definition.
pub trait Message {
    /// The definition as data.
    const SCHEMA: &'static MessageSchema;
    /// The name of Kafka's definition, such as `FetchRequest` or `PartitionRecord`.
    const NAME: &'static str = Self::SCHEMA.name;
    /// The API key, the type of a stored record, or -1 if it has neither.
    const KEY: i16 = Self::SCHEMA.key;
    /// The lowest version.
    const VERSION_MIN: i16 = Self::SCHEMA.versions.min;
    /// The highest version.
    const VERSION_MAX: i16 = Self::SCHEMA.versions.max;
    /// The first flexible version; `i16::MAX` if there is none.
    const FLEXIBLE_MIN: i16 = Self::SCHEMA.flexible_min;
}

/// Decodes a message in `version` from the start of `bytes`, which may continue after it.
///
/// # Errors
/// The message has no such version, or the bytes are malformed.
pub fn decode<'a, M: Message + Decode<'a>>(bytes: &'a [u8], version: i16) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    decode_from(&mut reader, version)
}

/// Decodes a message in `version`, which must be all of `bytes`.
///
/// # Errors
/// The same as [`decode`], and [`DecodeProblem::TrailingBytes`].
pub fn decode_exact<'a, M: Message + Decode<'a>>(bytes: &'a [u8], version: i16) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    let message = decode_from(&mut reader, version)?;
    match reader.remaining() {
        0 => Ok(message),
        count => Err(reader.error(DecodeProblem::TrailingBytes { count })),
    }
}

/// Decodes a message in `version` at the reader's position.
///
/// # Errors
/// The same as [`decode`].
pub fn decode_from<'a, M: Message + Decode<'a>>(reader: &mut Reader<'a>, version: i16) -> Result<M, DecodeError> {
    M::decode(reader, M::SCHEMA.decode_format(reader, version)?)
}

/// Appends a message in `version` to `writer`.
///
/// # Errors
/// The message has no such version, or the version does not support a value.
pub fn encode<M: Message + Encode>(message: &M, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
    message.encode(writer, M::SCHEMA.encode_format(version)?)
}

/// Encodes a message in `version`.
///
/// # Errors
/// The same as [`encode`].
pub fn to_bytes<M: Message + Encode>(message: &M, version: i16) -> Result<Vec<u8>, EncodeError> {
    let mut writer = Writer::new();
    encode(message, &mut writer, version)?;
    Ok(writer.into_bytes())
}

/// A type that can be decoded.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a type of Kafka's protocol",
    note = "a field is a bool, i8, i16, u16, i32, u32, i64, f64, Uuid, Str, Bytes, Records, a number of `types`, a struct \
            that derives Message, or a Vec of these"
)]
pub trait Decode<'a>: Sized {
    /// Decodes a value.
    ///
    /// # Errors
    /// Malformed bytes.
    fn decode(reader: &mut Reader<'a>, format: Format) -> Result<Self, DecodeError>;

    /// Decodes a value that may be null. For a struct, a byte before it says whether it is; for strings, bytes and
    /// arrays, the length does.
    ///
    /// # Errors
    /// Malformed bytes.
    fn decode_nullable(reader: &mut Reader<'a>, format: Format) -> Result<Option<Self>, DecodeError> {
        if i8::decode(reader, format)? < 0 { Ok(None) } else { Self::decode(reader, format).map(Some) }
    }
}

/// A type that can be encoded.
pub trait Encode {
    /// Encodes a value.
    ///
    /// # Errors
    /// The version does not support the value.
    fn encode(&self, writer: &mut Writer, format: Format) -> Result<(), EncodeError>;

    /// Encodes a value that could be null but is not; the inverse of [`Decode::decode_nullable`].
    ///
    /// # Errors
    /// The version does not support the value.
    fn encode_some(&self, writer: &mut Writer, format: Format) -> Result<(), EncodeError> {
        writer.put(&[1]);
        self.encode(writer, format)
    }

    /// Encodes null instead of such a value.
    fn encode_null(writer: &mut Writer, _format: Format) {
        writer.put(&(-1i8).to_be_bytes());
    }
}

#[cfg(test)]
mod tests;
