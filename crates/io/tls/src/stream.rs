//! A connection to a server, with or without TLS, and one from a client with TLS.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use rustls::{pki_types::CertificateDer, server::Acceptor};
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, client::TlsStream, server};

use crate::{Connector, ServerConfigs, explain::Explained, groups};

/// How much is read from the socket at once. By itself, rustls reads 4 KiB.
const READ_SIZE: usize = 64 * 1024;

/// A connection to a server.
#[derive(Debug)]
pub enum Stream<S = TcpStream> {
    /// Not encrypted.
    Plain(S),
    /// Encrypted.
    Tls(Box<TlsStream<BufReader<S>>>),
}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream<S> {
    /// Begins TLS on a new connection to `host`, if there is a `connector`.
    ///
    /// # Errors
    /// The server does not use TLS, shows a certificate that is not good, or does not accept ours.
    pub async fn begin(stream: S, connector: Option<&Connector>, host: &str) -> io::Result<Self> {
        let Some(connector) = connector else { return Ok(Self::Plain(stream)) };
        let (config, name) = connector.to(Some(host));
        let stream = BufReader::with_capacity(READ_SIZE, stream);
        let connected = TlsConnector::from(config).connect(name, stream).await;
        let stream = connected.map_err(|error| match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(inner) => io::Error::new(error.kind(), Explained::new(inner)),
            None => error,
        })?;
        Ok(Self::Tls(Box::new(stream)))
    }

    /// The certificates of the server, its own first. Empty without TLS.
    #[must_use]
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        match self {
            Self::Plain(_) => &[],
            Self::Tls(stream) => stream.get_ref().1.peer_certificates().unwrap_or_default(),
        }
    }
}

/// Begins TLS with a client.
///
/// # Errors
/// The client does not use TLS, or does not trust the certificate.
pub async fn accept(stream: TcpStream, configs: ServerConfigs) -> io::Result<server::TlsStream<TcpStream>> {
    let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let config = if groups::lacks_fast_groups(&begun.client_hello()) { configs.slow } else { configs.usual };
    begun.into_stream(config).await
}

macro_rules! delegate {
    ($self:ident, $method:ident, $($argument:expr),*) => {
        match $self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).$method($($argument),*),
            Self::Tls(stream) => Pin::new(stream).$method($($argument),*),
        }
    };
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Stream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        delegate!(self, poll_read, cx, into)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        delegate!(self, poll_write, cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, poll_flush, cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, poll_shutdown, cx)
    }
}
