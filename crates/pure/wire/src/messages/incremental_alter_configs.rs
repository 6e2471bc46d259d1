//! IncrementalAlterConfigs: change single configs of a resource.
//!
//! Source: KIP-339, KIP-412.

use crate::{ErrorCode, Message, types::Str};

/// IncrementalAlterConfigs (key 44): change single configs of a resource.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 44, versions = "0..=1", flexible = "1+", listeners = "broker, controller")]
pub struct IncrementalAlterConfigsRequest<'a> {
    /// The resources.
    pub resources: Vec<AlterConfigsResource<'a>>,
    /// Whether only to check, and to change nothing.
    pub validate_only: bool,
}

/// One config and its new value.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterableConfig<'a> {
    /// The name of the config.
    pub name: Str<'a>,
    /// 0 set, 1 delete, 2 append to a list, 3 subtract from a list.
    pub config_operation: i8,
    /// The value; null to remove it.
    #[field(nullable, default = Some(Default::default()))]
    pub value: Option<Str<'a>>,
}

/// The configs of one resource.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterConfigsResource<'a> {
    /// The kind of resource: 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group.
    pub resource_type: i8,
    /// The name of the resource.
    pub resource_name: Str<'a>,
    /// The configs.
    pub configs: Vec<AlterableConfig<'a>>,
}

/// The answer to [`IncrementalAlterConfigsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 44, versions = "0..=1", flexible = "1+")]
pub struct IncrementalAlterConfigsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The result for each resource.
    pub responses: Vec<AlterConfigsResourceResponse<'a>>,
}

/// The result for one resource.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterConfigsResourceResponse<'a> {
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
    /// The kind of resource: 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group.
    pub resource_type: i8,
    /// The name of the resource.
    pub resource_name: Str<'a>,
}
