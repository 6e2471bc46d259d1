//! The level of `metadata.version`, which decides which metadata records may be written, and in which version.
//!
//! The metadata log itself contains the finalized level. It determines the version of each record that is written, so
//! that every node of the cluster, including Apache Kafka, can read it.
//!
//! Source: Kafka `MetadataVersion`.

use std::fmt;

/// A level of `metadata.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub i16);

/// The names of the levels in Kafka's tools, beginning with the lowest one that Kafka 4 supports.
const NAMES: [&str; 28] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1",
    "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0",
    "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2", "4.5-IV0",
];

/// The levels that brought new metadata, which earlier levels cannot keep.
const WITH_NEW_METADATA: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

impl MetadataVersion {
    /// The name of this feature.
    pub const FEATURE: &'static str = "metadata.version";
    /// The lowest level that Kafka 4 supports.
    pub const MIN: Self = Self(7);
    /// The level of a cluster that is formatted without one, 4.3-IV0. Every release of Milena can join that cluster.
    pub const DEFAULT: Self = Self(30);
    /// The latest stable level, 4.4-IV2.
    pub const LATEST: Self = Self(33);
    /// The latest level that `unstable.feature.versions.enable` permits, 4.5-IV0.
    pub const UNSTABLE: Self = Self(34);
    /// The level from which ACLs can allow an address range, 4.4-IV1.
    pub const ACL_RANGES: Self = Self(32);

    /// The name in Kafka's tools, such as `4.3-IV0`; `None` for a level that they do not have.
    #[must_use]
    pub fn name(self) -> Option<&'static str> {
        let index = usize::try_from(i32::from(self.0) - i32::from(Self::MIN.0)).ok()?;
        NAMES.get(index).copied()
    }

    /// The level of this name, or the last stable one of a release, such as `3.9` or `3.9.1`.
    #[must_use]
    pub fn of_release(release: &str) -> Option<Self> {
        let level = |index| Some(Self(Self::MIN.0 + i16::try_from(index).ok()?));
        if let Some(index) = NAMES.iter().position(|name| *name == release) {
            return level(index);
        }
        let mut numbers = release.splitn(3, '.');
        let series = format!("{}.{}-", numbers.next()?, numbers.next()?);
        NAMES.iter().rposition(|name| name.starts_with(&series)).and_then(level).filter(|level| *level <= Self::LATEST)
    }

    /// Whether a cluster at the level `current` may have metadata that this one cannot keep.
    #[must_use]
    pub fn loses_metadata_of(self, current: Self) -> bool {
        WITH_NEW_METADATA.iter().any(|&level| self.0 < level && level <= current.0)
    }

    /// RegisterBroker has version 2.
    pub(crate) fn has_migration(self) -> bool {
        self >= Self(8)
    }

    /// Users can log in by SCRAM (KIP-900).
    pub(crate) fn has_scram(self) -> bool {
        self >= Self(11)
    }

    /// The log can have delegation tokens.
    pub(crate) fn has_delegation_tokens(self) -> bool {
        self >= Self(14)
    }

    /// Controllers register (KIP-919).
    #[must_use]
    pub fn has_controllers(self) -> bool {
        self >= Self(15)
    }

    /// Replicas are assigned to log directories (KIP-858).
    #[must_use]
    pub fn has_directories(self) -> bool {
        self >= Self(17)
    }

    /// Partitions have eligible leader replicas (KIP-966).
    pub(crate) fn has_elr(self) -> bool {
        self >= Self(23)
    }

    /// Log directories can be cordoned (KIP-1066).
    #[must_use]
    pub fn has_cordoned_dirs(self) -> bool {
        self >= Self(30)
    }

    /// Controllers can be unregistered (KIP-1312).
    #[must_use]
    pub fn has_controller_unregistration(self) -> bool {
        self >= Self(33)
    }

    /// Records can be grouped in a transaction (KIP-868).
    pub(crate) fn has_transactions(self) -> bool {
        self >= Self(13)
    }

    /// Shrinking an ISR increases the leader epoch.
    pub(crate) fn bumps_epoch_on_shrink(self) -> bool {
        self < Self(12)
    }
}

impl fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => write!(f, "{} ({name})", self.0),
            None => self.0.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_have_the_names_that_kafka_shows() {
        for (level, name) in [(7, "3.3-IV3"), (17, "3.7-IV2"), (23, "4.0-IV1"), (30, "4.3-IV0"), (31, "4.4-IV0")] {
            assert_eq!(MetadataVersion(level).name(), Some(name));
        }
        let releases = [("3.3", 7), ("3.7-IV1", 16), ("3.7", 19), ("3.9.2", 21), ("4.3", 30), ("4.4", 33)];
        for (release, level) in releases {
            assert_eq!(MetadataVersion::of_release(release), Some(MetadataVersion(level)), "{release}");
        }
        for release in ["", "3", "3.2", "4.5", "3.", "4.3-IV9"] {
            assert_eq!(MetadataVersion::of_release(release), None, "{release}");
        }
        for level in [i16::MIN, -1, 0, 6, 35, i16::MAX] {
            assert_eq!(MetadataVersion(level).name(), None);
        }
    }
}
