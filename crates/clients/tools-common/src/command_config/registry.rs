//! The configs with which Confluent's serializers reach a schema registry.
//!
//! Source: Confluent `RestService`, `StaticTokenCredentialProvider`.

use client::cluster::{RegistryLogin, RegistryOptions};
use metadata::config::properties::Properties;
use security::{
    Credentials,
    secret::Secret,
    ssl::SslConfig,
    url::{Proxy, Url},
};

const PREFIX: &str = "schema.registry.";

// These may have the prefix, or not.
const USER_INFO: &str = "basic.auth.user.info";
const SOURCE: &str = "basic.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";
const TOKEN_SOURCE: &str = "bearer.auth.credentials.source";
const LOGICAL_CLUSTER: &str = "bearer.auth.logical.cluster";
const IDENTITY_POOL: &str = "bearer.auth.identity.pool.id";
const PROXY_HOST: &str = "proxy.host";
const PROXY_PORT: &str = "proxy.port";

/// Whether a config has an effect. Those of a token or a proxy have none if their group is incomplete or overridden.
pub(super) fn is_read(name: &str, options: &RegistryOptions) -> bool {
    let own = name.strip_prefix(PREFIX);
    match own.unwrap_or(name) {
        USER_INFO | SOURCE => true,
        TOKEN | TOKEN_SOURCE | LOGICAL_CLUSTER | IDENTITY_POOL => {
            matches!(options.login, Some(RegistryLogin::Bearer { .. }))
        }
        PROXY_HOST | PROXY_PORT => options.proxy.is_some(),
        _ => own.is_some_and(|own| own == "url" || own.starts_with("ssl.")),
    }
}

pub(super) fn options(properties: &Properties, of_cluster: Option<&Credentials>) -> RegistryOptions {
    let own = |name: &str| properties.get(&format!("{PREFIX}{name}"));
    let any = |name| own(name).or_else(|| properties.get(name)).map(str::trim).filter(|text| !text.is_empty());
    let inherited = of_cluster.filter(|_| any(SOURCE) == Some("SASL_INHERIT"));
    let inherited = inherited.and_then(|login| Some(format!("{}:{}", login.user, login.password()?)));
    let token = any(TOKEN).filter(|_| any(TOKEN_SOURCE).is_none_or(|source| source == "STATIC_TOKEN"));
    let login = match (inherited, any(USER_INFO)) {
        (Some(login), _) => Some(RegistryLogin::Inherited(login.into())),
        (None, Some(login)) => Some(RegistryLogin::Basic(login.into())),
        (None, None) => token.map(|token| RegistryLogin::Bearer {
            token: token.into(),
            logical_cluster: any(LOGICAL_CLUSTER).map(str::to_owned),
            identity_pool: any(IDENTITY_POOL).map(str::to_owned),
        }),
    };
    let has_tls = properties.iter().any(|entry| entry.key.starts_with("schema.registry.ssl."));
    let tls = || tls::client(&SslConfig::read(own).map_err(|it| it.to_string())?).map_err(|it| it.to_string());
    // Confluent's default port is -1, and it uses a proxy only with a positive one.
    let port = any(PROXY_PORT).filter(|port| !port.parse::<i32>().is_ok_and(|port| port <= 0));
    RegistryOptions {
        urls: own("url").map(str::trim).filter(|urls| !urls.is_empty()).map(Secret::from),
        login,
        tls: has_tls.then(tls),
        proxy: any(PROXY_HOST).zip(port).map(|(host, port)| proxy(host, port)),
    }
}

fn proxy(host: &str, port: &str) -> Result<Proxy, &'static str> {
    let proxy = Proxy::new(host, port.parse::<u16>().map_err(|_| "proxy.port must be a port number")?);
    let url = Url::parse(&format!("http://{}", proxy.address())).filter(|url| url.authority == proxy.address());
    match url.is_some_and(|url| url.host.starts_with('[') || !url.host.contains(':')) {
        true => Ok(proxy),
        false => Err("proxy.host must be a host name or IP address, without a scheme, port or credentials"),
    }
}
