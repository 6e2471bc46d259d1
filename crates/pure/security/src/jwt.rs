//! JSON Web Tokens: their parts, and the rules for their claims.
//!
//! A token never says where its keys are: `jku`, `jwk` and `x5u` are ignored.
//!
//! Source: RFC 7515, RFC 7519, RFC 8725; Kafka `BrokerJwtValidator`, `OAuthBearerUnsecuredValidatorCallbackHandler`.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
pub use protocol::types::Timestamp;
use serde_json::{Map, Value};

/// How long a session lasts at least, if the skew allows it. A client cannot log in twice within a second.
const SESSION_MIN_MS: i64 = 5000;

/// How many characters of a claim a message repeats.
const SHOWN_MAX: usize = 120;

const NO_JWT: &str =
    "the token is not a signed JWT; configure the provider to issue signed JWTs instead of opaque or encrypted tokens";

pub type Claims = Map<String, Value>;

/// A token whose signature has not been checked.
pub struct Jwt {
    pub payload: Payload,
    /// `None` if its algorithm is `none`.
    pub signed: Option<Signed>,
}

/// The claims as they came. Parsed, they can take a hundred times the memory, so that waits until the signature holds.
pub struct Payload(String);

impl Payload {
    /// # Errors
    /// They are not a JSON object with unique names.
    pub fn claims(&self) -> Result<Claims, String> {
        Ok(object(&self.0)?)
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Payload").finish_non_exhaustive()
    }
}

/// A signature, with what it is for.
#[derive(Clone, PartialEq, Eq)]
pub struct Signed {
    pub algorithm: String,
    pub key_id: Option<String>,
    pub text: String,
    pub signature: Vec<u8>,
}

/// Base64 as JOSE has it. Some providers pad it.
#[must_use]
pub fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The first two parts of a token.
#[must_use]
pub fn text_to_sign(header: Claims, claims: Claims) -> String {
    [header, claims].map(|part| encode(Value::Object(part).to_string().as_bytes())).join(".")
}

/// A value from a stranger, for a message.
#[must_use]
pub fn shown(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

fn object(part: &str) -> Result<Claims, &'static str> {
    /// An item can take 300 bytes of memory. The largest tokens list a few thousand groups.
    const ITEMS_MAX: usize = 20_000;
    let is_item = |byte: &&u8| b",[{".contains(byte);
    let json = decode(part).filter(|json| json.iter().filter(is_item).count() <= ITEMS_MAX).ok_or(NO_JWT)?;
    let object: Claims = serde_json::from_slice(&json).map_err(|_| NO_JWT)?;
    // serde_json keeps the last of two `sub` claims, but the provider may have checked only the first.
    match members_kept(&object) == members_written(&json) {
        true => Ok(object),
        false => Err("the token contains a claim or header more than once"),
    }
}

fn members_kept(object: &Claims) -> usize {
    fn within(value: &Value) -> usize {
        match value {
            Value::Object(object) => members_kept(object),
            Value::Array(items) => items.iter().map(within).sum(),
            _ => 0,
        }
    }
    object.len() + object.values().map(within).sum::<usize>()
}

/// In valid JSON, each member has one colon outside of strings.
fn members_written(json: &[u8]) -> usize {
    let (mut bytes, mut is_in_string, mut count) = (json.iter(), false, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b':' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

impl Jwt {
    /// # Errors
    /// Why it is no token. The reason does not repeat it.
    pub fn parse(token: &str) -> Result<Self, String> {
        let parts = token.rsplit_once('.').and_then(|(text, signature)| {
            let (header, payload) = text.split_once('.').filter(|(_, payload)| !payload.contains('.'))?;
            Some((text, header, Payload(payload.to_owned()), decode(signature)?))
        });
        let (text, header, payload, signature) = parts.ok_or(NO_JWT)?;
        let header = object(header)?;
        let key_id = match header.get("kid") {
            None | Some(Value::Null) => None,
            Some(id) => Some(id.as_str().ok_or("the token's key ID is not a string")?.to_owned()),
        };
        if header.contains_key("crit") {
            return Err("the token has critical headers, which Milena does not support".to_owned());
        }
        let signed = match header.get("alg").and_then(Value::as_str).ok_or("the token does not specify an algorithm")? {
            "none" if signature.is_empty() => None,
            algorithm => Some(Signed { algorithm: algorithm.to_owned(), key_id, text: text.to_owned(), signature }),
        };
        Ok(Self { payload, signed })
    }
}

/// A time in a token, in milliseconds.
///
/// # Errors
/// The claim is there, but no time.
pub fn time(claims: &Claims, name: &str) -> Result<Option<i64>, String> {
    // As in Kafka, null counts as absent, and only `nbf` may be before 1970.
    let is_valid = |seconds: &f64| *seconds >= 0.0 || name == "nbf";
    let read = |value: &Value| value.as_f64().filter(is_valid).map(|seconds| (seconds * 1e3) as i64);
    claims
        .get(name)
        .filter(|value| !value.is_null())
        .map(|value| read(value).ok_or_else(|| format!("the {name} claim is not a valid timestamp")))
        .transpose()
}

/// A value, and the config that has set it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Set<T> {
    pub value: T,
    pub by: &'static str,
}

/// A claim with the name of the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameClaim {
    /// Several names for a nested claim.
    pub path: Vec<String>,
    pub prefix: String,
}

