//! Dates and times from the text and the numbers that stand for them in JSON.

use std::ops::RangeInclusive;

use schema::{Scalar, time};

use super::columns::Type;

const DAY_SECONDS: i64 = 86_400;
const SECOND_NANOS: i64 = 1_000_000_000;

/// About 260,000 years on either side of 1970, which is what Arrow can print. The numbers that Debezium sends for
/// PostgreSQL's `infinity` lie outside, so they never pass for real dates.
const DAYS: RangeInclusive<i64> = -95_000_000..=95_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Millis,
    Micros,
    Nanos,
}

impl Unit {
    fn nanos(self) -> i64 {
        match self {
            Self::Millis => 1_000_000,
            Self::Micros => 1000,
            Self::Nanos => 1,
        }
    }
}

pub(super) fn date(days: i64) -> Option<Scalar<'static>> {
    DAYS.contains(&days).then_some(Scalar::Date(days as i32))
}

pub(super) fn time_of_day(count: i64, unit: Unit) -> Option<Scalar<'static>> {
    let nanos = count.checked_mul(unit.nanos()).filter(|nanos| (0..DAY_SECONDS * SECOND_NANOS).contains(nanos))?;
    Some(Scalar::Time(nanos.unsigned_abs()))
}

pub(super) fn timestamp(count: i64, unit: Unit, is_local: bool) -> Option<Scalar<'static>> {
    // In nanoseconds, Debezium's infinities would be dates in 1677 and 2262.
    if count == i64::MIN || count == i64::MAX {
        return None;
    }
    let per_second = SECOND_NANOS / unit.nanos();
    from_seconds(count.div_euclid(per_second), (count.rem_euclid(per_second) * unit.nanos()) as u32, is_local)
}

fn from_seconds(seconds: i64, nanos: u32, is_local: bool) -> Option<Scalar<'static>> {
    DAYS.contains(&seconds.div_euclid(DAY_SECONDS)).then_some(Scalar::Timestamp { seconds, nanos, is_local })
}

/// Reads RFC 3339 text for a column of this type. As in SQL, a timestamp without an offset is in UTC.
pub(super) fn parse(text: &str, column: &Type) -> Option<Scalar<'static>> {
    // Debezium's ISO strings end with Z even if their type has no time zone.
    let local = text.strip_suffix('Z').unwrap_or(text);
    match *column {
        Type::Date => date(time::parse_date(local)?),
        Type::Time => time::parse_time(local).map(Scalar::Time),
        Type::Timestamp { is_local } => {
            let with_offset = if is_local { None } else { time::parse_timestamp(text, false) };
            match with_offset.or_else(|| time::parse_timestamp(local, true)) {
                Some((seconds, nanos)) => from_seconds(seconds, nanos, is_local),
                None => parse(text, &Type::Date),
            }
        }
        _ => None,
    }
}
