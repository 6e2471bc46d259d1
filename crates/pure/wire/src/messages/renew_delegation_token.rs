//! RenewDelegationToken: renew a delegation token.
//!
//! Source: KIP-48.

use crate::{ErrorCode, Message, codec::Bytes, types::Timestamp};

/// RenewDelegationToken (key 39): renew a delegation token.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 39, versions = "1..=2", flexible = "2+", listeners = "broker, controller")]
pub struct RenewDelegationTokenRequest<'a> {
    /// The HMAC of the token, which identifies it.
    pub hmac: Bytes<'a>,
    /// How long until the token expires, in milliseconds; -1 for the broker's config.
    pub renew_period_ms: i64,
}

/// The answer to [`RenewDelegationTokenRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 39, versions = "1..=2", flexible = "2+")]
pub struct RenewDelegationTokenResponse {
    /// The error, or none.
    pub error_code: ErrorCode,
    /// When the token expires unless it is renewed, in milliseconds since 1970.
    pub expiry_timestamp_ms: Timestamp,
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
}
