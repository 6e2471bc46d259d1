//! UnregisterController: remove a controller permanently.
//!
//! Source: KIP-1312.

use crate::{ErrorCode, Message, types::Str};

/// UnregisterController (key 94): remove a controller permanently.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 94, versions = "0", flexible = "0+", listeners = "broker, controller")]
pub struct UnregisterControllerRequest {
    /// The `node.id` of the controller.
    pub controller_id: i32,
}

/// The answer to [`UnregisterControllerRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 94, versions = "0", flexible = "0+")]
pub struct UnregisterControllerResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
}
