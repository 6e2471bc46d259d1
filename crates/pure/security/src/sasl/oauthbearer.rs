//! OAUTHBEARER: the client sends a token of its identity provider.
//!
//! A refusal takes two steps: the server sends a status, and fails the login after the client's next message.
//!
//! Source: RFC 7628; Kafka `OAuthBearerSaslServer`, `OAuthBearerClientInitialResponse`.

use protocol::types::Timestamp;

use super::{Admitted, Question, Refusal, Step};
use crate::{
    jwt::{Jwt, Payload},
    oauth::Validation,
};

const SEPARATOR: char = '\x01';

/// What a client answers to a status.
pub(crate) const ACKNOWLEDGEMENT: [u8; 1] = [SEPARATOR as u8];

/// The message of a client.
pub(crate) fn message(token: &[u8], extensions: &[(String, String)]) -> Vec<u8> {
    let extensions: String = extensions.iter().map(|(name, value)| format!("{name}={value}{SEPARATOR}")).collect();
    [b"n,,\x01auth=Bearer ", token, &ACKNOWLEDGEMENT, extensions.as_bytes(), &ACKNOWLEDGEMENT].concat()
}

/// The authorization id, which may be empty, and the token. Extensions are ignored.
fn read(message: &[u8]) -> Option<(&str, &str)> {
    let (header, pairs) = std::str::from_utf8(message).ok()?.split_once(SEPARATOR)?;
    let id = header.strip_prefix("n,")?.strip_suffix(',')?;
    let id = if id.is_empty() { id } else { id.strip_prefix("a=")? };
    let mut pairs = pairs.strip_suffix("\x01\x01")?.split(SEPARATOR);
    let (scheme, token) = pairs.find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| (id, token.trim_start_matches(' ')))
}

/// A token whose signature is being checked.
#[derive(Debug)]
pub(super) struct Begun {
    authorization_id: String,
    payload: Payload,
}

impl Begun {
    /// Returns the question about the signature, unless the listener takes tokens without one.
    pub(super) fn new(message: &[u8], validation: &Validation) -> Result<(Self, Option<Question>), Step> {
        let (id, token) = read(message).ok_or_else(|| Step::Refuse(Refusal::hidden("invalid OAUTHBEARER message")))?;
        let Jwt { payload, signed } = Jwt::parse(token).map_err(Step::InvalidToken)?;
        let refuse = |reason: &str| Err(Step::InvalidToken(reason.to_owned()));
        match (&validation.key_set, signed) {
            (Some(keys), None) => refuse(&format!("the token is not signed, but {} is set", keys.endpoint.config)),
            (None, Some(_)) => refuse("the token is signed, but sasl.oauthbearer.jwks.endpoint.url is not set"),
            (_, signed) => Ok((Self { authorization_id: id.to_owned(), payload }, signed.map(Question::Signature))),
        }
    }

    pub(super) fn finish(self, validation: &Validation, now: Timestamp) -> Step {
        match self.payload.claims().and_then(|claims| validation.rules.check(&claims, now)) {
            Err(reason) => Step::InvalidToken(reason),
            Ok((user, _)) if !self.authorization_id.is_empty() && self.authorization_id != user => {
                Step::Refuse(Refusal::of_impostor(&user))
            }
            Ok((user, ends_at)) => Step::Done(Admitted { ends_at: Some(ends_at), ..Admitted::user(user) }),
        }
    }
}
