//! The URLs of identity providers and schema registries, and the proxies that lead to them.
//!
//! Configs are validated with this parser, so it only splits a URL and leaves its path as written.

use std::{fmt, net::IpAddr};

use crate::{Secret, settings::Jvm};

/// `http[s]://host[:port][/path][?query]`. It is displayed without the query, which may contain a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub has_tls: bool,
    /// An IPv6 address has its brackets.
    pub host: String,
    pub port: u16,
    /// The host and the port as they were written.
    pub authority: String,
    /// The path and the query. It starts with a slash.
    pub target: Secret,
}

impl Url {
    /// `None` if the text has another form, such as credentials before the host.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let (has_tls, default_port) = match &*scheme.to_ascii_lowercase() {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (authority, default_port),
        };
        let is_valid = !host.is_empty() && !host.contains('@') && rest.bytes().all(|byte| byte.is_ascii_graphic());
        let target = format!("{}{target}", if target.starts_with('/') { "" } else { "/" }).into();
        is_valid.then(|| Self { has_tls, host: host.to_owned(), port, authority: authority.to_owned(), target })
    }

    #[must_use]
    pub fn scheme(&self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }

    /// `host:port`, also if the port is the default one.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    #[must_use]
    pub fn path(&self) -> &str {
        self.target.reveal().split('?').next().unwrap_or_default()
    }

    #[must_use]
    pub fn is_loopback(&self) -> bool {
        let address = self.host.trim_matches(['[', ']']).parse::<IpAddr>();
        self.host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.scheme(), self.authority, self.path())
    }
}

/// An HTTP proxy. It is displayed without any credentials that were written into its host name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy(Secret);

impl Proxy {
    #[must_use]
    pub fn new(host: &str, port: impl fmt::Display) -> Self {
        let is_bare_ipv6 = host.parse::<std::net::Ipv6Addr>().is_ok();
        Self(if is_bare_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") }.into())
    }

    /// The proxy that `-Dhttp.proxyHost` and its companions choose for a URL.
    ///
    /// Source: Java's `DefaultProxySelector`.
    #[must_use]
    pub fn of_jvm(jvm: &Jvm, url: &Url) -> Option<Self> {
        let (scheme, host) = (url.scheme(), url.host.to_ascii_lowercase());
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
        let port = jvm.get(&format!("{scheme}.proxyPort")).unwrap_or(if url.has_tls { "443" } else { "80" });
        (!exempt.split('|').any(matches)).then(|| Self::new(proxy, port))
    }

    /// `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        self.0.reveal()
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.address().rsplit('@').next().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_split_and_shown_without_its_query() {
        for (text, address, target, shown) in [
            ("HTTPS://idp/a@b?key=hush", "idp:443", "/a@b?key=hush", "https://idp/a@b"),
            ("http://[::1]?key=hush", "[::1]:80", "/?key=hush", "http://[::1]/"),
            ("http://[::1]:8081", "[::1]:8081", "/", "http://[::1]:8081/"),
        ] {
            let url = Url::parse(text).unwrap();
            assert_eq!([&*url.address(), url.target.reveal(), &url.to_string()], [address, target, shown]);
        }
        for text in ["idp:443", "ftp://a", "http://", "http://a:b", "http://a:65536", "http://u:p@a", "http://a/b c"] {
            assert_eq!(Url::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_proxy_is_shown_without_credentials() {
        assert_eq!(Proxy::new("ann:hush@proxy", 3128).to_string(), "proxy:3128");
        assert_eq!(Proxy::new("::1", 3128).address(), "[::1]:3128");
    }
}
