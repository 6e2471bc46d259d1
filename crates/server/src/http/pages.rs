//! Accepts clients of the HTTP listener.

use std::{io, sync::Arc};

use ::http::{PATIENCE, Request, Response, exchange};
use tls::rustls::ServerConfig;
use tokio::{net::TcpListener, task::JoinSet, time::timeout};

use crate::{
    net::seats::{self, Seat, Seats},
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
        let stream = match socket.accept().await {
            Ok((stream, _)) => stream,
            // The client is gone already, or there are too many open files for now.
            Err(error) => {
                tracing::debug!(%error, "cannot accept an HTTP connection");
                seats::make_way().await;
                continue;
            }
        };
        let (pages, tls) = (Arc::clone(&pages), tls());
        let serve = |mut seat: Seat| async move {
            let answer = |request| {
                seat.note_request();
                let page = pages(&request);
                // A client that does not take its page must not keep the seat.
                seat.note_idle(clock.now().mono);
                std::future::ready(page)
            };
            let answered = match tls {
                None => exchange(stream, answer).await,
                Some(config) => match timeout(PATIENCE, tls::accept(stream, config)).await {
                    Ok(Ok(stream)) => exchange(stream, answer).await,
                    Ok(Err(error)) => Err(error),
                    Err(late) => Err(late.into()),
                },
            };
            if let Err(error) = answered {
                tracing::debug!(%error, "an HTTP client left early");
            }
        };
        seats.admit("milena.http.listener", &mut tasks, clock.now().mono, serve).await;
    }
}
