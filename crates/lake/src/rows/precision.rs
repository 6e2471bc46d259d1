//! Decides whether a column preserves every digit of a value.
//!
//! A floating-point value stands for the shortest decimal that parses back to it, which is what readers print. So a
//! double preserves `0.1`, but not `0.10000000000000001`: both become the same bits, and only one can be recovered.

use std::io::Cursor;

use schema::Scalar;

/// Longer than the shortest form of any double.
const PRINTED_BYTES_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precision {
    Exact,
    /// The column holds what its declared type promises, so this is no error. Only the original is sure to keep every
    /// digit, though.
    Limited,
    Rounded,
}

impl Precision {
    /// `stored` is the double nearest to `value`.
    #[inline]
    pub(crate) fn of_double(value: Scalar<'_>, stored: f64) -> Self {
        let is_exact = match value {
            Scalar::Float(_) | Scalar::Double(_) => true,
            Scalar::Long(number) if number.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS => true,
            Scalar::Number(text) if text.len() <= f64::DIGITS as usize && stored.is_normal() => true,
            _ => with_text(value, |text| double_preserves(text, stored)),
        };
        if is_exact { Self::Exact } else { Self::Rounded }
    }

    /// `stored` is the float nearest to `value`.
    #[inline]
    pub(super) fn of_float(value: Scalar<'_>, stored: f32) -> Self {
        match value {
            Scalar::Float(_) => Self::Exact,
            Scalar::Double(number) if number.is_nan() || f64::from(stored) == number => Self::Exact,
            Scalar::Double(_) => Self::Rounded,
            // Iceberg can promote the column to double at any time, after which 0.1 reads as 0.10000000149011612.
            _ => with_text(value, |text| {
                let as_float = prints_as(text, |out| serde_json::to_writer(out, &stored));
                match (as_float, double_preserves(text, stored.into())) {
                    (true, true) => Self::Exact,
                    (false, false) => Self::Rounded,
                    _ => Self::Limited,
                }
            }),
        }
    }

    /// Time and timestamp columns hold microseconds.
    #[inline]
    pub(super) fn of_nanos(nanos: u64) -> Self {
        if nanos.is_multiple_of(1000) { Self::Exact } else { Self::Limited }
    }
}

fn with_text<T>(value: Scalar<'_>, check: impl FnOnce(&str) -> T) -> T {
    if let Scalar::Number(text) = value {
        return check(text);
    }
    let mut text = String::new();
    value.write(&mut text);
    check(&text)
}

fn double_preserves(text: &str, stored: f64) -> bool {
    // A 64-bit integer must also survive a cast back. Larger ones are how some programs print doubles.
    let integer = text.parse::<i128>().ok().filter(|integer| integer.unsigned_abs() <= u64::MAX.into());
    integer.is_none_or(|integer| stored as i128 == integer)
        && prints_as(text, |out| serde_json::to_writer(out, &stored))
}

/// Rounding never changes a number by a factor of ten, so equal digits imply equal exponents.
///
/// `serde_json` does the printing because it breaks ties to even, as the JSON encoders of most producers do.
fn prints_as(text: &str, print: impl FnOnce(&mut Cursor<[u8; PRINTED_BYTES_MAX]>) -> serde_json::Result<()>) -> bool {
    let mut out = Cursor::new([0; PRINTED_BYTES_MAX]);
    print(&mut out).is_ok() && {
        let (text, printed) = (text.as_bytes(), &out.get_ref()[..out.position() as usize]);
        text == printed || significant_digits(text).eq(significant_digits(printed))
    }
}

fn significant_digits(number: &[u8]) -> impl Iterator<Item = &u8> {
    let mantissa = number.split(|byte| matches!(byte, b'e' | b'E')).next().unwrap_or_default();
    let is_nonzero = |byte: &u8| matches!(byte, b'1'..=b'9');
    let end = mantissa.iter().rposition(is_nonzero).map_or(0, |last| last + 1);
    mantissa[..end].iter().skip_while(move |byte| !is_nonzero(byte)).filter(|byte| **byte != b'.')
}
