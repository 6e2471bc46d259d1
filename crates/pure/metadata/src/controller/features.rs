//! The features that this version supports, and whether it can run a cluster with given feature levels.
//!
//! They are those of Apache Kafka 4.4: a node whose range lacks a finalized level is refused.
//!
//! Source: Kafka `Feature`, `FeatureControlManager`, `QuorumFeatures`.

use std::fmt;

use crate::{
    MetadataVersion,
    gate::MilenaVersion,
    image::{
        FeaturesImage, SupportedFeatures,
        features::{ELR_VERSION, SHARE_VERSION},
    },
};

/// The supported levels of each feature. `unstable` is `unstable.feature.versions.enable`.
#[must_use]
pub fn supported(unstable: bool) -> SupportedFeatures {
    let latest = if unstable { MetadataVersion::UNSTABLE } else { MetadataVersion::LATEST };
    [
        (MetadataVersion::FEATURE, MetadataVersion::MIN.0..=latest.0),
        ("kraft.version", 0..=1),
        ("group.version", 0..=1),
        ("transaction.version", 0..=2),
        (ELR_VERSION, 0..=1),
        (SHARE_VERSION, 0..=2),
        ("streams.version", 0..=1),
    ]
    .map(|(name, levels)| (name.to_owned(), levels))
    .into()
}

/// The features with which a node registers: those that are [`supported`], and its [`MilenaVersion`].
#[must_use]
pub fn registered(unstable: bool) -> SupportedFeatures {
    supported(unstable).into_iter().chain(MilenaVersion::registered()).collect()
}

/// The levels of the other features with which a new cluster of this `metadata.version` begins.
///
/// Source: Kafka `Feature.defaultLevel`.
pub(super) fn initial(version: MetadataVersion) -> [(&'static str, i16); 5] {
    let since = |level, feature_level| if version >= MetadataVersion(level) { feature_level } else { 0 };
    [
        (ELR_VERSION, since(26, 1)),
        ("group.version", since(22, 1)),
        (SHARE_VERSION, since(28, 1).max(since(31, 2))),
        ("streams.version", since(29, 1)),
        ("transaction.version", since(24, 2)),
    ]
}

/// A feature level that this version does not support.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct UnsupportedLevel {
    /// The feature.
    pub feature: String,
    /// Its finalized level.
    pub level: i16,
    /// The levels that it supports; `None` if it does not know the feature.
    pub supported: Option<std::ops::RangeInclusive<i16>>,
}

impl fmt::Display for UnsupportedLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { feature, level, supported } = self;
        match MetadataVersion(*level) {
            version if feature == MetadataVersion::FEATURE => {
                write!(f, "the cluster's {feature} is {version}")?;
            }
            _ => write!(f, "the cluster's {feature} is {level}")?,
        }
        match supported {
            None => f.write_str(", a feature that this version does not support"),
            Some(levels) if levels.start() == levels.end() => write!(f, "; this version requires {}", levels.start()),
            Some(levels) => write!(f, "; this version requires {} to {}", levels.start(), levels.end()),
        }?;
        if feature == MetadataVersion::FEATURE && *level == MetadataVersion::UNSTABLE.0 {
            f.write_str(" (or set unstable.feature.versions.enable=true)")?;
        }
        Ok(())
    }
}

/// Checks the feature levels of a cluster. A cluster without levels is valid.
///
/// # Errors
/// The first level that this version does not support.
pub fn check(features: &FeaturesImage, unstable: bool) -> Result<(), UnsupportedLevel> {
    let supported = supported(unstable);
    for (feature, level) in features.iter() {
        let levels = supported.get(feature);
        if !levels.is_some_and(|levels| levels.contains(&level)) {
            return Err(UnsupportedLevel { feature: feature.to_owned(), level, supported: levels.cloned() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(level: i16, others: &[(&str, i16)]) -> FeaturesImage {
        FeaturesImage {
            metadata_version: Some(MetadataVersion(level)),
            levels: others.iter().map(|&(name, level)| (name.to_owned(), level)).collect(),
        }
    }

    #[test]
    fn the_levels_from_kafka_3_3_to_4_4_are_supported() {
        let formatted = [
            ("eligible.leader.replicas.version", 1),
            ("group.version", 1),
            ("share.version", 2),
            ("streams.version", 1),
            ("transaction.version", 2),
        ];
        assert_eq!(check(&at(33, &formatted), false), Ok(()));
        assert_eq!(check(&at(30, &[]), true), Ok(()));
        assert_eq!(check(&at(7, &[]), false), Ok(()));
        assert_eq!(check(&at(34, &[]), true), Ok(()));
        assert_eq!(check(&FeaturesImage::default(), false), Ok(()));
    }

    #[test]
    fn any_other_level_is_refused_by_its_name() {
        for (features, unstable, text) in [
            (at(6, &[]), true, "metadata.version is 6; this version requires 7 to 34"),
            (at(34, &[]), false, "metadata.version is 34 (4.5-IV0); this version requires 7 to 33 (or set unstable"),
            (at(35, &[]), true, "metadata.version is 35; this version requires 7 to 34"),
            (at(30, &[("share.version", 3)]), false, "share.version is 3; this version requires 0 to 2"),
            (at(30, &[("kept.secret", 1)]), false, "kept.secret is 1, a feature that this version does not support"),
        ] {
            let error = check(&features, unstable).unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        }
    }
}
