//! The socket of a connection to another node, which tokio or a [`Pool`] watches.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use crate::net::pool::{Pool, Socket};

/// The least room for a read.
const READ_MIN: usize = 64;

/// A connection, with or without TLS.
pub(super) type Stream = tls::Stream<Transport>;

pub(super) enum Transport {
    Tokio(TcpStream),
    Pool(Socket),
}

impl Transport {
    /// Hands a socket to the pool in which its task runs, if there is one.
    pub(super) fn new(stream: TcpStream, pool: Option<&Arc<Pool>>) -> io::Result<Self> {
        match pool {
            Some(pool) => Socket::new(stream.into_std()?, pool).map(Self::Pool),
            None => Ok(Self::Tokio(stream)),
        }
    }
}

/// Appends what arrives to `received`, and returns how much that was: 0 at the end. It may be cancelled.
pub(super) async fn receive(stream: &mut Stream, received: &mut Vec<u8>) -> io::Result<usize> {
    if received.len() == received.capacity() {
        received.reserve(READ_MIN);
    }
    match stream {
        // `AsyncRead` would have to zero the memory.
        Stream::Plain(Transport::Pool(socket)) => {
            poll_fn(|cx| socket.poll_read(cx, |socket| socket.read_to(received))).await
        }
        _ => stream.read_buf(received).await,
    }
}

impl AsyncRead for Transport {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tokio(stream) => Pin::new(stream).poll_read(cx, into),
            Self::Pool(socket) => {
                let read = socket.poll_read(cx, |socket| socket.read(into.initialize_unfilled()));
                read.map_ok(|count| into.advance(count))
            }
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tokio(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Pool(socket) => socket.poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tokio(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Pool(socket) => Poll::Ready(Ok(rustix::net::shutdown(socket, rustix::net::Shutdown::Write)?)),
        }
    }
}
