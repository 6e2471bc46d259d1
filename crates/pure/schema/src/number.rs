//! Prints numbers. `write!` takes several times as long.

use std::fmt::Write as _;

#[inline]
pub(crate) fn write_integer(number: impl itoa::Integer, out: &mut String) {
    out.push_str(itoa::Buffer::new().format(number));
}

/// Appends a number with at least `width` digits.
pub(crate) fn write_digits(number: u64, width: usize, out: &mut String) {
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(number);
    (digits.len()..width).for_each(|_| out.push('0'));
    out.push_str(digits);
}

/// Appends a finite number exactly as `{:?}` does.
///
/// Prices and measurements have few decimal places. No two decimals of up to 15 digits round to the same double, so if
/// such a decimal rounds to the number, it is also the shortest one that does.
pub(crate) fn write_double(number: f64, out: &mut String) {
    const PLACES: usize = 6;
    const SCALE: u64 = 10_u64.pow(PLACES as u32);
    let magnitude = number.abs();
    let scaled = (magnitude * SCALE as f64 + 0.5) as i64;
    // Below this range, `{:?}` uses an exponent. Above it, `scaled` has more than 15 digits.
    let is_in_range = magnitude == 0.0 || (1e-4..1e9).contains(&magnitude);
    if !is_in_range || scaled as f64 / SCALE as f64 != magnitude {
        _ = write!(out, "{number:?}");
        return;
    }
    if number.is_sign_negative() {
        out.push('-');
    }
    let (whole, mut fraction, mut places) = (scaled.unsigned_abs() / SCALE, scaled.unsigned_abs() % SCALE, PLACES);
    while places > 1 && fraction.is_multiple_of(10) {
        (fraction, places) = (fraction / 10, places - 1);
    }
    write_integer(whole, out);
    out.push('.');
    write_digits(fraction, places, out);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn assert_agrees(number: f64) {
        for number in [number, -number, number.next_up(), number.next_down()] {
            let mut text = String::new();
            write_double(number, &mut text);
            assert_eq!(text, format!("{number:?}"));
        }
    }

    #[test]
    fn doubles_at_the_limits_agree_with_the_standard_library() {
        [0.0, 1e-6, 9.9e-5, 1e-4, 1.0, 0.1 + 0.2, 999_999_999.999_999, 1e9, 1e16, 1e308]
            .into_iter()
            .for_each(assert_agrees);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]

        #[test]
        fn decimals_agree_with_the_standard_library(digits: u64, shift in 0..64, places in 0..10) {
            assert_agrees(format!("{}e-{places}", digits >> shift).parse().unwrap());
        }
    }
}
