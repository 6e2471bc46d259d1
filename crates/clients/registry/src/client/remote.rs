//! A registry at a URL.
//!
//! Confluent's registry before 8.0 does not report the context in which it found an id. If schemas in a context have
//! references, the URL has to include that context.

use std::{cell::Cell, fmt, net::IpAddr, str::FromStr, sync::Arc, time::Duration};

use http::client::{Connection, Reply, basic};
use security::{Credentials, secret::Secret, ssl::SslConfig};
use serde_json::Value;
use tls::{Connector, Stream};
use tokio::{
    net::TcpStream,
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

use crate::{ApiError, CONTENT_TYPE, Code, error::excerpt};

/// The realm in which Milena's registry asks for a login of the cluster.
pub const REALM: &str = r#"Basic realm="Milena", charset="UTF-8""#;

/// All schemas of a large registry fit.
const ANSWER_BYTES_MAX: usize = 1 << 30;

/// The pause before a request is sent again.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// `http[s]://[user:password@]host[:port][/path]`. It is shown without the login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    has_tls: bool,
    login: Option<Secret>,
    /// An IPv6 address has its brackets.
    host: String,
    port: u16,
    /// Without the context. Requests name that in their subjects, because answers have those of other contexts, too.
    path: String,
    /// From `/contexts/.eu` at its end.
    context: String,
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected http://HOST:PORT or https://HOST:PORT";
        let (has_tls, rest) = match text.trim().split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
            _ => return Err(EXPECTED),
        };
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| EXPECTED)?),
            None => (authority, if has_tls { 443 } else { 80 }),
        };
        if host.is_empty() || !rest.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#".contains(&byte)) {
            return Err(EXPECTED);
        }
        let login = login.map(|login| http::decoded_segment(login).ok_or(EXPECTED)).transpose()?;
        let path = path.trim_end_matches('/');
        let (path, name) = path.rsplit_once("/contexts/").filter(|(_, name)| !name.contains('/')).unwrap_or((path, ""));
        let (path, context) =
            (path.to_owned(), crate::subject::context_in_path(&http::decoded_segment(name).ok_or(EXPECTED)?));
        Ok(Self { has_tls, login: login.as_deref().map(Secret::from), host: host.to_owned(), port, path, context })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}{}", if self.has_tls { "https" } else { "http" }, self.host, self.port, self.path)?;
        if self.context.is_empty() { Ok(()) } else { write!(f, "/contexts/{}", http::encoded(&self.context)) }
    }
}

impl Url {
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.has_tls
    }

    /// The context that it ends with; empty for the default one.
    #[must_use]
    pub fn context(&self) -> &str {
        &self.context
    }

    /// Whether both are one registry, whatever their contexts are.
    #[must_use]
    pub fn is_at(&self, other: &Self) -> bool {
        (self.has_tls, &self.host, self.port, &self.path) == (other.has_tls, &other.host, other.port, &other.path)
    }

    /// Whether nobody on the way can read a password.
    fn is_private(&self) -> bool {
        let address = self.host.trim_matches(['[', ']']).parse::<IpAddr>();
        self.has_tls || self.host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
    }
}

fn is_failure(reply: &Reply) -> bool {
    reply.status >= 500
}

/// The errors of TLS name the configs for the cluster, and the registry has its own.
fn with_own_configs(error: &str) -> String {
    let words = error.split_inclusive(|c: char| !c.is_alphanumeric() && !"._-/".contains(c));
    let is_config = |word: &str| word.starts_with("ssl.truststore.") || word.starts_with("ssl.keystore.");
    words.flat_map(|word| [if is_config(word) { "schema.registry." } else { "" }, word]).collect()
}

/// Adds `--registry` to each `milena schema` between backticks that lacks it.
fn with_registry(text: &str, urls: &str) -> String {
    let with_option = |part: &str| match part.starts_with("milena schema ") && !part.contains(" --registry ") {
        true => format!("{part} --registry {urls}"),
        false => part.to_owned(),
    };
    text.split('`').map(with_option).collect::<Vec<_>>().join("`")
}

