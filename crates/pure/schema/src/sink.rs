//! A decoded record as events, so that nobody has to build a tree of it.

use crate::JsonKey;

/// A value without parts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar<'a> {
    Null,
    Bool(bool),
    Long(i64),
    UnsignedLong(u64),
    Float(f32),
    Double(f64),
    /// A number of JSON, as it was written.
    Number(&'a str),
    /// Also the name of an enum's symbol.
    Text(&'a str),
    Bytes(&'a [u8]),
    /// `unscaled` is big-endian two's complement. The value is that, divided by ten to the power of `scale`.
    Decimal {
        unscaled: &'a [u8],
        scale: u32,
    },
    /// Days since 1970.
    Date(i32),
    /// Nanoseconds since midnight, less than a day.
    Time(u64),
    /// Since 1970; `nanos` is less than a second. A local one has no time zone.
    Timestamp {
        seconds: i64,
        nanos: u32,
        is_local: bool,
    },
}

/// A value with parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nested {
    Record,
    Map,
    List,
}

/// The sink takes no more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// Takes one value: a scalar, or `begin`, its parts and `end`. In a record or a map, `field` precedes each part.
///
/// If decoding fails, the events end anywhere.
#[allow(clippy::missing_errors_doc)]
pub trait Sink {
    fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full>;
    fn begin(&mut self, nested: Nested) -> Result<(), Full>;
    /// Returns whether the sink wants the value. If not, it gets no events for it.
    fn field(&mut self, name: &str) -> Result<bool, Full>;
    /// Like `field`, for a field that the schema declares. `key` is its name, already escaped.
    fn declared_field(&mut self, name: &str, _key: &JsonKey) -> Result<bool, Full> {
        self.field(name)
    }
    fn end(&mut self, nested: Nested) -> Result<(), Full>;
}

/// Takes what another sink does not want.
#[derive(Debug)]
pub struct Discard;

impl Sink for Discard {
    fn scalar(&mut self, _: Scalar<'_>) -> Result<(), Full> {
        Ok(())
    }

    fn begin(&mut self, _: Nested) -> Result<(), Full> {
        Ok(())
    }

    fn field(&mut self, _: &str) -> Result<bool, Full> {
        Ok(true)
    }

    fn end(&mut self, _: Nested) -> Result<(), Full> {
        Ok(())
    }
}
