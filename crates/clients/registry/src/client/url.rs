//! The URL of a registry, which may include credentials and a context.

use std::{fmt, str::FromStr};

use security::{secret::Secret, url};

/// `http[s]://[user:password@]host[:port][/path]`. It is shown without the credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub(super) server: url::Url,
    /// `user:password`.
    pub(super) login: Option<Secret>,
    /// Without the context. Requests name that in their subjects, because responses include other contexts, too.
    pub(super) path: String,
    /// From `/contexts/.eu` at its end.
    context: String,
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected http://HOST:PORT or https://HOST:PORT";
        let (scheme, rest) = text.trim().split_once("://").ok_or(EXPECTED)?;
        // Passwords are often pasted without encoding, so they may contain any delimiter.
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let server = url::Url::parse(&format!("{scheme}://{rest}")).filter(|_| !rest.contains(['?', '#']));
        let server = server.ok_or(EXPECTED)?;
        let login = login.map(|login| http::decoded_segment(login).ok_or(EXPECTED)).transpose()?;
        let path = server.path().trim_end_matches('/');
        let (path, name) = path.rsplit_once("/contexts/").filter(|(_, name)| !name.contains('/')).unwrap_or((path, ""));
        let context = crate::subject::context_in_path(&http::decoded_segment(name).ok_or(EXPECTED)?);
        Ok(Self { login: login.map(Secret::from), path: path.to_owned(), context, server })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.server.scheme(), self.server.address(), self.path)?;
        if self.context.is_empty() { Ok(()) } else { write!(f, "/contexts/{}", http::encoded(&self.context)) }
    }
}

impl Url {
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.server.has_tls
    }

    /// The context that it ends with; empty for the default one.
    #[must_use]
    pub fn context(&self) -> &str {
        &self.context
    }

    /// Whether both are one registry, whatever their contexts are.
    #[must_use]
    pub fn is_at(&self, other: &Self) -> bool {
        (self.has_tls(), self.server.address(), &self.path) == (other.has_tls(), other.server.address(), &other.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_without_its_login() {
        let url = "HTTPS://ann:p%40ss/@w@[::1]/sr/".parse::<Url>().unwrap();
        assert_eq!(url.to_string(), "https://[::1]:443/sr");
        assert_eq!(url.login.as_ref().unwrap().reveal(), "ann:p@ss/@w");
        assert!(!format!("{url:?}").contains("p@ss"));
        for text in ["localhost:8081", "ftp://a", "http://", "http://a:b", "http://a/b c", "http://a/?b"] {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
    }
}
