//! The unit that the last word of a config's name stands for.

/// What a unit measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dimension {
    /// A duration.
    Time,
    /// An amount of data.
    Size,
}

/// A unit of time or size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unit {
    /// Its name in a sentence.
    pub plural: &'static str,
    /// What it measures.
    pub dimension: Dimension,
    /// How many milliseconds or bytes it has.
    pub factor: i64,
}

/// Includes words that no config uses, but that people guess. The first of each row is the plural.
const UNITS: [(&[&str], Dimension, i64); 10] = [
    (&["milliseconds", "ms", "millis"], Dimension::Time, 1),
    (&["seconds", "second", "secs", "sec", "s"], Dimension::Time, 1000),
    (&["minutes", "minute", "mins", "min"], Dimension::Time, 60_000),
    (&["hours", "hour", "hrs", "hr", "h"], Dimension::Time, 3_600_000),
    (&["days", "day", "d"], Dimension::Time, 86_400_000),
    (&["weeks", "week", "w"], Dimension::Time, 604_800_000),
    (&["bytes", "byte"], Dimension::Size, 1),
    (&["kilobytes", "kb", "kib", "kbytes"], Dimension::Size, 1 << 10),
    (&["megabytes", "mb", "mib", "mbytes"], Dimension::Size, 1 << 20),
    (&["gigabytes", "gb", "gib", "gbytes"], Dimension::Size, 1 << 30),
];

impl Unit {
    /// Splits a name such as `log.retention.hours` into its stem and its unit.
    pub fn split(name: &str) -> Option<(&str, Self)> {
        // `bytes.per.second` is a rate.
        let (stem, word) = name.rsplit_once(['.', '_', '-']).filter(|(stem, _)| !stem.ends_with(".per"))?;
        let (words, dimension, factor) =
            UNITS.into_iter().find(|(words, ..)| words.iter().any(|known| known.eq_ignore_ascii_case(word)))?;
        Some((stem, Self { plural: words[0], dimension, factor }))
    }

    /// The same amount in another unit, unless that needs rounding. Negative values mean "unlimited" in any unit.
    pub fn convert(self, value: i64, to: Self) -> Option<i64> {
        let base = value.checked_mul(self.factor).filter(|_| self.dimension == to.dimension)?;
        if value < 0 { Some(value) } else { (base % to.factor == 0).then_some(base / to.factor) }
    }
}
