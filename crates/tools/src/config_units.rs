//! Values of configs with a unit, such as `retention.ms=7d`. A broker takes only numbers, so the command converts them.

use std::time::Duration;

use metadata::config::{ResourceType, table};

use crate::units;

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

/// Which units the value of a config can have, for a user whose value was refused.
pub(crate) fn hint(name: &str) -> Option<String> {
    const DURATIONS: &str = "with the unit ms, s, m, h, d or w, such as 7d or 1h30m. The unit m means minutes";
    Some(match milliseconds_of(name) {
        Some(1) => format!("Write a number of milliseconds, or a duration {DURATIONS}."),
        Some(_) => {
            format!("Write a number, or a duration {DURATIONS}. It must be a whole number in the config's unit.")
        }
        None if is_size(name) => {
            "Write a number of bytes, or a size with the unit kB, MB, GB, TB, KiB, MiB, GiB or TiB.".to_owned()
        }
        None => return None,
    })
}

/// The unit of a config that is a duration.
fn milliseconds_of(name: &str) -> Option<u128> {
    match name.rsplit('.').next()? {
        "ms" => Some(1),
        "seconds" | "secs" => Some(1000),
        "minutes" => Some(60_000),
        "hours" => Some(3_600_000),
        _ => None,
    }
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
