//! Accepts clients of the HTTP listener.
//!
//! It has few seats, which also limit the memory of its TLS handshakes. A client without a certificate never logs in,
//! so its seat stays that of an unfinished login: clients that take no pages cannot keep a health check out.

use std::{io, sync::Arc};

use ::http::{PATIENCE, Request, Response, exchange};
use tls::rustls::ServerConfig;
use tokio::{net::TcpListener, task::JoinSet, time::timeout};

use crate::{
    net::{
        seats::{self, Seat, Seats},
        unauthenticated::Handle,
    },
    runtime::Clock,
};

/// Creates the page for a request.
pub(super) type Pages = dyn Fn(&Request) -> Response + Send + Sync;

/// Answers one request on each connection, until the future is dropped. `tls` has the current certificate, if there is
/// one.
pub(super) async fn serve(
    socket: TcpListener,
    seats: Arc<Seats>,
    clock: Clock,
    pages: Arc<Pages>,
    tls: impl Fn() -> Option<Arc<ServerConfig>>,
) -> io::Result<()> {
    let mut tasks = JoinSet::new();
    loop {
        let (stream, address) = match socket.accept().await {
            Ok(accepted) => accepted,
            // The client is gone already, or there are too many open files for now.
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                seats::make_way().await;
                continue;
            }
        };
        let (pages, tls) = (Arc::clone(&pages), tls());
        let serve = |mut seat: Seat| async move {
            let answer = |request| std::future::ready(pages(&request));
            let answered = match tls {
                None => exchange(stream, answer).await,
                Some(config) => match timeout(PATIENCE, tls::accept(stream, config)).await {
                    Ok(Ok(stream)) => {
                        if stream.get_ref().1.peer_certificates().is_some() {
                            seat.note_login();
                        }
                        exchange(stream, answer).await
                    }
                    Ok(Err(error)) => Err(error),
                    Err(late) => Err(late.into()),
                },
            };
            if let Err(error) = answered {
                tracing::debug!(%error, "an HTTP client left early");
            }
            drop(seat);
        };
        let handle = Handle::new(address.ip().to_canonical(), clock.now().mono);
        seats.admit("milena.http.listener", &mut tasks, &handle, serve).await;
    }
}
