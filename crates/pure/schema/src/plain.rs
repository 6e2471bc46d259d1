//! Plain JSON: one way to write the records of all formats.
//!
//! Names are as in the schema, and 64-bit numbers and decimals are exact numbers. Bytes are base64, and times follow
//! RFC 3339. JSON has no infinite numbers, so these are the strings `NaN`, `Infinity` and `-Infinity`.

use std::fmt::Write as _;

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig, general_purpose::STANDARD},
};

use crate::{DECODED_BYTES_MAX, Full, Nested, Scalar, Sink, decimal, json, number, time};

/// Memory is reserved in steps of this size, so most records need no reservation.
pub(crate) const STEP_BYTES: usize = 64 << 10;

/// The output that precedes the value of a field: `,"name":`. A schema prepares it once for all records.
#[derive(Debug)]
pub struct JsonKey(Box<str>);

impl JsonKey {
    pub(crate) fn new(name: &str) -> Self {
        let mut text = String::from(",");
        json::write_text(name, &mut text);
        text.push(':');
        // A failure surfaces in the enclosing `budget::measure`.
        _ = budget::charge(size_of::<Self>() + text.capacity());
        Self(text.into())
    }
}

/// Appends a value to a text, on one line.
#[derive(Debug)]
pub struct PlainJson<'a> {
    out: &'a mut String,
    /// The length that `out` may reach.
    end: usize,
    needs_comma: bool,
    /// The length that `out` may reach before `lease` has to grow. It is at most `end`, so one check covers both.
    reserved: usize,
    lease: budget::Lease,
}

impl<'a> PlainJson<'a> {
    pub fn new(out: &'a mut String) -> Self {
        Self {
            end: out.len() + DECODED_BYTES_MAX,
            reserved: out.len() + STEP_BYTES,
            lease: <_>::default(),
            out,
            needs_comma: false,
        }
    }

    /// Reserves memory for the output so far, and for `next`, which escapes can make six times as long.
    #[inline(always)]
    fn reserve(&mut self, next: &[u8]) -> Result<(), Full> {
        if self.out.len() + 6 * next.len() > self.reserved { self.grow(next) } else { Ok(()) }
    }

    #[cold]
    fn grow(&mut self, next: &[u8]) -> Result<(), Full> {
        if self.out.len() > self.end {
            return Err(Full);
        }
        if budget::is_metered() {
            let reserved = self.out.len() + json::escaped_len(next) + STEP_BYTES;
            self.lease.grow_to(2 * reserved).map_err(|_| Full)?;
            self.reserved = reserved.min(self.end);
        }
        Ok(())
    }

    #[inline(always)]
    fn separate(&mut self) {
        if self.needs_comma {
            self.out.push(',');
        }
    }

    #[inline(always)]
    fn open_string(&mut self) {
        if self.needs_comma { self.out.push_str(",\"") } else { self.out.push('"') }
    }

    #[inline(always)]
    fn check(&mut self, needs_comma: bool) -> Result<(), Full> {
        self.needs_comma = needs_comma;
        self.reserve(&[])
    }

    fn text(&mut self, text: &str) -> Result<(), Full> {
        self.reserve(text.as_bytes())?;
        self.open_string();
        json::write_unquoted(text, self.out);
        self.out.push('"');
        self.check(true)
    }

    fn long(&mut self, number: i64) -> Result<(), Full> {
        self.separate();
        number::write_integer(number, self.out);
        self.check(true)
    }

    fn other(&mut self, value: Scalar<'_>) -> Result<(), Full> {
        match value {
            Scalar::Number(text) => self.reserve(text.as_bytes())?,
            Scalar::Bytes(bytes) => self.reserve(bytes)?,
            _ => {}
        }
        if value.is_quoted() {
            self.open_string();
            value.write(self.out);
            self.out.push('"');
        } else {
            self.separate();
            value.write(self.out);
        }
        self.check(true)
    }
}

impl Sink for PlainJson<'_> {
    /// A decoder usually knows the variant, so inlining removes the match.
    #[inline(always)]
    fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full> {
        match value {
            Scalar::Text(text) => self.text(text),
            Scalar::Long(number) => self.long(number),
            _ => self.other(value),
        }
    }

    #[inline]
    fn begin(&mut self, nested: Nested) -> Result<(), Full> {
        self.separate();
        self.out.push(if nested == Nested::List { '[' } else { '{' });
        self.check(false)
    }

    fn field(&mut self, name: &str) -> Result<bool, Full> {
        self.reserve(name.as_bytes())?;
        self.open_string();
        json::write_unquoted(name, self.out);
        self.out.push_str("\":");
        self.check(false).map(|()| true)
    }

    #[inline(always)]
    fn declared_field(&mut self, name: &str, JsonKey(key): &JsonKey) -> Result<bool, Full> {
        self.reserve(name.as_bytes())?;
        self.out.push_str(if self.needs_comma { key } else { &key[1..] });
        self.check(false).map(|()| true)
    }

    #[inline]
    fn end(&mut self, nested: Nested) -> Result<(), Full> {
        self.out.push(if nested == Nested::List { ']' } else { '}' });
        self.check(true)
    }
}

