//! PLAIN: the client sends its name and its password.
//!
//! Source: RFC 4616; Kafka `PlainSaslServer`.

use subtle::ConstantTimeEq as _;

use super::{Accounts, Admitted, Refusal, Step};

/// The message of a client.
pub(crate) fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

pub(super) fn check(message: &[u8], accounts: &dyn Accounts) -> Result<Step, Refusal> {
    let parts: Vec<&str> = std::str::from_utf8(message).map(|text| text.split('\0').collect()).unwrap_or_default();
    let [authorization_id, user, password] = parts[..] else {
        return Err(Refusal::hidden("invalid PLAIN message"));
    };
    if user.is_empty() || password.is_empty() {
        return Err(Refusal::with_client_message(
            if user.is_empty() {
                "Authentication failed: username not specified"
            } else {
                "Authentication failed: password not specified"
            },
            "the user name or password is empty",
        ));
    }
    // Compares something in any case, so that the time does not show which users exist.
    let known = accounts.password(user);
    let expected = known.as_deref().unwrap_or_default();
    // Java reads properties as Latin-1. So this is what a client sends if its file has the password in UTF-8.
    let in_java: String = expected.bytes().map(char::from).collect();
    let is = |expected: &str| expected.as_bytes().ct_eq(password.as_bytes());
    let is_right = bool::from(is(expected) | is(&in_java));
    if !is_right || known.is_none() {
        let reason = if known.is_none() { "unknown user" } else { "invalid password for" };
        return Err(Refusal::with_client_message(
            "Authentication failed: Invalid username or password",
            format!("{reason} {user}"),
        ));
    }
    if !authorization_id.is_empty() && authorization_id != user {
        return Err(Refusal::of_impostor(user));
    }
    Ok(Step::Done(Admitted::user(user.to_owned())))
}
