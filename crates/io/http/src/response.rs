//! The response to a request.

use std::{
    convert::Infallible,
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
};

use hyper::body::{Bytes, Frame, SizeHint};
use tokio::sync::mpsc;

/// The status of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Ok = 200,
    NoContent = 204,
    SeeOther = 303,
    BadRequest = 400,
    Unauthorized = 401,
    Forbidden = 403,
    NotFound = 404,
    MethodNotAllowed = 405,
    NotAcceptable = 406,
    Conflict = 409,
    ContentTooLarge = 413,
    UnsupportedMediaType = 415,
    UnprocessableContent = 422,
    TooManyRequests = 429,
    InternalServerError = 500,
    ServiceUnavailable = 503,
}

impl Status {
    /// The status of an error with this number.
    #[must_use]
    pub fn of_error(number: u16) -> Self {
        let client = [Self::BadRequest, Self::Unauthorized, Self::Forbidden, Self::NotFound, Self::MethodNotAllowed];
        let others = [Self::Conflict, Self::ContentTooLarge, Self::UnprocessableContent, Self::ServiceUnavailable];
        let mut all = client.into_iter().chain(others).chain([Self::TooManyRequests]);
        all.find(|status| *status as u16 == number).unwrap_or(Self::InternalServerError)
    }
}

/// What a page consists of.
#[derive(Debug)]
pub enum Body {
    /// All of it.
    Whole(String),
    /// Any bytes. Their owner is dropped once the client has received them.
    Binary(Bytes),
    /// Parts that the client gets as they come. The channel closes when the client leaves.
    Streamed(mpsc::Receiver<Bytes>),
}

/// The response to a request.
#[derive(Debug)]
pub struct Response {
    pub status: Status,
    /// The content type.
    pub kind: &'static str,
    /// More headers: their names and values.
    pub headers: Vec<(&'static str, String)>,
    pub body: Body,
    /// Whether the client may send another request on the connection.
    pub keeps_connection: bool,
}

impl Response {
    /// A page of this content type.
    #[must_use]
    pub fn new(status: Status, kind: &'static str, text: impl Into<String>) -> Self {
        Self { status, kind, headers: Vec::new(), body: Body::Whole(text.into()), keeps_connection: false }
    }

    /// A page of plain text.
    #[must_use]
    pub fn text(status: Status, text: impl Into<String>) -> Self {
        Self::new(status, "text/plain; charset=utf-8", text)
    }

    /// Fails if a header has a character that HTTP does not allow there, such as a line break.
    pub(crate) fn into_hyper(self) -> hyper::http::Result<hyper::Response<Body>> {
        let mut head = hyper::Response::builder().status(self.status as u16).header("content-type", self.kind);
        if !self.keeps_connection {
            head = head.header("connection", "close");
        }
        if let Body::Streamed(_) = self.body {
            // Proxies would hold the page back until it is complete.
            head = head.header("x-accel-buffering", "no");
        }
        self.headers.into_iter().fold(head, |head, (name, value)| head.header(name, value)).body(self.body)
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let part = match self.get_mut() {
            Self::Whole(text) if text.is_empty() => None,
            Self::Binary(bytes) => Some(mem::take(bytes)).filter(|bytes| !bytes.is_empty()),
            Self::Whole(text) => Some(mem::take(text).into()),
            Self::Streamed(parts) => ready!(parts.poll_recv(cx)),
        };
        Poll::Ready(part.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(text) => SizeHint::with_exact(text.len() as u64),
            Self::Binary(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Streamed(_) => SizeHint::default(),
        }
    }
}
