//! Dates and times in the text of RFC 3339. Years outside 0 to 9999 have a sign, as in ISO 8601.

use crate::number::write_digits;

const DAY_SECONDS: i64 = 86_400;
const SECOND_NANOS: u64 = 1_000_000_000;
/// The calendar repeats after 400 years.
const ERA_DAYS: i64 = 146_097;
/// From 1 March of the year 0 to 1970. With years that begin in March, the leap day is the last one.
const EPOCH_DAYS: i64 = 719_468;

fn civil(days: i64) -> (i64, i64, i64) {
    let (era, day) = ((days + EPOCH_DAYS).div_euclid(ERA_DAYS), (days + EPOCH_DAYS).rem_euclid(ERA_DAYS));
    let year = (day - day / 1460 + day / 36_524 - day / (ERA_DAYS - 1)) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    (era * 400 + year + i64::from(month >= 10), (month + 2) % 12 + 1, day - (153 * month + 2) / 5 + 1)
}

fn days_of(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = (year - i64::from(month <= 2), (month + 9) % 12);
    let (era, year) = (year.div_euclid(400), year.rem_euclid(400));
    era * ERA_DAYS + 365 * year + year / 4 - year / 100 + (153 * month + 2) / 5 + day - 1 - EPOCH_DAYS
}

pub(crate) fn write_date(days: i64, out: &mut String) {
    let (year, month, day) = civil(days);
    if !(0..=9999).contains(&year) {
        out.push(if year < 0 { '-' } else { '+' });
    }
    write_digits(year.unsigned_abs(), 4, out);
    for part in [month, day] {
        out.push('-');
        write_digits(part.unsigned_abs(), 2, out);
    }
}

/// The fraction has 0, 3, 6 or 9 digits.
pub(crate) fn write_time(nanos: u64, out: &mut String) {
    let (seconds, fraction) = (nanos / SECOND_NANOS, nanos % SECOND_NANOS);
    write_digits(seconds / 3600, 2, out);
    for part in [seconds / 60 % 60, seconds % 60] {
        out.push(':');
        write_digits(part, 2, out);
    }
    if fraction > 0 {
        out.push('.');
        match fraction {
            _ if fraction.is_multiple_of(1_000_000) => write_digits(fraction / 1_000_000, 3, out),
            _ if fraction.is_multiple_of(1000) => write_digits(fraction / 1000, 6, out),
            _ => write_digits(fraction, 9, out),
        }
    }
}

pub(crate) fn write_timestamp(seconds: i64, nanos: u32, is_local: bool, out: &mut String) {
    write_date(seconds.div_euclid(DAY_SECONDS), out);
    out.push('T');
    write_time(seconds.rem_euclid(DAY_SECONDS).unsigned_abs() * SECOND_NANOS + u64::from(nanos), out);
    if !is_local {
        out.push('Z');
    }
}

fn number(text: &str, lengths: std::ops::RangeInclusive<usize>) -> Option<i64> {
    (lengths.contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().ok())?
}

/// Days since 1970.
#[must_use]
pub fn parse_date(text: &str) -> Option<i64> {
    let mut parts = text.rsplitn(3, '-');
    let (day, month, year) = (number(parts.next()?, 2..=2)?, number(parts.next()?, 2..=2)?, parts.next()?);
    let year = match year.split_at_checked(1)? {
        ("-", digits) => -number(digits, 4..=12)?,
        ("+", digits) => number(digits, 4..=12)?,
        _ => number(year, 4..=4)?,
    };
    let days = days_of(year, month, day);
    (civil(days) == (year, month, day)).then_some(days)
}

/// Nanoseconds since midnight.
#[must_use]
pub fn parse_time(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let mut parts = whole.split(':');
    let mut part = |end| number(parts.next()?, 2..=2).filter(|part| *part < end);
    let seconds = part(24)? * 3600 + part(60)? * 60 + part(60)?;
    let nanos = number(fraction, 1..=9)? * 10_i64.pow(9 - fraction.len() as u32);
    parts.next().is_none().then_some(seconds.unsigned_abs() * SECOND_NANOS + nanos.unsigned_abs())
}

/// Seconds and nanoseconds since 1970. A local time has no offset, and any other needs one.
#[must_use]
pub fn parse_timestamp(text: &str, is_local: bool) -> Option<(i64, u32)> {
    let (date, rest) = text.split_once(['T', 't', ' '])?;
    let (time, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len()));
    let offset = match (zone, is_local) {
        ("", true) | ("Z" | "z", false) => 0,
        (_, true) => return None,
        _ => {
            let (hours, minutes) = zone.strip_prefix(['+', '-'])?.split_once(':')?;
            let (hours, minutes) = (number(hours, 2..=2)?, number(minutes, 2..=2)?);
            let sign = if zone.starts_with('-') { -60 } else { 60 };
            (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes))?
        }
    };
    let nanos = parse_time(time)?;
    let seconds = i128::from(parse_date(date)?) * i128::from(DAY_SECONDS) + i128::from(nanos / SECOND_NANOS);
    Some((i64::try_from(seconds - i128::from(offset)).ok()?, (nanos % SECOND_NANOS) as u32))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn known_times() {
        assert_eq!(parse_timestamp("2024-02-29T13:00:00.25+01:00", false), Some((1_709_208_000, 250_000_000)));
        assert_eq!(parse_timestamp("1969-12-31T23:59:59", true), Some((-1, 0)));
        for text in ["2023-02-29T00:00:00Z", "2024-01-01T24:00:00Z", "2024-01-01T00:00:00", "2024-13-01T00:00:00Z"] {
            assert_eq!(parse_timestamp(text, false), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn every_timestamp_is_read_back(seconds: i64, shift in 0..40, nanos in 0..1_000_000_000_u32, is_local: bool) {
            let mut text = String::new();
            write_timestamp(seconds >> shift, nanos, is_local, &mut text);
            prop_assert_eq!(parse_timestamp(&text, is_local), Some((seconds >> shift, nanos)));
        }
    }
}