#[derive(Debug)]
pub struct Remote {
    /// The first that answers is used.
    urls: Vec<Url>,
    /// Where the search for it begins: behind the one that has failed last.
    first: Cell<usize>,
    /// `user:password` for the registry.
    login: Option<Secret>,
    /// The login to the cluster. It goes only to a registry of Milena that asks for it, and never in the clear.
    cluster_login: Option<Arc<Credentials>>,
    /// Which of the URLs has asked for it.
    asked_by: Cell<Option<usize>>,
    tls: Option<Connector>,
    timeout: Duration,
    open: Mutex<Option<(usize, Connection)>>,
    /// The value of `--registry` for a shell, if that option has named the URLs.
    option: Option<String>,
}

impl Remote {
    /// Without `tls`, it trusts what the system trusts.
    #[must_use]
    pub fn new(
        urls: Vec<Url>,
        (login, cluster_login): (Option<Secret>, Option<Arc<Credentials>>),
        tls: Option<Connector>,
        timeout: Duration,
    ) -> Self {
        let (first, asked_by) = Default::default();
        Self { urls, first, login, cluster_login, asked_by, tls, timeout, open: Mutex::default(), option: None }
    }

    /// The same, for a registry that a suggested command reaches only with this value of `--registry`.
    #[must_use]
    pub fn named_by(self, option: Option<String>) -> Self {
        Self { option, ..self }
    }

    pub(super) fn context(&self) -> &str {
        self.urls.first().map_or("", Url::context)
    }

    pub(super) fn advice(&self, text: &str) -> String {
        self.option.as_ref().map_or_else(|| text.to_owned(), |urls| with_registry(text, urls))
    }

    async fn connect_to(&self, url: &Url) -> Result<Connection, Box<dyn std::error::Error>> {
        let tls = match (url.has_tls, &self.tls) {
            (true, None) => Some(tls::client(&SslConfig::read(|_| None)?)?),
            (has_tls, tls) => tls.clone().filter(|_| has_tls),
        };
        let stream = TcpStream::connect(format!("{}:{}", url.host, url.port)).await?;
        stream.set_nodelay(true)?;
        let mut connection = Connection::over(Stream::begin(stream, tls.as_ref(), &url.host).await?).await?;
        // The kernel takes connections for a process that is frozen, and a proxy answers for one that is gone. The
        // request has no login, so a refusal will do.
        if self.urls.len() > 1 {
            let (host, root) = (format!("{}:{}", url.host, url.port), format!("{}/", url.path));
            let reply = connection.send(("GET", &root), &[("host", &host)], String::new(), ANSWER_BYTES_MAX).await?;
            if is_failure(&reply) {
                return Err(format!("it responded with status {}", reply.status).into());
            }
            if !connection.is_ready().await {
                let stream = TcpStream::connect(&host).await?;
                connection = Connection::over(Stream::begin(stream, tls.as_ref(), &url.host).await?).await?;
            }
        }
        Ok(connection)
    }

    async fn connect(&self) -> Result<(usize, Connection), ApiError> {
        let mut errors = Vec::new();
        for (index, url) in self.urls.iter().enumerate().cycle().skip(self.first.get()).take(self.urls.len()) {
            match timeout(self.timeout / self.urls.len() as u32, self.connect_to(url)).await {
                Ok(Ok(connection)) => return Ok((index, connection)),
                Ok(Err(error)) => errors.push(format!("{url}: {}", with_own_configs(&error.to_string()))),
                Err(_) => errors.push(format!("{url}: timed out")),
            }
        }
        Err(Code::UNREACHABLE.because(format!("Cannot connect to the registry at {}.", errors.join("; "))))
    }