impl Scalar<'_> {
    /// Whether it is a string in plain JSON.
    #[must_use]
    pub fn is_quoted(&self) -> bool {
        match self {
            Self::Float(number) => !number.is_finite(),
            Self::Double(number) => !number.is_finite(),
            Self::Text(_) | Self::Bytes(_) | Self::Date(_) | Self::Time(_) | Self::Timestamp { .. } => true,
            _ => false,
        }
    }

    /// Compares a time or timestamp with a text, whatever its offset and digits are. A date stands for its midnight.
    #[must_use]
    pub fn compare_time(&self, text: &str) -> Option<std::cmp::Ordering> {
        match *self {
            Self::Time(nanos) => Some(nanos.cmp(&time::parse_time(text)?)),
            Self::Timestamp { seconds, nanos, .. } => {
                let other = [false, true].into_iter().find_map(|is_local| time::parse_timestamp(text, is_local));
                let midnight = || time::parse_timestamp(&format!("{text}T00:00:00Z"), false);
                Some((seconds, nanos).cmp(&other.or_else(midnight)?))
            }
            _ => None,
        }
    }

    /// Appends it as in plain JSON, but without quotes and escapes.
    pub fn write(&self, out: &mut String) {
        match *self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if value { "true" } else { "false" }),
            Self::Long(number) => number::write_integer(number, out),
            Self::UnsignedLong(number) => number::write_integer(number, out),
            Self::Float(number) if number.is_finite() => _ = write!(out, "{number:?}"),
            Self::Float(number) => Self::Double(number.into()).write(out),
            Self::Double(number) if number.is_finite() => number::write_double(number, out),
            Self::Double(number) if number.is_nan() => out.push_str("NaN"),
            Self::Double(number) => out.push_str(if number > 0.0 { "Infinity" } else { "-Infinity" }),
            Self::Number(text) | Self::Text(text) => out.push_str(text),
            Self::Bytes(bytes) => STANDARD.encode_string(bytes, out),
            Self::Decimal { unscaled, scale } => decimal::write(unscaled, scale, out),
            Self::Date(days) => time::write_date(days.into(), out),
            Self::Time(nanos) => time::write_time(nanos, out),
            Self::Timestamp { seconds, nanos, is_local } => time::write_timestamp(seconds, nanos, is_local, out),
        }
    }
}

/// Reads base64 of either alphabet, with or without padding.
pub(crate) fn parse_bytes(text: &str) -> Option<Vec<u8>> {
    const ANY_PADDING: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const USUAL: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, ANY_PADDING);
    const FOR_URLS: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, ANY_PADDING);
    USUAL.decode(text).or_else(|_| FOR_URLS.decode(text)).ok()
}

/// Reads the names of the numbers that JSON lacks.
pub(crate) fn parse_not_finite(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(value: Scalar<'_>) -> String {
        let mut out = String::new();
        PlainJson::new(&mut out).scalar(value).unwrap();
        out
    }

    #[test]
    fn scalars_are_exact() {
        assert_eq!(plain(Scalar::Long(i64::MIN)), "-9223372036854775808");
        assert_eq!(plain(Scalar::UnsignedLong(u64::MAX)), "18446744073709551615");
        assert_eq!(plain(Scalar::Long(0)), "0");
        assert_eq!(plain(Scalar::Float(0.1)), "0.1");
        assert_eq!(plain(Scalar::Double(1e300)), "1e300");
        assert_eq!(plain(Scalar::Float(f32::NEG_INFINITY)), r#""-Infinity""#);
        assert_eq!(plain(Scalar::Bytes(&[255, 0])), r#""/wA=""#);
        assert_eq!(plain(Scalar::Text("a\"\u{1b}é")), r#""a\"\u001Bé""#);
    }

    #[test]
    fn a_prepared_key_prints_like_its_name() {
        let print = |field: fn(&mut PlainJson<'_>, &str) -> Result<bool, Full>| {
            let mut out = String::new();
            let mut sink = PlainJson::new(&mut out);
            for name in ["a", "", "é\"\n"] {
                assert_eq!((field(&mut sink, name), sink.scalar(Scalar::Null)), (Ok(true), Ok(())));
            }
            out
        };
        assert_eq!(
            print(|sink, name| sink.declared_field(name, &JsonKey::new(name))),
            print(|sink, name| sink.field(name))
        );
    }

    #[test]
    fn a_value_without_end_fills_the_sink() {
        let (mut out, text) = (String::new(), "x".repeat(1 << 20));
        let mut sink = PlainJson::new(&mut out);
        let taken = (0..100).take_while(|_| sink.scalar(Scalar::Number(&text)).is_ok()).count();
        assert_eq!(taken, 63);
    }
}
