//! Errors of decoding and encoding.

/// What is wrong with received bytes, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem} (at byte {offset}{}{field})", if .field.is_empty() { "" } else { ", field " })]
pub struct DecodeError {
    /// The innermost field being decoded, as `Struct.field` in Kafka's names; empty before the first one.
    pub field: &'static str,
    /// The position in the message, in bytes.
    pub offset: usize,
    /// What is wrong.
    pub problem: DecodeProblem,
}

/// What can be wrong with received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeProblem {
    /// The message does not have this version.
    #[error("unsupported version {version}")]
    Version {
        /// The requested version.
        version: i16,
    },
    /// The bytes end inside a value.
    #[error("unexpected end of data: {needed} bytes required, {remaining} remaining")]
    Short {
        /// How many bytes the value needs.
        needed: usize,
        /// How many there are.
        remaining: usize,
    },
    /// A count or length is too large for the remaining bytes.
    #[error("invalid length {length} with {remaining} bytes remaining")]
    Length {
        /// The count or length.
        length: i64,
        /// How many bytes there are.
        remaining: usize,
    },
    /// A string of more than 32,767 bytes.
    #[error("string length {length} exceeds the maximum of 32767 bytes")]
    StringTooLong {
        /// The length.
        length: usize,
    },
    /// Null, although the version does not allow it.
    #[error("null is not allowed")]
    Null,
    /// A varint has more bytes than its type permits.
    #[error("the varint is too long")]
    Varint,
    /// Bytes follow after the end of the value.
    #[error("unexpected trailing bytes: {count}")]
    TrailingBytes {
        /// How many.
        count: usize,
    },
}

/// Why a message cannot be encoded in a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} {problem}")]
pub struct EncodeError {
    /// The field, `Struct.field`.
    pub field: &'static str,
    /// What is wrong with it.
    pub problem: EncodeProblem,
}

/// What can be wrong with a message to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeProblem {
    /// The message does not have this version.
    #[error("has no version {version}")]
    Version {
        /// The requested version.
        version: i16,
    },
    /// The field has a value, but the version does not have the field, and leaving it out would change the meaning.
    #[error("has a value, but does not exist in version {version}")]
    NotInVersion {
        /// The requested version.
        version: i16,
    },
    /// Null, although the version does not allow it.
    #[error("may not be null in this version")]
    Null,
    /// The value is too long for its length field.
    #[error("is too long: {length}")]
    TooLong {
        /// The number of bytes or elements.
        length: usize,
    },
}
