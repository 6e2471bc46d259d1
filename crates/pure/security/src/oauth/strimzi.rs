//! The options of Strimzi's handlers. Each has its effect, has none in Strimzi either, or is refused by name.

use crate::{
    jwt::NameClaim,
    secret,
    settings::{SettingError, Settings, wrong},
};

pub(super) const ISSUER: &str = "oauth.valid.issuer.uri";
pub(super) const KEYS: &str = "oauth.jwks.endpoint.uri";
pub(super) const EXTENSION: &str = "oauth.sasl.extension.";

/// Without `oauth.`.
const FOLLOWED: &str = "\
    access.token access.token.is.jwt access.token.location audience check.access.token.type check.audience \
    check.issuer client.assertion client.assertion.location client.assertion.type client.credentials.grant.type \
    client.id client.secret connect.timeout.seconds fallback.username.claim fallback.username.prefix \
    force.jsonpath.username.extraction include.accept.header jwks.endpoint.uri jwks.expiry.seconds \
    jwks.ignore.key.use jwks.refresh.min.pause.seconds jwks.refresh.seconds max.token.expiry.seconds \
    read.timeout.seconds scope server.bearer.token server.bearer.token.location \
    ssl.endpoint.identification.algorithm ssl.truststore.certificates ssl.truststore.location \
    ssl.truststore.password ssl.truststore.type token.endpoint.uri tokens.not.jwt username.claim username.prefix \
    valid.issuer.uri validation.skip.type.check";

/// They concern only Java, Strimzi's metrics and retries, its authorizer, or introspection.
const NOT_NEEDED: &str = "\
    config.id crypto.provider.bouncycastle crypto.provider.bouncycastle.position enable.metrics fail.fast \
    groups.claim groups.claim.delimiter http.retries http.retry.pause.millis introspection.token.param.name \
    ssl.secure.random.implementation userinfo.endpoint.uri valid.token.type";

const REFUSED: [(&str, &str); 6] = [
    (
        "custom.claim.check",
        "Milena does not support this check, and ignoring it could allow unauthorized access; use an audience or ACLs",
    ),
    ("introspection.endpoint.uri", "Milena verifies signatures locally; set oauth.jwks.endpoint.uri instead"),
    ("password.grant.password", BY_CLIENT),
    ("password.grant.username", BY_CLIENT),
    ("refresh.token", BY_CLIENT),
    ("refresh.token.location", BY_CLIENT),
];
const BY_CLIENT: &str = "Milena does not support this grant type; use a client secret or client assertion";

/// The options that Strimzi knows. It also reads them from the environment.
pub fn options() -> impl Iterator<Item = String> {
    let all = FOLLOWED.split(' ').chain(NOT_NEEDED.split(' ')).chain(REFUSED.map(|(name, _)| name));
    all.map(|name| format!("oauth.{name}"))
}

pub(crate) fn is_option(name: &str) -> bool {
    options().any(|known| known == name)
}

/// An unknown option may be a check that a later Strimzi has, or a misspelt one.
pub(super) fn check_options(settings: Settings<'_>) -> Result<(), SettingError> {
    if let Some((name, why)) = REFUSED.iter().find(|(name, _)| settings.get(&format!("oauth.{name}")).is_some()) {
        return wrong(format!("oauth.{name}: {why}"));
    }
    let is_unknown = |name: &&str| name.starts_with("oauth.") && !name.starts_with(EXTENSION) && !is_option(name);
    match settings.module.options().map(|(name, _)| name).find(is_unknown) {
        Some(name) if secret::is_like_a_name(name) => wrong(format!("unknown option {name}; correct or remove it")),
        Some(_) => wrong("unknown oauth.* option; is each value in double quotes?"),
        None => Ok(()),
    }
}

/// The claims for the name of the user.
pub(super) fn names(settings: Settings<'_>) -> Result<Vec<NameClaim>, SettingError> {
    if settings.flag("oauth.force.jsonpath.username.extraction")? == Some(true) {
        return wrong(
            "oauth.force.jsonpath.username.extraction: Milena does not support JsonPath; use [a].[b] for nested claims",
        );
    }
    let mut names = Vec::new();
    for of in ["oauth.username", "oauth.fallback.username"] {
        let prefix = settings.raw(&format!("{of}.prefix")).unwrap_or_default().to_owned();
        match settings.get(&format!("{of}.claim")).map(path) {
            Some(_) if names.is_empty() && of.contains("fallback") => {
                return wrong(format!("{of}.claim also requires oauth.username.claim"));
            }
            Some(Some(path)) => names.push(NameClaim { path, prefix }),
            Some(None) => return wrong(format!("{of}.claim: specify a name, or [a].[b] for a nested claim")),
            None if prefix.is_empty() => {}
            None => return wrong(format!("{of}.prefix also requires {of}.claim")),
        }
    }
    Ok(if names.is_empty() { vec![NameClaim { path: vec!["sub".to_owned()], prefix: String::new() }] } else { names })
}

/// `name`, `[a].[b]` or `['a.b']['c']`.
fn path(mut text: &str) -> Option<Vec<String>> {
    if !text.starts_with('[') {
        return Some(vec![text.to_owned()]);
    }
    let mut path = Vec::new();
    while !text.is_empty() {
        let (name, rest) = text.strip_prefix('[')?.split_once(']')?;
        let quoted = ['\'', '"'].into_iter().find_map(|quote| name.strip_prefix(quote)?.strip_suffix(quote));
        let is_plain = name.starts_with(char::is_alphabetic) && !name.contains([',', ':', '(']);
        path.push(quoted.or(is_plain.then_some(name))?.to_owned());
        text = rest.strip_prefix('.').unwrap_or(rest);
    }
    Some(path)
}
