//! Which tokens a listener takes.
//!
//! Apache Kafka takes unsigned tokens unless a handler class is set, even if it has a key set. Here a key set always
//! counts, and unsigned tokens have to be asked for.

use super::{Class, Endpoint, Material, SERVER_HANDLER, VALIDATOR, strimzi};
use crate::{
    Secret,
    jwt::{NameClaim, Rules, Set},
    settings::{SettingError, Settings, wrong},
};

const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validation {
    /// `None` if it takes unsigned tokens, and only these.
    pub key_set: Option<KeySet>,
    pub rules: Rules,
}

/// Where the provider's public keys are, and when to fetch them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySet {
    pub endpoint: Endpoint,
    /// The scheme and the credential for `Authorization`, if the provider wants a login.
    pub login: Option<(&'static str, Material)>,
    pub refresh_ms: u64,
    /// The shortest time between two fetches.
    pub pause_ms: u64,
    pub backoff_ms: (u64, u64),
    /// After how long keys no longer count. Without it, they do until the provider has others.
    pub expiry_ms: Option<u64>,
    /// Whether keys count that are not meant for signatures.
    pub ignores_use: bool,
}

fn set<T>(value: T, by: &'static str) -> Set<T> {
    Set { value, by }
}

/// The claim that a config names.
fn name_by(settings: Settings<'_>, config: &'static str) -> Set<Vec<NameClaim>> {
    set(vec![NameClaim { path: vec![settings.get(config).unwrap_or("sub").to_owned()], prefix: String::new() }], config)
}

fn list(text: Option<&str>, separator: char) -> Vec<String> {
    let items = text.unwrap_or_default().split(separator).map(str::trim);
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

impl Validation {
    /// # Errors
    /// The settings are wrong, or name neither keys nor unsigned tokens.
    pub fn read(settings: Settings<'_>) -> Result<Self, SettingError> {
        settings.class(VALIDATOR)?;
        let handler = settings.class(SERVER_HANDLER)?;
        let has_strimzi =
            [strimzi::KEYS, "oauth.introspection.endpoint.uri"].iter().any(|it| settings.get(it).is_some());
        let is_unsecured = settings.with_prefix("unsecured").next().is_some();
        match (handler, Endpoint::read(settings, KEYS)?) {
            (Some(Class::Strimzi), _) => Self::of_strimzi(settings),
            (_, Some(endpoint)) => Self::of_kafka(settings, endpoint),
            (None | Some(Class::Unsecured), None) if has_strimzi => Self::of_strimzi(settings),
            (Some(Class::Unsecured), None) => Self::unsigned(settings),
            (None, None) if is_unsecured => Self::unsigned(settings),
            _ => {
                wrong(format!("no token signing keys are configured; set {KEYS} to your identity provider's JWKS URL"))
            }
        }
    }

    fn of_kafka(settings: Settings<'_>, endpoint: Endpoint) -> Result<Self, SettingError> {
        const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
        const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
        let key_set = KeySet {
            endpoint,
            login: None,
            refresh_ms: settings.number("sasl.oauthbearer.jwks.endpoint.refresh.ms")?.unwrap_or(3_600_000),
            pause_ms: 1000,
            backoff_ms: settings.backoff_ms("sasl.oauthbearer.jwks.endpoint")?,
            expiry_ms: None,
            ignores_use: false,
        };
        let audiences = list(settings.get(AUDIENCE), ',');
        let allows_any =
            audiences.is_empty() && settings.flag("sasl.oauthbearer.allow.unverified.audience")? == Some(true);
        let rules = Rules {
            issuer: settings.text(ISSUER).map(|issuer| set(issuer, ISSUER)),
            audiences: (!allows_any).then(|| set(audiences, AUDIENCE)),
            needs_issue_time: true,
            needs_type: false,
            scopes: set(<_>::default(), ""),
            skew_ms: skew_ms(settings)?,
            names: name_by(settings, "sasl.oauthbearer.sub.claim.name"),
        };
        Ok(Self { key_set: Some(key_set), rules })
    }

    fn of_strimzi(settings: Settings<'_>) -> Result<Self, SettingError> {
        strimzi::check_options(settings)?;
        let Some(endpoint) = Endpoint::read(settings, strimzi::KEYS)? else {
            return wrong(format!("no token signing keys are configured; add {} to the login module", strimzi::KEYS));
        };
        let issuer = settings.text(strimzi::ISSUER).map(|issuer| set(issuer, strimzi::ISSUER));
        if issuer.is_none() && settings.flag("oauth.check.issuer")? != Some(false) {
            return wrong(format!("set {}, or oauth.check.issuer=\"false\"", strimzi::ISSUER));
        }
        let client = settings.text("oauth.client.id");
        let audiences = match (settings.flag("oauth.check.audience")?, &client) {
            (Some(true), Some(client)) => Some(set(vec![client.clone()], "oauth.client.id")),
            (Some(true), None) => return wrong("oauth.check.audience also requires oauth.client.id"),
            _ => None,
        };
        let ms = |name: &str| Ok(settings.number::<u32>(name)?.map(|seconds| u64::from(seconds) * 1000));
        let basic = client
            .zip(settings.get("oauth.client.secret"))
            .map(|(id, secret)| super::retrieval::basic(&id, secret, false));
        let bearer = Material::read(settings, "oauth.server.bearer.token").map(|token| ("Bearer", token));
        let key_set = KeySet {
            endpoint,
            login: bearer.or(basic.map(|login: Secret| ("Basic", Material::Given(login)))),
            refresh_ms: ms("oauth.jwks.refresh.seconds")?.unwrap_or(300_000),
            pause_ms: ms("oauth.jwks.refresh.min.pause.seconds")?.unwrap_or(0).max(1000),
            backoff_ms: settings.backoff_ms("sasl.oauthbearer.jwks.endpoint")?,
            expiry_ms: ms("oauth.jwks.expiry.seconds")?,
            ignores_use: settings.flag("oauth.jwks.ignore.key.use")?.unwrap_or(false),
        };
        let skips_type = settings.flag("oauth.validation.skip.type.check")?.unwrap_or(false);
        let rules = Rules {
            issuer,
            audiences,
            needs_issue_time: false,
            needs_type: settings.flag("oauth.check.access.token.type")?.unwrap_or(!skips_type),
            scopes: set(<_>::default(), ""),
            skew_ms: skew_ms(settings)?,
            names: set(strimzi::names(settings)?, "oauth.username.claim"),
        };
        Ok(Self { key_set: Some(key_set), rules })
    }

    fn unsigned(settings: Settings<'_>) -> Result<Self, SettingError> {
        const SCOPES: &str = "unsecuredValidatorRequiredScope";
        let claim = settings.get("unsecuredValidatorScopeClaimName").unwrap_or("scope").to_owned();
        let rules = Rules {
            issuer: None,
            audiences: None,
            needs_issue_time: false,
            needs_type: false,
            scopes: set((claim, list(settings.get(SCOPES), ' ')), SCOPES),
            skew_ms: settings.number::<u32>("unsecuredValidatorAllowableClockSkewMs")?.unwrap_or(0).into(),
            names: name_by(settings, "unsecuredValidatorPrincipalClaimName"),
        };
        Ok(Self { key_set: None, rules })
    }
}

fn skew_ms(settings: Settings<'_>) -> Result<i64, SettingError> {
    Ok(i64::from(settings.number::<u32>("sasl.oauthbearer.clock.skew.seconds")?.unwrap_or(30)) * 1000)
}
