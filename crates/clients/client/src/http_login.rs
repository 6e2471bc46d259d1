//! A client's cluster credentials, for the HTTP listener of a Milena node.

use security::{
    Credentials, Secret,
    credentials::Source,
    sasl::{Failure, Question},
};

/// The current OAuth token. `None` for other kinds of credentials.
///
/// # Errors
/// The identity provider is unavailable, or rejects the client.
pub async fn bearer_token(credentials: &Credentials) -> Result<Option<Secret>, Failure> {
    if !matches!(credentials.source, Source::Provider(_)) {
        return Ok(None);
    }
    let token = identity::Session::new(credentials, "").answer(Question::Token).await?;
    Ok(Some(String::from_utf8_lossy(&token).into_owned().into()))
}
