//! ID token validation, as in section 3.1.3.7 of OpenID Connect Core.

use ring::hmac;
use security::{
    Secret,
    jwt::{self, Claims, Jwt, NameClaim, Rules, Set, Signed},
    sasl::Failure,
};
use serde_json::Value;

use super::{Client, ISSUER_CONFIG, Metadata};
use crate::now_ms;

const CLIENT_CONFIG: &str = "milena.web.oidc.client.id";
const CLOCK_SKEW_MS: i64 = 30_000;

/// An ID token that the provider has issued to this client.
pub struct IdToken {
    pub text: Secret,
    pub claims: Claims,
    pub subject: String,
    pub(super) expires_at_ms: i64,
}

fn invalid(reason: impl std::fmt::Display) -> Failure {
    Failure::Refused(format!("the ID token is invalid: {reason}"))
}

impl IdToken {
    pub(super) async fn validate(text: Secret, client: &Client, provider: &Metadata) -> Result<Self, Failure> {
        let Jwt { payload, signed } = Jwt::parse(text.reveal()).map_err(invalid)?;
        let signed = signed.ok_or_else(|| invalid("it is not signed"))?;
        if !is_signed_with_secret(&signed, client) && !provider.keys.knows(&signed) {
            provider.keys.check_anew(&signed).await.map_err(|failure| match failure {
                Failure::Refused(reason) => invalid(reason),
                unavailable @ Failure::Unavailable(_) => unavailable,
            })?;
        }
        let claims = payload.claims().map_err(invalid)?;
        let subject = NameClaim { path: vec!["sub".to_owned()], prefix: String::new() };
        let rules = Rules {
            issuer: Some(Set { value: provider.issuer.clone(), by: ISSUER_CONFIG }),
            audiences: Some(Set { value: vec![client.id.clone()], by: CLIENT_CONFIG }),
            needs_issue_time: true,
            needs_type: false,
            scopes: Set { value: <_>::default(), by: "" },
            skew_ms: CLOCK_SKEW_MS,
            names: Set { value: vec![subject], by: "OpenID Connect Core" },
        };
        let (subject, expires_at) = rules.check(&claims, jwt::Timestamp(now_ms())).map_err(invalid)?;
        let token = Self { text, claims, subject, expires_at_ms: expires_at.0 };
        let has_other_audiences = token.claims["aud"].as_array().is_some_and(|all| all.len() > 1);
        if has_other_audiences || token.claims.contains_key("azp") {
            token.expect("azp", &client.id)?;
        }
        Ok(token)
    }

    pub(super) fn expect(&self, claim: &str, expected: &str) -> Result<(), Failure> {
        match self.claims.get(claim).and_then(Value::as_str) == Some(expected) {
            true => Ok(()),
            false => Err(invalid(format!("its {claim} claim does not match this login"))),
        }
    }
}

/// A provider may sign with the client secret instead of a published key.
fn is_signed_with_secret(signed: &Signed, client: &Client) -> bool {
    let algorithm = match &*signed.algorithm {
        "HS256" => hmac::HMAC_SHA256,
        "HS384" => hmac::HMAC_SHA384,
        "HS512" => hmac::HMAC_SHA512,
        _ => return false,
    };
    client.secret.as_ref().is_some_and(|secret| {
        let key = hmac::Key::new(algorithm, secret.reveal().as_bytes());
        hmac::verify(&key, signed.text.as_bytes(), &signed.signature).is_ok()
    })
}
