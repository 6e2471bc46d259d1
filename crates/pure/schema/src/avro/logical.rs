//! Logical types, between what is stored and what plain JSON shows.
//!
//! A `duration` is text in ISO 8601, always with the same three parts: `P1M2DT0.003S`. A value outside the range of its
//! logical type is shown as what is stored: a time as its number, and a decimal as `base64:` and its bytes.

use std::fmt::Write as _;

use super::{
    decode::Input,
    encode::{write_bytes, write_long},
    types::Kind,
};
use crate::{
    Scalar,
    decimal::{self, DIGITS_MAX, Decimal},
    json::Node,
    time,
};

const SECOND_NANOS: i64 = 1_000_000_000;

/// Marks the bytes of a decimal. Without it, "1234" and "none" would pass for base64.
pub(super) const STORED_PREFIX: &str = "base64:";

/// `unit` is in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal { precision: u32, scale: u32 },
    BigDecimal,
    Uuid,
    Duration,
    Date,
    Time { unit: i64 },
    Timestamp { unit: i64, is_local: bool },
}

impl Logical {
    /// What the attributes of a type declare, if that is valid.
    pub(super) fn of(kind: &Kind, node: &Node) -> Option<Self> {
        Some(match (node.get("logicalType")?.text()?, kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
                let number = |node: &Node| node.number()?.parse::<u32>().ok();
                let (precision, scale) = (number(node.get("precision")?)?, node.get("scale").map_or(Some(0), number)?);
                let room = |size: usize| (8.0 * size as f64 - 1.0) * std::f64::consts::LOG10_2;
                let has_room = !matches!(kind, Kind::Fixed(size) if f64::from(precision) > room(*size));
                let is_valid = precision > 0 && scale <= precision && has_room && decimal::fits(&[], scale);
                is_valid.then_some(Self::Decimal { precision, scale })?
            }
            ("big-decimal", Kind::Bytes) => Self::BigDecimal,
            ("uuid", Kind::String | Kind::Fixed(16)) => Self::Uuid,
            ("duration", Kind::Fixed(12)) => Self::Duration,
            ("date", Kind::Int) => Self::Date,
            ("time-millis", Kind::Int) => Self::Time { unit: 1_000_000 },
            ("time-micros", Kind::Long) => Self::Time { unit: 1000 },
            (name, Kind::Long) => {
                let unit = match name.strip_prefix("local-").unwrap_or(name) {
                    "timestamp-millis" => 1_000_000,
                    "timestamp-micros" => 1000,
                    "timestamp-nanos" => 1,
                    _ => return None,
                };
                Self::Timestamp { unit, is_local: name.starts_with("local-") }
            }
            _ => return None,
        })
    }

    /// For a message that begins with "expected".
    pub(super) fn expectation(self) -> String {
        let digits = |unit: i64| format!("with at most {} digits after the point", 9 - unit.ilog10());
        match self {
            Self::Decimal { precision, scale } => {
                format!(
                    "a number with at most {} digits before the point and {scale} after it, without quotes",
                    precision - scale
                )
            }
            Self::BigDecimal => format!("a number with at most {DIGITS_MAX} digits, without quotes"),
            Self::Uuid => "a UUID".to_owned(),
            Self::Duration => r#"a duration like "P1M2DT0.003S""#.to_owned(),
            Self::Date => r#"a date like "2024-01-31""#.to_owned(),
            Self::Time { unit } => format!(r#"a time like "13:45:00", {}"#, digits(unit)),
            Self::Timestamp { unit, is_local } => {
                format!(r#"a time like "2024-01-31T13:45:00{}", {}"#, if is_local { "" } else { "Z" }, digits(unit))
            }
        }
    }

    #[inline]
    pub(super) fn show_number(self, number: i64) -> Scalar<'static> {
        match self {
            Self::Date => i32::try_from(number).map_or(Scalar::Long(number), Scalar::Date),
            Self::Time { unit } if (0..86_400 * SECOND_NANOS / unit).contains(&number) => {
                Scalar::Time((number * unit).unsigned_abs())
            }
            Self::Timestamp { unit, is_local } => {
                let second = SECOND_NANOS / unit;
                let nanos = (number.rem_euclid(second) * unit) as u32;
                Scalar::Timestamp { seconds: number.div_euclid(second), nanos, is_local }
            }
            _ => Scalar::Long(number),
        }
    }

    /// The number that is stored for a date or a time. `None` also if it would be rounded.
    pub(super) fn read_time(self, text: &str) -> Option<i64> {
        let (nanos, unit) = match self {
            Self::Date => return time::parse_date(text),
            Self::Time { unit } => (i128::from(time::parse_time(text)?), i128::from(unit)),
            Self::Timestamp { unit, is_local } => {
                let (seconds, nanos) = time::parse_timestamp(text, is_local)?;
                (i128::from(seconds) * i128::from(SECOND_NANOS) + i128::from(nanos), i128::from(unit))
            }
            _ => return None,
        };
        i64::try_from(nanos / unit).ok().filter(|_| nanos % unit == 0)
    }

    /// Whether a number has the digits of a timestamp in this unit between 2001 and 2286.
    pub(super) fn is_unix_timestamp(self, number: &str) -> bool {
        matches!(self, Self::Timestamp { unit, .. } if number.len() == 19 - unit.ilog10() as usize)
            && number.bytes().all(|byte| byte.is_ascii_digit())
    }

    /// `text` is room that the result may use.
    pub(super) fn show_bytes<'a>(self, bytes: &'a [u8], text: &'a mut String) -> Scalar<'a> {
        text.clear();
        match (self, bytes.as_chunks().0) {
            (Self::Uuid, _) => {
                for (index, byte) in bytes.iter().enumerate() {
                    text.extend(matches!(index, 4 | 6 | 8 | 10).then_some('-'));
                    text.extend(
                        [byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])),
                    );
                }
            }
            (Self::Duration, &[months, days, millis]) => {
                let [months, days, millis] = [months, days, millis].map(u32::from_le_bytes);
                _ = write!(text, "P{months}M{days}DT{}.{:03}S", millis / 1000, millis % 1000);
            }
            _ => {
                if let Some((unscaled, scale)) = self.decimal_in(bytes) {
                    return Scalar::Decimal { unscaled, scale };
                }
                text.push_str(STORED_PREFIX);
                Scalar::Bytes(bytes).write(text);
            }
        }
        Scalar::Text(text)
    }

    pub(super) fn decimal_in(self, bytes: &[u8]) -> Option<(&[u8], u32)> {
        let (unscaled, precision, scale) = if let Self::Decimal { precision, scale } = self {
            (bytes, DIGITS_MAX.min(precision as usize), scale)
        } else {
            let mut input = Input(bytes);
            let (unscaled, scale) = (input.bytes().ok()?, u32::try_from(input.long().ok()?).ok()?);
            input.0.is_empty().then_some((unscaled, DIGITS_MAX, scale))?
        };
        (decimal::fits(unscaled, scale) && digits(unscaled)? <= precision).then_some((unscaled, scale))
    }

    pub(super) fn is_decimal(self) -> bool {
        matches!(self, Self::Decimal { .. } | Self::BigDecimal)
    }

    /// The bytes that are stored for a decimal, a UUID or a duration. A decimal has as few as possible.
    pub(super) fn read_bytes(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Self::Decimal { precision, scale } => Decimal::parse(text)?.unscaled(scale, precision as usize),
            Self::BigDecimal => {
                let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
                let places = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i64);
                let scale = u32::try_from((places - i64::from(exponent.parse::<i32>().ok()?)).max(0)).ok()?;
                let mut out = Vec::new();
                write_bytes(&Decimal::parse(text)?.unscaled(scale, DIGITS_MAX)?, &mut out);
                write_long(scale.into(), &mut out);
                decimal::fits(&[], scale).then_some(out)
            }
            Self::Uuid if text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) => {
                let mut digits = text.chars().filter(|char| *char != '-').map(|char| char.to_digit(16));
                (0..16).map(|_| Some((digits.next()?? << 4 | digits.next()??) as u8)).collect()
            }
            Self::Duration => {
                let (months, rest) = text.strip_prefix('P')?.strip_suffix('S')?.split_once('M')?;
                let (days, seconds) = rest.split_once("DT")?;
                let part = |text, scale| u32::try_from(whole(text, scale)?).ok().map(u32::to_le_bytes);
                Some([part(months, 0)?, part(days, 0)?, part(seconds, 3)?].concat())
            }
            _ => None,
        }
    }
}

/// A number times ten to the power of `scale`, if that is exactly a long.
pub(super) fn whole(text: &str, scale: u32) -> Option<i64> {
    i64::try_from(small(&Decimal::parse(text)?.unscaled(scale, 19)?)?).ok()
}

/// The value of one to sixteen bytes of two's complement.
fn small(bytes: &[u8]) -> Option<i128> {
    let (first, rest) = bytes.split_first().filter(|_| bytes.len() <= 16)?;
    Some(rest.iter().fold(i128::from(first.cast_signed()), |number, byte| number << 8 | i128::from(*byte)))
}

/// `None` for no bytes, which are no number.
fn digits(unscaled: &[u8]) -> Option<usize> {
    if unscaled.len() <= 16 {
        return small(unscaled).map(|number| number.unsigned_abs().max(1).ilog10() as usize + 1);
    }
    let mut text = String::new();
    decimal::write(unscaled, 0, &mut text);
    Some(text.trim_start_matches('-').len())
}
