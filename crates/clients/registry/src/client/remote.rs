//! A registry at a URL.
//!
//! Confluent's registry before 8.0 does not report the context in which it found an id. If schemas in a context have
//! references, the URL has to include that context.

use std::{cell::Cell, sync::Arc, time::Duration};

use client::cluster::RegistryLogin;
use http::client::{Connection, Reply, basic};
use security::{Credentials, settings::Jvm, ssl::SslConfig, url::Proxy};
use serde_json::Value;
use tls::Connector;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

use super::Url;
use crate::{ApiError, CONTENT_TYPE, Code, error::excerpt};

/// The realm in which Milena's registry asks for a login of the cluster.
pub const REALM: &str = r#"Basic realm="Milena", charset="UTF-8""#;

/// All schemas of a large registry fit.
const ANSWER_BYTES_MAX: usize = 1 << 30;

/// The pause before a request is sent again.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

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

/// How to reach a registry and authenticate to it.
#[derive(Debug)]
pub struct Access {
    /// Credentials in a URL take precedence.
    pub login: Option<RegistryLogin>,
    /// They go only to a Milena registry that asks for them, and never unencrypted over a network or through a proxy.
    pub cluster_login: Option<Arc<Credentials>>,
    /// Without it, the system's CAs are trusted.
    pub tls: Option<Connector>,
    /// For all URLs. Without it, the options of the JVM choose a proxy for each.
    pub proxy: Option<Proxy>,
    pub jvm: Jvm,
}

#[derive(Debug)]
pub struct Remote {
    /// The first that answers is used.
    urls: Vec<Url>,
    /// Where the search for it begins: behind the one that has failed last.
    first: Cell<usize>,
    access: Access,
    /// Which of the URLs has asked for the cluster's credentials.
    asked_by: Cell<Option<usize>>,
    /// Whether the registry has rejected the bearer token, but accepts requests without it.
    omits_token: Cell<bool>,
    timeout: Duration,
    open: Mutex<Option<(usize, Connection)>>,
    /// The value of `--registry` for a shell, if that option has named the URLs.
    option: Option<String>,
}

