//! Configs that decide who gets in. Each works as in Apache Kafka, or is refused by name: none is dropped.
//!
//! Apache Kafka reads such a config in up to three forms: `NAME`, `listener.name.LISTENER.NAME`, and
//! `listener.name.LISTENER.MECHANISM.NAME`. The same [`verdict`] holds for a file, for a change at run time, and for
//! what Apache Kafka has left in the metadata. It does not ask whether the listener or the mechanism is in use, because
//! a mechanism can be enabled while the node runs.
//!
//! Source: Kafka `AbstractConfig.valuesWithPrefixOverride`, `SaslChannelBuilder`, `LoginManager`.

use security::{jaas::Module, oauth, ssl::CRL};

use super::layers::BrokerLayers;
use super::per_address;
use super::table::{self, LISTENER_PREFIX};
use super::value;

/// What becomes of a config for which its row in the table does not say enough.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It names a class of Apache Kafka, and Milena does what that class does.
    BuiltIn,
    /// It lets nobody in and keeps nobody out, for this reason.
    Ignored(String),
    /// Milena cannot follow it, for this reason.
    Refused(String),
}

/// The configs that name Java code which decides who gets in, or as whom, with the classes that Milena stands for.
/// Those are in the package [`KAFKA`]. [`oauth::is_built_in`] has those of OAUTHBEARER.
pub(super) const PLUGINS: [(&str, &[&str]); 9] = [
    ("principal.builder.class", &["authenticator.DefaultKafkaPrincipalBuilder"]),
    (
        "sasl.client.callback.handler.class",
        &["authenticator.SaslClientCallbackHandler", "kerberos.KerberosClientCallbackHandler"],
    ),
    ("sasl.login.callback.handler.class", &["authenticator.AbstractLogin$DefaultLoginCallbackHandler"]),
    ("sasl.login.class", &["authenticator.DefaultLogin", "kerberos.KerberosLogin"]),
    ("sasl.oauthbearer.jwt.retriever.class", &[]),
    ("sasl.oauthbearer.jwt.validator.class", &[]),
    ("sasl.server.callback.handler.class", &["plain.internals.PlainServerCallbackHandler"]),
    ("security.providers", &[]),
    ("ssl.engine.factory.class", &["ssl.DefaultSslEngineFactory", "ssl.CommonNameLoggingSslEngineFactory"]),
];

const KAFKA: &str = "org.apache.kafka.common.security.";

/// The names of the trust managers that come with Java. Any other belongs to a plugin.
const TRUST_MANAGERS: [&str; 5] = ["PKIX", "SunPKIX", "SunX509", "X509", "X.509"];

/// The mechanisms in the names of configs: first those with passwords.
const MECHANISMS: [&str; 5] = ["plain", "scram-sha-256", "scram-sha-512", "gssapi", "oauthbearer"];

const JAAS: &str = "sasl.jaas.config";

/// What stands in front of the name of a config.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Prefix<'a> {
    pub(super) listener: Option<&'a str>,
    pub(super) mechanism: Option<&'a str>,
}

impl<'a> Prefix<'a> {
    /// `None` if `key` is no form of the config `name`. The name of a listener may have dots.
    pub(super) fn of(key: &'a str, name: &str) -> Option<Self> {
        if key == name {
            return Some(Self::default());
        }
        let prefix = key.strip_prefix(LISTENER_PREFIX)?.strip_suffix(name)?.strip_suffix('.')?;
        let is_mechanism = |word: &str| MECHANISMS.iter().any(|mechanism| mechanism.eq_ignore_ascii_case(word));
        Some(match prefix.rsplit_once('.').filter(|(_, last)| is_mechanism(last)) {
            Some((listener, mechanism)) => Self { listener: Some(listener), mechanism: Some(mechanism) },
            None => Self { listener: Some(prefix), mechanism: None },
        })
    }
}

