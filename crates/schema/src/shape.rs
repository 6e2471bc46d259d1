//! The fields and types of a decoded record, alike for all formats.

/// What a [`Sink`](crate::Sink) gets for a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// No single type: a union, a type inside itself, or an object without named properties.
    Any,
    Null,
    Bool,
    /// 32 bits with a sign.
    Int,
    Long,
    UnsignedLong,
    Float,
    Double,
    Text,
    Bytes,
    Decimal {
        precision: u32,
        scale: u32,
    },
    Date,
    Time,
    Timestamp {
        is_local: bool,
    },
    List(Box<Shape>),
    /// Keys are text.
    Map(Box<Shape>),
    Record(Vec<Field>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    pub name: String,
    pub shape: Shape,
    /// Whether it may be null or absent.
    pub is_optional: bool,
}

/// How many fields a shape has at most; the rest is [`Shape::Any`]. Thirty types that each use the next twice would
/// have a billion.
pub(crate) const FIELDS_MAX: usize = 10_000;
