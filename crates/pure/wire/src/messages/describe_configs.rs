//! DescribeConfigs: configs, their values and where these come from.
//!
//! Source: KIP-133, KIP-226, KIP-569.

use crate::{ErrorCode, Message, codec::Bytes, types::Str};

/// DescribeConfigs (key 32): configs, their values and where these come from.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 32, versions = "1..=4", flexible = "4+", listeners = "broker, controller")]
pub struct DescribeConfigsRequest<'a> {
    /// The resources.
    pub resources: Vec<DescribeConfigsResource<'a>>,
    /// Whether to also return the values that the effective one overrides.
    pub include_synonyms: bool,
    /// Whether to return the documentation of each config.
    #[field(versions = "3+")]
    pub include_documentation: bool,
    /// Milena's own: the [sections](crate::status::Sections) of its status that a node returns with its own configs.
    #[field(versions = "4+", tag = 20000, ignorable)]
    pub status_sections: i32,
    /// Milena's own: asks whether the results have every change that is older than this. -1 does not ask.
    #[field(versions = "4+", default = -1, tag = 20001, ignorable)]
    pub max_metadata_age_ms: i64,
}

/// The configs of one resource to return.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeConfigsResource<'a> {
    /// The kind of resource: 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group.
    pub resource_type: i8,
    /// The name of the resource.
    pub resource_name: Str<'a>,
    /// The configs to return; null for all.
    #[field(nullable, default = Some(Default::default()))]
    pub configuration_keys: Option<Vec<Str<'a>>>,
}

/// The answer to [`DescribeConfigsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 32, versions = "1..=4", flexible = "4+")]
pub struct DescribeConfigsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The resources, with their configs.
    pub results: Vec<DescribeConfigsResult<'a>>,
}

/// One of the places that set a config, with its value.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeConfigsSynonym<'a> {
    /// The name of the config in that place.
    pub name: Str<'a>,
    /// The value; null if it is secret.
    #[field(nullable, default = Some(Default::default()))]
    pub value: Option<Str<'a>>,
    /// Where the value comes from; numbers as in [`DescribeConfigsResourceResult::config_source`].
    pub source: i8,
}

/// One config.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeConfigsResourceResult<'a> {
    /// The name of the config.
    pub name: Str<'a>,
    /// The value; null if it is secret, or if there is none.
    #[field(nullable, default = Some(Default::default()))]
    pub value: Option<Str<'a>>,
    /// Whether the config is read-only.
    pub read_only: bool,
    /// Where the value comes from: 1 topic, 2 broker, 3 default of all brokers, 4 file of the broker, 5 default, 6
    /// logger, 7 client metrics, 8 group; 0 unknown.
    #[field(default = -1, ignorable)]
    pub config_source: i8,
    /// Whether the value is secret, and therefore not returned.
    pub is_sensitive: bool,
    /// All places that set the config, the effective one first.
    #[field(ignorable)]
    pub synonyms: Vec<DescribeConfigsSynonym<'a>>,
    /// 1 boolean, 2 string, 3 int, 4 short, 5 long, 6 double, 7 list, 8 class, 9 password; 0 unknown.
    #[field(versions = "3+", ignorable)]
    pub config_type: i8,
    /// The documentation of the config; null if not requested.
    #[field(versions = "3+", nullable, default = Some(Default::default()), ignorable)]
    pub documentation: Option<Str<'a>>,
}

/// The configs of one resource.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeConfigsResult<'a> {
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
    /// The kind of resource: 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group.
    pub resource_type: i8,
    /// The name of the resource.
    pub resource_name: Str<'a>,
    /// The configs.
    pub configs: Vec<DescribeConfigsResourceResult<'a>>,
    /// Milena's own: an encoded [`StatusReport`](crate::status::StatusReport); empty if not requested.
    #[field(versions = "4+", tag = 20000, ignorable)]
    pub node_status: Bytes<'a>,
    /// Milena's own: the broker has not confirmed `max_metadata_age_ms` yet. It tries to, so ask it again.
    #[field(versions = "4+", tag = 20001, ignorable)]
    pub may_be_stale: bool,
}
