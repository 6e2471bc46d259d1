//! Who is connected, for `milena cluster connections`.
//!
//! A connection is listed from its first ApiVersions on. Clients send that before they log in, so the principal follows
//! later.

use std::{net::IpAddr, sync::Arc};

use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use security::Principal;

/// Clients choose their names, so only this many characters of each are kept.
const NAME_LEN_MAX: usize = 200;

/// The other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Client {
    pub principal: Arc<Principal>,
    pub host: IpAddr,
    /// The listener that it has connected to.
    pub listener: Arc<str>,
    /// Its `client.id`, and the name and version of its software. They are empty if it has not said them.
    pub names: [Arc<str>; 3],
}

impl Client {
    /// As much of a name as is kept.
    #[must_use]
    pub fn shortened(name: &str) -> Arc<str> {
        name.char_indices().nth(NAME_LEN_MAX).map_or(name, |(end, _)| &name[..end]).into()
    }
}

/// The open connections.
#[derive(Debug, Default)]
pub struct Connections(Mutex<SortedMap<u64, Client>>);

impl Connections {
    /// Lists a connection until the result is dropped.
    pub fn add(self: &Arc<Self>, client: Client) -> Arc<ConnectionRegistration> {
        let mut all = self.0.lock();
        let key = all.last_key_value().map_or(0, |(last, _)| last + 1);
        all.insert(key, client);
        Arc::new(ConnectionRegistration { key, among: Arc::clone(self) })
    }

    /// How many connections each client has.
    #[must_use]
    pub fn counted(&self) -> SortedMap<Client, u64> {
        let clients = self.0.lock().values().cloned().collect::<Vec<_>>();
        let mut counted = SortedMap::new();
        for client in clients {
            *counted.entry(client).or_insert(0) += 1;
        }
        counted
    }
}

/// A connection that is listed.
pub struct ConnectionRegistration {
    key: u64,
    among: Arc<Connections>,
}

impl ConnectionRegistration {
    /// Notes who the client is.
    pub(crate) fn log_in(&self, principal: &Arc<Principal>, host: IpAddr) {
        if let Some(client) = self.among.0.lock().get_mut(&self.key) {
            (client.principal, client.host) = (Arc::clone(principal), host);
        }
    }
}

/// Leaves out the other connections.
impl std::fmt::Debug for ConnectionRegistration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connected").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Drop for ConnectionRegistration {
    fn drop(&mut self) {
        self.among.0.lock().remove(&self.key);
    }
}
