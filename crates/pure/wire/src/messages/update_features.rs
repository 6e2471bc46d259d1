//! UpdateFeatures: set the levels of features.
//!
//! Source: KIP-584, KIP-778.

use crate::{ErrorCode, Message, types::Str};

/// UpdateFeatures (key 57): set the levels of features.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 57, versions = "0..=2", flexible = "0+", listeners = "broker, controller")]
pub struct UpdateFeaturesRequest<'a> {
    /// How long to wait for it to be done, in milliseconds.
    #[field(default = 60000)]
    pub timeout_ms: i32,
    /// The levels to set.
    pub feature_updates: Vec<FeatureUpdateKey<'a>>,
    /// Whether only to check, and to change nothing.
    #[field(versions = "1+")]
    pub validate_only: bool,
}

/// The level to set for one feature.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct FeatureUpdateKey<'a> {
    /// The name of the feature.
    pub feature: Str<'a>,
    /// The new level; below 1 turns the feature off.
    pub max_version_level: i16,
    /// Whether the level may be lowered. Version 1 has the upgrade type instead.
    #[field(versions = "0")]
    pub allow_downgrade: bool,
    /// 1 upgrades only, 2 also downgrades that lose nothing, 3 also downgrades that lose metadata.
    #[field(versions = "1+", default = 1)]
    pub upgrade_type: i8,
}

/// The answer to [`UpdateFeaturesRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 57, versions = "0..=2", flexible = "0+")]
pub struct UpdateFeaturesResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
    /// The result for each feature.
    #[field(versions = "0..=1", ignorable)]
    pub results: Vec<UpdatableFeatureResult<'a>>,
}

/// The result for one feature.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct UpdatableFeatureResult<'a> {
    /// The name of the feature.
    pub feature: Str<'a>,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
}
