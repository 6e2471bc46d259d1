//! The head of a request.

use hyper::{Method, http::request::Parts};

use crate::{Response, Status};

/// A request for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The path, as it was sent.
    pub path: String,
    /// The parameters after it.
    pub query: Vec<(String, String)>,
    /// The `Host` header, without the port.
    pub host: String,
    /// The content of its `Accept` headers.
    pub accept: String,
}

impl Request {
    /// A parameter, without spaces around it. Empty if there is none.
    #[must_use]
    pub fn get(&self, name: &str) -> &str {
        self.query.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value.trim())
    }

    /// Whether it has a parameter, with or without a value.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.query.iter().any(|(known, _)| known == name)
    }

    /// The request with this head, or the response that refuses it.
    pub(crate) fn new(head: &Parts) -> Result<Self, Response> {
        if !matches!(head.method, Method::GET | Method::HEAD) {
            let refusal = Response::text(Status::MethodNotAllowed, "pages can only be read\n");
            return Err(Response { headers: vec![("allow", "GET, HEAD".to_owned())], ..refusal });
        }
        let all = |name| head.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let pairs = head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        Ok(Self {
            path: head.uri.path().to_owned(),
            query: pairs.map(|(name, value)| (decoded(name), decoded(value))).collect(),
            host: all("host").next().map(|host| without_port(&host).to_owned()).unwrap_or_default(),
            accept: all("accept").collect::<Vec<_>>().join(","),
        })
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Text as it was before a browser put it into an address.
fn decoded(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let [first, after @ ..] = rest {
        let code = after.get(..2).and_then(|hex| std::str::from_utf8(hex).ok()).filter(|_| *first == b'%');
        (rest, _) = match code.and_then(|hex| u8::from_str_radix(hex, 16).ok()) {
            Some(byte) => (&after[2..], bytes.push(byte)),
            None => (after, bytes.push(if *first == b'+' { b' ' } else { *first })),
        };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_read_as_browsers_write_it() {
        let head = hyper::Request::get("/console/topic?name=a%2F%C3%BC+b&x&=1").header("Host", "[::1]:8081");
        let request = Request::new(&head.body(()).unwrap().into_parts().0).unwrap();
        assert_eq!((request.path.as_str(), request.host.as_str()), ("/console/topic", "[::1]"));
        assert_eq!((request.get("name"), request.get("x"), request.get("none")), ("a/\u{fc} b", "", ""));
        assert!(request.has("x") && !request.has("none"));
        assert_eq!(decoded("100%+%4"), "100% %4");
    }
}
