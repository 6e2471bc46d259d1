//! Sends requests over a connection that the caller has made.

use std::{error::Error, fmt};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hyper::client::conn::http1::{SendRequest, handshake};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{Upload, UploadError, io::ClientIo};

#[derive(Debug)]
pub struct Connection(SendRequest<String>);

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    /// The header `WWW-Authenticate`.
    pub challenge: String,
    pub body: Vec<u8>,
}

/// Why there is no reply.
#[derive(Debug)]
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

impl Error for SendError {}

/// The value of `Authorization` for `user:password`.
#[must_use]
pub fn basic(login: &str) -> String {
    format!("Basic {}", STANDARD.encode(login))
}

impl Connection {
    /// # Errors
    /// The stream has failed.
    pub async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Self, SendError> {
        let (sender, driver) = handshake(ClientIo(Box::new(stream))).await.map_err(SendError::Protocol)?;
        // Its errors are those of the request that is under way.
        tokio::spawn(driver);
        Ok(Self(sender))
    }

    /// Waits until it takes another request; `false` if the server has closed it.
    pub async fn is_ready(&mut self) -> bool {
        self.0.ready().await.is_ok()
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
        let head = hyper::Request::builder().method(method).uri(target);
        let request = headers.iter().fold(head, |head, (name, value)| head.header(*name, *value)).body(body);
        let response = self.0.send_request(request.map_err(SendError::Request)?).await;
        let (head, upload) = response.map_err(SendError::Protocol)?.into_parts();
        let challenge = head.headers.get("www-authenticate").and_then(|value| value.to_str().ok());
        let mut reply = Reply { status: head.status.as_u16(), challenge: challenge.unwrap_or("").into(), body: vec![] };
        Upload(upload).read(&mut reply.body, bytes_max).await.map_err(SendError::Body)?;
        Ok(reply)
    }
}
