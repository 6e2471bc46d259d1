//! Values of configs with a unit, such as `retention.ms=7d`. A broker takes only numbers, so the command converts them.

use std::time::Duration;

use metadata::config::{
    ResourceType, table,
    unit::{Dimension, Unit},
};

use crate::{human, units};

/// The configs that count bytes, or bytes per second, and do not have `bytes` in their names.
const ENDINGS_OF_SIZES: [&str; 4] = [".buffer.size", ".receive.size", ".throttled.rate", ".read.rate"];

/// The value as a number in the unit that the name of the config has. Any other value stays as it is, for the broker to
/// judge. So do those of plugins, which may have their own units.
#[must_use]
pub fn converted(name: &str, value: &str) -> String {
    let kinds = [ResourceType::Topic, ResourceType::Group, ResourceType::ClientMetrics];
    let is_known = table::find_broker(name).is_some() || kinds.iter().any(|kind| table::find(*kind, name).is_some());
    let number = (is_known && value.ends_with(char::is_alphabetic)).then(|| number(name, value)).flatten();
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// A large duration or size in a unit for people, such as `7 days`.
#[must_use]
pub fn readable(name: &str, value: &str) -> Option<String> {
    // The greatest numbers stand for "no limit".
    let number = value.parse::<i64>().ok().filter(|it| *it > 0 && ![i64::MAX, i32::MAX.into()].contains(it))?;
    let Some(unit) = milliseconds_of(name) else {
        return (is_size(name) && number >= 1024).then(|| human::size(number));
    };
    let milliseconds = u128::from(number.unsigned_abs()) * unit;
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1000, "second")];
    let (length, noun) =
        units.into_iter().find(|(length, _)| *length > unit && milliseconds.is_multiple_of(*length))?;
    Some(human::counted(i64::try_from(milliseconds / length).ok()?, noun))
}

/// Which units the value of a config can have, for a user whose value was refused.
pub(crate) fn hint(name: &str) -> Option<String> {
    const DURATIONS: &str = "with the unit ms, s, m, h, d or w, such as 7d or 1h30m. The unit m means minutes";
    Some(match milliseconds_of(name) {
        Some(1) => format!("Specify a number of milliseconds, or a duration {DURATIONS}."),
        Some(_) => {
            format!("Specify a number, or a duration {DURATIONS}. It must be a whole number in the config's unit.")
        }
        None if is_size(name) => {
            "Specify a number of bytes, or a size with the unit kB, MB, GB, TB, KiB, MiB, GiB or TiB.".to_owned()
        }
        None => return None,
    })
}

/// The unit of a config that is a duration.
fn milliseconds_of(name: &str) -> Option<u128> {
    let (_, unit) = Unit::split(name).filter(|(_, unit)| unit.dimension == Dimension::Time)?;
    u128::try_from(unit.factor).ok()
}

fn is_size(name: &str) -> bool {
    name.split('.').any(|word| word == "bytes") || ENDINGS_OF_SIZES.iter().any(|end| name.ends_with(end))
}

fn number(name: &str, value: &str) -> Option<u128> {
    let Some(unit) = milliseconds_of(name) else {
        return units::size(value, 1).ok().filter(|_| is_size(name)).map(u128::from);
    };
    let milliseconds = units::duration(value, Duration::ZERO).ok()?.as_millis();
    // Rounded down, `log.retention.hours=30m` would delete everything.
    milliseconds.is_multiple_of(unit).then_some(milliseconds / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_never_rounded_for_people() {
        let of = |value| readable("retention.ms", value).unwrap_or_default();
        assert_eq!(
            ["604800000", "90000", "1500", "-1", "9223372036854775807"].map(of),
            ["7 days", "90 seconds", "", "", ""]
        );
        assert_eq!(readable("log.retention.hours", "168").as_deref(), Some("7 days"));
    }

    #[test]
    fn only_a_value_that_fits_its_config_exactly_is_converted() {
        assert_eq!(converted("log.retention.hours", "7d"), "168");
        assert_eq!(converted("leader.replication.throttled.rate", "1MB"), "1000000");
        for (name, value) in [
            ("log.retention.hours", "30m"),
            ("retention.ms", "1GB"),
            ("retention.bytes", "7d"),
            ("retention.ms", "-1"),
            ("group.max.size", "1k"),
            ("my.plugin.timeout.ms", "5s"),
        ] {
            assert_eq!(converted(name, value), value, "{name}");
        }
    }
}
