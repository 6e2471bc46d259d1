//! Where keys and tokens come from.

use std::{fmt, path::PathBuf};

use crate::{
    jaas::Module,
    settings::{Jvm, SettingError, Settings, wrong},
    ssl::SslConfig,
    url::{Proxy, Url},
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
    pub url: Url,
    /// Set for HTTPS.
    pub tls: Option<SslConfig>,
    pub proxy: Option<Proxy>,
    pub connect_ms: u64,
    pub read_ms: u64,
    /// Whether requests say that they accept JSON. Some versions of Kubernetes refuse that.
    pub names_type: bool,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::File(path) => write!(f, "{} ({})", path.display(), self.config),
            Place::Http(address) => write!(f, "{} ({})", address.url, self.config),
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
        if let Some((_, rest)) = url.split_once(':').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("file")) {
            let path = rest.strip_prefix("//").map_or(rest, |path| path.strip_prefix("localhost").unwrap_or(path));
            return Ok(Self { config, place: Place::File(path.replace("%20", " ").into()) });
        }
        let Some(url) = Url::parse(url) else {
            return wrong(format!("{config}: expected https://HOST/PATH, http://HOST/PATH or file:/PATH"));
        };
        let is_strimzi = config.starts_with("oauth.");
        let timeout = |kind: &str| {
            let ms = match is_strimzi {
                true => settings.number::<u32>(&format!("oauth.{kind}.timeout.seconds"))?.map(|s| u64::from(s) * 1000),
                false => settings.number(&format!("sasl.login.{kind}.timeout.ms"))?,
            };
            Ok(ms.filter(|ms| *ms > 0).unwrap_or(TIMEOUT_MAX_MS).min(TIMEOUT_MAX_MS))
        };
        let address = Address {
            tls: url.has_tls.then(|| tls(settings, if is_strimzi { "oauth." } else { "" })).transpose()?,
            proxy: Proxy::of_jvm(settings.jvm, &url),
            url,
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
