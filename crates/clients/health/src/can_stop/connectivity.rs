//! Whether the node could reconnect. After a restart all its connections are new, and so are those to new leaders.

use protocol::{
    status::{CertificateStatus, ConnectCause, ConnectStage, PeerFailure},
    types::BrokerId,
};

use super::{Blocker, Renewal, StopCheck, StopWarning};
use crate::{Fact, node_status::CHECK_OVERDUE_MS};

/// How long a node is assumed to stay down at most.
const DOWNTIME_MS: i64 = 3_600_000;

impl StopCheck<'_> {
    fn is_pending(&self, id: BrokerId, certificate: &CertificateStatus) -> bool {
        self.snapshot.statuses().is_renewed_by_restart(id, certificate, self.snapshot.taken_at)
    }

    /// The certificates of the node that its restart replaces.
    fn renewed(&self) -> impl Iterator<Item = &CertificateStatus> {
        self.snapshot.statuses().certificates_of(self.node).iter().filter(|one| self.is_pending(self.node, one))
    }

    /// What to do if a certificate of node `id` outlasts this restart, and prevents new connections at `at_ms`.
    fn renewal(&self, id: BrokerId, at_ms: i64) -> Option<Renewal> {
        let expired = self.snapshot.statuses().certificates_of(id).iter().filter(|one| one.cuts_off(at_ms));
        let first =
            expired.filter(|one| id != self.node || !self.is_pending(id, one)).min_by_key(|one| one.expires_ms)?;
        Some(match self.is_pending(id, first) {
            true => Renewal::Restart,
            false => Renewal::Replace { location: first.location.clone() },
        })
    }

    pub(super) fn certificate_blockers(&self) -> Vec<Blocker> {
        let (snapshot, node, now) = (self.snapshot, self.node, self.snapshot.taken_at.0);
        let peers = self.needed.iter().filter(|id| snapshot.brokers.is_up(**id) || !snapshot.is_broker(**id));
        let peers =
            peers.filter_map(|&node| Some(Blocker::PeerCertificateExpired { node, renewal: self.renewal(node, now)? }));
        // The other nodes may know only its previous certificate.
        let is_presented =
            snapshot.presents_expired_certificate(node) && !self.renewed().any(|one| one.is_expired(now));
        let own = self.renewal(node, now).or(is_presented.then_some(Renewal::ReplaceKeyStore));
        let own = own.map(|renewal| Blocker::OwnCertificateExpired { node, renewal });
        let key_stores = snapshot.statuses().key_stores(node).and_then(|check| check.fault.clone());
        peers.chain(own).chain(key_stores.map(Blocker::OwnKeyStores)).collect()
    }

    pub(super) fn expiring_certificate(&self) -> Option<StopWarning> {
        let at_ms = self.snapshot.taken_at.0 + DOWNTIME_MS;
        let mut nodes = self.needed.iter().chain([&self.node]);
        nodes.find_map(|&node| Some(StopWarning::CertificateExpiresSoon { node, renewal: self.renewal(node, at_ms)? }))
    }

    pub(super) fn has_unknown_key_stores(&self) -> bool {
        let (snapshot, statuses) = (self.snapshot, self.snapshot.statuses());
        let lacks_status = statuses.0.is_empty() || snapshot.lacks(Fact::NodeStatus);
        // Brokers that have just started have not heard from the controllers yet.
        let is_controller = !snapshot.is_broker(self.node);
        let may_have_stores = snapshot.uses_tls && lacks_status
            || statuses.certificates().iter().any(|(id, _)| *id == self.node || is_controller);
        may_have_stores && statuses.key_stores(self.node).is_none_or(|check| check.age_ms >= CHECK_OVERDUE_MS)
    }

    /// A needed broker that accepts no new connection, unless the cluster can do without it as well.
    pub(super) fn unreachable_peer(&self, lacks_redundancy: bool) -> Option<Blocker> {
        let leader = self.snapshot.quorum.as_ref().and_then(|quorum| quorum.leader);
        self.needed.iter().filter(|id| self.is_silent(**id)).find_map(|&node| {
            let failure = self.snapshot.failed_handshakes.get(&node)?;
            let matters = lacks_redundancy || failure.is_expired || leader == Some(node);
            matters.then(|| Blocker::PeerUnreachable { node, error: failure.error.clone() })
        })
    }

    /// The failing connections between nodes that the restart would need. The node's own credentials and addresses do
    /// not block it, because correcting them may take this restart.
    pub(super) fn failing_connections(&self) -> (Option<Blocker>, Option<StopWarning>) {
        let fixes_tls = self.renewed().any(|one| one.cuts_off(self.snapshot.taken_at.0));
        let first = |is_own: bool| {
            let mut failures = self.snapshot.statuses().peer_failures();
            failures.find(|&(from, failure)| {
                let is_fixed =
                    fixes_tls && failure.stage == ConnectStage::Tls && [from, failure.peer].contains(&self.node);
                !is_fixed && self.needs_connection(from, failure) && self.is_own_fault(from, failure) == is_own
            })
        };
        (
            first(false).map(|(from, failure)| Blocker::ConnectionFails { from, failure: failure.clone() }),
            first(true).map(|(from, failure)| StopWarning::ConnectionFails { from, failure: failure.clone() }),
        )
    }

    fn needs_connection(&self, from: BrokerId, failure: &PeerFailure) -> bool {
        match failure.is_controller {
            // Any voter may be elected next.
            true => self.snapshot.is_voter(self.node) || from == self.node,
            false => {
                self.partitions().any(|(_, one)| one.replicas.contains(&from) && one.replicas.contains(&failure.peer))
            }
        }
    }

    /// Whether the cause of a failure is in the node itself, and fixing it may take a restart.
    fn is_own_fault(&self, from: BrokerId, failure: &PeerFailure) -> bool {
        if failure.peer != self.node {
            return from == self.node && matches!(failure.stage, ConnectStage::Authentication | ConnectStage::Network);
        }
        // How `from` fares with third nodes shows which end is at fault.
        let snapshot = self.snapshot;
        let mut thirds: Vec<_> =
            if failure.is_controller { snapshot.voters().collect() } else { snapshot.broker_ids().collect() };
        let is_running = |id| !snapshot.is_broker(id) || snapshot.brokers.is_up(id) && !self.is_silent(id);
        thirds.retain(|&id| id != self.node && id != from && is_running(id));
        let fails_elsewhere = snapshot.statuses().peer_failures_of(from).iter().any(|other| {
            (other.stage, other.is_controller) == (failure.stage, failure.is_controller) && thirds.contains(&other.peer)
        });
        match failure.stage {
            // A node reloads its stores without a restart, and would not come back with ones that others reject.
            ConnectStage::Tls => failure.cause == Some(ConnectCause::HostnameMismatch),
            ConnectStage::Authentication => !fails_elsewhere && !thirds.is_empty(),
            ConnectStage::Network => !fails_elsewhere,
            ConnectStage::Unknown => false,
        }
    }
}
