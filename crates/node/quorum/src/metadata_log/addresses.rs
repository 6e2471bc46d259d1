//! Where this node reaches a voter.
//!
//! With `kraft.version` 1, the metadata log has the addresses of the voters, and only a leader can change them. If a
//! majority of them is outdated, no leader could ever be elected. So if a voter does not respond, and
//! `controller.quorum.voters` has another address for it, the node tries the two in turn.

use parking_lot::Mutex;
use protocol::{sorted::SortedSet, types::BrokerId};
use raft::{Endpoint, VoterSet};
use server_common::LockTimeout;

use super::Quorum;

/// The addresses in `controller.quorum.voters`.
#[derive(Debug)]
pub(super) struct Fallback {
    configured: VoterSet,
    /// The voters whose turn it is to be asked there.
    in_use: Mutex<SortedSet<BrokerId>>,
}

impl Fallback {
    pub(super) fn new(configured: VoterSet) -> Self {
        Self { configured, in_use: Mutex::default() }
    }

    pub(super) fn is_in_use(&self, id: BrokerId) -> bool {
        self.in_use.lock().contains(&id)
    }

    /// Notes that a voter has not responded, or another node has. `was_in_use`: whether the request went to the
    /// configured address.
    pub(super) fn note_missed(&self, id: BrokerId, was_in_use: bool) {
        let mut in_use = self.in_use.lock();
        _ = if was_in_use { in_use.remove(&id) } else { in_use.insert(id) };
    }

    /// The configured address of a voter, if it is to be used now. One that the log gives to another voter never is:
    /// the response would count for the wrong node.
    fn endpoint(&self, id: BrokerId, logged: &VoterSet) -> Option<&Endpoint> {
        let voter = self.configured.iter().find(|voter| voter.key.id == id).filter(|_| self.is_in_use(id))?;
        let is_taken = |endpoint| logged.iter().any(|other| other.key.id != id && other.endpoints.contains(endpoint));
        voter.endpoints.iter().find(|endpoint| !is_taken(endpoint))
    }
}

impl Quorum {
    /// The host and port where the controller of a node listens for other controllers and for brokers, if that is
    /// known. It may have other listeners, too.
    #[must_use]
    pub fn address_of(&self, id: BrokerId) -> Option<(String, u16)> {
        // The caller's thread also serves health checks. A node whose metadata log hangs has nothing to send anyway.
        let replica = self.replica.try_lock(LockTimeout::Long)?;
        let logged = || replica.raft.endpoints_of(id).iter().find(|endpoint| endpoint.name == self.here.listener);
        let endpoint = self.fallback.endpoint(id, replica.raft.voters()).or_else(logged)?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    /// Where to send a node requests about the voters. Includes nodes that are [about to become voters](Self::greet).
    #[must_use]
    pub fn address_of_voter(&self, id: BrokerId) -> Option<(String, u16)> {
        let greeted = self.greeted.lock().get(&id).cloned();
        greeted.or_else(|| self.address_of(id))
    }
}
