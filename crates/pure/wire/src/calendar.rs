//! Converts between Unix time and dates in UTC.

use time::{Date, Month, Time, UtcDateTime};

/// The Gregorian calendar repeats after this many years, which have this many seconds.
const CYCLE_YEARS: i64 = 400;
const CYCLE_SECONDS: i64 = 146_097 * 86_400;

/// Formats seconds since 1970 as `2026-11-25`, the separator and `02:13:00`.
#[must_use]
pub fn format(seconds: i64, separator: char) -> String {
    // The library ends at the year 9999, but a record can have any timestamp.
    let at = UtcDateTime::from_unix_timestamp(seconds.rem_euclid(CYCLE_SECONDS)).expect("a year from 1970 to 2369");
    let year = i64::from(at.year()) + seconds.div_euclid(CYCLE_SECONDS) * CYCLE_YEARS;
    let (month, day, (hour, minute, second)) = (u8::from(at.month()), at.day(), at.as_hms());
    format!("{year:04}-{month:02}-{day:02}{separator}{hour:02}:{minute:02}:{second:02}")
}

/// The seconds since 1970, or `None` if the date or time does not exist, or the year has more than four digits.
#[must_use]
pub fn seconds((year, month, day): (i32, u8, u8), (hour, minute, second): (u8, u8, u8)) -> Option<i64> {
    let date = Date::from_calendar_date(year, Month::try_from(month).ok()?, day).ok()?;
    Some(UtcDateTime::new(date, Time::from_hms(hour, minute, second).ok()?).unix_timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_time_can_be_formatted() {
        for (seconds, text) in [
            (-1, "1969-12-31 23:59:59"),
            (0, "1970-01-01 00:00:00"),
            (1_709_208_000, "2024-02-29 12:00:00"),
            (253_402_300_799, "9999-12-31 23:59:59"),
            (253_402_300_800, "10000-01-01 00:00:00"),
            (i64::MAX / 1000, "292278994-08-17 07:12:55"),
            (i64::MAX, "292277026596-12-04 15:30:07"),
            (i64::MIN, "-292277022657-01-27 08:29:52"),
        ] {
            assert_eq!(format(seconds, ' '), text);
        }
    }
}
