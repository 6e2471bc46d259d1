//! Times as people write them: RFC 3339, in UTC or with an offset, a time ago, or a number as programs print it.
//!
//! A number can be in seconds (`date +%s`) or milliseconds (Kafka's timestamps). We accept only times between 1973 and
//! 2286, so a number is never ambiguous. Any other number, such as 20261125, would silently mean a time in 1970.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol::{calendar, types::Timestamp};

use crate::units;

/// The time now.
pub fn now() -> Timestamp {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(now.as_millis()).unwrap_or(i64::MAX))
}

/// Formats a time as `2026-11-25T02:13:00.123Z`, and no time as a dash.
pub fn show(time: Timestamp) -> String {
    if time.0 < 0 {
        return "-".to_owned();
    }
    format!("{}.{:03}Z", calendar::format(time.0 / 1000, 'T'), time.0 % 1000)
}

/// Explains how to write a time.
pub const HOW: &str = "expected a time such as 2026-11-25T08:00:00Z, -1h (an hour ago), or a Unix timestamp after \
    1973 in seconds or milliseconds";

/// Parses a date with an optional time and an optional offset (UTC by default), `now`, a time ago such as `-1h`, or
/// seconds or milliseconds since 1970. An `@` may stand in front, so that `@-1h` does not look like an option.
pub fn parse(text: &str) -> Result<Timestamp, &'static str> {
    let text = text.trim();
    let text = text.strip_prefix('@').unwrap_or(text);
    match (text.parse::<i64>(), text.strip_prefix('-')) {
        (Ok(number), _) => of_number(number),
        (Err(_), Some(ago)) => span(ago).map(|ms| Timestamp(now().0.saturating_sub(ms).max(0))),
        (Err(_), None) if text == "now" => Some(now()),
        (Err(_), None) => of_date(text),
    }
    .ok_or(HOW)
}

/// The milliseconds of a duration that has a unit, such as `1h30m`.
#[must_use]
pub fn span(text: &str) -> Option<i64> {
    let duration = units::duration(text, Duration::ZERO).ok().filter(|_| text.ends_with(char::is_alphabetic))?;
    i64::try_from(duration.as_millis()).ok()
}

fn of_number(number: i64) -> Option<Timestamp> {
    match number {
        0 => Some(Timestamp(0)),
        100_000_000..10_000_000_000 => Some(Timestamp(number * 1000)),
        100_000_000_000..10_000_000_000_000 => Some(Timestamp(number)),
        _ => None,
    }
}

fn of_date(text: &str) -> Option<Timestamp> {
    let (date, time) = match text.split_once(['T', 't', ' ']) {
        Some((date, time)) => (date, Some(time)),
        None => (text, None),
    };
    // If the year comes first, day and month cannot be confused.
    let mut parts = date.split(['-', '/']);
    let year = parts.next().filter(|year| year.len() == 4)?.parse().ok()?;
    let (month, day) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let midnight = calendar::seconds((year, month, day), (0, 0, 0)).filter(|_| parts.next().is_none())?;
    let moment = midnight * 1000 + time.map_or(Some(0), time_of_day)?;
    (moment >= 0).then_some(Timestamp(moment))
}

/// `HH:MM[:SS[.fff]][Z|±HH:MM]` in milliseconds.
fn time_of_day(text: &str) -> Option<i64> {
    let (time, offset_minutes) = match text.find(['Z', 'z', '+', '-', ' ']) {
        None => (text, 0),
        Some(at) => (&text[..at], offset_of(text[at..].trim_start())?),
    };
    let (time, fraction) = time.split_once(['.', ',']).unwrap_or((time, "0"));
    let mut parts = time.split(':').map(str::parse::<i64>);
    let (hour, minute) = (parts.next()?.ok()?, parts.next()?.ok()?);
    let second = parts.next().unwrap_or(Ok(0)).ok()?;
    let millis: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    let valid = (0..24).contains(&hour) && (0..60).contains(&minute) && (0..60).contains(&second) && millis >= 0;
    (valid && parts.next().is_none()).then_some(((hour * 60 + minute - offset_minutes) * 60 + second) * 1000 + millis)
}

/// `Z`, `UTC`, `+02:00`, `+0200` or `+02` in minutes.
fn offset_of(text: &str) -> Option<i64> {
    if ["Z", "UTC", "GMT"].iter().any(|utc| text.eq_ignore_ascii_case(utc)) {
        return Some(0);
    }
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.strip_prefix('+')?),
    };
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None => digits.split_at_checked(2)?,
    };
    let minutes = if minutes.is_empty() { "0" } else { minutes };
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
    (hours <= 18 && minutes < 60).then_some(sign * (i64::from(hours) * 60 + i64::from(minutes)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn moments_are_read_as_people_write_them() {
        for (text, ms) in [
            ("0", 0),
            ("1700000000000", 1_700_000_000_000),
            ("1604188800", 1_604_188_800_000),
            ("1970-01-01", 0),
            ("2023-11-14T22:13:20Z", 1_700_000_000_000),
            ("2023-11-14 22:13:20.5", 1_700_000_000_500),
            ("2023-11-15T00:13:20.25+02:00", 1_700_000_000_250),
            ("2023-11-14T17:13:20,000-0500", 1_700_000_000_000),
            ("2023-11-15 00:13:20 +02", 1_700_000_000_000),
            (" 2023/11/14 22:13:20 UTC\r\n", 1_700_000_000_000),
            ("2024-02-29T00:00", 1_709_164_800_000),
        ] {
            assert_eq!(parse(text), Ok(Timestamp(ms)), "{text}");
        }
        for text in [
            "",
            "-1",
            "5",
            "2026",
            "20261125",
            "20261125080000",
            "1604188800000000",
            "yesterday",
            "01/02/2024",
            "2023-02-29",
            "2023-13-01",
            "2023-01-01T25:00",
            "2023-01-01T1",
            "2023-01-01T10:00+99:00",
            "2023-01-01T10:00+é1",
            "2023-01-01T10:00 PM",
            "2023-1-1-1",
        ] {
            assert_eq!(parse(text), Err(HOW), "{text}");
        }
    }

    #[test]
    fn a_time_ago_needs_a_unit() {
        let (before, ago, after) = (now().0, parse("@-1h30m").unwrap().0, now().0);
        assert!((before..=after).contains(&(ago + 5_400_000)));
        assert_eq!(parse("-9999w"), Ok(Timestamp(0)), "negative times mean something else to a broker");
        assert_eq!(["-1.5", "-h", "1h", "--1h"].map(parse), [Err(HOW); 4]);
    }

    proptest! {
        #[test]
        fn what_is_shown_is_read_as_the_same_moment(ms in 0..253_402_300_799_999i64) {
            prop_assert_eq!(parse(&show(Timestamp(ms))), Ok(Timestamp(ms)));
        }
    }
}