/// Which tokens a listener takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    pub issuer: Option<Set<String>>,
    /// `None` takes any. If the list is empty, a token must have none.
    pub audiences: Option<Set<Vec<String>>>,
    pub needs_issue_time: bool,
    /// Whether `typ` or `token_type` must be `Bearer`.
    pub needs_type: bool,
    /// The claim with the scopes, and those that it must have.
    pub scopes: Set<(String, Vec<String>)>,
    pub skew_ms: i64,
    /// The first that a token has counts.
    pub names: Set<Vec<NameClaim>>,
}

/// The texts of a claim that has one, or a list.
fn texts(value: Option<&Value>) -> impl Iterator<Item = &str> {
    let all = value.map_or(&[][..], |value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
    all.iter().filter_map(Value::as_str)
}

impl Set<Vec<NameClaim>> {
    /// The user name in a token.
    ///
    /// # Errors
    /// It has none, or one that is unsafe as a principal.
    pub fn user(&self, claims: &Claims) -> Result<String, String> {
        let Set { value: names, by } = self;
        let name = |NameClaim { path, prefix }: &NameClaim| {
            let (first, inner) = path.split_first()?;
            let name = match inner.iter().try_fold(claims.get(first)?, |value, name| value.get(name))? {
                Value::String(name) => name.clone(),
                Value::Number(number) => number.to_string(),
                _ => return None,
            };
            (!name.trim_matches(' ').is_empty()).then(|| format!("{prefix}{name}"))
        };
        match names.iter().find_map(name) {
            Some(name) if name.chars().any(char::is_control) => {
                Err("the token's user name contains control characters".to_owned())
            }
            // Kafka would drop them, and Strimzi would not. Whoever can edit the claim must not become another user.
            Some(name) if name.trim_matches(' ') != name => {
                Err(format!("the token's user name \"{name}\" has leading or trailing spaces"))
            }
            Some(name) => Ok(name),
            None => {
                let paths = names.iter().map(|name| name.path.join(".")).collect::<Vec<_>>();
                Err(format!("the token has no user name in the claim {}; see {by}", paths.join(" or ")))
            }
        }
    }
}

impl Rules {
    /// The user, and when the session ends.
    ///
    /// # Errors
    /// Why the token is refused, with the config.
    pub fn check(&self, claims: &Claims, now: Timestamp) -> Result<(String, Timestamp), String> {
        let has = |what: &str, claim: &str| match claims.get(claim) {
            Some(value) => format!("the token {what} {}", shown(value)),
            None => format!("the token has no {claim} claim"),
        };
        if let Some(Set { value, by }) = &self.issuer
            && claims.get("iss").and_then(Value::as_str) != Some(value)
        {
            return Err(format!("{}, but {by} is \"{value}\"", has("is from the issuer", "iss")));
        }
        if let Some(Set { value, by }) = &self.audiences {
            let (own, has) = (claims.get("aud"), has("is for the audience", "aud"));
            if value.is_empty() && own.is_some() {
                return Err(format!("{has}, but {by} is not set"));
            }
            if !value.is_empty() && !texts(own).any(|own| value.iter().any(|expected| expected == own)) {
                return Err(format!("{has}, but {by} is \"{}\"", value.join(",")));
            }
        }
        let kind = if claims.contains_key("typ") { "typ" } else { "token_type" };
        if self.needs_type && claims.get(kind).and_then(Value::as_str) != Some("Bearer") {
            let has = if claims.contains_key(kind) { has("has the type", kind) } else { has("", "typ") };
            return Err(format!("{has}, but oauth.check.access.token.type requires \"Bearer\""));
        }
        let Set { value: (claim, needed), by } = &self.scopes;
        let is_granted = |scope: &&String| texts(claims.get(claim)).any(|own| own == *scope);
        if let Some(scope) = needed.iter().find(|scope| !is_granted(scope)) {
            return Err(format!("the token lacks the scope {scope}, which {by} requires"));
        }
        let user = self.names.user(claims)?;
        let ends_at = self.end(claims, now.0).map_err(|reason| format!("the token for {user} {reason}"))?;
        Ok((user, ends_at))
    }

    fn end(&self, claims: &Claims, now: i64) -> Result<Timestamp, String> {
        let time = |name| time(claims, name).map_err(|reason| format!("is not valid: {reason}"));
        let expiry = time("exp")?.ok_or("has no exp claim")?;
        let last = expiry.saturating_add(self.skew_ms);
        if last <= now {
            return Err(format!("expired {} s ago; renew it or check for clock skew", (now - expiry) / 1000));
        }
        if let Some(begin) = time("nbf")?.filter(|begin| *begin > now.saturating_add(self.skew_ms)) {
            return Err(format!("is not valid for another {} s; check for clock skew", (begin - now) / 1000));
        }
        if time("nbf")?.is_some_and(|begin| begin > expiry) {
            return Err("expires before it becomes valid".to_owned());
        }
        match time("iat")? {
            None if self.needs_issue_time => Err("has no iat claim".to_owned()),
            Some(issued) if issued > expiry => Err("expired before it was issued".to_owned()),
            _ => Ok(Timestamp(expiry.max(last.min(now + SESSION_MIN_MS)))),
        }
    }
}
