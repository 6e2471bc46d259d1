//! Serves a connection, and limits the time and memory that a client can take.
//!
//! A connection ends after a response, unless that keeps it. So as a rule, an idle client holds no place, and each
//! request follows a handshake with the current certificates and lists of revoked ones.

use std::{
    mem,
    pin::Pin,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use hyper::{body::Incoming, http::request::Parts, server::conn::http1::Builder, service::service_fn};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    sync::{mpsc, oneshot},
    time::timeout,
};

use crate::{
    Body, Request, Response, Upload,
    io::{HyperIo, Io},
};

/// The largest request head to accept. A browser with many cookies sends about 4 KiB. hyper allows 100 headers.
const HEAD_MAX: usize = 16 * 1024;

/// How long a client may take to send a request, to receive a part of a streamed page, or to receive a page and begin
/// its next request.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a client did not get a whole page.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// It did not send its request in time.
    #[error("the client sent no complete request in {CLIENT_TIMEOUT:?}")]
    SlowRequest,
    /// It did not take the response in time.
    #[error("the client did not read the response in {CLIENT_TIMEOUT:?}")]
    SlowResponse,
    /// It left, or sent something that is not HTTP.
    #[error("{0}")]
    Protocol(hyper::Error),
}

impl ExchangeError {
    /// The response for a client whose request hyper has not accepted; `None` if the client has left.
    fn refusal(&self) -> Option<String> {
        let (status, text) = match self {
            Self::SlowRequest => ("408 Request Timeout", self.to_string()),
            Self::Protocol(error) if error.is_parse_too_large() => {
                ("431 Request Header Fields Too Large", "the request headers are too large".to_owned())
            }
            Self::Protocol(error) if error.is_parse() => ("400 Bad Request", error.to_string()),
            Self::Protocol(_) | Self::SlowResponse => return None,
        };
        let headers = format!("connection: close\r\ncontent-type: text/plain\r\ncontent-length: {}", text.len() + 1);
        Some(format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{text}\n"))
    }
}

/// A request that hyper has read, and where it waits for the response.
type Call = ((Parts, Incoming), oneshot::Sender<Response>);

/// Reads a request for a page, sends the answer, and closes the connection.
///
/// # Errors
/// The client left, took too long, or does not speak HTTP.
pub async fn exchange<F: Future<Output = Response>>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin,
    answer: impl FnOnce(Request) -> F,
) -> Result<(), ExchangeError> {
    let mut answer = Some(answer);
    let page = |request: Request, _| {
        let page = request.only_reads().map(|()| answer.take().expect("the first response ends it")(request));
        async {
            match page {
                Ok(page) => Response { keeps_connection: false, ..page.await },
                Err(refusal) => refusal,
            }
        }
    };
    converse(stream, page).await
}

/// Answers requests of any method, until a response does not keep the connection.
///
/// # Errors
/// The client left, took too long, or does not speak HTTP.
pub async fn converse<F: Future<Output = Response>>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin,
    mut answer: impl FnMut(Request, Upload) -> F,
) -> Result<(), ExchangeError> {
    let (stream, (caller, mut calls)) = (Mutex::new(stream), mpsc::channel(1));
    let has_request = AtomicBool::new(false);
    let respond = async {
        let mut late = ExchangeError::SlowRequest;
        // hyper has no timeout for writes.
        while let Ok(Some(((head, body), reply))) = timeout(CLIENT_TIMEOUT, calls.recv()).await {
            late = ExchangeError::SlowResponse;
            let response = answer(Request::new(head), Upload(body)).await;
            if !send(response, reply, Io(&stream)).await {
                break;
            }
        }
        late
    };
    let error = tokio::select! {
        biased;
        ended = run_hyper(Io(&stream), &has_request, caller) => match ended {
            Ok(()) => return Ok(()),
            Err(error) => ExchangeError::Protocol(error),
        },
        error = respond => error,
    };
    let refusal = error.refusal().filter(|_| !has_request.into_inner());
    if let (Some(refusal), Ok(mut stream)) = (refusal, stream.into_inner().map_err(drop)) {
        let refuse = async { stream.write_all(refusal.as_bytes()).await.and(stream.shutdown().await) };
        _ = timeout(CLIENT_TIMEOUT, refuse).await;
    }
    Err(error)
}

/// Runs hyper until the connection ends. The channel and the box keep the caller's types out of hyper's generic code,
/// so the build compiles that only once.
fn run_hyper<'a>(
    io: Io<'a>,
    has_request: &'a AtomicBool,
    caller: mpsc::Sender<Call>,
) -> Pin<Box<dyn Future<Output = hyper::Result<()>> + Send + 'a>> {
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        has_request.store(true, Ordering::Relaxed);
        let (reply, response) = oneshot::channel();
        _ = caller.try_send((request.into_parts(), reply));
        async { response.await.expect("`converse` replies, or drops this future first").into_hyper() }
    });
    let mut http = Builder::new();
    http.max_header_size(HEAD_MAX).max_buf_size(HEAD_MAX).header_read_timeout(None);
    // A probe such as `nc` closes its end after the request, and still wants the answer.
    http.half_close(true);
    // Otherwise hyper copies each page into its own buffer.
    http.writev(true);
    Box::pin(http.serve_connection(HyperIo::new(io, has_request), service))
}

/// Hands a response to hyper. Returns whether the client has taken each part of a streamed one in time.
async fn send(mut response: Response, reply: oneshot::Sender<Response>, io: Io<'_>) -> bool {
    let (to_hyper, relayed) = mpsc::channel(1);
    let parts = match &mut response.body {
        Body::Whole(_) | Body::Binary(_) => None,
        Body::Streamed(parts) => Some(mem::replace(parts, relayed)),
    };
    _ = reply.send(response);
    if let Some(mut parts) = parts {
        // A page may stay quiet for hours. Its source must stop when the reader leaves, not at the next write.
        while let Some(part) = tokio::select! { part = parts.recv() => part, () = io.closed() => None } {
            if timeout(CLIENT_TIMEOUT, to_hyper.send(part)).await.is_err() {
                return false;
            }
        }
    }
    true
}