    async fn send(&self, method: &str, target: &str, body: &str) -> Result<(&Url, Reply), ApiError> {
        let mut open = self.open.lock().await;
        let mut kept = open.take();
        if let Some((_, connection)) = &mut kept
            && !connection.is_ready().await
        {
            kept = None;
        }
        let (index, mut connection) = match kept {
            Some(kept) => kept,
            None => self.connect().await?,
        };
        let url = &self.urls[index];
        let own = url.login.as_ref().or(self.login.as_ref()).map(|login| basic(login.reveal()));
        let of_cluster = self.cluster_login.as_ref().filter(|_| self.asked_by.get() == Some(index) && url.is_private());
        let login = match (own, of_cluster) {
            (None, Some(credentials)) => authorization(credentials).await?,
            (own, _) => own,
        };
        let host = format!("{}:{}", url.host, url.port);
        let mut headers = vec![("host", &*host), ("accept", CONTENT_TYPE), ("content-type", CONTENT_TYPE)];
        headers.push(("confluent-accept-unknown-properties", "true"));
        headers.extend(login.as_deref().map(|login| ("authorization", login)));
        let target = format!("{}{target}", url.path);
        let sent = timeout(self.timeout, connection.send((method, &target), &headers, body.into(), ANSWER_BYTES_MAX));
        let why = match sent.await {
            Ok(Ok(reply)) => {
                // After a failure, the next request chooses among the URLs again.
                match is_failure(&reply) {
                    true => self.first.set(index + 1),
                    false => *open = Some((index, connection)),
                }
                return Ok((url, reply));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out".to_owned(),
        };
        let may_have_applied = method != "GET";
        let doubt = if may_have_applied { " A change may still take effect." } else { "" };
        let error = Code::UNREACHABLE.because(format!("The request to the registry at {url} failed: {why}.{doubt}"));
        Err(ApiError { may_have_applied, ..error })
    }

    pub(super) async fn call(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        body: String,
    ) -> Result<Value, ApiError> {
        let query = query.iter().map(|(name, value)| format!("{name}={}", http::encoded(value))).collect::<Vec<_>>();
        let target = if query.is_empty() { path.to_owned() } else { format!("{path}?{}", query.join("&")) };
        let began = Instant::now();
        loop {
            let answer = self.ask(method, &target, &body).await;
            // The registry cannot use its topic for now. A change may have taken effect all the same, which is harmless
            // except for a delete: a second one would be refused, or remove the next version.
            let is_retriable = answer.as_ref().is_err_and(|error| [Code::STORE, Code::TIMEOUT].contains(&error.code));
            if !is_retriable || method == "DELETE" || began.elapsed() + RETRY_BACKOFF >= self.timeout {
                return answer;
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn ask(&self, method: &str, target: &str, body: &str) -> Result<Value, ApiError> {
        let (mut url, mut reply) = self.send(method, target, body).await?;
        let index = self.urls.iter().position(|one| std::ptr::eq(one, url));
        if reply.challenge == REALM && self.cluster_login.is_some() && self.asked_by.replace(index) != index {
            (url, reply) = self.send(method, target, body).await?;
        }
        let answer = serde_json::from_slice::<Value>(&reply.body);
        let code = answer.as_ref().ok().and_then(|answer| u32::try_from(answer["error_code"].as_u64()?).ok());
        match (answer, code) {
            (Ok(answer), _) if reply.status == 200 => Ok(answer),
            (Ok(answer), Some(code)) => {
                let is_withheld = reply.challenge == REALM && self.cluster_login.is_some() && !url.is_private();
                let more = if is_withheld {
                    " The cluster credentials are sent only over HTTPS or to this machine."
                } else {
                    ""
                };
                let message = self.advice(answer["message"].as_str().unwrap_or("The registry did not give a reason."));
                Err(ApiError::from_response(Code(code), format!("{message}{more}")))
            }
            _ => {
                let text = String::from_utf8_lossy(&reply.body);
                let (status, line) = (reply.status, excerpt(text.lines().next().unwrap_or_default()));
                Err(Code::UNREACHABLE
                    .because(format!("{url} does not appear to be a schema registry: status {status}, {line:?}.")))
            }
        }
    }
}

/// The `Authorization` header for the cluster's credentials. Kerberos and delegation tokens have none.
async fn authorization(credentials: &Credentials) -> Result<Option<String>, ApiError> {
    if let Some(password) = credentials.password() {
        return Ok(Some(basic(&format!("{}:{password}", credentials.user))));
    }
    let token = client::http_login::bearer_token(credentials).await;
    let token =
        token.map_err(|why| Code::UNREACHABLE.because(format!("Cannot get a token for the registry: {why}.")))?;
    Ok(token.map(|token| format!("Bearer {}", token.reveal())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_tls_names_the_trust_store_of_the_registry() {
        let said = with_own_configs(&tls::TlsError::NoTrustStore.to_string());
        assert!(said.contains("set schema.registry.ssl.truststore.location"), "{said}");
    }

    #[test]
    fn a_url_is_shown_without_its_login() {
        let url = "HTTPS://ann:p%40ss/@w@[::1]/sr/".parse::<Url>().unwrap();
        assert_eq!(url.to_string(), "https://[::1]:443/sr");
        assert_eq!(url.login.as_ref().unwrap().reveal(), "ann:p@ss/@w");
        assert!(!format!("{url:?}").contains("p@ss"));
        for text in ["localhost:8081", "ftp://a", "http://", "http://a:b", "http://a/b c"] {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
    }
}
