//! The console and the schema registry of a node.

use std::{fmt, str::FromStr};

use security::{Secret, url::Url};

use super::{
    ServerConfigError, WEB, rule,
    rules::{self, Listeners},
};
use crate::{
    config::{BrokerLayers, value::Address},
    network::Network,
};

/// The settings of `milena.web.listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebConfig {
    pub listener: Address,
    /// From `milena.web.hosts`.
    pub hosts: Vec<String>,
    /// From `milena.web.read.rate`.
    pub read_rate: u64,
    /// From `milena.web.anonymous`; `None` if that depends on the address.
    pub anonymous: Option<Anonymous>,
    /// From `milena.web.proxies`.
    pub proxies: Vec<Network>,
    /// Whether the node has logins, ACLs or TLS. Then nothing is open unless `milena.web.anonymous` lists it.
    pub is_secured: bool,
    /// From `milena.web.name`.
    pub name: Option<String>,
    pub is_readonly: bool,
    pub session_key: Option<Secret>,
    pub oidc: Option<Oidc>,
    /// From `milena.web.sasl.listeners`, in upper case. Empty for the default choice.
    pub sasl_listeners: Vec<String>,
    /// From `milena.web.certificate.authentication`.
    pub authenticates_certificates: bool,
}

/// The settings `milena.web.oidc.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Oidc {
    pub issuer: String,
    pub client_id: String,
    pub client_secret: Option<Secret>,
    pub scope: String,
    /// The ID token's claim that contains the user name, if the operator has chosen one.
    pub principal_claim: Option<String>,
    /// What the button calls the provider.
    pub name: String,
}

pub(super) const OIDC_ISSUER: &str = "milena.web.oidc.issuer";

const SESSION_KEY_MIN: usize = 32;

/// What works without a login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Anonymous {
    pub pages: bool,
    pub records: bool,
    pub changes: bool,
    pub schemas: bool,
    pub schema_changes: bool,
}

impl Anonymous {
    pub const ALL: Self = Self { pages: true, records: true, changes: true, schemas: true, schema_changes: true };

    /// What a listener that says nothing else serves, if its cluster has no logins.
    #[must_use]
    pub fn usual(is_loopback: bool) -> Self {
        Self { pages: true, records: is_loopback, changes: false, schemas: true, schema_changes: is_loopback }
    }

    fn parts(&mut self) -> [(&'static str, &mut bool); 5] {
        [
            ("pages", &mut self.pages),
            ("records", &mut self.records),
            ("changes", &mut self.changes),
            ("schemas", &mut self.schemas),
            ("schema-changes", &mut self.schema_changes),
        ]
    }
}

impl FromStr for Anonymous {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut open = Self::default();
        for word in text.split(',').map(str::trim).filter(|_| text.trim() != "none") {
            let part = open.parts().into_iter().find(|(name, _)| *name == word);
            *part.ok_or("specify none, or a list of pages, records, changes, schemas and schema-changes")?.1 = true;
        }
        match open {
            Self { records: true, pages: false, .. } => Err("records also requires pages"),
            Self { changes: true, pages: false, .. } => Err("changes also requires pages"),
            Self { schema_changes: true, schemas: false, .. } => Err("schema-changes also requires schemas"),
            _ => Ok(open),
        }
    }
}

impl fmt::Display for Anonymous {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.clone().parts().into_iter().filter(|(_, is_on)| **is_on).map(|it| it.0).collect::<Vec<_>>();
        f.write_str(&if names.is_empty() { "none".to_owned() } else { names.join(",") })
    }
}

