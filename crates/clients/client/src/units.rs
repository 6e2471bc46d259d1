//! Sizes and durations as people type them: `100MB`, `1.5GiB`, `7d`, `1h30m`.

use std::time::Duration;

/// Why a text is no size or duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    #[error("expected a size such as 500kB, 100MB or 1.5GiB")]
    NoSize,
    #[error("expected a duration such as 500ms, 30s, 5m, 1h30m or 7d")]
    NoDuration,
    #[error("the value is too large")]
    TooLarge,
}

/// A number of bytes. `MB` is 1000², `MiB` and `M` are 1024², and a number without a unit counts in `bare` bytes.
pub fn size(text: &str, bare: u64) -> Result<u64, UnitError> {
    let (number, unit) = split_number(text.trim());
    let unit = unit.trim_start().to_ascii_lowercase();
    let power = |base: u64, prefix: &str| {
        let exponent = ["k", "m", "g", "t", "p"].iter().zip(1..).find(|(known, _)| **known == prefix)?.1;
        Some(base.pow(exponent))
    };
    let factor = match &*unit {
        "" => Some(bare),
        "b" => Some(1),
        _ => match (unit.strip_suffix("ib").or_else(|| unit.strip_suffix('i')), unit.strip_suffix('b')) {
            (Some(prefix), _) => power(1024, prefix),
            (None, Some(prefix)) => power(1000, prefix),
            (None, None) => power(1024, &unit),
        },
    };
    times(number, factor.ok_or(UnitError::NoSize)?, UnitError::NoSize)
}

/// A duration, to the millisecond. A number without a unit counts in `bare`.
pub fn duration(text: &str, bare: Duration) -> Result<Duration, UnitError> {
    let mut rest = text.trim();
    if let (number, "") = split_number(rest) {
        let bare = u64::try_from(bare.as_millis()).map_err(|_| UnitError::TooLarge)?;
        return times(number, bare, UnitError::NoDuration).map(Duration::from_millis);
    }
    let mut sum: u64 = 0;
    while !rest.is_empty() {
        let (number, after) = split_number(rest);
        let after = after.trim_start();
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len()));
        // A capital M could mean months.
        let milliseconds = match unit {
            "ms" => 1,
            "s" | "sec" => 1000,
            "m" | "min" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            "w" => 7 * 86_400_000,
            _ => return Err(UnitError::NoDuration),
        };
        sum = sum.checked_add(times(number, milliseconds, UnitError::NoDuration)?).ok_or(UnitError::TooLarge)?;
        rest = after.trim_start();
    }
    Ok(Duration::from_millis(sum))
}

fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()))
}

/// A decimal number times a factor, rounded down. Floats would change large numbers.
fn times(number: &str, factor: u64, malformed: UnitError) -> Result<u64, UnitError> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() || fraction.contains('.') || fraction.len() > 18 {
        return Err(malformed);
    }
    let digits: u128 = format!("{whole}{fraction}").parse().map_err(|_| UnitError::TooLarge)?;
    let scale = fraction.bytes().fold(1, |scale, _| scale * 10);
    let product = digits.checked_mul(factor.into()).ok_or(UnitError::TooLarge)?;
    u64::try_from(product / scale).map_err(|_| UnitError::TooLarge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        let cases =
            [("7", 70), ("7B", 7), ("100MB", 100_000_000), ("1.5 GiB", 3 << 29), ("2k", 2048), ("1Mi", 1 << 20)];
        for (text, bytes) in cases {
            assert_eq!(size(text, 10), Ok(bytes), "{text}");
        }
        for text in ["", "MB", "-1", "1.2.3", "1,5MB", "1 MBit", "1ib", "1é"] {
            assert_eq!(size(text, 1), Err(UnitError::NoSize), "{text}");
        }
        assert_eq!(size("99999PiB", 1), Err(UnitError::TooLarge));
    }

    #[test]
    fn the_parts_of_a_duration_add_up() {
        let second = Duration::from_secs(1);
        for (text, ms) in [("15", 15_000), ("0.5", 500), ("500ms", 500), ("1h30m", 5_400_000), ("7 d", 604_800_000)] {
            assert_eq!(duration(text, second), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "h", "-1s", "1h30", "1M", "1y", "1é"] {
            assert_eq!(duration(text, second), Err(UnitError::NoDuration), "{text}");
        }
        assert_eq!(duration("99999999999999999999d", second), Err(UnitError::TooLarge));
    }
}
