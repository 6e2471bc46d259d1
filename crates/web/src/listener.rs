//! Accepts browsers.
//!
//! The node's HTTP listener closes connections to let a health check in at once. Here a newcomer waits instead, because
//! a page may follow new records for hours.

use std::{cell::RefCell, io, net::IpAddr, rc::Rc, sync::Arc, time::Duration};

use http::{Request, Response};
use protocol::sorted::SortedMap;
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    task::{AbortHandle, spawn_local},
    time::{Instant, sleep, timeout_at},
};

/// The most connections at once. Another one replaces the oldest that has sent no request, or else waits.
const CONNECTIONS_MAX: usize = 64;

/// For so long, a connection without a request may be a browser that is about to send it.
const SILENT_MAX: Duration = Duration::from_secs(1);

/// What browsers may do with a page: use our own style and script, and nothing else.
const PROTECTION: [(&str, &str); 4] = [
    ("cache-control", "no-store"),
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
];

/// Answers one request on each connection, until the future is dropped. It needs a `LocalSet` around it.
///
/// # Errors
/// Never yet: a connection that fails only ends itself.
pub(crate) async fn serve<F: Future<Output = Response> + 'static>(
    socket: TcpListener,
    answer: impl Fn(Request) -> F + 'static,
) -> io::Result<()> {
    let (answer, places) = (Rc::new(answer), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    // The connections without a request, by their numbers, and when each may be replaced.
    let silent = Rc::new(RefCell::new(SortedMap::<u64, (Instant, AbortHandle)>::new()));
    let mut number = 0;
    loop {
        let Ok((stream, _)) = socket.accept().await else {
            // The client is gone already, or there are too many open files for now.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let place = loop {
            let oldest = silent.borrow().first_key_value().map(|(number, (until, _))| (*number, *until));
            let free = Arc::clone(&places).acquire_owned();
            let Some((oldest, until)) = oldest else { break free.await };
            if let Ok(place) = timeout_at(until, free).await {
                break place;
            }
            let replaced = silent.borrow_mut().remove(&oldest);
            if let Some((_, task)) = replaced {
                task.abort();
                break Arc::clone(&places).acquire_owned().await;
            }
        };
        let (place, answer, others) = (place.map_err(io::Error::other)?, Rc::clone(&answer), Rc::clone(&silent));
        number += 1;
        let task = spawn_local(async move {
            let protected = async |request| {
                others.borrow_mut().remove(&number);
                let mut response = answer(request).await;
                response.headers.extend(PROTECTION.map(|(name, value)| (name, value.to_owned())));
                response
            };
            // It does not matter if a client leaves early.
            _ = http::exchange(stream, protected).await;
            others.borrow_mut().remove(&number);
            drop(place);
        });
        silent.borrow_mut().insert(number, (Instant::now() + SILENT_MAX, task.abort_handle()));
    }
}

/// Whether a host is an address or `localhost`. Other websites cannot have these names, so a page that was opened under
/// one is not theirs.
pub(crate) fn is_local_name(host: &str) -> bool {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    bare.parse::<IpAddr>().is_ok() || host.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_no_website_can_have_are_local() {
        for (host, local) in [("127.0.0.1", true), ("[::1]", true), ("LocalHost", true), ("localhost.evil", false)] {
            assert_eq!(is_local_name(host), local, "{host}");
        }
    }
}
