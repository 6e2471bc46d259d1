//! ExpireDelegationToken: expire a delegation token, or change when it expires.
//!
//! Source: KIP-48.

use crate::{ErrorCode, Message, codec::Bytes, types::Timestamp};

/// ExpireDelegationToken (key 40): expire a delegation token, or change when it expires.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 40, versions = "1..=2", flexible = "2+", listeners = "broker, controller")]
pub struct ExpireDelegationTokenRequest<'a> {
    /// The HMAC of the token, which identifies it.
    pub hmac: Bytes<'a>,
    /// How long until the token expires, in milliseconds; negative to expire it now.
    pub expiry_time_period_ms: i64,
}

/// The answer to [`ExpireDelegationTokenRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 40, versions = "1..=2", flexible = "2+")]
pub struct ExpireDelegationTokenResponse {
    /// The error, or none.
    pub error_code: ErrorCode,
    /// When the token expires unless it is renewed, in milliseconds since 1970.
    pub expiry_timestamp_ms: Timestamp,
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
}
