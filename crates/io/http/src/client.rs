//! Connects to a server, directly or through a proxy, and sends requests.
//!
//! HTTPS passes through a proxy in a tunnel. With plain HTTP, the proxy reads each request, including its credentials.
//! Redirects are never followed, because credentials are meant only for the configured server.

use std::{error::Error, fmt, io};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hyper::client::conn::http1::{SendRequest, handshake};
use security::url::{Proxy, Url};
use tls::Connector;
use tokio::net::TcpStream;

use crate::{Upload, UploadError, io::ClientIo};

/// How many characters of a redirect's target a message repeats.
const LOCATION_SHOWN_MAX: usize = 200;

#[derive(Debug)]
pub struct Connection {
    sender: SendRequest<String>,
    /// The `Host` header.
    authority: String,
    /// Whether a proxy forwards each request, which must then have an absolute URL.
    is_forwarded: bool,
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    /// The header `WWW-Authenticate`.
    pub challenge: String,
    location: String,
    pub body: Vec<u8>,
}

impl Reply {
    /// Describes a redirect, as the rest of a sentence about the server. `None` for any other response.
    #[must_use]
    pub fn redirect(&self) -> Option<String> {
        // A query or a fragment may contain a secret.
        let location = self.location.split(['?', '#']).next().unwrap_or_default();
        let is_shown = !location.is_empty() && !location.contains('@');
        let target = if is_shown { format!(" to {location:.LOCATION_SHOWN_MAX$}") } else { String::new() };
        let text = format!("redirected with status {}{target}; configure the target URL instead", self.status);
        (300..400).contains(&self.status).then_some(text)
    }
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("{0}")]
    Socket(io::Error),
    #[error("proxy {0}: {1}")]
    Proxy(Proxy, ProxyError),
    #[error("{0}")]
    Tls(io::Error),
    #[error("{0}")]
    Http(SendError),
}

#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    #[error("{0}")]
    Socket(io::Error),
    #[error("{0}")]
    Http(SendError),
    #[error("it responded with status {0}")]
    Rejected(u16),
}

/// Why there is no reply.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// A header or the address has a character that HTTP does not allow there.
    Request(hyper::http::Error),
    Protocol(hyper::Error),
    Body(UploadError),
}

impl fmt::Display for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request(error) => error.fmt(f),
            Self::Protocol(error) if error.is_parse() => {
                f.write_str("the response is not HTTP; the server may require https")
            }
            Self::Protocol(error) => match error.source() {
                Some(cause) => write!(f, "{error}: {cause}"),
                None => error.fmt(f),
            },
            Self::Body(UploadError::TooLarge) => f.write_str("the response is too large"),
            Self::Body(UploadError::Broken) => f.write_str("the response is truncated"),
        }
    }
}

/// The value of `Authorization` for `user:password`.
#[must_use]
pub fn basic(login: &str) -> String {
    format!("Basic {}", STANDARD.encode(login))
}

/// Opens a tunnel to `address` through the proxy at the other end of `stream`.
async fn tunnel(stream: ClientIo, address: &str) -> Result<ClientIo, ProxyError> {
    let failed = |error| ProxyError::Http(SendError::Protocol(error));
    let request = hyper::Request::connect(address).header("host", address).body(String::new());
    let request = request.map_err(|error| ProxyError::Http(SendError::Request(error)))?;
    let (mut sender, driver) = handshake(stream).await.map_err(failed)?;
    tokio::spawn(driver.with_upgrades());
    let response = sender.send_request(request).await.map_err(failed)?;
    if !response.status().is_success() {
        return Err(ProxyError::Rejected(response.status().as_u16()));
    }
    let upgraded = hyper::upgrade::on(response).await.map_err(failed)?;
    // hyper cannot have buffered anything from the server, because the client speaks first in TLS.
    Ok(upgraded.downcast().expect("hyper returns the stream that it was given").io)
}

impl Connection {
    /// Connects to the server of a URL.
    ///
    /// # Errors
    /// The server or the proxy is unreachable, or the TLS handshake fails.
    ///
    /// # Panics
    /// If the URL is for HTTPS, and there is no `tls`.
    pub async fn open(url: &Url, proxy: Option<&Proxy>, tls: Option<&Connector>) -> Result<Self, ConnectError> {
        let connect = async |address: &str| {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(ClientIo(Box::new(stream)))
        };
        let mut stream = match proxy {
            None => connect(&url.address()).await.map_err(ConnectError::Socket)?,
            Some(proxy) => {
                let failed = |error| ConnectError::Proxy(proxy.clone(), error);
                let stream = connect(proxy.address()).await.map_err(ProxyError::Socket).map_err(failed)?;
                if url.has_tls { tunnel(stream, &url.address()).await.map_err(failed)? } else { stream }
            }
        };
        if url.has_tls {
            let tls = tls.expect("callers load their truststore for HTTPS");
            let encrypted = tls::Stream::begin(stream.0, Some(tls), &url.host).await.map_err(ConnectError::Tls)?;
            stream = ClientIo(Box::new(encrypted));
        }
        let (sender, driver) = handshake(stream).await.map_err(SendError::Protocol).map_err(ConnectError::Http)?;
        // Its errors are those of the request that is under way.
        tokio::spawn(driver);
        Ok(Self { sender, authority: url.authority.clone(), is_forwarded: proxy.is_some() && !url.has_tls })
    }

    /// Waits until it takes another request; `false` if the server has closed it.
    pub async fn is_ready(&mut self) -> bool {
        self.sender.ready().await.is_ok()
    }

    /// # Errors
    /// There is no reply, or it has more than `bytes_max`.
    pub async fn send(
        &mut self,
        (method, target): (&str, &str),
        headers: &[(&str, &str)],
        body: String,
        bytes_max: usize,
    ) -> Result<Reply, SendError> {
        let target = if self.is_forwarded { format!("http://{}{target}", self.authority) } else { target.to_owned() };
        let head = hyper::Request::builder().method(method).uri(target).header("host", &self.authority);
        let request = headers.iter().fold(head, |head, (name, value)| head.header(*name, *value)).body(body);
        let response = self.sender.send_request(request.map_err(SendError::Request)?).await;
        let (head, upload) = response.map_err(SendError::Protocol)?.into_parts();
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("").to_owned();
        let (challenge, location) = (header("www-authenticate"), header("location"));
        let mut reply = Reply { status: head.status.as_u16(), challenge, location, body: Vec::new() };
        Upload(upload).read(&mut reply.body, bytes_max).await.map_err(SendError::Body)?;
        Ok(reply)
    }
}
