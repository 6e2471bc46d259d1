//! How a client or a node gets its token.
//!
//! Source: RFC 6749, RFC 7523; Kafka `DefaultJwtRetriever`, `ClientCredentialsRequestFormatterFactory`,
//! `ExpiringCredentialRefreshingLogin`; Strimzi `JaasClientOauthLoginCallbackHandler`.

use std::path::PathBuf;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{Class, Endpoint, LOGIN_HANDLER, Place, RETRIEVER, VALIDATOR, strimzi};
use crate::{
    Secret,
    jwt::Claims,
    settings::{SettingError, Settings, wrong},
};

const ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
const ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

#[derive(Clone, Debug, PartialEq)]
pub struct Retrieval {
    pub grant: Grant,
    /// Names and values that go to the broker with the token.
    pub extensions: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Grant {
    /// Somebody else gets the token.
    Ready(Material),
    /// The client makes a token without a signature.
    Unsigned {
        claims: Claims,
        seconds: u32,
    },
    Requested(Box<TokenRequest>),
}

/// A credential in a config, or in a file that is read for each use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Material {
    Given(Secret),
    File(PathBuf),
}

impl Material {
    /// The option `<name>.location`, or else `name`.
    pub(super) fn read(settings: Settings<'_>, name: &str) -> Option<Self> {
        let file = settings.get(&format!("{name}.location")).map(|path| Self::File(path.into()));
        file.or_else(|| Some(Self::Given(settings.get(name)?.into())))
    }
}

/// A request to the provider's token endpoint.
#[derive(Clone, Debug, PartialEq)]
pub struct TokenRequest {
    pub endpoint: Endpoint,
    /// What follows `Authorization: Basic`.
    pub basic: Option<Secret>,
    /// The encoded form, without the assertion.
    pub form: String,
    /// With the name of its field.
    pub assertion: Option<(&'static str, Assertion)>,
    pub refresh: Refresh,
    pub backoff_ms: (u64, u64),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Assertion {
    Ready(Material),
    Signed(Signing),
}

/// How a client signs its own assertion.
#[derive(Clone, Debug, PartialEq)]
pub struct Signing {
    /// `RS256` or `ES256`.
    pub algorithm: String,
    pub key: PathBuf,
    pub passphrase: Option<Secret>,
    pub claims: Claims,
    /// JSON with `header` and `payload`, which replace those claims.
    pub template: Option<PathBuf>,
    /// For how many seconds it is valid before and after its making.
    pub seconds: (u32, u32),
    pub has_id: bool,
}

/// When a token is renewed: `sasl.login.refresh.*`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Refresh {
    factor: f64,
    jitter: f64,
    period_min_ms: u64,
    buffer_ms: u64,
    /// A token counts as expired after so long, whatever it says.
    pub life_max_ms: u64,
}

impl Refresh {
    fn read(settings: Settings<'_>) -> Result<Self, SettingError> {
        let ms = |name: &str| Ok(settings.number::<u32>(name)?.map(|seconds| u64::from(seconds) * 1000));
        let (factor, jitter) = ("sasl.login.refresh.window.factor", "sasl.login.refresh.window.jitter");
        let refresh = Self {
            factor: settings.number(factor)?.unwrap_or(0.8),
            jitter: settings.number(jitter)?.unwrap_or(0.05),
            period_min_ms: ms("sasl.login.refresh.min.period.seconds")?.unwrap_or(60_000),
            buffer_ms: ms("sasl.login.refresh.buffer.seconds")?.unwrap_or(300_000),
            life_max_ms: ms("oauth.max.token.expiry.seconds")?.filter(|ms| *ms > 0).unwrap_or(u64::MAX),
        };
        match (0.5..=1.0).contains(&refresh.factor) && (0.0..=0.25).contains(&refresh.jitter) {
            true => Ok(refresh),
            false => wrong(format!("{factor} must be between 0.5 and 1, and {jitter} between 0 and 0.25")),
        }
    }

    /// After how long to renew a token that is good for `life_ms`. `chance` is from 0 to 1.
    #[must_use]
    pub fn after_ms(&self, life_ms: u64, chance: f64) -> u64 {
        let usual = (life_ms as f64 * (self.factor + self.jitter * chance).min(1.0)) as u64;
        match life_ms.checked_sub(self.buffer_ms).filter(|latest| *latest >= self.period_min_ms) {
            Some(latest) => usual.clamp(self.period_min_ms, latest),
            None => usual,
        }
    }
}

/// A value in a form, as Java's `URLEncoder` writes it.
#[must_use]
pub fn form_encoded(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b' ');
    utf8_percent_encode(text, ENCODED).to_string().replace(' ', "+")
}

