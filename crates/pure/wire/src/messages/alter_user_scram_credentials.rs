//! AlterUserScramCredentials: set and delete SCRAM credentials.
//!
//! Source: KIP-554.

use crate::{ErrorCode, Message, codec::Bytes, types::Str};

/// AlterUserScramCredentials (key 51): set and delete SCRAM credentials.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 51, versions = "0", flexible = "0+", listeners = "broker, controller")]
pub struct AlterUserScramCredentialsRequest<'a> {
    /// The credentials to delete.
    pub deletions: Vec<ScramCredentialDeletion<'a>>,
    /// The credentials to set.
    pub upsertions: Vec<ScramCredentialUpsertion<'a>>,
}

/// One credential to delete.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ScramCredentialDeletion<'a> {
    /// The name of the user.
    pub name: Str<'a>,
    /// 0 unknown, 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
    pub mechanism: i8,
}

/// One credential to set.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ScramCredentialUpsertion<'a> {
    /// The name of the user.
    pub name: Str<'a>,
    /// 0 unknown, 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
    pub mechanism: i8,
    /// The number of hash iterations.
    pub iterations: i32,
    /// The salt.
    pub salt: Bytes<'a>,
    /// The salted and hashed password.
    pub salted_password: Bytes<'a>,
}

/// The answer to [`AlterUserScramCredentialsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 51, versions = "0", flexible = "0+")]
pub struct AlterUserScramCredentialsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The result for each user.
    pub results: Vec<AlterUserScramCredentialsResult<'a>>,
}

/// The result for one user.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterUserScramCredentialsResult<'a> {
    /// The name of the user.
    pub user: Str<'a>,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
}
