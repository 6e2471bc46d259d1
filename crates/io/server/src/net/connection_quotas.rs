//! Keeps connections within `max.connections`, of the node and of each listener, and `max.connections.per.ip`.
//!
//! At one of these limits, a new connection replaces an [unfinished login](super::unauthenticated) that counts for the
//! same limit. If there is none, it is closed.
//!
//! Listeners for nodes are exempt from the limit of the node, so that clients cannot keep other nodes out. Their
//! connections count for it once they have logged in.
//!
//! Source: Kafka `ConnectionQuotas`.

use std::{net::IpAddr, sync::Arc};

use parking_lot::Mutex;
use protocol::sorted::SortedMap;
use server_common::ConnectionLimits;

use super::unauthenticated::{CloseHandle, Unauthenticated};

/// The connections of a node, by listener.
#[derive(Debug, Default)]
pub struct ConnectionQuotas(Mutex<SortedMap<Arc<str>, Counts>>);

/// The connections of a listener.
#[derive(Debug, Default)]
struct Counts {
    is_for_nodes: bool,
    taken: usize,
    of_address: SortedMap<IpAddr, usize>,
    unauthenticated: Unauthenticated,
}

impl Counts {
    /// How many count for the limit of the node.
    fn for_node(&self) -> usize {
        if self.is_for_nodes { self.taken - self.unauthenticated.len() } else { self.taken }
    }

    fn release(&mut self, address: IpAddr) {
        self.taken -= 1;
        if let Some(count) = self.of_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.of_address.remove(&address);
            }
        }
    }

    /// Closes the unfinished login that `take` chooses, if there is one.
    fn close(&mut self, take: impl FnOnce(&mut Unauthenticated) -> Option<Arc<CloseHandle>>) -> Option<()> {
        let handle = take(&mut self.unauthenticated)?;
        self.release(handle.address);
        handle.close();
        Some(())
    }
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub struct QuotaPermit {
    quotas: Arc<ConnectionQuotas>,
    listener: Arc<str>,
    handle: Arc<CloseHandle>,
    /// Until its login is done, another connection may have taken its permit.
    is_unauthenticated: bool,
}

impl ConnectionQuotas {
    /// A permit for a new connection, which may have to log in first. `None` if there are too many.
    pub(super) fn take(
        self: &Arc<Self>,
        listener: &Arc<str>,
        is_for_nodes: bool,
        max: ConnectionLimits,
        handle: &Arc<CloseHandle>,
        needs_login: bool,
    ) -> Option<QuotaPermit> {
        let (all, address, now) = (&mut *self.0.lock(), handle.address, handle.opened);
        let own = all.entry(Arc::clone(listener)).or_default();
        own.is_for_nodes = is_for_nodes;
        while own.of_address.get(&address).copied().unwrap_or(0) >= max.of_address {
            own.close(|unauthenticated| unauthenticated.take_from(address))?;
        }
        while own.taken >= max.of_listener {
            own.close(|unauthenticated| unauthenticated.take(address, now))?;
        }
        while !is_for_nodes && all.values().map(Counts::for_node).sum::<usize>() >= max.total {
            let of_clients = all.values_mut().filter(|counts| !counts.is_for_nodes);
            of_clients
                .max_by_key(|counts| counts.unauthenticated.len())?
                .close(|unauthenticated| unauthenticated.take(address, now))?;
        }
        let own = all.get_mut(listener)?;
        own.taken += 1;
        *own.of_address.entry(address).or_default() += 1;
        if needs_login {
            own.unauthenticated.insert(handle);
        }
        let (quotas, listener, handle) = (Arc::clone(self), Arc::clone(listener), Arc::clone(handle));
        Some(QuotaPermit { quotas, listener, handle, is_unauthenticated: needs_login })
    }
}

impl QuotaPermit {
    /// Notes that the client has logged in. From now on, no other connection replaces it.
    pub(super) fn note_login(&mut self) {
        if let Some(counts) = self.quotas.0.lock().get_mut(&self.listener)
            && counts.unauthenticated.remove(&self.handle)
        {
            self.is_unauthenticated = false;
        }
    }
}

impl Drop for QuotaPermit {
    fn drop(&mut self) {
        if let Some(counts) = self.quotas.0.lock().get_mut(&self.listener)
            && (!self.is_unauthenticated || counts.unauthenticated.remove(&self.handle))
        {
            counts.release(self.handle.address);
        }
    }
}
