//! Brokers that do not respond to this node's requests.

use protocol::{sorted::SortedSet, types::BrokerId};

use super::{Destination, NoResponse, Outbox, Purpose};

impl Outbox {
    /// The brokers that have not responded since the last call, although requests to them are pending or have failed.
    #[must_use]
    pub fn take_silent_brokers(&self) -> SortedSet<BrokerId> {
        let state = &mut *self.0.lock();
        let mut responded = std::mem::take(&mut state.responded);
        for (destination, _) in state.waiting.values() {
            if let Destination::Broker { id, .. } = destination {
                responded.entry(*id).or_default();
            }
        }
        responded.into_iter().filter_map(|(id, has_responded)| (!has_responded).then_some(id)).collect()
    }

    /// Fails the pending requests to an unreachable broker, so that their senders turn to the new leaders without
    /// waiting for a timeout. Fetchers and probes are tied to that broker, and keep waiting.
    pub fn give_up_on(&self, broker: BrokerId) {
        let can_reroute = |destination: &Destination| match destination {
            Destination::Broker { purpose: Purpose::Fetch(_) | Purpose::Probe | Purpose::Liveness, .. } => false,
            Destination::Broker { id, .. } => *id == broker,
            _ => false,
        };
        let mut state = self.0.lock();
        let pending = state.waiting.iter().filter(|(_, (destination, _))| can_reroute(destination));
        let pending: Vec<i32> = pending.map(|(correlation_id, _)| *correlation_id).collect();
        state.posts.iter_mut().filter(|(to, _)| can_reroute(to)).for_each(|(_, queue)| queue.outgoing.clear());
        drop(state);
        pending.into_iter().for_each(|correlation_id| self.complete(correlation_id, Err(NoResponse::TimedOut)));
    }
}