impl WebConfig {
    /// The settings, or `None` if the node has no such listener.
    pub(super) fn read(layers: BrokerLayers<'_>, listeners: &Listeners) -> Result<Option<Self>, ServerConfigError> {
        let Some(listener) = rules::http_listener(layers, "milena.web.listener")? else { return Ok(None) };
        if listeners.broker.is_empty() {
            return Err(rule(&["milena.web.listener"], "milena.web.listener requires the broker role"));
        }
        let (oidc, authenticates_certificates) = (Oidc::read(layers)?, authenticates_certificates(layers)?);
        // Whether a listener asks for certificates can change while the node runs, so any with TLS counts.
        let is_secured = layers.string("authorizer.class.name").is_some_and(|class| !class.is_empty())
            || oidc.is_some()
            || authenticates_certificates
            || listeners.broker.iter().any(|own| own.protocol.has_logins() || own.protocol.has_tls());
        let refused = |why: &str| rule(&["milena.web.anonymous"], format!("milena.web.anonymous: {why}"));
        let anonymous = layers.string("milena.web.anonymous").filter(|text| !text.trim().is_empty());
        let anonymous = anonymous.map(|text| text.parse::<Anonymous>()).transpose().map_err(refused)?;
        let session_key = text(layers, "milena.web.session.key");
        if session_key.is_some_and(|key| key.chars().count() < SESSION_KEY_MIN) {
            return Err(rule(
                &["milena.web.session.key"],
                format!(
                    "milena.web.session.key requires at least {SESSION_KEY_MIN} characters; generate one with `openssl \
                     rand -hex 32`"
                ),
            ));
        }
        let proxies = layers.list("milena.web.proxies").unwrap_or_default();
        let proxies = proxies.iter().map(|text| Network::parse(text)).collect::<Option<_>>().ok_or_else(|| {
            rule(&["milena.web.proxies"], "milena.web.proxies must be IP addresses or networks, such as 10.0.0.0/8")
        })?;
        Ok(Some(Self {
            listener,
            hosts: layers.list("milena.web.hosts").unwrap_or_default(),
            read_rate: layers.long("milena.web.read.rate").unsigned_abs(),
            anonymous: anonymous.or(is_secured.then(Anonymous::default)),
            proxies,
            is_secured,
            name: text(layers, "milena.web.name").map(str::to_owned),
            is_readonly: text(layers, "milena.web.readonly").is_some_and(|it| it.eq_ignore_ascii_case("true")),
            session_key: session_key.map(Secret::from),
            oidc,
            sasl_listeners: sasl_listeners(layers, listeners)?,
            authenticates_certificates,
        }))
    }
}

fn sasl_listeners(layers: BrokerLayers<'_>, listeners: &Listeners) -> Result<Vec<String>, ServerConfigError> {
    const NAME: &str = "milena.web.sasl.listeners";
    let check = |name: &String| {
        let found =
            listeners.broker.iter().find(|own| own.name.eq_ignore_ascii_case(name) && own.protocol.has_logins());
        let invalid = || rule(&[NAME], format!("{NAME}: {name} is not a broker listener with SASL"));
        found.map(|listener| listener.name.clone()).ok_or_else(invalid)
    };
    layers.list(NAME).unwrap_or_default().iter().map(check).collect()
}

fn authenticates_certificates(layers: BrokerLayers<'_>) -> Result<bool, ServerConfigError> {
    const NAME: &str = "milena.web.certificate.authentication";
    if !text(layers, NAME).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Ok(false);
    }
    let own = |name: &str| layers.listener_text(WEB, None, name).map(str::trim);
    let has_tls = own("ssl.keystore.location").or(own("ssl.keystore.key")).is_some();
    if has_tls && own("ssl.client.auth").is_some_and(|mode| !mode.is_empty() && !mode.eq_ignore_ascii_case("none")) {
        return Ok(true);
    }
    Err(rule(
        &[NAME],
        format!(
            "{NAME} requires listener.name.web.ssl.keystore.location, and listener.name.web.ssl.client.auth set to \
             requested or required"
        ),
    ))
}

fn text<'a>(layers: BrokerLayers<'a>, name: &str) -> Option<&'a str> {
    layers.text(name).map(str::trim).filter(|text| !text.is_empty())
}

impl Oidc {
    fn read(layers: BrokerLayers<'_>) -> Result<Option<Self>, ServerConfigError> {
        let (issuer, client_id) = match (text(layers, OIDC_ISSUER), text(layers, "milena.web.oidc.client.id")) {
            (None, None) => return Ok(None),
            (Some(issuer), Some(id)) => (issuer, id.to_owned()),
            _ => {
                return Err(rule(
                    &[OIDC_ISSUER, "milena.web.oidc.client.id"],
                    format!("single sign-on requires {OIDC_ISSUER} and milena.web.oidc.client.id"),
                )
                .asking_for(OIDC_ISSUER));
            }
        };
        let host = Url::parse(issuer)
            .ok_or_else(|| rule(&[OIDC_ISSUER], format!("{OIDC_ISSUER}: expected https://HOST/PATH")))?
            .host;
        Ok(Some(Self {
            issuer: issuer.to_owned(),
            client_id,
            client_secret: text(layers, "milena.web.oidc.client.secret").map(Secret::from),
            scope: text(layers, "milena.web.oidc.scope").unwrap_or("openid").to_owned(),
            principal_claim: text(layers, "milena.web.oidc.principal.claim").map(str::to_owned),
            name: text(layers, "milena.web.oidc.name").map_or(host, str::to_owned),
        }))
    }
}
