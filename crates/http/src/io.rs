//! Lets hyper use a stream of tokio. hyper has I/O traits of its own, so that it works with any runtime.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    pin::Pin,
    sync::Mutex,
    task::{Context, Poll, ready},
};

use hyper::rt::{Read, ReadBufCursor, Write};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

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

impl Read for Io<'_> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, mut into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        // Only `unsafe` code could read straight into hyper's buffer.
        let mut bytes = [0; 4096];
        let len = into.remaining().min(bytes.len());
        let mut read = ReadBuf::new(&mut bytes[..len]);
        ready!(self.with(|stream| stream.poll_read(cx, &mut read)))?;
        into.put_slice(read.filled());
        Poll::Ready(Ok(()))
    }
}

impl Write for Io<'_> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.with(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, all: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.with(|stream| stream.poll_write_vectored(cx, all))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|stream| stream.poll_shutdown(cx))
    }
}
