//! Accepts clients of the HTTP listener.
//!
//! It has few seats, which also limit the memory of its TLS handshakes. A client without a certificate never logs in,
//! so it stays unauthenticated and can lose its seat: clients that take no pages cannot keep a health check out.

use std::{io, sync::Arc};

use http::CLIENT_TIMEOUT;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

use super::Pages;
use crate::net::{
    certificates,
    connection_slots::{self, ConnectionSlot, ConnectionSlots},
    unauthenticated::CloseHandle,
};

/// Serves one request on each connection, until the future is dropped.
pub(super) async fn serve(socket: TcpListener, pages: Arc<Pages>) {
    let (seats, mut tasks) = (ConnectionSlots::new(pages.shared.connection_limits.of_http), JoinSet::new());
    loop {
        let (stream, address) = match socket.accept().await {
            Ok(accepted) => accepted,
            // The client is gone already, or there are too many open files for now.
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                connection_slots::make_way().await;
                continue;
            }
        };
        let handle = CloseHandle::new(address.ip().to_canonical(), pages.shared.clock.now().mono);
        let pages = Arc::clone(&pages);
        let serve = |mut seat| async move {
            if let Err(error) = connection(stream, &pages, &mut seat).await {
                tracing::debug!(%error, "an HTTP client disconnected early");
            }
        };
        seats.admit("milena.http.listener", &mut tasks, &handle, serve).await;
    }
}

async fn connection(stream: TcpStream, pages: &Pages, seat: &mut ConnectionSlot) -> io::Result<()> {
    let response = |request| std::future::ready(pages.answer(&request));
    let Some(config) = pages.shared.certificates.server_configs(certificates::HTTP) else {
        return http::exchange(stream, response).await.map_err(io::Error::other);
    };
    let stream = timeout(CLIENT_TIMEOUT, tls::accept(stream, config)).await??;
    if stream.get_ref().1.peer_certificates().is_some() {
        seat.note_login();
    }
    http::exchange(stream, response).await.map_err(io::Error::other)
}
