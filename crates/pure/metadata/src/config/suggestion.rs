//! Suggests a config for an unknown name, without changing the meaning of its value.
//!
//! The closest name to `log.retention.days` is `log.retention.ms`, and a user who only corrects the name turns 30 days
//! into 30 milliseconds. So a suggestion keeps the unit, converts the value, or at least states the new unit.

use std::fmt;

use super::{ResourceType, table, unit::Unit};

/// The config that a user probably meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suggestion {
    /// Its name.
    pub name: &'static str,
    value: SuggestedValue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SuggestedValue {
    Unchanged,
    Converted(i64),
    /// The user has to convert it to the unit of the suggested name.
    Unconverted,
}

impl Suggestion {
    /// Suggests a name whose value needs no conversion.
    pub const fn of(name: &'static str) -> Self {
        Self { name, value: SuggestedValue::Unchanged }
    }

    /// The best suggestion for the unknown name `typed`, given the known name with the most `similar` spelling.
    pub fn new(
        resource: ResourceType,
        typed: &str,
        value: Option<&str>,
        similar: Option<&'static str>,
    ) -> Option<Self> {
        let Some((stem, unit)) = Unit::split(typed) else {
            let name = similar?;
            let word = |name: &str| name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
            let (own, known) = (word(typed), word(name));
            // `retention.mss` has a typo in its unit, whereas `retention` and `retention.months` lack this unit.
            let has_unit = own.contains(&known) || known.starts_with(&own) || Unit::split(name).is_none();
            return Some(if has_unit { Self::of(name) } else { Self { name, value: SuggestedValue::Unconverted } });
        };
        let in_best_unit = |stem: &str| {
            let names = table::described(resource).iter().map(|def| def.name).filter(|name| name.starts_with(stem));
            let siblings = names.filter_map(|name| {
                let (its_stem, its_unit) = Unit::split(name)?;
                (its_stem == stem && its_unit.dimension == unit.dimension).then_some((name, its_unit))
            });
            // The smallest unit needs no rounding, takes precedence over the others, and can be set dynamically.
            siblings.min_by_key(|(_, its_unit)| (*its_unit != unit, its_unit.factor)).map(|(name, _)| name)
        };
        let name = in_best_unit(stem).or_else(|| in_best_unit(Unit::split(similar?)?.0)).or(similar)?;
        let Some((_, to)) = Unit::split(name).filter(|(_, to)| *to != unit) else { return Some(Self::of(name)) };
        let converted = value.and_then(|text| unit.convert(text.trim().parse().ok()?, to));
        Some(Self { name, value: converted.map_or(SuggestedValue::Unconverted, SuggestedValue::Converted) })
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)?;
        match (self.value, Unit::split(self.name)) {
            (SuggestedValue::Converted(value), _) => write!(f, "={value}"),
            (SuggestedValue::Unconverted, Some((_, unit))) => write!(f, ", with the value in {}", unit.plural),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggestion_keeps_or_converts_the_unit() {
        for (line, expected) in [
            ("log.retention.days=30", "log.retention.ms=2592000000"),
            ("log.retension.days=1", "log.retention.ms=86400000"),
            ("log.retention.days=-1", "log.retention.ms=-1"),
            ("log.retention.seconds=60", "log.retention.ms=60000"),
            ("log.retention.hrs=30", "log.retention.hours"),
            ("log.retention.mins=30", "log.retention.minutes"),
            ("log.retention.gb=1", "log.retention.bytes=1073741824"),
            ("log.retention.mss=1", "log.retention.ms"),
            ("log.retention=30", "log.retention.ms, with the value in milliseconds"),
            ("log.retention.days=9223372036854775807", "log.retention.ms, with the value in milliseconds"),
            ("offsets.retention.ms=120000", "offsets.retention.minutes=2"),
            ("offsets.retention.ms=1000", "offsets.retention.minutes, with the value in minutes"),
        ] {
            let (name, value) = line.split_once('=').unwrap();
            let similar = table::nearest(ResourceType::Broker, name);
            let suggestion = Suggestion::new(ResourceType::Broker, name, Some(value), similar);
            assert_eq!(suggestion.map(|it| it.to_string()).as_deref(), Some(expected), "{line}");
        }
    }
}
