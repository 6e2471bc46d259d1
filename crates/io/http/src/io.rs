//! Lets hyper use a stream of tokio. hyper has I/O traits of its own, so that it works with any runtime.
//!
//! It also makes up for two things that hyper has no option for: it refuses quotes in an address, which curl sends as
//! they were typed, and its own refusals do not say what is wrong.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use hyper::rt::{Read, ReadBufCursor, Write};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The length of a byte in percent-encoding.
const ESCAPE_LEN: usize = 3;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A stream that hyper shares with [`Io::closed`]. Both run in one task, so neither ever waits for the lock.
#[derive(Clone, Copy)]
pub(crate) struct Io<'a>(pub(crate) &'a Mutex<dyn Stream + 'a>);

impl Io<'_> {
    fn with<T>(self, poll: impl FnOnce(Pin<&mut dyn Stream>) -> T) -> T {
        poll(Pin::new(&mut *self.0.lock().expect("a panic ends the only task that has this lock")))
    }

    /// Waits until a client closes its end, or sends anything after its request.
    pub(crate) async fn closed(self) {
        _ = poll_fn(|cx| self.with(|stream| stream.poll_read(cx, &mut ReadBuf::new(&mut [0])))).await;
    }
}

/// What hyper reads and writes.
pub(crate) struct HyperIo<'a> {
    io: Io<'a>,
    is_in_request_line: bool,
    /// Whether hyper has accepted a request. What it writes before that is a refusal, which is dropped.
    has_request: &'a AtomicBool,
}

impl<'a> HyperIo<'a> {
    pub(crate) fn new(io: Io<'a>, has_request: &'a AtomicBool) -> Self {
        Self { io, is_in_request_line: true, has_request }
    }

    fn write<T>(
        &self,
        dropped: T,
        poll: impl FnOnce(Pin<&mut dyn Stream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.has_request.load(Ordering::Relaxed) { self.io.with(poll) } else { Poll::Ready(Ok(dropped)) }
    }
}

impl Read for HyperIo<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, mut into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        // Only `unsafe` code could read straight into hyper's buffer.
        let mut bytes = [0; 4096];
        let len = (into.remaining() / ESCAPE_LEN).clamp(1, bytes.len());
        let mut read = ReadBuf::new(&mut bytes[..len]);
        ready!(self.io.with(|stream| stream.poll_read(cx, &mut read)))?;
        if !self.is_in_request_line {
            into.put_slice(read.filled());
            return Poll::Ready(Ok(()));
        }
        for &byte in read.filled() {
            self.is_in_request_line &= byte != b'\n';
            if self.is_in_request_line && b"\"<>".contains(&byte) && into.remaining() >= ESCAPE_LEN {
                into.put_slice(percent_encoding::percent_encode_byte(byte).as_bytes());
            } else {
                into.put_slice(&[byte]);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl Write for HyperIo<'_> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.write(bytes.len(), |stream| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, all: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.write(all.iter().map(|bytes| bytes.len()).sum(), |stream| stream.poll_write_vectored(cx, all))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write((), |stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write((), |stream| stream.poll_shutdown(cx))
    }
}

/// The same for a client, which needs none of that.
pub(crate) struct ClientIo(pub(crate) Box<dyn Stream>);

impl Read for ClientIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, mut into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let mut bytes = [0; 16 * 1024];
        let len = into.remaining().min(bytes.len());
        let mut read = ReadBuf::new(&mut bytes[..len]);
        ready!(Pin::new(&mut self.0).poll_read(cx, &mut read))?;
        into.put_slice(read.filled());
        Poll::Ready(Ok(()))
    }
}

impl Write for ClientIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
