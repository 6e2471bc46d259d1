//! The messages that are something else than an object in JSON.

use std::fmt::Write as _;

use super::{
    descriptor::{self, Label, Options, Type, camel_case},
    wire::{self, Value, Wire},
};
use crate::{
    Scalar,
    decimal::{self, Decimal},
    time,
};

const SECOND_NANOS: i64 = 1_000_000_000;

/// The number of the option `confluent.field_meta`, and of its map `params`.
const FIELD_META: u32 = 1088;
const PARAMS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Known {
    /// Stands for its only field: the wrappers of scalars, `Struct` and `ListValue`.
    Wrapper,
    /// Any JSON. Its fields are null, a number, a string, a bool, a `Struct` and a `ListValue`.
    Value,
    /// A record, but Protobuf's JSON has the packed message in its place.
    Any,
    FieldMask,
    Timestamp,
    Duration,
    Date,
    TimeOfDay,
    Decimal,
}

/// The last values of the fields 1 to 4.
pub(super) type Parts<'a> = [Value<'a>; 4];

impl Known {
    /// A file can give any message such a name, so it must also have the fields.
    pub(super) fn of(name: &str, message: &descriptor::Message) -> Option<Self> {
        use Type::{Bool, Bytes, Double, Enum, Float, Int32, Int64, Message, String, Uint32, Uint64};
        let (known, kinds): (_, &[Type]) = match name.rsplit_once('.')? {
            ("google.protobuf", "DoubleValue") => (Self::Wrapper, &[Double]),
            ("google.protobuf", "FloatValue") => (Self::Wrapper, &[Float]),
            ("google.protobuf", "Int64Value") => (Self::Wrapper, &[Int64]),
            ("google.protobuf", "UInt64Value") => (Self::Wrapper, &[Uint64]),
            ("google.protobuf", "Int32Value") => (Self::Wrapper, &[Int32]),
            ("google.protobuf", "UInt32Value") => (Self::Wrapper, &[Uint32]),
            ("google.protobuf", "BoolValue") => (Self::Wrapper, &[Bool]),
            ("google.protobuf", "StringValue") => (Self::Wrapper, &[String]),
            ("google.protobuf", "BytesValue") => (Self::Wrapper, &[Bytes]),
            ("google.protobuf", "Struct" | "ListValue") => (Self::Wrapper, &[Message]),
            ("google.protobuf", "Value") => (Self::Value, &[Enum, Double, String, Bool, Message, Message]),
            ("google.protobuf", "Any") => (Self::Any, &[String, Bytes]),
            ("google.protobuf", "FieldMask") => (Self::FieldMask, &[String]),
            ("google.protobuf", "Timestamp") => (Self::Timestamp, &[Int64, Int32]),
            ("google.protobuf", "Duration") => (Self::Duration, &[Int64, Int32]),
            ("google.type", "Date") => (Self::Date, &[Int32; 3]),
            ("google.type", "TimeOfDay") => (Self::TimeOfDay, &[Int32; 4]),
            ("confluent.type", "Decimal") => (Self::Decimal, &[Bytes, Uint32, Int32]),
            _ => return None,
        };
        let label = if known == Self::FieldMask || kinds == [Message] { Label::Repeated } else { Label::Optional };
        let oneof = (known == Self::Value).then_some(0);
        let expected = (1..).zip(kinds).map(|(number, kind)| (number, *kind, label, oneof));
        let fields = message.fields.iter().map(|field| (field.number, field.kind(), field.label(), field.oneof()));
        // Or else a `Value` could be inside itself without a level of JSON between.
        let inner = message.fields.iter().skip(4).map(|field| &*field.type_name);
        let is_json = known != Self::Value || inner.eq([".google.protobuf.Struct", ".google.protobuf.ListValue"]);
        (fields.eq(expected) && is_json).then_some(known)
    }

    /// The scalar for a time or a decimal. `None` if the parts are not a valid one, such as a date without a year.
    pub(super) fn scalar<'a>(self, parts: &Parts<'a>, text: &'a mut String) -> Option<Scalar<'a>> {
        let (seconds, [a, b, c, d]) = (parts[0].bits as i64, parts.map(|part| i64::from(part.bits as i32)));
        let below = |part: i64, end: i64| (0..end).contains(&part).then_some(part as u64);
        match self {
            Self::Timestamp => {
                Some(Scalar::Timestamp { seconds, nanos: below(b, SECOND_NANOS)? as u32, is_local: false })
            }
            Self::Duration if b.abs() < SECOND_NANOS && seconds.signum() * b.signum() >= 0 => {
                let (sign, nanos) = (if seconds < 0 || b < 0 { "-" } else { "" }, b.unsigned_abs());
                _ = write!(text, "{sign}{}.{nanos:09}", seconds.unsigned_abs());
                text.truncate(text.trim_end_matches("000").trim_end_matches('.').len());
                text.push('s');
                Some(Scalar::Text(text))
            }
            Self::Date if a > 0 => {
                _ = write!(text, "{a:04}-{b:02}-{c:02}");
                Some(Scalar::Date(time::parse_date(text)?.try_into().ok()?))
            }
            Self::TimeOfDay => {
                let seconds = below(a, 24)? * 3600 + below(b, 60)? * 60 + below(c, 60)?;
                Some(Scalar::Time(seconds * SECOND_NANOS as u64 + below(d, SECOND_NANOS)?))
            }
            Self::Decimal => {
                let (unscaled, scale) = (parts[0].bytes, c.try_into().ok()?);
                decimal::fits(unscaled, scale).then_some(Scalar::Decimal { unscaled, scale })
            }
            _ => None,
        }
    }

