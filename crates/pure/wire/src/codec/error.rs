//! Errors of decoding and encoding.

use std::fmt;

/// What is wrong with received bytes, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecodeError {
    /// The innermost field being decoded, as `Struct.field` in Kafka's names; empty before the first one.
    pub field: &'static str,
    /// The position in the message, in bytes.
    pub offset: usize,
    /// What is wrong.
    pub problem: DecodeProblem,
}

/// What can be wrong with received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeProblem {
    /// The message does not have this version.
    Version {
        /// The requested version.
        version: i16,
    },
    /// The bytes end inside a value.
    Short {
        /// How many bytes the value needs.
        needed: usize,
        /// How many there are.
        remaining: usize,
    },
    /// A count or length is too large for the remaining bytes.
    Length {
        /// The count or length.
        length: i64,
        /// How many bytes there are.
        remaining: usize,
    },
    /// A string of more than 32,767 bytes.
    StringTooLong {
        /// The length.
        length: usize,
    },
    /// Null, although the version does not allow it.
    Null,
    /// A varint has more bytes than its type permits.
    Varint,
    /// Bytes follow after the end of the value.
    TrailingBytes {
        /// How many.
        count: usize,
    },
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.problem {
            DecodeProblem::Version { version } => write!(f, "unsupported version {version}")?,
            DecodeProblem::Short { needed, remaining } => {
                write!(f, "unexpected end of data: {needed} bytes required, {remaining} remaining")?;
            }
            DecodeProblem::Length { length, remaining } => {
                write!(f, "invalid length {length} with {remaining} bytes remaining")?;
            }
            DecodeProblem::StringTooLong { length } => {
                write!(f, "string length {length} exceeds the maximum of 32767 bytes")?
            }
            DecodeProblem::Null => f.write_str("null is not allowed")?,
            DecodeProblem::Varint => f.write_str("the varint is too long")?,
            DecodeProblem::TrailingBytes { count } => write!(f, "unexpected trailing bytes: {count}")?,
        }
        write!(f, " (at byte {}", self.offset)?;
        if self.field.is_empty() { f.write_str(")") } else { write!(f, ", field {})", self.field) }
    }
}

impl std::error::Error for DecodeError {}

/// Why a message cannot be encoded in a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodeError {
    /// The field, `Struct.field`.
    pub field: &'static str,
    /// What is wrong with it.
    pub problem: EncodeProblem,
}

/// What can be wrong with a message to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncodeProblem {
    /// The message does not have this version.
    Version {
        /// The requested version.
        version: i16,
    },
    /// The field has a value, but the version does not have the field, and leaving it out would change the meaning.
    NotInVersion {
        /// The requested version.
        version: i16,
    },
    /// Null, although the version does not allow it.
    Null,
    /// The value is too long for its length field.
    TooLong {
        /// The number of bytes or elements.
        length: usize,
    },
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.problem {
            EncodeProblem::Version { version } => write!(f, "{} has no version {version}", self.field),
            EncodeProblem::NotInVersion { version } => {
                write!(f, "{} has a value, but does not exist in version {version}", self.field)
            }
            EncodeProblem::Null => write!(f, "{} may not be null in this version", self.field),
            EncodeProblem::TooLong { length } => write!(f, "{} is too long: {length}", self.field),
        }
    }
}

impl std::error::Error for EncodeError {}