impl Remote {
    #[must_use]
    pub fn new(urls: Vec<Url>, access: Access, timeout: Duration) -> Self {
        let (first, asked_by, omits_token) = Default::default();
        Self { urls, first, access, asked_by, omits_token, timeout, open: Mutex::default(), option: None }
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

    fn proxy(&self, url: &Url) -> Option<Proxy> {
        self.access.proxy.clone().or_else(|| Proxy::of_jvm(&self.access.jvm, &url.server))
    }

    /// The proxy that can read the requests to this URL, and may respond in place of the registry.
    fn plaintext_proxy(&self, url: &Url) -> Option<Proxy> {
        self.proxy(url).filter(|_| !url.has_tls())
    }

    /// Whether nobody on the way can read a password.
    fn is_private(&self, url: &Url) -> bool {
        url.has_tls() || url.server.is_loopback() && self.proxy(url).is_none()
    }

    async fn connect_to(&self, url: &Url) -> Result<Connection, Box<dyn std::error::Error>> {
        let tls = match &self.access.tls {
            None if url.has_tls() => Some(tls::client(&SslConfig::read(|_| None)?)?),
            tls => tls.clone(),
        };
        let proxy = self.proxy(url);
        let open = || Connection::open(&url.server, proxy.as_ref(), tls.as_ref());
        let mut connection = open().await?;
        // The kernel takes connections for a process that is frozen, and a proxy answers for one that is gone. The
        // request has no login, so a refusal will do.
        if self.urls.len() > 1 {
            let reply =
                connection.send(("GET", &format!("{}/", url.path)), &[], String::new(), ANSWER_BYTES_MAX).await?;
            if is_failure(&reply) {
                return Err(format!("it responded with status {}", reply.status).into());
            }
            if !connection.is_ready().await {
                connection = open().await?;
            }
        }
        Ok(connection)
    }

    /// The headers that authenticate a request to the URL with this index.
    async fn login_headers(&self, index: usize) -> Result<Vec<(&'static str, String)>, ApiError> {
        let (url, mut headers) = (&self.urls[index], Vec::new());
        let login = self.access.login.as_ref().filter(|_| !self.omits_token.get());
        let authorization = match (&url.login, login, &self.access.cluster_login) {
            (None, Some(RegistryLogin::Inherited(_)), _) if let Some(proxy) = self.plaintext_proxy(url) => {
                return Err(Code::UNAUTHORIZED.because(format!(
                    "With SASL_INHERIT, the cluster credentials would pass unencrypted through the proxy {proxy}. Use \
                     HTTPS for {url}, or separate credentials in basic.auth.user.info."
                )));
            }
            (Some(login), ..) | (None, Some(RegistryLogin::Basic(login) | RegistryLogin::Inherited(login)), _) => {
                Some(basic(login.reveal()))
            }
            (None, None, Some(credentials)) if self.asked_by.get() == Some(index) && self.is_private(url) => {
                authorization(credentials).await?
            }
            (None, Some(RegistryLogin::Bearer { token, logical_cluster, identity_pool }), _) => {
                headers.extend(logical_cluster.clone().map(|id| ("target-sr-cluster", id)));
                headers.extend(identity_pool.clone().map(|id| ("confluent-identity-pool-id", id)));
                Some(format!("Bearer {}", token.reveal()))
            }
            (None, None, _) => None,
        };
        headers.extend(authorization.map(|value| ("authorization", value)));
        Ok(headers)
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
        let (url, login) = (&self.urls[index], self.login_headers(index).await?);
        let mut headers = vec![("accept", CONTENT_TYPE), ("content-type", CONTENT_TYPE)];
        headers.push(("confluent-accept-unknown-properties", "true"));
        headers.extend(login.iter().map(|(name, value)| (*name, value.as_str())));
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

    /// Repeats the request if a Milena registry asks for the cluster's credentials.
    async fn exchange(&self, method: &str, target: &str, body: &str) -> Result<(&Url, Reply), ApiError> {
        let (url, reply) = self.send(method, target, body).await?;
        let index = self.urls.iter().position(|one| std::ptr::eq(one, url));
        if reply.challenge == REALM && self.access.cluster_login.is_some() && self.asked_by.replace(index) != index {
            return self.send(method, target, body).await;
        }
        Ok((url, reply))
    }

    async fn ask(&self, method: &str, target: &str, body: &str) -> Result<Value, ApiError> {
        let (mut url, mut reply) = self.exchange(method, target, body).await?;
        let is_denied = |reply: &Reply| matches!(reply.status, 401 | 403);
        let has_token = matches!(self.access.login, Some(RegistryLogin::Bearer { .. }));
        // Milena 0.2.0 ignored the token, so a file that works with this registry may have one for another.
        if is_denied(&reply) && has_token && !self.omits_token.replace(true) {
            match self.exchange(method, target, body).await? {
                (_, retried) if is_denied(&retried) => self.omits_token.set(false),
                accepted => (url, reply) = accepted,
            }
        }
        let has_cluster_login = self.access.cluster_login.is_some();
        if let Some(redirect) = reply.redirect() {
            return Err(Code::UNREACHABLE.because(format!("The registry at {url} {redirect}.")));
        }
        let answer = serde_json::from_slice::<Value>(&reply.body);
        let code = answer.as_ref().ok().and_then(|answer| u32::try_from(answer["error_code"].as_u64()?).ok());
        match (answer, code) {
            (Ok(answer), _) if reply.status == 200 => Ok(answer),
            (Ok(answer), Some(code)) => {
                let is_withheld = reply.challenge == REALM && has_cluster_login && !self.is_private(url);
                let more = if is_withheld {
                    " The cluster credentials are sent only over HTTPS, or to this machine without a proxy."
                } else {
                    ""
                };
                let message = self.advice(answer["message"].as_str().unwrap_or("The registry did not give a reason."));
                Err(ApiError::from_response(Code(code), format!("{message}{more}")))
            }
            _ => {
                let text = String::from_utf8_lossy(&reply.body);
                let (status, line) = (reply.status, excerpt(text.lines().next().unwrap_or_default()));
                let what = match self.plaintext_proxy(url) {
                    Some(proxy) => format!("The request to {url} through the proxy {proxy} failed"),
                    None if matches!(status, 401 | 403) => format!("The server at {url} denied the request"),
                    None => format!("{url} does not appear to be a schema registry"),
                };
                Err(Code::UNREACHABLE.because(format!("{what}: status {status}, {line:?}.")))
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
}