    /// Appends the fields for the text of a scalar, or returns `None`. `digits` are those that a decimal declares.
    pub(super) fn encode(self, text: &str, digits: Option<(u32, u32)>, out: &mut Vec<u8>) -> Option<()> {
        let numbers = match self {
            Self::Timestamp => {
                time::parse_timestamp(text, false).map(|(seconds, nanos)| [seconds, nanos.into(), 0, 0])?
            }
            Self::Duration => parse_duration(text)?,
            Self::Date => {
                time::parse_date(text)?;
                let mut parts = text.split('-').map(|part| part.parse().ok().filter(|part| (1..=9999).contains(part)));
                [parts.next()??, parts.next()??, parts.next()??, 0]
            }
            Self::TimeOfDay => {
                let all = time::parse_time(text)? as i64;
                let seconds = all / SECOND_NANOS;
                [seconds / 3600, seconds / 60 % 60, seconds % 60, all % SECOND_NANOS]
            }
            Self::Decimal => {
                let (bytes, precision, scale) = parse_decimal(text, digits)?;
                wire::write_field(1, Wire::Sized, Value { bits: 0, bytes: &bytes }, out);
                [0, precision, scale.into(), 0]
            }
            Self::FieldMask => {
                for path in text.split(',').filter(|path| !path.is_empty()).map(snake_case) {
                    wire::write_field(1, Wire::Sized, Value { bits: 0, bytes: path.as_bytes() }, out);
                }
                [0; 4]
            }
            Self::Wrapper | Self::Value | Self::Any => return None,
        };
        for (number, part) in (1..).zip(numbers).filter(|(_, part)| *part != 0) {
            wire::write_field(number, Wire::Varint, Value { bits: part as u64, bytes: &[] }, out);
        }
        Some(())
    }

    /// For the message that it is something else.
    pub(super) fn expected(self) -> &'static str {
        match self {
            Self::Timestamp => "a time such as \"2030-01-31T12:00:00Z\"",
            Self::Duration => "a duration such as \"1.5s\"",
            Self::Date => "a date such as \"2030-01-31\"",
            Self::TimeOfDay => "a time of day such as \"12:00:00\"",
            Self::Decimal => "a decimal number",
            Self::FieldMask => "comma-separated field names",
            Self::Wrapper | Self::Value | Self::Any => "an object",
        }
    }
}

fn parse_duration(text: &str) -> Option<[i64; 4]> {
    let number = Decimal::parse(text.strip_suffix('s')?)?;
    let scale = 10_i128.checked_pow((number.exponent + 9).try_into().ok()?)?;
    let nanos = format!("0{}", number.digits).parse::<i128>().ok()?.checked_mul(scale)?;
    let (nanos, second) = (if number.is_negative { -nanos } else { nanos }, i128::from(SECOND_NANOS));
    Some([(nanos / second).try_into().ok()?, (nanos % second) as i64, 0, 0])
}

/// The bytes, the precision and the scale. That is the declared one if it is enough, and else the written one.
fn parse_decimal(text: &str, digits: Option<(u32, u32)>) -> Option<(Vec<u8>, i64, u32)> {
    let number = Decimal::parse(text)?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let fraction = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i64);
    let written = u32::try_from((fraction - exponent.parse::<i64>().ok()?).max(0)).ok()?;
    digits.map(|(_, scale)| scale).into_iter().chain([written]).find_map(|scale| {
        let bytes = number.unscaled(scale, decimal::DIGITS_MAX).filter(|bytes| decimal::fits(bytes, scale))?;
        let length = number.digits.len() as i64;
        Some((bytes, if length == 0 { 1 } else { length + number.exponent + i64::from(scale) }, scale))
    })
}

fn snake_case(name: &str) -> String {
    let letters =
        name.chars().flat_map(|one| [one.is_ascii_uppercase().then_some('_'), Some(one.to_ascii_lowercase())]);
    letters.flatten().collect()
}

/// The text of a `FieldMask`, if the paths can be read back from it.
pub(super) fn field_mask<'a>(paths: impl Iterator<Item = &'a [u8]>) -> Option<String> {
    let paths = paths.map(|bytes| {
        let path = str::from_utf8(bytes).ok().filter(|path| !path.is_empty() && !path.contains(','))?;
        Some(camel_case(path, false)).filter(|camel| snake_case(camel) == path)
    });
    paths.collect::<Option<Vec<_>>>().map(|paths| paths.join(","))
}

/// The precision and scale in the options of a field, where Kafka Connect and Flink put them.
pub(super) fn declared_digits(options: &Options) -> Option<(u32, u32)> {
    let meta = wire::find(options.as_deref()?, FIELD_META)?.bytes;
    let param = |key: &str| {
        let mut params = wire::fields(meta).filter(|field| field.0 == PARAMS).map(|field| field.2.bytes);
        let entry = params.find(|entry| wire::find(entry, 1).is_some_and(|found| found.bytes == key.as_bytes()))?;
        str::from_utf8(wire::find(entry, 2)?.bytes).ok()?.parse().ok()
    };
    param("precision").zip(param("scale"))
}