/// The verdict on a config; `None` if its row in the table says what becomes of it.
pub(super) fn verdict(key: &str, value: &str) -> Option<Verdict> {
    let value = value.trim();
    for (name, built_in) in PLUGINS {
        let Some(prefix) = Prefix::of(key, name) else { continue };
        // The handler of PLAIN would refuse every login by SCRAM.
        let fits = name != "sasl.server.callback.handler.class" || prefix.mechanism.is_none_or(|m| m == "plain");
        let is_of_oauth = prefix.mechanism.is_none_or(|m| m == "oauthbearer") && oauth::is_built_in(name, value);
        let is_of_kafka = fits && value.strip_prefix(KAFKA).is_some_and(|class| built_in.contains(&class));
        if value.is_empty() || is_of_kafka || is_of_oauth {
            return Some(Verdict::BuiltIn);
        }
        // A listener that enables the mechanism refuses it then.
        let of_oauth = name.starts_with("sasl.oauthbearer.").then_some("oauthbearer");
        return Some(match of_oauth.or(prefix.mechanism).filter(|mechanism| MECHANISMS[3..].contains(mechanism)) {
            Some(mechanism) if name.starts_with("sasl.") => Verdict::Ignored(format!(
                "Milena does not support plugins, so {} cannot be used with this class",
                mechanism.to_uppercase()
            )),
            _ => Verdict::Refused(
                "Milena does not support plugins, and ignoring this one could allow unauthorized access".to_owned(),
            ),
        });
    }
    if Prefix::of(key, "ssl.trustmanager.algorithm").is_some()
        && !value.is_empty()
        && !TRUST_MANAGERS.iter().any(|name| name.eq_ignore_ascii_case(value))
    {
        return Some(Verdict::Refused(
            "Milena does not support plugins and validates certificates only with PKIX".to_owned(),
        ));
    }
    if key == per_address::OVERRIDES {
        let limits = per_address::without_effect(value);
        let reason = "Milena does not resolve host names in this config, so only ADDRESS:COUNT entries apply";
        return match limits.contains(&Some(0)) {
            true => Some(Verdict::Refused(format!("{reason}, and a host with a limit of 0 could still connect"))),
            false => (!limits.is_empty()).then(|| Verdict::Ignored(reason.to_owned())),
        };
    }
    let def = table::find_broker(key).filter(|def| table::works_for_a_listener(def))?;
    let prefix = Prefix::of(key, def.name)?;
    let write = |name: String| match def.name {
        // No file of Apache Kafka has it, so there is nothing to be lenient with.
        CRL => {
            Some(Verdict::Refused(format!("revoked certificates would be accepted, because only {name} takes effect")))
        }
        _ => Some(Verdict::Ignored(format!("ignored, as in Apache Kafka; use {name}"))),
    };
    match (prefix.listener, prefix.mechanism) {
        (listener, None) if def.name == JAAS => {
            write(format!("{LISTENER_PREFIX}{}.<mechanism>.{JAAS}", listener.unwrap_or("<listener>").to_lowercase()))
        }
        (Some(listener), Some(mechanism)) if !table::works_for_a_mechanism(def.name, &mechanism.to_lowercase()) => {
            write(format!("{LISTENER_PREFIX}{}.{}", listener.to_lowercase(), def.name))
        }
        _ if key.bytes().any(|byte| byte.is_ascii_uppercase()) => write(key.to_ascii_lowercase()),
        _ => None,
    }
}

/// Checks a login module that a client has set.
pub(super) fn dynamic_module(module: &Module) -> Result<(), String> {
    module.is_known().map_err(|error| error.to_string())?;
    oauth::option_with_place(module).map_or(Ok(()), |name| {
        Err(format!("{name} can only be set in the node's config file; change it there and restart the node"))
    })
}

/// The configs in the metadata that decide who gets in, and that Milena cannot follow: a sentence for each. Only
/// another program can have written them.
#[must_use]
pub fn refused_in_metadata(layers: BrokerLayers<'_>) -> Vec<String> {
    let file = BrokerLayers::of_file(layers.file);
    let reason = |key: &str, text: &str| match verdict(key, text) {
        Some(Verdict::Refused(reason)) => Some(reason),
        Some(_) => None,
        None if Prefix::of(key, JAAS).is_some() => dynamic_module(&Module::parse(text).ok()?).err(),
        None if ["listeners", "listener.security.protocol.map"].contains(&key) => {
            let differs = value::parse(table::find_broker(key)?, text).ok() != file.value(key);
            differs.then(|| {
                "the value differs from the config file, and Milena cannot change listeners dynamically".to_owned()
            })
        }
        None => None,
    };
    // What one broker has set replaces what is set for all.
    let of_all = layers.cluster_default.iter().filter(|(key, _)| !layers.per_broker.contains_key(*key));
    let set = layers.per_broker.iter().chain(of_all);
    set.filter_map(|(key, text)| Some(format!("{key}: {}", reason(key, text)?))).collect()
}
