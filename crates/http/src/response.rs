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
    SeeOther = 303,
    Forbidden = 403,
    NotFound = 404,
    MethodNotAllowed = 405,
    NotAcceptable = 406,
    ServiceUnavailable = 503,
}

/// What a page consists of.
#[derive(Debug)]
pub enum Body {
    /// All of it.
    Whole(String),
    /// Parts that the client gets as they come. The channel closes when the client leaves.
    Streamed(mpsc::Receiver<String>),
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
}

impl Response {
    /// A page of this content type.
    #[must_use]
    pub fn new(status: Status, kind: &'static str, text: impl Into<String>) -> Self {
        Self { status, kind, headers: Vec::new(), body: Body::Whole(text.into()) }
    }

    /// A page of plain text.
    #[must_use]
    pub fn text(status: Status, text: impl Into<String>) -> Self {
        Self::new(status, "text/plain; charset=utf-8", text)
    }

    /// Fails if a header has a character that HTTP does not allow there, such as a line break.
    pub(crate) fn into_hyper(self) -> hyper::http::Result<hyper::Response<Body>> {
        let mut head = hyper::Response::builder().status(self.status as u16).header("content-type", self.kind);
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
            Self::Whole(text) => Some(mem::take(text)).filter(|text| !text.is_empty()),
            Self::Streamed(parts) => ready!(parts.poll_recv(cx)),
        };
        Poll::Ready(part.map(|text| Ok(Frame::data(text.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(text) => SizeHint::with_exact(text.len() as u64),
            Self::Streamed(_) => SizeHint::default(),
        }
    }
}
