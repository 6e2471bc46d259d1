//! Resolves the advertised names of other nodes.
//!
//! A lookup blocks its thread and cannot be cancelled: if the DNS server is silent, it takes ten seconds or more. So
//! each name gets a thread of its own, and callers that need the same name share one lookup. On tokio's threads for
//! blocking work, repeated lookups of one name would soon leave none for reads from the disk.
//!
//! Results are not cached. Each connection looks the name up again, because a node may return at another address.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    sync::Arc,
    thread,
};

use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use tokio::sync::oneshot;

/// The addresses of a name, with port 0. IPv6 addresses may include the network interface.
type Found = io::Result<Vec<SocketAddr>>;

/// Resolves a name. Blocks its thread meanwhile.
type Lookup = dyn Fn(&str) -> Found + Send + Sync;

/// See the [module](self).
pub struct Resolver {
    lookup: Box<Lookup>,
    /// Lookups in progress, and the callers that wait for each.
    under_way: Mutex<SortedMap<String, Vec<oneshot::Sender<Found>>>>,
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").field("under_way", &self.under_way.lock().len()).finish_non_exhaustive()
    }
}

impl Default for Resolver {
    /// Resolves names with the system's resolver.
    fn default() -> Self {
        Self::new(|name| Ok((name, 0).to_socket_addrs()?.collect()))
    }
}

impl Resolver {
    fn new(lookup: impl Fn(&str) -> Found + Send + Sync + 'static) -> Self {
        Self { lookup: Box::new(lookup), under_way: Mutex::default() }
    }

    /// The addresses of `host:port`. `host` may also be an IP address.
    ///
    /// # Errors
    /// The name cannot be resolved, or the system refused a thread for the lookup.
    pub async fn addresses(self: &Arc<Self>, host: &str, port: u16) -> Found {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(vec![(address, port).into()]);
        }
        let (promise, found) = oneshot::channel();
        self.ask(host, promise)?;
        let mut addresses = found.await.unwrap_or_else(|_| Err(io::Error::other("the DNS lookup failed")))?;
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }

    /// Starts a lookup, or joins the one in progress.
    fn ask(self: &Arc<Self>, host: &str, promise: oneshot::Sender<Found>) -> io::Result<()> {
        let mut under_way = self.under_way.lock();
        if let Some(waiting) = under_way.get_mut(host) {
            waiting.retain(|promise| !promise.is_closed());
            waiting.push(promise);
            return Ok(());
        }
        let (resolver, name) = (Arc::clone(self), host.to_owned());
        thread::Builder::new().name("lookup".to_owned()).spawn(move || resolver.look_up(&name))?;
        under_way.insert(host.to_owned(), vec![promise]);
        Ok(())
    }

    fn look_up(&self, name: &str) {
        let found = (self.lookup)(name);
        let waiting = self.under_way.lock().remove(name).unwrap_or_default();
        for promise in waiting {
            let copy = found.as_ref().cloned().map_err(|error| io::Error::new(error.kind(), error.to_string()));
            // A caller that has given up needs no result.
            _ = promise.send(copy);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        net::Ipv4Addr,
        sync::mpsc,
        task::{Context, Poll, Waker},
    };

    use tokio::runtime::Builder;

    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));

    fn found(port: u16) -> Vec<SocketAddr> {
        vec![(HOST, port).into()]
    }

    #[test]
    fn a_name_server_that_is_silent_takes_one_thread_for_each_name() {
        let ((begin, begun), (response, answered)) = (mpsc::channel(), mpsc::channel());
        let answered = Mutex::new(answered);
        let resolver = Arc::new(Resolver::new(move |name| {
            if name == "silent" {
                begin.send(()).expect("the test goes on");
                answered.lock().recv().expect("the test goes on");
            }
            Ok(found(0))
        }));
        let ask = || {
            let mut asked = Box::pin(resolver.addresses("silent", 9092));
            assert!(matches!(asked.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Pending));
            asked
        };
        for _ in 0..100 {
            drop(ask());
        }
        let waits = [ask(), ask()];
        Builder::new_current_thread().build().expect("a runtime").block_on(async {
            assert_eq!(resolver.addresses("other", 1).await.expect("it is known"), found(1));
            response.send(()).expect("there is a lookup");
            for wait in waits {
                assert_eq!(wait.await.expect("it is known now"), found(9092));
            }
        });
        assert_eq!(begun.try_iter().count(), 1);
    }

    #[test]
    fn an_address_needs_no_lookup_and_an_unknown_name_is_an_error_each_time() {
        let resolver = Arc::new(Resolver::new(|_| Err(io::Error::new(io::ErrorKind::NotFound, "no such name"))));
        Builder::new_current_thread().build().expect("a runtime").block_on(async {
            assert_eq!(resolver.addresses("192.0.2.7", 1).await.expect("an address"), found(1));
            let own = "[::1]:2".parse::<SocketAddr>().expect("an address");
            assert_eq!(resolver.addresses("::1", 2).await.expect("an address"), [own]);
            for _ in 0..2 {
                let error = resolver.addresses("unknown", 1).await.expect_err("nobody knows it");
                assert_eq!((error.kind(), error.to_string()), (io::ErrorKind::NotFound, "no such name".to_owned()));
            }
        });
    }
}
