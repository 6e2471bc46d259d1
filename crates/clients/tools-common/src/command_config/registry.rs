//! The configs with which Confluent's serializers reach a schema registry.

use client::cluster::RegistryOptions;
use metadata::config::properties::Properties;
use security::{Credentials, secret::Secret, ssl::SslConfig};

const PREFIX: &str = "schema.registry.";

/// These may have the prefix, or not.
const USER_INFO: &str = "basic.auth.user.info";
const SOURCE: &str = "basic.auth.credentials.source";

pub(super) fn is_read(name: &str) -> bool {
    let own = name.strip_prefix(PREFIX);
    [USER_INFO, SOURCE].contains(&own.unwrap_or(name)) || own.is_some_and(|own| own == "url" || own.starts_with("ssl."))
}

pub(super) fn options(properties: &Properties, of_cluster: Option<&Credentials>) -> RegistryOptions {
    let own = |name: &str| properties.get(&format!("{PREFIX}{name}"));
    let any = |name| own(name).or_else(|| properties.get(name)).map(str::trim).filter(|text| !text.is_empty());
    let inherited = of_cluster.filter(|_| any(SOURCE) == Some("SASL_INHERIT"));
    let inherited = inherited.and_then(|login| Some(format!("{}:{}", login.user, login.password()?)));
    let has_tls = properties.iter().any(|entry| entry.key.starts_with("schema.registry.ssl."));
    let tls = || tls::client(&SslConfig::read(own).map_err(|it| it.to_string())?).map_err(|it| it.to_string());
    RegistryOptions {
        urls: own("url").map(str::trim).filter(|urls| !urls.is_empty()).map(Secret::from),
        login: inherited.as_deref().or_else(|| any(USER_INFO)).map(Secret::from),
        tls: has_tls.then(tls),
    }
}
