//! Delegation tokens. Requests identify a token by its HMAC, which is also its password, so users give its id instead.

use client::{Admin, admin::DelegationToken};
use protocol::types::Timestamp;
use security::sasl::scram::Hash;
use tools_common::{Error, Guard};

use crate::user;

#[derive(Debug, thiserror::Error)]
pub enum TokenGuard {
    /// Omits the id, because people paste the password by mistake.
    #[error("no token with this ID is visible to this user; see `milena token list`")]
    UnknownId,
}

impl Guard for TokenGuard {}

/// Extends a token by a period from now, or by the brokers' default. Returns the new expiry time.
pub async fn renew(admin: &Admin, id: &str, period_ms: Option<i64>) -> Result<Timestamp, Error> {
    Ok(admin.renew_token(&find(admin, id).await?, period_ms).await?)
}

/// Expires a token after a period, or immediately. Returns the new expiry time.
pub async fn expire(admin: &Admin, id: &str, period_ms: Option<i64>) -> Result<Timestamp, Error> {
    Ok(admin.expire_token(&find(admin, id).await?, period_ms).await?)
}

async fn find(admin: &Admin, id: &str) -> Result<DelegationToken, Error> {
    Ok(admin.tokens().await?.into_iter().find(|token| token.id == id).ok_or(TokenGuard::UnknownId)?)
}

/// The properties of a client that authenticates with the token. They contain its password.
#[must_use]
pub fn client_properties(token: &DelegationToken, uses_tls: bool) -> [String; 3] {
    let password = token.password();
    let options = [("username", token.id.as_str()), ("password", password.reveal()), ("tokenauth", "true")];
    user::client_properties(Hash::Sha512, &options, uses_tls)
}
