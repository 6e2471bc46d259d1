//! A request: its head, and the body that may follow.

use std::{fmt, future::poll_fn, net::IpAddr, pin::Pin};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hyper::{
    HeaderMap, Method,
    body::{Body as _, Incoming},
    http::request::Parts,
};

use crate::{Response, Status, percent::decoded};

/// The head of a request.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Request {
    method: Method,
    headers: HeaderMap,
    /// The path, as it was sent.
    pub path: String,
    /// The parameters after it.
    pub query: Vec<(String, String)>,
    /// The `Host` header, without the port.
    pub host: String,
    /// The content of its `Accept` headers.
    pub accept: String,
}

/// Without the headers, which may have a password.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

impl Request {
    #[must_use]
    pub fn method(&self) -> &str {
        self.method.as_str()
    }

    /// The first header with a name. One that is not ASCII is empty.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap_or_default())
    }

    /// Whether the name of a header begins with a prefix in lower case.
    #[must_use]
    pub fn has_header_like(&self, prefix: &str) -> bool {
        self.headers.keys().any(|name| name.as_str().starts_with(prefix))
    }

    /// The user and the password of `Authorization: Basic` (RFC 7617).
    #[must_use]
    pub fn basic_login(&self) -> Option<(String, String)> {
        let (_, text) =
            self.header("authorization")?.split_once(' ').filter(|it| it.0.eq_ignore_ascii_case("basic"))?;
        let bytes = STANDARD.decode(text.trim()).ok()?;
        // Python's `requests` sends Latin-1.
        let text = String::from_utf8(bytes).unwrap_or_else(|it| it.into_bytes().into_iter().map(char::from).collect());
        text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
    }

    /// The token of `Authorization: Bearer` (RFC 6750).
    #[must_use]
    pub fn bearer_token(&self) -> Option<&str> {
        let (scheme, token) = self.header("authorization")?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
    }

    #[must_use]
    pub fn cookie(&self, name: &str) -> Option<&str> {
        let lines = self.headers.get_all("cookie").into_iter();
        // Those of other programs on this host may have any bytes.
        let mut all = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        all.find_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='))
    }

    /// The addresses in `X-Forwarded-For`, beginning with the one that the nearest proxy has added. An entry that
    /// is not an address, such as `unknown`, is `None`.
    pub fn forwarded_for(&self) -> impl Iterator<Item = Option<IpAddr>> {
        let lines = self.headers.get_all("x-forwarded-for").into_iter().rev();
        lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')).map(|entry| {
            // Azure's proxies add the port.
            let host = str::from_utf8(entry).ok()?.trim();
            host.parse().or_else(|_| without_port(host).trim_matches(['[', ']']).parse()).ok()
        })
    }

    /// # Errors
    /// The response to a method other than GET and HEAD.
    pub fn only_reads(&self) -> Result<(), Response> {
        if matches!(self.method, Method::GET | Method::HEAD) {
            return Ok(());
        }
        let refusal = Response::text(Status::MethodNotAllowed, "method not allowed: pages are read-only\n");
        Err(Response { headers: vec![("allow", "GET, HEAD".to_owned())], ..refusal })
    }

    /// A parameter exactly as it was sent, because `g` and `g ` are different groups. Empty if there is none.
    #[must_use]
    pub fn get(&self, name: &str) -> &str {
        self.query.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    /// A parameter without surrounding whitespace, for numbers, keywords, and text that a person has typed.
    #[must_use]
    pub fn trimmed(&self, name: &str) -> &str {
        self.get(name).trim()
    }

    /// Whether it has a parameter, with or without a value.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.query.iter().any(|(known, _)| known == name)
    }

    pub(crate) fn new(head: Parts) -> Self {
        let all = |name| head.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        Self {
            path: head.uri.path().to_owned(),
            query: fields(head.uri.query().unwrap_or_default()).collect(),
            host: all("host").next().map(|host| without_port(&host).to_owned()).unwrap_or_default(),
            accept: all("accept").collect::<Vec<_>>().join(","),
            method: head.method,
            headers: head.headers,
        }
    }
}

/// The names and values of a query, or of the body of a form.
pub fn fields(text: &str) -> impl Iterator<Item = (String, String)> {
    let pairs = text.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| (decoded(name), decoded(value)))
}

/// The body of a request. A client that has sent `Expect: 100-continue` sends it only once it is read.
#[derive(Debug)]
pub struct Upload(pub(crate) Incoming);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadError {
    /// There is more than was asked for.
    TooLarge,
    /// The client has left, or its chunks are invalid.
    Broken,
}

impl Upload {
    /// How many bytes are known to come.
    #[must_use]
    pub fn announced(&self) -> u64 {
        self.0.size_hint().lower()
    }

    /// Appends the rest to `bytes`.
    ///
    /// # Errors
    /// These have grown beyond `max`; a call with a larger one goes on. Or the body does not arrive.
    pub async fn read(&mut self, bytes: &mut Vec<u8>, max: usize) -> Result<(), UploadError> {
        while bytes.len() <= max {
            let Some(frame) = poll_fn(|cx| Pin::new(&mut self.0).poll_frame(cx)).await else { return Ok(()) };
            bytes.extend_from_slice(frame.map_err(|_| UploadError::Broken)?.data_ref().map_or(&[], |data| data));
        }
        Err(UploadError::TooLarge)
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Whether a host is an address or `localhost`. Other websites cannot have these names, so a page that was opened under
/// one is not theirs.
#[must_use]
pub fn is_local_name(host: &str) -> bool {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    bare.parse::<IpAddr>().is_ok() || host.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_read_as_browsers_write_it() {
        let head = hyper::Request::get("/console/topic?name=a%2F%C3%BC+b&x&=1").header("Host", "[::1]:8081");
        let request = Request::new(head.body(()).unwrap().into_parts().0);
        assert_eq!((request.path.as_str(), request.host.as_str()), ("/console/topic", "[::1]"));
        assert_eq!((request.get("name"), request.get("x"), request.get("none")), ("a/\u{fc} b", "", ""));
        assert!(request.has("x") && !request.has("none"));
    }

    #[test]
    fn forwarded_addresses_are_read_from_the_nearest_proxy_backward() {
        let head = hyper::Request::get("/").header("X-Forwarded-For", "10.0.0.9, unknown, [2001:db8::1]:80");
        let head = head.header("X-Forwarded-For", "::1, 10.0.0.2:4711,10.0.0.3");
        let request = Request::new(head.body(()).unwrap().into_parts().0);
        let all = request.forwarded_for().map(|it| it.map_or("?".to_owned(), |it| it.to_string())).collect::<Vec<_>>();
        assert_eq!(all, ["10.0.0.3", "10.0.0.2", "::1", "2001:db8::1", "?", "10.0.0.9"]);
    }

    #[test]
    fn only_names_that_no_website_can_have_are_local() {
        for (host, local) in [("127.0.0.1", true), ("[::1]", true), ("LocalHost", true), ("localhost.evil", false)] {
            assert_eq!(is_local_name(host), local, "{host}");
        }
    }
}
