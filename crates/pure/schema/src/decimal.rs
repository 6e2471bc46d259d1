//! Decimals between their text and the bytes of Avro and Protobuf: big-endian two's complement, and a scale.

use crate::number::write_digits;

/// The digits of a decimal, and its scale. The work grows with their square, so decoders check [`fits`] first.
pub(crate) const DIGITS_MAX: usize = 1000;

/// Enough for [`DIGITS_MAX`], also with some bytes that only repeat the sign.
const BYTES_MAX: usize = 512;

pub(crate) fn fits(unscaled: &[u8], scale: u32) -> bool {
    unscaled.len() <= BYTES_MAX && scale as usize <= DIGITS_MAX
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

/// The digits of a number without a sign.
fn digits_of(mut bytes: Vec<u8>) -> String {
    if bytes.len() <= size_of::<u128>() {
        let number = bytes.iter().fold(0, |sum, byte| sum << 8 | u128::from(*byte));
        return if number == 0 { String::new() } else { number.to_string() };
    }
    const GROUP: u64 = 10_u64.pow(16);
    let mut groups = Vec::new();
    while bytes.iter().any(|byte| *byte != 0) {
        groups.push(bytes.iter_mut().fold(0, |rest, byte| {
            let part = rest << 8 | u64::from(*byte);
            *byte = (part / GROUP) as u8;
            part % GROUP
        }));
    }
    let mut digits = String::new();
    for (index, group) in groups.into_iter().rev().enumerate() {
        write_digits(group, if index == 0 { 1 } else { 16 }, &mut digits);
    }
    digits
}

/// Appends the number with all digits of its scale.
pub(crate) fn write(unscaled: &[u8], scale: u32, out: &mut String) {
    let (mut bytes, scale) = (unscaled.to_vec(), scale as usize);
    if bytes.first().is_some_and(|byte| *byte >= 0x80) {
        out.push('-');
        negate(&mut bytes);
    }
    let digits = digits_of(bytes);
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
    out.push_str(if whole.is_empty() { "0" } else { whole });
    if scale > 0 {
        out.push('.');
        out.extend(std::iter::repeat_n('0', scale - fraction.len()));
        out.push_str(fraction);
    }
}

/// A number in the syntax of JSON, exactly: `digits` times ten to the power of `exponent`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Decimal {
    pub(crate) is_negative: bool,
    /// Without zeros at either end, so equal numbers are equal. Empty for 0.
    pub(crate) digits: String,
    pub(crate) exponent: i64,
}

impl Decimal {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (is_negative, text) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = format!("{whole}{fraction}");
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        if whole.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let significant = all.trim_end_matches('0');
        let exponent = exponent + (all.len() - significant.len()) as i64 - fraction.len() as i64;
        Some(match significant.trim_start_matches('0') {
            "" => Self { is_negative: false, digits: String::new(), exponent: 0 },
            digits => Self { is_negative, digits: digits.to_owned(), exponent },
        })
    }

    /// The fewest bytes that hold it at this scale. `None` if it would be rounded, or have more than `precision`
    /// digits.
    pub(crate) fn unscaled(&self, scale: u32, precision: usize) -> Option<Vec<u8>> {
        if self.digits.is_empty() {
            return Some(vec![0]);
        }
        let zeros = usize::try_from(self.exponent + i64::from(scale)).ok()?;
        if self.digits.len() + zeros > precision.min(DIGITS_MAX) {
            return None;
        }
        let mut bytes = vec![0_u8; (self.digits.len() + zeros) / 2 + 2];
        for digit in self.digits.bytes().chain(std::iter::repeat_n(b'0', zeros)) {
            bytes.iter_mut().rev().fold(u16::from(digit - b'0'), |carry, byte| {
                let sum = u16::from(*byte) * 10 + carry;
                *byte = sum as u8;
                sum >> 8
            });
        }
        if self.is_negative {
            negate(&mut bytes);
        }
        let is_padding = |pair: &&[u8]| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff]);
        Some(bytes[bytes.windows(2).take_while(is_padding).count()..].to_vec())
    }
}

/// Compares two numbers in the syntax of JSON exactly; `None` if one is none.
#[must_use]
pub fn compare_numbers(one: &str, other: &str) -> Option<std::cmp::Ordering> {
    Some(Decimal::parse(one)?.cmp(&Decimal::parse(other)?))
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let sign = |one: &Self| if one.is_negative { -1 } else { i8::from(!one.digits.is_empty()) };
        let magnitude = |one: &Self| one.digits.len() as i64 + one.exponent;
        let size = magnitude(self).cmp(&magnitude(other)).then_with(|| self.digits.cmp(&other.digits));
        sign(self).cmp(&sign(other)).then(if self.is_negative { size.reverse() } else { size })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn nothing_is_rounded() {
        let unscaled = |text, scale, precision| Decimal::parse(text).unwrap().unscaled(scale, precision);
        assert_eq!(unscaled("1.28", 2, 3), Some(vec![0, 128]));
        assert_eq!(unscaled("-128e-2", 2, 3), Some(vec![128]));
        assert_eq!(unscaled("1.280", 2, 2), None);
        assert_eq!(unscaled("1.285", 2, 9), None);
        assert_eq!(unscaled("1e2000000000", 2, 9), None);
    }

    proptest! {
        #[test]
        fn text_bytes_and_order_agree_with_integers(a: i128, b: i128, shift in 0..127, scale in 0..45_u32) {
            let (a, b) = (a >> shift, b >> shift);
            let read = |number: i128| {
                let mut text = String::new();
                write(&number.to_be_bytes(), scale, &mut text);
                Decimal::parse(&text).unwrap()
            };
            prop_assert_eq!(read(a), Decimal::parse(&format!("{a}e-{scale}")).unwrap());
            prop_assert!(a.to_be_bytes().ends_with(&read(a).unscaled(scale, 40).unwrap()));
            prop_assert_eq!(read(a).cmp(&read(b)), a.cmp(&b));
        }
    }
}