fn form<'a>(fields: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let fields = fields.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", form_encoded(value?))));
    fields.collect::<Vec<_>>().join("&")
}

/// RFC 6749 encodes both parts first, but Kafka only if it is told to.
pub(super) fn basic(id: &str, secret: &str, encodes: bool) -> Secret {
    let parts = [id, secret].map(|part| if encodes { form_encoded(part) } else { part.to_owned() });
    STANDARD.encode(parts.join(":")).into()
}

impl Retrieval {
    /// # Errors
    /// The settings are wrong, or do not say where the token comes from.
    pub fn read(settings: Settings<'_>) -> Result<Self, SettingError> {
        settings.class(VALIDATOR)?;
        let has = |prefix| settings.with_prefix(prefix).next().is_some();
        let (grant, prefix) = match settings.class(LOGIN_HANDLER)? {
            Some(Class::Strimzi) => (of_strimzi(settings)?, strimzi::EXTENSION),
            Some(Class::Unsecured) => (unsigned(settings)?, "unsecuredLoginExtension_"),
            None if has("oauth.token.") || has("oauth.access.") => (of_strimzi(settings)?, strimzi::EXTENSION),
            None if has("unsecuredLogin") => (unsigned(settings)?, "unsecuredLoginExtension_"),
            _ => (of_kafka(settings)?, "extension_"),
        };
        let is_valid = |(name, value): (&str, &str)| {
            let is_name = !name.is_empty() && name != "auth" && name.bytes().all(|byte| byte.is_ascii_alphabetic());
            is_name && !value.is_empty() && value.bytes().all(|it| it.is_ascii_graphic() || it.is_ascii_whitespace())
        };
        if !settings.with_prefix(prefix).all(is_valid) {
            return wrong(format!("{prefix}NAME options require an alphabetic name and an ASCII value"));
        }
        let extensions = settings.with_prefix(prefix).map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Self { grant, extensions: extensions.collect() })
    }
}

