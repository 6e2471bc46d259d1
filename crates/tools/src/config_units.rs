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

fn number(name: &str, value: &str) -> Option<u128> {
    let unit = match name.rsplit('.').next()? {
        "ms" => 1,
        "seconds" | "secs" => 1000,
        "minutes" => 60_000,
        "hours" => 3_600_000,
        _ if name.split('.').any(|word| word == "bytes") || ENDINGS_OF_SIZES.iter().any(|end| name.ends_with(end)) => {
            return units::size(value, 1).ok().map(u128::from);
        }
        _ => return None,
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
