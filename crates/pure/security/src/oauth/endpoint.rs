//! Where keys and tokens come from.

use std::{fmt, path::PathBuf};

use crate::{
    Secret,
    jaas::Module,
    settings::{Jvm, SettingError, Settings, wrong},
    ssl::SslConfig,
};

/// The longest time for a request to a provider. A login has 30 seconds.
const TIMEOUT_MAX_MS: u64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The config that names it.
    pub config: &'static str,
    pub place: Place,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    File(PathBuf),
    Http(Box<Address>),
}

/// A URL, and how to reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// An IPv6 address has its brackets.
    pub host: String,
    pub port: u16,
    /// The host and the port as they were written.
    pub authority: String,
    /// The path, and a query that may have a key in it.
    pub target: Secret,
    pub tls: Option<SslConfig>,
    /// `host:port`.
    pub proxy: Option<String>,
    pub connect_ms: u64,
    pub read_ms: u64,
    /// Whether requests say that they accept JSON. Some versions of Kubernetes refuse that.
    pub names_type: bool,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::File(path) => write!(f, "{} ({})", path.display(), self.config),
            Place::Http(url) => {
                let (scheme, path) = (if url.tls.is_some() { "https" } else { "http" }, url.target.reveal().split('?'));
                write!(f, "{scheme}://{}{} ({})", url.authority, path.take(1).collect::<String>(), self.config)
            }
        }
    }
}

impl Endpoint {
    /// A URL that no login module goes with. `config` is where it comes from.
    ///
    /// # Errors
    /// It is none.
    pub fn of_url(url: &str, config: &'static str, jvm: &Jvm) -> Result<Self, SettingError> {
        let module = Module::new(crate::jaas::OAUTH, []);
        Self::parse(Settings { configs: &|_| None, module: &module, jvm }, config, url)
    }

    /// `None` if the config is not set. One of Strimzi's has its other settings in Strimzi's words, too.
    pub(super) fn read(settings: Settings<'_>, config: &'static str) -> Result<Option<Self>, SettingError> {
        settings.get(config).map(|url| Self::parse(settings, config, url)).transpose()
    }

    fn parse(settings: Settings<'_>, config: &'static str, url: &str) -> Result<Self, SettingError> {
        let invalid = || wrong(format!("{config}: expected https://HOST/PATH, http://HOST/PATH or file:/PATH"));
        let Some((scheme, rest)) = url.split_once(':') else { return invalid() };
        let (scheme, rest) = match (&*scheme.to_ascii_lowercase(), rest.strip_prefix("//")) {
            ("file", path) => {
                let path = path.map_or(rest, |path| path.strip_prefix("localhost").unwrap_or(path));
                return Ok(Self { config, place: Place::File(path.replace("%20", " ").into()) });
            }
            ("https", Some(rest)) => ("https", rest),
            ("http", Some(rest)) => ("http", rest),
            _ => return invalid(),
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()),
            None => (authority, Some(if scheme == "https" { 443 } else { 80 })),
        };
        let is_valid = !host.is_empty() && !host.contains('@') && rest.bytes().all(|byte| byte.is_ascii_graphic());
        let Some(port) = port.filter(|_| is_valid) else { return invalid() };
        let is_strimzi = config.starts_with("oauth.");
        let timeout = |kind: &str| {
            let ms = match is_strimzi {
                true => settings.number::<u32>(&format!("oauth.{kind}.timeout.seconds"))?.map(|s| u64::from(s) * 1000),
                false => settings.number(&format!("sasl.login.{kind}.timeout.ms"))?,
            };
            Ok(ms.filter(|ms| *ms > 0).unwrap_or(TIMEOUT_MAX_MS).min(TIMEOUT_MAX_MS))
        };
        let address = Address {
            host: host.to_owned(),
            port,
            authority: authority.to_owned(),
            target: format!("{}{target}", if target.starts_with('/') { "" } else { "/" }).into(),
            tls: (scheme == "https").then(|| tls(settings, if is_strimzi { "oauth." } else { "" })).transpose()?,
            proxy: proxy(settings, scheme, host),
            connect_ms: timeout("connect")?,
            read_ms: timeout("read")?,
            names_type: settings.flag("oauth.include.accept.header")?.unwrap_or(true),
        };
        Ok(Self { config, place: Place::Http(address.into()) })
    }
}

/// The options `ssl.*` of the login module. Those of the listener do not count here.
fn tls(settings: Settings<'_>, prefix: &str) -> Result<SslConfig, SettingError> {
    let get = |name: &str| settings.raw(&format!("{prefix}{name}"));
    let has_text = get("ssl.truststore.certificates").is_some_and(|text| !text.trim().is_empty());
    let is_pem = get("ssl.truststore.type").is_some_and(|kind| kind.trim().eq_ignore_ascii_case("PEM"));
    let config = SslConfig::read(|name| match name.strip_prefix("ssl.truststore.").filter(|_| !prefix.is_empty()) {
        // Strimzi is more lenient than Kafka.
        Some("type") if is_pem => Some("PEM"),
        Some("location") if is_pem && has_text => None,
        Some("password") if is_pem || get("ssl.truststore.location").is_none() => None,
        _ => get(name),
    });
    let config = config.or_else(|error| wrong(format!("the login module's {prefix}ssl.* options: {error}")))?;
    Ok(SslConfig { trust_store: config.trust_store.or_else(|| settings.jvm.trust_store.clone()), ..config })
}

/// Source: Java's `DefaultProxySelector`.
fn proxy(settings: Settings<'_>, scheme: &str, host: &str) -> Option<String> {
    let (jvm, host) = (settings.jvm, host.to_ascii_lowercase());
    let proxy = jvm.get(&format!("{scheme}.proxyHost")).filter(|proxy| !proxy.is_empty())?;
    let exempt = match jvm.get("http.nonProxyHosts").map(|list| list.trim_matches(['"', '\''])) {
        Some("") => String::new(),
        list => format!("{}|localhost|127.*|[::1]|0.0.0.0", list.unwrap_or_default()).to_ascii_lowercase(),
    };
    let matches = |pattern: &str| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(end), Some(_)) => host.contains(end.trim_end_matches('*')),
        (Some(end), _) => host.ends_with(end),
        (_, Some(start)) => host.starts_with(start),
        _ => host == pattern,
    };
    let port = jvm.get(&format!("{scheme}.proxyPort")).unwrap_or(if scheme == "https" { "443" } else { "80" });
    (!exempt.split('|').any(matches)).then(|| format!("{proxy}:{port}"))
}