fn requested(
    settings: Settings<'_>,
    endpoint: Endpoint,
    (basic, form): (Option<Secret>, String),
    assertion: Option<(&'static str, Assertion)>,
) -> Result<Grant, SettingError> {
    let (refresh, backoff_ms) = (Refresh::read(settings)?, settings.backoff_ms("sasl.login")?);
    Ok(match endpoint.place {
        Place::File(path) => Grant::Ready(Material::File(path)),
        Place::Http(_) => {
            Grant::Requested(TokenRequest { endpoint, basic, form, assertion, refresh, backoff_ms }.into())
        }
    })
}

fn of_kafka(settings: Settings<'_>) -> Result<Grant, SettingError> {
    const ID: &str = "sasl.oauthbearer.client.credentials.client.id";
    const SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
    let Some(endpoint) = Endpoint::read(settings, ENDPOINT)? else {
        return wrong(format!("no token endpoint is configured; set {ENDPOINT}"));
    };
    let either = |config, option| settings.get(config).or_else(|| settings.get(option));
    let (id, scope) = (either(ID, "clientId"), either("sasl.oauthbearer.scope", "scope"));
    let has_assertion = ["file", "claim.iss"].iter().any(|it| settings.get(&of_assertion(it)).is_some());
    let grant = ("grant_type", Some("client_credentials"));
    let (fields, assertion) = match (settings.class(RETRIEVER)?, id.zip(either(SECRET, "clientSecret"))) {
        _ if matches!(endpoint.place, Place::File(_)) => ((None, String::new()), None),
        (Some(Class::JwtBearer), _) => {
            let form = form([("grant_type", Some("urn:ietf:params:oauth:grant-type:jwt-bearer")), ("scope", scope)]);
            ((None, form), Some(("assertion", assertion(settings)?)))
        }
        _ if has_assertion => {
            let form =
                form([grant, ("client_assertion_type", Some(ASSERTION_TYPE)), ("client_id", id), ("scope", scope)]);
            ((None, form), Some(("client_assertion", assertion(settings)?)))
        }
        (_, Some((id, secret))) => {
            let encodes = settings.flag("sasl.oauthbearer.header.urlencode")?.unwrap_or(false);
            // Otherwise Kafka sends the scope as it is, so people have encoded it themselves.
            let scope = scope.map(|scope| if encodes { form_encoded(scope) } else { scope.replace(' ', "+") });
            let form = form([grant]) + &scope.map(|scope| format!("&scope={scope}")).unwrap_or_default();
            ((Some(basic(id, secret, encodes)), form), None)
        }
        (_, None) => return wrong(format!("no client credentials are configured; set {ID} and {SECRET}")),
    };
    requested(settings, endpoint, fields, assertion)
}

fn of_assertion(name: &str) -> String {
    format!("sasl.oauthbearer.assertion.{name}")
}

fn assertion(settings: Settings<'_>) -> Result<Assertion, SettingError> {
    let get = |name: &str| settings.get(&of_assertion(name));
    if let Some(file) = get("file") {
        return Ok(Assertion::Ready(Material::File(file.into())));
    }
    let Some(key) = get("private.key.file") else {
        return wrong(format!(
            "an assertion requires {} or {}",
            of_assertion("private.key.file"),
            of_assertion("file")
        ));
    };
    let algorithm = get("algorithm").unwrap_or("RS256").to_ascii_uppercase();
    if !["RS256", "ES256"].contains(&&*algorithm) {
        return wrong(format!("{} must be RS256 or ES256", of_assertion("algorithm")));
    }
    let claim = |name: &str| Some((name.to_owned(), get(&format!("claim.{name}"))?.into()));
    let seconds = |name: &str| settings.number(&of_assertion(&format!("claim.{name}.seconds")));
    Ok(Assertion::Signed(Signing {
        algorithm,
        key: key.into(),
        passphrase: get("private.key.passphrase").map(Secret::from),
        claims: ["aud", "iss", "sub"].into_iter().filter_map(claim).collect(),
        template: get("template.file").map(PathBuf::from),
        seconds: (seconds("nbf")?.unwrap_or(60), seconds("exp")?.unwrap_or(300)),
        has_id: settings.flag(&of_assertion("claim.jti.include"))?.unwrap_or(false),
    }))
}

fn of_strimzi(settings: Settings<'_>) -> Result<Grant, SettingError> {
    strimzi::check_options(settings)?;
    if let Some(token) = Material::read(settings, "oauth.access.token") {
        return Ok(Grant::Ready(token));
    }
    let get = |name: &str| settings.get(&format!("oauth.{name}"));
    let (Some(endpoint), Some(id)) = (Endpoint::read(settings, "oauth.token.endpoint.uri")?, get("client.id")) else {
        return wrong("no token endpoint is configured; add oauth.token.endpoint.uri and oauth.client.id");
    };
    let grant = get("client.credentials.grant.type").or(Some("client_credentials"));
    let fields = [("grant_type", grant), ("scope", get("scope")), ("audience", get("audience"))];
    match (get("client.secret"), Material::read(settings, "oauth.client.assertion")) {
        (Some(secret), _) => requested(settings, endpoint, (Some(basic(id, secret, true)), form(fields)), None),
        (None, Some(assertion)) => {
            let kind = get("client.assertion.type").or(Some(ASSERTION_TYPE));
            let form = form(fields.into_iter().chain([("client_id", Some(id)), ("client_assertion_type", kind)]));
            requested(settings, endpoint, (None, form), Some(("client_assertion", Assertion::Ready(assertion))))
        }
        (None, None) => wrong("oauth.client.id also requires oauth.client.secret or oauth.client.assertion.location"),
    }
}

fn unsigned(settings: Settings<'_>) -> Result<Grant, SettingError> {
    let mut claims = Claims::new();
    claims.extend(settings.with_prefix("unsecuredLoginStringClaim_").map(|(name, text)| (name.into(), text.into())));
    for (name, text) in settings.with_prefix("unsecuredLoginNumberClaim_") {
        let number = text.parse::<f64>().or_else(|_| wrong("unsecuredLoginNumberClaim_… options must be numbers"))?;
        claims.insert(name.into(), number.into());
    }
    // The first character separates the items.
    for (name, text) in settings.with_prefix("unsecuredLoginListClaim_") {
        let items = text.chars().next().into_iter().flat_map(|separator| text.split(separator).skip(1));
        claims.insert(name.into(), items.collect::<Value>());
    }
    let name = settings.get("unsecuredLoginPrincipalClaimName").unwrap_or("sub");
    if !claims.contains_key(name) {
        return wrong(format!("an unsigned token requires a user; add unsecuredLoginStringClaim_{name}=\"NAME\""));
    }
    Ok(Grant::Unsigned { claims, seconds: settings.number("unsecuredLoginLifetimeSeconds")?.unwrap_or(3600) })
}
